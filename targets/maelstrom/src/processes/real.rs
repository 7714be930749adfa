//! Nodes as ordinary processes, in real time.

use super::{Activity, Processes};
use history::{NodeId, Time};
use linux::process;
use linux::tether::Tether;
use linux::virtual_time::{DATA_VARIABLE, Output, Program};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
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
    outputs: (SyncSender<Written>, Receiver<Written>),
}

/// The id of a process, and a part of its output.
type Written = (u32, Output);

struct Running {
    child: Child,
    input: Option<Sender<Vec<u8>>>,
    /// When its exit was noticed. What it wrote before may still be on its way.
    exited: Option<Instant>,
    _tether: Option<Tether>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // Until it is reaped, its id is its own.
        if self.exited.is_none() {
            let _ended = (process::signal_all(self.child.id(), libc::SIGKILL), self.child.wait());
        }
    }
}

impl RealProcesses {
    pub fn new() -> RealProcesses {
        RealProcesses { begin: Instant::now(), running: BTreeMap::new(), outputs: mpsc::sync_channel(256) }
    }

    fn forward(&self, pid: u32, stream: Option<impl Read + Send + 'static>, wrap: fn(Vec<u8>) -> Output) {
        let sender = self.outputs.0.clone();
        let mut buffer = vec![0; 64 << 10];
        let Some(mut stream) = stream else { return };
        thread::spawn(move || {
            while let Ok(length @ 1..) = stream.read(&mut buffer)
                && sender.send((pid, wrap(buffer[..length].to_vec()))).is_ok()
            {}
        });
    }

    fn signal(&self, node: NodeId, signal: i32) -> Option<u32> {
        let pid = self.running.get(&node).filter(|running| running.exited.is_none())?.child.id();
        process::signal_all(pid, signal).ok().map(|()| pid)
    }

    fn take_exit(&mut self) -> Option<Activity> {
        let (node, status) = self.running.iter_mut().find_map(|(node, running)| {
            let status = running.child.try_wait().ok()??;
            if running.exited.get_or_insert_with(Instant::now).elapsed() > 2 * POLL_INTERVAL {
                Some((*node, status))
            } else {
                None
            }
        })?;
        self.running.remove(&node);
        Some(Activity { node, output: Output::default(), exit: Some(status) })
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
        thread::spawn(move || {
            stdin.map(|mut stdin| lines.iter().try_for_each(|line| stdin.write_all(&line)))
        });
        self.running.insert(node, Running { child, input: Some(input), exited: None, _tether: tether });
        Ok(())
    }

    fn write(&mut self, node: NodeId, bytes: &[u8]) {
        let _closed =
            self.running.get(&node).and_then(|running| running.input.as_ref()?.send(bytes.to_vec()).ok());
    }

    fn close_input(&mut self, node: NodeId) {
        self.running.entry(node).and_modify(|running| running.input = None);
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
            match self.outputs.1.recv_timeout(until.since(self.now()).min(POLL_INTERVAL)) {
                Ok((pid, output)) => {
                    // Otherwise it was killed since.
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
