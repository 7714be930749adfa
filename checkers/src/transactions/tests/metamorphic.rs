//! Relations between the verdicts of related histories.

use super::cases;
use super::random::histories;
use super::txn::{End, OracleMop, Txn, history};
use crate::testing::{edited, txn_checker};
use crate::{Isolation, Verdict};
use history::{Call, Event, History, Mop, MopResult, Outcome, Reply, Rng};

/// Returns the summary for each model that is violated, or an empty one unless `names` is set; `None` for the
/// others.
fn summaries(txns: &[Txn], lists: bool, names: bool) -> Vec<Option<String>> {
    let history = history(txns);
    let summary_of = |expect: Isolation| {
        let report = txn_checker(expect, lists).report(&history);
        let summary = if names { report.summary } else { String::new() };
        if report.verdict == Verdict::Invalid { Some(summary) } else { None }
    };
    Isolation::ALL.into_iter().map(summary_of).collect()
}

fn rename(mop: &OracleMop) -> OracleMop {
    let value = |value: i64| 1_000 - 7 * value;
    match mop {
        OracleMop::Append(key, new) => OracleMop::Append(9 - key, value(*new)),
        OracleMop::List(key, list) => OracleMop::List(9 - key, list.iter().copied().map(value).collect()),
        OracleMop::Write(key, new) => OracleMop::Write(9 - key, value(*new)),
        OracleMop::Read(key, held) => OracleMop::Read(9 - key, held.map(value)),
    }
}

#[test]
fn names_do_not_matter() {
    let rng = Rng::new(4);
    for case in 0..cases(9_000) / 30 {
        for lists in [true, false] {
            let txns = histories(&mut rng.split(&case.to_string()), lists);
            let mut renamed = txns.clone();
            for txn in &mut renamed {
                txn.mops = txn.mops.iter().map(rename).collect();
                txn.process = 50 - txn.process;
            }
            assert_eq!(
                summaries(&txns, lists, true),
                summaries(&renamed, lists, true),
                "case {case}: {txns:#?}"
            );
        }
    }
}

#[test]
fn transactions_on_other_objects_do_not_matter() {
    let rng = Rng::new(5);
    for case in 0..cases(9_000) / 30 {
        for lists in [true, false] {
            let txns = histories(&mut rng.split(&case.to_string()), lists);
            let mut more = txns.clone();
            let mops = match lists {
                true => vec![OracleMop::Append(77, 5), OracleMop::List(77, vec![5])],
                false => vec![OracleMop::Write(77, 5), OracleMop::Read(77, Some(5))],
            };
            more.push(Txn { process: 99, invoked: 100, completed: 101, end: End::Ok, mops });
            assert_eq!(
                summaries(&txns, lists, true),
                summaries(&more, lists, true),
                "case {case}: {txns:#?}"
            );
        }
    }
}

#[test]
fn a_read_of_unknown_result_is_equivalent_to_none() {
    let rng = Rng::new(7);
    for case in 0..cases(9_000) / 30 {
        for lists in [true, false] {
            let mut rng = rng.split(&case.to_string());
            let history = history(&histories(&mut rng, lists));
            let mut reads = Vec::new();
            for op in history.ops().filter(|op| op.outcome.is_ok()) {
                let (Call::Txn { mops }, Some(completed)) = (op.call, op.completed) else { continue };
                let places = (0..mops.len()).filter(|place| matches!(mops[*place], Mop::Read { .. }));
                reads.extend(places.map(|place| (op.invoked, completed, place)));
            }
            let Some((invoked, completed, place)) = rng.pick(&reads).copied() else { continue };
            let unknown = edited(&history, |index, event| match event {
                Event::Complete { outcome: Outcome::Ok(Reply::Txn(results)), .. } if index == completed => {
                    results[place] = MopResult::Done;
                }
                _ => {}
            });
            let without = edited(&history, |index, event| match event {
                Event::Invoke { call: Call::Txn { mops }, .. } if index == invoked => {
                    mops.remove(place);
                }
                Event::Complete { outcome: Outcome::Ok(Reply::Txn(results)), .. } if index == completed => {
                    results.remove(place);
                }
                _ => {}
            });
            for expect in Isolation::ALL {
                let verdict = |history: &History| txn_checker(expect, lists).report(history).verdict;
                assert_eq!(verdict(&unknown), verdict(&without), "case {case}, {expect}: {history:#?}");
            }
        }
    }
}

/// From read committed on, a history with less information has no new anomalies. Weaker models allow
/// contradictory reads of one list. Then the order of its elements is unknown, but becomes known if one of
/// the reads is left out.
#[test]
fn less_information_adds_no_anomalies() {
    let rng = Rng::new(6);
    for case in 0..cases(9_000) / 30 {
        for lists in [true, false] {
            let mut rng = rng.split(&case.to_string());
            let txns = histories(&mut rng, lists);
            let mut less = txns.clone();
            let one = rng.below(less.len() as u64) as usize;
            if less[one].end == End::Ok {
                less[one].end = End::Unknown;
                // A process with an unknown outcome makes no further calls.
                for (place, txn) in less.iter_mut().enumerate().skip(one + 1) {
                    txn.process += 100 * u32::from(txns[place].process == txns[one].process);
                }
            }
            let before = summaries(&txns, lists, false);
            let after = summaries(&less, lists, false);
            let new_violation =
                Isolation::ALL.iter().zip(before.iter().zip(&after)).find(|(model, (before, after))| {
                    model.implies(Isolation::ReadCommitted) && before.is_none() && after.is_some()
                });
            assert!(
                new_violation.is_none(),
                "case {case}: {txns:#?}, then {less:#?}: {before:?}, then {after:?}"
            );
        }
    }
}
