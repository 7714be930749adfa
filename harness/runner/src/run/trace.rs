//! Obtains what the nodes of a run have sent and written, and stores the sequence diagram of its first
//! anomaly.
//!
//! The trace has one of three sources. A simulated protocol is run again with a tracer, and must repeat its
//! history exactly. Maelstrom nodes have a journal of their messages. Reference nodes write trace files into
//! their directories. Other servers in the simulator have no trace: their run is repeated with its bytes
//! recorded, and must also repeat its history.

use super::enclosed::Repetition;
use super::{RunResult, Simulated, Test};
use crate::backends::Disks;
use crate::check::analyze::Analysis;
use crate::check::rules::SuiteLog;
use crate::check::scenario::Names;
use crate::check::signs::Signs;
use crate::report::course::Sources;
use crate::report::sequence::{self, Sequence, Traffic};
use crate::spec::rules::OF_COMMAND;
use crate::store::files;
use crate::store::observations::Observations;
use checkers::Anomaly;
use cluster::{Activity, HarnessError, Traced};
use history::{Event, History, NodeId, Phase, Time};
use live::{TRACE_FILE, read_traces};
use serde_json::Value;
use sim::Tracer;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::time::Duration;

/// How long before the first event of an anomaly the trace begins.
const LEAD: Duration = Duration::from_secs(10);
/// How long after an anomaly the bytes of servers are recorded. Later writes show how values are encoded.
const TRAIL: Duration = Duration::from_secs(3);
/// If this variable is set, no run of servers is repeated for its diagram. Sweeps set it for their many runs.
pub const NO_RECORDING: &str = "TRIBUNAL_NO_RECORDING";
/// The largest number of messages of Maelstrom nodes that are read.
const MAX_MESSAGES: usize = 200_000;

impl RunResult {
    /// Writes the sequence diagram of the first anomaly, if the messages of the nodes can be read. A
    /// repetition of servers reports its `status`, and ends once `stop` is true.
    pub(super) fn write_sequence(&self, stop: &AtomicBool, status: fn(&str)) -> Result<(), HarnessError> {
        let RunResult { analysis, history, observations, run_directory, .. } = self;
        let Some(anomaly) = analysis.first_anomaly() else { return Ok(()) };
        let sources = Sources { analysis, history, observations, run: Some(&run_directory.path) };

        let drawn = history::naming::with_nodes(&self.file.application.nodes, || {
            let trace = self.trace(anomaly).unwrap_or_default();
            if trace.is_empty() && self.can_record() && sequence::is_about_nodes(anomaly, sources) {
                status("repeating the run for its sequence diagram");
                let traffic = self.traffic(anomaly, stop);
                status("");
                return Sequence::of_servers(anomaly, traffic, sources);
            }
            Sequence::of(anomaly, &trace, sources)
        });
        let Some(mut drawn) = drawn else { return Ok(()) };
        drawn.rename(&Names::of(&run_directory.path, &self.file));
        run_directory.write_json(sequence::FILE, &drawn)?;
        run_directory.write(sequence::TEXT_FILE, format!("{}\n\n{drawn}", anomaly.story).as_bytes())
    }

    /// Returns what a sweep records of this run, once its results are written.
    pub fn signs(&self) -> Signs {
        let run = &self.run_directory.path;
        let diagram = self.analysis.first_anomaly().and_then(|anomaly| Sequence::read(run, anomaly));
        let mut signs = Signs::of(&self.analysis.reports, &self.history);
        signs.workload = Some(self.file.workload.clone());
        for (kind, why) in self.file.left_out.iter().chain(&self.file.missing) {
            signs.left_out.insert(kind.name().to_owned(), why.clone());
        }
        // A violated check can end the main phase, so that faults are left without an effect.
        if self.analysis.numbers.main_seconds < self.test.spec.time_limit.as_secs_f64() {
            signs.undecided.clear();
        }
        if self.test.spec.expects_recovery()
            && let Some(suite) = SuiteLog::read(run, OF_COMMAND)
        {
            signs.excused = suite.excused();
        }
        if let Some(diagram) = diagram {
            signs.steps = diagram.steps();
        }
        signs
    }

    /// Returns whether this is a whole run of servers in the simulator, and its diagram is wanted.
    fn can_record(&self) -> bool {
        let properties = self.test.spec.on.properties();
        properties.is_enclosed
            && properties.disks == Disks::Traced
            && self.history.began(Phase::Done).is_some()
            && std::env::var_os(NO_RECORDING).is_none()
    }

    /// Repeats a run of servers, and returns what they have sent and written around an anomaly, or why that
    /// is not known. Recording every run would slow down those without an anomaly.
    fn traffic(&self, anomaly: &Anomaly, stop: &AtomicBool) -> Result<Traffic, String> {
        let entries = self.history.entries();
        let first = anomaly.events.first().and_then(|index| entries.get(*index));
        let until_anomaly = anomaly.events.last().and_then(|index| entries.get(..=*index));
        let (Some(first), Some(until_anomaly @ [.., last]), Some(epoch_ns)) =
            (first, until_anomaly, self.observations.epoch_ns)
        else {
            return Err("the time of the anomaly in the simulator is not known".to_owned());
        };

        // The clock of the history began a little after that of the simulator.
        let origin = epoch_ns.saturating_sub(maelstrom::EPOCH_NS).max(0).cast_unsigned();
        let period = origin + (first.time - LEAD).0..origin + (last.time + TRAIL).0;
        let repeated =
            self.test.prepare().and_then(|test| test.repeating(&self.file, true).record_bytes(period, stop));
        let Repetition { history, recording, secrets } =
            repeated.map_err(|error| format!("the repetition of the run has failed: {}", error.why))?;

        let repeated = history.entries();
        match until_anomaly.iter().enumerate().find(|(index, entry)| repeated.get(*index) != Some(*entry)) {
            None => Ok(Traffic::new(recording, origin, &secrets)),
            Some((_, entry)) => Err(format!(
                "a repetition of the run had another history from {} on; `tribunal doctor --on sim` looks for the reason",
                entry.time
            )),
        }
    }

    fn trace(&self, anomaly: &Anomaly) -> Option<Vec<Traced>> {
        let from = self.history.entries().get(*anomaly.events.first()?)?.time - LEAD;
        if self.file.workload.starts_with(workloads::maelstrom::PREFIX) {
            // Such nodes may send nothing while the final reads wait for them to converge.
            self.journal(self.history.began(Phase::Final).map_or(from, |end| from.min(end - LEAD)))
        } else if self.test.spec.on.properties().runs_without_files {
            simulated_trace(&self.test, &self.history, from)
        } else {
            self.traces_of_nodes()
        }
    }

    fn traces_of_nodes(&self) -> Option<Vec<Traced>> {
        let mut logs = Vec::new();
        for node in (1..).map(NodeId) {
            let read = files::read(&self.run_directory.path, format!("nodes/{node}/{TRACE_FILE}"));
            let Some(log) = files::optional(read) else { break };
            logs.push((node, String::from_utf8_lossy(&log).into_owned()));
        }
        Some(read_traces(&logs, self.observations.epoch_ns?))
    }

    /// Returns the messages of Maelstrom nodes to each other and to services.
    fn journal(&self, from: Time) -> Option<Vec<Traced>> {
        let file = files::optional(files::open(&self.run_directory.path, maelstrom::JOURNAL))?;
        let mut observed = self.observations.messages.iter();
        let mut trace = Vec::new();
        for line in files::lines(file).map_while(Result::ok) {
            let Ok(maelstrom::Record { sent, mut arrives, src, dest, body }) = serde_json::from_slice(&line)
            else {
                continue;
            };
            // The journal is written when a message is sent, so only the observations know that its receiver
            // was down.
            if self.is_node(src)
                && self.is_node(dest)
                && let Some(message) = observed.next()
            {
                arrives = message.1;
            }
            if sent < from || self.is_client(src) || self.is_client(dest) {
                continue;
            }

            trace.push(Traced {
                time: sent,
                node: src.to_owned(),
                activity: Activity::Sent { to: dest.to_owned(), arrives },
                text: label(&serde_json::from_str(body.get()).unwrap_or_default()),
            });
            if trace.len() == MAX_MESSAGES {
                break;
            }
        }
        Some(trace)
    }

    fn is_node(&self, name: &str) -> bool {
        self.file.application.nodes.iter().any(|node| node == name)
    }

    fn is_client(&self, name: &str) -> bool {
        name.starts_with('c') && !self.is_node(name)
    }
}

impl Simulated {
    /// Returns the [`Signs::steps`] of this run of `test`.
    pub fn steps(&self, test: &Test) -> Option<BTreeSet<String>> {
        let history = &self.history;
        let analysis = &Analysis::new(&self.history, self.reports.clone());
        let anomaly = analysis.first_anomaly()?;
        let trace =
            simulated_trace(test, history, history.entries().get(*anomaly.events.first()?)?.time - LEAD)?;
        let sources = Sources { analysis, history, observations: &Observations::default(), run: None };
        Some(Sequence::of(anomaly, &trace, sources)?.steps())
    }
}

impl Test {
    /// Returns the nodes that have served the operations of an anomaly, or that its explanation names, in the
    /// simulated run of this test. Unless it `is_traced`, they are the nodes that the clients have asked.
    pub fn nodes_of(&self, anomaly: &Anomaly, history: &History, is_traced: bool) -> Vec<NodeId> {
        let mut trace = Vec::new();
        if is_traced
            && let Some(first) = anomaly.events.first().and_then(|index| history.entries().get(*index))
        {
            trace = simulated_trace(self, history, first.time - LEAD).unwrap_or_default();
        }

        let analysis = &Analysis::new(history, Vec::new());
        let sources = Sources { analysis, history, observations: &Observations::default(), run: None };
        let names = sequence::nodes_of(anomaly, &trace, sources);
        (1..u16::MAX).map(NodeId).filter(|node| names.contains(&node.to_string())).take(names.len()).collect()
    }
}

/// Repeats the simulation that had this history, now with a tracer. Tracing every run would slow down those
/// without an anomaly.
fn simulated_trace(test: &Test, history: &History, from: Time) -> Option<Vec<Traced>> {
    // An interrupted run would go on to its time limit.
    let is_violated = history.entries().iter().any(|entry| matches!(entry.event, Event::Violated(_)));
    if history.began(Phase::Done).is_none() && !is_violated {
        return None;
    }

    let (sender, trace) = mpsc::channel();
    let traced = Test { tracer: Some(Tracer::new(from, sender)), ..test.clone() };
    let repeated = traced.simulate(&AtomicBool::new(false)).ok()?;
    if repeated.history.entries() != history.entries() {
        return None;
    }
    trace.try_recv().ok()
}

/// Returns the body of a message with its type first, and without the numbers that only pair it with a reply.
fn label(body: &Value) -> String {
    match body {
        Value::Object(fields) => {
            let shown =
                fields.iter().filter(|(name, _)| !["type", "msg_id", "in_reply_to"].contains(&name.as_str()));
            let words = shown.map(|(name, value)| format!("{name}={}", label(value)));
            fields.get("type").map(label).into_iter().chain(words).collect::<Vec<_>>().join(" ")
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(label).collect();
            format!("[{}]", items.join(", "))
        }
        Value::String(text) => text.replace(char::is_control, " "),
        other => other.to_string(),
    }
}
