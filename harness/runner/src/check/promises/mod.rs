//! Decides every verdict from one list of promises.
//!
//! A checker that finds no anomaly may have had nothing to check. So each command lists its [`Promises`],
//! such as "data survives kill", and each ends as held, violated or not tested. Only a list in which each
//! promise has held is a pass.

mod data;
mod faults;
mod list;
mod run;
mod sweep;

pub use data::DataAcross;
pub use list::{LEFT_OUT, LeftOut, Promise, Promises, Standing};
pub use run::{Demands, faults_without_evidence, of_run, why_not_recovered};
pub use sweep::{FaultEvidence, fault_evidence, of_sweep};

use checkers::Report;

/// The name of the report with the evidence for the faults of a run.
pub const NAME: &str = "evidence";
/// The name of a measure of that report which lists a promise with its evidence.
pub const SHOWN: &str = "shown";
/// The name of a measure of that report which lists a promise with the evidence that is missing.
pub const NOT_SHOWN: &str = "not shown";

/// Returns the values of the measures of a report that have this name.
pub fn measures<'r>(report: &'r Report, name: &'r str) -> impl Iterator<Item = &'r str> {
    report.measures.iter().filter(move |(measure, _)| measure == name).map(|(_, value)| value.as_str())
}
