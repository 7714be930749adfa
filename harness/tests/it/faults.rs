//! Every variant, trigger and combination of faults: injected as requested, repeatable, and without false
//! alarms.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

use crate::simulated::{TestOptions, each_seed, require_valid, stress_test};
use crate::test_program::{json_file, latest_digest, run, run_line};
use checkers::Verdict;
use cluster::Cluster;
use history::{Event, Fault, FaultKind, Injection, Phase, ProcessId, Rng, Time, Trigger};
use nemesis::describe;
use protocols::catalog::PROTOCOLS;
use runner::run::{Simulated, Test};
use serde_json::Value;
use sim::{Setup, built_in};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use workloads::{Context, GeneratorStep, Settings};

/// A short run with these faults.
fn short_test(nemesis: &str, seed: u64) -> Test {
    let test = stress_test("raft", seed).nemesis(nemesis).interval_ms(tiers::scaled(800, 2_000));
    test.seconds(tiers::scaled(8, 20)).rate(tiers::scaled(80.0, 200.0))
}

/// Runs a test. The soak tier runs it twice, and compares the digests.
fn run_repeatably(test: Test) -> Simulated {
    let result = test.clone().simulated();
    if tiers::is_soak() {
        assert_eq!(test.simulated().history.digest(), result.history.digest());
    }
    result
}

#[test]
fn correct_raft_is_valid_under_every_fault_variant_and_trigger() {
    // The shape `grudge` needs a definition, and the simulator has no memory limit.
    let cluster = five_nodes("raft");
    let mut ways = Vec::new();
    for kind in FaultKind::built_in().map(describe).filter(|kind| kind.is_in_all) {
        if cluster.abilities().check(&kind.kind).is_ok() {
            let variants =
                kind.variants.iter().filter(|variant| !["grudge", "memory"].contains(&variant.name));
            ways.extend(variants.map(|variant| format!("{}:{}", kind.kind.name(), variant.name)));
        }
    }
    let lists: Vec<String> = ways
        .into_iter()
        .chain(
            [
                "partition@new-leader",
                "kill@new-leader",
                "crash@new-leader",
                "pause@new-leader",
                "kill@started",
                "kill:loop:primaries@new-leader,clock:strobe:all,partition:ring",
                "kill:loop,partition@started,packets:narrow,disk:slow",
                "kill:restart:majority,clock:drift:majority,partition:one-way:minority-third",
                "all",
            ]
            .map(str::to_owned),
        )
        .collect();
    assert!(lists.len() > 30, "{lists:?}");
    each_seed(0..lists.len() as u64, |at| {
        let list = &lists[at as usize];
        for seed in (1000 + at..).step_by(100).take(20) {
            let result = run_repeatably(short_test(list, seed));
            // Such a partition must meet both a start and a message, which only some seeds bring about.
            let has_missed = list.contains("partition@started") && {
                let open = result.reports.iter().filter(|it| it.verdict != Verdict::Valid);
                open.map(|it| it.summary.starts_with("partition never took effect")).eq([true])
            };
            if !has_missed {
                return require_valid(&result).map_err(|error| format!("{list}: {error}"));
            }
        }
        Err(format!("{list}: the partition was never in force"))
    });
}

#[test]
fn swarms_differ_repeat_and_are_valid() {
    let mixes = parking_lot::Mutex::new(BTreeSet::new());
    let seeds = tiers::scaled(2, 30);
    each_seed(1..=seeds, |seed| {
        let result = run_repeatably(short_test("all", seed).with(|spec| {
            spec.swarm = true;
            spec.nodes = None;
        }));
        let kinds = result.history.entries().iter().filter_map(|entry| match &entry.event {
            Event::Inject(fault) => Some(fault.kind()),
            _ => None,
        });
        mixes.lock().insert(kinds.collect::<BTreeSet<_>>());
        require_valid(&result)
    });
    assert!(mixes.into_inner().len() as u64 > seeds * 2 / 3);
}

#[test]
fn a_new_leader_is_killed_immediately() {
    let mut killed = 0;
    let seeds = tiers::scaled(1, 5);
    for seed in 1..=seeds {
        let result = run_repeatably(short_test("kill@new-leader", seed));
        let entries = result.history.entries();
        for (at, entry) in entries.iter().enumerate() {
            let Event::Noticed { ref moment, node } = entry.event else { continue };
            if **moment != Trigger::NewLeader {
                continue;
            }
            let fault = Fault::Kill { nodes: vec![node] };
            assert_eq!(entries[at + 1].event, Event::Inject(Box::new(fault.clone())), "seed {seed}");
            let result = entries[at..].iter().find_map(|entry| match &entry.event {
                Event::Injected { fault: made, result } if **made == fault => Some(result),
                _ => None,
            });
            assert!(matches!(**result.unwrap(), Injection::Installed(_)), "seed {seed}: {result:?}");
            killed += 1;
        }
    }
    assert!(killed >= 2 * seeds, "only {killed} new leaders were killed in {seeds} runs");
}

#[test]
fn a_node_is_stopped_when_it_receives_the_awaited_message() {
    let test = short_test("partition,crash@received:install", 2).interval_ms(2_000);
    let result = run_repeatably(test.snapshot_every(20).seconds(20).rate(200.0));
    require_valid(&result).unwrap();
    let entries = result.history.entries();
    let install = Trigger::Message("install".parse().unwrap());
    let received = entries.windows(2).filter_map(|pair| match &pair[0].event {
        Event::Noticed { moment, node } if **moment == install => Some((*node, &pair[1])),
        _ => None,
    });
    let received: Vec<_> = received.collect();
    assert!(received.len() >= 2, "{} snapshots", received.len());
    for (node, next) in received {
        let Event::Inject(fault) = &next.event else { panic!("{next:?}") };
        assert!(matches!(&**fault, Fault::Crash { nodes, .. } if *nodes == [node]), "{fault:?}");
    }
}

#[test]
fn the_final_state_is_read_from_nodes_that_run() {
    let mut down = 0;
    for seed in 1..=tiers::scaled(1, 5) {
        let result = run_repeatably(short_test("damage:rot", seed));
        down +=
            result.history.entries().iter().filter(|entry| matches!(entry.event, Event::Died { .. })).count();
        let begin = result.history.began(Phase::Final).unwrap();
        let is_final = |op: &history::Op<'_>| result.history.entries()[op.invoked].time >= begin;
        let keys = |ok: bool| -> BTreeSet<_> {
            let ops = result.history.ops().filter(is_final).filter(|op| !ok || op.outcome.is_ok());
            ops.filter_map(|op| op.call.key()).collect()
        };
        assert_eq!(keys(true), keys(false), "seed {seed}");
    }
    assert!(down > 0);
}

#[test]
fn clock_strobes_and_crash_loops_repeat_on_the_same_node() {
    let result = run_repeatably(short_test("clock:strobe:one,kill:loop:one", 3));
    let seen = |word: &str| {
        let has_word = |event: &Event| match event {
            Event::Injected { result, .. } => result.to_string().contains(word),
            _ => false,
        };
        result.history.entries().iter().filter(|entry| has_word(&entry.event)).count()
    };
    for word in ["jumped by +", "jumped by -", "its process is gone", "starts with"] {
        assert!(seen(word) >= 2, "{word}: {}", seen(word));
    }
}

/// A crash loop, a strobed clock, and a kill of the leader that is elected after a restart of all nodes.
const PLAN: &str = r#"[
  ["0.4s", {"strobe": {"of": {"these": [1]}, "jump_ms": 60000, "every_ms": 250, "times": 3}}],
  ["0.4s", {"restart": {"of": {"these": [2]}, "times": 3, "down_ms": 50, "up_ms": 350}}],
  ["2.2s", {"repair": "kill"}],
  ["2.2s", {"repair": "clock"}],
  ["2.5s", "new_leader", {"kill": "subject"}],
  ["2.5s", {"restart": {"of": "all", "times": 1, "down_ms": 50, "up_ms": 50}}],
  ["8s", {"repair": "kill"}]
]"#;

fn follow_plan(target: &str, store: &Path) {
    let plan = store.join("faults.json");
    fs::write(&plan, PLAN).unwrap();
    let args =
        ["test", "raft", "--on", target, "--time-limit", "8200ms", "--rate", "40", "--seed", "1", "--plan"];
    let ended = run(&[&args[..], &[plan.to_str().unwrap()]].concat(), store);
    assert_eq!(ended.code, Some(0), "{target}: {}", ended.transcript());
    let verdict = json_file(&store.join("latest/verdict.json"));
    let faults = verdict["faults"].as_array().unwrap();
    let of = |kind: &str| faults.iter().filter(move |fault| fault["kind"] == kind).collect::<Vec<_>>();
    assert_eq!((of("clock").len(), of("kill").len()), (6, 5), "{target}: {faults:#?}");
    // A real node may not confirm a state of its clock that lasts only 250 ms. The verdict shows that it
    // confirmed one.
    let is_installed = |fault: &Value| fault["result"] == "installed";
    let is_unconfirmed =
        |fault: &Value| target != "sim" && fault["kind"] == "clock" && fault["result"] == "doubtful";
    let missing = faults.iter().find(|fault| !is_installed(fault) && !is_unconfirmed(fault));
    assert_eq!(missing, None, "{target}: {}", ended.transcript());
    // The node itself reported the offsets of its clock. Faults are listed in the order of their results, and
    // the state that was installed first may be confirmed last.
    for fault in of("clock").into_iter().filter(|fault| is_installed(fault)) {
        let text = fault["evidence"].as_str().unwrap();
        let ahead: f64 = if target == "sim" {
            continue;
        } else {
            let (_, rest) = text.split_once("n1's wall clock is now ").unwrap();
            rest.split(' ').next().unwrap().parse().unwrap()
        };
        let should = if fault["fault"].as_str().unwrap().contains("jump 60000 ms") { 60.0 } else { 0.0 };
        assert!((ahead - should).abs() < 1.0, "{target}: {fault}");
    }
    let met = of("kill").into_iter().find(|fault| fault["moment"].is_string());
    let met = met.unwrap_or_else(|| panic!("{target}: no new leader was killed: {}", ended.transcript()));
    let name = format!("new-leader n{}", met["victims"][0]);
    assert_eq!(met["moment"], Value::String(name), "{target}");
}

#[test]
fn a_plan_is_followed_on_simulated_nodes() {
    follow_plan("sim", TempDir::new().unwrap().path());
}

#[test]
#[ignore = "real: needs network namespaces and the right to trace processes"]
fn a_plan_is_followed_on_real_nodes() {
    for target in ["local", "netns"] {
        follow_plan(target, TempDir::new().unwrap().path());
    }
}

#[test]
fn errors_in_nemesis_files_and_plans_have_a_position() {
    let store = TempDir::new().unwrap();
    let file = store.path().join("nemesis.toml");
    let plan = store.path().join("plan.json");
    fs::write(&file, "[[fault]]\nkind = \"kill\"\nhow = \"lop\"\n").unwrap();
    fs::write(&plan, "[\n  [\"1s\", {\"kill\": {\"these\": [8]}}]\n]").unwrap();
    for (flag, path, why) in [
        ("--nemesis-file", &file, "line 1, column 1"),
        ("--nemesis-file", &file, "unknown variant \"lop\" of kill; known: restart, loop"),
        ("--plan", &plan, "step 1 (line 2): n8 is not in a cluster of 5 nodes"),
    ] {
        let ended = run(&["test", "raft", "--on", "sim", flag, path.to_str().unwrap()], store.path());
        ended.assert_err(254, &[why]);
    }
}

#[test]
fn runs_with_a_swarm_or_a_nemesis_file_can_be_reproduced() {
    let store = TempDir::new().unwrap();
    let file = store.path().join("nemesis.toml");
    fs::write(&file, "lasting = \"1s\"\n[[fault]]\nkind = \"kill\"\nhow = \"loop\"\n").unwrap();
    let file = file.to_str().unwrap();
    for (args, text) in
        [(&["--swarm"][..], "swarm: this seed injects"), (&["--nemesis-file", file], "faults:     kill")]
    {
        let always = ["test", "raft", "--on", "sim", "--seed", "5", "--time-limit", "4s"];
        let ended = run(&[&always[..], args].concat(), store.path());
        assert!(ended.out.contains(text), "{}", ended.transcript());
        let again = ended.out.lines().find_map(|line| line.strip_prefix("reproduce:  tribunal ")).unwrap();
        let digest = latest_digest(store.path());
        let again = run_line(again, store.path());
        assert_eq!((again.code, latest_digest(store.path())), (ended.code, digest), "{}", again.transcript());
    }
}

/// A node that cannot send votes can still lead; a node that cannot send entries cannot commit.
#[test]
fn only_messages_of_the_chosen_kind_are_lost() {
    let done_after = |only: &str| {
        let at = Time::from_secs(5);
        let plan = [(5_000, format!("packets:all:loss=100%:only={only}"))];
        let result = stress_test("raft", 1).plan(plan).seconds(12).simulated();
        let entries = result.history.entries();
        let end = result.history.began(Phase::Final).unwrap_or(Time(u64::MAX));
        let text = entries.iter().find_map(|entry| match &entry.event {
            Event::Injected { fault, result } if fault.is_repair() => Some(result.to_string()),
            _ => None,
        });
        assert!(text.is_some_and(|seen| seen.contains("messages matched")), "{only}");
        let late = |op: &history::Op<'_>| {
            let begun = entries[op.invoked].time;
            op.outcome.is_ok() && begun > at + Duration::from_secs(1) && begun < end
        };
        result.history.ops().filter(late).count()
    };
    let votes = done_after("vote");
    let entries = done_after("append");
    assert!(votes > 1000 && entries < 10, "without votes {votes} calls succeeded, without entries {entries}");
}

/// Creates five simulated nodes of a protocol, which record their messages.
fn five_nodes(protocol: &str) -> Box<dyn Cluster> {
    let setup = Setup { nodes: 5, records_messages: true, ..Setup::default() };
    built_in(protocol).unwrap()(setup, &Rng::new(1))
}

#[test]
fn faults_can_name_the_messages_that_a_protocol_sends() {
    for protocol in PROTOCOLS {
        let workload = workloads::default_workload(protocol.serves).unwrap();
        let mut calls = workload.workload(&Settings::default(), None, Rng::new(1)).unwrap().main;
        let mut cluster = five_nodes(protocol.name);
        cluster.start().unwrap();

        let nodes = cluster.nodes();
        let pause = Duration::from_millis(100);
        for (process, node) in (0..30).map(ProcessId).zip(nodes.iter().cycle()) {
            let context =
                Context { now: cluster.now(), free: &[process], workers: 1, nodes: &nodes, homes: &[] };
            if let GeneratorStep::Call { call, .. } = calls.next(&context) {
                cluster.invoke(process, *node, call, pause).unwrap();
            }
            while cluster.next(context.now + pause).unwrap().is_some() {}
        }

        let sent: BTreeSet<_> =
            cluster.take_records().messages.into_iter().map(|message| message.kind).collect();
        let named: BTreeSet<_> = cluster.abilities().messages.into_iter().collect();
        assert!(!sent.is_empty() && sent.is_subset(&named), "{}: {sent:?}, {named:?}", protocol.name);
    }
}
