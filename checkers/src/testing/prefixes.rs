//! Tests that a violation reported while a history goes on implies the verdict invalid in the end.
//!
//! For each model of the catalogue, random histories come from a fake database that sometimes returns wrong
//! results. An online check is asked for a violation after every event, so it is tested on every prefix.

use crate::catalog::{MODELS, ModelInfo};
use crate::testing::cases::cases;
use crate::{Budget, Checker, SetFull, Verdict, online};
use history::{
    Call, Event, FailReason, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Rng, Time,
    UnknownReason, Value,
};
use std::collections::{BTreeMap, BTreeSet};

/// A simulated system with all kinds of objects that returns a wrong result now and then.
#[derive(Default)]
struct Database {
    next: i64,
    registers: BTreeMap<u64, Value>,
    elements: BTreeSet<Value>,
    count: i64,
    balances: [i64; 2],
    queue: Vec<Value>,
    log: Vec<(u64, Value)>,
    changes: Vec<(u64, Value)>,
    term: u64,
}

impl Database {
    fn fresh(&mut self) -> Value {
        self.next += 1;
        Value(self.next)
    }

    /// Returns a random call of the kind that a model checks.
    fn call(&mut self, model: &str, rng: &mut Rng) -> Call {
        let key = Key(0);
        let first = rng.permille(500);
        match model {
            "counter" | "exact-counter" if first => Call::Increment { key, by: rng.between(0, 3) as i64 - 1 },
            "counter" | "exact-counter" => Call::Count { key },
            "unique-ids" => Call::NextId { key },
            "bank" if first => Call::Transfer { from: key, to: Key(1), amount: 1 },
            "bank" => Call::Balances,
            "log" if rng.permille(100) => Call::Assign { keys: vec![key], shared: rng.permille(500) },
            "log" if first => Call::Txn { mops: vec![Mop::Send { key, value: self.fresh() }] },
            "log" => Call::Txn { mops: vec![Mop::Poll] },
            "watch" if first => Call::Write { key, value: self.fresh() },
            "watch" => Call::Watch { key, after: rng.below(2) },
            "election" => Call::Leader,
            "leases" if first => Call::Acquire { key, lease_ms: Some(1) },
            "leases" => Call::Release { key },
            "long-fork" if first => {
                Call::Txn { mops: vec![Mop::Write { key: Key(self.fresh().0 as u64 % 4), value: Value(1) }] }
            }
            "long-fork" => {
                let group = 2 * rng.below(2);
                Call::Txn { mops: [group, group + 1].map(|key| Mop::Read { key: Key(key) }).to_vec() }
            }
            "conditional-insert" => Call::Cas { key, expected: None, new: self.fresh() },
            // An element that was added once may be added again.
            "set-full" | "set" if first && rng.permille(150) => {
                Call::Add { key, value: Value(rng.between(1, self.next.max(1) as u64) as i64) }
            }
            "set-full" | "set" | "insert-order" if first => Call::Add { key, value: self.fresh() },
            "set-full" | "set" | "insert-order" => Call::Elements { key },
            "queue" | "unordered-queue" | "fifo-queue" if first => Call::Enqueue { key, value: self.fresh() },
            "queue" | "unordered-queue" | "fifo-queue" => Call::Dequeue { key },
            _ if first => Call::Write { key, value: self.fresh() },
            _ => Call::Read { key },
        }
    }

    /// Returns the result of a call, which is wrong in 6 % of the cases. If `idle` is true, a write, addition
    /// or similar change is not applied.
    fn answer(&mut self, call: &Call, idle: bool, rng: &mut Rng) -> Reply {
        let wrong = rng.permille(60);
        let error = if wrong { rng.between(1, 3) as i64 } else { 0 };
        let applies = !idle;
        match call {
            Call::Increment { by, .. } => self.count += if applies { *by } else { 0 },
            Call::Count { .. } => return Reply::Count(self.count + error),
            Call::NextId { .. } => {
                let id = if wrong { self.next } else { self.fresh().0 };
                return Reply::Read(Some(Value(id)));
            }
            // Every client that tries to acquire the lock gets it.
            Call::Acquire { .. } => return Reply::Held(Some(self.fresh().0 as u64)),
            Call::Transfer { amount, .. } if applies => {
                self.balances[0] -= amount;
                self.balances[1] += amount;
            }
            Call::Balances => {
                return Reply::Balances(vec![
                    (Key(0), Some(100 + self.balances[0] + error)),
                    (Key(1), Some(self.balances[1])),
                ]);
            }
            Call::Txn { mops } => return Reply::Txn(self.parts(mops, applies, error, rng)),
            Call::Write { .. } | Call::Read { .. } | Call::Watch { .. } | Call::Leader | Call::Cas { .. } => {
                return self.register(call, applies, wrong, error, rng);
            }
            _ => return self.collection(call, applies, wrong, rng),
        }
        Reply::Done
    }

    fn register(&mut self, call: &Call, applies: bool, wrong: bool, error: i64, rng: &mut Rng) -> Reply {
        match call {
            Call::Write { key, value } if applies => {
                self.registers.insert(key.0, *value);
                let revision = self.changes.len() as u64 + 1 - u64::from(wrong && !self.changes.is_empty());
                self.changes.push((revision, *value));
            }
            Call::Read { key } => {
                let value = self.registers.get(&key.0).copied();
                return Reply::Read(if wrong {
                    value.map(|value| Value(value.0 - 1)).filter(|v| v.0 > 0)
                } else {
                    value
                });
            }
            Call::Watch { after, .. } => {
                let mut changes: Vec<(u64, Value)> =
                    self.changes.iter().copied().filter(|(revision, _)| revision > after).collect();
                if wrong && !changes.is_empty() {
                    let at = rng.below(changes.len() as u64) as usize;
                    match rng.below(3) {
                        0 => drop(changes.remove(at)),
                        1 => changes.insert(at, changes[at]),
                        _ => changes[at].1 = Value(self.next + 1),
                    }
                }
                return Reply::Changes(changes);
            }
            Call::Leader => {
                self.term += u64::from(rng.permille(300));
                let term = self.term.saturating_sub(error as u64);
                let node = NodeId((term % 3) as u16 + 1 + u16::from(wrong));
                return Reply::Leader(Some((node, term)));
            }
            Call::Cas { key, new, .. } if applies && (wrong || !self.registers.contains_key(&key.0)) => {
                self.registers.insert(key.0, *new);
            }
            _ => {}
        }
        Reply::Done
    }

    fn collection(&mut self, call: &Call, applies: bool, wrong: bool, rng: &mut Rng) -> Reply {
        match call {
            Call::Add { value, .. } if applies => drop(self.elements.insert(*value)),
            Call::Elements { .. } => {
                let mut all: Vec<Value> = self.elements.iter().copied().collect();
                if wrong {
                    match rng.below(3) {
                        0 => drop(all.pop()),
                        1 => all.push(Value(self.next + 1)),
                        _ => all.extend(all.first().copied()),
                    }
                }
                return Reply::List(all);
            }
            Call::Enqueue { value, .. } if applies => self.queue.push(*value),
            Call::Dequeue { .. } => {
                let place = if wrong && self.queue.len() > 1 { 1 } else { 0 };
                let taken = self.queue.get(place).copied();
                if taken.is_some() && !wrong {
                    self.queue.remove(place);
                }
                return Reply::Read(taken);
            }
            _ => {}
        }
        Reply::Done
    }

    fn parts(&mut self, mops: &[Mop], applies: bool, error: i64, rng: &mut Rng) -> Vec<MopResult> {
        mops.iter().map(|mop| self.part(mop, applies, error, rng)).collect()
    }

    fn part(&mut self, mop: &Mop, applies: bool, error: i64, rng: &mut Rng) -> MopResult {
        match mop {
            Mop::Send { value, .. } => {
                let offset = (self.log.len() as u64 + 1).saturating_sub(error as u64);
                if applies {
                    self.log.push((offset, *value));
                }
                MopResult::Offset(Some(offset))
            }
            Mop::Poll => {
                let from = self.log.len().saturating_sub(3);
                MopResult::Messages(
                    self.log[from..].iter().map(|(at, value)| (Key(0), *at, *value)).collect(),
                )
            }
            Mop::Write { key, value } => {
                if applies {
                    self.registers.insert(key.0, *value);
                }
                MopResult::Done
            }
            Mop::Read { key } => {
                let held = self.registers.get(&key.0).copied();
                let is_missed = held.is_some() && rng.permille(150);
                MopResult::Value(if is_missed { None } else { held })
            }
            Mop::Append { .. } => MopResult::Done,
        }
    }
}

/// Returns a random history for a model. Each call takes effect at its invocation, at its completion, or not
/// at all.
fn random(model: &str, rng: &mut Rng) -> History {
    let mut database = Database::default();
    let mut history = History::new();
    let mut written: BTreeSet<Key> = BTreeSet::new();
    let mut open: BTreeMap<ProcessId, (Call, Option<Reply>)> = BTreeMap::new();
    let mut workers: Vec<u32> = (0..4).collect();
    for _ in 0..rng.between(4, 40) {
        let worker = rng.below(4) as usize;
        let process = ProcessId(workers[worker]);
        let event = match open.remove(&process) {
            None => {
                let call = database.call(model, rng);
                // Each key is written once.
                if let Call::Txn { mops } = &call
                    && let Some(Mop::Write { key, .. }) = mops.first()
                    && !written.insert(*key)
                {
                    continue;
                }
                let early = if rng.permille(500) { Some(database.answer(&call, false, rng)) } else { None };
                open.insert(process, (call.clone(), early));
                Event::Invoke { process, node: NodeId(worker as u16 % 3 + 1), call }
            }
            Some((call, early)) => {
                let end = rng.below(10);
                let reply = early.unwrap_or_else(|| database.answer(&call, end == 0, rng));
                let outcome = match end {
                    0 => Outcome::Fail(FailReason::Aborted),
                    1 => Outcome::Unknown(UnknownReason::Timeout),
                    _ => Outcome::Ok(reply),
                };
                // As in Jepsen, a worker continues as a new process after an unknown outcome.
                workers[worker] += if outcome.is_unknown() { 4 } else { 0 };
                Event::Complete { process, outcome }
            }
        };
        history.push(Time(history.len() as u64), event).unwrap();
    }
    history
}

fn checkers(entry: &ModelInfo) -> impl Iterator<Item = Box<dyn Checker>> {
    entry.levels(true).into_iter().filter_map(|level| entry.checker(Some(level), true).ok())
}

/// Returns for how many random histories this checker reports a violation before their end. Its verdict on
/// all of those must be invalid in the end.
fn violations_reported(check: &dyn Checker, model: &str, histories: u64) -> usize {
    let mut reported = 0;
    for seed in 0..histories {
        // A budget ends at a certain time, so each history needs its own.
        let history = random(model, &mut Rng::new(seed));
        let budget = Budget::default();
        let mut running = online(check);
        let mut violation = None;
        for (index, event) in history.entries().iter().enumerate() {
            running.observe(index, event);
            if let Some(why) = running.violation(&budget) {
                violation.get_or_insert((index, why));
            }
        }
        let report = running.finish(&budget);
        if let Some((index, why)) = violation {
            reported += 1;
            let ops = super::shown(&history);
            assert_eq!(
                report.verdict,
                Verdict::Invalid,
                "{model}, seed {seed}: {why} after event {index}, but {}: {ops}",
                report.summary
            );
        }
    }
    reported
}

#[test]
fn a_violation_reported_online_always_means_invalid_in_the_end() {
    let histories = cases(400).max(40);
    for entry in MODELS.iter().filter(|entry| !["list-append", "rw-register"].contains(&entry.name)) {
        let supported = checkers(entry).any(|check| check.supports_online());
        let reported: usize =
            checkers(entry).map(|check| violations_reported(&*check, entry.name, histories)).sum();
        println!("{}: {reported} violations", entry.name);
        let exempt = ["lock", "guarded", "list", "text", "stack", "priority-queue", "exact-set"];
        if !exempt.contains(&entry.name) {
            assert_eq!(supported, reported as u64 > histories / 40, "{}: {reported} violations", entry.name);
        }
    }
    let missing = violations_reported(&SetFull { linearizable: true }, "set-full", histories.max(400));
    let present = violations_reported(&SetFull::default(), "set-full", histories.max(400));
    assert!(
        missing > present,
        "missing elements count only if the set is linearizable: {missing}, {present}"
    );
}
