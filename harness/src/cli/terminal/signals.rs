//! Handles Ctrl-C and SIGTERM: the first one ends the run cleanly, the second one exits immediately.

use crate::cli::exit::Exit;
use cluster::HarnessError;
use linux::process::Process;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;
use std::io::{self, IsTerminal, stdin};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{process, thread};

static STOP: OnceLock<Arc<AtomicBool>> = OnceLock::new();

/// Ends a run cleanly, however often it is sent. A terminal sends Ctrl-C to all processes, so another SIGINT or SIGTERM from
/// this program could be the second one. The signal that reports the end of a parent may arrive twice, too.
const STOP_SIGNAL: i32 = vm::STOP_SIGNAL;
/// How often is checked whether a process must be stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a flag that becomes true at the first Ctrl-C or SIGTERM, so that a run can end cleanly. All runs of this
/// process share it.
pub fn stop_flag() -> Result<Arc<AtomicBool>, HarnessError> {
    install().map_err(not_installed)
}

fn not_installed(error: io::Error) -> HarnessError {
    HarnessError::new("install signal handlers", error)
}

fn install() -> io::Result<Arc<AtomicBool>> {
    if let Some(stop) = STOP.get() {
        return Ok(Arc::clone(stop));
    }
    let stop = Arc::clone(STOP.get_or_init(Arc::default));
    let is_second: Arc<AtomicBool> = Arc::default();
    for signal in [SIGINT, SIGTERM] {
        // The order matters: the second signal finds the flag set and exits. Nodes exit with this process.
        flag::register_conditional_shutdown(signal, 128 + signal, Arc::clone(&is_second))?;
        flag::register(signal, Arc::clone(&is_second))?;
        flag::register(signal, Arc::clone(&stop))?;
    }
    flag::register(STOP_SIGNAL, Arc::clone(&stop))?;
    Ok(stop)
}

/// Returns the exit code for an error that left a run without a result: `Exit::Unknown` after Ctrl-C or SIGTERM, which may have
/// caused it, and otherwise `Exit::Harness`.
pub fn exit_after_error() -> Exit {
    let is_stopped = STOP.get().is_some_and(|stop| stop.load(Ordering::Relaxed));
    if is_stopped { Exit::Unknown } else { Exit::Harness }
}

/// Runs another process of this program, and returns its output. When `stop` becomes true, the run in that process ends
/// cleanly, too, also if this process is killed.
///
/// # Errors
/// If the process cannot be started, or its output cannot be read.
pub fn run_until_stopped(command: &mut Command, stop: &AtomicBool) -> io::Result<Output> {
    // This thread stays until the process has ended.
    linux::process::signal_on_parent_exit(command, STOP_SIGNAL);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let process = Process::of(child.id());
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait_with_output()));
    let mut is_signalled = false;
    loop {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(output) => return output,
            Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("its output is lost")),
            Err(RecvTimeoutError::Timeout) if stop.load(Ordering::Relaxed) && !is_signalled => {
                is_signalled = true;
                // It may have ended meanwhile.
                let _gone = process.map(|process| process.signal(STOP_SIGNAL));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
}

/// Returns the flag of [`stop_flag`], which then also becomes true when the user closes the terminal. For commands that need
/// the terminal: others may continue without it (`nohup`).
pub fn stop_flag_at_terminal() -> Result<Arc<AtomicBool>, HarnessError> {
    let stop = stop_flag()?;
    if stdin().is_terminal() {
        flag::register(SIGHUP, Arc::clone(&stop)).map_err(not_installed)?;
    }
    Ok(stop)
}

/// Makes the first Ctrl-C or SIGTERM call `last` and end this process. For commands that have nothing else to clean up.
pub fn on_signal(last: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            last();
            process::exit(128 + signal);
        }
    });
    Ok(())
}
