//! Random small histories of registers, and the table `isolation.txt`, compared with the oracles.

use super::oracle::{RESPECTS, Respect, causally, prefixes, serializable, snapshot};
use super::random::histories;
use super::txn::{End, OracleMop, Txn, history, txns};
use super::{cases, tally};
use crate::synthetic::transactions::{Database, Objects, Shape, simulate, simulate_clients};
use crate::testing::{anomaly_names, table_rows};
use crate::transactions::phenomenon::Order;
use crate::transactions::register::runs;
use crate::{Budget, Checker, Isolation, RwRegister, Verdict};
use history::{History, text};

fn verdict_of(history: &History, expect: Isolation) -> (Verdict, String) {
    let report = RwRegister::new(expect).report(history);
    for anomaly in &report.anomalies {
        assert!(!anomaly.events.is_empty() && anomaly.events.is_sorted(), "{anomaly:?}");
    }
    (report.verdict, report.summary)
}

#[test]
fn initial_values_precede_all_transactions() {
    let verdict = |last: &str| {
        let start = "p4294967295:[wx0][0,1]; A:[wx1][2,3]; p4294967295:[wy0][4,5]; B:[rx1 wy1][6,7]; ";
        let history = text::parse(&format!("{start}{last}")).unwrap();
        verdict_of(&history, Isolation::Serializable).0
    };
    assert_eq!(verdict("C:[ry0 rx1][8,9]"), Verdict::Valid);
    assert_eq!(verdict("C:[ry1 rx0][8,9]"), Verdict::Invalid);
}

/// Read committed allows a transaction to miss its own write, but not to read what was never committed
/// instead.
#[test]
fn reads_after_own_writes_are_checked_for_read_committed() {
    for (text, expected) in [
        ("A:[wx1 rx1]", ""),
        ("A:[wx2]; B:[wx1 rx2]", ""),
        ("A:[wx2]!; B:[wx1 rx2]", "G1a"),
        ("A:[wx2 wx3][0,3]; B:[wx1 rx2][1,2]", "G1b"),
        ("A:[wx1 rx2][0,2]; B:[wx2 rx1][1,3]", "G1c"),
        ("A:[wx1 rx2 wx2]", "future-read"),
        ("A:[wx1 rx2]", "garbage-read"),
    ] {
        let checker = RwRegister::new(Isolation::ReadCommitted);
        let report = checker.report(&text::parse(text).unwrap());
        assert_eq!(anomaly_names(&report), expected, "{text}: {}", report.summary);
    }
}

#[test]
fn histories_of_registers_have_the_verdicts_of_the_table() {
    use Isolation::*;
    let models = [
        RcAtomicVisibility,
        ReadAtomic,
        Causal,
        PrefixConsistency,
        StrongSessionSnapshotIsolation,
        StrongSessionSerializable,
    ];
    let mut count = 0;
    let word = |holds| if holds { "ok" } else { "no" };
    for fields in table_rows(include_str!("../../../testscripts/isolation.txt")) {
        let [id, text, rc, ra, cc, pc, si, ser, _why] = fields[..] else { panic!("{fields:?}") };
        let history = text::parse(text).expect(text);
        let txns = txns(&history);
        for (model, expected) in models.into_iter().zip([rc, ra, cc, pc, si, ser]) {
            let (verdict, summary) = verdict_of(&history, model);
            assert_eq!(word(verdict == Verdict::Valid), expected, "{id}, {model}: {summary}");
            assert_ne!(verdict, Verdict::Unknown, "{id}, {model}: {summary}");
        }
        for (rule, expected) in [rc, ra, cc].into_iter().enumerate() {
            assert_eq!(word(causally(&txns, rule)), expected, "{id}, oracle {rule}");
        }
        assert_eq!(word(prefixes(&txns)), pc, "{id}, oracle of prefixes");
        assert_eq!(word(snapshot(&txns, Respect::Sessions)), si, "{id}, oracle of SI");
        assert_eq!(word(serializable(&txns, Respect::Sessions)), ser, "{id}, oracle of SER");
        count += 1;
    }
    assert_eq!(count, 17);
}

#[test]
fn random_histories_of_registers_agree_with_the_oracles() {
    use Isolation::*;
    let serial = [Serializable, StrongSessionSerializable, StrictSerializable];
    let snapshots = [SnapshotIsolation, StrongSessionSnapshotIsolation, StrongSnapshotIsolation];
    let counts = tally(cases(10_000), 2, |case, rng| {
        let mut counts = [0u64; 6];
        let txns = histories(rng, false);
        let history = history(&txns);
        for (model, respect) in serial.into_iter().chain(snapshots).zip(RESPECTS.into_iter().cycle()) {
            let expected = match serial.contains(&model) {
                true => serializable(&txns, respect),
                false => snapshot(&txns, respect),
            };
            let (verdict, summary) = verdict_of(&history, model);
            let context = || format!("case {case}, {model}, {expected}: {summary} {txns:#?}");
            assert!(verdict != Verdict::Unknown || summary.starts_with("vacuous"), "{}", context());
            assert_eq!(verdict != Verdict::Invalid, expected, "{}", context());
            counts[2 * usize::from(expected) + usize::from(serial.contains(&model))] += 1;
        }
        let expected = prefixes(&txns);
        let (verdict, summary) = verdict_of(&history, PrefixConsistency);
        let context = || format!("case {case}, prefix, {expected}: {summary} {txns:#?}");
        assert!(verdict != Verdict::Unknown || summary.starts_with("vacuous"), "{}", context());
        assert_eq!(verdict != Verdict::Invalid, expected, "{}", context());
        counts[4 + usize::from(expected)] += 1;
        counts
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 5), "one-sided: {counts:?}");
}

/// Each session writes a value and then reads that of the next session, which must have replaced its own. So
/// each version would have to come before itself.
#[test]
fn a_cycle_of_many_versions_is_a_violation() {
    for sessions in [3, 150] {
        let txn = |place: u32, mop: OracleMop| {
            let invoked = 2 * u64::from(place);
            Txn { process: place % sessions, invoked, completed: invoked + 1, end: End::Ok, mops: vec![mop] }
        };
        let write = |session: u32| txn(session, OracleMop::Write(0, i64::from(session)));
        let read = |session: u32| {
            let next = i64::from((session + 1) % sessions);
            txn(sessions + session, OracleMop::Read(0, Some(next)))
        };
        let all: Vec<Txn> = (0..sessions).map(write).chain((0..sessions).map(read)).collect();
        let (verdict, summary) = verdict_of(&history(&all), Isolation::StrongSessionSerializable);
        assert_eq!(verdict, Verdict::Invalid, "{sessions} sessions: {summary}");
    }
}

#[test]
fn a_serial_order_is_found_by_execution_if_there_is_one() {
    let counts = tally(cases(10_000), 8, |case, rng| {
        let txns = histories(rng, false);
        let context = history(&txns);
        let mut counts = [0u64; 2];
        for (order, respect) in Order::ALL.into_iter().zip(RESPECTS) {
            let expected = serializable(&txns, respect);
            assert_eq!(runs(&context, order), expected, "case {case}, {respect:?}: {txns:#?}");
            counts[usize::from(expected)] += 1;
        }
        counts
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 5), "one-sided: {counts:?}");
}

/// So many concurrent writes without reads that the first attempt is wrong somewhere and must backtrack.
#[test]
fn long_histories_of_a_strictly_serializable_database_are_executed_again() {
    tally(cases(20).min(1_000), 9, |case, rng| {
        let shape =
            Shape { txns: 2_000, objects: Objects::Registers, database: Database::Strict, planted: false };
        assert!(runs(&simulate(shape, rng.bits()), Order::Realtime), "case {case}");
        [1]
    });
}

#[test]
fn random_histories_agree_with_the_oracles_of_weak_models() {
    use Isolation::*;
    let counts = tally(cases(10_000), 3, |case, rng| {
        let mut counts = [0u64; 6];
        let mut txns = histories(rng, false);
        // These models are defined for committed transactions that agree with themselves.
        txns.retain(|txn| txn.end == End::Ok);
        if txns.iter().any(|txn| !agrees(txn)) {
            return counts;
        }
        let history = history(&txns);
        for (rule, model) in [RcAtomicVisibility, ReadAtomic, Causal].into_iter().enumerate() {
            let expected = causally(&txns, rule);
            let (verdict, summary) = verdict_of(&history, model);
            let context = || format!("case {case}, {model}, {expected}: {summary} {txns:#?}");
            assert!(verdict != Verdict::Unknown || summary.starts_with("vacuous"), "{}", context());
            let violated = verdict == Verdict::Invalid;
            // The axioms do not cover reads of versions that were never written, or that were overwritten.
            let direct = ["garbage", "G1", "future"].iter().any(|name| summary.contains(name));
            assert!(violated != expected || (violated && direct), "{}", context());
            counts[2 * rule + usize::from(expected)] += 1;
        }
        counts
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 50), "one-sided: {counts:?}");
}

/// Whether a transaction's reads agree with its own earlier reads and writes.
pub(super) fn agrees(txn: &Txn) -> bool {
    let mut held = std::collections::BTreeMap::new();
    txn.mops.iter().all(|mop| match mop {
        OracleMop::Write(key, value) => {
            held.insert(*key, Some(*value));
            true
        }
        OracleMop::Read(key, value) => *held.entry(*key).or_insert(*value) == *value,
        _ => true,
    })
}

/// So many clients that an execution is not enough, and so little memory that consequences are derived in
/// windows.
#[test]
#[ignore = "soak: checks thousands of transactions of 400 clients"]
fn soak_histories_of_many_clients_are_decided_with_little_memory() {
    let shape =
        Shape { txns: 4_000, objects: Objects::Registers, database: Database::Strict, planted: false };
    let budget = Budget::default().with_bytes(128 << 20);
    for seed in 0..2 {
        let history = simulate_clients(400, shape, seed);
        assert!(!runs(&history, Order::Realtime), "seed {seed}: an execution is enough");
        let report = RwRegister::default().check(&history, &budget);
        assert_eq!(report.verdict, Verdict::Valid, "seed {seed}: {report}");
    }
}
