use super::*;
use cluster::ClusterView;

const BEGIN: Time = Time::from_secs(100);

fn executor(steps: Vec<Step>) -> Executor {
    Executor::new(Plan(steps), BEGIN, Rng::new(1))
}

fn nodes(nodes: &[u16]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// Returns the actions due `millis` after the beginning, with these leaders and these running nodes.
fn actions(executor: &mut Executor, millis: u64, primaries: &[u16], serving: &[u16]) -> Vec<Due> {
    let now = BEGIN + Duration::from_millis(millis);
    let primaries = nodes(primaries);
    let serving = nodes(serving);
    let cluster = ClusterView { nodes: NodeId::all(3), primaries, serving, ..ClusterView::default() };
    executor.due_actions(&Snapshot { now, cluster, received: Vec::new() })
}

fn kill(node: u16) -> Due {
    Due::Inject(Fault::Kill { nodes: nodes(&[node]) })
}

const REPAIR: Due = Due::Inject(Fault::Repair { kind: FaultKind::Kill });

#[test]
fn steps_are_taken_when_they_are_due_and_not_before() {
    let at = |millis| step(Time::from_millis(millis), "kill:primaries");
    let mut executor = executor(vec![at(10), at(20), at(20), at(30)]);
    assert_eq!(executor.next_due(), BEGIN + Duration::from_millis(10));
    assert_eq!(actions(&mut executor, 9, &[1], &[1, 2, 3]), []);
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), [kill(1)]);
    assert_eq!(actions(&mut executor, 25, &[2], &[2, 3]), [kill(2), kill(2)]);
    let skipped = Due::Skip(Fault::Kill { nodes: vec![] }, "no node is leader".to_owned());
    assert_eq!(actions(&mut executor, 31, &[], &[3]), [skipped]);
    assert_eq!(executor.next_due(), Time::NEVER);
}

#[test]
fn a_step_waits_for_its_event_and_records_the_node() {
    let waiting = step(Time::from_millis(10), "kill:subject@new-leader");
    let mut executor = executor(vec![waiting]);
    assert_eq!(actions(&mut executor, 5, &[1], &[1, 2, 3]), []);
    assert!(!executor.is_waiting(), "its time has not come");
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), [], "n1 was leader before the step was due");
    assert!(executor.is_waiting());
    assert_eq!(actions(&mut executor, 11, &[], &[1, 2, 3]), []);
    let seen = actions(&mut executor, 12, &[1], &[1, 2, 3]);
    assert_eq!(seen, [Due::Noticed(Trigger::NewLeader, NodeId(1)), kill(1)], "it leads again");
    assert!(!executor.is_waiting());
    assert_eq!(actions(&mut executor, 13, &[2], &[2, 3]), []);
}

#[test]
fn a_second_leader_beside_the_first_is_new() {
    let mut executor = executor(vec![step(Time::ZERO, "kill:subject@new-leader")]);
    assert_eq!(actions(&mut executor, 0, &[3], &[1, 2, 3]), []);
    let seen = actions(&mut executor, 1, &[2, 3], &[1, 2, 3]);
    assert_eq!(seen, [Due::Noticed(Trigger::NewLeader, NodeId(2)), kill(2)]);
}

#[test]
fn a_restarted_node_can_be_the_subject() {
    let mut executor = executor(vec![step(Time::ZERO, "kill:subject@started")]);
    assert_eq!(actions(&mut executor, 0, &[1], &[1, 3]), []);
    let seen = actions(&mut executor, 4, &[1], &[1, 2, 3]);
    assert_eq!(seen, [Due::Noticed(Trigger::Started, NodeId(2)), kill(2)]);
}

#[test]
fn a_repair_ends_waiting_steps_and_series_of_its_kind() {
    let mut executor = executor(vec![
        step(Time::ZERO, "kill:loop:one:times=5:down=10ms:up=10ms"),
        step(Time::ZERO, "kill:subject@new-leader"),
        step(Time::ZERO, "pause:subject@new-leader"),
        Step::repair(Time::from_millis(35), FaultKind::Kill),
    ]);
    let so_far = actions(&mut executor, 0, &[1], &[1, 2, 3]);
    let [Due::Inject(Fault::Kill { nodes: victims })] = so_far.as_slice() else { panic!("{so_far:?}") };
    let start = Due::Inject(Fault::Start { nodes: victims.clone() });
    let again = Due::Inject(Fault::Kill { nodes: victims.clone() });
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), std::slice::from_ref(&start));
    assert_eq!(actions(&mut executor, 30, &[1], &[1, 2, 3]), [again, start]);
    let unmet = |fault, end| Due::Skip(fault, format!("no new-leader event before {end}"));
    let repaired = [unmet(Fault::Kill { nodes: vec![] }, "the repair was due"), REPAIR];
    assert_eq!(actions(&mut executor, 99, &[1], &[1, 2, 3]), repaired);
    assert_eq!(executor.next_due(), Time::NEVER);
    assert!(executor.is_waiting(), "the pause still waits");
    assert_eq!(executor.end(), [unmet(Fault::Pause { nodes: vec![] }, "the main phase ended")]);
    assert!(!executor.is_waiting());
}

#[test]
fn links_that_still_flap_at_the_end_are_repaired_once() {
    let mut executor = executor(vec![step(Time::ZERO, "partition:flap=200ms:times=20")]);
    let first = actions(&mut executor, 0, &[1], &[1, 2, 3]);
    assert!(matches!(&first[..], [Due::Inject(Fault::Cut { .. })]), "{first:?}");
    assert_eq!(executor.end(), [Due::Inject(Fault::Repair { kind: FaultKind::Partition })]);
}

#[test]
fn a_waiting_fault_of_the_user_is_cancelled_only_by_its_own_repair() {
    let waits_after = |repaired: FaultKind| {
        let waiting = step(Time::ZERO, "compact:subject@new-leader");
        let mut executor = executor(vec![waiting, Step::repair(Time::from_millis(1), repaired)]);
        actions(&mut executor, 1, &[1], &[1]);
        executor.is_waiting()
    };
    assert!(waits_after(FaultKind::Damage));
    assert!(waits_after(FaultKind::custom("backup")));
    assert!(!waits_after(FaultKind::custom("compact")));
}

#[test]
fn a_strike_hits_once_at_the_nth_message_of_its_role_after_its_time() {
    let strike = Strike::parse("10ms:kill:nth=2@follower:append", &Registry::default()).unwrap();
    let mut executor = executor(Vec::new());
    executor.set_strikes(vec![strike.clone()]);

    let mut receive = |millis, node| {
        let all = NodeId::all(3);
        let cluster = ClusterView {
            nodes: all.clone(),
            primaries: nodes(&[1]),
            serving: all,
            ..ClusterView::default()
        };
        let now = BEGIN + Duration::from_millis(millis);
        let received = vec![("append".parse().unwrap(), NodeId(node))];
        executor.due_actions(&Snapshot { now, cluster, received })
    };
    assert_eq!(receive(9, 2), [], "its time has not come");
    assert_eq!(receive(10, 1), [], "n1 is no follower");
    assert_eq!(receive(11, 2), [], "this is the first arrival");
    assert_eq!(receive(12, 3), [Due::Noticed(Trigger::Place(strike.at), NodeId(3)), kill(3)]);
    assert_eq!(receive(13, 2), []);
    assert_eq!(executor.hit_at_messages(), [strike.to_string()]);
}

#[test]
fn a_fault_follows_the_first_acknowledgement_after_it_is_due() {
    let mut executor = executor(vec![step(Time::from_millis(5), "kill:subject@acknowledged")]);
    executor.acknowledge(NodeId(1));
    assert_eq!(actions(&mut executor, 5, &[], &[]), []);
    assert_eq!(actions(&mut executor, 6, &[], &[]), []);

    executor.acknowledge(NodeId(2));
    executor.acknowledge(NodeId(3));
    let noticed = Due::Noticed(history::Trigger::Acknowledged, NodeId(2));
    assert_eq!(actions(&mut executor, 7, &[], &[]), [noticed, kill(2)]);
    assert!(!executor.is_waiting());
}
