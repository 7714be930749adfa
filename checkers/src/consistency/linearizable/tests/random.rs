//! Random histories: small ones are compared with brute force, and longer ones between the algorithms.

use super::ONE_KEY;
use super::oracle::{OracleOp, explains};
use super::{check_all, is_valid, shown};
use crate::Budget;
use crate::consistency::linearizable::prepare::Prepared;
use crate::consistency::linearizable::search;
use crate::consistency::linearizable::shared_budget::SharedBudget;
use crate::objects::prune::prune_register;
use crate::objects::register::unique;
use crate::objects::register::{Action, Register};
use crate::synthetic::registers::{NEVER_ROTATE, Shape, simulate};
use crate::testing::cases::cases;
use crate::testing::edited;
use crate::{Checker, Item, Linearizable, NEVER};
use history::{Call, Event, FailReason, History, Key, Op, Outcome, Reply, Rng, Value};

/// Returns the history with one random change to the result of a read or of a failed compare-and-set.
fn changed(history: &History, rng: &mut Rng) -> History {
    let is_result = |event: &Event| {
        let read = matches!(event, Event::Complete { outcome: Outcome::Ok(Reply::Read(_)), .. });
        read || matches!(event, Event::Complete { outcome: Outcome::Fail(FailReason::Mismatch { .. }), .. })
    };
    let answers: Vec<usize> =
        (0..history.len()).filter(|i| is_result(&history.entries()[*i].event)).collect();
    let chosen = rng.pick(&answers).copied();
    edited(history, |index, event| {
        let other = Some(Value(rng.below(6) as i64)).filter(|value| value.0 < 5);
        if let Event::Complete { outcome, .. } = event
            && let Outcome::Ok(Reply::Read(found)) | Outcome::Fail(FailReason::Mismatch { found }) = outcome
            && chosen == Some(index)
        {
            *found = other;
        }
    })
}

/// Returns whether brute force finds every key of a history valid.
fn brute_force(history: &History) -> bool {
    let mut keys: Vec<Key> = history.ops().map(|op| op.call.key().unwrap()).collect();
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().all(|key| {
        let ops = || history.ops().filter(|op| op.call.key() == Some(key));
        let is_refused_without_cause = |op: Op<'_>| match (op.call, op.outcome) {
            (Call::Cas { expected, .. }, Outcome::Fail(FailReason::Mismatch { found })) => found == expected,
            _ => false,
        };
        let operations: Vec<OracleOp> = ops().filter_map(|op| oracle_op(&op)).collect();
        !ops().any(is_refused_without_cause) && explains(&operations, 0)
    })
}

/// Translates an operation for the oracle, if it had an effect or a result, or may have had an effect.
fn oracle_op(op: &Op<'_>) -> Option<OracleOp> {
    // Adds one to every value, because zero stands for none.
    let number = |value: Option<Value>| value.map_or(0, |value| value.0 + 1);
    let (saw, left) = match (op.call, op.outcome) {
        (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => (Some(number(*value)), None),
        (Call::Write { value, .. }, outcome) if !outcome.is_fail() => (None, Some(number(Some(*value)))),
        (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { found })) => (Some(number(*found)), None),
        (Call::Cas { expected, new, .. }, outcome) if !outcome.is_fail() => {
            (Some(number(*expected)), Some(number(Some(*new))))
        }
        _ => return None,
    };
    let to = op.completed.filter(|_| !op.outcome.is_unknown());
    Some(OracleOp { saw, left, from: op.invoked, to })
}

/// An explanation says that the listed operations alone rule out every order, whether the other changes took
/// effect or not.
#[test]
fn the_listed_operations_alone_rule_out_every_order() {
    let mut rng = Rng::new(5);
    let mut found = 0;
    for seed in 0..cases(40_000) {
        let shape = Shape { keys: 1, values: Some(3), ..small(&mut rng) };
        let history = changed(&simulate(shape, seed), &mut rng);
        let report = Linearizable::default().report(&history);
        for anomaly in report.anomalies.iter().filter(|anomaly| anomaly.name == "not linearizable") {
            let alone = |op: Op<'_>| match (oracle_op(&op)?, anomaly.events.contains(&op.invoked)) {
                (listed, true) => Some(listed),
                // A compare-and-set from a value to itself changes nothing.
                (other, false) => {
                    if other.left.is_some() && other.left != other.saw {
                        Some(OracleOp { saw: None, to: None, ..other })
                    } else {
                        None
                    }
                }
            };
            let operations: Vec<OracleOp> = history.ops().filter_map(alone).collect();
            assert!(!explains(&operations, 0), "{}: {}", shown(&history), anomaly.story);
            found += 1;
        }
    }
    assert!(found > 0, "no violation was found by a search");
}

/// An explanation that a value had replaced another names one that was written.
#[test]
fn no_value_is_replaced_by_one_that_was_never_written() {
    let mut rng = Rng::new(6);
    let mut found = 0;
    for seed in 0..cases(20_000) {
        let shape = Shape { keys: 1, values: Some(3), ..small(&mut rng) };
        let history = changed(&simulate(shape, seed), &mut rng);
        for anomaly in Linearizable::default().report(&history).anomalies {
            assert!(!anomaly.story.contains("nil had"), "{}: {}", shown(&history), anomaly.story);
            found += usize::from(anomaly.story.contains("had replaced it"));
        }
    }
    assert!(found as u64 > cases(20_000) / 200, "{found}");
}

fn small(rng: &mut Rng) -> Shape {
    Shape {
        ops: rng.between(2, 8) as usize,
        clients: rng.between(2, 4) as u32,
        keys: rng.between(1, 2),
        rotate: NEVER_ROTATE,
        values: (rng.below(2) == 0).then_some(3),
        unknown: 200,
        mix: [4, 3, 3],
    }
}

#[test]
fn verdicts_on_random_histories_agree_with_brute_force() {
    let mut rng = Rng::new(1);
    let mut yes = 0;
    let mut no = 0;
    for seed in 0..cases(100_000) {
        let history = simulate(small(&mut rng), seed);
        let unchanged = rng.below(3) == 0;
        let history = if unchanged { history } else { changed(&history, &mut rng) };
        let expected = brute_force(&history);
        assert!(expected || !unchanged, "the simulated history is invalid: {}", shown(&history));
        assert_eq!(is_valid(&history), expected, "{}", shown(&history));
        *(if expected { &mut yes } else { &mut no }) += 1;
    }
    assert!(yes > cases(100_000) / 5 && no > cases(100_000) / 5, "yes {yes}, no {no}");
}

#[test]
fn both_algorithms_agree_on_long_histories_of_unique_values() {
    let mut rng = Rng::new(2);
    let mut yes = 0;
    let mut no = 0;
    let seeds = tiers::scaled(100, 2_000);
    for seed in 0..seeds {
        let shape = Shape { ops: 150, clients: 5, unknown: 50, mix: [4, 3, 3], ..ONE_KEY };
        let history = simulate(shape, seed);
        let prepared = Prepared::of(&Register::default(), &history).unwrap();
        let mut items = prepared.items(0);
        if rng.below(2) == 0 {
            disturb(&mut items, &mut rng);
        }
        let expected = unique::check(None, &items).expect("values are unique").is_ok();
        assert!(check_all(None, &items, expected));
        *(if expected { &mut yes } else { &mut no }) += 1;
    }
    assert!(yes.min(no) > seeds / 4, "yes {yes}, no {no}");
}

/// Replaces the result of one read by that of another.
fn disturb(items: &mut [Item<Action>], rng: &mut Rng) {
    let reads: Vec<usize> =
        (0..items.len()).filter(|i| matches!(items[*i].action, Action::Read(_))).collect();
    if let (Some(one), Some(other)) = (rng.pick(&reads), rng.pick(&reads)) {
        items[*one].action = items[*other].action;
    }
}

/// Relaxes a history in a random way that keeps every possible order.
fn relax(items: &mut Vec<Item<Action>>, rng: &mut Rng) {
    let at = rng.below(items.len() as u64) as usize;
    match (rng.below(3), items[at].action) {
        (0, Action::Read(_)) => drop(items.remove(at)),
        (1, Action::Write(_) | Action::Cas { .. }) => items[at].returned = NEVER,
        _ => {
            // Move the return behind the next few events.
            if items[at].returned != NEVER {
                items[at].returned = items[at].returned.saturating_add(rng.between(1, 9) as u32 * 2);
            }
        }
    }
}

#[test]
fn relaxing_a_history_never_makes_it_invalid() {
    let mut rng = Rng::new(3);
    let shared = SharedBudget::new(&Budget::default());
    let model = Register::default();
    let has_order = |items: &[Item<Action>]| {
        matches!(
            search::search(&model, &prune_register(items.to_vec()), &shared),
            search::SearchResult::Order(_)
        )
    };
    let mut healed = 0;
    for seed in 0..tiers::scaled(300, 3_000) {
        let values = if seed % 2 == 0 { Some(3) } else { None };
        let shape = Shape { ops: 25, clients: 4, values, unknown: 100, mix: [4, 3, 3], ..ONE_KEY };
        let history = simulate(shape, seed);
        // Double every index, so that a return can move between two others and never to the same index.
        let double = |item: &Item<Action>| Item {
            invoked: item.invoked * 2,
            returned: if item.returned == NEVER { NEVER } else { item.returned * 2 + (item.invoked % 2) },
            ..*item
        };
        let mut items: Vec<_> =
            Prepared::of(&Register::default(), &history).unwrap().items(0).iter().map(double).collect();
        disturb(&mut items, &mut rng);
        let mut before = has_order(&items);
        for _ in 0..10 {
            if items.is_empty() {
                break;
            }
            relax(&mut items, &mut rng);
            let after = has_order(&items);
            assert!(after || !before, "{items:?}");
            healed += usize::from(after && !before);
            before = after;
        }
    }
    assert!(healed > tiers::scaled(10, 100), "only {healed} relaxations mattered");
}
