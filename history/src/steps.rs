//! Counts the *steps* of an operation of a cluster, such as a join or a commit: the sends, syncs and renames
//! of its nodes. A simulator stops at a chosen step, so that a scenario can interrupt the operation there.
//!
//! Heartbeats are no steps, but the formats of messages are unknown. So the counter first watches the
//! *routine* of an idle cluster. It learns which bytes vary in messages of each length, as clocks and
//! counters do. A later message is a step if its other bytes are new on its link.

use crate::{Access, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most steps that an operation has. Later ones are not counted.
pub const MAX_STEPS: u32 = 150;
/// The most steps with one file, or with messages of one length on one link.
const MAX_ALIKE: usize = 6;
/// How many bytes at the beginning of a message are compared.
pub const COMPARED_BYTES: usize = 512;

/// What a [`StepCounter`] does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Counting {
    /// Nothing.
    #[default]
    Off,
    /// It learns the routine anew.
    Routine,
    /// It counts from 1.
    Steps {
        /// The nodes whose steps count; empty for all.
        of: Vec<NodeId>,
        /// The step before which the nodes must stop for a moment. The counting ends there.
        stop_at: Option<u32>,
    },
}

/// What was counted since the counting began.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counted {
    /// The steps of the chosen nodes.
    pub steps: u32,
    /// The steps of all nodes.
    pub of_all: u32,
    /// The node that was stopped, and what it was about to do.
    pub stopped: Option<(NodeId, String)>,
}

/// The sender, the receiver and the length of messages.
type Shape = (NodeId, NodeId, usize);

/// Tells steps from routine, and counts them.
#[derive(Debug, Default)]
pub struct StepCounter {
    counting: Counting,
    /// For each length, the bytes that have varied on some link.
    varying: BTreeMap<usize, Vec<bool>>,
    /// The first message of each shape in the routine.
    routine: BTreeMap<Shape, Vec<u8>>,
    /// The messages that were steps, and the number of steps with each file.
    sent: BTreeMap<Shape, Vec<Vec<u8>>>,
    files: BTreeMap<(NodeId, Access, String), usize>,
    counted: Counted,
}

impl StepCounter {
    /// Changes what it does, and forgets what it has counted.
    pub fn begin(&mut self, counting: Counting) {
        if counting == Counting::Routine {
            self.varying.clear();
            self.routine.clear();
        }
        self.sent.clear();
        self.files.clear();
        self.counted = Counted::default();
        self.counting = counting;
    }

    /// Returns whether it must be told what the nodes do.
    pub fn is_on(&self) -> bool {
        self.counting != Counting::Off
    }

    /// Returns what it has counted.
    pub fn counted(&self) -> Counted {
        self.counted.clone()
    }

    /// Notes that a node is about to send a message of this length to another. `bytes` are at least its first
    /// [`COMPARED_BYTES`]. Returns whether the nodes must stop first.
    pub fn send(&mut self, from: NodeId, to: NodeId, length: usize, bytes: &[u8]) -> bool {
        let bytes = &bytes[..bytes.len().min(COMPARED_BYTES)];
        let shape = (from, to, length);
        if self.counting == Counting::Routine {
            let first = self.routine.entry(shape).or_insert_with(|| bytes.to_vec());
            let varying = self.varying.entry(length).or_insert_with(|| vec![false; bytes.len()]);
            for (varies, (old, new)) in varying.iter_mut().zip(first.iter().zip(bytes)) {
                *varies |= old != new;
            }
            return false;
        }

        let varying = self.varying.get(&length).map_or(&[][..], Vec::as_slice);
        let is_alike = |other: &Vec<u8>| {
            let mut pairs = other.iter().zip(bytes).enumerate();
            pairs.all(|(index, (old, new))| old == new || varying.get(index) == Some(&true))
        };
        let sent = self.sent.entry(shape).or_default();
        if sent.len() == MAX_ALIKE || sent.iter().chain(self.routine.get(&shape)).any(is_alike) {
            return false;
        }
        sent.push(bytes.to_vec());
        self.count(from, || format!("send {length} bytes to {to}"))
    }

    /// Like [`StepCounter::send`], for a sync of a file or a rename to it.
    pub fn use_file(&mut self, node: NodeId, access: Access, file: &str) -> bool {
        let uses = self.files.entry((node, access, file.to_owned())).or_default();
        *uses += 1;
        *uses <= MAX_ALIKE
            && self.count(node, || match access {
                Access::Rename => format!("rename a file to {file}"),
                _ if file.is_empty() => "sync its data directory".to_owned(),
                _ => format!("sync {file}"),
            })
    }

    fn count(&mut self, node: NodeId, describe: impl FnOnce() -> String) -> bool {
        let Counting::Steps { of, stop_at } = &self.counting else { return false };
        if self.counted.steps == MAX_STEPS {
            return false;
        }
        self.counted.of_all += 1;
        if !of.is_empty() && !of.contains(&node) {
            return false;
        }
        self.counted.steps += 1;
        if *stop_at != Some(self.counted.steps) {
            return false;
        }
        self.counted.stopped = Some((node, describe()));
        self.counting = Counting::Off;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(counter: &mut StepCounter, from: u16, message: &str) -> bool {
        counter.send(NodeId(from), NodeId(9), message.len(), message.as_bytes())
    }

    #[test]
    fn heartbeats_with_a_counter_are_routine_and_a_vote_of_their_length_is_not() {
        let mut counter = StepCounter::default();
        counter.begin(Counting::Routine);
        send(&mut counter, 1, "beat 1");
        send(&mut counter, 1, "beat 2");

        counter.begin(Counting::Steps { of: Vec::new(), stop_at: Some(3) });
        assert!(!send(&mut counter, 1, "beat 7"));
        assert!(!send(&mut counter, 1, "vote 7"));
        // The first heartbeat of a new leader is a step, and its further ones are not.
        assert!(!send(&mut counter, 2, "beat 8") && !send(&mut counter, 2, "beat 9"));
        assert_eq!(counter.counted().steps, 2);
        assert!(counter.use_file(NodeId(2), Access::Sync, "log"));
        assert_eq!(counter.counted().stopped, Some((NodeId(2), "sync log".to_owned())));
        assert!(!counter.is_on());
    }

    #[test]
    fn a_stream_has_few_steps_and_only_those_of_the_chosen_nodes_count() {
        let mut counter = StepCounter::default();
        counter.begin(Counting::Steps { of: vec![NodeId(1)], stop_at: None });
        for number in 10..99 {
            send(&mut counter, 1, &number.to_string());
            counter.use_file(NodeId(2), Access::Sync, "log");
        }
        assert_eq!(counter.counted(), Counted { steps: 6, of_all: 12, stopped: None });
    }
}
