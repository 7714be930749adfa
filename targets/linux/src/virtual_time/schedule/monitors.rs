//! Lets the monitor thread of Go's runtime (`sysmon`) sleep while it has nothing to do.
//!
//! After any work, the monitor wakes every 20 µs to take the processor from a thread that blocks in a system
//! call. These sleeps would cause two in five ptrace stops of a server. So while all other threads are idle,
//! the monitor *dozes*: it gets its longest sleep, which it otherwise reaches only after it has found nothing
//! for a while. The doze is cut short when another thread blocks.

use super::Scheduler;
use super::thread::{Thread, Waiting};

/// The shortest and the longest sleep of the monitor, in nanoseconds.
const SHORTEST: u64 = 20_000;
const LONGEST: u64 = 10_000_000;

impl Thread {
    /// Returns whether the thread is ready to run, or waits as an idle thread of Go's runtime does: in
    /// `epoll_pwait`, or on a private futex with the value 0.
    fn needs_no_monitor(&self) -> bool {
        const WAIT: i32 = libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG;
        if self.is_ready && self.held_until.is_none() {
            return true;
        }
        let (Some(call), Some(_)) = (&self.call, &self.waiting) else { return false };
        let arguments = call.arguments().map(|argument| argument as i32);
        matches!((call.number(), arguments), (libc::SYS_epoll_pwait, _) | (libc::SYS_futex, [_, WAIT, 0, ..]))
    }
}

impl Scheduler {
    /// Returns how a thread waits that has called `nanosleep` for `time`, and lengthens the sleep of an idle
    /// monitor. Go makes this system call directly, while the C library uses another one.
    pub fn doze(&mut self, thread: &mut Thread, time: u64) -> Waiting {
        let has_others = self.threads_of(thread.leader).next().is_some();
        let is_monitor = time == SHORTEST && has_others;
        if !is_monitor || !self.threads_of(thread.leader).all(|other| other.needs_no_monitor()) {
            return Waiting::Sleep;
        }
        thread.deadline = self.after(LONGEST);
        thread.streak.sleeps = 0;
        Waiting::Doze
    }

    /// Wakes the monitor soon if a thread that has begun to wait needs it.
    pub fn rouse_monitor(&mut self, thread: &Thread) {
        if thread.needs_no_monitor() {
            return;
        }
        let soon = self.after(SHORTEST);
        for monitor in
            self.threads_of(thread.leader).filter(|other| matches!(other.waiting, Some(Waiting::Doze)))
        {
            monitor.deadline = monitor.deadline.min(soon);
        }
    }
}
