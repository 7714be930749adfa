//! Operations and their results as lines of JSON, in the terms of Jepsen: how a client program in any
//! language communicates with Tribunal. `docs/reference/clients.md` describes them.
//!
//! Tribunal writes a request, and the program answers with the same `id` and the type `ok`, `fail` or `info`.
//! Only `fail` means that the operation had no effect. A malformed answer leaves the outcome unknown.
//!
//! ```text
//! {"f":"read","id":1,"key":3,"value":null}
//! {"id":1,"type":"ok","value":41}
//! ```

use crate::drivers::{excerpt, failed, unknown};
use crate::node_state::{Reporter, node_named};
use crate::variables::NodeVariables;
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, NodeId, Outcome, Reply, Value};
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// The kinds of operations that client programs may receive.
pub const CALLS: [CallKind; 22] = [
    CallKind::Read,
    CallKind::Write,
    CallKind::Cas,
    CallKind::Txn,
    CallKind::Add,
    CallKind::Remove,
    CallKind::Contains,
    CallKind::Elements,
    CallKind::Append,
    CallKind::Increment,
    CallKind::Count,
    CallKind::Enqueue,
    CallKind::Dequeue,
    CallKind::Drain,
    CallKind::Acquire,
    CallKind::Release,
    CallKind::Guarded,
    CallKind::NextId,
    CallKind::Transfer,
    CallKind::Balances,
    CallKind::Leader,
    CallKind::Ledger,
];

/// A line that a client program writes.
#[derive(Debug, Deserialize)]
struct Response {
    id: u64,
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(default = "no_value")]
    value: Json,
    #[serde(default)]
    error: Json,
}

/// Stands for a value that is missing: unlike null, it is not the result of a read.
fn no_value() -> Json {
    Json::String("no value".to_owned())
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Ok,
    Fail,
    Info,
}

/// Returns the line by which a client program is requested to execute a call; `None` if client programs do
/// not support this kind of call. The program's response repeats `id`. `numbers` are given only to a program
/// that has requested them, because an older one may refuse unknown fields.
pub fn request(id: u64, call: &Call, numbers: Option<CallId>) -> Option<String> {
    let mut request = call_as_json(call)?;
    request["id"] = json!(id);
    let mut line = request.to_string();
    if let Some(CallId { process, number }) = numbers {
        line.insert_str(1, &format!("\"client\":{},\"request\":{number},", process.0));
    }
    Some(line + "\n")
}

/// Returns whether a response to the setup requests the numbers of clients and their requests.
pub fn requests_numbers(line: &str) -> bool {
    serde_json::from_str::<Json>(line).is_ok_and(|response| response["numbers"] == true)
}

/// Returns an operation for checks: `f`, `value` and `key` as client programs get them, `type`, and `result`
/// or `error`.
pub fn operation_as_json(call: &Call, outcome: &Outcome) -> Json {
    let mut line = call_as_json(call).unwrap_or_else(|| json!({"f": call.kind().name(), "value": null}));
    let (kind, field, value) = match outcome {
        Outcome::Ok(reply) => ("ok", "result", result(call, reply)),
        Outcome::Fail(why) => ("fail", "error", json!(why.to_string())),
        Outcome::Unknown(why) => ("info", "error", json!(why.to_string())),
    };
    line["type"] = json!(kind);
    line[field] = value;
    line
}

/// Returns a result as a client program would have written it.
fn result(call: &Call, reply: &Reply) -> Json {
    match (reply, call) {
        (Reply::Done, _) => Json::Null,
        (Reply::Read(value), _) => json!(value),
        (Reply::List(values), _) => json!(values),
        (Reply::Count(count), _) => json!(count),
        (Reply::Is(is), _) => json!(is),
        (Reply::Held(token), _) => json!(token),
        (Reply::Balances(balances), _) => {
            balances.iter().map(|(key, balance)| (key.0.to_string(), *balance)).collect()
        }
        (Reply::Txn(results), Call::Txn { mops }) => {
            mops.iter().zip(results).map(|(call, result)| mop_with_result(call, result)).collect()
        }
        (other, _) => other.as_own().unwrap_or_else(|| json!(other)),
    }
}

/// Returns a micro-operation. A read has the value that it found in the third place.
fn mop_with_result(call: &Mop, result: &MopResult) -> Json {
    let Some(mop) = mop(call) else { return Json::Null };
    match result {
        MopResult::Value(value) => json!([mop[0], mop[1], value]),
        MopResult::List(values) => json!([mop[0], mop[1], values]),
        _ => mop,
    }
}

fn call_as_json(call: &Call) -> Option<Json> {
    let (f, value) = match call {
        Call::Read { .. } | Call::Elements { .. } | Call::Count { .. } | Call::Balances => {
            ("read", Json::Null)
        }
        Call::Write { value, .. } => ("write", json!(value)),
        Call::Cas { expected, new, .. } => ("cas", json!([expected, new])),
        Call::Txn { mops } => ("txn", mops.iter().map(mop).collect::<Option<Vec<Json>>>()?.into()),
        Call::Add { value, .. } => ("add", json!(value)),
        Call::Remove { value, .. } => ("remove", json!(value)),
        Call::Contains { value, .. } => ("contains", json!(value)),
        Call::Append { value, .. } => ("append", json!(value)),
        Call::Increment { by, .. } => ("increment", json!(by)),
        Call::Enqueue { value, .. } => ("enqueue", json!(value)),
        Call::Dequeue { .. } => ("dequeue", Json::Null),
        Call::Drain { .. } => ("drain", Json::Null),
        Call::Acquire { lease_ms, .. } => ("acquire", json!(lease_ms)),
        Call::Release { .. } => ("release", Json::Null),
        Call::Guarded { value, token, .. } => ("guarded-write", json!([value, token])),
        Call::NextId { .. } => ("generate", Json::Null),
        Call::Transfer { from, to, amount } => {
            ("transfer", json!({"from": from, "to": to, "amount": amount}))
        }
        Call::Leader => ("leader", Json::Null),
        Call::Ledger { .. } => ("ledger", Json::Null),
        Call::Custom(custom) => (custom.name.as_str(), custom.arguments.to_value()),
        Call::Watch { .. } | Call::Assign { .. } => return None,
    };
    let mut line = json!({"f": f, "value": value});
    if let Some(key) = call.key() {
        line["key"] = json!(key);
    }
    Some(line)
}

/// Returns a micro-operation as client programs get it; `None` if they get none of its kind.
pub fn mop(mop: &Mop) -> Option<Json> {
    Some(match mop {
        Mop::Read { key } => json!(["r", key, null]),
        Mop::Write { key, value } => json!(["w", key, value]),
        Mop::Append { key, value } => json!(["append", key, value]),
        Mop::Send { .. } | Mop::Poll => return None,
    })
}

/// Returns the outcome of the call with this id, which a client program has reported in `line`. If the line
/// is invalid, the outcome is unknown.
pub fn outcome(id: u64, call: &Call, line: &str, reporter: Reporter<'_>) -> Outcome {
    let expected = format!("expected JSON such as {{\"id\":{id},\"type\":\"ok\"}}");
    let Ok(response) = serde_json::from_str::<Response>(line) else {
        return unknown(format!("the client answered {:?} to operation {id}; {expected}", excerpt(line)));
    };
    if response.id != id {
        return unknown(format!("the client answered operation {} instead of {id}", response.id));
    }
    let error = match &response.error {
        Json::Null => "no reason given".to_owned(),
        Json::String(error) => excerpt(error),
        other => excerpt(&other.to_string()),
    };
    match response.kind {
        Kind::Info => unknown(error),
        Kind::Fail => failed(error),
        Kind::Ok if !(response.error.is_null() || response.error == false || response.error == "") => {
            unknown(format!("the client answered ok with the error {error:?}"))
        }
        Kind::Ok if matches!(call, Call::Cas { .. }) && response.value == false => {
            unknown("the client answered ok with the value false; a cas that changed nothing is `fail`")
        }
        Kind::Ok if call.reads_node_state() => {
            reporter.reply(call, &response.value).map_or_else(unknown, Outcome::Ok)
        }
        Kind::Ok => success_outcome(call, &response.value),
    }
}

/// Returns the outcome of a call that has failed with this line, if the line names another of the `nodes` to
/// try.
pub fn redirect(line: &str, nodes: &[NodeVariables]) -> Option<Outcome> {
    #[derive(Deserialize)]
    struct Redirected {
        redirect: String,
    }
    let Redirected { redirect } = serde_json::from_str(line).ok()?;
    Some(match node_named(&redirect, nodes) {
        Some(node) => Outcome::Fail(FailReason::NotLeader { hint: Some(node) }),
        None => failed(format!("the client redirected to {:?}, which is no node", excerpt(&redirect))),
    })
}

/// Returns whether a line is the response to the request with this id.
pub fn answers(id: u64, line: &str) -> bool {
    #[derive(Deserialize)]
    struct Numbered {
        id: u64,
    }
    serde_json::from_str::<Numbered>(line).is_ok_and(|response| response.id == id)
}

/// Returns the outcome of a call that was executed successfully with the result `value`. It is unknown if
/// this kind of call cannot have such a result.
fn success_outcome(call: &Call, value: &Json) -> Outcome {
    let hint = match call {
        Call::Acquire { .. } => ": expected a fencing token, which is an integer from 0, or null",
        _ => "",
    };
    match reply(call, value) {
        Some(reply) => Outcome::Ok(reply),
        None => unknown(format!("{} is not a result of {call}{hint}", excerpt(&value.to_string()))),
    }
}

/// Checks that a line reports success for the request with this id, which has no result.
///
/// # Errors
/// If the line is invalid or reports no success: the reason.
pub fn acknowledged(id: u64, line: &str) -> Result<(), String> {
    // Any call without a result would do here: a release accepts every value.
    match outcome(id, &Call::Release { key: Key(0) }, line, Reporter { node: NodeId(0), nodes: &[] }) {
        Outcome::Ok(_) => Ok(()),
        other => Err(other.to_string()),
    }
}

/// Reads the result of a call; `None` if this kind of call cannot have such a result.
pub fn reply(call: &Call, value: &Json) -> Option<Reply> {
    if call.is_own() {
        let has_result = !value.is_null() && *value != no_value();
        return Some(if has_result { Reply::own(value) } else { Reply::Done });
    }

    Some(match call {
        Call::Read { .. } | Call::Dequeue { .. } => Reply::Read(register(value)?),
        Call::NextId { .. } => Reply::Read(Some(Value(value.as_i64()?))),
        Call::Elements { .. } | Call::Drain { .. } => Reply::List(list(value)?),
        Call::Count { .. } => Reply::Count(value.as_i64()?),
        Call::Contains { .. } => Reply::Is(value.as_bool()?),
        Call::Acquire { .. } => Reply::Held(fencing_token(value)?),
        Call::Balances => {
            let accounts = value.as_object()?.iter();
            let balances =
                accounts.map(|(key, balance)| Some((Key(key.parse().ok()?), Some(balance.as_i64()?))));
            Reply::Balances(balances.collect::<Option<_>>()?)
        }
        Call::Txn { mops } if *value == no_value() && !has_reads(mops) => {
            Reply::Txn(vec![MopResult::Done; mops.len()])
        }
        Call::Txn { mops } => {
            let results = value.as_array().filter(|results| results.len() == mops.len())?;
            let results = mops.iter().zip(results).map(|(mop, result)| mop_result(mop, result));
            Reply::Txn(results.collect::<Option<_>>()?)
        }
        _ => Reply::Done,
    })
}

/// Returns whether a transaction has a read, and so a result.
pub fn has_reads(mops: &[Mop]) -> bool {
    mops.iter().any(|mop| matches!(mop, Mop::Read { .. }))
}

fn mop_result(call: &Mop, result: &Json) -> Option<MopResult> {
    let parts = result.as_array().filter(|parts| parts.len() == 3)?;
    // The function and the key are repeated; a read has the value that it found in the third place.
    let expected = mop(call)?;
    if parts[..2] != expected.as_array()?[..2] {
        return None;
    }
    Some(match (call, &parts[2]) {
        (Mop::Read { .. }, Json::Array(_)) => MopResult::List(list(&parts[2])?),
        (Mop::Read { .. }, found) => MopResult::Value(register(found)?),
        _ => MopResult::Done,
    })
}

/// Reads the value of a register. The outer `None` means that it is not one.
fn register(value: &Json) -> Option<Option<Value>> {
    if value.is_null() { Some(None) } else { Some(Some(Value(value.as_i64()?))) }
}

/// Reads the result of the acquisition of a lock: a fencing token, which may be a string of digits, or
/// nothing. The outer `None` means that it is neither.
fn fencing_token(value: &Json) -> Option<Option<u64>> {
    if value.is_null() || *value == no_value() {
        return Some(None);
    }
    let token = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    token.map(Some)
}

fn list(value: &Json) -> Option<Vec<Value>> {
    if value.is_null() {
        return Some(Vec::new());
    }
    value.as_array()?.iter().map(|element| Some(Value(element.as_i64()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::UnknownReason;

    const READ: Call = Call::Read { key: Key(3) };

    fn outcome(id: u64, call: &Call, line: &str) -> Outcome {
        super::outcome(id, call, line, Reporter { node: NodeId(1), nodes: &[] })
    }

    fn txn() -> Call {
        Call::Txn { mops: vec![Mop::Read { key: Key(3) }, Mop::Append { key: Key(3), value: Value(5) }] }
    }

    #[test]
    fn calls_are_operations_of_jepsen() {
        fn line(call: &Call) -> String {
            request(1, call, None).unwrap().trim().to_owned()
        }
        assert_eq!(line(&READ), r#"{"f":"read","id":1,"key":3,"value":null}"#);
        let cas = Call::Cas { key: Key(3), expected: Some(Value(41)), new: Value(42) };
        assert_eq!(line(&cas), r#"{"f":"cas","id":1,"key":3,"value":[41,42]}"#);
        assert_eq!(line(&txn()), r#"{"f":"txn","id":1,"value":[["r",3,null],["append",3,5]]}"#);
        assert_eq!(line(&Call::Ledger { after: 0 }), r#"{"f":"ledger","id":1,"value":null}"#);
        assert_eq!(request(1, &Call::Txn { mops: vec![Mop::Poll] }, None), None);
    }

    #[test]
    fn the_example_in_the_documentation_is_valid() {
        let page = include_str!("../../../docs/reference/clients.md");
        let example = page.split("```json client\n").nth(1).unwrap().split("```").next().unwrap();
        let lines: Vec<&str> = example.lines().skip(2).collect();
        let key = Key(3);
        let cas = Call::Cas { key, expected: Some(Value(41)), new: Value(42) };
        let append = Mop::Append { key: Key(4), value: Value(7) };
        let calls = [
            (Call::Write { key, value: Value(41) }, "ok"),
            (READ, "ok 41"),
            (cas, "fail: another value"),
            (Call::Txn { mops: vec![Mop::Read { key }, append] }, "unknown: timeout"),
        ];
        assert_eq!(lines.len(), 2 * calls.len());
        for ((id, (call, expected)), lines) in (1..).zip(calls).zip(lines.chunks(2)) {
            let json = |line: &str| serde_json::from_str::<Json>(line).unwrap();
            assert_eq!(json(&request(id, &call, None).unwrap()), json(lines[0]));
            assert_eq!(outcome(id, &call, lines[1]).to_string(), expected);
        }
    }

    #[test]
    fn operations_of_the_user_have_any_result_and_failures_may_name_another_node() {
        let buy = Call::own("buy", &json!({"seat": 3}));
        assert_eq!(request(7, &buy, None).unwrap().trim(), r#"{"f":"buy","id":7,"value":{"seat":3}}"#);
        let bought = outcome(7, &buy, r#"{"id":7,"type":"ok","value":{"ticket":"A-3"}}"#);
        let expected = json!({"f": "buy", "value": {"seat": 3}, "type": "ok", "result": {"ticket": "A-3"}});
        assert_eq!(operation_as_json(&buy, &bought), expected);
        assert_eq!(outcome(7, &buy, r#"{"id":7,"type":"ok"}"#), Outcome::Ok(Reply::Done));
        let line = r#"{"id":1,"type":"ok","value":[["r",3,[1,2]],["append",3,5]]}"#;
        let result = operation_as_json(&txn(), &outcome(1, &txn(), line))["result"].to_string();
        assert_eq!(result, r#"[["r",3,[1,2]],["append",3,5]]"#);
        let nodes =
            [NodeVariables { id: 4, name: "app2".to_owned(), ip: [10, 0, 0, 4].into(), port: [].into() }];
        let to = |node: &str| {
            redirect(&json!({"type": "fail", "redirect": node}).to_string(), &nodes).unwrap().redirect()
        };
        assert_eq!(
            ["app2", "10.0.0.4", "10.0.0.4:80", "app3"].map(to),
            [Some(NodeId(4)), Some(NodeId(4)), Some(NodeId(4)), None]
        );
        assert_eq!(redirect(r#"{"type":"fail","redirect":null}"#, &nodes), None);
    }

    #[test]
    fn a_result_must_fit_its_call() {
        let ok = |call: &Call, value: &str| {
            outcome(1, call, &format!(r#"{{"id":1,"type":"ok","value":{value}}}"#))
        };
        assert_eq!(ok(&READ, "41"), Outcome::Ok(Reply::Read(Some(Value(41)))));
        assert_eq!(ok(&READ, "null"), Outcome::Ok(Reply::Read(None)));
        assert!(ok(&READ, "\"41\"").is_unknown());
        assert!(outcome(1, &READ, r#"{"id":1,"type":"ok"}"#).is_unknown(), "a read needs a value");
        assert!(ok(&READ, "4.5").is_unknown());
        let results = vec![MopResult::List(vec![Value(1), Value(2)]), MopResult::Done];
        assert_eq!(ok(&txn(), r#"[["r",3,[1,2]],["append",3,5]]"#), Outcome::Ok(Reply::Txn(results)));
        assert!(ok(&txn(), r#"[["r",3,[1,2]]]"#).is_unknown());
        assert!(ok(&txn(), r#"[["r",4,[1,2]],["append",3,5]]"#).is_unknown());
    }

    #[test]
    fn a_lock_is_acquired_with_a_fencing_token_or_without() {
        let acquire = Call::Acquire { key: Key(3), lease_ms: Some(500) };
        let ok = |value: &str| outcome(1, &acquire, &format!(r#"{{"id":1,"type":"ok"{value}}}"#));
        for (value, token) in [
            ("", None),
            (r#","value":null"#, None),
            (r#","value":17"#, Some(17)),
            // JavaScript has no integers above 2^53.
            (r#","value":"18446744073709551615""#, Some(u64::MAX)),
        ] {
            assert_eq!(ok(value), Outcome::Ok(Reply::Held(token)), "{value}");
        }
        for value in [r#""lock-17""#, r#""""#, "true", "-1", "1.5", "[17]"] {
            let outcome = ok(&format!(r#","value":{value}"#));
            let expected =
                format!("{value} is not a result of acquire k3 for 500 ms: expected a fencing token");
            assert!(outcome.is_unknown() && outcome.to_string().contains(&expected), "{outcome}");
        }
    }

    #[test]
    fn only_a_declared_failure_is_definite() {
        let read = |line: &str| outcome(7, &READ, line);
        let failed = Outcome::Fail(FailReason::Other("read only".to_owned()));
        assert_eq!(read(r#"{"id":7,"type":"fail","error":"read only"}"#), failed);
        let unknown = |line: &str| match read(line) {
            Outcome::Unknown(UnknownReason::Other(why)) => why,
            other => panic!("{line}: {other}"),
        };
        assert_eq!(unknown(r#"{"id":7,"type":"info","error":"timeout"}"#), "timeout");
        assert!(unknown("OK").contains(r#""OK" to operation 7; expected JSON such as {"id":7,"type":"ok"}"#));
        assert!(unknown(r#"{"id":6,"type":"ok","value":1}"#).contains("operation 6 instead of 7"));
        assert!(unknown(r#"{"id":7,"type":"failed"}"#).contains("expected JSON"));
    }

    #[test]
    fn a_success_that_contradicts_itself_is_unknown() {
        let cas = Call::Cas { key: Key(3), expected: None, new: Value(1) };
        let is_ok = |rest: &str| outcome(1, &cas, &format!(r#"{{"id":1,"type":"ok",{rest}}}"#)).is_ok();
        assert!(is_ok(r#""value":true"#) && is_ok(r#""error":null"#) && is_ok(r#""error":"""#));
        assert!(!is_ok(r#""value":false"#) && !is_ok(r#""error":"timeout""#));
    }

    #[test]
    fn long_texts_of_a_client_are_shortened() {
        let long = "x".repeat(100_000);
        for rest in ["fail\",\"error\":\"@\"", "info\",\"error\":[\"@\"]", "ok\",\"value\":\"@\"", "@"] {
            let text =
                outcome(1, &READ, &format!(r#"{{"id":1,"type":"{rest}}}"#).replace('@', &long)).to_string();
            assert!(text.contains("xxx…") && text.len() < 500, "{rest}");
        }
    }

    #[test]
    fn garbled_lines_leave_the_outcome_unknown() {
        let mut rng = history::Rng::new(1);
        let line = r#"{"id":1,"type":"ok","value":[["r",3,[1,2]],["append",3,5]]}"#;
        let right = outcome(1, &txn(), line);
        for _ in 0..50_000 {
            let mut bytes = line.as_bytes().to_vec();
            let at = rng.below(bytes.len() as u64) as usize;
            bytes[at] = b"[]{}\",:019 n"[rng.below(12) as usize];
            let garbled = outcome(1, &txn(), &String::from_utf8(bytes).unwrap());
            assert!(garbled.is_unknown() || garbled.is_ok(), "{garbled}");
        }
        assert!(right.is_ok());
    }
}
