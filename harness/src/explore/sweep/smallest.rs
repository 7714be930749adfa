//! Shrinks the first run with each anomaly of a sweep.

use super::results::{self, TestLine};
use super::{Sweep, kept_runs};
use crate::backends::Cost;
use crate::explore::shrink::{Limits, Search};
use crate::explore::{Conclusion, Listener};
use crate::recorded::run::RecordedRun;
use crate::run::Silent;
use crate::spec::{TestSpec, passwords};
use crate::store::files;
use crate::store::portable::{self, Portable};
use cluster::HarnessError;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The largest number of groups whose first run is shrunk.
const MAX_SHRUNK: usize = 12;
/// The time limit for shrinking one of them.
const SHRINK_TIME: Duration = Duration::from_secs(10);
/// The same for runs of servers, each of which takes seconds.
const SHRINK_TIME_OF_SERVERS: Duration = Duration::from_secs(60);

/// The smallest runs with the anomalies of a sweep.
#[derive(Debug, Default)]
pub struct Smallest {
    /// What is left of a run, and its portable file, by the name of its group.
    pub runs: BTreeMap<String, String>,
    /// The number of groups that a signal kept from being shrunk to the end.
    pub unfinished: usize,
}

impl Sweep {
    /// Shrinks the first cheap run of each group until `stop` becomes true. `open` reads a run that the sweep has kept.
    pub fn shrink(
        &self,
        results: &[TestLine],
        open: impl Fn(&Path) -> Result<RecordedRun, HarnessError>,
        stop: &Arc<AtomicBool>,
        listener: &dyn Listener,
    ) -> Smallest {
        // With slower runs, a search would not get far in its time.
        let is_cheap = |spec: &TestSpec| spec.on.properties().cost <= Cost::Moderate;
        let cheap = self.specs.iter().filter(|(_, spec)| spec.as_ref().is_ok_and(is_cheap));
        let cheap: BTreeSet<_> = cheap.map(|(words, _)| passwords::hide(words)).collect();

        // A search that fails or panics must not cost the results of the sweep.
        let shrink = |path: &Path| {
            catch_unwind(AssertUnwindSafe(|| self.shrink_run(&open(path).ok()?, path, stop))).ok()?
        };

        // The results of a downloaded sweep may name any directory of this machine.
        let is_kept = |path: &&Path| files::contains(&self.directory.join(kept_runs::TESTS), path);

        let mut smallest = Smallest::default();
        for (name, line) in first_anomalies(results, &cheap).into_iter().take(MAX_SHRUNK) {
            if !stop.load(Ordering::Relaxed) {
                listener.status(&format!("shrinking {name}"));
                if let Some(found) = line.run.as_deref().filter(is_kept).and_then(shrink) {
                    smallest.runs.insert(name, found);
                }
            }
            // The signal also ends the search in progress.
            smallest.unfinished += usize::from(stop.load(Ordering::Relaxed));
        }

        listener.status("");
        smallest
    }

    /// Searches for the smallest run with the anomaly of the run at `path`, and describes it; `None` if there is no result.
    fn shrink_run(&self, run: &RecordedRun, path: &Path, stop: &Arc<AtomicBool>) -> Option<String> {
        let time =
            if run.spec.on.properties().cost == Cost::Low { SHRINK_TIME } else { SHRINK_TIME_OF_SERVERS };
        let limits = Limits { time: Some(time), tries: None, stop: Arc::clone(stop) };
        let mut search =
            Search::of_recorded(run, path, self.directory.join(kept_runs::SMALLEST), limits).ok()?;
        if !search.minimize(|_| {}) {
            return None;
        }

        let left = search.best.to_string();
        let mut result = search.finish(&mut Silent).ok()?;
        result.write().ok()?;
        Portable::write(&result.run_directory, &result.test.spec.system).ok()?;
        Some(format!("{left}; {}", result.run_directory.path.join(portable::FILE).display()))
    }
}

/// Returns the name of each group of anomalies with its first test among these combinations. Groups without one are left out.
fn first_anomalies<'r>(
    results: &'r [TestLine],
    among: &BTreeSet<Vec<String>>,
) -> Vec<(String, &'r TestLine)> {
    let groups = results::groups(results)
        .into_iter()
        .filter(|(_, lines)| lines[0].conclusion() == Conclusion::Invalid);
    let first = groups.filter_map(|(name, lines)| {
        let first = lines.into_iter().find(|line| among.contains(results::combination(&line.test)))?;
        Some((name, first))
    });
    first.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::syntax::CommandLine;
    use crate::explore::sweep::directory;
    use serde_json::json;
    use std::cell::RefCell;

    /// Shrinks three different anomalies, of which the second is one of real processes. Returns the stores whose runs were
    /// opened, and the number of unfinished searches.
    fn opened(is_interrupted: bool) -> (Vec<String>, usize) {
        let local = json!({"systems": ["raft"], "options": ["--on", "local"]});
        let suite = json!({"seeds": "2", "test": [{"systems": ["raft"]}, local]});
        let plan = serde_json::from_value(json!({"suite": suite, "shard": [0, 1]})).unwrap();
        let store = tempfile::tempdir().unwrap();
        let sweep =
            Sweep::open(directory::create(store.path(), &plan).unwrap(), &plan, &CommandLine).unwrap();

        let results =
            [("sim", "1", "a"), ("local", "1", "b"), ("sim", "2", "c")].map(|(target, seed, name)| {
                let test = ["test", "raft", "--on", target, "--seed", seed].map(str::to_owned).to_vec();
                let run =
                    files::create_directory(&sweep.directory, Path::new(kept_runs::TESTS).join(name)).ok();
                TestLine { run, ..TestLine::of(test, "invalid", name) }
            });

        let (stop, opened) = (Arc::new(AtomicBool::new(false)), RefCell::new(Vec::new()));
        let open = |path: &Path| {
            opened.borrow_mut().push(path.file_name().unwrap().display().to_string());
            stop.store(is_interrupted, Ordering::Relaxed);
            Err(HarnessError::new("open it", "it is empty"))
        };
        let unfinished = sweep.shrink(&results, open, &stop, &Silent).unfinished;
        (opened.take(), unfinished)
    }

    #[test]
    fn simulated_anomalies_are_shrunk_also_beside_real_processes() {
        assert_eq!(opened(false), (vec!["a".to_owned(), "c".to_owned()], 0));
    }

    #[test]
    fn an_interrupted_sweep_shrinks_no_further_anomaly() {
        assert_eq!(opened(true), (vec!["a".to_owned()], 2));
    }

    #[test]
    fn an_anomaly_that_real_processes_had_too_is_shrunk_in_the_simulator() {
        let line = |target: &str| {
            let test = ["test", "raft", "--on", target, "--seed", "1"].map(str::to_owned).to_vec();
            TestLine::of(test, "invalid", "linearizable: stale read")
        };
        let results = [line("local"), line("sim")];
        let simulated = BTreeSet::from([results::combination(&results[1].test).to_vec()]);
        let shrunk: Vec<&TestLine> =
            first_anomalies(&results, &simulated).into_iter().map(|(_, line)| line).collect();
        assert_eq!(shrunk, [&results[1]]);
        assert!(first_anomalies(&results[..1], &simulated).is_empty());
    }
}
