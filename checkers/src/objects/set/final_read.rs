//! Checks that the last read of a set contains exactly the acknowledged elements.
//!
//! The last successful read counts for every element with an addition that ended before it began. The
//! semantics are those of Jepsen's `set` checker, with three corrections: an element is not allowed if its
//! addition certainly failed (*aborted read*), no element may be returned twice, and an addition that ended
//! after the last read began may be missing. Results that are impossible in any read are reported for all
//! reads. Sets with removals need the model `exact-set`. Takes O(n log n) in the total size of the reads.
//!
//! A run reads each set through all nodes, and one of them can have lost what the others have. So the last
//! read of every node counts too, if it began when the nodes had had time to recover. Histories without a
//! final phase have no such time.

use crate::explanation::{hints, phrase};
use crate::faults::settled;
use crate::objects::set::additions::{SetRead, additions, impossible, is_impossible, set_reads};
use crate::{Anomaly, Budget, Checker, Converged, Report};
use history::{Call, EventNumber, History, Key, NodeId, Op, Time, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that the last read of a set contains exactly the acknowledged elements.
#[derive(Debug, Clone, Copy, Default)]
pub struct FinalSet;

/// Numbers of elements, summed over all sets.
#[derive(Default)]
struct Counts {
    /// Elements with an acknowledged addition.
    added: usize,
    /// Elements that are in the last read, although no addition of them was acknowledged.
    recovered: usize,
    /// Elements that were acknowledged only after the last read began.
    late: usize,
    /// Missing elements that [`MayBeLost`] allowed to be lost.
    excused: usize,
}

impl Checker for FinalSet {
    fn name(&self) -> &'static str {
        "set"
    }

    /// An element that is missing may be returned by a later read.
    fn supports_online(&self) -> bool {
        true
    }

    fn is_final(&self, anomaly: &str) -> bool {
        is_impossible(anomaly)
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        self.check_with(history, &|_, _, _| false)
    }
}

/// Returns whether an element may be lost. The arguments are the event indexes of the invocation and of the
/// acknowledgement of its addition, and a function that returns the invocation of the last read that still
/// contained the element.
type MayBeLost<'m> = &'m dyn Fn(usize, usize, &dyn Fn() -> Option<usize>) -> bool;

impl FinalSet {
    /// Checks a history, and accepts the loss of the elements for which `may_be_lost` returns true.
    pub(super) fn check_with(self, history: &History, may_be_lost: MayBeLost<'_>) -> Report {
        let mut anomalies = Vec::new();
        let mut unknown_reasons = Vec::new();
        let mut counts = Counts::default();
        let settled_at = settled(history, Converged::default().grace).unwrap_or(Time::NEVER);
        let settled_from = history.entries().partition_point(|entry| entry.time < settled_at);
        let keys = history.by_key();
        for (key, ops) in &keys {
            if let Some(unknown_reason) = phrase::removals(*key, ops) {
                unknown_reasons.push(unknown_reason);
            } else if let Err(unknown_reason) =
                check(*key, ops, settled_from, may_be_lost, &mut anomalies, &mut counts)
            {
                unknown_reasons.push(unknown_reason);
            }
        }
        if keys.is_empty() {
            unknown_reasons.push(hints::too_little("the history has no operations on sets"));
        }
        let mut summary =
            format!("{} acknowledged elements are in the last read", counts.added - counts.excused);
        if counts.excused > 0 {
            summary.push_str(&format!(", and {} were lost within the promised time", counts.excused));
        }
        Report::conclude(self.name(), anomalies, unknown_reasons.into_iter().next(), summary)
            .measure("sets", keys.len())
            .measure("acknowledged elements", counts.added)
            .measure("recovered elements (unknown, but present)", counts.recovered)
            .measure("additions too late to be checked", counts.late)
    }
}

/// Returns the node through which a read was made.
fn node_of(ops: &[Op<'_>], read: &SetRead<'_>) -> NodeId {
    ops[ops.partition_point(|op| op.invoked < read.invoked)].node
}

/// Returns the call of the last read that returned a value; `None` also if the value was added several times.
fn last_seen(key: Key, value: Value, ops: &[Op<'_>], reads: &[SetRead<'_>]) -> Option<usize> {
    if ops.iter().filter(|op| *op.call == Call::Add { key, value }).count() != 1 {
        return None;
    }
    reads.iter().filter(|read| read.returned_values.contains(&value)).map(|read| read.invoked).max()
}

/// Checks one set. `settled_from` is the index of the first event at which the nodes have had time to
/// recover.
fn check(
    key: Key,
    ops: &[Op<'_>],
    settled_from: usize,
    may_be_lost: MayBeLost<'_>,
    anomalies: &mut Vec<Anomaly>,
    counts: &mut Counts,
) -> Result<(), String> {
    let additions = additions(ops);
    let set_reads = set_reads(ops);
    anomalies.extend(impossible(key, &additions, &set_reads));

    // Select the reads to check: the last of all, and the last of each other node after the time to recover.
    let last = set_reads.last().ok_or_else(|| hints::too_little(format!("no read of {key} succeeded")))?;
    let last_node = node_of(ops, last);
    let mut of_others: BTreeMap<NodeId, &SetRead<'_>> = BTreeMap::new();
    for read in set_reads.iter().filter(|read| read.invoked >= settled_from) {
        of_others.insert(node_of(ops, read), read);
    }
    of_others.remove(&last_node);
    let checked: Vec<(&SetRead<'_>, BTreeSet<Value>)> = std::iter::once(last)
        .chain(of_others.into_values())
        .map(|read| (read, read.returned_values.iter().copied().collect()))
        .collect();

    let (_, in_last) = &checked[0];
    counts.recovered +=
        in_last.iter().filter(|value| additions.get(value).is_some_and(|of| of.acked.is_none())).count();
    // Each of these reads must contain every element that was acknowledged before the read began.
    for (value, of) in &additions {
        let Some((acked, called)) = of.acked else { continue };
        counts.added += 1;
        if acked > last.invoked {
            counts.late += 1;
        }

        let lacking = checked.iter().find(|(read, seen)| acked < read.invoked && !seen.contains(value));
        let Some((read, seen)) = lacking else { continue };
        if may_be_lost(called, acked, &|| last_seen(key, *value, ops, &set_reads)) {
            counts.excused += 1;
            continue;
        }
        let node = node_of(ops, read);
        let through = if node == last_node { String::new() } else { format!(" through {node}") };
        let explanation = format!(
            "The addition of {value} was acknowledged at event {}. But the last read{through}, which returned {} elements at \
             event {}, does not contain it.",
            EventNumber(acked),
            seen.len(),
            EventNumber(read.completed)
        );
        let events = [called, acked, read.invoked, read.completed];
        anomalies.push(Anomaly::new("lost element", key, explanation, events));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::assert_checked;
    use crate::testing::script::script;
    use history::{Event, Phase};

    #[test]
    fn the_last_read_contains_exactly_the_acknowledged_elements() {
        for (text, verdict, names) in [
            ("A add 1 ok; A add 2 ok; B elements [1 2]", Verdict::Valid, ""),
            ("A add 1 ok; B elements []", Verdict::Invalid, "lost element"),
            ("A add 1 ?; B elements []", Verdict::Valid, ""),
            ("A add 1 ?; B elements [1]", Verdict::Valid, ""),
            // Jepsen's checker treats a failed addition like one of unknown outcome.
            ("A add 3 fail; B elements [3]", Verdict::Invalid, "aborted read"),
            ("A add 1 ok; B elements [1 9]", Verdict::Invalid, "unexpected element"),
            ("A add 0 ok; B elements [0 0]", Verdict::Invalid, "duplicate element"),
            ("A add 1 ok; B elements [1]; A add 2 ok", Verdict::Valid, ""),
            ("A add 1 ok; B elements []; B elements [1]", Verdict::Valid, ""),
            ("A add 1 ok", Verdict::Unknown, ""),
            ("A add 1 ok; B elements fail", Verdict::Unknown, ""),
            ("", Verdict::Unknown, ""),
            ("A add 1 ok; A remove 1 ok; B elements []", Verdict::Unknown, ""),
            ("A add 1 fail; A add 1 ok; B elements [1]", Verdict::Valid, ""),
            // Impossible results count in every read, not only in the last.
            ("A add 1 fail; B elements [1]; A add 1 ok; B elements [1]", Verdict::Invalid, "aborted read"),
            ("B elements [1]; A add 1 ok; B elements [1]", Verdict::Invalid, "future read"),
            (
                "A add 1 ok; B elements [1 9]; B elements [1 9]; B elements [1]",
                Verdict::Invalid,
                "unexpected element",
            ),
            ("A add 1 ok; B elements [1 1]; B elements [1]", Verdict::Invalid, "duplicate element"),
        ] {
            assert_checked(&FinalSet, text, verdict, names);
        }
    }

    /// Checks a run whose final phase has these reads, each of them at so many seconds after its beginning.
    fn checked_run(reads: &[(u64, &str)]) -> Report {
        let mut history = script("A#1 add 1 ok");
        history.push(Time(1_000_000_000), Event::Phase(Phase::Final)).unwrap();
        for (seconds, read) in reads {
            for entry in script(read).entries() {
                history.push(Time((1 + seconds) * 1_000_000_000), entry.event.clone()).unwrap();
            }
        }
        FinalSet.report(&history)
    }

    #[test]
    fn the_last_read_of_each_node_counts_once_the_nodes_have_had_time_to_recover() {
        let lacking = "B#2 elements []";
        let whole = "C#3 elements [1]";
        let report = checked_run(&[(9, lacking), (9, whole)]);
        assert_eq!(report.verdict, Verdict::Invalid);
        assert!(report.anomalies[0].story.contains("the last read through n2"), "{report:?}");
        assert_eq!(checked_run(&[(9, lacking), (9, "C#3 elements []")]).anomalies.len(), 1);

        assert_eq!(checked_run(&[(4, lacking), (9, whole)]).verdict, Verdict::Valid, "too early");
        let caught_up = [(8, lacking), (9, "B#2 elements [1]"), (9, whole)];
        assert_eq!(checked_run(&caught_up).verdict, Verdict::Valid);
        // This history has no phases.
        assert_checked(&FinalSet, "A#1 add 1 ok; B#2 elements []; C#3 elements [1]", Verdict::Valid, "");
    }

    #[test]
    fn an_addition_that_overlaps_the_last_read_may_be_missing() {
        assert_checked(&FinalSet, "A add 1 ok (; B elements []; A )", Verdict::Valid, "");
    }
}
