//! Checks each result of a counter against the increments that can have counted.
//!
//! A read must lie between the sum of increments that certainly counted when it began, and the sum of those
//! that may have counted when it ended. These are the semantics of Jepsen's `counter` checker, for increments
//! of either sign. As in Maelstrom's `pn-counter`, some of the uncertain increments must also add up to it.
//! In addition, as long as no decrement was invoked, a read that begins after another ended must not return
//! less.
//!
//! These rules are necessary, but not sufficient; the model `exact-counter` decides linearizability. Takes
//! O(n log n), because the search for sums has a limited number of steps for each operation.

use super::sums::Sums;
use crate::explanation::hints;
use crate::objects::sweep::with_greatest_before;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, Reply};
use std::collections::BTreeMap;

/// Checks that each read of a counter is a sum of the increments that can have counted by then.
#[derive(Debug, Clone, Copy, Default)]
pub struct CounterBounds;

/// Checks like [`CounterBounds`], and also the sums that increments returned. Such an increment counts as
/// atomic.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CounterResults;

/// The steps that the search for sums may take at first.
const INITIAL_STEPS: usize = 1 << 22;
/// The steps that the search for sums gains with each result.
const STEPS_PER_RESULT: usize = 1 << 9;

/// The indexes of the two signs in the arrays of [`Increments`].
const POSITIVE: usize = 0;
const NEGATIVE: usize = 1;

/// A value of a counter that an operation returned.
#[derive(Clone, Copy)]
struct Seen {
    invoked: usize,
    completed: usize,
    count: i128,
    /// The amount that the operation added itself.
    added: i128,
}

impl Seen {
    fn of(op: &Op<'_>, with_increments: bool) -> Option<Seen> {
        let added = match op.call {
            Call::Count { .. } => 0,
            Call::Increment { by, .. } if with_increments => i128::from(*by),
            _ => return None,
        };
        let Outcome::Ok(Reply::Count(count)) = op.outcome else { return None };
        Some(Seen { invoked: op.invoked, completed: op.completed?, count: i128::from(*count), added })
    }

    fn events(&self) -> [usize; 2] {
        [self.invoked, self.completed]
    }

    /// Says what happened to the counter: `was read as 5`.
    fn phrase(&self) -> String {
        match self.added {
            0 => format!("was read as {}", self.count),
            by => format!("was incremented by {by} to {}", self.count),
        }
    }
}

/// The prefix sums of amounts over the history. They have 128 bits and do not wrap, because later amounts may
/// bring a large sum back into 64 bits.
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
        self.steps[..count].last().map_or(0, |(_, sum)| *sum)
    }
}

/// An increment that failed, but may have taken effect all the same.
struct UnclearIncrement<'h> {
    invoked: usize,
    by: i128,
    /// The reason of the failure.
    reason: &'h str,
}

/// The increments of one counter.
struct Increments<'h> {
    /// For each sign, the increments that certainly count from their return on.
    certain: [Sum; 2],
    /// For each sign, the increments that may count from their invocation on.
    possible: [Sum; 2],
    unclear: Vec<UnclearIncrement<'h>>,
    /// The first call that may have decreased the counter.
    shrinks: Option<usize>,
}

impl<'h> Increments<'h> {
    fn of(ops: &[Op<'h>]) -> Increments<'h> {
        let mut certain = [vec![], vec![]];
        let mut possible = [vec![], vec![]];
        let mut unclear = vec![];
        for op in ops {
            let Call::Increment { by, .. } = op.call else { continue };
            let sign = if *by < 0 { NEGATIVE } else { POSITIVE };
            let by = i128::from(*by);
            if let Some(reason) = hints::ambiguous_failure(op.outcome) {
                unclear.push(UnclearIncrement { invoked: op.invoked, by, reason });
            }
            if !op.outcome.is_fail() {
                possible[sign].push((op.invoked, by));
            }
            if op.outcome.is_ok()
                && let Some(completed) = op.completed
            {
                certain[sign].push((completed, by));
            }
        }
        let shrinks = possible[NEGATIVE].first().map(|(invoked, _)| *invoked);
        Increments { certain: certain.map(Sum::of), possible: possible.map(Sum::of), unclear, shrinks }
    }

    /// Returns the smallest and the largest possible result of an operation.
    fn bounds(&self, &Seen { invoked, completed, added, .. }: &Seen) -> (i128, i128) {
        let low = self.certain[POSITIVE].before(invoked) + self.possible[NEGATIVE].before(completed);
        let high = self.possible[POSITIVE].before(completed) + self.certain[NEGATIVE].before(invoked);
        // The operation's own increment was counted as only possible, but its result certainly includes it.
        (low + added.max(0), high + added.min(0))
    }

    /// Returns the failure reason of an increment, if increments that failed for such reasons explain a
    /// result out of bounds.
    fn explains(&self, result: &Seen) -> Option<&'h str> {
        let (mut low, mut high) = self.bounds(result);
        let mut first_reason = None;
        for increment in self.unclear.iter().filter(|increment| increment.invoked < result.completed) {
            low += increment.by.min(0);
            high += increment.by.max(0);
            first_reason.get_or_insert(increment.reason);
        }
        if (low..=high).contains(&result.count) { first_reason } else { None }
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
        check(history, false)
    }
}

impl Checker for CounterResults {
    fn name(&self) -> &'static str {
        CounterBounds.name()
    }

    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        check(history, true)
    }
}

/// Checks the results of reads, and those of increments if `with_increments` is set.
fn check(history: &History, with_increments: bool) -> Report {
    let mut anomalies = Vec::new();
    let mut reads = 0;
    let mut widest = 0;
    let mut search = SumSearch { steps: INITIAL_STEPS, undecided: 0 };
    for (key, ops) in history.by_key() {
        let increments = Increments::of(&ops);
        let mut seen: Vec<Seen> = ops.iter().filter_map(|op| Seen::of(op, with_increments)).collect();
        reads += seen.len();

        // Only a result strictly between its bounds needs the search: each bound is itself a possible sum.
        let mut inside = Vec::new();
        for result in &seen {
            let (low, high) = increments.bounds(result);
            widest = widest.max(high - low);
            if low < result.count && result.count < high {
                inside.push(*result);
            } else if result.count != low && result.count != high {
                let hint = hints::misrecorded(increments.explains(result));
                let possible = if low == high {
                    format!("its increments add up to {low}")
                } else {
                    format!("can only be between {low} and {high}")
                };
                let explanation = format!("{key} {}, but {possible}.{hint}", result.phrase());
                anomalies.push(Anomaly::new("out of bounds", key, explanation, result.events()));
            }
        }
        anomalies.extend(search.impossible(key, &ops, &increments, inside));

        // The last two checks apply only as long as the counter cannot have decreased.
        seen.retain(|result| increments.shrinks.is_none_or(|shrinks| result.completed < shrinks));
        backwards(key, &seen, &mut anomalies);
        overlapping(key, seen, &mut anomalies);
    }

    let unknown_reason = (reads == 0).then(|| hints::too_little("no read of a counter succeeded"));
    let mut summary = format!("{reads} reads are within their bounds");
    if search.undecided > 0 {
        summary += &format!(
            "; not checked for {} of them: that some increments add up to the result",
            search.undecided
        );
    }
    Report::conclude(CounterBounds.name(), anomalies, unknown_reason, summary)
        .measure("reads", reads)
        .measure("widest bounds", widest)
}

/// Returns the amount of an increment that may have taken effect.
fn amount(op: &Op<'_>) -> Option<i64> {
    match op.call {
        Call::Increment { by, .. } if !op.outcome.is_fail() => Some(*by),
        _ => None,
    }
}

/// Searches for increments that add up to each result.
struct SumSearch {
    /// The steps that are left. Counting steps instead of time keeps the verdict deterministic.
    steps: usize,
    /// The number of results with too many possible sums.
    undecided: usize,
}

impl SumSearch {
    /// Finds the results that no increments add up to.
    fn impossible(
        &mut self,
        key: Key,
        ops: &[Op<'_>],
        increments: &Increments<'_>,
        mut seen: Vec<Seen>,
    ) -> Vec<Anomaly> {
        let mut unknown = Sums::new(ops.iter().filter_map(amount));
        let mut later = ops.iter().filter_map(|op| Some((op, amount(op)?))).peekable();
        // The invocation and the amount of each acknowledged increment so far, by its completion.
        let mut acked: BTreeMap<Option<usize>, (usize, i64)> = BTreeMap::new();

        let mut found = Vec::new();
        seen.sort_unstable_by_key(|result| result.completed);
        for result in seen {
            while let Some((op, by)) = later.next_if(|(op, _)| op.invoked < result.completed) {
                if op.outcome.is_ok() {
                    acked.insert(op.completed, (op.invoked, by));
                } else {
                    unknown.add(by);
                }
            }

            let concurrent =
                acked.range(Some(result.invoked)..).filter(|(_, (invoked, _))| *invoked != result.invoked);
            let certain =
                increments.certain.iter().map(|sum| sum.before(result.invoked)).sum::<i128>() + result.added;
            match self.adds_up(&unknown, concurrent.map(|(_, (_, by))| *by), result.count - certain) {
                Some(true) => {}
                None => self.undecided += 1,
                Some(false) => {
                    let explanation = format!(
                        "{key} {}, but the increments that certainly count add up to {certain}, and no choice of the \
                         concurrent and unknown ones makes up the difference.",
                        result.phrase()
                    );
                    found.push(Anomaly::new("impossible count", key, explanation, result.events()));
                }
            }
        }
        found
    }

    /// Returns whether one of the `unknown` sums and some `concurrent` amounts add up to `sum`; `None` if
    /// there are too many.
    fn adds_up(&mut self, unknown: &Sums, concurrent: impl Iterator<Item = i64>, sum: i128) -> Option<bool> {
        self.steps += STEPS_PER_RESULT;
        if unknown.is_exact && unknown.has(sum) {
            return Some(true);
        }

        let mut amounts: Vec<i64> = concurrent.take(self.steps + 1).collect();
        if !self.spend(amounts.len() + unknown.cost()) {
            return None;
        }
        // Small amounts close the gaps that large ones would leave.
        amounts.sort_unstable_by_key(|by| by.unsigned_abs());
        let mut sums = unknown.clone();
        for by in amounts {
            if !self.spend(sums.cost()) {
                return None;
            }
            sums.add(by);
        }
        if !sums.has(sum) {
            return Some(false);
        }
        if sums.is_exact { Some(true) } else { None }
    }

    /// Uses up steps, and returns whether enough were left.
    fn spend(&mut self, steps: usize) -> bool {
        let has_enough = steps <= self.steps;
        self.steps = self.steps.saturating_sub(steps);
        has_enough
    }
}

/// Finds operations that found a lower value in the counter than an operation that had completed before they
/// were invoked. `seen` must be sorted by invocation.
fn backwards(key: Key, seen: &[Seen], anomalies: &mut Vec<Anomaly>) {
    for (result, first) in with_greatest_before(seen, Seen::events, |result| result.count) {
        if first.count > result.count - result.added {
            let later = match result.added {
                0 => format!("was read as {} by a read that began later", result.count),
                _ => format!("{} by a call that began later", result.phrase()),
            };
            let explanation = format!("{key} {}, and {later}.", first.phrase());
            let events = [first.invoked, first.completed, result.invoked, result.completed];
            anomalies.push(Anomaly::new("counter went backwards", key, explanation, events));
        }
    }
}

/// Finds lost updates in a growing counter: two increments, neither of which can have started from a value
/// that includes the other. For example, +1 returned 5 and +2 returned 6.
fn overlapping(key: Key, mut seen: Vec<Seen>, anomalies: &mut Vec<Anomaly>) {
    seen.retain(|result| result.added > 0);
    seen.sort_by_key(|result| result.count);
    for (first, second) in seen.iter().zip(seen.iter().skip(1)) {
        if second.count - second.added >= first.count {
            continue;
        }
        let explanation = format!(
            "{key} {}, and {}. Neither sum can contain the other increment.",
            first.phrase(),
            second.phrase()
        );
        let events = [first.invoked, first.completed, second.invoked, second.completed];
        anomalies.push(Anomaly::new("lost update", key, explanation, events));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{assert_checked, failing_with, script::script};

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
            assert_checked(&CounterBounds, text, verdict, name);
        }
    }

    #[test]
    fn a_timeout_recorded_as_a_failure_gets_a_hint() {
        for (count, reason, has_hint) in
            [(1, "timeout", true), (1, "duplicate-key", false), (7, "timeout", false)]
        {
            let history = failing_with(&script(&format!("A inc 1 fail; B count {count}")), reason);
            let report = CounterBounds.report(&history);
            assert_eq!(report.verdict, Verdict::Invalid);
            assert_eq!(report.anomalies[0].story.contains(":info (unknown)"), has_hint, "{count} {reason}");
        }
    }

    #[test]
    fn a_read_is_a_sum_of_increments_unless_there_are_too_many_sums() {
        for (text, verdict) in [
            ("A inc 9 ok; B inc 4 ?; C inc -3 ?; D count 10", Verdict::Valid),
            ("A inc 9 ok; B inc 4 ?; C inc -3 ?; D count 11", Verdict::Invalid),
            ("A inc 10 ok (; B inc 10 ok (; C count 15; A ); B )", Verdict::Invalid),
            ("A inc 5 ?; B inc 2 fail; C count 2", Verdict::Invalid),
        ] {
            assert_eq!(CounterBounds.report(&script(text)).verdict, verdict, "{text}");
        }

        let unknown =
            ('A'..='P').zip(0..).map(|(process, power)| format!("{process} inc {} ?; ", 3i64.pow(power)));
        let report = CounterBounds.report(&script(&(unknown.collect::<String>() + "Z count 2")));
        assert!(report.verdict == Verdict::Valid && report.summary.contains("not checked for 1"), "{report}");
    }

    #[test]
    fn sums_may_exceed_64_bits_for_a_while() {
        for (count, verdict) in [(3, Verdict::Invalid), (i64::MAX, Verdict::Valid)] {
            let text = format!("A inc {0} ok; A inc {0} ok; A inc -{0} ok; B count {count}", i64::MAX);
            assert_eq!(CounterBounds.report(&script(&text)).verdict, verdict, "{text}");
        }
    }
}
