//! The controller's connection to an agent on a host: it sends requests, and receives answers and events.
//!
//! One thread owns the connection, because libssh2 sessions are not concurrent. It never blocks on one
//! direction only, and pings the agent every second. That renews the agent's lease and detects a dead
//! connection. The agent answers pings even while it executes a long request.
//!
//! An agent is a copy of this program on the host. Requests and answers are lines of JSON on its standard
//! input and output, and are matched by id. If the agent receives nothing for the time of its lease, it
//! repairs all faults by itself.

use super::deploy::AgentProgram;
use super::session::{Connection, read_available};
use super::{HostLine, SshOptions};
use agent::protocol::{
    AgentMessage, Answer, Hello, LOCK_TIMEOUT, NumberedRequest, ProcessExit, Request, VERSION,
};
use cluster::HarnessError;
use history::typed::shell_word;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use ssh2::{BlockDirections, Channel};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// How often the agent is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How much longer than the limit for silence a request waits for data from the agent.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);
/// How long the agent may take to answer a request. Copying the data of a node takes longest.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(300);
/// How often a request that waits for its answer checks the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long an agent may take to repair everything and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// What an agent reports without a request.
#[derive(Debug)]
pub enum AgentEvent {
    /// The node's process has exited.
    Ended(ProcessExit),
    /// The connection is lost, for this reason, and the agent repairs everything on the host by itself.
    Lost(String),
}

type Reply = Sender<Result<Answer, String>>;

/// The connection to the agent on a host. When it is dropped, the agent repairs all faults, kills the node
/// and exits.
#[derive(Debug)]
pub struct AgentConnection {
    /// The agent's first message, which contains its PID and whether it runs as root.
    pub hello: Hello,
    requests: Option<Sender<(Request, Reply)>>,
    /// A byte written here wakes the connection's thread from `poll`.
    waker: UnixStream,
    /// How long a request waits while nothing arrives from the agent.
    limit: Duration,
    /// The number of bytes that were received from the agent.
    received: Arc<AtomicU64>,
    /// Whether the agent still has to answer a request.
    is_busy: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl AgentConnection {
    /// Copies `program` to a host, and starts it there as an agent whose directory is `home`. `on_event` is
    /// called with the agent's events, in the thread of the connection, so it must not wait for an answer of
    /// the agent.
    ///
    /// # Errors
    /// If the host cannot be used, or the agent does not start or has another version of the protocol.
    pub fn open(
        line: &HostLine,
        options: &SshOptions,
        program: &AgentProgram,
        home: &str,
        on_event: impl Fn(AgentEvent) + Send + 'static,
    ) -> Result<AgentConnection, HarnessError> {
        let program = program.deploy(&Connection::open(line, options)?, &options.remote_dir)?;
        let host = Connection::open(line, options)?;
        let doing = format!("start the agent on {}", host.label());

        let SshOptions { sudo, silence_timeout: silence, .. } = *options;
        let become_root = if sudo { "sudo -n " } else { "" };
        let program = shell_word(&program);
        let home = shell_word(home);
        // The lock ensures that only one agent runs on the host.
        let lock = shell_word(&format!("{}/agent.lock", options.remote_dir));
        let command = format!(
            "exec {become_root}{program} agent --guard --home {home} --lock {lock} --spare {} --lease {}",
            host.local_address,
            silence.as_secs().max(1)
        );
        let channel = host.start(&command)?;
        host.session.set_blocking(false);

        let (waker, woken) = UnixStream::pair().map_err(|why| HarnessError::new(&doing, why))?;
        for end in [&waker, &woken] {
            end.set_nonblocking(true).map_err(|why| HarnessError::new(&doing, why))?;
        }
        let received = Arc::new(AtomicU64::new(0));
        let mut connection = AgentChannel {
            received: Arc::clone(&received),
            host,
            channel,
            waker: woken,
            incoming: Vec::new(),
            outgoing: Vec::new(),
            error_output: Vec::new(),
        };

        // The command starts a guard, which starts the agent and cleans up if the agent is killed. Each of
        // the two may wait for a lock, and that is no silence of the host.
        let hello = connection.wait_for_hello(2 * LOCK_TIMEOUT + silence).map_err(|why| {
            let error = HarnessError::new(&doing, &why);
            if sudo { error.advise(sudo_advice(&why)) } else { error }
        })?;

        let (sender, requests) = mpsc::channel();
        let is_busy = Arc::new(AtomicBool::new(false));
        let agent_loop = AgentLoop {
            connection,
            requests,
            pending: BTreeMap::new(),
            is_busy: Arc::clone(&is_busy),
            last_id: 0,
            silence,
        };
        let thread = thread::Builder::new()
            .name("agent connection".to_owned())
            .spawn(move || agent_loop.serve(on_event));
        let thread = thread.map_err(|why| HarnessError::new(&doing, why))?;
        let limit = silence + ANSWER_MARGIN;
        Ok(AgentConnection {
            hello,
            requests: Some(sender),
            waker,
            limit,
            received,
            is_busy,
            thread: Some(thread),
        })
    }

    /// Whether the agent still has to answer a request. It executes one after the other, so a signal for the
    /// node may have to wait.
    pub fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    /// Sends the agent a request without waiting for the answer. If the connection is lost, the answer is an
    /// error.
    pub fn send_request(&self, request: Request) -> PendingAnswer {
        let (reply, answer) = mpsc::channel();
        // If sending fails, the answer's channel is closed, which counts as a lost connection.
        if let Some(requests) = &self.requests
            && requests.send((request, reply)).is_ok()
        {
            // If the socket's buffer is full, the thread is already being woken.
            let _already_woken = (&self.waker).write(&[0]);
        }
        PendingAnswer { answer, limit: self.limit, received: Arc::clone(&self.received) }
    }

    /// Sends the agent a request, and waits for the answer.
    ///
    /// # Errors
    /// Why the request failed.
    pub fn request(&self, request: Request) -> Result<Answer, String> {
        self.send_request(request).wait()
    }
}

/// Returns the remedy for an agent that sudo has not started, with this error.
fn sudo_advice(error: &str) -> &'static str {
    // The translations of sudo's message keep the word, or call it a terminal.
    let error = error.to_lowercase();
    if error.split(|letter: char| !letter.is_alphabetic()).any(|word| word == "tty" || word == "terminal") {
        "sudo on the host has `requiretty`: add the line `Defaults:USER !requiretty` with visudo, or log in as root"
    } else if error.contains("sudo: not found") {
        "install sudo on the host, or log in as root and leave out --sudo"
    } else {
        "if sudo needs a password: configure sudo on the host so that it needs none (`sudo -n`)"
    }
}

/// A request that was sent to an agent and may not be answered yet.
#[derive(Debug)]
pub struct PendingAnswer {
    answer: Receiver<Result<Answer, String>>,
    /// How long the connection may be silent.
    limit: Duration,
    /// The number of bytes that were received on the connection.
    received: Arc<AtomicU64>,
}

impl PendingAnswer {
    /// Waits for the answer.
    ///
    /// # Errors
    /// Why the request failed.
    pub fn wait(self) -> Result<Answer, String> {
        self.wait_with_progress(&|| {})
    }

    /// Waits for the answer, which may take long on a slow connection or if the agent is busy. While data
    /// arrives, this calls `on_progress` again and again.
    ///
    /// # Errors
    /// Why the request failed.
    pub fn wait_with_progress(self, on_progress: &dyn Fn()) -> Result<Answer, String> {
        let mut received = self.received.load(Ordering::Relaxed);
        let mut last_progress = Instant::now();
        loop {
            match self.answer.recv_timeout(PROGRESS_INTERVAL.min(self.limit)) {
                Ok(answer) => {
                    on_progress();
                    return answer;
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err("the connection to the host is lost".to_owned());
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
            let now = self.received.load(Ordering::Relaxed);
            if now != received {
                received = now;
                last_progress = Instant::now();
                on_progress();
            } else if last_progress.elapsed() >= self.limit {
                return Err(format!("the agent on the host sent nothing for {} s", self.limit.as_secs()));
            }
        }
    }
}

impl Drop for AgentConnection {
    fn drop(&mut self) {
        self.requests = None;
        let _gone = self.waker.shutdown(Shutdown::Both);
        if let Some(thread) = self.thread.take()
            && thread.thread().id() != thread::current().id()
        {
            // A panic is a bug, and was already reported by the thread.
            let _panicked = thread.join();
        }
    }
}

/// The SSH channel to the agent, with its buffers.
struct AgentChannel {
    /// The number of bytes that were received so far.
    received: Arc<AtomicU64>,
    host: Connection,
    channel: Channel,
    waker: UnixStream,
    incoming: Vec<u8>,
    outgoing: Vec<u8>,
    error_output: Vec<u8>,
}

impl AgentChannel {
    /// Waits for the agent's first message.
    fn wait_for_hello(&mut self, limit: Duration) -> Result<Hello, String> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            match self.receive()?.into_iter().next() {
                Some(AgentMessage::Hello(hello)) if hello.version == VERSION => {
                    return Ok(hello);
                }
                Some(AgentMessage::Hello(hello)) => {
                    return Err(format!(
                        "the program that was copied to the host has version {} of the agent protocol, not \
                         {VERSION}: let --static-binary or TRIBUNAL_STATIC name a build of this program",
                        hello.version
                    ));
                }
                Some(other) => {
                    return Err(format!(
                        "the agent's first message was unexpected; please report this bug: {other:?}"
                    ));
                }
                None => self.wait(Duration::from_millis(50)),
            }
        }
        let output = match String::from_utf8_lossy(&self.error_output).trim() {
            "" => "nothing".to_owned(),
            output => format!("{output:?}"),
        };
        Err(format!("the agent sent no message within {} s; it printed {output}", limit.as_secs()))
    }

    /// Returns all messages that have arrived.
    fn receive(&mut self) -> Result<Vec<AgentMessage>, String> {
        read_available(self.channel.stderr(), &mut self.error_output).map_err(|why| why.to_string())?;
        let earlier = self.incoming.len();
        let length = read_available(&mut self.channel, &mut self.incoming).map_err(|why| why.to_string())?;
        self.received.fetch_add(length as u64, Ordering::Relaxed);

        // Only the new bytes can end a line. A search of all would take minutes for a line without an end.
        let last_end = self.incoming[earlier..].iter().rposition(|byte| *byte == b'\n');
        let complete = last_end.map_or(0, |end| earlier + end + 1);
        let lines: Vec<u8> = self.incoming.drain(..complete).collect();
        let mut messages = Vec::new();
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            // The output of sudo and its modules is not a message.
            match serde_json::from_slice(line) {
                Ok(message) => messages.push(message),
                Err(_) => self.error_output = line.to_vec(),
            }
        }
        if messages.is_empty() && self.channel.eof() {
            let output = String::from_utf8_lossy(&self.error_output).trim().to_owned();
            return Err(if output.is_empty() {
                "the agent closed the connection".to_owned()
            } else {
                output
            });
        }
        Ok(messages)
    }

    /// Sends as much as the connection accepts.
    fn send_buffered(&mut self) -> Result<(), String> {
        while !self.outgoing.is_empty() {
            match self.channel.write(&self.outgoing) {
                Ok(length) => {
                    self.outgoing.drain(..length);
                }
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(why) => return Err(why.to_string()),
            }
        }
        Ok(())
    }

    /// Waits until there may be something to receive or send.
    fn wait(&mut self, limit: Duration) {
        let blocked = self.host.session.block_directions();
        let writes = matches!(blocked, BlockDirections::Outbound | BlockDirections::Both);
        let mut events = PollFlags::POLLIN;
        events.set(PollFlags::POLLOUT, writes);
        let connection = PollFd::new(self.host.socket.as_fd(), events);
        let waker = PollFd::new(self.waker.as_fd(), PollFlags::POLLIN);
        let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
        // If a signal interrupts this, the caller checks and waits again.
        let _woken = poll(&mut [connection, waker], limit);
        // Empty the waker socket, so that the next `poll` blocks again.
        let mut buffer = [0; 64];
        while matches!((&self.waker).read(&mut buffer), Ok(64)) {}
    }

    /// Lets the agent repair everything and exit, and waits for that.
    fn end_session(mut self) {
        self.host.session.set_blocking(true);
        self.host.session.set_timeout(u32::try_from(EXIT_TIMEOUT.as_millis()).unwrap_or(u32::MAX));
        let problem = match self.wait_for_exit() {
            Ok((0, _)) => return,
            Ok((_, output)) => format!("the agent could not repair everything: {}", output.trim()),
            Err(why) => format!("the agent did not confirm that it repaired all faults and exited: {why}"),
        };
        tracing::warn!(
            "{}: {problem}; if something is left, `tribunal clean` with the same --hosts removes it",
            self.host.label()
        );
    }

    /// Closes the channel. Returns the exit status of the agent, and what it printed to standard error at the
    /// end.
    fn wait_for_exit(&mut self) -> io::Result<(i32, String)> {
        self.channel.send_eof()?;
        self.channel.wait_eof()?;
        let output = linux::output::read_text(self.channel.stderr())?;
        self.channel.close()?;
        self.channel.wait_close()?;
        // Without an exit status, libssh2 reports zero.
        if let Some(signal) = self.channel.exit_signal()?.exit_signal {
            return Err(io::Error::other(format!("it was killed by SIG{signal}")));
        }
        Ok((self.channel.exit_status()?, output))
    }
}

/// The state of the connection's thread: the channel, and the requests that have no answer yet.
struct AgentLoop {
    connection: AgentChannel,
    requests: Receiver<(Request, Reply)>,
    /// The requests by id, with the time at which each was sent.
    pending: BTreeMap<u64, (Instant, Reply)>,
    /// Whether `pending` has entries. Other threads read this.
    is_busy: Arc<AtomicBool>,
    last_id: u64,
    silence: Duration,
}

impl AgentLoop {
    fn serve(mut self, on_event: impl Fn(AgentEvent)) {
        match self.exchange(&on_event) {
            Ok(()) => self.connection.end_session(),
            Err(why) => {
                self.is_busy.store(false, Ordering::Relaxed);
                on_event(AgentEvent::Lost(why.clone()));
                for (_, reply) in std::mem::take(&mut self.pending).into_values() {
                    // The caller may have stopped waiting.
                    let _not_waiting = reply.send(Err(format!("the connection to the host is lost: {why}")));
                }
            }
        }
    }

    /// Sends and receives until all senders of requests are gone. Returns an error if the connection is lost.
    fn exchange(&mut self, on_event: &impl Fn(AgentEvent)) -> Result<(), String> {
        let mut received = 0;
        let mut last_progress = Instant::now();
        let mut last_ping = Instant::now();
        loop {
            for message in self.connection.receive()? {
                match message {
                    AgentMessage::Answer { id, answer } => {
                        if let Some((_, reply)) = self.pending.remove(&id) {
                            let _not_waiting = reply.send(answer);
                        }
                    }
                    AgentMessage::Ended(end) => on_event(AgentEvent::Ended(end)),
                    AgentMessage::Hello(_) => {}
                }
            }

            // On a slow connection, a single message may take long.
            let now = self.connection.received.load(Ordering::Relaxed);
            if now != received {
                received = now;
                last_progress = Instant::now();
            }
            if last_progress.elapsed() > self.silence {
                return Err(format!("the agent sent nothing for {} s", self.silence.as_secs()));
            }
            // An agent that hangs in a request may still answer pings.
            if self.pending.values().next().is_some_and(|(sent, _)| sent.elapsed() > ANSWER_TIMEOUT) {
                let limit = ANSWER_TIMEOUT.as_secs();
                return Err(format!("the agent did not answer a request within {limit} s"));
            }

            loop {
                match self.requests.try_recv() {
                    Ok((request, reply)) => {
                        let id = self.send_request(request);
                        self.pending.insert(id, (Instant::now(), reply));
                    }
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }
            self.is_busy.store(!self.pending.is_empty(), Ordering::Relaxed);

            if last_ping.elapsed() >= PING_INTERVAL {
                last_ping = Instant::now();
                self.send_request(Request::Ping);
            }
            self.connection.send_buffered()?;
            self.connection.wait(PING_INTERVAL.saturating_sub(last_ping.elapsed()));
        }
    }

    fn send_request(&mut self, request: Request) -> u64 {
        self.last_id += 1;
        let numbered = NumberedRequest { id: self.last_id, request };
        let line = serde_json::to_vec(&numbered).expect("a request is plain data");
        self.connection.outgoing.extend(line);
        self.connection.outgoing.push(b'\n');
        self.last_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_may_take_long_while_data_arrives() {
        let limit = Duration::from_millis(400);
        let received = Arc::new(AtomicU64::new(0));
        let (reply, answer) = mpsc::channel();
        let pending = PendingAnswer { answer, limit, received: Arc::clone(&received) };
        let mut previous = Instant::now();
        let slow_connection = thread::spawn(move || {
            let mut longest_gap = Duration::ZERO;
            for _ in 0..60 {
                thread::sleep(Duration::from_millis(20));
                let now = Instant::now();
                received.fetch_add(1, Ordering::Relaxed);
                (longest_gap, previous) = (longest_gap.max(previous.elapsed()), now);
            }
            let _too_late = reply.send(Ok(Answer::Done));
            longest_gap.max(previous.elapsed())
        });
        let result = pending.wait();
        let longest_gap = slow_connection.join().unwrap();
        assert!(result == Ok(Answer::Done) || longest_gap >= limit, "{result:?} after {longest_gap:?}");

        // Nothing arrives on this connection, which stays open.
        let (_reply, answer) = mpsc::channel();
        let pending = PendingAnswer { answer, limit, received: Arc::default() };
        assert!(pending.wait().unwrap_err().contains("sent nothing"));
    }
}
