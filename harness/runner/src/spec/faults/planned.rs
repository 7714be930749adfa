//! Draws the plan of a run from the faults that were requested and those that its cluster supports.
//!
//! [`FaultPlanner::plan`] first builds a *schedule*: the faults to draw from, with their interval and order.
//! It checks the schedule against the cluster, and then draws the *plan*: the list of timed steps that inject
//! and repair faults. If the user has given a plan, that plan is checked and used instead.
//!
//! With `--swarm`, the seed also chooses a subset of the faults, or a *theme*, which is a fixed set of faults
//! that fit together. A *strike* is a fault that waits until a thread reaches a given place in a program. An
//! *application* is a system with several roles and no documented guarantees. Note that a `Request` is a
//! requested fault, whereas the fault `request` fails network requests.

use super::defaults::DEFAULT_FAULTS;
use super::requested::{RequestedFaults, faults_of_scenario, with_hint};
use super::tolerated::{
    ONLY_OF_REQUESTS, crash_loops, documented_faults, is_application, left_out, obstacle, tolerated_faults,
};
use super::{check_leader, registry, strikes};
use crate::spec::TestSpec;
use crate::spec::themes::Theme;
use cluster::{Abilities, HarnessError};
use history::{FaultKind, Rng, Trigger};
use nemesis::{
    Effect, Intent, NamedEnd, Need, NemesisFile, Order, Plan, Request, Schedule, Selection, Step, describe,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systems::SystemSpec;

/// The default average duration of a fault.
pub const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);
/// The average duration of a fault in a run in which only network requests fail.
const REQUESTS_INTERVAL: Duration = Duration::from_secs(1);
/// The share of a swarm's runs that get all faults of their scenario.
const WHOLE_SCENARIO_SHARE: f64 = 0.6;

/// The faults of a run: those that were requested, and the plan of when each is injected.
#[derive(Debug)]
pub struct PlannedFaults {
    /// The faults as a list for `--nemesis`; `none` if the run follows a given plan.
    pub nemesis: String,
    /// The kinds of faults that the run injects.
    pub kinds: Vec<FaultKind>,
    /// The plan of the run: which fault is injected when.
    pub plan: Plan,
    /// The average duration of a fault, and the average time from the beginning of one fault to that of the
    /// next.
    pub interval: Duration,
    /// The requested faults that the target does not support, with the reason.
    pub missing: BTreeMap<FaultKind, String>,
    /// The faults that would have been chosen for the user, but not with this system, target or number of
    /// nodes; with the reason.
    pub left_out: BTreeMap<FaultKind, String>,
    /// The kinds that the user's definition lists and that the run cannot have, each with the remedy.
    pub unplanned: BTreeMap<String, String>,
    /// Whether only the seed chose the kinds, so that none of them has to take effect.
    pub optional: bool,
    /// What the plan was drawn from, if the main phase may be extended to make up for faults without effect.
    pub extensible: Option<Schedule>,
    /// How the faults follow each other.
    pub order: Order,
    /// Whether [`PlannedFaults::meet_requests`] has moved faults of the plan.
    pub follows_requests: bool,
}

/// What the faults of a run are planned for.
#[derive(Clone, Copy)]
pub struct FaultPlanner<'p> {
    pub spec: &'p TestSpec,
    pub system: &'p SystemSpec,
    pub nodes: u16,
    pub support: &'p Abilities,
}

impl PlannedFaults {
    /// Moves faults of a drawn plan so that they hit a test suite. An execution of the suite begins after
    /// each `interval`, and may take only milliseconds of virtual time, so faults at random times would miss
    /// it.
    ///
    /// `requests` are the times of the suite's network requests, in milliseconds since the beginning of an
    /// execution. For each execution, the next fault is moved to a random one of these times.
    pub fn meet_requests(&mut self, requests: &[u64], interval: Duration, mut rng: Rng) {
        let steps = &mut self.plan.0;
        let mut begin = history::Time::ZERO;
        while let Some(index) = steps.iter().position(|step| step.at >= begin && !step.action.is_repair()) {
            let Some(request) = rng.pick(requests) else { return };
            if interval.is_zero() {
                return;
            }
            let kind = steps[index].action.kind();
            let drawn = steps[index].at;
            let moved = begin + Duration::from_millis(*request);

            // An earlier fault of the kind must end first, and the moved fault keeps its duration.
            for earlier in steps[..index].iter_mut().filter(|step| repairs(step, &kind)) {
                earlier.at = earlier.at.min(moved);
            }
            if let Some(repair) = steps[index..].iter_mut().find(|step| repairs(step, &kind)) {
                repair.at = moved + repair.at.since(drawn);
            }
            steps[index].at = moved;
            steps.sort_by_key(|step| step.at);

            self.follows_requests = true;
            while begin <= moved {
                begin = begin + interval;
            }
        }
    }

    /// Returns the time of the last step if faults were moved to requests, and otherwise zero. With a long
    /// suite, that time is after the time limit.
    pub fn end_of_moved(&self) -> Duration {
        match self.plan.0.last() {
            Some(last) if self.follows_requests => last.at.since(history::Time::ZERO),
            _ => Duration::ZERO,
        }
    }

    /// Returns whether one of the faults has this need.
    pub fn needs(&self, need: Need) -> bool {
        self.kinds.iter().any(|kind| describe(*kind).needs.contains(&need))
    }
}

impl FaultPlanner<'_> {
    /// Plans the requested faults. `rng` chooses what they leave open.
    ///
    /// # Errors
    /// If the cluster lacks something that they name, or does not support one of them.
    pub fn plan(self, requested: &RequestedFaults, rng: &Rng) -> Result<PlannedFaults, HarnessError> {
        let mut schedule = self.schedule(requested, rng)?;
        let mut given = match requested {
            RequestedFaults::Plan(plan) => Some(plan.clone()),
            RequestedFaults::Default(defaults) if defaults.is_for_api => {
                Some(self.plan_of_api(defaults, rng))
            }
            _ => None,
        };
        let given_steps = given.as_ref().map_or(&[][..], |plan| &plan.0);
        self.check_faults(&schedule, given_steps)
            .map_err(|why| HarnessError::new("inject the requested faults", why))?;
        self.check_strikes()?;

        // Remove the kinds that the target does not support. That is an error without `--allow-missing`.
        let mut kinds: BTreeSet<FaultKind> = schedule.requests().map(|request| request.intent.kind).collect();
        kinds.extend(given_steps.iter().map(|step| step.action.kind()));
        let missing = self.missing(&kinds)?;
        kinds.retain(|kind| !missing.contains_key(kind));
        schedule.retain(|request| kinds.contains(&request.intent.kind));
        if let Some(plan) = &mut given {
            plan.0.retain(|step| kinds.contains(&step.action.kind()));
        }

        if self.system.reports_leader() && !super::has_elected_leaders(self.system) {
            given = given.map(Plan::without_leaders);
        }

        // The main phase may be extended, unless the user has chosen when faults or operations end.
        let is_extensible = given.is_none()
            && self.spec.operations.is_none()
            && schedule.timing.stop.is_none()
            && !self.spec.no_heal;
        let optional = matches!(requested, RequestedFaults::Tolerated)
            || (self.spec.allow_missing && has_outside_load(self.spec, self.system))
            || (self.spec.swarm && self.has_faults_of_scenario());
        let plan = match given {
            Some(plan) => plan,
            None => self.draw(&schedule, rng)?,
        };

        Ok(PlannedFaults {
            nemesis: registry(self.system).print_list(&schedule),
            unplanned: self.unplanned(requested, &kinds),
            kinds: kinds.into_iter().collect(),
            plan,
            interval: schedule.interval,
            missing,
            left_out: self.left_out(requested)?,
            optional,
            follows_requests: false,
            order: schedule.order,
            extensible: if is_extensible { Some(for_extension(schedule)) } else { None },
        })
    }

    /// Checks that the cluster has all that the requests of a schedule and the steps of a given plan name.
    fn check_faults(self, schedule: &Schedule, steps: &[Step]) -> Result<(), String> {
        for request in schedule.requests() {
            self.check_request(request)?;
        }
        for step in steps {
            self.check_parts(&step.action.kind(), step.action.intent(), step.when)?;
        }
        Ok(())
    }

    fn check_strikes(self) -> Result<(), HarnessError> {
        for strike in strikes::parse(self.spec, self.system)? {
            self.check_request(&strike.fault).map_err(strikes::refused)?;
            self.support.check(&strike.fault.intent.kind).map_err(strikes::refused)?;
        }
        Ok(())
    }

    /// Returns the faults from which a swarm would draw, without their triggers and times.
    ///
    /// # Errors
    /// If the definition names an unknown one.
    pub fn promised(self, requested: &RequestedFaults) -> Result<Vec<Intent>, HarnessError> {
        let tolerated = tolerated_faults(self.system, self.support)?;
        let all = if let RequestedFaults::Listed(file) = requested {
            file.list.faults.or_all(&tolerated)
        } else {
            &tolerated
        };
        let mut faults = self.possible(all.to_vec());
        if self.has_only_requests(requested) {
            faults.retain(|fault| fault.intent.kind == FaultKind::Pause);
        }
        Ok(faults.into_iter().map(|fault| fault.intent).collect())
    }

    /// Draws the intent for a fault that is to be injected at once.
    ///
    /// # Errors
    /// If its text is invalid, or this cluster cannot have it.
    pub fn intent(self, text: &str, rng: &mut Rng) -> Result<Intent, String> {
        let choices = registry(self.system).parse(text).map_err(|error| with_hint(&error))?;
        for request in &choices {
            self.check_request(request)?;
        }
        check_leader(self.system, &choices).map_err(|error| error.why)?;

        let request = match rng.pick(&choices) {
            Some(request) if request.when.is_none() && !request.has_own_timing() => request,
            _ => {
                return Err(format!(
                    "{text}: name a fault without `@`, weight and lasting, such as kill:one"
                ));
            }
        };
        self.support.check(&request.intent.kind).map_err(|why| format!("{text}: {why}"))?;
        Ok(request.draw_once(rng))
    }

    /// Returns the faults of this run with their timing: those that were requested, or the part of them that
    /// a swarm draws.
    fn schedule(self, requested: &RequestedFaults, rng: &Rng) -> Result<Schedule, HarnessError> {
        let FaultPlanner { spec, system, nodes, support } = self;
        let interval = self.interval(rng);
        if self.has_only_requests(requested) {
            let interval = match spec.nemesis_interval {
                Some(chosen) if spec.strikes.is_empty() => chosen,
                _ => REQUESTS_INTERVAL,
            };
            return self.schedule_of_theme(ONLY_OF_REQUESTS, interval);
        }
        if let Some(theme) = Theme::of(spec, system) {
            return self.schedule_of_theme(&theme.list(system), interval);
        }

        let schedule = match requested {
            RequestedFaults::Plan(_) => return Ok(Schedule::new(Vec::new(), interval)),
            RequestedFaults::Listed(file) => {
                file.schedule(&self.possible(tolerated_faults(system, support)?), interval)
            }
            RequestedFaults::Tolerated => {
                let faults = [documented_faults(system, support)?, crash_loops(system)].concat();
                Schedule::new(self.possible(faults), interval)
            }
            RequestedFaults::Default(defaults) => self.default_schedule(defaults, interval)?,
        };
        check_leader(system, schedule.requests())?;
        self.check_tour(&schedule)?;
        // Swarms draw duels and tours for a known number of nodes, and both need leaders.
        let schedule = Schedule { nodes: if system.reports_leader() { nodes } else { 0 }, ..schedule };

        // A scenario may list the faults that a bug needs together, and a swarm would seldom keep all of
        // them.
        let takes_all = self.has_faults_of_scenario()
            && spec.strikes.is_empty()
            && rng.split("whole scenario").coin(WHOLE_SCENARIO_SHARE);
        let mut schedule = if !spec.swarm || takes_all {
            schedule
        } else if spec.faults.is_written() {
            // A nemesis file has its own times.
            schedule.swarm(&support.messages, rng)
        } else {
            schedule.swarm_with_races(&support.messages, !spec.on.properties().is_simulated, rng)
        };

        // Strikes need servers that run and have work, so the other faults are sparse.
        let is_struck = spec.swarm
            && !spec.strikes.is_empty()
            && !spec.on.properties().is_simulated
            && !spec.faults.is_written();
        if is_struck && (nodes == 1 || !spec.seed.is_some_and(strikes::is_blind)) {
            schedule.order = Order { sparse: true, paced: schedule.order.paced, ..Order::default() };
        }
        // A swarm may add a fault that needs a leader.
        schedule.retain(|fault| !fault.needs_leader() || system.reports_leader());
        // And it may leave out the partitions of which a tour consists.
        let has_partition = schedule.requests().any(|fault| fault.intent.effect() == Effect::Partition);
        schedule.order.tour &= has_partition;
        Ok(schedule)
    }

    /// Returns the schedule of the faults in `list`, which the seed has chosen as a whole.
    fn schedule_of_theme(self, list: &str, interval: Duration) -> Result<Schedule, HarnessError> {
        let list = registry(self.system)
            .parse_list(list)
            .map_err(|error| HarnessError::new("use the theme of this seed", with_hint(&error)))?;
        let mut schedule = NemesisFile::from(list).schedule(&[], interval);
        schedule.retain(|fault| fault.check_messages(&self.support.messages).is_ok());
        Ok(Schedule { faults: self.possible(schedule.faults), ..schedule })
    }

    /// Returns whether a default fault can be chosen for this cluster, with its trigger and its links.
    pub(super) fn can_plan(self, fault: &Request) -> bool {
        obstacle(fault, self.system, self.nodes, self.support).is_none()
            && self.check_parts(&fault.intent.kind, Some(&fault.intent), fault.when).is_ok()
    }

    /// Keeps the faults that can be chosen for this cluster.
    fn possible(self, mut faults: Vec<Request>) -> Vec<Request> {
        faults.retain(|fault| obstacle(fault, self.system, self.nodes, self.support).is_none());
        faults
    }

    /// Returns whether this run fails only network requests, and leaves all nodes of an application running.
    /// Half of the seeds of a swarm do so.
    fn has_only_requests(self, requested: &RequestedFaults) -> bool {
        let has_turn = matches!(requested, RequestedFaults::Tolerated)
            && self.spec.seed.is_some_and(|seed| matches!(seed % 4, 1 | 2));
        has_turn && is_application(self.system) && self.support.check(&FaultKind::Request).is_ok()
    }

    /// Returns the interval of faults. The services of an application take seconds to come back.
    fn interval(self, rng: &Rng) -> Duration {
        let shortest = if is_application(self.system) { DEFAULT_INTERVAL / 2 } else { Duration::ZERO };
        let usual = if self.spec.swarm {
            nemesis::swarm_interval(DEFAULT_INTERVAL, rng).max(shortest)
        } else {
            DEFAULT_INTERVAL
        };
        self.spec.nemesis_interval.unwrap_or(usual)
    }

    fn check_tour(self, schedule: &Schedule) -> Result<(), HarnessError> {
        let has_partition = schedule.requests().any(|request| request.intent.kind == FaultKind::Partition);
        if schedule.order.tour && !(has_partition && self.nodes >= 3 && self.system.reports_leader()) {
            let why = "it needs partition among the faults, at least three nodes, and a system that reports its leader";
            return Err(HarnessError::new("use tour", why));
        }
        Ok(())
    }

    fn has_faults_of_scenario(self) -> bool {
        faults_of_scenario(self.spec, self.system).is_some()
    }

    fn draw(self, schedule: &Schedule, rng: &Rng) -> Result<Plan, HarnessError> {
        let plan = schedule.plan(self.spec.time_limit, rng.split("plan")).map_err(|why| {
            HarnessError::new("plan the faults", why)
                .advise("Use a shorter --time-limit or a longer --nemesis-interval, and `tribunal sweep` for many runs.")
        })?;
        Ok(if super::has_elected_leaders(self.system) { plan } else { plan.without_leaders() })
    }

    /// Checks that the cluster has all that a request names.
    fn check_request(self, request: &Request) -> Result<(), String> {
        let named = request
            .intent
            .check_nodes(self.nodes)
            .and_then(|()| request.check_messages(&self.support.messages));
        named.map_err(|why| format!("{}: {why}", registry(self.system).print(request)))?;
        self.check_parts(&request.intent.kind, Some(&request.intent), request.when)
    }

    /// Checks that the system and the target support the kind, the trigger `when` and the link ends of a
    /// fault. Both requested faults and the steps of a given plan have these parts.
    pub(super) fn check_parts(
        self,
        kind: &FaultKind,
        intent: Option<&Intent>,
        when: Option<Trigger>,
    ) -> Result<(), String> {
        // Only the objects of a plan and the tables of a nemesis file can name a fault that the definition
        // lacks.
        if kind.is_custom() && !self.system.application().own.faults().contains_key(kind.name()) {
            return Err(format!("{} has no [[fault]] {:?}", self.system.name(), kind.name()));
        }

        let properties = self.spec.on.properties();
        let custom = &self.system.application().own;
        let is_call = when.is_some_and(|trigger| custom.crash_point(&trigger.to_string()).is_some());
        if is_call && !properties.has_crash_points {
            return Err(
                "a fault can wait for a system call only with --on sim, and for a system with a definition"
                    .to_owned(),
            );
        }
        if let Some(Trigger::Place(at)) = when {
            if at.of_role().is_some() {
                if !properties.is_simulated {
                    return Err(format!(
                        "{} is a place of protocols and nodes for Maelstrom with --on sim",
                        at.place
                    ));
                }
            } else if !properties.has_crash_points || properties.is_simulated {
                let why = "a fault can wait for a place in a program only with --on sim, and for a server with a definition";
                return Err(why.to_owned());
            }
        }
        if matches!(when, Some(Trigger::Log(_))) && !properties.has_live_logs {
            let why = "triggers need the logs of nodes, which arrive from other hosts only when they exit; use --on netns";
            return Err(why.to_owned());
        }
        if intent.is_some_and(|intent| intent.named_ends().contains(&NamedEnd::Clients))
            && !properties.cuts_client_links
        {
            return Err("links of clients can be cut only with --on netns, docker, kubernetes or vm, and for servers with --on sim".to_owned());
        }
        Ok(())
    }

    /// Returns the kinds that the cluster does not support, each with the reason. Without `--allow-missing`,
    /// such a kind is an error.
    fn missing(self, kinds: &BTreeSet<FaultKind>) -> Result<BTreeMap<FaultKind, String>, HarnessError> {
        let mut missing = BTreeMap::new();
        for kind in kinds {
            let Err(why) = self.support.check(kind) else { continue };
            if !self.spec.allow_missing {
                let advice = "`tribunal doctor` shows what each target supports; --allow-missing continues without this fault.";
                return Err(HarnessError::new(format!("inject {kind}"), why).advise(advice));
            }
            missing.insert(*kind, why);
        }
        Ok(missing)
    }

    /// Returns the kinds that are left out although the user did not exclude them, each with the reason.
    fn left_out(self, requested: &RequestedFaults) -> Result<BTreeMap<FaultKind, String>, HarnessError> {
        let defaults = match requested {
            RequestedFaults::Default(defaults) => Some(defaults),
            RequestedFaults::Tolerated => None,
            RequestedFaults::Listed(file) if file.list.faults == Selection::All => None,
            RequestedFaults::Listed(_) | RequestedFaults::Plan(_) => return Ok(BTreeMap::new()),
        };
        let is_wanted = |kind: &FaultKind| {
            defaults.is_none_or(|defaults| {
                defaults.has(*kind) || !defaults.is_for_api && DEFAULT_FAULTS.contains(kind)
            })
        };
        left_out(is_wanted, self.system, self.nodes, self.support)
    }
}

/// Returns whether a suite or a service gives the system its work. Some kinds of faults may then find nothing
/// to hit.
pub fn has_outside_load(spec: &TestSpec, system: &SystemSpec) -> bool {
    let application = system.application();
    !spec.command.is_empty() || (application.compose.is_some() && !application.has_client)
}

/// Returns whether a step is the repair of faults of this kind.
fn repairs(step: &Step, kind: &FaultKind) -> bool {
    step.action.is_repair() && step.action.kind() == *kind
}

/// Returns the schedule for extending the main phase, in which the faults that have not taken effect yet are
/// tried again.
fn for_extension(mut schedule: Schedule) -> Schedule {
    schedule.faults.append(&mut schedule.last);
    // Of the order, `together` stays. `paced` stays in a sparse schedule, to keep faults from overlapping.
    let Order { together, paced, sparse, .. } = schedule.order;
    Schedule { order: Order { together, paced: paced && sparse, ..Order::default() }, ..schedule }
}
