//! Checks the named histories of `testscripts/linearizable.txt`.

use super::{check_all, shown};
use crate::consistency::linearizable::prepare::Prepared;
use crate::objects::register::Register;
use crate::testing::table_rows;
use crate::{Checker, Linearizable, Report, Verdict};
use history::{Value, text};

/// One line of the table.
struct Case<'t> {
    id: &'t str,
    initial: Option<Value>,
    history: history::History,
    expected: &'t str,
}

fn cases() -> Vec<Case<'static>> {
    let table = include_str!("../../../../testscripts/linearizable.txt");
    let case = |fields: Vec<&'static str>| {
        let [id, initial, history, expected, _why] = fields[..] else { panic!("{fields:?}") };
        let initial = if initial != "nil" { Some(Value(initial.parse().expect(id))) } else { None };
        Case { id, initial, history: text::parse(history).expect(id), expected }
    };
    table_rows(table).map(case).collect()
}

fn report(case: &Case<'_>) -> Report {
    Linearizable::new(Register { initial: case.initial }).report(&case.history)
}

#[test]
fn every_named_history_has_the_verdict_of_the_table() {
    let mut failures = Vec::new();
    for case in cases() {
        let report = report(&case);
        let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
        let vacuous = report.summary.starts_with("vacuous");
        let found =
            if vacuous || report.verdict == Verdict::Valid { "yes".to_owned() } else { names.join(", ") };
        for anomaly in &report.anomalies {
            assert!(!anomaly.events.is_empty() && anomaly.events.is_sorted(), "{}", case.id);
        }
        if found != case.expected {
            failures.push(format!("{} {}: {found}, not {}", case.id, shown(&case.history), case.expected));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(cases().len() >= 36);
}

#[test]
fn every_algorithm_that_applies_agrees_with_the_table() {
    let mut by_unique = 0;
    for case in cases() {
        let prepared = Prepared::of(&Register::default(), &case.history).unwrap();
        for place in (0..prepared.objects.len()).filter(|_| prepared.impossible.is_empty()) {
            by_unique += usize::from(check_all(case.initial, &prepared.items(place), case.expected == "yes"));
        }
    }
    assert!(by_unique >= 30, "{by_unique} keys decided by unique values");
}
