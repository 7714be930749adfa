//! Limits on time and memory for a check.
//!
//! A [`Budget`] is a deadline and a number of bytes. Checkers poll it, and return `unknown` when it is used
//! up. Work that only improves an explanation is also limited to a number of steps, so that the explanation
//! does not depend on the speed of the machine. A thread-local counter holds the steps that are left.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The steps that one explanation may take. A step is about one move of a search, or one look at an operation
/// or dependency.
const EXPLANATION_STEPS: usize = 4 << 20;

thread_local! {
    /// The steps that are left for the explanation on which this thread works; `None` if it works on none.
    /// All parts of the explanation count down here, also those that get no budget or a copy of it.
    static STEPS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Time and memory limits of a check. A checker that reaches one of them returns the verdict `unknown`. The
/// time begins when the budget is created: create one for each check, or use
/// [`Checker::report`](crate::Checker::report).
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// The time at which the check stops and returns `unknown`.
    pub deadline: Instant,
    /// The number of bytes that the whole check may hold at once, not counting the history itself.
    pub bytes: usize,
}

impl Budget {
    /// Creates a budget: the check may take `time` from now on, and hold `bytes` bytes of memory at once.
    pub fn new(time: Duration, bytes: usize) -> Budget {
        Budget { deadline: after(time), bytes }
    }

    /// Returns how long the check may still take: zero if the deadline has passed.
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns a budget for a part of the check: `time` from now on and `bytes` bytes of memory, but with no
    /// later deadline and no more memory than this budget.
    #[must_use]
    pub fn at_most(&self, time: Duration, bytes: usize) -> Budget {
        Budget { deadline: self.deadline.min(after(time)), bytes: self.bytes.min(bytes) }
    }

    /// Returns whether the deadline has passed, so that the check must stop. This reads the system clock, so
    /// call it only every few thousand steps.
    pub fn is_over(&self) -> bool {
        STEPS_LEFT.get() == Some(0) || Instant::now() >= self.deadline
    }

    /// Does work that only improves the explanation of a verdict. Its budget is over after a fixed number of
    /// steps, so that the result does not depend on the speed of the machine. A step of a user's own model
    /// can take any time, so it also ends after a quarter of the time that is left.
    pub(crate) fn for_explanation<T>(&self, work: impl FnOnce(&Budget) -> T) -> T {
        /// Restores the previous value of `STEPS_LEFT` when it is dropped, also after a panic.
        struct Restore(Option<usize>);
        impl Drop for Restore {
            fn drop(&mut self) {
                STEPS_LEFT.set(self.0);
            }
        }

        let _outer = Restore(STEPS_LEFT.replace(Some(EXPLANATION_STEPS)));
        work(&self.at_most(self.left() / 4, self.bytes))
    }
}

/// Counts steps against the explanation on which this thread works, if there is one.
pub(crate) fn spend(steps: usize) {
    STEPS_LEFT.set(STEPS_LEFT.get().map(|left| left.saturating_sub(steps)));
}

/// Returns whether this thread counts its steps. The counter is thread-local, so such a thread must not pass
/// work to other threads.
pub(crate) fn counts_steps() -> bool {
    STEPS_LEFT.get().is_some()
}

/// Returns the instant at which `time` has passed from now on, or one in the distant future if no clock gets
/// that far.
fn after(time: Duration) -> Instant {
    const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
    let now = Instant::now();
    now.checked_add(time).unwrap_or_else(|| now + CENTURY)
}

impl Default for Budget {
    /// Returns a budget of one minute from now on and 2 GiB of memory.
    fn default() -> Budget {
        Budget::new(Duration::from_secs(60), 2 << 30)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_duration_is_a_budget() {
        for time in [Duration::MAX, Duration::from_secs_f64(1e19)] {
            let budget = Budget::new(time, 1);
            assert!(!budget.is_over() && budget.left() > Duration::from_secs(3600));
            assert_eq!(budget.at_most(Duration::ZERO, 1).left(), Duration::ZERO);
            assert_eq!(Budget::new(Duration::ZERO, 1).at_most(time, 1).left(), Duration::ZERO);
        }
    }

    #[test]
    fn only_an_explanation_ends_after_a_number_of_steps() {
        let budget = Budget::new(Duration::MAX, 1);
        budget.for_explanation(|part| {
            spend(EXPLANATION_STEPS - 1);
            assert!(!part.is_over());
            spend(1);
            assert!(part.is_over());
        });

        spend(usize::MAX);
        assert!(!budget.is_over() && !counts_steps());
    }
}
