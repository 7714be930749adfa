//! Runs many tests and groups their anomalies.
//!
//! The result of a test is a line in `results.jsonl`; a sweep that was killed continues with the tests that
//! have none, or only an error.

pub(super) mod child;
pub mod detection;
pub mod directory;
pub mod findings;
mod guided;
pub mod kept_runs;
// Its archives need the crate `tar`.
#[cfg(feature = "cli")]
pub mod kubernetes;
pub mod merge;
mod one_test;
pub mod plan;
pub mod report;
pub mod results;
mod shard;

use super::{Conclusion, Listener};
use crate::report::count::counted;
use crate::spec::syntax::Syntax;
use crate::spec::{TestSpec, passwords};
use child::Ended;
use cluster::HarnessError;
use findings::known::Known;
use guided::Guidance;
use plan::SweepPlan;
use results::{ResultsFile, Subject, TestLine};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// A combination, and the name of an anomaly.
type AnomalyOf = (Vec<String>, String);

/// A sweep whose tests may have run in part.
pub struct Sweep {
    directory: PathBuf,
    file: ResultsFile,
    /// The tests without a verdict, with their numbers.
    left: VecDeque<(usize, Vec<String>)>,
    /// The test of each combination.
    specs: plan::Specs,
    /// The number of anomalies after which a combination is tested with no further seed.
    max_anomalies: u32,
    /// The lowest seed that has shown each anomaly of each combination with a known bug.
    first_seeds: Mutex<BTreeMap<AnomalyOf, Option<u64>>>,
    /// What makes it a search.
    guidance: Option<Guidance>,
    /// The findings that neither end it nor make it fail.
    pub known: Known,
}

/// How many tests run at a time, and when no further one is started.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Limits {
    /// The number of tests at a time; `None` to choose it by their targets.
    pub jobs: Option<u16>,
    pub time_budget: Option<Duration>,
    /// Whether the first anomaly ends the sweep.
    pub fail_fast: bool,
}

/// What a sweep has found, together with its earlier attempts.
pub struct Outcome {
    pub results: Vec<TestLine>,
    /// The number of tests that were not run.
    pub left: usize,
    /// The error that ended the sweep.
    pub failure: Option<HarnessError>,
    /// The best conclusion that it can have: unknown if a signal ended the sweep before its last test.
    pub best: Conclusion,
}

/// What the threads of a sweep share.
struct Shared {
    left: VecDeque<(usize, Vec<String>)>,
    done: usize,
    invalid: usize,
    /// The number of tests that have ended with an error of the harness.
    errors: usize,
    /// The number of anomalies of each combination, which is a test without its seed.
    anomalies: BTreeMap<Vec<String>, u32>,
    /// Ends the sweep.
    failure: Option<HarnessError>,
}

impl Shared {
    /// Counts the result of a test.
    fn count(&mut self, line: &TestLine) {
        if line.verdict == Conclusion::Invalid {
            *self.anomalies.entry(results::combination(&line.test).to_vec()).or_default() += 1;
        }
    }

    /// Returns whether the combination of a test without passwords has fewer anomalies than `max_anomalies`.
    fn is_wanted(&self, test: &[String], max_anomalies: u32) -> bool {
        self.anomalies.get(results::combination(test)).copied().unwrap_or(0) < max_anomalies
    }

    /// Takes the next test that is wanted.
    fn next(&mut self, max_anomalies: u32) -> Option<(usize, Vec<String>)> {
        loop {
            let (number, test) = self.left.pop_front()?;
            if self.is_wanted(&passwords::hide(&test), max_anomalies) {
                return Some((number, test));
            }
        }
    }

    /// Returns the line that shows the progress of a sweep.
    fn progress(&self, sweep: &Sweep, begun: Instant, budget: Option<Duration>) -> String {
        let rate = self.done as f64 / begun.elapsed().as_secs_f64();
        let of_tests = sweep.left.len().saturating_sub(self.done) as f64 / rate;
        let left = match budget
            .map_or(of_tests, |it| it.saturating_sub(begun.elapsed()).as_secs_f64().min(of_tests))
        {
            seconds @ ..100.0 => format!(", {seconds:.0} s left"),
            seconds if seconds.is_finite() => format!(", {:.0} min left", seconds / 60.0),
            _ => String::new(),
        };

        // Only its time ends a search.
        if sweep.guidance.is_some() {
            return format!(
                "{} in {} s, {} invalid{left}",
                counted(self.done, "test", "tests"),
                begun.elapsed().as_secs(),
                self.invalid
            );
        }

        format!(
            "{} of {}, {} invalid, {rate:.1}/s{left}",
            self.done,
            counted(sweep.left.len(), "test", "tests"),
            self.invalid
        )
    }
}

impl Sweep {
    /// Opens the sweep with this plan in its directory, which [`directory::create`] has made now or earlier.
    ///
    /// # Errors
    /// If the seeds are invalid, the results cannot be read, or another process runs the sweep.
    pub fn open(directory: PathBuf, plan: &SweepPlan, syntax: &dyn Syntax) -> Result<Sweep, HarnessError> {
        let tests = plan.tests()?;
        let specs = plan.specs(syntax);
        let file = ResultsFile::open(&directory)?;

        let verdicts = results::read(&directory)?.into_iter().filter(|line| !line.is_error());
        let done: BTreeSet<Vec<String>> = verdicts.map(|line| line.test).collect();
        let is_left = |(_, test): &(usize, Vec<String>)| !done.contains(&passwords::hide(test));
        let left = tests.into_iter().enumerate().filter(is_left).collect();

        let max_anomalies = plan.max_anomalies.unwrap_or(u32::MAX);
        Ok(Sweep {
            directory,
            file,
            left,
            specs,
            max_anomalies,
            first_seeds: Mutex::default(),
            guidance: None,
            known: Known::default(),
        })
    }

    #[must_use]
    pub fn knowing(self, known: Known) -> Sweep {
        Sweep { known, ..self }
    }

    /// Returns the directory of the sweep.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the number of tests that had no verdict when the sweep was opened.
    pub fn tests_left(&self) -> usize {
        self.left.len()
    }

    /// Returns whether a new anomaly can keep further tests from running.
    pub fn stops_at_anomalies(&self, limits: Limits) -> bool {
        limits.fail_fast || self.max_anomalies < u32::MAX
    }

    /// Returns where the tests run, if the name of their target does not say that.
    pub fn places(&self) -> BTreeSet<String> {
        self.specs.values().flatten().filter_map(|spec| spec.on.backend().place()).collect()
    }

    /// Runs the tests that are left on this machine, until none is left, a limit is reached, or `stop` is
    /// true.
    ///
    /// # Errors
    /// If the harness failed before any test had a result. Later errors are part of the outcome.
    pub fn run(
        &self,
        limits: Limits,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Outcome, HarnessError> {
        self.outcome(self.run_here(limits, stop, listener)?, stop)
    }

    /// Returns the state in which the tests that are left begin.
    fn shared(&self) -> Result<Shared, HarnessError> {
        let mut shared = Shared {
            left: self.left.clone(),
            done: 0,
            invalid: 0,
            errors: 0,
            anomalies: BTreeMap::new(),
            failure: None,
        };
        for line in results::read(&self.directory)?.iter().filter(|line| !self.known.excuses(line)) {
            shared.count(line);
        }
        Ok(shared)
    }

    /// Runs the tests in threads, and returns the state in which they end.
    fn run_here(
        &self,
        limits: Limits,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Shared, HarnessError> {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let is_isolated = self.specs.values().flatten().all(|spec| spec.on.properties().runs_in_parallel);
        let threads = limits.jobs.map_or(if is_isolated { processors } else { 1 }, usize::from);

        let begun = Instant::now();
        let shared = Mutex::new(self.shared()?);
        let halt = AtomicBool::new(false);
        let budget = limits.time_budget.filter(|_| self.guidance.is_some());
        let work =
            || self.work(limits, &shared, begun, if budget.is_some() { &halt } else { stop }, listener);
        thread::scope(|scope| {
            let workers: Vec<_> = (0..threads.min(self.left.len())).map(|_| scope.spawn(work)).collect();

            // A search owes no particular test, so one that crawls must not keep it far beyond its budget.
            while budget.is_some() && !workers.iter().all(|worker| worker.is_finished()) {
                let done = shared.lock().unwrap_or_else(PoisonError::into_inner).done;
                let is_late =
                    budget.is_some_and(|it| guided::is_overdue(begun.elapsed(), it, (done, threads)));
                if is_late {
                    listener.warning(
                        "runs that have far outlasted the time budget are ended, and get no verdict",
                    );
                }
                if is_late || stop.load(Ordering::Relaxed) {
                    return halt.store(true, Ordering::Relaxed);
                }
                thread::sleep(Duration::from_millis(5));
            }
        });

        listener.status("");
        Ok(shared.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Collects all results after the tests have ended in this state.
    fn outcome(
        &self,
        Shared { left, failure, .. }: Shared,
        stop: &AtomicBool,
    ) -> Result<Outcome, HarnessError> {
        let results = [results::read(&self.directory)?, self.file.unwritten()].concat();
        let failure = match failure {
            Some(failure) if results.is_empty() => return Err(failure),
            failure => failure,
        };

        // Limits such as the time budget leave out tests on purpose, a signal does not.
        let is_cut_short = stop.load(Ordering::Relaxed) && !left.is_empty();
        let best = if is_cut_short { Conclusion::Unknown } else { Conclusion::Valid };
        Ok(Outcome { best, results, left: left.len(), failure })
    }

    /// Runs tests until none is left.
    fn work(
        &self,
        limits: Limits,
        shared: &Mutex<Shared>,
        begun: Instant,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) {
        let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let mut state = lock();
            // A search would spend its whole budget on a system that never starts.
            let is_hopeless =
                self.guidance.is_some() && state.errors == state.done && state.errors >= 3 * self.specs.len();
            let is_over = stop.load(Ordering::Relaxed)
                || is_hopeless
                || state.failure.is_some()
                || limits.time_budget.is_some_and(|budget| begun.elapsed() >= budget)
                || limits.fail_fast && state.invalid > 0;
            for it in self.guidance.iter() {
                it.balance(&mut state, self.specs.len(), self.max_anomalies);
            }
            let next = if is_over { None } else { state.next(self.max_anomalies) };
            let Some((number, test)) = next else { return };
            drop(state);

            let result = self.test(number, &test, stop, listener);

            let mut state = lock();
            self.finish(&mut state, (number, test), result, stop.load(Ordering::Relaxed));
            listener.status(&state.progress(self, begun, limits.time_budget));
        }
    }

    /// Records the result of a test, or leaves the test for later if there is none. `is_stopped` says whether
    /// a signal has ended the sweep.
    fn finish(
        &self,
        state: &mut Shared,
        test: (usize, Vec<String>),
        result: Result<TestLine, HarnessError>,
        is_stopped: bool,
    ) {
        match result {
            // Ctrl-C also ends the tests in progress. They run again later, but real processes may not repeat
            // an anomaly.
            Ok(line) if is_stopped && line.verdict != Conclusion::Invalid => state.left.push_back(test),
            Ok(line) => {
                state.done += 1;
                state.errors += usize::from(line.verdict == Conclusion::Error);
                if line.verdict == Conclusion::Invalid && !self.known.excuses(&line) {
                    state.invalid += 1;
                    state.count(&line);
                }
                let written = self.file.add(&line);
                state.failure = state.failure.take().or(written.err());
            }
            Err(error) => {
                state.left.push_back(test);
                state.failure = state.failure.take().or(Some(error));
            }
        }
    }

    /// Returns the test with this number and these arguments, whose passwords may be hidden. It has a store
    /// of its own.
    fn spec(&self, number: usize, test: &[String]) -> Result<TestSpec, HarnessError> {
        let combination = results::combination(test);
        let hidden = || {
            self.specs.iter().find(|(words, _)| passwords::hide(words) == combination).map(|(_, spec)| spec)
        };
        let spec = self.specs.get(combination).or_else(hidden);
        let spec = spec
            .ok_or_else(|| HarnessError::new("run a test", "it is not in the plan of the sweep"))?
            .clone()?;

        Ok(TestSpec {
            store: kept_runs::store_of(&self.directory, number),
            seed: results::seed(test),
            // A known anomaly must not end a run before others show.
            fail_fast: spec.fail_fast.or((!self.known.0.is_empty()).then_some(false)),
            ..spec
        })
    }

    /// Runs one test.
    fn test(
        &self,
        number: usize,
        test: &[String],
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<TestLine, HarnessError> {
        let spec = self.spec(number, test)?;
        let begun = Instant::now();
        if let Some(guidance) = &self.guidance {
            return guidance.test(test, spec, stop, listener);
        }

        // A swarm finds a known bug again and again, and its files take longer than the run.
        let is_known = |anomaly: &str| {
            let mut seeds = self.first_seeds.lock().unwrap_or_else(PoisonError::into_inner);
            let first =
                seeds.entry((results::combination(test).to_vec(), anomaly.to_owned())).or_insert(spec.seed);
            *first = spec.seed.min(*first);
            spec.swarm && spec.bug.is_some() && *first < spec.seed
        };

        let preview = one_test::preview(&spec, stop);
        let ended = one_test::complete(&spec, preview, is_known, stop, listener)?;
        Ok(result_line(test, spec, ended, begun.elapsed()))
    }
}

/// Returns the record of a test with these arguments, which has ended after this time.
fn result_line(test: &[String], spec: TestSpec, ended: Ended, time: Duration) -> TestLine {
    let Ended { verdict, reason, error, run, assertions, reach, signs, .. } = ended;
    // Advice follows on other lines.
    let error = error.and_then(|error| error.lines().next().map(str::to_owned));

    TestLine {
        test: passwords::hide(test),
        subject: Subject { system: spec.system, bug: spec.bug, seed: spec.seed },
        verdict: verdict.map_or(Conclusion::Error, Conclusion::from),
        what: if verdict.is_some() { reason } else { error }.unwrap_or_default(),
        run,
        assertions,
        reach,
        signs,
        seconds: time.as_secs_f64(),
        strikes: Vec::new(),
        learned: Vec::new(),
        baseline: None,
        has_killed_first_start: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::syntax::CommandLine;
    use crate::run::Silent;
    use merge::Merged;
    use plan::PlanOptions;
    use serde_json::json;

    /// Returns the plan of one part of a sweep over four seeds.
    pub fn plan(part: u64, parts: u64) -> SweepPlan {
        let suite = json!({"seeds": "4", "test": [{"systems": ["raft"]}]});
        serde_json::from_value(json!({"suite": suite, "shard": [part, parts]})).unwrap()
    }

    #[test]
    fn a_test_that_ended_with_an_error_runs_again_and_its_later_result_counts() {
        let store = tempfile::tempdir().unwrap();
        let directory = directory::create(store.path(), &plan(0, 1)).unwrap();
        let add = |number: usize, verdict: &str| {
            let test = plan(0, 1).tests().unwrap().swap_remove(number);
            let verdict = verdict.to_owned();
            let what = String::new();
            let line = TestLine::of(test, &verdict, &what);
            ResultsFile::open(&directory).unwrap().add(&line).unwrap();
        };
        let left = || {
            let sweep = Sweep::open(directory.clone(), &plan(0, 1), &CommandLine).unwrap();
            sweep.left.into_iter().map(|(number, _)| number).collect::<Vec<_>>()
        };
        add(0, "valid");
        add(1, "error");
        assert_eq!(left(), [1, 2, 3]);
        add(1, "unknown");
        assert_eq!(left(), [2, 3]);
        let Merged { results, missing, .. } =
            Merged::of(std::slice::from_ref(&directory), &Known::default()).unwrap();
        assert_eq!(
            (results.len(), missing, results::conclusion(&results, &Known::default())),
            (2, 2, Conclusion::Unknown)
        );
    }

    #[test]
    fn an_anomaly_that_a_test_had_shown_before_a_signal_is_kept() {
        let store = tempfile::tempdir().unwrap();
        let words = |text: &str| text.split(' ').map(str::to_owned).collect();
        let options = PlanOptions {
            seeds: "8-8".to_owned(),
            systems: words("raft"),
            bugs: words("reads-without-quorum"),
            test_options: words("--time-limit 60s --nemesis-interval 1s"),
            ..PlanOptions::default()
        };
        let plan = SweepPlan::of(&options, &CommandLine).unwrap();
        let sweep =
            Sweep::open(directory::create(store.path(), &plan).unwrap(), &plan, &CommandLine).unwrap();

        // The signal arrives when the simulation has ended.
        let (number, test) = sweep.left[0].clone();
        let spec = sweep.spec(number, &test).unwrap();
        let preview = one_test::preview(&spec, &AtomicBool::new(false));
        let ended = one_test::complete(&spec, preview, |_| false, &AtomicBool::new(true), &Silent).unwrap();
        let line = result_line(&test, spec, ended, Duration::ZERO);
        assert_eq!((line.verdict, line.what.as_str()), (Conclusion::Invalid, "linearizable: stale read"));
        assert!(line.run.as_ref().unwrap().join("history.jsonl").is_file());

        let left = VecDeque::new();
        let anomalies = BTreeMap::new();
        let mut state = Shared { left, done: 0, invalid: 0, errors: 0, anomalies, failure: None };
        for verdict in [Conclusion::Valid, Conclusion::Unknown, Conclusion::Error, Conclusion::Invalid] {
            let line = TestLine { verdict, ..line.clone() };
            sweep.finish(&mut state, (number, test.clone()), Ok(line), true);
        }
        let kept = results::read(&sweep.directory).unwrap();
        assert!(
            kept.len() == 1 && kept[0].verdict == Conclusion::Invalid && kept[0].run == line.run,
            "{kept:?}"
        );
        assert_eq!((state.left.len(), state.invalid), (3, 1), "the others run again");
    }
}
