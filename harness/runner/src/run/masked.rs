//! Keeps secrets out of what a run hands to its caller, which may be a program that prints by itself.

use super::Reporter;
use crate::check::tally::Tally;
use crate::spec::secrets::known;
use checkers::Report;
use history::Time;
use std::path::Path;

/// Passes everything on to another reporter, without the secrets.
pub struct MaskedReporter<'r> {
    pub reporter: &'r mut dyn Reporter,
}

impl Reporter for MaskedReporter<'_> {
    fn progress(&mut self, now: Time, tally: &Tally) {
        self.reporter.progress(now, tally);
    }

    fn status(&mut self, text: &str) {
        self.reporter.status(&known().masked(text));
    }

    fn warning(&mut self, text: &str) {
        self.reporter.warning(&known().masked(text));
    }

    fn output(&mut self, line: &str) {
        self.reporter.output(&known().masked(line));
    }

    fn services(&mut self, environment: &[(String, String)]) {
        self.reporter.services(environment);
    }

    fn nodes(&mut self, nodes: &[systems::NodeVariables], namespace: Option<&Path>) {
        self.reporter.nodes(nodes, namespace);
    }
}

/// Masks the secrets in reports that quote the output of commands or the logs of nodes.
pub fn mask_reports(reports: &mut [Report]) {
    let secrets = known();
    for report in reports {
        let stories = report.anomalies.iter_mut().map(|anomaly| &mut anomaly.story);
        for text in stories.chain([&mut report.summary]) {
            *text = secrets.masked(text);
        }
    }
}
