//! Every level on lists and on registers, compared with its definition.

use super::definitions::holding;
use super::oracle::{Respect, serializable, snapshot};
use super::txn::{self, Txn};
use super::{cases, random, replicas, tally};
use crate::synthetic::replicated::{self, Lag};
use crate::synthetic::transactions::{Database, Objects, Shape, simulate};
use crate::testing::txn_checker;
use crate::{Checker, Isolation, ListAppend, Report, Verdict};
use history::{History, text};

const LEVELS: usize = Isolation::ALL.len();

fn check(level: Isolation, lists: bool, history: &History) -> Report {
    let report = txn_checker(level, lists).report(history);
    for anomaly in &report.anomalies {
        let is_explained = !anomaly.story.contains("the data show it") && anomaly.rule().is_some();
        assert!(is_explained && !anomaly.events.is_empty(), "{level}: {anomaly:?}");
    }
    report
}

/// Checks a history at every level, and returns for each whether its definition holds.
fn compare(txns: &[Txn], lists: bool, levels: &[Isolation]) -> Vec<bool> {
    let history = txn::history(txns);
    let holds = holding(txns, lists, levels);
    for (level, holds) in levels.iter().zip(&holds) {
        let report = check(*level, lists, &history);
        let agrees = match report.verdict {
            Verdict::Valid => *holds,
            Verdict::Invalid => !holds,
            Verdict::Unknown if report.summary.starts_with("vacuous") => *holds,
            // Elle's read uncommitted allows lists that have no order of versions, and Adya's has no such
            // histories.
            Verdict::Unknown => {
                !holds
                    && !level.implies(Isolation::ReadCommitted)
                    && report.summary.contains("disagree on the order")
            }
        };
        assert!(agrees, "{level} holds: {holds}, but {report}\n{txns:?}");
    }
    holds
}

/// Returns whether the same histories without predicates and start times satisfy both levels.
fn are_equivalent(one: Isolation, other: Isolation, lists: bool) -> bool {
    use Isolation::*;
    // Every order of the versions of registers fits their reads if these may be dirty.
    let dirty: &[Isolation] =
        if lists { &[] } else { &[ReadUncommitted, StrongSessionReadUncommitted, StrongReadUncommitted] };
    let classes = [
        &[ConsistentView, ForwardConsistentView, ParallelSnapshotIsolation],
        &[RepeatableRead, Serializable][..],
        dirty,
    ];
    classes.iter().any(|class| [one, other].iter().all(|level| class.contains(level)))
}

/// Compares random histories with the definitions. With enough of them, it also requires that they tell any
/// two levels apart.
fn random_histories_agree(lists: bool) {
    let levels = Isolation::ALL;
    let count = cases(tiers::scaled(10_000, 100_000));
    assert_eq!(levels.len(), LEVELS);
    // For each pair of levels, the number of histories that satisfy the first but not the second.
    let only = tally::<{ LEVELS * LEVELS }>(count, 44, |case, rng| {
        let txns = if case % 4 == 0 { random::histories(rng, lists) } else { replicas::history(rng, lists) };
        let holds = compare(&txns, lists, &levels);
        let by_execution = [
            (Isolation::StrictSerializable, serializable(&txns, Respect::Time)),
            (Isolation::SnapshotIsolation, snapshot(&txns, Respect::Nothing)),
        ];
        for (model, expected) in by_execution {
            let place = levels.iter().position(|level| *level == model).unwrap();
            assert_eq!(holds[place], expected, "the oracles disagree on {model}: {txns:?}");
        }
        std::array::from_fn(|pair| {
            let one = pair / LEVELS;
            let other = pair % LEVELS;
            u64::from(holds[one] && (one == other || !holds[other]))
        })
    });

    for (one, level) in levels.iter().enumerate() {
        let valid = only[one * LEVELS + one];
        println!("{level}: {valid} of {count} valid");
        let least_invalid = if level.implies(Isolation::ReadCommitted) { count / 50 } else { count / 1_000 };
        assert!(
            valid >= count / 10 && count - valid >= least_invalid,
            "{level}: {valid} of {count} are valid"
        );
        for (other, next) in levels.iter().enumerate().filter(|(other, _)| *other != one) {
            let apart = only[one * LEVELS + other];
            if level.implies(*next) || are_equivalent(*level, *next, lists) {
                assert_eq!(apart, 0, "{level} does not imply {next}");
            } else if next.implies(*level) && count >= 50_000 {
                assert!(apart >= count / 10_000, "only {apart} histories are {level} but not {next}");
            }
        }
    }
}

#[test]
fn random_histories_of_lists_agree_with_the_definition_of_every_level() {
    random_histories_agree(true);
}

#[test]
fn random_histories_of_registers_agree_with_the_definition_of_every_level() {
    random_histories_agree(false);
}

/// Histories, each with a level that it violates, the anomaly, and a level that it satisfies.
const SEPARATIONS: &[(&str, &str, &str, &str)] = &[
    // Half of a transaction is seen.
    ("A:[ax1 ay1]; B:[rx1 ry]; C:[rx1 ry1]", "read-atomic", "non-monotonic-read", "read-committed"),
    ("A:[ax1 ay1]; B:[rx1 ry]", "monotonic-atomic-view", "vanished-transaction", "cursor-stability"),
    (
        "A:[ax1 ay1]; B:[ax2]; C:[rx1,2 ry]",
        "rc-atomic-visibility",
        "non-monotonic-read",
        "strong-read-committed",
    ),
    ("A:[ax1 ay1]; B:[ax2]; C:[ry rx1,2]", "read-atomic", "fractured-read", "monotonic-snapshot-read"),
    ("A:[ax1 ay1]; B:[ax2 rx1,2 ry]", "mav", "vanished-transaction", "read-committed"),
    ("A:[ax1 ay1]; B:[rx1 ry]; C:[rx1 ry1]", "monotonic-view", "G-monotonic", "read-committed"),
    ("A:[wx1 wy1]; B:[rx1 ry=nil]", "monotonic-atomic-view", "vanished-transaction", "read-committed"),
    ("A:[wx1 wy1]; B:[ry=nil rx1]", "read-atomic", "fractured-read", "monotonic-atomic-view"),
    ("A:[wx1 wy1]; B:[wx2 wy2]; C:[rx1 ry2]", "repeatable-read", "no-order", "monotonic-snapshot-read"),
    ("A:[wx1 wy1]; B:[wx2 wy2]; C:[rx1 ry2]", "psi", "G-single", "monotonic-atomic-view"),
    ("A:[wx1 wy1]; B:[wx2 wy2]; C:[rx1 ry2 rx1]", "mav", "vanished-transaction", "cursor-stability"),
    // A cause is missed.
    ("A:[ax1]; A:[rx]; B:[rx1]", "causal", "fractured-read", "serializable"),
    ("A:[ax1]; A:[ay1]; A:[az1]; B:[rz1 rx]", "causal", "causality-violation", "read-atomic"),
    ("A:[ax1]; B:[rx1 ay1]; C:[ry1 rx]", "causal", "causality-violation", "update-atomic"),
    ("A:[ax1]; B:[rx1]; B:[rx]", "causal", "causality-violation", "read-atomic"),
    ("A:[wx1]; B:[rx1 wy1]; C:[ry1 rx=nil]", "pl-2l", "G-monotonic", "read-atomic"),
    // Writers do not see each other.
    ("A:[ax1 ay1]; B:[ry ax2]; C:[rx1,2]", "update-atomic", "write-conflict", "prefix"),
    ("A:[ax1]; B:[rx ax2]; C:[rx1,2]", "cursor-stability", "G-cursor", "prefix"),
    ("A:[rx=nil wx1 wy1]; B:[ry=nil wy2 wx2]", "cursor-stability", "G-cursor", "prefix"),
    ("A:[ry ax1 az1]; B:[rz ax2 ay1]", "consistent-view", "G-single", "cursor-stability"),
    // There is no single order.
    ("A:[ax1]; B:[ay1]; C:[rx1 ry]; D:[rx ry1]", "prefix", "no-prefixes", "causal"),
    ("A:[ax1]; B:[ay1]; C:[rx1 ry]; D:[ry1 rx]", "pl-msr", "G-MSR", "update-serializable"),
    ("A:[rx ay1]; B:[ry ax1]; C:[rx1 ry1]", "update-serializable", "G-update", "prefix"),
    ("A:[rx=nil wy1]; B:[wx1]; C:[rx1 ry=nil]", "update-serializable", "G-update", "snapshot-isolation"),
    // A transaction's own write is missed.
    ("A:[ay1]; B:[ax7 ry1 rx]", "repeatable-read", "internal", "read-committed"),
    ("A:[wx1]; B:[wx2 rx1]", "consistent-view", "internal", "read-committed"),
    ("A:[ax1 rx]", "cursor-stability", "missed-own-write", "read-committed"),
    ("A:[wx1 wx2 rx1]", "rc-atomic-visibility", "missed-own-write", "strong-read-committed"),
    // An element of a failed transaction hides the order of the others.
    (
        "A:[ax9]!; B:[rx9]; C:[ax1]; D:[ax2]; B:[rx2,1]",
        "strong-read-uncommitted",
        "G0-realtime",
        "read-uncommitted",
    ),
];

#[test]
fn each_level_is_told_from_its_neighbours() {
    let levels = Isolation::ALL;
    for (text, violated, anomaly, satisfied) in SEPARATIONS {
        let history = text::parse(text).expect(text);
        let lists = !text.contains('w');
        let report = check(violated.parse().unwrap(), lists, &history);
        assert_eq!(report.anomalies.first().map(|one| one.name.as_str()), Some(*anomaly), "{text}: {report}");
        let report = check(satisfied.parse().unwrap(), lists, &history);
        assert_eq!(report.verdict, Verdict::Valid, "{text}: {report}");
        compare(&txn::txns(&history), lists, &levels);
    }
}

#[test]
fn a_list_must_not_lack_an_earlier_append_of_a_transaction_that_it_shows() {
    let report = check(Isolation::ReadUncommitted, true, &text::parse("A:[ax1 ax2]; B:[rx2]").unwrap());
    assert!(report.anomalies[0].story.contains("saw 2 in k0 without the element"), "{report}");
}

#[test]
fn a_check_that_runs_out_of_time_is_unknown() {
    let history = text::parse("A:[ax1]; B:[ay1]; C:[rx1 ry]; D:[rx ry1]").unwrap();
    let budget = crate::Budget::new(std::time::Duration::ZERO, 1 << 30);
    let report = ListAppend::new(Isolation::Causal).check(&history, &budget);
    assert!(report.verdict == Verdict::Unknown && report.summary.contains("--time-budget"), "{report}");
}

/// Long histories need several batches of missed writes and several rounds of the search, which small ones
/// never do.
#[test]
fn long_histories_of_snapshot_isolation_satisfy_exactly_the_levels_that_it_implies() {
    let txns = tiers::scaled(400, 2_000);
    for (objects, lists) in [(Objects::Lists, true), (Objects::Registers, false)] {
        let history = simulate(Shape { txns, objects, database: Database::Snapshot, planted: false }, 1);
        let stale = simulate(Shape { txns, objects, database: Database::Stale(3), planted: false }, 1);
        for level in Isolation::ALL {
            let holds = Isolation::StrongSnapshotIsolation.implies(level);
            let report = check(level, lists, &history);
            assert_eq!(
                report.verdict,
                if holds { Verdict::Valid } else { Verdict::Invalid },
                "{level}: {report}"
            );
            if level.requires_own_writes() {
                assert_eq!(check(level, lists, &stale).verdict, Verdict::Invalid, "{level}, {objects:?}");
            }
        }
    }
}

/// The search for an execution on registers is left out: it is slow here, and has its own tests.
#[test]
fn long_histories_with_lagging_reads_satisfy_the_levels_of_their_database() {
    let txns = tiers::scaled(500, 2_000);
    for (objects, lists) in [(Objects::Lists, true), (Objects::Registers, false)] {
        for lag in Lag::ALL {
            let history = replicated::simulate(txns, objects, lag, 1);
            for level in Isolation::ALL.into_iter().filter(|level| lists || level.execution().is_none()) {
                let report = check(level, lists, &history);
                let agrees = match report.verdict {
                    // Registers hide the order of their versions, and another order may satisfy more levels.
                    Verdict::Valid => lag.guarantees(level) || !lists,
                    Verdict::Invalid => !lag.guarantees(level),
                    Verdict::Unknown => false,
                };
                assert!(agrees, "{objects:?}, {lag:?}, {level}: {}", report.summary);
            }
        }
    }
}
