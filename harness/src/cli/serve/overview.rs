//! What all runs of a store have shown together: the top of the first page of `tribunal serve`.

use super::pages::{self, Site};
use checkers::Verdict;
use minijinja::context;
use runner::check::promises::OF_STEP;
use runner::report::count::counted;
use runner::report::markup;
use runner::store::runs::ListedRun;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The runs of a system that have one anomaly.
struct Finding {
    runs: usize,
    /// The address of the newest of them, or of its sweep.
    address: String,
}

/// Returns the tables of findings and of promises. The runs of each list begin with the newest.
pub fn html(runs: &[ListedRun], sweeps: &[(PathBuf, Vec<ListedRun>)], site: &Site<'_>) -> String {
    let findings = findings(runs, sweeps, site);
    let promises = promises(runs);
    markup::filled(include_str!("overview.html"), context! { findings, promises })
}

/// Returns the name under which the results of a run are counted. A planted bug makes another system.
fn system(run: &ListedRun) -> String {
    match &run.test.bug {
        Some(bug) => format!("{} with the bug {bug}", run.test.system),
        None => run.test.system.clone(),
    }
}

/// Returns a row for each anomaly of each system.
fn findings(
    runs: &[ListedRun],
    sweeps: &[(PathBuf, Vec<ListedRun>)],
    site: &Site<'_>,
) -> Vec<minijinja::Value> {
    let single = runs.iter().map(|run| (run, None));
    let of_sweeps = sweeps.iter().flat_map(|(sweep, runs)| runs.iter().map(move |run| (run, Some(sweep))));

    let mut findings: BTreeMap<(String, &str), Finding> = BTreeMap::new();
    for (run, sweep) in single.chain(of_sweeps).filter(|(run, _)| run.verdict == Some(Verdict::Invalid)) {
        let finding = findings.entry((system(run), &run.anomaly)).or_insert_with(|| {
            let address = match sweep {
                Some(sweep) => pages::list_address(sweep, site),
                None => pages::run_address(&pages::place(&run.run_directory.path, site.args), site),
            };
            Finding { runs: 0, address }
        });
        finding.runs += 1;
    }

    let rows = findings.into_iter().map(|((system, anomaly), Finding { runs, address })| {
        context! { system, anomaly, address, runs => counted(runs, "run", "runs") }
    });
    rows.collect()
}

/// Returns a row for each system and standing. A promise is invalid if any run has violated it, and not
/// tested if none has decided it. Sweeps do not count, because they keep hardly any valid runs.
fn promises(runs: &[ListedRun]) -> Vec<minijinja::Value> {
    let mut verdicts: BTreeMap<String, BTreeMap<&str, Vec<Verdict>>> = BTreeMap::new();
    for run in runs {
        for promise in run.promises.iter().filter(|promise| !promise.statement.starts_with(OF_STEP)) {
            let of_system = verdicts.entry(system(run)).or_default();
            of_system.entry(&promise.statement).or_default().push(promise.verdict());
        }
    }

    let mut rows = Vec::new();
    for (system, of_system) in verdicts {
        for (verdict, label) in
            [(Verdict::Invalid, "invalid"), (Verdict::Unknown, "not tested"), (Verdict::Valid, "valid")]
        {
            let mut statements = Vec::new();
            for (statement, all) in of_system.iter().filter(|(_, all)| together(all) == verdict) {
                let count = all.iter().filter(|other| **other == verdict).count();
                statements.push(format!("{statement} ({count} of {})", all.len()));
            }
            if !statements.is_empty() {
                rows.push(context! { system => &system, label, statements, class => verdict.to_string() });
            }
        }
    }
    rows
}

/// Returns what the verdicts of several runs on one promise say together.
fn together(verdicts: &[Verdict]) -> Verdict {
    let decided = [Verdict::Invalid, Verdict::Valid].into_iter().find(|verdict| verdicts.contains(verdict));
    decided.unwrap_or(Verdict::Unknown)
}
