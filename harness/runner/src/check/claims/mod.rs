//! Decides whether a result without an anomaly is a pass.
//!
//! A checker that finds no anomaly may have had nothing to check. So a pass consists of [`Claim`]s, such as
//! "data survives kill", and each claim needs evidence. If a required claim lacks evidence, the verdict is
//! unknown. The claims of a run are stored as the report [`NAME`], which the commands `steps` and `doctor`
//! use too. A sweep and a regression test make claims about many runs.

mod data;
mod faults;
mod run;
mod sweep;

pub use data::DataAcross;
pub use run::{Demands, faults_without_evidence, of_run, why_not_recovered};
pub use sweep::{FaultEvidence, fault_evidence, of_sweep};

use checkers::{Report, Verdict};

/// The name of the report with the claims of a run.
pub const NAME: &str = "evidence";
/// The name of a measure of that report which lists a claim with its evidence.
pub const SHOWN: &str = "shown";
/// The name of a measure of that report which lists a claim with the evidence that is missing.
pub const NOT_SHOWN: &str = "not shown";

/// Something that a pass says about the system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// A sentence such as "data survives kill".
    pub statement: String,
    pub support: Support,
}

/// Whether a claim has evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Support {
    /// The claim has this evidence.
    Shown(String),
    /// The user requires the claim, but it lacks evidence. The text says what is missing and how to get it.
    Missing(String),
    /// The claim lacks evidence, but is not required. The result can still pass, and reports the omission.
    Dropped(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Claims(pub Vec<Claim>);

impl Claims {
    /// Adds a claim. `evidence` is the evidence, or an error that says what is missing. Missing evidence
    /// prevents a pass only if `is_required` is set.
    pub fn add(&mut self, statement: impl Into<String>, evidence: Result<String, String>, is_required: bool) {
        let support = match evidence {
            Ok(evidence) => Support::Shown(evidence),
            Err(why) if is_required => Support::Missing(why),
            Err(why) => Support::Dropped(why),
        };
        self.0.push(Claim { statement: statement.into(), support });
    }

    /// Returns the evidence that required claims lack; `None` if nothing prevents a pass.
    pub fn missing(&self) -> Option<String> {
        let mut reasons: Vec<&str> = Vec::new();
        for claim in &self.0 {
            if let Support::Missing(why) = &claim.support
                && !reasons.contains(&why.as_str())
            {
                reasons.push(why);
            }
        }
        if reasons.is_empty() { None } else { Some(reasons.join("; ")) }
    }

    /// Returns the verdict of a result that has these claims, and no anomaly.
    pub fn verdict(&self) -> Verdict {
        if self.missing().is_some() { Verdict::Unknown } else { Verdict::Valid }
    }

    /// Returns a label and a text for each claim.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = Vec::new();
        for Claim { statement, support } in &self.0 {
            lines.push(match support {
                Support::Shown(evidence) => (SHOWN, format!("{statement}: {evidence}")),
                Support::Missing(why) | Support::Dropped(why) => (NOT_SHOWN, format!("{statement}: {why}")),
            });
        }
        lines
    }

    fn report(&self) -> Report {
        let mut report = match self.missing() {
            Some(why) => Report::unknown(NAME, why),
            None => Report::valid(NAME, "each claim has its evidence"),
        };
        for (label, text) in self.lines() {
            report = report.measure(label, text);
        }
        report
    }
}

/// Returns the values of the measures of a report that have this name.
pub fn measures<'r>(report: &'r Report, name: &'r str) -> impl Iterator<Item = &'r str> {
    report.measures.iter().filter(move |(measure, _)| measure == name).map(|(_, value)| value.as_str())
}
