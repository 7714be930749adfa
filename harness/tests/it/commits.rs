//! Atomic commitment: which faults each protocol tolerates.

use crate::simulated::each_seed;
use checkers::{Report, Verdict};
use history::{DiskFault, FailReason, FaultKind, NodeId, Outcome, Time};
use nemesis::{Intent, Plan, PlanStep, Selector};
use protocols::Bug;
use std::sync::Mutex;
use std::time::Duration;
use tribunal::trial::Trial;

/// Runs the workload `commit` with only this kind of fault.
fn commits(protocol: &'static str, kind: FaultKind, seed: u64) -> Trial {
    let time = Duration::from_secs(20);
    Trial {
        workload: "commit",
        nemesis: vec![kind.into()],
        time,
        rate: tiers::scaled(60.0, 200.0),
        ..Trial::of(protocol, seed)
    }
}

/// Returns the report on atomicity and the verdict of all checkers.
fn check_atomicity(trial: &Trial) -> Result<(Report, Verdict), String> {
    let outcome = trial.run().map_err(|error| error.to_string())?;
    let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
    let atomicity = analysis.reports.iter().find(|report| report.checker == "atomicity");
    Ok((atomicity.ok_or("there is no report on atomicity")?.clone(), analysis.verdict))
}

fn measured(report: &Report, name: &str) -> String {
    let measure = report.measures.iter().find(|(measure, _)| measure.starts_with(name));
    measure.unwrap_or_else(|| panic!("{name} is measured: {report:?}")).1.clone()
}

/// Returns the longest time in milliseconds for which a running node was in doubt.
fn longest_doubt(report: &Report) -> u64 {
    let all = measured(report, "time in doubt");
    all.split(' ').next_back().and_then(|longest| longest.parse().ok()).expect("it is a number")
}

/// Kills two nodes one after the other, for six seconds each.
fn long_outages(protocol: &'static str, seed: u64) -> Trial {
    let node = |number| Selector::These(vec![NodeId(number)]);
    let steps = [(2, 1), (12, 2)].into_iter().flat_map(|(second, number)| {
        [
            PlanStep::at(Time::from_secs(second), Intent::Kill(node(number))),
            PlanStep::at(Time::from_secs(second + 6), Intent::Repair(FaultKind::Kill)),
        ]
    });
    Trial { plan: Some(Plan(steps.collect())), ..commits(protocol, FaultKind::Kill, seed) }
}

/// Fewer clients than nodes: participants then are nodes that no client contacts.
#[test]
fn one_client_is_enough_to_check_atomic_commitment() {
    let store = tempfile::TempDir::new().expect("there is a temporary directory");
    for protocol in ["two-phase", "three-phase", "paxos-commit"] {
        let args =
            ["test", protocol, "--on", "sim", "--seed", "1", "--concurrency", "1", "--time-limit", "10s"];
        let ended = crate::test_program::run(&args, store.path());
        assert_eq!(ended.code, Some(0), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "soak: searches for a seed with which the coordinator is killed at the right moment"]
fn soak_two_phase_commit_blocks_while_a_coordinator_is_down() {
    let longest = Mutex::new(0);
    let rejected = Mutex::new(0);
    each_seed(1..=10, |seed| {
        let trial = long_outages("two-phase", seed);
        let (report, verdict) = check_atomicity(&trial)?;
        if verdict != Verdict::Valid || measured(&report, "votes undecided") != "0" {
            return Err(format!("{report:?}"));
        }
        let doubt = longest_doubt(&report);
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let blocked = outcome.history.ops().filter(|op| match op.outcome {
            Outcome::Fail(FailReason::Other(why)) => why.contains("no decision yet"),
            _ => false,
        });
        *rejected.lock().unwrap() += blocked.count();
        let mut longest = longest.lock().unwrap();
        *longest = doubt.max(*longest);
        Ok(())
    });
    let longest = longest.into_inner().unwrap();
    let rejected = rejected.into_inner().unwrap();
    println!(
        "two-phase: in doubt for up to {longest} ms; {rejected} operations were rejected with this reason"
    );
    assert!(longest > 5_000, "a node waits until the coordinator is back, not {longest} ms");
    assert!(rejected > 0, "operations on a locked key fail with the reason");
}

#[test]
fn other_protocols_do_not_block_while_a_coordinator_is_down() {
    for (protocol, limit) in [("three-phase", 3_500), ("paxos-commit", 2_000)] {
        let longest = Mutex::new(0);
        each_seed(1..=tiers::scaled(1, 10), |seed| {
            let (report, verdict) = check_atomicity(&long_outages(protocol, seed))?;
            let doubt = longest_doubt(&report);
            let mut longest = longest.lock().unwrap();
            *longest = doubt.max(*longest);
            match verdict == Verdict::Valid && doubt < limit {
                true => Ok(()),
                false => Err(format!("{protocol}: {report:?}")),
            }
        });
        println!("{protocol}: in doubt for up to {} ms", longest.into_inner().unwrap());
    }
}

#[test]
#[ignore = "soak: searches for a seed with which both sides decide"]
fn soak_three_phase_commit_loses_atomicity_in_a_partition() {
    let trial = |seed| Trial {
        interval: Duration::from_secs(3),
        ..commits("three-phase", FaultKind::Partition, seed)
    };
    let found = (1..=20).find_map(|seed| {
        let (report, _) = check_atomicity(&trial(seed)).expect("it can be checked");
        let torn = report.anomalies.iter().find(|anomaly| anomaly.name == "AC1")?;
        assert_eq!(report.verdict, Verdict::Invalid);
        Some((seed, torn.story.clone()))
    });
    let (seed, explanation) = found.expect("both sides decide, and not alike");
    println!("seed {seed}: {explanation}");
    // The explanation shows both decisions.
    assert!(explanation.contains(" committed") && explanation.contains(" aborted"), "{explanation}");
}

#[test]
fn three_phase_commit_is_valid_if_nodes_only_crash() {
    each_seed(1..=tiers::scaled(2, 40), |seed| {
        let interval = Duration::from_millis(if seed % 2 == 0 { 500 } else { 3_000 });
        let trial = Trial { interval, ..commits("three-phase", FaultKind::Kill, seed) };
        let (report, verdict) = check_atomicity(&trial)?;
        match verdict {
            Verdict::Valid => Ok(()),
            _ => Err(format!("{report:?}")),
        }
    });
}

/// Slows all disks for two seconds, four times. A sync that is in progress continues after the repair.
fn slow_disks(protocol: &'static str, seed: u64) -> Trial {
    let illness = DiskFault::SlowSyncs { delay_ms: 1_000 };
    let steps = (0..4).flat_map(|round| {
        let slow = Intent::Disk { of: Selector::All, illness };
        let begin = 2 + round * 4;
        [
            PlanStep::at(Time::from_secs(begin), slow),
            PlanStep::at(Time::from_secs(begin + 2), Intent::Repair(FaultKind::Disk)),
        ]
    });
    Trial { plan: Some(Plan(steps.collect())), ..commits(protocol, FaultKind::Disk, seed) }
}

#[test]
fn an_abort_caused_by_a_recently_repaired_fault_is_allowed() {
    for protocol in ["two-phase", "three-phase", "paxos-commit"] {
        each_seed(1..=tiers::scaled(1, 20), |seed| {
            let (report, verdict) = check_atomicity(&slow_disks(protocol, seed))?;
            match verdict {
                Verdict::Valid => Ok(()),
                _ => Err(format!("{protocol}: {report:?}")),
            }
        });
    }
}

#[test]
fn an_unjustified_abort_is_found_under_faults() {
    each_seed(1..=tiers::scaled(1, 5), |seed| {
        let trial = Trial { bug: Some(Bug::OwnVoteLate), ..slow_disks("two-phase", seed) };
        let (report, _) = check_atomicity(&trial)?;
        match report.anomalies.iter().any(|anomaly| anomaly.name == "AC4") {
            true => Ok(()),
            false => Err(format!("{report:?}")),
        }
    });
}

#[test]
fn other_protocols_stay_atomic_in_a_partition() {
    for protocol in ["two-phase", "paxos-commit"] {
        each_seed(1..=tiers::scaled(1, 20), |seed| {
            let interval = Duration::from_secs(3);
            let (report, verdict) =
                check_atomicity(&Trial { interval, ..commits(protocol, FaultKind::Partition, seed) })?;
            match verdict {
                Verdict::Valid => Ok(()),
                _ => Err(format!("{protocol}: {report:?}")),
            }
        });
    }
}
