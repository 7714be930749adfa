//! One running client program.
//!
//! The program reads one request a line from its standard input, and writes one response a line to its
//! standard output (see `json_lines`). Request 0 is the setup. A timeout cancels the future of a call at any
//! await point, so the [`State`] is set before each one to what holds if the future is dropped there.

use crate::drivers::budget::{Budget, check_tree};
use crate::drivers::{ClientEndpoint, RunFacts, excerpt, failed, unknown};
use crate::json_lines;
use crate::node_state::Reporter;
use crate::variables::Variables;
use history::{Call, CallId, FailReason, Outcome};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// How much of the end of `client.log` is searched for the last message of a program, in bytes.
const LOG_TAIL: u64 = 4096;
/// How long a program may report only unknown outcomes until it is replaced: it may never connect again by
/// itself.
const MAX_UNKNOWN_TIME: Duration = Duration::from_secs(10);

/// A running client program. It is killed when this is dropped.
pub struct Program {
    child: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    /// The part of the next line that was read so far.
    line: Vec<u8>,
    /// What that part has taken.
    budget: Budget,
    /// The file with its standard error.
    log: File,
    /// The length that this file had before the program started.
    log_begin: u64,
    /// The number of the last request.
    id: u64,
    state: State,
    /// Whether it has requested the numbers of clients and their requests in its setup.
    gets_numbers: bool,
    /// Whether it was asked to acquire a lock. It may hold that in the name of its client, so no other client
    /// can take it over.
    has_locked: bool,
    /// Since when all its outcomes were unknown.
    unknown_since: Option<Instant>,
    /// The variables of the node when the program last had a success. Each start of the node has its own.
    node: Arc<Variables>,
    /// Counts it among the programs of its node.
    _enrolment: Arc<()>,
}

/// What a program can do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It waits for a request.
    Idle,
    /// It owes the response to the last request.
    Busy,
    /// It must be replaced.
    Spent,
}

fn failure(doing: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {doing}: {error}"))
}

impl Program {
    /// Starts a program and lets it prepare. `tribunal` is the path of this program, which makes sure that it
    /// ends with the run.
    pub async fn start(
        command: &[String],
        tribunal: &Path,
        endpoint: &ClientEndpoint,
        run: &RunFacts,
        enrolment: Arc<()>,
    ) -> io::Result<Program> {
        let variables = &endpoint.variables;
        let command = variables.render_all(command).map_err(io::Error::other)?;
        let log_path = endpoint.directory.join(cluster::CLIENT_LOG);
        let log = File::options().create(true).append(true).read(true).open(&log_path);
        let log = log.map_err(|error| failure(&format!("open {}", log_path.display()), &error))?;
        let log_begin = log.metadata()?.len();

        let mut child = Command::new(tribunal);
        child.args(["agent", "--tie", &std::process::id().to_string(), "--"]).args(command);
        child.current_dir(&variables.home).env_remove(cluster::TASK_VARIABLE).kill_on_drop(true);
        child.envs(crate::assertions::of_client(&endpoint.directory)?);
        let child = child.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log.try_clone()?).spawn();
        let doing = format!("start the client program in {}", variables.home.display());
        let mut child = child.map_err(|error| failure(&doing, &error))?;
        let (Some(requests), Some(responses)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("the client has no standard input or output"));
        };

        let mut program = Program {
            requests,
            responses: BufReader::new(responses),
            child,
            line: Vec::new(),
            budget: Budget::default(),
            log,
            log_begin,
            id: 0,
            state: State::Idle,
            gets_numbers: false,
            has_locked: false,
            unknown_since: None,
            node: Arc::clone(variables),
            _enrolment: enrolment,
        };
        let nodes: Vec<&String> = variables.nodes.iter().map(|node| &node.name).collect();
        let addresses: BTreeMap<_, _> = variables.nodes.iter().map(|node| (&node.name, node.ip)).collect();
        let setup = json!({
            "id": 0, "f": "setup", "node": variables.node.name, "nodes": nodes, "addresses": addresses, "workload": run.workload,
            "seed": run.seed,
        });
        let line = program.exchange(&format!("{setup}\n")).await?;
        // The setup has no result, like a write.
        let accepted = json_lines::acknowledged(0, &line);
        accepted.map_err(|why| io::Error::other(format!("the client's setup failed: {why}")))?;
        program.gets_numbers = json_lines::requests_numbers(&line);
        Ok(program)
    }

    /// Returns what the program can do next for its client.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns what the program can do next for another client.
    pub fn state_for_others(&self) -> State {
        if self.has_locked { State::Spent } else { self.state }
    }

    /// Lets the program execute a call on a node.
    pub async fn execute(&mut self, call_id: CallId, call: &Call, endpoint: &ClientEndpoint) -> Outcome {
        let numbers = if self.gets_numbers { Some(call_id) } else { None };
        let Some(request) = json_lines::request(self.id + 1, call, numbers) else {
            return Outcome::Fail(FailReason::Unserved);
        };
        self.id += 1;
        self.has_locked |= matches!(call, Call::Acquire { .. });
        let reporter = Reporter { node: endpoint.node, nodes: &endpoint.all_nodes };
        let outcome = match self.exchange(&request).await {
            Ok(line) => match json_lines::outcome(self.id, call, &line, reporter) {
                // No other node can report the state of this one.
                refused @ Outcome::Fail(_) if !call.reads_node_state() => {
                    json_lines::redirect(&line, &endpoint.all_nodes).unwrap_or(refused)
                }
                other => other,
            },
            Err(error) if error.kind() == io::ErrorKind::NotConnected => failed(error),
            Err(error) => unknown(error),
        };
        if outcome.is_ok() {
            self.node = Arc::clone(&endpoint.variables);
        }
        if outcome.is_unknown() {
            self.unknown_since.get_or_insert_with(Instant::now);
        } else {
            self.unknown_since = None;
        }
        // Replace a program that has had no success since the node restarted, or only unknown outcomes for
        // long: its connection may be broken for good.
        if !Arc::ptr_eq(&self.node, &endpoint.variables)
            || self.unknown_since.is_some_and(|since| since.elapsed() > MAX_UNKNOWN_TIME)
        {
            self.state = State::Spent;
        }
        outcome
    }

    /// Writes a line to the program, and returns the line that it writes next. The error `NotConnected` means
    /// that the program had exited before, so that it did not read the line.
    async fn exchange(&mut self, request: &str) -> io::Result<String> {
        // If this future is cancelled during the write, the program may have received only part of the line.
        self.state = State::Spent;
        let written = self.requests.write_all(request.as_bytes()).await;
        if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
            return Err(self.exit_error(io::ErrorKind::NotConnected).await);
        }
        written?;
        self.state = State::Busy;
        self.response().await
    }

    /// Reads the response to the last request. If the future is cancelled, the next call continues with the
    /// same line.
    pub async fn response(&mut self) -> io::Result<String> {
        let read = self.read_line().await;
        self.state = State::Spent;
        self.budget = Budget::default();
        let line = std::mem::take(&mut self.line);
        read?;
        check_tree(&line)?;
        if line.is_empty() {
            return Err(self.exit_error(io::ErrorKind::Other).await);
        }
        let line = String::from_utf8_lossy(&line).into_owned();
        // After any other line, responses and requests would be out of step.
        if line.ends_with('\n') && json_lines::answers(self.id, &line) {
            self.state = State::Idle;
        }
        Ok(line)
    }

    /// Reads until `line` is whole, or the output ends.
    async fn read_line(&mut self) -> io::Result<()> {
        while !self.line.ends_with(b"\n") {
            let mut received = self.responses.fill_buf().await?;
            let length = io::BufRead::read_until(&mut received, b'\n', &mut self.line)?;
            if length == 0 {
                break;
            }
            self.responses.consume(length);
            self.budget.take(length)?;
        }
        Ok(())
    }

    /// Waits until the program has exited, and says why it did.
    async fn exit_error(&mut self, kind: io::ErrorKind) -> io::Error {
        let status = match self.child.wait().await {
            Ok(status) => status,
            Err(error) => return error,
        };
        let tail = self.log_tail().unwrap_or_default();
        let reason =
            tail.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it wrote no error message");
        io::Error::new(kind, format!("the client exited: {status}: {}", excerpt(reason)))
    }

    /// Returns the end of what the programs of this node have written to standard error since the start of
    /// this one.
    fn log_tail(&self) -> io::Result<String> {
        let length = self.log.metadata()?.len();
        // The log may have been shortened since.
        let earliest = if length < self.log_begin { 0 } else { self.log_begin };
        let begin = length.saturating_sub(LOG_TAIL).max(earliest);
        let mut tail = [0; LOG_TAIL as usize];
        let length = self.log.read_at(&mut tail, begin)?;
        Ok(cluster::without_colours(&String::from_utf8_lossy(&tail[..length])))
    }
}
