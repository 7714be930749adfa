//! Primary-backup replication: the asynchronous mode loses acknowledged writes, the synchronous mode does
//! not.

use checkers::{Report, Verdict};
use history::{Call, Event, FaultKind, History, Outcome};
use std::time::Duration;
use tribunal::trial::Trial;

/// Runs the workload `set-full` under partitions only.
fn run_with_partitions(protocol: &'static str, seed: u64) -> (History, Verdict, Vec<Report>) {
    let nemesis = vec![FaultKind::Partition.into()];
    let time = Duration::from_secs(20);
    let interval = Duration::from_secs(2);
    let trial = Trial { workload: "set-full", nemesis, time, interval, ..Trial::of(protocol, seed) };
    let outcome = trial.run().expect("the simulator works");
    let analysis = trial.check(&outcome).expect("sets can be checked");
    (outcome.history, analysis.verdict, analysis.reports)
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
        let trial = Trial { time: Duration::from_secs(20), ..Trial::of("primary-backup-async", seed) };
        assert!(trial.nemesis.is_empty());
        let outcome = trial.run().expect("the simulator works");
        let analysis = trial.check(&outcome).expect("registers can be checked");
        assert_eq!(analysis.verdict, Verdict::Valid, "seed {seed}: {:#?}", analysis.reports);
    }
}
