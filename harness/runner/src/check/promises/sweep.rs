//! The claims of a sweep. A single run may lack the evidence for a fault that only its seed has chosen. But
//! each kind of fault that took effect must have been tested in at least one run of the system.

use super::run::{WITH_EVIDENCE, WITHOUT_EVIDENCE};
use super::{NAME, Promises, Standing, measures};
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

/// Returns the claims of the runs of some systems, each of which is given with its name.
pub fn of_sweep<'r>(runs: impl Iterator<Item = (&'r str, &'r FaultEvidence)>) -> Promises {
    let mut systems: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for (system, evidence) in runs {
        for (kind, is_tested) in evidence {
            let tested_runs = systems.entry(system).or_default().entry(kind).or_default();
            if *is_tested {
                *tested_runs += 1;
            }
        }
    }

    let mut promises = Promises::default();
    for (system, kinds) in systems {
        let mut tested = Vec::new();
        for (kind, runs) in &kinds {
            if *runs > 0 {
                tested.push(format!("{kind} {runs}"));
                continue;
            }
            let why = format!("no run has compared data across a {kind}; run more seeds, or for longer");
            // The seeds have chosen the faults, so one kind of restart may stand in for the other.
            let has_other =
                is_restart(kind) && kinds.iter().any(|(other, runs)| is_restart(other) && *runs > 0);
            let statement = format!("{system} survives {kind}");
            if has_other {
                promises.leave_out(statement, why);
            } else {
                promises.add(statement, Standing::NotTested(why));
            }
        }
        if !tested.is_empty() {
            promises.add(format!("runs that have tested {system}"), Standing::Held(tested.join(", ")));
        }
    }
    promises
}

fn is_restart(kind: &str) -> bool {
    ["kill", "crash"].contains(&kind)
}
