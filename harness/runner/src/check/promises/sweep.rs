//! What a sweep records of the faults of a run. A single run may lack the evidence for a fault that only its
//! seed has chosen, because that fault is a promise of the sweep.

use super::run::{WITH_EVIDENCE, WITHOUT_EVIDENCE};
use super::{NAME, measures};
use checkers::Report;
use std::collections::BTreeMap;

/// For each kind of fault that took effect in a run, whether the run has tested it.
pub type FaultEvidence = BTreeMap<String, bool>;

/// Returns what the reports of a run say about its faults.
pub fn fault_evidence(reports: &[Report]) -> FaultEvidence {
    let mut evidence = FaultEvidence::new();
    for report in reports.iter().filter(|report| report.checker == NAME) {
        evidence.extend(measures(report, WITH_EVIDENCE).map(|kind| (kind.to_owned(), true)));
        evidence.extend(measures(report, WITHOUT_EVIDENCE).map(|kind| (kind.to_owned(), false)));
    }
    evidence
}
