//! The connection to a helper: this program in a container, which executes the requests of a `Site` and
//! carries the connections of clients. It opens no port. Everything passes through the standard input and
//! output of the command that reaches it, and it ends when its input does.

mod channel;
mod mirror;
mod service;
mod streams;

pub use mirror::Mirror;
pub use service::serve;

use super::site::SiteRequest;
use channel::{Frame, Sender};
use history::NodeId;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use streams::Streams;
use tokio::sync::mpsc::UnboundedSender;

/// How long a request may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the helper may take to end its faults, before its command is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often it is checked whether a helper is lost.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Sends a node to `lost` while `is_lost` returns true. The receiver stops its work when the sender is
/// dropped, so this goes on until `is_lost` returns `None` at the end of the run.
pub fn report_loss(
    node: NodeId,
    lost: UnboundedSender<NodeId>,
    is_lost: impl Fn() -> Option<bool> + Send + 'static,
) {
    thread::spawn(move || {
        while let Some(is_lost) = is_lost() {
            if is_lost {
                let _over = lost.send(node);
            }
            sleep(POLL_INTERVAL);
        }
    });
}

/// A running helper. Dropping this ends it.
pub struct Helper {
    /// The command whose standard input and output lead to the helper.
    client: Mutex<Child>,
    sender: Sender,
    shared: Arc<Shared>,
    /// The number of the next request, which its answer repeats.
    numbers: AtomicU32,
    /// The longest time that [`Helper::ping`] has taken.
    longest_wait: Mutex<Duration>,
}

/// What the thread that reads the helper's output shares with its callers.
struct Shared {
    /// The requests that wait for their answers.
    waiting: Mutex<BTreeMap<u32, mpsc::Sender<Vec<u8>>>>,
    streams: Arc<Streams>,
    /// Why the helper has ended, once it has.
    end: OnceLock<String>,
}

impl Helper {
    /// Starts the command that reaches a helper.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn connect(mut command: Command) -> io::Result<Helper> {
        // Ctrl-C must not end it before the faults are repaired.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut client = command.spawn()?;

        let (Some(input), Some(output), Some(errors)) =
            (client.stdin.take(), client.stdout.take(), client.stderr.take())
        else {
            unreachable!("all three are pipes")
        };
        let sender = Sender::new(input);
        let shared = Arc::new(Shared {
            waiting: Mutex::default(),
            streams: Streams::new(sender.clone()),
            end: OnceLock::new(),
        });
        let reader = Arc::clone(&shared);
        let errors =
            thread::spawn(move || linux::output::read_text(errors).unwrap_or_else(|why| why.to_string()));
        thread::spawn(move || {
            reader.receive(output);
            reader.close(&errors.join().unwrap_or_default());
        });

        Ok(Helper {
            client: Mutex::new(client),
            sender,
            shared,
            numbers: AtomicU32::new(0),
            longest_wait: Mutex::default(),
        })
    }

    /// Lets the helper execute a request.
    ///
    /// # Errors
    /// If that fails, or the helper does not answer.
    pub fn execute(&self, request: &SiteRequest) -> Result<Value, String> {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let (report, answer) = mpsc::channel();
        self.shared.waiting.lock().insert(number, report);
        if let Some(why) = self.loss() {
            return Err(why);
        }

        self.sender.send(
            Frame::Message,
            number,
            &serde_json::to_vec(request).map_err(|why| why.to_string())?,
        );
        let Ok(answer) = answer.recv_timeout(ANSWER_TIMEOUT) else {
            let why = self.shared.end.get_or_init(|| {
                format!("the helper container has not answered within {} s", ANSWER_TIMEOUT.as_secs())
            });
            return Err(why.clone());
        };
        serde_json::from_slice(&answer)
            .map_err(|why| format!("cannot read the answer of the helper container: {why}"))?
    }

    /// Like [`Helper::execute`], for an answer of a known type.
    ///
    /// # Errors
    /// The same.
    pub fn ask<T: DeserializeOwned>(&self, request: &SiteRequest) -> Result<T, String> {
        serde_json::from_value(self.execute(request)?).map_err(|why| format!("{why}; please report this bug"))
    }

    /// Sends a request that takes the helper no time. Returns the longest time that any of these has taken.
    ///
    /// # Errors
    /// If the helper is lost.
    pub fn ping(&self) -> Result<Duration, String> {
        let begin = Instant::now();
        self.execute(&SiteRequest::Version)?;

        let mut longest = self.longest_wait.lock();
        *longest = begin.elapsed().max(*longest);
        Ok(*longest)
    }

    /// Returns the shared time at which a server last sent data to a client.
    pub fn last_answer(&self) -> Arc<Mutex<Option<Instant>>> {
        Arc::clone(&self.shared.streams.last_data)
    }

    /// Returns why the helper takes no more requests; `None` while it does.
    pub fn loss(&self) -> Option<String> {
        self.shared.end.get().cloned()
    }

    /// Ends the helper and its faults.
    pub fn close(&self) {
        self.sender.close();
        let mut client = self.client.lock();
        let begin = Instant::now();
        while matches!(client.try_wait(), Ok(None)) && begin.elapsed() < EXIT_TIMEOUT {
            sleep(Duration::from_millis(20));
        }

        let _ended = client.kill().and_then(|()| client.wait());
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn receive(&self, output: impl Read) {
        let mut output = BufReader::new(output);
        while let Ok((frame, number, bytes)) = channel::receive(&mut output) {
            if frame != Frame::Message {
                self.streams.receive(frame, number, bytes);
            } else if let Some(caller) = self.waiting.lock().remove(&number) {
                let _not_waiting = caller.send(bytes);
            }
        }
    }

    /// Fails all requests and connections. `errors` is what the command has printed.
    fn close(&self, errors: &str) {
        let lines: Vec<_> =
            errors.lines().filter(|line| !line.is_empty() && !line.contains("--help")).collect();
        let why = if lines.is_empty() { String::new() } else { format!(": {}", lines.join("; ")) };
        self.end.get_or_init(|| format!("the helper container has ended{why}"));

        self.waiting.lock().clear();
        self.streams.reset_all();
    }
}
