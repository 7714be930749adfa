//! The tests.

use crate::CONTROLLER;
use crate::toy::{
    Bench, CALL_TIMEOUT, SHORT_TIMEOUT, Toy, cut, installed, kill, link, nodes, processes, start, toy,
};
use cluster::{Cluster, ClusterEvent};
use history::{
    Call, FailReason, Fault, FaultKind, Injection, Key, LinkFault, NodeId, Outcome, ProcessId, Reply,
    UnknownReason, Value,
};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tiers::wait_until;
use tribunal_live::NetnsCluster;

const UNREACHABLE: Outcome = Outcome::Fail(FailReason::Unreachable);

fn five() -> Bench<NetnsCluster> {
    Bench::start(5)
}

/// Returns what a cluster might leave behind on this machine: network interfaces, mounts on `/proc`, and open
/// network namespaces. Only names of this program are listed, because others may use this machine.
fn traces() -> (Vec<String>, usize, BTreeSet<PathBuf>) {
    let links = fs::read_to_string("/proc/self/net/dev").unwrap();
    let links = links.lines().filter_map(|line| line.split_once(':')).map(|(name, _)| name.trim().to_owned());
    let made = |name: &String| name == linux::net::BRIDGE_NAME || name.parse::<NodeId>().is_ok();
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let mounts = mounts.lines().filter(|line| line.split(' ').nth(4) == Some("/proc")).count();
    let held = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let held = held.filter_map(|fd| fs::read_link(fd.path()).ok());
    let held = held.filter(|fd| fd.display().to_string().starts_with("net:"));
    (links.filter(made).collect(), mounts, held.collect())
}

/// Returns the namespaces of a process.
fn namespaces(process: &Path) -> BTreeSet<PathBuf> {
    let kinds = ["net", "uts", "pid", "mnt"];
    kinds.iter().filter_map(|kind| fs::read_link(process.join("ns").join(kind)).ok()).collect()
}

/// Returns the processes in these namespaces with their start times, because the kernel reuses the numbers of
/// processes and namespaces.
fn processes_inside(expected: &BTreeSet<PathBuf>) -> BTreeSet<(PathBuf, String)> {
    let processes = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    let inside = processes.filter(|process| !namespaces(process).is_disjoint(expected));
    inside.filter_map(|process| Some((process.clone(), start_time(&process)?))).collect()
}

/// Returns the start time of a process, which is the twenty-second field.
fn start_time(process: &Path) -> Option<String> {
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(19).map(str::to_owned)
}

fn have_ended(expected: &BTreeSet<(PathBuf, String)>) -> bool {
    expected.iter().all(|(process, birth)| start_time(process).is_none_or(|start_time| start_time != *birth))
}

/// Returns the PIDs of the processes that belong to this cluster.
fn members(directory: &Path) -> Vec<String> {
    let works = |entry: &fs::DirEntry| {
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains(&directory.display().to_string())
    };
    let members = fs::read_dir("/proc").unwrap().flatten().filter(works);
    members.map(|entry| entry.file_name().display().to_string()).collect()
}

pub fn own_namespaces() {
    let before = traces();
    let mut bench = five();
    assert_eq!(bench.processes(), 5);
    wait_until(|| bench.cluster.primaries() == nodes([1]));
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done));
    assert_eq!(bench.read(3), Outcome::Ok(Reply::Read(Some(Value(5)))), "n3 redirects to n1");
    let during = traces();
    assert_eq!((&during.0, &during.1), (&before.0, &before.1), "network interfaces and mounts");
    assert_eq!(during.2.len(), before.2.len() + 6, "the network namespaces of five nodes and the hub");
    let members = members(bench.directory.path());
    let mut inside = during.2.clone();
    for number in members.iter() {
        inside.extend(namespaces(&Path::new("/proc").join(number)));
    }
    assert_eq!(inside.len(), during.2.len() + 15, "each node has three other namespaces");
    let ours = namespaces(Path::new("/proc/self"));
    assert!(inside.is_disjoint(&ours));
    let processes_inside = processes_inside(&inside);
    assert_eq!(processes_inside.len(), 10, "an init process and the node in each PID namespace");
    for number in members {
        let status = fs::read_to_string(format!("/proc/{number}/status")).unwrap();
        let inside = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap();
        assert_eq!(
            inside.split_whitespace().next_back(),
            Some("2"),
            "the node is the second process in its PID namespace"
        );
    }
    bench.cluster.stop().unwrap();
    bench.cluster.stop().unwrap();
    assert_eq!(bench.processes(), 0);
    assert_eq!(traces(), before);
    assert!(have_ended(&processes_inside), "no process is left in the namespaces");
    let late = Call::Read { key: Key(0) };
    assert!(bench.cluster.invoke(ProcessId(0), NodeId(1), late, Duration::ZERO).is_err());
}

pub fn dropped() {
    let before = traces();
    let mut bench = five();
    let links = vec![link(1, 2), link(2, 3)];
    let hold = LinkFault { hold: true, ..LinkFault::default() };
    bench.cluster.inject(cut(links.clone())).unwrap();
    bench.cluster.inject(Fault::Impair { links, trouble: hold }).unwrap();
    bench.cluster.inject(Fault::Pause { nodes: nodes([1, 2]) }).unwrap();
    bench.cluster.inject(kill(3)).unwrap();
    bench.cluster.inject(start(3)).unwrap();
    let Bench { cluster, directory, .. } = bench;
    drop(cluster);
    assert_eq!(processes(directory.path()), 0);
    assert_eq!(traces(), before);
}

pub fn killed_controller() {
    let before = traces();
    let directory = TempDir::new().unwrap();
    let mut controller = Command::new(std::env::current_exe().unwrap());
    let mut controller = controller.env(CONTROLLER, directory.path()).spawn().unwrap();
    wait_until(|| directory.path().join("up").exists());
    assert_eq!(processes(directory.path()), 5);
    let mut inside = BTreeSet::new();
    for number in members(directory.path()).iter() {
        inside.extend(namespaces(&Path::new("/proc").join(number)));
    }
    assert_eq!(inside.len(), 20);
    let processes_inside = processes_inside(&inside);
    assert_eq!(processes_inside.len(), 10);
    controller.kill().unwrap();
    controller.wait().unwrap();
    wait_until(|| processes(directory.path()) == 0);
    wait_until(|| have_ended(&processes_inside));
    assert_eq!(traces(), before);
}

/// Runs the controller that the test before starts and kills.
pub fn wait_to_be_killed(directory: &Path) -> ! {
    Bench::<NetnsCluster>::wait_to_be_killed(directory, 5)
}

pub fn cut_and_mend() {
    let mut bench = five();
    let halves: Vec<_> =
        [1, 2].into_iter().flat_map(|a| [3, 4, 5].map(|b| [link(a, b), link(b, a)])).collect();
    let evidence = installed(bench.inject(cut(halves.concat())));
    assert!(evidence.starts_with("12 of 12 links blocked") && evidence.ends_with("packets"), "{evidence}");
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done), "clients are not cut off");
    assert_eq!(bench.read(5), Outcome::Ok(Reply::Read(Some(Value(5)))), "from either side");
    let evidence = bench.repair(FaultKind::Partition);
    assert!(evidence.starts_with("12 links were repaired, and 12 carried packets"), "{evidence}");
    let evidence = installed(bench.inject(cut(vec![link(4, 5)])));
    assert!(evidence.starts_with("1 of 1 links blocked"), "{evidence}");
    bench.repair(FaultKind::Partition);
    assert_eq!(bench.repair(FaultKind::Partition), "no link had a fault");
}

pub fn impaired() {
    let mut bench = five();
    let trouble = LinkFault { delay_ms: 1, loss: 300, duplicate: 300, reorder: 300, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(1, 2), link(1, 3)], trouble }));
    assert!(evidence.contains("on 2 of 2 links") && !evidence.contains(" 0 delayed"), "{evidence}");
    let hold = LinkFault { hold: true, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(2, 1)], trouble: hold }));
    assert!(!evidence.contains(" 0 held"), "{evidence}");
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done), "clients' packets are not affected");
    let evidence = bench.repair(FaultKind::Packets);
    assert!(evidence.starts_with("3 links were repaired, and 3 carried packets"), "{evidence}");
}

pub fn killed() {
    let mut bench = five();
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done));
    assert!(installed(bench.inject(kill(1))).contains("SIGKILL"));
    assert_eq!(bench.processes(), 4);
    assert_eq!(bench.read(1), UNREACHABLE);
    assert_eq!(bench.cluster.primaries(), []);
    assert!(matches!(bench.inject(kill(1)), Injection::Skipped(why) if why.contains("already down")));
    assert!(installed(bench.inject(start(1))).contains("serves"));
    // The client's old connection led to another process at the same address, so it is not reused.
    assert_eq!(
        bench.read(1),
        Outcome::Ok(Reply::Read(Some(Value(0)))),
        "the toy's number is lost with its process"
    );
    for _ in 0..5 {
        installed(bench.inject(kill(2)));
        assert!(bench.repair(FaultKind::Kill).contains("n2"), "its ports can be reused immediately");
    }
    assert_eq!(bench.repair(FaultKind::Kill), "no node was down because of a fault");
    assert_eq!(bench.processes(), 5);
}

pub fn paused() {
    let mut bench = five();
    bench.connect_clients(1, 1);
    let pause = || Fault::Pause { nodes: nodes([1]) };
    assert!(installed(bench.inject(pause())).contains("state T"));
    let write = Call::Write { key: Key(0), value: Value(5) };
    assert_eq!(bench.call(1, write, SHORT_TIMEOUT), Outcome::Unknown(UnknownReason::Timeout));
    assert_eq!(bench.cluster.primaries(), []);
    assert!(matches!(bench.inject(pause()), Injection::Skipped(why) if why.contains("paused already")));
    assert!(installed(bench.inject(Fault::Resume { nodes: nodes([1]) })).contains("is running"));
    let late = Outcome::Ok(Reply::Read(Some(Value(5))));
    // The write takes effect later.
    wait_until(|| bench.read(1) == late);
    installed(bench.inject(pause()));
    assert!(installed(bench.inject(kill(1))).contains("SIGKILL"), "a paused node can be killed");
    assert_eq!(bench.repair(FaultKind::Pause), "no node was paused");
    assert!(bench.repair(FaultKind::Kill).contains("serves"));
}

pub fn unexpected_exit() {
    let mut bench = five();
    let write = Call::Write { key: Key(0), value: Value(666) };
    bench.cluster.invoke(ProcessId(0), NodeId(1), write, CALL_TIMEOUT).unwrap();
    let mut outcome = None;
    let mut exit = None;
    while outcome.is_none() || exit.is_none() {
        match bench.next_event() {
            ClusterEvent::Completed { outcome: traces, .. } => outcome = Some(traces),
            ClusterEvent::Exited { node: NodeId(1), how } => exit = Some(how),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(outcome, Some(Outcome::Unknown(UnknownReason::Disconnected)));
    assert_eq!(exit.unwrap(), "exit status: 3; last log line: exit requested by a write of 666");
    assert_eq!(bench.read(1), UNREACHABLE);
}

pub fn cannot_start() {
    let before = traces();
    let directory = TempDir::new().unwrap();
    let attempt = |program: PathBuf, name: &str| {
        let mut cluster = NetnsCluster::new(Arc::new(Toy { program }), 3, directory.path().join(name), 7);
        cluster.start().unwrap_err().to_string()
    };
    let error = attempt("/no/such/program".into(), "a");
    assert!(error.contains("start node n1") && error.contains("/no/such/program"), "{error}");
    let error = attempt("/bin/ls".into(), "b");
    assert!(error.contains("exited before it was ready") && error.contains("its log ends"), "{error}");
    let error = attempt(toy(), "b");
    assert!(error.contains("use a new directory"), "{error}");
    assert_eq!(processes(directory.path()), 0);
    assert_eq!(traces(), before);
}
