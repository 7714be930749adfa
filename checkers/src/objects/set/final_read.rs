//! Checks that the last read of a set contains exactly the acknowledged elements.
//!
//! The last successful read counts for every element with an addition that ended before it began. The semantics are
//! those of Jepsen's `set` checker, with three corrections: an element is not allowed if its addition certainly
//! failed (*aborted read*), no element may be returned twice, and an addition that ended after the last read began
//! may be missing. Results that are impossible in any read are reported for all reads. Sets with removals need the
//! model `exact-set`. Takes O(n log n) in the total size of the reads.

use crate::explanation::hints;
use crate::objects::set::additions::{additions, impossible, is_impossible, set_reads};
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, EventNumber, History, Key, Op, Value};
use std::collections::BTreeSet;

/// Checks that the last read of a set contains exactly the acknowledged elements.
#[derive(Debug, Clone, Copy, Default)]
pub struct FinalSet;

#[derive(Default)]
struct Counts {
    added: usize,
    recovered: usize,
    late: usize,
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
        let (mut anomalies, mut unknown_reasons, mut counts) = (Vec::new(), Vec::new(), Counts::default());
        let keys = history.by_key();
        for (key, ops) in &keys {
            if ops.iter().any(|op| matches!(op.call, Call::Remove { .. })) {
                unknown_reasons.push(format!(
                    "{key} has removals, which are not supported here: use the model exact-set"
                ));
            } else if let Err(unknown_reason) = check(*key, ops, &mut anomalies, &mut counts) {
                unknown_reasons.push(unknown_reason);
            }
        }
        if keys.is_empty() {
            unknown_reasons.push(hints::too_little("the history has no operations on sets"));
        }
        let summary = format!("{} acknowledged elements are in the last read", counts.added);
        Report::conclude(self.name(), anomalies, unknown_reasons.into_iter().next(), summary)
            .measure("sets", keys.len())
            .measure("acknowledged elements", counts.added)
            .measure("recovered elements (unknown, but present)", counts.recovered)
            .measure("additions too late to be checked", counts.late)
    }
}

fn check(key: Key, ops: &[Op<'_>], anomalies: &mut Vec<Anomaly>, counts: &mut Counts) -> Result<(), String> {
    let (additions, set_reads) = (additions(ops), set_reads(ops));
    anomalies.extend(impossible(key, &additions, &set_reads));
    let read = set_reads.last().ok_or_else(|| hints::too_little(format!("no read of {key} succeeded")))?;
    let seen: BTreeSet<Value> = read.returned_values.iter().copied().collect();
    let recovered = |value: &&Value| additions.get(value).is_some_and(|of| of.acked.is_none());
    counts.recovered += seen.iter().filter(recovered).count();
    for (value, of) in &additions {
        let Some((acked, called)) = of.acked else { continue };
        counts.added += 1;
        if acked > read.invoked {
            counts.late += 1;
        } else if !seen.contains(value) {
            let explanation = format!(
                "The addition of {value} was acknowledged at event {}. But the last read, which returned {} elements at event \
                 {}, does not contain it.",
                EventNumber(acked),
                seen.len(),
                EventNumber(read.completed)
            );
            let events = [called, acked, read.invoked, read.completed];
            anomalies.push(Anomaly::new("lost element", key, explanation, events));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    fn checked(text: &str) -> (Verdict, Vec<String>) {
        let report = FinalSet.check(&script(text), &Budget::default());
        (report.verdict, report.anomalies.iter().map(|anomaly| anomaly.name.clone()).collect())
    }

    #[test]
    fn the_last_read_contains_exactly_the_acknowledged_elements() {
        for (text, verdict, names) in [
            ("A add 1 ok; A add 2 ok; B elements [1 2]", Verdict::Valid, vec![]),
            ("A add 1 ok; B elements []", Verdict::Invalid, vec!["lost element"]),
            ("A add 1 ?; B elements []", Verdict::Valid, vec![]),
            ("A add 1 ?; B elements [1]", Verdict::Valid, vec![]),
            // Jepsen's checker treats a failed addition like one of unknown outcome.
            ("A add 3 fail; B elements [3]", Verdict::Invalid, vec!["aborted read"]),
            ("A add 1 ok; B elements [1 9]", Verdict::Invalid, vec!["unexpected element"]),
            ("A add 0 ok; B elements [0 0]", Verdict::Invalid, vec!["duplicate element"]),
            ("A add 1 ok; B elements [1]; A add 2 ok", Verdict::Valid, vec![]),
            ("A add 1 ok; B elements []; B elements [1]", Verdict::Valid, vec![]),
            ("A add 1 ok", Verdict::Unknown, vec![]),
            ("A add 1 ok; B elements fail", Verdict::Unknown, vec![]),
            ("", Verdict::Unknown, vec![]),
            ("A add 1 ok; A remove 1 ok; B elements []", Verdict::Unknown, vec![]),
            ("A add 1 fail; A add 1 ok; B elements [1]", Verdict::Valid, vec![]),
            // Impossible results count in every read, not only in the last.
            (
                "A add 1 fail; B elements [1]; A add 1 ok; B elements [1]",
                Verdict::Invalid,
                vec!["aborted read"],
            ),
            ("B elements [1]; A add 1 ok; B elements [1]", Verdict::Invalid, vec!["future read"]),
            (
                "A add 1 ok; B elements [1 9]; B elements [1 9]; B elements [1]",
                Verdict::Invalid,
                vec!["unexpected element"],
            ),
            ("A add 1 ok; B elements [1 1]; B elements [1]", Verdict::Invalid, vec!["duplicate element"]),
        ] {
            let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
            assert_eq!(checked(text), (verdict, names), "{text}");
        }
    }

    #[test]
    fn an_addition_that_overlaps_the_last_read_may_be_missing() {
        assert_eq!(checked("A add 1 ok (; B elements []; A )").0, Verdict::Valid);
    }
}
