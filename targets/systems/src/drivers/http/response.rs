//! What a response says about an operation: done, certainly not done, or neither.
//!
//! A status of 2xx alone proves nothing: services report errors, missed conditions and queued requests with
//! it. So a response counts as a success only if every part of it is understood, or if the definition says
//! how to recognise one.

use super::operation::{Condition, Operation, TemplateValues};
use crate::drivers::http_connection::Response;
use crate::drivers::{excerpt, failed, unknown};
use crate::json_lines;
use crate::node_state::Reporter;
use history::{Call, MopResult, Outcome, Reply};
use serde_json::Value as Json;

/// The statuses by which a server reports that it has finished a request. 202 only means that it was
/// accepted.
const FINISHED: [u16; 5] = [200, 201, 203, 204, 205];
/// The statuses by which services report a condition that was not met.
const CONFLICTS: [u16; 2] = [409, 412];
/// Words that mean success, as a text or as the name of a field that is true.
const DONE: &[&str] = &[
    "ok",
    "true",
    "done",
    "success",
    "successful",
    "succeeded",
    "applied",
    "committed",
    "created",
    "updated",
    "stored",
    "saved",
    "set",
    "written",
    "added",
    "removed",
    "deleted",
    "swapped",
];
/// The ends of the names of fields with a number of changed objects.
const COUNTS: &[&str] = &["rows", "count", "changed", "changes", "affected", "modified"];
/// The ends of the names of fields that describe an object or a request, and say nothing about success.
const DETAILS: &[&str] = &[
    "key",
    "value",
    "id",
    "name",
    "node",
    "version",
    "revision",
    "rev",
    "etag",
    "index",
    "term",
    "offset",
    "seq",
    "length",
    "size",
    "time",
    "timestamp",
    "took",
    "ttl",
];
/// What to do if a response is not understood.
const CONDITIONS: &str = "`ok_if`, `fail_if` and `missing_if` in the definition can say what it means";

/// What a part of a response says about a change. For a whole response, the maximum counts, so one unclear
/// part makes it unclear.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Meaning {
    Nothing,
    Done,
    Unclear,
}

/// Returns the outcome of a call that has got this response. Any other than a success quotes the response.
pub fn outcome(operation: &Operation, call: &Call, response: &Response, reporter: Reporter<'_>) -> Outcome {
    let quoted = format!("status {}: {}", response.status, excerpt(&response.text));
    match interpret(operation, call, response, reporter) {
        Ok(Some(reply)) => Outcome::Ok(reply),
        Ok(None) => failed(quoted),
        Err(why) if why.is_empty() => unknown(quoted),
        Err(why) => unknown(format!("{quoted} ({why})")),
    }
}

/// Returns whether a response meets a condition of the definition. `is_usual` says whether the status is one
/// that such a condition expects. With any other status, such as 500, the body proves nothing, so the
/// condition counts only if it uses the variable `status`.
fn holds(
    condition: Option<&Condition>,
    values: &TemplateValues<'_>,
    response: &Response,
    is_usual: bool,
) -> bool {
    let Some(condition) = condition else { return false };
    (is_usual || condition.uses("status")) && values.meet(condition, response)
}

/// Returns the reply to a successful call, or `None` if the call certainly had no effect. An error means that
/// the outcome is unknown. Its text is the reason, and is empty if the status alone is the reason.
fn interpret(
    operation: &Operation,
    call: &Call,
    response: &Response,
    reporter: Reporter<'_>,
) -> Result<Option<Reply>, String> {
    let values = TemplateValues::of(call);
    let status = response.status;
    let is_finished = FINISHED.contains(&status);
    // After a timeout (408), the server may have executed the request.
    let is_refused = (400..500).contains(&status) && status != 408;

    // First apply what the definition says: `missing`, `fail` and the three conditions.
    let is_missing = holds(operation.missing_if.as_ref(), &values, response, is_finished || status == 404);
    let has_failed = holds(operation.fail_if.as_ref(), &values, response, is_finished || is_refused);
    if operation.missing.contains(&status) || (is_missing && !has_failed) {
        return Ok(Some(match call {
            Call::Contains { .. } => Reply::Is(false),
            _ => reply(call, &Json::Null)?,
        }));
    }
    if operation.fail.contains(&status) {
        return Ok(None);
    }

    let is_confirmed = holds(operation.ok_if.as_ref(), &values, response, is_finished);
    match (has_failed, is_confirmed) {
        (true, true) => return Err("both `ok_if` and `fail_if` hold".to_owned()),
        (true, false) => return Ok(None),
        (false, true) if !has_result(call) => return Ok(Some(done(call))),
        (false, _) => {}
    }

    // Records may have any further fields, such as the error that caused an abort.
    let may_report_error = !matches!(call, Call::Ledger { .. });
    let is_error = !is_finished
        || (may_report_error && response.json.as_ref().is_some_and(|json| reports_error("", json)));
    // A read has no effect, whatever went wrong.
    if !is_confirmed && call.is_read() && (is_error || operation.ok_if.is_some()) {
        return Ok(None);
    }
    if !is_confirmed && !is_finished {
        return Err(String::new());
    }
    if !response.is_whole {
        return Err("it has no Content-Length, and may be cut short".to_owned());
    }
    if !is_confirmed && operation.ok_if.is_some() {
        return Err("`ok_if` does not hold, or uses a field that is not there".to_owned());
    }

    let body = response.json.clone().unwrap_or_else(|| Json::from(response.text.trim()));
    let result = &operation.result_in(response, &body)?;
    if call.reads_node_state() {
        return reporter.reply(call, result).map(Some);
    }
    if call.is_own() {
        let result = if response.text.trim().is_empty() { &Json::Null } else { result };
        if is_error && !is_confirmed {
            return Err(CONDITIONS.to_owned());
        }
        return reply(call, result).map(Some);
    }
    // For a built-in call, the body must be a valid result, or else show that the change was executed.
    let result = numbers(result.clone());
    if has_result(call) {
        let is_empty =
            result.is_null() || result == Json::Array(Vec::new()) || result == 0 || result == false;
        if !is_confirmed && (is_error || (is_empty && has_message("", &body))) {
            return Err(CONDITIONS.to_owned());
        }
        if matches!(call, Call::Contains { .. }) && operation.knows_absence() && result == "" {
            return Ok(Some(Reply::Is(true)));
        }
        return reply(call, &result).map(Some);
    }

    // Many services report with the status 200 that the register had another value.
    if matches!(call, Call::Cas { .. }) && result == false && !has_message("", &body) {
        return Ok(None);
    }
    // A service may answer each transaction with its micro-operations, even if none of them reads.
    let is_repeated = matches!(call, Call::Txn { .. }) && result.is_array() && reply(call, &result).is_ok();
    if is_error || !(is_repeated || is_done(operation, call, &result)) {
        return Err(CONDITIONS.to_owned());
    }
    Ok(Some(done(call)))
}

/// Returns the reply to a successful call without a result.
fn done(call: &Call) -> Reply {
    match call {
        Call::Txn { mops } => Reply::Txn(vec![MopResult::Done; mops.len()]),
        _ => Reply::Done,
    }
}

/// Returns whether the result of a change says that it was executed.
fn is_done(operation: &Operation, call: &Call, result: &Json) -> bool {
    let is_cas = matches!(call, Call::Cas { .. });
    match result {
        // Another number may be the value that was found. 0 may be a count, or the code for no error.
        Json::Number(number) if is_cas => number.as_i64() == Some(1),
        Json::Number(number) => {
            number.as_i64().is_some_and(|integer| integer > 0 || integer == TemplateValues::of(call).value)
        }
        _ => match meaning("", result) {
            Meaning::Done => true,
            Meaning::Unclear => false,
            Meaning::Nothing if !operation.result.is_empty() => false,
            // Some services leave out `"swapped": false`. So a body without a word of success counts only if
            // the definition says how a mismatch is reported instead.
            Meaning::Nothing if is_cas && *result != "" => {
                operation.fail_if.is_some() || operation.fail.iter().any(|status| CONFLICTS.contains(status))
            }
            Meaning::Nothing => true,
        },
    }
}

fn ends_with_any(name: &str, ends: &[&str]) -> bool {
    ends.iter().any(|end| name.ends_with(end))
}

/// Returns what the field with this name, in lower case, says about a change.
fn meaning(name: &str, json: &Json) -> Meaning {
    match json {
        Json::Null => Meaning::Nothing,
        Json::Array(_) | Json::Object(_) => {
            parts(name, json).iter().map(|(name, part)| meaning(name, part)).max().unwrap_or(Meaning::Nothing)
        }
        _ if is_error_name(name) && is_set(json) => Meaning::Unclear,
        _ if is_error_name(name) => Meaning::Nothing,
        Json::Bool(true) if name.is_empty() || name == "result" || DONE.contains(&name) => Meaning::Done,
        Json::String(text) if DONE.contains(&text.to_ascii_lowercase().as_str()) => Meaning::Done,
        Json::String(text) if text.is_empty() => Meaning::Nothing,
        Json::Number(count) if ends_with_any(name, COUNTS) || DONE.contains(&name) => match count.as_u64() {
            Some(1..) => Meaning::Done,
            _ => Meaning::Unclear,
        },
        Json::String(_) | Json::Number(_) if ends_with_any(name, DETAILS) => Meaning::Nothing,
        _ => Meaning::Unclear,
    }
}

/// Returns the fields of an object with their names in lower case, or the elements of a list with the name of
/// the list.
fn parts<'a>(name: &str, json: &'a Json) -> Vec<(String, &'a Json)> {
    match json {
        Json::Object(fields) => fields.iter().map(|(name, part)| (name.to_ascii_lowercase(), part)).collect(),
        // The elements of a read are many, and only numbers.
        Json::Array(list) if list.len() > 100 && list.iter().all(Json::is_number) => {
            vec![(name.to_owned(), &list[0])]
        }
        Json::Array(list) => list.iter().map(|part| (name.to_owned(), part)).collect(),
        _ => Vec::new(),
    }
}

fn is_error_name(name: &str) -> bool {
    name.starts_with("err") || ["error", "exception", "fail"].iter().any(|word| name.contains(word))
}

fn is_set(json: &Json) -> bool {
    let is_empty = json.as_array().is_some_and(Vec::is_empty)
        || json.as_object().is_some_and(|fields| fields.is_empty());
    !(is_empty || json.is_null() || *json == false || *json == 0 || *json == "")
}

/// Returns whether a field, or one within it, reports an error.
fn reports_error(name: &str, json: &Json) -> bool {
    (is_error_name(name) && is_set(json))
        || (["ok", "success"].contains(&name) && *json == false)
        || (name == "status" && json.as_str().is_some_and(|text| is_error_name(&text.to_ascii_lowercase())))
        || parts(name, json).iter().any(|(name, part)| reports_error(name, part))
}

/// Returns whether a field has an error or a text that is not understood, which may say why there is no
/// result.
fn has_message(name: &str, json: &Json) -> bool {
    let is_text = numbers(json.clone()).is_string() && meaning(name, json) == Meaning::Unclear;
    is_text
        || (is_error_name(name) && is_set(json))
        || parts(name, json).iter().any(|(name, part)| has_message(name, part))
}

/// Returns whether the reply to a call has a value.
fn has_result(call: &Call) -> bool {
    call.is_read()
        || call.is_own()
        || matches!(call, Call::Dequeue { .. } | Call::Drain { .. } | Call::NextId { .. })
        || matches!(call, Call::Txn { mops } if json_lines::has_reads(mops))
}

fn reply(call: &Call, result: &Json) -> Result<Reply, String> {
    match call {
        Call::Count { .. } if result.is_null() => Ok(Reply::Count(0)),
        _ => json_lines::reply(call, result).ok_or_else(|| format!("it is not a result of {call}")),
    }
}

/// Converts texts that are numbers or truth values, as many services return them.
fn numbers(result: Json) -> Json {
    match result {
        Json::String(text) => match (text.parse::<i64>(), text.to_ascii_lowercase().parse::<bool>()) {
            (Ok(number), _) => Json::from(number),
            (_, Ok(truth)) => Json::from(truth),
            _ => Json::String(text),
        },
        Json::Array(list) => list.into_iter().map(numbers).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Key, Mop, NodeId, Value};

    const KEY: Key = Key(3);
    const READ: Call = Call::Read { key: KEY };
    const WRITE: Call = Call::Write { key: KEY, value: Value(5) };
    const CAS: Call = Call::Cas { key: KEY, expected: None, new: Value(5) };

    /// Checks for each of some options, statuses and bodies how the outcome of the call begins.
    fn check(call: &Call, cases: &[(&str, u16, &str, &str)]) {
        for (options, status, body, expected) in cases {
            let operation: Operation = toml::from_str(&format!("request = \"GET /\"\n{options}")).unwrap();
            let response = Response::new(*status, Default::default(), body.as_bytes(), true);
            let outcome = outcome(&operation, call, &response, Reporter { node: NodeId(1), nodes: &[] });
            assert!(outcome.to_string().starts_with(expected), "{options} {status} {body}: {outcome}");
            assert!(outcome.is_ok() || outcome.to_string().contains(body.trim()), "{outcome} lacks {body}");
        }
    }

    #[test]
    fn a_write_is_done_only_if_the_response_says_so() {
        for body in [
            "",
            "true",
            "5",
            "OK\n",
            "{}",
            r#"{"ok": true, "id": "k3", "rev": "1-a"}"#,
            r#"{"results": [{"last_insert_id": 7, "rows_affected": 1}], "time": 0.1}"#,
            r#"{"key": "k3", "value": 5, "error": null}"#,
        ] {
            check(&WRITE, &[("", 200, body, "ok")]);
        }
        for body in [
            "false",
            "0",
            "-1",
            "ERR read only",
            "<html>Sign in</html>",
            r#"{"results": [{"error": "database is locked"}]}"#,
            r#"{"data": null, "errors": [{"message": "timeout"}]}"#,
            r#"{"success": false}"#,
            r#"{"status": "queued", "id": 7}"#,
            r#"{"accepted": true}"#,
            r#"{"code": 503}"#,
            r#"{"rows_affected": 0}"#,
            r#"{"message": "no quorum"}"#,
        ] {
            check(&WRITE, &[("", 200, body, "unknown")]);
        }
    }

    #[test]
    fn the_status_and_the_result_of_a_write_must_agree() {
        let rows = "result = \"/rows\"";
        check(
            &WRITE,
            &[
                ("", 204, "", "ok"),
                ("", 202, r#"{"ok": true}"#, "unknown"),
                ("", 207, "", "unknown"),
                ("", 503, "", "unknown"),
                ("fail = [409, 208.0]", 208, "", "fail"),
                ("fail = 409", 409, "", "fail"),
                (rows, 200, r#"{"rows": 1, "server": "a"}"#, "ok"),
                (rows, 200, r#"{"rows": null}"#, "unknown"),
                (rows, 200, r#"{"rows": 1, "error": "commit failed"}"#, "unknown"),
                (rows, 200, r#"{"error": "busy"}"#, "unknown"),
            ],
        );
    }

    #[test]
    fn a_compare_and_set_needs_a_clear_answer() {
        let done = "result = \"/ok\"";
        check(
            &CAS,
            &[
                ("", 200, "true", "ok"),
                ("", 200, "", "ok"),
                ("", 200, "False", "fail"),
                ("", 200, "0", "unknown"),
                ("", 200, "4", "unknown"),
                ("", 200, r#"{"header": {"revision": "7"}}"#, "unknown"),
                ("", 200, r#"{"value": 4}"#, "unknown"),
                ("fail = [409]", 200, r#"{"value": 5}"#, "ok"),
                (done, 200, r#"{"ok": true}"#, "ok"),
                (done, 200, r#"{"ok": false}"#, "fail"),
                (done, 200, r#"{"ok": false, "reason": "timeout"}"#, "unknown"),
                (done, 200, "{}", "unknown"),
            ],
        );
    }

    #[test]
    fn conditions_decide_by_the_body() {
        let rows = "ok_if = 'json.rows == 1'\nfail_if = 'json.rows == 0'";
        check(
            &CAS,
            &[
                (rows, 200, r#"{"rows": 1, "note": "any"}"#, "ok"),
                (rows, 200, r#"{"rows": 0}"#, "fail"),
                (rows, 200, r#"{"error": "busy"}"#, "unknown"),
                (rows, 202, r#"{"rows": 1}"#, "unknown"),
                ("ok_if = 'status == 202'", 202, "", "ok"),
                ("ok_if = '{{ json.value == value }}'", 200, r#"{"value": 5}"#, "ok"),
                ("fail_if = 'not json.applied'", 200, r#"{"error": "timeout"}"#, "unknown"),
                ("fail_if = 'json.applied is undefined'", 200, "<html>", "unknown"),
                ("fail_if = '\"conflict\" in body'", 400, "a conflict", "fail"),
                ("fail_if = 'json.applied is undefined'", 503, r#"{"error": "timeout"}"#, "unknown"),
                ("fail_if = 'not json.applied'", 202, r#"{"applied": false}"#, "unknown"),
                (
                    "fail_if = 'status == 503 and json.error == \"no leader\"'",
                    503,
                    r#"{"error": "no leader"}"#,
                    "fail",
                ),
                ("ok_if = 'true'\nfail_if = 'true'", 200, "", "unknown"),
            ],
        );
    }

    #[test]
    fn a_read_finds_nothing_only_if_the_response_says_so() {
        let value = "result = \"/data/value\"";
        let absent = "result = \"/value\"\nmissing_if = 'json.error == \"no such key\"'";
        check(
            &READ,
            &[
                ("", 200, "41\n", "ok 41"),
                ("", 200, "null", "ok nil"),
                ("", 200, "<html>", "unknown"),
                ("", 200, "", "unknown"),
                ("", 202, "41", "fail"),
                ("", 404, "not found", "fail"),
                ("missing = [404]", 404, "not found", "ok nil"),
                (value, 200, r#"{"data": {"value": "41"}, "note": "any"}"#, "ok 41"),
                (value, 200, r#"{"data": {"key": "k3", "value": null}}"#, "ok nil"),
                (value, 200, r#"{"data": {"value": null}, "errors": ["no leader"]}"#, "fail"),
                (value, 200, r#"{"data": {"value": 0}, "message": "no leader"}"#, "unknown"),
                (value, 200, r#"{"value": 41}"#, "unknown"),
                (absent, 200, r#"{"error": "no such key"}"#, "ok nil"),
                (absent, 200, r#"{"error": "no leader"}"#, "fail"),
                ("missing_if = 'json.value is undefined'", 429, "{}", "fail"),
                (absent, 200, r#"{"value": 41}"#, "ok 41"),
            ],
        );
        check(&Call::Elements { key: KEY }, &[("", 200, "[1, \"2\"]", "ok [1 2]")]);
        let empty = r#"{"value": null, "error": "timeout"}"#;
        check(&Call::Dequeue { key: KEY }, &[("result = \"/value\"", 200, empty, "unknown")]);
    }

    #[test]
    fn a_transaction_needs_the_results_of_its_reads() {
        let write = Mop::Write { key: KEY, value: Value(5) };
        check(
            &Call::Txn { mops: vec![write.clone()] },
            &[
                ("", 200, r#"{"status": "committed"}"#, "ok [done]"),
                ("", 200, r#"[["w", 3, 5]]"#, "ok [done]"),
                ("", 200, r#"{"status": "aborted"}"#, "unknown"),
                ("ok_if = 'json.state == 2'", 200, r#"{"state": 2}"#, "ok [done]"),
            ],
        );
        check(
            &Call::Txn { mops: vec![write, Mop::Read { key: KEY }] },
            &[("", 200, r#"[["w", 3, 5], ["r", 3, "5"]]"#, "ok [done 5]"), ("", 200, "OK", "unknown")],
        );
    }

    #[test]
    fn a_template_can_render_the_result() {
        let result = r#"result = '{"leader": {{ json.role == "leader" }}, "term": {{ json.epoch }}}'"#;
        check(
            &Call::Leader,
            &[
                (result, 200, r#"{"role": "leader", "epoch": "4"}"#, "ok n1"),
                (result, 200, r#"{"role": "leader"}"#, "unknown"),
                (result, 503, "", "fail"),
                ("", 200, "", "unknown"),
            ],
        );
    }

    #[test]
    fn a_status_can_mean_that_a_value_is_not_in_the_set() {
        let missing = "missing = [404]";
        check(
            &Call::Contains { key: KEY, value: Value(5) },
            &[
                (missing, 404, "not found", "ok false"),
                (missing, 200, "", "ok true"),
                (missing, 200, "false", "ok false"),
                (missing, 200, "null", "unknown"),
                ("", 200, "", "unknown"),
                ("", 404, "", "fail"),
            ],
        );
    }
}
