//! The history of a run: its events, in the order in which the harness observed them.

use crate::{
    Call, Event, IdInfo, Key, NodeId, Outcome, Phase, ProcessId, Sequence, Time, TimedEvent, UnknownReason,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use xxhash_rust::xxh3::Xxh3;

/// The events of a run, in the order in which they were observed. [`History::push`] rejects impossible
/// events, so that checkers need not handle them.
#[derive(Debug, Clone, Default)]
pub struct History {
    entries: Vec<TimedEvent>,
    /// One element for each operation, in the order of the invocations.
    ops: Vec<OpIndexes>,
    /// Checks each new event against the earlier ones, and matches completions with their calls.
    sequence: Sequence,
    id_info: IdInfo,
}

/// The indexes of a call and its completion: 8 bytes an operation.
#[derive(Debug, Clone, Copy)]
struct OpIndexes {
    invoked: u32,
    completed: u32,
}

/// Stands for the completion of a call that has none yet.
const OPEN: u32 = u32::MAX;

/// One operation of a history: a client's call and its outcome.
#[derive(Debug, Clone, Copy)]
pub struct Op<'h> {
    /// The client that made the call.
    pub process: ProcessId,
    /// The node that the client contacted first.
    pub node: NodeId,
    /// What the client requested, with all arguments.
    pub call: &'h Call,
    /// Whether the call took effect, failed or may have taken effect, with its result. It is unknown if the
    /// history ends before the call completes.
    pub outcome: &'h Outcome,
    /// The index of the event that invoked the operation.
    pub invoked: usize,
    /// The index of the event that completed the operation; `None` if there is none. An operation of unknown
    /// outcome may still take effect after its completion.
    pub completed: Option<usize>,
}

/// The error for an event that is impossible after the events before it, such as a completion without a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("event {index} (counted from 0) cannot have happened: {why}")]
pub struct Malformed {
    /// The index that the event would have had in the history, from 0.
    pub index: usize,
    /// Why the event is impossible.
    pub why: String,
}

/// A hash of a history: equal for two simulated runs of the same seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Digest(pub(crate) u128);

/// The outcome of an operation that has no completion event.
static UNFINISHED: Outcome = Outcome::Unknown(UnknownReason::Unfinished);

impl History {
    /// Returns an empty history.
    pub fn new() -> History {
        History::default()
    }

    /// Reserves room for this many more events, so that appending them copies nothing. Does nothing if there
    /// is not enough memory for all of them.
    pub fn reserve(&mut self, events: usize) {
        let _ = self.entries.try_reserve(events);
        let _ = self.ops.try_reserve(events / 2);
    }

    /// Appends an event.
    ///
    /// # Errors
    /// If an invocation comes from a process with an open call or an earlier call of unknown outcome, if a
    /// completion or a timestamp comes without an open call, if `time` is earlier than that of the previous
    /// event, or if the history is full (2³² - 1 events).
    pub fn push(&mut self, time: Time, event: Event) -> Result<(), Malformed> {
        let index = self.entries.len();
        let Some(index) = u32::try_from(index).ok().filter(|index| *index != OPEN) else {
            return Err(Malformed { index, why: "a history must have fewer than 2³² events".to_owned() });
        };
        let completed = self.sequence.admit(time, &event)?;
        if let Some(op) = completed {
            self.ops[op].completed = index;
        }
        if let Event::Invoke { .. } = event {
            self.ops.push(OpIndexes { invoked: index, completed: OPEN });
        }
        self.entries.push(TimedEvent { time, event });
        Ok(())
    }

    /// Sets what is known about the processes and values of the history besides its events. For a file of
    /// another tool, `formats::Names::id_info` returns that after the last event.
    pub fn set_id_info(&mut self, id_info: IdInfo) {
        self.id_info = id_info;
    }

    /// Returns what is known about the processes and values of the history besides its events.
    pub fn id_info(&self) -> &IdInfo {
        &self.id_info
    }

    /// Returns all events, in order.
    pub fn entries(&self) -> &[TimedEvent] {
        &self.entries
    }

    /// Returns the number of events.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns every operation, in the order of the invocations.
    pub fn ops(&self) -> impl ExactSizeIterator<Item = Op<'_>> {
        self.ops.iter().map(|indexes| self.op(*indexes))
    }

    /// Returns the operation at this position in the order of the invocations, from 0; `None` after the last
    /// one.
    pub fn nth_op(&self, position: usize) -> Option<Op<'_>> {
        self.ops.get(position).map(|indexes| self.op(*indexes))
    }

    /// Returns the operation that the event with this index invoked; `None` if the event is no invocation.
    pub fn invoked_by(&self, event: usize) -> Option<Op<'_>> {
        let position = self.ops.binary_search_by_key(&event, |indexes| indexes.invoked as usize).ok()?;
        self.nth_op(position)
    }

    /// Returns the operations of each object, in the order of the invocations. Operations that do not concern
    /// exactly one object, such as transactions, are left out.
    pub fn by_key(&self) -> BTreeMap<Key, Vec<Op<'_>>> {
        let mut keys: BTreeMap<Key, Vec<Op<'_>>> = BTreeMap::new();
        for op in self.ops() {
            if let Some(key) = op.call.key() {
                keys.entry(key).or_default().push(op);
            }
        }
        keys
    }

    /// Returns the time at which a phase of the run began; `None` if it did not begin.
    pub fn began(&self, phase: Phase) -> Option<Time> {
        self.entries.iter().find(|entry| entry.event == Event::Phase(phase)).map(|entry| entry.time)
    }

    /// Returns a hash of all events and their times, to find out whether two runs were equal.
    pub fn digest(&self) -> Digest {
        let mut hasher = Xxh3::new();
        let mut line = Vec::new();
        for entry in &self.entries {
            line.clear();
            serde_json::to_writer(&mut line, entry).expect("events are always writable as JSON");
            hasher.update(&line);
            hasher.update(b"\n");
        }
        Digest(hasher.digest128())
    }

    fn op(&self, indexes: OpIndexes) -> Op<'_> {
        let Event::Invoke { process, node, call } = &self.entries[indexes.invoked as usize].event else {
            unreachable!("an operation begins with a call");
        };
        let completed = if indexes.completed == OPEN { None } else { Some(indexes.completed as usize) };
        let outcome = match completed.map(|index| &self.entries[index].event) {
            Some(Event::Complete { outcome, .. }) => outcome,
            _ => &UNFINISHED,
        };
        Op { process: *process, node: *node, call, outcome, invoked: indexes.invoked as usize, completed }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl Serialize for Digest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Reply, Stamp, Value};

    const P: ProcessId = ProcessId(0);

    fn invoke() -> Event {
        Event::Invoke { process: P, node: NodeId(1), call: Call::Write { key: Key(0), value: Value(1) } }
    }

    fn complete(outcome: Outcome) -> Event {
        Event::Complete { process: P, outcome }
    }

    fn first_error(events: &[Event]) -> String {
        let mut history = History::new();
        for (at, event) in events.iter().enumerate() {
            if let Err(malformed) = history.push(Time(at as u64), event.clone()) {
                return malformed.to_string();
            }
        }
        panic!("no event was rejected");
    }

    #[test]
    fn impossible_events_are_rejected() {
        assert!(first_error(&[invoke(), invoke()]).contains("while its call of event 0 is open"));
        assert!(first_error(&[complete(Outcome::Ok(Reply::Done))]).contains("never made"));
        let stamped = Event::Stamped { process: P, stamp: Stamp { start: None, commit: 7 } };
        assert!(
            first_error(&[invoke(), stamped.clone(), complete(Outcome::Ok(Reply::Done)), stamped])
                .contains("event 3")
        );
        let timeout = complete(Outcome::Unknown(UnknownReason::Timeout));
        assert!(first_error(&[invoke(), timeout.clone(), invoke()]).contains("unknown outcome"));
        assert!(first_error(&[invoke(), timeout, complete(Outcome::Ok(Reply::Done))]).contains("never made"));
    }

    #[test]
    fn time_never_runs_backwards() {
        let mut history = History::new();
        history.push(Time(5), invoke()).unwrap();
        assert!(history.push(Time(4), Event::Phase(Phase::Heal)).is_err());
        assert_eq!(history.len(), 1);
    }

    #[test]
    fn an_open_call_is_unfinished() {
        let mut history = History::new();
        history.push(Time(0), invoke()).unwrap();
        let op = history.ops().next().unwrap();
        assert_eq!((op.completed, op.outcome), (None, &UNFINISHED));
    }

    #[test]
    fn the_digest_covers_times_and_order() {
        let of = |times: [u64; 2]| {
            let mut history = History::new();
            history.push(Time(times[0]), invoke()).unwrap();
            history.push(Time(times[1]), complete(Outcome::Ok(Reply::Done))).unwrap();
            history.digest()
        };
        assert_eq!(of([1, 2]), of([1, 2]));
        assert_ne!(of([1, 2]), of([1, 3]));
        let phases = |phases: [Phase; 2]| {
            let mut history = History::new();
            for phase in phases {
                history.push(Time(1), Event::Phase(phase)).unwrap();
            }
            history.digest()
        };
        assert_ne!(phases([Phase::Main, Phase::Heal]), phases([Phase::Heal, Phase::Main]));
    }
}
