//! Generators for the final phase, which reads everything back after all faults are repaired.

use crate::combinators::{UntilOk, until_ok};
use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, Key, Outcome, ProcessId, Reply, Time};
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
/// state of each node. Counters must also have a possible value: two that lack different increments may still
/// be equal.
pub(crate) fn read_until_agreed(read: fn(Key) -> Call) -> Box<dyn Generator> {
    Box::new(Agreement {
        read,
        keys: BTreeSet::new(),
        sums: Sums::default(),
        waiting: VecDeque::new(),
        open: BTreeMap::new(),
        results: BTreeMap::new(),
        rounds: 0,
        begin: None,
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
    /// The reads to make: the worker and the key.
    waiting: VecDeque<(u32, Key)>,
    /// The key of each read that has not completed yet.
    open: BTreeMap<ProcessId, Key>,
    /// The results of this round; `None` for a read that did not succeed.
    results: BTreeMap<Key, Vec<Option<Reply>>>,
    rounds: u32,
    /// The start of the next round.
    begin: Option<Time>,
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

    /// Removes the first waiting read whose worker is free. Returns the process of that worker, and the key.
    fn take_read(&mut self, context: &Context<'_>) -> Option<(ProcessId, Key)> {
        for (index, &(worker, key)) in self.waiting.iter().enumerate() {
            if let Some(&process) = context.free.iter().find(|free| free.0 % context.workers == worker) {
                self.waiting.remove(index);
                return Some((process, key));
            }
        }
        None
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
            let all = self.keys.iter().flat_map(|key| (0..context.workers).map(|worker| (worker, *key)));
            self.waiting = all.collect();
        }

        let Some((process, key)) = self.take_read(context) else { return GeneratorStep::Wait(Time::NEVER) };
        self.open.insert(process, key);
        GeneratorStep::Call { process, call: (self.read)(key), node: None }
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
    use history::NodeId;

    /// Runs one round of reads of the counter, which all return the same value; false if the generator is
    /// done.
    fn round(agreement: &mut dyn Generator, now: &mut Time, finds: i64) -> bool {
        let workers: Vec<ProcessId> = (0..2).map(ProcessId).collect();
        let mut made = 0;
        while made < workers.len() {
            let context = Context { now: *now, workers: 2, free: &workers[made..], nodes: &[] };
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
            (0, 7, Outcome::Fail(history::FailReason::Stopping)),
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
}
