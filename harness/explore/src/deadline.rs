//! Ends work when its time is up, by the same flag that ends it after a signal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// The time between two checks whether the work must end.
const WATCH_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the result of `work`. That gets a flag, which becomes true as soon as `stop` is true or `is_due`
/// returns true.
pub fn until<T>(
    stop: &AtomicBool,
    is_due: impl Fn() -> bool + Sync,
    work: impl FnOnce(&Arc<AtomicBool>) -> T,
) -> T {
    let must_end = || stop.load(Ordering::Relaxed) || is_due();
    let halt = Arc::new(AtomicBool::new(must_end()));
    thread::scope(|scope| {
        // The watch ends when the sender is dropped, also after a panic.
        let (_working, has_ended) = mpsc::channel::<()>();
        let (must_end, flag) = (&must_end, &halt);
        scope.spawn(move || {
            while has_ended.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if must_end() {
                    return flag.store(true, Ordering::Relaxed);
                }
            }
        });
        work(&halt)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_ends_when_it_is_due_and_the_signal_stays_unset() {
        let stop = AtomicBool::new(false);
        let is_due = AtomicBool::new(false);
        until(
            &stop,
            || is_due.load(Ordering::Relaxed),
            |halt| {
                assert!(!halt.load(Ordering::Relaxed));
                is_due.store(true, Ordering::Relaxed);
                while !halt.load(Ordering::Relaxed) {
                    thread::yield_now();
                }
            },
        );
        assert!(!stop.load(Ordering::Relaxed));
        assert!(until(&AtomicBool::new(true), || false, |halt| halt.load(Ordering::Relaxed)));
    }
}
