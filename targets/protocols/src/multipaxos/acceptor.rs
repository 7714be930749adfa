//! The acceptor: promises and acceptances of each node (*Paxos Made Simple* §2.2, phases 1b and 2b).

use super::message::{Command, Message, Pvalue};
use super::record::Record;
use super::role::{Following, RoleState};
use super::{MultiPaxos, Output};
use crate::paxos::Ballot;
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl MultiPaxos {
    /// The maximum number of chosen slots in a message.
    pub(super) const MAX_SLOTS: u64 = 256;

    /// Returns the lowest ballot that this node does not refuse: the one that it has promised, or the higher
    /// one of the leader that it follows.
    pub(super) fn lowest_ballot(&self) -> Ballot {
        match &self.role {
            RoleState::Follower(Some(following)) => self.promised.max(following.ballot),
            _ => self.promised,
        }
    }

    /// Handles a prepare request (phase 1a) of the candidate `from`: promises not to accept lower ballots,
    /// and replies with what this node has accepted after slot `after`.
    pub(super) fn handle_prepare(
        &mut self,
        now: Time,
        from: NodeId,
        (ballot, after): (Ballot, u64),
        out: &mut Output,
    ) {
        if ballot < self.lowest_ballot() {
            return self.refuse(from, ballot, out);
        }
        if self.prefix() > after + Self::MAX_SLOTS || after < self.base {
            // The chosen commands do not fit into one message: the candidate must learn them before it can
            // lead.
            return self.send_chosen(from, after, out);
        }
        if ballot > self.promised {
            self.promised = ballot;
            self.step_down(now, out);
            self.restart_election_timer(now);
            // Planted bug promise-forgotten: it does not persist the promise.
            if !self.has(Bug::PromiseForgotten) {
                out.push(Effect::Persist(Record::Promised(ballot)));
            }
        }
        out.push(Effect::Send { to: from, message: self.promise(ballot, after) });
    }

    /// Returns the promise for a ballot, with everything chosen or accepted after slot `after`.
    pub(super) fn promise(&self, ballot: Ballot, after: u64) -> Message {
        let mut chosen: Vec<Command> = self.log.iter().skip((after - self.base) as usize).cloned().collect();
        // Planted bug promise-omits-chosen: it reports what it has accepted, but not what it knows to be
        // chosen.
        if self.has(Bug::PromiseOmitsChosen) {
            chosen.clear();
        }
        let beyond = self.accepted.range(after + 1..);
        let accepted = beyond.map(|(slot, (ballot, command))| Pvalue {
            slot: *slot,
            ballot: *ballot,
            command: command.clone(),
        });
        Message::Promise { ballot, after, chosen, accepted: accepted.collect() }
    }

    /// Handles an accept request (phase 2a): accepts the commands, unless this node has promised a higher
    /// ballot. All slots up to `chosen` are chosen.
    pub(super) fn handle_accept(
        &mut self,
        now: Time,
        from: NodeId,
        (ballot, entries): (Ballot, Vec<(u64, Command)>),
        chosen: u64,
        out: &mut Output,
    ) {
        // Planted bug accept-below-promise: it ignores its promise.
        if ballot < self.lowest_ballot() && !self.has(Bug::AcceptBelowPromise) {
            return self.refuse(from, ballot, out);
        }
        self.follow(now, ballot, chosen, out);
        self.accept(from, ballot, entries, out);
        self.learn_up_to(ballot, chosen, out);
    }

    /// Accepts commands, and replies once they are durable (phase 2b).
    pub(super) fn accept(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        entries: Vec<(u64, Command)>,
        out: &mut Output,
    ) {
        let slots: Vec<u64> = entries.iter().map(|(slot, _)| *slot).collect();
        let known = self.prefix();
        // Chosen commands need not be accepted again, but then it must be durable that they are chosen.
        let repeats = slots.iter().any(|slot| *slot <= known);
        let mut new_entries = entries;
        new_entries
            .retain(|(slot, _)| *slot > known && self.accepted.get(slot).is_none_or(|(by, _)| *by != ballot));
        if !new_entries.is_empty() || repeats {
            self.promised = self.promised.max(ballot);
            let accepted = new_entries.iter().map(|(slot, command)| (*slot, (ballot, command.clone())));
            self.accepted.extend(accepted);
            // Planted bug accept-forgotten: it persists only the promise.
            let entries = if self.has(Bug::AcceptForgotten) { Vec::new() } else { new_entries };
            out.push(Effect::Persist(Record::Accepted { chosen: known, ballot, entries }));
        }
        out.push(Effect::Send { to: from, message: Message::Accepted { ballot, slots } });
    }

    /// Handles a heartbeat from the leader.
    pub(super) fn handle_heartbeat(
        &mut self,
        now: Time,
        (from, ballot): (NodeId, Ballot),
        (chosen, round): (u64, u64),
        out: &mut Output,
    ) {
        if ballot < self.lowest_ballot() {
            return self.refuse(from, ballot, out);
        }
        self.follow(now, ballot, chosen, out);
        self.learn_up_to(ballot, chosen, out);
        out.push(Effect::Send { to: from, message: Message::HeartbeatReply { ballot, round } });
        self.catch_up(now, out);
    }

    /// Follows the leader with this ballot, which is not below the promise.
    fn follow(&mut self, now: Time, ballot: Ballot, chosen: u64, out: &mut Output) {
        let before = match &self.role {
            RoleState::Follower(Some(following)) if following.ballot == ballot => following.chosen,
            _ => 0,
        };
        self.step_down(now, out);
        self.highest = self.highest.max(ballot);
        self.role =
            RoleState::Follower(Some(Following { ballot, last_contact: now, chosen: chosen.max(before) }));
        self.deadline = now + self.election_timeout;
        self.lease_granted = now + self.options.timing.election;
    }

    fn refuse(&self, to: NodeId, ballot: Ballot, out: &mut Output) {
        out.push(Effect::Send { to, message: Message::Refuse { ballot, promised: self.lowest_ballot() } });
    }
}
