//! A cluster with a connected majority makes progress again soon after the last fault.

use crate::simulated::{TestOptions, each_seed, stress_test, tolerated_except};
use history::{Event, History, Op, Phase, Time};
use runner::run::Test;
use runner::spec::{Faults, Input};
use serde_json::json;
use std::time::Duration;

/// The protocols that serve every key as long as a majority is up. In the others, a key can be on a single
/// node.
const QUORUMS: [&str; 8] =
    ["raft", "multipaxos", "paxos", "sharded", "abd", "zab", "zab-sync", "viewstamped"];

/// The time at which all faults are repaired, and the time at which some nodes are killed for good.
const REPAIRED: Duration = Duration::from_secs(5);
const KILLED: Duration = Duration::from_secs(7);
/// The time limit for recovery. After it, no two successful operations may be further apart than
/// `MAX_OUTAGE`.
const RECOVERY_LIMIT: Duration = Duration::from_secs(5);
const MAX_OUTAGE: Duration = Duration::from_secs(1);
const END: Duration = Duration::from_secs(20);

/// Injects all faults that the protocol tolerates, repairs them, then kills these nodes for good.
fn test_with_final_kill(protocol: &str, seed: u64, killed: &str) -> Test {
    // A majority refers to five nodes.
    let faults = tolerated_except(protocol, "members");
    let test = stress_test(protocol, seed).nemesis(&faults).rate(tiers::scaled(40.0, 200.0));

    // The plan begins with the faults of a shorter run.
    let history = test.clone().time_limit(REPAIRED).simulated().history;
    let begin = history.began(Phase::Main).expect("it began");
    let mut steps = Vec::new();
    for entry in history.entries().iter().take_while(|entry| entry.time < begin + REPAIRED) {
        if let Event::Inject(fault) = &entry.event {
            steps.push(json!([format!("{}ms", entry.time.since(begin).as_millis()), { "fault": fault }]));
        }
    }
    for fault in faults.split(',') {
        let kind = fault.split_once(':').map_or(fault, |(kind, _)| kind);
        steps.push(json!([REPAIRED.as_secs(), format!("repair:{kind}")]));
    }
    steps.push(json!([KILLED.as_secs(), format!("kill:{killed}")]));

    test.time_limit(END).with(|spec| {
        spec.faults = Faults::Plan(Input::Text { file: "plan.json".into(), text: json!(steps).to_string() });
        spec.nemesis_interval = None;
    })
}

/// Returns the longest time without a successful write after the time limit for recovery.
fn longest_outage(history: &History) -> Duration {
    let begin = history.began(Phase::Main).expect("it began");
    let from = begin + KILLED + RECOVERY_LIMIT;
    let to = begin + END;
    let time = |index: usize| history.entries()[index].time;
    let changed = |op: Op<'_>| op.completed.filter(|_| op.outcome.is_ok() && !op.call.is_read()).map(time);
    let mut times: Vec<Time> = history.ops().filter_map(changed).collect();
    times.retain(|time| (from..to).contains(time));
    times.extend([from, to]);
    times.sort_unstable();
    times.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap_or_default()
}

#[test]
fn a_majority_makes_progress_within_five_seconds() {
    let runs: Vec<(&str, u64)> =
        QUORUMS.iter().flat_map(|protocol| (1..=tiers::scaled(1, 6)).map(|seed| (*protocol, seed))).collect();
    each_seed(0..runs.len() as u64, |number| {
        let (protocol, seed) = runs[number as usize];
        let result = test_with_final_kill(protocol, seed, "minority").simulated();
        match longest_outage(&result.history) {
            outage if outage <= MAX_OUTAGE => Ok(()),
            outage => Err(format!("{protocol}, seed {seed}: nothing changed for {outage:?}")),
        }
    });
}

#[test]
fn less_than_a_majority_makes_no_progress() {
    each_seed(0..QUORUMS.len() as u64, |number| {
        let protocol = QUORUMS[number as usize];
        let result = test_with_final_kill(protocol, 1, "majority").simulated();
        match longest_outage(&result.history) {
            outage if outage > MAX_OUTAGE => Ok(()),
            outage => Err(format!("{protocol}: the longest outage was only {outage:?}")),
        }
    });
}
