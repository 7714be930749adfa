//! The histories with known verdicts in `testscripts/append.txt` and `testscripts/isolation.txt`.

use super::oracle::{Respect, serializable, snapshot};
use super::txn::txns;
use crate::testing::table_rows;
use crate::{Checker, Isolation, ListAppend, Verdict};
use history::{History, text};

/// Returns the verdict on a model: `ok`, `no`, or why it is unknown.
fn verdict_of(history: &History, expect: Isolation) -> String {
    let report = ListAppend::new(expect).report(history);
    match report.verdict {
        Verdict::Valid => "ok".to_owned(),
        Verdict::Invalid => "no".to_owned(),
        Verdict::Unknown => report.summary,
    }
}

/// Returns every kind of anomaly found, whatever the expected model.
fn anomalies(history: &History) -> String {
    let report = ListAppend::default().report(history);
    let mut names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
    for anomaly in &report.anomalies {
        assert!(!anomaly.events.is_empty() && anomaly.events.is_sorted(), "{anomaly:?}");
        assert!(!anomaly.story.contains("the data show it"), "{anomaly:?}");
    }
    names.sort_by_key(|name| name.to_lowercase());
    names.dedup();
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

#[test]
fn histories_of_lists_have_the_verdicts_of_the_table() {
    use Isolation::*;
    let models = [
        SnapshotIsolation,
        StrongSnapshotIsolation,
        Serializable,
        StrongSessionSerializable,
        StrictSerializable,
    ];
    let mut wrong = Vec::new();
    let mut count = 0;
    for fields in table_rows(include_str!("../../../testscripts/append.txt")) {
        let [id, text, expected, verdicts @ .., _why] = &fields[..] else { panic!("{fields:?}") };
        let history = text::parse(text).expect(text);
        let mut named: Vec<&str> = expected.split(", ").collect();
        named.sort_by_key(|name| name.to_lowercase());
        if anomalies(&history) != named.join(", ") {
            wrong.push(format!("{id} {text}: {}, not {}", anomalies(&history), named.join(", ")));
        }
        for (model, expected) in models.iter().zip(verdicts) {
            let verdict = verdict_of(&history, *model);
            // Nothing was read, or the order of appends that were never read is unknown.
            let verdict = if verdict.starts_with("vacuous") { "ok".to_owned() } else { verdict };
            if verdict != **expected {
                wrong.push(format!("{id} {text}, {model}: {verdict}, not {expected}"));
            }
        }
        count += 1;
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(count, 39);
}

#[test]
fn the_oracles_agree_with_the_table_of_lists() {
    for fields in table_rows(include_str!("../../../testscripts/append.txt")) {
        let [id, text, _, si, strong_si, ser, session, strict, _why] = fields[..] else {
            panic!("{fields:?}")
        };
        let txns = txns(&text::parse(text).expect(text));
        let yes = |yes: bool| if yes { "ok" } else { "no" };
        assert_eq!(yes(snapshot(&txns, Respect::Nothing)), si, "{id}, SI");
        assert_eq!(yes(snapshot(&txns, Respect::Time)), strong_si, "{id}, strong SI");
        assert_eq!(yes(serializable(&txns, Respect::Nothing)), ser, "{id}, SER");
        assert_eq!(yes(serializable(&txns, Respect::Sessions)), session, "{id}, session SER");
        assert_eq!(yes(serializable(&txns, Respect::Time)), strict, "{id}, strict SER");
    }
}
