//! Decides sequential consistency of registers and lists as an isolation level of transactions.
//!
//! Each operation becomes a transaction of one micro-operation, or of two for a compare-and-set that took
//! effect. Then sequential consistency is serializability with the order of each session. If every value was
//! written once, the checkers of transactions know which write each read returned, and draw conclusions where
//! a search would have to try all orders. So long histories of registers or lists are checked in this way.
//!
//! The translation loses no information: a compare-and-set that found another value becomes a read of it; one
//! of unknown outcome took effect if its value was read, and otherwise its outcome stays unknown.

use crate::transactions::Isolation;
use crate::{Budget, Checker, ListAppend, Report, RwRegister};
use history::{Call, Event, FailReason, History, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use rustc_hash::{FxHashMap, FxHashSet};

/// The kind of objects in a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Registers,
    Lists,
}

/// Returns the report of a transaction checker for a history of initially empty registers, or of lists, in
/// which no value was written twice. Returns `None` for other histories.
pub(super) fn check(history: &History, beginning: &str, budget: &Budget) -> Option<Report> {
    let kind = kind(history)?;
    if kind == Kind::Registers && beginning != "nil" {
        return None;
    }
    let translated = translate(history)?;
    let level = Isolation::StrongSessionSerializable;
    Some(match kind {
        Kind::Registers => RwRegister::new(level).check(&translated, budget),
        Kind::Lists => ListAppend::new(level).check(&translated, budget),
    })
}

fn kind(history: &History) -> Option<Kind> {
    let mut kinds = history.ops().map(|op| match op.call {
        Call::Read { .. } | Call::Write { .. } | Call::Cas { .. } => Some(Kind::Registers),
        Call::Append { .. } | Call::Elements { .. } => Some(Kind::Lists),
        _ => None,
    });
    let first = kinds.next()??;
    if kinds.all(|kind| kind == Some(first)) { Some(first) } else { None }
}

/// Returns the key and the value that an operation writes, if it writes one.
fn put(call: &Call) -> Option<(Key, Value)> {
    match *call {
        // From a value to itself, it is a read.
        Call::Cas { expected, new, .. } if expected == Some(new) => None,
        Call::Write { key, value } | Call::Append { key, value } | Call::Cas { key, new: value, .. } => {
            Some((key, value))
        }
        _ => None,
    }
}

/// Returns the values of registers that were read. A compare-and-set of unknown outcome counts as a read if
/// its own value was read.
fn seen(history: &History) -> FxHashSet<(Key, Value)> {
    let mut seen = FxHashSet::default();
    for op in history.ops() {
        let (key, value) = match (op.call, op.outcome) {
            (Call::Read { key }, Outcome::Ok(Reply::Read(Some(value))))
            | (Call::Cas { key, expected: Some(value), .. }, Outcome::Ok(_))
            | (Call::Cas { key, .. }, Outcome::Fail(FailReason::Mismatch { found: Some(value) })) => {
                (key, value)
            }
            _ => continue,
        };
        seen.insert((*key, *value));
    }

    // A compare-and-set whose new value was read took effect, and so read its expected value. That value may
    // come from another compare-and-set of unknown outcome, so this repeats until nothing is added.
    loop {
        let before = seen.len();
        for op in history.ops().filter(|op| op.outcome.is_unknown()) {
            if let Call::Cas { key, expected: Some(value), new } = op.call
                && seen.contains(&(*key, *new))
            {
                seen.insert((*key, *value));
            }
        }
        if seen.len() == before {
            return seen;
        }
    }
}

/// Translates a history to transactions. Returns `None` if a value was written twice.
fn translate(history: &History) -> Option<History> {
    let mut written = FxHashSet::default();
    let puts = history.ops().filter(|op| !op.outcome.is_fail()).filter_map(|op| put(op.call));
    let mut puts = puts.peekable();
    puts.peek()?;
    if !puts.all(|put| written.insert(put)) {
        return None;
    }

    let seen = seen(history);
    let mut begins = FxHashMap::default();
    let mut ends = FxHashMap::default();
    let mut open = Vec::new();
    for op in history.ops() {
        let (call, outcome) = transaction(&op, &seen);
        begins.insert(op.invoked, call);
        match op.completed {
            Some(at) => {
                ends.insert(at, outcome);
            }
            None if !outcome.is_unknown() => open.push((op.process, outcome)),
            None => {}
        }
    }

    let mut translated = History::new();
    for (at, entry) in history.entries().iter().enumerate() {
        let event = match &entry.event {
            Event::Invoke { process, node, .. } => {
                Event::Invoke { process: *process, node: *node, call: begins.remove(&at)? }
            }
            Event::Complete { process, .. } => {
                Event::Complete { process: *process, outcome: ends.remove(&at)? }
            }
            other => other.clone(),
        };
        translated.push(entry.time, event).ok()?;
    }
    // Complete the operations that never returned but are known to have taken effect.
    let end = history.entries().last()?.time;
    for (process, outcome) in open {
        translated.push(end, Event::Complete { process, outcome }).ok()?;
    }
    Some(translated)
}

/// Translates an operation to a transaction with its outcome. `seen` contains the values that were read.
fn transaction(op: &Op<'_>, seen: &FxHashSet<(Key, Value)>) -> (Call, Outcome) {
    let call = op.call.clone();
    let outcome = op.outcome.clone();
    match (&call, &outcome) {
        (Call::Cas { key, .. }, Outcome::Fail(FailReason::Mismatch { found })) => {
            (Call::Read { key: *key }, Outcome::Ok(Reply::Read(*found)))
        }
        (Call::Cas { key, expected, new }, _) if *expected == Some(*new) => (
            Call::Read { key: *key },
            if outcome.is_ok() { Outcome::Ok(Reply::Read(*expected)) } else { outcome },
        ),
        (Call::Cas { key, expected, new }, _) => {
            let mops = vec![Mop::Read { key: *key }, Mop::Write { key: *key, value: *new }];
            let took_place = outcome.is_ok() || (outcome.is_unknown() && seen.contains(&(*key, *new)));
            let outcome = if took_place {
                Outcome::Ok(Reply::Txn(vec![MopResult::Value(*expected), MopResult::Done]))
            } else {
                outcome
            };
            (Call::Txn { mops }, outcome)
        }
        (Call::Append { key, value }, _) => {
            let mops = vec![Mop::Append { key: *key, value: *value }];
            let done = if outcome.is_ok() { Outcome::Ok(Reply::Txn(vec![MopResult::Done])) } else { outcome };
            (Call::Txn { mops }, done)
        }
        (Call::Elements { key }, _) => {
            let result = match &outcome {
                Outcome::Ok(Reply::List(list)) => {
                    Outcome::Ok(Reply::Txn(vec![MopResult::List(list.clone())]))
                }
                _ => outcome,
            };
            (Call::Txn { mops: vec![Mop::Read { key: *key }] }, result)
        }
        _ => (call, outcome),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cases::cases;
    use crate::{Sequential, Verdict};
    use history::{Rng, text};

    /// A random history of three clients and two registers, in most cases invalid.
    fn random(rng: &mut Rng) -> String {
        let mut ops = Vec::new();
        let mut next = 1;
        for step in 0..9 {
            let client = rng.below(3);
            let key = rng.below(2);
            let known = rng.below(next);
            let old = if known == 0 { "nil".to_owned() } else { known.to_string() };
            let end =
                if step >= 6 && rng.below(3) == 0 { "?".to_owned() } else { (2 * step + 1).to_string() };
            let what = match rng.below(3) {
                0 => format!("r k{key} {old}"),
                _ if known > 0 && rng.below(6) == 0 => format!("cas k{key} ({old},{old})"),
                kind => {
                    next += 1;
                    let new = next - 1;
                    if kind == 1 { format!("w k{key} {new}") } else { format!("cas k{key} ({old},{new})") }
                }
            };
            // After an unknown outcome, a process makes no further calls.
            let client = if end == "?" { 10 + step } else { client };
            ops.push(format!("p{client}:{what}[{},{end}]", 2 * step));
        }
        ops.join("; ")
    }

    #[test]
    fn the_verdict_agrees_with_the_search() {
        let mut seen = [0; 2];
        let mut rng = Rng::new(7);
        for _ in 0..cases(3_000) {
            let script = random(&mut rng);
            let history = text::parse(&script).expect(&script);
            let searched = Sequential::default().report(&history).verdict;
            let Some(checked) = check(&history, "nil", &Budget::default()) else { continue };
            if checked.verdict == Verdict::Unknown || searched == Verdict::Unknown {
                continue;
            }
            assert_eq!(checked.verdict, searched, "{script}");
            seen[usize::from(searched == Verdict::Valid)] += 1;
        }
        assert!(seen.iter().all(|seen| *seen > cases(3_000) / 30), "{seen:?}");
    }

    #[test]
    fn repeated_values_need_the_search() {
        let checked =
            |script: &str| check(&text::parse(script).expect(script), "nil", &Budget::default()).is_some();
        assert!(checked("A:w1[0,1]; B:r1[2,3]"));
        assert!(!checked("A:w1[0,1]; B:w1[2,3]"), "a value is written twice");
    }
}
