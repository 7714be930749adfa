//! Formats operations in the compact notation.

use crate::{Call, EventNumber, FailReason, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use std::fmt::Display;

/// Formats one operation in the compact notation, such as `p0:w k1 5[3,7]`, so that `parse` reads it back.
/// The text does not contain the reason for a failed or unknown outcome. The notation has no form for
/// custom operations and reads of ledgers, which `parse` therefore refuses.
pub fn show(op: &Op<'_>) -> String {
    let reply = match op.outcome {
        Outcome::Ok(reply) => Some(reply),
        _ => None,
    };
    let end = match (op.completed, op.outcome) {
        (Some(at), Outcome::Ok(_)) => format!("{}]", EventNumber(at)),
        (Some(at), Outcome::Fail(FailReason::Mismatch { found })) => {
            format!("{}]!{}", EventNumber(at), value_or_nil(*found))
        }
        (Some(at), Outcome::Fail(_)) => format!("{}]!", EventNumber(at)),
        _ => "?]".to_owned(),
    };
    format!("{}:{}[{},{end}", op.process, call(op.call, reply), EventNumber(op.invoked))
}

/// Formats a call with its result. `reply` is `None` unless the call succeeded.
fn call(call: &Call, reply: Option<&Reply>) -> String {
    match (call, reply) {
        (Call::Write { key, value }, _) => format!("w {key} {value}"),
        (Call::Cas { key, expected, new }, _) => format!("cas {key} ({},{new})", value_or_nil(*expected)),
        (Call::Add { key, value }, _) => format!("add {key} {value}"),
        (Call::Remove { key, value }, _) => format!("rem {key} {value}"),
        (Call::Append { key, value }, _) => format!("app {key} {value}"),
        (Call::Enqueue { key, value }, _) => format!("enq {key} {value}"),
        (Call::Guarded { key, value, token }, _) => format!("guard {key} {value}@{token}"),
        (Call::Increment { key, by }, _) => format!("inc {key} {by}"),
        (Call::Acquire { key, lease_ms }, reply) => {
            let lease = lease_ms.map(|lease| format!(" for {lease}")).unwrap_or_default();
            match reply {
                Some(Reply::Held(Some(token))) => format!("acq {key}{lease}@{token}"),
                _ => format!("acq {key}{lease}"),
            }
        }
        (Call::Release { key }, _) => format!("rel {key}"),
        (Call::Transfer { from, to, amount }, _) => format!("move {from} {to} {amount}"),
        (Call::Txn { mops }, reply) => {
            let results = if let Some(Reply::Txn(results)) = reply { &results[..] } else { &[] };
            let parts = mops.iter().enumerate().map(|(index, part)| mop(part, results.get(index)));
            format!("[{}]", parts.collect::<Vec<_>>().join(" "))
        }
        (Call::Assign { keys, shared }, _) => {
            format!("{} [{}]", if *shared { "subscribe" } else { "assign" }, joined(keys, Key::to_string))
        }
        (other, reply) => read_call(other, reply),
    }
}

/// Formats a call that returns data. An unknown result is written as `?`.
fn read_call(call: &Call, reply: Option<&Reply>) -> String {
    let answer = reply.map_or_else(|| "?".to_owned(), answer);
    match call {
        Call::Read { key } => format!("r {key} {answer}"),
        Call::Contains { key, value } if answer == "?" => format!("has {key} {value}?"),
        Call::Contains { key, value } => format!("has {key} {value} {answer}"),
        Call::Elements { key } => match reply {
            Some(Reply::List(values)) => format!("r {key} {{{}}}", joined(values, Value::to_string)),
            _ => format!("r {key} {{?}}"),
        },
        Call::Count { key } => format!("count {key} {answer}"),
        Call::Dequeue { key } if answer == "nil" => format!("deq {key} ∅"),
        Call::Dequeue { key } => format!("deq {key} {answer}"),
        Call::Drain { key } => format!("drain {key} {answer}"),
        Call::NextId { key } => format!("id {key} {answer}"),
        Call::Watch { key, after } => format!("watch {key}@{after}{answer}"),
        Call::Balances => format!("balances{answer}"),
        Call::Leader => format!("leader {answer}"),
        other => format!("{other} {answer}"),
    }
}

fn answer(reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".to_owned(),
        Reply::Read(value) => value_or_nil(*value),
        Reply::List(values) => format!("[{}]", joined(values, Value::to_string)),
        Reply::Count(count) => count.to_string(),
        Reply::Is(true) => "yes".to_owned(),
        Reply::Is(false) => "no".to_owned(),
        Reply::Balances(all) => format!(
            "{{{}}}",
            joined(all, |(key, balance)| format!("{key}:{}", value_or_nil(balance.map(Value))))
        ),
        Reply::Changes(all) => {
            format!("{{{}}}", joined(all, |(revision, value)| format!("{revision}:{value}")))
        }
        Reply::Leader(None) => "nil".to_owned(),
        Reply::Leader(Some((node, term))) => format!("{node}@{term}"),
        Reply::Term(term) => format!("nil@{term}"),
        other => other.to_string(),
    }
}

/// Formats one micro-operation of a transaction, with its result if that is known.
fn mop(mop: &Mop, result: Option<&MopResult>) -> String {
    match (mop, result) {
        (Mop::Write { key, value }, _) => format!("w{key}={value}"),
        (Mop::Append { key, value }, _) => format!("a{key}={value}"),
        (Mop::Send { key, value }, Some(MopResult::Offset(Some(offset)))) => {
            format!("s{key}={value}@{offset}")
        }
        (Mop::Send { key, value }, _) => format!("s{key}={value}"),
        (Mop::Read { key }, Some(MopResult::Value(value))) => format!("r{key}={}", value_or_nil(*value)),
        (Mop::Read { key }, Some(MopResult::List(values))) => {
            format!("r{key}[{}]", joined(values, Value::to_string))
        }
        (Mop::Read { key }, _) => format!("r{key}?"),
        (Mop::Poll, Some(MopResult::Messages(all))) => {
            format!("poll{{{}}}", joined(all, |(key, offset, value)| format!("{key}@{offset}:{value}")))
        }
        (Mop::Poll, _) => "poll?".to_owned(),
    }
}

fn value_or_nil(value: Option<Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

fn joined<T, D: Display>(items: &[T], show: impl Fn(&T) -> D) -> String {
    items.iter().map(|item| show(item).to_string()).collect::<Vec<_>>().join(",")
}
