//! Parses histories for tests, one call after the other: `A add 1 ok; B elements [1]`.
//!
//! `A call (` begins a call that `A )` completes. The outcome is `ok`, `fail`, `?` (unknown), a number,
//! `nil`, `[1 2]`, or another result of the call. The key is 0 unless the process is written `A@3`, the node
//! n1 unless it is written `A#2`.

use history::MopResult;
use history::{
    Call, Event, FailReason, History, Key, Mop, NodeId, Outcome, ProcessId, Reply, Time, UnknownReason, Value,
};
use std::collections::BTreeMap;

/// Parses a history in the format that the documentation of this module describes. Panics if `text` is
/// malformed.
pub fn script(text: &str) -> History {
    let mut history = History::new();
    let mut open = BTreeMap::new();
    for line in text.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty()) {
        let (process, rest) = line.split_once(' ').unwrap_or_else(|| panic!("{line:?} has no call"));
        let (process, node) = process.split_once('#').unwrap_or((process, "1"));
        let (name, key) = process.split_once('@').unwrap_or((process, "0"));
        // The name is a number in base 26: `A` is process 0, `B` is process 1.
        let process = ProcessId(name.bytes().fold(0, |sum, byte| sum * 26 + u32::from(byte - b'A')));
        if rest == ")" {
            let outcome = open.remove(&process).unwrap_or_else(|| panic!("{line:?} completes no open call"));
            push(&mut history, text, Event::Complete { process, outcome });
            continue;
        }
        let (rest, stays_open) = rest.strip_suffix('(').map_or((rest, false), |rest| (rest.trim(), true));
        let (call, outcome) = call(Key(key.parse().unwrap()), rest);
        push(&mut history, text, Event::Invoke { process, node: NodeId(node.parse().unwrap()), call });
        if stays_open {
            open.insert(process, outcome);
        } else {
            push(&mut history, text, Event::Complete { process, outcome });
        }
    }
    history
}

/// Adds an event of the script `text`, a millisecond after the last event.
fn push(history: &mut History, text: &str, event: Event) {
    let time = Time(history.len() as u64 * 1_000_000);
    history.push(time, event).unwrap_or_else(|malformed| panic!("{text}: {malformed}"));
}

fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word:?} is no number"))
}

fn numbers<T: std::str::FromStr>(text: &str) -> Vec<T> {
    text.trim_matches(['[', ']']).split_whitespace().map(number).collect()
}

fn key(text: &str) -> Key {
    Key(text.parse().unwrap_or_else(|_| panic!("{text:?} is no key")))
}

/// Parses `3@2=7`: the log, the offset and the value of a message.
fn message(text: &str) -> (Key, u64, Value) {
    let (place, value) = text.split_once('=').unwrap();
    let (log, offset) = place.split_once('@').unwrap();
    (key(log), offset.parse().unwrap(), Value(value.parse().unwrap()))
}

/// Parses a list of pairs, such as `[1:5 2:7]`.
fn pairs(text: &str) -> Vec<(u64, i64)> {
    let words = text.trim_matches(['[', ']']).split_whitespace();
    words
        .map(|word| word.split_once(':').unwrap())
        .map(|(a, b)| (a.parse().unwrap(), b.parse().unwrap()))
        .collect()
}

/// Parses a call with its outcome, such as `add 1 ok` or `elements [1 2]`.
fn call(key: Key, text: &str) -> (Call, Outcome) {
    let (what, result) = match text.rfind('[') {
        Some(at) if !text.starts_with("txn") => (text[..at].trim(), &text[at..]),
        _ => text.rsplit_once(' ').unwrap_or((text, "ok")),
    };
    let words: Vec<&str> = what.split_whitespace().collect();
    let call = match words[0] {
        "add" => Call::Add { key, value: Value(number(words[1])) },
        "remove" => Call::Remove { key, value: Value(number(words[1])) },
        "elements" => Call::Elements { key },
        "inc" => Call::Increment { key, by: number(words[1]) },
        "count" => Call::Count { key },
        "enq" => Call::Enqueue { key, value: Value(number(words[1])) },
        "deq" => Call::Dequeue { key },
        "drain" => Call::Drain { key },
        "id" => Call::NextId { key },
        "transfer" => Call::Transfer {
            from: Key(number(words[1])),
            to: Key(number(words[2])),
            amount: number(words[3]),
        },
        "balances" => Call::Balances,
        "insert" => Call::Cas { key, expected: None, new: Value(number(words[1])) },
        "write" => Call::Write { key, value: Value(number(words[1])) },
        // A number is the lease in milliseconds.
        "acquire" => Call::Acquire { key, lease_ms: words.get(1).and_then(|lease| lease.parse().ok()) },
        "release" => Call::Release { key },
        "leader" => Call::Leader,
        "watch" => Call::Watch { key, after: number(words[1]) },
        "assign" => Call::Assign { keys: numbers(&what[6..]).into_iter().map(Key).collect(), shared: false },
        "subscribe" => {
            Call::Assign { keys: numbers(&what[9..]).into_iter().map(Key).collect(), shared: true }
        }
        "txn" => return transaction(&text[3..]),
        other => panic!("{other:?} is not a call of a script"),
    };
    let outcome = outcome(&call, result);
    (call, outcome)
}

fn outcome(call: &Call, result: &str) -> Outcome {
    let reply = match (call, result) {
        (_, "?") => return Outcome::Unknown(UnknownReason::Timeout),
        (_, "fail") => return Outcome::Fail(FailReason::Unreachable),
        (_, "ok") => Reply::Done,
        (Call::Count { .. }, count) => Reply::Count(count.parse().unwrap()),
        (Call::Balances, all) => {
            Reply::Balances(pairs(all).into_iter().map(|(k, b)| (Key(k), Some(b))).collect())
        }
        (Call::Watch { .. }, all) => {
            Reply::Changes(pairs(all).into_iter().map(|(r, v)| (r, Value(v))).collect())
        }
        (Call::Leader, "nil") => Reply::Leader(None),
        (Call::Leader, process) => {
            let (node, term) = process.split_once('@').unwrap();
            match node {
                "nil" => Reply::Term(number(term)),
                _ => Reply::Leader(Some((number(node), number(term)))),
            }
        }
        (_, list) if list.starts_with('[') => Reply::List(numbers(list).into_iter().map(Value).collect()),
        (_, "nil") => Reply::Read(None),
        (_, "yes") => Reply::Is(true),
        (_, "no") => Reply::Is(false),
        (_, value) => Reply::Read(Some(Value(value.parse().unwrap()))),
    };
    Outcome::Ok(reply)
}

/// Parses `w0=1 a4=1 r1=nil r2=5 s3=7@2 p3@2=7,3@3=8 !`. It ends with `!` if the transaction failed, with `?`
/// if its outcome is unknown.
fn transaction(text: &str) -> (Call, Outcome) {
    let mut mops = Vec::new();
    let mut results = Vec::new();
    let mut end = None;
    for word in text.split_whitespace() {
        let (kind, rest) = word.split_at(1);
        let (left, right) = rest.split_once('=').unwrap_or((rest, ""));
        let (mop, result) = match kind {
            "!" => return (Call::Txn { mops }, Outcome::Fail(FailReason::Aborted)),
            "?" => {
                end = Some(Outcome::Unknown(UnknownReason::Timeout));
                continue;
            }
            "w" => (Mop::Write { key: key(left), value: Value(right.parse().unwrap()) }, MopResult::Done),
            "a" => (Mop::Append { key: key(left), value: Value(right.parse().unwrap()) }, MopResult::Done),
            "r" => (Mop::Read { key: key(left) }, MopResult::Value(right.parse().ok().map(Value))),
            "s" => {
                let (value, offset) = right.split_once('@').unwrap_or((right, ""));
                let mop = Mop::Send { key: key(left), value: Value(value.parse().unwrap()) };
                (mop, MopResult::Offset(offset.parse().ok()))
            }
            "p" => {
                let messages = rest.split(',').filter(|text| !text.is_empty()).map(message);
                (Mop::Poll, MopResult::Messages(messages.collect()))
            }
            other => panic!("{other:?} is no part of a transaction"),
        };
        mops.push(mop);
        results.push(result);
    }
    (Call::Txn { mops }, end.unwrap_or(Outcome::Ok(Reply::Txn(results))))
}
