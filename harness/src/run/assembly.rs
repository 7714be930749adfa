//! Derives the parts of a run from a test. Runs with and without files are assembled here, so they have the
//! same history.

use super::Test;
use super::branch_points::BranchPoints;
use super::bursts;
use super::by_hand::ByHand;
use super::extension::Extension;
use super::interruptions::Interruptions;
use super::main_loop::{EndReason, Run, RunConfig};
use super::places::{Explored, Places, first_fault};
use crate::backends::nodes::maelstrom_programs;
use crate::backends::{Deployed, Disks};
use crate::check::analyze::{self, CheckSpec};
use crate::check::claims::{self, Demands};
use crate::check::limits;
use crate::check::reach::{self, Reach};
use crate::check::rules;
use crate::check::rules::progress::ProgressChecks;
use crate::check::tally::Tally;
use crate::report::results;
use crate::spec::faults::{self, FaultPlanner, PlannedFaults, RequestedFaults, strikes};
use crate::spec::rules::{Check, Method, Rules};
use crate::spec::{Faults, Operations, TestSpec, first_start, passwords, programs, scenario, setup, swarm};
use crate::store::observations::{Observations, Observer};
use crate::store::run_directory::{ApplicationFacts, RunDirectory};
use checkers::coverage::{ended_early, withhold};
use checkers::{Budget, Report, Verdict};
use cluster::internal::FaultSupport;
use cluster::{Cluster, HarnessError};
use history::internal::Kind;
use history::{FaultKind, History, Rng, Time};
use linux::virtual_time::internal::Depth;
use nemesis::internal::Intent;
use protocols::Bug;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;
use systems::internal::SystemSpec;
use tempfile::TempDir;
use workloads::api::is_api;
use workloads::own::NONE;
use workloads::{Settings, Workload};

/// A validated test, with the values that its seed has chosen.
pub struct Assembly {
    /// The test, with its seed and its number of nodes.
    pub test: Test,
    /// The faults and the seed, as far as the user has given them.
    pub given: String,
    pub system: SystemSpec,
    pub seed: u64,
    pub nodes: u16,
    pub spares: u16,
    pub requested: RequestedFaults,
    pub concurrency: u32,
    pub bug: Option<Bug>,
    pub workload: Workload,
    /// The consistency model to check; `None` for a workload of the user.
    pub level: Option<String>,
    /// The checks of the definition that apply to the workload.
    pub checks: Vec<Check>,
    pub application: ApplicationFacts,
    pub places: Places,
}

/// Where a run records its events, and who follows it.
pub struct Recording<'r> {
    /// Receives the history as text, unless `history` is given.
    pub sink: Box<dyn Write>,
    pub history: Option<&'r mut History>,
    /// Receives the plan if it changes.
    pub directory: Option<&'r RunDirectory>,
    pub observer: Option<&'r mut Observer>,
    pub on_progress: &'r mut dyn FnMut(Time, &Tally),
    /// Ends the main phase.
    pub stop_main: Option<Arc<AtomicBool>>,
    /// When the host copies the virtual machine in which this runs.
    pub copied_at: Option<Time>,
    /// The number of test suites that have not ended once in the main phase.
    pub jobs: Arc<AtomicUsize>,
    /// The checks for which the load goes on after the last repair.
    pub progress: Option<&'r mut ProgressChecks>,
    pub by_hand: Option<ByHand>,
}

/// The result of a simulated run that left no files.
#[derive(Debug)]
#[non_exhaustive]
pub struct Simulated {
    /// The worst verdict of the checkers.
    pub verdict: Verdict,
    /// The report of each checker.
    pub reports: Vec<Report>,
    /// The recorded history.
    pub history: History,
    /// Why the harness failed during the run, if it did.
    pub failure: Option<HarnessError>,
    pub(crate) reach: Reach,
    pub(crate) explored: Option<Explored>,
}

impl Simulated {
    /// Returns the checker that decided a verdict other than valid, with its first anomaly or else its
    /// summary.
    pub fn reason(&self) -> Option<String> {
        super::result::reason(&self.reports, self.verdict)
    }

    /// Returns whether the verdict is valid and the harness had no error.
    pub(crate) fn has_passed(&self) -> bool {
        self.verdict == Verdict::Valid && self.failure.is_none()
    }
}

impl Test {
    /// Returns the steps of the plan of a test that runs without files. It starts nothing.
    pub(crate) fn planned(self) -> Result<Vec<nemesis::internal::Step>, HarnessError> {
        Ok(Assembly::new(self)?.deploy(None)?.1.plan.0)
    }

    /// Returns the faults that the system tolerates in this test, its roles, and the test with what its seed
    /// chooses. It starts nothing.
    pub(crate) fn promised(self) -> Result<(Vec<Intent>, cluster::Roles, TestSpec), HarnessError> {
        let assembly = Assembly::new(self)?;
        let directory =
            (!assembly.test.spec.on.properties().runs_without_files).then(TempDir::new).transpose();
        let directory =
            directory.map_err(|error| HarnessError::new("create a temporary directory", error))?;

        let Assembly { test, system, nodes, requested, .. } = &assembly;
        let (_, support) = assembly.create(directory.as_ref().map(TempDir::path))?;
        let faults = FaultPlanner { spec: &test.spec, system, nodes: *nodes, support: &support }
            .promised(requested)?;
        Ok((faults, system.application().roles.clone(), assembly.test.spec))
    }
}

impl Assembly {
    /// Validates a test, and lets its seed choose what is left open.
    ///
    /// # Errors
    /// If an option is invalid.
    pub fn new(mut test: Test) -> Result<Assembly, HarnessError> {
        let own = test.protocol.map(|(info, _)| SystemSpec::Protocol(info));
        let system = own.clone().map_or_else(|| setup::system(&test.spec), Ok)?;
        if let Some(own) = &own {
            test.spec.on.backend().refuse(own)?;
        }
        test.spec.on = test.spec.on.for_system(&system);
        test.spec.refuse_without_effect()?;

        test.spec.command = passwords::reveal_in_command(&test.spec.command)
            .map_err(|why| HarnessError::new("use a password", why))?;
        if let Some(backend) = test.spec.on.options_mut() {
            backend.look_up()?;
        }

        let list = if let Faults::List(list) = &test.spec.faults { Some(list.clone()) } else { None };
        let given = results::variant(list, test.spec.seed.map(|seed| seed.to_string()));
        let seed = test.spec.seed.unwrap_or_else(random_seed);

        let mut spec = scenario::draw(test.spec, &system, seed)?;
        spec.nodes = setup::given_nodes(&spec, &system)?;
        let spec = faults::with_rate_of_applications(crate::spec::api::with_defaults(spec, &system), &system);
        let spec = swarm::draw(spec, &system, seed);
        let rng = Rng::new(seed);
        // Both may have drawn settings of the definition.
        let has_drawn = spec.swarm || scenario::of(&system).is_some();
        let system = if has_drawn && own.is_none() { setup::system(&spec)? } else { system };

        let spec = with_defaults_of_suites(spec, &system);
        let nodes = faults::number_of_nodes(&spec, &rng);
        setup::check_numbers(&spec, nodes)?;
        let concurrency = setup::concurrency(spec.concurrency(), nodes)?;
        setup::check_retry(&spec, &system)?;
        let bug = spec.bug.as_deref().map(|name| setup::bug(name, system.name())).transpose()?;

        let (workload, level) = match &test.workload {
            Some(make) => (make(&setup::settings(&spec, &system), rng.split("workload")), None),
            None => {
                setup::workload(&spec, &system, rng.split("workload")).map(|(it, level)| (it, Some(level)))?
            }
        };
        let requested = RequestedFaults::parse(&spec, &system, nodes, &rng)?;
        let spares = setup::spares(&spec, &system, nodes, &requested)?;
        let workload = match &spec.operations {
            _ if is_api(&workload) => workload,
            Some(given) => {
                Operations::of_input(given, concurrency, nodes + spares)?.replace_generators(workload)
            }
            None => bursts::of_seed(workload, &spec, &rng),
        };

        let (checks, mut application) =
            rules_of_test(&spec, (&system, nodes), &workload, test.only_check.as_ref())?;
        application.operations.take_if(|_| test.workload.is_some());

        test.spec = TestSpec { seed: Some(seed), nodes: Some(nodes), ..spec };
        test.spec.processors = test.spec.processors.or(test.spec.drawn_processors());
        test.spec.first_start = first_start::choose(&test.spec, &system, &requested, &rng)?;
        Ok(Assembly {
            places: Places::new(faults::registry(&system), strikes::parse(&test.spec, &system)?),
            test,
            given,
            system,
            seed,
            nodes,
            spares,
            requested,
            concurrency,
            bug,
            workload,
            level,
            checks,
            application,
        })
    }

    /// Creates what runs the nodes, and plans the faults. `run` is the run directory, unless the test runs
    /// without files.
    ///
    /// # Errors
    /// If the target cannot be used, or does not support a fault or a call.
    pub fn deploy(&self, run: Option<&Path>) -> Result<(Deployed, PlannedFaults), HarnessError> {
        let spec = &self.test.spec;
        let rng = Rng::new(self.seed);
        let (deployed, support) = self.create(run)?;
        let planner = FaultPlanner { spec, system: &self.system, nodes: self.nodes, support: &support };
        let faults = planner.plan(&self.requested, &rng)?;

        Interruptions::of(self).map_or(Ok(()), |it| it.check(&support))?;
        setup::check_calls(&self.workload, &self.system, &deployed.abilities())?;
        Ok((deployed, faults))
    }

    fn create(&self, run: Option<&Path>) -> Result<(Deployed, FaultSupport), HarnessError> {
        let deployed = self.test.spec.on.backend().deploy(&self.request(run)?)?;
        let support = FaultSupport::from(deployed.abilities()).with_named(deployed.named_faults());
        Ok((deployed, support))
    }

    /// Returns the description that repeats the run: also its faults are no longer left to the seed.
    pub fn reproducible(&self, faults: &PlannedFaults) -> TestSpec {
        let mut spec = self.test.spec.clone();
        spec.first_start.take_if(|it| {
            !matches!(it, live::internal::FirstStart::Killed(_))
                && spec.strikes.is_empty()
                && !faults.kinds.contains(&FaultKind::Crash.into())
        });
        let nemesis_interval = Some(faults.interval).filter(|_| !spec.faults.is_plan());
        match spec.faults.is_written() {
            true => TestSpec { nemesis_interval, ..spec },
            false => TestSpec {
                faults: Faults::List(faults.nemesis.clone()),
                swarm: false,
                nemesis_interval,
                ..spec
            },
        }
    }

    fn config(&self, faults: &PlannedFaults) -> RunConfig {
        let spec = &self.test.spec;
        // Virtual time costs next to nothing.
        let patience = if spec.on.properties().is_simulated { 10 } else { 1 };
        let start_seconds =
            if let SystemSpec::Defined(it) = &self.system { it.cluster.start_seconds } else { None };
        RunConfig {
            concurrency: self.concurrency,
            time: spec.time_limit.max(faults.end_of_moved()),
            timeout: spec.timeout(),
            heal: (patience * Duration::from_secs(15)).max(Duration::from_secs(start_seconds.unwrap_or(0))),
            finale: patience * Duration::from_secs(60),
            healing: !spec.no_heal,
        }
    }

    /// Runs all phases on a cluster that has started.
    ///
    /// # Errors
    /// If the history or the plan cannot be written.
    pub fn execute(
        &mut self,
        cluster: &mut dyn Cluster,
        faults: &mut PlannedFaults,
        recording: Recording<'_>,
        stop: &AtomicBool,
    ) -> Result<EndReason, HarnessError> {
        let Recording {
            sink,
            history,
            directory,
            observer,
            on_progress,
            stop_main,
            copied_at,
            jobs,
            progress,
            by_hand,
        } = recording;
        let spec = &self.test.spec;
        let rng = Rng::new(self.seed).split("nemesis");

        let config = self.config(faults);

        let own = spec.branch.iter().map(|branch| (Time::ZERO + branch.at, Some(branch.seed)));
        let due: Vec<_> = own.chain(copied_at.map(|time| (time, None))).collect();
        let branch_points = if !due.is_empty() {
            Some(BranchPoints {
                due,
                // Later faults are of the same kinds, also if the seed has drawn them.
                spec: self.reproducible(faults),
                system: self.system.clone(),
                nodes: self.nodes,
                support: FaultSupport::of(cluster),
                plan: faults.plan.clone(),
                run_directory: directory.cloned(),
            })
        } else {
            None
        };
        let on = spec.on.properties();
        let reports_leader = faults::has_elected_leaders(&self.system);
        let has_servers = !on.is_simulated || on.disks == Disks::Traced;
        let extend = |schedule| Extension::new(schedule, reports_leader, has_servers, rng.split("extension"));
        let mut extension = faults.extensible.clone().map(extend);
        if let Some(extension) = &mut extension {
            // Each further round would cost a pass of a test runner.
            extension.needs_faults = spec.strikes.is_empty() && !(faults.optional && faults.follows_requests);
        }

        let recovery = self.patience().unwrap_or_default();
        let interruptions = Interruptions::of(self);
        if spec.survey == Some(Depth::All) {
            self.places.survey_messages(cluster);
        }
        let run =
            Run::new(cluster, &mut self.workload, Default::default(), config, sink, on_progress, stop, rng)?;
        let mut run = run.planned(std::mem::take(&mut faults.plan), &mut self.places);
        if let Some(stop_main) = stop_main {
            run = run.stop_main_on(stop_main);
        }
        if let Some(observer) = observer {
            run = run.observed_by(observer);
        }
        let run = run.balanced(self.system.application().balance).following(jobs, by_hand, interruptions);
        let run =
            run.awaiting(progress.map(|checks| checks.with_given_operations(spec.operations.is_some())));
        let run = run.patient(spec.late_answers.unwrap_or_default(), faults.order, recovery);
        let summary = run.branching_at(branch_points).extended_by(extension.as_mut()).kept_in(history).run();

        let added = extension.map(|extension| extension.steps).filter(|steps| !steps.is_empty());
        added.zip(directory).map_or(Ok(()), |(steps, directory)| directory.extend_plan(&steps))?;
        Ok(summary.end_reason)
    }

    /// Returns the workload with new checkers, as `tribunal check` makes it.
    ///
    /// # Errors
    /// If it does not support the consistency model.
    pub fn checked_workload(&self, faults: &PlannedFaults) -> Result<Workload, HarnessError> {
        match (&self.test.workload, self.application.checked_workload(self.workload.name)) {
            (Some(make), _) => Ok(make(&Settings::default(), Rng::new(0))),
            (None, Some(own)) => Ok(own),
            (None, None) => self.check_spec(faults).workload(),
        }
    }

    fn check_spec(&self, faults: &PlannedFaults) -> CheckSpec {
        CheckSpec {
            workload: self.workload.name.to_owned(),
            expect: self.level.clone(),
            nemesis: if faults.optional { Vec::new() } else { faults.basic_kinds() },
            check_coverage: true,
            check_invariants: self.test.spec.on.properties().checks_invariants,
        }
    }

    /// Runs all checkers.
    ///
    /// # Errors
    /// Those of [`Assembly::checked_workload`].
    pub fn check(&self, history: &History, faults: &PlannedFaults) -> Result<Vec<Report>, HarnessError> {
        let budget = Budget::new(self.test.spec.time_budget, analyze::memory_limit_of_run());
        Ok(analyze::reports(history, &self.checked_workload(faults)?, &self.check_spec(faults), &budget))
    }

    /// Counts what a run of this test has reached.
    pub fn reach(&self, history: &History, faults: &PlannedFaults, observed: &Observations) -> Reach {
        let setting = reach::Setting {
            planned: faults.kinds.iter().map(ToString::to_string).collect(),
            own: self.system.application().own.faults(),
            roles: &self.system.application().roles,
            leaders: &observed.leaders,
            nodes: self.nodes,
            late_after: self
                .test
                .spec
                .late_answers
                .filter(|it| !it.is_zero())
                .map(|_| self.test.spec.timeout()),
        };
        Reach::of(history, &setting)
    }

    /// Returns what a search learns from the run, if one has requested it.
    pub fn explored(&mut self, history: &History) -> Option<Explored> {
        self.places.explored.hits.extend(strikes::of_hits(history).map(|(_, strike, _)| strike));
        self.test
            .spec
            .survey
            .map(|_| Explored { first_fault: first_fault(history), ..self.places.explored.clone() })
    }

    /// Returns a warning if some strikes have not hit, after [`Assembly::explored`]. A misspelt name shows in
    /// no other way.
    pub fn missed_strikes(&self) -> Option<String> {
        let mut missed = strikes::parse(&self.test.spec, &self.system).ok()?;
        missed.retain(|strike| !self.places.explored.hits.contains(&strike.to_string()));
        let first = missed.first()?.at.place;
        let count = missed.len();
        Some(format!(
            "{count} of the strikes had no effect, because no node reached their places in time; the first: {first}"
        ))
    }

    /// Returns the report on the limits of a program that speaks Maelstrom's protocol; none for other
    /// systems. `messages` is what [`Cluster::count_messages`] returned.
    pub fn check_limits(&self, history: &History, messages: Option<u64>) -> Option<Report> {
        let options = maelstrom_programs::options(programs::definition(&self.system)?).ok()?;
        let report = limits::report(&options.limits, history, messages?);
        // The limits are for the figures of a whole run.
        Some(if ended_early(history) { withhold(report, |_| true) } else { report })
    }

    /// Runs and checks the test in memory.
    ///
    /// # Errors
    /// If its target is not the simulator, or the run does not begin.
    pub fn simulate(mut self, stop: &AtomicBool) -> Result<Simulated, HarnessError> {
        if !self.test.spec.on.properties().runs_without_files {
            let why = format!("its target is {}, not the simulator", self.test.spec.on.name());
            return Err(HarnessError::new("run the test without files", why));
        }

        let (deployed, mut faults) = self.deploy(None)?;
        let mut cluster = deployed.into_cluster()?;
        cluster.start()?;

        let mut history = History::new();
        let mut observer = Observer::of_leaders();
        let recording = Recording {
            sink: Box::new(io::sink()),
            history: Some(&mut history),
            directory: None,
            observer: Some(&mut observer),
            on_progress: &mut |_, _| {},
            stop_main: None,
            copied_at: None,
            jobs: Arc::default(),
            progress: None,
            by_hand: None,
        };
        let end = self.execute(cluster.as_mut(), &mut faults, recording, stop)?;
        cluster.stop()?;

        let failure = if let EndReason::Failed(error) = end { Some(error) } else { None };
        let limits = Vec::from_iter(self.check_limits(&history, cluster.count_messages()));
        let named = rules::of_named_faults(&faults.required(|kind| matches!(kind, Kind::Named(_))), &history);
        let mut reports = [limits, self.check(&history, &faults)?, Vec::from_iter(named)].concat();
        let demands = Demands {
            faults: faults.required(|_| true),
            recovery: !self.test.spec.no_heal && self.test.spec.operations.is_none(),
            has_custom_operations: self.application.operations.is_some(),
            unreachable_file: None,
        };
        reports.extend(claims::of_run(&history, &reports, &demands));
        Ok(Simulated {
            verdict: Verdict::combine(reports.iter().map(|it| it.verdict)),
            reports,
            reach: self.reach(&history, &faults, &observer.finish(Vec::new())),
            explored: self.explored(&history),
            history,
            failure,
        })
    }
}

/// Fills in what differs if a suite or a service is the workload.
fn with_defaults_of_suites(mut spec: TestSpec, system: &SystemSpec) -> TestSpec {
    spec.allow_missing |= spec.faults == Faults::Default && faults::has_outside_load(&spec, system);
    if !spec.command.is_empty()
        && spec.steps.is_empty()
        && spec.on.properties().has_crash_points
        && !spec.faults.is_written()
    {
        spec.suite.interval.get_or_insert(crate::spec::suite::INTERVAL);
    }
    spec
}

/// Returns the checks of a test, and the names of its nodes, checks and operations.
fn rules_of_test(
    spec: &TestSpec,
    (system, nodes): (&SystemSpec, u16),
    workload: &Workload,
    only_check: Option<&String>,
) -> Result<(Vec<Check>, ApplicationFacts), HarnessError> {
    let rules = Rules::of_system(system).unwrap_or_default();
    let own = rules.workload(workload.name).map(|(_, own)| own.names());
    let own_model = is_api(workload);
    let mut checks = rules.checks_of(spec, workload.name);
    if let Some(name) = only_check {
        // A suite may be what gives the nodes the work that the check looks for.
        let needs_load = checks.iter().any(|it| {
            it.name == *name && matches!(it.method, Method::Progress(..) | Method::Assertions { .. })
        });
        checks.retain(|it| it.name == *name || needs_load && it.is_load());
    }

    // A program that speaks Maelstrom's protocol has both in its settings.
    let options = programs::definition(system).map(maelstrom_programs::options).transpose()?;
    let names = options.as_ref().map_or_else(|| Ok(system.application().roles.names()), |it| it.names(nodes));
    let limits = options.map(|_| limits::NAME.to_owned());

    let facts = ApplicationFacts {
        nodes: names.map_err(|why| HarnessError::new("name the nodes", why))?,
        checks: checks.iter().map(|check| check.name.clone()).chain(limits).collect(),
        faults: Vec::new(),
        operations: own.or_else(|| (workload.name == NONE || own_model).then(Vec::new)),
        own_model,
    };
    Ok((checks, facts))
}

/// Returns the seed of a test that has none.
fn random_seed() -> u64 {
    Rng::new(jiff::Timestamp::now().as_nanosecond() as u64).bits() >> 32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::spec_of_words;

    #[test]
    fn a_run_has_the_same_history_and_reports_with_and_without_files() {
        let store = tempfile::tempdir().unwrap();
        for (seed, protocol) in (1..).zip(protocols::catalog::PROTOCOLS) {
            let more = ["--swarm", "--branch=1s:4", "--no-heal"][seed as usize % 3];
            let spec =
                spec_of_words(&[protocol.name, "--on", "sim", "--time-limit", "2s", "--rate", "50", more]);
            let test = Test::from(spec).seed(seed).with(|spec| spec.store = store.path().to_owned());
            let stop = AtomicBool::new(false);
            let written = test.prepare().unwrap().run(&mut crate::Silent, &stop).unwrap();
            let simulated = test.simulate(&stop).unwrap();
            assert_eq!(simulated.history.digest().to_string(), written.analysis.digest, "{}", protocol.name);
            let verdicts =
                |reports: &[Report]| reports.iter().map(|it| (it.checker.clone(), it.verdict)).collect();
            let with: Vec<_> = verdicts(&written.analysis.reports);
            let without: Vec<_> = verdicts(&simulated.reports);
            assert_eq!(with, without, "{}", protocol.name);
        }
    }
}
