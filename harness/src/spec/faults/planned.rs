//! Draws the plan of a run from the faults that were requested and those that its cluster supports.

use super::requested::{RequestedFaults, faults_of_scenario, with_hint};
use super::tolerated::{
    ONLY_OF_REQUESTS, crash_loops, documented_faults, is_application, is_default, left_out, obstacle,
    replaces_pods, tolerated_faults,
};
use super::{check_leader, registry, strikes};
use crate::spec::TestSpec;
use crate::spec::themes::Theme;
use cluster::HarnessError;
use cluster::internal::FaultSupport;
use history::internal::{End, Kind, Trigger};
use history::{FaultKind, Rng};
use nemesis::internal::{
    Effect, Intent, Need, NemesisFile, Order, Plan, Request, Schedule, Selection, describe,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systems::internal::SystemSpec;

/// The default average duration of a fault.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);

/// The faults of a run: those that were requested, and the plan of when each is injected.
#[derive(Debug)]
pub struct PlannedFaults {
    /// The faults as a list for `--nemesis`; `none` if the run follows a given plan.
    pub nemesis: String,
    /// The kinds of faults that the run injects.
    pub kinds: Vec<Kind>,
    /// The plan of the run: which fault is injected when.
    pub plan: Plan,
    /// The average duration of a fault, and the average time from the beginning of one fault to that of the
    /// next.
    pub interval: Duration,
    /// The requested faults that the target does not support, with the reason.
    pub missing: BTreeMap<Kind, String>,
    /// The faults that would have been chosen for the user, but not with this system, target or number of
    /// nodes; with the reason.
    pub left_out: BTreeMap<Kind, String>,
    /// Whether only the seed chose the kinds, so that none of them has to take effect.
    pub optional: bool,
    /// What the plan was drawn from, if the main phase may be extended to make up for faults without effect.
    pub extensible: Option<Schedule>,
    /// How its faults follow each other.
    pub order: Order,
    /// Whether [`PlannedFaults::meet_requests`] has moved some of them.
    pub follows_requests: bool,
}

/// What the faults of a run are planned for.
#[derive(Clone, Copy)]
pub struct FaultPlanner<'p> {
    pub spec: &'p TestSpec,
    pub system: &'p SystemSpec,
    pub nodes: u16,
    pub support: &'p FaultSupport,
}

impl PlannedFaults {
    /// Moves a fault of a drawn plan to a random one of the `requests` of each pass of a suite. A pass begins
    /// after each `interval`, and may take only milliseconds of virtual time, so faults by the clock would
    /// miss it.
    pub fn meet_requests(&mut self, requests: &[u64], interval: Duration, mut rng: Rng) {
        let steps = &mut self.plan.0;
        let mut begin = history::Time::ZERO;
        while let Some(place) = steps.iter().position(|it| it.at >= begin && !it.action.is_repair()) {
            let Some(request) = rng.pick(requests).filter(|_| !interval.is_zero()) else { return };
            let kind = steps[place].action.kind();
            let drawn = steps[place].at;
            let moved = begin + Duration::from_millis(*request);

            // An earlier fault of the kind must end first, and this one lasts as long as it was to.
            let is_repair =
                |it: &&mut nemesis::internal::Step| it.action.is_repair() && it.action.kind() == kind;
            for earlier in steps[..place].iter_mut().filter(is_repair) {
                earlier.at = earlier.at.min(moved);
            }
            if let Some(repair) = steps[place..].iter_mut().find(is_repair) {
                repair.at = moved + repair.at.since(drawn);
            }
            steps[place].at = moved;
            steps.sort_by_key(|step| step.at);

            self.follows_requests = true;
            while begin <= moved {
                begin = begin + interval;
            }
        }
    }

    /// Returns when the faults that follow requests are over. With a long suite, that is after the time
    /// limit.
    pub fn end_of_moved(&self) -> Duration {
        let last = self.plan.0.last().filter(|_| self.follows_requests);
        last.map_or(Duration::ZERO, |it| it.at.since(history::Time::ZERO))
    }

    /// Returns whether one of the faults has this need.
    pub fn needs(&self, need: Need) -> bool {
        self.kinds.iter().any(|kind| describe(kind).needs.contains(&need))
    }

    /// Returns those kinds that the released types can name.
    pub fn basic_kinds(&self) -> Vec<FaultKind> {
        self.kinds.iter().filter_map(Kind::basic).collect()
    }

    /// Returns the names of those kinds that `is_selected` accepts and that must take effect.
    pub fn required(&self, is_selected: impl Fn(&Kind) -> bool) -> Vec<String> {
        self.kinds.iter().filter(|kind| !self.optional && is_selected(kind)).map(Kind::to_string).collect()
    }
}

impl FaultPlanner<'_> {
    /// Plans the requested faults. `rng` chooses what they leave open.
    ///
    /// # Errors
    /// If the cluster lacks something that they name, or does not support one of them.
    pub fn plan(self, requested: &RequestedFaults, rng: &Rng) -> Result<PlannedFaults, HarnessError> {
        let mut schedule = self.schedule(requested, rng)?;
        let mut given = if let RequestedFaults::Plan(plan) = requested { Some(plan.clone()) } else { None };
        let steps = || given.iter().flat_map(|plan| &plan.0);

        let of_requests = schedule.requests().try_for_each(|request| self.check_request(request));
        let of_steps = || {
            steps()
                .try_for_each(|step| self.check_parts(&step.action.kind(), step.action.intent(), step.when))
        };
        of_requests
            .and_then(|()| of_steps())
            .map_err(|why| HarnessError::new("inject the requested faults", why))?;

        for strike in strikes::parse(self.spec, self.system)? {
            let checked = self
                .check_request(&strike.fault)
                .and_then(|()| self.support.check(&strike.fault.intent.kind));
            checked.map_err(|why| HarnessError::new("use --strike", why))?;
        }

        let requested_kinds = schedule.requests().map(|request| request.intent.kind.clone());
        let mut kinds: BTreeSet<Kind> =
            requested_kinds.chain(steps().map(|step| step.action.kind())).collect();
        let missing = self.missing(&kinds)?;
        kinds.retain(|kind| !missing.contains_key(kind));
        schedule.retain(|request| kinds.contains(&request.intent.kind));
        for plan in given.iter_mut() {
            plan.0.retain(|step| kinds.contains(&step.action.kind()));
        }

        if self.system.reports_leader() && !super::has_elected_leaders(self.system) {
            given = given.map(Plan::without_leaders);
        }

        // Otherwise the user has chosen when faults or operations end.
        let is_open = given.is_none()
            && self.spec.operations.is_none()
            && schedule.timing.stop.is_none()
            && !self.spec.no_heal;
        Ok(PlannedFaults {
            nemesis: registry(self.system).print_list(&schedule),
            kinds: Vec::from_iter(kinds),
            plan: given.map_or_else(|| self.draw(&schedule, rng), Ok)?,
            interval: schedule.interval,
            missing,
            left_out: self.left_out(requested)?,
            optional: matches!(requested, RequestedFaults::Tolerated)
                || self.spec.allow_missing && has_outside_load(self.spec, self.system)
                || self.spec.swarm && self.has_faults_of_scenario(),
            follows_requests: false,
            order: schedule.order,
            extensible: is_open.then(|| for_extension(schedule)),
        })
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
        let possible =
            all.iter().filter(|fault| obstacle(fault, self.system, self.nodes, self.support).is_none());
        let is_kept =
            |fault: &&Request| fault.intent.kind == FaultKind::Pause || !self.has_only_requests(requested);
        Ok(possible.filter(is_kept).map(|fault| fault.intent.clone()).collect())
    }

    /// Draws the intent for a fault that is to be injected at once.
    ///
    /// # Errors
    /// If its text is invalid, or this cluster cannot have it.
    pub fn intent(self, text: &str, rng: &mut Rng) -> Result<Intent, String> {
        let choices = registry(self.system).parse(text).map_err(|error| with_hint(&error))?;
        for request in choices.iter() {
            self.check_request(request)?;
        }
        check_leader(self.system, &choices).map_err(|error| error.why)?;

        let is_plain = |it: &&Request| it.when.is_none() && !it.has_own_timing();
        let request = rng.pick(&choices).filter(is_plain);
        let request = request.ok_or_else(|| {
            format!("{text}: name a fault without `@`, weight and lasting, such as kill:one")
        })?;
        self.support.check(&request.intent.kind).map_err(|why| format!("{text}: {why}"))?;
        Ok(request.draw_once(rng))
    }

    /// Returns the faults of this run with their timing: those that were requested, or the part of them that
    /// a swarm draws.
    fn schedule(self, requested: &RequestedFaults, rng: &Rng) -> Result<Schedule, HarnessError> {
        let FaultPlanner { spec, system, nodes, support } = self;
        let interval = self.interval(rng);
        let possible = |mut faults: Vec<Request>| {
            faults.retain(|fault| obstacle(fault, system, nodes, support).is_none());
            faults
        };

        let of_requests = if self.has_only_requests(requested) {
            Some((
                ONLY_OF_REQUESTS.to_owned(),
                spec.nemesis_interval.filter(|_| spec.strikes.is_empty()).unwrap_or(Duration::from_secs(1)),
            ))
        } else {
            None
        };
        if let Some((list, interval)) =
            of_requests.or_else(|| Some((Theme::of(spec, system)?.list(system), interval)))
        {
            let list = registry(system).parse_list(&list);
            let list =
                list.map_err(|error| HarnessError::new("use the theme of this seed", with_hint(&error)))?;
            let mut schedule = NemesisFile::from(list).schedule(&[], interval);
            schedule.retain(|fault| fault.check_messages(&support.messages).is_ok());
            return Ok(Schedule { faults: possible(schedule.faults), ..schedule });
        }

        let schedule = match requested {
            RequestedFaults::Plan(_) => return Ok(Schedule::new(Vec::new(), interval)),
            RequestedFaults::Listed(file) => {
                file.schedule(&possible(tolerated_faults(system, support)?), interval)
            }
            RequestedFaults::Tolerated => Schedule::new(
                possible([documented_faults(system, support)?, crash_loops(system)].concat()),
                interval,
            ),
            RequestedFaults::Default => {
                let mut faults = possible(tolerated_faults(system, support)?);
                let is_application = is_application(system);
                faults.retain(|fault| {
                    let kind = &fault.intent.kind;
                    is_default(kind) || replaces_pods(kind) || is_application && kind.basic().is_none()
                });
                let sparse = self.lacks_replicas();
                let order = Order { sparse, paced: sparse && is_application, ..Order::default() };
                Schedule { order, ..Schedule::new(faults, interval) }
            }
        };
        check_leader(system, schedule.requests())?;
        self.check_tour(&schedule)?;
        // Swarms draw duels and tours for a known number of nodes, and both need leaders.
        let schedule = Schedule { nodes: if system.reports_leader() { nodes } else { 0 }, ..schedule };

        // A scenario may list the faults that a bug needs together, and a swarm would seldom keep all of
        // them.
        let takes_all =
            self.has_faults_of_scenario() && spec.strikes.is_empty() && rng.split("whole scenario").coin(0.6);
        let mut schedule = match spec.swarm && !takes_all {
            // A nemesis file has its own times.
            true if spec.faults.is_written() => schedule.swarm(&support.messages, rng),
            true => schedule.swarm_with_races(&support.messages, !spec.on.properties().is_simulated, rng),
            false => schedule,
        };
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

    /// Returns whether the seed of a swarm leaves all nodes of an application running.
    fn has_only_requests(self, requested: &RequestedFaults) -> bool {
        let has_turn = matches!(requested, RequestedFaults::Tolerated)
            && self.spec.seed.is_some_and(|seed| matches!(seed % 4, 1 | 2));
        has_turn && is_application(self.system) && self.support.check(&Kind::built_in("request")).is_ok()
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

    /// Checks what requests and the steps of plans have in common.
    fn check_parts(self, kind: &Kind, intent: Option<&Intent>, when: Option<Trigger>) -> Result<(), String> {
        // Only the spellings of older files can name a fault that the definition lacks.
        if kind.is_own() && !self.system.application().own.faults().contains_key(kind.name()) {
            return Err(format!("{} has no [[fault]] {:?}", self.system.name(), kind.name()));
        }

        let properties = self.spec.on.properties();
        let own = &self.system.application().own;
        let is_call = when.is_some_and(|trigger| own.crash_point(&trigger.to_string()).is_some());
        if is_call && !properties.has_crash_points {
            return Err(
                "a fault can wait for a system call only with --on sim, and for a system with a definition"
                    .to_owned(),
            );
        }
        match when {
Some(Trigger::Place(at)) if at.of_role().is_some() && !properties.is_simulated => return Err(format!("{} is a place of protocols and nodes for Maelstrom with --on sim", at.place)),
Some(Trigger::Place(at)) if at.of_role().is_none() && (!properties.has_crash_points || properties.is_simulated) => return Err("a fault can wait for a place in a program only with --on sim, and for a server with a definition".to_owned()),
_ => {}
}
        if matches!(when, Some(Trigger::Log(_))) && !properties.has_live_logs {
            let why = "triggers need the logs of nodes, which arrive from other hosts only when they exit; use --on netns";
            return Err(why.to_owned());
        }
        if intent.is_some_and(|intent| intent.named_ends().contains(&End::Clients))
            && !properties.cuts_client_links
        {
            return Err("links of clients can be cut only with --on netns, docker, kubernetes or vm, and for servers with --on sim".to_owned());
        }
        Ok(())
    }

    /// Returns those of these kinds that the cluster does not support, with the reason, if the user permits
    /// that.
    fn missing(self, kinds: &BTreeSet<Kind>) -> Result<BTreeMap<Kind, String>, HarnessError> {
        let unsupported = |kind: &Kind| Some((kind.clone(), self.support.check(kind).err()?));
        let missing: BTreeMap<Kind, String> = kinds.iter().filter_map(unsupported).collect();

        match missing.first_key_value().filter(|_| !self.spec.allow_missing) {
            Some((kind, why)) => Err(HarnessError::new(format!("inject {kind}"), why)
                .advise("`tribunal doctor` shows what each target supports; --allow-missing continues without this fault.")),
            None => Ok(missing),
        }
    }

    /// Returns the kinds that are left out although the user did not exclude them, each with the reason.
    fn left_out(self, requested: &RequestedFaults) -> Result<BTreeMap<Kind, String>, HarnessError> {
        let wanted: fn(&Kind) -> bool = match requested {
            RequestedFaults::Default => is_default,
            RequestedFaults::Tolerated => |_| true,
            RequestedFaults::Listed(file) if file.list.faults == Selection::All => |_| true,
            RequestedFaults::Listed(_) | RequestedFaults::Plan(_) => return Ok(BTreeMap::new()),
        };
        left_out(wanted, self.system, self.nodes, self.support)
    }

    /// Returns whether one fault can stop a whole application, and its definition does not say which faults
    /// it tolerates.
    fn lacks_replicas(self) -> bool {
        let system = self.system;
        let nodes = self.nodes;
        let SystemSpec::Defined(definition) = system else { return false };
        let has_single_node =
            nodes == 1 || system.application().roles.iter().any(|(_, nodes)| nodes.len() == 1);
        !definition.speaks_maelstrom() && !definition.has_guarantees() && has_single_node
    }
}

/// Returns whether a suite or a service gives the system its work. Some kinds of faults may then find nothing
/// to hit.
pub fn has_outside_load(spec: &TestSpec, system: &SystemSpec) -> bool {
    let application = system.application();
    !spec.command.is_empty() || application.compose.is_some() && !application.has_client
}

/// Returns the schedule from which a main phase is extended. Each fault that has not taken effect then comes
/// by itself.
fn for_extension(mut schedule: Schedule) -> Schedule {
    schedule.faults.append(&mut schedule.last);
    // In a plan, `paced` keeps faults from overlapping.
    let Order { together, paced, sparse, .. } = schedule.order;
    Schedule { order: Order { together, paced: paced && sparse, ..Order::default() }, ..schedule }
}
