//! Keeps results out of the history that would make it unreadable.

use cluster::TOO_LARGE;
use history::{MopResult, Reply};

/// The size of the longest result in a history, in bytes. With its event it must fit into a line of 16 MiB.
const MAX_RESULT: usize = (16 << 20) - 1024;
/// The size from which the result of a custom operation is large, and the size of all such results of a run.
const LARGE: usize = 1 << 20;
const MAX_OF_LARGE: usize = 256 << 20;
/// So many numbers always fit into a line.
const FEW_VALUES: usize = 500_000;

/// The size of the large results that a history has taken.
#[derive(Default)]
pub struct LargeResults(usize);

impl LargeResults {
    /// Counts a result. Returns why the history cannot take it, if it cannot.
    pub fn refusal(&mut self, reply: &Reply) -> Option<String> {
        if is_small(reply) {
            return None;
        }
        let size = serde_json::to_vec(reply).ok()?.len();
        if size > MAX_RESULT {
            return Some(format!("{TOO_LARGE}: its result would take more than 16 MiB in the history"));
        }
        if size >= LARGE && matches!(reply, Reply::Custom { .. }) {
            if self.0 + size > MAX_OF_LARGE {
                let limit = MAX_OF_LARGE >> 20;
                return Some(format!("{TOO_LARGE}: the history has {limit} MiB of large results already"));
            }
            self.0 += size;
        }
        None
    }
}

/// Returns whether a result is small enough without being measured.
fn is_small(reply: &Reply) -> bool {
    match reply {
        Reply::Done | Reply::Read(_) | Reply::Count(_) | Reply::Is(_) | Reply::Held(_) => true,
        Reply::List(values) => values.len() < FEW_VALUES,
        Reply::Txn(results) => results.iter().map(count_values).sum::<usize>() < FEW_VALUES,
        _ => false,
    }
}

fn count_values(result: &MopResult) -> usize {
    match result {
        MopResult::List(values) => values.len(),
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Value;

    #[test]
    fn a_result_must_fit_into_a_line_and_large_ones_are_counted() {
        let mut results = LargeResults(MAX_OF_LARGE - 2 * LARGE);
        assert!(results.refusal(&Reply::List(vec![Value(i64::MAX); 900_000])).is_some());
        assert_eq!(results.refusal(&Reply::List(vec![Value(1); 900_000])), None);

        let large = Reply::own(&"x".repeat(LARGE).into());
        assert_eq!(results.refusal(&large), None);
        assert!(results.refusal(&large).unwrap().contains("already"));
        assert_eq!(results.refusal(&Reply::own(&"small".into())), None);
    }
}
