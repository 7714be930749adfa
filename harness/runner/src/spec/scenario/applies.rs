//! Decides whether a classic scenario applies to a test: whether it stays within the guarantees of the
//! system. Where the system does not promise to survive a power cut, the scenario uses a kill.

use super::classics::{Classic, Family};
use super::faults::{fault_step, with_nodes_and_times};
use super::fit::has_guarantee;
use super::{ALL, Nodes, Pick, Scenario, Source, Step, StepWait, Wait, interruptions, variations};
use crate::spec::environment::nodes_in_place_of;
use crate::spec::faults::{has_elected_leaders, number_of_nodes, promise, registry};
use crate::spec::{TestSpec, preset, setup};
use history::{FaultKind, NodeId, Rng};
use nemesis::{Intent, Selection, Selector};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systems::SystemSpec;

/// The smallest cluster that has a majority after the loss of a node.
const FEWEST_NODES: u16 = 3;

/// Faults that only delay, each with a kind that delays the same things for longer. A system that tolerates
/// that kind tolerates the delay too.
const DELAYS: [(&str, FaultKind); 3] = [
    ("packets:delay=", FaultKind::Partition),
    ("disk:slow=", FaultKind::Pause),
    // A long partition ends connections too.
    ("connection:reset", FaultKind::Partition),
];

/// How a power cut and its repair begin in a classic scenario, and the kill that can take their place.
const KILLS: [(&str, &str); 3] =
    [("crash:lost:", "kill:"), ("crash:", "kill:"), ("repair:crash", "repair:kill")];

/// The scenarios in which a restarted node must help to elect a leader although it reaches only one other
/// node.
const RESTARTS_BEHIND_PARTITION: [&str; 4] =
    ["figure-8", "leader-loses-power", "term-and-restart", "long-conflict"];

/// The scenarios in which a node lacks entries of the others' snapshots.
const AIMED_AT_TRANSFERS: [&str; 4] =
    ["catch-up-by-snapshot", "old-leader-gets-snapshot", "join-by-snapshot", "snapshot-edge"];

impl Source {
    /// Returns a classic scenario or a variation as it suits the system. It has kills in place of its power
    /// cuts if the system promises to survive only those. Returns any other scenario unchanged.
    #[must_use]
    pub fn fitted_to(self, spec: &TestSpec, system: &SystemSpec) -> Source {
        let is_classic =
            self.file.to_str().and_then(variations::find).is_some_and(|classic| classic.text == self.text);
        if !is_classic {
            return self;
        }
        let fitted = if spec.on.name() == "sim" { self.for_simulator(system) } else { self };
        fitted.with_life_cycle_of(system).outlasting_timeouts_of(system).with_promised_stops(spec, system)
    }

    fn with_promised_stops(self, spec: &TestSpec, system: &SystemSpec) -> Source {
        if self.lacks_promise(FaultKind::Crash, spec, system) != Some(true) {
            return self;
        }
        let text = self.text.lines().map(|line| with_kill(line) + "\n").collect();
        let with_kills = Source { file: self.file.clone(), text };
        if with_kills.lacks_promise(FaultKind::Kill, spec, system) == Some(false) { with_kills } else { self }
    }

    /// Returns whether it has a fault of this kind that the system does not tolerate; `None` if it does not
    /// suit the test.
    fn lacks_promise(&self, kind: FaultKind, spec: &TestSpec, system: &SystemSpec) -> Option<bool> {
        let scenario = self.parse().ok()?;
        let nodes = nodes_of(&scenario, spec, system).ok()?;
        Some(untolerated(&scenario, system, nodes).ok()?.contains_key(&kind))
    }
}

/// Returns a line of a classic scenario with a kill in place of a power cut.
fn with_kill(line: &str) -> String {
    let (indent, step) = line.split_at(line.len() - line.trim_start().len());
    let replaced =
        KILLS.iter().find_map(|(crash, kill)| Some(format!("{indent}{kill}{}", step.strip_prefix(crash)?)));
    replaced.unwrap_or_else(|| line.to_owned())
}

impl Classic {
    /// Checks that it applies to a test of this system. Whether the target has its faults shows only when the
    /// test is prepared.
    ///
    /// # Errors
    /// The reason why it is left out.
    pub fn check_applies(&self, spec: &TestSpec, system: &SystemSpec) -> Result<(), String> {
        self.check_source(&self.source().fitted_to(spec, system), spec, system)
    }

    /// Returns the interruptions of its operation that apply to a test, and differ from each other there.
    pub fn interruptions_for(&self, spec: &TestSpec, system: &SystemSpec) -> Vec<&'static str> {
        // Real targets may lack the faults of connections and disks.
        let is_simulated = spec.on.name() == "sim";
        let has_connections = is_simulated
            && matches!(system, SystemSpec::Defined(definition) if !definition.speaks_maelstrom());
        // The steps of a Maelstrom node are only its messages.
        let has_syncs = has_connections || is_simulated && matches!(system, SystemSpec::Protocol(_));
        let mut seen = BTreeSet::new();
        let applies = |interruption: &&str| {
            let Some(source) = interruptions::find(&interruptions::name(self.name, 1, interruption)) else {
                return false;
            };
            let source = source.fitted_to(spec, system);
            let steps = source.text.split_once('\n').unwrap_or_default().1.to_owned();
            (has_connections || !steps.contains("connection:"))
                && (has_syncs || !steps.contains("disk:"))
                && self.check_source(&source, spec, system).is_ok()
                && seen.insert(steps)
        };
        self.interruptions().filter(applies).collect()
    }

    /// Checks its text, or that of one of its variations.
    fn check_source(&self, source: &Source, spec: &TestSpec, system: &SystemSpec) -> Result<(), String> {
        let scenario = source.parse().map_err(|error| error.why)?;
        let nodes = self.check_suits(&scenario, spec, system)?;
        let missing: Vec<String> = untolerated(&scenario, system, nodes)?.into_values().collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!("{} does not document that it tolerates {}", system.name(), missing.join(" and ")))
    }

    /// Returns whether it is written for such a system and test, whichever faults the system tolerates.
    pub fn suits(&self, spec: &TestSpec, system: &SystemSpec) -> bool {
        self.source()
            .with_life_cycle_of(system)
            .parse()
            .is_ok_and(|scenario| self.check_suits(&scenario, spec, system).is_ok())
    }

    /// Checks all but the faults of its parsed text, and returns the number of nodes with which it would run.
    fn check_suits(&self, scenario: &Scenario, spec: &TestSpec, system: &SystemSpec) -> Result<u16, String> {
        check_family(self.family, system)?;
        let recovers_from_peers = matches!(system, SystemSpec::Protocol(info) if info.name == "viewstamped");
        if recovers_from_peers && RESTARTS_BEHIND_PARTITION.contains(&self.name) {
            return Err("a node of viewstamped cannot recover while it is cut off from another".to_owned());
        }
        check_calls(scenario, spec, system)?;
        let nodes = nodes_of(scenario, spec, system)?;
        if self.family == Family::LifeCycle || self.has_operation() {
            self.check_promised(spec, system)?;
            scenario
                .sample_plan(system, nodes)
                .and(scenario.check_test(spec))
                .map_err(|mistake| mistake.why)?;
        }
        Ok(nodes)
    }

    /// Returns what its title suggests but is no promise of this test, and why.
    pub fn limit(&self, spec: &TestSpec, system: &SystemSpec) -> Option<(&'static str, &'static str)> {
        let slows_clock = self.text.lines().any(|line| line.starts_with("clock:drift"));
        if slows_clock && matches!(system, SystemSpec::Defined(_)) && spec.on.name() != "sim" {
            return Some(("leases on a monotonic clock", "only --on sim slows that clock"));
        }
        if self.family == Family::Commit && !has_guarantee(system, "rw") {
            return Some(("isolation", "the system has no guarantee for the workload rw"));
        }
        let judges_reads = ["register", "atomic", "set-full"].iter().any(|name| has_guarantee(system, name));
        if !judges_reads && has_guarantee(system, "set") && self.text.contains(": read ") {
            return Some(("stale reads", "the system has no guarantee for the workload set-full"));
        }
        if matches!(system, SystemSpec::Defined(_)) && AIMED_AT_TRANSFERS.contains(&self.name) {
            return Some((
                "that a snapshot was sent",
                "a server may keep the entries behind it, and send those",
            ));
        }
        None
    }
}

fn check_family(family: Family, system: &SystemSpec) -> Result<(), String> {
    let name = system.name();
    match (family, system) {
        (Family::LifeCycle, _) if !system.application().roles.is_empty() => {
            Err(format!("the nodes of {name} have roles, so their majorities are unknown"))
        }
        (Family::LifeCycle, _) => check_family(Family::Consensus, system),
        (Family::Consensus, SystemSpec::Protocol(_)) if name.starts_with("primary-backup") => {
            Err(format!("{name} uses no quorums"))
        }
        (Family::Consensus, SystemSpec::Protocol(_)) if name == "sharded" => {
            Err(format!("{name} has a leader for each shard"))
        }
        (Family::Consensus, SystemSpec::Defined(definition))
            if definition.cluster.failover == Some(false) =>
        {
            Err(format!("{name} does not fail over"))
        }
        (Family::Consensus, _) if has_elected_leaders(system) => Ok(()),
        (Family::Consensus, SystemSpec::Protocol(_)) => Err(format!("{name} elects no leader")),
        (Family::Consensus, SystemSpec::Defined(definition)) if definition.speaks_maelstrom() => {
            Err(format!("the setting `requests` of {name} has no \"status\""))
        }
        (Family::Consensus, SystemSpec::Defined(_)) if promises_commits(system) => {
            Err(format!("{name} is a commit protocol"))
        }
        (Family::Consensus, SystemSpec::Defined(_)) => Err(format!("{name} has no leader probe")),
        (Family::Commit, SystemSpec::Protocol(_)) if protocols::commits_across_nodes(name) => Ok(()),
        (Family::Commit, SystemSpec::Defined(_)) if !system.reports_leader() => Ok(()),
        (Family::Commit, SystemSpec::Defined(_)) if promises_commits(system) => {
            Err(format!("{name} has a leader probe; remove it if its nodes vote on transactions"))
        }
        (Family::Commit, _) => Err(format!("{name} is no commit protocol")),
    }
}

/// Returns whether a system has a guarantee for the workload `commit`.
fn promises_commits(system: &SystemSpec) -> bool {
    workloads::lookup("commit")
        .is_ok_and(|commit| crate::spec::setup::documented_level(system, commit).is_ok())
}

/// Checks that the system has the calls of a scenario, and a guarantee for them.
fn check_calls(scenario: &Scenario, spec: &TestSpec, system: &SystemSpec) -> Result<(), String> {
    if let SystemSpec::Protocol(info) = system
        && let Some(call) = scenario.call_kinds().iter().find(|call| !info.serves.contains(call))
    {
        return Err(format!("{} does not support {call}", system.name()));
    }
    let workload = spec.workload.clone().or_else(|| scenario.workload(spec, system));
    let (workload, _) = setup::workload(&TestSpec { workload, ..spec.clone() }, system, Rng::new(0))
        .map_err(|error| error.to_string())?;
    scenario.check_calls(&workload, system).map_err(|mistake| mistake.why)
}

/// Returns the number of nodes with which a scenario would run.
fn nodes_of(scenario: &Scenario, spec: &TestSpec, system: &SystemSpec) -> Result<u16, String> {
    let usual = setup::given_nodes(spec, system).map_err(|error| error.why)?;
    let usual = usual.unwrap_or_else(|| number_of_nodes(spec, &Rng::new(0)));
    if usual < FEWEST_NODES {
        return Err(format!("the test has fewer than {FEWEST_NODES} nodes"));
    }
    let Some(needed) = scenario.nodes else { return Ok(usual) };

    let stated = spec.nodes.or(nodes_in_place_of(spec, needed));
    let resized = TestSpec { nodes: stated.or(Some(needed)), ..spec.clone() };
    match setup::given_nodes(&resized, system) {
        Ok(Some(nodes)) if nodes == needed => Ok(nodes),
        _ => Err(format!("written for {needed} nodes, and the test has {usual}")),
    }
}

/// Follows the steps with one possible choice of nodes. Returns the kinds of the faults that the system does
/// not tolerate, each with its words for a message.
fn untolerated(
    scenario: &Scenario,
    system: &SystemSpec,
    nodes: u16,
) -> Result<BTreeMap<FaultKind, String>, String> {
    let registry = registry(system);
    let tolerated = tolerated(system)?;
    let mut names = BTreeMap::from([(ALL, (1..=nodes).map(NodeId).collect::<Vec<_>>())]);
    let mut missing = BTreeMap::new();
    let mut down = BTreeSet::new();

    for line in &scenario.lines {
        let fault = match &line.step {
            Step::Name { name, pick: Pick::Spare, .. }
            | Step::Wait(Wait::Steps(StepWait { name: Some(name), .. })) => {
                names.insert(name, vec![NodeId(nodes)]);
                continue;
            }
            Step::Members { joins: true, .. } => "members:grow",
            Step::Members { .. } => "members:shrink",
            Step::Name { name, pick, of, except } => {
                let excluded = named(except, &names);
                let mut chosen = named(of, &names);
                chosen.retain(|node| !excluded.contains(node));
                if *pick != Pick::All {
                    // Prefer a node that runs.
                    chosen.sort_by_key(|node| down.contains(node));
                    chosen.truncate(1);
                }
                names.insert(name, chosen);
                continue;
            }
            Step::Start(started) => {
                let started = named(started, &names);
                down.retain(|node| !started.contains(node));
                continue;
            }
            Step::RepairAll => {
                down.clear();
                continue;
            }
            Step::Fault(fault) => fault,
            // Whichever links it keeps, such a step needs a system that tolerates partitions.
            Step::Connect(_) if nodes > 1 => "partition:drop=n1/n2",
            _ => continue,
        };

        let example = with_nodes_and_times(fault, Duration::from_secs(1), |word| {
            if word == ALL { None } else { names.get(word).cloned() }
        });
        let step = fault_step(&example, &registry, nodes, Rng::new(0))?;
        let stops_nodes = step.action.kind() == FaultKind::Kill || step.action.kind() == FaultKind::Crash;
        // A step without an intent is a repair. That of kills or power cuts starts the nodes again.
        let Some(intent) = step.action.intent() else {
            if stops_nodes {
                down.clear();
            }
            continue;
        };

        let mut victims: BTreeSet<NodeId> = match &intent.of {
            Some(Selector::These(listed)) => listed.iter().copied().collect(),
            Some(Selector::All) => (1..=nodes).map(NodeId).collect(),
            // The other selectors choose their nodes during the run, so any one stands for them.
            _ => BTreeSet::from([NodeId(1)]),
        };
        // The system must tolerate the loss of all nodes that are down together.
        if stops_nodes {
            down.append(&mut victims);
            victims.clone_from(&down);
        }
        if !tolerates(&tolerated, fault, intent, &victims, nodes) {
            let kind = &intent.kind;
            let has_kind = tolerated.or_all(&[]).iter().any(|request| request.intent.kind == *kind);
            let extent = if has_kind { " to this extent" } else { "" };
            missing.insert(*kind, format!("{kind}{extent}"));
        }
    }
    Ok(missing)
}

/// Returns the nodes that words stand for.
fn named(words: &Nodes, names: &BTreeMap<&str, Vec<NodeId>>) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for word in words {
        match names.get(word.as_str()) {
            Some(group) => nodes.extend(group),
            None => nodes.extend(word.parse::<NodeId>()),
        }
    }
    nodes
}

/// Returns the faults that the preset of a system lists, or else those that the system documents.
fn tolerated(system: &SystemSpec) -> Result<Selection, String> {
    let listed = preset::of(system).and_then(|preset| preset.faults.as_ref());
    let list = listed.map_or_else(|| system.survives(), |faults| faults.join(","));
    let list = if list.is_empty() { "none" } else { &list };
    let parsed = registry(system).parse_list(list).map_err(|error| crate::spec::faults::with_hint(&error))?;
    Ok(parsed.faults)
}

/// Returns whether a fault with this text and these victims is among the tolerated ones.
fn tolerates(
    tolerated: &Selection,
    text: &str,
    fault: &Intent,
    victims: &BTreeSet<NodeId>,
    nodes: u16,
) -> bool {
    if *tolerated == Selection::All {
        return fault.description.is_in_all;
    }
    tolerated.or_all(&[]).iter().any(|request| {
        let promised = &request.intent;
        let covers_delay = DELAYS.iter().any(|(delay, kind)| {
            promised.kind == *kind && text.strip_prefix(delay).is_some_and(|rest| !rest.contains('='))
        });
        let has_variant = promised.variant.is_none() || promised.variant == fault.variant;
        let has_victims = match &promised.of {
            Some(Selector::These(listed)) => victims.iter().all(|victim| listed.contains(victim)),
            Some(Selector::Relative(_)) => false,
            // A system that survives the loss of one node may rely on the others for that.
            Some(Selector::One | Selector::Primaries) if nodes == 1 => false,
            selector => promise::allows_count(selector.as_ref(), victims.len(), nodes.into()),
        };
        covers_delay || (promised.kind == fault.kind && has_variant && has_victims)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Target;
    use crate::spec::scenario::classics;

    fn applies(system: &str, nodes: Option<u16>, text: &'static str) -> Result<(), String> {
        let spec = TestSpec { nodes, on: Target::sim(), ..TestSpec::new(system) };
        let classic = Classic { name: "example", family: Family::Consensus, text };
        classic.check_applies(&spec, &setup::system(&spec).unwrap())
    }

    #[test]
    fn only_a_raft_with_pre_vote_promises_a_stable_leader() {
        fn applies_with(setting: &str) -> bool {
            let set = vec![crate::spec::Setting::new(setting)];
            let spec = TestSpec { set, on: Target::sim(), ..TestSpec::new("raft") };
            classics::find("stable-leader")
                .unwrap()
                .check_applies(&spec, &setup::system(&spec).unwrap())
                .is_ok()
        }
        assert_eq!(["pre_vote=on", "pre_vote=off"].map(applies_with), [true, false]);
    }

    #[test]
    fn a_system_that_survives_the_loss_of_one_node_need_not_survive_that_of_its_only_one() {
        let notation = registry(&setup::system(&TestSpec::new("raft")).unwrap());
        let promised = notation.parse_list("kill:one").unwrap().faults;
        let kill = &promised.or_all(&[])[0].intent.clone();
        let victims = BTreeSet::from([NodeId(1)]);
        assert_eq!([3, 1].map(|nodes| tolerates(&promised, "kill:n1", kill, &victims, nodes)), [true, false]);
    }

    #[test]
    fn a_pass_under_a_slow_clock_names_its_limit_only_for_real_servers() {
        fn has_limit(scenario: &str, system: &str, on: Target) -> bool {
            let spec = TestSpec { on, ..TestSpec::new(system) };
            let system = setup::system(&TestSpec::new(system)).unwrap();
            classics::find(scenario).unwrap().limit(&spec, &system).is_some()
        }
        assert!(has_limit("slow-clock", "etcd", Target::Local));
        assert!(!has_limit("slow-clock", "etcd", Target::SimulatedServers));
        assert!(!has_limit("slow-clock", "raft", Target::Local));
        assert!(!has_limit("figure-8", "etcd", Target::Local));
    }

    /// Returns whether a scenario has power cuts, and whether it has kills, if these faults are promised.
    fn faults_of(source: &Source, promised: &str) -> [bool; 2] {
        let process = "process = [{ name = 'a', start = ['a'] }]";
        let text = format!("name = 'a'\nnodes = 3\n{process}\nguarantees.faults = [{promised}]");
        let system = SystemSpec::Defined(systems::Definition::parse(&text, None).unwrap().into());
        let text = source.clone().fitted_to(&TestSpec::new("a"), &system).text;
        ["crash", "kill"]
            .map(|kind| text.contains(&format!(" {kind}:")) && text.contains(&format!("repair:{kind}")))
    }

    #[test]
    fn kills_take_the_place_of_power_cuts_that_are_not_promised() {
        for name in ["all-nodes-crash", "all-nodes-crash:varied"] {
            let classic = variations::find(name).unwrap();
            assert_eq!(faults_of(&classic, "'kill'"), [false, true]);
            assert_eq!(faults_of(&classic, "'kill', 'crash:minority'"), [false, true]);
            assert_eq!(faults_of(&classic, "'kill', 'crash'"), [true, false]);
            assert_eq!(faults_of(&classic, "'kill:minority'"), [true, false]);
            assert_eq!(
                faults_of(&Source { file: "copy.scenario".into(), ..classic }, "'kill'"),
                [true, false]
            );
        }
    }

    #[test]
    fn a_scenario_outside_the_guarantees_is_left_out_with_the_reason() {
        let in_turn = "a = leader\nb = one except a\nkill:a\nstart a\nkill:b\na: read x";
        let together = "a = leader\nb = one except a\nkill:a\nkill:b\nstart a\na: read x";
        assert_eq!(applies("viewstamped", None, in_turn), Ok(()));
        assert_eq!(applies("raft", None, together), Ok(()));

        for (system, nodes, text, why) in [
            ("viewstamped", None, together, "tolerates kill to this extent"),
            ("viewstamped", None, "crash:n1\nn1: read x", "tolerates crash"),
            ("redis", None, "connect n1+n2\nn1: read x", "tolerates partition"),
            ("raft", Some(5), "nodes 3\nn1: read x", "written for 3 nodes"),
            ("abd", None, in_turn, "elects no leader"),
            ("primary-backup", None, in_turn, "uses no quorums"),
        ] {
            let reason = applies(system, nodes, text).unwrap_err();
            assert!(reason.contains(why), "{system}: {reason}");
        }
    }
}
