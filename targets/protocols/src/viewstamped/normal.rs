//! Normal operation (§4.1), and state transfer to replicas that lag (§5.2).
//!
//! The primary numbers operations and sends them to all backups. Once a quorum, including the primary, has an
//! operation, it is committed, with all before it. Backups accept operations in order: one that arrives too
//! early waits. The primary's next message contains the number of committed operations. Reads are operations,
//! too: only a quorum can confirm that the primary's view is still current.

use super::message::{Body, LogEntry, Tail};
use super::status::{Backup, Primary, ReplicaStatus};
use super::{Output, Viewstamped};
use crate::{Bug, ClockReading, Effect, Protocol, RequestId};
use history::{Call, CallId, FailReason, NodeId, Outcome, Time, UnknownReason};

impl Viewstamped {
    /// Handles a client's request.
    pub(super) fn request(
        &mut self,
        now: Time,
        id: RequestId,
        (call_id, call): (CallId, Call),
        out: &mut Output,
    ) {
        if call == Call::Leader {
            return out.push(Effect::Reply { id, outcome: self.status().leader_reply() });
        }
        let refusal = match &self.status {
            _ if self.stopping.is_some() => FailReason::Stopping,
            ReplicaStatus::Primary(_) => {
                self.waiting.entry(call_id).or_default().push(id);
                let at = ClockReading::of(&call, self.view, now);
                return self.prepare(LogEntry { call_id, call, at }, out);
            }
            ReplicaStatus::Backup => FailReason::NotLeader { hint: self.leader() },
            ReplicaStatus::Unrecoverable => FailReason::Other(
                "unrecoverable: too many replicas lost their state at the same time".to_owned(),
            ),
            _ => FailReason::NotLeader { hint: None },
        };
        out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) });
    }

    /// Appends an operation to the primary's log and sends it to the backups.
    fn prepare(&mut self, entry: LogEntry, out: &mut Output) {
        self.log.push(entry.clone());
        let body = Body::Prepare { view: self.view, op: self.log.len(), entry, commit: self.committed };
        self.broadcast(&body, out);
        self.advance(out);
    }

    /// Handles an operation from the primary.
    pub(super) fn handle_prepare(
        &mut self,
        now: Time,
        from: NodeId,
        (view, op, entry, commit): (u64, usize, LogEntry, usize),
        out: &mut Output,
    ) {
        if !self.is_current_primary(now, from, view, out) {
            return;
        }
        if op > self.log.len() {
            self.early.insert(op, entry);
        }
        // Append the buffered operations that now follow the log without a gap.
        while let Some(first) = self.early.first_entry() {
            if *first.key() > self.log.len() + 1 {
                break;
            }
            let (op, entry) = first.remove_entry();
            if op == self.log.len() + 1 {
                self.log.push(entry);
            }
        }
        self.execute(commit, out);
        self.send(from, Body::PrepareOk { view, op: self.log.len() }, out);
    }

    /// Handles the primary's heartbeat with the number of committed operations.
    pub(super) fn handle_commit(
        &mut self,
        now: Time,
        from: NodeId,
        (view, commit, op): (u64, usize, usize),
        out: &mut Output,
    ) {
        if !self.is_current_primary(now, from, view, out) {
            return;
        }
        self.execute(commit, out);
        let own = self.log.len();
        self.send(from, Body::PrepareOk { view, op: own }, out);
        // Operations may still be on their way when this arrives. Those that are still missing the next time
        // were lost.
        let lacks = own < op;
        if lacks && self.behind_at == Some(own) {
            self.send(from, Body::GetState { view, op: own }, out);
        }
        self.behind_at = if lacks { Some(own) } else { None };
    }

    /// Whether `from` is the primary of this backup's view. If it is the primary of a later view, or of one
    /// that has started without this replica, requests its state.
    fn is_current_primary(&mut self, now: Time, from: NodeId, view: u64, out: &mut Output) -> bool {
        match &self.status {
            ReplicaStatus::Backup if view == self.view => {
                self.last_contact = now;
                true
            }
            ReplicaStatus::Backup | ReplicaStatus::Primary(_) if view <= self.view => false,
            ReplicaStatus::Backup | ReplicaStatus::Primary(_) | ReplicaStatus::Changing(_)
                if view >= self.view =>
            {
                // Planted bug state-transfer-keeps-tail: it requests only what follows its last operation.
                let tail = self.has(Bug::StateTransferKeepsTail);
                let op = if tail { self.log.len() } else { self.committed };
                self.send(from, Body::GetState { view, op }, out);
                false
            }
            _ => false,
        }
    }

    /// Handles a backup's acknowledgement of all operations up to `op`.
    pub(super) fn handle_prepare_ok(
        &mut self,
        now: Time,
        from: NodeId,
        (view, op): (u64, usize),
        out: &mut Output,
    ) {
        let starts = self.starts_of(from);
        let ReplicaStatus::Primary(primary) = &mut self.status else { return };
        if view == self.view {
            let backup = primary.backups.entry(from).or_insert(Backup { starts, op: 0, last_contact: now });
            *backup = Backup { starts, op: backup.op.max(op), last_contact: now };
            self.advance(out);
        }
    }

    /// Commits the operations that a quorum, including the primary, has.
    pub(super) fn advance(&mut self, out: &mut Output) {
        let ReplicaStatus::Primary(primary) = &self.status else { return };
        let held = primary.backups.values().map(|backup| backup.op.min(self.log.len()));
        let mut held: Vec<usize> = held.chain([self.log.len()]).collect();
        held.sort_unstable_by(|one, other| other.cmp(one));
        // The log lengths are in descending order, so a quorum has at least the length at this index.
        if let Some(&agreed) = held.get(self.quorum() - 1) {
            self.execute(agreed, out);
        }
    }

    /// Executes the first `commit` operations, which are committed, as far as this replica has them, and
    /// replies to waiting clients.
    pub(super) fn execute(&mut self, commit: usize, out: &mut Output) {
        while self.committed < commit
            && let Some(entry) = self.log.get(self.committed)
        {
            self.committed += 1;
            let outcome = self.store.apply(entry.call_id, &entry.call, entry.at);
            for id in self.waiting.remove(&entry.call_id).into_iter().flatten() {
                out.push(Effect::Reply { id, outcome: outcome.clone() });
            }
        }
    }

    /// Sends the missing end of this view's log to a replica that has requested it.
    pub(super) fn handle_get_state(&mut self, from: NodeId, (view, op): (u64, usize), out: &mut Output) {
        if matches!(self.status, ReplicaStatus::Backup | ReplicaStatus::Primary(_)) && view == self.view {
            let body = Body::NewState { view, log: self.tail(op), commit: self.committed };
            self.send(from, body, out);
        }
    }

    /// Handles the requested end of a view's log.
    pub(super) fn handle_new_state(
        &mut self,
        now: Time,
        (view, mut log, commit): (u64, Tail, usize),
        out: &mut Output,
    ) {
        if matches!(self.status, ReplicaStatus::Backup) && view == self.view {
            // A late reply must not replace operations that this backup has acknowledged since.
            self.install(&mut log, self.log.len());
        }
        match &self.status {
            ReplicaStatus::Backup if view == self.view && log.after <= self.log.len() => {
                self.log.continue_with(self.log.len(), log);
                self.execute(commit, out);
                if let Some(primary) = self.leader() {
                    self.send(primary, Body::PrepareOk { view, op: self.log.len() }, out);
                }
            }
            ReplicaStatus::Backup | ReplicaStatus::Primary(_) if view <= self.view => {}
            ReplicaStatus::Backup | ReplicaStatus::Primary(_) | ReplicaStatus::Changing(_)
                if view >= self.view && self.primary_of(view) != self.me =>
            {
                self.join_view(now, view, log, out);
                self.execute(commit, out);
            }
            _ => {}
        }
    }

    /// Joins a view that has started, as a backup, and adopts the view's log. Committed operations are the
    /// same in every log.
    pub(super) fn join_view(&mut self, now: Time, view: u64, mut log: Tail, out: &mut Output) {
        self.install(&mut log, self.committed);
        if log.after > self.log.len() {
            return;
        }
        self.fail_waiting(out);
        // Planted bug old-operations-kept: where it has an operation already, it keeps that.
        let kept = if self.has(Bug::OldOperationsKept) { self.log.len() } else { log.after };
        self.log.continue_with(kept, log);
        self.committed = self.committed.min(self.log.len());
        self.view = view;
        self.last_normal = view;
        self.status = ReplicaStatus::Backup;
        self.early.clear();
        self.behind_at = None;
        self.restart_timer(now);
        self.send(self.primary_of(view), Body::PrepareOk { view, op: self.log.len() }, out);
    }

    /// Runs the primary's timer: sends heartbeats, or starts the next view if it has received nothing from a
    /// quorum for an election timeout. (In the paper a primary does not check its quorum; its clients would
    /// wait in vain.)
    pub(super) fn tick_primary(&mut self, now: Time, out: &mut Output) {
        let ReplicaStatus::Primary(primary) = &self.status else { return };
        let since = primary.since.max(self.quorum_contact(primary));
        if self.quorum() > 1 && now >= since + self.options.timing.election {
            return self.change_view(now, self.view + 1, out);
        }
        let body = Body::Commit { view: self.view, commit: self.committed, op: self.log.len() };
        self.broadcast(&body, out);
    }

    /// Returns the latest time since which a quorum, including the primary, has sent messages.
    fn quorum_contact(&self, primary: &Primary) -> Time {
        let mut last_contact: Vec<Time> =
            primary.backups.values().map(|backup| backup.last_contact).collect();
        last_contact.sort_unstable_by(|one, other| other.cmp(one));
        // The primary counts itself, so it needs `quorum - 1` backups. The last of these has this index.
        self.quorum().checked_sub(2).and_then(|at| last_contact.get(at)).copied().unwrap_or(Time::ZERO)
    }

    /// Replies to all waiting clients when the replica is no longer primary. Their operations may still be
    /// committed, so the result is unknown.
    pub(super) fn fail_waiting(&mut self, out: &mut Output) {
        for id in std::mem::take(&mut self.waiting).into_values().flatten() {
            out.push(Effect::Reply { id, outcome: Outcome::Unknown(UnknownReason::Deposed) });
        }
    }
}
