//! Checks linearizability against a model that the user has written in any language.
//!
//! The model is a child process. For each step of the search it reads one line of JSON with a state and an
//! operation, such as `{"state":null,"f":"add","value":1,"type":"ok","result":1}`. It answers with one line:
//! the JSON list of the possible next states, which is empty if the step is impossible. The initial state is
//! `null`, and an operation with an unknown result has the type `info`.
//!
//! Answers are cached. With `partition_by`, the operations are split into independent objects, and each
//! object is searched separately.

use super::look;
use super::operations::{argument, as_json};
use crate::spec::rules::Check;
use checkers::{Budget, OperationLog, Report, Specification, Verdict};
use history::{History, Op};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Debug, Formatter};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::process::{ChildStdin, ChildStdout, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};
use systems::{Variables, command};

/// The length of the longest line of a model, in bytes.
const MAX_LINE: u64 = 16 << 20;
/// The size in bytes at which the cache of answers is cleared.
const MAX_REMEMBERED: usize = 256 << 20;
/// How often the size of the standard error is checked while the model does not answer.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The operations that a model gets.
pub struct Selection<'s> {
    /// The names of the operations; empty for all.
    pub operations: &'s [String],
    /// The names of other operations that, according to the user, do not change the state.
    pub ignore: &'s [String],
    /// The argument whose values are independent objects.
    pub partition_by: Option<&'s str>,
}

/// A state or a result as JSON with sorted keys, so that equal values are equal texts.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Text(String);

impl Debug for Text {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A call of an operation.
#[derive(PartialEq, Eq, Hash)]
struct Input {
    /// How explanations show it.
    text: String,
    /// The fields `f`, `value` and perhaps `key` of the request to the model, as JSON without the braces.
    fields: String,
}

impl Debug for Input {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The connection to the running model.
struct Model {
    requests: mpsc::Sender<String>,
    responses: mpsc::Receiver<String>,
    /// The standard error of the model.
    errors: File,
    timeout: Duration,
    /// The next states for each request that the model has answered.
    remembered: HashMap<String, Vec<Text>>,
    /// The size of `remembered`, in bytes.
    size: usize,
    /// The first error of the model. After it, the result of the search is meaningless.
    error: Option<String>,
}

impl Model {
    /// Returns the states that may follow a call with this result. `None` stands for an unknown result.
    fn step(&mut self, state: &Text, input: &Input, result: Option<&Text>) -> Vec<Text> {
        let outcome = match result {
            Some(Text(result)) => format!(r#""type":"ok","result":{result}"#),
            None => r#""type":"info""#.to_owned(),
        };
        let request = format!("{{\"state\":{},{},{outcome}}}\n", state.0, input.fields);
        if let Some(states) = self.remembered.get(&request) {
            return states.clone();
        }
        if self.error.is_some() {
            return Vec::new();
        }

        let states = match self.ask(&request) {
            Ok(states) => states,
            Err(why) => {
                self.error = Some(format!("{why} for {:.300}", request.trim()));
                Vec::new()
            }
        };

        self.size += request.len() + states.iter().map(|state| state.0.len()).sum::<usize>();
        if self.size > MAX_REMEMBERED {
            self.remembered = HashMap::new();
            self.size = 0;
        }
        self.remembered.insert(request, states.clone());
        states
    }

    fn ask(&self, request: &str) -> Result<Vec<Text>, String> {
        let _ended = self.requests.send(request.to_owned());
        let line = self.await_line()?;
        let states: Vec<Value> = serde_json::from_str(&line).map_err(|_| {
            format!(
                "the model wrote {:?} instead of a JSON list of states",
                line.trim().chars().take(200).collect::<String>()
            )
        })?;
        Ok(states.iter().map(|state| Text(state.to_string())).collect())
    }

    fn await_line(&self) -> Result<String, String> {
        let begin = Instant::now();
        loop {
            if let Some(excess) = linux::output::excess(&self.errors) {
                return Err(format!("the model {excess} to standard error"));
            }
            match self.responses.recv_timeout(POLL_INTERVAL) {
                Ok(line) => return Ok(line),
                Err(mpsc::RecvTimeoutError::Timeout) if begin.elapsed() < self.timeout => {}
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    return Err(format!("the model wrote and flushed no line within {:?}", self.timeout));
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return Err("the model exited".to_owned()),
            }
        }
    }
}

/// Checks the selected operations against the model of a check.
///
/// # Errors
/// If the model fails, or the selection does not fit the operations.
pub fn check(
    check: &Check,
    variables: &Variables,
    selection: &Selection<'_>,
    history: &History,
    budget: &Budget,
) -> Result<Report, String> {
    let parts = selection.parts(history)?;

    let failed = |error: io::Error| format!("{}: {error}", check.command[0]);
    let mut command = look::prepare(check, variables, None)?;
    let mut errors = tempfile::tempfile().map_err(failed)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone().map_err(failed)?);
    let (mut child, tether) = linux::tether::Tether::spawn(&mut command).map_err(failed)?;
    let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
        return Err("the model has no standard input".to_owned());
    };

    // The model may block either pipe, so another thread does the I/O, and this thread can time out.
    let (requests, to_model) = mpsc::channel();
    let (from_model, responses) = mpsc::channel();
    thread::spawn(move || relay(to_model, input, output, &from_model));
    let model = Model {
        requests,
        responses,
        errors: errors.try_clone().map_err(failed)?,
        timeout: check.timeout,
        remembered: HashMap::new(),
        size: 0,
        error: None,
    };
    let model = Arc::new(Mutex::new(model));
    let report = search(Arc::clone(&model), &parts, history, budget);
    let _ended = child.kill();
    drop(tether);
    let _reaped = child.wait();

    let error = model.lock().error.take();
    if let Some(why) = error {
        let mut text = String::new();
        let _unreadable = errors.rewind().and_then(|()| errors.take(MAX_LINE).read_to_string(&mut text));
        return Err(if text.trim().is_empty() { why } else { format!("{why}: {}", command::cause(&text)) });
    }
    if report.verdict == Verdict::Invalid
        && let Some(name) = selection.unlisted(history)
    {
        let remedy = "add that to `operations`, or to `ignore` if it cannot change the state";
        return Err(format!("the model rejects the history, but did not get {name}; {remedy}"));
    }
    Ok(report)
}

/// Writes each request to the model, and passes on the line with which it responds, until either side ends.
fn relay(
    requests: mpsc::Receiver<String>,
    mut input: ChildStdin,
    output: ChildStdout,
    responses: &mpsc::Sender<String>,
) {
    let mut output = BufReader::new(output);
    for request in requests {
        if input.write_all(request.as_bytes()).is_err() {
            return;
        }
        let mut line = String::new();
        let length = (&mut output).take(MAX_LINE).read_line(&mut line).unwrap_or(0);
        if length == 0 || responses.send(line).is_err() {
            return;
        }
    }
}

impl Selection<'_> {
    /// Returns whether `operations` selects the operations with this name.
    fn is_listed(&self, name: &Value) -> bool {
        self.operations.is_empty() || self.operations.iter().any(|listed| name == listed)
    }

    fn is_ignored(&self, name: &Value) -> bool {
        self.ignore.iter().any(|ignored| name == ignored)
    }

    /// Returns the name of an operation that may have taken effect, and is neither selected nor ignored.
    fn unlisted(&self, history: &History) -> Option<Value> {
        let mut names =
            history.ops().filter(|op| !op.outcome.is_fail()).map(|op| as_json(&op, history)["f"].take());
        names.find(|name| !self.is_listed(name) && !self.is_ignored(name))
    }

    /// Returns the object to which an operation belongs. Without `partition_by`, there is only one.
    fn object_of(&self, operation: &Value) -> Result<String, String> {
        let Some(name) = self.partition_by else { return Ok(String::new()) };
        match argument(operation, name) {
            Some(value) => Ok(value.to_string()),
            None => Err(format!(
                "{} has no argument {name}; correct `partition_by`, or list the operation in `ignore`",
                operation["f"]
            )),
        }
    }

    /// Returns the operations of each object that may have taken effect.
    fn parts<'h>(&self, history: &'h History) -> Result<Vec<Vec<Op<'h>>>, String> {
        let mut parts = BTreeMap::<String, Vec<Op<'h>>>::new();
        let mut unseen = self.operations.to_vec();
        for op in history.ops() {
            let json = as_json(&op, history);
            unseen.retain(|name| json["f"] != **name);
            if !op.outcome.is_fail() && self.is_listed(&json["f"]) && !self.is_ignored(&json["f"]) {
                parts.entry(self.object_of(&json)?).or_default().push(op);
            }
        }

        // A misspelt name would keep changes from the model, which would then find anomalies.
        if let Some(name) = unseen.first() {
            return Err(format!("the history has no operation {name:?}, which `operations` names"));
        }
        parts.retain(|_, ops| ops.iter().any(|op| op.outcome.is_ok()));
        if parts.is_empty() {
            Err("none of its operations has succeeded".to_owned())
        } else {
            Ok(parts.into_values().collect())
        }
    }
}

/// Returns the operations of one object as the search needs them.
fn operation_log(ops: &[Op<'_>], history: &History) -> OperationLog<Input, Text> {
    let log = OperationLog::new();
    for op in ops {
        let json = as_json(op, history);
        let key = json.get("key").map(|key| format!(",\"key\":{key}")).unwrap_or_default();
        let fields = format!("\"f\":{},\"value\":{}{key}", json["f"], json["value"]);
        let input = Input { text: op.call.to_string(), fields };
        match op.completed {
            Some(end) if op.outcome.is_ok() => {
                log.add(input, Text(json["result"].to_string()), (op.invoked as u64, end as u64))
            }
            _ => log.add_unknown(input, op.invoked as u64),
        }
    }
    log
}

/// Searches for a linearization of the operations of each object.
fn search(model: Arc<Mutex<Model>>, parts: &[Vec<Op<'_>>], history: &History, budget: &Budget) -> Report {
    let initial = Text("null".to_owned());
    let specification = Specification::nondeterministic(
        initial,
        move |state: &Text, input: &Input, result: Option<&Text>| model.lock().step(state, input, result),
    );

    let mut anomalies = Vec::new();
    let mut undecided = None;
    for ops in parts {
        let report = specification.check(&operation_log(ops, history), budget);
        if report.verdict == Verdict::Unknown && undecided.is_none() {
            undecided = Some(report.summary);
        }
        // The search refers to operations by their indexes in `ops`, and a report to events of the history.
        for mut anomaly in report.anomalies {
            let events = anomaly.events.iter().flat_map(|at| [Some(ops[*at].invoked), ops[*at].completed]);
            anomaly.events = events.flatten().collect();
            anomaly.events.sort_unstable();
            anomalies.push(anomaly);
        }
    }

    let count: usize = parts.iter().map(Vec::len).sum();
    match (anomalies.len(), undecided) {
        (0, None) => {
            Report::valid("", format!("{count} operations on {} objects are linearizable", parts.len()))
        }
        (0, Some(why)) => Report::unknown("", why),
        (wrong, _) => {
            Report::invalid("", format!("{wrong} of {} objects are not linearizable", parts.len()), anomalies)
        }
    }
}
