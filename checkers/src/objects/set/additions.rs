//! The additions to a set, its reads, and anomalies that no later event can excuse.

use crate::Anomaly;
use crate::explanation::hints;
use history::{Call, Key, Op, Outcome, Reply, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::{BTreeMap, BTreeSet};

/// The additions of one element, as event indexes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addition<'h> {
    /// The event index of the first invocation of an addition.
    pub called: usize,
    /// The event index of the first invocation of an addition that did not certainly fail; `None` if all
    /// failed.
    pub possible: Option<usize>,
    /// The event indexes of the first acknowledgement and of its invocation; `None` if no addition was
    /// acknowledged.
    pub acked: Option<(usize, usize)>,
    /// The reason of a recorded failure after which the addition may still have taken effect, such as a
    /// timeout; `None` if there was no such failure.
    pub unclear: Option<&'h str>,
}

/// Returns the additions of every element.
pub(crate) fn additions<'h>(ops: &[Op<'h>]) -> BTreeMap<Value, Addition<'h>> {
    let mut all: BTreeMap<Value, Addition<'h>> = BTreeMap::new();
    for op in ops {
        let Call::Add { value, .. } = op.call else { continue };
        let new = Addition { called: op.invoked, possible: None, acked: None, unclear: None };
        let addition = all.entry(*value).or_insert(new);
        addition.called = addition.called.min(op.invoked);
        addition.unclear = addition.unclear.or(hints::ambiguous_failure(op.outcome));
        if !op.outcome.is_fail() {
            addition.possible =
                Some(addition.possible.map_or(op.invoked, |possible| possible.min(op.invoked)));
        }
        if op.outcome.is_ok()
            && let Some(at) = op.completed
        {
            addition.acked =
                Some(addition.acked.map_or((at, op.invoked), |acked| acked.min((at, op.invoked))));
        }
    }
    all
}

/// A successful read of the whole set.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SetRead<'h> {
    /// The event index of the invocation.
    pub invoked: usize,
    /// The event index of the completion.
    pub completed: usize,
    /// The elements that the read returned.
    pub returned_values: &'h [Value],
}

/// Returns all successful reads, in the order of their invocation.
pub(crate) fn set_reads<'h>(ops: &[Op<'h>]) -> Vec<SetRead<'h>> {
    let mut reads = Vec::new();
    for op in ops {
        if let (Call::Elements { .. }, Outcome::Ok(Reply::List(values))) = (op.call, op.outcome)
            && let Some(completed) = op.completed
        {
            reads.push(SetRead { invoked: op.invoked, completed, returned_values: values });
        }
    }
    reads
}

/// Returns whether an anomaly of this name remains a violation whatever follows. These are the anomalies that
/// [`impossible`] finds.
pub(crate) fn is_impossible(anomaly: &str) -> bool {
    matches!(anomaly, "duplicate element" | "unexpected element" | "future read" | "aborted read")
}

/// Finds reads with an impossible result: an element twice, or one that cannot have been in the set by then,
/// because no addition had begun or all of them certainly failed. Reports each kind of anomaly once for each
/// element.
pub(crate) fn impossible(
    key: Key,
    additions: &BTreeMap<Value, Addition<'_>>,
    set_reads: &[SetRead<'_>],
) -> Vec<Anomaly> {
    let mut anomalies = Vec::new();
    let mut reported = BTreeSet::new();
    // For each element, its index in `last_read`, and the event from which on it may be in the set.
    let by_value: FxHashMap<Value, (usize, usize)> = additions
        .iter()
        .enumerate()
        .map(|(index, (value, addition))| (*value, (index, addition.possible.unwrap_or(usize::MAX))))
        .collect();
    // The last read that returned each element.
    let mut last_read = vec![usize::MAX; additions.len()];
    for (rank, read) in set_reads.iter().enumerate() {
        let mut never_added = FxHashSet::default();
        for value in read.returned_values {
            let is_repeated = match by_value.get(value) {
                Some((index, possible)) => {
                    let is_repeated = last_read[*index] == rank;
                    last_read[*index] = rank;
                    // Almost all elements of large reads end here.
                    if !is_repeated && read.completed >= *possible {
                        continue;
                    }
                    is_repeated
                }
                None => !never_added.insert(value),
            };

            let (name, explanation, event) = match additions.get(value) {
                _ if is_repeated => {
                    ("duplicate element", format!("One read returned {value} more than once."), None)
                }
                None => ("unexpected element", format!("{value} is in the set, but was never added."), None),
                Some(addition) if read.completed < addition.called => {
                    let explanation =
                        format!("One read returned {value} before any addition of it had begun.");
                    ("future read", explanation, None)
                }
                Some(addition) if addition.possible.is_none_or(|possible| read.completed < possible) => {
                    let hint = hints::misrecorded(addition.unclear);
                    let explanation =
                        format!("{value} is in the set, although its addition certainly failed.{hint}");
                    ("aborted read", explanation, Some(addition.called))
                }
                Some(_) => continue,
            };
            if reported.insert((name, *value)) {
                let events = [read.invoked, read.completed].into_iter().chain(event);
                anomalies.push(Anomaly::new(name, key, explanation, events));
            }
        }
    }
    anomalies
}
