//! Decides which run of a sweep is next, and when the sweep is over. Each thread takes its runs from here.

use super::results::{self, TestLine};
use super::shares::Part;
use super::{Limits, NumberedTest, Shared, Sweep};
use crate::parallel::{self, Workers};
use crate::{Listener, deadline};
use cluster::HarnessError;
use parking_lot::{Condvar, Mutex};
use std::iter;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A sweep without an end of its seeds gives up if it has had only errors, or only runs without a successful
/// call, and this many for each combination.
const FAILURES_PER_COMBINATION: usize = 3;
const UNSERVED: &str = "the sweep ends early, because no call has succeeded in any run; the client may not \
                        match the system, which `tribunal doctor` shows";
/// With a time budget, the seeds get this share of it before the sweep adds the plain tests of guarantees.
const SHARE_BEFORE_PLAIN_TESTS: f64 = 0.25;
/// The share of the time budget for the tests, if there are findings to shrink or to try again.
const SHARE_BEFORE_TRIAGE: f64 = 0.75;

/// The runs of a sweep on this machine.
struct Schedule<'s> {
    sweep: &'s Sweep,
    limits: Limits,
    begun: Instant,
    shared: Mutex<Shared>,
    /// Is notified when a run has ended, which may make others due.
    has_ended: Condvar,
    /// Becomes true at a signal.
    stop: &'s AtomicBool,
    listener: &'s dyn Listener,
}

impl Sweep {
    /// Runs the tests in threads, and returns the state in which they end. Runs that are in progress when the
    /// time is up are ended.
    pub(super) fn run_here(
        &self,
        limits: Limits,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Shared, HarnessError> {
        let are_isolated = self.specs.values().flatten().all(|spec| spec.on.properties().runs_in_parallel);
        let workers = Workers::Threads(parallel::job_count(limits.jobs, are_isolated));
        let schedule = Schedule {
            sweep: self,
            limits,
            begun: Instant::now(),
            shared: Mutex::new(self.shared()?),
            has_ended: Condvar::new(),
            stop,
            listener,
        };

        let is_late = || schedule.is_late(&schedule.shared.lock());
        deadline::until(stop, is_late, |halt| {
            let runs = iter::from_fn(|| schedule.next());
            parallel::run_each(workers, runs, |(part, test)| schedule.run(part, test, halt));
        });
        listener.status("");
        if schedule.is_unserved(&schedule.shared.lock()) {
            listener.warning(UNSERVED);
        }
        Ok(schedule.shared.into_inner())
    }
}

impl Schedule<'_> {
    /// Takes the next run, and waits for one as long as others are in progress. Returns `None` if none is
    /// left, or the sweep is over.
    fn next(&self) -> Option<(Part, NumberedTest)> {
        let mut state = self.shared.lock();
        while !self.is_over(&state) {
            for part in state.shares.due(self.time_left(&state)) {
                if let Some(test) = self.take(part, &mut state) {
                    state.shares.begin(part);
                    return Some((part, test));
                }
            }
            if state.shares.is_idle() {
                break;
            }
            self.has_ended.wait(&mut state);
        }
        None
    }

    fn take(&self, part: Part, state: &mut Shared) -> Option<NumberedTest> {
        let Sweep { max_anomalies, guidance, specs, .. } = self.sweep;
        match part {
            Part::Promises => state
                .next_scenario(*max_anomalies, |queue| queue.take_original())
                .or_else(|| self.take_for_open_promise(state)),
            Part::Seeds => {
                if self.sweep.is_search() {
                    guidance.as_ref()?.balance(state, specs.len(), *max_anomalies);
                }
                state.next(*max_anomalies)
            }
            Part::Interruptions => state.next_scenario(*max_anomalies, |queue| queue.take_interruption()),
            Part::Requests => state.requests.take(),
            Part::Search => self.sweep.next_searched(state),
            Part::Variations => state.next_scenario(*max_anomalies, |queue| queue.take_variation()),
        }
    }

    /// Takes a run for a promise that the runs so far have left open.
    ///
    /// The tests of the seeds mostly make the plain tests of guarantees needless, so those come after them. A
    /// time budget could end the sweep before that, so with one they come early.
    fn take_for_open_promise(&self, state: &mut Shared) -> Option<NumberedTest> {
        let have_seeds_ended = state.left.is_empty() && state.shares.running(Part::Seeds) == 0;
        let has_plain_tests = have_seeds_ended
            || self
                .limits
                .time_budget
                .is_some_and(|budget| self.begun.elapsed() >= budget.mul_f64(SHARE_BEFORE_PLAIN_TESTS));

        let is_listed = state.open_promises.are_listed_with == Some(has_plain_tests);
        if !is_listed && state.open_promises.runs.is_empty() && state.shares.running(Part::Promises) == 0 {
            state.open_promises.are_listed_with = Some(has_plain_tests);
            match self.sweep.runs_for_open_promises(state, self.limits, has_plain_tests) {
                Ok(runs) => state.open_promises.runs = runs,
                Err(error) => state.fail(error),
            }
        }

        let test = state.open_promises.runs.pop_front()?;
        state.open_promises.are_listed_with = None;
        state.scenarios.note_taken(&test);
        Some(test)
    }

    fn run(&self, part: Part, test: NumberedTest, halt: &AtomicBool) {
        let begun = Instant::now();
        let result = self.sweep.test(&test, halt, self.listener);
        let time = begun.elapsed();
        let work = result.as_ref().ok().and_then(|line: &TestLine| line.work);

        let mut state = self.shared.lock();
        state.shares.end(part, work.unwrap_or(time), time);
        // Ctrl-C reaches the process of a test before it reaches `halt`.
        let is_stopped = halt.load(Ordering::Relaxed) || self.stop.load(Ordering::Relaxed);
        if let Ok(line) = &result {
            self.announce(&mut state, line);
        }
        self.sweep.finish(&mut state, test, result, is_stopped);
        self.listener.status(&state.progress(self.sweep, self.begun, self.limits.time_budget));
        self.has_ended.notify_all();
    }

    /// Tells the listener of the first run with each kind of anomaly.
    fn announce(&self, state: &mut Shared, line: &TestLine) {
        if let (crate::Conclusion::Invalid, Some(run)) = (line.verdict, &line.run)
            && !self.sweep.known.excuses(line)
            && state.announced.insert(line.what.clone())
        {
            let scenario = line.classic.as_ref().map(|name| format!(", in {name}")).unwrap_or_default();
            self.listener.found(&format!("found {}{scenario}; see {}", line.what, run.display()));
        }
    }

    /// Returns the time that is left for tests, if there is a time budget.
    fn time_left(&self, state: &Shared) -> Option<Duration> {
        let has_stored_bugs = self.sweep.known.0.iter().any(|entry| entry.run.is_some());
        let needs_triage = has_stored_bugs || self.limits.shrinks && !state.anomalies.is_empty();
        let share = if needs_triage { SHARE_BEFORE_TRIAGE } else { 1.0 };
        Some(self.limits.time_budget?.mul_f64(share).saturating_sub(self.begun.elapsed()))
    }

    fn is_late(&self, state: &Shared) -> bool {
        self.time_left(state) == Some(Duration::ZERO)
    }

    /// Returns whether the whole budget would be spent on runs like the `failed` ones among `all` so far.
    fn is_hopeless(&self, failed: usize, all: usize) -> bool {
        let enough = FAILURES_PER_COMBINATION * self.sweep.specs.len().max(1);
        self.sweep.is_endless() && failed >= all.max(enough)
    }

    fn is_unserved(&self, state: &Shared) -> bool {
        self.is_hopeless(state.unserved, state.done + state.others_done)
    }

    /// Returns whether no further run may begin.
    fn is_over(&self, state: &Shared) -> bool {
        self.stop.load(Ordering::Relaxed)
            || self.is_hopeless(state.errors, state.done)
            || self.is_unserved(state)
            || state.failure.is_some()
            || (self.limits.fail_fast && state.invalid > 0)
            || self.is_late(state)
    }
}

impl Sweep {
    /// Takes the next run of the search within a sweep. There is one for each test of a seed, unless only
    /// the time budget ends the sweep.
    fn next_searched(&self, state: &mut Shared) -> Option<NumberedTest> {
        let plan = &self.plan;
        let first_seed = plan.searched.as_ref()?.first_seed;
        if !self.is_endless() && state.searched + state.left.len() >= self.first_added {
            return None;
        }
        let wanted = self.specs.keys().filter(|combination| {
            let anomalies = state.anomalies.get(&results::as_recorded(combination));
            anomalies.copied().unwrap_or(0) < self.max_anomalies
        });
        let combination = self.guidance.as_ref()?.least_searched(wanted)?;

        let (shard, shards) = plan.shard;
        let seed = first_seed + state.searched as u64 * shards + shard;
        state.searched += 1;
        Some(NumberedTest {
            number: super::FIRST_SEARCHED + state.searched,
            words: [combination, &["--seed".to_owned(), seed.to_string()]].concat(),
        })
    }
}
