//! Runs a test suite on the thread of its check. One execution of the suite is a *pass*.
//!
//! * Two passes without faults give the *baseline*: how long a pass takes, and which tests fail anyway.
//! * Under faults the suite is repeated, and each failed pass is recorded in the [`SuiteLog`].
//! * After the repair the suite is retried a few times, with growing pauses, until it succeeds.
//!
//! A *runner* is a suite with the output of a known test framework, such as pytest. Any other suite is a
//! *script*. A *control run* has no faults, but kills the suite at given moments. It shows whether a test
//! fails only because of data that an interrupted pass has left behind.

use super::super::answers::{self, Observed};
use super::super::clock::Period;
use super::super::look::{self, Look};
use super::super::suite::excuses::Controlled;
use super::super::suite::failures::{UNNAMED, as_shown};
use super::super::suite::log::{self, FailedPass, RecoveryPass, SuiteLog};
use super::super::suite::outages::{Met, Traffic};
use super::super::suite::reports::{self, Timing};
use super::super::suite::{self, Pass, ending};
use super::{Looks, PAUSE, Violation, Watch};
use crate::check::stalls::logs::Log;
use crate::spec::rules::Method;
use crate::spec::suite::{Control, Ending};
use crate::store::files;
use linux::net::Exchange;
use linux::virtual_time::{self as world, is_inside};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::thread::sleep;
use std::time::{Duration, Instant};
use systems::command::Finished;

/// The shortest time between two starts of a script in the simulator, where computing takes no time.
const SCRIPT_INTERVAL: Duration = Duration::from_millis(400);
/// The pause between two passes of a test runner while the main phase is extended.
const LATE_INTERVAL: Duration = Duration::from_secs(2);
/// A pause that only the repair ends.
const UNTIL_REPAIR: Duration = Duration::from_secs(86_400);
/// How often a test runner is tried after the repair.
const TRIES_OF_RUNNER: u32 = 3;
/// How often a script is tried after the repair. Each stale connection of a pool may fail one request.
const TRIES_OF_SCRIPT: u32 = 10;
/// How often a suite is tried at the end of a control run.
const TRIES_OF_CONTROL: u32 = 2;
/// With `--expect recovery`, a pass hangs if it takes ten times as long as without faults, and this much
/// more.
const PATIENCE: Duration = Duration::from_secs(45);
/// The number of failed passes under faults whose outputs are kept.
const MAX_OUTPUTS: usize = 20;
/// The number of bytes that are kept of each output.
const MAX_OUTPUT: usize = 8 << 20;
/// How far the times in the report of a runner may be off: in the simulator, and on a busy machine.
const SIMULATED_SLACK: Duration = Duration::from_millis(1);
const REAL_SLACK: Duration = Duration::from_millis(100);

impl Looks {
    /// Returns the tests that have passed in the last pass, as far as they are named.
    fn passed_tests(&self) -> BTreeSet<String> {
        self.results
            .as_ref()
            .map_or_else(|| ending::passed_tests(&self.output), |results| results.passed.clone())
    }
}

impl Watch {
    /// Runs all passes. Sends the result of the baseline passes to `report`, and the result of the whole run
    /// at the end. A message on `repaired` means that all faults are repaired.
    pub(super) fn run_suite(mut self, repaired: &Receiver<PathBuf>, report: &Sender<Looks>) {
        self.ask_for_report();
        let mut trial = Looks::default();
        match self.check.suite.baseline.clone() {
            Some(baseline) => trial.suite.baseline = baseline,
            None => self.try_suite(&mut trial),
        }
        let mut looks = Looks {
            is_runner: trial.is_runner || !trial.suite.baseline.requests.is_empty(),
            ..Looks::default()
        };
        looks.suite.baseline = trial.suite.baseline.clone();
        looks.suite.passed_before = std::mem::take(&mut trial.suite.passed_before);
        self.jobs.fetch_add(1, Ordering::Relaxed);
        let _ended = report.send(trial);

        // Shorten the timeout, so that a hanging pass is noticed. `is_inside` is true in the simulator.
        if self.check.expects_recovery {
            let usual = Duration::from_millis(looks.suite.baseline.milliseconds);
            // In virtual time, a long pass mostly sleeps, and no load makes that slower.
            let slowest = if is_inside() { (10 * usual).min(2 * usual + PATIENCE) } else { 10 * usual };
            self.check.timeout = self.check.timeout.min(slowest + PATIENCE);
        }

        self.await_beginning(Duration::from_millis(1));
        let is_repaired = match &self.check.suite.control {
            Some(control) => {
                self.run_control(control, &mut looks);
                self.jobs.fetch_sub(1, Ordering::Relaxed);
                repaired.recv().is_ok()
            }
            None => self.repeat_under_faults(&mut looks, repaired),
        };
        if is_repaired && looks.error.is_none() {
            self.await_recovery(&mut looks);
        }

        self.store(&SuiteLog::file(&self.check.name), &serde_json::to_vec(&looks.suite).unwrap_or_default());
        let _ended = report.send(looks);
    }

    /// Runs the command of `--step` once, when its faults are in force, and then ends the main phase. If it
    /// fails in an outage, it runs again after the repair, to show that the system is not stuck.
    pub(super) fn run_once(mut self, repaired: &Receiver<PathBuf>, report: &Sender<Looks>) {
        self.ask_for_report();
        let _ended = report.send(Looks::default());
        self.await_beginning(PAUSE);
        sleep(PAUSE);

        let mut looks = Looks::default();
        let failed = self.pass(&mut looks, self.check.timeout);
        self.violated.store(true, Ordering::Relaxed);
        looks.suite.failed.extend(failed);
        // All runs of a seed are equal up to their first failure, so the one without any is the control.
        looks.suite.conclude_suspects(Controlled::WrongResult, |_, _| true);

        let may_be_excused = !looks.suite.failed.is_empty() && looks.suite.controlled.is_empty();
        if may_be_excused && repaired.recv().is_ok() {
            looks.is_runner = true;
            self.await_recovery(&mut looks);
            // The command may not be made to run twice on the same data.
            let repeated = looks.suite.failed.iter().filter(|pass| pass.is_after_repair);
            let answered =
                repeated.flat_map(|pass| &pass.failures).filter(|failure| !failure.met.is_excuse());
            looks.suite.doubtful = answered.map(|failure| failure.test.clone()).collect();
        }
        let _ended = report.send(looks);
    }

    fn await_beginning(&self, interval: Duration) {
        while !self.has_begun.load(Ordering::Relaxed) && !self.abort.load(Ordering::Relaxed) {
            sleep(interval);
        }
    }

    /// Changes the command, so that a known runner writes its report. One in a container cannot reach the run
    /// directory.
    fn ask_for_report(&mut self) {
        if self.check.in_service.is_some() || files::create_directory(&self.directory, log::FOLDER).is_err() {
            return;
        }
        if let Some(text) = reports::ask(&mut self.check.command, &self.directory) {
            self.store(reports::NEXTEST_FILE, text.as_bytes());
        }
        if !self.check.command.iter().any(|word| word.contains("junit")) {
            self.check.environment.extend(reports::variable_of_pytest(&self.directory));
        }
    }

    /// Runs the passes of a control run.
    fn run_control(&self, control: &Control, looks: &mut Looks) {
        // Begin with a complete pass, as the original run did, because the first pass may set something up.
        if let Some(failed) = self.pass(looks, self.check.timeout) {
            // The suite is flaky, or the damage of the original run has reached the control run, for example
            // through a file outside the nodes.
            looks.error = Some("it fails before any interruption".to_owned());
            return looks.suite.failed.push(failed);
        }
        for round in 0..control.interruptions.len().max(control.whole_passes) {
            if let Some(moment) = control.interruptions.get(round) {
                self.pass(looks, *moment);
            }
            if round < control.whole_passes {
                let failed = self.pass(looks, self.check.timeout);
                looks.suite.failed.extend(failed);
            }
        }
    }

    /// Learns how the suite behaves without faults. It runs twice, because a suite that cannot run twice on
    /// the same data would seem to fail because of the faults.
    fn try_suite(&self, trial: &mut Looks) {
        let mut failing = BTreeSet::new();
        let mut usual: Option<Ending> = None;
        for _ in 0..2 {
            let begin = Instant::now();
            let failed = self.pass(trial, self.check.timeout);

            let passed = trial.passed_tests();
            if let Some(first) = usual {
                trial.suite.passed_before.retain(|test| passed.contains(test));
                usual = Some(first.common(trial.ending));
            } else {
                trial.suite.passed_before = passed;
                usual = Some(trial.ending);
            }
            trial.suite.baseline.milliseconds = begin.elapsed().as_millis() as u64;
            // The simulator reports when the pass made its requests, so that faults can be aimed at them.
            if trial.is_runner
                && is_inside()
                && let Ok(world::Answer::Moments(moments)) = world::Request::Requests(begin.elapsed()).send()
            {
                trial.suite.baseline.requests =
                    moments.iter().map(|moment| moment.as_millis() as u64).collect();
            }

            // Named tests may fail without faults if other tests pass. Any other failure fails the trial.
            match failed {
                Some(pass) if pass.has_successes && pass.failures[0].test != UNNAMED => {
                    failing.extend(pass.failures.into_iter().flat_map(|failure| failure.full_names));
                    self.store(log::USUAL_OUTPUT, trial.output.as_bytes());
                }
                Some(FailedPass { status, failures, begin, end, .. }) => {
                    let output = format!("{status}\n{}", failures[0].traceback);
                    trial.violation = Some(Violation { output, period: Period { begin, end } });
                }
                None => {}
            }
            if trial.violation.is_some() || trial.error.is_some() {
                return;
            }
        }

        // Two flaky tests that have failed in different passes may also fail in one.
        if let Some(usual) = &mut usual {
            usual.failed = usual.failed.max(failing.len() as u32);
        }
        trial.suite.baseline.failing = failing;
        trial.suite.baseline.ending = usual;
    }

    /// Runs the passes of the main phase. Returns whether all faults are then repaired.
    fn repeat_under_faults(&self, looks: &mut Looks, repaired: &Receiver<PathBuf>) -> bool {
        let interval = match self.check.suite.interval {
            Some(interval) if looks.is_runner && !interval.is_zero() => Some(interval),
            _ => None,
        };
        let begin = Instant::now();
        let mut is_first = true;
        let mut pause = if interval.is_some() { Duration::ZERO } else { PAUSE };

        loop {
            match repaired.recv_timeout(pause) {
                Err(RecvTimeoutError::Timeout) => {}
                ended => return ended.is_ok(),
            }

            let start = Instant::now();
            let failed = self.pass(looks, self.check.timeout);
            self.violated.fetch_or(failed.is_some() && self.check.fails_fast, Ordering::Relaxed);
            if let Some(pass) = failed {
                looks.suite.failed.push(pass);
            }
            if is_first {
                is_first = false;
                self.jobs.fetch_sub(1, Ordering::Relaxed);
            }

            // A suite that was aborted may have left data behind, because of which the next pass would fail.
            if looks.error.is_some() {
                return repaired.recv().is_ok();
            }
            pause = match interval {
                Some(interval) => self.pause_of_runner(begin.elapsed(), interval),
                None if is_inside() => PAUSE.max(SCRIPT_INTERVAL.saturating_sub(start.elapsed())),
                None => PAUSE,
            };
        }
    }

    /// Returns the time until the next multiple of `interval` in the main phase. After the last multiple,
    /// further passes are needed only if the main phase is extended.
    fn pause_of_runner(&self, elapsed: Duration, interval: Duration) -> Duration {
        let next = interval.saturating_mul((elapsed.as_nanos() / interval.as_nanos()) as u32 + 1);
        if next < self.check.time_limit {
            next.saturating_sub(elapsed)
        } else if self.check.has_optional_faults {
            UNTIL_REPAIR
        } else {
            self.check.time_limit.saturating_sub(elapsed) + LATE_INTERVAL
        }
    }

    /// Runs the suite after the repair until it passes, with pauses that add up to the time `within`.
    fn await_recovery(&self, looks: &mut Looks) {
        let is_control = self.check.suite.control.is_some();
        let tries = if is_control {
            TRIES_OF_CONTROL
        } else if looks.is_runner {
            TRIES_OF_RUNNER
        } else {
            TRIES_OF_SCRIPT
        };

        looks.is_repaired = true;
        let repair = Instant::now();
        for number in 0..tries {
            let begin = Instant::now();
            // The pauses grow linearly. The values of `number` add up to `tries * (tries - 1) / 2`, so the
            // pauses add up to `within`.
            let pause = self.check.within * 2 * number / (tries * (tries - 1));
            while begin.elapsed() < pause && !is_control && !self.abort.load(Ordering::Relaxed) {
                sleep(PAUSE);
            }

            let delay = repair.elapsed();
            let failed = self.pass(looks, self.check.timeout);
            looks.suite.is_still_failing = failed.is_some();
            looks.suite.recovery = None;
            if looks.error.is_some() {
                return;
            }
            let Some(failed) = failed else {
                looks.suite.recovery = Some(RecoveryPass {
                    delay_ms: delay.as_millis() as u64,
                    number: number + 1,
                    ending: looks.ending,
                    passed: looks.passed_tests(),
                    hides_skipped_tests: ending::hides_skipped_tests(&looks.output),
                });
                if looks.suite.shortfall(looks.ending).is_none() {
                    return;
                }
                continue;
            };

            // If a node is still down, further tries are pointless once a pass hangs or fails like the pass
            // before it. One failure is not enough, because the first pass may have met stale connections.
            let is_repeated = number > 0
                && looks.suite.failed.last().is_some_and(|last| last.failures.len() == failed.failures.len());
            let has_hung = failed.end.since(failed.begin) >= self.check.timeout;
            looks.suite.failed.push(failed);
            if (is_repeated || has_hung) && self.has_lost_node.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    /// Runs the suite once. Returns the pass if a test has failed that does not also fail without faults.
    fn pass(&self, looks: &mut Looks, limit: Duration) -> Option<FailedPass> {
        if let Some(runs) = &self.runs {
            runs.begin();
        }
        let logs: Vec<Log<'_>> = Log::all(&self.directory).into_iter().map(Log::at_end).collect();
        let begun = jiff::Timestamp::now();
        let begin = self.clock.now();
        let ((mut finished, end), Observed { answer, exchanges }) = self.run_observed(limit);
        let period = Period { begin, end };
        let slack = if is_inside() { SIMULATED_SLACK } else { REAL_SLACK };
        self.read_results(looks, finished.as_mut().ok(), Timing { pass: period, begun, slack });

        let is_late = finished.is_err() && end.since(begin) >= limit;
        let has_ended = finished.is_ok();
        let look = match finished {
            Ok(finished) => look::of_suite(finished),
            Err(why) => Look::Blind(why),
        };
        let is_cut_off = !has_ended || matches!(look, Look::Blind(_));
        let mut failed = match look {
            Look::Holds => None,
            Look::Violated(output) => self.failed_pass(looks, &output, period),
            Look::Blind(_) if is_late && self.is_failure(looks, true) => {
                self.failed_pass(looks, "a timeout\nit hangs", period)
            }
            Look::Blind(why) if self.is_failure(looks, false) => {
                self.failed_pass(looks, &format!("an abort\n{why}"), period)
            }
            Look::Blind(why) | Look::Hollow(why) => {
                looks.error = Some(if is_late { why + look::RAISE_TIMEOUT } else { why });
                None
            }
        };

        if let Some(pass) = &mut failed {
            pass.node_errors = logs.iter().filter_map(Log::last_error).collect();
            self.assess_traffic(pass, exchanges.as_deref(), is_cut_off);
        }
        looks.suite.passes += 1;

        let has_passed = failed.is_none() && looks.error.is_none();
        if let Some(runs) = &self.runs {
            runs.end(has_passed);
        }
        if has_passed {
            let answer = answer.map(|instant| self.clock.time_of(instant));
            looks.passes.push(Pass { begin, end, answer });
        }
        failed
    }

    /// Notes in `looks` what the output of a pass and the report of its runner show. The events of Go are
    /// replaced by their text.
    fn read_results(&self, looks: &mut Looks, finished: Option<&mut Finished>, timing: Timing) {
        let junit = files::read_text(&self.directory, reports::JUNIT_FILE);
        let _absent = std::fs::remove_file(self.directory.join(reports::JUNIT_FILE));
        looks.output.clear();
        looks.ending = Ending::default();
        looks.results = None;
        let Some(finished) = finished else { return };

        if let Some((results, text)) = reports::of_go(&finished.output, timing) {
            looks.results = Some(results);
            finished.output = text;
        }
        looks.output = as_shown(&format!("{}\n{}", finished.output.trim_end(), finished.errors));
        looks.ending = ending::read(finished.status.code().unwrap_or(0).cast_unsigned(), &looks.output);
        if let Ok(junit) = junit {
            looks.results = reports::of_junit(&junit, &looks.output, looks.ending, timing);
        }
        if let Some(results) = &looks.results {
            looks.ending = Ending { executed: results.executed, failed: results.failed, ..looks.ending };
        }
        looks.is_runner |= looks.results.is_some() || suite::is_of_runner(&looks.output);
    }

    /// Notes what each failed test of a pass has got from the system. A pass that `is_cut_off` has hung, or
    /// was killed with its service.
    fn assess_traffic(&self, pass: &mut FailedPass, exchanges: Option<&[Exchange]>, is_cut_off: bool) {
        let traffic = Traffic {
            pass: Period { begin: pass.begin, end: pass.end },
            exchanges,
            nodes: &self.variables.nodes,
            excuses_waiting: self.check.method != Method::Scenario,
            has_several_tests: pass.ending.executed > 1,
        };
        traffic.assess(&mut pass.failures);
        if is_cut_off {
            for failure in &mut pass.failures {
                failure.met = Met::Outage;
            }
        }
    }

    /// Runs the suite for at most `limit`. Returns its result, when it ended, and what was observed.
    fn run_observed(&self, limit: Duration) -> ((Result<Finished, String>, history::Time), Observed) {
        let is_observed = !self.is_relayed
            && self.check.in_service.as_ref().is_none_or(|service| service.has_own_container && is_inside());
        let run = || (look::run_suite(&self.check, &self.variables, limit, &self.abort), self.clock.now());
        match &self.pods {
            Some(pods) => answers::of_pods(pods, run),
            None if is_observed => answers::during(&self.variables, run),
            None => (run(), Observed::NOTHING),
        }
    }

    /// Reads the failures in the `output` of a pass, and stores that output. Returns `None` if all of these
    /// tests also fail without faults.
    fn failed_pass(&self, looks: &Looks, output: &str, period: Period) -> Option<FailedPass> {
        let mut pass = FailedPass::new(output, looks.ending, period);
        if let Some(results) = looks.results.as_ref().filter(|results| !results.failures.is_empty()) {
            pass.failures.clone_from(&results.failures);
            pass.has_successes = !results.passed.is_empty();
        }
        pass.number = looks.suite.passes;
        pass.is_after_repair = looks.is_repaired;
        pass.set_aside(&looks.suite.baseline, &looks.output);
        if pass.failures.is_empty() {
            return None;
        }

        if looks.is_repaired || looks.suite.failed.len() < MAX_OUTPUTS {
            let name = format!("{}/failed-at-{}.log", log::FOLDER, period.end);
            pass.file = self.store(&name, output.as_bytes());
        }
        Some(pass)
    }

    /// Returns whether a pass that was aborted, or `is_late`, counts as a failure. Otherwise it leaves the
    /// run undecided.
    fn is_failure(&self, looks: &Looks, is_late: bool) -> bool {
        let is_expected = self.check.expects_recovery
            || self.check.suite.control.is_some()
            || self.check.in_service.is_some();
        let is_running = self.has_begun.load(Ordering::Relaxed) && !self.abort.load(Ordering::Relaxed);
        // After the repair only a timeout counts, and only in virtual time, which no load of the machine
        // affects.
        is_expected && is_running && (!looks.is_repaired || is_late && is_inside())
    }

    /// Writes a file of the run, without its middle if it is too long. Returns its name unless that fails.
    fn store(&self, name: &str, bytes: &[u8]) -> Option<String> {
        let (head, rest) = bytes.split_at(bytes.len().min(MAX_OUTPUT / 2));
        let (middle, tail) = rest.split_at(rest.len().saturating_sub(MAX_OUTPUT / 2));
        let note = if middle.is_empty() {
            String::new()
        } else {
            format!("\n… {} bytes are left out …\n", middle.len())
        };

        files::create_directory(&self.directory, log::FOLDER).ok()?;
        files::replace_unmasked(&self.directory, name, [head, note.as_bytes(), tail].concat()).ok()?;
        Some(name.to_owned())
    }
}
