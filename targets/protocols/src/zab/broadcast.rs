//! Phase 3: the primary broadcasts transactions in the order of their zxids (DSN 2011).
//!
//! The primary numbers each transaction and sends it to all followers that have the epoch's history. Once a
//! quorum has it on disk, the primary commits it, with all transactions before it. A follower accepts
//! transactions strictly in order: one that arrives too early waits for those before it. (The paper's
//! channels are reliable and ordered while they are open. Ours may lose, duplicate and reorder messages, so
//! transactions are ordered by their numbers, and missing ones are requested after a ping.)
//!
//! A commit message contains the last committed zxid, so the next one, or the next ping, makes up for a lost
//! one.

use super::log::{Command, Txn, Zxid};
use super::message::Message;
use super::record::Record;
use super::role::{Phase, RoleState, Stage};
use super::{Output, Zab};
use crate::{Bug, ClockReading, Effect};
use history::{NodeId, Time};

/// The maximum number of transactions in a message that sends missing ones again.
const BATCH: usize = 200;
/// Planted bug counter-runs-into-epoch: the largest counter of a zxid.
const LARGEST_COUNTER: u64 = 255;

impl<const SYNC: bool> Zab<SYNC> {
    /// Creates and broadcasts a transaction, if this node is the primary.
    pub(super) fn propose(&mut self, mut command: Command, out: &mut Output) {
        let RoleState::Leading(leading) = &self.role else { return };
        let Phase::Broadcast(epoch) = leading.phase else { return };
        if let Command::Call { call, at, .. } = &mut command {
            *at = ClockReading::of(call, epoch, self.now);
        }
        let txn = Txn { zxid: self.next_zxid(epoch), command };
        let gets_proposals = leading.followers.iter().filter(|(_, follower)| follower.gets_proposals);
        for (to, _) in gets_proposals {
            let message = Message::Propose { epoch, txns: vec![txn.clone()] };
            out.push(Effect::Send { to: *to, message });
        }
        self.log.push(txn.clone());
        let last = txn.zxid;
        out.push(Effect::Persist(Record::Append { txn }));
        out.push(Effect::Send { to: self.me, message: Message::Ack { epoch, last } });
    }

    /// Returns the number of the next transaction in this primary's epoch.
    fn next_zxid(&self, epoch: u64) -> Zxid {
        let last = self.log.last();
        // Planted bug counter-runs-into-epoch: after the largest counter, the transactions of the next epoch
        // follow.
        if self.has(Bug::CounterRunsIntoEpoch) && last.epoch >= epoch {
            return if last.counter < LARGEST_COUNTER {
                Zxid { counter: last.counter + 1, ..last }
            } else {
                Zxid { epoch: last.epoch + 1, counter: 1 }
            };
        }
        Zxid { epoch, counter: if last.epoch == epoch { last.counter + 1 } else { 1 } }
    }

    /// Handles proposals from the leader.
    pub(super) fn handle_propose(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, txns): (u64, Vec<Txn>),
        out: &mut Output,
    ) {
        let RoleState::Following(following) = &mut self.role else { return };
        let accepted_epoch =
            matches!(following.stage, Stage::AcceptedEpoch { epoch: accepted, .. } if accepted == epoch);
        if following.leader != from || !(accepted_epoch || following.stage.synchronised() == Some(epoch)) {
            return;
        }
        following.last_contact = now;
        let last = self.log.last();
        // A proposal may overtake the epoch's history. It then waits in `early`, and is not acknowledged yet.
        self.early.extend(txns.into_iter().filter(|txn| txn.zxid > last).map(|txn| (txn.zxid, txn)));
        if !accepted_epoch {
            self.accept_early(out);
            out.push(Effect::Send { to: from, message: Message::Ack { epoch, last: self.log.last() } });
        }
    }

    /// Discards the transactions that arrived too early from a leader that this node no longer follows.
    pub(super) fn discard_early(&mut self) {
        // Planted bug old-proposals-kept: it keeps them, and accepts them if they fit the next leader's
        // history.
        if !self.has(Bug::OldProposalsKept) {
            self.early.clear();
        }
    }

    /// Accepts the waiting transactions that are next in order.
    pub(super) fn accept_early(&mut self, out: &mut Output) {
        let skip_check = self.has(Bug::GapsAccepted);
        while let Some(entry) = self.early.first_entry() {
            let last = self.log.last();
            let zxid = *entry.key();
            // Planted bug gaps-accepted: it accepts any later transaction as the next one.
            if zxid > last && !zxid.follows(last) && !skip_check {
                break;
            }
            let txn = entry.remove();
            if zxid > last {
                self.log.push(txn.clone());
                out.push(Effect::Persist(Record::Append { txn }));
            }
        }
        self.deliver(out);
    }

    /// Handles an acknowledgement that a node's history is durable up to `last`: a follower's, or this
    /// leader's own.
    pub(super) fn handle_ack(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, last): (u64, Zxid),
        out: &mut Output,
    ) {
        let me = self.me;
        let length = self.log.count_up_to(last);
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.phase != Phase::Broadcast(epoch) {
            return;
        }
        if from == me {
            leading.persisted = leading.persisted.max(length);
        } else if let Some(follower) = leading.followers.get_mut(&from)
            && follower.acked.is_some()
        {
            follower.last_contact = now;
            follower.acked = follower.acked.max(Some(length));
        }
        self.advance(out);
    }

    /// Commits the transactions that are durable on a quorum.
    pub(super) fn advance(&mut self, out: &mut Output) {
        let RoleState::Leading(leading) = &self.role else { return };
        let Phase::Broadcast(epoch) = leading.phase else { return };
        let copies = leading.followers.values().filter_map(|follower| follower.acked);
        let mut copies: Vec<usize> = copies.chain([leading.persisted]).collect();
        copies.sort_unstable_by(|one, other| other.cmp(one));
        let Some(&agreed) = copies.get(self.quorum() - 1) else { return };
        if agreed <= self.applied {
            return;
        }
        let zxid = self.log.zxid(agreed);
        let gets_proposals = leading.followers.iter().filter(|(_, follower)| follower.acked.is_some());
        for (to, _) in gets_proposals {
            out.push(Effect::Send { to: *to, message: Message::Commit { epoch, zxid } });
        }
        self.deliver_up_to(agreed, out);
    }

    /// Handles the leader's message that everything up to `zxid` is committed.
    pub(super) fn handle_commit(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, zxid): (u64, Zxid),
        out: &mut Output,
    ) {
        let RoleState::Following(following) = &mut self.role else { return };
        if following.leader == from && following.stage.synchronised() == Some(epoch) {
            following.last_contact = now;
            following.committed = following.committed.max(zxid);
            self.deliver(out);
        }
    }

    /// Delivers the committed transactions that this follower has.
    pub(super) fn deliver(&mut self, out: &mut Output) {
        let RoleState::Following(following) = &self.role else { return };
        if let Stage::Serving(_) = following.stage {
            self.deliver_up_to(self.log.count_up_to(following.committed), out);
        }
    }

    /// Handles a ping from the leader.
    pub(super) fn handle_ping(
        &mut self,
        now: Time,
        from: NodeId,
        (epoch, last, committed): (u64, Zxid, Zxid),
        out: &mut Output,
    ) {
        let own = self.log.last();
        let RoleState::Following(following) = &mut self.role else { return };
        if following.leader != from || following.stage.synchronised() != Some(epoch) {
            return;
        }
        // Transactions may still be on their way when the ping arrives. Those that are still missing at the
        // next ping were lost.
        let lacks = last > own;
        let lost = lacks && following.behind_at == Some(own);
        following.behind_at = if lacks { Some(own) } else { None };
        out.push(Effect::Send { to: from, message: Message::Ack { epoch, last: own } });
        if lost {
            out.push(Effect::Send { to: from, message: Message::Missing { epoch, after: own } });
        }
        self.handle_commit(now, from, (epoch, committed), out);
    }

    /// Sends missing transactions to a follower again.
    pub(super) fn handle_missing(&mut self, from: NodeId, (epoch, after): (u64, Zxid), out: &mut Output) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.phase != Phase::Broadcast(epoch) || !leading.followers.contains_key(&from) {
            return;
        }
        let known = self.log.count_up_to(after);
        if known < self.log.dropped() {
            // Without pings the follower connects anew, and gets a snapshot in its synchronisation.
            leading.followers.remove(&from);
            return;
        }
        let txns = self.log.after(known);
        let txns = txns[..txns.len().min(BATCH)].to_vec();
        out.push(Effect::Send { to: from, message: Message::Propose { epoch, txns } });
    }

    /// Runs the leader's timer: sends pings, or starts an election if it has received nothing from a quorum
    /// for too long.
    pub(super) fn tick_leading(&mut self, now: Time, out: &mut Output) {
        let quorum = self.quorum();
        let election = self.options.timing.election;
        // Planted bug sync-without-quorum: it does not check its quorum.
        let never_checks = self.has(Bug::SyncWithoutQuorum);
        let RoleState::Leading(leading) = &self.role else { return };
        let reachable =
            leading.followers.values().filter(|follower| now < follower.last_contact + election).count();
        let just_elected = now < leading.since + election;
        let late = !matches!(leading.phase, Phase::Broadcast(_)) && now >= leading.since + election * 4;
        if late || !(just_elected || reachable + 1 >= quorum || never_checks) {
            return self.start_election(now, out);
        }
        let Phase::Broadcast(epoch) = leading.phase else { return };
        let last = self.log.last();
        let committed = self.log.zxid(self.applied);
        for (to, follower) in &leading.followers {
            if follower.acked.is_some() {
                let message = Message::Ping { epoch, last, committed };
                out.push(Effect::Send { to: *to, message });
            }
        }
    }

    /// Runs the follower's timer: starts an election if the leader is silent for too long.
    pub(super) fn tick_following(&mut self, now: Time, out: &mut Output) {
        let RoleState::Following(following) = &self.role else { return };
        if now >= following.last_contact + following.election_timeout {
            return self.start_election(now, out);
        }
        self.send_stage(out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Protocol};
    use history::Rng;

    #[test]
    fn no_zxid_is_used_in_two_epochs_unless_the_counter_runs_into_the_next() {
        let txn = |counter| {
            let command = Command::Sync { node: NodeId(1), token: 0 };
            Record::Append { txn: Txn { zxid: Zxid { epoch: 1, counter }, command } }
        };
        let disk: Vec<Record> = (1..=LARGEST_COUNTER).map(txn).collect();
        let numbers = |bug| {
            let options = Options { bug, ..Options::default() };
            let me = NodeId(1);
            let node = Zab::<true>::boot(me, &[me], disk.clone(), options, Time::ZERO, Rng::new(0));
            [1, 2].map(|epoch| node.next_zxid(epoch))
        };
        let first = Zxid { epoch: 2, counter: 1 };
        assert_eq!(numbers(None), [Zxid { epoch: 1, counter: LARGEST_COUNTER + 1 }, first]);
        assert_eq!(numbers(Some(Bug::CounterRunsIntoEpoch)), [first, first]);
    }
}
