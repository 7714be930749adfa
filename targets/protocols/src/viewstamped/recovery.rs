//! Recovery without a disk (§4.3).
//!
//! A restarted replica has lost its whole state, including its promises. It must take no part in the protocol
//! until it has at least the state that it had when it crashed. So it sends a request with a new nonce to all
//! others, and waits for replies from a quorum of replicas with normal status, including one from the primary
//! of the latest view among them, with its log. That log contains everything that the replica has ever
//! acknowledged in that view; and as long as a quorum has normal status in a view, no later view has started.
//!
//! If f+1 replicas have lost their state at the same time, recovery is impossible, because at most f others
//! remain. Since that is permanent, it is reported. A replica sends its requests in rounds, and a replica
//! that is recovering itself replies with that status. If another replica replied so both before a round and
//! in it, without a restart in between, it had no state when that round began. If there are f such replicas,
//! together with the sender there are f+1, and committed operations may be lost. Then all replicas and
//! clients are informed, and no replica serves any more. In a cluster of one or two replicas, none of which
//! may fail, this happens as soon as one restarts.

use super::message::{Body, Tail};
use super::status::{Recovery, ReplicaStatus, Response};
use super::{Output, Viewstamped};
use crate::Bug;
use history::{NodeId, Time};

impl Viewstamped {
    /// Handles this replica's message to itself that its number of starts is durable. After its first start a
    /// replica takes part at once; after a restart it must recover first.
    pub(super) fn handle_started(&mut self, now: Time, out: &mut Output) {
        let ReplicaStatus::Starting = self.status else { return };
        self.restart_timer(now);
        // Planted bug recovering-takes-part: it continues with an empty state.
        if self.crash_vector.of(self.index) == 1 || self.has(Bug::RecoveringTakesPart) {
            self.status = self.status_in_view(now);
            return;
        }
        if self.f() == 0 {
            return self.stop_unrecoverable(out);
        }
        self.status = ReplicaStatus::Recovering(Recovery::default());
        self.request_recovery(out);
    }

    /// Starts the next round of recovery requests.
    pub(super) fn request_recovery(&mut self, out: &mut Output) {
        let nonce = self.nonce();
        let ReplicaStatus::Recovering(recovery) = &mut self.status else { return };
        recovery.round += 1;
        recovery.earlier_rounds.append(&mut recovery.current_round);
        let round = recovery.round;
        self.broadcast(&Body::Recovery { nonce, round }, out);
    }

    /// Returns a number that is different after each restart.
    fn nonce(&self) -> u64 {
        self.crash_vector.of(self.index)
    }

    /// Replies to a recovering replica.
    pub(super) fn handle_recovery(&mut self, from: NodeId, (nonce, round): (u64, u64), out: &mut Output) {
        // Planted bug recovery-without-primary: backups send their logs, too.
        let from_backups = self.has(Bug::RecoveryWithoutPrimary);
        let body = match &self.status {
            ReplicaStatus::Backup if !from_backups => {
                Body::RecoveryResponse { view: self.view, nonce, state: None }
            }
            ReplicaStatus::Primary(_) | ReplicaStatus::Backup => {
                let state = Some((self.tail(0), self.committed));
                Body::RecoveryResponse { view: self.view, nonce, state }
            }
            ReplicaStatus::Recovering(_) => Body::AlsoRecovering { nonce, round },
            ReplicaStatus::Unrecoverable => Body::Unrecoverable,
            ReplicaStatus::Starting | ReplicaStatus::Changing(_) | ReplicaStatus::Stopped => return,
        };
        self.send(from, body, out);
    }

    /// Handles the state of a replica with normal status.
    pub(super) fn handle_recovery_response(
        &mut self,
        now: Time,
        from: NodeId,
        (view, nonce): (u64, u64),
        state: Option<(Tail, usize)>,
        out: &mut Output,
    ) {
        let starts = self.starts_of(from);
        let own = self.nonce();
        let ReplicaStatus::Recovering(recovery) = &mut self.status else { return };
        if nonce != own {
            return;
        }
        let length = state.as_ref().map(|(log, _)| log.length());
        let is_newer = recovery.responses.get(&from).is_none_or(|known| {
            let known_length = known.state.as_ref().map(|(log, _)| log.length());
            (known.view, known_length) < (view, length)
        });
        if is_newer {
            recovery.responses.insert(from, Response { starts, view, state });
        }
        self.recover(now, out);
    }

    /// Completes the recovery once enough replicas have replied.
    fn recover(&mut self, now: Time, out: &mut Output) {
        let enough = self.quorum();
        let any_replica = self.has(Bug::RecoveryWithoutPrimary);
        let ReplicaStatus::Recovering(recovery) = &mut self.status else { return };
        if recovery.responses.len() < enough {
            return;
        }
        let responses = recovery.responses.values();
        let Some(latest) = responses.map(|response| response.view).max() else { return };
        let index = usize::try_from(latest).unwrap_or(0) % self.peers.len();
        let from = match self.peers.get(index) {
            // Planted bug recovery-without-primary: it takes the log of any replica in the latest view.
            _ if any_replica => recovery.responses.values_mut().find(|response| response.view == latest),
            Some(primary) => recovery.responses.get_mut(primary),
            None => None,
        };
        let Some(response) = from.filter(|response| response.view == latest) else { return };
        let Some((mut log, commit)) = response.state.take() else { return };
        self.install(&mut log, 0);
        self.log.continue_with(log.after, log);
        // Planted bug view-forgotten: it does not restore the view number.
        self.view = if self.has(Bug::ViewForgotten) { 0 } else { latest };
        self.last_normal = self.view;
        self.status = self.status_in_view(now);
        self.restart_timer(now);
        self.execute(commit, out);
        self.send(self.primary_of(self.view), Body::PrepareOk { view: self.view, op: self.log.len() }, out);
    }

    /// Handles the reply of a replica that is recovering, too.
    pub(super) fn handle_also_recovering(
        &mut self,
        from: NodeId,
        (nonce, round): (u64, u64),
        out: &mut Output,
    ) {
        let starts = self.starts_of(from);
        let own = self.nonce();
        let f = self.f();
        let ReplicaStatus::Recovering(recovery) = &mut self.status else { return };
        if nonce != own || round != recovery.round {
            return;
        }
        recovery.current_round.insert(from, starts);
        let throughout = recovery
            .current_round
            .iter()
            .filter(|(node, starts)| recovery.earlier_rounds.get(node) == Some(starts));
        if throughout.count() >= f {
            self.stop_unrecoverable(out);
        }
    }

    /// Stops permanently: more replicas have lost their state at the same time than may fail.
    pub(super) fn stop_unrecoverable(&mut self, out: &mut Output) {
        self.fail_waiting(out);
        self.status = ReplicaStatus::Unrecoverable;
        self.broadcast(&Body::Unrecoverable, out);
    }
}
