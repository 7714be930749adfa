//! Scenarios that must go alike on every platform whose nodes are processes of this machine.

use super::{Bench, CALL_TIMEOUT, SHORT_TIMEOUT, Toy, installed, kill, link, nodes, processes, start, toy};
use cluster::{Cluster, ClusterEvent, System};
use history::{
    Call, FailReason, Fault, FaultKind, Injection, Key, LinkFault, NodeId, Outcome, ProcessId, Reply,
    UnknownReason, Value,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tiers::wait_until;
use tribunal_live::{LiveCluster, Platform};

const UNREACHABLE: Outcome = Outcome::Fail(FailReason::Unreachable);

pub fn dropped_during_faults(mut bench: Bench<impl Cluster>) {
    bench.cluster.inject(Fault::Pause { nodes: nodes([1, 2]) }).unwrap();
    bench.cluster.inject(kill(3)).unwrap();
    bench.cluster.inject(start(3)).unwrap();
    drop(bench.cluster);
    assert_eq!(processes(bench.directory.path()), 0);
}

pub fn killed_node(bench: &mut Bench<impl Cluster>) {
    let all = bench.processes();
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done));
    assert!(installed(bench.inject(kill(1))).contains("SIGKILL"));
    assert_eq!(bench.processes(), all - 1);
    assert_eq!(bench.read(1), UNREACHABLE);
    assert_eq!(bench.read(2), UNREACHABLE, "n2 redirects to n1");
    assert_eq!(bench.cluster.primaries(), []);
    assert!(matches!(bench.inject(kill(1)), Injection::Skipped(why) if why.contains("already down")));
    let both = installed(bench.inject(Fault::Kill { nodes: nodes([1, 2]) }));
    assert!(both.contains("n1 was already down") && both.contains("n2, process"), "{both}");

    assert!(installed(bench.inject(start(1))).contains("serves"));
    // The client's old connection led to another process, perhaps at the same address, so it is not reused.
    assert_eq!(
        bench.read(1),
        Outcome::Ok(Reply::Read(Some(Value(0)))),
        "the toy's number is lost with its process"
    );
    assert!(matches!(bench.inject(start(1)), Injection::Skipped(why) if why.contains("was already running")));
    assert!(bench.repair(FaultKind::Kill).contains("n2"));
    assert_eq!(bench.repair(FaultKind::Kill), "no node was down because of a fault");
    assert_eq!(bench.processes(), all);
}

pub fn paused_node(bench: &mut Bench<impl Cluster>) {
    bench.connect_clients(1, 2);
    let pause = || Fault::Pause { nodes: nodes([1]) };
    assert!(installed(bench.inject(pause())).contains("state T"));
    let write = Call::Write { key: Key(0), value: Value(5) };
    assert_eq!(bench.call(1, write, SHORT_TIMEOUT), Outcome::Unknown(UnknownReason::Timeout));
    let read = Call::Read { key: Key(0) };
    assert_eq!(bench.call(1, read, SHORT_TIMEOUT), Outcome::Unknown(UnknownReason::Timeout));
    let cas = Call::Cas { key: Key(0), expected: None, new: Value(6) };
    assert_eq!(bench.call(1, cas, SHORT_TIMEOUT), UNREACHABLE, "it has only read so far");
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

/// `unit` is what the links carry.
pub fn impaired_links(bench: &mut Bench<impl Cluster>, unit: &str) {
    let trouble = LinkFault { delay_ms: 1, loss: 300, duplicate: 300, reorder: 300, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(1, 2), link(1, 3)], trouble }));
    assert!(evidence.contains("on 2 of 2 links") && !evidence.contains(" 0 delayed"), "{evidence}");
    let hold = LinkFault { hold: true, ..LinkFault::default() };
    let evidence = installed(bench.inject(Fault::Impair { links: vec![link(2, 1)], trouble: hold }));
    assert!(!evidence.contains(" 0 held"), "{evidence}");
    assert_eq!(bench.write(1, 5), Outcome::Ok(Reply::Done), "clients are not affected");
    let evidence = bench.repair(FaultKind::Packets);
    assert!(evidence.starts_with(&format!("3 links were repaired, and 3 carried {unit}")), "{evidence}");
}

pub fn unexpected_exit(bench: &mut Bench<impl Cluster>) {
    let write = Call::Write { key: Key(0), value: Value(666) };
    bench.cluster.invoke(ProcessId(0), NodeId(1), write, CALL_TIMEOUT).unwrap();
    let mut outcome = None;
    let mut exit = None;
    while outcome.is_none() || exit.is_none() {
        match bench.next_event() {
            ClusterEvent::Completed { outcome: seen, .. } => outcome = Some(seen),
            ClusterEvent::Exited { node: NodeId(1), how } => exit = Some(how),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(outcome, Some(Outcome::Unknown(UnknownReason::Disconnected)));
    assert_eq!(exit.unwrap(), "exit status: 3; last log line: exit requested by a write of 666");
    assert_eq!(bench.repair(FaultKind::Kill), "no node was down because of a fault");
    assert_eq!(bench.read(1), UNREACHABLE);
}

/// `new` creates a cluster as [`LiveCluster::new`] does.
pub fn failed_starts<G: Platform>(new: fn(Arc<dyn System>, u16, PathBuf, u64) -> LiveCluster<G>) {
    let attempt = |program: PathBuf, directory: &Path| {
        let mut cluster = new(Arc::new(Toy { program }), 3, directory.to_owned(), 7);
        cluster.start().unwrap_err().to_string()
    };
    let directory = TempDir::new().unwrap();
    let error = attempt("/no/such/program".into(), &directory.path().join("a"));
    assert!(error.contains("start node n1") && error.contains("/no/such/program"), "{error}");
    let error = attempt("/bin/ls".into(), &directory.path().join("b"));
    assert!(error.contains("exited before it was ready") && error.contains("its log ends"), "{error}");
    let error = attempt(toy(), &directory.path().join("b"));
    assert!(error.contains("use a new directory"), "{error}");
    assert_eq!(processes(directory.path()), 0);
}
