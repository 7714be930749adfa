//! Insert order: a read that returns a later insert must return the earlier ones, too.
//!
//! * By real time: if an element was acknowledged before the addition of another began, no read may return
//!   the second without the first. Strict serializability guarantees this, serializability does not: Jepsen's
//!   `causal-reverse` (CockroachDB's `comments`).
//! * By session: if a process added one element before another, no read may return the second without the
//!   first: CockroachDB's `sequential`.
//!
//! The checker accepts two forms of history. In the first, elements are added to a set one by one (Jepsen's
//! workload calls this a write), and the set is read as a whole. In the second, each insert is a key that one
//! transaction writes, and other transactions read several keys at once.
//!
//! An element *requires* the additions that a read must also return if it returns that element. If the
//! acknowledged additions are sorted by their completion, each element requires a prefix of them. So one
//! prefix length per element and one pass over each read are enough: O(n log n) time, plus the size of the
//! reads.

use crate::explanation::hints;
use crate::explanation::phrase::{removals, written_twice};
use crate::unwritten::unwritten_reads;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, CallKind, History, Key, Mop, MopResult, Op, Outcome, ProcessId, Reply, Value};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Which inserts count as earlier than another one. A read that returns an insert must also return all
/// earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Earlier {
    /// Real time: an insert is earlier if it was acknowledged before the other one was invoked.
    #[default]
    RealTime,
    /// Session order: as [`RealTime`](Earlier::RealTime), but only for inserts of the same process.
    Session,
}

/// Checks that every read which returns an insert also returns all earlier ones. An insert adds an element to
/// a set, or is the only write of a key, by a transaction.
#[derive(Debug, Clone, Copy, Default)]
pub struct InsertOrder {
    /// Which inserts count as earlier: by real time, or only those of the same process.
    pub earlier: Earlier,
}

/// An addition that was acknowledged or may have taken effect.
#[derive(Debug, Clone, Copy)]
struct Addition {
    value: Value,
    process: ProcessId,
    invoked: usize,
    /// The index of the completion, if the addition was acknowledged.
    acked: Option<usize>,
}

impl Addition {
    fn new(value: Value, op: &Op<'_>) -> Addition {
        let acked = if op.outcome.is_ok() { op.completed } else { None };
        Addition { value, process: op.process, invoked: op.invoked, acked }
    }
}

impl Checker for InsertOrder {
    fn name(&self) -> &'static str {
        match self.earlier {
            Earlier::RealTime => "insert-order by real time",
            Earlier::Session => "insert-order by session",
        }
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut reads = 0;
        let mut unknown_reason = None;
        // Check the inserts that add elements to a set.
        for (key, ops) in history.by_key() {
            if let Some(why) = removals(key, &ops) {
                unknown_reason = Some(why);
                continue;
            }
            let additions: Vec<Addition> = ops.iter().filter_map(addition).collect();
            let chains = self.chains(&additions);
            for op in &ops {
                let (Call::Elements { .. }, Outcome::Ok(Reply::List(present))) = (op.call, op.outcome) else {
                    continue;
                };
                reads += 1;
                let present: BTreeSet<Value> = present.iter().copied().collect();
                anomalies.extend(chains.iter().filter_map(|chain| missing_insert(key, chain, &present, op)));
            }
        }
        // Check the inserts that are keys written by transactions.
        match Inserted::of(history) {
            Ok(inserted) => {
                for (op, results) in history.ops().filter_map(reading) {
                    reads += 1;
                    if let Some(anomaly) = inserted.missing_insert(self.earlier, &op, &results) {
                        anomalies.push(anomaly);
                    }
                }
            }
            Err(why) => unknown_reason = Some(why),
        }
        anomalies.extend(unwritten_reads(history, &[CallKind::Elements, CallKind::Txn]));
        if reads == 0 && unknown_reason.is_none() {
            unknown_reason = Some(hints::too_little("no read succeeded"));
        }
        let summary = format!("{reads} reads returned no element without the earlier ones");
        Report::conclude(self.name(), anomalies, unknown_reason, summary).measure("reads", reads)
    }
}

/// A group of additions that must become visible in order.
struct Chain<'a> {
    /// The acknowledged additions, sorted by completion.
    acked: Vec<&'a Addition>,
    /// Additions, each with the length of the prefix of `acked` that it requires.
    required: Vec<(&'a Addition, usize)>,
}

fn addition(op: &Op<'_>) -> Option<Addition> {
    let (Call::Add { value, .. } | Call::Write { value, .. }) = op.call else { return None };
    if op.outcome.is_fail() {
        return None;
    }
    Some(Addition::new(*value, op))
}

impl InsertOrder {
    /// Groups the additions that must become visible in order: all together, or those of each process.
    fn chains<'a>(&self, additions: &'a [Addition]) -> Vec<Chain<'a>> {
        let mut groups: BTreeMap<Option<ProcessId>, Vec<&Addition>> = BTreeMap::new();
        for addition in additions {
            let group = if self.earlier == Earlier::Session { Some(addition.process) } else { None };
            groups.entry(group).or_default().push(addition);
        }
        let origins = self.origins(additions);

        let mut chains = Vec::new();
        for group in groups.into_values() {
            let mut acked: Vec<&Addition> = group.iter().copied().filter(|one| one.acked.is_some()).collect();
            acked.sort_unstable_by_key(|one| one.acked);
            let mut required = Vec::new();
            for addition in group {
                if origins.get(&addition.value) == Some(&Some(addition.invoked)) {
                    let count = acked.partition_point(|other| other.acked < Some(addition.invoked));
                    required.push((addition, count));
                }
            }
            chains.push(Chain { acked, required });
        }
        chains
    }

    /// Returns the invocation of the first addition of each value. A value that was added again, such as
    /// after a timeout, may be visible since its first addition, which requires the fewest others. In session
    /// order, `None` if several processes added the value: it is unknown which of these additions a read saw.
    fn origins(&self, additions: &[Addition]) -> BTreeMap<Value, Option<usize>> {
        let mut first: BTreeMap<Value, &Addition> = BTreeMap::new();
        let mut origins = BTreeMap::new();
        for addition in additions {
            let first = first.entry(addition.value).or_insert(addition);
            let is_clear = self.earlier == Earlier::RealTime || first.process == addition.process;
            let origin = origins.entry(addition.value).or_insert(Some(first.invoked));
            if !is_clear {
                *origin = None;
            }
        }
        origins
    }
}

/// Reports the first element that a read lacks although it returned one that requires it.
fn missing_insert(key: Key, chain: &Chain<'_>, present: &BTreeSet<Value>, read: &Op<'_>) -> Option<Anomaly> {
    let (missed, earlier) = chain.acked.iter().enumerate().find(|(_, one)| !present.contains(&one.value))?;
    let requiring = chain.required.iter().filter(|(one, _)| present.contains(&one.value));
    let (later, _) = requiring.max_by_key(|(_, count)| *count).filter(|(_, count)| *count > missed)?;
    let a = earlier.value;
    let b = later.value;
    let explanation = format!(
        "A read of {key} returned {b} but not {a}, which was acknowledged before the addition of {b} began."
    );
    let events =
        [earlier.invoked, later.invoked, read.invoked].into_iter().chain(earlier.acked).chain(read.completed);
    Some(Anomaly::new("insert seen without an earlier one", key, explanation, events))
}

/// Returns the transaction and the keys that it read, each with whether the read found a value. Returns
/// `None` unless the transaction succeeded, read several keys and did nothing else.
fn reading(op: Op<'_>) -> Option<(Op<'_>, Vec<(Key, bool)>)> {
    let (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) = (op.call, op.outcome) else { return None };
    let mut keys = Vec::new();
    for (mop, result) in mops.iter().zip(results) {
        match (mop, result) {
            (Mop::Read { key }, MopResult::Value(value)) => keys.push((*key, value.is_some())),
            (Mop::Read { key }, MopResult::List(values)) => keys.push((*key, !values.is_empty())),
            _ => return None,
        }
    }
    if keys.len() > 1 { Some((op, keys)) } else { None }
}

/// Keys that were written by transactions, each exactly once.
struct Inserted(BTreeMap<Key, Addition>);

impl Inserted {
    /// Fails if a key was written twice: a read does not show which of the writes it saw.
    fn of(history: &History) -> Result<Inserted, String> {
        let mut inserted = BTreeMap::new();
        for op in history.ops().filter(|op| !op.outcome.is_fail()) {
            let Call::Txn { mops } = op.call else { continue };
            for mop in mops {
                let (Mop::Write { key, value } | Mop::Append { key, value }) = mop else { continue };
                match inserted.entry(*key) {
                    Entry::Vacant(entry) => {
                        entry.insert(Addition::new(*value, &op));
                    }
                    Entry::Occupied(other) => {
                        let why = written_twice(*key, other.get().invoked, op.invoked);
                        return Err(format!("{why}: a read does not show which of the writes it saw"));
                    }
                }
            }
        }
        Ok(Inserted(inserted))
    }

    /// Reports a key that a read returned as unwritten although it returned one that was written later.
    fn missing_insert(&self, earlier: Earlier, read: &Op<'_>, results: &[(Key, bool)]) -> Option<Anomaly> {
        let mut groups: BTreeMap<Option<ProcessId>, [Option<(Key, Addition)>; 2]> = BTreeMap::new();
        for &(key, present) in results {
            let Some(addition) = self.0.get(&key) else { continue };
            let group = if earlier == Earlier::Session { Some(addition.process) } else { None };
            let [missed, latest] = groups.entry(group).or_default();
            // The missing key that was acknowledged first, and the visible key with the latest write.
            match (present, addition.acked) {
                (true, _) if latest.is_none_or(|(_, last)| last.invoked < addition.invoked) => {
                    *latest = Some((key, *addition));
                }
                (false, Some(acked)) if missed.is_none_or(|(_, first)| first.acked > Some(acked)) => {
                    *missed = Some((key, *addition));
                }
                _ => {}
            }
        }
        groups.into_values().find_map(|[missed, latest]| {
            let (a, missing) = missed?;
            let (b, visible) = latest?;
            let acked = missing.acked.filter(|acked| *acked < visible.invoked)?;
            let explanation = format!(
                "A read returned {b} as written but not {a}, though {a} was acknowledged before the write of {b} began."
            );
            let events =
                [missing.invoked, acked, visible.invoked, read.invoked].into_iter().chain(read.completed);
            Some(Anomaly::new("insert seen without an earlier one", a, explanation, events))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn a_read_of_the_later_element_contains_the_earlier_one() {
        use Earlier::{RealTime, Session};
        for (text, real_time, session) in [
            ("A add 1 ok; B add 2 ok; C elements [1 2]", Verdict::Valid, Verdict::Valid),
            ("A add 1 ok; B add 2 ok; C elements [2]", Verdict::Invalid, Verdict::Valid),
            ("A add 1 ok; A add 2 ok; C elements [2]", Verdict::Invalid, Verdict::Invalid),
            ("A add 1 ok; A add 2 ok; C elements [1]", Verdict::Valid, Verdict::Valid),
            ("A add 1 ok (; B add 2 ok; A ); C elements [2]", Verdict::Valid, Verdict::Valid),
            ("A add 1 ?; B add 2 ok; C elements [2]", Verdict::Valid, Verdict::Valid),
            ("A add 1 fail; A add 2 ok; C elements [2]", Verdict::Valid, Verdict::Valid),
            ("A add 1 ok; B add 2 ?; C elements [2]", Verdict::Invalid, Verdict::Valid),
            // The first of two equal additions may have taken effect before the other element was added.
            ("A add 2 ?; B add 1 ok; C add 2 ok; D elements [2]", Verdict::Valid, Verdict::Valid),
            ("A add 1 ok; A add 2 ok; B add 2 ok; C elements [2]", Verdict::Invalid, Verdict::Valid),
            ("A add 1 ok; A add 2 ok; A add 2 ok; C elements [2]", Verdict::Invalid, Verdict::Invalid),
            ("A add 1 fail; C elements [1]", Verdict::Invalid, Verdict::Invalid),
            ("A txn w1=1; C txn r1=7 r2=nil", Verdict::Invalid, Verdict::Invalid),
            ("A add 1 ok", Verdict::Unknown, Verdict::Unknown),
            // The earlier element was removed.
            ("A add 1 ok; A add 2 ok; A remove 1 ok; C elements [2]", Verdict::Unknown, Verdict::Unknown),
            // Jepsen's causal-reverse writes.
            ("A write 1 ok; B write 2 ok; C elements [1 2]", Verdict::Valid, Verdict::Valid),
            ("A write 1 ok; B write 2 ok; C elements [2]", Verdict::Invalid, Verdict::Valid),
            ("A write 1 ok; A write 2 ok; C elements [2]", Verdict::Invalid, Verdict::Invalid),
            ("A write 1 ok; A write 2 ok; C elements []", Verdict::Valid, Verdict::Valid),
            // Each key is an object of its own.
            ("A@1 write 1 ok; A@2 write 2 ok; C@2 elements [2]", Verdict::Valid, Verdict::Valid),
            // Keys that transactions write once.
            ("A txn w1=1; B txn w2=1; C txn r1=1 r2=1", Verdict::Valid, Verdict::Valid),
            ("A txn w1=1; B txn w2=1; C txn r1=nil r2=1", Verdict::Invalid, Verdict::Valid),
            ("A txn w1=1; A txn w2=1; C txn r1=nil r2=1", Verdict::Invalid, Verdict::Invalid),
            ("A txn w1=1 ?; B txn w2=1; C txn r1=nil r2=1", Verdict::Valid, Verdict::Valid),
            ("A txn w1=1 !; B txn w2=1; C txn r1=nil r2=1", Verdict::Valid, Verdict::Valid),
            ("A txn w1=1; B txn w2=1; C txn r1=1 r2=nil", Verdict::Valid, Verdict::Valid),
            ("A txn w1=1; A txn w1=2; B txn w2=1; C txn r1=nil r2=1", Verdict::Unknown, Verdict::Unknown),
        ] {
            for (earlier, verdict) in [(RealTime, real_time), (Session, session)] {
                let report = InsertOrder { earlier }.report(&script(text));
                assert_eq!(report.verdict, verdict, "{text}, {earlier:?}: {}", report.summary);
            }
        }
    }

    #[test]
    fn a_transaction_that_writes_a_key_twice_is_named_once() {
        let checkers: [&dyn Checker; 2] = [&InsertOrder::default(), &crate::LongFork];
        for checker in checkers {
            for (text, why) in [
                ("A txn w1=1 w1=2; B txn r1=2 r2=nil", "k1 is written twice by the transaction of event 0:"),
                ("A txn w1=1; A txn w1=2; B txn r1=2 r2=nil", "k1 is written twice, by events 0 and 2:"),
            ] {
                let report = checker.report(&script(text));
                assert!(report.summary.starts_with(why), "{}: {}", checker.name(), report.summary);
            }
        }
    }

    /// Tests every read of three keys that are written one after the other, or some of them concurrently.
    #[test]
    fn reads_of_keys_agree_with_the_definition() {
        for code in 0..1usize << 6 {
            // A write that stays open is acknowledged only after all writes began.
            let open = |key: usize| code >> (3 + key) & 1 == 1;
            let results = |key: usize| code >> key & 1 == 1;
            let process = |key: usize| ["A", "B", "C"][key];
            let mut lines: Vec<String> = Vec::new();
            lines
                .extend((0..3).map(|key| {
                    format!("{} txn w{key}=1{}", process(key), if open(key) { " (" } else { "" })
                }));
            lines.extend((0..3).filter(|key| open(*key)).map(|key| format!("{} )", process(key))));
            let read = |key: usize| format!("r{key}={}", if results(key) { "1" } else { "nil" });
            lines.push(format!("D txn {}", (0..3).map(read).collect::<Vec<_>>().join(" ")));
            let missing_insert =
                |one: usize, other: usize| one < other && !open(one) && !results(one) && results(other);
            let wrong = (0..3).any(|one| (0..3).any(|other| missing_insert(one, other)));
            let report = InsertOrder::default().report(&script(&lines.join("; ")));
            let expected = if wrong { Verdict::Invalid } else { Verdict::Valid };
            assert_eq!(report.verdict, expected, "{lines:?}: {}", report.summary);
        }
    }
}
