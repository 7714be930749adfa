//! Turns the nemesis options into a fault plan.

use super::{Faults, Input, Target, TestSpec};
use cluster::{Abilities, HarnessError};
use history::{AwaitedEvent, Event, FaultKind, History, NodeId, Phase, Rng, Time};
use nemesis::{FaultSpec, Intent, NemesisSpec, OwnNames, Plan, PlanStep, PlanStyle, Selector, Shape, roles};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use systems::internal::SystemSpec;

/// The default faults, as far as the system tolerates them and the target supports them.
pub const DEFAULT_FAULTS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Packets];

/// The default average duration of a fault.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);

/// The name of the file in the run directory with a copy of the nemesis file.
pub const NEMESIS_FILE: &str = "nemesis.toml";

/// The name of the file in the run directory with the plan.
pub const PLAN_FILE: &str = "plan.json";

/// The default number of nodes.
const DEFAULT_NODES: u16 = 5;

/// The faults of a run: those that were requested, and the plan of when each is injected.
#[derive(Debug)]
pub struct PlannedFaults {
    /// The faults as a list for `--nemesis`, without settings that only a nemesis file can have; `none` if the run
    /// follows a given plan.
    pub nemesis: String,
    /// The kinds of faults that the run injects.
    pub kinds: Vec<FaultKind>,
    /// The names of the faults of the definition that it injects, which have no kind of their own.
    pub own: Vec<String>,
    /// The plan of the run: which fault is injected when.
    pub plan: Plan,
    /// The average duration of a fault, and the average time from the beginning of one fault to that of the next.
    pub interval: Duration,
    /// The requested faults that the target does not support, with the reason.
    pub missing: BTreeMap<FaultKind, String>,
    /// The faults that would have been chosen for the user, but not with this system, target or number of nodes; with the reason.
    pub left_out: BTreeMap<FaultKind, String>,
    /// Whether only the seed chose the kinds, so that none of them has to take effect.
    pub optional: bool,
    /// What the plan was drawn from, if the main phase may be extended to make up for faults without effect.
    pub extensible: Option<NemesisSpec>,
    /// Whether each step of the plan waits until the system has recovered from the one before.
    pub paced: bool,
}

/// Returns the number of nodes of a run: that of `--nodes`, or one that `rng` chooses with `--swarm`, or 5.
pub fn number_of_nodes(args: &TestSpec, rng: &Rng) -> u16 {
    args.nodes.unwrap_or_else(|| if args.swarm { nemesis::swarm_size(rng) } else { DEFAULT_NODES })
}

/// Returns whether nodes need lossy disks, which can lose unsynced data and inject I/O errors: if disk faults or power
/// cuts are requested and supported.
pub fn needs_lossy_disks(args: &TestSpec) -> bool {
    // Hosts report themselves whether they support such disks.
    !args.on.is_sim()
        && args.on.containers().is_empty()
        && requests(args, &[FaultKind::Crash, FaultKind::Disk])
        && (matches!(args.on, Target::Ssh(_)) || linux::disk::check_support_at(&args.store).is_ok())
}

/// Returns whether clock faults are requested, or may be: a cluster that takes its faults by hand begins with an empty plan.
pub fn may_change_clocks(args: &TestSpec) -> bool {
    let is_by_hand = matches!(&args.faults, Faults::Plan(Input::Value(plan)) if plan.0.is_empty());
    is_by_hand || requests(args, &[FaultKind::Clock])
}

/// Returns whether membership changes are requested, which need spare nodes. A misspelt fault counts too: the error about it
/// lists the faults that the cluster supports, and without spare nodes it would lack `members`.
pub fn changes_members(args: &TestSpec, system: &SystemSpec) -> bool {
    let own = system.application().own.faults();
    let is_known = |name: &str| {
        ["all", "none", ""].contains(&name) || kind_named(name).is_some() || own.contains_key(name)
    };
    let misspelt = args.faults.list().is_some_and(|list| !names_in(list).iter().all(|name| is_known(name)));
    misspelt || requests(args, &[FaultKind::Members])
}

/// Returns whether one of these kinds of faults is requested. An invalid file requests none; it is refused when the faults are planned.
fn requests(args: &TestSpec, kinds: &[FaultKind]) -> bool {
    match &args.faults {
        Faults::Default => args.swarm,
        Faults::List(list) => names_in(list)
            .iter()
            .any(|name| name == "all" || kind_named(name).is_some_and(|kind| kinds.contains(&kind))),
        Faults::File { text, .. } => NemesisSpec::read(text, DEFAULT_INTERVAL)
            .is_ok_and(|spec| spec.fault_specs.iter().any(|fault| kinds.contains(&fault.kind))),
        // The number of nodes is not known yet.
        Faults::Plan(plan) => Plan::read(&plan.text(), u16::MAX)
            .is_ok_and(|plan| plan.0.iter().any(|step| kinds.contains(&step.intent.kind()))),
    }
}

/// Returns the name of each fault in a list for `--nemesis`, without its variant, nodes and event.
fn names_in(list: &str) -> Vec<String> {
    let (_, others, last) = PlanStyle::split(list);
    let items = others.split(',').chain(last.split(','));
    items.map(|item| item.split([':', '@']).next().unwrap_or_default().to_owned()).collect()
}

fn kind_named(name: &str) -> Option<FaultKind> {
    FaultKind::ALL.into_iter().find(|kind| kind.name() == name)
}

impl PlannedFaults {
    /// Builds the fault plan for a cluster with this number of nodes, which supports the faults in `abilities`. `rng`
    /// chooses what the options in `args` leave open.
    ///
    /// # Errors
    /// If the options are invalid, or the target does not support a requested fault.
    pub fn new(
        args: &TestSpec,
        system: &SystemSpec,
        nodes: u16,
        abilities: &Abilities,
        rng: &Rng,
    ) -> Result<PlannedFaults, HarnessError> {
        let planned =
            if let Faults::Plan(plan) = &args.faults { Some(read_plan(plan, nodes)?) } else { None };
        let (mut spec, mut style) = match &planned {
            Some(_) => (NemesisSpec::new(Vec::new(), interval(args, rng)), PlanStyle::default()),
            None => nemesis_spec(args, system, nodes, abilities, rng)?,
        };
        let requested = [&spec.fault_specs[..], &style.last].concat();
        let intents: Vec<Intent> = match &planned {
            Some(plan) => plan.0.iter().map(|step| step.intent.clone()).collect(),
            None => requested.iter().map(FaultSpec::repair).collect(),
        };
        check_requests(&requested, planned.as_ref(), (args, system), nodes, abilities)
            .map_err(|error| HarnessError::new("inject the requested faults", error))?;
        let own = Vec::from_iter(BTreeSet::from_iter(
            intents.iter().filter_map(Intent::own_name).map(str::to_owned),
        ));
        let mut kinds: Vec<FaultKind> =
            intents.iter().filter(|it| it.own_name().is_none()).map(Intent::kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        let missing: BTreeMap<FaultKind, String> =
            kinds.iter().filter_map(|kind| Some((*kind, unsupported(*kind, abilities)?))).collect();
        if let Some((kind, why)) = missing.first_key_value()
            && !args.allow_missing
        {
            return Err(HarnessError::new(format!("inject {kind}"), why).advise(
                "`tribunal doctor` shows what each target supports; --allow-missing continues without this fault.",
            ));
        }
        kinds.retain(|kind| !missing.contains_key(kind));
        for faults in [&mut spec.fault_specs, &mut style.last] {
            faults.retain(|fault| kinds.contains(&fault.kind) || fault.own_name().is_some());
        }
        let plan = match planned {
            Some(plan) => Plan(
                plan.0
                    .into_iter()
                    .filter(|it| kinds.contains(&it.intent.kind()) || it.intent.own_name().is_some())
                    .collect(),
            ),
            None => {
                let plan = nemesis::styled_plan(&spec, &style, args.time_limit, rng.split("plan")).map_err(|why| {
                    HarnessError::new("plan the faults", why)
                        .advise("Use a shorter --time-limit or a longer --nemesis-interval, and `tribunal sweep` for many runs.")
                })?;
                if system.reports_leader() { plan } else { plan.without_leaders() }
            }
        };
        let nemesis = listed(&spec, &style, system);
        let left_out = left_out(args, system, nodes, abilities)?;
        // Otherwise the user has chosen when faults or operations end.
        let is_open =
            !args.faults.is_plan() && args.operations.is_none() && spec.stop.is_none() && !args.no_heal;
        spec.fault_specs.extend(style.last);
        let (interval, extensible) = (spec.interval, is_open.then_some(spec));
        let optional = args.swarm && args.faults == Faults::Default;
        Ok(PlannedFaults {
            nemesis,
            kinds,
            own,
            plan,
            interval,
            missing,
            left_out,
            optional,
            extensible,
            paced: style.paced,
        })
    }
}

/// Returns the faults as a list for `--nemesis`.
fn listed(spec: &NemesisSpec, style: &PlanStyle, system: &SystemSpec) -> String {
    let mut listed: Vec<String> = spec.fault_specs.iter().map(FaultSpec::to_string).collect();
    listed.extend(PlanStyle::items(style));
    let list = own_names(system).to_typed(&roles::to_names(&listed.join(","), &system.application().roles));
    if listed.is_empty() { "none".to_owned() } else { list }
}

fn own_names(system: &SystemSpec) -> OwnNames {
    let own = &system.application().own;
    OwnNames { faults: own.faults(), triggers: own.triggers() }
}

/// Checks that the cluster has the nodes, messages, triggers, faults of the user and links of clients that faults name.
///
/// # Errors
/// If it lacks one.
pub fn check_requests(
    specs: &[FaultSpec],
    plan: Option<&Plan>,
    (args, system): (&TestSpec, &SystemSpec),
    nodes: u16,
    abilities: &Abilities,
) -> Result<(), String> {
    let (OwnNames { faults, triggers }, steps) = (own_names(system), plan.iter().flat_map(|plan| &plan.0));
    let is_trigger = |when: &AwaitedEvent| matches!(when, AwaitedEvent::Received(name) if triggers.contains(&name.to_string()));
    for fault in specs {
        fault.check_nodes(nodes)?;
        FaultSpec { when: fault.when.filter(|when| !is_trigger(when)), ..fault.clone() }
            .check_messages(&abilities.messages)?;
    }
    let planned = steps.clone().filter_map(|step| step.intent.own_name().map(str::to_owned));
    if let Some(name) =
        specs.iter().filter_map(FaultSpec::own_name).chain(planned).find(|name| !faults.contains_key(name))
    {
        return Err(format!("{} has no [[fault]] {name:?}", system.name()));
    }
    let mut events =
        specs.iter().filter_map(|fault| fault.when).chain(steps.clone().filter_map(|step| step.when));
    if matches!(args.on, Target::Ssh(_)) && events.any(|when| is_trigger(&when)) {
        return Err("triggers need the logs of nodes, which arrive from other hosts only when they exit; use --on netns".to_owned());
    }
    let has_clients = |grudge: &BTreeMap<NodeId, Vec<NodeId>>| {
        grudge.keys().chain(grudge.values().flatten()).any(|end| *end == NodeId::CLIENTS)
    };
    let planned = steps.filter_map(|step| {
        if let Intent::Partition(Shape::Grudge(it)) = &step.intent { Some(it) } else { None }
    });
    let mut grudges = specs.iter().filter_map(|fault| fault.parameters.grudge.as_ref()).chain(planned);
    if !matches!(args.on, Target::Netns | Target::Docker(_) | Target::Vm(_)) && grudges.any(has_clients) {
        return Err("links of clients can be cut only with --on netns, docker or vm".to_owned());
    }
    Ok(())
}

/// Returns the faults and repairs of the main phase of a history, as steps of a plan that repeats them.
pub fn recorded_steps(history: &History) -> Vec<PlanStep> {
    let (mut main, mut begin, mut faults) = (false, Time::ZERO, Vec::new());
    for entry in history.entries() {
        match &entry.event {
            Event::Phase(phase) => (main, begin) = (*phase == Phase::Main, entry.time),
            Event::Inject(fault) if main => {
                let at = Time::ZERO + entry.time.since(begin);
                faults.push(PlanStep::at(at, Intent::Fault((**fault).clone())));
            }
            _ => {}
        }
    }
    faults
}

/// Returns why a cluster does not support a kind of fault; `None` if it does.
pub fn unsupported(kind: FaultKind, abilities: &Abilities) -> Option<String> {
    match abilities.faults.get(&kind) {
        Some(ability) => ability.clone().err(),
        None => Some("this target does not support it".to_owned()),
    }
}

/// Returns why a fault that a system documents cannot be chosen for this cluster; `None` if it can.
fn obstacle(fault: &FaultSpec, nodes: u16, abilities: &Abilities) -> Option<String> {
    if fault.own_name().is_some() {
        return None;
    }
    // A system that tolerates the loss of only some nodes needs a majority of others to recover them.
    let needs_majority = match fault.kind {
        FaultKind::Partition | FaultKind::Packets if nodes == 1 => {
            return Some("a single node has no links".to_owned());
        }
        FaultKind::Kill | FaultKind::Crash => {
            matches!(fault.of, Some(Selector::One | Selector::Minority | Selector::MinorityThird))
        }
        kind => kind == FaultKind::Damage,
    };
    let too_few = || format!("{fault} would leave no majority of {nodes} nodes: use --nodes 3");
    unsupported(fault.kind, abilities).or_else(|| (needs_majority && nodes < 3).then(too_few))
}

/// Returns the faults that a system documents to tolerate, also damage to its data.
fn documented_faults(system: &SystemSpec, abilities: &Abilities) -> Result<Vec<FaultSpec>, HarnessError> {
    let survives = system.survives();
    if survives.is_empty() {
        return Ok(Vec::new());
    }
    let doing = || format!("use `faults` in [guarantees] of {}", system.name());
    parse_list(&survives, system, abilities).map_err(|error| HarnessError::new(doing(), error))
}

/// Parses a list of faults, which may name the roles, nodes, faults and triggers of a system.
///
/// # Errors
/// If an item is invalid.
pub fn parse_list(list: &str, system: &SystemSpec, abilities: &Abilities) -> Result<Vec<FaultSpec>, String> {
    let own = own_names(system);
    let list = roles::to_numbers(&own.to_parsed(list), &system.application().roles);
    list.and_then(|list| FaultSpec::parse_list(&list, abilities)).map_err(|why| {
        let names: Vec<String> =
            own.faults.keys().cloned().chain(own.triggers.iter().map(|it| format!("@{it}"))).collect();
        let more = if names.is_empty() {
            String::new()
        } else {
            format!("; the definition adds: {}", names.join(", "))
        };
        own.to_typed(&why) + &more
    })
}

/// Returns the faults that a system documents to tolerate and the cluster supports. `damage` is never among them, because even
/// a correct system may not survive it.
///
/// # Errors
/// If the system's definition names an unknown fault.
pub fn tolerated_faults(system: &SystemSpec, abilities: &Abilities) -> Result<Vec<FaultSpec>, HarnessError> {
    let mut faults = documented_faults(system, abilities)?;
    faults.retain(|it| {
        it.kind.is_survivable() && unsupported(it.kind, abilities).is_none() || it.own_name().is_some()
    });
    Ok(faults)
}

/// Returns the kinds of faults that are left out although the user did not exclude them, each with the reason.
fn left_out(
    args: &TestSpec,
    system: &SystemSpec,
    nodes: u16,
    abilities: &Abilities,
) -> Result<BTreeMap<FaultKind, String>, HarnessError> {
    let is_all = args.faults.list().map(|list| PlanStyle::split(list).1 == "all");
    if args.faults.is_written() || is_all == Some(false) {
        return Ok(BTreeMap::new());
    }
    let documented = documented_faults(system, abilities)?;
    let reason = |kind: FaultKind| {
        let of_kind = documented.iter().filter(|fault| fault.kind == kind);
        let obstacles: Option<Vec<String>> = of_kind.map(|fault| obstacle(fault, nodes, abilities)).collect();
        let undocumented = || format!("not among the faults that {} documents to tolerate", system.name());
        obstacles?.pop().or_else(|| DEFAULT_FAULTS.contains(&kind).then(undocumented))
    };
    let is_wanted = |kind: &FaultKind| is_all.is_some() || args.swarm || DEFAULT_FAULTS.contains(kind);
    Ok(FaultKind::survivable().filter(is_wanted).filter_map(|kind| Some((kind, reason(kind)?))).collect())
}

fn interval(args: &TestSpec, rng: &Rng) -> Duration {
    let default_interval =
        || if args.swarm { nemesis::swarm_interval(DEFAULT_INTERVAL, rng) } else { DEFAULT_INTERVAL };
    args.nemesis_interval.unwrap_or_else(default_interval)
}

fn nemesis_spec(
    args: &TestSpec,
    system: &SystemSpec,
    nodes: u16,
    abilities: &Abilities,
    rng: &Rng,
) -> Result<(NemesisSpec, PlanStyle), HarnessError> {
    let interval = interval(args, rng);
    let possible = |mut faults: Vec<FaultSpec>| {
        faults.retain(|fault| obstacle(fault, nodes, abilities).is_none());
        faults
    };
    let tolerated = possible(tolerated_faults(system, abilities)?);
    let parsed = |list: &str| {
        let faults = if list == "all" { Ok(tolerated.clone()) } else { parse_list(list, system, abilities) };
        faults.map_err(|error| HarnessError::new("use --nemesis", error))
    };
    let (mut style, list, last) = PlanStyle::split(args.faults.list().unwrap_or_default());
    if !last.is_empty() {
        style.last = parsed(&last)?;
    }
    if let Some(fault) = style.last.iter().find(|fault| fault.when.is_some()) {
        let why = format!("{fault} waits for an event, so it cannot come @end too; remove one of the two");
        return Err(HarnessError::new("use --nemesis", why));
    }
    if let Some(word) = style.items().first().filter(|_| list.is_empty() && style.last.is_empty()) {
        let why = format!("{word} only orders faults; name some, as in all,{word} or kill,partition,{word}");
        return Err(HarnessError::new("use --nemesis", why));
    }
    check_style(&style).map_err(|why| HarnessError::new("use --nemesis", why))?;
    let spec = match &args.faults {
        Faults::File { file, text } => NemesisSpec::read(text, interval)
            .map_err(|error| HarnessError::new(format!("use the nemesis file {}", file.display()), error))?,
        Faults::List(_) if list.is_empty() && !style.last.is_empty() => {
            NemesisSpec::new(Vec::new(), interval)
        }
        Faults::List(_) => {
            NemesisSpec { together: style.together, ..NemesisSpec::new(parsed(&list)?, interval) }
        }
        _ if args.swarm => NemesisSpec::new(possible(documented_faults(system, abilities)?), interval),
        _ => {
            style.sparse = lacks_replicas(system, nodes);
            let usual = |fault: &FaultSpec| DEFAULT_FAULTS.contains(&fault.kind);
            NemesisSpec::new(tolerated.into_iter().filter(usual).collect(), interval)
        }
    };
    let lacks_leader = |fault: &FaultSpec| fault.needs_leader() && !system.reports_leader();
    check_leader(system, &[&spec.fault_specs[..], &style.last].concat())?;
    let (mut spec, mut style) = match args.swarm {
        true if args.faults.is_written() => (nemesis::swarm(spec, &abilities.messages, rng), style),
        true => nemesis::swarm_races(&spec, style, &abilities.messages, !args.on.is_sim(), rng),
        false => (spec, style),
    };
    style.together = spec.together;
    // A swarm may add a fault that needs a leader.
    for faults in [&mut spec.fault_specs, &mut style.last] {
        faults.retain(|fault| !lacks_leader(fault));
    }
    Ok((spec, style))
}

/// Refuses words for the order of faults that contradict each other.
fn check_style(style: &PlanStyle) -> Result<(), &'static str> {
    if style.rounds && (style.together || style.streaks) {
        return Err(
            "together and streaks have no effect with rounds, in which all faults come together; remove them",
        );
    }
    if style.sparse && (style.rounds || style.together) {
        return Err("with sparse, faults come one at a time; remove it, or rounds and together");
    }
    Ok(())
}

/// Returns whether one fault can stop a whole application, and its definition does not say which faults it tolerates.
fn lacks_replicas(system: &SystemSpec, nodes: u16) -> bool {
    let SystemSpec::Defined(definition) = system else { return false };
    let has_single_node = nodes == 1 || system.application().roles.iter().any(|(_, nodes)| nodes.len() == 1);
    !definition.speaks_maelstrom() && !definition.has_guarantees() && has_single_node
}

/// Refuses faults that select the leader of a system that reports none.
///
/// # Errors
/// If there is such a fault.
pub fn check_leader(system: &SystemSpec, faults: &[FaultSpec]) -> Result<(), HarnessError> {
    let Some(fault) = faults.iter().find(|fault| fault.needs_leader() && !system.reports_leader()) else {
        return Ok(());
    };
    let why = format!("the nodes of {} do not report which of them is the leader", system.name());
    Err(HarnessError::new(format!("inject {fault}"), why).advise(
        "Select other nodes or moments, or add the probe `leader` to [cluster] in the definition (docs/reference/definitions.md).",
    ))
}

fn read_plan(plan: &Input<Plan>, nodes: u16) -> Result<Plan, HarnessError> {
    Plan::read(&plan.text(), nodes).map_err(|error| {
        let name = plan.file().unwrap_or(Path::new("of the test"));
        HarnessError::new(format!("follow the plan {}", name.display()), error)
            .advise("See docs/reference/plans.md for the format of plans.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::spec_of_words;

    fn planned_with(args: &[&str]) -> Result<PlannedFaults, HarnessError> {
        planned_for("raft", args, 1)
    }

    fn planned_for(system: &str, args: &[&str], seed: u64) -> Result<PlannedFaults, HarnessError> {
        let args = spec_of_words(&[&[system], args].concat());
        let mut faults: BTreeMap<_, _> = FaultKind::ALL.into_iter().map(|kind| (kind, Ok(()))).collect();
        faults.insert(FaultKind::Crash, Err("no power switch".to_owned()));
        PlannedFaults::new(
            &args,
            &systems::internal::find(system)?,
            5,
            &Abilities { faults, ..Abilities::default() },
            &Rng::new(seed),
        )
    }

    #[test]
    fn no_fault_is_planned_for_the_leader_of_a_system_that_reports_none() {
        let count = |system, args: &[&str], word| {
            let plans = (0..tiers::scaled(12, 50))
                .map(|seed| format!("{:?}", planned_for(system, args, seed).unwrap()));
            plans.filter(|plan| plan.contains(word)).count()
        };
        for (args, word) in [(&[][..], "Primaries"), (&["--swarm"], "Primaries"), (&["--swarm"], "NewLeader")]
        {
            assert!(count("etcd", args, word) > 0, "{args:?} {word}");
            assert_eq!(count("nats", args, word), 0, "{args:?} {word}");
        }
        for fault in ["kill:primaries", "pause@new-leader"] {
            planned_for("etcd", &["--nemesis", fault], 1).unwrap();
            let refused = planned_for("nats", &["--nemesis", fault], 1).unwrap_err().to_string();
            assert!(refused.contains(fault) && refused.contains("do not report"), "{refused}");
        }
    }

    #[test]
    fn unsupported_faults_are_refused_without_allow_missing() {
        let refused = planned_with(&["--nemesis", "kill,crash"]).unwrap_err().to_string();
        assert!(refused.contains("no power switch") && refused.contains("--allow-missing"), "{refused}");
        let asked_for = planned_with(&["--nemesis", "kill,crash", "--allow-missing"]).unwrap();
        assert_eq!(asked_for.kinds, [FaultKind::Kill]);
        assert_eq!(asked_for.missing.get(&FaultKind::Crash).map(String::as_str), Some("no power switch"));
        assert!(asked_for.plan.0.iter().all(|step| step.intent.kind() == FaultKind::Kill));
        assert!(!asked_for.plan.0.is_empty());
        let all = planned_with(&["--nemesis", "all"]).unwrap();
        let can: Vec<FaultKind> = FaultKind::survivable().filter(|kind| *kind != FaultKind::Crash).collect();
        assert!(
            all.kinds == can && all.missing.is_empty(),
            "all that the target supports and a correct system survives"
        );
    }

    #[test]
    fn all_faults_may_coincide_and_are_still_those_that_the_system_tolerates() {
        let kinds = |list| planned_for("gossip", &["--nemesis", list], 1).unwrap().kinds;
        assert_eq!(kinds("all,together"), kinds("all"));
        assert_ne!(
            kinds("all"),
            planned_with(&["--nemesis", "all"]).unwrap().kinds,
            "gossip does not tolerate all of them"
        );
    }

    #[test]
    fn a_misspelt_fault_counts_as_a_membership_change() {
        for (list, expected) in [("members", true), ("member", true), ("kill:one,pause@started", false)] {
            let args = spec_of_words(&["raft", "--nemesis", list]);
            assert_eq!(changes_members(&args, &systems::internal::find("raft").unwrap()), expected, "{list}");
        }
    }

    #[test]
    fn only_the_kinds_of_faults_count_as_requested_and_no_other_words() {
        let list = |text: &str| Faults::List(text.to_owned());
        let file = |text: &str| Faults::File { file: "nemesis.toml".into(), text: text.to_owned() };
        let plan = |text: &str| Faults::Plan(Input::Text { file: "plan.json".into(), text: text.to_owned() });
        let requested = |faults: Faults| {
            let args = TestSpec { faults, ..TestSpec::new("raft") };
            let kinds = [FaultKind::Crash, FaultKind::Disk, FaultKind::Members];
            Vec::from_iter(kinds.into_iter().filter(|kind| requests(&args, &[*kind])).map(FaultKind::name))
        };

        for faults in [
            list("disk-cleanup,members-report:n1,kill:crash-reporter,pause@disk-full,packets:loss=members"),
            file("# no disk, no crash\n[[fault]]\nkind = 'pause' # the members stay"),
            file("[[fault]]\nown = 'disk-cleanup'\nof = 'all'\nwhen = 'received:members'"),
            plan(
                r#"[[1, {"damage": {"of": "one", "damage": {"flip_bit": {"file": "members/disk.crash"}}}}]]"#,
            ),
            plan("// no disk\n[[1, {\"own\": {\"name\": \"crash-dump\", \"of\": \"all\"}}]]"),
        ] {
            assert_eq!(requested(faults.clone()), [""; 0], "{faults:?}");
        }

        assert_eq!(requested(list("kill, disk:full:n2,crash:all@end")), ["crash", "disk"]);
        assert_eq!(requested(list("kill,all@end")), ["crash", "disk", "members"]);
        assert_eq!(requested(file("[[fault]]\nkind = \"\\u006dembers\"")), ["members"]);
        assert_eq!(requested(plan(r#"[[1, {"power_cut": {"of": "one", "unsynced": "torn"}}]]"#)), ["crash"]);
        assert_eq!(
            requested(plan(r#"[[1, {"fault": {"sicken": {"nodes": [9], "illness": "full"}}}]]"#)),
            ["disk"]
        );
    }

    #[test]
    fn faults_on_unknown_nodes_are_refused() {
        let refused = planned_with(&["--nemesis", "pause:n6"]).unwrap_err().to_string();
        assert!(refused.contains("n6 is not in a cluster of 5 nodes"), "{refused}");
    }

    #[test]
    fn a_swarm_equals_the_faults_that_it_chose() {
        let swarm = planned_with(&["--swarm"]).unwrap();
        let interval = format!("{}ms", swarm.interval.as_millis());
        let typed = planned_with(&["--nemesis", &swarm.nemesis, "--nemesis-interval", &interval]).unwrap();
        assert_eq!(typed.plan, swarm.plan);
        assert!(!swarm.kinds.contains(&FaultKind::Crash), "the target does not support crashes");
        let fixed =
            planned_with(&["--swarm", "--nemesis", "kill,pause", "--nemesis-interval", "3s"]).unwrap();
        assert_eq!(fixed.interval, Duration::from_secs(3));
        let among = [FaultKind::Kill, FaultKind::Pause];
        assert!(fixed.kinds.iter().all(|kind| among.contains(kind)), "{:?}", fixed.kinds);
    }
}
