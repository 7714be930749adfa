//! The learner: learns chosen commands and applies them in order (*Paxos Made Simple* §2.3 and §3).
//!
//! The leader announces the slot up to which everything is chosen. If a follower has accepted a command for
//! such a slot *under that leader's ballot*, that command is the chosen one, since a ballot has only one
//! value for each slot. Other commands it requests from the leader, many slots at a time, and persists them
//! as chosen.

use super::message::{Command, Message};
use super::record::Record;
use super::role::RoleState;
use super::{MultiPaxos, Output};
use crate::paxos::Ballot;
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl MultiPaxos {
    /// Returns the last slot up to which all commands are known to be chosen, and applied.
    pub(super) fn prefix(&self) -> u64 {
        self.base + self.log.len() as u64
    }

    /// Applies the chosen command of the next slot and replies to the client that waits for it.
    pub(super) fn choose(&mut self, command: Command, out: &mut Output) {
        let slot = self.prefix() + 1;
        self.accepted.remove(&slot);
        let client = match &mut self.role {
            RoleState::Leader(leader) => leader.proposals.remove(&slot).and_then(|proposal| proposal.client),
            _ => None,
        };
        if let Command::Call { call_id, call, at } = &command {
            let outcome = self.store.apply(*call_id, call, *at);
            if let Some(id) = client {
                out.push(Effect::Reply { id, outcome });
            }
        }
        self.log.push(command);
    }

    /// Handles the announcement of the leader with this ballot that all slots up to `chosen` are chosen.
    pub(super) fn learn_up_to(&mut self, ballot: Ballot, chosen: u64, out: &mut Output) {
        while self.prefix() < chosen {
            let Some((by, command)) = self.accepted.get(&(self.prefix() + 1)) else { return };
            // Planted bug learns-any-ballot: it takes the accepted command for the chosen one, whatever its
            // ballot.
            if *by != ballot && !self.has(Bug::LearnsAnyBallot) {
                return;
            }
            self.choose(command.clone(), out);
        }
    }

    /// Requests missing chosen commands from the leader, at most once per heartbeat interval.
    pub(super) fn catch_up(&mut self, now: Time, out: &mut Output) {
        let RoleState::Follower(Some(following)) = &self.role else { return };
        let requested = self.learn_requested.is_some_and(|at| now < at + self.options.timing.heartbeat);
        if self.prefix() < following.chosen && !requested {
            self.learn_requested = Some(now);
            let message = Message::Learn { after: self.prefix() };
            out.push(Effect::Send { to: following.ballot.node, message });
        }
    }

    /// Sends the commands chosen after this slot to `to`, as many as fit into a message.
    pub(super) fn send_chosen(&self, to: NodeId, after: u64, out: &mut Output) {
        let Some(known) = after.checked_sub(self.base) else {
            let message = Message::Snapshot { last: self.prefix(), store: Box::new(self.store.clone()) };
            return out.push(Effect::Send { to, message });
        };
        let from = self.log.iter().skip(known as usize);
        let commands: Vec<Command> = from.take(Self::MAX_SLOTS as usize).cloned().collect();
        if !commands.is_empty() {
            out.push(Effect::Send { to, message: Message::Chosen { after, commands } });
        }
    }

    /// Persists and applies chosen commands from another node, as far as this node lacks them. They begin
    /// with the command of the slot after `after`.
    pub(super) fn learn(&mut self, after: u64, commands: Vec<Command>, out: &mut Output) {
        let known = self.prefix();
        if after > known {
            return;
        }
        let mut new_entries = Vec::new();
        for (command, slot) in commands.into_iter().skip((known - after) as usize).zip(known + 1..) {
            // A leader may get a late reply with what a higher ballot has chosen in place of its own
            // proposal. It would acknowledge that to its client, and announce the slot as chosen under its
            // ballot.
            if let RoleState::Leader(leader) = &self.role
                && leader.proposals.get(&slot).is_none_or(|proposal| proposal.command != command)
            {
                break;
            }
            new_entries.push(command);
        }
        if !new_entries.is_empty() {
            out.push(Effect::Persist(Record::Chosen { after: known, commands: new_entries.clone() }));
            for command in new_entries {
                self.choose(command, out);
            }
        }
    }

    /// Handles the chosen commands that this node has requested, and requests more if it still lacks some.
    /// They begin with the command of the slot after `after`.
    pub(super) fn handle_chosen(&mut self, now: Time, after: u64, commands: Vec<Command>, out: &mut Output) {
        let before = self.prefix();
        self.learn(after, commands, out);
        if let RoleState::Follower(Some(following)) = &self.role {
            let ballot = following.ballot;
            let chosen = following.chosen;
            self.learn_up_to(ballot, chosen, out);
        }
        if self.prefix() > before {
            self.learn_requested = None;
            self.catch_up(now, out);
            self.make_progress(now, out);
        }
    }
}
