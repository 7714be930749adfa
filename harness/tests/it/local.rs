//! Clusters of local processes.

use crate::fault_plan::one_at_a_time;
use crate::simulated::each_seed;
use crate::ssh_hosts::check_valid;
use crate::test_program::{
    ProgramResult, history_so_far, processes_of, run, run_line, send, tribunal, wait_until,
};
use nix::sys::signal::Signal;
use protocols::catalog::PROTOCOLS;
use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use tempfile::TempDir;

fn store() -> TempDir {
    TempDir::new().expect("there is a temporary directory")
}

/// A run with many operations and frequent faults.
const BUSY: &str = "test raft --on local --nemesis-interval 700ms --rate 1000 --concurrency 4n";

/// Returns how many operations have succeeded in the latest run.
fn successes(store: &Path) -> usize {
    history_so_far(store).matches(r#""outcome":{"ok""#).count()
}

/// Starts a long run and returns once a good part of its history is written.
fn start_long_run(store: &Path, args: &[&str]) -> Child {
    let args = [&["test", "raft", "--on", "local", "--time-limit", "10m", "--rate", "300"], args].concat();
    let child = tribunal(&args, store).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    wait_until("a run that is under way", || successes(store) > 200);
    wait_until("a moment at which no node is killed", || processes_of(store).len() == 5);
    child.expect("the program starts")
}

/// Returns how often a node of the latest run has become leader, according to their logs.
fn elections(store: &Path) -> usize {
    let log = |node| fs::read_to_string(store.join(format!("latest/nodes/n{node}/node.log")));
    (1..=5).map(|node| log(node).unwrap_or_default().matches("Leader in term").count()).sum()
}

#[test]
fn five_processes_are_valid_under_faults() {
    let store = store();
    let faults = ["cut", "kill", "pause", "impair"];
    let [plan, time] = one_at_a_time(&faults, store.path());
    let ended =
        run(&["test", "raft", "--on", "local", "--rate", "30", "--seed", "5", &plan, &time], store.path());
    ended.assert_out(0, &["\nVALID under "]);
    check_valid(&ended, store.path(), &faults);
    assert_eq!(processes_of(store.path()), Vec::<String>::new());
    for node in 1..=5 {
        let log = fs::read_to_string(store.path().join(format!("latest/nodes/n{node}/node.log")));
        assert!(log.is_ok_and(|log| !log.is_empty()), "n{node} left no log");
    }

    let again = run(&["check", "latest"], store.path());
    assert_eq!(again.code, Some(254), "a path is meant as it is typed: {}", again.transcript());
    let latest = store.path().join("latest");
    run(&["check", latest.to_str().unwrap()], store.path()).assert_code(0);
}

#[test]
#[ignore = "soak: searches for seven bugs on real processes"]
fn soak_known_bugs_are_found_on_real_processes() {
    let hunts = [
        ("stale-local-reads", "partition,kill"),
        ("acknowledged-before-commit", "partition,kill"),
        ("late-step-down", "partition,pause"),
        ("log-not-persisted", "kill"),
        ("vote-ignores-log", "partition,kill"),
        ("reads-without-quorum", "partition,pause"),
        // Only a leader that is cut off gets conflicting entries. Faults at random nodes show the bug with
        // too few seeds.
        ("no-truncation", "partition:primaries"),
    ];
    for (bug, nemesis) in hunts {
        let found = (1..=20).find_map(|seed| Some((seed, find_violation(bug, nemesis, seed)?)));
        println!("{bug}: {:?}", found.unwrap_or_else(|| panic!("{bug} was not found")));
    }
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn a_run_ends_early_after_a_violation_and_is_checked_as_a_whole() {
    let store = store();
    let options = "--time-limit 2m --bug stale-local-reads --nemesis partition,kill --fail-fast";
    let ended = run_line(&format!("{BUSY} {options}"), store.path());
    ended.assert_code(1);
    assert!(ended.err.contains("ended early") && ended.out.contains("\nINVALID\n"), "{}", ended.transcript());
    let history = history_so_far(store.path());
    let healed =
        history.lines().find(|line| line.contains(r#""phase":"heal""#)).expect("the faults are repaired");
    let time =
        healed.split([':', ',']).nth(1).and_then(|time| time.parse::<u64>().ok()).expect("it has a time");
    assert!(time < 100_000_000_000, "the main phase was to last two minutes: {healed}");
    assert!(history.contains(r#""phase":"done""#), "the final reads take place as always");
}

/// Runs a cluster with a bug. Returns the report of the checker that finds a violation.
fn find_violation(bug: &str, nemesis: &str, seed: u32) -> Option<String> {
    let store = store();
    let line = format!("{BUSY} --time-limit 8s --bug {bug} --nemesis {nemesis} --seed {seed}");
    let ended = run_line(&line, store.path());
    assert_eq!(processes_of(store.path()), Vec::<String>::new());
    match ended.code {
        Some(1) => {
            // The command to reproduce it is printed.
            ended.assert_out(1, &["\nINVALID\n", &format!("--bug {bug}")]);
            let guilty = ended.out.lines().find(|line| line.contains(" invalid "));
            Some(
                guilty
                    .unwrap_or_else(|| panic!("no checker finds a violation: {}", ended.transcript()))
                    .trim()
                    .to_owned(),
            )
        }
        Some(0 | 2) => None,
        _ => panic!("{}", ended.transcript()),
    }
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn after_a_killed_controller_nodes_exit_and_the_history_can_be_checked() {
    let store = store();
    let mut child = start_long_run(store.path(), &["--seed", "1"]);
    child.kill().expect("it can be killed");
    child.wait().expect("it is our child");
    wait_until("every node is gone", || processes_of(store.path()).is_empty());
    let latest = store.path().join("latest");
    let ended = run(&["check", latest.to_str().unwrap()], store.path());
    assert_eq!(ended.code, Some(2), "cut short, so unknown: {}", ended.transcript());
    assert!(successes(store.path()) > 100 && ended.out.contains("linearizable"), "{}", ended.transcript());
    assert!(ended.out.contains("\nUNKNOWN "), "{}", ended.transcript());
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn ctrl_c_and_sigterm_end_a_run_cleanly() {
    for name in [Signal::SIGINT, Signal::SIGTERM] {
        let store = store();
        let child = start_long_run(store.path(), &["--nemesis", "none"]);
        send(child.id(), name);
        let ended = ProgramResult::of(child.wait_with_output().expect("it is our child"));
        assert_eq!(ended.code, Some(2), "{name}: {}", ended.transcript());
        assert!(
            ended.err.contains("interrupted: checking the operations recorded so far"),
            "{name}: {}",
            ended.transcript()
        );
        assert_eq!(processes_of(store.path()), Vec::<String>::new(), "{name}");
        assert!(store.path().join("latest/verdict.json").exists(), "{name}");
    }
}

#[test]
fn the_verdict_is_unknown_if_all_simulated_nodes_stay_down() {
    check_that_all_nodes_stay_down("sim");
}

#[test]
#[ignore = "soak: waits for final reads that cannot succeed"]
fn soak_the_verdict_is_unknown_if_all_real_nodes_stay_down() {
    check_that_all_nodes_stay_down("local");
}

fn check_that_all_nodes_stay_down(target: &str) {
    let store = store();
    let plan = store.path().join("plan.json");
    fs::write(&plan, r#"[[2000000000, {"kill": "all"}]]"#).expect("the store is ours");
    let plan = plan.to_str().expect("it is text");
    let args = ["test", "raft", "--on", target, "--time-limit", "5s", "--no-heal", "--plan", plan];
    let ended = run(&args, store.path());
    assert_eq!(ended.code, Some(2), "{target}: {}", ended.transcript());
    assert!(
        ended.out.contains("coverage") && ended.out.contains("\nUNKNOWN "),
        "{target}: {}",
        ended.transcript()
    );
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_real_processes_support_other_workloads_and_detect_retries() {
    for workload in ["append", "lock"] {
        let store = store();
        let args = ["test", "raft", "--on", "local", "--workload", workload, "--retry", "--seed", "1"];
        let faults = ["--time-limit", "5s", "--nemesis", "kill", "--nemesis-interval", "1s"];
        let ended = run(&[&args[..], &faults].concat(), store.path());
        assert_eq!(ended.code, Some(0), "{workload}: {}", ended.transcript());
        let again = [&format!("--workload {workload}"), "--retry"];
        assert!(again.iter().all(|words| ended.out.contains(*words)), "{workload}: {}", ended.transcript());
        let checked = run(&["check", store.path().join("latest").to_str().unwrap()], store.path());
        assert_eq!(checked.code, Some(0), "checked by the same workload: {}", checked.transcript());
    }
}

/// Runs each protocol for some seconds with its own workload and faults. `TRIBUNAL_SECONDS=60` sets another
/// duration, and `TRIBUNAL_PROTOCOL=abd` selects one protocol.
#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_every_protocol_runs_on_real_processes() {
    let variable = |name: &str| std::env::var(name).ok();
    let time = format!("{}s", variable("TRIBUNAL_SECONDS").unwrap_or("5".to_owned()));
    let wanted = |name: &str| variable("TRIBUNAL_PROTOCOL").is_none_or(|wanted| wanted == name);
    let protocols: Vec<_> = PROTOCOLS.iter().filter(|entry| wanted(entry.name)).collect();
    // Several clusters can run at the same time, because they mostly wait.
    each_seed(0..protocols.len() as u64, |number| {
        let protocol = protocols[number as usize].name;
        let store = store();
        let args = ["test", protocol, "--on", "local", "--seed", "1", "--time-limit", &time];
        // Three-phase commit treats a missing reply as a crash, so a busy machine has the effect of a
        // partition. Its crashes are tested in the simulator, where time is exact.
        let calm = protocol == "three-phase";
        let faults = if calm { ["--nemesis", "none"] } else { ["--nemesis-interval", "1s"] };
        let ended = run(&[&args[..], &faults].concat(), store.path());
        // A protocol that survives no fault may lose writes if a stall of this machine causes an election.
        let may_lose = protocols[number as usize].tolerates.is_empty() && elections(store.path()) > 1;
        match (ended.code, processes_of(store.path())) {
            (Some(0), left) if left.is_empty() => Ok(()),
            (Some(1), left) if left.is_empty() && may_lose => Ok(()),
            (_, left) => Err(format!("{protocol}: {}left: {left:?}", ended.transcript())),
        }
    });
}
