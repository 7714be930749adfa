//! Runs many tests and groups their anomalies.
//!
//! The result of a test is a line in `results.jsonl`; a sweep that was killed continues with the tests that
//! have none, or only an error.
//!
//! The plan of a sweep lists its tests as command lines. A *combination* is such a command line without its
//! seed. Besides the tests of its seeds, a sweep has other *parts*, such as classic scenarios, which share
//! its time (`shares.rs`). Threads take runs until none is left or a limit is reached (`schedule.rs`). A
//! *search* is a sweep whose only tests get faults at chosen places in the code (`guided.rs`). Afterwards,
//! [`findings`] groups the failed tests by their probable cause.
//!
//! The plan also lists the promises of the sweep (`guarantees.rs`), and [`promises`] decides them. The sweep
//! adds runs for those that its seeds leave open (`added.rs`).

mod added;
pub(super) mod child;
pub mod classics;
pub mod detection;
pub mod directory;
pub mod findings;
pub mod guarantees;
mod guided;
mod interruptions;
pub mod kept_runs;
pub mod kubernetes;
pub mod merge;
pub(super) mod one_test;
pub mod plan;
pub mod promises;
pub mod report;
mod requests;
pub mod results;
mod schedule;
pub mod shard;
mod shares;

use super::{Conclusion, Listener};
use child::Ended;
use cluster::HarnessError;
use findings::known::Known;
pub use guided::Guidance;
use parking_lot::Mutex;
use plan::{Specs, SweepPlan};
use results::{ResultsFile, Subject, TestLine};
use runner::report::count::counted;
use runner::spec::{TestSpec, passwords};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The numbers of the runs of a search within a sweep begin here, above those of all other runs.
const FIRST_SEARCHED: usize = 2_000_000_000;
/// The number of the first run that a pod has added to its tests.
const FIRST_OF_PODS: usize = 3_000_000_000;

/// An anomaly in the tests of one combination.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AnomalyOf {
    combination: Vec<String>,
    anomaly: String,
}

/// A test of a sweep.
#[derive(Clone)]
struct NumberedTest {
    /// Its index in the plan, which names its store.
    number: usize,
    /// Its arguments.
    words: Vec<String>,
}

/// A sweep whose tests may have run in part.
pub struct Sweep {
    pub directory: PathBuf,
    file: ResultsFile,
    /// The tests without a verdict.
    left: VecDeque<NumberedTest>,
    /// The test of each combination.
    specs: Specs,
    plan: SweepPlan,
    /// The runs of classic scenarios.
    scenarios: classics::Queue,
    /// The tests of the scenarios, and the plain tests of the guarantees.
    added_specs: Specs,
    /// The number of the plain test of the first guarantee.
    first_added: usize,
    /// The number of anomalies after which a combination is tested with no further seed.
    max_anomalies: u32,
    /// The lowest seed that has shown each anomaly of each combination with a planted bug.
    first_seeds: Mutex<BTreeMap<AnomalyOf, Option<u64>>>,
    /// The guide, if the sweep is a search or has one.
    pub guidance: Option<Guidance>,
    /// The findings that neither end the sweep nor make it fail.
    pub known: Known,
}

/// How many tests run at a time, and when they end.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Limits {
    /// The number of tests at a time; `None` to choose it by their targets.
    pub jobs: Option<u16>,
    pub time_budget: Option<Duration>,
    /// Whether the first anomaly ends the sweep.
    pub fail_fast: bool,
    /// Whether findings are shrunk afterwards, which needs a share of the time budget.
    pub shrinks: bool,
}

/// What a sweep has found, together with its earlier attempts.
pub struct Outcome {
    pub results: Vec<TestLine>,
    /// The number of tests that were not run.
    pub left: usize,
    /// The error that ended the sweep.
    pub failure: Option<HarnessError>,
    /// Whether a signal ended the sweep before its last test. Limits such as the time budget leave out tests
    /// on purpose, but a signal does not.
    pub is_interrupted: bool,
}

/// What the threads of a sweep share.
#[derive(Default)]
struct Shared {
    left: VecDeque<NumberedTest>,
    scenarios: classics::Queue,
    open_promises: added::OpenPromises,
    requests: requests::Queue,
    shares: shares::Shares,
    /// The number of runs that the search within a sweep has begun.
    searched: usize,
    /// The number of tests of seeds that have ended.
    done: usize,
    /// The number of other runs that have ended.
    others_done: usize,
    invalid: usize,
    /// The number of tests that have shown only known findings.
    known: usize,
    /// The number of tests that have ended with an error of the harness.
    errors: usize,
    /// The number of runs in which no call has succeeded.
    unserved: usize,
    /// The number of anomalies of each combination, which is a test without its seed.
    anomalies: BTreeMap<Vec<String>, u32>,
    /// The kinds of anomalies that the listener has been told.
    announced: BTreeSet<String>,
    /// Ends the sweep.
    failure: Option<HarnessError>,
}

impl Shared {
    /// Counts the result of a test.
    fn count(&mut self, line: &TestLine) {
        if line.verdict == Conclusion::Invalid {
            let combination =
                if line.classic.is_some() { system_of(&line.test) } else { results::combination(&line.test) };
            *self.anomalies.entry(combination.to_vec()).or_default() += 1;
        }
    }

    /// Returns whether the combination of a test without passwords has fewer anomalies than `max_anomalies`.
    fn is_wanted(&self, test: &[String], max_anomalies: u32) -> bool {
        self.anomalies.get(results::combination(test)).copied().unwrap_or(0) < max_anomalies
    }

    /// Ends the sweep with an error, unless an earlier one has ended it.
    fn fail(&mut self, error: HarnessError) {
        self.failure.get_or_insert(error);
    }

    /// Takes the next test that is wanted.
    fn next(&mut self, max_anomalies: u32) -> Option<NumberedTest> {
        loop {
            let test = self.left.pop_front()?;
            if self.is_wanted(&passwords::hide(&test.words), max_anomalies) {
                self.scenarios.allow_for(1);
                return Some(test);
            }
        }
    }

    /// Takes the next scenario that `take` returns and that is wanted. The scenarios of a system share one
    /// limit of anomalies.
    fn next_scenario(
        &mut self,
        max_anomalies: u32,
        take: fn(&mut classics::Queue) -> Option<NumberedTest>,
    ) -> Option<NumberedTest> {
        let is_wanted =
            |test: &[String]| self.anomalies.get(system_of(test)).copied().unwrap_or(0) < max_anomalies;
        // There is no end of the variations.
        while self.scenarios.systems().any(is_wanted) {
            let test = take(&mut self.scenarios)?;
            if is_wanted(&test.words) {
                return Some(test);
            }
        }
        None
    }

    /// Returns the line that shows the progress of a sweep.
    fn progress(&self, sweep: &Sweep, begun: Instant, budget: Option<Duration>) -> String {
        let rate = self.done as f64 / begun.elapsed().as_secs_f64();
        let mut seconds_left = sweep.left.len().saturating_sub(self.done) as f64 / rate;
        if let Some(budget) = budget {
            seconds_left = budget.saturating_sub(begun.elapsed()).as_secs_f64().min(seconds_left);
        }
        let left = match seconds_left {
            seconds @ ..100.0 => format!(", {seconds:.0} s left"),
            seconds if seconds.is_finite() => format!(", {:.0} min left", seconds / 60.0),
            _ => String::new(),
        };

        let known = report::known_runs(self.known);

        if sweep.is_endless() {
            let others = match self.others_done {
                0 => String::new(),
                count => format!(" and {}", counted(count, "other run", "other runs")),
            };
            return format!(
                "{}{others} in {} s, {} invalid{known}{left}",
                counted(self.done, "test", "tests"),
                begun.elapsed().as_secs(),
                self.invalid
            );
        }

        format!(
            "{} of {}, {} invalid{known}, {rate:.1}/s{left}",
            self.done,
            counted(sweep.left.len(), "test", "tests"),
            self.invalid
        )
    }
}

/// Returns the arguments of a test up to its system.
fn system_of(test: &[String]) -> &[String] {
    test.get(..2).unwrap_or(test)
}

impl Sweep {
    /// Opens the sweep with this plan in its directory, which [`directory::create`] has made now or earlier.
    /// `specs` has the tests of its combinations, and `added_specs` those that it may add.
    ///
    /// # Errors
    /// If the seeds are invalid, the results cannot be read, or another process runs the sweep.
    pub fn open(
        directory: PathBuf,
        plan: &SweepPlan,
        specs: Specs,
        added_specs: Specs,
    ) -> Result<Sweep, HarnessError> {
        let tried = interruptions::tried_before(&plan.scenarios, &directory);
        Sweep::with_tests(directory, plan, plan.tests()?, specs, added_specs, tried)
    }

    /// Like [`Sweep::open`], with these tests for its seeds, and with what earlier sweeps have `tried`.
    fn with_tests(
        directory: PathBuf,
        plan: &SweepPlan,
        tests: Vec<Vec<String>>,
        specs: Specs,
        added_specs: Specs,
        tried: interruptions::Tried,
    ) -> Result<Sweep, HarnessError> {
        let file = ResultsFile::open(&directory)?;

        let earlier = results::read(&directory)?;
        let first_added = tests.len();
        let scenarios =
            classics::Queue::new(plan, &added_specs, first_added + plan.guarantees.len(), &earlier, tried)?;

        let verdicts = earlier.into_iter().filter(|line| !line.is_error());
        let done: BTreeSet<Vec<String>> = verdicts.map(|line| line.test).collect();
        let left = tests
            .into_iter()
            .enumerate()
            .map(|(number, words)| NumberedTest { number, words })
            .filter(|test| !done.contains(&passwords::hide(&test.words)))
            .collect();

        let max_anomalies = plan.max_anomalies.unwrap_or(u32::MAX);
        Ok(Sweep {
            directory,
            file,
            left,
            specs,
            plan: plan.clone(),
            scenarios,
            added_specs,
            first_added,
            max_anomalies,
            first_seeds: Mutex::default(),
            guidance: None,
            known: Known::default(),
        })
    }

    /// Returns the number of tests that had no verdict when the sweep was opened.
    pub fn tests_left(&self) -> usize {
        self.left.len()
    }

    /// Returns whether the tests of its seeds get strikes.
    fn is_search(&self) -> bool {
        self.guidance.is_some() && self.plan.searched.is_none()
    }

    /// Returns whether it is not meant to use up its seeds.
    pub fn is_endless(&self) -> bool {
        self.is_search() || self.plan.is_endless()
    }

    /// Returns whether a new anomaly can keep further tests from running.
    pub fn stops_at_anomalies(&self, limits: Limits) -> bool {
        limits.fail_fast || self.max_anomalies < u32::MAX
    }

    /// Returns descriptions of where the tests run, for targets whose names do not say that.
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
        let mut shared =
            Shared { left: self.left.clone(), scenarios: self.scenarios.clone(), ..Shared::default() };
        let results = results::read(&self.directory)?;
        shared.requests = requests::Queue::of(self, &results);
        for line in results.iter().filter(|line| !self.known.excuses(line)) {
            shared.count(line);
        }
        if let SweepPlan { searched: Some(searched), shard: (_, shards), .. } = &self.plan {
            let seeds =
                results.iter().filter_map(|line| results::seed(&line.test)?.checked_sub(searched.first_seed));
            shared.searched = seeds.max().map_or(0, |last| last / shards + 1) as usize;
        }
        Ok(shared)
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

        let is_interrupted = stop.load(Ordering::Relaxed) && !left.is_empty();
        Ok(Outcome { is_interrupted, results, left: left.len(), failure })
    }

    /// Records the result of a test, or leaves the test for later if there is none. `is_stopped` says whether
    /// a signal or the time budget has ended the sweep.
    fn finish(
        &self,
        state: &mut Shared,
        test: NumberedTest,
        result: Result<TestLine, HarnessError>,
        is_stopped: bool,
    ) {
        match result {
            // That also ends the tests in progress. They run again later, but real processes may not repeat
            // an anomaly.
            Ok(line) if is_stopped && line.verdict != Conclusion::Invalid => self.put_back(state, test),
            Ok(line) => {
                state.done += usize::from(line.is_of_seed());
                state.others_done += usize::from(!line.is_of_seed());
                state.unserved += usize::from(line.signs.is_unserved);
                state.requests.follow(&line);
                if line.classic.is_some() {
                    state.scenarios.count(&line);
                } else {
                    state.errors += usize::from(line.is_error());
                }
                if self.known.excuses(&line) {
                    state.known += 1;
                } else if line.verdict == Conclusion::Invalid {
                    state.invalid += 1;
                    state.count(&line);
                }
                if let Err(error) = self.file.add(&line) {
                    state.fail(error);
                }
            }
            Err(error) => {
                self.put_back(state, test);
                state.fail(error);
            }
        }
    }

    /// Counts a test as not run. An added run without a result is due again when the sweep is continued.
    fn put_back(&self, state: &mut Shared, test: NumberedTest) {
        if test.number < self.first_added {
            state.left.push_back(test);
        }
    }

    /// Returns the test of a combination, whose passwords may be hidden.
    fn spec_of(&self, combination: &[String]) -> Option<&Result<TestSpec, HarnessError>> {
        self.specs.get(combination).or(self.added_specs.get(combination)).or_else(|| {
            let mut all = self.specs.iter().chain(&self.added_specs);
            all.find(|(words, _)| passwords::hide(words) == combination).map(|(_, spec)| spec)
        })
    }

    /// Returns the test with this number and these arguments, whose passwords may be hidden. It has a store
    /// of its own.
    fn spec(&self, number: usize, test: &[String]) -> Result<TestSpec, HarnessError> {
        let combination = results::combination(test);
        let spec = self.spec_of(combination);
        let of_operation =
            spec.is_none().then(|| self.spec_of(&interruptions::operation_test(test))).flatten();
        let of_request = requests::spec_of(test, &self.specs).map(Ok);
        let Some(spec) = spec.or(of_operation).or(of_request.as_ref()) else {
            return Err(HarnessError::new("run a test", "it is not in the plan of the sweep"));
        };

        let mut spec = spec.clone()?;
        spec.store = kept_runs::store_of(&self.directory, number);
        spec.seed = results::seed(test);
        if of_operation.is_some() {
            spec.scenario =
                combination.last().and_then(|name| runner::spec::scenario::interruptions::find(name));
        }
        // A known anomaly must not end a run before others show.
        if spec.fail_fast.is_none() && !self.known.0.is_empty() {
            spec.fail_fast = Some(false);
        }
        Ok(spec)
    }

    /// Runs one test.
    fn test(
        &self,
        NumberedTest { number, words: test }: &NumberedTest,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<TestLine, HarnessError> {
        let spec = self.spec(*number, test)?;
        if self.scenarios.contains(&interruptions::operation_test(test)) {
            return classics::run(test, spec, stop, listener);
        }
        let begun = Instant::now();
        let is_added = *number >= self.first_added;
        if let Some(guidance) = &self.guidance
            && (*number >= FIRST_SEARCHED || self.is_search() && !is_added)
        {
            let line = guidance.test(test, spec, stop, listener)?;
            return Ok(TestLine { is_added, is_optional: is_added, ..line });
        }

        let preview = one_test::preview(&spec, stop);
        let ended = one_test::complete(
            &spec,
            preview,
            |anomaly| self.note_anomaly(test, &spec, anomaly),
            stop,
            listener,
        )?;
        let line = TestLine { is_added, ..result_line(test, spec, ended, begun.elapsed()) };
        Ok(if *number >= requests::FIRST_NUMBER { requests::as_optional(line) } else { line })
    }

    /// Notes that a test has an anomaly. Returns whether its run needs no files, because a lower seed has
    /// shown the same anomaly. A swarm finds a planted bug again and again, and the files take longer than
    /// the run.
    fn note_anomaly(&self, test: &[String], spec: &TestSpec, anomaly: &str) -> bool {
        let key = AnomalyOf { combination: results::combination(test).to_vec(), anomaly: anomaly.to_owned() };
        let mut first_seeds = self.first_seeds.lock();
        let first_seed = first_seeds.entry(key).or_insert(spec.seed);
        *first_seed = spec.seed.min(*first_seed);
        spec.swarm && spec.bug.is_some() && *first_seed < spec.seed
    }
}

/// Returns the record of a test with these arguments, which has ended after this time.
fn result_line(test: &[String], spec: TestSpec, ended: Ended, time: Duration) -> TestLine {
    let Ended { verdict, reason, error, run, assertions, reach, signs, work, failures, .. } = ended;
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
        work,
        failures,
        strikes: Vec::new(),
        learned: Vec::new(),
        baseline: None,
        has_killed_first_start: false,
        classic: None,
        is_added: false,
        is_optional: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use merge::Merged;
    use runner::run::{Silent, Test};
    use runner::spec::Target;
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
            let line = TestLine::of(test, verdict, "");
            ResultsFile::open(&directory).unwrap().add(&line).unwrap();
        };
        let left = || {
            let sweep = Sweep::open(directory.clone(), &plan(0, 1), Specs::new(), Specs::new()).unwrap();
            sweep.left.into_iter().map(|test| test.number).collect::<Vec<_>>()
        };
        add(0, "valid");
        add(1, "error");
        assert_eq!(left(), [1, 2, 3]);
        add(1, "unknown");
        assert_eq!(left(), [2, 3]);
        let Merged { results, missing, .. } =
            Merged::of(std::slice::from_ref(&directory), &Known::default()).unwrap();
        let verdicts: Vec<_> = results.iter().map(|line| line.verdict).collect();
        assert_eq!((verdicts, missing), (vec![Conclusion::Valid, Conclusion::Unknown], 2));
    }

    #[test]
    fn an_anomaly_that_a_test_had_shown_before_a_signal_is_kept() {
        let store = tempfile::tempdir().unwrap();
        let stale = Test::new("raft").on(Target::sim()).nemesis("none").time_limit(Duration::from_secs(3));
        let stale = TestSpec { bug: Some("stale-local-reads".to_owned()), ..stale.spec };
        let plan = plan(0, 1);
        let specs = plan.combinations().zip([Ok(stale)]).collect();
        let directory = directory::create(store.path(), &plan).unwrap();
        let sweep = Sweep::open(directory, &plan, specs, Specs::new()).unwrap();

        // The signal arrives when the simulation has ended.
        let NumberedTest { number, words: test } = sweep.left[0].clone();
        let spec = sweep.spec(number, &test).unwrap();
        let preview = one_test::preview(&spec, &AtomicBool::new(false));
        let ended = one_test::complete(&spec, preview, |_| false, &AtomicBool::new(true), &Silent).unwrap();
        let line = result_line(&test, spec, ended, Duration::ZERO);
        assert_eq!((line.verdict, line.what.as_str()), (Conclusion::Invalid, "linearizable: stale read"));
        assert!(line.run.as_ref().unwrap().join("history.jsonl").is_file());

        let mut state = Shared::default();
        for verdict in [Conclusion::Valid, Conclusion::Unknown, Conclusion::Error, Conclusion::Invalid] {
            let line = TestLine { verdict, ..line.clone() };
            sweep.finish(&mut state, NumberedTest { number, words: test.clone() }, Ok(line), true);
        }
        let kept = results::read(&sweep.directory).unwrap();
        assert!(
            kept.len() == 1 && kept[0].verdict == Conclusion::Invalid && kept[0].run == line.run,
            "{kept:?}"
        );
        assert_eq!((state.left.len(), state.invalid), (3, 1), "the others run again");
    }
}
