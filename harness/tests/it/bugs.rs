//! Every planted bug of the protocols is found, and the runs are valid without it.

use crate::simulated::each_seed;
use checkers::Verdict;
use history::{AwaitedEvent, FaultKind, LinkFault, NodeId, Time};
use nemesis::{FaultParameters, FaultSpec, FaultVariant, Intent, Plan, PlanStep, Selector, Shape, Turnover};
use protocols::{Bug, Compaction};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tribunal::trial::Trial;

/// The number of seeds within which a bug must be found.
const SEEDS: u64 = 100;

/// Bugs that the default workload of their protocol does not show, by the workload that does. Some concern
/// one kind of object, others only transactions over several nodes.
const WORKLOADS: &[(&[Bug], &str)] = &[
    (
        &[
            Bug::OwnAppendsUnseen,
            Bug::ReadsPastLocks,
            Bug::VotesUnprepared,
            Bug::DecisionForgotten,
            Bug::AbortsAlone,
            Bug::NoDecisionMeansAbort,
            Bug::UndecidedReportedAborted,
            Bug::LatePrepareAccepted,
            Bug::TransactionsReadAlone,
        ],
        "append",
    ),
    (&[Bug::Overdraws, Bug::TransferToSelf], "bank"),
    (&[Bug::CounterStopsAtZero, Bug::MergeAdds, Bug::SlotNotDurable], "counter"),
    (&[Bug::ClaimsBeforeElected], "election"),
    (&[Bug::ListByCall], "list"),
    (
        &[
            Bug::TokenGoesWithLock,
            Bug::LockWithoutFencing,
            Bug::UnlockedByAnybody,
            Bug::LeaseByOwnClock,
            Bug::LeaseFromWholeSecond,
        ],
        "lock",
    ),
    (&[Bug::StampsOfSignedBytes], "monotonic"),
    (&[Bug::UnchangedEndsTransaction], "multi-register"),
    (&[Bug::SpilledFirst], "queue"),
    (
        &[Bug::FirstWriteStays, Bug::ReadsIgnoreLocks, Bug::ReadLocksReleasedEarly, Bug::AbsentKeysUnlocked],
        "rw",
    ),
    (&[Bug::FirstPageOnly], "set"),
    (&[Bug::GrowthHides, Bug::MergeOverwrites, Bug::DotsReused, Bug::AckCoversLaterChanges], "set-full"),
    (&[Bug::RemoveByValue, Bug::RemovalNeedsAddition], "set-remove"),
    (&[Bug::IdsWrap], "unique-ids"),
    (&[Bug::WatchSkipsDropped], "watch"),
    (&[Bug::LocksOnlyWrites], "write-skew"),
];

/// Returns a test that shows a bug in the first protocol that can have it.
pub fn test_for_bug(bug: Bug, seed: u64) -> Trial {
    test_for_bug_in(bug, bug.protocols()[0], seed)
}

/// Returns a test that shows a bug: frequent faults of every kind, or a special plan for bugs that need a
/// sequence of faults.
pub fn test_for_bug_in(bug: Bug, protocol: &'static str, seed: u64) -> Trial {
    let trial = Trial { bug: Some(bug), ..Trial::of(protocol, seed) };
    if let Some(&(_, workload)) = WORKLOADS.iter().find(|(bugs, _)| bugs.contains(&bug)) {
        return Trial { workload, ..trial };
    }
    match bug {
        Bug::LeaseReads => leaders_with_slow_clocks(trial),
        Bug::LateReplyConfirmsRead => late_replies(trial),
        Bug::AckClaimsWholeLog => short_terms(trial),
        Bug::ChangeBeforeOwnCommit => concurrent_membership_changes(trial),
        Bug::FirstValueFound if protocol == "multipaxos" => isolated_leaders(trial),
        // Writing a register twice leaves the same value. Operations are repeated only with `retry`.
        Bug::RetryAppliedTwice | Bug::RetryCacheFull => Trial { workload: "counter", retry: true, ..trial },
        Bug::RetriedDequeueEmpty => Trial { workload: "queue", retry: true, ..trial },
        Bug::LearnersCount
        | Bug::TwoChangesAtOnce
        | Bug::MembersNotRolledBack
        | Bug::RemovedLeaderCounts
        | Bug::RemovedFollowerCounts
        | Bug::EvenMajorityTooSmall => membership_changes(trial),
        Bug::SnapshotForgetsMembers => {
            Trial { compaction: frequent_snapshots(), ..membership_changes(trial) }
        }
        Bug::CompactedLogHasNoTerm
        | Bug::SnapshotMissesLast
        | Bug::SnapshotNotPersisted
        | Bug::SnapshotSetsBack
        | Bug::SnapshotKeepsConflicts => Trial { compaction: frequent_snapshots(), ..trial },
        Bug::SnapshotForgetsSessions => {
            Trial { workload: "counter", retry: true, compaction: frequent_snapshots(), ..trial }
        }
        Bug::SnapshotForgetsTokens => Trial { workload: "lock", compaction: frequent_snapshots(), ..trial },
        Bug::LeaseByAnyClock => without_clock_faults(Trial { workload: "lock", ..trial }),
        Bug::SnapshotForgetsIds => {
            Trial { workload: "unique-ids", compaction: frequent_snapshots(), ..trial }
        }
        Bug::SnapshotForgetsRevision => {
            Trial { workload: "monotonic", compaction: frequent_snapshots(), ..trial }
        }
        Bug::SnapshotForgetsAccounts => Trial { workload: "bank", compaction: frequent_snapshots(), ..trial },
        Bug::RotTakenForTorn => damaged_logs(trial),
        // Slow enough that a correct store keeps all changes that a watcher has not read yet.
        Bug::SnapshotForgetsChanges => {
            Trial { workload: "watch", rate: 100.0, compaction: frequent_snapshots(), ..trial }
        }
        // Whether an abort was unjustified can be decided only without faults.
        Bug::OwnVoteLate => Trial { workload: "commit", nemesis: Vec::new(), ..trial },
        Bug::SkipsPreCommit => long_outages(Trial { workload: "commit", ..trial }),
        Bug::RecoveredTakesPart => late_recoveries(Trial { workload: "commit", ..trial }),
        _ if trial.protocol.ends_with("phase") || trial.protocol.ends_with("commit") => {
            Trial { workload: "commit", ..trial }
        }
        Bug::BroadcastBeforeSynchronisation => slow_disks(trial),
        _ => trial,
    }
}

/// Isolates leaders while acknowledgements need up to 0.8 s, so that an isolated leader still receives some.
fn late_replies(trial: Trial) -> Trial {
    let only = Some("ack".parse().expect("it is a kind of message"));
    let late = LinkFault { jitter_ms: 800, only, ..LinkFault::default() };
    let leaders = FaultSpec {
        variant: Some(FaultVariant::Isolate),
        of: Some(Selector::Primaries),
        weight: 2,
        ..FaultSpec::from(FaultKind::Partition)
    };
    let slow = FaultSpec {
        of: Some(Selector::All),
        parameters: FaultParameters { trouble: Some(late), ..FaultParameters::default() },
        ..FaultSpec::from(FaultKind::Packets)
    };
    let interval = Duration::from_millis(300);
    let timeout = Duration::from_secs(3);
    Trial { nodes: 3, nemesis: vec![leaders, slow], interval, timeout, rate: 300.0, ..trial }
}

/// Isolates each new leader and loses messages, so that the logs of nodes often differ at the end.
fn short_terms(trial: Trial) -> Trial {
    let fallen = FaultSpec { when: Some(AwaitedEvent::NewLeader), ..FaultSpec::from(FaultKind::Partition) };
    let loss = FaultSpec { variant: Some(FaultVariant::Loss), ..FaultSpec::from(FaultKind::Packets) };
    let nemesis = vec![fallen, loss, FaultSpec::from(FaultKind::Kill)];
    Trial { nemesis, interval: Duration::from_millis(200), rate: 300.0, ..trial }
}

/// Damages the logs of a minority, with kills and partitions, so that committed entries are on few nodes.
fn damaged_logs(trial: Trial) -> Trial {
    let rot = FaultSpec { variant: Some(FaultVariant::Rot), weight: 3, ..FaultSpec::from(FaultKind::Damage) };
    let nemesis = vec![FaultSpec::from(FaultKind::Partition), FaultSpec::from(FaultKind::Kill), rot];
    Trial { nemesis, interval: Duration::from_millis(300), ..trial }
}

/// Isolates each new leader while disks are slow.
fn slow_disks(trial: Trial) -> Trial {
    let slow = FaultSpec { variant: Some(FaultVariant::Slow), ..FaultSpec::from(FaultKind::Disk) };
    let fallen = FaultSpec { when: Some(AwaitedEvent::NewLeader), ..FaultSpec::from(FaultKind::Partition) };
    let nemesis = vec![fallen, slow];
    Trial { nemesis, interval: Duration::from_millis(200), ..trial }
}

/// Removes clock faults, for guarantees that hold only with accurate clocks.
fn without_clock_faults(trial: Trial) -> Trial {
    let nemesis = trial.nemesis.iter().filter(|fault| fault.kind != FaultKind::Clock).cloned().collect();
    Trial { nemesis, ..trial }
}

/// Snapshots so frequent that every node that misses entries receives one.
fn frequent_snapshots() -> Compaction {
    Compaction { every: 10, keep: 0, ..Compaction::default() }
}

/// Kills one node after the other, each for long enough that the others time out.
fn long_outages(trial: Trial) -> Trial {
    let steps = (0..11u64).flat_map(|round| {
        let at = |millis| Time::from_millis(1_000 + round * 5_000 + millis);
        let node = Selector::These(vec![NodeId(round as u16 % 5 + 1)]);
        [PlanStep::at(at(0), Intent::Kill(node)), PlanStep::at(at(4_000), Intent::Repair(FaultKind::Kill))]
    });
    Trial { plan: Some(Plan(steps.collect())), nemesis: vec![FaultKind::Kill.into()], rate: 400.0, ..trial }
}

/// Repeatedly kills a node while another one is down, and restarts the first while the second is still down.
fn late_recoveries(trial: Trial) -> Trial {
    let these = |node: u64| Selector::These(vec![NodeId(node as u16)]);
    let steps = (0..8u64).flat_map(|round| {
        let at = |millis| Time::from_millis(500 + round * 7_000 + millis);
        let first = round % 5 + 1;
        let second = (round + 1 + round / 5) % 5 + 1;
        let away = Intent::Restart { of: these(second), times: 1, down_ms: 2_500, up_ms: 100 };
        [
            PlanStep::at(at(0), away),
            PlanStep::at(at(2_000), Intent::Kill(these(first))),
            PlanStep::at(at(6_500), Intent::Repair(FaultKind::Kill)),
        ]
    });
    Trial { plan: Some(Plan(steps.collect())), nemesis: vec![FaultKind::Kill.into()], rate: 400.0, ..trial }
}

/// Partitions a cluster of four nodes while nodes join and leave: with an even number, adding or removing one
/// changes the size of a majority.
fn membership_changes(trial: Trial) -> Trial {
    let nemesis = [FaultKind::Partition, FaultKind::Members].map(FaultSpec::from).to_vec();
    Trial { nodes: 4, nemesis, interval: Duration::from_millis(200), ..trial }
}

/// Repeats Ongaro's counterexample for membership changes: an isolated leader has to remove n3, and the next
/// leader has to remove n4 before it has committed an entry. Then the network is partitioned again, with n4
/// on the side of the first leader. Slow messages leave enough time for this, and fast clocks make n1 and n2
/// the leaders.
fn concurrent_membership_changes(trial: Trial) -> Trial {
    let these = |nodes: &[u16]| Selector::These(nodes.iter().copied().map(NodeId).collect());
    let fast = |node, rate_ppm| Intent::Clock { of: these(&[node]), jump_ms: 0, rate_ppm };
    let slow = LinkFault { delay_ms: 30, ..LinkFault::default() };
    let mut steps = vec![
        PlanStep::at(Time::from_millis(1), Intent::Packets { of: Selector::All, trouble: slow }),
        PlanStep::at(Time::from_millis(2), fast(2, 2_500_000)),
        PlanStep::at(Time::from_millis(3), fast(1, 1_600_000)),
    ];
    for round in 0..14u64 {
        let mut at = |millis, intent| {
            steps.push(PlanStep::at(Time::from_millis(500 + round * 4_000 + millis), intent))
        };
        at(0, Intent::Partition(Shape::Isolate(Selector::Primaries)));
        at(20, Intent::Members(Turnover::Shrink(these(&[3]))));
        at(150, Intent::Members(Turnover::Shrink(these(&[4]))));
        let elected = 330 + 15 * round;
        at(elected, Intent::Repair(FaultKind::Partition));
        at(elected + 1, Intent::Partition(Shape::Isolate(these(&[1, 3]))));
        at(elected + 2, Intent::Repair(FaultKind::Members));
        at(2_500, Intent::Repair(FaultKind::Partition));
        at(2_501, Intent::Repair(FaultKind::Members));
        // The next round must not begin with n4 as leader.
        at(3_000, Intent::Pause(these(&[4])));
        at(3_800, Intent::Repair(FaultKind::Pause));
    }
    // Without membership changes, which a correct leader may refuse here.
    let kinds = [FaultKind::Partition, FaultKind::Pause, FaultKind::Packets, FaultKind::Clock];
    let nemesis = kinds.map(FaultSpec::from).to_vec();
    // Only nodes that have left can join again.
    Trial { nodes: 4, spares: 0, nemesis, plan: Some(Plan(steps)), ..trial }
}

/// Isolates each leader, and its successor shortly after the election. Both have then proposed values for the
/// same slot to different nodes when a third leader takes over. Slow messages extend this time.
fn isolated_leaders(trial: Trial) -> Trial {
    let slow = LinkFault { delay_ms: 15, ..LinkFault::default() };
    let mut steps =
        vec![PlanStep::at(Time::from_millis(1), Intent::Packets { of: Selector::All, trouble: slow })];
    for fall in 1..80u64 {
        let at = |millis, intent| PlanStep::at(Time::from_millis(fall * 700 + millis), intent);
        steps.push(at(0, Intent::Repair(FaultKind::Partition)));
        steps.push(at(1, Intent::Partition(Shape::Isolate(Selector::Primaries))));
    }
    let nemesis = [FaultKind::Partition, FaultKind::Packets].map(FaultSpec::from).to_vec();
    Trial { plan: Some(Plan(steps)), nemesis, timeout: Duration::from_millis(300), rate: 400.0, ..trial }
}

/// Repeatedly slows the leader's clock to half speed and isolates the leader.
fn leaders_with_slow_clocks(trial: Trial) -> Trial {
    let slow = Intent::Clock { of: Selector::Primaries, jump_ms: 0, rate_ppm: 500_000 };
    let steps = (1..30).flat_map(|second: u64| {
        let at = |millis| Time::from_millis(second * 2_000 + millis);
        [
            PlanStep::at(at(0), slow.clone()),
            PlanStep::at(at(300), Intent::Partition(Shape::Isolate(Selector::Primaries))),
            PlanStep::at(at(1_200), Intent::Repair(FaultKind::Partition)),
            PlanStep::at(at(1_400), Intent::Repair(FaultKind::Clock)),
        ]
    });
    let plan = Some(Plan(steps.collect()));
    // With a long timeout, all clients would still be waiting for the isolated leader when the next one is
    // elected.
    let timeout = Duration::from_millis(100);
    Trial {
        plan,
        timeout,
        nemesis: vec![FaultKind::Partition.into(), FaultKind::Clock.into()],
        rate: 400.0,
        ..trial
    }
}

/// Returns the first seed that shows a bug in this protocol, and the violation.
fn find_bug(bug: Bug, protocol: &'static str) -> Option<(u64, String)> {
    (1..=SEEDS).find_map(|seed| {
        let first_violation = first_violation(&test_for_bug_in(bug, protocol, seed))?;
        Some((seed, first_violation))
    })
}

/// Returns the first violation of a run, with its checker.
pub fn first_violation(trial: &Trial) -> Option<String> {
    let (checker, anomaly) = violations(trial).into_iter().next()?;
    Some(format!("{checker}: {anomaly}"))
}

/// Returns the first violation that each checker finds in a run.
pub fn violations(trial: &Trial) -> Vec<(String, String)> {
    let outcome = trial.run().expect("the simulator works");
    let analysis = trial.check(&outcome).expect("it can be checked");
    let invalid = analysis.reports.into_iter().filter(|report| report.verdict == Verdict::Invalid);
    invalid.map(|report| (report.checker.to_string(), report.anomalies[0].name.clone())).collect()
}

/// Bugs that violate no invariant in the simulator and are found only in client operations, with further
/// workloads that find them. A long fork is never among them, because every node reads a prefix of one log.
pub const VISIBLE_TO_CLIENTS: &[(Bug, &[&str])] = &[
    (
        Bug::StaleLocalReads,
        &[
            "multi-register",
            "append",
            "rw",
            "write-skew",
            "causal",
            "sessions",
            "set-full",
            "list",
            "counter",
        ],
    ),
    (Bug::ReadsWithoutQuorum, &["append", "rw", "causal", "set-full", "list", "counter"]),
    (Bug::ReadsBeforeFirstCommit, &["append", "rw", "causal", "set-full", "list", "counter"]),
    (Bug::RetryAppliedTwice, &["append", "list", "queue"]),
];

#[test]
#[ignore = "soak: searches up to 100 seeds for each bug"]
fn soak_bugs_visible_to_clients_are_found_by_other_workloads() {
    let hunts: Vec<(Bug, &str)> = VISIBLE_TO_CLIENTS
        .iter()
        .flat_map(|(bug, workloads)| workloads.iter().map(|workload| (*bug, *workload)))
        .collect();
    each_seed(0..hunts.len() as u64, |number| {
        let (bug, workload) = hunts[number as usize];
        let trial = |seed| Trial { workload, ..test_for_bug(bug, seed) };
        let found = (1..=SEEDS).find_map(|seed| Some((seed, first_violation(&trial(seed))?)));
        let (seed, anomaly) = found.ok_or(format!("{bug} not found by {workload} in {SEEDS} seeds"))?;
        println!("{:26}  {workload:14}  {seed:4}  {anomaly}", bug.name());
        Ok(())
    });
}

/// With `TRIBUNAL_PROTOCOL=abd` only the bugs of that protocol are tested.
#[test]
#[ignore = "soak: searches up to 100 seeds for each bug"]
fn soak_every_bug_is_found_and_runs_without_it_are_valid() {
    let protocol_filter = std::env::var("TRIBUNAL_PROTOCOL").ok();
    let wanted = |protocol: &str| protocol_filter.as_deref().is_none_or(|name| name == protocol);
    let pairs = Bug::ALL.iter().flat_map(|bug| bug.protocols().iter().map(|protocol| (*bug, *protocol)));
    let pairs: Vec<(Bug, &str)> = pairs.filter(|(_, protocol)| wanted(protocol)).collect();
    let table = Mutex::new(BTreeMap::new());
    each_seed(0..pairs.len() as u64, |number| {
        let (bug, protocol) = pairs[number as usize];
        let (seed, anomaly) =
            find_bug(bug, protocol).ok_or(format!("{bug} of {protocol} not found in {SEEDS} seeds"))?;
        let line = format!("{protocol:12}  {:26}  {seed:4}  {anomaly}", bug.name());
        table.lock().expect("no test panics").insert(number, line);
        let trial = Trial { bug: None, ..test_for_bug_in(bug, protocol, seed) };
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
        let not_valid = analysis.reports.iter().filter(|report| report.verdict != Verdict::Valid);
        let not_valid: Vec<_> = not_valid.map(|report| (&report.checker, &report.summary)).collect();
        match analysis.verdict {
            Verdict::Valid => Ok(()),
            _ => Err(format!("{protocol}, seed {seed} without {bug}: {not_valid:?}")),
        }
    });
    println!("protocol      bug                         seed  found by");
    for line in table.into_inner().expect("no test panics").values() {
        println!("{line}");
    }
}

#[test]
fn a_run_has_a_verdict_also_if_a_bug_has_removed_stable_entries() {
    let store = tempfile::TempDir::new().unwrap();
    let line = "test primary-backup --on sim --bug backup-forgets-epoch --swarm --black-box --seed 7004";
    let ended = crate::test_program::run(&line.split(' ').collect::<Vec<_>>(), store.path());
    assert!(matches!(ended.code, Some(0..=2)), "{}", ended.transcript());
}

#[test]
fn lease_reads_are_valid_with_accurate_clocks() {
    let time = Duration::from_secs(tiers::scaled(10, 60));
    each_seed(1..=tiers::scaled(1, 30), |seed| {
        let trial = leaders_with_slow_clocks(Trial { bug: Some(Bug::LeaseReads), time, ..Trial::new(seed) });
        // The same partitions with nearly accurate clocks; a drift of up to 5 % is allowed.
        let steps = trial.plan.clone().expect("it has a plan").0;
        let steps = steps.into_iter().filter(|step| step.intent.kind() != FaultKind::Clock).collect();
        let trial = Trial { plan: Some(Plan(steps)), nemesis: vec![FaultKind::Partition.into()], ..trial };
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
        if analysis.verdict == Verdict::Valid { Ok(()) } else { Err(format!("{:#?}", analysis.reports)) }
    });
}
