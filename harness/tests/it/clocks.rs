//! Clock faults on real nodes, verified by reading their clocks.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

mod programs;

use cluster::{Cluster, ClusterEvent};
use history::{Fault, FaultKind, Injection, NodeId};
use live::LocalCluster;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// The size of a jump, in milliseconds and in seconds. It is large, so that the error of a reading is small
/// in comparison.
const JUMP_MS: i64 = 300_000;
const JUMP: f64 = 300.0;
/// The largest error of an offset, in seconds. A reading is wrong by up to half of the time that it takes.
const ERROR: f64 = 3.0;

/// A cluster of three reference nodes.
struct TestCluster {
    local: LocalCluster,
    _directory: TempDir,
}

impl TestCluster {
    fn new() -> TestCluster {
        let directory = TempDir::new().unwrap();
        let system = Arc::new(systems::ReferenceSystem::new(
            env!("CARGO_BIN_EXE_tribunal").into(),
            "raft".to_owned(),
            None,
        ));
        let mut local = LocalCluster::new(system, 3, directory.path().join("run"), 7);
        local.start().unwrap();
        TestCluster { local, _directory: directory }
    }

    fn inject(&mut self, fault: Fault) -> Injection {
        self.local.inject(fault.clone()).unwrap();
        let limit = self.local.now() + Duration::from_secs(20);
        match self.local.next(limit).unwrap() {
            Some(ClusterEvent::Injected { fault: made, result }) if made == fault => result,
            other => panic!("{other:?} instead of {fault}"),
        }
    }

    fn installed(&mut self, fault: Fault) -> String {
        match self.inject(fault) {
            Injection::Installed(evidence) => evidence.text,
            other => panic!("{other}"),
        }
    }

    fn skew(&mut self, nodes: &[u16], jump_ms: i64, rate_ppm: u32) -> String {
        self.installed(skew(nodes, jump_ms, rate_ppm))
    }

    fn repair(&mut self, kind: FaultKind) -> String {
        self.installed(Fault::Repair { kind })
    }
}

fn nodes(nodes: &[u16]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn skew(of: &[u16], jump_ms: i64, rate_ppm: u32) -> Fault {
    Fault::Skew { nodes: nodes(of), jump_ms, rate_ppm }
}

/// Returns the first number after this text.
fn number(evidence: &str, after: &str) -> f64 {
    let rest = evidence.split_once(after).unwrap_or_else(|| panic!("no {after:?} in {evidence:?}")).1;
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

fn is_near(is: f64, should: f64, by: f64) -> bool {
    (is - should).abs() <= by
}

fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn clock_faults_change_the_clocks_of_nodes_but_not_of_the_machine() {
    let began = Instant::now();
    let our_wall = wall_clock();
    let mut cluster = TestCluster::new();
    assert_eq!(cluster.local.abilities().check(&FaultKind::Clock), Ok(()));
    assert_eq!(cluster.repair(FaultKind::Clock), "no clock was changed");

    let text = cluster.skew(&[1, 2], JUMP_MS, 1_000_000);
    assert!(is_near(number(&text, "n1's wall clock is now "), JUMP, ERROR), "{text}");
    // The evidence names the monotonic clock only if that has changed.
    assert!(!text.contains("monotonic"), "it never jumps: {text}");
    let text = cluster.skew(&[1], -2 * JUMP_MS, 1_000_000);
    assert!(is_near(number(&text, "n1's wall clock is now "), -JUMP, ERROR), "{text}");
    assert!(!text.contains("monotonic"), "it never jumps: {text}");

    let bent = Instant::now();
    let text = cluster.skew(&[1, 2], 0, 1_200_000);
    assert!(text.contains("n2's wall clock"), "{text}");
    assert!(is_near(number(&text, "its clocks run at "), 1.2, 0.03), "{text}");
    assert!(is_near(number(&text, " and "), 1.2, 0.03), "{text}");

    cluster.installed(Fault::Kill { nodes: nodes(&[1]) });
    let spared = cluster.inject(skew(&[1], 1_000, 1_000_000));
    assert!(matches!(spared, Injection::Skipped(ref why) if why == "n1 was down"), "{spared}");
    let text = cluster.installed(Fault::Start { nodes: nodes(&[1]) });
    let gained = bent.elapsed().as_secs_f64() * 0.2;
    assert!(
        is_near(number(&text, "n1's wall clock is now "), -JUMP + gained, ERROR),
        "{text}, gained {gained}"
    );
    assert!(is_near(number(&text, "its clocks run at "), 1.2, 0.03), "{text}");

    let text = cluster.repair(FaultKind::Clock);
    for node in ["n1", "n2"] {
        assert!(is_near(number(&text, &format!("{node}'s wall clock is now ")), 0.0, ERROR), "{text}");
    }
    assert!(is_near(number(&text, "its clocks run at "), 1.0, 0.03), "{text}");
    assert_eq!(cluster.repair(FaultKind::Clock), "no clock was changed");
    cluster.local.stop().unwrap();

    let truly = began.elapsed().as_secs_f64();
    let our_wall = (wall_clock() - our_wall).as_secs_f64();
    assert!(is_near(our_wall, truly, ERROR), "our own clock moved {our_wall} s in {truly} s");
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_clock_fault_on_a_paused_node_is_doubtful() {
    let mut cluster = TestCluster::new();
    cluster.installed(Fault::Pause { nodes: nodes(&[3]) });
    let doubt = cluster.inject(skew(&[3], JUMP_MS, 1_000_000));
    assert!(matches!(doubt, Injection::Doubtful(ref why) if why.contains("n3 does not report")), "{doubt}");
    cluster.repair(FaultKind::Pause);
    let text = cluster.repair(FaultKind::Clock);
    assert!(is_near(number(&text, "n3's wall clock is now "), 0.0, ERROR), "{text}");

    cluster.skew(&[2], 5_000, 1_000_000);
    cluster.installed(Fault::Kill { nodes: nodes(&[2]) });
    assert_eq!(cluster.repair(FaultKind::Clock), "n2 is down and will start with true clocks");
    let text = cluster.repair(FaultKind::Kill);
    assert!(text.contains("n2") && !text.contains("clock"), "{text}");
}
