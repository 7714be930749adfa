//! Timestamps of commits: what they prove, and what they do not.

use super::oracle::{RESPECTS, serializable, snapshot};
use super::random::histories;
use super::txn::history;
use super::{cases, tally};
use crate::testing::{measure, txn_checker};
use crate::{Isolation, Verdict};
use history::{Event, History, ProcessId, Rng, Stamp, text};
use std::collections::BTreeMap;

/// Returns the history with these timestamps for its ok transactions, in the order of their completions.
fn stamped(history: &History, mut stamps: impl Iterator<Item = Option<Stamp>>) -> History {
    let mut stamped = History::new();
    for entry in history.entries() {
        if let Event::Complete { process, outcome } = &entry.event
            && outcome.is_ok()
            && let Some(stamp) = stamps.next().flatten()
        {
            stamped.push(entry.time, Event::Stamped { process: *process, stamp }).unwrap();
        }
        stamped.push(entry.time, entry.event.clone()).unwrap();
    }
    stamped
}

const PROOF: &str = "their order explains everything";

fn checked(text: &str, stamps: &[(Option<u64>, u64)], expect: Isolation) -> (Verdict, String) {
    let lists = text.contains('a');
    let stamps = stamps.iter().map(|(start, commit)| Some(Stamp { start: *start, commit: *commit }));
    let history = stamped(&text::parse(text).expect(text), stamps);
    let report = txn_checker(expect, lists).report(&history);
    (report.verdict, measure(&report, "timestamps").unwrap_or_default().to_owned())
}

#[test]
fn timestamps_may_prove_a_history_valid_but_never_invalid() {
    use Isolation::*;
    let proof = PROOF;
    let unwritten = "no transaction before it wrote k0";
    let skew = "T1: rx=nil wy1 [0,2]; T2: ry=nil wx1 [1,3]";
    let both = [(Some(1), 3), (Some(2), 4)];
    let serial = [(None, 1), (None, 2)];
    for (text, stamps, expect, verdict, explanation) in [
        ("T1: wx1; T2: rx1", &serial[..], Serializable, Verdict::Valid, proof),
        ("T1: ax1; T2: rx1", &serial[..], Serializable, Verdict::Valid, proof),
        // The order of the timestamps is not the one that explains the reads.
        ("T1: rx1 [0,1]; T2: wx1 [2,3]", &serial, Serializable, Verdict::Valid, unwritten),
        ("T1: rx1 [0,1]; T2: ax1 [2,3]", &serial, Serializable, Verdict::Valid, unwritten),
        (
            "T1: wx1; T2: wx2; T3: rx2",
            &[(None, 2), (None, 1), (None, 3)],
            Serializable,
            Verdict::Valid,
            "T2 is p101",
        ),
        (skew, &both, SnapshotIsolation, Verdict::Valid, proof),
        (skew, &both, Serializable, Verdict::Invalid, "its part 1 (read k1 nil) does not fit"),
        (skew, &serial, SnapshotIsolation, Verdict::Valid, "they lack start times"),
        (
            skew,
            &[(Some(1), 2), (Some(2), 4)],
            SnapshotIsolation,
            Verdict::Valid,
            "they are not the order of commits: T1 is p102",
        ),
        (
            "T1: wx1 [0,2]; T2: wx2 ry=nil [1,3]",
            &both,
            SnapshotIsolation,
            Verdict::Valid,
            "another transaction wrote k0",
        ),
        (
            "T1: wx1 [0,1]; T2: wy2 [2,3]; T3: rx1 [4,5]",
            &[(None, 2), (None, 1), (None, 3)],
            StrictSerializable,
            Verdict::Valid,
            "precedes it in this order was invoked: T2 is p102",
        ),
        (
            "T1: wx1; T2: rx1",
            &[(Some(2), 1), (Some(3), 3)],
            SnapshotIsolation,
            Verdict::Valid,
            "its start timestamp is after its commit",
        ),
        (
            "T1: wx1; T2: rx1",
            &serial[..1],
            Serializable,
            Verdict::Valid,
            "1 of 2 transactions that took effect have no timestamp",
        ),
        ("T1: wx1; T2: rx1", &serial, ReadCommitted, Verdict::Valid, ""),
        ("T1: wx1; T2: rx1", &[], Serializable, Verdict::Valid, ""),
        // A transaction that begins at the instant of a commit sees it.
        ("T1: wx1; T2: rx1", &[(None, 1), (None, 1)], Serializable, Verdict::Valid, proof),
        ("T1: rx1; T2: wx1", &[(None, 1), (None, 1)], Serializable, Verdict::Valid, proof),
        ("T1: wx1; T2: rx1 wy1", &[(Some(1), 2), (Some(2), 3)], SnapshotIsolation, Verdict::Valid, proof),
    ] {
        let (actual, value) = checked(text, stamps, expect);
        assert!(value.contains(explanation) && value.is_empty() == explanation.is_empty(), "{text}: {value}");
        assert_eq!(actual, verdict, "{text}");
    }
}

/// Returns random timestamps within the transactions, or shuffled ones, some of them missing.
fn times(history: &History, rng: &mut Rng) -> Vec<Option<Stamp>> {
    let mut began = BTreeMap::<ProcessId, u64>::new();
    let mut stamps = Vec::new();
    let starts = rng.permille(500);
    let shuffled = rng.permille(600);
    for (at, entry) in history.entries().iter().enumerate() {
        match &entry.event {
            Event::Invoke { process, .. } => drop(began.insert(*process, 2 * at as u64)),
            Event::Complete { process, outcome } if outcome.is_ok() => {
                let from = began[process];
                let to = 2 * at as u64;
                let (from, to) = if shuffled { (0, 20) } else { (from, to) };
                let one = rng.between(from, to);
                let other = rng.between(from, to);
                let start = if starts { Some(one.min(other)) } else { None };
                let missing = rng.permille(20);
                stamps.push((!missing).then_some(Stamp { start, commit: one.max(other) }));
            }
            _ => {}
        }
    }
    stamps
}

#[test]
fn timestamps_change_no_verdict_except_from_unknown_to_valid() {
    use Isolation::*;
    let serial = [Serializable, StrongSessionSerializable, StrictSerializable];
    let snapshots = [SnapshotIsolation, StrongSessionSnapshotIsolation, StrongSnapshotIsolation];
    let counts = tally(cases(10_000), 11, |case, rng| {
        let mut counts = [0u64; 4];
        let lists = case % 2 == 0;
        let txns = histories(rng, lists);
        let plain = history(&txns);
        let with_stamps = stamped(&plain, times(&plain, rng).into_iter());
        for (model, respect) in serial.into_iter().chain(snapshots).zip(RESPECTS.into_iter().cycle()) {
            let checker = txn_checker(model, lists);
            let without = checker.report(&plain);
            let with = checker.report(&with_stamps);
            let context = || format!("case {case}, {model}: {:?} {txns:#?}", measure(&with, "timestamps"));
            let proof = measure(&with, "timestamps") == Some(PROOF);
            let helped = proof && without.verdict == Verdict::Unknown && with.verdict == Verdict::Valid;
            assert!(with.verdict == without.verdict || helped, "{}", context());
            if proof {
                let possible = match serial.contains(&model) {
                    true => serializable(&txns, respect),
                    false => snapshot(&txns, respect),
                };
                assert!(possible && with.verdict != Verdict::Invalid, "{}", context());
            }
            let rejected = measure(&with, "timestamps")
                .is_some_and(|value| value.starts_with("they are not the order of commits"));
            counts[0] += u64::from(proof && serial.contains(&model));
            counts[1] += u64::from(proof && snapshots.contains(&model));
            counts[2] += u64::from(rejected && with.verdict == Verdict::Valid);
            counts[3] += u64::from(rejected && with.verdict == Verdict::Invalid);
        }
        counts
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 20), "one-sided: {counts:?}");
}
