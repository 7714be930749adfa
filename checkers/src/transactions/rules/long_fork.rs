//! Long fork: all readers must see independent writes in the same order.
//!
//! Every key is written once, and transactions read groups of keys. Of two reads of one group, one must
//! contain every write that the other contains. If each contains a write that the other lacks, they saw the
//! two writes in opposite orders: a *long fork* (Sovran et al., *Transactional storage for geo-replicated
//! systems*, SOSP 2011, §3), which parallel snapshot isolation allows and snapshot isolation forbids. Sorted
//! by the number of writes that they contain, only neighbours need to be compared: if each includes the one
//! before it, all are comparable. So this takes O(n log n) time, while Jepsen's `long-fork` compares every
//! pair.

use crate::explanation::hints;
use crate::explanation::phrase::written_twice;
use crate::unwritten::{ABORTED_READ, GARBAGE_READ, unwritten_reads};
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, CallKind, History, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that no two reads observe two independent writes in opposite orders, which is called a long fork.
/// Every key must be written only once, and reads must return only what may have been written.
#[derive(Debug, Clone, Copy, Default)]
pub struct LongFork;

/// A read of a group of keys.
struct Reading {
    values: BTreeMap<Key, Option<Value>>,
    invoked: usize,
}

impl Reading {
    /// Returns the first write that this read saw and another read of the same keys did not.
    fn write_missed_by(&self, other: &Reading) -> Option<(Key, Value)> {
        let mut seen = self.values.iter().filter_map(|(key, value)| Some((*key, (*value)?)));
        seen.find(|(key, value)| other.values[key] != Some(*value))
    }
}

impl Checker for LongFork {
    fn name(&self) -> &'static str {
        "long-fork"
    }

    /// Two contradictory reads stay contradictory, whatever follows.
    fn supports_online(&self) -> bool {
        true
    }

    fn is_final(&self, anomaly: &str) -> bool {
        ![GARBAGE_READ, ABORTED_READ].contains(&anomaly)
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        // The invocation of the write of each key.
        let mut writes: BTreeMap<Key, usize> = BTreeMap::new();
        // The reads, grouped by the set of keys that they read.
        let mut groups: BTreeMap<Vec<Key>, Vec<Reading>> = BTreeMap::new();
        let mut lists: BTreeSet<Key> = BTreeSet::new();
        for op in history.ops() {
            let Call::Txn { mops } = op.call else { continue };
            lists.extend(mops.iter().filter_map(appended));
            if op.outcome.is_fail() {
                continue;
            }
            for mop in mops {
                let Mop::Write { key, .. } = mop else { continue };
                if let Some(other) = writes.insert(*key, op.invoked) {
                    let why = written_twice(*key, other, op.invoked);
                    return Report::unknown(
                        self.name(),
                        format!("{why}: this checker needs keys that are written once"),
                    );
                }
            }
            if let Some(reading) = reading(&op, mops) {
                groups.entry(reading.values.keys().copied().collect()).or_default().push(reading);
            }
        }

        let mut anomalies = Vec::new();
        let mut reads = 0;
        for (keys, readings) in &mut groups {
            // Many systems return nil for an empty list, which does not make it a register.
            if keys.iter().filter(|key| !lists.contains(*key)).count() > 1 {
                reads += readings.len();
            }
            readings.sort_by_key(|reading| (reading.values.values().flatten().count(), reading.invoked));
            anomalies.extend(readings.windows(2).filter_map(|pair| fork(&pair[0], &pair[1])));
        }
        anomalies.extend(unwritten_reads(history, &[CallKind::Txn]));
        let unknown_reason =
            (reads == 0).then(|| hints::too_little("no read of several registers succeeded"));
        let summary = format!("{reads} reads of {} groups saw the writes in one order", groups.len());
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("groups", groups.len())
            .measure("reads", reads)
            .measure("writes", writes.len())
    }
}

/// Returns the list to which a micro-operation appends, if it does.
fn appended(mop: &Mop) -> Option<Key> {
    if let Mop::Append { key, .. } = mop { Some(*key) } else { None }
}

/// Returns the values that a transaction read, if it read several registers and did nothing else.
fn reading(op: &Op<'_>, mops: &[Mop]) -> Option<Reading> {
    let Outcome::Ok(Reply::Txn(results)) = op.outcome else { return None };
    if !mops.iter().all(|mop| matches!(mop, Mop::Read { .. })) {
        return None;
    }
    let mut values = BTreeMap::new();
    for (mop, result) in mops.iter().zip(results) {
        if let (Mop::Read { key }, MopResult::Value(value)) = (mop, result) {
            values.insert(*key, *value);
        }
    }
    if values.len() > 1 { Some(Reading { values, invoked: op.invoked }) } else { None }
}

/// Returns an anomaly if the read `less` saw a write that the read `more` did not. `less` must not contain
/// more writes than `more`.
fn fork(less: &Reading, more: &Reading) -> Option<Anomaly> {
    let (key, value) = less.write_missed_by(more)?;
    let events = [less.invoked, more.invoked];
    Some(match (more.values[&key], more.write_missed_by(less)) {
        (Some(changed), _) => {
            let explanation = format!("{key} was read as {value} and as {changed}, but is written once.");
            Anomaly::new("changed value", key, explanation, events)
        }
        (None, Some((second, _))) => {
            let explanation = format!(
                "One read saw {key} written and {second} not yet; another saw {second} written and {key} not yet: \
                 each write came before the other."
            );
            Anomaly::new("long fork", None, explanation, events)
        }
        (None, None) => {
            let explanation = format!("One read saw {key} written, another did not, but saw as many writes.");
            Anomaly::new("long fork", key, explanation, events)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::assert_checked;
    use crate::testing::script::script;
    use history::text;

    #[test]
    fn all_readers_see_writes_in_one_order() {
        for (text, verdict) in [
            ("A txn w1=1; B txn w2=2; C txn r1=1 r2=nil; D txn r1=1 r2=2", Verdict::Valid),
            ("A txn w1=1; B txn w2=2; C txn r1=1 r2=nil; D txn r1=nil r2=2", Verdict::Invalid),
            ("A txn w1=1; B txn w2=2; C txn r1=1 r2=nil; D txn r1=nil r2=2 !", Verdict::Valid),
            (
                "A txn w1=1; B txn w2=2 w3=3; C txn r1=1 r2=nil r3=nil; D txn r1=nil r2=2 r3=3",
                Verdict::Invalid,
            ),
            ("A txn w1=1; C txn r1=1 r2=nil; D txn r1=7 r2=nil", Verdict::Invalid),
            ("A txn w1=1; A txn w1=2; C txn r1=1 r2=nil", Verdict::Unknown),
            ("A txn w1=1 !; A txn w1=2; C txn r1=2 r2=nil", Verdict::Valid),
            ("A txn w1=1; C txn r1=1", Verdict::Unknown),
            ("A txn w1=1; B txn w4=2; C txn r1=1 r2=nil; D txn r3=nil r4=2", Verdict::Valid),
        ] {
            let report = LongFork.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
        }
    }

    #[test]
    fn a_read_returns_only_what_may_have_been_written() {
        for (text, verdict, name) in [
            ("A txn w1=1 ?; C txn r1=1 r2=nil", Verdict::Valid, ""),
            ("A txn w1=1 !; C txn r1=1 r2=nil", Verdict::Invalid, "aborted read"),
            ("A txn w1=1; C txn r1=7 r2=nil", Verdict::Invalid, "garbage-read"),
            ("A txn w1=1; C txn r1=1 r2=1", Verdict::Invalid, "garbage-read"),
            ("A txn w1=1; C txn r1=7", Verdict::Invalid, "garbage-read"),
        ] {
            assert_checked(&LongFork, text, verdict, name);
        }
    }

    #[test]
    fn reads_of_lists_prove_nothing() {
        for history in [
            text::parse("A:[ax1]; B:[ay2]; C:[rx1 ry]; D:[rx ry2]").unwrap(),
            // Empty lists were read as nil.
            script("A txn r0=nil r1=nil; A txn a0=1; B txn a1=2"),
        ] {
            let report = LongFork.report(&history);
            assert_eq!((report.verdict, report.anomalies.len()), (Verdict::Unknown, 0), "{}", report.summary);
        }
    }

    #[test]
    fn comparing_neighbours_is_enough() {
        // Every set of up to four reads of three keys, against every pair.
        for code in 0..8usize.pow(4) {
            let reads: Vec<usize> = (0..4).map(|place| code >> (3 * place) & 7).collect();
            let word = |read: &usize| {
                let part = |key: usize| format!("r{key}={}", if read >> key & 1 == 1 { "1" } else { "nil" });
                format!("C txn {}", (0..3).map(part).collect::<Vec<_>>().join(" "))
            };
            let text = reads.iter().map(word).collect::<Vec<_>>().join("; ");
            let text = format!("A txn w0=1; A txn w1=1; A txn w2=1; {text}");
            let comparable = reads.iter().all(|a| reads.iter().all(|b| a & b == *a || a & b == *b));
            let expected = if comparable { Verdict::Valid } else { Verdict::Invalid };
            assert_eq!(LongFork.report(&script(&text)).verdict, expected, "{text}");
        }
    }
}
