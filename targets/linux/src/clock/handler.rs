//! Makes the changed clock of this process that of a whole node. It intercepts the system calls in which its
//! descendants would meet the true time: waits for a time of day ([`Deadlines`]), and the start of a program
//! ([`NewPrograms`]).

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

    /// Root loses nothing. Another user's node may need `sudo`.
    fn is_essential(&self) -> bool {
        fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
    }

    fn answer(&self, call: Call) {
        if is_clock_true() || self.calls.send(call.clone()).is_err() {
            call.proceed();
        }
    }
}

/// Returns whether this process reads the true time of day.
fn is_clock_true() -> bool {
    let before = host::kernel_time();
    let Ok(since_epoch) = SystemTime::now().duration_since(UNIX_EPOCH) else { return false };
    let Ok(shown) = i64::try_from(since_epoch.as_nanos()) else { return false };
    (before..=host::kernel_time()).contains(&shown)
}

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
