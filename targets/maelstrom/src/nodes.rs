//! The life of a node: its start, its output, and its end.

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
/// How long messages of other nodes wait for that. It may need them for its answer.
const LONGEST_HOLD: Duration = Duration::from_secs(1);
/// How long it may take to end after SIGTERM or the end of its input.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest line, and the most lines and bytes of output and log in one second.
const MAX_LINE: usize = 16 << 20;
const MAX_LINES: u64 = 200_000;
const MAX_BYTES: u64 = 256 << 20;
/// The number of lines of its log that are shown when a node ends.
const LAST_LINES: usize = 8;

#[derive(Debug, Clone, Default, PartialEq)]
pub enum Stage {
    #[default]
    Down,
    /// It has not answered this request, `init` or `topology`.
    Preparing(Value),
    /// It has not answered this request in time, and its input was closed to see what it writes then.
    Silent(Value),
    Serving,
    /// It got SIGTERM, and is started again after its end if this is true.
    Terminating(bool),
}

#[derive(Debug, Default)]
pub struct Node {
    pub stage: Stage,
    /// Counts the time limits that it was given. Only the last one holds.
    limits: u32,
    pub is_paused: bool,
    /// Whether it is down because it has exited by itself.
    pub has_exited: bool,
    /// The messages of other nodes that wait until it has answered `init`. Many programs could not handle
    /// them before.
    pub early: Option<Vec<Message>>,
    /// The ends of its output and of its log that are not a whole line yet.
    partial: [Vec<u8>; 2],
    /// The number of lines of its output.
    lines: u64,
    last_log: VecDeque<Vec<u8>>,
    /// A second, and how many lines and bytes it has written in it.
    written: (u64, u64, u64),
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

    fn program(&self, file: ProgramFile, data: PathBuf) -> Program {
        let config = &self.config;
        let mut environment = environment::inherited();
        let own = config.environment.iter().chain(&config.options.environment);
        environment.extend(own.map(|(name, value)| (name.into(), value.into())));

        let (shell, interpreter) = match file {
            ProgramFile::Binary => (None, None),
            ProgramFile::Script(interpreter) => (None, Some(interpreter)),
            ProgramFile::Launcher => (Some(OsString::from(SHELL)), None),
        };
        let words = config.command.iter().chain(&config.options.arguments).map(OsString::from);
        let command: Vec<OsString> = shell.into_iter().chain(words).collect();

        let named = command.iter().chain(environment.values()).flat_map(std::env::split_paths);
        let visible = named
            .chain(interpreter)
            .chain(std::fs::canonicalize(&config.command[0]))
            .chain(config.files.clone())
            .collect();
        Program { command, environment: environment.into_iter().collect(), data, visible, pid: 0 }
    }

    /// Starts a node that is down. Its first input is `init`.
    pub(crate) fn start_node(&mut self, node: NodeId) -> Result<(), HarnessError> {
        let file = ProgramFile::of(&self.config.command[0])?;
        let data = self.data_directory(node)?;
        let program = self.program(file, data);
        self.processes.start(node, &program).map_err(|why| self.cannot_run(node, why))?;

        *self.node(node) =
            Node { limits: self.node(node).limits, early: Some(Vec::new()), ..Node::default() };
        self.events.schedule(self.now() + LONGEST_HOLD, Event::Release(node));
        self.prepare(
            node,
            json!({"type": "init", "node_id": self.name(node), "node_ids": self.sorted_names()}),
        );
        Ok(())
    }

    fn sorted_names(&self) -> Vec<&String> {
        let mut names: Vec<&String> = self.names.iter().collect();
        names.rotate_right(usize::from(self.names.ends_with(&["n0".to_owned()])));
        names
    }

    fn prepare(&mut self, node: NodeId, mut request: Value) {
        request["msg_id"] = (self.node(node).limits + 1).into();
        let message = Message::new(Address::Client(SETUP), Address::Node(node), &request);
        self.enter(node, Stage::Preparing(request));
        self.record(&message, Some(self.now()));
        self.deliver(message);
    }

    /// Changes the stage of a node, and sets the time limit of the new one.
    pub(crate) fn enter(&mut self, node: NodeId, stage: Stage) {
        let limit = if matches!(stage, Stage::Preparing(_)) { SETUP_TIMEOUT } else { EXIT_TIMEOUT };
        let end = self.now() + limit;
        let state = self.node(node);
        (state.stage, state.limits) = (stage, state.limits + 1);
        let number = state.limits;
        self.events.schedule(end, Event::Overdue(node, number));
        self.report_starts();
    }

    /// Handles a message of a node to the client that prepares it. Returns whether it answers a request.
    pub(crate) fn continue_setup(&mut self, node: NodeId, reply: &Value, message: &Message) -> bool {
        let Stage::Preparing(request) = self.node(node).stage.clone() else {
            return reply["in_reply_to"].is_u64();
        };
        if reply["in_reply_to"] != request["msg_id"] {
            return reply["in_reply_to"]
                .as_u64()
                .is_some_and(|id| Some(id) < request["msg_id"].as_u64() && id > 0);
        }
        self.release(node);
        if let Err(breach) = check_type(&request, reply) {
            let rule = breach.rule.replace(" or error", "");
            self.violate(
                &format!("{} sent {}", self.name(node), quote(&message.body)),
                Breach { rule, ..breach },
            );
        } else if request["type"] == "init" && self.config.workload == "broadcast" {
            let names = self.sorted_names();
            let topology = self.config.options.topology;
            let neighbours = |place| {
                Value::from_iter(
                    topology.neighbours(place, names.len()).into_iter().map(|it| names[it].clone()),
                )
            };
            let all =
                Value::from_iter(names.iter().enumerate().map(|(place, name)| (*name, neighbours(place))));
            self.prepare(node, json!({"type": "topology", "topology": all}));
        } else {
            // Restoring its files from now on would lose acknowledged writes.
            self.disks.iter_mut().for_each(|disks| _ = disks.damaged.remove(&node));
            self.enter(node, Stage::Serving);
        }
        true
    }

    /// Delivers the messages that have waited for the start of a node.
    pub(crate) fn release(&mut self, node: NodeId) {
        for message in self.node(node).early.take().into_iter().flatten() {
            self.deliver(message);
        }
    }

    pub(crate) fn handle_overdue(&mut self, node: NodeId, limit: u32) -> Result<(), HarnessError> {
        let state = self.node(node);
        match state.stage.clone() {
            _ if state.limits != limit => {}
            stage @ Stage::Preparing(_) if state.is_paused => self.enter(node, stage),
            Stage::Preparing(request) if state.lines == 0 && state.partial[0].is_empty() => {
                self.processes.close_input(node);
                self.enter(node, Stage::Silent(request));
            }
            Stage::Preparing(request) | Stage::Silent(request) => self.report_silence(node, &request),
            Stage::Terminating(restarts) => {
                self.processes.kill(node);
                self.enter(node, Stage::Down);
                return if restarts { self.start_node(node) } else { Ok(()) };
            }
            Stage::Down | Stage::Serving => {}
        }
        Ok(())
    }

    fn report_silence(&mut self, node: NodeId, request: &Value) {
        let kind = request["type"].as_str().unwrap_or_default();
        let state = &self.nodes[usize::from(node.0 - 1)];
        let written = quote(&String::from_utf8_lossy(&state.partial[0]));
        let (name, why, rule) = match (&state.stage, written.is_empty()) {
            (Stage::Silent(_), false) => (
                "output that is not flushed",
                format!("it wrote this only when its input had ended: {written}"),
                "a node flushes its output after each line, and answers without waiting for more input"
                    .to_owned(),
            ),
            (_, false) => (
                "unfinished line",
                format!("its output ends with {written}"),
                "each message ends with a line break".to_owned(),
            ),
            (_, true) => (
                "no reply",
                self.clients.remark().unwrap_or_else(|| format!("nothing answers it{}", state.log_excerpt())),
                format!("a node answers {kind} with {kind}_ok and `in_reply_to`, and flushes its output"),
            ),
        };
        self.violate(
            &format!("{} did not answer {kind} within {} s", self.name(node), SETUP_TIMEOUT.as_secs()),
            Breach { name, why, rule },
        );
    }

    /// Ends the run, because of something that has `happened`.
    pub(crate) fn violate(&mut self, happened: &str, Breach { name, why, rule }: Breach) {
        if !std::mem::replace(&mut self.is_violated, true) {
            let story = format!("{happened}; {why}");
            let source = format!("the rule that {rule}");
            let violation = InvariantViolation { property: name.to_owned(), source, story };
            self.reported.push_back(ClusterEvent::Violated(violation).into());
        }
    }

    pub(crate) fn handle_activity(
        &mut self,
        Activity { node, output, exit }: Activity,
    ) -> Result<(), HarnessError> {
        let now = self.now();
        let log = self.take_lines(node, 1, output.errors, exit.is_some())?;
        for line in log.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end) {
            self.journal.log(node, now, line);
            let last = &mut self.node(node).last_log;
            last.push_back(line[..line.len().min(300)].to_vec());
            last.drain(..last.len().saturating_sub(LAST_LINES));
        }
        if let Stage::Silent(request) = self.node(node).stage.clone() {
            self.node(node).partial[0].extend(output.data);
            if exit.is_some() {
                self.report_silence(node, &request);
            }
            return Ok(());
        }
        for line in self.take_lines(node, 0, output.data, false)?.split_inclusive(|byte| *byte == b'\n') {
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
            Stage::Terminating(true) => return self.start_node(node),
            Stage::Terminating(false) => {}
            _ => {
                let how = format!("{status}{}", self.node(node).log_excerpt());
                self.reported.push_back(ClusterEvent::Exited { node, how }.into());
                self.node(node).has_exited = true;
            }
        }
        self.enter(node, Stage::Down);
        Ok(())
    }

    /// Adds to the output (0) or the log (1) of a node, and returns its whole lines, or `all` of it.
    fn take_lines(
        &mut self,
        node: NodeId,
        stream: usize,
        mut bytes: Vec<u8>,
        all: bool,
    ) -> Result<Vec<u8>, HarnessError> {
        let Time(now) = self.now();
        let state = self.node(node);
        let second = now / 1_000_000_000;
        let count = bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
        let (_, lines, size) = Some(state.written).filter(|it| it.0 == second).unwrap_or_default();
        state.written = (second, lines + count, size + bytes.len() as u64);
        let end = if all {
            Some(bytes.len())
        } else {
            bytes.iter().rposition(|byte| *byte == b'\n').map(|last| last + 1)
        };
        let rest = bytes.split_off(end.unwrap_or(0));
        let mut whole = Vec::new();
        if end.is_some() {
            whole = [std::mem::take(&mut state.partial[stream]), bytes].concat();
        }
        state.partial[stream].extend(rest);
        let (limit, sample) = match state.written {
            _ if state.partial[stream].len() > MAX_LINE => {
                (format!("a line may have {} MiB", MAX_LINE >> 20), &state.partial[stream])
            }
            (_, lines, size) if lines > MAX_LINES || size > MAX_BYTES => (
                format!("output and log may have {MAX_LINES} lines and {} MiB in a second", MAX_BYTES >> 20),
                &whole,
            ),
            _ => return Ok(whole),
        };
        let sample =
            sample[..sample.len().min(1_000)].split(|byte| *byte == b'\n').next().unwrap_or_default();
        let why = format!(
            "it floods its {}: {limit}. It writes: {}",
            ["output", "log"][stream],
            quote(&String::from_utf8_lossy(sample))
        );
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
            .filter(|(node, _)| node.stage == Stage::Serving && !node.partial[0].is_empty());
        unfinished.map(|(node, name)| {
            let end = quote(&String::from_utf8_lossy(&node.partial[0]));
            format!("the output of {name} ends within a line; each message needs a line break, and must be flushed: {end}")
        })
    }
}

impl Node {
    fn log_excerpt(&self) -> String {
        let lines: Vec<_> = self.last_log.iter().map(|line| String::from_utf8_lossy(line)).collect();
        if lines.is_empty() { String::new() } else { format!("; its log ends with:\n{}", lines.join("\n")) }
    }
}
