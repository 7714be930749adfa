//! The time for deploying five nodes, and for injecting and repairing a partition, on each available target.
//! It is measured until the evidence is complete, which includes a test packet over each link and the packet
//! counters.
//!
//! Containers need `TRIBUNAL_STATIC` (see docs/guides/install.md). Hosts need `TRIBUNAL_MACHINES`, a
//! directory created by `scripts/ssh-machines up`. All targets need root.

use cluster::{Cluster, ClusterEvent, System};
use history::{Fault, FaultKind, Injection, Link, NodeId};
use live::ssh::{HostLine, SshOptions};
use live::{DockerOptions, DockerPlatform, LiveCluster, LocalCluster, NetnsCluster, SshPlatform};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const NODES: u16 = 5;
const DEPLOYMENTS: usize = 3;
const PARTITIONS: usize = 30;

fn system() -> Arc<dyn System> {
    Arc::new(systems::ReferenceSystem::new(program().to_owned(), "raft".to_owned(), None))
}

fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_tribunal"))
}

/// Injects a fault. Returns the time until its effect was observed.
fn inject(cluster: &mut dyn Cluster, fault: Fault) -> Duration {
    let begin = Instant::now();
    cluster.inject(fault.clone()).expect("it is requested");
    loop {
        let limit = cluster.now() + Duration::from_secs(20);
        match cluster.next(limit).expect("it goes on").expect("it is answered") {
            ClusterEvent::Injected { fault: made, result } if made == fault => {
                assert!(matches!(result, Injection::Installed(_)), "{fault}: {result}");
                return begin.elapsed();
            }
            _ => {}
        }
    }
}

fn halves() -> Fault {
    let across = |from: u16, to: u16| [(from, to), (to, from)];
    let links =
        [1, 2].into_iter().flat_map(|one| [3, 4, 5].into_iter().flat_map(move |other| across(one, other)));
    let links = links.map(|(from, to)| Link::between(NodeId(from), NodeId(to))).collect();
    Fault::Cut { shape: "halves".to_owned(), links }
}

fn median_and_p99(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |share: f64| history::quantile(&times, share).unwrap_or_default().as_secs_f64() * 1e3;
    format!("median {:.2} ms, p99 {:.2} ms", at(0.5), at(0.99))
}

fn measure(name: &str, prepare: impl Fn(PathBuf) -> Box<dyn Cluster>) {
    let mut deployed = Vec::new();
    let mut cut = Vec::new();
    let mut healed = Vec::new();
    for _ in 0..DEPLOYMENTS {
        let home = tempfile::tempdir().expect("there is a temporary directory");
        let mut cluster = prepare(home.path().canonicalize().expect("it is there"));
        let begin = Instant::now();
        cluster.start().expect("it starts");
        deployed.push(begin.elapsed());
        for _ in 0..PARTITIONS / DEPLOYMENTS {
            cut.push(inject(cluster.as_mut(), halves()));
            healed.push(inject(cluster.as_mut(), Fault::Repair { kind: FaultKind::Partition }));
        }
        cluster.stop().expect("it stops");
    }
    deployed.sort();
    let median = history::quantile(&deployed, 0.5).unwrap_or_default().as_secs_f64();
    println!(
        "{name}: {NODES} nodes deployed and ready, with a leader, in {median:.2} s, {:.1} a second",
        f64::from(NODES) / median
    );
    println!("{name}: partition injected and observed: {}", median_and_p99(cut));
    println!("{name}: partition repaired and observed: {}", median_and_p99(healed));
}

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    let wants = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    if wants("local") {
        measure("local", |home| Box::new(LocalCluster::new(system(), NODES, home, 1)));
    }
    if wants("netns") {
        match live::netns_ability() {
            Ok(()) => measure("netns", |home| Box::new(NetnsCluster::new(system(), NODES, home, 1))),
            Err(why) => println!("netns: not measured: {why}"),
        }
    }
    if wants("docker") {
        let program = std::env::var_os("TRIBUNAL_STATIC").map(PathBuf::from);
        let options = DockerOptions { program, ..DockerOptions::default() };
        match options.check_support() {
            Ok(()) => measure("docker", |home| {
                let platform = DockerPlatform(options.clone());
                Box::new(LiveCluster::with_platform(platform, system(), NODES, home, 1))
            }),
            Err(why) => println!("docker: not measured: {why}"),
        }
    }
    if wants("ssh") {
        match std::env::var_os("TRIBUNAL_MACHINES").map(PathBuf::from) {
            Some(machines) => measure("ssh", |home| over_ssh(&machines, home)),
            None => println!("ssh: not measured: TRIBUNAL_MACHINES names no machines"),
        }
    }
}

fn over_ssh(machines: &Path, home: PathBuf) -> Box<dyn Cluster> {
    let options = SshOptions {
        user: Some("root".to_owned()),
        key: Some(machines.join("key")),
        agent: false,
        known_hosts: Some(machines.join("known_hosts")),
        program: Some(program().to_owned()),
        ..SshOptions::default()
    };
    let hosts = HostLine::read(&machines.join("hosts")).expect("they are named");
    Box::new(LiveCluster::with_platform(SshPlatform::new(hosts, options), system(), NODES, home, 1))
}
