//! Names operations and lists in words, for explanations.

use history::wording::joined;
use history::{Call, EventNumber, FailReason, Key, Mop, MopResult, Op, Outcome, Reply, Value};

/// The most elements of a list that are written out.
const LISTED: usize = 8;

/// Returns a value as text, or `nil` for `None`.
pub(crate) fn value(value: Option<Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

/// Names the events that begin and end an operation. Some formats have both in one record.
pub(crate) fn events(from: EventNumber, to: EventNumber) -> String {
    if from.number() == to.number() { format!("event {from}") } else { format!("events {from} and {to}") }
}

/// Says how much of a valid history was checked: `all 3 keys, 20 operations`.
pub(crate) fn checked(keys: usize, ops: usize) -> String {
    let keys = if keys == 1 { "1 key".to_owned() } else { format!("all {keys} keys") };
    format!("{keys}, {ops} operation{}", if ops == 1 { "" } else { "s" })
}

/// Formats a list, without its middle if it is long.
pub(crate) fn list(values: &[Value]) -> String {
    match values.len() {
        0..=LISTED => format!("[{}]", joined(values, " ")),
        count => format!(
            "[{} … {}] ({count} elements)",
            joined(&values[..2], " "),
            joined(&values[count - 4..], " ")
        ),
    }
}

/// Names an operation by its call and its result: `read of 5`. `object` is the object to name as well, or
/// `None` if it is clear from the context.
pub(crate) fn operation(op: &Op<'_>, object: Option<&str>) -> String {
    let reply = match op.outcome {
        Outcome::Ok(reply) => Some(reply),
        _ => None,
    };
    let (name, preposition) = match op.call {
        Call::Write { value, .. } => (format!("write of {value}"), "to"),
        Call::Guarded { value, token, .. } => (format!("write of {value} with token {token}"), "to"),
        Call::Cas { expected, new, .. } => {
            (format!("compare-and-set from {} to {new}", value(*expected)), "of")
        }
        Call::Add { value, .. } => (format!("addition of {value}"), "to"),
        Call::Remove { value, .. } => (format!("removal of {value}"), "from"),
        Call::Contains { value, .. } => (format!("search for {value}"), "in"),
        Call::Append { value, .. } => (format!("append of {value}"), "to"),
        Call::Enqueue { value, .. } => (format!("enqueue of {value}"), "to"),
        Call::Dequeue { .. } => (format!("dequeue{}", returned(reply)), "from"),
        Call::Drain { .. } => (format!("drain{}", returned(reply)), "of"),
        Call::Read { .. } | Call::Elements { .. } | Call::Count { .. } => {
            (format!("read{}", returned(reply)), "from")
        }
        Call::Increment { by, .. } => (format!("increment by {by}{}", result(reply, " to ")), "of"),
        Call::Acquire { .. } => (format!("acquisition{}", result(reply, " with token ")), "of"),
        Call::Release { .. } => ("release".to_owned(), "of"),
        Call::NextId { .. } => (format!("request for an ID{}", result(reply, ", which returned ")), "from"),
        Call::Txn { mops } => return format!("transaction ({})", list_mops(mops, op.outcome)),
        other => return reply.map_or_else(|| other.to_string(), |reply| format!("{other}: {reply}")),
    };
    let object = object.map(|object| format!(" {preposition} {object}")).unwrap_or_default();
    match op.outcome {
        Outcome::Fail(FailReason::Mismatch { found }) => {
            format!("failed {name}{object} (it found {})", value(*found))
        }
        Outcome::Fail(_) => format!("failed {name}{object}"),
        _ => format!("{name}{object}"),
    }
}

/// Lists the micro-operations of a transaction, with their results if the transaction succeeded.
pub(crate) fn list_mops(mops: &[Mop], outcome: &Outcome) -> String {
    let results = if let Outcome::Ok(Reply::Txn(results)) = outcome { &results[..] } else { &[] };
    let parts: Vec<String> =
        mops.iter().enumerate().map(|(place, mop)| with_result(mop, results.get(place))).collect();
    parts.join(", ")
}

/// Names a micro-operation, with its result if it has one.
fn with_result(mop: &Mop, result: Option<&MopResult>) -> String {
    match result {
        None | Some(MopResult::Done) => mop.to_string(),
        Some(MopResult::List(values)) => format!("{mop} {}", list(values)),
        Some(MopResult::Messages(all)) => {
            let messages =
                all.iter().map(|(key, offset, value)| format!("{value} at offset {offset} of {key}"));
            format!("{mop} [{}]", joined(messages, ", "))
        }
        Some(MopResult::Offset(Some(offset))) => format!("{mop} at offset {offset}"),
        Some(result) => format!("{mop} {result}"),
    }
}

/// Returns the message that a key is written twice, by the transactions that these events invoked.
pub(crate) fn written_twice(key: Key, first: usize, second: usize) -> String {
    if first == second {
        return format!("{key} is written twice by the transaction of event {}", EventNumber(first));
    }
    format!("{key} is written twice, by events {} and {}", EventNumber(first), EventNumber(second))
}

/// Returns why a set cannot be checked by a checker of sets that only grow, if one of its elements was
/// removed.
pub(crate) fn removals(key: Key, ops: &[Op<'_>]) -> Option<String> {
    let removes = ops.iter().any(|op| matches!(op.call, Call::Remove { .. }));
    if !removes {
        return None;
    }
    Some(format!("{key} has removals, which are not supported here: use the model exact-set"))
}

/// Formats the result of a read or dequeue, such as `of 5` or `of nil`, after a space.
fn returned(reply: Option<&Reply>) -> String {
    match reply {
        Some(Reply::Read(None)) => " of nil".to_owned(),
        reply => result(reply, " of "),
    }
}

/// Formats a result after `before`, if there is one.
fn result(reply: Option<&Reply>, before: &str) -> String {
    match reply {
        Some(Reply::Read(Some(value))) => format!("{before}{value}"),
        Some(Reply::List(values)) => format!("{before}{}", list(values)),
        Some(Reply::Count(count)) => format!("{before}{count}"),
        Some(Reply::Held(Some(token))) => format!("{before}{token}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_a_kind_is_named_in_the_singular() {
        assert_eq!(events(EventNumber(3), EventNumber(3)), "event 3");
        assert_eq!(events(EventNumber(3), EventNumber(4)), "events 3 and 4");
        assert_eq!(checked(1, 1), "1 key, 1 operation");
        assert_eq!(checked(2, 5), "all 2 keys, 5 operations");
    }
}
