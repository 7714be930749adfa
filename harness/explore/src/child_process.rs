//! Runs another process of this program until it ends or is stopped.

use linux::process::Process;
use runner::backends::sim_servers::share_setups;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{io, thread};

/// The signal that ends the run of a child cleanly, however often it is sent. SIGINT and SIGTERM do not suit:
/// a terminal sends Ctrl-C to the child too, and a second such signal makes it exit at once. The parent-death
/// signal may also arrive twice.
const STOP_SIGNAL: i32 = vm::STOP_SIGNAL;
/// The time between two checks whether a process must be stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs another process of this program, and returns its output. When `stop` becomes true, the run in that
/// process ends cleanly, too, also if this process is killed.
pub(crate) fn run_until_stopped(command: &mut Command, stop: &AtomicBool) -> io::Result<Output> {
    share_setups(command);
    // Linux sends the parent-death signal when the spawning thread exits, so this thread waits for the child.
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
