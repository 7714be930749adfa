//! What a run is given, and why it ends.

use cluster::HarnessError;
use std::time::Duration;

/// The number of clients of a run, and the time limits of its phases.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    /// The number of clients, each with at most one open operation.
    pub concurrency: u32,
    /// The duration of the main phase.
    pub time: Duration,
    /// The time after which a client gives up on an operation.
    pub timeout: Duration,
    /// The time limit for repairs, and again for the election of a leader after them.
    pub heal: Duration,
    /// The time limit of the final phase.
    pub finale: Duration,
    /// Whether all faults are repaired before the final phase.
    pub healing: bool,
}

/// Why a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EndReason {
    /// All phases were completed.
    Complete,
    /// The user interrupted the run.
    Interrupted,
    /// The simulator found that a protocol violated an invariant; any further operation would be meaningless.
    Violated,
    /// The harness failed.
    Failed(HarnessError),
}
