//! Checkers of a whole run, whatever its workload: coverage, progress, availability, unexpected exits,
//! errors, invariants, logs.

pub(crate) mod availability;
pub(crate) mod converged;
pub mod coverage;
pub(crate) mod errors;
mod few_successes;
pub(crate) mod invariants;
pub(crate) mod log_pattern;
pub mod progress;
pub(crate) mod stats;
pub(crate) mod unexpected_exits;
