//! Ends the program with a message shortly before its cgroup runs out of memory. The kernel would kill the
//! program without a message.
//!
//! Memory budgets cannot prevent that kill: they count only what the checkers hold, and the user may have
//! given a budget that is too large.

use linux::cgroup::MemoryLimits;
use std::thread;
use std::time::Duration;

/// The largest number of bytes that are kept in reserve.
const MAX_RESERVE: u64 = 256 << 20;
/// More bytes than the program can fill in a millisecond.
const BYTES_PER_MS: u64 = 4 << 20;
/// The longest time between two readings of the memory in use, in milliseconds.
const MAX_PAUSE_MS: u64 = 200;

/// Calls `end` with the reason, in another thread, when the memory is nearly used up. Does nothing if no
/// cgroup has a limit.
pub fn start(end: impl FnOnce(String) + Send + 'static) {
    let limits = MemoryLimits::of_this_process();
    let (Some(limit), Some(left)) = (limits.smallest(), limits.left()) else { return };
    let reserve = (left / 6).min(MAX_RESERVE);

    // Without the thread, the check is as safe as its budget makes it.
    let _unwatched = thread::Builder::new().spawn(move || {
        while let Some(spare) = limits.left().unwrap_or(u64::MAX).checked_sub(reserve) {
            thread::sleep(Duration::from_millis((spare / BYTES_PER_MS).clamp(1, MAX_PAUSE_MS)));
        }
        end(format!(
            "the {} MiB of memory of its cgroup are nearly used up; raise that limit, or lower --memory-budget",
            limit >> 20
        ));
    });
}
