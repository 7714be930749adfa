//! Runs a test with a run directory.
//!
//! [`PreparedTest::new`] creates the directory and prepares the cluster. `run` then has two steps:
//!
//! * `record` starts the cluster, runs the engine and the checks that need the running system, and stops the
//!   cluster. For a test in a virtual machine or in the simulator of servers, see `enclosed.rs` instead.
//! * `check` reads the history back, runs the checkers, and masks the secrets in the files of the run.
//!
//! A *warden* process cleans up if this process is killed (see `warden.rs`). If the store cannot take all
//! events, the run is checked anyway, and a complete copy is kept elsewhere.

use super::assembly::{Assembly, Recording};
use super::by_hand::{ByHand, Session};
use super::enclosed::shares_run_directory;
use super::engine::{EndReason, history_write_error};
use super::masked::{MaskedReporter, mask_reports};
use super::online_check::OnlineCheck;
use super::parts::observation::ProgressLine;
use super::warden::IdleWarden;
use super::{Reporter, RunResult, Test};
use crate::backends::Deployed;
use crate::check::analyze::{self, Analysis};
use crate::check::rules::{self, live::LiveChecks};
use crate::check::tally::Tally;
use crate::report::results;
use crate::spec::faults::{self, NEMESIS_FILE, PlannedFaults};
use crate::spec::rules::OF_COMMAND;
use crate::spec::secrets::{self, Secrets};
use crate::spec::{Faults, TestSpec, operations, passwords, scenario};
use crate::store::history_sink::HistorySink;
use crate::store::live_secrets::LiveSecrets;
use crate::store::observations::{Observations, Observer};
use crate::store::reserve::Reserve;
use crate::store::run_directory::{CHECKS_FILE, DEFINITION_FILE, NewDirectories, RunDirectory, TestFile};
use crate::store::{masking, scripts, traffic};
use checkers::{Budget, Report, Verdict};
use cluster::{Cluster, HarnessError};
use history::naming::with_nodes;
use history::{History, Time, jsonl};
use live::warden::Warden;
use nemesis::internal::{Need, Plan};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use systems::internal::SystemSpec;

/// A run whose history is not yet checked.
pub(super) struct UncheckedRun {
    /// The configuration.
    pub file: TestFile,
    /// Why it ended; an error if it did not begin.
    pub end: Result<EndReason, HarnessError>,
    /// Whether everything was cleaned up.
    pub stopped: Result<(), HarnessError>,
}

/// A test that is ready to run: it is validated, its cluster is prepared, and its run directory exists.
pub struct PreparedTest {
    pub(super) assembly: Assembly,
    /// What runs the nodes, until the run begins.
    deployed: Option<Deployed>,
    pub(super) faults: PlannedFaults,
    /// How many messages the nodes have sent, if a test may limit that.
    sent_messages: Option<u64>,
    /// Where the nodes are, if the name of the target does not say that.
    pub(super) place: Option<String>,
    /// Cleans up if this process is killed. Declared after the cluster, so that after a panic the cluster is
    /// dropped first.
    warden: Option<Warden>,
    /// The warden until the test runs.
    idle_warden: IdleWarden,
    pub(crate) run_directory: RunDirectory,
    pub(super) secrets: Secrets,
    live_secrets: Option<LiveSecrets>,
    /// Removes the run directory if the test never runs.
    _created: NewDirectories,
    pub(super) started: String,
    pub(super) observations: Observations,
    /// The violation that ended the main phase early, if any.
    pub(super) early_violation: Option<String>,
    /// The number of system calls that simulated servers have made.
    pub(super) system_calls: u64,
    /// Whether the links `latest` will point to this run.
    pub(super) becomes_latest: bool,
    /// The machine that this run must use, if it repeats another exactly.
    pub(super) recorded_machine: Option<vm::Identity>,
    /// When a run in a virtual machine stops for a shell, or to be copied for a branch.
    pub(super) planned_stop: Option<vm::PlannedStop>,
    /// What the user does meanwhile, if the faults are given by hand.
    pub(crate) session: Option<Session>,
    /// Where the events go, once the run has begun.
    sink: Option<HistorySink>,
    /// The reports of the checks that needed the running system, if the store has not taken them.
    unstored_reports: Vec<Report>,
    /// Why a file of the run could not be written. The run is checked nevertheless, because it may have seen
    /// a violation.
    store_error: Option<HarnessError>,
}

impl PreparedTest {
    pub(super) fn new(assembly: Assembly) -> Result<PreparedTest, HarnessError> {
        let started = jiff::Zoned::now().strftime("%Y%m%dT%H%M%S%.3f").to_string();
        let spec = &assembly.test.spec;
        let name = format!("{}-{}", assembly.system.name(), assembly.workload.name);
        let (run_directory, created) = if shares_run_directory() {
            (RunDirectory { path: spec.store.clone() }, NewDirectories::default())
        } else {
            RunDirectory::create(&spec.store, &name, &started)?
        };
        let secrets = Secrets::of(spec, &assembly.system);
        secrets::remember(&secrets);
        let idle_warden = IdleWarden::before_probes(&spec.on, &run_directory.path, &secrets);

        let (deployed, faults) =
            assembly.deploy(Some(&run_directory.path)).map_err(|error| secrets.masked_error(error))?;
        let (sent_messages, place) = match &deployed {
            Deployed::Cluster(cluster) => (cluster.resource_usage().messages, cluster.place()),
            Deployed::Enclosure(_) => (None, None),
        };

        Ok(PreparedTest {
            deployed: Some(deployed),
            faults,
            sent_messages,
            place,
            secrets,
            live_secrets: None,
            assembly,
            warden: None,
            idle_warden,
            run_directory,
            _created: created,
            started,
            observations: Observations::default(),
            early_violation: None,
            system_calls: 0,
            becomes_latest: true,
            recorded_machine: None,
            planned_stop: None,
            session: None,
            sink: None,
            unstored_reports: Vec::new(),
            store_error: None,
        })
    }

    pub(crate) fn spec(&self) -> &TestSpec {
        &self.assembly.test.spec
    }

    /// Takes what runs the nodes. Only methods that consume the test call this, once.
    pub(super) fn take_deployed(&mut self) -> Deployed {
        self.deployed.take().expect("a test runs only once")
    }

    /// Makes the run treat faults without effect as the recorded run did. If it `is_exact`, it fails if its
    /// virtual machine differs from the recorded one.
    #[must_use]
    pub(crate) fn repeating(mut self, recorded: &TestFile, is_exact: bool) -> PreparedTest {
        let faults = &mut self.faults;
        if !recorded.extensible {
            faults.extensible = None;
        }
        faults.optional = recorded.nemesis_optional;
        faults.left_out = recorded.left_out_faults();
        self.recorded_machine = if is_exact { recorded.vm.clone() } else { None };
        self
    }

    /// Makes the links `latest` point to this run, unless it is one of many.
    pub(super) fn link_latest(&self, reporter: &mut dyn Reporter) {
        if self.becomes_latest
            && let Err(error) = self.run_directory.link_latest()
        {
            reporter.warning(&error.to_string());
        }
    }

    /// Runs the test and checks its history. It ends early once `stop` is true. Returns an error if the
    /// harness failed before there was anything to check, for example because the cluster did not start.
    pub(crate) fn run(
        mut self,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<RunResult, HarnessError> {
        let reporter = &mut MaskedReporter { reporter };
        // Only the servers of a definition can write without bounds.
        let is_defined = matches!(self.assembly.system, SystemSpec::Defined(_));
        let reserve = if is_defined { Some(Reserve::take(&self.run_directory.path)) } else { None };
        let mut recorded = match self.take_deployed() {
            Deployed::Cluster(cluster) => self.record(cluster, reporter, stop),
            Deployed::Enclosure(enclosure) => self.record_enclosed(enclosure.as_ref(), reporter, stop),
        };
        if let Some(advice) = reserve.and_then(Reserve::release) {
            self.blame_full_disk(&mut recorded, advice);
        }
        let result = recorded.and_then(|run| self.check(run, reporter, stop));

        result.map_err(|error| {
            if let Ok((history, _)) = self.read_history() {
                self.add_tokens(&history);
            }
            self.mask_secrets(reporter);
            let error = self.secrets.masked_error(error);
            results::write_error(&self.run_directory, None, &error);
            error
        })
    }

    /// Adds the tokens that logins have returned to the secrets of the run.
    pub(super) fn add_tokens(&mut self, history: &History) {
        self.secrets = self.secrets.with_tokens(history);
        secrets::remember(&self.secrets);
    }

    /// Gives the error of a run the advice for a full disk. A run without one gets one, since its nodes could
    /// not write either.
    fn blame_full_disk(&mut self, recorded: &mut Result<UncheckedRun, HarnessError>, advice: String) {
        match recorded {
            Err(error) | Ok(UncheckedRun { end: Err(error) | Ok(EndReason::Failed(error)), .. }) => {
                error.advice = Some(advice);
            }
            Ok(_) => {
                let error = HarnessError::new("store all files of the run", "No space left on device");
                self.store_error = Some(error.advise(advice));
            }
        }
    }

    /// Masks the secrets in the files of the run. Returns whether its history may have changed.
    fn mask_secrets(&mut self, reporter: &mut dyn Reporter) -> bool {
        let masked = masking::mask(&self.run_directory, &self.secrets);
        self.idle_warden = IdleWarden::none();
        self.live_secrets = None;
        masked.inspect_err(|error| reporter.warning(&error.to_string())).unwrap_or(true)
    }

    /// Stores the history that an interrupted simulation of this test has recorded in memory, and checks it.
    pub(crate) fn adopt(mut self, history: &History) -> Result<RunResult, HarnessError> {
        let file = self.test_file();
        let sink = self.run_directory.begin(&file, &self.faults.plan)?;
        self.copy_inputs()?;
        let written = jsonl::Writer::new(sink).and_then(|mut writer| {
            for entry in history.entries() {
                writer.add(entry.time, entry.event.clone())?;
            }
            writer.commit()
        });
        written.map_err(|error| HarnessError::new("write the history to the run directory", error))?;
        self.check(
            UncheckedRun { file, end: Ok(EndReason::Interrupted), stopped: Ok(()) },
            &mut super::Silent,
            &AtomicBool::new(false),
        )
    }

    fn check(
        &mut self,
        run: UncheckedRun,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<RunResult, HarnessError> {
        let UncheckedRun { file, end, stopped } = run;
        let is_empty = fs::metadata(self.run_directory.history_path()).is_ok_and(|file| file.len() == 0);
        let (complete, failure) = match end {
            Err(error) | Ok(EndReason::Failed(error)) if is_empty => return Err(error),
            Err(error) | Ok(EndReason::Failed(error)) => {
                reporter.warning(&error.to_string());
                (false, Some(error))
            }
            Ok(end_reason) => (end_reason == EndReason::Complete, None),
        };

        // All checks see the secrets, so that masking cannot change the verdict.
        let (mut history, torn) = self.read_history()?;
        self.add_tokens(&history);
        let mut custom = self.check_rules(&history, stop);
        self.set_aside_leftovers(&mut custom, &history, reporter, stop);
        self.set_aside_usual_retries(&mut custom, reporter, stop);
        mask_reports(&mut custom);
        let built_in = with_nodes(&file.application.nodes, || self.assembly.check(&history, &self.faults));
        let torn = self.store_checks(&custom, &file, &mut history, reporter).or(torn);
        if self.mask_secrets(reporter) && self.overflow().is_none() {
            history = self.read_history()?.0;
        }

        let analysis = with_nodes(&file.application.nodes, || {
            let mut reports = [custom, built_in?].concat();
            mask_reports(&mut reports);
            let reports = rules::with_coverage(reports, &self.run_directory, &file, &history);
            Ok::<_, HarnessError>(Analysis { torn, ..Analysis::new(&history, reports) })
        })?;
        let is_invalid = analysis.verdict == Verdict::Invalid;
        if !is_invalid && let Some(early_violation) = &self.early_violation {
            reporter.warning(&format!(
                "the check of the whole history did not confirm the violation {early_violation}, which was found during \
                 the run; please report this bug"
            ));
        }

        self.assembly.places.explored.baseline =
            rules::SuiteLog::read(&self.run_directory.path, OF_COMMAND).map(|log| log.baseline);
        let explored = self.assembly.explored(&history);
        if !is_invalid && let Some(warning) = self.assembly.missed_strikes() {
            reporter.warning(&warning);
        }
        if let Some(environment) = &self.assembly.environment {
            let unused = environment.without_effect(self.spec(), &self.assembly.system);
            let unused = unused.into_iter().chain(environment.unused_zones(self.assembly.nodes));
            for warning in unused.chain(environment.missed_shares(self.assembly.concurrency)) {
                reporter.warning(&warning);
            }
        }
        for warning in super::floods::warnings(&self.run_directory.path, &history) {
            reporter.warning(&warning);
        }
        if let Some(remark) = self.spec().operations.as_ref().and_then(|given| given.remark()) {
            reporter.warning(remark);
        }

        let ran_to_its_end = complete && self.early_violation.is_none();
        Ok(RunResult {
            test: Test { spec: self.assembly.reproducible(&self.faults), ..self.assembly.test.clone() },
            remark: if ran_to_its_end { self.too_slow(analysis.tally.calls) } else { None },
            keep_data: self.spec().keep_data || stopped.is_err(),
            failure: failure
                .or(self.store_error.take())
                .or(stopped.err())
                .map(|error| self.secrets.masked_error(error)),
            reach: self.assembly.reach(&history, &self.faults, &self.observations),
            explored,
            system_calls: self.system_calls,
            longest_time_in_doubt: self.assembly.longest_time_in_doubt,
            observations: std::mem::take(&mut self.observations),
            run_directory: self.run_directory.clone(),
            analysis,
            history,
            file,
        })
    }

    /// Returns the sink if the run directory lacks some of its events.
    fn overflow(&self) -> Option<&HistorySink> {
        self.sink.as_ref().filter(|sink| sink.is_missing_in(&self.run_directory))
    }

    /// Returns all recorded events, and a note if the last line of their file is cut off.
    fn read_history(&self) -> Result<(History, Option<String>), HarnessError> {
        match self.overflow() {
            Some(sink) => Ok((sink.read()?, None)),
            None => analyze::read(&self.run_directory.history_path()),
        }
    }

    /// Stores the reports of the definition's checks. If they or some events do not fit, it keeps a copy of
    /// the run elsewhere, and returns a note that says so. If the copy had secrets, `history` becomes the
    /// masked one.
    fn store_checks(
        &mut self,
        checks: &[Report],
        file: &TestFile,
        history: &mut History,
        reporter: &mut dyn Reporter,
    ) -> Option<String> {
        let error =
            if checks.is_empty() { None } else { self.run_directory.write_json(CHECKS_FILE, &checks).err() };
        let is_incomplete = error.is_some() || self.overflow().is_some();
        self.store_error = self.store_error.take().or(error);
        if let Some(error) = &self.store_error {
            reporter.warning(&error.to_string());
        }

        if !is_incomplete {
            return None;
        }

        let note = "the record in the store was cut off, but all events were checked";
        let rescued = self.sink.as_ref()?.rescue(file, checks).and_then(|path| {
            let copy = RunDirectory { path };
            if masking::mask(&copy, &self.secrets)? {
                *history = analyze::read(&copy.history_path())?.0;
            }
            Ok(copy.path)
        });
        Some(match rescued {
            Ok(copy) => format!("{note}; the whole history is in {}", copy.display()),
            Err(error) => format!("{note}; {error}"),
        })
    }

    /// Runs the checks of the definition that do not need the system. Returns the reports of all.
    fn check_rules(&self, history: &History, stop: &AtomicBool) -> Vec<Report> {
        if let Some(limits) = self.assembly.check_limits(history, self.sent_messages) {
            return vec![limits];
        }
        let checks = &self.assembly.checks;
        let definition = match &self.assembly.system {
            SystemSpec::Defined(definition) if !checks.is_empty() => definition,
            _ => return rules::stored(&self.run_directory, &[], history),
        };

        let budget = Budget::new(self.spec().time_budget, analyze::memory_limit_of_run());
        let mut reports = rules::conclude(checks, definition, &self.run_directory, history, (&budget, stop));
        for report in &mut reports {
            if let Some(unstored) = self.unstored_reports.iter().find(|other| other.checker == report.checker)
            {
                *report = unstored.clone();
            }
        }
        reports
    }

    /// Tries and starts the checks that need the running system. They set `violated` at a violation.
    fn start_checks(
        &self,
        cluster: &dyn Cluster,
        violated: &Arc<AtomicBool>,
        stop: &AtomicBool,
    ) -> Result<LiveChecks, HarnessError> {
        let SystemSpec::Defined(definition) = &self.assembly.system else { return Ok(LiveChecks::default()) };
        LiveChecks::start(
            &self.assembly.checks,
            definition,
            cluster,
            &self.run_directory.path,
            (violated, stop),
        )
    }

    /// Ends these checks, and stores their reports. Returns whether one of them is violated.
    fn finish_checks(
        &mut self,
        checks: LiveChecks,
        cluster: &mut dyn Cluster,
        end: &EndReason,
        stop: &AtomicBool,
    ) -> Result<bool, HarnessError> {
        if checks.is_empty() && !self.assembly.checks_recovery() {
            return Ok(false);
        }
        let (history, _) = self.read_history()?;
        let obstacle = match end {
            EndReason::Complete if self.spec().no_heal => Some("--no-heal left the faults in force"),
            EndReason::Complete => None,
            _ => Some("the run ended early"),
        };
        let mut reports =
            with_nodes(&self.assembly.application.nodes, || checks.finish(&history, obstacle, cluster, stop));

        let is_violated = reports.iter().any(|report| report.verdict == Verdict::Invalid);
        if obstacle.is_none() {
            reports.extend(with_nodes(&self.assembly.application.nodes, || {
                self.check_recovery(&history, cluster, is_violated, stop)
            }));
        }
        if !reports.is_empty() && self.run_directory.write_json(CHECKS_FILE, &reports).is_err() {
            self.unstored_reports = reports;
        }
        Ok(is_violated)
    }

    /// Runs the test on a cluster that has not started, and records its history.
    pub(super) fn record(
        &mut self,
        mut cluster: Box<dyn Cluster>,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<UncheckedRun, HarnessError> {
        let file = self.test_file();
        let sink = self.begin(&file)?;
        let end = self.run_workload(cluster.as_mut(), sink, reporter, stop);

        let ended = self.session.as_ref().map_or(Ok(()), Session::end_processes);
        let stopped = tracing::debug_span!("stop").in_scope(|| cluster.stop()).and(ended);
        self.sent_messages = cluster.resource_usage().messages;
        match &stopped {
            Ok(()) => self.release_warden(),
            Err(error) => reporter.warning(&format!("{error}\n  This does not affect the verdict.")),
        }

        let file = if self.session.is_some() && end.is_ok() { self.record_session()? } else { file };
        Ok(UncheckedRun { file, end, stopped })
    }

    /// Writes the first files of the run, and puts the warden in charge. Returns where the events go.
    pub(super) fn begin(&mut self, file: &TestFile) -> Result<HistorySink, HarnessError> {
        if shares_run_directory() {
            return Ok(self.sink.insert(HistorySink::new(self.run_directory.create_history()?)).clone());
        }
        let sink = HistorySink::new(self.run_directory.begin(file, &self.faults.plan)?);
        self.sink = Some(sink.clone());
        if matches!(self.assembly.system, SystemSpec::Defined(_)) && !vm::is_guest() {
            // Only `tribunal serve` needs them, so the run can do without.
            self.live_secrets = LiveSecrets::offer(&self.run_directory, &self.secrets).ok();
        }
        self.copy_inputs()?;

        let spec = &self.assembly.test.spec;
        let presses = self.faults.needs(Need::ControlGroups);
        self.warden = self.idle_warden.activate(
            &spec.on,
            self.assembly.requested.get_lossy_disks(spec),
            presses,
            &self.run_directory.path,
        )?;
        Ok(sink)
    }

    /// Tells the warden that nothing is left to clean up.
    pub(super) fn release_warden(&mut self) {
        let Some(warden) = self.warden.take() else { return };

        // If this process is killed before it has masked the secrets, the warden does.
        if matches!(self.assembly.system, SystemSpec::Defined(_)) {
            self.idle_warden = IdleWarden::of(warden);
        } else {
            warden.stop();
        }
    }

    /// Stores the faults that were given by hand as the plan of the run, and the time that it took. Returns
    /// its new description.
    fn record_session(&mut self) -> Result<TestFile, HarnessError> {
        let (history, _) = self.read_history()?;
        let plan = Plan(faults::recorded_steps(&history));
        let written = self.run_directory.write_plan(&plan);
        let spec = &mut self.assembly.test.spec;
        spec.time_limit = super::extension::recorded_time_limit(std::time::Duration::ZERO, &history);
        spec.faults = Faults::of_steps(plan.0);
        let file = self.test_file();
        self.store_error = written.and_then(|()| self.run_directory.write_json("test.json", &file)).err();
        Ok(file)
    }

    /// Copies the files that define the run into its directory.
    pub(super) fn copy_inputs(&self) -> Result<(), HarnessError> {
        let spec = self.spec();
        if let Faults::File { text, .. } = &spec.faults {
            self.run_directory.write(NEMESIS_FILE, text.as_bytes())?;
        }
        // An enclosure reads its calls from these copies, so they keep their secrets until the run ends.
        if let Some(source) = &spec.scenario {
            let text = self.secrets.without_pseudonyms(&passwords::hide_in_scenario(&source.text));
            self.run_directory.write_unmasked(scenario::FILE, text.as_bytes())?;
        }
        if let Some(given) = &spec.operations {
            let text = self.secrets.without_pseudonyms(&given.text());
            self.run_directory.write_unmasked(operations::FILE, text.as_bytes())?;
        }
        if let SystemSpec::Defined(definition) = &self.assembly.system {
            let copy = self.run_directory.path.join(DEFINITION_FILE);
            fs::write(&copy, self.secrets.hidden_in_definition(&definition.source))
                .map_err(|error| HarnessError::new(format!("write {}", copy.display()), error))?;
            scripts::copy_into_run(Path::new(&spec.system), &definition.source, &self.run_directory.path)?;
        }
        Ok(())
    }

    /// Returns a remark if the clients have reached less than three quarters of the requested rate.
    fn too_slow(&self, calls: u64) -> Option<String> {
        let rate = self.spec().rate;
        let reached = calls as f64 / self.spec().time_limit.as_secs_f64();
        let clients = self.assembly.concurrency;
        let has_rate =
            self.assembly.workload.name != workloads::own::NONE && !self.assembly.application.own_model;
        if reached < 0.75 * rate
            && self.spec().operations.is_none()
            && self.spec().scenario.is_none()
            && has_rate
        {
            Some(format!(
                "only {reached:.0} of {rate} operations per second were sent, because all {clients} clients waited for \
                 replies; increase --concurrency or reduce --rate"
            ))
        } else {
            None
        }
    }

    /// Starts the cluster and runs the test. The caller stops the cluster, also after an error.
    fn run_workload(
        &mut self,
        cluster: &mut dyn Cluster,
        sink: HistorySink,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<EndReason, HarnessError> {
        reporter.progress(Time::ZERO, &Tally::default());
        tracing::debug_span!("start").in_scope(|| cluster.start()).inspect_err(|_| reporter.status(""))?;

        let online_check = self.online_check(reporter);
        let planned_stop = self.planned_stop;
        // Without a load that goes on, further faults would meet nothing once a suite has failed.
        let has_only_suites = self.assembly.workload.name == workloads::own::NONE && self.session.is_none();
        let stop_main = match &online_check {
            Some(check) => Some(Arc::clone(&check.violation_found)),
            None if has_only_suites => Some(Arc::default()),
            None => None,
        };
        let mut checks = self
            .start_checks(cluster, &stop_main.clone().unwrap_or_default(), stop)
            .inspect_err(|_| reporter.status(""))?;

        self.link_latest(reporter);
        self.follow_baseline(&checks, reporter)?;
        let by_hand = self.listen_for_faults(cluster, reporter)?;

        let mut observer = Observer::of(&self.run_directory.path, !self.spec().on.properties().is_simulated);
        let writer = jsonl::Writer::new(sink).map_err(history_write_error);
        let end = writer.and_then(|mut writer| {
            let recording = Recording {
                events: &mut writer,
                directory: Some(&self.run_directory),
                observer: &mut observer,
                progress_line: Some(ProgressLine(&mut |now, tally| {
                    reporter.progress(now, tally);
                    if planned_stop.is_some_and(|stop| stop.shell <= now) {
                        vm::stop_for_shell();
                    }
                })),
                stop_main: stop_main.clone(),
                copied_at: planned_stop.map(|stop| stop.branch),
                jobs: checks.jobs(),
                progress: Some(&mut checks.progress),
                by_hand,
            };
            self.assembly.execute(cluster, &mut self.faults, recording, stop)
        });
        reporter.status("");

        // The checks may have seen a violation before the error.
        let end = end.unwrap_or_else(EndReason::Failed);
        let records = cluster.take_records();
        for remark in &records.remarks {
            reporter.warning(remark);
        }
        self.observations = observer.finish(records.messages);
        self.assembly.longest_time_in_doubt = records.longest_time_in_doubt;
        self.observations.epoch_ns = records.log_epoch_ns.or(self.observations.epoch_ns);
        if let Err(error) = traffic::write(&self.run_directory.path, &records.traffic) {
            reporter.warning(&format!("cannot write {}: {error}", traffic::FILE));
        }

        let is_stopped = stop_main.is_some_and(|flag| flag.load(Ordering::Relaxed));
        self.early_violation = online_check.and_then(OnlineCheck::finish);
        // A check also ends the main phase with a failure that is no violation, such as one before any fault.
        let is_violated = self.finish_checks(checks, cluster, &end, stop)?;
        if is_stopped && is_violated {
            self.early_violation.get_or_insert_with(|| "a check is violated".to_owned());
        }

        if let Some(early_violation) = &self.early_violation {
            reporter.warning(&format!(
                "main phase ended early, the verdict is already certain to be invalid: {early_violation}"
            ));
        }
        match &end {
            // The caller prints errors.
            EndReason::Complete | EndReason::Failed(_) => {}
            EndReason::Interrupted => {
                reporter.warning("interrupted: checking the operations recorded so far")
            }
            EndReason::Violated => reporter.warning("run ended early: a protocol invariant was violated"),
        }
        Ok(end)
    }

    /// Starts to listen for the faults of the user, if they are given by hand.
    fn listen_for_faults(
        &self,
        cluster: &dyn Cluster,
        reporter: &mut dyn Reporter,
    ) -> Result<Option<ByHand>, HarnessError> {
        let Some(session) = self.session.clone() else { return Ok(None) };
        let run = &self.run_directory.path;
        let by_hand = ByHand::start(
            session,
            self.spec(),
            &self.assembly.system,
            cluster,
            run,
            |variables, namespace| {
                if let Some(orchestration) = cluster.orchestration() {
                    reporter.services(&orchestration.environment);
                }
                reporter.nodes(&variables.nodes, namespace.as_deref());
            },
        )?;
        Ok(Some(by_hand))
    }

    /// Starts the check that can end the run early. The simulator does without: it is faster than the check,
    /// and must repeat exactly.
    fn online_check(&self, reporter: &mut dyn Reporter) -> Option<OnlineCheck> {
        if !self.spec().fail_fast.unwrap_or_else(in_ci) || self.spec().on.properties().is_simulated {
            return None;
        }
        let workload = self.assembly.checked_workload(&self.faults).ok()?;
        match OnlineCheck::start(&self.run_directory.history_path(), workload.checkers) {
            Ok(check) => Some(check),
            Err(error) => {
                reporter.warning(&format!("--fail-fast has no effect: cannot check during the run: {error}"));
                None
            }
        }
    }
}

/// Returns whether this runs in a CI pipeline. CI systems set `CI`; users disable it with `CI=false`.
fn in_ci() -> bool {
    let ci = std::env::var("CI").unwrap_or_default();
    !matches!(ci.trim().to_ascii_lowercase().as_str(), "" | "0" | "false" | "no")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_has_no_password_and_an_unused_run_leaves_no_directory() {
        let store = tempfile::tempdir().unwrap();
        let place = store.path().join("new/store");
        let words = ["postgres", "--on", "local", "--nemesis", "none", "--store"];
        let words = [&words[..], &[place.to_str().unwrap(), "--client-option", "password=sesame"]].concat();
        let test = Test::from(crate::cli::spec_of_words(&words)).prepare().unwrap();
        assert!(test.run_directory.path.is_dir());
        let written = serde_json::to_string(&test.test_file()).unwrap();
        assert!(written.contains("\"password=…\"") && !written.contains("sesame"), "{written}");
        drop(test);
        assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
    }
}
