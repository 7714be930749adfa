//! Committing and applying entries (§5.3, §5.4.2).

use super::log::Command;
use super::role::RoleState;
use super::{Output, Raft};
use crate::{Bug, Effect};
use history::{Outcome, Time};

impl Raft {
    /// Commits the entries that are durable on a majority, up to the last one of the leader's own term. This
    /// commits all earlier entries as well (§5.4.2).
    pub(super) fn advance_commit(&mut self, now: Time, out: &mut Output) {
        let RoleState::Leader(leader) = &self.role else { return };
        let agreed = leader.agreed();
        // Planted bug commit-old-term: it does not check the entry's term.
        if self.log.term_at(agreed) == Some(self.term) || self.has(Bug::CommitOldTerm) {
            self.commit_up_to(now, agreed, out);
        }
    }

    /// Commits the log up to `index`: applies the entries and replies to the clients that wait for them.
    pub(super) fn commit_up_to(&mut self, now: Time, index: u64, out: &mut Output) {
        if index <= self.commit {
            return;
        }
        self.commit = index;
        let mut taken = None;
        while self.applied < self.commit {
            // Planted bug snapshot-misses-last: the state is saved before the last entry is applied.
            let early = self.is_snapshot_due(self.applied + 1) && self.has(Bug::SnapshotMissesLast);
            let before = if early { Some(self.store.clone()) } else { None };
            let Some(entry) = self.log.get(self.applied + 1) else { break };
            self.applied += 1;
            if let Command::Call { call_id, call, at } = &entry.command {
                let outcome = self.store.apply_with_bug(self.options.bug, now, (*call_id, call), *at);
                self.reply(outcome, out);
            }
            if self.is_snapshot_due(self.applied) {
                taken = Some(self.take_snapshot(before.unwrap_or_else(|| self.store.clone())));
            }
        }
        if let Some(snapshot) = taken {
            self.compact(snapshot, out);
        }
        self.serve_reads(out);
        self.finish_member_change(now, out);
    }

    /// Replies to the client that waits for the last applied entry, if there is one.
    fn reply(&mut self, outcome: Outcome, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.pending.front().is_some_and(|&(index, _)| index == self.applied)
            && let Some((_, id)) = leader.pending.pop_front()
        {
            out.push(Effect::Reply { id, outcome });
        }
    }
}
