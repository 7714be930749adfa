//! Signals are the kernel's. When one may have arrived, each thread that waits in the supervisor looks
//! whether it is due.

use super::Scheduler;
use super::thread::Thread;
use super::timers::TimerId;
use crate::virtual_time::trace::channel::Channel;
use crate::virtual_time::trace::tracee::{SignalInfo, Stop, Tracee, field};

/// The signals that do nothing unless they have a handler.
const HARMLESS: u64 = bit(libc::SIGCHLD) | bit(libc::SIGURG) | bit(libc::SIGWINCH) | bit(libc::SIGCONT);

/// A descriptor of signalfd(2), which has a token while one of its signals is pending. The kernel's own is
/// ready only for the process with the signal, so the supervisor could not watch it.
#[derive(Debug)]
pub struct SignalFile {
    /// The first threads of the processes that have it.
    pub users: Vec<Tracee>,
    pub signals: u64,
    pub channel: Channel,
    pub has_token: bool,
}

impl SignalFile {
    /// Makes it ready if one of these pending signals is its own.
    pub fn show(&mut self, pending: u64) {
        if pending & self.signals != 0 && !std::mem::replace(&mut self.has_token, true) {
            self.channel.add_token();
        }
    }
}

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns the signals that wait for a thread or its process.
pub fn pending(tracee: Tracee) -> u64 {
    tracee.queued_signals().iter().fold(0, |set, info| set | bit(info[0]))
}

impl Thread {
    /// Returns whether a signal ends its wait. `mask` is the address of the signals that its call blocks, or
    /// null for its usual ones.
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

        // The kernel keeps ignored signals for a tracer.
        let status = self.tracee.file("status");
        let [ignored, caught] =
            ["SigIgn:", "SigCgt:"].map(|name| u64::from_str_radix(field(&status, name), 16).unwrap_or(0));
        due & !(ignored | HARMLESS & !caught) != 0
    }
}

impl Scheduler {
    /// Records that a signal was sent to the process of this first thread, or with `None` to any.
    pub fn record_signal(&mut self, recipient: Option<Tracee>) {
        let recipient = if self.profile.aims_wakeups { recipient } else { None };
        let leaders = self.processes.iter().map(|process| process.leader);
        self.signalled
            .extend(leaders.filter(|leader| recipient.is_none_or(|recipient| recipient == *leader)));
    }

    /// Corrects the details of a signal that a process takes: the overruns of its timer, and the real times
    /// of a child. Returns whether there was something to correct.
    pub fn complete_info(&self, leader: Tracee, info: &mut SignalInfo) -> bool {
        let [signal, _, code, _, sender, ..] = *info;
        match self.find_timer(TimerId::Posix(leader, sender)) {
            Some(place) if code == libc::SI_TIMER => info[5] = self.timers[place].count as i32,
            // Only the supervisor has no id in the sandbox.
            _ if [libc::SIGALRM, libc::SIGVTALRM, libc::SIGPROF].contains(&signal)
                && (code, sender) == (libc::SI_USER, 0) =>
            {
                info[2] = libc::SI_KERNEL
            }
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
            thread.is_urgent = thread.tracee == leader && self.profile.prefers_first_thread;
            thread.may_have_signal = true;
            thread.is_ready |= thread.waiting.is_some();
        }
    }

    /// Stops the waiting threads of a process for which a stop is pending or has begun.
    pub fn stop_process(&mut self, leader: Tracee) {
        let suspended: Vec<_> = self.processes.iter().filter_map(|process| process.suspends).collect();
        // The parent is told only when each thread has passed through the kernel's stop.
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
