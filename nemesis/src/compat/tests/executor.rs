use super::*;

const BEGIN: Time = Time::from_secs(100);

fn executor(steps: Vec<PlanStep>) -> PlanExecutor {
    PlanExecutor::new(Plan(steps), BEGIN, Rng::new(1))
}

fn nodes(nodes: &[u16]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// Returns the actions due `millis` after the beginning, with these leaders and these running nodes.
fn actions(
    executor: &mut PlanExecutor,
    millis: u64,
    primaries: &[u16],
    serving: &[u16],
) -> Vec<NemesisAction> {
    let now = BEGIN + Duration::from_millis(millis);
    let primaries = nodes(primaries);
    let serving = nodes(serving);
    executor.due_actions(&ClusterView {
        now,
        nodes: NodeId::all(3),
        spares: Vec::new(),
        primaries,
        serving,
        recovering: Vec::new(),
        received: Vec::new(),
    })
}

fn kill(node: u16) -> NemesisAction {
    NemesisAction::Inject(Fault::Kill { nodes: nodes(&[node]) })
}

const REPAIR: NemesisAction = NemesisAction::Inject(Fault::Repair { kind: FaultKind::Kill });

#[test]
fn steps_are_taken_when_they_are_due_and_not_before() {
    let at = |millis| PlanStep::at(Time::from_millis(millis), Intent::Kill(Selector::Primaries));
    let mut executor = executor(vec![at(10), at(20), at(20), at(30)]);
    assert_eq!(executor.next_due(), BEGIN + Duration::from_millis(10));
    assert_eq!(actions(&mut executor, 9, &[1], &[1, 2, 3]), []);
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), [kill(1)]);
    assert_eq!(actions(&mut executor, 25, &[2], &[2, 3]), [kill(2), kill(2)]);
    let skipped = NemesisAction::Skip(Fault::Kill { nodes: vec![] }, "no node is leader".to_owned());
    assert_eq!(actions(&mut executor, 31, &[], &[3]), [skipped]);
    assert_eq!(executor.next_due(), Time::NEVER);
}

#[test]
fn a_step_waits_for_its_event_and_records_the_node() {
    let step =
        PlanStep::when(Time::from_millis(10), AwaitedEvent::NewLeader, Intent::Kill(Selector::Subject));
    let mut executor = executor(vec![step]);
    assert_eq!(actions(&mut executor, 5, &[1], &[1, 2, 3]), []);
    assert!(!executor.is_waiting(), "its time has not come");
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), [], "n1 was leader before the step was due");
    assert!(executor.is_waiting());
    assert_eq!(actions(&mut executor, 11, &[], &[1, 2, 3]), []);
    let seen = actions(&mut executor, 12, &[1], &[1, 2, 3]);
    assert_eq!(
        seen,
        [NemesisAction::RecordEvent(AwaitedEvent::NewLeader, NodeId(1)), kill(1)],
        "it leads again"
    );
    assert!(!executor.is_waiting());
    assert_eq!(actions(&mut executor, 13, &[2], &[2, 3]), []);
}

#[test]
fn a_second_leader_beside_the_first_is_new() {
    let mut executor =
        executor(vec![PlanStep::when(Time::ZERO, AwaitedEvent::NewLeader, Intent::Kill(Selector::Subject))]);
    assert_eq!(actions(&mut executor, 0, &[3], &[1, 2, 3]), []);
    let seen = actions(&mut executor, 1, &[2, 3], &[1, 2, 3]);
    assert_eq!(seen, [NemesisAction::RecordEvent(AwaitedEvent::NewLeader, NodeId(2)), kill(2)]);
}

#[test]
fn a_restarted_node_can_be_the_subject() {
    let mut executor =
        executor(vec![PlanStep::when(Time::ZERO, AwaitedEvent::Started, Intent::Kill(Selector::Subject))]);
    assert_eq!(actions(&mut executor, 0, &[1], &[1, 3]), []);
    let seen = actions(&mut executor, 4, &[1], &[1, 2, 3]);
    assert_eq!(seen, [NemesisAction::RecordEvent(AwaitedEvent::Started, NodeId(2)), kill(2)]);
}

#[test]
fn a_repair_ends_waiting_steps_and_series_of_its_kind() {
    let restart = Intent::Restart { of: Selector::One, times: 5, down_ms: 10, up_ms: 10 };
    let mut executor = executor(vec![
        PlanStep::at(Time::ZERO, restart),
        PlanStep::when(Time::ZERO, AwaitedEvent::NewLeader, Intent::Kill(Selector::Subject)),
        PlanStep::when(Time::ZERO, AwaitedEvent::NewLeader, Intent::Pause(Selector::Subject)),
        PlanStep::at(Time::from_millis(35), Intent::Repair(FaultKind::Kill)),
    ]);
    let so_far = actions(&mut executor, 0, &[1], &[1, 2, 3]);
    let [NemesisAction::Inject(Fault::Kill { nodes: victims })] = so_far.as_slice() else {
        panic!("{so_far:?}")
    };
    let start = NemesisAction::Inject(Fault::Start { nodes: victims.clone() });
    let again = NemesisAction::Inject(Fault::Kill { nodes: victims.clone() });
    assert_eq!(actions(&mut executor, 10, &[1], &[1, 2, 3]), std::slice::from_ref(&start));
    assert_eq!(actions(&mut executor, 30, &[1], &[1, 2, 3]), [again, start]);
    let unmet = |fault, end| NemesisAction::Skip(fault, format!("no new-leader event before {end}"));
    let repaired = [unmet(Fault::Kill { nodes: vec![] }, "the repair was due"), REPAIR];
    assert_eq!(actions(&mut executor, 99, &[1], &[1, 2, 3]), repaired);
    assert_eq!(executor.next_due(), Time::NEVER);
    assert!(executor.is_waiting(), "the pause still waits");
    assert_eq!(executor.end(), [unmet(Fault::Pause { nodes: vec![] }, "the main phase ended")]);
    assert!(!executor.is_waiting());
}

#[test]
fn a_waiting_fault_of_the_user_is_cancelled_only_by_its_own_repair() {
    let compact = Intent::Damage { of: Selector::Subject, damage: history::FileCorruption::own("compact") };
    let waits_after = |repair: Intent| {
        let waiting = PlanStep::when(Time::ZERO, AwaitedEvent::NewLeader, compact.clone());
        let mut executor = executor(vec![waiting, PlanStep::at(Time::from_millis(1), repair)]);
        actions(&mut executor, 1, &[1], &[1]);
        executor.is_waiting()
    };
    assert!(waits_after(Intent::Repair(FaultKind::Damage)));
    assert!(waits_after(Intent::Fault(Fault::own_repair("backup"))));
    assert!(!waits_after(Intent::Fault(Fault::own_repair("compact"))));
}
