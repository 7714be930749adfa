//! Shrinks a run of each new finding of a sweep. Runs of the finding that lack the faults of the result are
//! shrunk too, because they may show another bug.
//!
//! The result of each shrink is a [`Shrunk`]. Its *needs* are the groups of faults that the smallest run
//! still has, and its *place* is where its only fault triggers the bug. The parent module splits and joins
//! findings by these, so the findings are computed anew for each round.

use super::{Finding, Shrunk, Triage};
use crate::shrink::candidate::Candidate;
use crate::shrink::{Limits, Shrinker, needed_faults};
use crate::sweep::results::{self, TestLine};
use crate::sweep::{Sweep, kept_runs};
use crate::variants::{Files, Variants};
use crate::{Conclusion, Listener};
use cluster::HarnessError;
use runner::backends::Cost;
use runner::check::signs::{self, Signs};
use runner::recorded::run::RecordedRun;
use runner::report::course::Course;
use runner::run::{Executor, RunResult, Silent};
use runner::spec::{TestSpec, passwords};
use runner::store::files;
use runner::store::portable::Portable;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The largest number of runs that are shrunk.
const MAX_SHRUNK: usize = 12;
/// The largest number of rounds. Each round shrinks one run of each finding that has no smallest run yet.
const ROUNDS: usize = 3;
/// The work that shrinking one of them may do, if its runs are cheap.
const WORK: Duration = Duration::from_secs(6);
/// The most attempts to shrink a run of servers, where each takes seconds.
const RUNS_OF_SERVERS: u32 = 30;
/// The name of a power cut among faults.
const POWER_CUT: &str = "crash";

impl Sweep {
    /// Shrinks cheap runs until `stop` becomes true, and returns how many were left unfinished because of
    /// that. `open` reads a run that the sweep has kept.
    pub fn shrink(
        &self,
        results: &[TestLine],
        triage: &mut Triage,
        open: impl Fn(&Path) -> Result<RecordedRun, HarnessError>,
        stop: &Arc<AtomicBool>,
        listener: &dyn Listener,
    ) -> usize {
        // With slower runs, a search would not get far in its time.
        let cheap =
            self.specs.iter().chain(&self.added_specs).filter(|(_, spec)| {
                spec.as_ref().is_ok_and(|spec| spec.on.properties().cost <= Cost::Moderate)
            });
        let cheap: BTreeSet<_> = cheap.map(|(words, _)| passwords::hide(words)).collect();

        let mut tried = BTreeSet::new();
        let mut unfinished = 0;
        for _ in 0..ROUNDS {
            let mut due: Vec<_> = triage
                .findings(results)
                .iter()
                .filter_map(|finding| first_cheap(finding, &cheap, &tried))
                .collect();
            due.retain(|(line, symptom)| {
                tried.len() < MAX_SHRUNK && tried.insert((line.test.clone(), symptom.clone()))
            });

            for (line, symptom) in due {
                if !stop.load(Ordering::Relaxed) {
                    listener.status(&format!("shrinking {symptom}"));
                    // A search that fails or panics must not cost the results of the sweep.
                    let shrink = AssertUnwindSafe(|| self.shrink_run(&line, symptom.clone(), &open, stop));
                    match catch_unwind(shrink).ok().flatten() {
                        Some(shrunk) => triage.shrunk.push(shrunk),
                        None if stop.load(Ordering::Relaxed) => {}
                        None => listener.warning(&format!(
                            "a run with {symptom:?} could not be shrunk; `tribunal shrink` tries for longer, or says why"
                        )),
                    }
                }
                // The signal also ends the search in progress.
                if stop.load(Ordering::Relaxed) {
                    unfinished += 1;
                }
            }
            if unfinished > 0 {
                break;
            }
        }
        listener.status("");
        unfinished
    }

    /// Searches for the smallest run with a symptom of a test; `None` if there is no result.
    fn shrink_run(
        &self,
        line: &TestLine,
        symptom: String,
        open: &impl Fn(&Path) -> Result<RecordedRun, HarnessError>,
        stop: &Arc<AtomicBool>,
    ) -> Option<Shrunk> {
        let store = self.directory.join(kept_runs::SMALLEST);
        let mut search = if let Some(path) = &line.run {
            // The results of a downloaded sweep may name any directory of this machine.
            if !files::contains(&self.directory.join(kept_runs::TESTS), path) {
                return None;
            }
            let mut run = open(path).ok()?;
            if let Ok(own) = self.spec(0, &line.test) {
                run.spec = run.with_secrets_of(&own);
            }
            let _page_has_nearby_faults = needed_faults::find_for_recorded(&run, Arc::clone(stop));
            Shrinker::of_recorded(&run, path, store, limits(&run.spec, &symptom, stop)).ok()?
        } else {
            // Most runs with a planted bug leave no files.
            let spec = TestSpec {
                store,
                seed: line.subject.seed,
                strikes: line.strikes.clone(),
                ..self.spec(0, &line.test).ok()?
            };
            let run = Executor::new(stop).execute(spec.with_files_read().ok()?).ok()?;
            std::fs::remove_dir_all(&run.run_directory.path).ok()?;
            let spec = TestSpec { store: run.test.spec.store.clone(), ..run.file.spec()? };
            let limits = limits(&spec, &symptom, stop);
            Shrinker::new(spec.into(), &run.file, &run.history, &run.analysis, limits).ok()?
        };
        if !search.minimize(|_| {}) {
            return None;
        }

        let is_unfinished = search.trials.is_over();
        let strike = search.best.strikes.last().map(|strike| strike.at.place.to_owned());
        let smallest = search.best.clone();
        let has_one_fault = search.best.fault_count() == 1;
        let rest = if is_unfinished { " (unfinished, `tribunal shrink` goes on)" } else { "" };
        let size = format!("{}{rest}", search.best);
        let mut result = search.finish(&mut Silent).ok()?;
        result.write_with(stop, |_| {}).ok()?;
        Portable::write(&result.run_directory, &result.test.spec.system).ok()?;

        // Derive the needs from the faults that remain. They count only if the smallest run still has the
        // symptom, since another message may mean another bug, and not for an exit, whose message says more
        // than the faults do. After an unfinished shrink they always count: needless faults only make the
        // entry of a known finding narrower.
        let left = Signs::of(&result.analysis.reports, &result.history);
        let has_meaningful_faults = left.symptoms.contains_key(&symptom) && !signs::is_exit(&symptom);
        let needs_power_cut =
            left.faults.contains(POWER_CUT) && !shows_with_kills(smallest, &result, &symptom, stop);
        let mut needs = BTreeSet::new();
        for fault in &left.faults {
            let need = if fault == POWER_CUT && needs_power_cut { POWER_CUT } else { signs::group_of(fault) };
            if (has_meaningful_faults || is_unfinished) && line.signs.had(need) {
                needs.insert(need.to_owned());
            }
        }
        let course = result.course();
        let place =
            if has_meaningful_faults && has_one_fault { place_of(&left, course.as_ref()) } else { None };
        let story = course.iter().flat_map(Course::lines).collect();
        Some(Shrunk {
            test: line.test.clone(),
            symptom,
            needs,
            place,
            size,
            strike,
            story,
            run: result.run_directory.path,
        })
    }
}

/// Returns the limits for shrinking a run of this test, which must keep this symptom.
fn limits(spec: &TestSpec, symptom: &str, stop: &Arc<AtomicBool>) -> Limits {
    let limits = Limits { stop: Arc::clone(stop), symptom: Some(symptom.to_owned()), ..Limits::default() };
    if spec.on.properties().cost == Cost::Low {
        Limits { usual: Some(WORK), ..limits }
    } else {
        Limits { runs: Some(RUNS_OF_SERVERS), ..limits }
    }
}

/// Returns whether the smallest run, which has given this result, also has its symptom with kills in place of
/// its power cuts.
fn shows_with_kills(smallest: Candidate, result: &RunResult, symptom: &str, stop: &AtomicBool) -> bool {
    let with_kills = smallest.clone().with_kills();
    if with_kills == smallest {
        return false;
    }
    let variant = with_kills.applied_to(result.test.clone());
    let Ok(control) = Variants::new(Files::Always, None, stop).run(variant) else { return false };

    let shown = Signs::of(control.reports(), control.history());
    !shown.faults.contains(POWER_CUT)
        && shown.symptoms.keys().any(|other| signs::family(other) == signs::family(symptom))
}

/// Returns where the only fault of a run has met its bug: the place of a hold, or the files that have lost an
/// acknowledged write.
fn place_of(left: &Signs, course: Option<&Course>) -> Option<String> {
    if let Some(hold) = left.faults.iter().find(|fault| fault.starts_with(signs::HOLD_AT)) {
        return Some(hold.clone());
    }
    let (_, cut) = course?.unsynced_write()?;
    let (_, files) = cut.evidence.as_ref()?.split_once("data lost in ")?;
    let (first_file, _) = files.split_once([',', ')'])?;
    Some(format!("unsynced@{}", signs::masked(first_file, &[])))
}

/// Returns the first untried test of a new finding among these combinations, with its symptom, unless the
/// finding has a smallest run.
fn first_cheap(
    finding: &Finding<'_>,
    among: &BTreeSet<Vec<String>>,
    tried: &BTreeSet<(Vec<String>, String)>,
) -> Option<(TestLine, String)> {
    if finding.conclusion() != Conclusion::Invalid || finding.smallest.is_some() {
        return None;
    }
    for &line in finding.runs.iter().filter(|line| among.contains(results::combination(&line.test))) {
        let shown =
            finding.symptoms.iter().copied().find(|symptom| line.symptoms().any(|other| other == *symptom));
        if let Some(symptom) = shown
            && !tried.contains(&(line.test.clone(), symptom.to_owned()))
        {
            return Some((line.clone(), symptom.to_owned()));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::directory;
    use crate::sweep::plan::{Specs, SweepPlan};
    use runner::spec::Target;
    use serde_json::json;
    use std::cell::RefCell;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Warnings(AtomicUsize);

    impl Listener for Warnings {
        fn warning(&self, _text: &str) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Shrinks three different anomalies, of which the second is one of real processes. Returns the stores
    /// whose runs were opened, and the numbers of unfinished searches and of warnings.
    fn opened(is_interrupted: bool) -> (Vec<String>, usize, usize) {
        let local = json!({"systems": ["raft"], "options": ["--on", "local"]});
        let suite = json!({"seeds": "2", "test": [{"systems": ["raft"]}, local]});
        let plan: SweepPlan = serde_json::from_value(json!({"suite": suite, "shard": [0, 1]})).unwrap();
        let store = tempfile::tempdir().unwrap();
        let specs = [Target::sim(), Target::Local].map(|on| Ok(TestSpec { on, ..TestSpec::new("raft") }));
        let specs = plan.combinations().zip(specs).collect();
        let directory = directory::create(store.path(), &plan).unwrap();
        let sweep = Sweep::open(directory, &plan, specs, Specs::new()).unwrap();

        let results =
            [("sim", "1", "a"), ("local", "1", "b"), ("sim", "2", "c")].map(|(target, seed, name)| {
                let test = ["test", "raft", "--on", target, "--seed", seed].map(str::to_owned).to_vec();
                let run =
                    files::create_directory(&sweep.directory, Path::new(kept_runs::TESTS).join(name)).ok();
                TestLine { run, ..TestLine::of(test, "invalid", name) }
            });

        let stop = Arc::new(AtomicBool::new(false));
        let opened = RefCell::new(Vec::new());
        let open = |path: &Path| {
            opened.borrow_mut().push(path.file_name().unwrap().display().to_string());
            stop.store(is_interrupted, Ordering::Relaxed);
            Err(HarnessError::new("open it", "it is empty"))
        };
        let warnings = Warnings::default();
        let unfinished = sweep.shrink(&results, &mut Triage::default(), open, &stop, &warnings);
        (opened.take(), unfinished, warnings.0.into_inner())
    }

    #[test]
    fn simulated_anomalies_are_shrunk_also_beside_real_processes() {
        assert_eq!(opened(false), (vec!["a".to_owned(), "c".to_owned()], 0, 2));
    }

    #[test]
    fn an_interrupted_sweep_shrinks_no_further_anomaly() {
        assert_eq!(opened(true), (vec!["a".to_owned()], 2, 0));
    }

    #[test]
    fn an_anomaly_that_real_processes_had_too_is_shrunk_in_the_simulator() {
        let line = |target: &str| {
            let test = ["test", "raft", "--on", target, "--seed", "1"].map(str::to_owned).to_vec();
            TestLine::of(test, "invalid", "linearizable: stale read")
        };
        let results = [line("local"), line("sim")];
        let simulated = BTreeSet::from([results::combination(&results[1].test).to_vec()]);
        let shrunk = |results| {
            first_cheap(&Triage::default().findings(results)[0], &simulated, &BTreeSet::new()).map(|it| it.0)
        };
        assert_eq!((shrunk(&results), shrunk(&results[..1])), (Some(results[1].clone()), None));
    }
}
