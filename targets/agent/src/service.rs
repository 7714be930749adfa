//! The agent's main loop: requests, answers and the lease.
//!
//! The agent runs on the host of a node. The *controller*, the process that runs the test, sends it one JSON
//! request per line on standard input, and reads the answers from standard output. One thread reads, one
//! executes and one writes, so neither a slow request nor a blocked connection stops the others.
//!
//! The *lease* is a timeout: if the controller sends nothing for that long, the agent removes all faults,
//! kills the node and exits.

use crate::AgentArgs;
use crate::protocol::{AgentMessage, Answer, Hello, LOCK_TIMEOUT, NumberedRequest, Request, VERSION};
use crate::requests::RequestHandler;
use nix::unistd::getppid;
use std::fs::{File, TryLockError};
use std::io::{BufRead, Write, stdin, stdout};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

/// How often the agent checks its node and its lease.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request, or why it cannot be parsed, with the time at which it was received.
type ReceivedRequest = (Instant, Result<NumberedRequest, String>);

/// Executes the requests that the controller writes to standard input. Removes all faults, kills the node and
/// returns when the input ends, when no request has arrived for the time of `--lease`, or when the agent's
/// guard has ended.
///
/// # Errors
/// If another agent is running on this machine, a fault cannot be removed, or the node cannot be killed.
pub fn serve(args: &AgentArgs) -> Result<(), String> {
    let home = args.home.clone().ok_or("--home is missing")?;
    // Held until the process ends, for whatever reason.
    let _held = args.lock.as_deref().map(|lock| lock_file(lock, LOCK_TIMEOUT)).transpose()?;
    let mut handler = RequestHandler::new(home, &args.spare)?;
    let messages = write_messages();
    let hello = Hello {
        version: VERSION,
        pid: std::process::id(),
        host: std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned(),
        root: nix::unistd::geteuid().is_root(),
    };
    let greeted = messages.send(AgentMessage::Hello(hello)).is_ok();
    // Only now, because this also answers pings, and `Hello` must be the first message.
    let requests = read_requests(messages.clone());
    let lease = Lease { guard: args.under, silence: Duration::from_secs(args.lease) };
    let why = if greeted { serve_requests(&mut handler, &requests, &messages, &lease) } else { "" };
    let repaired = handler.repair();
    if !why.is_empty() {
        // The connection may be closed; the message may still reach the log of sshd.
        let _unwritten = writeln!(
            std::io::stderr(),
            "tribunal agent: {why}, so this agent removed all faults, killed its node and exits"
        );
    }
    repaired
}

/// The conditions under which an agent keeps running.
struct Lease {
    /// The process id of the guard, which cleans up if this process is killed.
    guard: Option<i32>,
    /// How long the controller may send nothing.
    silence: Duration,
}

/// Executes requests until the lease ends, and returns why it ended; empty if the controller closed the
/// connection.
fn serve_requests(
    handler: &mut RequestHandler,
    requests: &Receiver<ReceivedRequest>,
    messages: &Sender<AgentMessage>,
    lease: &Lease,
) -> &'static str {
    let mut last_request = Instant::now();
    loop {
        match requests.recv_timeout(POLL_INTERVAL) {
            Ok((received, request)) => {
                last_request = received;
                let answer = match request {
                    // It was answered when it was received.
                    Ok(NumberedRequest { request: Request::Ping, .. }) => None,
                    Ok(NumberedRequest { id, request }) => Some((id, handler.run(request))),
                    // It has no id, and the controller does not wait for its answer.
                    Err(why) => Some((0, Err(why))),
                };
                if let Some((id, answer)) = answer
                    && messages.send(AgentMessage::Answer { id, answer }).is_err()
                {
                    return "the controller does not read its answers";
                }
            }
            Err(RecvTimeoutError::Disconnected) => return "",
            Err(RecvTimeoutError::Timeout) if last_request.elapsed() > lease.silence => {
                return "the controller has sent nothing for too long";
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if lease.guard.is_some_and(|guard| getppid().as_raw() != guard) {
            return "the agent's guard process has ended";
        }
        handler.limit_log();
        for end in handler.take_exits() {
            if messages.send(AgentMessage::Ended(end)).is_err() {
                return "the controller does not read its answers";
            }
        }
    }
}

/// Reads requests in a new thread, which ends with standard input, and answers pings to `messages`.
fn read_requests(messages: Sender<AgentMessage>) -> Receiver<ReceivedRequest> {
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || forward_requests(stdin().lock(), &sender, &messages));
    requests
}

/// Forwards the requests in `input`, one per line, to the thread that executes them. Pings are answered here,
/// because that thread may be busy for minutes, for example with copying the node's data, and the connection
/// must not count as lost then.
fn forward_requests(
    input: impl BufRead,
    requests: &Sender<ReceivedRequest>,
    messages: &Sender<AgentMessage>,
) {
    for line in input.lines().map_while(Result::ok) {
        let request: Result<NumberedRequest, String> = serde_json::from_str(&line).map_err(|why| {
            format!("{line:?} is not a valid request: {why}; use the same Tribunal on every host")
        });
        if let Ok(NumberedRequest { id, request: Request::Ping }) = request
            && messages.send(AgentMessage::Answer { id, answer: Ok(Answer::Done) }).is_err()
        {
            // The controller does not read its answers.
            break;
        }
        if requests.send((Instant::now(), request)).is_err() {
            break;
        }
    }
}

/// Writes messages in a new thread: a controller that does not read must not stop the lease from expiring.
fn write_messages() -> Sender<AgentMessage> {
    let (messages, output) = mpsc::channel::<AgentMessage>();
    thread::spawn(move || {
        for message in output {
            let line = serde_json::to_string(&message).unwrap_or_default();
            if writeln!(stdout(), "{line}").and_then(|()| stdout().flush()).is_err() {
                break;
            }
        }
    });
    messages
}

/// Locks a file, so that only one agent runs on this machine, until the returned value is dropped. If another
/// process has locked it, waits up to the time `limit`.
///
/// # Errors
/// If the file cannot be opened, or the other process does not release it in time.
pub fn lock_file(path: &Path, limit: Duration) -> Result<File, String> {
    let file = File::options().create(true).append(true).open(path);
    let file = file.map_err(|why| format!("cannot open the lock file {} (--lock): {why}", path.display()))?;
    let deadline = Instant::now() + limit;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(why)) => {
                return Err(format!("cannot lock {} (--lock): {why}", path.display()));
            }
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
            Err(TryLockError::WouldBlock) => {
                return Err(format!(
                    "another agent holds {}: another run uses this host, or the faults of a killed run are being removed \
                     (wait 10 s and try again)",
                    path.display()
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_is_answered_before_earlier_requests_are_executed() {
        let line = |(id, request)| serde_json::to_string(&NumberedRequest { id, request }).unwrap() + "\n";
        let input: String = [(1, Request::Copy), (2, Request::Ping)].map(line).concat();
        let (requests, received) = mpsc::channel();
        let (messages, sent) = mpsc::channel();
        forward_requests(input.as_bytes(), &requests, &messages);
        let answer = AgentMessage::Answer { id: 2, answer: Ok(Answer::Done) };
        assert_eq!(sent.try_iter().collect::<Vec<_>>(), [answer]);
        assert_eq!(received.try_iter().count(), 2, "both renew the lease");
    }

    #[test]
    fn the_lock_of_an_agent_that_is_about_to_end_is_awaited() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("agent.lock");
        let held = lock_file(&path, Duration::ZERO).unwrap();
        let why = lock_file(&path, Duration::ZERO).unwrap_err();
        assert!(why.contains("another agent holds"), "{why}");
        thread::scope(|scope| {
            let next = scope.spawn(|| lock_file(&path, Duration::from_secs(60)));
            thread::sleep(2 * POLL_INTERVAL);
            assert!(!next.is_finished(), "it waits");
            drop(held);
            next.join().unwrap().unwrap();
        });
    }
}
