//! Calls at given times, such as those of an earlier run.

use crate::{Context, Generator, GeneratorStep};
use history::{Call, NodeId, ProcessId, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A call that a client makes at a given time, as recorded in an earlier run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduledCall {
    /// The time of the call, counted from the beginning of its phase.
    pub time: Time,
    /// The number of the client that makes the call, from 0.
    pub client: u32,
    /// The node that the client contacts first.
    pub node: NodeId,
    /// What the client requests, with all arguments.
    pub call: Call,
}

/// A generator that makes given calls at given times, to repeat an earlier run. A call is late if its client
/// still waits for an earlier one.
#[derive(Debug)]
pub struct Schedule {
    /// When the phase began, which is the time of the first call of `next`.
    begin: Option<Time>,
    clients: BTreeMap<u32, VecDeque<ScheduledCall>>,
}

impl Schedule {
    /// Creates a generator for these calls, which must be in the order of their times.
    pub fn new(calls: Vec<ScheduledCall>) -> Schedule {
        let mut clients: BTreeMap<u32, VecDeque<ScheduledCall>> = BTreeMap::new();
        for call in calls {
            clients.entry(call.client).or_default().push_back(call);
        }
        Schedule { begin: None, clients }
    }

    /// Returns when the next call of a process's client is due, if the client has one.
    fn due(&self, process: ProcessId, workers: u32, begin: Time) -> Option<Due> {
        // After an unknown outcome, a client continues as a new process with the same remainder.
        let client = process.0 % workers;
        let first = self.clients.get(&client)?.front()?;
        Some(Due { time: begin + Duration::from_nanos(first.time.0), client, process })
    }
}

/// The next call of a free client. These are ordered by their times first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    time: Time,
    client: u32,
    process: ProcessId,
}

impl Generator for Schedule {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let begin = *self.begin.get_or_insert(context.now);
        let earliest =
            context.free.iter().filter_map(|process| self.due(*process, context.workers, begin)).min();
        let Some(Due { time, client, process }) = earliest else {
            let is_done = self.clients.values().all(VecDeque::is_empty);
            return if is_done { GeneratorStep::Done } else { GeneratorStep::Wait(Time::NEVER) };
        };
        if time > context.now {
            return GeneratorStep::Wait(time);
        }

        match self.clients.get_mut(&client).and_then(VecDeque::pop_front) {
            Some(ScheduledCall { node, call, .. }) => GeneratorStep::Call { process, call, node: Some(node) },
            None => GeneratorStep::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Key;

    fn read(millis: u64, client: u32, key: u64) -> ScheduledCall {
        let call = Call::Read { key: Key(key) };
        ScheduledCall { time: Time::from_millis(millis), client, node: NodeId(2), call }
    }

    #[test]
    fn calls_are_made_at_their_times_by_their_clients() {
        let mut schedule = Schedule::new(vec![read(5, 0, 1), read(6, 0, 2), read(7, 1, 3)]);
        let mut next = |millis: u64, free: &[u32]| {
            let free: Vec<ProcessId> = free.iter().copied().map(ProcessId).collect();
            schedule.next(&Context {
                now: Time::from_millis(millis),
                free: &free,
                workers: 2,
                nodes: &[],
                homes: &[],
            })
        };
        let call = |process, key| GeneratorStep::Call {
            process: ProcessId(process),
            call: Call::Read { key: Key(key) },
            node: Some(NodeId(2)),
        };
        // The phase begins at 100 ms.
        assert_eq!(next(100, &[0, 1]), GeneratorStep::Wait(Time::from_millis(105)));
        assert_eq!(next(105, &[0, 1]), call(0, 1));
        assert_eq!(next(106, &[1]), GeneratorStep::Wait(Time::from_millis(107)), "client 0 is busy");
        assert_eq!(next(107, &[1]), call(1, 3));
        assert_eq!(next(108, &[]), GeneratorStep::Wait(Time::NEVER));
        // The outcome of its first call was unknown, so client 0 continues as another process.
        assert_eq!(next(109, &[4]), call(4, 2));
        assert_eq!(next(110, &[4, 1]), GeneratorStep::Done);
    }
}
