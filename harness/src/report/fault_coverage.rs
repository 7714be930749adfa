//! Says under which faults a verdict holds: those that took effect, not those that were wanted.

use crate::check::analyze::Analysis;
use crate::check::fault_results::counts_by_label;
use crate::store::run_directory::TestFile;
use checkers::Verdict;
use history::FaultKind;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns what follows the verdict of a run, such as ` under kill, pause; left out: partition`. An anomaly needs no such limits.
pub fn verdict_suffix(analysis: &Analysis, file: &TestFile) -> String {
    if analysis.verdict == Verdict::Invalid {
        return String::new();
    }
    let installed = counts_by_label(&analysis.faults).into_iter().filter(|(_, counts)| counts.installed > 0);
    let parts = [
        (" under ", installed.map(|(label, _)| label).collect::<Vec<_>>().join(", ")),
        ("; without effect: ", names(without_effect(analysis, file))),
        ("; left out: ", names(file.left_out.keys().chain(file.missing.keys()).copied())),
    ];
    let none = if parts[0].1.is_empty() { " without faults" } else { "" };
    let parts = parts.iter().filter(|(_, kinds)| !kinds.is_empty());
    parts.fold(none.to_owned(), |text, (label, kinds)| text + label + kinds)
}

/// Returns a line for each reason why faults were left out, or why faults that only the seed chose had no effect.
pub fn reasons(analysis: &Analysis, file: &TestFile) -> String {
    let mut by_reason: BTreeMap<&str, Vec<FaultKind>> = BTreeMap::new();
    file.left_out.iter().for_each(|(kind, why)| by_reason.entry(why).or_default().push(*kind));
    let mut lines = String::new();
    for (why, kinds) in by_reason {
        let _ = writeln!(lines, "left out:   {}: {why}", names(kinds.into_iter()));
    }
    // Otherwise the checker `coverage` has the reason.
    for kind in without_effect(analysis, file).filter(|_| file.nemesis_optional) {
        if let Some(last) = analysis.faults.iter().rfind(|attempt| attempt.kind == kind) {
            let _ = writeln!(lines, "no effect:  {kind}: {}", last.evidence);
        }
    }
    lines
}

fn is_installed(kind: FaultKind, analysis: &Analysis) -> bool {
    analysis.fault_counts.get(&kind).is_some_and(|counts| counts.installed > 0)
}

fn without_effect(analysis: &Analysis, file: &TestFile) -> impl Iterator<Item = FaultKind> {
    file.nemesis.iter().copied().filter(|kind| !is_installed(*kind, analysis))
}

fn names(kinds: impl Iterator<Item = FaultKind>) -> String {
    kinds.map(FaultKind::name).collect::<Vec<_>>().join(", ")
}
