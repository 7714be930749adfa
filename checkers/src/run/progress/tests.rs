//! The monitor suspects what no fault accounts for, and nothing that a working system does.

use super::*;
use crate::testing::installed;
use history::{Injection, Mop, Reply, UnknownReason, Value};

const PATIENCE: Duration = Duration::from_secs(60);
const OK: Outcome = Outcome::Ok(Reply::Done);
const TIMEOUT: Outcome = Outcome::Unknown(UnknownReason::Timeout);
const ABORTED: Outcome = Outcome::Fail(FailReason::Aborted);

fn status(status: u16) -> Outcome {
    Outcome::Fail(FailReason::Other(format!("status {status}: no")))
}

fn write(key: u64) -> Call {
    Call::Write { key: Key(key), value: Value(1) }
}

fn read(key: u64) -> Call {
    Call::Read { key: Key(key) }
}

fn txn(keys: &[u64]) -> Call {
    Call::Txn { mops: keys.iter().map(|key| Mop::Write { key: Key(*key), value: Value(1) }).collect() }
}

fn kill(node: u16) -> Fault {
    Fault::Kill { nodes: vec![NodeId(node)] }
}

/// A run in which each call takes 100 ms.
struct Run {
    monitor: Monitor,
    now: Time,
    nodes: Vec<NodeId>,
}

impl Run {
    fn new(nodes: u16) -> Run {
        let mut run = Run { monitor: Monitor::new(true), now: Time::ZERO, nodes: NodeId::all(nodes) };
        run.event(&Event::Phase(Phase::Main));
        run
    }

    fn event(&mut self, event: &Event) {
        self.monitor.observe(self.now, event);
    }

    /// Makes these calls in turn for so many seconds, each at its node and with its outcome.
    fn repeat(&mut self, seconds: u64, calls: &[(u16, Call, Outcome)]) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            for (node, call, outcome) in calls {
                let process = ProcessId(0);
                self.event(&Event::Invoke { process, node: NodeId(*node), call: call.clone() });
                self.now = self.now + Duration::from_millis(100);
                self.event(&Event::Complete { process, outcome: outcome.clone() });
            }
        }
    }

    fn fault_with(&mut self, fault: Fault, result: Injection) {
        self.event(&Event::Inject(Box::new(fault.clone())));
        self.event(&Event::Injected { fault: Box::new(fault), result: Box::new(result) });
    }

    fn fault(&mut self, fault: Fault) {
        self.fault_with(fault, installed());
    }

    fn restart(&mut self, node: u16) {
        self.fault(kill(node));
        self.fault(kill(node).repair());
    }

    /// Makes a write that hangs for a second, and meets a fault of 200 ms.
    fn hang_across(&mut self, fault: &Fault) {
        let process = ProcessId(0);
        self.event(&Event::Invoke { process, node: NodeId(1), call: write(0) });
        self.fault(fault.clone());
        self.now = self.now + Duration::from_millis(200);
        self.fault(Fault::Repair { kind: fault.kind() });
        self.now = self.now + Duration::from_millis(800);
        self.event(&Event::Complete { process, outcome: TIMEOUT });
    }

    fn suspects_at(&self, sensitivity: Sensitivity) -> Vec<String> {
        let suspects = self.monitor.suspects(self.now, sensitivity, &self.nodes);
        suspects.iter().map(|suspect| suspect.subject.to_string()).collect()
    }

    fn suspects(&self) -> Vec<String> {
        self.suspects_at(Sensitivity::Lasting)
    }

    fn has_stalled(&self, class: Class, scope: Scope) -> bool {
        self.monitor.has_stalled(&Subject { class, scope }, PATIENCE, &self.nodes)
    }
}

#[test]
fn writes_that_hang_beside_working_reads_are_suspected_and_then_stalled() {
    let mut run = Run::new(1);
    run.repeat(5, &[(1, write(0), OK), (1, read(0), OK)]);
    let stuck = [(1, write(0), TIMEOUT), (1, read(0), OK)];
    run.repeat(2, &stuck);
    assert!(run.suspects().is_empty());
    assert_eq!(run.suspects_at(Sensitivity::Unsettled), ["writes", "writes of k0"]);

    run.repeat(2, &stuck);
    assert_eq!(run.suspects(), ["writes", "writes of k0"]);
    assert!(!run.has_stalled(Class::Writes, Scope::All));
    run.repeat(57, &stuck);
    assert!(run.has_stalled(Class::Writes, Scope::All) && !run.has_stalled(Class::Reads, Scope::All));
    assert_eq!(run.monitor.longest_outage().map(|outage| outage.from), Some(Time::from_secs(5)));

    run.repeat(1, &[(1, write(0), OK)]);
    assert!(run.suspects().is_empty() && !run.has_stalled(Class::Writes, Scope::All));
}

#[test]
fn a_key_of_a_custom_operation_is_suspected_unless_its_requests_are_rejected() {
    let buy = |seat: u64| Call::own("buy", &serde_json::json!({ "seat": seat }));
    for (outcome, is_stuck) in
        [(TIMEOUT, true), (status(503), true), (status(409), false), (status(500), false)]
    {
        let mut run = Run::new(1);
        let operation = KeyedOperation { key: "seat".to_owned(), unique: Vec::new() };
        run.monitor.follow_custom_keys(BTreeMap::from([("buy".to_owned(), operation)]));
        run.repeat(4, &[(1, buy(3), outcome), (1, buy(4), OK)]);
        let expected: &[&str] = if is_stuck { &["buy operations of k3"] } else { &[] };
        assert_eq!(run.suspects(), expected);
    }
}

#[test]
fn a_fault_accounts_for_failures_until_each_of_its_nodes_is_back() {
    let mut run = Run::new(1);
    run.fault(Fault::Crash { nodes: NodeId::all(2), unsynced: None });
    run.fault(Fault::Start { nodes: vec![NodeId(2)] });
    run.repeat(500, &[(1, write(0), TIMEOUT)]);
    assert!(run.suspects_at(Sensitivity::Any).is_empty() && !run.has_stalled(Class::Writes, Scope::All));

    run.fault(Fault::Start { nodes: vec![NodeId(1)] });
    run.repeat(4, &[(1, write(0), TIMEOUT)]);
    assert_eq!(run.suspects()[0], "writes");
    assert!(!run.has_stalled(Class::Writes, Scope::All), "the patience counts from the repair");
    assert!(run.monitor.unserved_restart().is_some());
    run.repeat(1, &[(1, write(0), OK)]);
    assert_eq!(run.monitor.unserved_restart(), None);
}

#[test]
fn a_stall_that_outlasts_many_short_calm_periods_is_suspected() {
    let nodes = vec![NodeId(1)];
    for fault in [Fault::Hold { nodes: nodes.clone(), hit: None }, Fault::Pause { nodes }] {
        let is_hold = fault.kind() == FaultKind::Hold;
        let mut run = Run::new(1);
        run.repeat(1, &[(1, write(0), OK)]);
        for second in 1..=13 {
            run.hang_across(&fault);
            assert_eq!(run.suspects_at(Sensitivity::Abandoned).is_empty(), second < 4);
            assert_eq!(run.suspects().is_empty(), second < 13);
        }

        run.fault(fault);
        assert_eq!(run.suspects().is_empty(), !is_hold, "only a hold is sure to end by itself");
        assert!(run.monitor.cut_short().is_none());
        run.restart(1);
        assert_eq!(run.monitor.cut_short().is_some(), is_hold, "a pause may have caused a slow election");
    }
}

#[test]
fn a_key_that_is_unavailable_a_few_times_is_worth_a_probe_and_one_with_aborts_is_not() {
    for (outcome, expected) in [(status(503), vec!["writes of k0"]), (ABORTED, vec![])] {
        let mut run = Run::new(1);
        run.repeat(1, &[(1, write(0), outcome), (1, write(1), OK)]);
        run.repeat(5, &[(1, write(1), OK)]);
        assert_eq!(run.suspects_at(Sensitivity::Abandoned), expected);
    }
}

#[test]
fn a_skipped_fault_and_an_idle_repair_account_for_nothing() {
    let mut run = Run::new(1);
    run.fault_with(kill(1), Injection::Skipped("it is down".to_owned()));
    run.repeat(2, &[(1, write(0), TIMEOUT)]);
    run.fault(kill(1).repair());
    run.repeat(2, &[(1, write(0), TIMEOUT)]);
    assert_eq!(run.suspects()[0], "writes");
}

#[test]
fn the_rejections_of_a_working_system_are_no_failures() {
    let key = Key(0);
    let buy = Call::own("buy", &Default::default());
    let cas = Call::Cas { key, expected: None, new: Value(1) };
    let mut run = Run::new(1);
    run.repeat(
        9,
        &[
            (1, cas.clone(), Outcome::Fail(FailReason::Mismatch { found: None })),
            (1, Call::Acquire { key, lease_ms: Some(500) }, Outcome::Fail(FailReason::NotHeld)),
            (1, Call::Acquire { key, lease_ms: None }, TIMEOUT),
            (1, Call::Dequeue { key }, Outcome::Ok(Reply::Read(None))),
            (1, buy.clone(), status(409)),
        ],
    );
    assert!(run.suspects_at(Sensitivity::Any).is_empty());

    run.repeat(4, &[(1, cas, status(503)), (1, buy, status(500))]);
    assert_eq!(run.suspects(), ["compare-and-sets", "buy operations", "compare-and-sets of k0"]);
}

#[test]
fn a_leaked_lock_is_suspected_and_contention_is_not() {
    let mut run = Run::new(1);
    run.repeat(9, &[(1, txn(&[0, 1]), ABORTED), (1, txn(&[1, 2]), ABORTED), (1, txn(&[0, 1, 2]), OK)]);
    assert!(run.suspects_at(Sensitivity::Any).is_empty());

    run.repeat(4, &[(1, txn(&[0, 1]), ABORTED), (1, txn(&[0, 2]), OK)]);
    assert_eq!(run.suspects(), ["writes of k1"]);
    let subject = Subject { class: Class::Writes, scope: Scope::Key(Key(1)) };
    assert_eq!(run.monitor.sample(&subject), Some(txn(&[1])));
    assert!(run.monitor.unproven(&run.nodes).contains(&subject));
}

#[test]
fn a_key_that_the_workload_has_left_stays_a_suspect() {
    let mut run = Run::new(1);
    run.repeat(1, &[(1, write(0), TIMEOUT)]);
    run.repeat(5, &[(1, write(1), OK)]);
    assert!(run.suspects().is_empty());
    assert_eq!(run.suspects_at(Sensitivity::Abandoned), ["writes of k0"]);
}

#[test]
fn a_node_must_serve_again_only_if_it_served_beside_others() {
    let mut peers = Run::new(2);
    peers.repeat(1, &[(1, write(0), OK), (2, write(0), OK)]);
    peers.restart(2);
    peers.repeat(4, &[(1, write(0), OK), (2, write(0), status(503))]);
    assert_eq!(peers.suspects(), ["writes through n2"]);

    let mut led = Run::new(2);
    led.repeat(1, &[(1, write(0), OK), (2, write(0), status(503))]);
    led.repeat(5, &[(1, write(0), status(503)), (2, write(0), OK)]);
    led.restart(2);
    led.repeat(5, &[(1, write(0), OK), (2, write(0), status(503))]);
    assert!(led.suspects().is_empty(), "a former leader refuses as each follower does");
    led.repeat(1, &[(1, write(0), OK), (2, write(0), TIMEOUT)]);
    assert_eq!(led.suspects(), ["writes through n2"]);
}

#[test]
fn a_stall_needs_failures_on_each_node() {
    let mut run = Run::new(2);
    run.repeat(70, &[(1, write(0), status(503))]);
    assert!(!run.has_stalled(Class::Writes, Scope::All), "n2 may be the leader");
    run.repeat(1, &[(2, write(0), status(503))]);
    assert!(run.has_stalled(Class::Writes, Scope::All));
}

#[test]
fn calls_that_have_never_worked_must_work_only_if_the_client_is_not_to_blame() {
    let must_work = |before: &[(u16, Call, Outcome)], outcome: Outcome| {
        let mut run = Run::new(1);
        run.repeat(1, before);
        run.restart(1);
        run.repeat(1, &[(1, read(0), outcome)]);
        run.monitor.failing(&Subject { class: Class::Reads, scope: Scope::All }).unwrap().must_work
    };
    assert!(must_work(&[(1, read(0), OK)], status(400)));
    assert!(must_work(&[(1, write(0), OK)], status(503)));
    assert!(!must_work(&[(1, write(0), OK)], status(400)));
    assert!(!must_work(&[(1, write(0), OK), (1, read(0), status(503))], status(503)));
}

#[test]
fn a_long_stall_that_a_fault_ends_is_remembered_and_a_warm_up_is_not() {
    let mut run = Run::new(1);
    run.repeat(40, &[(1, write(0), status(503))]);
    run.restart(1);
    assert!(run.monitor.cut_short().is_none());

    run.repeat(1, &[(1, write(0), OK)]);
    run.repeat(11, &[(1, write(0), TIMEOUT)]);
    run.restart(1);
    run.repeat(1, &[(1, write(0), OK)]);
    assert_eq!(run.monitor.cut_short().unwrap().first_failure.began, Time::from_secs(41));
}

#[test]
fn mostly_unanswered_calls_are_overload_unless_the_node_is_still_starting() {
    let mostly_lost = [(1, read(0), OK), (1, read(0), TIMEOUT), (1, read(0), TIMEOUT)];
    let mut run = Run::new(1);
    run.repeat(3, &mostly_lost);
    assert!(run.monitor.overload().unwrap().starts_with("20 of 30 operations had no answer"));

    let mut run = Run::new(1);
    run.fault(kill(1));
    run.repeat(30, &mostly_lost);
    run.fault(kill(1).repair());
    run.repeat(40, &[(1, read(0), TIMEOUT)]);
    run.repeat(3, &[(1, read(0), OK), (1, read(0), TIMEOUT)]);
    assert_eq!(run.monitor.overload(), None);
}
