//! Monotonic timestamps: a row must not have an earlier timestamp than one that was added before it.
//!
//! Clients add rows, and the system gives each a timestamp. At the end all rows are read with their
//! timestamps. If the addition of one row had returned before that of another began, the timestamps must be
//! in this order or equal; no acknowledged row may be lost, and none may appear twice. An addition of unknown
//! outcome, such as one that was retried without an answer, may take effect at any later time, so its row may
//! have any later timestamp. Concurrent additions may take effect in any order.
//!
//! In CockroachDB's test `monotonic`, each transaction reads the largest value and adds the next one. So its
//! values show the order of the additions, also of concurrent ones. The reader of such histories puts the
//! additions in this order.
//!
//! A wrong timestamp is often caused by a skewed clock: compare the anomaly with the clock faults of that
//! time. Takes O(n log n) time.

use crate::explanation::hints;
use crate::explanation::phrase::removals;
use crate::unwritten::unwritten_reads;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, CallKind, History, Key, Op, Value};
use std::collections::BTreeMap;

/// Checks that the timestamps that the system gave to the rows of a table agree with the order in which the
/// rows were added, and that no acknowledged row is lost. Uses the last read of all rows: a [`Call::Watch`]
/// with `after: 0`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Monotonic;

/// The interval in which a row was added, as indices of events in the history.
#[derive(Debug, Clone, Copy)]
struct Addition {
    /// The event with which the addition began.
    began: usize,
    /// The event by which the row had certainly been added; `None` if that is unknown.
    ended: Option<usize>,
}

/// A row that the last read returned.
#[derive(Debug, Clone, Copy)]
struct Row {
    stamp: u64,
    value: Value,
    addition: Addition,
}

impl Checker for Monotonic {
    fn name(&self) -> &'static str {
        "monotonic"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut row_count = 0;
        let mut checked_rows = 0;
        let mut reads = 0;
        let mut removed = None;
        for (key, ops) in history.by_key() {
            if let Some(why) = removals(key, &ops) {
                removed = Some(why);
                continue;
            }
            let read = ops.iter().rev().find_map(|op| match op.call {
                Call::Watch { after: 0, .. } => Some((op, op.outcome.changes()?)),
                _ => None,
            });
            let Some((read, rows)) = read else { continue };
            reads += 1;
            row_count += rows.len();
            let additions = additions(&ops);
            let sorted = sorted_rows(rows, &additions);
            checked_rows += sorted.len();
            for [first, second] in out_of_order(&sorted) {
                let explanation = format!(
                    "{} has the timestamp {}, before {}, the timestamp of {}, which had been added before the addition \
                     of {} began.",
                    first.value, first.stamp, second.stamp, second.value, first.value
                );
                let began = [first.addition.began, second.addition.began];
                anomalies.push(anomaly("stamps out of order", key, explanation, read, &began));
            }

            // Look for rows that are duplicated or lost.
            let mut copies: BTreeMap<Value, usize> = BTreeMap::new();
            for (_, value) in rows {
                *copies.entry(*value).or_default() += 1;
            }
            for (value, count) in copies.iter().filter(|(_, count)| **count > 1) {
                anomalies.push(anomaly(
                    "duplicate row",
                    key,
                    format!("{value} appears {count} times."),
                    read,
                    &[],
                ));
            }
            for op in ops.iter().filter(|op| op.completed < Some(read.invoked)) {
                let Call::Add { value, .. } = op.call else { continue };
                if op.outcome.is_ok() && !copies.contains_key(value) {
                    let explanation = format!("{value} was acknowledged, but is missing.");
                    anomalies.push(anomaly("lost row", key, explanation, read, &[op.invoked]));
                }
            }
        }
        anomalies.extend(unwritten_reads(history, &[CallKind::Watch]));

        let unknown_reason = match (reads, checked_rows) {
            _ if removed.is_some() => removed,
            (0, _) => Some(hints::too_little("no read of all rows succeeded")),
            (_, 0) if row_count > 0 => {
                Some(hints::too_little("the history contains no addition of these rows"))
            }
            _ => None,
        };
        let mut summary = format!("{checked_rows} rows in the order of their timestamps");
        if row_count > checked_rows {
            summary += &format!(
                "; not checked: the order of {} more, whose addition is not known",
                row_count - checked_rows
            );
        }
        Report::conclude(self.name(), anomalies, unknown_reason, summary).measure("rows", row_count)
    }
}

/// Creates an anomaly with the events of the last `read` and the invocations of some `additions`.
fn anomaly(name: &str, key: Key, explanation: String, read: &Op<'_>, additions: &[usize]) -> Anomaly {
    let events = [read.invoked].into_iter().chain(read.completed).chain(additions.iter().copied());
    Anomaly::new(name, key, explanation, events)
}

/// Returns when each row was added, unless its addition failed. `ops` must be in the order of their
/// invocations.
fn additions(ops: &[Op<'_>]) -> BTreeMap<Value, Addition> {
    let mut additions: BTreeMap<Value, Addition> = BTreeMap::new();
    for op in ops.iter().filter(|op| !op.outcome.is_fail()) {
        let Call::Add { value, .. } = op.call else { continue };
        let ended = if op.outcome.is_ok() { op.completed } else { None };
        let addition = additions.entry(*value).or_insert(Addition { began: op.invoked, ended });
        // If a row was added several times, each of them may have given it its timestamp.
        addition.ended = match (addition.ended, ended) {
            (Some(one), Some(other)) => Some(one.max(other)),
            _ => None,
        };
    }
    additions
}

/// Returns the rows with a recorded addition, sorted by timestamp.
fn sorted_rows(rows: &[(u64, Value)], additions: &BTreeMap<Value, Addition>) -> Vec<Row> {
    let mut sorted = Vec::new();
    for &(stamp, value) in rows {
        if let Some(&addition) = additions.get(&value) {
            sorted.push(Row { stamp, value, addition });
        }
    }
    sorted.sort_unstable_by_key(|row| (row.stamp, row.value));
    sorted
}

/// Returns pairs of rows with timestamps in the wrong order: the first has the earlier one, but the second
/// had been added before the addition of the first began. `sorted` must be sorted by timestamp. No row is the
/// first of several pairs.
fn out_of_order(sorted: &[Row]) -> Vec<[Row; 2]> {
    let mut found: Vec<[Row; 2]> = Vec::new();
    // Of the rows with earlier timestamps, the one whose addition began last.
    let mut latest: Option<Row> = None;
    for equal in sorted.chunk_by(|one, other| one.stamp == other.stamp) {
        if let Some(first) = latest {
            let reported = found.last().is_some_and(|pair| pair[0].value == first.value);
            let second =
                equal.iter().find(|row| row.addition.ended.is_some_and(|ended| ended < first.addition.began));
            if !reported && let Some(second) = second {
                found.push([first, *second]);
            }
        }
        latest = latest.into_iter().chain(equal.iter().copied()).max_by_key(|row| row.addition.began);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::assert_checked;
    use crate::testing::cases::cases;
    use history::{Event, NodeId, Outcome, ProcessId, Reply, Rng, Time, UnknownReason};

    #[test]
    fn timestamps_order_the_rows() {
        for (text, verdict, name) in [
            ("A add 1 ok; A add 2 ok; B watch 0 [10:1 20:2]", Verdict::Valid, ""),
            ("A add 1 ok; A add 2 ok; B watch 0 [20:2 10:1]", Verdict::Valid, ""),
            ("A add 1 ok; A add 2 ok; B watch 0 [20:1 10:2]", Verdict::Invalid, "stamps out of order"),
            // Rows with equal timestamps may be returned in any order.
            ("A add 1 ok; A add 2 ok; B watch 0 [10:1 10:2]", Verdict::Valid, ""),
            ("A add 1 ok; A add 2 ok; B watch 0 [10:2 10:1]", Verdict::Valid, ""),
            (
                "A add 1 ok; A add 2 ok; A add 3 ok; B watch 0 [10:3 10:1 20:2]",
                Verdict::Invalid,
                "stamps out of order",
            ),
            ("A add 1 ok; A add 2 ok; B watch 0 [10:1]", Verdict::Invalid, "lost row"),
            ("A add 1 ok; B watch 0 [10:1 11:1]", Verdict::Invalid, "duplicate row"),
            ("A add 1 fail; B watch 0 [10:1]", Verdict::Invalid, "aborted read"),
            ("A add 1 fail; A add 1 ok; B watch 0 [10:1]", Verdict::Valid, ""),
            ("A add 1 fail; A add 1 ?; B watch 0 [10:1]", Verdict::Valid, ""),
            ("A add 1 ?; B watch 0 [10:1]", Verdict::Valid, ""),
            // The first addition was retried without an answer, and took effect late.
            ("A add 1 ?; B add 2 ok; B watch 0 [10:2 20:1]", Verdict::Valid, ""),
            (
                "A add 1 ?; B add 2 ok; B add 3 ok; B watch 0 [10:3 20:1 30:2]",
                Verdict::Invalid,
                "stamps out of order",
            ),
            ("A add 1 ok (; B add 2 ok; A ); B watch 0 [10:2 20:1]", Verdict::Valid, ""),
            // The order of the additions counts, not the size of the numbers.
            ("A add 2 ok; A add 1 ok; B watch 0 [10:2 20:1]", Verdict::Valid, ""),
            ("A add 2 ok; A add 1 ok; B watch 0 [10:1 20:2]", Verdict::Invalid, "stamps out of order"),
            ("A add 1 ok; B watch 0 [10:1 20:7]", Verdict::Invalid, "garbage-read"),
            ("A write 1 ok; B watch 0 [10:1]", Verdict::Unknown, ""),
            ("A add 1 ok; A remove 1 ok; B watch 0 []", Verdict::Unknown, ""),
            ("A add 1 ok", Verdict::Unknown, ""),
        ] {
            assert_checked(&Monotonic, text, verdict, name);
        }
    }

    /// Returns whether these rows can have been added one after the other, each between the beginning and the
    /// end of its addition, so that no later one has an earlier timestamp.
    fn has_order(rows: &[Row]) -> bool {
        let can_precede = |row: &Row, other: &Row| {
            row.stamp <= other.stamp && other.addition.ended.is_none_or(|ended| row.addition.began < ended)
        };
        let is_first = |next: usize| rows.iter().all(|other| can_precede(&rows[next], other));
        let rest = |next: usize| [&rows[..next], &rows[next + 1..]].concat();
        rows.is_empty() || (0..rows.len()).any(|next| is_first(next) && has_order(&rest(next)))
    }

    /// Random additions of single clients, some of unknown outcome, and a read of the rows with random
    /// timestamps.
    fn random(rng: &mut Rng) -> (History, Vec<Row>) {
        let mut history = History::new();
        let mut rows = Vec::<Row>::new();
        let mut open = Vec::new();
        let mut push = |event| {
            let index = history.len();
            history.push(Time(index as u64), event).unwrap();
            index
        };
        let node = NodeId(1);
        for _ in 0..rng.between(4, 12) {
            if open.is_empty() || rng.below(2) == 0 {
                let place = rows.len();
                let value = Value(rows.len() as i64);
                let call = Call::Add { key: Key(0), value };
                let began = push(Event::Invoke { process: ProcessId(place as u32), node, call });
                let stamp = began as u64 + rng.below(12);
                rows.push(Row { stamp, value, addition: Addition { began, ended: None } });
                open.push(place);
                continue;
            }
            let place = open.swap_remove(rng.below(open.len() as u64) as usize);
            let is_known = rng.below(4) > 0;
            let outcome =
                if is_known { Outcome::Ok(Reply::Done) } else { Outcome::Unknown(UnknownReason::Timeout) };
            let ended = push(Event::Complete { process: ProcessId(place as u32), outcome });
            rows[place].addition.ended = is_known.then_some(ended);
        }
        rows.retain(|row| row.addition.ended.is_some() || rng.below(2) == 0);
        let process = ProcessId(99);
        push(Event::Invoke { process, node, call: Call::Watch { key: Key(0), after: 0 } });
        let read = rows.iter().map(|row| (row.stamp, row.value)).collect();
        push(Event::Complete { process, outcome: Outcome::Ok(Reply::Changes(read)) });
        (history, rows)
    }

    #[test]
    fn the_verdict_agrees_with_brute_force() {
        let mut invalid = 0;
        for seed in 0..cases(6_000) {
            let (history, rows) = random(&mut Rng::new(seed));
            let report = Monotonic.report(&history);
            let expected = if has_order(&rows) { Verdict::Valid } else { Verdict::Invalid };
            assert_eq!(report.verdict, expected, "seed {seed}: {rows:#?}: {report}");
            invalid += u64::from(expected == Verdict::Invalid);
        }
        let some = cases(6_000) / 20;
        assert!(invalid > some && invalid < cases(6_000) - some, "{invalid} were invalid");
    }
}
