//! A history records each answer of an API as `ok`, with its status, because any answer is compared. Counts
//! of successes must not include those that are errors.

use checkers::own_model::Answer;
use history::{Event, FailReason, History, Outcome};

/// Returns the history of an API with the outcome `fail` for each answer that is no success. It is only for
/// counting.
pub fn as_outcomes(history: &History) -> History {
    let mut counted = History::new();
    for entry in history.entries() {
        let mut event = entry.event.clone();
        if let Event::Complete { outcome, .. } = &mut event
            && let Some(answer) = Answer::of_any_status(outcome)
            // The calls that only record something for the checker have no status.
            && answer.status != 0
            && !answer.is_success()
        {
            *outcome = Outcome::Fail(FailReason::Other(format!("status {}", answer.status)));
        }
        if counted.push(entry.time, event).is_err() {
            return history.clone();
        }
    }
    counted
}
