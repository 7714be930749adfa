//! Random small histories of lists, compared with the oracles.

use super::oracle::{RESPECTS, serializable, snapshot};
use super::random::histories;
use super::txn::history;
use super::{cases, tally};
use crate::testing::script::script;
use crate::testing::{anomaly_names, measure};
use crate::{Checker, Isolation, ListAppend, Verdict};
use history::text;

#[test]
fn random_histories_of_lists_agree_with_the_oracles() {
    use Isolation::*;
    let serial = [Serializable, StrongSessionSerializable, StrictSerializable];
    let snapshots = [SnapshotIsolation, StrongSessionSnapshotIsolation, StrongSnapshotIsolation];
    let counts = tally(cases(10_000), 1, |case, rng| {
        let mut counts = [0u64; 4];
        let txns = histories(rng, true);
        let history = history(&txns);
        for (model, respect) in serial.into_iter().chain(snapshots).zip(RESPECTS.into_iter().cycle()) {
            let expected = match serial.contains(&model) {
                true => serializable(&txns, respect),
                false => snapshot(&txns, respect),
            };
            let report = ListAppend::new(model).report(&history);
            let verdict = report.verdict;
            let context = || format!("case {case}, {model}, {expected}: {} {txns:#?}", report.summary);
            let vacuous = report.summary.starts_with("vacuous");
            assert!(verdict != Verdict::Unknown || vacuous, "{}", context());
            assert_eq!(verdict != Verdict::Invalid, expected, "{}", context());
            counts[2 * usize::from(expected) + usize::from(serial.contains(&model))] += 1;
        }
        counts
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 4), "one-sided: {counts:?}");
}

/// Read committed allows a transaction to read several versions of a list, but none of them may be
/// uncommitted.
#[test]
fn every_read_of_a_transaction_is_checked_for_read_committed() {
    for (text, expected) in [
        ("A:[ax1]; B:[rx rx1]", ""),
        ("A:[ax1 ax2][0,3]; B:[rx rx1][1,2]", "G1b"),
        ("A:[ax1 ax2][0,3]; B:[ax3 rx1][1,2]; C:[rx1,2,3]", "G1b"),
        ("A:[ax1 rx1,2][0,2]; B:[ax2][1,3]", "G1c"),
    ] {
        let checker = ListAppend::new(Isolation::ReadCommitted);
        let report = checker.report(&text::parse(text).unwrap());
        assert_eq!(anomaly_names(&report), expected, "{text}: {}", report.summary);
        assert!(report.anomalies.iter().all(|anomaly| !anomaly.story.contains("the data show it")), "{text}");
    }
}

#[test]
fn appends_that_were_never_read_are_counted_one_by_one() {
    for (text, count) in [("A:[ax1 ax2 ay1]; B:[rx]; C:[ax3]!", "3"), ("A:[ax1 ax2]; B:[rx1,2]", "0")] {
        let report = ListAppend::default().report(&text::parse(text).unwrap());
        assert_eq!(measure(&report, "committed appends never read"), Some(count), "{text}");
    }
}

#[test]
fn results_that_no_list_can_have_are_refused() {
    let report = ListAppend::default().report(&script("A txn r1=5"));
    assert_eq!(report.verdict, Verdict::Unknown);
    assert!(report.summary.contains("5 is not a result of reading a list"), "{}", report.summary);
}
