//! Extends a change of this process's wall clock to its descendants, which make up a node.
//!
//! A seccomp handler intercepts the system calls through which descendants would see the true time: waits for
//! a time of day ([`Deadlines`]), and the start of a new program ([`NewPrograms`]). While the clock of this
//! process is true, every call proceeds at once. During a clock fault, the calls go to a separate thread.

use super::deadlines::{self, Deadlines};
use super::host;
use super::new_programs::{self, NewPrograms};
use crate::seccomp::{Call, Handler, Rule};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The first release of Linux that lets an intercepted call proceed.
const FIRST_KERNEL: [u32; 2] = [5, 5];

/// Returns the handler that extends a change of this process's wall clock to the deadlines and the new
/// programs of its descendants; `None` if the kernel is too old.
pub fn clock_handler() -> Option<Box<dyn Handler>> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    let version: Vec<u32> = release.split(['.', '-']).map_while(|part| part.trim().parse().ok()).collect();
    if version[..] < FIRST_KERNEL[..] {
        return None;
    }

    let (calls, received) = mpsc::channel();
    thread::Builder::new().name("clock".to_owned()).spawn(move || serve(&received)).ok()?;
    Some(Box::new(ClockCalls { calls }))
}

struct ClockCalls {
    /// Leads to the thread that answers calls during a fault.
    calls: Sender<Call>,
}

impl Handler for ClockCalls {
    fn rules(&self) -> Vec<Rule> {
        deadlines::rules().into_iter().chain([new_programs::rule()]).collect()
    }

    fn holds_calls(&self) -> bool {
        true
    }

    /// The handler justifies `PR_SET_NO_NEW_PRIVS` only for root, which needs no further privileges. The node
    /// of another user may need `sudo`.
    fn is_essential(&self) -> bool {
        fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
    }

    fn answer(&self, call: Call) {
        if is_clock_true() || self.calls.send(call.clone()).is_err() {
            call.proceed();
        }
    }
}

/// Returns whether this process reads the true time of day: a reading of its own clock must lie between two
/// readings of the kernel's clock.
fn is_clock_true() -> bool {
    let before = host::kernel_time();
    let Ok(since_epoch) = SystemTime::now().duration_since(UNIX_EPOCH) else { return false };
    let Ok(shown) = i64::try_from(since_epoch.as_nanos()) else { return false };
    (before..=host::kernel_time()).contains(&shown)
}

/// Handles the calls that are intercepted during a clock fault, until the handler is dropped.
fn serve(calls: &Receiver<Call>) {
    let mut deadlines = Deadlines::default();
    let mut programs = NewPrograms::default();
    loop {
        let interval = deadlines.poll_interval().or(programs.poll_interval()).unwrap_or(Duration::MAX);
        match calls.recv_timeout(interval) {
            Ok(call) if call.number == new_programs::FIRST_CALL => {
                deadlines.forget(call.thread);
                programs.start(&call);
            }
            Ok(call) => deadlines.begin(call),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }

        deadlines.poll();
        programs.poll();
    }
}
