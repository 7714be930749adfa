//! Snapshots, which bound the log and the time of a restart.
//!
//! A snapshot is the state after the chosen commands up to some slot. A node that lacks commands which its
//! peer has dropped gets that peer's state instead, in one message.

use super::record::Record;
use super::role::RoleState;
use super::{MultiPaxos, Output};
use crate::protocol::{KEPT_IN_LOG, LONGEST_LOG};
use crate::{Effect, Store};
use history::Time;

impl MultiPaxos {
    /// Replaces a long log by a snapshot.
    pub(super) fn compact(&mut self, out: &mut Output) {
        if self.log.len() >= LONGEST_LOG {
            self.base += self.log.drain(..self.log.len() - KEPT_IN_LOG).len() as u64;
            self.rewrite(out);
        }
    }

    /// Takes the state of another node after the slot `last`, if it is ahead of this node's.
    pub(super) fn install(&mut self, now: Time, last: u64, store: Store, out: &mut Output) {
        // A leader has learnt all earlier commands in phase 1, so its own proposals follow them.
        if last <= self.prefix() || matches!(self.role, RoleState::Leader(_)) {
            return;
        }
        self.base = last;
        self.log.clear();
        self.store = store;
        self.accepted = self.accepted.split_off(&(last + 1));
        self.rewrite(out);

        self.learn_requested = None;
        self.catch_up(now, out);
    }

    /// Replaces all records on disk by the present state.
    fn rewrite(&self, out: &mut Output) {
        let last = self.prefix();
        let mut records = vec![
            Record::Snapshot { last, store: Box::new(self.store.clone()) },
            Record::Promised(self.promised),
        ];
        for (slot, (ballot, command)) in &self.accepted {
            records.push(Record::Accepted {
                chosen: last,
                ballot: *ballot,
                entries: vec![(*slot, command.clone())],
            });
        }
        out.push(Effect::Rewrite(records));
    }
}
