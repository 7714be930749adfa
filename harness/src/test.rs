//! Runs a test: deploys the cluster, executes the workload under faults, and checks the history.

mod description;

use crate::analyze::{self, Analysis, CheckSpec};
use crate::args::{Target, TestArgs};
use crate::branch::BranchPoints;
use crate::exit::Exit;
use crate::extension::Extension;
use crate::faults::{self, PlannedFaults};
use crate::github;
use crate::observations::{self, Observations, Observer};
use crate::online_check::OnlineCheck;
use crate::operations::{self, Operations};
use crate::portable;
use crate::progress::Progress;
use crate::report;
use crate::reproduce;
use crate::results;
use crate::run::{EndReason, Run, RunConfig};
use crate::run_directory::{NewDirectories, RunDirectory, TestFile};
use crate::setup;
use crate::signals;
use crate::swarm;
use crate::tally::Tally;
use crate::target::{self, Deployment};
use crate::vm::{self, VirtualMachine};
use crate::warden::IdleWarden;
use checkers::Verdict;
use cluster::{Abilities, Cluster, HarnessError};
use history::{FaultKind, History, Rng, Time};
use live::warden::Warden;
use protocols::Bug;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use systems::SystemSpec;
use workloads::Workload;

/// The name of the file in the run directory with a copy of the `--nemesis-file`, which lists the faults to inject.
pub const NEMESIS_FILE: &str = "nemesis.toml";

/// The name of the file in the run directory with the definition of the system under test, which says how to run it.
/// Built-in protocols have none.
pub const DEFINITION_FILE: &str = "system.toml";

/// Runs `tribunal test`. Returns the exit code for the verdict, or for the error that prevented one.
pub fn test(args: TestArgs) -> Exit {
    report::start_logging();
    let resolved = target::resolve(args.on);
    let (quiet, system) = (args.quiet, args.system.clone());
    let test = match resolved.and_then(|(on, why)| {
        let (args, warnings) = target::without_ignored_options(TestArgs { on, ..args });
        warnings.iter().for_each(|warning| report::warn(warning));
        target::warn_without_effect(&args);
        Test::new(args, why)
    }) {
        Ok(test) => test,
        Err(error) => return github::fail(&system, &error, Exit::Usage),
    };
    let test = if quiet { test } else { test.announced() };
    let exit = test.run().and_then(|result| result.publish(quiet));
    exit.unwrap_or_else(|error| github::fail(&system, &error, signals::exit_after_error()))
}

/// Runs `tribunal record`, the command that runs a test inside a virtual machine. The host checks the history, so the
/// exit code only says whether it was recorded.
pub fn record(args: TestArgs) -> Exit {
    report::start_logging();
    let recorded = Test::new(args, None).and_then(|mut test| {
        test.planned_stop = vm::PlannedStop::read().ok();
        let UncheckedRun { end, stopped, .. } = test.record(None)?;
        test.run_directory.write_json(observations::FILE, &test.observations)?;
        // The host has written its own.
        let _ = fs::remove_file(test.run_directory.path.join("test.json"));
        stopped.and(vm::GuestResult::new(&end, test.early_violation).write(&test.run_directory))
    });
    recorded.map_or_else(|error| report::fail(&error, Exit::Harness), |()| Exit::Valid)
}

/// A run whose history is not yet checked.
struct UncheckedRun {
    /// The configuration.
    file: TestFile,
    /// Why it ended; an error if it did not begin.
    end: Result<EndReason, HarnessError>,
    /// Whether everything was cleaned up.
    stopped: Result<(), HarnessError>,
}

/// A test that is ready to run: its arguments are validated, its cluster is prepared, and its run directory exists.
pub struct Test {
    args: TestArgs,
    system: SystemSpec,
    seed: u64,
    concurrency: u32,
    bug: Option<Bug>,
    nodes: u16,
    faults: PlannedFaults,
    workload: Workload,
    /// The consistency model to check.
    level: String,
    cluster: Box<dyn Cluster>,
    /// Cleans up if this process is killed. Declared after the cluster, so that after a panic the cluster is dropped
    /// first.
    warden: Option<Warden>,
    /// The warden until the test runs.
    idle_warden: IdleWarden,
    run_directory: RunDirectory,
    /// Removes the run directory if the test never runs.
    _created: NewDirectories,
    started: String,
    observations: Observations,
    /// The violation that ended the main phase early, if any.
    early_violation: Option<String>,
    /// Why `--on auto` did not choose network namespaces, if so.
    auto_reason: Option<String>,
    /// Whether nothing is printed, because this is one of many runs.
    silent: bool,
    /// Whether leaders, clocks and messages are recorded.
    observed: bool,
    /// Whether the resources that the nodes use are measured, for a comparison.
    measures_resources: bool,
    /// Whether the links `latest` will point to this run.
    becomes_latest: bool,
    /// Whether a signal ends the run early.
    is_interruptible: bool,
    /// The machine that this run must use, if it repeats another exactly.
    recorded_machine: Option<vm::Identity>,
    /// When to stop in a virtual machine, and why.
    planned_stop: Option<vm::PlannedStop>,
}

/// A test that ended, with its verdict.
pub struct TestResult {
    /// The verdict and the reports of the checkers.
    pub analysis: Analysis,
    /// The recorded history.
    pub history: History,
    /// The configuration of the run.
    pub file: TestFile,
    /// The directory with the files of the run, such as its history and its fault plan.
    pub run_directory: RunDirectory,
    /// Why the harness failed during the run or its cleanup, if it did; the run may be incomplete then.
    pub failure: Option<HarnessError>,
    /// The leaders, terms and messages that were observed.
    pub observations: Observations,
    keep_data: bool,
    /// Remarks on the configuration.
    remark: Option<String>,
}

impl Test {
    /// Prepares a test. `auto_reason` is the reason why `--on auto` chose local processes instead of network
    /// namespaces; `None` if it did not.
    ///
    /// # Errors
    /// If an argument is invalid, or the target cannot be used.
    pub fn new(args: TestArgs, auto_reason: Option<String>) -> Result<Test, HarnessError> {
        let system = setup::system(&args)?;
        target::refuse_without_effect(&args)?;
        let args = TestArgs { engine: target::with_compose_containers(args.engine)?, ..args };
        let args = setup::with_number_of_nodes(args, &system)?;
        let started = jiff::Zoned::now();
        let seed = args.seed.unwrap_or_else(|| seed_from(&started));
        let (args, rng) = (swarm::draw(args, &system, seed), Rng::new(seed));
        let nodes = faults::number_of_nodes(&args, &rng);
        setup::check_numbers(&args, nodes)?;
        let concurrency = setup::concurrency(args.concurrency(), nodes)?;
        setup::check_retry(&args, &system)?;
        let bug = args.bug.as_deref().map(|name| setup::bug(name, system.name())).transpose()?;
        let (workload, level) = setup::workload(&args, &system, rng.split("workload"))?;
        let spares = setup::spares(&args, nodes)?;
        let workload = match &args.operations {
            Some(path) => Operations::read(path, concurrency, nodes + spares)?.replace_generators(workload),
            None => workload,
        };
        let started = started.strftime("%Y%m%dT%H%M%S%.3f").to_string();
        let (run_directory, created) =
            RunDirectory::create(&args.store, &format!("{}-{}", system.name(), workload.name), &started)?;
        let idle_warden = IdleWarden::before_probes(&args, &run_directory.path);
        let deployment = Deployment {
            target: args.on,
            system: system.clone(),
            nodes,
            spares,
            bug,
            retry: args.retry,
            steady: args.operations.is_some(),
            black_box: args.black_box,
            snapshot_every: args.snapshot_every,
            rng: rng.split("cluster"),
            lossy_disks: faults::needs_lossy_disks(&args),
            thread_delays: args.delay_threads.then_some(args.time_limit),
            engine: target::docker_options_for(&args.engine, &system, args.on)?,
            ssh: args.ssh.clone(),
            home: run_directory.path.clone(),
        };
        let cluster = deployment.prepare()?;
        let abilities = abilities(cluster.as_ref(), args.on);
        let faults = PlannedFaults::new(&args, nodes, &abilities, &rng)?;
        setup::check_calls(&workload, &system, &abilities)?;
        Ok(Test {
            system,
            args,
            seed,
            concurrency,
            bug,
            nodes,
            faults,
            workload,
            level,
            cluster,
            warden: None,
            idle_warden,
            run_directory,
            _created: created,
            started,
            observations: Observations::default(),
            early_violation: None,
            auto_reason,
            silent: false,
            observed: true,
            measures_resources: false,
            becomes_latest: true,
            is_interruptible: true,
            recorded_machine: None,
            planned_stop: None,
        })
    }

    /// Prints the configuration, and returns the test.
    #[must_use]
    pub fn announced(self) -> Test {
        report::print_banner(&self.test_file(), self.auto_reason.as_deref(), &self.run_directory.path);
        self
    }

    /// Makes the run print nothing.
    #[must_use]
    pub fn silent(self) -> Test {
        Test { silent: true, ..self }
    }

    /// Makes the run record only the history, without leaders, clocks and messages, which takes less time.
    #[must_use]
    pub fn unobserved(self) -> Test {
        Test { observed: false, ..self }
    }

    /// Makes the run measure how much the nodes send to each other and how often they sync files to disk.
    #[must_use]
    pub fn measuring_resources(self) -> Test {
        Test { measures_resources: true, ..self }
    }

    /// Makes the run leave the links `latest` as they are: for one of many runs, most of which are deleted.
    #[must_use]
    pub fn unlinked(self) -> Test {
        Test { becomes_latest: false, ..self }
    }

    /// Makes the run go on after the first Ctrl-C or SIGTERM: for the result of something that this signal has ended.
    #[must_use]
    pub fn uninterruptible(self) -> Test {
        Test { is_interruptible: false, ..self }
    }

    /// Makes the run fail if its virtual machine differs from the recorded one, so that it would not repeat exactly.
    #[must_use]
    pub fn with_required_machine(self, recorded: vm::Identity) -> Test {
        Test { recorded_machine: Some(recorded), ..self }
    }

    /// Makes the run treat faults without effect as the recorded run did.
    #[must_use]
    pub fn repeating(mut self, recorded: &TestFile) -> Test {
        self.faults.extensible.take_if(|_| !recorded.extensible);
        self.faults.optional = recorded.nemesis_optional;
        self.faults.left_out.clone_from(&recorded.left_out);
        self
    }

    /// Makes the links `latest` point to this run, unless [`Test::unlinked`] was called.
    fn link_latest(&self) {
        if self.becomes_latest
            && let Err(error) = self.run_directory.link_latest()
        {
            self.warn(&error.to_string());
        }
    }

    fn warn(&self, text: &str) {
        if !self.silent {
            report::warn(text);
        }
    }

    /// Runs the test and checks its history.
    ///
    /// # Errors
    /// If the harness failed before there was anything to check, for example because the cluster did not start.
    pub fn run(mut self) -> Result<TestResult, HarnessError> {
        self.record_and_check().inspect_err(|error| results::write_error(&self.run_directory, None, error))
    }

    fn record_and_check(&mut self) -> Result<TestResult, HarnessError> {
        let machine = if self.args.on == Target::Vm { Some(self.machine()?) } else { None };
        let UncheckedRun { file, end, stopped } = self.record(machine.as_ref())?;
        let is_empty = fs::metadata(self.run_directory.history_path()).is_ok_and(|file| file.len() == 0);
        let (complete, failure) = match end {
            Err(error) | Ok(EndReason::Failed(error)) if is_empty => return Err(error),
            Err(error) | Ok(EndReason::Failed(error)) => {
                self.warn(&error.to_string());
                (false, Some(error))
            }
            Ok(end_reason) => (end_reason == EndReason::Complete, None),
        };
        let (analysis, history) = analyze::analyze_with_history(
            &self.run_directory.history_path(),
            &CheckSpec::of(&file),
            self.args.time_budget,
            analyze::DEFAULT_MEMORY_LIMIT,
        )?;
        if let (Some(early_violation), true) = (&self.early_violation, analysis.verdict != Verdict::Invalid) {
            self.warn(&format!(
                "the check of the whole history did not confirm the violation {early_violation}, which was found during \
                 the run; please report this bug"
            ));
        }
        Ok(TestResult {
            remark: (complete && self.early_violation.is_none())
                .then(|| self.too_slow(analysis.tally.calls))
                .flatten(),
            keep_data: self.args.keep_data || stopped.is_err(),
            failure: failure.or(stopped.err()),
            observations: std::mem::take(&mut self.observations),
            run_directory: self.run_directory.clone(),
            analysis,
            history,
            file,
        })
    }

    /// Repeats the run in its virtual machine up to the time `until`, and opens a shell there. `on_stop` gets the history so
    /// far before the shell starts. Leaves no run directory.
    ///
    /// # Errors
    /// If the test ended before, or the machine fails.
    pub fn open_shell(self, until: Time, on_stop: impl FnOnce(&[u8])) -> Result<(), HarnessError> {
        let stop = signals::stop_flag_at_terminal();
        let stop = stop.map_err(|error| HarnessError::new("install signal handlers", error))?;
        let opened = self.machine().and_then(|mut machine| {
            let stopped = machine.run_until(until, &self.run_directory.path, &stop)?;
            let path = self.run_directory.history_path();
            let history = fs::read(&path).map_err(|error| HarnessError::new("read the history", error))?;
            let stopped = stopped.ok_or_else(|| {
                HarnessError::new(format!("stop the test after {until}"), "it ended earlier")
                    .advise("history.jsonl has the time of each event, in nanoseconds.")
            })?;
            on_stop(&history);
            stopped.run_shell(&stop)
        });
        let _ = fs::remove_dir_all(&self.run_directory.path);
        opened
    }

    /// Builds the virtual machine for this run.
    fn machine(&self) -> Result<VirtualMachine, HarnessError> {
        // It gets the copies in the run directory, so that a repeated run gets the same.
        self.run_directory.write_json("plan.json", &self.faults.plan)?;
        self.copy_inputs()?;
        if let Some(remark) = vm::remark_on_directory(&self.system).filter(|_| !self.args.quiet) {
            self.warn(&remark);
        }
        let stop =
            signals::stop_flag().map_err(|error| HarnessError::new("install signal handlers", error))?;
        let machine = VirtualMachine::build(&self.reproducible_args(), &self.system, &stop)?;
        let difference =
            self.recorded_machine.as_ref().and_then(|recorded| machine.identity.difference(recorded));
        match difference {
            None => Ok(machine),
            Some(why) => Err(HarnessError::new("repeat the run exactly", why)
                .advise("--inexact repeats its operations and faults with today's programs.")),
        }
    }

    /// Runs the test, in this machine if there is one, and records its history.
    fn record(&mut self, machine: Option<&VirtualMachine>) -> Result<UncheckedRun, HarnessError> {
        let file = TestFile { vm: machine.map(|machine| machine.identity.clone()), ..self.test_file() };
        let sink = self.run_directory.create_files(&file, &self.faults.plan)?;
        self.copy_inputs()?;
        let stop = if self.is_interruptible { signals::stop_flag() } else { Ok(Arc::default()) };
        let stop = stop.map_err(|error| HarnessError::new("install signal handlers", error))?;
        // Virtual time costs next to nothing.
        let patience = if self.args.on == Target::Sim { 10 } else { 1 };
        let config = RunConfig {
            concurrency: self.concurrency,
            time: self.args.time_limit,
            timeout: self.args.timeout(),
            heal: patience * Duration::from_secs(15),
            finale: patience * Duration::from_secs(60),
            healing: !self.args.no_heal,
        };
        let lossy = faults::needs_lossy_disks(&self.args);
        let presses = self.faults.kinds.contains(&FaultKind::Pressure);
        self.warden = self.idle_warden.activate(&self.args, lossy, presses, &self.run_directory.path)?;
        let end = match machine {
            Some(machine) => self.run_machine(machine, &stop),
            None => self.run_workload(config, sink, &stop),
        };
        let stopped = self.cluster.stop();
        if stopped.is_ok()
            && let Some(warden) = self.warden.take()
        {
            warden.stop();
        }
        if let Err(error) = &stopped {
            self.warn(&format!("{error}\n  This does not affect the verdict."));
        }
        Ok(UncheckedRun { file, end, stopped })
    }

    /// Runs the test in a virtual machine, which prints its own warnings.
    fn run_machine(
        &mut self,
        machine: &VirtualMachine,
        stop: &AtomicBool,
    ) -> Result<EndReason, HarnessError> {
        self.link_latest();
        // The runs of `shrink` and of branches are of use only if they repeat exactly.
        let on_interrupt = if self.silent { vm::OnInterrupt::Discard } else { vm::OnInterrupt::KeepHistory };
        machine.run(&self.run_directory.path, self.silent || self.args.quiet, stop, on_interrupt)?;
        self.observations = Observations::read(&self.run_directory.path);
        let outcome = vm::GuestResult::take(&self.run_directory)?;
        self.early_violation.clone_from(&outcome.early_violation);
        Ok(outcome.end_reason())
    }

    /// Copies the files that define the run into its directory.
    fn copy_inputs(&self) -> Result<(), HarnessError> {
        if let Some(original) = &self.args.nemesis_file {
            fs::copy(original, self.run_directory.path.join(NEMESIS_FILE)).map_err(|error| {
                HarnessError::new(format!("copy {} to the run directory", original.display()), error)
            })?;
        }
        if let Some(original) = &self.args.operations {
            fs::copy(original, self.run_directory.path.join(operations::FILE)).map_err(|error| {
                HarnessError::new(format!("copy {} to the run directory", original.display()), error)
            })?;
        }
        if let SystemSpec::Defined(definition) = &self.system {
            let copy = self.run_directory.path.join(DEFINITION_FILE);
            // The directory of a portable file that is being repeated will be removed.
            let scripts = portable::scripts_of_copy(Path::new(&self.args.system), &definition.source);
            fs::write(&copy, &definition.source)
                .and_then(|()| portable::write_scripts(&scripts, &self.run_directory.path))
                .map_err(|error| HarnessError::new(format!("write {}", copy.display()), error))?;
        }
        Ok(())
    }

    /// Returns a remark if the clients could not reach the requested rate.
    fn too_slow(&self, calls: u64) -> Option<String> {
        let (rate, reached) = (self.args.rate, calls as f64 / self.args.time_limit.as_secs_f64());
        let clients = self.concurrency;
        (reached < 0.75 * rate && self.args.operations.is_none()).then(|| {
            format!(
                "only {reached:.0} of {rate} operations per second were sent, because all {clients} clients waited for \
                 replies; increase --concurrency or reduce --rate"
            )
        })
    }

    /// Starts the cluster and runs the test. The caller stops the cluster, also after an error.
    fn run_workload(
        &mut self,
        config: RunConfig,
        sink: fs::File,
        stop: &AtomicBool,
    ) -> Result<EndReason, HarnessError> {
        let mut progress = Progress::new(self.args.time_limit, !self.silent && !self.args.quiet);
        progress.tick(Time::ZERO, &Tally::default());
        let observed = self.observed;
        if observed {
            self.cluster.record_messages();
        }
        if self.measures_resources {
            self.cluster.measure_resources();
        }
        if let Some(read) = self.workload.first_read() {
            self.cluster.require_empty(read);
        }
        self.cluster.expect_clients(self.concurrency);
        self.cluster.start().inspect_err(|_| progress.clear())?;
        self.link_latest();
        let mut observer = Observer::of(&self.run_directory.path, self.args.on != Target::Sim);
        let rng = Rng::new(self.seed).split("nemesis");
        let branch_points = self.branch_points();
        let planned_stop = self.planned_stop;
        let mut on_progress = |now: Time, tally: &Tally| {
            progress.tick(now, tally);
            if planned_stop.is_some_and(|stop| stop.shell <= now) {
                vm::stop_for_shell();
            }
        };
        let plan = std::mem::take(&mut self.faults.plan);
        let online_check = self.online_check();
        let mut extension = self
            .faults
            .extensible
            .clone()
            .map(|specs| Extension::new(specs, self.system.reports_leader(), rng.split("extension")));
        let mut run = Run::new(
            self.cluster.as_mut(),
            &mut self.workload,
            plan,
            config,
            sink,
            &mut on_progress,
            stop,
            rng,
        )?;
        if let Some(online_check) = &online_check {
            run = run.stop_main_on(Arc::clone(&online_check.violation_found));
        }
        let run = run.branching_at(branch_points).extended_by(extension.as_mut());
        let run = if observed { run.observed_by(&mut observer) } else { run };
        let summary = run.run();
        progress.clear();
        extension.map_or(Ok(()), |extension| extension.save(&self.run_directory))?;
        self.observations = observer.finish(self.cluster.take_messages());
        self.early_violation = online_check.and_then(OnlineCheck::finish);
        if let Some(early_violation) = &self.early_violation {
            self.warn(&format!(
                "main phase ended early, the verdict is already certain to be invalid: {early_violation}"
            ));
        }
        match &summary.end_reason {
            // The caller prints errors.
            EndReason::Complete | EndReason::Failed(_) => {}
            EndReason::Interrupted => self.warn("interrupted: checking the operations recorded so far"),
            EndReason::Violated => self.warn("run ended early: a protocol invariant was violated"),
        }
        Ok(summary.end_reason)
    }

    /// Returns the moments at which the run continues with another seed, with what it needs for that: those of `--branch` in the
    /// simulator, and in a virtual machine the one at which the host copies it.
    fn branch_points(&self) -> Option<BranchPoints> {
        let own = self.args.branch.iter().map(|branch| (Time::ZERO + branch.at, Some(branch.seed)));
        let due: Vec<_> = own.chain(self.planned_stop.map(|stop| (stop.branch, None))).collect();
        (!due.is_empty()).then(|| BranchPoints {
            due,
            // Later faults are of the same kinds, also if the seed has drawn them.
            args: self.reproducible_args(),
            nodes: self.nodes,
            abilities: self.cluster.abilities(),
            plan: self.faults.plan.clone(),
            run_directory: self.run_directory.clone(),
        })
    }

    /// Starts the check that can end the run early. The simulator does without: it is faster than the check, and must
    /// repeat exactly.
    fn online_check(&self) -> Option<OnlineCheck> {
        let wanted = self.args.fail_fast.unwrap_or_else(in_ci);
        if !wanted || self.args.on == Target::Sim {
            return None;
        }
        let (workload, _) = setup::workload(&self.args, &self.system, Rng::new(0)).ok()?;
        let online_check = OnlineCheck::start(&self.run_directory.history_path(), workload.checkers);
        online_check
            .map_err(|error| {
                report::warn(&format!("--fail-fast has no effect: cannot check during the run: {error}"))
            })
            .ok()
    }
}

impl TestResult {
    /// Writes the results into the run directory.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&mut self) -> Result<(), HarnessError> {
        let valid = self.analysis.verdict == Verdict::Valid;
        if valid {
            // They explain nothing then, and are larger than the history.
            self.observations.messages.clear();
        }
        let observed = match self.observations == Observations::default() {
            true => Ok(()),
            false => self.run_directory.write_json(observations::FILE, &self.observations),
        };
        let deleted =
            if valid && !self.keep_data { results::delete_node_data(&self.run_directory) } else { Ok(()) };
        let written = results::write(&self.run_directory, &self.file, &self.analysis, &self.history);
        if let Some(error) = &self.failure {
            results::write_error(&self.run_directory, Some(&self.analysis), error);
        }
        observed.and(deleted).and(written)
    }

    /// Writes and prints the results. With `quiet`, prints nothing if the verdict is valid. Returns the exit code of
    /// the test.
    ///
    /// # Errors
    /// If the results cannot be printed.
    pub fn publish(mut self, quiet: bool) -> Result<Exit, HarnessError> {
        // An anomaly decides the exit code even if the results cannot be written.
        let written = self.write();
        if let Err(error) = &written {
            report::warn(&error.to_string());
        }
        let verdict = self.analysis.verdict;
        if !quiet || verdict != Verdict::Valid {
            report::print_summary(&self.analysis, &self.file, &self.run_directory.path);
        }
        let reproduce = format!("tribunal {}", reproduce::quote_for_shell(&self.file.reproduce));
        github::publish(&self.file.title(), &self.analysis, Some(&reproduce));
        self.failure.iter().for_each(|error| github::publish_error(&self.file.title(), error));
        if let Some(remark) = &self.remark {
            report::warn(remark);
        }
        Ok(match verdict {
            Verdict::Invalid => Exit::Invalid,
            _ if self.failure.is_some() || written.is_err() => Exit::Harness,
            verdict => verdict.into(),
        })
    }
}

/// Returns the seed of a test that starts at this time and has no `--seed`.
fn seed_from(time: &jiff::Zoned) -> u64 {
    Rng::new(time.timestamp().as_nanosecond() as u64).bits() >> 32
}

/// Returns the operations and faults that a cluster supports on its target.
fn abilities(cluster: &dyn Cluster, on: Target) -> Abilities {
    if on == Target::Vm { vm::abilities(cluster.abilities()) } else { cluster.abilities() }
}

/// Returns whether this runs in a CI pipeline. CI systems set `CI`; users disable it with `CI=false`.
fn in_ci() -> bool {
    let ci = std::env::var("CI").unwrap_or_default();
    !matches!(ci.trim().to_ascii_lowercase().as_str(), "" | "0" | "false" | "no")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Args, Command};
    use clap::Parser;

    #[test]
    fn the_configuration_has_no_password_and_an_unused_run_leaves_no_directory() {
        let store = tempfile::tempdir().unwrap();
        let place = store.path().join("new/store");
        let words = ["tribunal", "test", "postgres", "--on", "local", "--nemesis", "none", "--store"];
        let words = [&words[..], &[place.to_str().unwrap(), "--client-option", "password=sesame"]].concat();
        let Command::Test(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
        let test = Test::new(*args, None).unwrap();
        assert!(test.run_directory.path.is_dir());
        let written = serde_json::to_string(&test.test_file()).unwrap();
        assert!(written.contains("\"password=…\"") && !written.contains("sesame"), "{written}");
        drop(test);
        assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
    }
}
