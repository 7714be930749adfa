//! Power cuts and disk faults under real processes.

mod programs;

use crate::test_program::wait_until;
use cluster::{Cluster, ClusterEvent};
use history::{
    Call, DiskFault, Fault, FaultKind, FileCorruption, Injection, Key, NodeId, Outcome, ProcessId, Reply,
    Time, Unsynced, Value,
};
use linux::disk::DiskModel;
use live::LocalCluster;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The least number of acknowledged writes between two faults, however slow the machine is.
const MIN_WRITES: u32 = 20;

/// A cluster of three real nodes on lossy disks, with one client.
struct TestCluster {
    cluster: LocalCluster,
    process: u32,
    next: i64,
    /// The value of the last acknowledged write.
    acknowledged: i64,
    /// The number of acknowledged writes.
    count: u32,
    exits: Vec<String>,
    directory: TempDir,
}

impl TestCluster {
    fn new(bug: Option<&str>) -> TestCluster {
        TestCluster::with_model(bug, DiskModel::default())
    }

    fn with_model(bug: Option<&str>, model: DiskModel) -> TestCluster {
        let directory = TempDir::new().expect("there is a temporary directory");
        let program = Path::new(env!("CARGO_BIN_EXE_tribunal"));
        let system = Arc::new(systems::ReferenceSystem::new(
            program.to_owned(),
            "raft".to_owned(),
            bug.map(str::to_owned),
        ));
        let home = directory.path().canonicalize().expect("it is there");
        let mut cluster = LocalCluster::new(system, 3, home, 7);
        cluster.options.lossy_disks = true;
        cluster.options.disk_model = model;
        cluster.start().expect("it starts");
        TestCluster { cluster, process: 0, next: 1, acknowledged: 0, count: 0, exits: Vec::new(), directory }
    }

    fn invoke(&mut self, call: &Call) -> Outcome {
        let node = self.leader();
        let process = ProcessId(self.process);
        self.cluster.invoke(process, node, call.clone(), Duration::from_millis(500)).expect("it is sent");
        match self.next_event() {
            ClusterEvent::Completed { outcome, .. } => {
                self.process += u32::from(outcome.is_unknown());
                outcome
            }
            other => panic!("{other:?}"),
        }
    }

    fn next_event(&mut self) -> ClusterEvent {
        loop {
            let limit = self.cluster.now() + Duration::from_secs(30);
            match self.cluster.next(limit).expect("it goes on").expect("something arrives") {
                ClusterEvent::Exited { node, how } => self.exits.push(format!("{node}: {how}")),
                other => return other,
            }
        }
    }

    fn inject(&mut self, fault: Fault) -> Injection {
        self.cluster.inject(fault).expect("it is requested");
        loop {
            match self.next_event() {
                ClusterEvent::Injected { result, .. } => return result,
                ClusterEvent::Completed { outcome, .. } => self.record_outcome(&outcome),
                other => panic!("{other:?}"),
            }
        }
    }

    /// Sends a write of the next number without waiting for the reply.
    fn begin_write(&mut self, node: NodeId) {
        let call = Call::Write { key: Key(0), value: Value(self.next) };
        let process = ProcessId(self.process);
        let timeout = Duration::from_millis(500);
        self.cluster.invoke(process, node, call, timeout).expect("it is sent");
    }

    /// Records the outcome of the last write.
    fn record_outcome(&mut self, outcome: &Outcome) {
        if *outcome == Outcome::Ok(Reply::Done) {
            (self.acknowledged, self.count) = (self.next, self.count + 1);
        }
        self.process += u32::from(outcome.is_unknown());
        self.next += 1;
    }

    fn installed(&mut self, fault: Fault) -> String {
        match self.inject(fault) {
            Injection::Installed(evidence) => evidence.text,
            other => panic!("{other}"),
        }
    }

    /// Writes increasing numbers for this time, and until [`MIN_WRITES`] of them are acknowledged.
    fn write_for(&mut self, long: Duration) {
        let until = self.cluster.now() + long;
        let count = self.count + MIN_WRITES;
        while self.cluster.now() < until || self.count < count {
            assert!(self.cluster.now() < until + Duration::from_secs(120), "the cluster accepts no writes");
            self.begin_write(self.leader());
            self.await_write();
        }
    }

    /// Writes until this many writes were acknowledged, so that the size of the logs does not depend on the
    /// machine.
    fn write_until(&mut self, count: u32) {
        while self.count < count {
            self.write_for(Duration::ZERO);
        }
    }

    fn await_write(&mut self) {
        match self.next_event() {
            ClusterEvent::Completed { outcome, .. } => self.record_outcome(&outcome),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the leader after it has served a write.
    fn settled_leader(&mut self) -> NodeId {
        self.write_for(Duration::ZERO);
        // No leader is known during an election, or after the leader was late with its status.
        let mut leader = None;
        wait_until("a node reports to be leader", || {
            leader = self.cluster.primaries().first().copied();
            leader.is_some()
        });
        leader.expect("it was waited for")
    }

    fn leader(&self) -> NodeId {
        self.cluster.primaries().first().copied().unwrap_or(NodeId(1))
    }

    /// Reads until a node replies.
    fn read(&mut self) -> i64 {
        let limit: Time = self.cluster.now() + Duration::from_secs(20);
        while self.cluster.now() < limit {
            if let Outcome::Ok(Reply::Read(value)) = self.invoke(&Call::Read { key: Key(0) }) {
                return value.map_or(0, |value| value.0);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("no node replies");
    }

    #[track_caller]
    fn assert_nothing_lost(&mut self) {
        let found = self.read();
        let acknowledged = self.acknowledged;
        assert!(found >= acknowledged && acknowledged > 0, "{found}, but {acknowledged} was acknowledged");
    }

    fn end(mut self) {
        self.cluster.stop().expect("it stops");
        let mounts = fs::read_to_string("/proc/self/mountinfo").expect("there is /proc");
        let place = self.directory.path().to_str().expect("temporary paths are text");
        assert!(!mounts.contains(place), "something is left mounted: {mounts}");
        let wal = fs::metadata(self.directory.path().join("nodes/n1/data/wal")).expect("the log is left");
        assert!(wal.len() >= 12);
    }
}

/// Repeatedly cuts the power of all nodes. Returns the number of acknowledged writes, and the first lost
/// write or refused log.
fn power_cuts(bug: Option<&str>, cycles: u32) -> (u32, Option<String>) {
    let mut test_cluster = TestCluster::new(bug);
    for cycle in 1..=cycles {
        test_cluster.write_for(Duration::from_millis(400));
        // One write is in progress during the power cut.
        let leader = test_cluster.settled_leader();
        test_cluster.begin_write(leader);
        let begun = test_cluster.next;
        std::thread::sleep(Duration::from_micros(200 * u64::from(cycle)));
        let evidence = test_cluster.installed(Fault::Crash { nodes: NodeId::all(3), unsynced: None });
        if test_cluster.next == begun {
            test_cluster.await_write();
        }
        assert!(
            evidence.matches("was killed").count() == 3 && evidence.contains("unsynced bytes"),
            "{evidence}"
        );
        // The followers come back first: the leader would hide what only they have lost.
        let nodes = NodeId::all(3).into_iter().filter(|node| *node != leader).collect();
        let started = test_cluster.inject(Fault::Start { nodes });
        if !matches!(started, Injection::Installed(_)) {
            // The log has a gap before a complete entry. This cannot happen to a node that syncs, so it
            // refuses the log.
            let count = test_cluster.count;
            test_cluster.end();
            return (count, Some(format!("{started}, after {evidence}")));
        }
        let found = test_cluster.read();
        let acknowledged = test_cluster.acknowledged;
        println!("cut {cycle}: {evidence}; {acknowledged} was acknowledged and {found} found");
        if found < acknowledged {
            let explanation = format!("{acknowledged} was acknowledged and only {found} found: {evidence}");
            let count = test_cluster.count;
            test_cluster.end();
            return (count, Some(explanation));
        }
        test_cluster.installed(Fault::Repair { kind: FaultKind::Crash });
    }
    assert_eq!(test_cluster.exits, Vec::<String>::new());
    let count = test_cluster.count;
    test_cluster.end();
    (count, None)
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn nodes_that_sync_keep_acknowledged_writes_after_a_power_cut() {
    let (acknowledged, lost) = power_cuts(None, 6);
    assert_eq!(lost, None);
    assert!(acknowledged >= 6 * MIN_WRITES, "only {acknowledged} writes were acknowledged");
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn nodes_that_do_not_sync_lose_acknowledged_writes_after_a_power_cut() {
    for bug in ["no-sync", "log-not-persisted"] {
        let (_, lost) = power_cuts(Some(bug), 6);
        println!("{bug}: {}", lost.expect("acknowledged writes are lost"));
    }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn nodes_that_do_not_sync_keep_acknowledged_writes_after_a_kill() {
    let mut test_cluster = TestCluster::new(Some("no-sync"));
    for _ in 0..3 {
        test_cluster.write_for(Duration::from_millis(300));
        test_cluster.installed(Fault::Kill { nodes: NodeId::all(3) });
        test_cluster.installed(Fault::Repair { kind: FaultKind::Kill });
        test_cluster.assert_nothing_lost();
    }
    test_cluster.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn terminated_nodes_exit_cleanly_and_lose_nothing() {
    // Even with `no-sync`: data written to the kernel survives the process.
    let mut test_cluster = TestCluster::new(Some("no-sync"));
    test_cluster.write_for(Duration::from_millis(300));
    let leader = test_cluster.settled_leader();
    let ended = test_cluster.installed(Fault::Terminate { nodes: vec![leader] });
    assert!(ended.contains("exited within") && ended.contains("status: 0"), "{ended}");
    let log = test_cluster.directory.path().join(format!("nodes/{leader}/node.log"));
    let log = fs::read_to_string(log).expect("it has one");
    assert!(log.contains("received SIGTERM, stopping") && log.contains("stopped; "), "{log}");
    let again = test_cluster.inject(Fault::Terminate { nodes: vec![leader] });
    assert!(matches!(&again, Injection::Skipped(why) if why.contains("already down")), "{again}");
    let started = test_cluster.installed(Fault::Repair { kind: FaultKind::Kill });
    assert!(started.contains("serves"), "{started}");
    // With all nodes stopped there is no node to transfer the leadership to.
    let ended = test_cluster.installed(Fault::Terminate { nodes: NodeId::all(3) });
    assert_eq!(ended.matches("status: 0").count(), 3, "{ended}");
    test_cluster.installed(Fault::Repair { kind: FaultKind::Kill });
    test_cluster.assert_nothing_lost();
    assert_eq!(test_cluster.exits, Vec::<String>::new(), "a requested exit is not reported as a crash");
    test_cluster.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn the_effect_of_a_power_cut_on_unsynced_data_can_be_chosen() {
    for unsynced in [Unsynced::Lost, Unsynced::Torn] {
        // A node that never syncs has many unsynced bytes. Of a few sectors, a torn write may keep none.
        // On ext4, what it keeps also depends on the time since the last commit of the journal.
        let mut test_cluster = TestCluster::with_model(Some("no-sync"), DiskModel::Posix);
        test_cluster.write_until(400);
        let text = test_cluster.installed(Fault::Crash { nodes: NodeId::all(3), unsynced: Some(unsynced) });
        let torn = unsynced == Unsynced::Torn;
        assert_eq!(text.matches("torn: ").count(), if torn { 3 } else { 0 }, "{text}");
        assert_eq!(text.contains("reached the disk"), torn, "{text}");
        assert!(!text.contains(" 0 unsynced bytes") || torn, "{text}");
        println!("{text}");
        test_cluster.end();
    }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_node_exits_on_disk_errors_and_restarts_after_the_repair() {
    let mut test_cluster = TestCluster::new(None);
    test_cluster.write_for(Duration::from_millis(300));
    for illness in [DiskFault::SyncErrors, DiskFault::WriteErrors, DiskFault::Full] {
        let leader = test_cluster.settled_leader();
        let deadline = test_cluster.cluster.now() + Duration::from_secs(30);
        test_cluster.cluster.inject(Fault::Sicken { nodes: vec![leader], illness }).expect("it is requested");
        // The fault takes effect only at the next write.
        let mut effect = None;
        let mut writing = false;
        while effect.is_none() || test_cluster.exits.is_empty() || writing {
            assert!(test_cluster.cluster.now() < deadline, "{illness}: {effect:?}, {:?}", test_cluster.exits);
            if !writing {
                test_cluster.begin_write(leader);
            }
            writing = match test_cluster.next_event() {
                ClusterEvent::Injected { result, .. } => {
                    effect = Some(result);
                    true
                }
                ClusterEvent::Completed { outcome, .. } => {
                    test_cluster.record_outcome(&outcome);
                    false
                }
                other => panic!("{other:?}"),
            };
        }
        let effect = effect.expect("it was waited for").to_string();
        assert!(effect.contains("requests failed so far"), "{effect}");
        let exit = test_cluster.exits.pop().expect("it was waited for");
        assert!(exit.contains("exit status: 74"), "{illness}: {exit}");
        let repaired = test_cluster.installed(Fault::Repair { kind: FaultKind::Disk });
        assert!(repaired.contains("work again") && repaired.contains("serves"), "{repaired}");
        println!("{illness}: {effect}; {exit}; {repaired}");
        test_cluster.write_for(Duration::from_millis(500));
    }
    test_cluster.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_node_that_exits_after_the_repair_of_its_disk_is_started_by_the_next_repair() {
    let mut test_cluster = TestCluster::new(None);
    let nodes = vec![NodeId(3)];
    test_cluster.installed(Fault::Kill { nodes: nodes.clone() });
    let started = test_cluster.installed(Fault::Start { nodes: nodes.clone() });
    let pid = started
        .strip_prefix("n3, process ")
        .and_then(|rest| rest.split(',').next()?.parse().ok())
        .expect("it names the process");
    test_cluster.inject(Fault::Sicken { nodes, illness: DiskFault::SlowSyncs { delay_ms: 1 } });
    test_cluster.installed(Fault::Repair { kind: FaultKind::Disk });
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL).expect("it runs");
    let exit = test_cluster.cluster.next(test_cluster.cluster.now() + Duration::from_secs(30));
    assert!(matches!(exit, Ok(Some(ClusterEvent::Exited { node: NodeId(3), .. }))), "{exit:?}");
    let repaired = test_cluster.installed(Fault::Repair { kind: FaultKind::Disk });
    assert!(repaired.contains("n3, process") && repaired.contains("serves"), "{repaired}");
    test_cluster.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_flipped_bit_is_detected_and_lost_data_is_replicated_again() {
    let mut test_cluster = TestCluster::new(None);
    test_cluster.write_for(Duration::from_millis(600));
    let leader = test_cluster.settled_leader();
    let follower = NodeId::all(3).into_iter().find(|node| *node != leader).expect("there are three");
    let damage = |damage| Fault::Damage { nodes: vec![follower], damage };
    let mut flipped = String::new();
    // If the bit is in the last entry, the log looks torn and is truncated. Then try another bit.
    for _ in 0..4 {
        flipped = test_cluster.installed(damage(FileCorruption::FlipBit { file: Some("wal".to_owned()) }));
        assert!(flipped.contains("of wal is flipped"), "{flipped}");
        if !test_cluster.exits.is_empty() {
            break;
        }
    }
    assert!(flipped.contains("exit status: 65"), "{flipped}");
    let exit = test_cluster.exits.pop().expect("it refused its log");
    assert!(exit.contains("exit status: 65; last log line") && exit.contains("wal: "), "{exit}");
    test_cluster.write_for(Duration::from_millis(200));
    let back = test_cluster.installed(Fault::Repair { kind: FaultKind::Damage });
    assert!(back.contains("'s data was restored") && back.contains("serves"), "{back}");

    // One of three nodes lost its data; the others still have all acknowledged writes and replicate them.
    let forgot = test_cluster.inject(damage(FileCorruption::Rollback { after_ms: 300 })).to_string();
    assert!(forgot.contains("300 ms before the node was killed") && forgot.contains("serves"), "{forgot}");
    let cut = test_cluster.installed(damage(FileCorruption::Truncate { file: None, permille: 100 }));
    assert!(cut.contains("wal is") && cut.contains("bytes long") && cut.contains("serves"), "{cut}");
    test_cluster.write_for(Duration::from_millis(300));
    test_cluster.assert_nothing_lost();
    println!("{flipped}; {back}; {forgot}; {cut}");
    assert_eq!(test_cluster.exits, Vec::<String>::new());
    test_cluster.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_node_with_a_damaged_log_stays_down_and_the_others_continue() {
    let mut test_cluster = TestCluster::new(None);
    // Damage in the middle needs a log of 4 KiB.
    test_cluster.write_until(200);
    let leader = test_cluster.settled_leader();
    let rot = Fault::Damage { nodes: vec![leader], damage: FileCorruption::Rot { file: None } };
    let damaged = test_cluster.installed(rot);
    assert!(damaged.contains("of wal is flipped") && damaged.contains("exit status: 65"), "{damaged}");
    let exit = test_cluster.exits.pop().expect("it refused its log");
    assert!(exit.contains("exit status: 65; last log line") && exit.contains("damaged at byte"), "{exit}");
    for kind in [FaultKind::Damage, FaultKind::Kill] {
        test_cluster.installed(Fault::Repair { kind });
    }
    assert_ne!(test_cluster.settled_leader(), leader);
    test_cluster.write_for(Duration::from_millis(300));
    assert!(!test_cluster.cluster.view().serving.contains(&leader), "its log is not repaired");
    test_cluster.assert_nothing_lost();
    println!("{damaged}; {exit}");
    assert_eq!(test_cluster.exits, Vec::<String>::new());
    test_cluster.end();
}
