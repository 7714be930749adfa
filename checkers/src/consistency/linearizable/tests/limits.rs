//! Tests of large, unusual and infeasible histories.

use super::ONE_KEY;
use crate::synthetic::registers::{Shape, simulate};
use crate::testing::{edited, measure};
use crate::{Budget, Checker, Linearizable, Report, Verdict};
use history::{
    Call, Event, Fault, FaultKind, History, Key, NodeId, Outcome, ProcessId, Reply, Rng, Time, Value, text,
};
use std::time::Duration;

fn check(history: &History, budget: &Budget) -> Report {
    Linearizable::default().check(history, budget)
}

/// Adds a read of k9 that returns a value which was never written.
fn with_phantom_read(mut history: History) -> History {
    let end = history.entries().last().unwrap().time;
    for entry in text::parse("p1000000:r k9 4").unwrap().entries() {
        history.push(end, entry.event.clone()).unwrap();
    }
    history
}

/// Thirty clients with five values are far beyond any search.
#[test]
fn many_operations_on_one_key_end_within_the_budget() {
    let shape = Shape {
        ops: tiers::scaled(10_000, 100_000),
        clients: 30,
        values: Some(5),
        unknown: 5,
        mix: [2, 1, 1],
        ..ONE_KEY
    };
    let history = simulate(shape, 11);
    let report = check(&history, &Budget::new(Duration::from_millis(tiers::scaled(200, 2_000)), 64 << 20));
    assert_ne!(report.verdict, Verdict::Invalid);
    let unique = simulate(Shape { values: None, ..shape }, 11);
    assert_eq!(check(&unique, &Budget::new(Duration::MAX, 64 << 20)).verdict, Verdict::Valid);
}

/// Clients that lose every third response leave hundreds of writes that may take effect at any time.
#[test]
fn hundreds_of_unknown_outcomes_are_decided() {
    let shape = Shape { ops: 3_000, clients: 5, values: Some(5), unknown: 300, ..ONE_KEY };
    for seed in 1..=2 {
        let report = check(&simulate(shape, seed), &Budget::new(Duration::from_secs(60), 256 << 20));
        assert_eq!(report.verdict, Verdict::Valid, "seed {seed}: {}", report.summary);
    }
}

#[test]
fn a_used_up_budget_is_reported_and_nothing_is_guessed() {
    let shape = Shape { ops: 5_000, clients: 20, keys: 2, values: Some(3), unknown: 20, ..ONE_KEY };
    let history = simulate(shape, 1);
    let report = check(&history, &Budget::new(Duration::ZERO, 1 << 30));
    assert_eq!(report.verdict, Verdict::Unknown);
    for words in
        ["explored up to event", "configurations", "the time was up", "and 1 more keys were not decided"]
    {
        assert!(report.summary.contains(words), "{}", report.summary);
    }
    for (bytes, words) in [
        (410_000, "the memory was used up"),
        (1 << 18, "5000 operations do not fit in the memory budget of 0 MiB"),
    ] {
        let report = check(&history, &Budget::new(Duration::from_secs(60), bytes));
        assert_eq!(report.verdict, Verdict::Unknown);
        assert!(report.summary.contains(words), "{}", report.summary);
    }
}

#[test]
fn an_undecided_key_does_not_hide_a_violation_on_another() {
    let shape = Shape { ops: 5_000, clients: 20, values: Some(3), unknown: 20, ..ONE_KEY };
    let history = with_phantom_read(simulate(shape, 1));
    let report = check(&history, &Budget::new(Duration::ZERO, 1 << 30));
    assert_eq!((report.verdict, report.anomalies[0].name.as_str()), (Verdict::Invalid, "phantom value"));
    assert!(report.summary.contains("phantom value, on 1 of 2 keys; k0 was explored"), "{}", report.summary);
}

#[test]
fn a_long_search_is_cut_short_if_another_key_has_a_violation() {
    let shape = Shape { ops: 2_000, clients: 60, values: Some(30), unknown: 20, ..ONE_KEY };
    let history = with_phantom_read(simulate(shape, 1));
    let report = check(&history, &Budget::new(Duration::from_secs(600), 1 << 30));
    assert!(report.summary.ends_with("the violation of another key was found"), "{}", report.summary);
}

#[test]
fn an_empty_history_is_unknown() {
    let report = check(&History::new(), &Budget::default());
    assert_eq!(report.verdict, Verdict::Unknown);
    assert!(report.summary.starts_with("vacuous: "), "{}", report.summary);
}

#[test]
fn the_measures_show_what_was_checked_and_how() {
    let one = "A:w1[0,1]; B:w1[2,3]; C:wx1[4,?]";
    let two = "D:rynil[5,6]; E:ry?[7,?]";
    let overlapping = "F:wz1[8,10]; G:wz1[9,12]; H:wz2[11,13]; I:rz1[14,15]";
    let history = text::parse(&format!("{one}; {two}; {overlapping}")).unwrap();
    let report = check(&history, &Budget::default());
    assert_eq!(measure(&report, "operations"), Some("9"));
    assert_eq!(measure(&report, "unknown outcomes"), Some("2 (22.2 %)"));
    assert_eq!(measure(&report, "keys"), Some("3"));
    assert_eq!(measure(&report, "largest key"), Some("k2, 4 operations"));
    assert_eq!(measure(&report, "decided by unique values"), Some("1"));
    assert_eq!(measure(&report, "decided by greedy order"), Some("1"));
    assert_eq!(measure(&report, "decided by search"), Some("1"));
}

/// Only the order of the events counts, not their times; and other events have no influence.
#[test]
fn equal_times_and_other_events_do_not_matter() {
    let plain = text::parse("A:w1[0,2]; B:r nil[1,3]").unwrap();
    let mut history = History::new();
    let repair = || Event::Inject(Box::new(Fault::Repair { kind: FaultKind::Kill }));
    for entry in plain.entries() {
        history.push(Time(7), repair()).unwrap();
        history.push(Time(7), entry.event.clone()).unwrap();
    }
    assert_eq!(check(&history, &Budget::default()).verdict, Verdict::Valid);
}

#[test]
fn a_result_that_does_not_belong_to_its_call_is_unknown_and_named() {
    let mut history = History::new();
    let process = ProcessId(0);
    let node = NodeId(1);
    let call = Call::Write { key: Key(0), value: Value(1) };
    history.push(Time(0), Event::Invoke { process, node, call }).unwrap();
    history.push(Time(1), Event::Complete { process, outcome: Outcome::Ok(Reply::Read(None)) }).unwrap();
    let report = check(&history, &Budget::default());
    assert_eq!(report.verdict, Verdict::Unknown);
    assert!(report.summary.starts_with("event 0:"), "{}", report.summary);
}

#[test]
fn every_key_with_a_violation_is_counted_and_the_first_twenty_are_explained() {
    let ops = |key: usize| {
        format!(
            "A:w k{key} 1[{},{}]; B:r k{key} nil[{},{}]; ",
            4 * key,
            4 * key + 1,
            4 * key + 2,
            4 * key + 3
        )
    };
    let history = text::parse(&(0..30).map(ops).collect::<String>()).unwrap();
    let report = check(&history, &Budget::default());
    assert_eq!(report.anomalies.len(), 20);
    assert_eq!(report.summary, "stale read, on 30 of 30 keys");
    assert_eq!(measure(&report, "anomalies"), Some("30"));
    let keys: Vec<Key> = report.anomalies.iter().filter_map(|anomaly| anomaly.key).collect();
    assert_eq!(keys, (0..20).map(Key).collect::<Vec<_>>());
}

/// One read among four hundred operations returns a value that was overwritten long before. The explanation
/// contains only a few operations.
#[test]
fn an_explanation_from_a_search_is_short() {
    let mut found = 0;
    for seed in 0..20 {
        let shape = Shape { ops: 400, clients: 4, values: Some(20), mix: [2, 1, 1], ..ONE_KEY };
        let history = simulate(shape, seed);
        let mut rng = Rng::new(seed);
        let reads: Vec<usize> = (0..history.len())
            .filter(|i| {
                matches!(
                    history.entries()[*i].event,
                    Event::Complete { outcome: Outcome::Ok(Reply::Read(_)), .. }
                )
            })
            .collect();
        let chosen = *rng.pick(&reads).unwrap();
        let invalid = edited(&history, |index, event| {
            if let Event::Complete { outcome, .. } = event
                && index == chosen
            {
                *outcome = Outcome::Ok(Reply::Read(Some(Value(rng.below(20) as i64))));
            }
        });
        let report = check(&invalid, &Budget::default());
        if report.verdict == Verdict::Invalid {
            found += 1;
            let anomaly = &report.anomalies[0];
            assert!(anomaly.events.len() <= 40, "{} events", anomaly.events.len());
            assert!(
                anomaly.events.contains(&chosen),
                "the explanation does not contain the read that was changed"
            );
        }
    }
    assert!(found >= 10, "{found}");
}
