//! Operations on logs with all results that their clients received, whatever the outcome.

use crate::explanation::hints;
use history::{Call, Key, Mop, MopResult, Op, Outcome, Reply, Value};

/// An operation. Only transactions have micro-operations.
pub(super) struct Operation<'h> {
    pub op: Op<'h>,
    pub mops: &'h [Mop],
    /// The results of the micro-operations. If the transaction did not finish, only the first ones have one.
    results: &'h [MopResult],
    /// The logs that moved during a transaction that did not succeed.
    pub rebalanced: &'h [Key],
    /// If the outcome is unknown: the index of a successful operation that polled one of the messages, which
    /// proves that this transaction has committed.
    pub proved_by: Option<usize>,
}

impl<'h> Operation<'h> {
    pub fn of(op: Op<'h>) -> Operation<'h> {
        let mops = if let Call::Txn { mops } = op.call { &mops[..] } else { &[] };
        let (results, rebalanced): (&[MopResult], &[Key]) = match (op.outcome, op.outcome.partial_results()) {
            (Outcome::Ok(Reply::Txn(results)), _) => (results, &[]),
            (_, Some(received)) => (&received.results, &received.rebalanced),
            _ => (&[], &[]),
        };
        Operation { op, mops, results, rebalanced, proved_by: None }
    }

    pub fn has_committed(&self) -> bool {
        self.op.outcome.is_ok() || self.proved_by.is_some()
    }

    /// Returns the messages that the operation sent, in order, each with its offset if the client received
    /// one.
    pub fn sends(&self) -> impl Iterator<Item = (Key, Option<u64>, Value)> {
        self.mops.iter().enumerate().filter_map(|(index, mop)| match (mop, self.results.get(index)) {
            (Mop::Send { key, value }, Some(MopResult::Offset(offset))) => Some((*key, *offset, *value)),
            (Mop::Send { key, value }, _) => Some((*key, None, *value)),
            _ => None,
        })
    }

    /// Returns the result of each poll; `None` where the client received none.
    fn polls(&self) -> impl Iterator<Item = Option<&[(Key, u64, Value)]>> {
        let polls = self.mops.iter().enumerate().filter(|(_, mop)| **mop == Mop::Poll);
        polls.map(|(index, _)| match self.results.get(index) {
            Some(MopResult::Messages(messages)) => Some(&messages[..]),
            _ => None,
        })
    }

    /// Returns the messages that the operation polled, in order.
    pub fn polled(&self) -> impl Iterator<Item = (Key, u64, Value)> {
        self.polls().flatten().flatten().copied()
    }

    /// Returns whether the operation may have consumed messages that the history does not show.
    pub fn may_hide_messages(&self) -> bool {
        self.op.outcome.is_unknown() && self.polls().any(|messages| messages.is_none())
    }

    /// Returns the hint that a failure may have been recorded wrongly, or nothing.
    pub fn failure_hint(&self) -> String {
        hints::misrecorded(hints::ambiguous_failure(&self.op.outcome.without_partial_results()))
    }
}
