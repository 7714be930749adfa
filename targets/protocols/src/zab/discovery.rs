//! Phases 1 and 2: discovery finds an epoch later than all before, and synchronisation brings its initial
//! history to a quorum (DSN 2011; Medeiros 2012).
//!
//! **Discovery.** A follower sends the last epoch that it has accepted. The leader chooses one later than
//! those of a quorum. A node that accepts it persists that and takes part in no earlier epoch any more. So
//! once a quorum has accepted the epoch, nothing can be committed in an earlier one. With its acceptance each
//! node describes its history. If one has a more recent history than the leader, the election chose the wrong
//! leader, and it gives up; otherwise the leader's history contains everything that was or could have been
//! committed before.
//!
//! Two leaders may choose the same epoch, but a quorum cannot accept it from both, because each node counts
//! only once for an epoch. After a restart, or for another leader, it replies that the epoch is not *fresh*:
//! then it gets the leader's history but does not count towards the quorum.
//!
//! **Synchronisation.** A follower is sent the transactions that it lacks, and the point after which it must
//! truncate its own history. It persists the history and the epoch in one record: if it had the epoch without
//! the history, it would be preferred in elections to nodes with a more complete history (ZOOKEEPER-4643).
//! Once a quorum has acknowledged the history, all of it is committed, and the leader is the primary of the
//! epoch.
//!
//! In the paper, followers send their whole histories. Ours send only the last zxid of each epoch. Histories
//! within an epoch are prefixes of its primary's history, so this is enough to find where two histories
//! diverge.

use super::log::{Txn, Zxid};
use super::message::Message;
use super::record::Record;
use super::role::{Follower, Following, Phase, RoleState, Stage};
use super::{Output, Snapshot, Zab};
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl<const SYNC: bool> Zab<SYNC> {
    /// Starts to follow `leader`, on a new connection.
    pub(super) fn follow(&mut self, now: Time, leader: NodeId, out: &mut Output) {
        let election = self.options.timing.election;
        self.discard_early();
        self.role = RoleState::Following(Following {
            leader,
            link: self.rng.bits(),
            stage: Stage::Connecting,
            last_contact: now,
            election_timeout: self.rng.span(election, election * 2),
            committed: Zxid::default(),
            behind_at: None,
        });
        self.final_vote = self.final_vote.filter(|vote| vote.leader == leader);
        self.next_tick = now + self.options.timing.heartbeat;
        self.send_stage(out);
    }

    /// Sends the leader this follower's current state. It is repeated until the leader replies.
    pub(super) fn send_stage(&self, out: &mut Output) {
        let RoleState::Following(following) = &self.role else { return };
        let link = following.link;
        let message = match following.stage {
            Stage::Connecting => Message::FollowerInfo { link, accepted: self.accepted },
            Stage::AcceptedEpoch { epoch, fresh } => {
                Message::AckEpoch { link, epoch, fresh, current: self.current, ends: self.log.ends() }
            }
            Stage::Synchronised(epoch) => Message::AckLeader { link, epoch, last: self.log.last() },
            Stage::Serving(_) => return,
        };
        out.push(Effect::Send { to: following.leader, message });
    }

    /// Handles a follower that connects.
    pub(super) fn handle_follower_info(
        &mut self,
        now: Time,
        from: NodeId,
        (link, accepted): (u64, u64),
        out: &mut Output,
    ) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        let epoch = leading.phase.epoch();
        if epoch.is_some_and(|epoch| accepted > epoch) {
            // The follower has accepted a later epoch and cannot join this one, so a new election is needed.
            return self.start_election(now, out);
        }
        let known = leading.followers.get_mut(&from).filter(|follower| follower.link == link);
        match known {
            Some(follower) => follower.last_contact = now,
            None => {
                let follower = Follower {
                    link,
                    accepted,
                    last_contact: now,
                    ends: None,
                    gets_proposals: false,
                    acked: None,
                };
                leading.followers.insert(from, follower);
            }
        }
        match epoch {
            Some(epoch) => out.push(Effect::Send { to: from, message: Message::NewEpoch { link, epoch } }),
            None => self.choose_epoch(now, out),
        }
    }

    /// Chooses the new epoch, once a quorum, including the leader, has sent the epochs that they accepted.
    pub(super) fn choose_epoch(&mut self, now: Time, out: &mut Output) {
        let quorum = self.quorum();
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.phase != Phase::Gathering || leading.followers.len() + 1 < quorum {
            return;
        }
        let accepted = leading.followers.values().map(|follower| follower.accepted);
        let epoch = accepted.fold(self.accepted, u64::max) + 1;
        leading.phase = Phase::Discovery(epoch);
        leading.since = now;
        for (to, follower) in &leading.followers {
            let message = Message::NewEpoch { link: follower.link, epoch };
            out.push(Effect::Send { to: *to, message });
        }
        self.accept(epoch, out);
        // Sent after the record: the leader's own acceptance counts once it is durable, like every other.
        let own = Message::AckEpoch { link: 0, epoch, fresh: true, current: self.current, ends: Vec::new() };
        out.push(Effect::Send { to: self.me, message: own });
    }

    fn accept(&mut self, epoch: u64, out: &mut Output) {
        self.accepted = epoch;
        // Planted bug accepted-epoch-not-persisted: it does not persist the epoch.
        if !self.has(Bug::AcceptedEpochNotPersisted) {
            out.push(Effect::Persist(Record::Accepted { epoch }));
        }
    }

    /// Handles the epoch that the leader has chosen.
    pub(super) fn handle_new_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        (link, epoch): (u64, u64),
        out: &mut Output,
    ) {
        let accepted = self.accepted;
        let Some(following) = self.following(from, link) else { return };
        if following.stage != Stage::Connecting {
            return;
        }
        following.last_contact = now;
        if epoch < accepted {
            return self.start_election(now, out);
        }
        following.stage = Stage::AcceptedEpoch { epoch, fresh: epoch > accepted };
        if epoch > accepted {
            self.accept(epoch, out);
        }
        self.send_stage(out);
    }

    /// Handles the acceptance of the epoch, by a follower or by this leader itself.
    pub(super) fn handle_ack_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        (link, epoch, fresh): (u64, u64, bool),
        (current, ends): (u64, Vec<Zxid>),
        out: &mut Output,
    ) {
        let me = self.me;
        let quorum = self.quorum();
        let own = (self.current, self.log.last());
        let by_epoch = self.has(Bug::ElectedByEpoch);
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.phase.epoch() != Some(epoch) {
            return;
        }
        if from != me {
            let Some(follower) = leading.followers.get_mut(&from).filter(|follower| follower.link == link)
            else {
                return;
            };
            follower.last_contact = now;
            let last = ends.last().copied().unwrap_or_default();
            follower.ends = Some(ends);
            // Planted bug elected-by-epoch: it compares only the epochs.
            let ahead = if by_epoch { current > own.0 } else { (current, last) > own };
            if leading.phase == Phase::Discovery(epoch) && ahead {
                return self.start_election(now, out);
            }
        }
        if fresh {
            leading.accepted_epoch.insert(from);
        }
        match leading.phase {
            Phase::Discovery(_) if leading.accepted_epoch.len() >= quorum => {
                self.synchronise(now, epoch, out)
            }
            Phase::Synchronisation(_) | Phase::Broadcast(_) if from != me => self.send_history(from, out),
            _ => {}
        }
    }

    /// Starts synchronisation: a quorum has accepted the epoch, and its initial history is the leader's.
    fn synchronise(&mut self, now: Time, epoch: u64, out: &mut Output) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        leading.phase = Phase::Synchronisation(epoch);
        let accepted_epoch: Vec<NodeId> = leading.followers.keys().copied().collect();
        for to in accepted_epoch {
            self.send_history(to, out);
        }
        let last = self.log.last();
        self.adopt_history(epoch, last, Vec::new(), out);
        out.push(Effect::Send { to: self.me, message: Message::AckLeader { link: 0, epoch, last } });
        // Planted bug broadcast-before-synchronisation: it does not wait until a quorum has the history.
        if self.has(Bug::BroadcastBeforeSynchronisation) {
            self.become_primary(now, epoch, out);
        }
    }

    /// Sends a follower the epoch's history, if the follower has described its own.
    fn send_history(&mut self, to: NodeId, out: &mut Output) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        let Some(epoch) = leading.phase.epoch() else { return };
        let Some(follower) = leading.followers.get_mut(&to) else { return };
        let Some(ends) = &follower.ends else { return };
        let mut common = self.log.common_prefix(ends);
        follower.gets_proposals = true;
        let link = follower.link;
        let mut snapshot = None;
        if common < self.log.dropped() {
            snapshot = Some(self.take_snapshot());
            common = self.applied;
        }
        let keep = self.log.zxid(common);
        let txns = self.log.after(common).to_vec();
        let message = Message::NewLeader { link, epoch, snapshot, keep, txns };
        out.push(Effect::Send { to, message });
    }

    /// Handles the initial history of the leader's epoch.
    pub(super) fn handle_new_leader(
        &mut self,
        now: Time,
        from: NodeId,
        (link, epoch): (u64, u64),
        (snapshot, keep, txns): (Option<Box<Snapshot>>, Zxid, Vec<Txn>),
        out: &mut Output,
    ) {
        let Some(following) = self.following(from, link) else { return };
        following.last_contact = now;
        match following.stage {
            Stage::AcceptedEpoch { epoch: accepted_epoch, .. } if accepted_epoch == epoch => {
                following.stage = Stage::Synchronised(epoch);
                if let Some(snapshot) = snapshot {
                    // The snapshot, the epoch and its history reach the disk together, in place of a record.
                    self.install(*snapshot);
                    self.adopt_history(epoch, keep, txns, &mut Vec::new());
                    self.rewrite(out);
                } else {
                    self.adopt_history(epoch, keep, txns, out);
                }
                self.accept_early(out);
                self.send_stage(out);
            }
            // A duplicate, sent because the acknowledgement was late.
            Stage::Synchronised(current) if current == epoch => self.send_stage(out),
            _ => {}
        }
    }

    /// Adopts the history of an epoch: after `keep` it continues with `txns`.
    fn adopt_history(&mut self, epoch: u64, mut keep: Zxid, mut txns: Vec<Txn>, out: &mut Output) {
        // Planted bug history-not-cut: it keeps transactions that the leader does not have, and misses those
        // that the leader has in their place.
        if self.has(Bug::HistoryNotCut) {
            keep = self.log.last();
            txns.retain(|txn| txn.zxid > keep);
        }
        self.current = epoch;
        self.log.truncate(self.log.count_up_to(keep));
        self.applied = self.applied.min(self.log.len());
        for txn in txns.iter() {
            self.log.push(txn.clone());
        }
        if self.has(Bug::EpochBeforeHistory) {
            // Planted bug epoch-before-history: it persists the epoch now and the history later.
            out.push(Effect::Persist(Record::Entered { epoch, keep, txns: Vec::new() }));
            self.delayed = txns;
        } else if self.has(Bug::CurrentEpochNotPersisted) {
            // Planted bug current-epoch-not-persisted: it persists the history with the old epoch.
            let epoch = self.current_on_disk;
            out.push(Effect::Persist(Record::Entered { epoch, keep, txns }));
        } else {
            out.push(Effect::Persist(Record::Entered { epoch, keep, txns }));
        }
    }

    /// Handles the acknowledgement that a node has the epoch's history on disk: a follower, or this leader
    /// itself.
    pub(super) fn handle_ack_leader(
        &mut self,
        now: Time,
        from: NodeId,
        (link, epoch, last): (u64, u64, Zxid),
        out: &mut Output,
    ) {
        let me = self.me;
        let quorum = self.quorum();
        let length = self.log.count_up_to(last);
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.phase.epoch() != Some(epoch) {
            return;
        }
        if from == me {
            leading.persisted = leading.persisted.max(length);
        } else {
            let Some(follower) = leading.followers.get_mut(&from).filter(|follower| follower.link == link)
            else {
                return;
            };
            follower.last_contact = now;
            follower.acked = follower.acked.max(Some(length));
        }
        leading.synchronised.insert(from);
        match leading.phase {
            Phase::Synchronisation(_) if leading.synchronised.len() >= quorum => {
                self.become_primary(now, epoch, out);
            }
            Phase::Broadcast(_) => {
                if from != me {
                    self.send_up_to_date(from, out);
                }
                self.advance(out);
            }
            _ => {}
        }
    }

    /// Becomes the primary: a quorum has the epoch's history, so all of it is committed.
    fn become_primary(&mut self, now: Time, epoch: u64, out: &mut Output) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        leading.phase = Phase::Broadcast(epoch);
        leading.since = now;
        let synchronised: Vec<NodeId> = leading.synchronised.iter().copied().collect();
        self.deliver_up_to(self.log.len(), out);
        for to in synchronised {
            self.send_up_to_date(to, out);
        }
    }

    fn send_up_to_date(&self, to: NodeId, out: &mut Output) {
        let RoleState::Leading(leading) = &self.role else { return };
        let (Some(epoch), Some(follower)) = (leading.phase.epoch(), leading.followers.get(&to)) else {
            return;
        };
        let committed = self.log.zxid(self.applied);
        out.push(Effect::Send { to, message: Message::UpToDate { link: follower.link, epoch, committed } });
    }

    /// Handles the leader's message that a quorum has the epoch's history: this follower may serve.
    pub(super) fn handle_up_to_date(
        &mut self,
        now: Time,
        from: NodeId,
        (link, epoch, committed): (u64, u64, Zxid),
        out: &mut Output,
    ) {
        let Some(following) = self.following(from, link) else { return };
        following.last_contact = now;
        if following.stage == Stage::Synchronised(epoch) {
            following.stage = Stage::Serving(epoch);
            following.committed = following.committed.max(committed);
            self.deliver(out);
        }
    }

    /// Returns the state of this follower, if `from` is its leader and `link` the current connection.
    fn following(&mut self, from: NodeId, link: u64) -> Option<&mut Following> {
        match &mut self.role {
            RoleState::Following(following) if following.leader == from && following.link == link => {
                Some(following)
            }
            _ => None,
        }
    }
}
