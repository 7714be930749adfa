//! Lets waiting threads notice their signals.
//!
//! The kernel queues and delivers signals as usual. But a thread that waits in virtual time is in a ptrace
//! stop, which a signal does not interrupt. So whatever may have sent a signal calls
//! [`Scheduler::record_signal`]. [`Scheduler::announce_signals`] then makes the waiting threads of the
//! recipient ready, and the handlers of their calls check [`Thread::is_interrupted`].
//!
//! A set of signals is a `u64` in which signal `n` is bit `n - 1`, as in the kernel.

use super::Scheduler;
use super::thread::Thread;
use super::timers::TimerId;
use crate::virtual_time::trace::channel::Channel;
use crate::virtual_time::trace::tracee::{SignalInfo, Stop, Tracee, field};

/// The signals that do nothing unless they have a handler.
const HARMLESS: u64 = bit(libc::SIGCHLD) | bit(libc::SIGURG) | bit(libc::SIGWINCH) | bit(libc::SIGCONT);

/// A descriptor of signalfd(2). The kernel's signalfd is ready only for the process with the signal, so the
/// supervisor could not watch it. A socket pair (`channel`) stands in for it, and holds one byte (a token)
/// while one of the `signals` is pending.
#[derive(Debug)]
pub struct SignalFile {
    /// The leaders of the processes that have this descriptor.
    pub users: Vec<Tracee>,
    pub signals: u64,
    pub channel: Channel,
    pub has_token: bool,
}

impl SignalFile {
    /// Makes the descriptor readable if its mask contains one of the `pending` signals.
    pub fn show(&mut self, pending: u64) {
        if pending & self.signals != 0 && !std::mem::replace(&mut self.has_token, true) {
            self.channel.add_token();
        }
    }
}

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns the set of signals that are pending for a thread or its process.
pub fn pending(tracee: Tracee) -> u64 {
    tracee.queued_signals().iter().fold(0, |set, info| set | bit(info[0]))
}

impl Thread {
    /// Returns whether a signal ends the wait of the thread. `mask` is the address of the signal mask of a
    /// call such as `ppoll`, or null to use the thread's own mask.
    pub fn is_interrupted(&mut self, mask: u64) -> bool {
        // A call with a mask of its own may unblock a signal that has been pending for long.
        if !std::mem::take(&mut self.may_have_signal) && mask == 0 {
            return false;
        }
        let mut due = pending(self.tracee);
        if due != 0 {
            let of_call = if mask != 0 { self.tracee.words(mask) } else { None };
            let blocked = match of_call {
                Some([blocked]) => blocked,
                None => self.tracee.blocked_signals(),
            };
            due &= !blocked;
        }
        if due == 0 {
            return false;
        }

        // The kernel queues even ignored signals for a traced thread, but they must not end the wait.
        let status = self.tracee.file("status");
        let [ignored, caught] =
            ["SigIgn:", "SigCgt:"].map(|name| u64::from_str_radix(field(&status, name), 16).unwrap_or(0));
        due & !(ignored | HARMLESS & !caught) != 0
    }
}

impl Scheduler {
    /// Records that a signal may have been sent to the process with this leader, or with `None` to any
    /// process.
    pub fn record_signal(&mut self, recipient: Option<Tracee>) {
        let leaders = self.processes.iter().map(|process| process.leader);
        self.signalled
            .extend(leaders.filter(|leader| recipient.is_none_or(|recipient| recipient == *leader)));
    }

    /// Corrects the `siginfo_t` of a signal that a process is about to receive. Returns whether it has
    /// changed.
    pub fn complete_info(&self, leader: Tracee, info: &mut SignalInfo) -> bool {
        // The fifth word is `si_pid`, or `si_timerid` in the signal of a POSIX timer.
        let [signal, _, code, _, sender, ..] = *info;
        match self.find_timer(TimerId::Posix(leader, sender)) {
            // `si_overrun` includes the expirations since the signal was queued.
            Some(index) if code == libc::SI_TIMER => info[5] = self.timers[index].count as i32,
            // The supervisor has sent the signal of an interval timer, because no other sender lacks a pid in
            // the sandbox. `si_code` must name the kernel instead.
            _ if [libc::SIGALRM, libc::SIGVTALRM, libc::SIGPROF].contains(&signal)
                && (code, sender) == (libc::SI_USER, 0) =>
            {
                info[2] = libc::SI_KERNEL
            }
            // `si_utime` and `si_stime` are real CPU times, which would not repeat.
            _ if signal == libc::SIGCHLD && code > 0 => info[8..12].fill(0),
            _ => return false,
        }
        true
    }

    /// Finds the signals that the kernel has sent by itself, and lets the threads go on that can take them.
    pub fn find_async_signals(&mut self) {
        for thread in self.threads.iter_mut().filter(|thread| thread.waiting.is_some() && !thread.is_ready) {
            let pending = pending(thread.tracee);
            if pending & !std::mem::replace(&mut thread.known_signals, pending) != 0 {
                self.signalled.push(thread.leader);
            }
        }
    }

    /// Ends, stops and continues the processes that were told to, and lets each thread that waits look for
    /// its signals. Returns whether there was anything to announce.
    pub fn announce_signals(&mut self) -> bool {
        let has_any = !self.signalled.is_empty();
        // Each of these changes sends a further signal to a parent.
        while !self.signalled.is_empty() {
            let signalled = std::mem::take(&mut self.signalled);
            let leaders = self.processes.iter().map(|process| process.leader);
            let recipients: Vec<_> = leaders.filter(|leader| signalled.contains(leader)).collect();
            for leader in recipients {
                self.announce_to(leader);
            }
        }
        has_any
    }

    fn announce_to(&mut self, leader: Tracee) {
        let Some(&mut Thread { tracee, is_stopped, .. }) = self.threads_of(leader).next() else { return };
        if tracee.is_killed() {
            return self.end_process(leader, None, libc::SIGKILL);
        }
        match (is_stopped, pending(tracee)) {
            (false, pending) if pending & bit(libc::SIGSTOP) != 0 => self.stop_process(leader),
            (true, pending) if pending & bit(libc::SIGCONT) != 0 => self.continue_process(leader),
            _ => {}
        }

        for thread in self.threads.iter_mut().filter(|thread| thread.leader == leader) {
            let files = self.signal_files.iter_mut().filter(|file| file.users.contains(&leader));
            for file in files {
                file.show(pending(thread.tracee));
            }

            // Linux gives a signal for a process to its first thread if it can, and Python relies on that.
            thread.is_urgent = thread.tracee == leader;
            thread.may_have_signal = true;
            thread.is_ready |= thread.waiting.is_some();
        }
    }

    /// Stops the waiting threads of a process for which a stop is pending or has begun.
    pub fn stop_process(&mut self, leader: Tracee) {
        let suspended: Vec<_> = self.processes.iter().filter_map(|process| process.suspends).collect();
        // The parent is notified only when each thread has passed through the kernel's group stop.
        // `enter_again` takes a thread through that stop and back to its call. A thread in `vfork` cannot
        // run.
        for thread in self.threads_of(leader) {
            match thread.call {
                Some(call) => call.enter_again(),
                None if suspended.contains(&thread.tracee) => {}
                None => thread.tracee.run_until(Stop::Group),
            }
            thread.is_stopped = true;
        }
        self.record_signal(None);
    }

    fn continue_process(&mut self, leader: Tracee) {
        for thread in self.threads_of(leader) {
            // The kernel has planned a further stop for the tracer, which would interrupt the call.
            if let Some(call) = &thread.call {
                call.enter_again();
            }
            thread.is_stopped = false;
        }
        self.record_signal(None);
    }
}
