//! The history of transactions, numbered by epoch and counter.

use crate::ClockReading;
use history::{Call, CallId, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of a transaction: the epoch of its primary, and a counter within the epoch, from 1. Zxids are
/// ordered by epoch first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Zxid {
    /// The epoch of the primary that created the transaction.
    pub epoch: u64,
    /// The counter within the epoch; zero before the first transaction.
    pub counter: u64,
}

impl Zxid {
    /// Returns whether this may be the next zxid after `last`: the next counter in the same epoch, or 1 in a
    /// later epoch.
    pub fn follows(self, last: Zxid) -> bool {
        let next = if self.epoch == last.epoch { last.counter + 1 } else { 1 };
        self.epoch >= last.epoch && self.counter == next
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.counter)
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A transaction: a numbered command in the history, which all nodes deliver in the same order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Txn {
    /// The number of the transaction.
    pub zxid: Zxid,
    /// The command that the transaction executes.
    pub command: Command,
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.command {
            Command::Call { call, .. } => write!(f, "{} {call}", self.zxid),
            Command::Sync { node, .. } => write!(f, "{} sync of {node}", self.zxid),
        }
    }
}

/// The command of a transaction: a client's call, or a sync before a read.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// A client's call.
    Call {
        /// The client and the number of its call.
        call_id: CallId,
        /// The requested operation.
        call: Call,
        /// The reading of the primary's clock, if the call depends on time. Forwarded commands do not have it
        /// yet.
        at: Option<ClockReading>,
    },
    /// A command without effect: when the node that requested it delivers it, that node has delivered
    /// everything that was committed before.
    Sync {
        /// The node that requested it.
        node: NodeId,
        /// A random number by which the node recognises its sync.
        token: u64,
    },
}

/// The history of a node (`f.h` in the paper), in memory: its transactions in order.
///
/// Without a planted bug, zxids increase and have no gaps within an epoch, so two histories are equal up to
/// the last zxid that both contain. Lengths and indexes count the transactions that a snapshot has replaced.
#[derive(Debug, Default)]
pub struct Log {
    /// The number of transactions that a snapshot has replaced, and the last zxid of each epoch among them.
    dropped: usize,
    dropped_ends: Vec<Zxid>,
    txns: Vec<Txn>,
    truncations: u64,
    last_length: usize,
}

impl Log {
    /// Returns the number of transactions.
    pub fn len(&self) -> usize {
        self.dropped + self.txns.len()
    }

    /// Returns the number of transactions that a snapshot has replaced.
    pub(super) fn dropped(&self) -> usize {
        self.dropped
    }

    /// Whether the history is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the last zxid; zero if the history is empty.
    pub fn last(&self) -> Zxid {
        self.zxid(self.len())
    }

    /// Returns the last zxid of the first `length` transactions; zero if `length` is 0, if the history is
    /// shorter, or if later ones were dropped.
    pub fn zxid(&self, length: usize) -> Zxid {
        if length == self.dropped {
            return self.dropped_ends.last().copied().unwrap_or_default();
        }
        length.checked_sub(1).and_then(|at| self.get(at)).map_or_else(Zxid::default, |txn| txn.zxid)
    }

    /// Returns the transactions after the first `length`; none if the history is not longer, or if some of
    /// them were dropped.
    pub fn after(&self, length: usize) -> &[Txn] {
        length.checked_sub(self.dropped).and_then(|from| self.txns.get(from..)).unwrap_or_default()
    }

    /// Returns the transaction at this index, from 0; `None` after the end, or if it was dropped.
    pub fn get(&self, index: usize) -> Option<&Txn> {
        self.txns.get(index.checked_sub(self.dropped)?)
    }

    /// Returns the number of transactions up to `zxid`; 0 if later ones were dropped.
    pub(super) fn count_up_to(&self, zxid: Zxid) -> usize {
        if zxid < self.zxid(self.dropped) {
            return 0;
        }
        self.dropped + self.txns.partition_point(|txn| txn.zxid <= zxid)
    }

    /// Returns the last zxid of each epoch. This is all that another node needs to compare the history with
    /// its own.
    pub(super) fn ends(&self) -> Vec<Zxid> {
        self.ends_up_to(self.len())
    }

    /// Like [`Log::ends`], for the first `length` transactions, which include the dropped ones.
    pub(super) fn ends_up_to(&self, length: usize) -> Vec<Zxid> {
        let mut ends = self.dropped_ends.clone();
        let mut rest = &self.txns[..length - self.dropped];
        while let Some(txn) = rest.first() {
            let epoch = txn.zxid.epoch;
            let count = rest.partition_point(|txn| txn.zxid.epoch <= epoch).max(1);
            ends.pop_if(|end| end.epoch == epoch);
            ends.push(rest[count - 1].zxid);
            rest = &rest[count..];
        }
        ends
    }

    /// Drops the first `length` transactions.
    pub(super) fn drop_first(&mut self, length: usize) {
        self.dropped_ends = self.ends_up_to(length);
        self.txns.drain(..length - self.dropped);
        self.dropped = length;
    }

    /// Replaces all transactions by `length` dropped ones, with the last zxid of each of their epochs.
    pub(super) fn restart_after(&mut self, length: usize, ends: Vec<Zxid>) {
        self.dropped = length;
        self.dropped_ends = ends;
        self.txns.clear();
    }

    /// Returns the length of the common prefix with another history, given the last zxid of each epoch there.
    pub(super) fn common_prefix(&self, theirs: &[Zxid]) -> usize {
        let mut common = 0;
        for (ours, theirs) in self.ends().into_iter().zip(theirs) {
            if ours.epoch != theirs.epoch {
                break;
            }
            common = self.count_up_to(ours.min(*theirs));
            if ours != *theirs {
                break;
            }
        }
        common
    }

    pub(super) fn push(&mut self, txn: Txn) {
        self.txns.push(txn);
    }

    /// Truncates the history to the first `length` transactions.
    pub(super) fn truncate(&mut self, length: usize) {
        if length < self.len() {
            self.txns.truncate(length.saturating_sub(self.dropped));
            self.truncations += 1;
            self.last_length = length;
        }
    }

    /// Returns how often the history was truncated, and its length after the last truncation.
    pub(super) fn truncations(&self) -> (u64, usize) {
        (self.truncations, self.last_length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zxid((epoch, counter): (u64, u64)) -> Zxid {
        Zxid { epoch, counter }
    }

    fn log(zxids: &[(u64, u64)]) -> Log {
        let mut log = Log::default();
        for pair in zxids {
            log.push(Txn { zxid: zxid(*pair), command: Command::Sync { node: NodeId(1), token: 0 } });
        }
        log
    }

    #[test]
    fn a_zxid_follows_only_its_predecessor() {
        let follows = |one, other| zxid(other).follows(zxid(one));
        assert!(follows((0, 0), (1, 1)) && follows((1, 1), (1, 2)) && follows((1, 7), (3, 1)));
        assert!(!follows((1, 1), (1, 1)) && !follows((1, 1), (1, 3)) && !follows((1, 1), (2, 2)));
        assert!(!follows((2, 1), (1, 2)));
    }

    #[test]
    fn histories_are_compared_epoch_by_epoch() {
        let ours = log(&[(1, 1), (1, 2), (3, 1), (3, 2)]);
        assert_eq!(ours.ends(), [zxid((1, 2)), zxid((3, 2))]);
        let common = |theirs: &[(u64, u64)]| ours.common_prefix(&log(theirs).ends());
        assert_eq!(common(&[]), 0);
        assert_eq!(common(&[(1, 1)]), 1);
        assert_eq!(common(&[(1, 1), (1, 2), (3, 1)]), 3);
        assert_eq!(common(&[(1, 1), (1, 2), (3, 1), (3, 2), (3, 3)]), 4);
        assert_eq!(common(&[(1, 1), (1, 2), (1, 3)]), 2, "transactions of only one history are not common");
        assert_eq!(common(&[(1, 1), (2, 1)]), 1, "transactions after a differing epoch are not common");
        assert_eq!(common(&[(2, 1)]), 0);
    }

    #[test]
    fn dropped_transactions_still_count() {
        let whole = log(&[(1, 1), (1, 2), (3, 1), (3, 2), (4, 1)]);
        for dropped in 0..=whole.len() {
            let mut short = log(&[(1, 1), (1, 2), (3, 1), (3, 2), (4, 1)]);
            short.drop_first(dropped);
            assert_eq!((short.len(), short.last(), short.ends()), (5, whole.last(), whole.ends()));
            for length in 0..=whole.len() {
                let expected = if length < dropped { 0 } else { length };
                assert_eq!(short.common_prefix(&whole.ends_up_to(length)), expected, "{dropped}, {length}");
            }
        }
    }

    #[test]
    fn truncating_after_the_end_changes_nothing() {
        let mut log = log(&[(1, 1), (1, 2)]);
        log.truncate(2);
        assert_eq!(log.truncations(), (0, 0));
        log.truncate(1);
        assert_eq!((log.truncations(), log.last()), ((1, 1), zxid((1, 1))));
    }
}
