//! A helper container, which injects the faults if this process cannot reach the containers of an engine: without root, and with an engine
//! that is rootless, in a virtual machine or remote.
//!
//! The helper runs this program with the processes and the network of the engine's machine. It opens no port. Requests and the connections
//! of clients pass through its standard input and output, and it ends when its input does.

mod channel;
mod mirror;
mod service;
mod streams;

pub use mirror::Mirror;
pub use service::serve;

use super::engine::Engine;
use super::site::SiteRequest;
use super::{image, leftovers};
use crate::run_id::{LABEL, RunId};
use channel::{Frame, Sender};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use streams::Streams;

/// The argument with which the program runs as a helper.
pub const COMMAND: &str = "container-helper";

/// What the helper needs of the engine's machine: to enter namespaces, filter packets, trace processes and limit control groups. A rootless
/// engine may be unable to mount a new `/proc` for the processes of its machine. The output has the data of clients, so it is not logged.
const OPTIONS: &str = "--rm --interactive --sig-proxy=false --log-driver=none --userns=host --cgroupns=host --pid=host --network=host \
                       --cap-add=SYS_ADMIN --cap-add=NET_ADMIN --cap-add=NET_RAW --cap-add=SYS_PTRACE \
                       --security-opt=seccomp=unconfined --security-opt=apparmor=unconfined --security-opt=label=disable \
                       --volume=/proc:/proc --volume=/sys/fs/cgroup:/sys/fs/cgroup";
/// How long a request may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the helper may take to end its faults, before it is removed by force.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A running helper. Dropping this removes it.
pub struct Helper {
    engine: Engine,
    run: RunId,
    /// The engine's command that runs it.
    client: Mutex<Child>,
    sender: Sender,
    shared: Arc<Shared>,
    numbers: AtomicU32,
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
    /// Puts the program `tribunal` into an image, and starts a helper.
    ///
    /// # Errors
    /// If the engine refuses. Nothing is left then.
    pub fn start(engine: &Engine, program: &Path) -> Result<Helper, String> {
        let run = RunId::new().map_err(|why| why.to_string())?;
        image::import(engine, program, run).map_err(|error| error.to_string())?;

        let mut command = Command::new(engine.command());
        command.arg("run").args(OPTIONS.split(' ')).args(["--name", &run.object_name("helper")]);
        command.args(["--label", &format!("{LABEL}={run}"), &run.to_string(), COMMAND]);
        // Ctrl-C must not end it before the faults are repaired.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut client = command.spawn().map_err(|why| {
            let _left = leftovers::remove(engine, |other| other == run);
            why.to_string()
        })?;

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
        let (reader, errors) = (Arc::clone(&shared), thread::spawn(move || io::read_to_string(errors)));
        thread::spawn(move || {
            reader.receive(output);
            reader.close(&errors.join().ok().and_then(Result::ok).unwrap_or_default());
        });

        Ok(Helper {
            engine: engine.clone(),
            run,
            client: Mutex::new(client),
            sender,
            shared,
            numbers: AtomicU32::new(0),
        })
    }

    /// Lets the helper execute a request.
    ///
    /// # Errors
    /// If that fails, or the helper does not answer.
    pub fn execute(&self, request: &SiteRequest) -> Result<Value, String> {
        let (number, (report, answer)) = (self.numbers.fetch_add(1, Ordering::Relaxed), mpsc::channel());
        self.shared.waiting().insert(number, report);
        if let Some(why) = self.loss() {
            return Err(why);
        }

        self.sender.send(
            Frame::Message,
            number,
            &serde_json::to_vec(request).map_err(|why| why.to_string())?,
        );
        let late = || format!("the helper container has not answered within {} s", ANSWER_TIMEOUT.as_secs());
        let answer =
            answer.recv_timeout(ANSWER_TIMEOUT).map_err(|_| self.shared.end.get_or_init(late).clone())?;
        serde_json::from_slice(&answer)
            .map_err(|why| format!("cannot read the answer of the helper container: {why}"))?
    }

    /// Returns why the helper takes no more requests; `None` while it does.
    pub fn loss(&self) -> Option<String> {
        self.shared.end.get().cloned()
    }

    /// Ends the helper and its faults, and removes its container and its image.
    ///
    /// # Errors
    /// If something is left: what.
    pub fn remove(&self) -> Result<(), String> {
        self.sender.close();
        let (mut client, begin) =
            (self.client.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        while matches!(client.try_wait(), Ok(None)) && begin.elapsed() < EXIT_TIMEOUT {
            sleep(Duration::from_millis(20));
        }

        let _ended = client.kill().and_then(|()| client.wait());
        leftovers::remove(&self.engine, |run| run == self.run).map(drop)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Err(left) = self.remove() {
            tracing::error!("{left}; `tribunal clean` removes it once this program has ended");
        }
    }
}

impl Shared {
    fn receive(&self, output: impl Read) {
        let mut output = BufReader::new(output);
        while let Ok((frame, number, bytes)) = channel::receive(&mut output) {
            match frame {
                Frame::Message => drop(self.waiting().remove(&number).map(|caller| caller.send(bytes))),
                _ => self.streams.receive(frame, number, bytes),
            }
        }
    }

    /// Fails all requests and connections. `errors` is what the engine's command has printed.
    fn close(&self, errors: &str) {
        let lines =
            Vec::from_iter(errors.lines().filter(|line| !line.is_empty() && !line.contains("--help")));
        let why = if lines.is_empty() { String::new() } else { format!(": {}", lines.join("; ")) };
        self.end.get_or_init(|| format!("the helper container has ended{why}"));

        self.waiting().clear();
        self.streams.reset_all();
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u32, mpsc::Sender<Vec<u8>>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
