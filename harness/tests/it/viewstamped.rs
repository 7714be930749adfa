//! Viewstamped Replication keeps its state in memory: what happens when nodes lose it.

use crate::simulated::each_seed;
use checkers::Verdict;
use history::{Event, FailReason, Fault, FaultKind, Outcome, Phase, Time};
use nemesis::{Intent, Plan, PlanStep, Selector};
use std::time::Duration;
use tribunal::trial::Trial;

/// Kills these nodes at once and restarts them half a second later.
fn blackout(seed: u64, of: Selector) -> Trial {
    let steps = vec![
        PlanStep::at(Time::from_secs(4), Intent::Kill(of)),
        PlanStep::at(Time::from_millis(4_500), Intent::Repair(FaultKind::Kill)),
    ];
    let nemesis = vec![FaultKind::Kill.into()];
    let time = Duration::from_secs(8);
    Trial { plan: Some(Plan(steps)), nemesis, time, ..Trial::of("viewstamped", seed) }
}

#[test]
fn a_cluster_refuses_service_after_a_majority_lost_its_state() {
    for of in [Selector::All, Selector::Majority] {
        each_seed(1..=tiers::scaled(1, 10), |seed| {
            let trial = blackout(seed, of.clone());
            let outcome = trial.run().map_err(|error| error.to_string())?;
            let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
            if analysis.reports.iter().any(|report| report.verdict == Verdict::Invalid) {
                return Err(format!("a wrong answer: {:#?}", analysis.reports));
            }
            let entries = outcome.history.entries();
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
    each_seed(1..=tiers::scaled(1, 10), |seed| {
        let trial = blackout(seed, Selector::Minority);
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
        if analysis.verdict == Verdict::Valid { Ok(()) } else { Err(format!("{:#?}", analysis.reports)) }
    });
}
