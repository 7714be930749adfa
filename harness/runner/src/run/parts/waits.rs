//! Logs what a run waits for, with `RUST_LOG=debug`.

use crate::run::engine::{Notice, Part, State};
use cluster::HarnessError;
use history::{Event, Fault, NodeId, ProcessId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often the waits are logged, and how long one must have lasted.
const INTERVAL: Duration = Duration::from_millis(500);

/// Logs the calls and faults that have lacked their results for a while, and a missing leader.
#[derive(Default)]
pub struct LogWaits {
    calls: BTreeMap<ProcessId, Open<NodeId>>,
    faults: Vec<Open<Fault>>,
    next_log: Time,
}

/// Something that has no result yet.
struct Open<T> {
    subject: T,
    since: Time,
}

impl Part for LogWaits {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::Recorded { now, event } => self.follow(*now, event),
            Notice::Waiting { now } if *now >= self.next_log => {
                self.next_log = *now + INTERVAL;
                self.log(*now, state);
            }
            _ => {}
        }
        Ok(())
    }
}

impl LogWaits {
    fn follow(&mut self, now: Time, event: &Event) {
        match event {
            Event::Phase(phase) => tracing::debug!("at {now}: the phase {phase:?} begins"),
            Event::Invoke { process, node, .. } => {
                self.calls.insert(*process, Open { subject: *node, since: now });
            }
            Event::Complete { process, .. } => {
                self.calls.remove(process);
            }
            Event::Inject(fault) => self.faults.push(Open { subject: (**fault).clone(), since: now }),
            Event::Injected { fault, .. } => {
                if let Some(index) = self.faults.iter().position(|open| open.subject == **fault) {
                    self.faults.remove(index);
                }
            }
            _ => {}
        }
    }

    fn log(&self, now: Time, state: &State<'_>) {
        let slow_calls = self.calls.values().filter(|call| now.since(call.since) >= INTERVAL);
        let slow_nodes: BTreeSet<NodeId> = slow_calls.map(|call| call.subject).collect();
        for node in slow_nodes {
            tracing::debug!("at {now}: waiting for an answer of {node}");
        }
        for fault in &self.faults {
            if now.since(fault.since) >= INTERVAL {
                tracing::debug!(
                    "at {now}: waiting since {} for the result of `{}`",
                    fault.since,
                    fault.subject
                );
            }
        }
        if state.is_leaderless() {
            tracing::debug!("at {now}: waiting for a leader");
        }
    }
}
