//! The time and memory that all searches of one check use together.
//!
//! The objects of a history are searched in parallel. A search reserves bytes before its tables grow, and
//! releases them when it ends. All searches have one deadline. Once any object has a violation, the verdict
//! is certain, and long searches on other objects stop.

use crate::Budget;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Why a search stopped before it had a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The time was used up.
    Time,
    /// The memory was used up.
    Memory,
    /// Another object had a violation, so that the verdict was certain.
    Violation,
}

impl StopReason {
    /// Returns what to change so that the search gets further, to be appended to a sentence.
    pub fn remedy(self) -> &'static str {
        match self {
            StopReason::Time => "; a larger --time-budget may decide it",
            StopReason::Memory => "; a larger --memory-budget may decide it",
            StopReason::Violation => "",
        }
    }
}

/// The budget of time and memory that the parallel searches of one check share.
#[derive(Debug)]
pub(crate) struct SharedBudget {
    /// The limits of all searches together.
    pub budget: Budget,
    reserved: AtomicUsize,
    is_violated: AtomicBool,
}

impl SharedBudget {
    /// Creates a shared budget of which nothing is reserved yet.
    pub fn new(budget: &Budget) -> SharedBudget {
        SharedBudget {
            budget: budget.clone(),
            reserved: AtomicUsize::new(0),
            is_violated: AtomicBool::new(false),
        }
    }

    /// Reserves a quarter of the memory that is left for an algorithm that does not use this shared budget.
    /// However many such algorithms run at once, some memory remains for searches. It may also take a quarter
    /// of the time that is left.
    pub fn reserve_quarter(&self) -> Reservation<'_> {
        let (Ok(before) | Err(before)) =
            self.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, |reserved| {
                Some(reserved + self.quarter_of_rest(reserved))
            });
        let time = self.budget.left() / 4;
        let bytes = self.quarter_of_rest(before);
        Reservation {
            memory: ReservedMemory { shared: self, bytes },
            budget: self.budget.at_most(time, bytes),
        }
    }

    fn quarter_of_rest(&self, reserved: usize) -> usize {
        (self.budget.bytes - reserved) / 4
    }

    /// Reserves this many bytes, or fails if not enough memory is left.
    pub fn reserve(&self, bytes: usize) -> Result<(), StopReason> {
        // Other threads must never see more reserved than there is.
        let update = self.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, |reserved| {
            reserved.checked_add(bytes).filter(|sum| *sum <= self.budget.bytes)
        });
        if update.is_ok() { Ok(()) } else { Err(StopReason::Memory) }
    }

    /// Gives this many reserved bytes back, so that other searches can reserve them.
    fn release(&self, bytes: usize) {
        self.reserved.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Records that an object has a violation. Long searches on other objects then stop at once. Short ones
    /// go on, so that the speed of the machine does not decide which violations are reported.
    pub fn violated(&self) {
        self.is_violated.store(true, Ordering::Relaxed);
    }

    /// Returns an error if the deadline has passed. Reads the system clock.
    pub fn check_time(&self) -> Result<(), StopReason> {
        if self.budget.is_over() { Err(StopReason::Time) } else { Ok(()) }
    }

    /// Returns an error if the deadline has passed, or if the verdict is certain, so that a search which has
    /// turned out to be long is not worth its time and memory.
    pub fn check_long_search(&self) -> Result<(), StopReason> {
        self.check_time()?;
        if self.is_violated.load(Ordering::Relaxed) { Err(StopReason::Violation) } else { Ok(()) }
    }
}

/// The memory of one growing table, which counts against a [`SharedBudget`] until this is dropped.
pub(super) struct ReservedMemory<'s> {
    pub shared: &'s SharedBudget,
    bytes: usize,
}

impl<'s> ReservedMemory<'s> {
    /// Returns a reservation of no bytes.
    pub fn new(shared: &'s SharedBudget) -> ReservedMemory<'s> {
        ReservedMemory { shared, bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Raises the reservation to this many bytes in all, or fails if not enough memory is left.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), StopReason> {
        self.shared.reserve(bytes - self.bytes)?;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for ReservedMemory<'_> {
    fn drop(&mut self) {
        self.shared.release(self.bytes);
    }
}

/// A part of a [`SharedBudget`] that belongs to one algorithm until this is dropped.
pub(crate) struct Reservation<'s> {
    memory: ReservedMemory<'s>,
    budget: Budget,
}

impl Reservation<'_> {
    /// Runs the algorithm with its limits. After a violation it can only find further ones, so it gets a
    /// fixed number of steps.
    pub fn run<T>(&self, algorithm: impl FnOnce(&Budget) -> T) -> T {
        if self.memory.shared.is_violated.load(Ordering::Relaxed) {
            return self.budget.for_explanation(algorithm);
        }
        algorithm(&self.budget)
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StopReason::Time => "the time was up",
            StopReason::Memory => "the memory was used up",
            StopReason::Violation => "the violation of another key was found",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn algorithms_never_get_all_the_memory_together() {
        let shared = SharedBudget::new(&Budget::new(Duration::from_secs(60), 1000));
        shared.reserve(200).unwrap();
        let parts: Vec<Reservation<'_>> = (0..8).map(|_| shared.reserve_quarter()).collect();
        let bytes: Vec<usize> = parts.iter().map(|part| part.budget.bytes).collect();
        assert_eq!(bytes[..3], [200, 150, 112]);
        let left = 800 - bytes.iter().sum::<usize>();
        assert!(left >= 80, "a tenth remains for searches, but only {left} bytes are left");
        assert_eq!(shared.reserve(left + 1), Err(StopReason::Memory));
        assert_eq!(shared.reserve(left), Ok(()));
        shared.release(left);
        drop(parts);
        assert_eq!(shared.reserve(800), Ok(()));
        assert_eq!(shared.reserve(usize::MAX), Err(StopReason::Memory));
    }
}
