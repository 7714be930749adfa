//! Runs clusters of the toy system as processes on this machine.

#![expect(clippy::unwrap_used, reason = "a failed test should report the line")]

#[expect(dead_code, reason = "other tests use more of it")]
mod toy;

use cluster::{Cluster, ClusterEvent};
use history::{
    Call, Fault, FaultKind, FileCorruption, Injection, Key, NodeId, Outcome, ProcessId, Reply, Value,
};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use tiers::wait_until;
use toy::{Bench, cut, installed, kill, link, nodes, processes, scenarios, start, toy};
use tribunal_live::LocalCluster;

#[test]
fn a_cluster_serves_clients_follows_redirects_and_leaves_nothing_behind() {
    let mut bench = Bench::<LocalCluster>::start(3);
    assert_eq!(bench.processes(), 3);
    wait_until(|| bench.cluster.primaries() == nodes([1]));
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done));
    assert_eq!(bench.read(3), Outcome::Ok(Reply::Read(Some(Value(5)))), "n3 redirects to n1");
    bench.cluster.stop().unwrap();
    bench.cluster.stop().unwrap();
    assert_eq!(bench.processes(), 0);
    assert!(
        bench.cluster.invoke(ProcessId(0), NodeId(1), Call::Read { key: Key(0) }, Duration::ZERO).is_err()
    );
}

#[test]
fn a_cluster_that_is_dropped_during_faults_leaves_nothing_behind() {
    scenarios::dropped_during_faults(Bench::<LocalCluster>::start(3));
}

/// Set for the copy of this program below that is the controller: its directory.
const COPY: &str = "TRIBUNAL_TEST_CONTROLLER";

#[test]
fn nothing_survives_a_controller_that_is_killed() {
    if let Some(directory) = std::env::var_os(COPY).map(PathBuf::from) {
        Bench::<LocalCluster>::wait_to_be_killed(&directory, 3);
    }
    let directory = TempDir::new().unwrap();
    let mut controller = Command::new(std::env::current_exe().unwrap());
    controller.args(["--exact", "nothing_survives_a_controller_that_is_killed"]);
    controller.env(COPY, directory.path()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut controller = controller.spawn().unwrap();
    wait_until(|| directory.path().join("up").exists());
    assert_eq!(processes(directory.path()), 3);
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until(|| processes(directory.path()) == 0);
}

#[test]
fn a_killed_node_refuses_connections_until_it_is_restarted() {
    scenarios::killed_node(&mut Bench::<LocalCluster>::start(3));
}

#[test]
fn a_start_waits_for_the_kill_before_it() {
    let mut bench = Bench::<LocalCluster>::start(3);
    for _ in 0..5 {
        bench.cluster.inject(kill(2)).unwrap();
        bench.cluster.inject(start(2)).unwrap();
        // The two results may arrive in either order.
        let mut events = [bench.next_event(), bench.next_event()].map(|arrival| match arrival {
            ClusterEvent::Injected { fault, result } => (fault, installed(result)),
            other => panic!("{other:?}"),
        });
        events.sort_by_key(|(fault, _)| fault.is_repair());
        assert!(events[0].0 == kill(2) && events[0].1.contains("SIGKILL"), "{events:?}");
        assert!(events[1].0 == start(2) && events[1].1.contains("serves"), "{events:?}");
    }
    assert_eq!(bench.processes(), 3);
}

/// Creates a cluster of three nodes. The process of each is a shell that executes these commands and then the
/// toy.
fn prepare_with(commands: &str) -> Bench<LocalCluster> {
    let directory = TempDir::new().unwrap();
    let draft = directory.path().join("draft");
    let program = directory.path().join("toy");
    std::fs::write(&draft, format!("#!/bin/sh\n{commands}\nexec {} \"$@\"\n", toy().display())).unwrap();
    // Linux starts no program that is open for writing, and processes of other tests may hold the draft open.
    assert!(Command::new("install").args([&draft, &program]).status().unwrap().success());
    Bench::new(Default::default(), program, 3, directory)
}

#[test]
fn a_node_that_has_not_exited_since_sigterm_is_killed() {
    let mut bench = prepare_with("trap '' TERM").started();
    bench.cluster.inject(Fault::Terminate { nodes: nodes([2]) }).unwrap();
    bench.cluster.inject(kill(2)).unwrap();
    let results = [bench.next_event(), bench.next_event()];
    let is_installed = |event: &ClusterEvent| match event {
        ClusterEvent::Injected { fault, result: Injection::Installed(_) } => *fault == kill(2),
        _ => false,
    };
    assert!(results.iter().any(is_installed), "{results:?}");
}

#[test]
fn data_is_restored_only_after_a_terminated_node_has_exited() {
    // With truncated data the node is never ready, and writes once more before it exits. Its second argument
    // is its ready file.
    let hang = "home=$(dirname \"$2\")\n\
                if [ \"$(cat \"$home/data/log\" 2>/dev/null)\" = ol ]; then\n\
                trap 'trap \"\" TERM; sleep 1; echo late > \"$home/data/log\"; exit 0' TERM\n\
                touch \"$home/hangs\"\n\
                while :; do sleep 0.01; done\n\
                fi";
    let mut bench = prepare_with(hang).started();
    let home = bench.directory.path().join("run/nodes/n2");
    std::fs::write(home.join("data/log"), "old").unwrap();
    let damage = FileCorruption::Truncate { file: None, permille: 300 };
    bench.cluster.inject(Fault::Damage { nodes: nodes([2]), damage }).unwrap();
    wait_until(|| home.join("hangs").exists());
    bench.cluster.inject(Fault::Terminate { nodes: nodes([2]) }).unwrap();
    bench.cluster.inject(Fault::Repair { kind: FaultKind::Damage }).unwrap();
    // The three results arrive in any order.
    for _ in 0..3 {
        if let ClusterEvent::Injected { fault: Fault::Repair { .. }, result } = bench.next_event() {
            installed(result);
        }
    }
    assert_eq!(std::fs::read_to_string(home.join("data/log")).unwrap(), "old");
}

#[test]
fn data_is_not_restored_if_a_later_start_of_the_node_succeeded() {
    // The first start with truncated data fails. The second argument of a node is its ready file.
    let fail_once = "home=$(dirname \"$2\")\n\
                     if [ \"$(cat \"$home/data/log\" 2>/dev/null)\" = ol ] && mkdir \"$home/failed\"\n\
                     then exit 1\n\
                     fi";
    let mut bench = prepare_with(fail_once).started();
    let log = bench.directory.path().join("run/nodes/n2/data/log");
    std::fs::write(&log, "old").unwrap();
    let damage = FileCorruption::Truncate { file: None, permille: 300 };
    bench.cluster.inject(Fault::Damage { nodes: nodes([2]), damage }).unwrap();
    // The result of the fault, and the exit of the node.
    let _both = [bench.next_event(), bench.next_event()];
    assert!(installed(bench.inject(start(2))).contains("serves"));
    installed(bench.inject(kill(2)));
    assert!(bench.repair(FaultKind::Damage).starts_with("no data was restored"));
    assert_eq!(std::fs::read_to_string(&log).unwrap(), "ol");
}

#[test]
fn calls_to_a_paused_node_have_an_unknown_outcome() {
    scenarios::paused_node(&mut Bench::<LocalCluster>::start(3));
}

#[test]
fn a_cut_is_installed_when_messages_were_blocked() {
    let mut bench = Bench::<LocalCluster>::start(3);
    let evidence = installed(bench.inject(cut(vec![link(1, 2), link(2, 1)])));
    assert!(evidence.starts_with("2 of 2 links blocked"), "{evidence}");
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done), "clients are not cut off");
    assert!(bench.repair(FaultKind::Partition).starts_with("2 links were repaired, and 2 carried"));
    assert_eq!(bench.repair(FaultKind::Partition), "no link had a fault");

    installed(bench.inject(kill(3)));
    // Messages that it sent before may still be in transit.
    std::thread::sleep(Duration::from_millis(300));
    let idle = cut(vec![link(3, 1)]);
    bench.cluster.inject(idle.clone()).unwrap();
    bench.cluster.inject(Fault::Repair { kind: FaultKind::Partition }).unwrap();
    let is_doubtful = |event: &ClusterEvent| {
        matches!(event, ClusterEvent::Injected { fault, result: Injection::Doubtful(why) }
            if *fault == idle && why.contains("sent nothing"))
    };
    let events = [bench.next_event(), bench.next_event()];
    assert!(events.iter().any(is_doubtful), "a dead node sends nothing: {events:?}");
}

#[test]
fn an_impairment_is_installed_when_messages_met_it() {
    scenarios::impaired_links(&mut Bench::<LocalCluster>::start(3), "messages");
}

#[test]
fn an_unexpected_exit_is_reported_and_not_repaired() {
    scenarios::unexpected_exit(&mut Bench::<LocalCluster>::start(3));
}

#[test]
fn unavailable_and_invalid_faults_are_refused() {
    let mut bench = Bench::<LocalCluster>::start(3);
    let crash = bench.inject(Fault::Crash { nodes: nodes([1]), unsynced: None });
    assert!(
        matches!(crash, Injection::Skipped(ref why) if why.contains("n1 has an ordinary disk")),
        "{crash}"
    );
    assert_eq!(bench.repair(FaultKind::Crash), "no node was down because of a fault");
    assert!(bench.cluster.inject(kill(9)).unwrap_err().to_string().contains("n9"));
    assert!(bench.cluster.inject(cut(vec![link(1, 1)])).is_err());
}

#[test]
fn a_clock_fault_is_doubtful_if_the_node_does_not_report_its_clocks() {
    let mut bench = Bench::<LocalCluster>::start(3);
    let able = bench.cluster.abilities().check(&FaultKind::Clock);
    let skew = Fault::Skew { nodes: nodes([1]), jump_ms: 5_000, rate_ppm: 1_000_000 };
    match (able, bench.inject(skew)) {
        (Ok(()), Injection::Doubtful(why)) => assert_eq!(why, "n1 does not report its clocks"),
        (Err(why), Injection::Skipped(skipped)) => assert!(skipped.contains(&why), "{skipped}"),
        other => panic!("{other:?}"),
    }
    bench.cluster.inject(Fault::Repair { kind: FaultKind::Clock }).unwrap();
    bench.next_event();
    assert_eq!(bench.repair(FaultKind::Clock), "no clock was changed");
    assert_eq!(bench.processes(), 3, "tracing a process does not end it");
}

#[test]
fn a_node_that_could_not_be_started_is_started_by_the_next_repair() {
    let directory = TempDir::new().unwrap();
    let program = directory.path().join("toy");
    std::os::unix::fs::symlink(toy(), &program).unwrap();
    let mut bench = Bench::<LocalCluster>::new(Default::default(), program.clone(), 3, directory).started();
    installed(bench.inject(kill(2)));
    std::fs::remove_file(&program).unwrap();
    for _ in 0..2 {
        let failed = bench.inject(Fault::Repair { kind: FaultKind::Kill });
        assert!(
            matches!(&failed, Injection::Doubtful(why) if why.contains("could not be started")),
            "{failed}"
        );
    }
    std::os::unix::fs::symlink(toy(), &program).unwrap();
    assert!(bench.repair(FaultKind::Pressure).contains("n2, process"), "any repair starts it");
    assert_eq!(bench.repair(FaultKind::Kill), "no node was down because of a fault");
    assert_eq!(bench.processes(), 3);
}

#[test]
fn a_node_that_announces_invalid_addresses_fails_at_once() {
    // The second argument of a node is its ready file.
    let mut bench = prepare_with("echo nonsense > \"$2.draft\"; mv \"$2.draft\" \"$2\"; exec tail -f \"$2\"");
    let error = bench.cluster.start().unwrap_err().to_string();
    assert!(error.contains("invalid addresses: invalid socket address syntax"), "{error}");
    assert!(!error.contains("within"), "it should not wait for the time limit: {error}");
    assert_eq!(bench.processes(), 0);
}

#[test]
fn a_cluster_that_cannot_start_reports_why_and_leaves_nothing_behind() {
    scenarios::failed_starts(LocalCluster::new);
}
