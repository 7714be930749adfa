//! Finds kinds of operations that hardly ever succeeded.
//!
//! Operations that took no effect cannot violate anything, so a valid verdict would mean little if nearly all
//! of one kind failed. But a rejection can be the right answer, as for a seat that is already sold. So
//! rejections count against a run only if very few operations of their kind succeeded.

use super::coverage::commonest_failure;
use super::progress::is_unanswered;
use history::{CallName, History, Op, Outcome};
use std::collections::BTreeMap;

/// A kind with fewer successes than this was hardly tested, if they are less than a twentieth of its
/// operations.
const FEW: usize = 20;
/// A kind with this many successes was tested, however many operations were lost.
const MANY: usize = 200;

/// How the operations of one kind have ended.
#[derive(Debug, Default, Clone, Copy)]
pub struct OutcomeCount {
    all: usize,
    ok: usize,
    /// The operations that the system has executed or rejected.
    answered: usize,
}

impl OutcomeCount {
    /// Counts one more operation.
    pub fn count(&mut self, outcome: &Outcome) {
        self.all += 1;
        if outcome.is_ok() {
            self.ok += 1;
        }
        if !outcome.is_unknown() && !is_unanswered(outcome) {
            self.answered += 1;
        }
    }

    /// Returns whether an operation has succeeded.
    pub fn has_success(self) -> bool {
        self.ok > 0
    }

    /// Returns whether too few of the operations with this name have tested the system for a valid verdict.
    pub fn is_too_few(self, name: &CallName) -> bool {
        let OutcomeCount { all, ok, answered } = self;
        match name {
            CallName::Own(_) => (ok < FEW && 20 * ok < all) || (ok < MANY && 10 * answered < all),
            // Built-in workloads provoke rejections, as of a compare-and-set, and their checkers learn from
            // these too.
            CallName::Basic(_) => answered < FEW && 20 * answered < all,
        }
    }
}

/// Returns why a valid verdict would mean little, if a kind of operation succeeded, but hardly ever.
pub fn hardly_succeeded(history: &History) -> Option<String> {
    let mut counts: BTreeMap<CallName, OutcomeCount> = BTreeMap::new();
    for Op { call, outcome, .. } in history.ops() {
        counts.entry(CallName::of(call)).or_default().count(outcome);
    }

    let (kind, OutcomeCount { all, ok, .. }) =
        counts.into_iter().find(|(name, count)| count.has_success() && count.is_too_few(name))?;
    let failure = commonest_failure(history, |call| CallName::of(call) == kind).unwrap_or_default();
    Some(format!(
        "only {ok} of {all} {kind} operations succeeded ({failure}: see the nodes' logs; if faults are the cause, choose fewer \
         with --nemesis, or raise --time-limit)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, FailReason, Key, Operation, Outcome, Reply, Time, UnknownReason};

    fn reason(call: &Call, ok: u64, others: u64, other: &Outcome) -> Option<String> {
        let operation = |at: u64| Operation {
            client: at as _,
            call: call.clone(),
            outcome: match (at < ok, call) {
                (true, Call::Read { .. }) => Outcome::Ok(Reply::Read(None)),
                (true, _) => Outcome::Ok(Reply::Done),
                (false, _) => other.clone(),
            },
            start: Time(10 * at),
            end: Time(10 * at + 1),
        };
        hardly_succeeded(&History::of_operations((0..ok + others).map(operation)).unwrap())
    }

    #[test]
    fn few_successes_among_many_failures_are_no_test() {
        let buy = Call::own("buy", &Default::default());
        let read = Call::Read { key: Key(0) };
        let lost = Outcome::Unknown(UnknownReason::Timeout);
        let sold = Outcome::Fail(FailReason::Other("409".into()));
        assert!(
            reason(&buy, 12, 600, &sold)
                .unwrap()
                .starts_with("only 12 of 612 buy operations succeeded (600 ended")
        );
        assert!(reason(&buy, 50, 550, &lost).is_some());
        assert!(reason(&read, 12, 600, &lost).is_some());
        let unsent = Outcome::Fail(FailReason::Other(history::PROGRAM_IS_STARTING.into()));
        assert!(reason(&read, 12, 600, &unsent).is_some());

        assert_eq!(reason(&buy, 32, 3000, &sold), None, "all seats are sold");
        assert_eq!(reason(&buy, 3, 5, &lost), None, "a rare operation");
        assert_eq!(reason(&buy, 200, 3000, &lost), None, "a long run under harsh faults");
        assert_eq!(reason(&read, 12, 600, &sold), None);
    }
}
