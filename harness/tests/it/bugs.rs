//! Every planted bug of the protocols is found, and the runs are valid without it.

use crate::simulated::{TestOptions, each_seed, require_valid, stress_test, tolerated_except};
use crate::test_program::run_line;
use checkers::Verdict;
use parking_lot::Mutex;
use protocols::Bug;
use runner::run::Test;
use runner::spec::scenario::variations;
use runner::spec::{Setting, Target};
use std::collections::BTreeMap;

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

/// The bugs that random faults do not show, each with the classic scenario that does.
const SCENARIOS: [(Bug, &str); 6] = [
    (Bug::HandOverNeverEnds, "hand-over"),
    (Bug::HandOverWithoutTimeout, "hand-over-to-dead"),
    (Bug::SnapshotForgetsTerm, "term-and-snapshot"),
    (Bug::SnapshotEdgeMissed, "snapshot-edge"),
    (Bug::LongConflictStays, "long-conflict"),
    (Bug::PreVoteIgnoresLeader, "stable-leader"),
];

/// Returns a test that shows a bug in the first protocol that can have it.
pub fn test_for_bug(bug: Bug, seed: u64) -> Test {
    test_for_bug_in(bug, bug.protocols()[0], seed)
}

/// Returns a test that shows a bug: frequent faults of every kind, or a special plan for bugs that need a
/// sequence of faults.
pub fn test_for_bug_in(bug: Bug, protocol: &'static str, seed: u64) -> Test {
    if let Some((_, scenario)) = SCENARIOS.iter().find(|(known, _)| *known == bug) {
        let test = Test::new(protocol).on(Target::sim()).seed(seed).bug(Some(bug));
        return test.with(|spec| spec.scenario = variations::find(scenario));
    }
    let test = stress_test(protocol, seed).bug(Some(bug));
    if let Some(&(_, workload)) = WORKLOADS.iter().find(|(bugs, _)| bugs.contains(&bug)) {
        return test.workload(workload);
    }
    match bug {
        Bug::LeaseReads => isolated_leaders_with_clock(test, Some("clock:drift=0.5:primaries")),
        Bug::LateReplyConfirmsRead => late_replies(test),
        Bug::AckClaimsWholeLog => short_terms(test),
        Bug::ChangeBeforeOwnCommit => concurrent_membership_changes(test),
        Bug::FirstValueFound if protocol == "multipaxos" => isolated_leaders(test),
        // Writing a register twice leaves the same value. Operations are repeated only with `retry`.
        Bug::RetryAppliedTwice | Bug::RetryCacheFull => test.workload("counter").retry(true),
        Bug::RetriedDequeueEmpty => test.workload("queue").retry(true),
        Bug::LearnersCount
        | Bug::TwoChangesAtOnce
        | Bug::MembersNotRolledBack
        | Bug::RemovedLeaderCounts
        | Bug::RemovedFollowerCounts
        | Bug::EvenMajorityTooSmall => membership_changes(test),
        Bug::SnapshotForgetsMembers => frequent_snapshots(membership_changes(test)),
        // Logs then keep no entry before their snapshot.
        Bug::CompactedLogHasNoTerm | Bug::SnapshotSetsBack | Bug::SnapshotKeepsConflicts => {
            test.snapshot_every(1)
        }
        Bug::SnapshotNotPersisted => test.snapshot_every(4).nemesis("partition,kill,crash").interval_ms(200),
        Bug::SnapshotMissesLast => frequent_snapshots(test),
        Bug::SnapshotForgetsSessions => frequent_snapshots(test).workload("counter").retry(true),
        Bug::SnapshotForgetsTokens => frequent_snapshots(test).workload("lock"),
        // The guarantee holds only with accurate clocks.
        Bug::LeaseByAnyClock => test.workload("lock").nemesis(&tolerated_except(protocol, "clock")),
        Bug::SnapshotForgetsIds => frequent_snapshots(test).workload("unique-ids"),
        Bug::SnapshotForgetsRevision => frequent_snapshots(test).workload("monotonic"),
        Bug::SnapshotForgetsAccounts => frequent_snapshots(test).workload("bank"),
        Bug::RotTakenForTorn => damaged_logs(test),
        // Slow enough that a correct store keeps all changes that a watcher has not read yet.
        Bug::SnapshotForgetsChanges => frequent_snapshots(test).workload("watch").rate(100.0),
        // Whether an abort was unjustified can be decided only without faults.
        Bug::OwnVoteLate => test.workload("commit").nemesis("none"),
        Bug::SkipsPreCommit => long_outages(test.workload("commit")),
        Bug::RecoveredTakesPart => late_recoveries(test.workload("commit")),
        _ if protocol.ends_with("phase") || protocol.ends_with("commit") => test.workload("commit"),
        Bug::BroadcastBeforeSynchronisation => slow_disks(test),
        _ => test,
    }
}

/// Isolates leaders while acknowledgements need up to 0.8 s, so that an isolated leader still receives some.
fn late_replies(test: Test) -> Test {
    let faults = "partition:isolate:primaries:weight=2,packets:all:jitter=800ms:only=ack";
    test.nodes(3).nemesis(faults).interval_ms(300).timeout_ms(3_000).rate(300.0)
}

/// Isolates each new leader and loses messages, so that the logs of nodes often differ at the end.
fn short_terms(test: Test) -> Test {
    let faults = "partition@new-leader,packets:loss=30%:all,partition:isolate:primaries";
    let test = test.nemesis(faults).interval_ms(60).timeout_ms(50).rate(1_000.0);
    test.with(|spec| spec.set.push(Setting::new("election_timeout=30ms")))
}

/// Damages the logs of a minority, with kills and partitions, so that committed entries are on few nodes.
fn damaged_logs(test: Test) -> Test {
    test.nemesis("partition,kill,damage:rot:weight=3").interval_ms(300)
}

/// Isolates each new leader while disks are slow.
fn slow_disks(test: Test) -> Test {
    test.nemesis("partition@new-leader,disk:slow").interval_ms(200)
}

/// Takes snapshots so often that every node that misses a few entries receives one.
fn frequent_snapshots(test: Test) -> Test {
    test.snapshot_every(10)
}

/// Kills one node after the other, each for long enough that the others time out.
fn long_outages(test: Test) -> Test {
    let steps = (0..11).flat_map(|round| {
        let begin = 1_000 + round * 5_000;
        [(begin, format!("kill:n{}", round % 5 + 1)), (begin + 4_000, "repair:kill".to_owned())]
    });
    test.plan(steps).rate(400.0)
}

/// Repeatedly kills a node while another one is down, and restarts the first while the second is still down.
fn late_recoveries(test: Test) -> Test {
    let steps = (0..8).flat_map(|round| {
        let begin = 500 + round * 7_000;
        let first = round % 5 + 1;
        let second = (round + 1 + round / 5) % 5 + 1;
        [
            (begin, format!("kill:restart:n{second}:times=1:down=2500ms:up=100ms")),
            (begin + 2_000, format!("kill:n{first}")),
            (begin + 6_500, "repair:kill".to_owned()),
        ]
    });
    test.plan(steps).rate(400.0)
}

/// Partitions a cluster of four nodes while nodes join and leave: with an even number, adding or removing one
/// changes the size of a majority.
fn membership_changes(test: Test) -> Test {
    test.nodes(4).nemesis("partition,members").interval_ms(200)
}

/// Provokes Ongaro's counterexample for membership changes: an isolated leader has to remove a node, and the
/// next leader has to remove another one before it has committed an entry.
fn concurrent_membership_changes(test: Test) -> Test {
    let faults = "members:shrink:one,packets:primaries:loss=100%,partition:halves@received:vote,\
                  clock:drift=0.05@received:vote,duels";
    let test = test.nodes(4).nemesis(faults).interval_ms(80).timeout_ms(20);
    test.with(|spec| spec.set.push(Setting::new("election_timeout=20ms")))
}

/// Isolates each leader, and its successor shortly after the election. Both have then proposed values for the
/// same slot to different nodes when a third leader takes over. Slow messages extend this time.
fn isolated_leaders(test: Test) -> Test {
    let mut steps = vec![(1, "packets:all:delay=15ms")];
    for fall in 1..80 {
        steps.push((fall * 700, "repair:partition"));
        steps.push((fall * 700 + 1, "partition:isolate:primaries"));
    }
    test.plan(steps).timeout_ms(300).rate(400.0)
}

/// Repeatedly gives the leader this fault of its clock, if there is one, and isolates the leader.
fn isolated_leaders_with_clock(test: Test, clock: Option<&str>) -> Test {
    let mut steps = Vec::new();
    for round in 1..30 {
        let begin = round * 2_000;
        steps.extend(clock.map(|fault| (begin, fault)));
        steps.push((begin + 300, "partition:isolate:primaries"));
        steps.push((begin + 1_200, "repair:partition"));
        steps.extend(clock.map(|_| (begin + 1_400, "repair:clock")));
    }
    // With a long timeout, all clients would still be waiting for the isolated leader when the next one is
    // elected.
    test.plan(steps).timeout_ms(100).rate(400.0)
}

/// Returns the first seed that shows a bug in this protocol, and the violation.
fn find_bug(bug: Bug, protocol: &'static str) -> Option<(u64, String)> {
    (1..=SEEDS).find_map(|seed| {
        let first_violation = first_violation(test_for_bug_in(bug, protocol, seed))?;
        Some((seed, first_violation))
    })
}

/// Returns the first violation of a run, with its checker.
pub fn first_violation(test: Test) -> Option<String> {
    let (checker, anomaly) = violations(test).into_iter().next()?;
    Some(format!("{checker}: {anomaly}"))
}

/// Returns the first violation that each checker finds in a run.
pub fn violations(test: Test) -> Vec<(String, String)> {
    let result = test.simulated();
    let invalid = result.reports.into_iter().filter(|report| report.verdict == Verdict::Invalid);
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
        let test = |seed| test_for_bug(bug, seed).workload(workload);
        let found = (1..=SEEDS).find_map(|seed| Some((seed, first_violation(test(seed))?)));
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
        table.lock().insert(number, line);
        let result = test_for_bug_in(bug, protocol, seed).bug(None).simulated();
        let not_valid = result.reports.iter().filter(|report| report.verdict != Verdict::Valid);
        let not_valid: Vec<_> = not_valid.map(|report| (&report.checker, &report.summary)).collect();
        match result.verdict {
            Verdict::Valid => Ok(()),
            _ => Err(format!("{protocol}, seed {seed} without {bug}: {not_valid:?}")),
        }
    });
    println!("protocol      bug                         seed  found by");
    for line in table.into_inner().values() {
        println!("{line}");
    }
}

#[test]
fn a_run_has_a_verdict_also_if_a_bug_has_removed_stable_entries() {
    let store = tempfile::TempDir::new().unwrap();
    let line = "test primary-backup --on sim --bug backup-forgets-epoch --swarm --black-box --seed 7004";
    let ended = run_line(line, store.path());
    assert!(matches!(ended.code, Some(0..=2)), "{}", ended.transcript());
}

#[test]
fn lease_reads_are_valid_with_accurate_clocks() {
    each_seed(1..=tiers::scaled(1, 30), |seed| {
        let test = stress_test("raft", seed).bug(Some(Bug::LeaseReads)).seconds(tiers::scaled(10, 60));
        // A drift of up to 5 % is allowed.
        require_valid(&isolated_leaders_with_clock(test, None).simulated())
    });
}
