//! Primary-backup replication: the asynchronous mode loses acknowledged writes, the synchronous mode does
//! not.

use crate::simulated::{TestOptions, stress_test};
use checkers::{Report, Verdict};
use history::{Call, Event, FaultKind, History, Outcome};

/// Runs the workload `set-full` under partitions only.
fn run_with_partitions(protocol: &'static str, seed: u64) -> (History, Verdict, Vec<Report>) {
    let test =
        stress_test(protocol, seed).workload("set-full").nemesis("partition").interval_ms(2_000).seconds(20);
    let result = test.simulated();
    (result.history, result.verdict, result.reports)
}

/// Returns the additions that were reported as lost, and whether each was acknowledged.
fn lost<'h>(history: &'h History, reports: &[Report]) -> Vec<(&'h Call, bool)> {
    let anomalies =
        reports.iter().filter(|report| report.checker == "set-full").flat_map(|report| &report.anomalies);
    let named = anomalies.filter(|anomaly| anomaly.name == "lost element");
    let added = named.map(|anomaly| {
        let op = history
            .ops()
            .find(|op| anomaly.events.contains(&op.invoked) && matches!(op.call, Call::Add { .. }));
        op.expect("it names the addition")
    });
    added.map(|op| (op.call, op.outcome.is_ok())).collect()
}

#[test]
fn asynchronous_replication_loses_acknowledged_writes_and_the_verdict_lists_them() {
    let mut runs_with_loss = 0;
    let mut writes = 0;
    for seed in 1..=tiers::scaled(1, 20) {
        let (history, verdict, reports) = run_with_partitions("primary-backup-async", seed);
        let lost = lost(&history, &reports);
        assert!(lost.is_empty() || verdict == Verdict::Invalid, "seed {seed}");
        for (call, acknowledged) in &lost {
            // An element that was read once and then vanished is lost, too, even if its addition was not
            // acknowledged.
            let Call::Add { key, value } = call else { panic!("it names an addition") };
            let last =
                history.ops().filter(|op| matches!(op.call, Call::Elements { key: k } if k == key)).last();
            let Some(Outcome::Ok(history::Reply::List(there))) = last.map(|op| op.outcome) else {
                panic!("seed {seed}: {key} was not read at the end")
            };
            assert!(!there.contains(value), "seed {seed}: {call} is there");
            writes += usize::from(*acknowledged);
        }
        runs_with_loss += usize::from(lost.iter().any(|(_, acknowledged)| *acknowledged));
    }
    println!("{runs_with_loss} runs lost {writes} acknowledged additions");
    assert!(runs_with_loss >= tiers::scaled(1, 10), "only {runs_with_loss} runs lost anything");
}

#[test]
fn synchronous_replication_loses_nothing_under_the_same_faults() {
    for seed in 1..=tiers::scaled(1, 20) {
        let (history, verdict, reports) = run_with_partitions("primary-backup", seed);
        assert_eq!(verdict, Verdict::Valid, "seed {seed}: {reports:#?}");
        let run_with_partitions = |event: &Event| matches!(event, Event::Injected { fault, .. } if fault.kind() == FaultKind::Partition);
        assert!(history.entries().iter().any(|entry| run_with_partitions(&entry.event)), "seed {seed}");
    }
}

#[test]
fn asynchronous_replication_is_valid_without_faults() {
    for seed in 1..=tiers::scaled(1, 20) {
        let test = stress_test("primary-backup-async", seed).nemesis("none").seconds(20);
        let result = test.simulated();
        assert_eq!(result.verdict, Verdict::Valid, "seed {seed}: {:#?}", result.reports);
    }
}
