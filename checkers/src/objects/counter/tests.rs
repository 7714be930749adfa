//! Compares the model `counter` with brute force over all subsets of the increments.

use super::bounds::CounterResults;
use crate::objects::eventual::EventualCounter;
use crate::testing::cases::cases;
use crate::{Checker, Verdict};
use history::{
    Call, Event, FailReason, History, Key, NodeId, Op, Outcome, Phase, ProcessId, Reply, Rng, Time,
    UnknownReason,
};
use std::collections::BTreeMap;

/// Returns a history of a linearizable counter, in which each result is wrong with this probability. It ends
/// with a final read.
fn random(rng: &mut Rng, errors: f64) -> History {
    let amounts = [&[1][..], &[2, 4], &[1, 3, 7], &[-2, 0, 5, 6]][rng.below(4) as usize];
    let returns_sums = rng.coin(0.5);
    let mut sum = 0;
    let mut history = History::new();
    let mut push = |event| history.push(Time(0), event).unwrap();
    let wrong = |rng: &mut Rng| if rng.coin(errors) { rng.below(7) as i64 - 3 } else { 0 };

    let mut workers = [0, 1, 2].map(|process| (ProcessId(process), None::<i64>, None::<Outcome>));
    for _ in 0..rng.between(6, 26) {
        let (process, open, outcome) = &mut workers[rng.below(3) as usize];
        // The amount `i64::MAX` stands for a read.
        match (open.take(), outcome.take()) {
            (_, Some(outcome)) => {
                let next = ProcessId(process.0 + if outcome.is_unknown() { 3 } else { 0 });
                push(Event::Complete { process: std::mem::replace(process, next), outcome });
            }
            (Some(i64::MAX), _) => *outcome = Some(Outcome::Ok(Reply::Count(sum + wrong(rng)))),
            (Some(by), _) => {
                let applies = rng.coin(0.8);
                sum += if applies { by } else { 0 };
                *outcome = Some(match (rng.coin(0.25), applies) {
                    (true, _) => Outcome::Unknown(UnknownReason::Timeout),
                    (_, false) => Outcome::Fail(FailReason::Aborted),
                    _ if returns_sums => Outcome::Ok(Reply::Count(sum + wrong(rng))),
                    _ => Outcome::Ok(Reply::Done),
                });
            }
            (None, None) => {
                let by = if rng.coin(0.4) { i64::MAX } else { *rng.pick(amounts).unwrap() };
                let call = if by == i64::MAX {
                    Call::Count { key: Key(0) }
                } else {
                    Call::Increment { key: Key(0), by }
                };
                push(Event::Invoke { process: *process, node: NodeId(1), call });
                *open = Some(by);
            }
        }
    }

    push(Event::Phase(Phase::Final));
    push(Event::Invoke { process: ProcessId(99), node: NodeId(1), call: Call::Count { key: Key(0) } });
    push(Event::Complete { process: ProcessId(99), outcome: Outcome::Ok(Reply::Count(sum + wrong(rng))) });
    history
}

fn amount(op: &Op<'_>) -> i64 {
    if let Call::Increment { by, .. } = op.call { *by } else { 0 }
}

fn result(op: &Op<'_>) -> Option<i64> {
    if let Outcome::Ok(Reply::Count(count)) = op.outcome { Some(*count) } else { None }
}

/// Whether some increments add up to the result of an operation: itself, all that were acknowledged before
/// it, and any that did not fail and began before its end.
fn is_a_sum(history: &History, op: &Op<'_>) -> bool {
    let all: Vec<Op<'_>> = history.ops().filter(|it| amount(it) != 0).collect();
    (0..1usize << all.len()).any(|subset| {
        let counts = |at: &usize| subset >> at & 1 == 1;
        let fits = |at: usize| match (counts(&at), &all[at]) {
            (true, it) => !it.outcome.is_fail() && Some(it.invoked) < op.completed,
            (false, it) => {
                it.invoked != op.invoked && !(it.outcome.is_ok() && it.completed < Some(op.invoked))
            }
        };
        (0..all.len()).all(fits)
            && Some((0..all.len()).filter(counts).map(|at| amount(&all[at])).sum()) == result(op)
    })
}

fn is_allowed(history: &History) -> bool {
    let results: Vec<(Op<'_>, i64)> = history.ops().filter_map(|op| Some((op, result(&op)?))).collect();
    let only_grew = |op: &Op<'_>| {
        !history.ops().any(|it| amount(&it) < 0 && !it.outcome.is_fail() && Some(it.invoked) < op.completed)
    };
    let agree = |(a, after_a): &(Op<'_>, i64), (b, after_b): &(Op<'_>, i64)| {
        let a_first = *after_a <= after_b - amount(b);
        let b_first = *after_b <= after_a - amount(a);
        let both_add = amount(a) > 0 && amount(b) > 0 && a.invoked != b.invoked;
        if a.completed < Some(b.invoked) { a_first } else { !both_add || a_first || b_first }
    };
    let growing = || results.iter().filter(|(op, _)| only_grew(op));
    results.iter().all(|(op, _)| is_a_sum(history, op)) && growing().all(|a| growing().all(|b| agree(a, b)))
}

#[test]
fn random_histories_get_the_verdict_of_the_oracle() {
    let mut seen = BTreeMap::new();
    for seed in 0..cases(100_000) {
        let is_sound = seed % 4 == 0;
        let history = random(&mut Rng::new(seed), if is_sound { 0.0 } else { 0.25 });
        let verdict = |is_allowed| if is_allowed { Verdict::Valid } else { Verdict::Invalid };

        let report = CounterResults.report(&history);
        let eventual = EventualCounter.report(&history);
        assert_eq!(report.verdict, verdict(is_allowed(&history)), "seed {seed}: {report}");
        assert_eq!(
            eventual.verdict,
            verdict(is_a_sum(&history, &history.ops().last().unwrap())),
            "seed {seed}: {eventual}"
        );
        assert!(!is_sound || report.verdict == Verdict::Valid, "seed {seed}: {report}");

        let name = report.anomalies.first().map_or("valid", |anomaly| &anomaly.name);
        *seen.entry(name.to_owned()).or_insert(0) += 1;
    }
    println!("{seen:?}");
    assert_eq!(seen.len(), 5, "each anomaly occurs: {seen:?}");
}
