//! Builds the engine of a test with its parts, and runs it.

use super::Resolved;
use crate::backends::Disks;
use crate::check::rules::progress::ProgressChecks;
use crate::check::scenario::{self, Course};
use crate::check::stalls::Watch;
use crate::run::engine::{Clients, EndReason, Engine, EventStore, Journal, Part, RunConfig, State};
use crate::run::parts::acknowledgements::{Acknowledgements, Writes};
use crate::run::parts::aimed_load::AimedLoad;
use crate::run::parts::branch_points::{BranchPoint, BranchPoints};
use crate::run::parts::by_hand::ByHand;
use crate::run::parts::early_end::{EndOnFlag, EndWithWorkload};
use crate::run::parts::extension::{Extension, Rounds, situations};
use crate::run::parts::observation::{Observation, ProgressLine};
use crate::run::parts::pace::Pace;
use crate::run::parts::places::{Explored, Places};
use crate::run::parts::progress_checks::AwaitProgress;
use crate::run::parts::replacements::AwaitReplacements;
use crate::run::parts::scenario::ScenarioSteps;
use crate::run::parts::service::AwaitService;
use crate::run::parts::waits::LogWaits;
use crate::spec::faults::{self, PlannedFaults};
use crate::spec::protocol_settings::ProtocolSettings;
use crate::spec::rules::Rules;
use crate::store::observations::Observer;
use crate::store::run_directory::RunDirectory;
use cluster::{Cluster, HarnessError};
use history::{Rng, Time, Trigger};
use linux::virtual_time::Depth;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;
use systems::SystemSpec;

/// The time limits of repairs and of the final phase in real time.
const HEAL_LIMIT: Duration = Duration::from_secs(15);
const FINAL_LIMIT: Duration = Duration::from_secs(60);

/// The file in the run directory that lists the nodes of each zone.
const ZONES_FILE: &str = "zones.json";

/// Where a run records its events, and what observes or steers it from outside.
pub struct Recording<'r> {
    pub events: &'r mut dyn EventStore,
    /// Receives the plan if it changes.
    pub directory: Option<&'r RunDirectory>,
    pub observer: &'r mut Observer,
    pub progress_line: Option<ProgressLine<'r>>,
    /// A flag that ends the main phase when it becomes true.
    pub stop_main: Option<Arc<AtomicBool>>,
    /// When the host copies the virtual machine in which this runs.
    pub copied_at: Option<Time>,
    /// The number of test suites that have not ended once in the main phase.
    pub jobs: Arc<AtomicUsize>,
    /// The checks for which the load goes on after the last repair.
    pub progress: Option<&'r mut ProgressChecks>,
    /// Receives the faults that the user requests.
    pub by_hand: Option<ByHand>,
}

/// What the engine and its parts have found out, besides the history.
pub struct Executed {
    pub end: EndReason,
    /// How far the run has followed its scenario.
    pub course: Course,
    pub explored: Explored,
    /// The progress of the system, if it is followed.
    pub watch: Option<Watch>,
}

impl Resolved {
    /// Runs all phases on a cluster that has started.
    ///
    /// # Errors
    /// If the plan cannot be written.
    pub fn execute(
        &mut self,
        cluster: &mut dyn Cluster,
        faults: &mut PlannedFaults,
        recording: Recording<'_>,
        stop: &AtomicBool,
    ) -> Result<Executed, HarnessError> {
        let spec = &self.test.spec;
        let rng = Rng::new(self.seed).split("nemesis");
        let config = self.config(faults);
        let mut rounds = self.rounds(faults, cluster, &rng);
        // Only a plan that was drawn may be changed.
        let may_postpone = rounds.is_some();
        let mut places = self.places(cluster);
        let mut course = Course::default();
        let mut watch = self.watch();
        let patience = watch.as_ref().map(|watch| watch.terms.patience).unwrap_or_default();
        let policy = self.policy(faults, recording.by_hand.is_some());

        // The order matters: faults by hand are added before others are postponed, and branches follow the
        // extension.
        let mut parts: Vec<Box<dyn Part + '_>> = Vec::new();
        if recording.by_hand.is_some() {
            parts.push(Box::new(recording.by_hand));
        }
        if faults.order.paced {
            let has_replicas = !faults.order.sparse && cluster.nodes().len() > 1;
            parts.push(Box::new(Pace::new(config.heal, has_replicas)));
        }
        if let Some(checks) = recording.progress.filter(|checks| !checks.is_empty()) {
            let checks = checks.with_given_operations(spec.operations.is_some());
            parts.push(Box::new(AwaitProgress::new(checks, may_postpone)));
        } else if may_postpone && cluster.facts().orchestration.is_some() {
            parts.push(Box::new(AwaitReplacements));
        }
        if let Some(rounds) = &mut rounds {
            parts.push(Box::new(Extension::new(rounds, &self.workload, recording.jobs)));
        }
        if let Some(points) = self.branch_points(cluster, faults, recording.copied_at, recording.directory) {
            parts.push(Box::new(points));
        }
        if let Some(writes) = self.awaited_writes(faults) {
            parts.push(Box::new(Acknowledgements::new(writes)));
        }
        if let Some(interruptions) = self.interruptions() {
            parts.push(Box::new(interruptions));
        }
        if self.has_aimed_load(faults) {
            parts.push(Box::new(AimedLoad::new(rng.split("load"))));
        }
        if let Some(flag) = recording.stop_main {
            parts.push(Box::new(EndOnFlag(flag)));
        }
        let mut recovery = Some(if self.is_defined() && config.healing { patience } else { Duration::ZERO });
        if self.application.own_model {
            // The workload for an API ends by itself, and waits for the recovery itself.
            parts.push(Box::new(EndWithWorkload::default()));
            recovery = None;
        }
        if let Some(progress_line) = recording.progress_line {
            parts.push(Box::new(progress_line));
        }
        parts.push(Box::new(Observation(recording.observer)));
        parts.push(Box::new(&mut places));
        if tracing::enabled!(tracing::Level::DEBUG) {
            parts.push(Box::new(LogWaits::default()));
        }

        let members_of_zones =
            self.zones.as_ref().map(|zones| zones.members(&cluster.nodes())).unwrap_or_default();
        if let Some(directory) = recording.directory
            && self.zones.is_some()
        {
            directory.write_json(ZONES_FILE, &members_of_zones)?;
        }
        if let Some(scenario) = &self.scenario {
            let run = recording.directory.map(|directory| directory.path.as_path());
            let variant = ProtocolSettings::of(&self.test.spec, &self.system)?.variant;
            let steps = ScenarioSteps::new(scenario, &mut course, &self.system, run, rng.split("scenario"))
                .with_variant(variant);
            parts.insert(0, Box::new(steps.with_zones(members_of_zones)));
        }
        // It comes first, because the scenario and the extension act on its decisions.
        if let Some(watch) = &mut watch {
            parts.insert(0, Box::new(AwaitService::new(watch, policy)));
        }
        let clients = self.clients(cluster, &rng);
        let mut state = State::new(cluster, config, clients, Journal::new(recording.events), stop);
        state.service.patience = patience;
        let engine = Engine { state, workload: &mut self.workload, rng, recovery, parts };
        let end = engine.run(std::mem::take(&mut faults.plan), self.strikes.clone());

        if let Some(rounds) = rounds
            && let Some(directory) = recording.directory
            && !rounds.steps.is_empty()
        {
            directory.extend_plan(&rounds.steps)?;
        }
        if self.scenario.is_some()
            && let Some(directory) = recording.directory
        {
            directory.write_json(scenario::FILE, &course)?;
        }
        Ok(Executed { end, course, explored: places.explored, watch })
    }

    /// Returns whether the clients make few calls except at faults: if the nodes are simulated servers, and
    /// nothing else decides how many calls there are.
    pub fn has_aimed_load(&self, faults: &PlannedFaults) -> bool {
        let spec = &self.test.spec;
        let draws_calls = spec.operations.is_none()
            && self.scenario.is_none()
            && !self.application.own_model
            && self.workload.name != workloads::own::NONE;
        // A strike needs calls at a moment that is not known beforehand.
        let has_timed_faults = !faults.kinds.is_empty() && spec.strikes.is_empty();
        spec.has_simulated_servers() && !spec.has_chosen_rate() && draws_calls && has_timed_faults
    }

    fn clients(&self, cluster: &dyn Cluster, rng: &Rng) -> Clients {
        let mut clients = Clients::new(self.concurrency, cluster.client_nodes(), rng);
        clients.balance = self.system.application().balance;
        if let Some(zones) = &self.zones {
            clients.set_zones(Arc::clone(zones));
        }
        clients.accept_late_answers(self.test.spec.late_answers.unwrap_or_default());
        clients
    }

    /// Returns the calls for whose acknowledgements faults may wait; `None` if no fault does.
    fn awaited_writes(&self, faults: &PlannedFaults) -> Option<Writes> {
        let of_steps = faults.plan.0.iter().map(|step| step.when);
        let of_rounds =
            faults.extensible.iter().flat_map(|schedule| &schedule.faults).map(|fault| fault.when);
        let is_awaited = of_steps.chain(of_rounds).any(|when| when == Some(Trigger::Acknowledged));
        // A scenario adds its steps during the run.
        if !is_awaited && self.scenario.is_none() {
            return None;
        }

        if self.application.own_model {
            let has_last_writes = faults::last_writes(&self.test.spec, &self.system).is_some();
            return Some(if has_last_writes { Writes::LastOfApi } else { Writes::Requests });
        }
        let rules = Rules::of_system(&self.system).unwrap_or_default();
        let reads = rules.workload(self.workload.name).map(|(_, custom)| custom.reads());
        Some(Writes::Calls(reads.unwrap_or_default()))
    }

    /// Returns the part that surveys places, and passes strikes to the simulator of servers.
    fn places(&self, cluster: &dyn Cluster) -> Places {
        let mut places = Places::new(faults::registry(&self.system));
        if self.test.spec.survey == Some(Depth::All) {
            places.survey_messages(cluster);
        }
        places
    }

    fn config(&self, faults: &PlannedFaults) -> RunConfig {
        let spec = &self.test.spec;
        // Virtual time costs next to nothing.
        let factor = if spec.on.properties().is_simulated { 10 } else { 1 };
        // Also for simulated servers, the final phase must outlast the patience with participants in doubt.
        let final_factor = if linux::virtual_time::is_inside() { 10 } else { factor };
        let start_seconds = match &self.system {
            SystemSpec::Defined(definition) => definition.cluster.start_seconds.unwrap_or(0),
            _ => 0,
        };
        RunConfig {
            concurrency: self.concurrency,
            time: spec.time_limit.max(faults.end_of_moved()),
            timeout: spec.timeout(),
            heal: (factor * HEAL_LIMIT).max(Duration::from_secs(start_seconds)),
            finale: final_factor * FINAL_LIMIT,
            healing: !spec.no_heal,
        }
    }

    /// Returns what draws the faults of an extended main phase; `None` if the plan cannot be extended.
    fn rounds(&self, faults: &PlannedFaults, cluster: &dyn Cluster, rng: &Rng) -> Option<Rounds> {
        let spec = &self.test.spec;
        let target = spec.on.properties();
        let reports_leader = faults::has_elected_leaders(&self.system);
        let has_servers = !target.is_simulated || target.disks == Disks::Traced;
        let schedule = faults.extensible.as_ref()?;
        let mut rounds = Rounds::new(schedule.clone(), reports_leader, has_servers, rng.split("extension"));

        // Faults without effect cause no further round if the run has strikes, or if they are optional and
        // aimed at the requests of a test suite. There, each round would cost one more execution of the
        // suite.
        rounds.needs_faults = spec.strikes.is_empty() && !(faults.optional && faults.follows_requests);

        if rounds.needs_faults && self.owes_nonblocking() {
            rounds.situations = situations::failed_coordinators(schedule, &cluster.abilities().messages);
        } else if rounds.needs_faults && self.workload.name == "election" && self.is_defined() {
            rounds.situations = situations::restart_in_isolation(schedule, reports_leader);
        }
        Some(rounds)
    }

    /// Returns the moments from which the run continues with other seeds, if it has any.
    fn branch_points(
        &self,
        cluster: &dyn Cluster,
        faults: &PlannedFaults,
        copied_at: Option<Time>,
        directory: Option<&RunDirectory>,
    ) -> Option<BranchPoints> {
        let mut due = Vec::new();
        for branch in &self.test.spec.branch {
            due.push(BranchPoint { time: Time::ZERO + branch.at, seed: Some(branch.seed) });
        }
        due.extend(copied_at.map(|time| BranchPoint { time, seed: None }));
        if due.is_empty() {
            return None;
        }

        Some(BranchPoints {
            due,
            // Later faults are of the same kinds, also if the seed has drawn them.
            spec: self.reproducible(faults),
            system: self.system.clone(),
            nodes: self.nodes,
            support: cluster.abilities(),
            plan: faults.plan.clone(),
            run_directory: directory.cloned(),
        })
    }
}
