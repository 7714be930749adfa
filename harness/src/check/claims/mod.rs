//! Decides whether a result without an anomaly is a pass.
//!
//! A checker that has found nothing may have had nothing to look at. So each pass consists of [`Claim`]s, and
//! each of these needs its evidence. A run has its claims as the report [`NAME`], on which `steps` and
//! `doctor` rely too. A sweep and a regression test make claims about many runs.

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
/// The names of its measures that are for people: each has a claim, with its evidence or with what is
/// missing.
pub const SHOWN: &str = "shown";
pub const NOT_SHOWN: &str = "not shown";

/// Something that a pass says about the system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// A sentence such as "data survives kill".
    pub statement: String,
    pub support: Support,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Support {
    /// This is its evidence.
    Shown(String),
    /// The user has asked for it. This says what is missing, and how to get it.
    Missing(String),
    /// The same is missing, but the user has not asked for it. The pass does without the claim, and says so.
    Dropped(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Claims(pub Vec<Claim>);

impl Claims {
    /// Adds a claim with its evidence, or with what is missing. Unless it `is_required`, a pass can do
    /// without it.
    pub fn add(&mut self, statement: impl Into<String>, evidence: Result<String, String>, is_required: bool) {
        let support = match evidence {
            Ok(evidence) => Support::Shown(evidence),
            Err(why) if is_required => Support::Missing(why),
            Err(why) => Support::Dropped(why),
        };
        self.0.push(Claim { statement: statement.into(), support });
    }

    /// Returns what keeps this from being a pass; `None` if it is one.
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
