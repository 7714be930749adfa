//! View changes (§4.2).
//!
//! A backup that receives nothing from its primary announces the next view to all others and leaves its own.
//! When a quorum, including the replica itself, has announced the new view, each replica sends the new
//! primary its log, and the last view in which its status was normal. From a quorum of these messages the
//! primary takes the log with the latest such view, and among those the longest. It contains everything that
//! was committed: a quorum had it, and one replica of that quorum sends it, in the log of that view or of a
//! later one. A log may be longer but older: then its last operations were discarded by a later view.
//!
//! The first round of messages protects recovering replicas. A replica does not reply to recovery requests
//! during a view change. So when a replica sends its log, a quorum has already left the old view, and if it
//! then crashes, it cannot recover into that view. This requires more than the paper describes: announcements
//! that a replica sent before a crash must not count (`crash_vector.rs`).

use super::message::{Body, Tail};
use super::status::{DoViewChange, Primary, ReplicaStatus, ViewChange};
use super::{Output, Viewstamped};
use crate::Bug;
use history::{NodeId, Time};

impl Viewstamped {
    /// Leaves the current view for the later view `view`, and announces that to the other replicas.
    pub(super) fn change_view(&mut self, now: Time, view: u64, out: &mut Output) {
        self.fail_waiting(out);
        self.view = view;
        self.status = ReplicaStatus::Changing(ViewChange::default());
        self.early.clear();
        self.restart_timer(now);
        self.announce(out);
        self.send_do_view_change(now, out);
    }

    /// Runs the timer during a view change: sends the messages again, since they may have been lost, or tries
    /// the next view if this one has taken too long.
    pub(super) fn tick_changing(&mut self, now: Time, out: &mut Output) {
        if now >= self.last_contact + self.timeout {
            return self.change_view(now, self.view + 1, out);
        }
        self.announce(out);
        self.send_do_view_change(now, out);
    }

    fn announce(&self, out: &mut Output) {
        self.broadcast(&Body::StartViewChange { view: self.view, commit: self.committed }, out);
    }

    /// Handles the announcement of a view change.
    pub(super) fn handle_start_view_change(
        &mut self,
        now: Time,
        from: NodeId,
        (view, commit): (u64, usize),
        out: &mut Output,
    ) {
        if !self.has_state() || view < self.view {
            return;
        }
        if view > self.view {
            self.change_view(now, view, out);
        }
        let starts = self.starts_of(from);
        match &mut self.status {
            ReplicaStatus::Changing(change) => {
                change.announcements.insert(from, (starts, commit));
                self.send_do_view_change(now, out);
            }
            ReplicaStatus::Primary(_) => self.start_view(from, commit, out),
            _ => {}
        }
    }

    /// Sends the new primary this replica's log, once a quorum has announced the view.
    fn send_do_view_change(&mut self, now: Time, out: &mut Output) {
        let view = self.view;
        let primary = self.primary_of(self.view);
        let ReplicaStatus::Changing(change) = &self.status else { return };
        if change.announcements.len() + 1 < self.quorum() {
            return;
        }
        // Operations that are committed at both replicas are left out.
        let known = change.announcements.get(&primary).map_or(0, |(_, commit)| *commit);
        let last_normal = self.last_normal;
        let commit = self.committed;
        if primary == self.me {
            let log = self.tail(self.log.len());
            let own = DoViewChange { starts: self.crash_vector.of(self.index), last_normal, log, commit };
            let ReplicaStatus::Changing(change) = &mut self.status else { return };
            change.logs.insert(self.me, own);
            return self.begin(now, out);
        }
        let log = self.tail(known.min(commit));
        self.send(primary, Body::DoViewChange { view, last_normal, log, commit }, out);
    }

    /// Handles a replica's log, as the new primary.
    pub(super) fn handle_do_view_change(
        &mut self,
        now: Time,
        from: NodeId,
        view: u64,
        (last_normal, log, commit): (u64, Tail, usize),
        out: &mut Output,
    ) {
        if !self.has_state() || view < self.view || self.primary_of(view) != self.me {
            return;
        }
        if view > self.view {
            self.change_view(now, view, out);
        }
        let starts = self.starts_of(from);
        match &mut self.status {
            ReplicaStatus::Changing(change) => {
                change.logs.insert(from, DoViewChange { starts, last_normal, log, commit });
                self.begin(now, out);
            }
            ReplicaStatus::Primary(_) => self.start_view(from, commit, out),
            _ => {}
        }
    }

    /// Starts the view as its primary, once it has the logs of a quorum, including its own.
    fn begin(&mut self, now: Time, out: &mut Output) {
        // Planted bug view-change-with-f: one log fewer is enough.
        let fewer = usize::from(self.has(Bug::ViewChangeWithF));
        let enough = (self.quorum() - fewer).max(1);
        // Planted bug longest-log-wins: it compares only the lengths.
        let by_length = self.has(Bug::LongestLogWins);
        let me = self.me;
        let ReplicaStatus::Changing(change) = &mut self.status else { return };
        if change.logs.len() < enough || !change.logs.contains_key(&me) {
            return;
        }
        let logs = std::mem::take(&mut change.logs);
        // Starts with its own log, which needs no copying, and replaces it only by a better one.
        let Some(mut best) = logs.get(&me) else { return };
        for other in logs.values() {
            let is_better = if by_length || other.last_normal == best.last_normal {
                other.log.length() > best.log.length()
            } else {
                other.last_normal > best.last_normal
            };
            if is_better {
                best = other;
            }
        }
        let mut log = best.log.clone();
        self.install(&mut log, self.committed);
        if log.after > self.log.len() {
            return;
        }
        let commit = logs.values().map(|message| message.commit).max().unwrap_or(0);
        self.log.continue_with(log.after, log);
        self.committed = self.committed.min(self.log.len());
        self.last_normal = self.view;
        let ReplicaStatus::Changing(change) = std::mem::replace(
            &mut self.status,
            ReplicaStatus::Primary(Primary { since: now, ..Primary::default() }),
        ) else {
            return;
        };
        self.behind_at = None;
        self.execute(commit, out);
        for to in self.others() {
            let known = change.announcements.get(&to).map_or(0, |(_, commit)| *commit);
            self.start_view(to, known, out);
        }
        self.advance(out);
    }

    /// Informs a replica that the view has started. The first `known` operations are left out.
    fn start_view(&self, to: NodeId, known: usize, out: &mut Output) {
        let log = self.tail(known.min(self.committed));
        self.send(to, Body::StartView { view: self.view, log, commit: self.committed }, out);
    }

    /// Handles the start of a view.
    pub(super) fn handle_start_view(
        &mut self,
        now: Time,
        from: NodeId,
        (view, log, commit): (u64, Tail, usize),
        out: &mut Output,
    ) {
        let begins =
            view > self.view || view == self.view && matches!(self.status, ReplicaStatus::Changing(_));
        let fits = log.after <= self.committed || log.checkpoint.is_some();
        if self.has_state() && begins && self.primary_of(view) == from && fits {
            self.join_view(now, view, log, out);
            self.execute(commit, out);
        }
    }

    /// Whether this replica has its state and takes part in the protocol.
    fn has_state(&self) -> bool {
        matches!(self.status, ReplicaStatus::Backup | ReplicaStatus::Primary(_) | ReplicaStatus::Changing(_))
    }
}
