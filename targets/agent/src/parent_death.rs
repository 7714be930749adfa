//! Executing a program that is killed when its parent ends.
//!
//! The parent-death signal (prctl(2)) remains set across `exec`, so any program can be tied to the agent
//! without support for it.

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Executes `command` (a program and its arguments) in place of this process, and makes the kernel kill it
/// when the parent of this process ends. `parent` is the expected pid of that parent.
///
/// # Errors
/// If the parent has ended, or there is no such program. Otherwise this does not return.
pub fn exec_with_pdeathsig(parent: i32, command: &[String]) -> Result<(), String> {
    set_pdeathsig(Signal::SIGKILL).map_err(|why| format!("cannot set the parent-death signal: {why}"))?;
    // It may have ended before the signal was set.
    if getppid().as_raw() != parent {
        return Err(format!("the parent process {parent} has ended"));
    }
    let (program, args) = command.split_first().ok_or("there is no command to execute")?;
    let why = Command::new(program).args(args).exec();
    Err(format!("cannot run {program}: {why}"))
}
