//! Every operation, fault and repair is recorded before it is executed, and everything recorded is executed.

use super::{Clients, EndReason, Engine, Journal, RunConfig, State};
use cluster::{Abilities, Cluster, ClusterEvent, ClusterView, Facts, HarnessError};
use history::{
    Call, Event, Evidence, Fault, FaultKind, FileCorruption, Injection, NodeId, Outcome, Phase, ProcessId,
    Reply, Rng, Time, jsonl,
};
use nemesis::{Plan, Registry};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use workloads::own::OwnWorkload;
use workloads::{Settings, Workload};

/// A history file in memory that tests can read while it is written, with limited space.
#[derive(Debug, Clone, Default)]
struct HistoryFile {
    bytes: Rc<RefCell<Vec<u8>>>,
    room: Option<usize>,
}

impl HistoryFile {
    fn events(&self) -> Vec<Event> {
        let reading = jsonl::read(&self.bytes.borrow()[..]).expect("it is our own history");
        reading.history.entries().iter().map(|entry| entry.event.clone()).collect()
    }

    /// Returns the number of lines with this event.
    fn count(&self, event: &Event) -> usize {
        let event = serde_json::to_string(event).expect("events can be written");
        String::from_utf8_lossy(&self.bytes.borrow()).lines().filter(|line| line.contains(&event)).count()
    }
}

impl io::Write for HistoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = self.bytes.borrow_mut();
        if self.room.is_some_and(|room| written.len() + bytes.len() > room) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        written.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A cluster that only checks whether each request was recorded before.
struct MockCluster {
    journal: HistoryFile,
    now: Time,
    arrivals: VecDeque<ClusterEvent>,
    made: Vec<Fault>,
    /// The number of requests that were not recorded.
    unwritten: usize,
    /// Selects the faults that fail.
    fails: fn(&Fault) -> bool,
    /// The results that are not reported yet, with their times. A rollback delays itself and all later
    /// faults, and the user's own operations are slow.
    queue: VecDeque<(Time, ClusterEvent)>,
}

impl Cluster for MockCluster {
    fn facts(&self) -> Facts {
        Facts { has_leader: true, ..Facts::default() }
    }

    fn nodes(&self) -> Vec<NodeId> {
        NodeId::all(3)
    }

    fn abilities(&self) -> Abilities {
        Abilities { calls: Vec::new(), ..Abilities::default() }
    }

    fn primaries(&self) -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn view(&self) -> ClusterView {
        let nodes = self.nodes();
        ClusterView { serving: nodes.clone(), nodes, primaries: self.primaries(), ..ClusterView::default() }
    }

    fn now(&self) -> Time {
        self.now
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }

    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        _: Duration,
    ) -> Result<(), HarnessError> {
        let written = self.journal.count(&Event::Invoke { process, node, call: call.clone() });
        self.unwritten += usize::from(written == 0);
        let reply = match call {
            Call::Read { .. } => Reply::Read(None),
            _ => Reply::Done,
        };
        let completed = ClusterEvent::Completed { process, outcome: Outcome::Ok(reply) };
        match call.as_own() {
            Some(_) => self.queue.push_back((self.now + Duration::from_millis(300), completed)),
            None => self.arrivals.push_back(completed),
        }
        Ok(())
    }

    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError> {
        let made = self.made.iter().filter(|made| **made == fault).count();
        let written = self.journal.count(&Event::Inject(Box::new(fault.clone())));
        self.unwritten += usize::from(written <= made);
        self.made.push(fault.clone());
        if (self.fails)(&fault) {
            return Err(HarnessError::new(format!("inject {fault}"), "the injector is gone"));
        }
        let result = Injection::Installed(Evidence::from("seen".to_owned()));
        let repairs_disks = fault == Fault::Repair { kind: FaultKind::Disk };
        let delay = match fault {
            Fault::Damage { damage: FileCorruption::Rollback { after_ms }, .. } => after_ms.into(),
            _ => 0,
        };
        let due = self.queue.back().map_or(self.now, |(due, _)| *due) + Duration::from_millis(delay);
        self.queue.push_back((due, ClusterEvent::Injected { fault, result }));
        // The nodes notice the errors of their disks only after the repair, and again after every start.
        for earlier in self.made.iter().filter(|_| repairs_disks) {
            if let Fault::Sicken { nodes, .. } = earlier {
                let exit =
                    |node: &NodeId| ClusterEvent::Exited { node: *node, how: "exit status: 74".to_owned() };
                self.arrivals.extend(nodes.iter().map(exit));
            }
        }
        Ok(())
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        let now = self.now;
        let is_due = self.queue.front().is_some_and(|(due, _)| *due <= now);
        let result = is_due.then(|| self.queue.pop_front()).flatten().map(|(_, result)| result);
        let arrival = result.or_else(|| self.arrivals.pop_front());
        if arrival.is_none() {
            self.now = self.now.max(self.queue.front().map_or(until, |(due, _)| until.min(*due)));
        }
        Ok(arrival)
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }
}

/// Runs partitions, kills and pauses on a [`MockCluster`].
fn run_on_mock(room: Option<usize>, fails: fn(&Fault) -> bool) -> (MockCluster, EndReason, Vec<Fault>) {
    let plan = r#"[[500000000, {"pause": "one"}], [1000000000, {"partition": "halves"}],
        [1000000001, {"kill": "one"}], [2000000000, {"repair": "partition"}], [3000000000, {"partition": "halves"}]]"#;
    follow_on_mock(plan, room, fails)
}

fn follow_on_mock(
    plan: &str,
    room: Option<usize>,
    fails: fn(&Fault) -> bool,
) -> (MockCluster, EndReason, Vec<Fault>) {
    let workload = workloads::lookup("register")
        .and_then(|entry| entry.workload(&settings(), None, Rng::new(1)))
        .expect("there are registers");
    run_workload_on_mock(workload, plan, room, fails)
}

fn settings() -> Settings {
    Settings { rate: Some(50.0), time_limit: Duration::from_secs(4), ..Settings::default() }
}

fn run_workload_on_mock(
    mut workload: Workload,
    plan: &str,
    room: Option<usize>,
    fails: fn(&Fault) -> bool,
) -> (MockCluster, EndReason, Vec<Fault>) {
    let journal = HistoryFile { room, ..HistoryFile::default() };
    let made = Vec::new();
    let arrivals = VecDeque::new();
    let queue = VecDeque::new();
    let mut mock =
        MockCluster { journal: journal.clone(), now: Time::ZERO, arrivals, made, unwritten: 0, fails, queue };
    let second = Duration::from_secs(1);
    let config = RunConfig {
        concurrency: 2,
        time: 4 * second,
        timeout: second,
        heal: second,
        finale: second,
        healing: true,
    };
    let rng = Rng::new(2);
    let plan = Plan::read(plan, &Registry::default(), 3, rng.clone()).expect("it is a plan");
    let stop = AtomicBool::new(false);
    let mut writer = jsonl::Writer::new(journal.clone()).expect("there is room for a header");
    let clients = Clients::new(config.concurrency, mock.nodes(), &rng);
    let state = State::new(&mut mock, config, clients, Journal::new(&mut writer), &stop);
    let recovery = Some(Duration::ZERO);
    let end =
        Engine { state, workload: &mut workload, rng, recovery, parts: Vec::new() }.run(plan, Vec::new());

    let injected = journal.events().into_iter().filter_map(|event| match event {
        Event::Inject(fault) => Some(*fault),
        _ => None,
    });
    (mock, end, injected.collect())
}

fn repairs(made: &[Fault]) -> Vec<String> {
    let mut repairs: Vec<String> = made
        .iter()
        .filter(|fault| matches!(fault, Fault::Repair { .. }))
        .map(|fault| fault.kind().name().to_owned())
        .collect();
    repairs.sort();
    repairs
}

#[test]
fn every_fault_and_repair_is_recorded_before_it_is_executed() {
    let (mock, end, written) = run_on_mock(None, |_| false);
    assert_eq!((end, mock.unwritten), (EndReason::Complete, 0));
    assert_eq!(written, mock.made);
    assert_eq!(
        repairs(&written),
        ["kill", "partition", "partition", "pause"],
        "one repair was planned, three end the run"
    );
    assert_eq!(written.len(), 4 + 4);
}

#[test]
fn after_a_failed_injection_the_run_ends_and_all_faults_are_repaired() {
    let (mock, end, written) = run_on_mock(None, |fault| matches!(fault, Fault::Kill { .. }));
    assert!(matches!(end, EndReason::Failed(ref error) if error.to_string().contains("gone")));
    assert_eq!((mock.unwritten, &written), (0, &mock.made));
    assert!(matches!(written[2], Fault::Kill { .. }), "a fault that fails is recorded, too: {written:?}");
    assert_eq!(repairs(&written), ["kill", "partition", "pause"]);

    // A failed repair does not prevent the others.
    let (mock, end, written) = run_on_mock(None, |fault| matches!(fault, Fault::Repair { .. }));
    assert!(matches!(end, EndReason::Failed(_)));
    assert_eq!((mock.unwritten, &written), (0, &mock.made));
    assert_eq!(repairs(&written), ["kill", "partition", "partition", "pause"]);
}

#[test]
fn with_a_full_disk_only_repairs_are_executed() {
    // Space for a pause and half a second of operations.
    let (mock, end, written) = run_on_mock(Some(6_000), |_| false);
    assert!(matches!(end, EndReason::Failed(ref error) if error.to_string().contains("history")));
    let (repaired, injected): (Vec<Fault>, Vec<Fault>) =
        mock.made.iter().cloned().partition(|fault| matches!(fault, Fault::Repair { .. }));
    assert_eq!(injected, written, "no fault is injected that was not recorded");
    assert!(!injected.is_empty() && injected.len() < 4, "{injected:?}");
    assert!(repairs(&repaired).contains(&"pause".to_owned()), "{repaired:?}");
    assert_eq!(mock.unwritten, repaired.len(), "only repairs are executed without a record");
}

#[test]
fn a_node_that_exits_after_the_last_repair_of_its_disk_is_started_once_more() {
    let plan = r#"[[500000000, {"fault": {"sicken": {"nodes": [2], "illness": "write_errors"}}}]]"#;
    let (mock, end, written) = follow_on_mock(plan, None, |_| false);
    assert_eq!((end, mock.unwritten), (EndReason::Complete, 0));
    assert_eq!(repairs(&written), ["disk", "disk"]);
    assert_eq!(written, mock.made);
}

#[test]
fn a_node_that_exits_after_an_earlier_repair_of_its_disk_does_not_wait_for_the_last() {
    let plan = r#"[["0.5s", "disk:write-errors:n2"], ["0.6s", "repair:disk"]]"#;
    let (mock, ..) = follow_on_mock(plan, None, |_| false);

    let events = mock.journal.events().into_iter();
    let main = events.take_while(|event| *event != Event::Phase(Phase::Heal));
    assert_eq!(main.filter(|event| matches!(event, Event::Inject(fault) if fault.is_repair())).count(), 2);
}

/// Returns a plan with a kill and these rollbacks, of which each takes so many seconds.
fn slow_plan(seconds: &[u32]) -> String {
    let rollback = |seconds: &u32| {
        format!(
            r#", ["3ms", {{"damage": {{"of": "one", "damage": {{"rollback": {{"after_ms": {seconds}000}}}}}}}}]"#
        )
    };
    format!(r#"[["1ms", {{"kill": "one"}}]{}]"#, seconds.iter().map(rollback).collect::<String>())
}

#[test]
fn the_final_reads_wait_for_faults_that_have_queued_up() {
    for seconds in [&[1; 40][..], &[15], &[9, 9, 9]] {
        let (mock, end, written) = follow_on_mock(&slow_plan(seconds), None, |_| false);
        assert_eq!(end, EndReason::Complete);

        let history = jsonl::read(&mock.journal.bytes.borrow()[..]).unwrap().history;
        let events = history.entries().iter().map(|entry| &entry.event);
        let before_final = events.take_while(|event| **event != Event::Phase(Phase::Final));
        let results = before_final.filter(|event| matches!(event, Event::Injected { .. })).count();
        assert_eq!((results, written.len()), (seconds.len() + 3, seconds.len() + 3));
    }
}

#[test]
fn own_final_operations_wait_for_those_of_the_main_phase() {
    let section = r#"{"final": ["list"], "operations": {"put": {"item": "unique"}, "list": {"weight": 0}}}"#;
    let own: OwnWorkload = serde_json::from_str(section).unwrap();
    let workload = own.workload("items", &settings(), &Rng::new(1)).unwrap();
    let (mock, end, _) = run_workload_on_mock(workload, "[]", None, |_| false);
    assert_eq!(end, EndReason::Complete);

    let events = mock.journal.events();
    let calls_and_results_after = |phase| {
        let after = || events.iter().skip_while(move |event| **event != Event::Phase(phase));
        let calls = after().filter(|event| matches!(event, Event::Invoke { .. })).count();
        (calls, after().filter(|event| matches!(event, Event::Complete { .. })).count())
    };
    assert!(calls_and_results_after(Phase::Heal).1 > 1, "a put is open at the end of the main phase");
    assert_eq!(calls_and_results_after(Phase::Final), (1, 1));
}

#[test]
fn there_are_no_final_reads_if_a_fault_never_ends() {
    let (mock, end, _) = follow_on_mock(&slow_plan(&[500]), None, |_| false);
    assert!(matches!(end, EndReason::Failed(ref error) if error.why.contains("in progress")));
    assert_eq!(mock.journal.count(&Event::Phase(Phase::Final)), 0);
}
