//! A mock [`NodeControl`] without real nodes, for tests of repairs that fail.

use super::node_control::NodeControl;
use agent::protocol::{Answer, DiskAnswer, Request};
use history::NodeId;
use linux::clock::{ClockShifts, Shift};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Accepts every request about a node without doing anything, or refuses all of them.
#[derive(Debug, Default)]
pub struct RefusingControl {
    refuses: AtomicBool,
}

impl RefusingControl {
    /// Returns two handles of a control that accepts every request: one for the test to steer it, and one for
    /// the code under test.
    pub fn new() -> (Arc<RefusingControl>, Arc<dyn NodeControl>) {
        let control = Arc::new(RefusingControl::default());
        (Arc::clone(&control), control)
    }

    /// Sets whether requests are refused from now on.
    pub fn refuse(&self, refuses: bool) {
        self.refuses.store(refuses, Ordering::Relaxed);
    }

    fn answer<T>(&self, answer: T) -> Result<T, String> {
        if self.refuses.load(Ordering::Relaxed) { Err("refused".to_owned()) } else { Ok(answer) }
    }
}

/// The clocks of a node without a clock fault.
const TRUE_CLOCKS: ClockShifts = {
    let shift = Shift { ahead_ns: 0, rate_ppm: 1_000_000 };
    ClockShifts { wall: shift, monotonic: shift }
};

impl NodeControl for RefusingControl {
    fn request(&self, _: NodeId, request: Request, _: Option<&Path>) -> Result<Answer, String> {
        self.answer(match request {
            Request::ChangeClock { .. } | Request::Restore => Answer::Clocks((TRUE_CLOCKS, TRUE_CLOCKS)),
            Request::SetDiskFaults(_) => Answer::Disk(Default::default()),
            Request::LossyDisk(_) => Answer::LossyDisk(DiskAnswer::Done),
            Request::Damage { .. } => Answer::Damaged("corrupted".to_owned()),
            Request::LimitResources { .. } => Answer::Pressure(Default::default()),
            _ => Answer::Done,
        })
    }

    fn signal(&self, _: NodeId, _: Pid, _: Signal) -> io::Result<()> {
        self.answer(()).map_err(io::Error::other)
    }

    fn is_stopped(&self, _: NodeId, _: Pid) -> Option<bool> {
        None
    }
}
