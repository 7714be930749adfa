//! Records the contents of messages and records, for a sequence diagram.

use cluster::{Activity, SentMessage, Traced, mark_synced};
use history::{NodeId, ProcessId, Time};
use std::collections::BTreeMap;
use std::sync::mpsc::Sender;

/// The largest number of entries of a trace.
const MAX_TRACED: usize = 400_000;

/// Collects the trace of a simulation.
#[derive(Debug, Clone)]
pub struct Tracer {
    from: Time,
    trace: Vec<Traced>,
    /// For each message, its index in `trace` and its number among the recorded messages.
    messages: Vec<(usize, usize)>,
    /// For each node, the indices in `trace` of the records that wait for a sync.
    unsynced: BTreeMap<NodeId, Vec<usize>>,
    result: Sender<Vec<Traced>>,
}

impl Tracer {
    /// Creates a tracer that begins at the time `from`, and sends the trace when the simulation is stopped.
    pub fn new(from: Time, result: Sender<Vec<Traced>>) -> Tracer {
        Tracer { from, trace: Vec::new(), messages: Vec::new(), unsynced: BTreeMap::new(), result }
    }

    pub(crate) fn is_on(&self, now: Time) -> bool {
        now >= self.from && self.trace.len() < MAX_TRACED
    }

    fn add(&mut self, time: Time, node: NodeId, activity: Activity, text: String) {
        self.trace.push(Traced { time, node: node.to_string(), activity, text });
    }

    pub(crate) fn sent(&mut self, time: Time, [from, to]: [NodeId; 2], number: usize, text: String) {
        self.messages.push((self.trace.len(), number));
        self.add(time, from, Activity::Sent { to: to.to_string(), arrives: None }, text);
    }

    pub(crate) fn wrote(&mut self, time: Time, node: NodeId, text: String) {
        self.unsynced.entry(node).or_default().push(self.trace.len());
        self.add(time, node, Activity::Wrote { synced: None }, text);
    }

    pub(crate) fn served(&mut self, time: Time, node: NodeId, client: ProcessId) {
        self.add(time, node, Activity::Served(client), String::new());
    }

    pub(crate) fn synced(&mut self, time: Time, node: NodeId) {
        mark_synced(&mut self.trace, self.unsynced.remove(&node).unwrap_or_default(), time);
    }

    /// Forgets the unsynced records of a stopped node, so that a later sync does not mark them as synced.
    pub(crate) fn stopped(&mut self, node: NodeId) {
        self.unsynced.remove(&node);
    }

    /// Sends the trace, with the arrivals of the `recorded` messages.
    pub(crate) fn finish(mut self, recorded: &[SentMessage]) {
        for (index, number) in self.messages {
            if let Activity::Sent { arrives, .. } = &mut self.trace[index].activity {
                *arrives = recorded.get(number).and_then(|message| message.arrives);
            }
        }
        let _unwanted = self.result.send(self.trace);
    }
}
