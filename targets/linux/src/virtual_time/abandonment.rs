//! Ends sandboxes whose result is no longer needed. A thread that spins blocks its supervisor for seconds, so
//! the caller of the sandbox would miss its deadline.

use std::sync::atomic::AtomicBool;

scoped_tls::scoped_thread_local!(static FLAG: AtomicBool);

/// Returns the result of `work`. Once `flag` is true, a sandbox that runs in it fails instead of waiting for
/// a thread that computes.
pub fn abandon_on<T>(flag: &AtomicBool, work: impl FnOnce() -> T) -> T {
    FLAG.set(flag, work)
}

#[cfg(target_arch = "x86_64")]
pub(super) fn is_abandoned() -> bool {
    FLAG.is_set() && FLAG.with(|flag| flag.load(std::sync::atomic::Ordering::Relaxed))
}
