//! Turns the anomalies found in transactions into a report.

use super::Isolation;
use super::cycle_analysis::CycleAnalysis;
use super::direct_anomalies::{DirectAnomalies, DirectAnomaly};
use super::explainer::{self, Explainer};
use super::phenomenon::{Failure, Phenomenon};
use super::txn_table::{TxnOutcome, TxnTable};
use crate::{Anomaly, Report, Verdict};
use history::wording::joined;
use std::collections::BTreeMap;

/// Builds the report of a transaction checker from the anomalies that were found.
pub(crate) struct ReportBuilder<'r> {
    /// The name of the checker.
    checker: &'static str,
    /// The consistency model that the history should satisfy.
    expect: Isolation,
    /// The transactions of the history.
    table: &'r TxnTable,
    /// How often each kind of anomaly was found, including those that the expected model allows.
    pub found: BTreeMap<Phenomenon, usize>,
}

impl<'r> ReportBuilder<'r> {
    /// Starts a report. `counts` has two maps from the kind of an anomaly to its count: one for the anomalies
    /// that need no cycle, and one for the cycles.
    pub fn new(
        checker: &'static str,
        expect: Isolation,
        table: &'r TxnTable,
        counts: [&BTreeMap<Phenomenon, usize>; 2],
    ) -> ReportBuilder<'r> {
        let found = counts.into_iter().flatten().map(|(what, count)| (*what, *count)).collect();
        ReportBuilder { checker, expect, table, found }
    }

    /// Returns whether the expected model forbids an anomaly that was found.
    pub fn is_violated(&self) -> bool {
        self.found.keys().any(|what| what.forbidden_by(self.expect))
    }

    /// Returns the report on the anomalies that were found without a search, and that the expected model
    /// forbids. There must be some.
    pub fn report_violations(
        &self,
        explainer: &dyn Explainer,
        direct: &DirectAnomalies,
        analysis: &CycleAnalysis,
        explain_direct: impl Fn(&DirectAnomaly) -> Anomaly,
    ) -> Report {
        let direct = direct.kept.iter().filter(|anomaly| anomaly.what.forbidden_by(self.expect));
        let cycles = analysis.cycles.iter().filter(|(what, _)| what.forbidden_by(self.expect));
        let cycles = cycles.map(|(what, cycle)| explainer::cycle(explainer, *what, cycle));
        self.report(direct.map(explain_direct).chain(cycles).collect(), None)
    }

    /// Returns the report on the attempt to confirm the expected model, and counts the anomalies that it met.
    pub fn conclude(&mut self, confirmed: Result<(), Failure>) -> Report {
        match confirmed {
            Ok(()) => self.report(Vec::new(), None),
            Err(Failure::Undecided(why)) => self.report(Vec::new(), Some(why)),
            Err(Failure::Violated(what, anomalies)) => {
                self.found.insert(what, anomalies.len());
                self.report(anomalies, None)
            }
        }
    }

    /// Returns the report. It is invalid with these anomalies if the expected model forbids any that was
    /// found; else unknown if `unknown_reason` contains a reason; else valid.
    fn report(&self, anomalies: Vec<Anomaly>, unknown_reason: Option<String>) -> Report {
        let forbidden = self.found.iter().filter(|(what, _)| what.forbidden_by(self.expect));
        let names: Vec<String> = forbidden.map(|(what, count)| counted(*what, *count)).collect();
        let report = match unknown_reason {
            _ if !names.is_empty() => {
                let summary = format!("not {}: {}", self.expect, names.join(", "));
                Report::invalid(self.checker, summary, anomalies)
            }
            Some(unknown_reason) => Report::unknown(self.checker, unknown_reason),
            None => {
                let txns = self.table.len();
                let keys = self.table.keys();
                Report::valid(self.checker, format!("{}: {txns} transactions on {keys} keys", self.expect))
            }
        };
        self.measure(report)
    }

    /// Adds the statistics of the history, and the models that the anomalies rule out or leave possible.
    fn measure(&self, report: Report) -> Report {
        let txns = 0..self.table.len() as u32;
        let unknown = txns.filter(|txn| self.table.outcome_of(*txn) == TxnOutcome::Unknown).count();
        let share = 100.0 * unknown as f64 / self.table.len().max(1) as f64;
        let mut report = report
            .measure("expected", self.expect)
            .measure("transactions", self.table.len())
            .measure("unknown outcomes", format!("{unknown} ({share:.1} %)"))
            .measure("keys", self.table.keys());
        let allowed = self.found.iter().filter(|(what, _)| !what.forbidden_by(self.expect));
        let allowed: Vec<String> = allowed.map(|(what, count)| counted(*what, *count)).collect();
        if !allowed.is_empty() {
            report = report.measure("anomalies that the expected level allows", allowed.join(", "));
        }
        if report.verdict != Verdict::Unknown || !self.found.is_empty() {
            let all = self.found.keys().copied();
            report = report
                .measure("models ruled out", names(&explainer::weakest_forbidding(all.clone())))
                .measure("strongest models left", names(&explainer::strongest_allowed(all)));
        }
        report
    }
}

fn names(models: &[Isolation]) -> String {
    if models.is_empty() { "none".to_owned() } else { joined(models, ", ") }
}

fn counted(what: Phenomenon, count: usize) -> String {
    if count == 1 { what.to_string() } else { format!("{what} ×{count}") }
}

/// Returns the failure for a bug in the checker: it found an order that does not explain the history.
pub(crate) fn checker_bug() -> Failure {
    let why = "the checker itself failed: the order that it found does not explain the history; please report this bug";
    Failure::Undecided(why.to_owned())
}

/// Returns the result of a search that found an order, by whether its replay `explains` the history.
pub(crate) fn verified(explains: bool) -> Result<(), Failure> {
    if explains { Ok(()) } else { Err(checker_bug()) }
}
