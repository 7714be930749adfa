//! Decides which failures `--expect recovery` excuses, among those that are gone after the repair.
//!
//! A test that has met an outage is excused. One that has got only answers is a *suspect*. It has found a
//! wrong result, unless a control run without faults shows that it is flaky, or that it fails on what an
//! interrupted pass has left behind. All other failures leave the run undecided.

use super::failures::{Failure, UNNAMED};
use super::log::{FailedPass, SuiteLog};
use super::outages::Met;
use checkers::{Report, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What control runs have shown about a suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Controlled {
    WrongResult,
    Flaky,
    Leftover,
}

impl Failure {
    /// Returns how a summary names it.
    pub fn name(&self) -> String {
        match (self.test.as_str(), self.kind.as_str()) {
            (UNNAMED, "") => "a failure without output".to_owned(),
            (UNNAMED, kind) => format!("the failure {kind:?}"),
            (test, "") => test.to_owned(),
            (test, kind) => format!("{test} [{kind}]"),
        }
    }
}

impl SuiteLog {
    /// Returns the failures that are neither set aside nor still there at the end.
    fn transient(&self) -> impl Iterator<Item = (&FailedPass, &Failure)> {
        let all =
            self.failed.iter().flat_map(|pass| pass.failures.iter().map(move |failure| (pass, failure)));
        all.filter(|(_, failure)| {
            !failure.is_among(&self.leftovers) && !self.unexplained().any(|(_, last)| last.is_like(failure))
        })
    }

    /// Returns whether the report of the suite follows from its failures, and not from another obstacle.
    pub fn has_decided(&self, report: &Report) -> bool {
        report.verdict == Verdict::Invalid
            || self.why_undecided().is_some_and(|why| report.summary.starts_with(&why))
    }

    /// Returns the suspects about which no control run has decided.
    pub fn suspects(&self) -> impl Iterator<Item = (&FailedPass, &Failure)> {
        self.transient().filter(|(_, failure)| {
            failure.met == Met::Answers && !self.controlled.contains_key(&failure.name())
        })
    }

    /// Decides about the suspects that `applies` accepts.
    pub fn conclude_suspects(&mut self, result: Controlled, applies: impl Fn(&FailedPass, &Failure) -> bool) {
        let suspects = self.suspects().filter(|(pass, failure)| applies(pass, failure));
        let names: Vec<String> = suspects.map(|(_, failure)| failure.name()).collect();
        self.controlled.extend(names.into_iter().map(|name| (name, result)));
    }

    /// Returns whether a pass has failed in the same way as `failure`.
    pub fn has_failed_like(&self, failure: &Failure) -> bool {
        self.failed.iter().flat_map(|pass| &pass.failures).any(|other| other.is_like(failure))
    }

    /// Returns the first failure of each test that has found a wrong result.
    pub(super) fn wrong_results(&self) -> Vec<(&FailedPass, &Failure)> {
        let mut named = BTreeSet::new();
        let wrong = self.transient().filter(|(_, failure)| {
            failure.met == Met::Answers
                && self.controlled.get(&failure.name()) == Some(&Controlled::WrongResult)
                && named.insert(failure.name())
        });
        wrong.collect()
    }

    /// Returns why a failure is neither excused nor a finding, if there is such a one.
    pub(super) fn why_undecided(&self) -> Option<String> {
        self.transient().find_map(|(pass, failure)| {
            let why = match (failure.met, self.controlled.get(&failure.name())) {
                (Met::Outage | Met::LikelyOutage, _)
                | (Met::Answers, Some(Controlled::WrongResult | Controlled::Leftover)) => return None,
                (Met::Answers, Some(Controlled::Flaky)) => "it also fails in a control run without faults; fix it",
                (Met::Answers, None) => "it met no outage, but no control run has confirmed a wrong result; use --on sim",
                (Met::AnswersAfterOutage, _) => {
                    "it met no outage, but may depend on an earlier test that did; try it alone"
                }
                (Met::Unclear, _) => {
                    "another test may have met the outage; try it alone, or use a runner that writes a report"
                }
                (Met::Unseen, _) => {
                    "its requests cannot be read here, so nothing shows that it met an outage; use --on sim, and no TLS"
                }
            };
            let file = pass.file.as_ref().map(|file| format!(" (see {file})")).unwrap_or_default();
            Some(format!("{} failed at {}{file}: {why}", failure.name(), pass.end))
        })
    }

    /// Returns the failures that are excused although it is not certain that they have met an outage.
    pub fn excused(&self) -> BTreeSet<String> {
        let uncertain = self.transient().filter(|(_, failure)| failure.met == Met::LikelyOutage);
        uncertain.map(|(_, failure)| failure.name()).collect()
    }
}
