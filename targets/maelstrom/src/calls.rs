//! Translates calls into the requests of Maelstrom's workloads, and replies into outcomes.
//!
//! Most calls are one request and one reply. The `kafka` workload needs state in the client, a [`Session`]:
//! it keeps the next offset of each assigned log, and follows a `poll` that returned messages with a
//! `commit_offsets`. An error reply is a definite failure only if its code is in [`DEFINITE`]. A reply that
//! breaks the protocol is a `Breach`, which ends the run.

use crate::message::Breach;
use history::{Call, FailReason, Key, Mop, MopResult, Outcome, Reply, UnknownReason, Value};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

/// The code of the error for a key that was never written.
const KEY_DOES_NOT_EXIST: i64 = 20;

/// The codes of the errors after which a request certainly has no effect, with their names.
const DEFINITE: [(i64, &str); 9] = [
    (1, "node-not-found"),
    (10, "not-supported"),
    (11, "temporarily-unavailable"),
    (12, "malformed-request"),
    (14, "abort"),
    (KEY_DOES_NOT_EXIST, "key-does-not-exist"),
    (21, "key-already-exists"),
    (22, "precondition-failed"),
    (30, "txn-conflict"),
];

/// What a client does next.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// It sends a request with this body.
    Request(Json),
    Done(Outcome),
}

/// One client process.
#[derive(Debug, Default)]
pub struct Session {
    /// The next offset of each log that is assigned to it.
    offsets: BTreeMap<Key, u64>,
    /// The messages of its last poll, while it commits their offsets.
    polled: Vec<(Key, u64, Value)>,
}

fn done(reply: Reply) -> Step {
    Step::Done(Outcome::Ok(reply))
}

fn malformed(why: String, rule: String) -> Breach {
    Breach { name: "malformed reply", why, rule }
}

/// Returns the member `name` of a reply. `what` describes its value, for the error.
fn member<T: DeserializeOwned>(reply: &Json, name: &str, what: &str) -> Result<T, Breach> {
    let why = match reply.get(name) {
        None => format!("`{name}` is missing"),
        Some(value) => match deserialize(value) {
            Ok(member) => return Ok(member),
            Err(error) => error.to_string(),
        },
    };
    let kind = reply["type"].as_str().unwrap_or("a reply");
    Err(malformed(why, format!("{kind} has `{name}`, {what}")))
}

/// Deserializes a value, and accepts null for an empty list or map, as Go writes those.
fn deserialize<T: DeserializeOwned>(value: &Json) -> serde_json::Result<T> {
    let parsed = T::deserialize(value);
    if parsed.is_err() && value.is_null() {
        for empty in [json!([]), json!({})] {
            if let Ok(empty) = T::deserialize(&empty) {
                return Ok(empty);
            }
        }
    }
    parsed
}

/// Returns the outcome of a call whose request was answered by an error.
fn failure(call: &Call, reply: &Json) -> Result<Outcome, Breach> {
    let code: i64 = member(reply, "code", "an integer")?;
    let name = DEFINITE.iter().find(|(definite, _)| *definite == code).map(|(_, name)| format!(" ({name})"));
    let text = reply["text"].as_str().map(|text| format!(": {}", crate::message::quote(text)));
    let why = format!("error {code}{}{}", name.as_deref().unwrap_or_default(), text.unwrap_or_default());
    Ok(match (call, code) {
        (Call::Read { .. }, KEY_DOES_NOT_EXIST) => Outcome::Ok(Reply::Read(None)),
        (Call::Cas { .. }, KEY_DOES_NOT_EXIST) => Outcome::Fail(FailReason::Mismatch { found: None }),
        _ if name.is_some() => Outcome::Fail(FailReason::Other(why)),
        _ => Outcome::Unknown(UnknownReason::Other(why)),
    })
}

/// Checks that a reply that is no error has the type that belongs to a request.
pub fn check_type(request: &Json, reply: &Json) -> Result<(), Breach> {
    let kind = request["type"].as_str().unwrap_or_default();
    if reply["type"] == format!("{kind}_ok") {
        return Ok(());
    }
    Err(malformed(
        format!("its type is {}", reply["type"]),
        format!("the reply to {kind} has the type {kind}_ok or error"),
    ))
}

/// Returns the results of a transaction.
fn results(mops: &[Mop], reply: &Json, has_lists: bool) -> Result<Vec<MopResult>, Breach> {
    let what = "the steps of the request, in which each read has null or the value that it found";
    let steps: Vec<(String, Key, Json)> = member(reply, "txn", what)?;
    if steps.len() == mops.len() {
        let results = mops.iter().zip(&steps).map(|(mop, (function, key, value))| {
            let requested = step(mop);
            let is_same_step = requested[0] == **function && requested[1] == key.0;
            if is_same_step { result(mop, value, has_lists) } else { None }
        });
        if let Some(results) = results.collect() {
            return Ok(results);
        }
    }
    let why = format!("it does not fit the request {}", transaction(mops));
    Err(malformed(why, format!("txn_ok has `txn`, {what}")))
}

/// Returns the result of one step, whose reply has this value; `None` if the value has the wrong type.
fn result(mop: &Mop, value: &Json, has_lists: bool) -> Option<MopResult> {
    match mop {
        Mop::Read { .. } if has_lists => {
            let list = Option::deserialize(value).ok()?;
            Some(MopResult::List(list.unwrap_or_default()))
        }
        // Many nodes read 0 from a key that was never written. Maelstrom accepts that, and 0 is never
        // written.
        Mop::Read { .. } => match Option::deserialize(value).ok()? {
            Some(Value(0)) => Some(MopResult::Value(None)),
            read => Some(MopResult::Value(read)),
        },
        _ => Some(MopResult::Done),
    }
}

/// Returns the member `txn` of a request.
fn transaction(mops: &[Mop]) -> Json {
    mops.iter().map(step).collect()
}

/// Returns one step of a transaction, as `[function, key, value]`.
fn step(mop: &Mop) -> Json {
    match mop {
        Mop::Read { key } => json!(["r", key, null]),
        Mop::Write { key, value } => json!(["w", key, value]),
        Mop::Append { key, value } => json!(["append", key, value]),
        Mop::Send { .. } | Mop::Poll => Json::Null,
    }
}

impl Session {
    /// Begins a call of the workload with this name.
    pub fn begin(&mut self, call: &Call, workload: &str) -> Step {
        if let Call::Custom(custom) = call
            && let mut request = custom.arguments.to_value()
            && request.is_object()
        {
            request["type"] = custom.name.as_str().into();
            return Step::Request(request);
        }
        if let Call::Assign { keys, shared } = call {
            return self.assign(keys, *shared);
        }

        Step::Request(match call {
            Call::Read { key } => json!({"type": "read", "key": key}),
            Call::Write { key, value } => json!({"type": "write", "key": key, "value": value}),
            Call::Cas { key, expected, new } => {
                json!({"type": "cas", "key": key, "from": expected, "to": new})
            }
            Call::Add { value, .. } if workload == "broadcast" => {
                json!({"type": "broadcast", "message": value})
            }
            Call::Add { value, .. } => json!({"type": "add", "element": value}),
            Call::Increment { by, .. } => json!({"type": "add", "delta": by}),
            Call::Elements { .. } | Call::Count { .. } => json!({"type": "read"}),
            Call::Txn { mops } => match &mops[..] {
                [Mop::Send { key, value }] => json!({"type": "send", "key": key.0.to_string(), "msg": value}),
                [Mop::Poll] => json!({"type": "poll", "offsets": self.offsets}),
                _ => json!({"type": "txn", "txn": transaction(mops)}),
            },
            _ => return Step::Done(Outcome::Fail(FailReason::Unserved)),
        })
    }

    /// Begins to assign logs to this client. With a `shared` assignment it continues at the committed
    /// offsets, and otherwise at the beginning.
    fn assign(&mut self, keys: &[Key], shared: bool) -> Step {
        if shared {
            let keys: Vec<String> = keys.iter().map(|key| key.0.to_string()).collect();
            return Step::Request(json!({"type": "list_committed_offsets", "keys": keys}));
        }
        self.offsets = keys.iter().map(|key| (*key, 0)).collect();
        done(Reply::Done)
    }

    /// Continues each of these logs at the offset that a reply lists as committed.
    fn resume(&mut self, keys: &[Key], reply: &Json) -> Result<(), Breach> {
        let committed: BTreeMap<Key, Option<i64>> = member(reply, "offsets", "a map from keys to integers")?;
        self.offsets.clear();
        for key in keys {
            let offset = committed.get(key).copied().flatten().unwrap_or(0);
            self.offsets.insert(*key, offset.max(0) as u64);
        }
        Ok(())
    }

    /// Goes on with a call after the reply to its last request.
    pub fn receive(
        &mut self,
        call: &Call,
        request: &Json,
        reply: &Json,
        workload: &str,
    ) -> Result<Step, Breach> {
        if reply["type"] == "error" {
            return failure(call, reply).map(Step::Done);
        }
        check_type(request, reply)?;
        if let Call::Assign { keys, .. } = call {
            self.resume(keys, reply)?;
            return Ok(done(Reply::Done));
        }

        Ok(done(match (call, request["type"].as_str().unwrap_or_default()) {
            (_, "echo") => Reply::own(&member(reply, "echo", "that of the request")?),
            (_, "generate") => Reply::own(&member(reply, "id", "any value")?),
            (Call::Read { .. }, _) => Reply::Read(member(reply, "value", "the integer that was written")?),
            (Call::Count { .. }, _) => Reply::Count(member(reply, "value", "an integer")?),
            (Call::Elements { .. }, _) => {
                let name = if workload == "broadcast" { "messages" } else { "value" };
                Reply::List(member(reply, name, "a list of integers")?)
            }
            (_, "send") => {
                Reply::Txn(vec![MopResult::Offset(Some(member(reply, "offset", "an integer from 0")?))])
            }
            (_, "poll") => return self.commit(reply),
            (_, "commit_offsets") => {
                for (key, offset, _) in &self.polled {
                    self.offsets.entry(*key).and_modify(|next| *next = offset.saturating_add(1).max(*next));
                }
                Reply::Txn(vec![MopResult::Messages(std::mem::take(&mut self.polled))])
            }
            (Call::Txn { mops }, _) => Reply::Txn(results(mops, reply, workload == "txn-list-append")?),
            _ => Reply::Done,
        }))
    }

    /// Commits the last offset of each log from which a poll has returned messages.
    fn commit(&mut self, reply: &Json) -> Result<Step, Breach> {
        let logs: BTreeMap<Key, Option<Vec<(u64, Value)>>> =
            member(reply, "msgs", "a map from keys to lists of [offset, message]")?;
        self.polled.clear();
        for (key, messages) in logs {
            for (offset, value) in messages.unwrap_or_default() {
                self.polled.push((key, offset, value));
            }
        }
        if self.polled.is_empty() {
            return Ok(done(Reply::Txn(vec![MopResult::Messages(Vec::new())])));
        }

        let last: BTreeMap<Key, u64> = self.polled.iter().map(|(key, offset, _)| (*key, *offset)).collect();
        Ok(Step::Request(json!({"type": "commit_offsets", "offsets": last})))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the requests of a call that gets these replies, and its outcome or what is wrong with a reply.
    fn converse(session: &mut Session, call: &Call, workload: &str, replies: &[&str]) -> String {
        let mut step = session.begin(call, workload);
        let mut replies = replies.iter();
        let mut text = String::new();
        loop {
            let request = match step {
                Step::Done(outcome) => return format!("{text}{outcome}"),
                Step::Request(request) => request,
            };
            text += &format!("{request} ");
            match session.receive(
                call,
                &request,
                &serde_json::from_str(replies.next().unwrap()).unwrap(),
                workload,
            ) {
                Ok(next) => step = next,
                Err(breach) => return format!("{text}{}", breach.why),
            }
        }
    }

    #[test]
    fn replies_become_outcomes() {
        let key = Key(1);
        let value = Value(2);
        let txn = Call::Txn { mops: vec![Mop::Read { key }, Mop::Append { key, value }] };
        for (call, workload, reply, expected) in [
            (&Call::Read { key }, "lin-kv", r#"{"type":"error","code":20}"#, "ok nil"),
            (
                &Call::Write { key, value },
                "lin-kv",
                r#"{"type":"error","code":11}"#,
                "fail: error 11 (temporarily-unavailable)",
            ),
            (
                &Call::Write { key, value },
                "lin-kv",
                r#"{"type":"error","code":13,"text":"x"}"#,
                "unknown: error 13: x",
            ),
            (&Call::Write { key, value }, "lin-kv", r#"{"type":"error","code":1000}"#, "unknown: error 1000"),
            (&Call::Write { key, value }, "lin-kv", r#"{"type":"error"}"#, "`code` is missing"),
            (&Call::Write { key, value }, "lin-kv", r#"{"type":"read_ok"}"#, "its type is \"read_ok\""),
            (&Call::Elements { key }, "broadcast", r#"{"type":"read_ok","messages":null}"#, "ok []"),
            (&Call::Elements { key }, "g-set", r#"{"type":"read_ok","messages":[1]}"#, "`value` is missing"),
            (&Call::Count { key }, "g-counter", r#"{"type":"read_ok","value":null}"#, "expected i64"),
            (
                &txn,
                "txn-list-append",
                r#"{"type":"txn_ok","txn":[["r",1,null],["append",1,2]]}"#,
                "ok [[] done]",
            ),
            (
                &txn,
                "txn-rw-register",
                r#"{"type":"txn_ok","txn":[["r",1,0],["append",1,2]]}"#,
                "ok [nil done]",
            ),
            (
                &txn,
                "txn-list-append",
                r#"{"type":"txn_ok","txn":[["r",1,[3]]]}"#,
                r#"request [["r",1,null],["append",1,2]]"#,
            ),
            (
                &txn,
                "txn-list-append",
                r#"{"type":"txn_ok","txn":[["r",7,[]],["append",1,2]]}"#,
                r#"["append",1,2]]"#,
            ),
        ] {
            let text = converse(&mut Session::default(), call, workload, &[reply]);
            assert!(text.ends_with(expected), "{reply}: {text}");
        }
    }

    #[test]
    fn a_consumer_begins_at_the_committed_offset_and_advances_only_after_its_commit() {
        let session = &mut Session::default();
        let poll = Call::Txn { mops: vec![Mop::Poll] };
        let subscribe = Call::Assign { keys: vec![Key(1), Key(2)], shared: true };
        converse(
            session,
            &subscribe,
            "kafka",
            &[r#"{"type":"list_committed_offsets_ok","offsets":{"1":5}}"#],
        );
        let messages = r#"{"type":"poll_ok","msgs":{"1":[[5,10],[8,11]],"2":null}}"#;
        converse(session, &poll, "kafka", &[messages, r#"{"type":"error","code":11}"#]);
        assert_eq!(
            converse(session, &poll, "kafka", &[messages, r#"{"type":"commit_offsets_ok"}"#]),
            r#"{"offsets":{"1":5,"2":0},"type":"poll"} {"offsets":{"1":8},"type":"commit_offsets"} ok [[k1@5:10 k1@8:11]]"#
        );
        assert!(
            converse(session, &poll, "kafka", &[r#"{"type":"poll_ok","msgs":{}}"#])
                .starts_with(r#"{"offsets":{"1":9,"#)
        );
    }
}
