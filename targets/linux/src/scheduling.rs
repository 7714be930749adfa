//! The priorities of threads.
#![expect(unsafe_code, reason = "setpriority(2)")]

use crate::sys::checked;
use std::io;

/// The nice value of the highest priority.
pub const HIGHEST: i32 = -20;
/// The nice value of the lowest priority.
pub const LOWEST: i32 = 19;

/// Changes the nice value of a thread, from -20 for the highest priority to 19 for the lowest. 0 stands for
/// the calling thread.
///
/// # Errors
/// If there is no such thread, or a higher priority is not permitted.
pub fn set_nice(thread: u32, nice: i32) -> io::Result<()> {
    // SAFETY: the call has no memory arguments.
    checked(unsafe { libc::setpriority(libc::PRIO_PROCESS, thread, nice) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_gets_a_lower_priority() {
        let lowered = std::thread::spawn(|| {
            set_nice(0, LOWEST).unwrap();
            crate::proc::stat("thread-self").unwrap().nice
        });
        assert_eq!(lowered.join().unwrap(), 19);
        assert_eq!(set_nice(u32::MAX / 2, 0).unwrap_err().raw_os_error(), Some(libc::ESRCH));
    }
}
