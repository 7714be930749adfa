//! Compares the verdicts with brute force for random histories, valid and invalid.

use super::oracle::{explains, oracle_ops};
use super::{shown, verdicts};
use crate::synthetic::objects::{Kind, Shape, simulate};
use crate::testing::cases::cases;
use crate::testing::{edited, events_of};
use history::{Call, Event, FailReason, History, Outcome, ProcessId, Reply, Rng, Value};
use rayon::prelude::*;

/// Returns the history with some random changes: to results, or to the order of events of different
/// processes.
pub(super) fn corrupted(history: &History, rng: &mut Rng) -> History {
    let mut events = events_of(history);
    let is_known =
        |at: &usize| matches!(&events[*at], Event::Complete { outcome, .. } if !outcome.is_unknown());
    let answers: Vec<usize> = (0..events.len()).filter(is_known).collect();
    for _ in 0..rng.between(2, 6) {
        let at = rng.below(events.len() as u64) as usize;
        if rng.below(2) == 0 {
            if let Some(at) = rng.pick(&answers).copied() {
                let invoke = events[..at].iter().rev().find(|event| process(event) == process(&events[at]));
                let releases = matches!(invoke, Some(Event::Invoke { call: Call::Release { .. }, .. }));
                corrupt(&mut events[at], releases, rng);
            }
        } else if at + 1 < events.len() && process(&events[at]) != process(&events[at + 1]) {
            events.swap(at, at + 1);
        }
    }
    edited(history, |at, event| event.clone_from(&events[at]))
}

fn process(event: &Event) -> Option<ProcessId> {
    match event {
        Event::Invoke { process, .. } | Event::Complete { process, .. } => Some(*process),
        _ => None,
    }
}

fn corrupt(event: &mut Event, releases: bool, rng: &mut Rng) {
    let Event::Complete { outcome, .. } = event else { return };
    match outcome {
        Outcome::Ok(Reply::Read(value)) => {
            *value = (rng.below(4) > 0).then(|| Value(rng.between(1, 6) as i64));
        }
        Outcome::Ok(Reply::Count(count)) => *count += rng.below(3) as i64 - 1,
        Outcome::Ok(Reply::Is(is)) => *is = !*is,
        Outcome::Ok(Reply::List(values)) if values.is_empty() => values.push(Value(1)),
        Outcome::Ok(Reply::List(values)) => {
            let at = rng.below(values.len() as u64) as usize;
            match rng.below(3) {
                0 => drop(values.remove(at)),
                1 => values[at] = Value(rng.between(0, 5) as i64),
                _ => values.swap(at, 0),
            }
        }
        Outcome::Ok(Reply::Held(Some(token))) => *token = rng.between(1, 4),
        Outcome::Fail(FailReason::NotHeld) if releases => *outcome = Outcome::Ok(Reply::Done),
        Outcome::Fail(FailReason::NotHeld) => {
            *outcome = Outcome::Ok(Reply::Held(Some(rng.between(1, 5))));
        }
        _ => {}
    }
}

/// Checks many histories. Returns the number of valid and of invalid ones, and how many of each the fast
/// algorithms decided.
fn try_all(kind: Kind) -> [u64; 4] {
    let one = |seed: u64| {
        let mut rng = Rng::new(seed).split("objects");
        let shape = Shape {
            kind,
            ops: rng.between(2, 7) as usize,
            clients: rng.between(2, 4) as u32,
            unknown: [0, 150][rng.below(2) as usize],
            looks: 500,
            elements: rng.between(1, 4),
            drains: rng.below(4) == 0,
        };
        let valid = rng.below(3) == 0;
        let history = simulate(shape, seed);
        let history = if valid { history } else { corrupted(&history, &mut rng) };
        let expected = explains(kind, &oracle_ops(kind, &history));
        assert!(expected || !valid, "the simulated history is invalid: {}", shown(&history));
        let found = verdicts(kind, &history);
        assert_eq!(found.valid, expected, "{kind:?}: {}", shown(&history));
        let by_quick = u64::from(found.quick.is_some());
        let yes = u64::from(expected);
        let no = u64::from(!expected);
        [yes, no, yes * by_quick, no * by_quick]
    };
    let sum = |one: [u64; 4], other: [u64; 4]| std::array::from_fn(|at| one[at] + other[at]);
    (0..cases(10_000)).into_par_iter().map(one).reduce(|| [0; 4], sum)
}

/// Checks `cases` histories. At least a tenth must be valid and a tenth invalid, and the fast algorithms must
/// decide at least `quick` percent of each.
fn holds(kind: Kind, quick: u64) {
    let [yes, no, quick_yes, quick_no] = try_all(kind);
    let counts = format!("{kind:?}: valid {yes}, invalid {no}, decided fast {quick_yes} and {quick_no}");
    assert!(yes * 10 > cases(10_000) && no * 10 > cases(10_000), "{counts}");
    assert!(quick_yes * 100 >= yes * quick && quick_no * 100 >= no * quick, "{counts}");
}

#[test]
fn verdicts_on_queues_agree_with_brute_force() {
    holds(Kind::Fifo, 90);
}

#[test]
fn verdicts_on_stacks_agree_with_brute_force() {
    holds(Kind::Stack, 60);
}

#[test]
fn verdicts_on_priority_queues_agree_with_brute_force() {
    holds(Kind::PriorityQueue, 60);
}

#[test]
fn verdicts_on_sets_agree_with_brute_force() {
    holds(Kind::Elements, 10);
}

#[test]
fn verdicts_on_sets_without_removals_agree_with_brute_force() {
    holds(Kind::GrowOnlySet, 100);
}

#[test]
fn verdicts_on_lists_agree_with_brute_force() {
    holds(Kind::List, 95);
}

#[test]
fn verdicts_on_texts_agree_with_brute_force() {
    holds(Kind::Text, 95);
}

#[test]
fn verdicts_on_counters_agree_with_brute_force() {
    holds(Kind::Counter, 100);
}

#[test]
fn verdicts_on_counters_with_unequal_steps_agree_with_brute_force() {
    holds(Kind::SignedCounter, 5);
}

#[test]
fn verdicts_on_locks_agree_with_brute_force() {
    holds(Kind::Lock, 100);
}

#[test]
fn verdicts_on_locks_with_leases_agree_with_brute_force() {
    holds(Kind::Leased, 100);
}

/// Returns the history of a text with only `count` different pieces.
fn with_few_pieces(history: &History, count: i64) -> History {
    edited(history, |_, event| match event {
        Event::Invoke { call: Call::Write { value, .. } | Call::Append { value, .. }, .. } => {
            value.0 %= count
        }
        Event::Complete { outcome: Outcome::Ok(Reply::List(all)), .. } => {
            for value in all.iter_mut() {
                value.0 %= count;
            }
        }
        _ => {}
    })
}

#[test]
fn verdicts_on_texts_with_repeated_pieces_agree_with_brute_force() {
    let one = |seed: u64| {
        let kind = Kind::Text;
        let mut rng = Rng::new(seed).split("pieces");
        let ops = rng.between(4, 8) as usize;
        let clients = rng.between(2, 4) as u32;
        let unknown = [0, 150][rng.below(2) as usize];
        let history =
            simulate(Shape { kind, ops, clients, unknown, looks: 400, elements: 4, drains: false }, seed);
        let history = if rng.below(3) == 0 { history } else { corrupted(&history, &mut rng) };
        let history = with_few_pieces(&history, rng.between(2, 3) as i64);
        let found = verdicts(kind, &history);
        assert_eq!(found.valid, explains(kind, &oracle_ops(kind, &history)), "{}", shown(&history));
        found.quick
    };
    let fast: Vec<Option<bool>> = (0..cases(6_000)).into_par_iter().map(one).collect();
    let [yes, no, searched] =
        [Some(true), Some(false), None].map(|one| fast.iter().filter(|fast| **fast == one).count());
    assert!(
        yes > 2 * searched && 2 * no > searched && searched > 0,
        "valid {yes}, invalid {no}, searched {searched}"
    );
}
