//! # Multi-Paxos
//!
//! A few nodes agree on one command for each slot of a log, and so replicate one state that survives the
//! failure of a minority of them. This is Lamport's algorithm as described in *Paxos Made Simple* (2001,
//! "PMS"): one instance of consensus for each slot, with a distinguished proposer, the *leader*, which runs
//! phase 1 once for all slots. The terms *slot*, *scout*, *commander* and *pvalue* are from van Renesse and
//! Altinbuken (*Paxos Made Moderately Complex*, 2015, "PMMC"); here every node has all the roles. Practical
//! additions are from Chandra, Griesemer and Redstone (*Paxos Made Live*, 2007). `paxos/` has the algorithm
//! for a single value; it is the better place to start.
//!
//! ## Ballots and promises
//!
//! A ballot is a round number and the node that created it, so no two nodes create the same ballot. *Phase
//! 1*: a candidate requests that all nodes promise its ballot ([`Message::Prepare`]), that is, to accept no
//! lower one from then on. Each promise contains what the node has accepted for every slot for which the
//! candidate lacks the chosen command ([`Message::Promise`]). With promises from a majority the candidate
//! becomes leader. *Phase 2*: the leader proposes a command for a slot under its ballot
//! ([`Message::Accept`]), and every node that has promised no higher ballot accepts it
//! ([`Message::Accepted`]). A command that a majority has accepted **under one ballot** is chosen,
//! permanently.
//!
//! It is permanent because a later leader needs promises from a majority, and one node of that majority has
//! accepted the command. Of the commands that it finds for a slot, the leader must propose the one with the
//! **highest ballot**, and by induction that is the chosen command (P2c). If no node of the majority has
//! accepted anything for a slot, nothing was chosen there, and nothing can be chosen under a lower ballot any
//! more. If later slots have commands, such a slot is a gap, and the leader proposes a no-op for it (PMS §3);
//! otherwise it is free for the next request. So, unlike in Raft, slots are chosen concurrently and in any
//! order; they are only applied in order.
//!
//! ## Leader election
//!
//! Safety holds with any number of candidates, but progress needs a single one (PMS §2.4). If a node receives
//! nothing from a leader for its election timeout, which is drawn at random each time, it first starts a
//! *pre-vote*: the other nodes reply whether they would promise its ballot. A node with a live leader
//! refuses. A pre-vote changes no state on either side, so a node that was isolated does not return with a
//! ballot that deposes a working leader. (The pre-vote is from Raft; the papers leave this open.) A leader
//! that receives no replies from a majority within an election timeout steps down, so that its clients try
//! another node. Safety depends on none of this.
//!
//! ## Learning
//!
//! All messages of a leader announce the slot up to which everything is chosen. Followers have most of these
//! commands, because they have accepted them; missing ones they request in batches, however many there are
//! (`learner.rs`). A candidate learns chosen commands from the promises, up to a few hundred slots. If it is
//! further behind, it is sent the commands instead and cannot lead yet. The most advanced node of any
//! majority is never refused for this reason.
//!
//! ## Reads
//!
//! Reads use no slots. `read.rs` describes how a quorum confirms them instead, or a lease.
//!
//! ## Flexible quorums
//!
//! The argument above needs only that each quorum of phase 1 shares a node with each quorum of phase 2. The
//! settings `election_quorum` and `write_quorum` replace the majorities by other sizes, as in Flexible Paxos.
//! Heartbeats count as phase 2, and pre-votes as phase 1.
//!
//! ## What is persisted, and when
//!
//! Promises ([`Record::Promised`]), accepted commands ([`Record::Accepted`]) and chosen commands learnt from
//! other nodes ([`Record::Chosen`]): read in order, these records are a node's whole durable state. "An
//! acceptor records its intended response in stable storage before actually sending the response" (PMS §2.5):
//! the response comes after the [`Effect::Persist`]. A candidate also persists its own ballot before it sends
//! it, so that it never uses a ballot twice. And a node counts *itself* through a message to itself after the
//! Persist, like any other node: a chosen command is durable on a majority.
//!
//! The slot up to which everything is known to be chosen is persisted together with the next accepted
//! command. Losing it would be safe, since phase 1 would find the commands again, but then a restarted
//! cluster would have to choose its whole log again.
//!
//! ## Source files
//!
//! * `acceptor.rs`: promises and acceptances
//! * `election.rs`: pre-vote, phase 1, stepping down
//! * `commander.rs`: phase 2 and heartbeats
//! * `learner.rs`: learning chosen commands, catching up
//! * `snapshot.rs`: replacing the log by the state
//! * `read.rs`: linearizable reads
//! * `transfer.rs`: leadership transfer
//! * `leader.rs`, `role.rs`: the state of each role
//! * `message.rs`, `record.rs`: messages and disk format
//! * `invariants.rs`: the properties checked over the whole cluster
//!
//! Comments that begin with `Planted bug` mark the branches of planted bugs ([`Bug`]).
//! `testscripts/multipaxos/` has annotated transcripts.
//!
//! ## What we left out
//!
//! * Membership changes (the configurations of PMMC §2.1, with a window α).
//! * Collocated-roles shortcuts that save messages, fast quorums, leaderless variants.
//! * Disks that lose data after a successful sync.

mod acceptor;
mod commander;
mod election;
mod invariants;
mod leader;
mod learner;
mod message;
mod read;
mod record;
mod role;
mod snapshot;
mod transfer;

pub use invariants::Invariants;
pub use message::{Command, Message, Pvalue};
pub use record::Record;

use crate::catalog::{ProtocolInfo, TOLERATED_BY_QUORUMS};
use crate::paxos::Ballot;
use crate::{Bug, Effect, Input, Options, Protocol, RequestId, Role, Status, Store, majority};
use history::{Call, CallId, FailReason, NodeId, Outcome, Rng, Time};
use record::Recovered;
use role::RoleState;
use std::collections::BTreeMap;
use std::time::Duration;

/// The effects of handling an input.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs Multi-Paxos: it replicates a log of commands under an elected leader and executes them.
#[derive(Debug)]
pub struct MultiPaxos {
    me: NodeId,
    nodes: Vec<NodeId>,
    options: Options,
    rng: Rng,
    /// Durable: the highest promised ballot. It accepts no lower one.
    promised: Ballot,
    /// Durable: the last accepted command for each slot that is not known to be chosen.
    accepted: BTreeMap<u64, (Ballot, Command)>,
    /// The last slot whose command was dropped for a snapshot.
    base: u64,
    /// The chosen commands after that slot, without gaps.
    log: Vec<Command>,
    /// The state after applying the log.
    store: Store,
    /// The highest ballot in any message received.
    highest: Ballot,
    role: RoleState,
    /// When it last requested missing commands from the leader, if it still waits for them.
    learn_requested: Option<Time>,
    /// The current election timeout, drawn at random.
    election_timeout: Duration,
    /// When it starts a pre-vote, unless it is leader.
    deadline: Time,
    /// Until when a leader may have a lease that depends on this node. A restart forgets the last heartbeat,
    /// so it counts as one.
    lease_granted: Time,
    /// When its shutdown was requested.
    stopping: Option<Time>,
}

impl Protocol for MultiPaxos {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "multipaxos",
        about: "Multi-Paxos with an elected leader: supports all objects and transactions of the reference node",
        serves: &Store::SERVES_WITH_LEADER,
        guarantees: &["linearizable", "strict-serializable"],
        tolerates: TOLERATED_BY_QUORUMS,
        detects_retries: true,
    };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> MultiPaxos {
        let Recovered { promised, accepted, base, mut store, log } = Recovered::read(disk);
        for command in &log {
            if let Command::Call { call_id, call, at } = command {
                store.apply(*call_id, call, *at);
            }
        }
        let mut node = MultiPaxos {
            me,
            nodes: founders.to_vec(),
            options,
            rng,
            promised,
            accepted,
            base,
            log,
            store,
            highest: promised,
            role: RoleState::Follower(None),
            learn_requested: None,
            election_timeout: Duration::ZERO,
            deadline: now,
            lease_granted: now + options.timing.election,
            stopping: None,
        };
        node.restart_election_timer(now);
        node
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        // Not after the step, because the invariants have yet to see the commands that it chooses.
        self.compact(out);
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => self.request(now, id, (call_id, call), out),
            Input::Wake => self.wake(now, out),
            Input::Change(_) => {}
            Input::Stop => self.stop(now, out),
        }
    }

    fn alarm(&self) -> Option<Time> {
        match &self.role {
            RoleState::Leader(leader) => Some(leader.next_heartbeat),
            RoleState::Follower(_) | RoleState::PreCandidate(..) | RoleState::Candidate(_) => {
                Some(self.deadline)
            }
        }
    }

    fn status(&self) -> Status {
        let (role, ballot, leader) = match &self.role {
            RoleState::Leader(leader) => (Role::Leader, leader.ballot, Some(self.me)),
            RoleState::PreCandidate(..) => (Role::Candidate, self.promised, None),
            RoleState::Candidate(scout) => (Role::Candidate, scout.ballot, None),
            RoleState::Follower(Some(following)) => {
                (Role::Follower, following.ballot, Some(following.ballot.node))
            }
            RoleState::Follower(None) => (Role::Follower, self.promised, None),
        };
        let stopped = self.stopping.is_some() && role != Role::Leader;
        Status { role, term: ballot.number(), leader, committed: self.prefix(), stopped }
    }
}

impl MultiPaxos {
    /// Whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the number of nodes in a majority.
    pub(crate) fn quorum(&self) -> usize {
        // Planted bug half-is-enough: half of the nodes, rounded down, are enough.
        let less = usize::from(self.has(Bug::HalfIsEnough));
        (majority(self.nodes.len()) - less).max(1)
    }

    /// Returns the number of promises with which a candidate becomes leader.
    fn election_quorum(&self) -> usize {
        self.options.variant.quorums(self.nodes.len()).map_or(self.quorum(), |(election, _)| election)
    }

    /// Returns the number of acceptances with which a command is chosen.
    fn write_quorum(&self) -> usize {
        self.options.variant.quorums(self.nodes.len()).map_or(self.quorum(), |(_, write)| write)
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::PreVote { ballot, after } => self.handle_pre_vote(now, from, (ballot, after), out),
            Message::PreVoteReply { ballot, granted: true } => self.count_pre_vote(now, from, ballot, out),
            Message::PreVoteReply { .. } => {}
            Message::Prepare { .. } if self.protects_lease(now) => {}
            Message::Prepare { ballot, after } => self.handle_prepare(now, from, (ballot, after), out),
            Message::Promise { ballot, after, chosen, accepted } => {
                self.count_promise(now, (from, ballot), (after, chosen), accepted, out);
            }
            Message::Accept { ballot, entries, chosen } => {
                self.handle_accept(now, from, (ballot, entries), chosen, out);
            }
            Message::Accepted { ballot, slots } => self.count_accepted(now, (from, ballot), &slots, out),
            Message::Refuse { ballot, promised } => self.handle_refuse(now, ballot, promised, out),
            Message::Heartbeat { ballot, chosen, round } => {
                self.handle_heartbeat(now, (from, ballot), (chosen, round), out);
            }
            Message::HeartbeatReply { ballot, round } => {
                self.handle_heartbeat_reply(now, (from, ballot), round, out)
            }
            Message::Learn { after } => self.send_chosen(from, after, out),
            Message::Chosen { after, commands } => self.handle_chosen(now, after, commands, out),
            Message::Snapshot { last, store } => self.install(now, last, *store, out),
            Message::TakeOver { ballot } => self.handle_take_over(now, ballot, out),
        }
    }

    /// Handles a client's request.
    fn request(&mut self, now: Time, id: RequestId, (call_id, call): (CallId, Call), out: &mut Output) {
        if call == Call::Leader {
            // A ballot that it knows only from heartbeats is not durable, and after a restart it could report
            // an older one.
            if self.lowest_ballot() > self.promised {
                self.promised = self.lowest_ballot();
                out.push(Effect::Persist(Record::Promised(self.promised)));
            }
            return out.push(Effect::Reply { id, outcome: self.status().leader_reply() });
        }
        let refusal = match &self.role {
            _ if self.stopping.is_some() => FailReason::Stopping,
            RoleState::Leader(_) if call.is_read() => return self.read(now, id, call, out),
            RoleState::Leader(_) => return self.write(now, id, (call_id, call), out),
            RoleState::Follower(Some(following)) => {
                FailReason::NotLeader { hint: Some(following.ballot.node) }
            }
            RoleState::Follower(None) | RoleState::PreCandidate(..) | RoleState::Candidate(_) => {
                FailReason::NotLeader { hint: None }
            }
        };
        out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) });
    }

    /// Runs the election or heartbeat timer if it has expired.
    fn wake(&mut self, now: Time, out: &mut Output) {
        match &self.role {
            RoleState::Leader(leader) if now >= leader.next_heartbeat => self.send_heartbeats(now, out),
            RoleState::Leader(_) => {}
            RoleState::Follower(_) | RoleState::PreCandidate(..) | RoleState::Candidate(_) => {
                if now >= self.deadline {
                    self.start_pre_vote(now, out);
                }
            }
        }
    }
}
