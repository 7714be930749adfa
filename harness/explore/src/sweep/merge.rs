//! Combines the results of the shards of a sweep: the parts of its tests that ran on different machines.

use super::directory;
use super::findings::known::Known;
use super::plan::SweepPlan;
use super::results::{self, TestLine};
use crate::Conclusion;
use cluster::HarnessError;
use runner::report::count::counted;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The results of all shards of a sweep.
pub struct Merged {
    /// The result of each test that has one.
    pub results: Vec<TestLine>,
    /// The number of tests without a result. For an endless sweep, the number of shards without any result.
    pub missing: usize,
    /// Whether a test has different verdicts in different directories.
    pub has_conflicts: bool,
    /// The plan of the whole sweep.
    pub plan: SweepPlan,
}

impl Merged {
    /// Reads the sweeps in these directories, of which there is at least one. Of several verdicts of a test,
    /// the worst one counts; an error counts only if there is no verdict.
    ///
    /// # Errors
    /// If one cannot be read, or they are not parts of the same sweep.
    pub fn of(sweeps: &[PathBuf], known: &Known) -> Result<Merged, HarnessError> {
        let whole = whole_plan(sweeps)?;
        let wanted: BTreeSet<Vec<String>> = whole.tests()?.into_iter().collect();
        let all = sweeps.iter().map(|sweep| results::read(sweep)).collect::<Result<Vec<_>, _>>()?;

        let mut results: BTreeMap<Vec<String>, TestLine> = BTreeMap::new();
        let mut has_conflicts = false;
        for line in all
            .into_iter()
            .flatten()
            .filter(|line| whole.search.is_some() || !line.is_of_seed() || wanted.contains(&line.test))
        {
            if let Some(other) = results.get(&line.test).filter(|other| !other.is_error()) {
                has_conflicts |= !line.is_error() && other.verdict != line.verdict;
                if line.is_error() || line.verdict <= other.verdict {
                    continue;
                }
            }
            results.insert(line.test.clone(), line);
        }

        let missing = if whole.is_endless() {
            count_missing_parts(sweeps)?
        } else {
            count_missing(&wanted, &results, whole.max_anomalies.unwrap_or(u32::MAX), known)
        };
        Ok(Merged { results: results.into_values().collect(), missing, has_conflicts, plan: whole })
    }

    /// Says which results are missing, and how to get them; `None` if none are.
    pub fn missing_results(&self) -> Option<String> {
        if self.missing == 0 {
            None
        } else if self.plan.is_endless() {
            Some(format!("{} no result", counted(self.missing, "part has", "parts have")))
        } else {
            let tests = counted(self.missing, "test has", "tests have");
            Some(format!("{tests} no result; continue their sweeps with `tribunal sweep --resume DIR`"))
        }
    }
}

/// Returns the plan of which these sweeps are parts.
fn whole_plan(sweeps: &[PathBuf]) -> Result<SweepPlan, HarnessError> {
    let plans = sweeps.iter().map(|sweep| directory::read_plan(sweep)).collect::<Result<Vec<_>, _>>()?;
    if let Some((_, other)) = plans.iter().zip(sweeps).find(|(plan, _)| !is_same_sweep(plan, &plans[0])) {
        let first = sweeps[0].display();
        let other = other.display();
        let why = format!("{first} and {other} are parts of different sweeps");
        return Err(HarnessError::new("merge these results", why));
    }

    Ok(SweepPlan { shard: (0, 1), ..plans[0].clone() })
}

fn is_same_sweep(one: &SweepPlan, other: &SweepPlan) -> bool {
    match (&one.search, &other.search) {
        (None, None) => one.suite == other.suite,
        // The parts of a search may have begun with different corpora, and so with different seeds.
        (Some(_), Some(_)) => one.suite.tests == other.suite.tests,
        _ => false,
    }
}

/// Counts the shards of an endless sweep that have no result in any of these directories.
fn count_missing_parts(searches: &[PathBuf]) -> Result<usize, HarnessError> {
    let mut found = BTreeSet::new();
    let mut parts = 0;
    for search in searches {
        let (part, of) = directory::read_plan(search)?.shard;
        if !results::read(search)?.is_empty() {
            found.insert(part);
        }
        parts = parts.max(of as usize);
    }
    Ok(parts.saturating_sub(found.len()))
}

/// Counts the `wanted` tests without a result, except for those that were left out because of
/// `max_anomalies`.
fn count_missing(
    wanted: &BTreeSet<Vec<String>>,
    results: &BTreeMap<Vec<String>, TestLine>,
    max_anomalies: u32,
    known: &Known,
) -> usize {
    let mut anomalies: BTreeMap<&[String], u32> = BTreeMap::new();
    for line in results.values().filter(|line| line.verdict == Conclusion::Invalid && !known.excuses(line)) {
        *anomalies.entry(results::combination(&line.test)).or_default() += 1;
    }

    let without_result = wanted.iter().filter(|test| !results.contains_key(*test));
    without_result
        .filter(|test| anomalies.get(results::combination(test)).is_none_or(|count| *count < max_anomalies))
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::findings::Triage;
    use crate::sweep::results::ResultsFile;
    use crate::sweep::tests::plan;

    #[test]
    fn a_known_anomaly_does_not_explain_why_a_test_is_missing() {
        let lines = [1, 2].map(|seed| TestLine::showing(seed, "a", "kill"));
        let wanted: BTreeSet<_> = lines.iter().map(|it| it.test.clone()).collect();
        let results = BTreeMap::from([(lines[0].test.clone(), lines[0].clone())]);
        let known = Known(vec![Triage::default().findings(&lines)[0].entry(None)]);
        assert_eq!([Known::default(), known].map(|it| count_missing(&wanted, &results, 1, &it)), [0, 1]);
    }

    #[test]
    fn the_worst_verdict_of_a_test_counts_and_an_error_only_without_a_verdict() {
        let store = tempfile::tempdir().unwrap();
        let sweep_with = |verdict: &str| {
            let directory = directory::create(store.path(), &plan(0, 1)).unwrap();
            let test = plan(0, 1).tests().unwrap().swap_remove(0);
            let line = TestLine::of(test, verdict, "");
            ResultsFile::open(&directory).unwrap().add(&line).unwrap();
            directory
        };
        for (verdicts, conclusion) in [
            (&["valid", "invalid", "unknown"][..], Conclusion::Invalid),
            (&["error", "valid"], Conclusion::Valid),
            (&["unknown", "error"], Conclusion::Unknown),
            (&["error", "error"], Conclusion::Error),
        ] {
            let sweeps: Vec<PathBuf> = verdicts.iter().map(|verdict| sweep_with(verdict)).collect();
            let Merged { results, missing, .. } = Merged::of(&sweeps, &Known::default()).unwrap();
            assert_eq!((results.len(), missing, results[0].verdict), (1, 3, conclusion), "{verdicts:?}");
        }
    }
}
