//! The life of a node: its start, its output, and its end.
//!
//! A node is a program that reads and writes Maelstrom messages as lines of JSON, and logs to standard error.
//! After a start, it is `Preparing` until it has answered `init` (and `topology` in the broadcast workload),
//! and then it is `Serving`.
//!
//! Each change of the [`Stage`] schedules a numbered timeout. Timeouts are never cancelled: all but the
//! latest are ignored. If a node writes nothing before its setup times out, its input is closed (`Silent`).
//! Output that appears only then shows that the program does not flush. A `Breach` is a violation of
//! Maelstrom's protocol, and ends the run.

use crate::calls::check_type;
use crate::clients::SETUP;
use crate::environment;
use crate::journal::directory_of;
use crate::message::{Address, Breach, Message, quote};
use crate::processes::Activity;
use crate::program_file::{ProgramFile, SHELL};
use crate::programs::{Event, Programs};
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{InvariantViolation, NodeId, Time};
use linux::virtual_time::Program;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// How long a node may take to answer `init`, and `topology`.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long messages from other nodes are held back while a node has not answered `init`. The wait is
/// limited, because the node may need these messages in order to answer.
const LONGEST_HOLD: Duration = Duration::from_secs(1);
/// How long a node may take to end after SIGTERM or the end of its input.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest line of output or log, in bytes.
const MAX_LINE: usize = 16 << 20;
/// The most lines and bytes of output and log in one second.
const MAX_LINES: u64 = 200_000;
const MAX_BYTES: u64 = 256 << 20;
/// The number of lines of its log that are shown when a node ends, and the number of bytes of each.
const LAST_LINES: usize = 8;
const LAST_LINE_BYTES: usize = 300;
/// The number of bytes of a flood in which the line to quote is looked for.
const SAMPLE_BYTES: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq)]
pub enum Stage {
    #[default]
    Down,
    /// It has not answered this request, `init` or `topology`.
    Preparing(Value),
    /// It has not answered this request in time, and its input was closed to see what it writes then.
    Silent(Value),
    Serving,
    /// The node got SIGTERM. With `restarts`, it is started again after its exit.
    Terminating {
        restarts: bool,
    },
}

#[derive(Debug, Default)]
pub struct Node {
    pub stage: Stage,
    /// The number of the latest timeout that was scheduled for the node.
    latest_timeout: u32,
    /// How often it was started.
    pub starts: u32,
    pub is_paused: bool,
    /// Whether it is down because it has exited by itself.
    pub has_exited: bool,
    /// The messages of other nodes that wait until it has answered `init`. Many programs could not handle
    /// them before.
    pub early: Option<Vec<Message>>,
    /// The end of its output that is not a whole line yet.
    partial_output: Vec<u8>,
    /// The end of its log that is not a whole line yet.
    partial_log: Vec<u8>,
    /// The number of lines of its output.
    lines: u64,
    last_log: VecDeque<Vec<u8>>,
    written: Written,
}

/// How much a node has written to its output and its log in one second of the run.
#[derive(Debug, Default)]
struct Written {
    second: u64,
    lines: u64,
    bytes: u64,
}

/// Where a node writes.
#[derive(Clone, Copy)]
enum Stream {
    /// Standard output, with its messages.
    Output,
    /// Standard error.
    Log,
}

impl Programs {
    /// Returns the working directory of a node, and creates it if it is missing.
    pub(crate) fn data_directory(&mut self, node: NodeId) -> Result<PathBuf, HarnessError> {
        let home = match (&self.config.home, &mut self.scratch) {
            (Some(home), _) => home.canonicalize(),
            (None, Some(scratch)) => Ok(scratch.path().to_owned()),
            (None, scratch) => tempfile::tempdir().map(|made| scratch.insert(made).path().to_owned()),
        };
        let data = home.map(|home| directory_of(&home, node).join("data"));
        data.and_then(|data| std::fs::create_dir_all(&data).map(|()| data)).map_err(|error| {
            HarnessError::new(format!("create the data directory of {}", self.name(node)), error)
        })
    }

    /// Returns how a node runs this `file`, with `data` as its working directory.
    fn program(&self, file: ProgramFile, data: PathBuf) -> Program {
        let config = &self.config;
        let mut environment = environment::inherited();
        let configured = config.environment.iter().chain(&config.options.environment);
        environment.extend(configured.map(|(name, value)| (name.into(), value.into())));

        let mut command = Vec::new();
        if let ProgramFile::Launcher = file {
            command.push(OsString::from(SHELL));
        }
        command.extend(config.command.iter().chain(&config.options.arguments).map(OsString::from));

        // The node sees all paths that its command and its environment name.
        let mut visible: Vec<PathBuf> =
            command.iter().chain(environment.values()).flat_map(std::env::split_paths).collect();
        if let ProgramFile::Script(interpreter) = file {
            visible.push(interpreter);
        }
        if let Ok(real_program) = std::fs::canonicalize(&config.command[0]) {
            visible.push(real_program);
        }
        visible.extend_from_slice(&config.files);
        Program { command, environment: environment.into_iter().collect(), data, visible, pid: 0 }
    }

    /// Starts a node that is down. Its first input is `init`.
    pub(crate) fn start_node(&mut self, node: NodeId) -> Result<(), HarnessError> {
        let file = ProgramFile::of(&self.config.command[0])?;
        let data = self.data_directory(node)?;
        let program = self.program(file, data);
        self.processes.start(node, &program).map_err(|why| self.cannot_run(node, why))?;

        let starts = self.node(node).starts + 1;
        *self.node(node) = Node {
            latest_timeout: self.node(node).latest_timeout,
            starts,
            early: Some(Vec::new()),
            ..Node::default()
        };
        self.events.schedule(self.now() + LONGEST_HOLD, Event::Release(node, starts));
        self.prepare(
            node,
            json!({"type": "init", "node_id": self.name(node), "node_ids": self.sorted_names()}),
        );
        Ok(())
    }

    /// Returns the names of all nodes in the order that programs expect: `n0` is the last node, but comes
    /// first.
    fn sorted_names(&self) -> Vec<&String> {
        let mut names: Vec<&String> = self.names.iter().collect();
        if names.last().is_some_and(|name| *name == "n0") {
            names.rotate_right(1);
        }
        names
    }

    /// Returns the names of the neighbours of each node, as the request `topology` has them.
    fn neighbours(&self) -> Value {
        let names = self.sorted_names();
        let mut all = serde_json::Map::new();
        for (index, name) in names.iter().enumerate() {
            let neighbours = self.config.options.topology.neighbours(index, names.len());
            all.insert((*name).clone(), neighbours.into_iter().map(|other| names[other].clone()).collect());
        }
        Value::Object(all)
    }

    /// Sends `init` or `topology` to a node, and lets it wait for the answer.
    fn prepare(&mut self, node: NodeId, mut request: Value) {
        // The id is the number of the timeout that `enter` sets, so it increases even across restarts.
        request["msg_id"] = (self.node(node).latest_timeout + 1).into();
        let message = Message::new(Address::Client(SETUP), Address::Node(node), &request);
        self.enter(node, Stage::Preparing(request));
        self.record(&message, Some(self.now()));
        self.deliver(message);
    }

    /// Changes the stage of a node, and sets the time limit of the new one.
    pub(crate) fn enter(&mut self, node: NodeId, stage: Stage) {
        let limit = if matches!(stage, Stage::Preparing(_)) { SETUP_TIMEOUT } else { EXIT_TIMEOUT };
        let end = self.now() + limit;
        if stage != Stage::Serving {
            self.administration.end_process(node);
        }
        let state = self.node(node);
        state.stage = stage;
        state.latest_timeout += 1;
        let number = state.latest_timeout;
        self.events.schedule(end, Event::Overdue(node, number));
        self.report_starts();
    }

    /// Handles a message of a node to the client that prepares it. Returns whether it answers a request.
    pub(crate) fn continue_setup(&mut self, node: NodeId, reply: &Value, message: &Message) -> bool {
        let Stage::Preparing(request) = self.node(node).stage.clone() else {
            return reply["in_reply_to"].is_u64();
        };
        if reply["in_reply_to"] != request["msg_id"] {
            // It may answer an earlier request.
            let (Some(id), Some(last_id)) = (reply["in_reply_to"].as_u64(), request["msg_id"].as_u64())
            else {
                return false;
            };
            return (1..last_id).contains(&id);
        }
        self.release(node);
        if let Err(breach) = check_type(&request, reply) {
            let rule = breach.rule.replace(" or error", "");
            self.violate(
                &format!("{} sent {}", self.name(node), quote(&message.body)),
                Breach { rule, ..breach },
            );
        } else if request["type"] == "init" && self.config.workload == "broadcast" {
            self.prepare(node, json!({"type": "topology", "topology": self.neighbours()}));
        } else {
            // Restoring its files from now on would lose acknowledged writes.
            if let Some(disks) = &mut self.disks {
                disks.damaged.remove(&node);
            }
            self.enter(node, Stage::Serving);
        }
        true
    }

    /// Delivers the messages that have waited for the start of a node.
    pub(crate) fn release(&mut self, node: NodeId) {
        for message in self.node(node).early.take().unwrap_or_default() {
            self.deliver(message);
        }
    }

    /// Handles the end of the time limit with the number `limit`, unless the node has got a later one.
    pub(crate) fn handle_overdue(&mut self, node: NodeId, limit: u32) -> Result<(), HarnessError> {
        let state = self.node(node);
        if state.latest_timeout != limit {
            return Ok(());
        }
        match state.stage.clone() {
            stage @ Stage::Preparing(_) if state.is_paused => self.enter(node, stage),
            Stage::Preparing(request) if state.lines == 0 && state.partial_output.is_empty() => {
                self.processes.close_input(node);
                self.enter(node, Stage::Silent(request));
            }
            Stage::Preparing(request) | Stage::Silent(request) => self.report_silence(node, &request),
            Stage::Terminating { restarts } => {
                self.processes.kill(node);
                self.enter(node, Stage::Down);
                return if restarts { self.start_node(node) } else { Ok(()) };
            }
            Stage::Down | Stage::Serving => {}
        }
        Ok(())
    }

    /// Ends the run because a node has not answered `request`, with the likely reason.
    fn report_silence(&mut self, node: NodeId, request: &Value) {
        let kind = request["type"].as_str().unwrap_or_default();
        let state = &self.nodes[usize::from(node.0 - 1)];
        let written = quote(&String::from_utf8_lossy(&state.partial_output));
        let breach = if written.is_empty() {
            Breach {
                name: "no reply",
                why: self
                    .clients
                    .remark()
                    .unwrap_or_else(|| format!("nothing answers it{}", state.log_excerpt())),
                rule: format!(
                    "a node answers {kind} with {kind}_ok and `in_reply_to`, and flushes its output"
                ),
            }
        } else if let Stage::Silent(_) = state.stage {
            let rule =
                "a node flushes its output after each line, and answers without waiting for more input";
            Breach {
                name: "output that is not flushed",
                why: format!("it wrote this only when its input had ended: {written}"),
                rule: rule.to_owned(),
            }
        } else {
            Breach {
                name: "unfinished line",
                why: format!("its output ends with {written}"),
                rule: "each message ends with a line break".to_owned(),
            }
        };
        let happened =
            format!("{} did not answer {kind} within {} s", self.name(node), SETUP_TIMEOUT.as_secs());
        self.violate(&happened, breach);
    }

    /// Ends the run, because of something that has `happened`. Only the first violation is reported.
    pub(crate) fn violate(&mut self, happened: &str, Breach { name, why, rule }: Breach) {
        if self.is_violated {
            return;
        }
        self.is_violated = true;
        let story = format!("{happened}; {why}");
        let source = format!("the rule that {rule}");
        let violation = InvariantViolation { property: name.to_owned(), source, story };
        self.reported.push_back(ClusterEvent::Violated(violation));
    }

    /// Stores the new lines of a node's log, sends its new messages, and handles its exit.
    pub(crate) fn handle_activity(
        &mut self,
        Activity { node, output, exit }: Activity,
    ) -> Result<(), HarnessError> {
        let now = self.now();
        let log = self.take_lines(node, Stream::Log, output.errors, exit.is_some())?;
        for line in log.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end) {
            self.journal.log(node, now, line);
            let last = &mut self.node(node).last_log;
            last.push_back(line[..line.len().min(LAST_LINE_BYTES)].to_vec());
            last.drain(..last.len().saturating_sub(LAST_LINES));
        }

        if let Stage::Silent(request) = self.node(node).stage.clone() {
            self.node(node).partial_output.extend(output.data);
            if exit.is_some() {
                self.report_silence(node, &request);
            }
            return Ok(());
        }

        let lines = self.take_lines(node, Stream::Output, output.data, false)?;
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            self.node(node).lines += 1;
            match Message::parse(line, node, &self.names) {
                Ok(message) => self.send(message),
                Err(breach) => {
                    let number = self.node(node).lines;
                    let text = quote(&String::from_utf8_lossy(line));
                    self.violate(
                        &format!("line {number} of the output of {} is {text:?}", self.name(node)),
                        breach,
                    );
                }
            }
        }

        let Some(status) = exit else { return Ok(()) };
        match self.node(node).stage {
            Stage::Terminating { restarts: true } => return self.start_node(node),
            Stage::Terminating { restarts: false } => {}
            _ => {
                let how = format!("{status}{}", self.node(node).log_excerpt());
                self.reported.push_back(ClusterEvent::Exited { node, how });
                self.node(node).has_exited = true;
            }
        }
        self.enter(node, Stage::Down);
        Ok(())
    }

    /// Adds to a stream of a node, and returns the whole lines that it has now, or `all` of it.
    ///
    /// # Errors
    /// If the node floods the stream.
    fn take_lines(
        &mut self,
        node: NodeId,
        stream: Stream,
        mut bytes: Vec<u8>,
        all: bool,
    ) -> Result<Vec<u8>, HarnessError> {
        let Time(now) = self.now();
        let state = self.node(node);
        state.written.add(now / 1_000_000_000, &bytes);
        let (partial, stream_name) = match stream {
            Stream::Output => (&mut state.partial_output, "output"),
            Stream::Log => (&mut state.partial_log, "log"),
        };

        let end_of_lines = if all {
            Some(bytes.len())
        } else {
            bytes.iter().rposition(|byte| *byte == b'\n').map(|last| last + 1)
        };
        let mut whole = Vec::new();
        if let Some(end) = end_of_lines {
            whole = std::mem::take(partial);
            whole.extend_from_slice(&bytes[..end]);
            bytes.drain(..end);
        }
        partial.extend(bytes);

        let (limit, sample) = if partial.len() > MAX_LINE {
            (format!("a line may have {} MiB", MAX_LINE >> 20), &*partial)
        } else if state.written.lines > MAX_LINES || state.written.bytes > MAX_BYTES {
            let mib = MAX_BYTES >> 20;
            (format!("output and log may have {MAX_LINES} lines and {mib} MiB in a second"), &whole)
        } else {
            return Ok(whole);
        };
        let sample = &sample[..sample.len().min(SAMPLE_BYTES)];
        let first_line = sample.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let quoted = quote(&String::from_utf8_lossy(first_line));
        let why = format!("it floods its {stream_name}: {limit}. It writes: {quoted}");
        Err(HarnessError::new(format!("go on with {} at {}", self.name(node), Time(now)), why).advise(
            "Look for a loop that does not wait, or for nodes that answer each message with several.",
        ))
    }

    /// Returns a remark for each node whose output does not end with a line break.
    pub(crate) fn unfinished_lines(&self) -> impl Iterator<Item = String> {
        let unfinished = self
            .nodes
            .iter()
            .zip(&self.names)
            .filter(|(node, _)| node.stage == Stage::Serving && !node.partial_output.is_empty());
        unfinished.map(|(node, name)| {
            let end = quote(&String::from_utf8_lossy(&node.partial_output));
            format!("the output of {name} ends within a line; each message needs a line break, and must be flushed: {end}")
        })
    }
}

impl Written {
    /// Counts bytes that were written in this second. A new second begins a new count.
    fn add(&mut self, second: u64, bytes: &[u8]) {
        if second != self.second {
            *self = Written { second, lines: 0, bytes: 0 };
        }
        self.lines += bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.bytes += bytes.len() as u64;
    }
}

impl Node {
    fn log_excerpt(&self) -> String {
        let lines: Vec<_> = self.last_log.iter().map(|line| String::from_utf8_lossy(line)).collect();
        if lines.is_empty() { String::new() } else { format!("; its log ends with:\n{}", lines.join("\n")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use crate::processes::Processes;
    use crate::programs::Config;
    use history::Rng;
    use std::collections::BTreeMap;

    /// Processes that never answer, in virtual time.
    struct Mute {
        now: Time,
    }

    impl Processes for Mute {
        fn now(&self) -> Time {
            self.now
        }

        fn start(&mut self, _node: NodeId, _program: &Program) -> Result<(), String> {
            Ok(())
        }

        fn write(&mut self, _node: NodeId, _bytes: &[u8]) {}

        fn close_input(&mut self, _node: NodeId) {}

        fn kill(&mut self, _node: NodeId) {}

        fn terminate(&mut self, _node: NodeId) {}

        fn set_paused(&mut self, _node: NodeId, _is_paused: bool) -> bool {
            true
        }

        fn advance(&mut self, until: Time) -> Result<Option<Activity>, (NodeId, String)> {
            self.now = until;
            Ok(None)
        }
    }

    fn cluster_of_one_mute_node() -> Programs {
        let settings = json!({
            "latency": 0, "latency_dist": "constant", "topology": "grid", "names": [], "args": [], "env": {},
            "availability": "none", "max_messages_per_op": "none", "max_median_latency": "none",
            "max_latency": "none", "requests": [],
        });
        let mut programs = Programs::new(Config {
            command: vec![SHELL.to_owned()],
            files: Vec::new(),
            environment: BTreeMap::new(),
            names: vec!["n0".to_owned()],
            workload: "echo".to_owned(),
            options: Options::of(&serde_json::from_value(settings).unwrap()).unwrap(),
            home: None,
            is_simulated: true,
            messages: Vec::new(),
            rng: Rng::new(1),
        });
        programs.processes = Box::new(Mute { now: Time::ZERO });
        programs
    }

    #[test]
    fn messages_are_held_for_the_whole_time_after_a_quick_restart() {
        let node = NodeId(1);
        let mut programs = cluster_of_one_mute_node();
        programs.start_node(node).unwrap();
        let restart = Time::ZERO + LONGEST_HOLD / 2;
        programs.next(restart).unwrap();
        programs.kill(node);
        programs.start_node(node).unwrap();

        programs.next(Time::ZERO + LONGEST_HOLD).unwrap();
        assert!(programs.node(node).early.is_some(), "only the hold of the first start is over");
        programs.next(restart + LONGEST_HOLD).unwrap();
        assert!(programs.node(node).early.is_none());
    }
}
