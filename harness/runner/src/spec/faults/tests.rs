use super::*;
use crate::spec::{Faults, Input};
use cluster::Abilities;
use history::{FaultKind, MessageKind};
use nemesis::Need;
use std::collections::BTreeMap;
use std::time::Duration;

fn with_faults(system: &str, faults: &str) -> TestSpec {
    TestSpec { faults: list(faults), ..TestSpec::new(system) }
}

fn swarm(spec: TestSpec) -> TestSpec {
    TestSpec { swarm: true, ..spec }
}

fn planned_with(faults: &str) -> Result<PlannedFaults, HarnessError> {
    planned_for(&with_faults("raft", faults), 1)
}

fn planned_for(spec: &TestSpec, seed: u64) -> Result<PlannedFaults, HarnessError> {
    let mut faults: BTreeMap<history::FaultKind, _> =
        FaultKind::BASIC.into_iter().map(|kind| (kind, Ok(()))).collect();
    faults.insert(FaultKind::Crash, Err("no power switch".to_owned()));
    let support = Abilities { faults, ..Abilities::default() };

    let system = systems::find(&spec.system)?;
    let rng = Rng::new(seed);
    let requested = RequestedFaults::parse(spec, &system, 5, &rng)?;
    FaultPlanner { spec, system: &system, nodes: 5, support: &support }.plan(&requested, &rng)
}

fn requested(faults: Faults) -> RequestedFaults {
    let spec = TestSpec { faults, ..TestSpec::new("etcd-admin") };
    RequestedFaults::parse(&spec, &systems::find(&spec.system).unwrap(), 9, &Rng::new(1)).unwrap()
}

fn list(text: &str) -> Faults {
    Faults::List(text.to_owned())
}

fn file(text: &str) -> Faults {
    Faults::File { file: "nemesis.toml".into(), text: text.to_owned() }
}

#[test]
fn no_fault_is_planned_for_the_leader_of_a_system_that_reports_none() {
    let count = |system: &str, swarm: bool, word: &str| {
        let spec = TestSpec { swarm, ..TestSpec::new(system) };
        let plans = (0..tiers::scaled(12, 50)).map(|seed| format!("{:?}", planned_for(&spec, seed).unwrap()));
        plans.filter(|plan| plan.contains(word)).count()
    };
    for (is_swarm, word) in [(false, "Primaries"), (true, "Primaries"), (true, "NewLeader")] {
        assert!(count("etcd", is_swarm, word) > 0, "{is_swarm} {word}");
        assert_eq!(count("nats", is_swarm, word), 0, "{is_swarm} {word}");
    }
    for fault in ["kill:primaries", "pause@new-leader"] {
        planned_for(&with_faults("etcd", fault), 1).unwrap();
        let refused = planned_for(&with_faults("nats", fault), 1).unwrap_err().to_string();
        assert!(refused.contains(fault) && refused.contains("do not report"), "{refused}");
    }
}

#[test]
fn a_test_owes_the_faults_that_a_user_has_listed_unless_an_option_narrows_them() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("idle.toml");
    let text = r#"name = "idle"
        guarantees.faults = ["kill", "crash"]
        process = [{ name = "idle", start = ["sleep", "600"] }]"#;
    std::fs::write(&file, text).unwrap();
    let system = file.to_str().unwrap();

    for (spec, expected) in [
        (TestSpec::new(system), &["crash"][..]),
        (with_faults(system, "all"), &["crash"]),
        (with_faults(system, "kill"), &[]),
        (TestSpec { allow_missing: true, ..TestSpec::new(system) }, &[]),
        (swarm(TestSpec::new(system)), &[]),
        (TestSpec::new("raft"), &[]),
        (TestSpec::new("etcd"), &[]),
    ] {
        let unplanned = planned_for(&spec, 1).unwrap().unplanned;
        assert_eq!(unplanned.keys().collect::<Vec<_>>(), expected, "{spec:?}");
        assert!(unplanned.values().all(|why| why.contains("no power switch") && why.contains("--on")));
    }
}

#[test]
fn a_variant_of_a_recorded_run_owes_the_faults_that_this_run_could_not_inject() {
    let mut recorded = with_faults("raft", "kill");
    recorded.inherited.unplanned_faults.insert("crash".to_owned(), "no power switch".to_owned());
    recorded.inherited.whole_load = true;
    let shrunk = recorded.clone().following(crate::spec::Operations::default(), Faults::of_steps(Vec::new()));
    assert!(shrunk.has_picked_operations());
    for spec in [&recorded, &shrunk] {
        assert_eq!(planned_for(spec, 1).unwrap().unplanned, recorded.inherited.unplanned_faults);
    }
}

#[test]
fn unsupported_faults_are_refused_without_allow_missing() {
    let refused = planned_with("kill,crash").unwrap_err().to_string();
    assert!(refused.contains("no power switch") && refused.contains("--allow-missing"), "{refused}");
    let lenient = TestSpec { allow_missing: true, ..with_faults("raft", "kill,crash") };
    let asked_for = planned_for(&lenient, 1).unwrap();
    assert_eq!(asked_for.kinds, [FaultKind::Kill]);
    assert_eq!(asked_for.missing.get(&FaultKind::Crash).map(String::as_str), Some("no power switch"));
    assert!(asked_for.plan.0.iter().all(|step| step.action.kind() == FaultKind::Kill));
    assert!(!asked_for.plan.0.is_empty());
    let all = planned_with("all").unwrap();
    let can: Vec<FaultKind> = FaultKind::BASIC
        .into_iter()
        .filter(|kind| ![FaultKind::Crash, FaultKind::Damage].contains(kind))
        .collect();
    assert!(
        all.kinds == can && all.missing.is_empty(),
        "all that the target supports and a correct system survives"
    );
}

#[test]
fn all_faults_may_coincide_and_are_still_those_that_the_system_tolerates() {
    let kinds = |list| planned_for(&with_faults("gossip", list), 1).unwrap().kinds;
    assert_eq!(kinds("all,together"), kinds("all"));
    assert_ne!(kinds("all"), planned_with("all").unwrap().kinds, "gossip does not tolerate all of them");
}

#[test]
fn a_misspelt_fault_is_refused_with_the_one_that_was_meant() {
    let refused = planned_with("kill,member").unwrap_err().to_string();
    assert!(refused.contains("\"member\" (did you mean \"members\"?); known: partition"), "{refused}");
}

#[test]
fn only_the_kinds_of_faults_have_needs_and_no_other_words() {
    let plan = |text: &str| Faults::Plan(Input::Text { file: "plan.json".into(), text: text.to_owned() });
    let needs =
        |faults: Faults| [Need::LossyDisks, Need::Spares].map(|need| requested(faults.clone()).needs(need));

    for faults in [
        Faults::Default,
        list("packets:loss=members,pause@received:disk"),
        file("# no disk, no crash\nfaults = 'pause' # the members stay"),
        file("[[fault]]\nown = 'disk'\nof = 'all'\nwhen = 'received:members'"),
        plan(r#"[[1, "damage:flip-bit:file=members/disk.crash"]]"#),
        plan("// no disk\n[[1, {\"own\": {\"name\": \"crash\", \"of\": \"all\"}}]]"),
    ] {
        assert_eq!(needs(faults.clone()), [false, false], "{faults:?}");
    }

    assert_eq!(needs(list("kill, crash:all@end")), [true, false]);
    assert_eq!(needs(list("kill,all@end")), [true, true]);
    assert_eq!(needs(file("[[fault]]\nkind = \"\\u006dembers\"")), [false, true]);
    assert_eq!(
        needs(plan(r#"[[1, {"fault": {"sicken": {"nodes": [9], "illness": "full"}}}]]"#)),
        [true, false]
    );
}

#[test]
fn only_messages_that_faults_aim_at_are_named() {
    let named =
        |faults| requested(faults).named_messages().iter().map(MessageKind::to_string).collect::<Vec<_>>();

    let typed = "partition:flap=200ms,packets:loss=gossip,kill@received:vote,packets:hold=sync@end";
    assert_eq!(named(list(typed)), ["vote", "gossip", "sync"]);
    assert_eq!(named(file("# not received:vote\nfaults = 'packets:loss=5%:only=gossip'")), ["gossip"]);
}

#[test]
fn a_nemesis_file_with_the_list_of_the_command_line_has_the_same_plan() {
    let directory = tempfile::tempdir().unwrap();
    let faults = "kill:loop:times=2..4,clock,pause:all@end,rounds,paced";
    let path = directory.path().join("nemesis.toml");
    std::fs::write(&path, format!("faults = {faults:?}")).unwrap();

    let spec = TestSpec { faults: Faults::read_file(&path).unwrap(), ..TestSpec::new("raft") };
    let system = systems::find("raft").unwrap();
    let rng = Rng::new(1);
    let support =
        Abilities { faults: FaultKind::BASIC.map(|kind| (kind, Ok(()))).into(), ..Abilities::default() };
    let planner = FaultPlanner { spec: &spec, system: &system, nodes: 5, support: &support };
    let from_file = planner.plan(&RequestedFaults::parse(&spec, &system, 5, &rng).unwrap(), &rng).unwrap();

    let typed = planned_with(faults).unwrap();
    assert!(from_file.order.paced && from_file.plan.0.len() > 6);
    assert_eq!((from_file.plan, from_file.nemesis), (typed.plan, typed.nemesis));
}

#[test]
fn faults_on_unknown_nodes_are_refused() {
    let refused = planned_with("pause:n6").unwrap_err().to_string();
    assert!(refused.contains("n6 is not in a cluster of 5 nodes"), "{refused}");
}

#[test]
fn a_swarm_equals_the_faults_that_it_chose() {
    let drawn = planned_for(&swarm(TestSpec::new("raft")), 1).unwrap();
    let typed = TestSpec { nemesis_interval: Some(drawn.interval), ..with_faults("raft", &drawn.nemesis) };
    assert_eq!(planned_for(&typed, 1).unwrap().plan, drawn.plan);
    assert!(!drawn.kinds.contains(&FaultKind::Crash), "the target does not support crashes");

    let nemesis_interval = Some(Duration::from_secs(3));
    let fixed = TestSpec { nemesis_interval, ..with_faults("raft", "kill,pause") };
    let fixed = planned_for(&swarm(fixed), 1).unwrap();
    assert_eq!(fixed.interval, Duration::from_secs(3));
    let among = [FaultKind::Kill, FaultKind::Pause];
    assert!(fixed.kinds.iter().all(|kind| among.contains(kind)), "{:?}", fixed.kinds);
}

#[test]
fn a_swarm_without_partitions_has_no_tour_and_can_be_repeated() {
    let drawn =
        |seed| planned_for(&swarm(with_faults("raft", "partition,kill,pause,tour")), seed).unwrap().nemesis;
    let lists: Vec<_> = (0..20).map(drawn).collect();
    assert!(
        lists.iter().any(|list| !list.contains("partition"))
            && lists.iter().any(|list| list.contains("tour"))
    );
    for list in lists.iter() {
        drop(planned_with(list).unwrap());
    }
}

#[test]
fn partitions_last_about_as_long_as_a_timeout_that_the_definition_names() {
    let directory = tempfile::tempdir().unwrap();
    let planned = |timeouts: &str| {
        let file = directory.path().join("idle.toml");
        let text = format!(
            r#"name = "idle"
            cluster.timeouts = {timeouts}
            guarantees.faults = ["partition"]
            process = [{{ name = "idle", start = ["sleep", "600"] }}]"#
        );
        std::fs::write(&file, text).unwrap();
        let time_limit = Duration::from_secs(300);
        planned_for(&TestSpec { time_limit, ..TestSpec::new(file.to_str().unwrap()) }, 1)
    };

    let steps = planned(r#"["200ms"]"#).unwrap().plan.0;
    let lasting = Vec::from_iter(steps.as_chunks::<2>().0.iter().map(|pair| pair[1].at.since(pair[0].at)));
    let around = Duration::from_millis(160)..=Duration::from_millis(260);
    assert!(lasting.len() > 5 && lasting.iter().all(|time| around.contains(time)), "{lasting:?}");

    let refused = planned(r#"["1h"]"#).unwrap_err().to_string();
    assert!(refused.contains("`timeouts`") && refused.contains("between 10ms and 10m"), "{refused}");
}

/// Plans the default faults of a definition with this many nodes and these guarantees, on a target that has
/// all basic faults.
fn defaults_of(nodes: u16, guarantees: &str) -> PlannedFaults {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("idle.toml");
    let process = r#"process = [{ name = "idle", start = ["sleep", "600"] }]"#;
    std::fs::write(&file, format!("name = 'idle'\nnodes = {nodes}\n{guarantees}\n{process}")).unwrap();
    let spec = TestSpec::new(file.to_str().unwrap());

    let system = systems::find(&spec.system).unwrap();
    let support =
        Abilities { faults: FaultKind::BASIC.map(|kind| (kind, Ok(()))).into(), ..Abilities::default() };
    let rng = Rng::new(1);
    let planner = FaultPlanner { spec: &spec, system: &system, nodes, support: &support };
    let planned = planner.plan(&RequestedFaults::parse(&spec, &system, nodes, &rng).unwrap(), &rng).unwrap();

    let typed = TestSpec { faults: list(&planned.nemesis), ..spec.clone() };
    let again = planner.plan(&RequestedFaults::parse(&typed, &system, nodes, &rng).unwrap(), &rng).unwrap();
    assert_eq!(again.plan, planned.plan, "the list repeats the run");
    planned
}

#[test]
fn a_definition_gets_all_faults_that_it_lists_and_stops_nodes_after_an_acknowledgement() {
    for (nodes, faults, expected) in [
        (3, "'clock', 'disk', 'members'", "clock,disk,members"),
        (3, "'kill'", "kill,kill:all@acknowledged"),
        (3, "'crash', 'kill'", "kill,kill@acknowledged,crash,crash:lost:all@acknowledged"),
        (3, "'crash:one', 'kill'", "kill,kill:all@acknowledged,crash:one,crash:lost@acknowledged"),
        (3, "'kill:minority'", "kill:minority,kill@acknowledged"),
        (1, "'kill:one', 'partition'", "kill:one,kill@acknowledged"),
        (3, "'damage:rot', 'pause'", "pause,damage:rot@end"),
    ] {
        let planned = defaults_of(nodes, &format!("guarantees.faults = [{faults}]"));
        let items = |list: &str| list.split(',').map(str::to_owned).collect::<BTreeSet<_>>();
        assert_eq!(items(&planned.nemesis), items(expected));
        assert!(planned.unplanned.is_empty(), "{faults}: {:?}", planned.unplanned);
    }
    assert_eq!(defaults_of(3, "").nemesis, "partition,kill,kill@acknowledged,pause,packets");
}

#[test]
fn a_protocol_gets_clock_faults_and_names_the_power_cuts_that_its_target_lacks() {
    let planned = planned_for(&TestSpec::new("raft"), 1).unwrap();
    assert!(planned.kinds.contains(&FaultKind::Clock) && !planned.kinds.contains(&FaultKind::Disk));
    assert!(planned.nemesis.contains("kill:all@acknowledged"), "{}", planned.nemesis);
    assert_eq!(planned.left_out, [(FaultKind::Crash, "no power switch".to_owned())].into());
    assert!(planned.unplanned.is_empty());
}
