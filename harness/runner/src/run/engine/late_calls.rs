//! Calls that stay open after their timeout: `--late-answers`.
//!
//! At the timeout, the client goes on as a new process, and generators learn that the outcome is unknown. The
//! history records no completion then, but the answer if one still comes. So it has more known outcomes, and
//! clients do not wait for them.
//!
//! The main loop, not the cluster, times out calls that may be answered late. So `--late-answers` works on
//! all targets, and the generator of the main phase sees only the timeout.

use history::{CallName, ProcessId, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The open calls of a run that may be answered late.
#[derive(Debug, Default)]
pub struct LateCalls {
    /// How long a call stays open after its timeout.
    pub patience: Duration,
    /// For each client that still waits for its call, the time at which that call times out.
    timeouts: BTreeMap<ProcessId, Time>,
    /// The calls that have timed out.
    overdue: BTreeMap<ProcessId, CallName>,
}

impl LateCalls {
    pub fn new(patience: Duration) -> LateCalls {
        LateCalls { patience, ..LateCalls::default() }
    }

    /// Notes that the call of `process` times out at `timeout`.
    pub fn begin(&mut self, process: ProcessId, timeout: Time) {
        if !self.patience.is_zero() {
            self.timeouts.insert(process, timeout);
        }
    }

    /// Returns the next timeout, with the client that waits until then.
    pub fn next_timeout(&self) -> Option<(Time, ProcessId)> {
        self.timeouts.iter().map(|(process, time)| (*time, *process)).min()
    }

    /// Notes that `process` no longer waits for its call.
    pub fn time_out(&mut self, process: ProcessId, name: CallName) {
        self.timeouts.remove(&process);
        self.overdue.insert(process, name);
    }

    /// Notes that the call of `process` has completed. Returns its name if it had timed out.
    pub fn complete(&mut self, process: ProcessId) -> Option<CallName> {
        self.timeouts.remove(&process);
        self.overdue.remove(&process)
    }

    /// Returns whether no call that may be answered late is open.
    pub fn is_empty(&self) -> bool {
        self.timeouts.is_empty() && self.overdue.is_empty()
    }
}
