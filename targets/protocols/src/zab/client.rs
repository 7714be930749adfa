//! Clients' requests and their replies.
//!
//! A follower forwards writes to the leader and replies **when it has delivered them itself**. So a node has
//! applied everything that a client did through it. Any serving node replies to reads, from what it has
//! delivered. That may be old, but never older than what the node has returned before, because it serves only
//! once it has everything that was committed when it joined the epoch. So a client that stays with one node
//! sees a single order of all writes, with its own writes in their places, and never goes back in it:
//! sequential consistency, and nothing stronger.
//!
//! `zab-sync` sends a *sync* before reads: a transaction without effect. When the node delivers it, the node
//! has delivered everything that was committed before the reads arrived. One sync serves all reads that were
//! waiting when it was sent.

use super::log::Command;
use super::message::Message;
use super::role::{Phase, RoleState, Stage};
use super::{Output, Zab};
use crate::{Bug, Effect, RequestId};
use history::{Call, CallId, FailReason, NodeId, Outcome, Reply, Time, UnknownReason};
use std::collections::BTreeMap;

/// The number of uncommitted transactions beyond which a leader drops forwarded commands. Followers repeat
/// them, so a leader that is behind would otherwise fall ever further behind.
const MAX_UNCOMMITTED: usize = 2000;

/// The waiting requests of a node's clients.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    writes: BTreeMap<CallId, Write>,
    /// Reads that arrived after the current sync was sent.
    reads: Vec<(RequestId, Call)>,
    /// The token of the current sync, and the reads that wait for it.
    sync: Option<(u64, Vec<(RequestId, Call)>)>,
    /// When these requests were last forwarded.
    last_forwarded: Time,
}

#[derive(Debug)]
struct Write {
    call: Call,
    /// More than one if the client has retried the call.
    ids: Vec<RequestId>,
}

impl Waiting {
    /// Whether no request is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.reads.is_empty() && self.sync.is_none()
    }
}

impl<const SYNC: bool> Zab<SYNC> {
    /// Handles a client's request.
    pub(super) fn request(&mut self, id: RequestId, (call_id, call): (CallId, Call), out: &mut Output) {
        if call == Call::Leader {
            // The reply is this node's current leader, without consulting other nodes.
            let leader = self.primary().map(|(epoch, leader)| (leader, epoch));
            out.push(Effect::Reply { id, outcome: Outcome::Ok(Reply::Leader(leader)) });
            return;
        }
        // Planted bug served-before-up-to-date: it serves reads in any state.
        let skip_check = self.has(Bug::ServedBeforeUpToDate) && call.is_read();
        if self.stopping.is_some() {
            out.push(Effect::Reply { id, outcome: Outcome::Fail(FailReason::Stopping) });
        } else if self.primary().is_none() && !skip_check {
            // There is no hint, because clients stay with their node.
            out.push(Effect::Reply { id, outcome: Outcome::Fail(FailReason::NotLeader { hint: None }) });
        } else if !call.is_read() {
            let write = self.waiting.writes.entry(call_id);
            write.or_insert_with(|| Write { call: call.clone(), ids: Vec::new() }).ids.push(id);
            self.forward(Command::Call { call_id, call, at: None }, out);
        // Planted bug sync-not-sent: it serves reads without a sync.
        } else if !SYNC || self.has(Bug::SyncNotSent) {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
        } else {
            self.waiting.reads.push((id, call));
            self.sync(out);
        }
    }

    /// Returns the epoch in which this node serves clients, and the primary of that epoch; `None` if it does
    /// not serve.
    pub(super) fn primary(&self) -> Option<(u64, NodeId)> {
        match &self.role {
            RoleState::Leading(leading) => match leading.phase {
                Phase::Broadcast(epoch) => Some((epoch, self.me)),
                _ => None,
            },
            RoleState::Following(following) => match following.stage {
                Stage::Serving(epoch) => Some((epoch, following.leader)),
                _ => None,
            },
            RoleState::Looking(_) | RoleState::Stopped => None,
        }
    }

    /// Proposes the command, or forwards it to the primary.
    fn forward(&mut self, command: Command, out: &mut Output) {
        match self.primary() {
            Some((_, leader)) if leader == self.me => self.propose(command, out),
            Some((epoch, leader)) => {
                out.push(Effect::Send { to: leader, message: Message::Forward { epoch, command } });
            }
            None => {}
        }
    }

    /// Handles a command that a follower has forwarded.
    pub(super) fn handle_forward(&mut self, from: NodeId, epoch: u64, command: Command, out: &mut Output) {
        if self.primary() != Some((epoch, self.me))
            || self.log.count_up_to(self.log.last()) > self.applied + MAX_UNCOMMITTED
        {
            return;
        }
        // Planted bug sync-without-quorum: it replies to a sync with its own commit index.
        if let (Command::Sync { token, .. }, true) = (&command, self.has(Bug::SyncWithoutQuorum)) {
            let message = Message::Synced { token: *token, committed: self.log.zxid(self.applied) };
            out.push(Effect::Send { to: from, message });
            return;
        }
        if let (RoleState::Leading(leading), Command::Call { call_id, .. }) = (&mut self.role, &command)
            && self.options.bug == Some(Bug::AnsweredBeforeApplied)
        {
            leading.origins.insert(*call_id, from);
        }
        self.propose(command, out);
    }

    /// Sends a sync for the waiting reads, unless one is in progress.
    fn sync(&mut self, out: &mut Output) {
        if self.waiting.sync.is_some() || self.waiting.reads.is_empty() {
            return;
        }
        let token = self.rng.bits();
        self.waiting.sync = Some((token, std::mem::take(&mut self.waiting.reads)));
        // Planted bug sync-without-quorum: the leader skips its own syncs.
        if self.has(Bug::SyncWithoutQuorum) && self.primary().is_some_and(|(_, leader)| leader == self.me) {
            return self.synced(token, out);
        }
        self.forward(Command::Sync { node: self.me, token }, out);
    }

    /// Serves the reads that waited for this sync.
    fn synced(&mut self, token: u64, out: &mut Output) {
        if self.waiting.sync.as_ref().is_some_and(|(own, _)| *own == token)
            && let Some((_, reads)) = self.waiting.sync.take()
        {
            for (id, call) in reads {
                out.push(Effect::Reply { id, outcome: self.store.read(&call) });
            }
            self.sync(out);
        }
    }

    /// Planted bug sync-without-quorum: handles the leader's reply to a sync.
    pub(super) fn handle_synced(&mut self, token: u64, committed: super::Zxid, out: &mut Output) {
        let RoleState::Following(following) = &mut self.role else { return };
        following.committed = following.committed.max(committed);
        self.deliver(out);
        if self.log.zxid(self.applied) >= committed {
            self.synced(token, out);
        }
    }

    /// Planted bug answered-before-applied: handles the leader's message with the result of a call.
    pub(super) fn handle_done(&mut self, call_id: CallId, outcome: &Outcome, out: &mut Output) {
        self.answer(call_id, outcome, out);
    }

    fn answer(&mut self, call_id: CallId, outcome: &Outcome, out: &mut Output) {
        if let Some(write) = self.waiting.writes.remove(&call_id) {
            out.extend(write.ids.into_iter().map(|id| Effect::Reply { id, outcome: outcome.clone() }));
        }
    }

    /// Delivers the first `length` transactions, which are committed.
    pub(super) fn deliver_up_to(&mut self, length: usize, out: &mut Output) {
        while self.applied < length
            && let Some(txn) = self.log.get(self.applied)
        {
            let command = txn.command.clone();
            self.applied += 1;
            match command {
                Command::Call { call_id, call, at } => {
                    let outcome = self.store.apply(call_id, &call, at);
                    self.answer(call_id, &outcome, out);
                    if let RoleState::Leading(leading) = &mut self.role
                        && let Some(to) = leading.origins.remove(&call_id)
                    {
                        out.push(Effect::Send { to, message: Message::Done { call_id, outcome } });
                    }
                }
                Command::Sync { node, token } if node == self.me => self.synced(token, out),
                Command::Sync { .. } => {}
            }
        }
    }

    /// Forwards all waiting requests again, since messages may have been lost. Duplicates are recognised by
    /// their call ids.
    pub(super) fn forward_again(&mut self, now: Time, out: &mut Output) {
        if now < self.waiting.last_forwarded + self.options.timing.heartbeat * 4 {
            return;
        }
        self.waiting.last_forwarded = now;
        let commands = self.waiting.writes.iter().map(|(call_id, write)| Command::Call {
            call_id: *call_id,
            call: write.call.clone(),
            at: None,
        });
        let sync =
            self.waiting.sync.as_ref().map(|(token, _)| Command::Sync { node: self.me, token: *token });
        let commands: Vec<Command> = commands.chain(sync).collect();
        if self.primary().is_some_and(|(_, leader)| leader != self.me) {
            for command in commands {
                self.forward(command, out);
            }
        }
    }

    /// Replies to all waiting clients when the node stops serving. Forwarded writes may still be delivered,
    /// so their result is unknown; reads fail, because they had no effect.
    pub(super) fn fail_waiting(&mut self, out: &mut Output) {
        let Waiting { writes, reads, sync, .. } = std::mem::take(&mut self.waiting);
        let outcome = Outcome::Unknown(UnknownReason::Deposed);
        let ids = writes.into_values().flat_map(|write| write.ids);
        out.extend(ids.map(|id| Effect::Reply { id, outcome: outcome.clone() }));
        let outcome = Outcome::Fail(FailReason::NotLeader { hint: None });
        let reads = sync.into_iter().flat_map(|(_, reads)| reads).chain(reads);
        out.extend(reads.map(|(id, _)| Effect::Reply { id, outcome: outcome.clone() }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Input, Options, Protocol};
    use history::Rng;

    /// Delivers the messages of a single node to itself until there are no more.
    fn settle(node: &mut Zab<true>, now: Time, mut out: Output) {
        while !out.is_empty() {
            for effect in std::mem::take(&mut out) {
                if let Effect::Send { to, message } = effect {
                    node.handle(now, Input::Message { from: to, message }, &mut out);
                }
            }
        }
    }

    #[test]
    fn a_leader_that_is_behind_drops_forwarded_commands_until_it_has_caught_up() {
        let me = NodeId(1);
        let mut now = Time::ZERO;
        let mut leader = Zab::<true>::boot(me, &[me], Vec::new(), Options::default(), now, Rng::new(0));
        for _ in 0..20 {
            let mut out = Vec::new();
            now = leader.alarm().unwrap_or(now);
            leader.handle(now, Input::Wake, &mut out);
            settle(&mut leader, now, out);
        }
        let (epoch, _) = leader.primary().unwrap();
        let repeated = Command::Sync { node: NodeId(2), token: 1 };
        let proposals =
            |out: &Output| out.iter().filter(|effect| matches!(effect, Effect::Persist(_))).count();

        // Its disk completes nothing meanwhile.
        let mut out = Vec::new();
        for _ in 0..2 * MAX_UNCOMMITTED {
            leader.handle_forward(NodeId(2), epoch, repeated.clone(), &mut out);
        }
        assert_eq!(proposals(&out), MAX_UNCOMMITTED + 1);

        settle(&mut leader, now, std::mem::take(&mut out));
        leader.handle_forward(NodeId(2), epoch, repeated, &mut out);
        assert_eq!(proposals(&out), 1);
    }
}
