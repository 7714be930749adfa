//! Checks linearizability against a model in any language: a program that gets a state and an operation, and
//! returns the next states.

use super::look;
use super::operations::{argument, as_json};
use crate::spec::rules::Check;
use checkers::{Budget, OperationLog, Report, Specification, Verdict};
use history::{History, Op};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Debug, Formatter};
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;
use systems::{Variables, command};

/// The length of the longest line of a model, in bytes.
const MAX_LINE: u64 = 16 << 20;
/// The size of the remembered steps at which they are forgotten, in bytes.
const MAX_REMEMBERED: usize = 256 << 20;

/// The operations that a model gets.
pub struct Selection<'s> {
    /// Their names; empty for all.
    pub operations: &'s [String],
    /// The names of the others, as far as the user has said that they do not change the state.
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

/// A call: its text in explanations, and its fields for the model.
#[derive(PartialEq, Eq, Hash)]
struct Input(String, String);

impl Debug for Input {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The connection to the running model.
struct Model {
    requests: mpsc::Sender<String>,
    responses: mpsc::Receiver<String>,
    timeout: Duration,
    remembered: HashMap<String, Vec<Text>>,
    size: usize,
    /// After an error, no result of the search means anything.
    error: Option<String>,
}

impl Model {
    fn step(&mut self, state: &Text, input: &Input, result: Option<&Text>) -> Vec<Text> {
        let outcome = result
            .map_or_else(|| r#""type":"info""#.to_owned(), |it| format!(r#""type":"ok","result":{}"#, it.0));
        let request = format!("{{\"state\":{},{},{outcome}}}\n", state.0, input.1);
        if let Some(states) = self.remembered.get(&request) {
            return states.clone();
        }
        let Some(states) = self.error.is_none().then(|| self.ask(&request)) else { return Vec::new() };
        let states = states.unwrap_or_else(|why| {
            self.error = Some(format!("{why} for {}", request.trim().chars().take(300).collect::<String>()));
            Vec::new()
        });
        self.size += request.len() + states.iter().map(|state| state.0.len()).sum::<usize>();
        if self.size > MAX_REMEMBERED {
            (self.remembered, self.size) = (HashMap::new(), 0);
        }
        self.remembered.insert(request, states.clone());
        states
    }

    fn ask(&self, request: &str) -> Result<Vec<Text>, String> {
        let _ended = self.requests.send(request.to_owned());
        let line = self.responses.recv_timeout(self.timeout).map_err(|error| match error {
            mpsc::RecvTimeoutError::Timeout => {
                format!("the model wrote and flushed no line within {:?}", self.timeout)
            }
            mpsc::RecvTimeoutError::Disconnected => "the model exited".to_owned(),
        })?;
        let states: Vec<Value> = serde_json::from_str(&line).map_err(|_| {
            format!(
                "the model wrote {:?} instead of a JSON list of states",
                line.trim().chars().take(200).collect::<String>()
            )
        })?;
        Ok(states.iter().map(|state| Text(state.to_string())).collect())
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
    let failed = |error: std::io::Error| format!("{}: {error}", check.command[0]);
    let mut command = look::prepare(check, variables, None)?;
    let mut errors = tempfile::tempfile().map_err(failed)?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone().map_err(failed)?);
    let (mut child, tether) = linux::tether::Tether::spawn(&mut command).map_err(failed)?;
    let (mut input, output) =
        child.stdin.take().zip(child.stdout.take()).ok_or("the model has no standard input")?;
    let (requests, to_write) = mpsc::channel::<String>();
    let (written, responses) = mpsc::channel();
    // The model may block either pipe.
    thread::spawn(move || {
        let mut output = BufReader::new(output);
        to_write.into_iter().try_for_each(|request| {
            let mut line = String::new();
            input.write_all(request.as_bytes()).ok()?;
            (&mut output).take(MAX_LINE).read_line(&mut line).ok().filter(|length| *length > 0)?;
            written.send(line).ok()
        })
    });
    let model = Model {
        requests,
        responses,
        timeout: check.timeout,
        remembered: HashMap::new(),
        size: 0,
        error: None,
    };
    let model = Arc::new(Mutex::new(model));
    let report = search(Arc::clone(&model), &parts, history, budget);
    let _ended = (child.kill(), drop(tether), child.wait());
    let Some(why) = model.lock().unwrap_or_else(PoisonError::into_inner).error.take() else {
        let doubt = if report.verdict == Verdict::Invalid { selection.unlisted(history) } else { None };
        return doubt.map_or(Ok(report), |name| {
            Err(format!("the model rejects the history, but did not get {name}; add that to `operations`, or to `ignore` if it cannot change the state"))
        });
    };
    let mut text = String::new();
    let _unreadable = errors.rewind().and_then(|()| errors.take(MAX_LINE).read_to_string(&mut text));
    Err(if text.trim().is_empty() { why } else { format!("{why}: {}", command::cause(&text)) })
}

impl Selection<'_> {
    /// Returns the name of an operation that may have taken effect, and is left out without the user's word.
    fn unlisted(&self, history: &History) -> Option<Value> {
        let mut names =
            history.ops().filter(|op| !op.outcome.is_fail()).map(|op| as_json(&op, history)["f"].take());
        names.find(|name| {
            !self.operations.is_empty() && !self.operations.iter().chain(self.ignore).any(|it| name == it)
        })
    }

    /// Returns the operations of each object that may have taken effect.
    fn parts<'h>(&self, history: &'h History) -> Result<Vec<Vec<Op<'h>>>, String> {
        let mut parts = BTreeMap::<String, Vec<Op<'h>>>::new();
        let mut unseen = self.operations.to_vec();
        for op in history.ops() {
            let json = as_json(&op, history);
            unseen.retain(|name| json["f"] != **name);
            if op.outcome.is_fail()
                || self.ignore.iter().any(|name| json["f"] == **name)
                || !(self.operations.is_empty() || self.operations.iter().any(|name| json["f"] == **name))
            {
                continue;
            }
            let missing = |name| {
                format!(
                    "{} has no argument {name}; correct `partition_by`, or list the operation in `ignore`",
                    json["f"]
                )
            };
            let part = self
                .partition_by
                .map(|name| argument(&json, name).ok_or_else(|| missing(name)))
                .transpose()?;
            parts.entry(part.map(Value::to_string).unwrap_or_default()).or_default().push(op);
        }
        // Without it, the model would miss changes and find anomalies.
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

fn search(model: Arc<Mutex<Model>>, parts: &[Vec<Op<'_>>], history: &History, budget: &Budget) -> Report {
    let step = move |state: &Text, input: &Input, result: Option<&Text>| {
        model.lock().unwrap_or_else(PoisonError::into_inner).step(state, input, result)
    };
    let specification = Specification::nondeterministic(Text("null".to_owned()), step);
    let mut anomalies = Vec::new();
    let mut undecided = None;
    for ops in parts {
        let log = OperationLog::new();
        for op in ops {
            let json = as_json(op, history);
            let key = json.get("key").map(|key| format!(",\"key\":{key}")).unwrap_or_default();
            let input =
                Input(op.call.to_string(), format!("\"f\":{},\"value\":{}{key}", json["f"], json["value"]));
            match op.completed.filter(|_| op.outcome.is_ok()) {
                Some(end) => {
                    log.add(input, Text(json["result"].to_string()), (op.invoked as u64, end as u64))
                }
                None => log.add_unknown(input, op.invoked as u64),
            }
        }
        let report = specification.check(&log, budget);
        undecided = undecided.or((report.verdict == Verdict::Unknown).then_some(report.summary));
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
