//! Ends the process group of a node when this process is killed.
//!
//! The kernel kills a node with the thread that started it (`PR_SET_PDEATHSIG`). It drops that setting if the
//! node changes its user or executes a setuid program, and the node's children never have it. So a shell
//! waits in the node's process group, at the end of a pipe that only this process holds. When the pipe
//! closes, it kills its own group. That needs no lookup of a PID, and the group's id cannot be reused while
//! the shell is in it.

use crate::process::{self, Process};
use std::io::{self, PipeWriter, pipe};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Signals to the node's group are ignored. `read` returns only when the pipe closes.
const WAIT_AND_KILL: &str = "trap '' HUP INT QUIT TERM USR1 USR2; read -r line; kill -s KILL 0";

/// Kills a process group when this is dropped, or when this process ends for whatever reason.
#[derive(Debug)]
pub struct Tether {
    shell: Child,
    /// The write end of the pipe on which the shell waits. Closing it kills the group.
    line: Option<PipeWriter>,
}

impl Tether {
    /// Ties a process group to this process, so that it is killed at the latest when this process ends.
    /// `leader` is the child of this process that leads the group, or 0 for a new group. The calling thread
    /// must live as long as the result.
    ///
    /// # Errors
    /// If there is no such group in this session, or no `/bin/sh`, which waits for the end of this process
    /// and kills the group.
    pub fn hold(leader: u32) -> io::Result<Tether> {
        let (end, line) = pipe()?;
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", WAIT_AND_KILL, "tribunal-tether"])
            .process_group(leader.cast_signed())
            .current_dir("/");
        shell.stdin(end).stdout(Stdio::null()).stderr(Stdio::null());
        // If the node is paused, the shell is stopped as well and must be woken.
        process::resume_on_parent_exit(&mut shell);
        Ok(Tether { shell: shell.spawn()?, line: Some(line) })
    }

    /// Starts a command in a new process group that is tied to this process from its beginning, so that no
    /// kill comes too early. Without a shell there is no tether, and only the processes that the command
    /// starts may be left.
    ///
    /// # Errors
    /// If the command cannot be started.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Option<Tether>)> {
        let tether = Tether::hold(0).ok();
        process::kill_on_parent_exit(command);
        let group = tether.as_ref().map_or(0, |tether| tether.shell.id().cast_signed());
        Ok((command.process_group(group).spawn()?, tether))
    }
}

impl Drop for Tether {
    fn drop(&mut self) {
        self.line = None;
        // It is a child that was not reaped yet, so its PID is its own. If it has ended, the group was
        // killed.
        if let Some(shell) = Process::of(self.shell.id()) {
            let _gone = shell.signal(libc::SIGCONT);
        }
        let _reaped = self.shell.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::path::{Path, PathBuf};
    use std::thread::sleep;
    use std::time::Duration;
    use tempfile::TempDir;
    use tiers::wait_until;

    /// Set for the copy of this program below that is a controller: the directory for its node's PID.
    const COPY: &str = "TRIBUNAL_TEST_TETHER";
    /// Set if that controller ties its node.
    const HELD: &str = "TRIBUNAL_TEST_TETHER_HELD";

    /// Starts a node that changes its user and has a child.
    fn node() -> Child {
        let mut command = Command::new("setpriv");
        command.args([
            "--reuid=65534",
            "--regid=65534",
            "--clear-groups",
            "/bin/sh",
            "-c",
            "sleep 600 & wait",
        ]);
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null());
        process::kill_on_parent_exit(&mut command);
        command.spawn().unwrap()
    }

    /// Starts such a node, writes its PID, and waits to be killed.
    fn control(directory: &Path) -> ! {
        let mut node = node();
        let pid = node.id();
        let _tether = std::env::var_os(HELD).map(|_| Tether::hold(pid).unwrap());
        wait_until(|| process::tree(node.id()).len() == 2);
        fs::write(directory.join("draft"), node.id().to_string()).unwrap();
        fs::rename(directory.join("draft"), directory.join("node")).unwrap();
        node.wait().unwrap();
        panic!("the node ended before its controller was killed");
    }

    /// Returns the node and its child after their controller was killed.
    fn orphans(held: bool, paused: bool) -> Vec<Process> {
        let directory = TempDir::new().unwrap();
        let mut controller = Command::new(std::env::current_exe().unwrap());
        controller.args([
            "--include-ignored",
            "--exact",
            "tether::tests::a_node_that_changes_its_user_does_not_outlive_its_controller",
        ]);
        controller.env(COPY, directory.path()).stdout(Stdio::null());
        if held {
            controller.env(HELD, "1");
        }
        let mut controller = controller.spawn().unwrap();
        let file = directory.path().join("node");
        wait_until(|| file.exists());
        let node: u32 = fs::read_to_string(file).unwrap().parse().unwrap();
        let family = process::tree(node);
        assert_eq!(family.len(), 2);
        if paused {
            process::signal_all(node, libc::SIGSTOP).unwrap();
            wait_until(|| process::is_stopped(node) == Some(true));
        }
        controller.kill().unwrap();
        controller.wait().unwrap();
        family
    }

    #[test]
    #[ignore = "real: needs root"]
    fn a_node_that_changes_its_user_does_not_outlive_its_controller() {
        if let Some(directory) = std::env::var_os(COPY).map(PathBuf::from) {
            control(&directory);
        }
        assert!(fs::metadata("/proc/self").unwrap().uid() == 0, "only root can become another user");
        for paused in [false, true] {
            let family = orphans(true, paused);
            wait_until(|| family.iter().all(|process| process.is_gone()));
        }
        // Without a tether, the kernel has dropped the setting by which it would kill the node.
        let family = orphans(false, false);
        sleep(Duration::from_millis(300));
        let left = family.iter().filter(|process| !process.is_gone()).count();
        for process in family.iter() {
            drop(process.signal(libc::SIGKILL));
        }
        assert_eq!(left, 2);
    }

    #[test]
    fn dropping_a_tether_kills_the_rest_of_the_group() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "sleep 600 & exit 3"]).process_group(0);
        let mut node = command.spawn().unwrap();
        let pid = node.id();
        let tether = Tether::hold(pid).unwrap();
        wait_until(|| Process::of(pid).is_none_or(Process::is_gone));
        process::signal_all(node.id(), libc::SIGSTOP).unwrap();
        drop(tether);
        assert_eq!(node.wait().unwrap().code(), Some(3));
        assert!(Tether::hold(i32::MAX.cast_unsigned()).is_err(), "there is no such group");
    }
}
