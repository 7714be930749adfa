//! Compares the verdicts on registers that get the same few values again and again with brute force.

use super::oracle::{self, Respect};
use super::txn::{self, OracleMop};
use super::{cases, random, tally};
use crate::testing::script::script;
use crate::{Checker, Isolation, RwRegister, Verdict};
use history::{Call, Event, History, Key, NodeId, Outcome, ProcessId, Reply, Time, Value};

#[test]
fn verdicts_on_repeated_values_agree_with_brute_force() {
    let [valid, searched] = tally(cases(6_000), 41, |_, rng| {
        let mut txns = random::histories(rng, false);
        for mop in txns.iter_mut().flat_map(|txn| &mut txn.mops) {
            if let OracleMop::Write(_, value) | OracleMop::Read(_, Some(value)) = mop {
                *value %= 2;
            }
        }
        let history = txn::history(&txns);
        let weak = RwRegister::new(Isolation::Serializable).report(&history);
        if weak.verdict != Verdict::Unknown {
            let expected = oracle::serializable(&txns, Respect::Nothing);
            assert_eq!(weak.verdict == Verdict::Valid, expected, "{txns:?}: {weak}");
        }
        let strict = RwRegister::default().report(&history);
        if !strict.summary.starts_with("vacuous") {
            let expected =
                if oracle::serializable(&txns, Respect::Time) { Verdict::Valid } else { Verdict::Invalid };
            assert_eq!(strict.verdict, expected, "{txns:?}: {strict}");
        }
        [strict.verdict == Verdict::Valid, strict.to_string().contains("whichever write")].map(u64::from)
    });
    assert!(
        valid > cases(6_000) / 10 && searched > cases(6_000) / 50,
        "{valid} valid, {searched} refuted by a search"
    );
}

#[test]
fn a_value_may_be_written_again_and_may_be_the_initial_one() {
    use Verdict::{Invalid, Unknown, Valid};
    let start = "A txn w1=5 w2=5; A txn w1=6; B txn w1=5";
    for (text, initial, expect, verdict) in [
        (format!("{start}; C txn r1=5 r2=5"), None, Isolation::StrictSerializable, Valid),
        (format!("{start}; C txn r1=5 r2=5"), None, Isolation::Causal, Valid),
        (format!("{start}; C txn r1=6 r2=5"), None, Isolation::StrictSerializable, Invalid),
        (format!("{start}; C txn r1=6 r2=5"), None, Isolation::Serializable, Unknown),
        (
            "A txn r1=0 w1=1; B txn r1=1 w1=0; A txn r1=0".to_owned(),
            Some(0),
            Isolation::StrictSerializable,
            Valid,
        ),
        ("A txn w1=0; B txn w1=1; A txn r1=0".to_owned(), Some(0), Isolation::StrictSerializable, Invalid),
    ] {
        let mut history = History::new();
        if let Some(value) = initial.map(Value) {
            let process = ProcessId::INITIAL_VALUES;
            let call = Call::Write { key: Key(1), value };
            history.push(Time(0), Event::Invoke { process, node: NodeId(0), call }).unwrap();
            history.push(Time(0), Event::Complete { process, outcome: Outcome::Ok(Reply::Done) }).unwrap();
        }
        for entry in script(&text).entries() {
            history.push(entry.time, entry.event.clone()).unwrap();
        }
        let report = RwRegister::new(expect).report(&history);
        assert_eq!(report.verdict, verdict, "{text}, {expect}: {report}");
    }
}

#[test]
fn a_long_history_is_explained_by_its_last_transactions_before_the_violation() {
    let rounds = "A txn w1=0 w2=0; B txn w1=1 w2=1; ".repeat(100);
    let report = RwRegister::default().report(&script(&format!("{rounds}C txn r1=1 r2=0; {rounds}")));
    assert_eq!(report.verdict, Verdict::Invalid, "{report}");
    assert_eq!(report.anomalies[0].events, (370..402).collect::<Vec<usize>>());
}

#[test]
fn a_read_that_no_order_explains_is_found_although_values_repeat() {
    for (rest, name) in [
        ("C txn r1=41", "garbage-read"),
        ("C txn w1=6 r1=5", "internal"),
        ("C txn w1=6 !; A txn r1=6", "G1a"),
    ] {
        let report = RwRegister::new(Isolation::Serializable)
            .report(&script(&format!("A txn w1=5; B txn w1=5; {rest}")));
        assert_eq!(Vec::from_iter(report.anomalies.iter().map(|it| &*it.name)), [name], "{report}");
    }
}
