//! What a step has seen, in one form for calls, commands and logs.

use super::fields::value_of;
use cluster::{Answer, Ending, without_colours};
use history::wording::shortened;
use history::{MopResult, Outcome, Reply};
use serde_json::{Value as Json, json};

/// The number of characters of an answer that its summary has.
const SHOWN: usize = 160;

/// How a call or a command has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Success,
    /// A command was answered with an exit code, a status or an error that means a failure.
    Refusal,
    /// A call has failed, or a command has not reached its node.
    NoEffect,
    Unknown,
    /// A command in the background has not ended.
    Running,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Seen {
    pub end: End,
    /// The result.
    pub value: Json,
    /// The output with the errors, in which texts are searched.
    pub text: String,
    pub exit: Option<i32>,
    pub status: Option<u16>,
    /// One line for people.
    pub summary: String,
}

impl Seen {
    pub fn of_outcome(outcome: &Outcome) -> Seen {
        let (end, value) = match outcome {
            Outcome::Ok(reply) => (End::Success, result_of(reply)),
            Outcome::Fail(_) => (End::NoEffect, Json::Null),
            Outcome::Unknown(_) => (End::Unknown, Json::Null),
        };
        let text = if end == End::Success { super::template::plain(&value) } else { String::new() };
        Seen { end, value, text, exit: None, status: None, summary: shortened(outcome, SHOWN) }
    }

    pub fn of_log(text: String) -> Seen {
        let summary = shortened(text.trim(), SHOWN);
        Seen { end: End::Success, value: Json::Null, text, exit: None, status: None, summary }
    }

    /// Returns whether it has a result, or the beginning of one.
    pub fn has_result(&self) -> bool {
        matches!(self.end, End::Success | End::Running)
    }

    /// Takes a token out of the summary, in which it may be cut off so that masking would miss it.
    pub fn hide(&mut self, token: &str) {
        let head: String = token.chars().take(6).collect();
        if let Some(offset) = self.summary.find(&head) {
            self.summary.replace_range(offset.., "…");
        }
    }

    pub fn of_answer(answer: &Answer) -> Seen {
        let code = answer.exit.filter(|code| *code != 0).map(|code| format!(" with exit code {code}"));
        let code = code.or(answer.status.map(|status| format!(" with status {status}"))).unwrap_or_default();
        let (end, head) = match &answer.ending {
            None => (End::Running, format!("running{code}")),
            Some(Ending::Success) => (End::Success, format!("ok{code}")),
            Some(Ending::Failure) => (End::Refusal, format!("fail{code}")),
            Some(Ending::Unreachable(why)) => (End::NoEffect, format!("fail: {why}")),
            Some(Ending::Unknown(why) | Ending::Impossible(why)) => (End::Unknown, format!("unknown: {why}")),
        };

        let output = without_colours(&answer.output);
        let errors = without_colours(&answer.errors);
        let shown = match end {
            End::Refusal if !errors.trim().is_empty() => systems::command::cause(&errors),
            _ => output.split_whitespace().take(SHOWN).collect::<Vec<_>>().join(" "),
        };
        let summary = if shown.is_empty() { head } else { format!("{head}: {}", shortened(shown, SHOWN)) };
        let value = value_of(&output);
        Seen { end, value, text: output + &errors, exit: answer.exit, status: answer.status, summary }
    }
}

/// Returns a result as scenarios write it. That of a transaction lists the results of its reads.
fn result_of(reply: &Reply) -> Json {
    match reply {
        Reply::Read(value) => json!(value),
        Reply::List(values) => json!(values),
        Reply::Count(count) => json!(count),
        Reply::Txn(results) => results.iter().filter_map(result_of_read).collect(),
        other => other.as_own().unwrap_or_default(),
    }
}

fn result_of_read(result: &MopResult) -> Option<Json> {
    match result {
        MopResult::Value(value) => Some(json!(value)),
        MopResult::List(values) => Some(json!(values)),
        _ => None,
    }
}
