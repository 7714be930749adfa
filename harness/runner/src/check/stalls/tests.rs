//! An inquiry finds nothing only if it has seen the system work, or if a fault excuses the system.

use super::*;
use checkers::Verdict;
use checkers::own_model::{Request, Role, Step};
use cluster::{Abilities, ClusterEvent, ClusterView, Facts, HarnessError};
use history::{DiskFault, Evidence, Fault, Injection, Key, Phase, Reply, UnknownReason, Value};
use std::sync::atomic::AtomicBool;

const OK: Outcome = Outcome::Ok(Reply::Done);
const TIMEOUT: Outcome = Outcome::Unknown(UnknownReason::Timeout);
const WRITE: Call = Call::Write { key: Key(0), value: Value(1) };

/// Two nodes, of which only n1 serves. It gives each call the same outcome.
struct Mock {
    now: Time,
    outcome: Outcome,
    events: Vec<ClusterEvent>,
}

impl Cluster for Mock {
    fn facts(&self) -> Facts {
        Facts::default()
    }

    fn view(&self) -> ClusterView {
        ClusterView { nodes: self.nodes(), serving: vec![NodeId(1)], ..ClusterView::default() }
    }

    fn nodes(&self) -> Vec<NodeId> {
        NodeId::all(2)
    }

    fn primaries(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn abilities(&self) -> Abilities {
        Abilities::default()
    }

    fn now(&self) -> Time {
        self.now
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }

    fn invoke(&mut self, process: ProcessId, _: NodeId, _: Call, _: Duration) -> Result<(), HarnessError> {
        self.events.insert(0, ClusterEvent::Completed { process, outcome: self.outcome.clone() });
        Ok(())
    }

    fn inject(&mut self, _: Fault) -> Result<(), HarnessError> {
        Ok(())
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        if self.events.is_empty() {
            self.now = until;
        }
        Ok(self.events.pop())
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }
}

/// Returns the watch of a run in which a write has succeeded, and the disk of n2 has then failed for a while.
fn watch() -> Watch {
    let terms = Terms {
        patience: VIRTUAL_PATIENCE,
        timeout: Duration::from_secs(1),
        is_simulated: true,
        is_local: true,
        is_healed: true,
        may_write: true,
        custom_reads: vec!["show".to_owned()],
    };
    let mut watch = Watch::new(terms, Monitor::new(true));
    watch.observe(Time::ZERO, &Event::Phase(Phase::Main));
    call(&mut watch, WRITE, OK);
    let errors = Fault::Sicken { nodes: vec![NodeId(2)], illness: DiskFault::WriteErrors };
    for fault in [errors.clone(), errors.repair()] {
        let result = Box::new(Injection::Installed(Evidence::from("seen".to_owned())));
        watch.observe(Time::ZERO, &Event::Inject(Box::new(fault.clone())));
        watch.observe(Time::ZERO, &Event::Injected { fault: Box::new(fault), result });
    }
    watch
}

fn call(watch: &mut Watch, call: Call, outcome: Outcome) {
    let process = ProcessId(0);
    watch.observe(Time::ZERO, &Event::Invoke { process, node: NodeId(1), call });
    watch.observe(Time::ZERO, &Event::Complete { process, outcome });
}

fn verdict(watch: Watch, outcome: Outcome, events: Vec<ClusterEvent>, is_interrupted: bool) -> Verdict {
    let mut cluster = Mock { now: Time::from_secs(10), outcome, events };
    let stop = AtomicBool::new(is_interrupted);
    let finding = Inquiry::new(watch, &mut cluster, &stop).run();
    finding.map_or(Verdict::Valid, |finding| finding.report(&History::new(), None, None).verdict)
}

#[test]
fn an_interrupted_inquiry_shows_nothing() {
    assert_eq!(verdict(watch(), OK, Vec::new(), false), Verdict::Valid);
    assert_eq!(verdict(watch(), OK, Vec::new(), true), Verdict::Unknown);
}

#[test]
fn an_exit_during_the_inquiry_passes_only_if_a_fault_explains_it() {
    for (node, how, expected) in [
        (2, "exit status: 1; last log line: Input/output error", Verdict::Valid),
        (2, "signal 11", Verdict::Unknown),
        (1, "signal 11", Verdict::Unknown),
    ] {
        let exit = ClusterEvent::Exited { node: NodeId(node), how: how.to_owned() };
        assert_eq!(verdict(watch(), OK, vec![exit], false), expected, "n{node}: {how}");
    }
}

#[test]
fn the_other_nodes_must_work_if_one_has_rightly_exited() {
    for (outcome, expected) in [(OK, Verdict::Valid), (TIMEOUT, Verdict::Unknown)] {
        let mut watch = watch();
        watch.observe(Time::ZERO, &Event::Died { node: NodeId(2), how: "exit status: 1".to_owned() });
        assert_eq!(verdict(watch, outcome, Vec::new(), false), expected);
    }
}

#[test]
fn a_custom_read_is_tried_although_nothing_may_be_written() {
    let status = |code: u16| Outcome::Unknown(UnknownReason::Other(format!("status {code}")));
    for (name, outcome, expected) in [
        ("show", TIMEOUT, Verdict::Invalid),
        ("show", status(503), Verdict::Invalid),
        ("show", status(500), Verdict::Valid),
        ("deposit", TIMEOUT, Verdict::Valid),
    ] {
        let mut watch = watch();
        watch.terms.may_write = false;
        call(&mut watch, Call::own(name, &Default::default()), outcome.clone());
        assert_eq!(verdict(watch, outcome, Vec::new(), false), expected, "{name}");
    }
}

#[test]
fn an_endpoint_that_has_worked_must_answer_at_the_end() {
    let status = |code: u16| {
        Outcome::Ok(Reply::Custom { value: history::JsonText::of(&serde_json::json!({ "status": code })) })
    };
    let request = |operation: &str| {
        let step = Step { operation: operation.to_owned(), ..Step::default() };
        Request { role: Role::Setup, step, ..Request::default() }.call()
    };
    for (first, later, is_tried) in
        [(200, TIMEOUT, true), (200, status(503), true), (200, status(500), false), (503, TIMEOUT, false)]
    {
        let mut watch = watch();
        call(&mut watch, request("POST /b"), status(first));
        call(&mut watch, request("POST /b"), later);
        call(&mut watch, request("POST /b"), status(400));
        call(&mut watch, request("POST /a"), status(200));
        let subjects = watch.monitor.unproven(&[NodeId(1)]);
        assert_eq!(subjects.iter().any(|subject| subject.to_string() == "requests POST /b"), is_tried);
        assert_eq!(verdict(watch, status(409), Vec::new(), false), Verdict::Valid);
    }
}

#[test]
fn a_doubt_outlasts_retries_that_are_usual() {
    let finding = |stall, rest| Finding {
        stall,
        nodes: Vec::new(),
        calm: Duration::ZERO,
        doubt: None,
        exit: None,
        rest,
    };
    let remains = |rest| {
        let retries = finding(Stall::Retrying(NodeId(1), Vec::new()), rest);
        without_retries(&retries.report(&History::new(), None, None)).map(|report| report.verdict)
    };
    let doubt = finding(Stall::Unshown("n2 has exited".to_owned()), None);
    assert_eq!(remains(Some(Box::new(doubt))), Some(Verdict::Unknown));
    assert_eq!(remains(None), None);
}

#[test]
fn an_invariant_that_is_violated_after_the_history_is_an_anomaly() {
    let violation = history::InvariantViolation {
        property: "monotonic status".to_owned(),
        source: String::new(),
        story: "n2 reported the term 10, and then 8".to_owned(),
    };
    let stall = Stall::Violated(violation);
    let finding =
        Finding { stall, nodes: Vec::new(), calm: Duration::ZERO, doubt: None, exit: None, rest: None };
    let report = finding.report(&History::new(), None, None);
    assert_eq!((report.verdict, &*report.anomalies[0].name), (Verdict::Invalid, "monotonic status"));
    assert!(report.anomalies[0].story.ends_with("n2 reported the term 10, and then 8."));
    assert!(!super::is_only_stuck(&report));
}
