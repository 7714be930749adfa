//! The events of a history.

use crate::{Call, Fault, Injection, NodeId, Outcome, ProcessId, Time, Trigger};
use serde::{Deserialize, Serialize};
use std::fmt;

/// One event of a run, as the harness observed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A new phase of the run begins.
    Phase(Phase),
    /// A client invokes an operation. Recorded before the request is sent.
    Invoke {
        /// The client.
        process: ProcessId,
        /// The node that the client contacts first.
        node: NodeId,
        /// What the client requests, with all arguments.
        call: Call,
    },
    /// The system reported when the open call of a client took effect. Recorded before the call completes.
    Stamped {
        /// The client that made the call.
        process: ProcessId,
        /// The start and commit timestamps, as the system reported them.
        stamp: Stamp,
    },
    /// An operation completes. Recorded after the response is received.
    Complete {
        /// The client that made the call.
        process: ProcessId,
        /// Whether the call took effect, failed or may have taken effect, with its result.
        #[serde(
            serialize_with = "crate::stored::outcomes::write",
            deserialize_with = "crate::stored::outcomes::read"
        )]
        outcome: Outcome,
    },
    /// An event happened for which a fault waited, such as a new leader. Recorded before the fault.
    Noticed {
        /// The event that happened. It is boxed because it would make all events larger.
        moment: Box<Trigger>,
        /// The node where it happened.
        node: NodeId,
    },
    /// A fault is about to be injected or repaired; the [`Fault`] says which. Recorded before anything is
    /// changed.
    Inject(Box<Fault>),
    /// An attempt to inject or repair a fault has ended.
    Injected {
        /// The fault or repair, equal to that in the event recorded before the attempt.
        fault: Box<Fault>,
        /// Whether the fault took effect, with the evidence or the reason.
        result: Box<Injection>,
    },
    /// A node exited unexpectedly: not because of an injected fault.
    Died {
        /// The node that exited.
        node: NodeId,
        /// The node's exit status or signal, and the end of its log.
        how: String,
    },
    /// The simulator found that a protocol violated its own invariant.
    Violated(Box<InvariantViolation>),
    /// A step of a scenario has done or seen something other than a call or a fault. No checker reads it.
    Step(Box<StepNote>),
    /// Replaces each event of an operation that a checker does not get, so that all others keep their
    /// indexes. No file has it.
    #[serde(skip_deserializing)]
    LeftOut,
}

impl Event {
    /// Creates the event for a trigger that has fired at a node. Each trigger that a cluster
    /// reports becomes a `Trigger::Message`, because a file is read back like that, and a history must be
    /// the same before and after it is stored.
    pub fn noticed(trigger: Trigger, node: NodeId) -> Event {
        let moment = trigger.reported_as().map_or(trigger, Trigger::Message);
        Event::Noticed { moment: Box::new(moment), node }
    }
}

/// What a step of a scenario has done or seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepNote {
    /// The line of the step, from 1.
    pub line: usize,
    /// The node, if the note is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// A command, the beginning of its answer, or the state that was seen.
    pub text: String,
}

/// The timestamps of a transaction, as the system reported them. Only their order matters, not their unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The timestamp of the snapshot that the transaction read, if the system reported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<u64>,
    /// The timestamp from which on other transactions observe the writes of this one.
    pub commit: u64,
}

/// The phases of a run, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Clients operate while the nemesis injects faults.
    Main,
    /// All faults are repaired.
    Heal,
    /// The workload reads the final state.
    Final,
    /// The run is complete. This phase is missing if the harness was killed.
    Done,
}

/// A violated invariant of a protocol: proof of a bug, independent of what clients observed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvariantViolation {
    /// The invariant's name, such as `election safety`.
    pub property: String,
    /// Where the invariant is stated: paper and section.
    pub source: String,
    /// What was observed, with nodes, terms and indexes.
    pub story: String,
}

/// An event with its time. The index of an event is its position in the history, from 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedEvent {
    /// When the harness observed the event, counted from the beginning of the run.
    pub time: Time,
    /// What happened at this time.
    pub event: Event,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phase::Main => "main",
            Phase::Heal => "heal",
            Phase::Final => "final",
            Phase::Done => "done",
        })
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.start {
            Some(start) => write!(f, "timestamps {start} to {}", self.commit),
            None => write!(f, "timestamp {}", self.commit),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Phase(phase) => write!(f, "phase {phase}"),
            // Node 0: the history comes from a tool that does not record nodes.
            Event::Invoke { process, node: NodeId(0), call } => write!(f, "{process} → {call}"),
            Event::Invoke { process, node, call } => write!(f, "{process} → {node} {call}"),
            Event::Stamped { process, stamp } => write!(f, "{process} ← {stamp}"),
            Event::Complete { process, outcome } => write!(f, "{process} ← {outcome}"),
            Event::Noticed { moment, node } => write!(f, "{moment}: {node}"),
            Event::Inject(fault) => write!(f, "inject {fault}"),
            Event::Injected { fault, result } => write!(f, "{fault} — {result}"),
            Event::Died { node, how } => write!(f, "{node} exited unexpectedly: {how}"),
            Event::Violated(violation) => write!(f, "{} violated: {}", violation.property, violation.story),
            Event::Step(note) => match note.node {
                Some(node) => write!(f, "line {}: {node} {}", note.line, note.text),
                None => write!(f, "line {}: {}", note.line, note.text),
            },
            Event::LeftOut => f.write_str("left out"),
        }
    }
}

/// What precedes the last line of its log in the account of the exit of a node.
pub const LAST_LOG_LINE: &str = "last log line: ";
