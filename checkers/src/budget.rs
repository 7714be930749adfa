//! Limits on time and memory for a check.
//!
//! A [`Budget`] is a deadline and a number of bytes. Checkers poll it, and return `unknown` when it is used
//! up. Work that only improves an explanation is also limited to a number of steps, so that the explanation
//! does not depend on the speed of the machine.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The steps that one explanation may take. A step is about one move of a search, or one look at an operation
/// or dependency.
const EXPLANATION_STEPS: usize = 4 << 20;

/// Time and memory limits of a check. A checker that reaches one of them returns the verdict `unknown`. The
/// time begins when the budget is created: create one for each check, or use
/// [`Checker::report`](crate::Checker::report).
#[derive(Debug, Clone)]
pub struct Budget {
    /// The time at which the check stops and returns `unknown`.
    pub deadline: Instant,
    /// The number of bytes that the whole check may hold at once, not counting the history itself.
    pub bytes: usize,
    /// The steps that are left, in the budget of an explanation. The budgets of all its parts share them.
    steps: Option<Arc<AtomicUsize>>,
}

impl Budget {
    /// Creates a budget: the check may take `time` from now on, and hold `bytes` bytes of memory at once.
    pub fn new(time: Duration, bytes: usize) -> Budget {
        Budget { deadline: after(time), bytes, steps: None }
    }

    /// Returns how long the check may still take: zero if the deadline has passed.
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns a budget for a part of the check: `time` from now on and `bytes` bytes of memory, but with no
    /// later deadline and no more memory than this budget.
    #[must_use]
    pub fn at_most(&self, time: Duration, bytes: usize) -> Budget {
        Budget { deadline: self.deadline.min(after(time)), ..self.with_bytes(self.bytes.min(bytes)) }
    }

    /// Returns this budget with another limit of memory.
    pub(crate) fn with_bytes(&self, bytes: usize) -> Budget {
        Budget { bytes, ..self.clone() }
    }

    /// Returns whether the deadline has passed, so that the check must stop. This reads the system clock, so
    /// call it only every few thousand steps.
    pub fn is_over(&self) -> bool {
        self.steps.as_ref().is_some_and(|steps| steps.load(Relaxed) == 0) || Instant::now() >= self.deadline
    }

    /// Does work that only improves the explanation of a verdict. Its budget is over after a fixed number of
    /// steps, so that the result does not depend on the speed of the machine. A step of a user's own model
    /// can take any time, so it also ends after a quarter of the time that is left.
    pub(crate) fn for_explanation<T>(&self, work: impl FnOnce(&Budget) -> T) -> T {
        let mut part = self.at_most(self.left() / 4, self.bytes);
        part.steps = Some(Arc::new(AtomicUsize::new(EXPLANATION_STEPS)));
        work(&part)
    }

    /// Counts steps, if this is the budget of an explanation.
    pub(crate) fn spend(&self, steps: usize) {
        if let Some(left) = &self.steps {
            left.store(left.load(Relaxed).saturating_sub(steps), Relaxed);
        }
    }

    /// Returns whether steps are counted. Then one thread must do all the work, because the result of several
    /// would depend on their speed.
    pub(crate) fn counts_steps(&self) -> bool {
        self.steps.is_some()
    }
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
            part.spend(EXPLANATION_STEPS - 1);
            assert!(!part.is_over());
            part.at_most(Duration::MAX, 1).spend(1);
            assert!(part.is_over());
        });

        budget.spend(usize::MAX);
        assert!(!budget.is_over() && !budget.counts_steps());
    }
}
