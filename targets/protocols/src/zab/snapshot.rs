//! Snapshots, which bound the history and the time of a restart.
//!
//! A snapshot is the state after the delivered transactions. A follower that lacks transactions which its
//! leader has dropped gets the leader's state in the synchronisation instead, like ZooKeeper's `SNAP`.

use super::log::Zxid;
use super::record::Record;
use super::{Output, Zab};
use crate::protocol::{KEPT_IN_LOG, LONGEST_LOG};
use crate::{Effect, Store};
use serde::{Deserialize, Serialize};

/// The state after the first transactions of a history, all of which are committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The number of these transactions.
    pub length: usize,
    /// The last zxid of each epoch among them.
    pub ends: Vec<Zxid>,
    /// The state that they have produced.
    pub store: Store,
}

impl<const SYNC: bool> Zab<SYNC> {
    /// Returns the state after the delivered transactions.
    pub(super) fn take_snapshot(&self) -> Box<Snapshot> {
        let ends = self.log.ends_up_to(self.applied);
        Box::new(Snapshot { length: self.applied, ends, store: self.store.clone() })
    }

    /// Replaces the beginning of a long history by a snapshot.
    pub(super) fn compact(&mut self, out: &mut Output) {
        if self.applied >= self.log.dropped() + LONGEST_LOG {
            self.log.drop_first(self.applied - KEPT_IN_LOG);
            self.rewrite(out);
        }
    }

    /// Replaces the history and the state in memory by a snapshot.
    pub(super) fn install(&mut self, snapshot: Snapshot) {
        self.log.restart_after(snapshot.length, snapshot.ends);
        self.applied = snapshot.length;
        self.store = snapshot.store;
    }

    /// Replaces all records on disk by the present state.
    pub(super) fn rewrite(&mut self, out: &mut Output) {
        self.delayed.clear();
        let keep = self.log.zxid(self.applied);
        let txns = self.log.after(self.applied).to_vec();
        out.push(Effect::Rewrite(vec![
            Record::Snapshot(self.take_snapshot()),
            Record::Accepted { epoch: self.accepted },
            Record::Entered { epoch: self.current, keep, txns },
        ]));
    }
}
