//! Viewstamped Replication keeps its state in memory: what happens when nodes lose it.

use crate::simulated::{TestOptions, each_seed, require_valid, stress_test};
use checkers::Verdict;
use history::{Event, FailReason, Fault, Outcome, Phase};
use runner::run::Test;

/// Kills these nodes at once and restarts them half a second later.
fn blackout(seed: u64, of: &str) -> Test {
    let steps = [(4_000, format!("kill:{of}")), (4_500, "repair:kill".to_owned())];
    stress_test("viewstamped", seed).plan(steps).seconds(8)
}

#[test]
fn a_cluster_refuses_service_after_a_majority_lost_its_state() {
    for of in ["all", "majority"] {
        each_seed(1..=tiers::scaled(1, 10), |seed| {
            let result = blackout(seed, of).simulated();
            if result.reports.iter().any(|report| report.verdict == Verdict::Invalid) {
                return Err(format!("a wrong answer: {:#?}", result.reports));
            }
            let entries = result.history.entries();
            let killed = entries.iter().position(
                |entry| matches!(&entry.event, Event::Injected { fault, .. } if matches!(**fault, Fault::Kill { .. })),
            );
            let killed = killed.ok_or("no node was killed")?;
            let back = entries.iter().position(|entry| matches!(entry.event, Event::Phase(Phase::Heal)));
            let mut served = 0;
            let mut named = 0;
            for entry in &entries[back.ok_or("it did not heal")?..] {
                match &entry.event {
                    Event::Complete { outcome: Outcome::Ok(_), .. } => served += 1,
                    Event::Complete { outcome: Outcome::Fail(FailReason::Other(why)), .. } => {
                        named += u64::from(why.contains("unrecoverable"));
                    }
                    _ => {}
                }
            }
            let before = entries[..killed].iter();
            let worked = before
                .filter(|entry| matches!(&entry.event, Event::Complete { outcome: Outcome::Ok(_), .. }));
            match (worked.count(), served, named) {
                (1.., 0, 1..) => Ok(()),
                other => Err(format!("{of}: served before, served after, refused by name: {other:?}")),
            }
        });
    }
}

#[test]
fn a_minority_recovers_its_state_from_the_others() {
    each_seed(1..=tiers::scaled(1, 10), |seed| require_valid(&blackout(seed, "minority").simulated()));
}
