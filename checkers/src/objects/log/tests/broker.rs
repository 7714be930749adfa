//! Small random histories of a broker with transactions and a consumer group, which is sound or has a bug.

use history::{
    Call, Event, FailReason, History, Key, Mop, MopResult, NodeId, Outcome, PartialResults, ProcessId, Reply,
    Resume, Rng, Time, UnknownReason, Value,
};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    ShowsUncommitted,
    ShowsAborted,
    ReportsOldOffset,
    AppendsTwice,
    InsertsEarlier,
    Forgets,
    Skips,
    Rewinds,
    KeepsPositionAfterAbort,
    ShowsNextMessage,
}

pub const BUGS: [Bug; 10] = {
    use Bug::*;
    [
        ShowsUncommitted,
        ShowsAborted,
        ReportsOldOffset,
        AppendsTwice,
        InsertsEarlier,
        Forgets,
        Skips,
        Rewinds,
        KeepsPositionAfterAbort,
        ShowsNextMessage,
    ]
};

const KEYS: [Key; 2] = [Key(0), Key(1)];
const WORKERS: usize = 3;

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// The open transaction of this worker has sent it.
    Pending(usize),
    Committed,
    Aborted,
}

/// The offset from which a consumer reads in each of its logs.
type Positions = BTreeMap<Key, u64>;

#[derive(Default)]
struct Worker {
    process: u32,
    positions: Positions,
    is_subscriber: bool,
    open: Option<Txn>,
}

struct Txn {
    mops: Vec<Mop>,
    results: Vec<MopResult>,
    positions: Positions,
    rebalanced: Vec<Key>,
}

struct Broker<'r> {
    rng: &'r mut Rng,
    bug: Option<Bug>,
    logs: BTreeMap<(Key, u64), (Value, State)>,
    group: Positions,
    workers: [Worker; WORKERS],
    values: i64,
    history: History,
}

/// Returns a history, and whether its last consumer has read all logs after all other calls had ended.
pub fn history(rng: &mut Rng, bug: Option<Bug>) -> (History, bool) {
    let mut calls = rng.between(2, 8);
    let is_complete = rng.coin(0.6);
    let positions = Positions::from(KEYS.map(|key| (key, 0)));
    let workers =
        [0, 1, 2].map(|process| Worker { process, positions: positions.clone(), ..Worker::default() });
    let logs = BTreeMap::new();
    let history = History::new();
    let mut broker = Broker { rng, bug, logs, group: positions, workers, values: 0, history };

    while calls > 0 || is_complete && broker.workers.iter().any(|worker| worker.open.is_some()) {
        // A worker often goes on for a while, so that transactions also follow each other.
        let worker = broker.rng.below(WORKERS as u64) as usize;
        for _ in 0..broker.rng.between(1, 8) {
            match broker.workers[worker].open.take() {
                None if calls == 0 => {}
                None => {
                    calls -= 1;
                    broker.begin(worker);
                }
                Some(txn) if txn.results.len() < txn.mops.len() => broker.step(worker, txn),
                Some(txn) => broker.end(worker, txn),
            }
        }
    }
    if is_complete {
        broker.read_all();
    }
    (broker.history, is_complete)
}

impl Broker<'_> {
    fn has(&mut self, bug: Bug) -> bool {
        self.bug == Some(bug) && self.rng.coin(0.6)
    }

    fn push(&mut self, event: Event) {
        self.history.push(Time(self.history.len() as u64), event).unwrap();
    }

    fn call(&mut self, process: u32, call: Call, outcome: Option<Outcome>) {
        let process = ProcessId(process);
        self.push(Event::Invoke { process, node: NodeId(1), call });
        if let Some(outcome) = outcome {
            self.push(Event::Complete { process, outcome });
        }
    }

    fn begin(&mut self, worker: usize) {
        if self.rng.coin(0.2) {
            return self.assign(worker);
        }
        let mop = |_| {
            self.values += 1;
            let key = KEYS[usize::from(self.rng.coin(0.3))];
            if self.rng.coin(0.5) { Mop::Poll } else { Mop::Send { key, value: Value(self.values) } }
        };
        let length = 1 + (self.history.len() + worker) % 3;
        let mops: Vec<Mop> = (0..length).map(mop).collect();
        self.call(self.workers[worker].process, Call::Txn { mops: mops.clone() }, None);

        let is_moved = self.workers[worker].is_subscriber && self.rng.coin(0.5);
        let positions = if is_moved { &self.group } else { &self.workers[worker].positions }.clone();
        self.workers[worker].open =
            Some(Txn { mops, results: Vec::new(), positions, rebalanced: Vec::new() });
    }

    fn assign(&mut self, worker: usize) {
        let keys: Vec<Key> = KEYS.into_iter().filter(|_| self.rng.coin(0.8)).collect();
        let shared = self.rng.coin(0.4);
        let resume = [Resume::Kept, Resume::Beginning, Resume::Committed]
            [self.rng.below(if shared { 1 } else { 3 }) as usize];
        let process = self.workers[worker].process;
        let call = Call::Assign { keys: keys.clone(), shared };
        if self.rng.coin(0.1) {
            return self.call(process, call, Some(Outcome::Fail(FailReason::Unreachable)));
        }

        let position = |key: &Key| match (resume, self.workers[worker].positions.get(key)) {
            (Resume::Beginning, _) => (*key, 0),
            (Resume::Kept, Some(position)) => (*key, *position),
            _ => (*key, self.group[key]),
        };
        self.workers[worker].positions = keys.iter().map(position).collect();
        self.workers[worker].is_subscriber = shared;
        self.call(process, call, Some(Outcome::Ok(resume.reply())));
    }

    fn step(&mut self, worker: usize, mut txn: Txn) {
        if self.workers[worker].is_subscriber && self.rng.coin(0.2) {
            txn.positions.insert(KEYS[0], self.group[&KEYS[0]]);
            txn.rebalanced.push(KEYS[0]);
        }
        let result = match txn.mops[txn.results.len()] {
            Mop::Send { key, value } => self.send(worker, key, value),
            _ => {
                let most = self.rng.between(1, 3) as usize;
                self.poll(&mut txn.positions, most)
            }
        };
        txn.results.push(result);
        self.workers[worker].open = Some(txn);
    }

    /// Returns the next offset of a log. Offsets have gaps.
    fn end_of(&self, key: Key) -> u64 {
        self.logs.keys().rfind(|(log, _)| *log == key).map_or(4, |(_, offset)| offset + 2)
    }

    fn send(&mut self, worker: usize, key: Key, value: Value) -> MopResult {
        let offset = self.end_of(key) - if self.has(Bug::InsertsEarlier) { 3 } else { 0 };
        let offset = offset.max(2);
        if !self.has(Bug::Forgets) || self.rng.coin(0.3) {
            self.logs.insert((key, offset), (value, State::Pending(worker)));
        } else {
            self.logs.insert((key, offset), (value, State::Aborted));
        }
        if self.has(Bug::AppendsTwice) {
            self.logs.insert((key, offset + 2), (value, State::Pending(worker)));
        }
        let reported = if self.has(Bug::ReportsOldOffset) { offset - 2 } else { offset };
        MopResult::Offset(self.rng.coin(0.8).then_some(reported))
    }

    fn poll(&mut self, positions: &mut Positions, most: usize) -> MopResult {
        let is_dirty = self.has(Bug::ShowsUncommitted);
        let shows_aborted = self.has(Bug::ShowsAborted);
        let mut messages = Vec::new();
        for (key, position) in positions {
            if self.has(Bug::Rewinds) {
                *position = 0;
            }
            // A consumer waits at the first message of an open transaction.
            let stable = self.logs.range((*key, *position)..=(*key, u64::MAX));
            let stable = stable.take_while(|(_, (_, state))| is_dirty || !matches!(state, State::Pending(_)));
            let visible =
                stable.filter(|(_, (_, state))| shows_aborted || *state != State::Aborted).take(most);
            for (offset, value) in
                visible.map(|((_, offset), (value, _))| (*offset, *value)).collect::<Vec<_>>()
            {
                *position = offset + 1;
                if !self.has(Bug::Skips) {
                    messages.push((*key, offset, value));
                }
            }
        }
        if self.has(Bug::ShowsNextMessage) {
            messages.push((KEYS[0], self.end_of(KEYS[0]), Value(self.values + 1)));
        }
        MopResult::Messages(messages)
    }

    fn end(&mut self, worker: usize, Txn { mut results, positions, rebalanced, .. }: Txn) {
        let commits = self.rng.coin(0.75);
        let is_known = self.rng.coin(0.75);
        for (_, state) in self.logs.values_mut().filter(|(_, state)| *state == State::Pending(worker)) {
            *state = if commits { State::Committed } else { State::Aborted };
        }
        if commits {
            self.group.extend(positions.clone());
        }
        if commits || self.has(Bug::KeepsPositionAfterAbort) {
            self.workers[worker].positions = positions;
        }

        let process = self.workers[worker].process;
        if commits && is_known {
            self.push(Event::Complete {
                process: ProcessId(process),
                outcome: Outcome::Ok(Reply::Txn(results)),
            });
            if !rebalanced.is_empty() {
                let call = Call::Assign { keys: rebalanced, shared: true };
                self.call(process, call, Some(Outcome::Ok(Resume::Rebalanced.reply())));
            }
            return;
        }

        // The client may have missed the last results.
        results.truncate(self.rng.below(6) as usize);
        let outcome = if is_known {
            Outcome::Fail(FailReason::Aborted)
        } else {
            Outcome::Unknown(UnknownReason::Timeout)
        };
        let outcome = outcome.with_partial_results(PartialResults { results, rebalanced });
        self.push(Event::Complete { process: ProcessId(process), outcome });
        if !is_known {
            let process = process + WORKERS as u32;
            let positions = self.group.clone();
            self.workers[worker] = Worker { process, positions, ..Worker::default() };
        }
    }

    fn read_all(&mut self) {
        let assign = Call::Assign { keys: KEYS.to_vec(), shared: false };
        self.call(99, assign, Some(Outcome::Ok(Resume::Beginning.reply())));
        let messages = self.poll(&mut Positions::from(KEYS.map(|key| (key, 0))), usize::MAX);
        self.call(99, Call::Txn { mops: vec![Mop::Poll] }, Some(Outcome::Ok(Reply::Txn(vec![messages]))));
    }
}
