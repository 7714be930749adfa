//! The records that a Zab node writes to disk.

use super::log::{Log, Txn, Zxid};
use super::snapshot::Snapshot;
use crate::Store;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A record that a Zab node writes to disk. All records together, in order, give the node's two epochs and
/// its history.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The last epoch that the node has accepted from a leader (`f.p` in the paper).
    Accepted {
        /// The number of the epoch.
        epoch: u64,
    },
    /// The node's new current epoch (`f.a` in the paper), with its history. This is one record, because
    /// neither may be stored without the other.
    Entered {
        /// The number of the epoch.
        epoch: u64,
        /// The last transaction of the earlier history that is kept.
        keep: Zxid,
        /// The transactions after `keep`, which replace those of the earlier history.
        txns: Vec<Txn>,
    },
    /// The node has appended a transaction to its history.
    Append {
        /// The transaction, with its number.
        txn: Txn,
    },
    /// The state that replaces the beginning of the history. Only the first record can be one.
    Snapshot(Box<Snapshot>),
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Accepted { epoch } => write!(f, "accepted epoch {epoch}"),
            Record::Entered { epoch, keep, txns } => {
                write!(f, "epoch {epoch}: after {keep} comes ")?;
                let txns: Vec<String> = txns.iter().map(Txn::to_string).collect();
                f.write_str(if txns.is_empty() { "nothing" } else { "" })?;
                f.write_str(&txns.join(", "))
            }
            Record::Append { txn } => write!(f, "{txn}"),
            Record::Snapshot(snapshot) => write!(f, "snapshot of {} transactions", snapshot.length),
        }
    }
}

/// The state recovered from disk.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    /// The last epoch that the node has accepted from a leader.
    pub(super) accepted: u64,
    /// The current epoch, to which the history belongs.
    pub(super) current: u64,
    pub(super) log: Log,
    /// The state after the transactions that the history has dropped.
    pub(super) store: Store,
}

impl Recovered {
    /// Reads the records in order.
    pub(super) fn read(records: Vec<Record>) -> Recovered {
        let mut found = Recovered::default();
        for record in records {
            match record {
                Record::Accepted { epoch } => found.accepted = epoch,
                Record::Entered { epoch, keep, txns } => {
                    found.current = epoch;
                    found.log.truncate(found.log.count_up_to(keep));
                    for txn in txns {
                        found.log.push(txn);
                    }
                }
                Record::Append { txn } => found.log.push(txn),
                Record::Snapshot(snapshot) => {
                    found.log.restart_after(snapshot.length, snapshot.ends);
                    found.store = snapshot.store;
                }
            }
        }
        found
    }
}
