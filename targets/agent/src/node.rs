//! The node of this machine: its directory and its process.
//!
//! The node is a child of the agent and leads its own process group. Signals go to that group and to all
//! descendants. Its directory has the data directory `data`, the log, and the file `ready`, in which the node
//! lists its addresses once it listens.

use crate::protocol::{Command as Line, ProcessExit, ProcessState, ProcessStatus};
use crate::systemd;
use linux::{log_file, process};
use nix::sys::signal::Signal;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The name of the node's log in its directory.
pub const LOG: &str = "node.log";
/// How long a signal may take to have its effect. Meanwhile other requests wait, and the lease is not
/// checked.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum length of the piece of a log in one answer, in bytes.
const MAX_LOG_PIECE: u64 = 64 << 10;
/// A position in the log, as the controller gets it, has the byte offset in this many low bits. The high bits
/// count how often the log had been shortened, so that an outdated offset is recognised.
const OFFSET_BITS: u32 = 40;

/// The node that the agent runs on this machine: its process, if there is one, and its directory.
#[derive(Debug)]
pub struct Node {
    home: PathBuf,
    /// The running process; `None` while the node is down.
    child: Option<Child>,
    /// The pid of the current or last process; zero if the node was never started.
    last_pid: u32,
    /// Exits that were not reported yet.
    exits: Vec<ProcessExit>,
    /// How often the middle of the log was removed.
    shortenings: u64,
}

fn word(state: ProcessState) -> &'static str {
    match state {
        ProcessState::Gone => "gone",
        ProcessState::Runs => "running",
        ProcessState::Stopped => "stopped",
    }
}

impl Node {
    /// Creates a node that is not running. `home` is its directory, for data, ready file and log.
    pub fn new(home: PathBuf) -> Node {
        Node { home, child: None, last_pid: 0, exits: Vec::new(), shortenings: 0 }
    }

    /// Starts the node's process with the command line `line`, and returns its process ID. The kernel kills
    /// the process when the agent exits: `own_program`, the path of the agent's own program, is executed
    /// first to request that.
    ///
    /// # Errors
    /// If the node is running already, or cannot be started.
    pub fn start(&mut self, own_program: &Path, line: &Line) -> Result<u32, String> {
        self.reap();
        if let Some(child) = &self.child {
            return Err(format!("the node is already running, as process {}", child.id()));
        }
        let spawned = self.spawn(own_program, line);
        let child = spawned.map_err(|why| format!("cannot start {}: {why}", line.program))?;
        let pid = child.id();
        self.child = Some(child);
        self.last_pid = pid;
        Ok(pid)
    }

    fn spawn(&self, own_program: &Path, line: &Line) -> io::Result<Child> {
        fs::create_dir_all(self.home.join("data"))?;
        match fs::remove_file(self.ready()) {
            Err(why) if why.kind() != io::ErrorKind::NotFound => return Err(why),
            _ => {}
        }
        let log = File::options().create(true).append(true).open(self.log())?;
        let mut command = Command::new(own_program);
        command.args(["agent", "--tie", &std::process::id().to_string(), "--", &line.program]);
        command.args(&line.args).envs(line.env.iter().cloned()).current_dir(&self.home).process_group(0);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
    }

    fn ready(&self) -> PathBuf {
        self.home.join("ready")
    }

    fn log(&self) -> PathBuf {
        self.home.join(LOG)
    }

    /// Returns the content of the node's ready file, which lists the addresses on which the node listens;
    /// `None` until the node has written it.
    pub fn read_ready_file(&self) -> Result<Option<String>, String> {
        match fs::read_to_string(self.ready()) {
            Ok(text) => Ok(Some(text)),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(why) => Err(format!("cannot read {}: {why}", self.ready().display())),
        }
    }

    /// Kills the node's process, its process group and its descendants, waits until the process has ended,
    /// and returns its status. Does nothing if the node is not running. A service that systemd was starting
    /// for it is stopped as well.
    ///
    /// # Errors
    /// If the process does not end within two seconds, or the kernel or systemd refuses.
    pub fn kill(&mut self) -> Result<ProcessStatus, String> {
        self.reap();
        if self.child.is_some() {
            self.signal(Signal::SIGKILL)?;
        }
        let status = self.wait_for_state(ProcessState::Gone)?;
        systemd::stop_starting_service(&self.home)?;
        Ok(status)
    }

    /// Sends SIGTERM to the node's process, its process group and its descendants, and returns the status of
    /// the process.
    ///
    /// # Errors
    /// If the node is not running, or the kernel refuses.
    pub fn terminate(&mut self) -> Result<ProcessStatus, String> {
        self.reap();
        self.signal(Signal::SIGTERM)?;
        Ok(self.status())
    }

    /// Stops (SIGSTOP) the node's process, its process group and its descendants or, if `stopped` is false,
    /// continues them (SIGCONT). Waits until the kernel reports the new state, and returns the status of the
    /// process.
    ///
    /// # Errors
    /// If the node is not running, or its state does not change within two seconds.
    pub fn set_stopped(&mut self, stopped: bool) -> Result<ProcessStatus, String> {
        let (signal, state) = if stopped {
            (Signal::SIGSTOP, ProcessState::Stopped)
        } else {
            (Signal::SIGCONT, ProcessState::Runs)
        };
        self.reap();
        self.signal(signal)?;
        self.wait_for_state(state)
    }

    fn signal(&self, signal: Signal) -> Result<(), String> {
        let child = self.child.as_ref().ok_or("the node is not running")?;
        // The pid cannot be reused before this process has reaped the child.
        let sent = process::signal_all(child.id(), signal as i32);
        sent.map_err(|why| {
            format!("cannot send {signal} to process {} and its descendants: {why}", child.id())
        })
    }

    /// Waits until the process has the state `wanted`. Fails after `SIGNAL_TIMEOUT`, or if the process ends
    /// instead.
    fn wait_for_state(&mut self, wanted: ProcessState) -> Result<ProcessStatus, String> {
        let deadline = Instant::now() + SIGNAL_TIMEOUT;
        loop {
            let status = self.status();
            if status.state == wanted {
                return Ok(status);
            }
            if Instant::now() >= deadline || status.state == ProcessState::Gone {
                let pid = status.pid;
                let state = word(status.state);
                let wanted = word(wanted);
                return Err(format!("the node's process {pid} is {state}, not {wanted}, after the signal"));
            }
            sleep(Duration::from_millis(2));
        }
    }

    /// Returns whether the node's process is running, stopped by a signal or gone, with its pid.
    pub fn status(&mut self) -> ProcessStatus {
        self.reap();
        let state = match &self.child {
            None => ProcessState::Gone,
            Some(child) if process::is_stopped(child.id()) == Some(true) => ProcessState::Stopped,
            Some(_) => ProcessState::Runs,
        };
        ProcessStatus { pid: self.last_pid, state }
    }

    /// Checks that the node's process is still the one with this pid, so that a fault does not affect a
    /// restarted node. Returns the pid in the type of system calls.
    ///
    /// # Errors
    /// If that process has ended.
    pub fn check_pid(&mut self, pid: u32) -> Result<i32, String> {
        self.reap();
        let running = self.child.as_ref().filter(|child| child.id() == pid);
        running.map(|child| child.id().cast_signed()).ok_or_else(|| format!("process {pid} has ended"))
    }

    /// Checks that the node is not running, as changes of its files require.
    ///
    /// # Errors
    /// If the node is running.
    pub fn check_down(&mut self) -> Result<(), String> {
        let ProcessStatus { pid, state } = self.status();
        if state == ProcessState::Gone {
            Ok(())
        } else {
            Err(format!("the node's files cannot be changed while it runs, as process {pid}: kill it first"))
        }
    }

    /// Reaps its process if it has ended.
    fn reap(&mut self) {
        let Some(child) = &mut self.child else { return };
        let pid = child.id();
        let status = match child.try_wait() {
            Ok(None) => return,
            Ok(Some(status)) => Some(status.into_raw()),
            Err(_) => None,
        };
        self.child = None;
        self.exits.push(ProcessExit { pid, status });
    }

    /// Returns the exits of the node's processes since the last call.
    pub fn take_exits(&mut self) -> Vec<ProcessExit> {
        self.reap();
        std::mem::take(&mut self.exits)
    }

    /// Removes the middle of the node's log if that has become too large.
    pub fn limit_log(&mut self) {
        if log_file::is_too_large(&self.log()) && log_file::shorten(&self.log()).is_ok() {
            self.shortenings += 1;
        }
    }

    /// Returns a piece of the node's log, at most 64 KiB from the position `begin` on, and the position of
    /// the next piece. It ends with a line, so that no character is divided, unless the line is longer. The
    /// piece is empty at the end of the log, and if there is no log yet.
    pub fn read_log(&self, begin: u64) -> Result<(String, u64), String> {
        let mut offset = begin % (1 << OFFSET_BITS);
        // If the middle of the log was removed since, only offsets in its head are still valid.
        if begin >> OFFSET_BITS != self.shortenings {
            offset = offset.min(log_file::HEAD);
        }
        let mut bytes = Vec::new();
        let begin = self.shortenings << OFFSET_BITS | offset;
        let read = File::open(self.log()).and_then(|mut log| {
            log.seek(SeekFrom::Start(offset))?;
            log.take(MAX_LOG_PIECE).read_to_end(&mut bytes)
        });
        match read {
            Ok(length) => {
                if length as u64 == MAX_LOG_PIECE
                    && let Some(end) = bytes.iter().rposition(|byte| *byte == b'\n')
                {
                    bytes.truncate(end + 1);
                }
                Ok((String::from_utf8_lossy(&bytes).into_owned(), begin + bytes.len() as u64))
            }
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok((String::new(), begin)),
            Err(why) => Err(format!("cannot read {}: {why}", self.log().display())),
        }
    }

    /// Removes the node's directory. The node must not be running.
    ///
    /// # Errors
    /// If the node is running, or something cannot be removed.
    pub fn wipe(&mut self) -> Result<(), String> {
        self.check_down()?;
        match fs::remove_dir_all(&self.home) {
            Err(why) if why.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {why}", self.home.display()))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;
    use tiers::wait_until;

    /// Replaces this program in tests: `agent --tie PID -- PROGRAM ARGS`.
    fn own_program(directory: &Path) -> PathBuf {
        let script = directory.join("script");
        let program = directory.join("myself");
        fs::write(&script, "#!/bin/sh\nshift 4\nexec \"$@\"\n").unwrap();
        // Linux starts no program that is open for writing. If this process wrote it, processes that other
        // tests start meanwhile would hold it open, so `install` writes it.
        let install = Command::new("install").args([&script, &program]).status();
        assert!(install.unwrap().success());
        program
    }

    fn shell(script: &str) -> Line {
        let args = vec!["-c".to_owned(), script.to_owned()];
        Line { program: "/bin/sh".to_owned(), args, env: vec![("GREETING".to_owned(), "hello".to_owned())] }
    }

    /// Starts a node that runs this script, and returns it with its pid.
    fn start(script: &str) -> (TempDir, Node, u32) {
        let directory = tempfile::tempdir().unwrap();
        let mut node = Node::new(directory.path().join("n1"));
        let pid = node.start(&own_program(directory.path()), &shell(script)).unwrap();
        (directory, node, pid)
    }

    #[test]
    fn a_node_is_started_stopped_continued_and_killed() {
        let (directory, mut node, pid) =
            start("echo $GREETING; echo there > draft; mv draft ready; exec sleep 60");
        wait_until(|| node.read_ready_file().unwrap().is_some());
        assert_eq!(node.read_ready_file().unwrap().as_deref(), Some("there\n"));
        assert_eq!(node.status(), ProcessStatus { pid, state: ProcessState::Runs });
        assert!(node.start(Path::new("/bin/true"), &shell("")).unwrap_err().contains("already running"));
        assert_eq!(node.set_stopped(true).unwrap().state, ProcessState::Stopped);
        assert_eq!(node.set_stopped(false).unwrap().state, ProcessState::Runs);
        assert!(node.wipe().is_err(), "it is still running");
        assert_eq!(node.kill().unwrap(), ProcessStatus { pid, state: ProcessState::Gone });
        let exits = node.take_exits();
        assert_eq!(exits, [ProcessExit { pid, status: Some(Signal::SIGKILL as i32) }]);
        assert!(node.check_pid(pid).is_err(), "it has ended");
        assert_eq!(node.read_log(0).unwrap(), ("hello\n".to_owned(), 6));
        node.wipe().unwrap();
        assert!(!directory.path().join("n1").exists());
    }

    #[test]
    fn a_reader_of_a_log_that_was_shortened_continues_at_the_gap() {
        let directory = tempfile::tempdir().unwrap();
        let mut node = Node::new(directory.path().to_owned());
        File::create(node.log()).unwrap().set_len(300 << 20).unwrap();
        let (_, next) = node.read_log(200 << 20).unwrap();
        node.limit_log();
        assert!(fs::metadata(node.log()).unwrap().len() < 100 << 20);
        let (text, next) = node.read_log(next).unwrap();
        assert_eq!(text, log_file::LOG_GAP);
        assert!(node.read_log(next).unwrap().0.starts_with('\0'));
    }

    #[test]
    fn the_pieces_of_a_long_log_divide_no_character() {
        let directory = tempfile::tempdir().unwrap();
        let node = Node::new(directory.path().to_owned());
        // The first 64 KiB end within a letter.
        let log = format!("xx{}", "aé\n".repeat(40_000));
        fs::write(node.log(), &log).unwrap();
        let mut copy = String::new();
        let mut begin = 0;
        loop {
            let (text, next) = node.read_log(begin).unwrap();
            if text.is_empty() {
                break;
            }
            copy += &text;
            begin = next;
        }
        assert!(copy == log, "{} bytes became {}", log.len(), copy.len());
    }

    #[test]
    fn a_terminated_node_may_finish_its_work() {
        // `touch` could still be running when the signal is sent, and the shell would log its end.
        let script = "trap 'echo goodbye; exit 0' TERM; : > ready; while :; do :; done";
        let (_directory, mut node, _) = start(script);
        wait_until(|| node.read_ready_file().unwrap().is_some());
        node.terminate().unwrap();
        wait_until(|| node.status().state == ProcessState::Gone);
        assert_eq!(node.take_exits().iter().map(|end| end.status).collect::<Vec<_>>(), [Some(0)]);
        assert_eq!(node.read_log(0).unwrap().0, "goodbye\n");
        assert!(node.terminate().unwrap_err().contains("not running"));
    }

    #[test]
    fn a_node_is_paused_and_killed_with_descendants_that_left_its_group_or_were_never_reaped() {
        // The shell is replaced by `sleep` before it could reap `true`.
        let script = "setsid sleep 60 & touch ready; true & exec sleep 60";
        let (_directory, mut node, pid) = start(script);
        wait_until(|| process::tree(pid).len() >= 2 && node.read_ready_file().unwrap().is_some());
        let tree = process::tree(pid);
        assert_eq!(node.set_stopped(true).unwrap().state, ProcessState::Stopped);
        assert_eq!(process::is_stopped(pid), Some(true));
        assert_eq!(node.kill().unwrap().state, ProcessState::Gone);
        wait_until(|| tree.iter().all(|process| process.is_gone()));
    }

    #[test]
    fn an_exit_of_the_node_itself_is_reported_with_its_status() {
        let (_directory, mut node, _) = start("echo failed; exit 3");
        wait_until(|| node.status().state == ProcessState::Gone);
        let exits = node.take_exits();
        assert!(exits.len() == 1 && exits[0].status == Some(3 << 8), "{exits:?}");
        assert_eq!(node.read_log(0).unwrap().0, "failed\n");
        assert!(node.set_stopped(true).is_err());
    }
}
