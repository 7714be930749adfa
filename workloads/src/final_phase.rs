//! Generators for the final phase, which reads everything back after all faults are repaired.

use crate::combinators::{UntilOk, until_ok};
use crate::generator::Visits;
use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, Key, NodeId, Outcome, ProcessId, Reply, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Makes calls for the keys that the main phase used, until each succeeds.
struct FinalCalls<L> {
    keys: BTreeSet<Key>,
    calls: L,
    running: Option<UntilOk>,
}

/// Returns a generator that makes the call `read(key)` for each key of the main phase, and retries failed
/// calls. The number of keys needs no limit: it is about a hundredth of the calls of the main phase.
pub(crate) fn read_each(read: fn(Key) -> Call) -> Box<dyn Generator> {
    final_calls(move |keys| keys.iter().copied().map(read).collect())
}

/// Returns a generator that makes the calls that `calls` returns for the keys of the main phase, and retries
/// failed calls.
pub(crate) fn final_calls(
    calls: impl Fn(&BTreeSet<Key>) -> Vec<Call> + Send + 'static,
) -> Box<dyn Generator> {
    Box::new(FinalCalls { keys: BTreeSet::new(), calls, running: None })
}

impl<L: Fn(&BTreeSet<Key>) -> Vec<Call> + Send> Generator for FinalCalls<L> {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let FinalCalls { keys, calls, running } = self;
        running.get_or_insert_with(|| until_ok(calls(keys))).next(context)
    }

    fn observe(&mut self, event: &Event) {
        match (&mut self.running, event) {
            (Some(running), _) => running.observe(event),
            (None, Event::Invoke { call, .. }) => self.keys.extend(call.keys()),
            _ => {}
        }
    }
}

/// Returns a generator with which every worker reads every key, and repeats this for the keys with different
/// results, until all agree or 20 rounds are over. Workers use different nodes, so the results are the final
/// state of each node. Once a read has failed, the nodes without a client are read too. Counters must also
/// have a possible value: two that lack different increments may still be equal.
pub(crate) fn read_until_agreed(read: fn(Key) -> Call) -> Box<dyn Generator> {
    Box::new(Agreement {
        read,
        keys: BTreeSet::new(),
        sums: Sums::default(),
        waiting: BTreeMap::new(),
        open: BTreeMap::new(),
        results: BTreeMap::new(),
        rounds: 0,
        begin: None,
        has_failure: false,
        visits: Visits::default(),
    })
}

/// The maximum number of rounds.
const ROUNDS: u32 = 20;
/// The minimum time between the starts of two rounds.
const PAUSE: Duration = Duration::from_millis(500);

/// The generator of [`read_until_agreed`].
struct Agreement {
    read: fn(Key) -> Call,
    /// The keys without agreement so far.
    keys: BTreeSet<Key>,
    sums: Sums,
    /// The reads of each worker that has some left in this round.
    waiting: BTreeMap<u32, VecDeque<WaitingRead>>,
    /// The key of each read that has not completed yet.
    open: BTreeMap<ProcessId, Key>,
    /// The results of this round; `None` for a read that did not succeed.
    results: BTreeMap<Key, Vec<Option<Reply>>>,
    rounds: u32,
    /// The start of the next round.
    begin: Option<Time>,
    /// Whether a read has failed. The node that answers reads may then be one without a client.
    has_failure: bool,
    visits: Visits,
}

struct WaitingRead {
    /// Its place among the reads of all workers.
    place: usize,
    key: Key,
    /// The node to read, if that is not the usual node of the worker.
    node: Option<NodeId>,
}

impl Agreement {
    /// Ends a round: removes the keys with agreement.
    fn conclude(&mut self) {
        for (key, results) in std::mem::take(&mut self.results) {
            let alike = results.iter().all(|result| result.is_some() && *result == results[0]);
            if alike && self.sums.allow(key, results[0].as_ref()) {
                self.keys.remove(&key);
            }
        }
    }

    /// Schedules the reads of a round.
    fn begin_round(&mut self, context: &Context<'_>) {
        let mut without_client: Vec<NodeId> = Vec::new();
        if self.has_failure && !context.homes.is_empty() {
            without_client.extend(context.nodes.iter().filter(|node| !context.homes.contains(node)));
        }
        let mut place = 0;
        for &key in &self.keys {
            let at_home = (0..context.workers).map(|worker| (worker, None));
            let elsewhere = (0..context.workers).cycle().zip(without_client.iter().copied().map(Some));
            for (worker, node) in at_home.chain(elsewhere) {
                self.waiting.entry(worker).or_default().push_back(WaitingRead { place, key, node });
                place += 1;
            }
        }
    }

    /// Removes the first waiting read whose worker is free, and returns it with the process of that worker.
    fn take_read(&mut self, context: &Context<'_>) -> Option<(ProcessId, WaitingRead)> {
        let first_place =
            |free: &ProcessId| Some(self.waiting.get(&(free.0 % context.workers))?.front()?.place);
        let candidates = context.free.iter().filter_map(|free| Some((first_place(free)?, *free)));
        let (_, process) = candidates.min_by_key(|(place, _)| *place)?;

        let worker = process.0 % context.workers;
        let reads = self.waiting.get_mut(&worker)?;
        let read = reads.pop_front()?;
        if reads.is_empty() {
            self.waiting.remove(&worker);
        }
        Some((process, read))
    }
}

impl Generator for Agreement {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if self.waiting.is_empty() && self.open.is_empty() {
            self.conclude();
            if self.keys.is_empty() || self.rounds == ROUNDS {
                return GeneratorStep::Done;
            }
            let begin = *self.begin.get_or_insert(context.now);
            if context.now < begin {
                return GeneratorStep::Wait(begin);
            }
            self.begin = Some(context.now + PAUSE);
            self.rounds += 1;
            self.begin_round(context);
        }

        let Some((free, WaitingRead { key, node, .. })) = self.take_read(context) else {
            return GeneratorStep::Wait(Time::NEVER);
        };
        let process = self.visits.caller(free, node, context);
        self.open.insert(process, key);
        GeneratorStep::Call { process, call: (self.read)(key), node }
    }

    fn observe(&mut self, event: &Event) {
        self.sums.observe(event);
        match event {
            Event::Invoke { call, .. } if self.rounds == 0 => self.keys.extend(call.keys()),
            Event::Complete { process, outcome } => {
                let Some(key) = self.open.remove(process) else { return };
                let result = match outcome {
                    Outcome::Ok(Reply::List(list)) => {
                        let mut list = list.clone();
                        list.sort_unstable();
                        Some(Reply::List(list))
                    }
                    Outcome::Ok(reply) => Some(reply.clone()),
                    _ => None,
                };
                self.has_failure |= result.is_none();
                self.results.entry(key).or_default().push(result);
            }
            _ => {}
        }
    }
}

/// The possible final values of counters, after all increments have been replicated.
#[derive(Default)]
struct Sums {
    /// The sums of acknowledged increments.
    certain: BTreeMap<Key, i64>,
    /// The increments of unknown outcome.
    doubtful: BTreeMap<Key, Vec<i64>>,
    /// The key and the amount of each increment that has not completed yet.
    open: BTreeMap<ProcessId, (Key, i64)>,
}

impl Sums {
    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, call: Call::Increment { key, by }, .. } => {
                self.open.insert(*process, (*key, *by));
            }
            Event::Complete { process, outcome } => {
                let Some((key, by)) = self.open.remove(process) else { return };
                match outcome {
                    Outcome::Ok(_) => *self.certain.entry(key).or_default() += by,
                    Outcome::Unknown(_) => self.doubtful.entry(key).or_default().push(by),
                    Outcome::Fail(_) => {}
                }
            }
            _ => {}
        }
    }

    /// Returns whether the result is within the bounds of the counter. A result that is no count always is.
    fn allow(&self, key: Key, result: Option<&Reply>) -> bool {
        let Some(Reply::Count(count)) = result else { return true };
        let open = self.open.values().filter(|(other, _)| *other == key).map(|(_, by)| *by);
        let doubtful: Vec<i64> = self.doubtful.get(&key).into_iter().flatten().copied().chain(open).collect();
        let certain = self.certain.get(&key).copied().unwrap_or(0);
        let low = certain + doubtful.iter().filter(|by| **by < 0).sum::<i64>();
        let high = certain + doubtful.iter().filter(|by| **by > 0).sum::<i64>();
        (low..=high).contains(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::FailReason;

    /// Runs one round of reads of the counter, which all return the same value; false if the generator is
    /// done.
    fn round(agreement: &mut dyn Generator, now: &mut Time, finds: i64) -> bool {
        let workers: Vec<ProcessId> = (0..2).map(ProcessId).collect();
        let mut made = 0;
        while made < workers.len() {
            let context = Context { now: *now, workers: 2, free: &workers[made..], nodes: &[], homes: &[] };
            match agreement.next(&context) {
                GeneratorStep::Call { process, call, .. } => {
                    agreement.observe(&Event::Invoke { process, node: NodeId(1), call });
                    let outcome = Outcome::Ok(Reply::Count(finds));
                    agreement.observe(&Event::Complete { process, outcome });
                    made += 1;
                }
                GeneratorStep::Wait(until) => *now = until,
                GeneratorStep::Done => return false,
            }
        }
        true
    }

    #[test]
    fn counters_with_equal_but_impossible_values_are_read_again() {
        let mut agreement = read_until_agreed(|key| Call::Count { key });
        let mut now = Time::ZERO;
        for (process, by, outcome) in [
            (0, 2, Outcome::Ok(Reply::Count(2))),
            (1, 2, Outcome::Ok(Reply::Count(2))),
            (0, 7, Outcome::Fail(FailReason::Stopping)),
            (1, 1, Outcome::Unknown(history::UnknownReason::Timeout)),
        ] {
            let process = ProcessId(process);
            let call = Call::Increment { key: Key(1), by };
            agreement.observe(&Event::Invoke { process, node: NodeId(1), call });
            agreement.observe(&Event::Complete { process, outcome });
        }
        assert!(round(agreement.as_mut(), &mut now, 2), "the first round");
        assert!(round(agreement.as_mut(), &mut now, 3), "equal, but each lacks an increment");
        assert!(round(agreement.as_mut(), &mut now, 6), "more than all increments");
        assert!(round(agreement.as_mut(), &mut now, 5), "possible with the increment of unknown outcome");
        assert!(!round(agreement.as_mut(), &mut now, 5), "done");
    }

    /// Runs the final reads of one key, which only the last node answers, and only from the time `elected`
    /// on. Returns whether one has succeeded.
    fn reach_leader(mut finale: Box<dyn Generator>, workers: u32, nodes: u16, elected: Time) -> bool {
        let nodes = NodeId::all(nodes);
        let homes: Vec<NodeId> = nodes.iter().copied().cycle().take(workers as usize).collect();
        let mut free: Vec<ProcessId> = (0..workers).map(ProcessId).collect();
        let mut sessions: BTreeMap<ProcessId, NodeId> = free.iter().copied().zip(homes.clone()).collect();
        finale.observe(&Event::Invoke { process: free[0], node: homes[0], call: read(Key(1)) });

        let mut now = Time::ZERO;
        let mut has_succeeded = false;
        loop {
            match finale.next(&Context { now, free: &free, workers, nodes: &nodes, homes: &homes }) {
                GeneratorStep::Call { process, call, node } => {
                    let worker = (process.0 % workers) as usize;
                    let node = node.unwrap_or(homes[worker]);
                    assert_eq!(*sessions.entry(process).or_insert(node), node, "{process} has moved");
                    free[worker] = process;

                    let mut outcome = Outcome::Fail(FailReason::NotLeader { hint: None });
                    if Some(&node) == nodes.last() && now >= elected {
                        outcome = Outcome::Ok(Reply::Read(None));
                        has_succeeded = true;
                    }
                    finale.observe(&Event::Invoke { process, node, call });
                    finale.observe(&Event::Complete { process, outcome });
                }
                GeneratorStep::Wait(until) => now = until,
                GeneratorStep::Done => return has_succeeded,
            }
        }
    }

    fn read(key: Key) -> Call {
        Call::Read { key }
    }

    #[test]
    fn final_reads_reach_a_late_leader_with_any_number_of_clients() {
        for finale in [read_each, read_until_agreed] {
            for (workers, nodes) in [(1, 3), (3, 7), (7, 7), (30, 6), (2, 40)] {
                let elected = Time::from_secs(8);
                assert!(
                    reach_leader(finale(read), workers, nodes, elected),
                    "{workers} clients, {nodes} nodes"
                );
                assert!(!reach_leader(finale(read), workers, nodes, Time::NEVER));
            }
        }
    }
}
