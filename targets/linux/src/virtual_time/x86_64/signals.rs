//! Signals are the kernel's. A thread that waits in the supervisor looks in `/proc` whether one is due.

use super::thread::Thread;
use super::tracee::{Tracee, field};

/// The signals that do nothing unless they have a handler.
const HARMLESS: [i32; 4] = [libc::SIGCHLD, libc::SIGURG, libc::SIGWINCH, libc::SIGCONT];

fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

fn set(status: &str, name: &str) -> u64 {
    u64::from_str_radix(field(status, name), 16).unwrap_or(0)
}

/// Returns the signals that wait for a thread or its process.
pub fn pending(tracee: Tracee) -> u64 {
    let status = tracee.file("status");
    set(&status, "SigPnd:") | set(&status, "ShdPnd:")
}

pub fn is_killed(leader: Tracee) -> bool {
    pending(leader) & bit(libc::SIGKILL) != 0
}

/// Returns whether a program may receive a signal. One that stops it would leave the supervisor waiting.
pub fn can_be_delivered(signal: i32) -> bool {
    ![libc::SIGSTOP, libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU].contains(&signal)
}

impl Thread {
    /// Returns whether a signal ends its wait. `mask` is the address of the signals that its call blocks, or null for its usual ones.
    pub fn is_interrupted(&mut self, mask: u64) -> bool {
        // A call with a mask of its own may unblock a signal that has been pending for long.
        if !std::mem::take(&mut self.may_have_signal) && mask == 0 {
            return false;
        }
        let status = self.tracee.file("status");
        let own = (mask != 0).then(|| self.tracee.words(mask)).flatten();
        let [blocked] = own.unwrap_or_else(|| [set(&status, "SigBlk:")]);
        let ignored =
            set(&status, "SigIgn:") | HARMLESS.map(bit).iter().sum::<u64>() & !set(&status, "SigCgt:");
        (set(&status, "SigPnd:") | set(&status, "ShdPnd:")) & !blocked & !ignored != 0
    }
}
