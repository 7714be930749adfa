//! Runs a test suite: twice without faults, again and again under them, and after the repair until it passes.

use super::super::answers::{self, Answer};
use super::super::look::{self, Look};
use super::super::suite::failures::{UNNAMED, as_shown};
use super::super::suite::log::{self, FailedPass, RecoveryPass, SuiteLog};
use super::super::suite::{self, Pass, ending};
use super::{Looks, PAUSE, Watch};
use crate::spec::suite::Ending;
use crate::store::files;
use linux::virtual_time::internal::{self as world, is_inside};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The shortest time between two starts of a script in the simulator, where computing takes no time.
const SCRIPT_INTERVAL: Duration = Duration::from_millis(400);
/// The same for a test runner in a main phase that is extended.
const LATE_INTERVAL: Duration = Duration::from_secs(2);
/// How often a test runner and a script are tried after the repair. Each stale connection of a pool may fail
/// one request.
const TRIES: [u32; 2] = [3, 10];
/// With `--expect recovery`, a pass hangs if it takes ten times as long as without faults, and this much
/// more.
const PATIENCE: Duration = Duration::from_secs(45);
/// The number of failed passes under faults whose outputs are kept, and the size of each.
const MAX_OUTPUTS: usize = 20;
const MAX_OUTPUT: usize = 8 << 20;

impl Watch {
    pub(super) fn run_suite(mut self, repaired: &Receiver<PathBuf>, report: &Sender<Looks>) {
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

        if self.check.expects_recovery {
            let usual = Duration::from_millis(looks.suite.baseline.milliseconds);
            // In virtual time, a long pass mostly sleeps, and no load makes that slower.
            let slowest = if is_inside() { (10 * usual).min(2 * usual + PATIENCE) } else { 10 * usual };
            self.check.timeout = self.check.timeout.min(slowest + PATIENCE);
        }
        while !self.has_begun.load(Ordering::Relaxed) && !self.abort.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(1));
        }
        let is_repaired = match &self.check.suite.control {
            Some(control) => {
                // The other run has begun with whole passes too, and the first one may set something up.
                if self.pass(&mut looks, self.check.timeout).is_some() {
                    // The damage of the other run has reached this one, for example by a file outside the
                    // nodes.
                    looks.error = Some("it fails before any interruption".to_owned());
                } else {
                    for moment in &control.interruptions {
                        self.pass(&mut looks, *moment);
                    }
                }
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

    /// Learns how the suite behaves without faults. One that cannot run twice on the same data would seem to
    /// fail because of them.
    fn try_suite(&self, trial: &mut Looks) {
        let mut failing = BTreeSet::new();
        let mut usual: Option<Ending> = None;
        for _ in 0..2 {
            let begin = Instant::now();
            let failed = self.pass(trial, self.check.timeout);
            let passed = ending::passed_tests(&trial.output);
            trial.suite.passed_before =
                if usual.is_none() { passed } else { &trial.suite.passed_before & &passed };
            usual = Some(usual.map_or(trial.ending, |first| first.common(trial.ending)));
            trial.suite.baseline.milliseconds = begin.elapsed().as_millis() as u64;
            if trial.is_runner
                && is_inside()
                && let Ok(world::Answer::Moments(moments)) = world::Request::Requests(begin.elapsed()).send()
            {
                trial.suite.baseline.requests = moments.iter().map(|it| it.as_millis() as u64).collect();
            }

            match failed {
                Some(pass) if pass.has_successes && pass.failures[0].test != UNNAMED => {
                    failing.extend(pass.failures.into_iter().flat_map(|failure| failure.full_names));
                    self.store(log::USUAL_OUTPUT, trial.output.as_bytes());
                }
                Some(FailedPass { status, failures, begin, end, .. }) => {
                    trial.violation = Some((format!("{status}\n{}", failures[0].traceback), (begin, end)));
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
        let interval = self.check.suite.interval.filter(|it| looks.is_runner && !it.is_zero());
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
            looks.suite.failed.extend(failed);
            self.jobs.fetch_sub(std::mem::take(&mut is_first).into(), Ordering::Relaxed);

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

    /// Returns the time until the next multiple of `interval` in the main phase. Passes after that are only
    /// for its extension.
    fn pause_of_runner(&self, elapsed: Duration, interval: Duration) -> Duration {
        let next = interval.saturating_mul((elapsed.as_nanos() / interval.as_nanos()) as u32 + 1);
        match next < self.check.time_limit {
            true => next.saturating_sub(elapsed),
            false if self.check.has_optional_faults => Duration::from_secs(86_400),
            false => self.check.time_limit.saturating_sub(elapsed) + LATE_INTERVAL,
        }
    }

    /// Runs the suite after the repair until it passes, with pauses that add up to the time `within`.
    fn await_recovery(&self, looks: &mut Looks) {
        let is_control = self.check.suite.control.is_some();
        let tries = if is_control { 2 } else { TRIES[usize::from(!looks.is_runner)] };
        looks.is_repaired = true;
        let repair = Instant::now();
        for number in 0..tries {
            let begin = Instant::now();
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
                    passed: ending::passed_tests(&looks.output),
                    hides_skipped_tests: ending::hides_skipped_tests(&looks.output),
                });
                if looks.suite.shortfall(looks.ending).is_none() {
                    return;
                }
                continue;
            };
            // Waiting brings no node back. But the first pass may also have met stale connections.
            let is_repeated = number > 0
                && looks.suite.failed.last().is_some_and(|it| it.failures.len() == failed.failures.len());
            let has_hung = failed.end.since(failed.begin) >= self.check.timeout;
            looks.suite.failed.push(failed);
            if (is_repeated || has_hung) && self.has_lost_node.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    /// Runs the suite once. Returns the pass if a test has failed that does not also fail without faults.
    fn pass(&self, looks: &mut Looks, limit: Duration) -> Option<FailedPass> {
        let time = |instant: Instant| self.clock.1 + instant.duration_since(self.clock.0);
        let run = || look::run_suite(&self.check, &self.variables, limit, &self.abort);
        let is_observed = !self.is_relayed
            && self.check.in_service.as_ref().is_none_or(|it| it.has_own_container && is_inside());

        for runs in self.runs.iter() {
            runs.begin();
        }
        let begin = time(Instant::now());
        let (finished, answer) = match &self.pods {
            Some(pods) => answers::of_pods(pods, run),
            None if is_observed => answers::during(&self.variables, run),
            None => (run(), Answer::Unobserved),
        };
        let end = time(Instant::now());
        looks.output.clear();
        looks.ending = Ending::default();
        if let Ok(finished) = &finished {
            looks.output = as_shown(&format!("{}\n{}", finished.output.trim_end(), finished.errors));
            looks.ending = ending::read(finished.status.code().unwrap_or(0).cast_unsigned(), &looks.output);
        }
        looks.is_runner |= suite::is_of_runner(&looks.output);

        let is_late = finished.is_err() && end.since(begin) >= limit;
        let output = match finished.map_or_else(Look::Blind, look::of_suite) {
            Look::Holds => None,
            Look::Violated(output) => Some(output),
            Look::Blind(_) if is_late && self.is_failure(looks, true) => {
                Some("a timeout\nit hangs".to_owned())
            }
            Look::Blind(why) if self.is_failure(looks, false) => Some(format!("an abort\n{why}")),
            Look::Blind(why) | Look::Hollow(why) => {
                let remedy = if is_late {
                    "; if it only needs more time, raise the `timeout` of its [[check]]"
                } else {
                    ""
                };
                looks.error = Some(why + remedy);
                None
            }
        };

        let failed = output.and_then(|output| {
            let mut pass = FailedPass::new(&output, looks.ending, (begin, end));
            pass.is_after_repair = looks.is_repaired;
            pass.set_aside(&looks.suite.baseline, &looks.output);
            if !pass.failures.is_empty() && (looks.is_repaired || looks.suite.failed.len() < MAX_OUTPUTS) {
                pass.file = self.store(&format!("{}/failed-at-{end}.log", log::FOLDER), output.as_bytes());
            }
            Some(pass).filter(|it| !it.failures.is_empty())
        });
        let has_passed = failed.is_none() && looks.error.is_none();
        for runs in self.runs.iter() {
            runs.end(has_passed);
        }
        if has_passed {
            looks.passes.push(Pass { begin, end, answer: answer.map(time) });
        }
        failed
    }

    /// Returns whether a pass that was aborted, or `is_late`, counts as a failure. Otherwise it leaves the
    /// run undecided.
    fn is_failure(&self, looks: &Looks, is_late: bool) -> bool {
        let is_expected = self.check.expects_recovery
            || self.check.suite.control.is_some()
            || self.check.in_service.is_some();
        let is_running = self.has_begun.load(Ordering::Relaxed) && !self.abort.load(Ordering::Relaxed);
        // Only virtual time does not depend on the load of the machine.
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
        files::replace(&self.directory, name, [head, note.as_bytes(), tail].concat())
            .ok()
            .map(|()| name.to_owned())
    }
}
