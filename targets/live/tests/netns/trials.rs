//! The tests.

use crate::CONTROLLER;
use crate::toy::{Bench, cut, halves, installed, kill, link, nodes, pids, processes, scenarios};
use cluster::Cluster;
use history::{Call, Fault, FaultKind, Key, LinkFault, NodeId, Outcome, ProcessId, Reply, Value};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tiers::wait_until;
use tribunal_live::NetnsCluster;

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
    let members = pids(bench.directory.path());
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
    scenarios::dropped_during_faults(bench);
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
    for number in pids(directory.path()).iter() {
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
    let evidence = installed(bench.inject(cut(halves())));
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
    scenarios::impaired_links(&mut five(), "packets");
}

pub fn killed() {
    let mut bench = five();
    scenarios::killed_node(&mut bench);
    for _ in 0..5 {
        installed(bench.inject(kill(2)));
        assert!(bench.repair(FaultKind::Kill).contains("n2"), "its ports can be reused immediately");
    }
    assert_eq!(bench.repair(FaultKind::Kill), "no node was down because of a fault");
    assert_eq!(bench.processes(), 5);
}

pub fn paused() {
    scenarios::paused_node(&mut five());
}

pub fn unexpected_exit() {
    scenarios::unexpected_exit(&mut five());
}

pub fn cannot_start() {
    let before = traces();
    scenarios::failed_starts(NetnsCluster::new);
    assert_eq!(traces(), before);
}
