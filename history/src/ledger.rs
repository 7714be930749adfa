//! The transaction logs of nodes: what each node recorded of its votes and decisions. Checkers of atomic
//! commit read them.

use crate::{NodeId, Time, Value};
use serde::{Deserialize, Serialize};

/// A step of atomic commitment that a node recorded in its transaction log.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// The coordinator began the transaction with these participants.
    Began(Vec<NodeId>),
    /// The node voted to commit.
    VotedYes,
    /// The node voted to abort.
    VotedNo,
    /// The coordinator received a yes vote from a node.
    HeardYes(NodeId),
    /// The node will commit after a timeout unless it receives an abort (three-phase commit).
    PreCommitted,
    /// The node committed.
    Committed,
    /// The node aborted.
    Aborted,
    /// The node applied the transaction's writes.
    Applied,
}

/// One record of a node's transaction log. The records of a node are in log order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    /// The node that logged this record.
    pub node: NodeId,
    /// The transaction, identified by a value that no other transaction writes.
    pub txn: Value,
    /// Distinguishes the attempts to commit the transaction, since a client may retry it after a timeout. Any
    /// number that differs for each attempt will do.
    #[serde(default)]
    pub attempt: u64,
    /// What the node did, such as a vote or a decision.
    pub step: Step,
    /// When this record was logged, if known. The clock belongs to the node and stops while the node is down,
    /// so this serves for measurements only.
    #[serde(default)]
    pub time: Option<Time>,
}

/// A part of a node's transaction log: the log is read in several calls, because it may be long.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogPage {
    /// The node that the log belongs to.
    pub node: NodeId,
    /// The records of this part, in log order.
    pub records: Vec<Record>,
    /// Whether the log has more records after these.
    pub more: bool,
}

impl LogPage {
    /// The maximum number of records that one call returns.
    pub const LONGEST: usize = 1000;

    /// Returns a part of `ledger`, the whole log of `node`: the records after the first `after` ones, at most
    /// [`LogPage::LONGEST`].
    pub fn of<'l>(node: NodeId, ledger: impl IntoIterator<Item = &'l Record>, after: u64) -> LogPage {
        let mut rest = ledger.into_iter().skip(usize::try_from(after).unwrap_or(usize::MAX));
        let records = rest.by_ref().take(LogPage::LONGEST).cloned().collect();
        LogPage { node, more: rest.next().is_some(), records }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_together_are_the_ledger() {
        let record =
            |txn| Record { node: NodeId(2), txn: Value(txn), attempt: 0, step: Step::VotedYes, time: None };
        let ledger: Vec<Record> = (0..2500).map(record).collect();
        let mut read = Vec::new();
        loop {
            let page = LogPage::of(NodeId(2), &ledger, read.len() as u64);
            read.extend(page.records);
            if !page.more {
                break;
            }
        }
        assert_eq!(read, ledger);
        let beyond = LogPage::of(NodeId(2), &ledger, 9999);
        assert!(beyond.records.is_empty() && !beyond.more);
    }
}
