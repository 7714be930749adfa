//! Runs clusters of the toy system in containers. Needs root, a container engine and a statically linked toy
//! (`TRIBUNAL_STATIC_TOY` is its path; `.ci/static` builds one).

#![expect(clippy::unwrap_used, reason = "a failed test should report the line")]

#[expect(dead_code, reason = "other tests use more of it")]
mod toy;

use cluster::Cluster;
use history::{Call, FailReason, Fault, FaultKind, Key, LinkFault, Outcome, Pressure, Reply, Value};
use parking_lot::{Mutex, MutexGuard};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tiers::wait_until;
use toy::{Bench, SHORT_TIMEOUT, Toy, cut, halves, installed, kill, link, nodes, start};
use tribunal_live::{DOCKER_LABEL, DockerOptions, DockerPlatform, LiveCluster};

type DockerCluster = LiveCluster<DockerPlatform>;

/// The tests count what is in the engine, so only one may run at a time.
static ALONE: Mutex<()> = Mutex::new(());

/// Waits until no other test uses the engine, and returns the options for containers of the toy.
fn use_engine() -> (MutexGuard<'static, ()>, DockerOptions) {
    let program =
        std::env::var_os("TRIBUNAL_STATIC_TOY").expect("TRIBUNAL_STATIC_TOY is set: see .ci/static");
    let options = DockerOptions { program: Some(PathBuf::from(program)), ..DockerOptions::default() };
    options.check_support().unwrap();
    (ALONE.lock(), options)
}

fn bench(options: &DockerOptions, count: u16) -> Bench<DockerCluster> {
    let program = options.program.clone().unwrap();
    Bench::new(DockerPlatform(options.clone()), program, count, TempDir::new().unwrap()).started()
}

/// Returns the names of everything in the engine that has the program's label.
fn left() -> Vec<String> {
    let filter = format!("label={DOCKER_LABEL}");
    let list = |args: &[&str]| {
        let output = Command::new("docker").args(args).args(["--filter", &filter]).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let containers = list(&["ps", "--all", "--format", "{{.Names}}"]);
    let networks = list(&["network", "ls", "--format", "{{.Name}}"]);
    [containers, networks, list(&["images", "--format", "{{.Repository}}"])].concat()
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn containers_serve_clients_are_partitioned_and_repaired_and_nothing_is_left() {
    let (_alone, options) = use_engine();
    options.clean().unwrap();
    let before = left();
    let mut bench = bench(&options, 5);
    assert_eq!(left().len(), before.len() + 5 + 2, "five containers, a network and an image");
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done));
    assert_eq!(bench.read(3), Outcome::Ok(Reply::Read(Some(Value(5)))), "n3 redirects to n1");

    let parted = installed(bench.inject(cut(halves())));
    assert!(parted.starts_with("12 of 12 links blocked"), "{parted}");
    assert_eq!(bench.read(5), Outcome::Ok(Reply::Read(Some(Value(5)))), "clients are never cut off");
    let met = bench.repair(FaultKind::Partition);
    assert_eq!(met, "12 links were repaired, and 12 carried packets again");

    assert!(installed(bench.inject(Fault::Pause { nodes: nodes([1]) })).contains("state T"));
    assert!(bench.repair(FaultKind::Pause).contains("is running"));
    bench.cluster.stop().unwrap();
    assert_eq!(left(), before);
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn a_restarted_container_is_still_cut_off() {
    let (_alone, options) = use_engine();
    let mut bench = bench(&options, 3);
    let one_way = cut(vec![link(1, 2)]);
    assert!(installed(bench.inject(one_way)).starts_with("1 of 1 links blocked"));
    assert!(installed(bench.inject(kill(2))).contains("SIGKILL"));
    assert_eq!(bench.read(2), Outcome::Fail(FailReason::Unreachable));
    assert!(installed(bench.inject(start(2))).contains("serves"));
    assert_eq!(bench.read(2), Outcome::Ok(Reply::Read(Some(Value(0)))), "n2 redirects to n1");
    // The earlier cut must still be in effect after the restart.
    let both = installed(bench.inject(cut(vec![link(1, 2), link(3, 1)])));
    assert!(both.starts_with("2 of 2 links blocked"), "{both}");
    assert!(bench.repair(FaultKind::Partition).starts_with("2 links were repaired, and 2 carried"));
}

/// Returns how long it takes to open a connection from one container to another, which is one round trip.
fn round_trip(bench: &Bench<DockerCluster>, from: u16, to: u16) -> Duration {
    // The nodes' configurations are in their arguments: id, ready file, parent, address, …
    let args = |node: u16| {
        let ready = bench.directory.path().join(format!("run/nodes/n{node}/ready")).display().to_string();
        let ours = |entry: &std::fs::DirEntry| {
            let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let line = String::from_utf8_lossy(&line).into_owned();
            let args: Vec<String> = line.split('\0').map(str::to_owned).collect();
            let program = args.first().is_some_and(|program| program == "/tribunal");
            if program && args.get(2) == Some(&ready) { Some(args) } else { None }
        };
        let all = std::fs::read_dir("/proc").unwrap().flatten();
        all.filter_map(|entry| Some((entry.file_name().to_str()?.parse::<u32>().ok()?, ours(&entry)?)))
            .next()
            .unwrap()
    };
    let (pid, _) = args(from);
    let (_, peer_args) = args(to);
    let address: std::net::SocketAddr = format!("{}:{}", peer_args[4], peer_args[5]).parse().unwrap();
    let connect = || {
        let begin = Instant::now();
        std::net::TcpStream::connect_timeout(&address, Duration::from_secs(5)).unwrap();
        begin.elapsed()
    };
    linux::net::Namespace::of_process(pid).unwrap().inside(connect).unwrap()
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn packets_between_containers_are_delayed_lost_duplicated_and_held_even_after_a_restart() {
    let (_alone, options) = use_engine();
    let mut bench = bench(&options, 3);
    assert_eq!(bench.cluster.abilities().check(&FaultKind::Packets), Ok(()));
    let impair = |links, trouble| Fault::Impair { links, trouble };
    let trouble = LinkFault { delay_ms: 40, ..LinkFault::default() };
    let slow = installed(bench.inject(impair(vec![link(1, 2), link(2, 1)], trouble)));
    assert!(slow.contains("on 2 of 2 links 0 were lost") && !slow.contains(" 0 delayed"), "{slow}");
    let took = round_trip(&bench, 1, 2);
    assert!(took >= Duration::from_millis(80), "40 ms there and 40 ms back, but {took:?}");

    // Link faults apply to a restarted container as well.
    installed(bench.inject(kill(2)));
    installed(bench.inject(start(2)));
    let again = round_trip(&bench, 1, 2);
    assert!(again >= Duration::from_millis(80), "{again:?}");

    let bad = LinkFault { loss: 300, duplicate: 300, reorder: 300, ..LinkFault::default() };
    let bad = installed(bench.inject(impair(vec![link(1, 3), link(3, 1)], bad)));
    assert!(bad.contains("on 2 of 2 links"), "{bad}");
    let hold = LinkFault { hold: true, ..LinkFault::default() };
    let held = installed(bench.inject(impair(vec![link(2, 3)], hold)));
    assert!(held.contains("on 1 of 1 links") && !held.contains(" 0 held"), "{held}");
    let repaired = bench.repair(FaultKind::Packets);
    assert!(repaired.starts_with("5 links were repaired, and 5 carried"), "{repaired}");
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn a_cluster_that_is_dropped_during_faults_leaves_nothing_behind() {
    let (_alone, options) = use_engine();
    options.clean().unwrap();
    let before = left();
    let mut bench = bench(&options, 2);
    // A cluster that fails to start leaves nothing behind, either.
    let during = left();
    let toy = Arc::new(Toy { program: options.program.clone().unwrap() });
    let twin =
        DockerCluster::with_platform(DockerPlatform(options), toy, 2, bench.directory.path().join("run"), 7)
            .start();
    assert!(twin.unwrap_err().to_string().contains("use a new directory"));
    assert_eq!(left(), during);
    bench.cluster.inject(Fault::Pause { nodes: nodes([1]) }).unwrap();
    bench.cluster.inject(kill(2)).unwrap();
    bench.cluster.inject(start(2)).unwrap();
    drop(bench);
    wait_until(|| left() == before);
}

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn a_container_is_frozen_and_limited_by_its_own_control_group() {
    let (_alone, options) = use_engine();
    let mut bench = bench(&options, 2);
    let press = |node, pressure| Fault::Press { nodes: nodes([node]), pressure };
    bench.connect_clients(1, 1);
    let frozen = installed(bench.inject(press(1, Pressure::Freeze)));
    assert_eq!(frozen, "n1's cgroup is frozen");
    let read = bench.call(1, Call::Read { key: Key(0) }, SHORT_TIMEOUT);
    assert!(read.is_unknown(), "a frozen node does not answer");
    assert_eq!(bench.repair(FaultKind::Pressure), "n1 has no resource limit any more");
    assert_eq!(bench.read(1), Outcome::Ok(Reply::Read(Some(Value(0)))));
    // A frozen node can be killed, and is not frozen after its restart.
    installed(bench.inject(press(1, Pressure::Freeze)));
    assert!(installed(bench.inject(kill(1))).contains("SIGKILL"));
    installed(bench.inject(start(1)));
    assert_eq!(bench.read(1), Outcome::Ok(Reply::Read(Some(Value(0)))));
    // A toy needs so little processor time that it may not reach the limit. But the limit also applies after
    // a restart.
    let _felt = bench.inject(press(2, Pressure::Cpu { permille: 1 }));
    installed(bench.inject(kill(2)));
    let evidence = installed(bench.inject(start(2)));
    assert!(evidence.contains("n2 is limited again: at most 1‰"), "{evidence}");
    assert_eq!(bench.repair(FaultKind::Pressure), "n2 has no resource limit any more");
}

/// Set for the copy of this program that waits to be killed: its directory.
const CONTROLLER: &str = "TRIBUNAL_TEST_CONTROLLER";

#[test]
#[ignore = "real: needs root, Docker and .ci/static"]
fn clean_removes_everything_that_a_killed_controller_leaves() {
    let name = "clean_removes_everything_that_a_killed_controller_leaves";
    if let Some(directory) = std::env::var_os(CONTROLLER).map(PathBuf::from) {
        let (_alone, options) = use_engine();
        let _bench = bench(&options, 2);
        std::fs::write(directory.join("up"), "").unwrap();
        std::thread::sleep(std::time::Duration::from_secs(60));
        return;
    }
    let (_alone, options) = use_engine();
    options.clean().unwrap();
    let before = left();
    let directory = TempDir::new().unwrap();
    let mut controller = Command::new(std::env::current_exe().unwrap());
    controller.args(["--include-ignored", "--exact", name]).env(CONTROLLER, directory.path());
    let mut controller = controller.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_until(|| directory.path().join("up").exists());
    assert!(options.clean().unwrap() == Some(Vec::new()), "a running cluster is left alone");
    controller.kill().unwrap();
    controller.wait().unwrap();
    let mut leftovers: Vec<String> = left().into_iter().filter(|name| !before.contains(name)).collect();
    let mut removed = options.clean().unwrap().unwrap();
    leftovers.sort();
    removed.sort();
    assert_eq!(removed, leftovers);
    assert_eq!(removed.len(), 2 + 2, "two containers, a network and an image: {removed:?}");
    assert_eq!(left(), before);
}
