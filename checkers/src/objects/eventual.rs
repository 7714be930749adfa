//! Checks that reads agree once there are no more changes.
//!
//! *Eventual consistency*: replicas converge after the last change (Vogels, *Eventually Consistent*, CACM
//! 52(1), 2009). Reads may be stale as long as there are changes, so only final reads count: those of the
//! final phase that were invoked after the last change was acknowledged. If no phases are recorded, the last
//! read of each process after that change counts; an earlier one may have come before the replicas converged.
//!
//! * A counter must show the sum of all acknowledged increments and of some of those with an unknown outcome.
//!   These may take effect between two reads, so later reads differ by a sum of them, or not at all.
//! * A set must contain every acknowledged element, and keep what a final read has shown.
//!
//! The semantics are those of Maelstrom's `g-counter` and `pn-counter`, which do not compare the reads with
//! one another. Takes O(n log n), and for counters time in the number of sums of unknown increments, which is
//! limited.

use crate::explanation::{hints, phrase};
use crate::objects::counter::sums::Sums;
use crate::objects::set::additions::{additions, impossible, set_reads};
use crate::objects::set::set_full::{SetFull, Tally};
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, Event, History, Key, Op, Outcome, Phase, ProcessId, Reply};
use std::collections::BTreeMap;

/// Checks that the final reads of a counter agree with each other and with the acknowledged increments.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EventualCounter;

/// Checks that the final reads of a set contain all acknowledged elements. Sets with removals are not
/// supported.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EventualSet;

/// The phases of a history.
struct Phases {
    /// The index of the event at which each phase begins, and that phase.
    starts: Vec<(usize, Phase)>,
}

impl Phases {
    fn of(history: &History) -> Phases {
        let mut starts = Vec::new();
        for (at, entry) in history.entries().iter().enumerate() {
            if let Event::Phase(phase) = entry.event {
                starts.push((at, phase));
            }
        }
        Phases { starts }
    }

    fn is_final(&self, at: usize) -> bool {
        let begun = self.starts.partition_point(|(begin, _)| *begin < at);
        matches!(self.starts[..begun].last(), Some((_, Phase::Final)))
    }

    /// Returns the final reads of one object.
    fn reads<'h>(&self, ops: &[Op<'h>]) -> Vec<Op<'h>> {
        let acked = ops.iter().filter(|op| !op.call.is_read() && op.outcome.is_ok());
        let settled = acked.filter_map(|op| op.completed).max();
        let reads = ops
            .iter()
            .copied()
            .filter(|op| op.call.is_read() && op.outcome.is_ok() && Some(op.invoked) > settled);
        // A run that has phases, but no final one, has ended before the replicas had to converge.
        if !self.starts.is_empty() {
            return reads.filter(|op| self.is_final(op.invoked)).collect();
        }
        let mut last: BTreeMap<ProcessId, Op<'h>> = BTreeMap::new();
        last.extend(reads.map(|op| (op.process, op)));
        let mut last: Vec<Op<'h>> = last.into_values().collect();
        last.sort_unstable_by_key(|op| op.invoked);
        last
    }
}

/// A value that final reads returned. Of these reads, `first` completed first, and `last` was invoked last.
struct FinalCount<'h> {
    count: i128,
    first: Op<'h>,
    last: Op<'h>,
}

impl EventualCounter {
    /// Returns the number of final reads, and whether all sums of the unknown increments were known.
    fn check_key(key: Key, phases: &Phases, ops: &[Op<'_>], anomalies: &mut Vec<Anomaly>) -> (usize, bool) {
        let mut certain = 0;
        let mut amounts: Vec<i64> = Vec::new();
        for op in ops {
            match (op.call, op.outcome) {
                (Call::Increment { by, .. }, Outcome::Ok(_)) => certain += i128::from(*by),
                (Call::Increment { by, .. }, Outcome::Unknown(_)) if *by != 0 => amounts.push(*by),
                _ => {}
            }
        }
        amounts.sort_unstable_by_key(|by| by.unsigned_abs());
        let mut unknown = Sums::new(amounts.iter().copied());
        for by in &amounts {
            unknown.add(*by);
        }

        let mut counts: BTreeMap<i128, FinalCount<'_>> = BTreeMap::new();
        let reads = phases.reads(ops);
        for op in &reads {
            let Outcome::Ok(Reply::Count(count)) = *op.outcome else { continue };
            let count = i128::from(count);
            let of = counts.entry(count).or_insert(FinalCount { count, first: *op, last: *op });
            if op.completed < of.first.completed {
                of.first = *op;
            }
            if op.invoked > of.last.invoked {
                of.last = *op;
            }
        }

        for of in counts.values().filter(|of| !unknown.has(of.count - certain)) {
            let explanation = format!(
                "The final value of {key} was read as {}, but the acknowledged increments add up to {certain}{}.",
                of.count,
                if amounts.is_empty() { "" } else { ", and no increments of unknown outcome fit" }
            );
            let events = [Some(of.first.invoked), of.first.completed].into_iter().flatten();
            anomalies.push(Anomaly::new("wrong count", key, explanation, events));
        }
        if anomalies.iter().all(|anomaly| anomaly.key != Some(key))
            && let Some(anomaly) = differing(key, &counts, &unknown)
        {
            anomalies.push(anomaly);
        }
        (reads.len(), unknown.is_exact)
    }
}

/// Finds two final reads with a difference that no unknown increment explains.
fn differing(key: Key, counts: &BTreeMap<i128, FinalCount<'_>>, unknown: &Sums) -> Option<Anomaly> {
    let pairs = counts.values().flat_map(|one| counts.values().map(move |other| (one, other)));
    let (one, other) = pairs
        .filter(|(one, other)| one.first.completed < Some(other.last.invoked))
        .find(|(one, other)| !unknown.has(other.count - one.count))?;
    let explanation = format!(
        "The final value of {key} was read as {}, and later as {}: the reads do not agree.",
        one.count, other.count
    );
    let events = [one.first, other.last].into_iter().flat_map(|op| [Some(op.invoked), op.completed]);
    Some(Anomaly::new("diverged", key, explanation, events.flatten()))
}

/// Returns the summary of a valid history, in which `unread` objects were changed but have no final read.
fn final_summary(reads: usize, unread: usize) -> String {
    let summary = format!("{reads} final reads agree with each other and with the acknowledged changes");
    if unread == 0 {
        summary
    } else {
        format!("{summary}; not checked: {unread} objects without a final read")
    }
}

/// Returns the report on a history with this many final `reads`.
fn conclude(checker: &str, anomalies: Vec<Anomaly>, reads: usize, summary: String) -> Report {
    let unknown_reason = (reads == 0).then(|| hints::ends_early("no read succeeded after the last change"));
    Report::conclude(checker, anomalies, unknown_reason, summary).measure("final reads", reads)
}

impl Checker for EventualCounter {
    fn name(&self) -> &'static str {
        "counter"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let phases = Phases::of(history);
        let mut anomalies = Vec::new();
        let mut reads = 0;
        let mut unread = 0;
        let mut inexact = 0;
        for (key, ops) in history.by_key() {
            let (count, is_exact) = EventualCounter::check_key(key, &phases, &ops, &mut anomalies);
            reads += count;
            if count == 0 && ops.iter().any(|op| matches!(op.call, Call::Increment { .. })) {
                unread += 1;
            }
            if count > 0 && !is_exact {
                inexact += 1;
            }
        }

        let mut summary = final_summary(reads, unread);
        if inexact > 0 {
            summary += &format!(
                "; {inexact} counters have so many possible sums that only their bounds were checked"
            );
        }
        conclude(self.name(), anomalies, reads, summary)
    }
}

impl Checker for EventualSet {
    fn name(&self) -> &'static str {
        "set"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut tally = Tally::default();
        let mut reads = 0;
        let mut unread = 0;
        let phases = Phases::of(history);
        for (key, ops) in history.by_key() {
            if let Some(unknown_reason) = phrase::removals(key, &ops) {
                return Report::unknown(self.name(), unknown_reason);
            }
            anomalies.extend(impossible(key, &additions(&ops), &set_reads(&ops)));
            let end = phases.reads(&ops);
            reads += end.len();
            if end.is_empty() && ops.iter().any(|op| matches!(op.call, Call::Add { .. })) {
                unread += 1;
            }
            let changes = ops.iter().copied().filter(|op| !op.call.is_read());
            let mut ops: Vec<Op<'_>> = changes.chain(end).collect();
            ops.sort_unstable_by_key(|op| op.invoked);
            SetFull { linearizable: true }.missing(key, &ops, history, &mut anomalies, &mut tally);
        }
        conclude(self.name(), anomalies, reads, final_summary(reads, unread))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{anomaly_names, events_of, script::script, spaced};
    use history::Time;

    /// Parses a history. Each `|` begins a final phase or ends it.
    fn history(text: &str) -> History {
        let mut events = Vec::new();
        for (place, part) in text.split('|').enumerate() {
            let phase = if place % 2 == 1 { Phase::Final } else { Phase::Main };
            events.extend((place > 0).then_some(Event::Phase(phase)));
            events.extend(events_of(&script(part)));
        }
        spaced(1, events)
    }

    fn checked(checker: &dyn Checker, text: &str) -> (Verdict, String) {
        let report = checker.report(&history(text));
        (report.verdict, anomaly_names(&report))
    }

    #[test]
    fn only_final_reads_of_a_counter_must_agree() {
        use Verdict::{Invalid, Unknown, Valid};
        for (text, verdict, name) in [
            ("A inc 2 ok; B count 0; | A count 2; B count 2", Valid, ""),
            ("A inc 2 ok; B count 7; | A count 2", Valid, ""),
            ("A inc 2 ok; | A count 2; B count 0", Invalid, "wrong count"),
            ("A inc 2 ok; | A count 3; B count 3", Invalid, "wrong count"),
            ("A inc 2 fail; | A count 2", Invalid, "wrong count"),
            ("A inc 2 ok; C inc -1 ?; | A count 1; B count 1", Valid, ""),
            // The unknown increment may take effect in between, but cannot be undone.
            ("A inc 2 ok; C inc 1 ?; | A count 2; B count 3", Valid, ""),
            ("A inc 2 ok; C inc 1 ?; | A count 3; B count 2", Invalid, "diverged"),
            ("A inc 2 ok; C inc 3 ?; | A count 4", Invalid, "wrong count"),
            ("A inc 2 ok; B count 2; |", Unknown, ""),
            // Only reads in a final phase count.
            ("A inc 2 ok; | A count 2; | B count 0; | B count 2", Valid, ""),
            ("A inc 2 ok; | A count 2; | B count 2; | B count 0", Invalid, "wrong count"),
            // A change during the final phase is the last change.
            ("A inc 2 ok; | A count 0; A inc 1 ok; A count 3", Valid, ""),
            // Without a final phase, the last read of each process counts.
            ("A inc 2 ok; B count 0; B count 2; A count 2", Valid, ""),
            ("A inc 2 ok; B count 0; A inc 1 ok; B count 3", Valid, ""),
            ("A inc 2 ok; A inc 3 ok; B count 4; A count 4", Invalid, "wrong count,"),
            ("B count 0; A inc 2 ok", Unknown, ""),
            ("", Unknown, ""),
        ] {
            let (found, names) = checked(&EventualCounter, text);
            assert_eq!((found, names.as_str()), (verdict, name.trim_end_matches(',')), "{text}");
        }
    }

    #[test]
    fn a_run_that_ends_before_its_final_phase_accuses_no_replica() {
        let mut history = History::new();
        history.push(Time(0), Event::Phase(Phase::Main)).unwrap();
        for entry in script("A inc 2 ok; B count 0; A@1 add 1 ok; B@1 elements []").entries() {
            history.push(entry.time, entry.event.clone()).unwrap();
        }
        assert_eq!(EventualCounter.report(&history).verdict, Verdict::Unknown);
        assert_eq!(EventualSet.report(&history).verdict, Verdict::Unknown);
    }

    #[test]
    fn the_summary_counts_objects_without_a_final_read() {
        let report = EventualCounter.report(&history("A inc 2 ok; A@1 inc 3 ok; | A count 2"));
        assert!(report.summary.ends_with("not checked: 1 objects without a final read"), "{report}");
    }

    #[test]
    fn amounts_are_added_exactly() {
        for (count, verdict) in [(i64::MAX, Verdict::Valid), (0, Verdict::Invalid)] {
            let text = format!("A inc {0} ok; A inc {0} ok; A inc -{0} ok; | A count {count}", i64::MAX);
            assert_eq!(checked(&EventualCounter, &text).0, verdict, "{text}");
        }
    }

    #[test]
    fn only_final_reads_of_a_set_must_be_complete() {
        use Verdict::{Invalid, Unknown, Valid};
        for (text, verdict, name) in [
            ("A add 1 ok; B elements []; | A elements [1]; B elements [1]", Valid, ""),
            ("A add 1 ok; B elements [1]; B elements []; | A elements [1]", Valid, ""),
            ("A add 1 ok; | A elements [1]; B elements []", Invalid, "lost element"),
            ("A add 1 ok; | A elements []; B elements [1]", Invalid, "stale element"),
            ("A add 1 ?; | B elements []; C elements [1]", Valid, ""),
            ("A add 1 ?; | B elements [1]; C elements []", Invalid, "lost element"),
            ("A add 1 ok; B elements [9]; | A elements [1]", Invalid, "unexpected element"),
            ("A add 1 ok; B elements [1]; |", Unknown, ""),
            ("A add 1 ok; B elements []; B elements [1]", Valid, ""),
            ("A add 1 ok; B elements []", Invalid, "lost element"),
        ] {
            let (found, names) = checked(&EventualSet, text);
            assert_eq!((found, names.as_str()), (verdict, name), "{text}");
        }
    }

    /// Returns whether some choice of when the unknown increments take effect explains the final reads.
    fn explained(sum: i64, unknown: &[i64], reads: &[i64]) -> bool {
        let Some((first, rest)) = reads.split_first() else { return true };
        (0..1usize << unknown.len()).any(|choice| {
            let (taken, left): (Vec<_>, Vec<_>) =
                unknown.iter().enumerate().partition(|(place, _)| choice >> place & 1 == 1);
            let now = sum + taken.iter().map(|(_, by)| **by).sum::<i64>();
            let left: Vec<i64> = left.into_iter().map(|(_, by)| *by).collect();
            now == *first && explained(now, &left, rest)
        })
    }

    #[test]
    fn reads_that_some_order_explains_are_valid() {
        let mut invalid = 0;
        let mut missed = 0;
        for code in 0..3usize.pow(6) {
            let digit = |place: u32| (code / 3usize.pow(place) % 3) as i64;
            let unknown = [digit(0) - 1, digit(1) + 1, -digit(2)];
            let reads = [digit(3), digit(4), digit(5)];
            let changes =
                unknown.iter().enumerate().map(|(at, by)| format!("{} inc {by} ?", ["C", "D", "E"][at]));
            let final_reads = reads.iter().map(|count| format!("B count {count}"));
            let parts: Vec<String> = changes.chain(["A inc 1 ok; |".to_owned()]).chain(final_reads).collect();
            let text = parts.join("; ").replace("|;", "|");
            let valid = checked(&EventualCounter, &text).0 == Verdict::Valid;
            let expected = explained(1, &unknown, &reads);
            assert!(valid || !expected, "{text}");
            invalid += usize::from(!valid);
            missed += usize::from(valid && !expected);
        }
        assert!(invalid > 100 && missed < invalid, "{invalid} found, {missed} missed");
    }
}
