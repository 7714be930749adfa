//! Extracts why a call failed from its record.
//!
//! Jepsen has no fixed shape for errors. The reason is the first keyword or string in `:error`, which may be
//! nested in vectors and maps. A record without an error may have a keyword such as `:timed-out` in its
//! `:value` instead.

use super::calls::CallParser;
use super::record::Record;
use crate::forms;
use crate::syntax::lexer::{Node, Tape};
use history::{Call, FailReason, UnknownReason};

/// The fields that may name the kind of an error, the most specific first.
const FIELDS: [&[u8]; 7] = [b"type", b"name", b"error", b"code", b"cause", b"message", b"msg"];

/// Returns the reason why a call certainly had no effect.
pub(crate) fn fail_reason(call: &Call, calls: &mut CallParser, tape: &Tape, record: &Record) -> FailReason {
    match (call, reason(calls, tape, record)) {
        (Call::Acquire { .. } | Call::Release { .. }, None) => FailReason::NotHeld,
        (Call::Txn { .. }, None) => FailReason::Aborted,
        (_, reason) => FailReason::Other(reason.unwrap_or_else(|| "no reason was given".to_owned())),
    }
}

/// Returns the reason why the effect of a call is unknown.
pub(crate) fn unknown_reason(calls: &mut CallParser, tape: &Tape, record: &Record) -> UnknownReason {
    match reason(calls, tape, record) {
        Some(reason) if is_timeout(&reason) => UnknownReason::Timeout,
        Some(reason) => UnknownReason::Other(reason),
        None => UnknownReason::Other("no reason was given".to_owned()),
    }
}

/// Whether a reason names a timeout: `:timed-out`, `Read timed out`, `java.net.SocketTimeoutException`.
fn is_timeout(reason: &str) -> bool {
    let reason = reason.to_lowercase();
    let words: Vec<&str> = reason.split(|c: char| !c.is_alphanumeric()).collect();
    words.iter().any(|word| word.contains("timeout") || word.contains("timedout"))
        || words.windows(2).any(|pair| matches!(pair, ["time" | "timed", "out"]))
}

/// Returns the reason that a record gives: its error, or a keyword instead of a value.
fn reason(calls: &mut CallParser, tape: &Tape, record: &Record) -> Option<String> {
    if let Some(error) = tape.non_nil(record.error) {
        return error_kind(tape, error).or_else(|| match forms::form(tape, error, calls.syntax) {
            Ok(forms::Form::Name(_, name)) => Some(name),
            Ok(forms::Form::Integer(code)) => Some(code.to_string()),
            _ => None,
        });
    }
    // `:value :timed-out` or `:value [:negative 2 -1]`, unless the keyword is a key or a value in the file.
    let value = record.value?;
    let mut words = [Some(value), tape.inside(value).next()].into_iter().flatten();
    let word = words.rfind(|at| matches!(tape.node(*at), Node::Word { .. }))?;
    let name = tape.text(word).ok().filter(|name| name.starts_with(':'))?;
    if calls.names.has_word(&name) { None } else { Some(name[1..].to_owned()) }
}

/// Returns the word that names the kind of an error: `[:no-client "Connection refused"]`,
/// `{:type :no-client}`.
fn error_kind(tape: &Tape, error: usize) -> Option<String> {
    match tape.node(error) {
        Node::Word { .. } => tape.word(error).map(|word| String::from_utf8_lossy(word).into_owned()),
        Node::Text { .. } => tape.text(error).ok().map(|text| text.into_owned()),
        Node::Items { .. } => tape.inside(error).find_map(|part| error_kind(tape, part)),
        Node::Map { .. } => FIELDS.iter().find_map(|name| error_kind(tape, tape.field(error, name)?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reasons_that_name_a_timeout_are_timeouts() {
        for reason in [
            "timeout",
            "timed-out",
            "time-out",
            "Read timed out",
            "java.net.SocketTimeoutException",
            "TimedOut",
        ] {
            assert!(is_timeout(reason), "{reason}");
        }
        for reason in [
            "java.lang.RuntimeException",
            "runtime out of memory",
            "timestamp-too-old",
            "wrong-time",
            "indeterminate",
            "",
        ] {
            assert!(!is_timeout(reason), "{reason}");
        }
    }
}
