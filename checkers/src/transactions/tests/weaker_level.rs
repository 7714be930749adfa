//! Compares the weaker level that an invalid report names with brute force.

use super::oracle::{self, Respect};
use super::{cases, random, tally, txn};
use crate::testing::script::script;
use crate::testing::txn_checker;
use crate::{Checker, Isolation, RwRegister, Verdict};

#[test]
fn the_level_that_is_said_to_hold_is_the_strongest_that_brute_force_finds() {
    let [strong, weak, none] = tally(cases(4_000), 43, |case, rng| {
        let lists = case % 2 == 0;
        let txns = random::histories(rng, lists);
        let history = txn::history(&txns);
        let check = |level| txn_checker(level, lists).report(&history);
        let report = check(Isolation::StrictSerializable);
        let named = report.summary.strip_suffix(" holds").and_then(|rest| rest.rsplit(' ').next());
        let named: Option<Isolation> = named.map(|name| name.parse().unwrap());
        if report.verdict != Verdict::Invalid {
            assert_eq!(named, None, "{report}");
            return [0; 3];
        }
        let by_force = [
            (Isolation::StrongSessionSerializable, oracle::serializable(&txns, Respect::Sessions)),
            (Isolation::StrongSnapshotIsolation, oracle::snapshot(&txns, Respect::Time)),
            (Isolation::StrongSessionSnapshotIsolation, oracle::snapshot(&txns, Respect::Sessions)),
            (Isolation::Serializable, oracle::serializable(&txns, Respect::Nothing)),
            (Isolation::SnapshotIsolation, oracle::snapshot(&txns, Respect::Nothing)),
        ];
        let strongest = by_force.iter().find(|(_, holds)| *holds).map(|(level, _)| *level);
        let strong = named.filter(|level| level.implies(Isolation::SnapshotIsolation));
        assert_eq!(strong, strongest, "{txns:?}: {report}");
        assert!(named.is_none_or(|level| check(level).verdict == Verdict::Valid), "{txns:?}: {report}");
        [strong.is_some(), named != strong, named.is_none()].map(u64::from)
    });
    assert!([strong, weak, none].iter().all(|count| *count > cases(4_000) / 100), "{strong} {weak} {none}");
}

#[test]
fn known_anomalies_leave_the_expected_level() {
    for (text, end) in [
        ("A txn r1=nil w2=1 (; B txn r2=nil w1=2; A )", "; strong-snapshot-isolation holds"),
        ("A txn w1=1; B txn r1=nil", "; strong-session-serializable holds"),
        ("A txn w1=1; A txn r1=nil", "; serializable holds"),
        ("A txn r1=nil w1=1; B txn r1=nil w1=2", "; prefix holds"),
        ("A txn w1=1 w2=1; B txn r1=1 r2=nil", "; read-committed holds"),
        ("A txn w1=1 !; B txn r1=1", "G1a"),
    ] {
        let report = RwRegister::default().report(&script(text));
        assert!(report.summary.ends_with(end), "{text}: {report}");
    }
}
