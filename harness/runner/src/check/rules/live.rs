//! Runs the custom checks that need the running system, each on a thread beside the clients.
//!
//! One execution of the command of a check is a *look*. The thread of a check has three stages:
//!
//! * The *trial* comes before the first operation, so that a mistake in the check is an error and not a
//!   verdict.
//! * Under faults, the check is repeated until it finds a violation.
//! * After all faults are repaired, it is run again, and retried while its result can still change.
//!
//! The thread sends its results to [`LiveChecks`] twice: after the trial, and at the end. An `eventually`
//! check is evaluated only after the repairs. It also runs once at the beginning, and the output that it has
//! then does not count as a violation later. The stages of a test suite are in `suite_passes`.

mod suite_passes;

use super::answers::Answer;
use super::clock::{Clock, Period};
use super::load::SuiteRuns;
use super::look::{Look, is_usual, look};
use super::progress::ProgressChecks;
use super::replicas::ReplicaCheck;
use super::suite::log::SuiteLog;
use super::suite::reports::Results;
use super::suite::{self, Pass};
use super::test_commands::TestCommands;
use super::{failed_start, finding, operations, undecided};
use crate::check::fault_results::fault_attempts;
use crate::spec::rules::{Check, Method, When, client_variables};
use crate::spec::suite::{Baseline, Ending};
use checkers::Report;
use cluster::{Cluster, HarnessError, Orchestration};
use history::{Event, History, Time};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::sleep;
use std::time::{Duration, Instant};
use systems::{Definition, Variables};

/// The pause between two runs of a check under faults.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two runs of a suite, and before a check is tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a check is retried if its command has never given a usable result.
const TRIAL: Duration = Duration::from_secs(3);

/// Returns how long after a single command the checks wait for the retries of nodes.
pub fn time_for_retries(is_simulated: bool) -> Duration {
    Duration::from_secs(if is_simulated { 10 } else { 2 })
}

/// The checks in progress. They end when this is dropped.
#[derive(Default)]
pub struct LiveChecks {
    running: Vec<Running>,
    /// Is set to make all threads end their commands.
    abort: Arc<AtomicBool>,
    /// The number of suites that have yet to finish their first pass after the trial.
    jobs: Arc<AtomicUsize>,
    replicas: Vec<ReplicaCheck>,
    test_commands: Option<TestCommands>,
    /// Whether all trials are over.
    has_begun: Arc<AtomicBool>,
    /// Whether a node is still down after the repairs.
    has_lost_node: Arc<AtomicBool>,
    /// The checks that the main loop runs itself.
    pub progress: ProgressChecks,
    /// How each suite behaves without faults. The baseline of the command after `--` is the last.
    pub baselines: Vec<Baseline>,
}

/// The handle of the thread that runs one check.
struct Running {
    check: Check,
    /// Sends the path of the history file to the thread, as the signal that all faults are repaired.
    repaired: Option<Sender<PathBuf>>,
    /// Receives the result of the trial, and later the result of the whole run.
    results: Receiver<Looks>,
}

/// What the runs of one check have shown.
#[derive(Default)]
struct Looks {
    /// The number of runs in which the rule held.
    held: u32,
    /// The number of runs without a usable result.
    blind: u32,
    violation: Option<Violation>,
    /// Why the last run had no usable result.
    error: Option<String>,
    /// Whether the last run exited with 0, but had no data to examine.
    is_hollow: bool,
    /// The runs of a suite that have passed.
    passes: Vec<Pass>,
    /// The runs of a suite that have failed, and what is needed to assess them.
    suite: SuiteLog,
    /// Whether the suite is a test runner, and not a plain script.
    is_runner: bool,
    /// Whether all faults are repaired.
    is_repaired: bool,
    /// How the last run of a suite has ended, and its output without colours.
    ending: Ending,
    output: String,
    /// The report of the runner on that run, if it has written one.
    results: Option<Results>,
}

/// A run of a check that has found its rule violated.
struct Violation {
    output: String,
    period: Period,
}

/// The state of the thread that runs one check. The shared flags are described in [`LiveChecks`].
struct Watch {
    check: Check,
    variables: Variables,
    /// The run directory.
    directory: PathBuf,
    /// Whether the addresses in `variables` lead through a helper container, which published ports do not.
    is_relayed: bool,
    /// The pods to which the addresses lead, if the nodes are pods.
    pods: Option<Orchestration>,
    clock: Clock,
    abort: Arc<AtomicBool>,
    /// Is set to end the main phase of the run.
    violated: Arc<AtomicBool>,
    has_begun: Arc<AtomicBool>,
    has_lost_node: Arc<AtomicBool>,
    jobs: Arc<AtomicUsize>,
    /// Counts the runs of a suite for the progress checks, because a suite gives the nodes work.
    runs: Option<Arc<SuiteRuns>>,
}

impl LiveChecks {
    /// Starts the `checks` that need the running system, and returns when each has passed its trial. The
    /// checks then go on in the background, and set `violated` at a violation.
    ///
    /// # Errors
    /// If a check does not hold although nothing has happened yet, a node has exited by then, or `stop`
    /// becomes true.
    pub fn start(
        checks: &[Check],
        definition: &Definition,
        cluster: &dyn Cluster,
        directory: &Path,
        (violated, stop): (&Arc<AtomicBool>, &AtomicBool),
    ) -> Result<LiveChecks, HarnessError> {
        let mut all = LiveChecks::default();
        let directory = std::path::absolute(directory).unwrap_or_default();
        all.progress = ProgressChecks::new(checks, &directory);
        failed_start::await_exits(definition);
        failed_start::check(definition, cluster, &directory)?;

        super::test_commands::await_services(checks, definition, &directory, stop)?;

        // Other checks may need what the first command creates.
        for check in checks {
            all.test_commands =
                TestCommands::start(check, definition, &directory, cluster.now(), violated, stop)?;
            if all.test_commands.is_some() {
                break;
            }
        }

        let is_relayed = definition.has_containers()
            && cluster.addresses().iter().any(|(_, ip)| ip.is_loopback() || ip.is_multicast());
        let pods = cluster.facts().orchestration;

        // Start a thread for each check. Replica checks need no thread.
        for check in checks.iter().filter(|check| check.is_live() && !check.command.is_empty()) {
            let check = &mut check.clone();
            check.environment = pods.clone().unwrap_or_default().environment;
            if let Method::Replicas(_) = check.method {
                all.replicas.push(ReplicaCheck::start(check, definition, &directory, cluster, stop)?);
                continue;
            }

            let Some(variables) = client_variables(definition, &cluster.addresses(), &directory) else {
                return Err(HarnessError::new("start the checks", "no node is running"));
            };
            let is_suite = matches!(check.method, Method::Suite { .. });
            let watch = Watch {
                check: check.clone(),
                variables: variables.in_run(&directory),
                directory: directory.clone(),
                is_relayed,
                pods: pods.clone(),
                clock: Clock { instant: Instant::now(), time: cluster.now() },
                abort: Arc::clone(&all.abort),
                violated: Arc::clone(violated),
                has_begun: Arc::clone(&all.has_begun),
                has_lost_node: Arc::clone(&all.has_lost_node),
                jobs: all.jobs(),
                runs: if is_suite { Some(all.progress.add_suite()) } else { None },
            };
            let (repaired, is_repaired) = mpsc::channel();
            let (report, results) = mpsc::channel();
            cluster.spawn_beside_clients(Box::new(move || watch.run(&is_repaired, &report)));
            all.running.push(Running { check: check.clone(), repaired: Some(repaired), results });
        }

        all.baselines = all.await_trials(|| failed_start::check(definition, cluster, &directory), stop)?;
        all.has_begun.store(true, Ordering::Relaxed);
        Ok(all)
    }

    /// Waits until each check has passed its trial, and returns the baselines of the checks.
    fn await_trials(
        &self,
        check_nodes: impl Fn() -> Result<(), HarnessError>,
        stop: &AtomicBool,
    ) -> Result<Vec<Baseline>, HarnessError> {
        let mut baselines = Vec::new();
        for running in &self.running {
            let Check { name, place, .. } = &running.check;
            let trial = self.receive(running, stop);
            check_nodes()?;
            baselines.push(trial.suite.baseline.clone());

            let why = match trial {
                Looks { error: Some(_), .. } if stop.load(Ordering::Relaxed) => {
                    return Err(HarnessError::new("begin the test", "it was interrupted"));
                }
                Looks { violation: Some(Violation { output, .. }), .. } => {
                    format!("it fails before any fault: {output}")
                }
                // A hollow look is accepted: its file or its table may come with the first operation.
                Looks { error: Some(why), is_hollow: false, .. } => why,
                _ => continue,
            };
            let advice = "A `command` must exit with 0, and print `output` if the rule holds; a `suite` must pass twice in a row \
                          (docs/reference/checks.md).";
            let doing = if name == crate::spec::rules::OF_COMMAND {
                "use the command after --".to_owned()
            } else {
                format!("use the check {name:?} in {place}")
            };
            return Err(HarnessError::new(doing, why).advise(advice));
        }
        Ok(baselines)
    }

    /// Waits for the next result of a check. When `stop` becomes true, its command is ended.
    fn receive(&self, running: &Running, stop: &AtomicBool) -> Looks {
        loop {
            self.abort.fetch_or(stop.load(Ordering::Relaxed), Ordering::Relaxed);
            match running.results.recv_timeout(PAUSE) {
                Ok(looks) => return looks,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Looks {
                        error: Some("its thread has ended; please report this bug".to_owned()),
                        ..Looks::default()
                    };
                }
            }
        }
    }

    /// Returns the number of suites that have yet to finish their first pass after the trial.
    pub fn jobs(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.jobs)
    }

    /// Returns whether the run has no check that needs the running system.
    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
            && self.test_commands.is_none()
            && self.replicas.is_empty()
            && self.progress.is_empty()
    }

    /// Gives the nodes time to retry a request that a fault has failed. A single command may have ended
    /// before they retry.
    fn await_retries(&self, history: &History, stop: &AtomicBool) {
        let has_query = self.running.iter().any(|running| matches!(running.check.method, Method::Output(..)));
        let has_suite =
            self.running.iter().any(|running| matches!(running.check.method, Method::Suite { .. }));
        let has_load = history.ops().len() > 0 || has_suite;
        if !has_query || has_load || fault_attempts(history).iter().all(|fault| fault.label() != "request") {
            return;
        }

        let begin = Instant::now();
        let time = time_for_retries(linux::virtual_time::is_inside());
        while begin.elapsed() < time && !stop.load(Ordering::Relaxed) {
            sleep(PAUSE);
        }
    }

    /// Runs each check for the last time, and returns the reports. `obstacle` is the reason if not all faults
    /// could be repaired.
    pub fn finish(
        mut self,
        history: &History,
        obstacle: Option<&str>,
        cluster: &dyn Cluster,
        stop: &AtomicBool,
    ) -> Vec<Report> {
        if obstacle.is_none() {
            self.await_retries(history, stop);
        }
        let of_commands = self.test_commands.take().map(|commands| commands.finish(history, obstacle, stop));

        let mut files = self.write_history(history);
        if let Some(why) = obstacle {
            files = Err(why.to_owned());
        }
        self.abort.fetch_or(files.is_err(), Ordering::Relaxed);

        let has_exit = history.entries().iter().any(|entry| matches!(entry.event, Event::Died { .. }));
        let has_lost_node = has_exit && cluster.view().serving.len() < cluster.nodes().len();
        self.has_lost_node.store(has_lost_node, Ordering::Relaxed);

        // A thread whose sender is dropped without a message skips its last look.
        let announce_repair = |running: &mut Running| {
            if let Some(repaired) = running.repaired.take()
                && let Ok(files) = &files
            {
                let _ended = repaired.send(files.path());
            }
        };
        // A command that runs once comes last, because the other checks must not see its repetition.
        self.running
            .iter_mut()
            .filter(|running| running.check.method != Method::Scenario)
            .for_each(announce_repair);

        let mut reports = Vec::new();
        for index in 0..self.running.len() {
            announce_repair(&mut self.running[index]);
            let running = &self.running[index];
            let mut looks = self.receive(running, stop);
            if let Err(why) = &files {
                looks.error = Some(why.clone());
            }
            reports.push(looks.report(&running.check, history, cluster));
        }
        for check in &self.replicas {
            reports.push(check.finish(history, obstacle, cluster, stop));
        }
        if let Some(report) = of_commands {
            reports.push(report);
        }
        reports.extend(std::mem::take(&mut self.progress).finish(history, &cluster.view().serving));
        reports
    }

    /// Writes the history for the last looks. The files are empty if no command mentions them.
    fn write_history(&self, history: &History) -> Result<operations::Files, String> {
        let is_needed = self.running.iter().any(|running| {
            let command = running.check.command.concat();
            command.contains("history") || command.contains("faults")
        });
        let files = if is_needed { operations::write(history) } else { operations::write(&History::new()) };
        files.map_err(|error| format!("cannot write the history for it: {error}"))
    }
}

impl Drop for LiveChecks {
    fn drop(&mut self) {
        self.abort.store(true, Ordering::Relaxed);
        for Running { repaired, results, .. } in self.running.drain(..) {
            drop(repaired);
            // The channel closes when the thread has ended its command.
            while results.recv().is_ok() {}
        }
    }
}

impl Looks {
    fn report(&self, check: &Check, history: &History, cluster: &dyn Cluster) -> Report {
        let report = self.report_of_runs(check, history, cluster);
        let must_recover = matches!(check.method, Method::Suite { .. }) || !self.suite.failed.is_empty();
        if must_recover { self.suite.with_recovery(report) } else { report }
    }

    fn report_of_runs(&self, check: &Check, history: &History, cluster: &dyn Cluster) -> Report {
        let Looks { held, blind, violation, error, passes, suite, .. } = self;
        let has_failed = violation.is_some() || !suite.failed.is_empty();
        if let Some(why) = cluster.relay_failure()
            && has_failed
        {
            return undecided(check, &format!("it failed, but so did the way of its connections: {why}"));
        }

        if let Some(first) = suite.failed.first()
            && !has_fault_before(history, first.end)
        {
            let status = &first.status;
            let output = first.failures[0].traceback.replace('\n', " ");
            return undecided(check, &format!("it failed before any fault, with {status} {output}"));
        }

        // If a pass of a suite has failed, the log of the suite decides the report.
        match (suite.report(check, history), error) {
            (Some(report), None) => return report,
            (Some(report), Some(why)) if !report.anomalies.is_empty() => {
                return Report {
                    summary: format!("failed during a fault, and its recovery is unknown: {why}"),
                    ..report
                };
            }
            _ => {}
        }

        match (violation, &check.method, error) {
            (Some(_), Method::Output(When::Eventually, _), _)
                if cluster.view().serving.len() < cluster.nodes().len() =>
            {
                undecided(check, "not all nodes were running after the repairs")
            }
            (Some(Violation { output, period }), ..) => {
                finding::report(check, output, Some(*period), history)
            }
            (None, _, Some(why)) => undecided(check, why),
            (None, Method::Output(When::Eventually, _), None) => {
                Report::valid(&check.name, "holds after the repairs")
            }
            (None, Method::Scenario, None) => Report::valid(&check.name, "holds in its one run"),
            (None, Method::Suite { .. }, None) => {
                let report = of_passes(check, passes, history, cluster);
                Report { summary: report.summary + &suite.remarks(), ..report }
            }
            (None, _, None) => {
                let blind =
                    if *blind == 0 { String::new() } else { format!("; {blind} more could not look") };
                Report::valid(
                    &check.name,
                    format!("holds in {held} runs, the last one after the repairs{blind}"),
                )
            }
        }
    }
}

fn has_fault_before(history: &History, time: Time) -> bool {
    history.entries().iter().any(|entry| entry.time < time && matches!(entry.event, Event::Inject(_)))
}

/// Returns the report of a suite that has always passed.
fn of_passes(check: &Check, passes: &[Pass], history: &History, cluster: &dyn Cluster) -> Report {
    let addresses = cluster.addresses();
    let share_loopback = addresses.len() > 1 && addresses.iter().any(|(_, ip)| ip.is_loopback());
    // Answers prove less if the nodes also answer others: clients, other nodes on the loopback interface, or
    // the probe for the leader, which uses the same relay as the suite.
    let facts = cluster.facts();
    let has_others = if facts.orchestration.is_some() { facts.has_leader } else { share_loopback };
    let is_shared = has_others || history.ops().len() > 0;

    // The pass after the repair suffices to show a recovery, if it has reached the system.
    let shows_recovery =
        check.expects_recovery && passes.last().is_some_and(|pass| pass.answer != Answer::None);
    if !shows_recovery
        && let Some(why) =
            suite::missed_the_faults(passes, &fault_attempts(history), &cluster.nodes(), is_shared)
    {
        return undecided(check, &why);
    }

    let limit = if passes.iter().all(|pass| pass.answer == Answer::None) {
        "; no node has answered it"
    } else if passes.iter().all(|pass| pass.answer == Answer::Unobserved) {
        "; whether it reached the nodes can be observed only as root on their machine, or with --on netns"
    } else if is_shared {
        "; answers to it cannot be told from those to other clients and nodes here"
    } else {
        ""
    };
    Report::valid(
        &check.name,
        format!("succeeds in {} passes, the last one after the repairs{limit}", passes.len()),
    )
}

impl Watch {
    /// Sends the result of the trial to `report`, and the result of the whole run after the repairs.
    fn run(self, repaired: &Receiver<PathBuf>, report: &Sender<Looks>) {
        if self.check.method == Method::Scenario {
            return self.run_once(repaired, report);
        }
        if matches!(self.check.method, Method::Suite { .. }) {
            return self.run_suite(repaired, report);
        }

        // The trial. An `eventually` check need not hold yet, so only its output is kept, in `at_first`.
        let is_eventual = matches!(self.check.method, Method::Output(When::Eventually, _));
        let mut trial = Looks::default();
        if !is_eventual {
            self.repeat_while_open(&mut trial, None, self.check.within.min(TRIAL));
        }
        let mut at_first = Looks::default();
        if is_eventual && let Ok(nothing) = operations::write(&History::new()) {
            self.look(&mut at_first, Some(&nothing.path()));
        }

        let first_error = trial.error.clone();
        let _ended = report.send(trial);

        let mut looks = Looks::default();
        // Under faults, repeat the check until the path of the history arrives or the channel closes.
        let history = loop {
            match repaired.recv_timeout(INTERVAL) {
                Ok(history) => break Some(history),
                Err(RecvTimeoutError::Disconnected) => break None,
                Err(RecvTimeoutError::Timeout) if is_eventual || looks.violation.is_some() => {}
                Err(RecvTimeoutError::Timeout) => {
                    self.look(&mut looks, None);
                    self.violated.fetch_or(looks.violation.is_some(), Ordering::Relaxed);
                }
            }
        };

        // After the repairs, retry for at most `within` while the result can still change.
        if let Some(history) = history
            && looks.violation.is_none()
        {
            self.repeat_while_open(&mut looks, Some(&history), self.check.within.min(TRIAL));
            // If it still fails as it did before any fault, no recovery of the system will help.
            let is_mistaken = looks.held == 0 && looks.error.is_some() && looks.error == first_error;
            if self.is_open(&looks) && !is_mistaken && self.check.within > TRIAL {
                self.repeat_while_open(&mut looks, Some(&history), self.check.within - TRIAL);
            }
        }

        // An output that the check also had before any operation is no violation.
        if let Some(violation) = &looks.violation
            && let Some(first) = &at_first.violation
            && let Some(why) = is_usual(&violation.output, &first.output)
        {
            looks.violation = None;
            looks.error = Some(why);
        }
        let _ended = report.send(looks);
    }

    /// Returns whether a retry may change the result: the last run had no usable result, or an `eventually`
    /// check does not hold yet.
    fn is_open(&self, looks: &Looks) -> bool {
        match self.check.method {
            Method::Output(When::Eventually, _) => looks.error.is_some() || looks.violation.is_some(),
            _ => looks.error.is_some(),
        }
    }

    /// Repeats the check for at most this time, while its result is open.
    fn repeat_while_open(&self, looks: &mut Looks, history: Option<&Path>, time: Duration) {
        let begin = Instant::now();
        loop {
            let is_last = begin.elapsed() >= time;
            self.look(looks, history);
            // Before the first operation, waiting brings no data.
            let awaits_operations = history.is_none() && looks.is_hollow;
            if !self.is_open(looks) || is_last || awaits_operations {
                return;
            }
            if self.abort.load(Ordering::Relaxed) {
                looks.violation = None;
                looks.error = Some("the run was interrupted".to_owned());
                return;
            }
            sleep(3 * PAUSE);
        }
    }

    /// Runs the command once, and records the result in `looks`.
    fn look(&self, looks: &mut Looks, history: Option<&Path>) {
        let begin = self.clock.now();
        let look = look(&self.check, &self.variables, history, &self.abort);
        let end = self.clock.now();

        looks.violation = None;
        looks.error = None;
        looks.is_hollow = matches!(look, Look::Hollow(_));
        match look {
            Look::Holds => looks.held += 1,
            Look::Violated(output) => {
                looks.violation = Some(Violation { output, period: Period { begin, end } })
            }
            Look::Blind(why) | Look::Hollow(why) => {
                looks.blind += 1;
                looks.error = Some(why);
            }
        }
    }
}
