//! Checks that reads of a counter are within bounds.
//!
//! A read must lie between the sum of increments that certainly counted when it began, and the sum of those that may
//! have counted when it ended. These are the semantics of Jepsen's `counter` checker, for increments of either sign.
//! In addition, as long as no decrement was invoked, a read that begins after another ended must not return less.
//!
//! Both rules are necessary, but not sufficient; the model `exact-counter` decides linearizability. Takes O(n log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, Reply};

/// Checks that each read of a counter lies between the smallest and the largest possible sum of the increments.
#[derive(Debug, Clone, Copy, Default)]
pub struct CounterBounds;

/// The sum of amounts over the history. It is exact, because later amounts may bring a large sum back into 64 bits.
#[derive(Default)]
struct Sum {
    /// The index of each event and the sum up to it.
    steps: Vec<(usize, i128)>,
}

impl Sum {
    fn of(mut steps: Vec<(usize, i128)>) -> Sum {
        steps.sort_unstable_by_key(|(index, _)| *index);
        let mut sum = 0;
        for (_, amount) in &mut steps {
            sum += *amount;
            *amount = sum;
        }
        Sum { steps }
    }

    fn before(&self, index: usize) -> i128 {
        let count = self.steps.partition_point(|(at, _)| *at < index);
        count.checked_sub(1).map_or(0, |last| self.steps[last].1)
    }
}

/// The increments of one counter, by sign: those that certainly count from their return on, and those that may count
/// from their invocation on.
struct Increments<'h> {
    certain: [Sum; 2],
    possible: [Sum; 2],
    /// Increments that failed, but may have taken effect all the same: call, amount and failure reason.
    unclear: Vec<(usize, i128, &'h str)>,
    /// The first call that may have decreased the counter.
    shrinks: Option<usize>,
}

impl<'h> Increments<'h> {
    fn of(ops: &[Op<'h>]) -> Increments<'h> {
        let (mut certain, mut possible, mut unclear) = ([vec![], vec![]], [vec![], vec![]], vec![]);
        for op in ops {
            let Call::Increment { by, .. } = op.call else { continue };
            let (sign, by) = (usize::from(*by < 0), i128::from(*by));
            unclear.extend(hints::ambiguous_failure(op.outcome).map(|reason| (op.invoked, by, reason)));
            if !op.outcome.is_fail() {
                possible[sign].push((op.invoked, by));
            }
            if let (true, Some(completed)) = (op.outcome.is_ok(), op.completed) {
                certain[sign].push((completed, by));
            }
        }
        let shrinks = possible[1].first().map(|(invoked, _)| *invoked);
        Increments { certain: certain.map(Sum::of), possible: possible.map(Sum::of), unclear, shrinks }
    }

    /// Returns the smallest and the largest possible result of a read with this invocation and return.
    fn bounds(&self, invoked: usize, completed: usize) -> (i128, i128) {
        let low = self.certain[0].before(invoked) + self.possible[1].before(completed);
        let high = self.possible[0].before(completed) + self.certain[1].before(invoked);
        (low, high)
    }

    /// Returns the failure reason of an increment, if increments that failed for such reasons explain a result out of
    /// bounds.
    fn explains(&self, completed: usize, count: i128, (low, high): (i128, i128)) -> Option<&'h str> {
        let before = || self.unclear.iter().filter(|(invoked, ..)| *invoked < completed);
        let of = |sign: i128| before().map(|(_, by, _)| *by).filter(move |by| by.signum() == sign);
        let (low, high) = (low + of(-1).sum::<i128>(), high + of(1).sum::<i128>());
        (low..=high).contains(&count).then(|| before().next().map(|(.., reason)| *reason))?
    }
}

impl Checker for CounterBounds {
    fn name(&self) -> &'static str {
        "counter"
    }

    /// The certain sum at the start of a read and the possible sum at its end depend only on earlier events.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let (mut anomalies, mut reads, mut widest) = (Vec::new(), 0, 0);
        for (key, ops) in history.by_key() {
            let increments = Increments::of(&ops);
            let mut seen = Vec::new();
            for op in &ops {
                let (Call::Count { .. }, Outcome::Ok(Reply::Count(count)), Some(completed)) =
                    (op.call, op.outcome, op.completed)
                else {
                    continue;
                };
                reads += 1;
                let (low, high) = increments.bounds(op.invoked, completed);
                widest = widest.max(high - low);
                seen.push((op.invoked, completed, *count));
                let sum = i128::from(*count);
                if sum < low || sum > high {
                    let hint = hints::misrecorded(increments.explains(completed, sum, (low, high)));
                    let possible = match low == high {
                        true => format!("its increments add up to {low}"),
                        false => format!("can only be between {low} and {high}"),
                    };
                    let explanation = format!("{key} was read as {count}, but {possible}.{hint}");
                    anomalies.push(Anomaly::new("out of bounds", key, explanation, [op.invoked, completed]));
                }
            }
            seen.retain(|(_, completed, _)| increments.shrinks.is_none_or(|shrinks| *completed < shrinks));
            backwards(key, &seen, &mut anomalies);
        }
        let unknown_reason = (reads == 0).then(|| hints::too_little("no read of a counter succeeded"));
        Report::conclude(
            self.name(),
            anomalies,
            unknown_reason,
            format!("{reads} reads are within their bounds"),
        )
        .measure("reads", reads)
        .measure("widest bounds", widest)
    }
}

/// Finds reads that return less than a read that had ended before they began. The reads must be in the order of their
/// invocation.
fn backwards(key: Key, reads: &[(usize, usize, i64)], anomalies: &mut Vec<Anomaly>) {
    let mut ended: Vec<&(usize, usize, i64)> = reads.iter().collect();
    ended.sort_unstable_by_key(|(_, completed, _)| *completed);
    let mut ended = ended.into_iter().peekable();
    let mut largest: Option<&(usize, usize, i64)> = None;
    for (invoked, completed, count) in reads {
        while let Some(read) = ended.next_if(|(_, end, _)| end < invoked) {
            largest = largest.filter(|largest| largest.2 >= read.2).or(Some(read));
        }
        if let Some((first, end, seen)) = largest.filter(|(_, _, seen)| seen > count) {
            let explanation = format!("{key} was read as {seen}, and by a read that began later as {count}.");
            let events = [*first, *end, *invoked, *completed];
            anomalies.push(Anomaly::new("counter went backwards", key, explanation, events));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn a_read_is_within_its_bounds_and_never_goes_back() {
        for (text, verdict, name) in [
            ("A inc 1 ok; B count 1", Verdict::Valid, ""),
            ("A inc 1 ok; B count 0", Verdict::Invalid, "out of bounds"),
            ("A inc 1 ?; B count 0; B count 1", Verdict::Valid, ""),
            ("A inc 1 fail; B count 1", Verdict::Invalid, "out of bounds"),
            ("A inc 5 ok (; B count 5; A )", Verdict::Valid, ""),
            ("A inc -2 ok; B count -2", Verdict::Valid, ""),
            ("A inc -2 ok; B count 0", Verdict::Invalid, "out of bounds"),
            ("A inc -2 ?; B count -2; B count 0", Verdict::Valid, ""),
            ("A inc 3 ok; A inc -2 ok (; B count 3; C count 1; A )", Verdict::Valid, ""),
            // Each read is within its bounds.
            ("A inc 1 ok (; B count 1; C count 0; A )", Verdict::Invalid, "counter went backwards"),
            (
                "A inc 1 ok (; B count 1; C count 0; A ); A inc -1 ok",
                Verdict::Invalid,
                "counter went backwards",
            ),
            ("A inc 1 ok (; B count 1; A ); A inc -1 ok (; C count 0; A )", Verdict::Valid, ""),
            // Not linearizable, but within the bounds.
            ("B count 0 (; A inc 1 ok; B ); C inc 1 ?; D count 2; E inc 1 ok; F count 2", Verdict::Valid, ""),
            ("A inc 1 ok", Verdict::Unknown, ""),
            ("", Verdict::Unknown, ""),
        ] {
            let report = CounterBounds.check(&script(text), &Budget::default());
            let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
            assert_eq!((report.verdict, names.join(",").as_str()), (verdict, name), "{text}");
        }
    }

    #[test]
    fn a_timeout_recorded_as_a_failure_gets_a_hint() {
        use history::{Event, FailReason, Outcome};
        for (count, reason, has_hint) in
            [(1, "timeout", true), (1, "duplicate-key", false), (7, "timeout", false)]
        {
            let mut history = History::new();
            for entry in script(&format!("A inc 1 fail; B count {count}")).entries() {
                let event = match &entry.event {
                    Event::Complete { process, outcome: Outcome::Fail(_) } => Event::Complete {
                        process: *process,
                        outcome: Outcome::Fail(FailReason::Other(reason.to_owned())),
                    },
                    event => event.clone(),
                };
                history.push(entry.time, event).unwrap();
            }
            let report = CounterBounds.check(&history, &Budget::default());
            assert_eq!(report.verdict, Verdict::Invalid);
            assert_eq!(report.anomalies[0].story.contains(":info (unknown)"), has_hint, "{count} {reason}");
        }
    }

    #[test]
    fn sums_may_exceed_64_bits_for_a_while() {
        for (count, verdict) in [(3, Verdict::Invalid), (i64::MAX, Verdict::Valid)] {
            let text = format!("A inc {0} ok; A inc {0} ok; A inc -{0} ok; B count {count}", i64::MAX);
            assert_eq!(CounterBounds.check(&script(&text), &Budget::default()).verdict, verdict, "{text}");
        }
    }
}
