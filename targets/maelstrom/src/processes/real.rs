//! Nodes as ordinary processes, in real time.
//!
//! Each process has three threads, for its standard input, output and error, so that a full pipe never blocks
//! the harness. The two readers send to one channel, on which `advance` waits. An exit is found by polling,
//! and is reported a little later, so that the last output comes first.

use super::{Activity, Processes};
use history::{NodeId, Time};
use linux::process;
use linux::tether::Tether;
use linux::virtual_time::{DATA_VARIABLE, Output, Program};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

/// How often processes are polled for their exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a process may take to stop or to go on.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);

pub struct RealProcesses {
    begin: Instant,
    running: BTreeMap<NodeId, Running>,
    /// The channel on which the threads that read from the processes pass on what they have read.
    sender: SyncSender<Written>,
    receiver: Receiver<Written>,
}

/// A part of the output of a process.
struct Written {
    pid: u32,
    output: Output,
}

struct Running {
    child: Child,
    input: Option<Sender<Vec<u8>>>,
    /// When its exit was noticed. What it wrote before may still be on its way.
    exited: Option<Instant>,
    _tether: Option<Tether>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // Until the process is reaped, no other can have its id.
        if self.exited.is_none() {
            let _ = process::signal_all(self.child.id(), libc::SIGKILL);
            let _ = self.child.wait();
        }
    }
}

impl RealProcesses {
    pub fn new() -> RealProcesses {
        let (sender, receiver) = mpsc::sync_channel(256);
        RealProcesses { begin: Instant::now(), running: BTreeMap::new(), sender, receiver }
    }

    /// Starts a thread that passes on all that a process writes to `stream`.
    fn forward(&self, pid: u32, stream: Option<impl Read + Send + 'static>, wrap: fn(Vec<u8>) -> Output) {
        let Some(mut stream) = stream else { return };
        let sender = self.sender.clone();
        let mut buffer = vec![0; 64 << 10];
        thread::spawn(move || {
            while let Ok(length @ 1..) = stream.read(&mut buffer) {
                let output = wrap(buffer[..length].to_vec());
                if sender.send(Written { pid, output }).is_err() {
                    break;
                }
            }
        });
    }

    /// Sends a signal to all processes of a node. Returns the id of its first one, if that has worked.
    fn signal(&self, node: NodeId, signal: i32) -> Option<u32> {
        let pid = self.running.get(&node).filter(|running| running.exited.is_none())?.child.id();
        process::signal_all(pid, signal).ok().map(|()| pid)
    }

    /// Removes a node whose process has exited so long ago that its last output has arrived.
    fn take_exit(&mut self) -> Option<Activity> {
        for (&node, running) in &mut self.running {
            let Ok(Some(status)) = running.child.try_wait() else { continue };
            let exited = running.exited.get_or_insert_with(Instant::now);
            if exited.elapsed() > 2 * POLL_INTERVAL {
                self.running.remove(&node);
                return Some(Activity { node, output: Output::default(), exit: Some(status) });
            }
        }
        None
    }
}

/// Writes lines to the standard input of a process, until their channel or the input is closed.
fn write_input(stdin: Option<ChildStdin>, lines: &Receiver<Vec<u8>>) {
    let Some(mut stdin) = stdin else { return };
    for line in lines {
        if stdin.write_all(&line).is_err() {
            return;
        }
    }
}

impl Processes for RealProcesses {
    fn now(&self) -> Time {
        Time::ZERO + self.begin.elapsed()
    }

    fn start(&mut self, node: NodeId, program: &Program) -> Result<(), String> {
        let mut command = Command::new(&program.command[0]);
        command
            .args(&program.command[1..])
            .env_clear()
            .envs(program.environment.clone())
            .env(DATA_VARIABLE, &program.data);
        command
            .current_dir(&program.data)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let (mut child, tether) = Tether::spawn(&mut command)
            .map_err(|error| format!("{}: {error}", program.command[0].display()))?;
        self.forward(child.id(), child.stdout.take(), |data| Output { data, ..Output::default() });
        self.forward(child.id(), child.stderr.take(), |errors| Output { errors, ..Output::default() });
        let (input, lines) = mpsc::channel::<Vec<u8>>();
        let stdin = child.stdin.take();
        thread::spawn(move || write_input(stdin, &lines));
        self.running.insert(node, Running { child, input: Some(input), exited: None, _tether: tether });
        Ok(())
    }

    fn write(&mut self, node: NodeId, bytes: &[u8]) {
        if let Some(Running { input: Some(input), .. }) = self.running.get(&node) {
            // This fails only if the process has closed its input.
            let _ = input.send(bytes.to_vec());
        }
    }

    fn close_input(&mut self, node: NodeId) {
        if let Some(running) = self.running.get_mut(&node) {
            running.input = None;
        }
    }

    fn kill(&mut self, node: NodeId) {
        self.running.remove(&node);
    }

    fn terminate(&mut self, node: NodeId) {
        self.signal(node, libc::SIGTERM);
    }

    fn set_paused(&mut self, node: NodeId, is_paused: bool) -> bool {
        let Some(pid) = self.signal(node, if is_paused { libc::SIGSTOP } else { libc::SIGCONT }) else {
            return false;
        };
        let begin = Instant::now();
        while process::is_stopped(pid) == Some(!is_paused) && begin.elapsed() < SIGNAL_TIMEOUT {
            thread::sleep(Duration::from_micros(200));
        }
        process::is_stopped(pid) == Some(is_paused)
    }

    fn advance(&mut self, until: Time) -> Result<Option<Activity>, (NodeId, String)> {
        loop {
            if let Some(exit) = self.take_exit() {
                return Ok(Some(exit));
            }
            match self.receiver.recv_timeout(until.since(self.now()).min(POLL_INTERVAL)) {
                Ok(Written { pid, output }) => {
                    // The output of a process that was killed in the meantime is dropped.
                    if let Some((node, _)) =
                        self.running.iter().find(|(_, running)| running.child.id() == pid)
                    {
                        return Ok(Some(Activity { node: *node, output, exit: None }));
                    }
                }
                Err(_) if self.now() >= until => return Ok(None),
                Err(_) => {}
            }
        }
    }
}
