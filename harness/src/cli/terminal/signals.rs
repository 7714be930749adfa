//! Handles Ctrl-C and SIGTERM: the first one ends the run cleanly, the second one exits immediately.

use crate::cli::exit::{Exit, Failure};
use cluster::HarnessError;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;
use std::io::{self, IsTerminal, stdin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{process, thread};

static STOP: OnceLock<Arc<AtomicBool>> = OnceLock::new();

/// A process that ends because of a signal exits with this code plus the signal's number, as in shells.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Returns a flag that becomes true at the first Ctrl-C or SIGTERM, so that a run can end cleanly. All runs
/// of this process share it.
pub fn stop_flag() -> Result<Arc<AtomicBool>, HarnessError> {
    install().map_err(not_installed)
}

/// Makes the flag of [`stop_flag`] true after this time.
pub fn stop_after(time: Duration) -> Result<(), HarnessError> {
    let stop = stop_flag()?;
    thread::spawn(move || {
        thread::sleep(time);
        stop.store(true, Ordering::Relaxed);
    });
    Ok(())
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
        // Handlers run in the order of their registration. So only the second signal finds `is_second` set,
        // and exits. Nodes exit with this process.
        flag::register_conditional_shutdown(signal, SIGNAL_EXIT_BASE + signal, Arc::clone(&is_second))?;
        flag::register(signal, Arc::clone(&is_second))?;
        flag::register(signal, Arc::clone(&stop))?;
    }
    // Another process of this program ends a run with this signal. It may come twice, so it never exits at
    // once.
    flag::register(vm::STOP_SIGNAL, Arc::clone(&stop))?;
    Ok(stop)
}

/// Returns the failure for an error that left a run without a result. Its code is `Exit::Unknown` after
/// Ctrl-C or SIGTERM, which may have caused the error, and otherwise `Exit::Harness`.
pub fn failure_of_run(error: HarnessError) -> Failure {
    let is_stopped = STOP.get().is_some_and(|stop| stop.load(Ordering::Relaxed));
    Failure { error, exit: if is_stopped { Exit::Unknown } else { Exit::Harness } }
}

/// Returns the flag of [`stop_flag`], which then also becomes true when the user closes the terminal. For
/// commands that need the terminal: others may continue without it (`nohup`).
pub fn stop_flag_at_terminal() -> Result<Arc<AtomicBool>, HarnessError> {
    let stop = stop_flag()?;
    if stdin().is_terminal() {
        flag::register(SIGHUP, Arc::clone(&stop)).map_err(not_installed)?;
    }
    Ok(stop)
}

/// Makes the first Ctrl-C or SIGTERM call `before_exit` and end this process. For commands that have nothing
/// else to clean up.
pub fn on_signal(before_exit: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            before_exit();
            process::exit(SIGNAL_EXIT_BASE + signal);
        }
    });
    Ok(())
}
