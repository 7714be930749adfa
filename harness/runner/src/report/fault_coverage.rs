//! Qualifies a verdict with the faults that took effect, which may be fewer than those requested.

use crate::check::analyze::Analysis;
use crate::check::fault_results::counts_by_label;
use crate::check::promises;
use crate::store::run_directory::TestFile;
use checkers::Verdict;
use history::FaultKind;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns what follows the verdict of a run, such as ` under kill, pause; left out: partition`. An anomaly
/// needs no such limits.
pub fn verdict_suffix(analysis: &Analysis, file: &TestFile) -> String {
    if analysis.verdict == Verdict::Invalid {
        return String::new();
    }

    // Only a pass claims anything about its faults.
    let mut untested = Vec::new();
    if analysis.verdict == Verdict::Valid {
        untested = promises::faults_without_evidence(&analysis.reports);
    }
    let mut tested = installed(analysis);
    tested.retain(|kind| !untested.contains(kind));
    let parts = [
        (" under ", tested.join(", ")),
        ("; without evidence: ", untested.join(", ")),
        ("; without effect: ", without_effect(analysis, file).join(", ")),
        ("; left out: ", names(file.left_out.keys().chain(file.missing.keys()))),
    ];

    let mut suffix = String::new();
    if tested.is_empty() && untested.is_empty() {
        suffix += " without faults";
    }
    for (label, kinds) in parts {
        if !kinds.is_empty() {
            suffix += label;
            suffix += &kinds;
        }
    }
    suffix
}

/// Returns a line for each reason why faults were left out, or why faults that only the seed chose had no
/// effect.
pub fn reasons(analysis: &Analysis, file: &TestFile) -> String {
    let mut by_reason: BTreeMap<&str, Vec<FaultKind>> = BTreeMap::new();
    for (kind, why) in &file.left_out {
        by_reason.entry(why).or_default().push(*kind);
    }

    let mut lines = String::new();
    for (why, kinds) in by_reason {
        let _ = writeln!(lines, "left out:   {}: {why}", names(kinds.iter()));
    }

    // For faults that the user has requested, the checker `coverage` has the reason.
    if !file.nemesis_optional {
        return lines;
    }
    for kind in without_effect(analysis, file) {
        if let Some(last) = analysis.faults.iter().rfind(|attempt| attempt.label() == kind) {
            let _ = writeln!(lines, "no effect:  {kind}: {}", last.evidence);
        }
    }
    lines
}

/// Returns the names of the kinds that took effect.
fn installed(analysis: &Analysis) -> Vec<&str> {
    let counts = counts_by_label(&analysis.faults).into_iter();
    counts.filter(|(_, counts)| counts.installed > 0).map(|(label, _)| label).collect()
}

/// Returns the kinds of faults that were planned, but never installed.
fn without_effect(analysis: &Analysis, file: &TestFile) -> Vec<&'static str> {
    let installed = installed(analysis);
    file.nemesis.iter().map(|kind| kind.name()).filter(|kind| !installed.contains(kind)).collect()
}

fn names<'k>(kinds: impl Iterator<Item = &'k FaultKind>) -> String {
    kinds.map(|kind| kind.name()).collect::<Vec<_>>().join(", ")
}
