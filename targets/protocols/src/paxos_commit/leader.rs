//! The leader counts the acceptances. The coordinator leads ballot 0; a participant that is in doubt for long
//! leads another ballot.

use super::{Message, Output, PaxosCommit, Record, Votes};
use crate::commit::{MopResults, Txn, TxnId};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A transaction that this node leads.
#[derive(Debug)]
pub(super) struct Leading {
    pub txn: Txn,
    /// The ballot of this attempt to reach a decision: 0 for the coordinator's first attempt, otherwise
    /// higher.
    pub ballot: u64,
    /// The results of the transaction's operations at each participant that has sent them.
    pub results: BTreeMap<NodeId, MopResults>,
    pub phase: Phase,
    /// When messages without a response are sent again.
    pub repeat_at: Time,
    /// When this node starts a higher ballot if it has no decision by then.
    pub deadline: Time,
}

/// What the acceptors have reported: for each of them, the votes that it accepted last, each as participant,
/// ballot and vote (`true` for *prepared*).
pub(super) type Reports = BTreeMap<NodeId, Vec<(NodeId, u64, bool)>>;

#[derive(Debug)]
pub(super) enum Phase {
    /// Phase 1: waiting for promises from a majority. Contains the reports of the acceptors that have
    /// promised.
    Preparing(Reports),
    /// Phase 2: the vote that is proposed for each participant (`true` for *prepared*), and the acceptors
    /// that have accepted it.
    Proposing(BTreeMap<NodeId, bool>, BTreeMap<NodeId, BTreeSet<NodeId>>),
}

impl PaxosCommit {
    /// Starts a client's transaction on keys of several nodes, as its coordinator.
    pub(super) fn begin(&mut self, now: Time, txn: Txn, out: &mut Output) {
        out.extend(
            txn.nodes.iter().map(|to| Effect::Send { to: *to, message: Message::Prepare(txn.clone()) }),
        );
        let proposed = txn.nodes.iter().map(|node| (*node, true)).collect();
        let phase = Phase::Proposing(proposed, BTreeMap::new());
        let repeat_at = now + self.interval(0);
        let deadline = now + 2 * self.options.timing.election;
        let results = BTreeMap::new();
        self.leading.insert(txn.id, Leading { txn, ballot: 0, results, phase, repeat_at, deadline });
    }

    /// Starts a new ballot, above all that this node has observed, to find out the decision on a transaction.
    pub(super) fn start_ballot(
        &mut self,
        now: Time,
        txn: Txn,
        results: BTreeMap<NodeId, MopResults>,
        out: &mut Output,
    ) {
        let id = txn.id;
        let count = self.participant.nodes.len() as u64;
        let place =
            self.participant.nodes.iter().position(|node| *node == self.participant.me).unwrap_or(0) as u64;
        let promised = self.ballots.or_default(id).promised;
        // A ballot is round × count + place, so no two nodes share one. With 3 nodes and a promise of 4
        // (round 1), the node at place 2 takes 8 (round 2).
        let ballot = (promised / count + 1) * count + place;
        self.ballots.or_default(id).promised = ballot;
        // Persisted, so that no later incarnation of this node reuses the ballot.
        out.push(Effect::Persist(Record::Promised(id, ballot)));
        // The deadline is random, so that one of several competing leaders succeeds.
        let wait = self.timing(ballot).election;
        let deadline = now + wait + self.rng.span(Duration::ZERO, wait);
        let repeat_at = now + self.interval(ballot);
        // Planted bug aborts-unread: phase 1 is skipped, and *aborted* proposed for every participant.
        if self.has(Bug::AbortsUnread) {
            let proposed = txn.nodes.iter().map(|node| (*node, false)).collect();
            let phase = Phase::Proposing(proposed, BTreeMap::new());
            self.leading.insert(id, Leading { txn, ballot, results, phase, repeat_at, deadline });
            return self.propose(id, None, out);
        }
        let phase = Phase::Preparing(Reports::new());
        self.leading.insert(id, Leading { txn, ballot, results, phase, repeat_at, deadline });
        out.extend(
            self.participant
                .nodes
                .iter()
                .map(|to| Effect::Send { to: *to, message: Message::PromiseRequest(id, ballot) }),
        );
    }

    /// Handles a promise (phase 1b). Once a majority has promised, proposes for each participant the value
    /// that was accepted in the highest ballot, or *aborted* if none was.
    pub(super) fn receive_promise(
        &mut self,
        from: NodeId,
        (id, ballot): (TxnId, u64),
        accepted: Vec<(NodeId, u64, bool)>,
        out: &mut Output,
    ) {
        let majority = self.majority();
        let Some(leading) = self.leading.get_mut(&id).filter(|leading| leading.ballot == ballot) else {
            return;
        };
        let Phase::Preparing(reports) = &mut leading.phase else { return };
        reports.insert(from, accepted);
        if reports.len() < majority {
            return;
        }
        let proposed = leading
            .txn
            .nodes
            .iter()
            .map(|node| {
                let all = reports.values().flatten().filter(|(of, _, _)| of == node);
                let last = all.max_by_key(|(_, ballot, _)| *ballot);
                (*node, last.is_some_and(|(_, _, prepared)| *prepared))
            })
            .collect();
        leading.phase = Phase::Proposing(proposed, BTreeMap::new());
        self.propose(id, None, out);
    }

    /// Sends phase 2a for all instances at once, to all acceptors but `except`. In ballot 0 each participant
    /// does this for itself.
    fn propose(&self, id: TxnId, except: Option<&BTreeSet<NodeId>>, out: &mut Output) {
        let Some(Leading { ballot, phase: Phase::Proposing(proposed, _), .. }) = self.leading.get(&id) else {
            return;
        };
        let votes: Votes = proposed.iter().map(|(node, prepared)| (*node, *prepared)).collect();
        let to =
            self.participant.nodes.iter().filter(|node| !except.is_some_and(|except| except.contains(node)));
        out.extend(
            to.map(|to| Effect::Send { to: *to, message: Message::Propose(id, *ballot, votes.clone()) }),
        );
    }

    /// Handles an acceptance (phase 2b): the transaction is decided once a majority has accepted a value for
    /// every participant.
    pub(super) fn receive_accepted(
        &mut self,
        now: Time,
        from: NodeId,
        (id, ballot, votes): (TxnId, u64, Votes),
        out: &mut Output,
    ) {
        // Planted bug minority-decides: one acceptor less than a majority is enough.
        let enough = self.majority() - usize::from(self.has(Bug::MinorityDecides));
        let Some(leading) = self.leading.get_mut(&id).filter(|leading| leading.ballot == ballot) else {
            return;
        };
        let Phase::Proposing(proposed, accepted) = &mut leading.phase else { return };
        for (node, _) in votes {
            accepted.entry(node).or_default().insert(from);
        }
        let are_chosen = leading
            .txn
            .nodes
            .iter()
            .all(|node| accepted.get(node).is_some_and(|acceptors| acceptors.len() >= enough));
        if !are_chosen {
            return;
        }
        let commit = proposed.values().all(|prepared| *prepared);
        // The client's outcome needs the results of all participants; in ballot 0 they may arrive a little
        // later.
        let missing = leading.txn.nodes.iter().any(|node| !leading.results.contains_key(node));
        if commit && ballot == 0 && missing {
            return;
        }
        self.conclude(now, id, commit, out);
    }

    /// Handles the results of a participant that has voted yes. The client's outcome needs those of all
    /// participants.
    pub(super) fn receive_prepared(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        results: MopResults,
        out: &mut Output,
    ) {
        if let Some(leading) = self.leading.get_mut(&id) {
            leading.results.insert(from, results);
            let ballot = leading.ballot;
            // These results may be all that was missing. An empty acceptance only repeats the check.
            self.receive_accepted(now, from, (id, ballot, Votes::new()), out);
        }
    }

    /// Persists the decision to commit, or to abort if `commit` is false, and informs the client and the
    /// participants.
    pub(super) fn conclude(&mut self, now: Time, id: TxnId, commit: bool, out: &mut Output) {
        let Some(Leading { txn, results, .. }) = self.leading.remove(&id) else { return };
        let results: MopResults = results.into_values().flatten().collect();
        self.participant.decide(now, id, commit, Some(&results), out);
        if id.coordinator == self.participant.me {
            self.participant.respond(&txn, commit, Some(&results), out);
        }
        let message = if commit { Message::Commit(id) } else { Message::Abort(id) };
        let others = txn.nodes.iter().filter(|node| **node != self.participant.me);
        out.extend(others.map(|to| Effect::Send { to: *to, message: message.clone() }));
    }

    /// Repeats messages without a response, and starts a new ballot at the deadline.
    pub(super) fn check_timeouts(&mut self, now: Time, out: &mut Output) {
        let mut leading = std::mem::take(&mut self.leading);
        let enough = self.majority();
        let mut overdue = Vec::new();
        let mut repeated = Vec::new();
        for (id, Leading { txn, ballot, results, phase, repeat_at, deadline }) in &mut leading {
            if now >= *deadline {
                overdue.push(*id);
                continue;
            }
            if now < *repeat_at {
                continue;
            }
            *repeat_at = now + self.interval(*ballot);
            match phase {
                Phase::Preparing(reports) => {
                    let missing = self.participant.nodes.iter().filter(|node| !reports.contains_key(node));
                    out.extend(
                        missing.map(|to| Effect::Send {
                            to: *to,
                            message: Message::PromiseRequest(*id, *ballot),
                        }),
                    );
                }
                Phase::Proposing(_, accepted) if *ballot == 0 => {
                    for node in &txn.nodes {
                        let is_done = results.contains_key(node)
                            && accepted.get(node).is_some_and(|by| by.len() >= enough);
                        if !is_done {
                            out.push(Effect::Send { to: *node, message: Message::Prepare(txn.clone()) });
                        }
                    }
                }
                Phase::Proposing(_, accepted) => {
                    // All instances are accepted together here, so any one shows which acceptors are done.
                    repeated.push((*id, accepted.values().next().cloned().unwrap_or_default()));
                }
            }
        }
        self.leading = leading;
        for (id, accepted) in repeated {
            self.propose(id, Some(&accepted), out);
        }
        for id in overdue {
            let Some(Leading { txn, results, .. }) = self.leading.remove(&id) else { continue };
            self.participant.refuse_to_vote(now, id, out);
            match self.decision(id) {
                // This node had not voted and now never will, so the decision is known.
                Some(commit) => {
                    let ballot = 0;
                    let phase = Phase::Preparing(Reports::new());
                    let leading = Leading { txn, ballot, results, phase, repeat_at: now, deadline: now };
                    self.leading.insert(id, leading);
                    self.conclude(now, id, commit, out);
                }
                None => self.start_ballot(now, txn, results, out),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Input, Options, Protocol, RequestId, Timing};
    use history::{Call, CallId, Key, Mop, ProcessId, Rng, Value};

    #[test]
    fn ballots_without_a_response_wait_longer_until_a_slow_disk_can_keep_up() {
        let nodes = NodeId::all(3);
        let mops: Vec<Mop> = (0..6).map(|key| Mop::Write { key: Key(key), value: Value(1) }).collect();
        let timing = Timing { heartbeat: Duration::from_millis(3), election: Duration::from_millis(20) };
        let me = nodes[0];
        let options = Options { timing, ..Options::default() };
        let mut leader = PaxosCommit::boot(me, &nodes, Vec::new(), options, Time::ZERO, Rng::new(0));
        let call_id = CallId { process: ProcessId(0), number: 0 };
        let mut out = Vec::new();
        leader.handle(
            Time::ZERO,
            Input::Request { id: RequestId(0), call_id, call: Call::Txn { mops } },
            &mut out,
        );

        // Only its messages to itself arrive.
        let mut now = Time::ZERO;
        let mut ballots = Vec::new();
        while now < Time::from_secs(4) {
            if out.is_empty() {
                now = leader.alarm().unwrap();
                leader.handle(now, Input::Wake, &mut out);
            }
            for effect in std::mem::take(&mut out) {
                match effect {
                    Effect::Send { to, message } if to == me => {
                        leader.handle(now, Input::Message { from: me, message }, &mut out);
                    }
                    Effect::Persist(Record::Promised(..)) => ballots.push(now),
                    _ => {}
                }
            }
        }

        ballots.dedup();
        let waits: Vec<Duration> = ballots.windows(2).map(|pair| pair[1].since(pair[0])).collect();
        let usual = Timing::default().election;
        assert!(waits[0] < usual && waits.len() > 5, "{waits:?}");
        assert!(waits[4..].iter().all(|wait| (usual..=2 * usual).contains(wait)), "{waits:?}");
    }
}
