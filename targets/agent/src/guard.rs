//! The guard: cleans up after an agent that was killed.
//!
//! An agent removes its faults, unless it is killed itself. Then the kernel undoes most of them, but not all:
//! frozen processes cannot be killed, a mount remains when its FUSE server has ended, and descendants of the
//! node do not have the parent-death signal. So sshd does not start the agent but a guard, a process of the
//! same program in a new session, which becomes the parent of orphaned descendants
//! (`PR_SET_CHILD_SUBREAPER`). When the agent has ended, for whatever reason, the guard removes what is left,
//! and exits. Until then no other agent can start on this machine.

use crate::AgentArgs;
use crate::faults::disk;
use crate::faults::resource_limit;
use crate::node::LOG;
use crate::protocol::LOCK_TIMEOUT;
use crate::{service, systemd};
use history::wording::joined;
use linux::process;
use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, wait, waitpid};
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, setsid};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long a killed process may take to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs this process as the guard of an agent: starts an agent with these arguments, waits for its exit and
/// removes what it leaves behind.
///
/// # Errors
/// If another guard is running on this machine, the agent cannot be started or fails, or something cannot be
/// removed. The caller prints the error to standard error, which the controller reads until this process
/// ends. If the connection is lost, the node's log has the error.
pub fn watch(args: &AgentArgs) -> Result<(), String> {
    let home = args.home.as_deref().ok_or("--home is missing")?;
    // Held until this process ends, for whatever reason. The agent has a lock of its own, which ends with the
    // agent.
    let _lock = match &args.lock {
        Some(lock) => Some(service::lock_file(&lock.with_extension("guard"), LOCK_TIMEOUT)?),
        None => None,
    };
    // Signals to the agent's terminal or process group must not reach the guard.
    let _leader_already = setsid();
    set_child_subreaper(true)
        .map_err(|why| format!("cannot become the parent of orphaned processes: {why}"))?;

    let agent = start(args).map_err(|why| format!("cannot start the agent: {why}"))?;
    let blocked: SigSet =
        [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM, Signal::SIGQUIT].into_iter().collect();
    blocked.thread_block().map_err(|why| format!("cannot block signals: {why}"))?;
    close_connection().map_err(|why| format!("cannot close standard input and output: {why}"))?;

    // Reap children until the agent itself has exited.
    let end = loop {
        match wait() {
            Ok(end) if end.pid() == Some(agent) => break end,
            // An orphaned descendant of the agent.
            Ok(_) | Err(Errno::EINTR) => {}
            Err(why) => return Err(format!("cannot wait for the agent: {why}")),
        }
    };
    let end = match end {
        WaitStatus::Exited(_, 0) => Ok(()),
        WaitStatus::Exited(_, status) => Err(format!("the agent failed with exit status {status}")),
        WaitStatus::Signaled(_, signal, _) => Err(format!("the agent was killed by {signal}")),
        other => Err(format!("the agent failed: {other:?}")),
    };
    let ended = match (end, clear(home)) {
        (end, Ok(())) => end,
        (Ok(()), Err(why)) => Err(format!("something is left of the agent: {why}")),
        (Err(end), Err(why)) => Err(format!("{end}, and something is left of it: {why}")),
    };
    ended.inspect_err(|why| log(home, why))
}

/// Appends an error to the node's log, if there is one. The controller copies the log when it has connected
/// again.
fn log(home: &Path, why: &str) {
    let opened = File::options().append(true).open(home.join(LOG));
    // Without a log there was no node.
    let _written = opened.and_then(|mut log| writeln!(log, "tribunal agent: {why}"));
}

/// Starts the agent as a child process, and returns its pid.
fn start(args: &AgentArgs) -> io::Result<Pid> {
    let AgentArgs { stdio: _, guard: _, under: _, home, lock, spare, lease, tie: _, command: _ } = args;
    let mut agent = Command::new(std::env::current_exe()?);
    agent.args(["agent", "--stdio", "--under", &std::process::id().to_string()]);
    agent.args(["--lease", &lease.to_string()]);
    if let Some(home) = home {
        agent.arg("--home").arg(home);
    }
    if let Some(lock) = lock {
        agent.arg("--lock").arg(lock);
    }
    for address in spare {
        agent.args(["--spare", &address.to_string()]);
    }
    // The caller reaps the agent, together with orphaned descendants.
    let child = agent.process_group(0).spawn()?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// Closes the guard's copies of the channels for requests and answers. Standard error stays open for the
/// guard's own errors, so the connection ends when everything is cleaned up.
fn close_connection() -> io::Result<()> {
    let nothing = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&nothing)?;
    dup2_stdout(&nothing)?;
    Ok(())
}

/// Removes what an agent with this `home` has left behind; nothing, if it has repaired everything itself.
fn clear(home: &Path) -> Result<(), String> {
    // A frozen process cannot be killed.
    let thawed = resource_limit::remove_leftover_groups();
    let gone = kill_orphans();
    let stopped = systemd::stop_starting_service(home);
    thawed.and(gone).and(stopped).and(disk::unmount_leftovers(home))
}

/// Kills every orphaned descendant of the agent.
fn kill_orphans() -> Result<(), String> {
    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        // Reap the children that have exited. A killed process may leave orphans, which become children in
        // turn.
        while matches!(waitpid(None, Some(WaitPidFlag::WNOHANG)), Ok(end) if end != WaitStatus::StillAlive) {}
        let left = children();
        if left.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let pids = joined(left.iter(), ", ");
            return Err(format!("processes of the node still run {KILL_TIMEOUT:?} after SIGKILL: {pids}"));
        }
        for child in left {
            // They are children of this process and not reaped, so their pids cannot have been reused.
            let _gone = process::signal_all(child.as_raw().cast_unsigned(), Signal::SIGKILL as i32);
        }
        sleep(Duration::from_millis(2));
    }
}

/// Returns the children of this process that have not ended.
fn children() -> Vec<Pid> {
    process::children(std::process::id()).iter().map(|child| Pid::from_raw(child.pid.cast_signed())).collect()
}
