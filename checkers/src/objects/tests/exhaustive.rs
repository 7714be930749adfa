//! Compares the verdicts with brute force for every small history of some objects.

use super::oracle::{explains, oracle_ops};
use super::{shown, verdicts};
use crate::consistency::linearizable::shapes::{indexes, label, shapes};
use crate::synthetic::objects::Kind;
use crate::testing::spaced;
use history::{Call, Event, Key, NodeId, Outcome, ProcessId, Reply, UnknownReason, Value};
use rayon::prelude::*;

/// An operation with its result; `None` if its outcome is unknown.
type Label = (Call, Option<Reply>);

fn labels(kind: Kind) -> Vec<Label> {
    let key = Key(0);
    let enqueue = |v| Call::Enqueue { key, value: Value(v) };
    let done = Some(Reply::Done);
    let saw = |all: &[i64]| {
        let all = all.iter().map(|v| Value(*v)).collect();
        (Call::Elements { key }, Some(Reply::List(all)))
    };
    match kind {
        Kind::Fifo | Kind::Stack | Kind::PriorityQueue => {
            let took = |value| (Call::Dequeue { key }, Some(Reply::Read(value)));
            vec![
                (enqueue(1), done.clone()),
                (enqueue(2), done),
                took(Some(Value(1))),
                took(Some(Value(2))),
                took(None),
                (enqueue(1), None),
                (Call::Dequeue { key }, None),
            ]
        }
        Kind::Counter => {
            let saw = |count| (Call::Count { key }, Some(Reply::Count(count)));
            let inc = Call::Increment { key, by: 1 };
            vec![(inc.clone(), done), saw(0), saw(1), saw(2), (inc, None)]
        }
        Kind::Text => {
            let put = Call::Write { key, value: Value(1) };
            let append = |v| Call::Append { key, value: Value(v) };
            vec![
                (put.clone(), done.clone()),
                (append(2), done),
                saw(&[]),
                saw(&[1]),
                saw(&[2]),
                saw(&[1, 2]),
                saw(&[2, 1]),
                (put, None),
                (append(2), None),
            ]
        }
        _ => {
            let put = |v| match kind {
                Kind::List => Call::Append { key, value: Value(v) },
                _ => Call::Add { key, value: Value(v) },
            };
            let two = if kind == Kind::List { saw(&[2, 1]) } else { saw(&[2]) };
            vec![
                (put(1), done.clone()),
                (put(2), done),
                saw(&[]),
                saw(&[1]),
                saw(&[1, 2]),
                two,
                (put(1), None),
            ]
        }
    }
}

/// Checks every history of up to `most` operations, and returns the number of valid and of invalid ones.
fn check_all_objects(kind: Kind, most: usize) -> (u64, u64) {
    let labels = labels(kind);
    let check = |shape: &Vec<(usize, usize)>| {
        let at = indexes(shape);
        let mut count = (0, 0);
        let ends_last = |i: usize| shape.iter().all(|(a, _)| *a <= shape[i].1);
        let certain = labels.iter().filter(|(_, reply)| reply.is_some()).count();
        let many = |i| if ends_last(i) { labels.len() } else { certain };
        label(shape, &many, &mut |chosen| {
            let mut events = vec![None; 2 * shape.len()];
            for (i, (l, (from, to))) in chosen.iter().zip(&at).enumerate() {
                let process = ProcessId(i as u32);
                let (call, reply) = labels[*l].clone();
                let outcome = reply.map_or(Outcome::Unknown(UnknownReason::Timeout), Outcome::Ok);
                events[*from] = Some(Event::Invoke { process, node: NodeId(1), call });
                events[*to] = Some(Event::Complete { process, outcome });
            }
            let history = spaced(1, events.into_iter().flatten());
            let expected = explains(kind, &oracle_ops(kind, &history));
            assert_eq!(verdicts(kind, &history).valid, expected, "{kind:?}: {}", shown(&history));
            *(if expected { &mut count.0 } else { &mut count.1 }) += 1;
        });
        count
    };
    let all: Vec<_> = (1..=most).flat_map(shapes).collect();
    all.par_iter().map(check).reduce(|| (0, 0), |a, b| (a.0 + b.0, a.1 + b.1))
}

/// The expected counts were measured once; they can only change with the enumeration.
#[test]
fn verdicts_agree_with_brute_force_on_every_history_of_a_few_operations() {
    let counted = [
        Kind::Fifo,
        Kind::Stack,
        Kind::PriorityQueue,
        Kind::Counter,
        Kind::GrowOnlySet,
        Kind::List,
        Kind::Text,
    ]
    .map(|kind| check_all_objects(kind, tiers::scaled(3, 4)));
    let of_three = [(334, 485), (340, 479), (333, 486), (112, 253), (249, 773), (215, 807), (360, 1_497)];
    let of_four = [
        (3_786, 8_198),
        (3_938, 8_046),
        (3_763, 8_221),
        (943, 3_212),
        (2_756, 14_429),
        (2_184, 15_001),
        (4_287, 32_988),
    ];
    assert_eq!(counted, tiers::scaled(of_three, of_four));
}
