//! Compares the algorithms with brute force for every small history.

use super::oracle::{OracleOp, explains};
use super::shapes::{Interval, indexes, label, shapes};
use super::{check_all, is_valid};
use crate::objects::register::Action;
use crate::testing::spaced;
use crate::{Item, NEVER};
use history::{Call, Event, FailReason, Key, NodeId, Outcome, ProcessId, Reply, UnknownReason, Value};
use rayon::prelude::*;

/// The number of histories, of valid ones, and of valid and invalid ones that the algorithm for unique values
/// decided.
#[derive(Debug, Default, PartialEq, Eq, Clone, Copy)]
struct Count {
    all: usize,
    yes: usize,
    unique_yes: usize,
    unique_no: usize,
}

impl Count {
    fn plus(self, other: Count) -> Count {
        Count {
            all: self.all + other.all,
            yes: self.yes + other.yes,
            unique_yes: self.unique_yes + other.unique_yes,
            unique_no: self.unique_no + other.unique_no,
        }
    }
}

fn value(v: i64) -> Option<Value> {
    (v != 0).then_some(Value(v))
}

/// The possible operations on a register with no value (0) or one of two values: the value read and the value
/// written. Those that may have an unknown outcome come last.
const ACTIONS: [(Option<i64>, Option<i64>); 9] = [
    (Some(0), None),
    (Some(1), None),
    (Some(2), None),
    (None, Some(1)),
    (None, Some(2)),
    (Some(0), Some(1)),
    (Some(0), Some(2)),
    (Some(1), Some(2)),
    (Some(2), Some(1)),
];

/// Checks every assignment of operations to `shape` with every algorithm, for a register with this initial
/// value.
fn check_shape(shape: &[Interval], initial: i64) -> Count {
    let at = indexes(shape);
    // An operation of unknown outcome has no other after it.
    let ends_last = |i: usize| shape.iter().all(|(a, _)| *a <= shape[i].1);
    let labels = |i| if ends_last(i) { ACTIONS.len() + 6 } else { ACTIONS.len() };
    let mut count = Count::default();
    label(shape, &labels, &mut |chosen| {
        // Values are only names: of two histories that differ in nothing else, one is enough.
        let operation = |l: usize| if l < ACTIONS.len() { ACTIONS[l] } else { ACTIONS[l - 6] };
        let named = chosen.iter().flat_map(|l| [operation(*l).0, operation(*l).1]).flatten().find(|v| *v > 0);
        if initial == 0 && named == Some(2) {
            return;
        }
        let certain = |l: usize| l < ACTIONS.len();
        let operations: Vec<OracleOp> = (chosen.iter().zip(&at))
            .map(|(l, (from, to))| OracleOp {
                saw: operation(*l).0,
                left: operation(*l).1,
                from: *from,
                to: certain(*l).then_some(*to),
            })
            .collect();
        let mut items: Vec<Item<Action>> = operations.iter().map(item).collect();
        items.sort_unstable_by_key(|item| item.invoked);
        let expected = explains(&operations, initial);
        let unique = check_all(value(initial), &items, expected);
        count.all += 1;
        count.yes += usize::from(expected);
        count.unique_yes += usize::from(unique && expected);
        count.unique_no += usize::from(unique && !expected);
    });
    count
}

fn item(operation: &OracleOp) -> Item<Action> {
    let action = match (operation.saw, operation.left) {
        (Some(saw), None) => Action::Read(value(saw)),
        (None, Some(left)) => Action::Write(Value(left)),
        (Some(saw), Some(left)) => Action::Cas { expected: value(saw), new: Value(left) },
        (None, None) => unreachable!("an operation reads or writes a value"),
    };
    let returned = operation.to.map_or(NEVER, |to| to as u32);
    Item { action, invoked: operation.from as u32, returned }
}

fn check_all_objects(n: usize, initial: i64) -> Count {
    shapes(n).par_iter().map(|shape| check_shape(shape, initial)).reduce(Count::default, Count::plus)
}

#[test]
fn the_shapes_are_the_interval_orders() {
    assert_eq!([1, 2, 3, 4, 5].map(|n| shapes(n).len()), [1, 2, 5, 15, 53]);
}

/// Checks both kinds of register: initially empty, and with the first of the two values. The expected counts
/// were measured once; they can only change with the enumeration.
#[test]
fn algorithms_agree_with_brute_force_on_every_history_of_a_few_operations() {
    let counted = |initial| {
        (1..=tiers::scaled(3, 5)).map(|n| check_all_objects(n, initial)).fold(Count::default(), Count::plus)
    };
    let of_three = [
        Count { all: 3_045, yes: 1_117, unique_yes: 361, unique_no: 813 },
        Count { all: 5_945, yes: 1_501, unique_yes: 97, unique_no: 486 },
    ];
    let of_five = [
        Count { all: 2_761_813, yes: 511_917, unique_yes: 21_898, unique_no: 198_859 },
        Count { all: 5_440_073, yes: 566_773, unique_yes: 2_320, unique_no: 67_047 },
    ];
    assert_eq!([0, 1].map(counted), tiers::scaled(of_three, of_five));
}

/// Returns the possible outcomes of a call.
fn outcomes(call: &Call) -> Vec<Outcome> {
    let unknown = Outcome::Unknown(UnknownReason::Timeout);
    let failed = Outcome::Fail(FailReason::Unreachable);
    let all = [None, Some(Value(1)), Some(Value(2))];
    let known: Vec<Outcome> = match call {
        Call::Read { .. } => all.map(|value| Outcome::Ok(Reply::Read(value))).to_vec(),
        Call::Write { .. } => vec![Outcome::Ok(Reply::Done)],
        Call::Cas { .. } => {
            let found = all.map(|found| Outcome::Fail(FailReason::Mismatch { found }));
            found.into_iter().chain([Outcome::Ok(Reply::Done)]).collect()
        }
        other => unreachable!("{other} is not a call on a register"),
    };
    known.into_iter().chain([unknown, failed]).collect()
}

fn calls() -> Vec<Call> {
    let key = Key(7);
    let one = Value(1);
    let two = Value(2);
    let mut calls =
        vec![Call::Read { key }, Call::Write { key, value: one }, Call::Write { key, value: two }];
    for expected in [None, Some(one), Some(two)] {
        calls.extend([one, two].map(|new| Call::Cas { key, expected, new }));
    }
    calls
}

/// Translates a call and its outcome for the brute-force checker. Fails if no register could return this.
fn translated(call: &Call, outcome: &Outcome, (from, to): Interval) -> Result<Option<OracleOp>, ()> {
    let number = |value: Option<Value>| value.map_or(0, |value| value.0);
    let operation = |saw, left, to| Ok(Some(OracleOp { saw, left, from, to }));
    match (call, outcome) {
        (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => {
            operation(Some(number(*value)), None, Some(to))
        }
        (Call::Write { value, .. }, Outcome::Ok(_)) => operation(None, Some(value.0), Some(to)),
        (Call::Write { value, .. }, Outcome::Unknown(_)) => operation(None, Some(value.0), None),
        (Call::Cas { expected, new, .. }, Outcome::Ok(_)) => {
            operation(Some(number(*expected)), Some(new.0), Some(to))
        }
        (Call::Cas { expected, new, .. }, Outcome::Unknown(_)) => {
            operation(Some(number(*expected)), Some(new.0), None)
        }
        (Call::Cas { expected, .. }, Outcome::Fail(FailReason::Mismatch { found })) => {
            match found == expected {
                true => Err(()),
                false => operation(Some(number(*found)), None, Some(to)),
            }
        }
        _ => Ok(None),
    }
}

/// Starts from histories, so that the preparation is tested as well.
#[test]
fn verdicts_agree_with_brute_force_for_every_call_and_outcome_in_a_few_operations() {
    let labels: Vec<(Call, Outcome)> =
        calls().iter().flat_map(|call| outcomes(call).into_iter().map(|o| (call.clone(), o))).collect();
    let mut yes = 0;
    let mut no = 0;
    for shape in (1..=tiers::scaled(2, 3)).flat_map(shapes) {
        let at = indexes(&shape);
        label(&shape, &|_| labels.len(), &mut |chosen| {
            let mut events = vec![None; 2 * shape.len()];
            let mut operations = Ok(Vec::new());
            for (i, (l, (from, to))) in chosen.iter().zip(&at).enumerate() {
                let process = ProcessId(i as u32);
                let (call, outcome) = labels[*l].clone();
                match (translated(&call, &outcome, (*from, *to)), &mut operations) {
                    (Ok(operation), Ok(operations)) => operations.extend(operation),
                    (Ok(_), Err(())) => {}
                    (Err(()), _) => operations = Err(()),
                }
                events[*from] = Some(Event::Invoke { process, node: NodeId(1), call });
                events[*to] = Some(Event::Complete { process, outcome });
            }
            let history = spaced(1, events.into_iter().flatten());
            let expected = operations.is_ok_and(|operations| explains(&operations, 0));
            assert_eq!(is_valid(&history), expected, "{}", super::shown(&history));
            *(if expected { &mut yes } else { &mut no }) += 1;
        });
    }
    assert_eq!((yes, no), tiers::scaled((1_215, 2_169), (79_307, 256_179)));
}
