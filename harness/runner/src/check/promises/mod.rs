//! Decides every verdict from one list of promises.
//!
//! A checker that finds no anomaly may have had nothing to check. So each command lists its [`Promises`],
//! such as "data survives kill", and each ends as held, violated or not tested. Only a list in which each
//! promise has held is a pass.

mod data;
mod demands;
mod faults;
mod list;
mod run;
mod sweep;
#[cfg(test)]
mod tests;

pub use data::DataAcross;
pub use demands::{Choice, Demands};
pub use list::{LEFT_OUT, LeftOut, Promise, Promises, Standing};
pub use run::{OF_FAULT, OF_STEP, of_reports, of_run, why_not_recovered};
pub use sweep::{FaultEvidence, fault_evidence};

use checkers::Report;

/// The name of the report with the evidence for the faults of a run.
pub const NAME: &str = "evidence";

/// Returns the values of the measures of a report that have this name.
pub fn measures<'r>(report: &'r Report, name: &'r str) -> impl Iterator<Item = &'r str> {
    report.measures.iter().filter(move |(measure, _)| measure == name).map(|(_, value)| value.as_str())
}
