//! Finds the tokens and session cookies that logins have returned in a history.

use crate::spec::secret_forms::{is_secret, last_word, names_secret};
use checkers::own_model::{Answer, Request, Role, values};
use history::{Event, History, Outcome};
use serde_json::Value;
use std::collections::BTreeSet;

/// The length of the shortest token. Shorter values are flags, such as a language in a cookie.
const SHORTEST: usize = 6;

/// What the name of a custom operation contains if it logs in.
const LOGIN_WORDS: [&str; 6] = ["login", "logon", "signin", "auth", "createsession", "newsession"];

/// The last words of the fields with a token in the answer to a login, besides the names of secrets.
const TOKEN_WORDS: [&str; 7] = ["jwt", "session", "sessionid", "sid", "access", "refresh", "cookie"];

/// What precedes a token in the note of a scenario's step.
pub const IN_NOTE: &str = "has returned the token ";

/// Returns the tokens in the answer to a command of a scenario. `step` is the text of its line.
pub fn in_answer(step: &str, answer: &Value) -> Vec<String> {
    let mut found = Vec::new();
    let is_whole = answer.as_str().is_some_and(|text| !text.contains(char::is_whitespace));
    let name = step.split([' ', '=']).next().unwrap_or_default();
    add_texts(if is_whole && is_login(step) { "token" } else { name }, answer, &mut found);
    found.retain(|found| found.is_named && found.text.len() >= SHORTEST && !step.contains(&found.text));
    found.into_iter().map(|found| found.text).collect()
}

/// Returns the tokens in the order of their first appearance, which is the same in a repeated run.
pub fn of(history: &History) -> Vec<String> {
    let mut candidates = Vec::new();
    let mut sent_in_headers = BTreeSet::new();
    for op in history.ops() {
        let Some(custom) = op.call.as_own() else { continue };
        let mut returned = Vec::new();
        if let Some(request) = Request::of(op.call) {
            sent_in_headers.extend(header_words(&request));
            if let Some(answer) = Answer::of_any_status(op.outcome) {
                add_of_answer(request.role, &answer, &mut returned);
            }
        } else if let Outcome::Ok(reply) = op.outcome
            && is_login(&custom.name)
            && let Some(result) = reply.as_own()
        {
            add_texts("token", &result, &mut returned);
        }

        // What the client has sent itself, such as the name of a user, is no new token.
        returned.retain(|candidate| {
            candidate.text.len() >= SHORTEST && !custom.arguments.as_str().contains(&candidate.text)
        });
        candidates.append(&mut returned);
    }

    for entry in history.entries() {
        if let Event::Step(note) = &entry.event
            && let Some(token) = note.text.strip_prefix(IN_NOTE)
        {
            candidates.push(Candidate { text: token.to_owned(), is_named: true });
        }
    }

    let mut seen = BTreeSet::new();
    candidates.retain(|candidate| candidate.is_named || sent_in_headers.contains(&candidate.text));
    candidates.into_iter().map(|candidate| candidate.text).filter(|text| seen.insert(text.clone())).collect()
}

/// A text in an answer that may be a token.
struct Candidate {
    text: String,
    /// Whether its name shows that it is one. Otherwise it is one if a later request has it in a header.
    is_named: bool,
}

fn is_login(operation: &str) -> bool {
    let name = operation.to_ascii_lowercase().replace(['-', '_'], "").replace("author", "");
    LOGIN_WORDS.iter().any(|word| name.contains(word))
}

/// Returns the words in those headers of a request that may carry a token.
fn header_words(request: &Request) -> Vec<String> {
    let mut words = Vec::new();
    for (name, value) in &request.sent.headers {
        let name = name.to_ascii_lowercase();
        if names_secret(&name)
            || ["auth", "session", "key", "cookie", "jwt"].iter().any(|word| name.contains(word))
        {
            words.push(value.clone());
            words.extend(value.split([' ', '=', ';']).map(str::to_owned));
        }
    }
    words
}

fn add_of_answer(role: Role, answer: &Answer, found: &mut Vec<Candidate>) {
    // A server may renew a session in any answer.
    for value in values::cookies([answer]).into_values() {
        found.push(Candidate { text: value.trim_matches('"').to_owned(), is_named: true });
    }
    if matches!(role, Role::Login | Role::Setup) {
        let body = serde_json::from_str(&answer.body).unwrap_or_else(|_| Value::from(answer.body.trim()));
        add_texts("", &body, found);
    }
}

/// Adds the texts in a value with this name.
fn add_texts(name: &str, value: &Value, found: &mut Vec<Candidate>) {
    match value {
        Value::String(text) => {
            let has_name = TOKEN_WORDS.contains(&last_word(&name.replace("_id", "id")).as_str());
            found.push(Candidate { text: text.clone(), is_named: has_name || is_secret(name, text) });
        }
        Value::Array(elements) => {
            for element in elements {
                add_texts(name, element, found);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                add_texts(name, field, found);
            }
        }
        _ => {}
    }
}
