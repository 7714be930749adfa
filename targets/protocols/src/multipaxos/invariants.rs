//! Checks the properties P1 and P2 of PMS, and what they depend on, over a whole cluster while it runs.
//!
//! The checks read a node's memory, which may be ahead of its disk, and what is only in memory may be lost in
//! a crash without a violation. So a promise or acceptance counts as *durable* only when another node has
//! counted it, because the reply is sent after the disk write. The other checks do not need this: a node
//! accepts only what was proposed, and a proposal stays valid even if the acceptor crashes; and a slot
//! becomes chosen only through durable replies.

use super::role::RoleState;
use super::{Command, MultiPaxos};
use crate::ClusterInvariants;
use crate::paxos::Ballot;
use history::{InvariantViolation, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Checks the invariants of Multi-Paxos in simulations, from the states of all nodes: promises are kept, and
/// a chosen command stays chosen.
#[derive(Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, Observed>,
    /// The node that created each ballot, and after how many restarts.
    creators: BTreeMap<Ballot, (NodeId, u64)>,
    /// The command proposed for each slot under each ballot.
    proposed: BTreeMap<(u64, Ballot), Proposed>,
    /// The chosen commands, by slot, from 1.
    chosen: Vec<Chosen>,
    /// The ballot that each node has durably promised.
    promised: BTreeMap<NodeId, Ballot>,
    /// The ballots under which each node has durably accepted a command, by slot.
    accepted: BTreeMap<NodeId, BTreeMap<u64, Ballot>>,
}

/// A hash of a command.
type Digest = u64;

#[derive(Debug)]
struct Proposed {
    command: Digest,
    /// The first node that was observed to have accepted it.
    witness: NodeId,
    /// All nodes that were ever observed to have accepted it.
    accepted: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Chosen {
    command: Digest,
    /// The ballot under which it was chosen, and the leader that chose it.
    ballot: Ballot,
    by: NodeId,
}

/// The last observed state of a node.
#[derive(Debug, Default)]
struct Observed {
    restarts: u64,
    started: bool,
    promised: Option<Ballot>,
    /// The ballot under which it is leader, if it is.
    leads: Option<Ballot>,
    /// The slot up to which it has the chosen commands.
    known: u64,
    accepted: BTreeMap<u64, Ballot>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<MultiPaxos> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&MultiPaxos>) -> CheckResult {
        let mut observed = std::mem::take(self.nodes.entry(node).or_default());
        let checked = match state {
            Some(state) => self.step(node, &mut observed, state),
            None => {
                observed = Observed { restarts: observed.restarts + 1, ..Observed::default() };
                Ok(())
            }
        };
        self.nodes.insert(node, observed);
        checked
    }
}

impl Invariants {
    fn step(&mut self, node: NodeId, observed: &mut Observed, state: &MultiPaxos) -> CheckResult {
        self.promises_are_kept(node, state)?;
        if !std::mem::replace(&mut observed.started, true) {
            self.accepted_values_are_kept(node, state)?;
        }
        self.ballots_are_made_once(node, observed, state)?;
        for (slot, (ballot, command)) in &state.accepted {
            if observed.accepted.get(slot) != Some(ballot) {
                self.check_acceptance(node, observed, (*slot, *ballot), digest(command))?;
                observed.accepted.insert(*slot, *ballot);
            }
        }
        observed.promised = Some(state.promised);
        let leads = match &state.role {
            RoleState::Leader(leader) => Some(leader.ballot),
            _ => None,
        };
        // A leader that stepped down in this step may have chosen slots before that.
        let counts_under = leads.or(observed.leads);
        observed.leads = leads;
        if observed.known < state.prefix() {
            observed.known = observed.known.max(state.base);
            while observed.known < state.prefix() {
                let Some(command) = state.log.get((observed.known - state.base) as usize) else { break };
                observed.known += 1;
                self.check_choice(node, observed.known, digest(command), (counts_under, state))?;
            }
            observed.accepted = observed.accepted.split_off(&(observed.known + 1));
        }
        self.record_durable(state);
        Ok(())
    }

    /// An acceptor remembers its highest promise across failures and restarts (PMS §2.2, §2.5).
    fn promises_are_kept(&self, node: NodeId, state: &MultiPaxos) -> CheckResult {
        match self.promised.get(&node) {
            Some(before) if state.promised < *before => {
                let explanation = format!(
                    "{node} promised ballot {before}, and another node counted that, but the promise of {node} is now {}",
                    state.promised
                );
                violated("promises are kept", "Paxos Made Simple §2.2", explanation)
            }
            _ => Ok(()),
        }
    }

    /// An acceptor remembers the last command that it has accepted for each slot (PMS §2.2, §2.5).
    fn accepted_values_are_kept(&self, node: NodeId, state: &MultiPaxos) -> CheckResult {
        let Some(durable) = self.accepted.get(&node) else { return Ok(()) };
        for (slot, ballot) in durable.range(state.prefix() + 1..) {
            let now = state.accepted.get(slot).map(|(ballot, _)| *ballot);
            if now.is_none_or(|now| now < *ballot) {
                let explanation = format!(
                    "{node} accepted a command for slot {slot} under ballot {ballot}, and another node counted that, but {node} restarted without it"
                );
                return violated("accepted values are kept", "Paxos Made Simple §2.2", explanation);
            }
        }
        Ok(())
    }

    /// No two proposals have the same number (PMS §2.2, §2.5), so no ballot is used twice. A ballot that no
    /// node has promised does not count: it may have existed only in memory.
    fn ballots_are_made_once(
        &mut self,
        node: NodeId,
        observed: &Observed,
        state: &MultiPaxos,
    ) -> CheckResult {
        let ballot = match &state.role {
            RoleState::Candidate(scout) if scout.promised.count() > 0 => scout.ballot,
            RoleState::Leader(leader) => leader.ballot,
            _ => return Ok(()),
        };
        let (creator, restart) = *self.creators.entry(ballot).or_insert((node, observed.restarts));
        if (creator, restart) == (node, observed.restarts) {
            return Ok(());
        }
        let explanation = if creator == node {
            format!("{node} uses ballot {ballot} again after a restart")
        } else {
            format!("{creator} and {node} both use ballot {ballot}")
        };
        violated("ballots are made once", "Paxos Made Simple §2.5", explanation)
    }

    /// Checks a newly accepted command.
    fn check_acceptance(
        &mut self,
        node: NodeId,
        observed: &Observed,
        (slot, ballot): (u64, Ballot),
        command: Digest,
    ) -> CheckResult {
        // P1a: an acceptor accepts a proposal if and only if it has promised no higher ballot.
        if let Some(promised) = observed.promised.filter(|promised| *promised > ballot) {
            let explanation =
                format!("{node} promised ballot {promised}, but then accepted slot {slot} under {ballot}");
            return violated("no acceptance below a promise", "Paxos Made Simple §2.2", explanation);
        }
        let proposed = self.proposed.entry((slot, ballot)).or_insert_with(|| Proposed {
            command,
            witness: node,
            accepted: BTreeSet::new(),
        });
        proposed.accepted.insert(node);
        if proposed.command != command {
            let explanation = format!(
                "{node} and {} accepted different commands for slot {slot} under ballot {ballot}",
                proposed.witness
            );
            return violated("one value per ballot", "Paxos Made Simple §2.2", explanation);
        }
        match self.chosen.get(slot as usize - 1) {
            Some(chosen) => higher_ballots_agree(slot, chosen, ballot, command),
            None => Ok(()),
        }
    }

    /// Checks a command that a node considers chosen.
    fn check_choice(
        &mut self,
        node: NodeId,
        slot: u64,
        command: Digest,
        (ballot, state): (Option<Ballot>, &MultiPaxos),
    ) -> CheckResult {
        if let Some(chosen) = self.chosen.get(slot as usize - 1) {
            if chosen.command == command {
                return Ok(());
            }
            let explanation = format!(
                "{node} considers a different command chosen for slot {slot} than {}, which chose one under ballot {}",
                chosen.by, chosen.ballot
            );
            return violated("only a single value is chosen", "Paxos Made Simple §2.1", explanation);
        }
        let Some(ballot) = ballot else {
            let explanation =
                format!("{node} considers a command chosen for slot {slot}, but no leader has chosen one");
            return violated("only what is chosen is learnt", "Paxos Made Simple §2.1", explanation);
        };
        let accepted = self.proposed.get(&(slot, ballot)).map(|one| &one.accepted);
        let accepted = accepted.map_or(0, BTreeSet::len);
        let nodes = state.nodes.len();
        let quorum = state.options.variant.quorums(nodes).map_or(crate::majority(nodes), |(_, write)| write);
        if accepted < quorum {
            let explanation = format!(
                "{node} considers its proposal for slot {slot} under ballot {ballot} chosen, but only {accepted} of {nodes} nodes have accepted it"
            );
            return violated("chosen means accepted by a majority", "Paxos Made Simple §2.2", explanation);
        }
        let chosen = Chosen { command, ballot, by: node };
        for (&(_, higher), proposed) in self.proposed.range((slot, ballot)..(slot + 1, Ballot::NONE)) {
            higher_ballots_agree(slot, &chosen, higher, proposed.command)?;
        }
        self.chosen.push(chosen);
        Ok(())
    }

    /// Records the promises and acceptances that a candidate or leader has counted: they are durable.
    fn record_durable(&mut self, state: &MultiPaxos) {
        let (ballot, tally) = match &state.role {
            RoleState::Candidate(scout) => (scout.ballot, &scout.promised),
            RoleState::Leader(leader) => (leader.ballot, &leader.promised),
            RoleState::Follower(_) | RoleState::PreCandidate(..) => return,
        };
        for node in tally.nodes() {
            let promised = self.promised.entry(*node).or_insert(ballot);
            *promised = ballot.max(*promised);
        }
        let RoleState::Leader(leader) = &state.role else { return };
        for (slot, proposal) in &leader.proposals {
            for node in proposal.accepted.nodes() {
                self.accepted.entry(*node).or_default().insert(*slot, ballot);
            }
        }
    }
}

/// P2b and P2c: if a command is chosen, then every proposal with a higher ballot has that command.
fn higher_ballots_agree(slot: u64, chosen: &Chosen, ballot: Ballot, command: Digest) -> CheckResult {
    if ballot <= chosen.ballot || command == chosen.command {
        return Ok(());
    }
    let explanation = format!(
        "for slot {slot} a command was chosen under ballot {}, but a different one is proposed under the higher ballot {ballot}",
        chosen.ballot
    );
    violated("a chosen command stays chosen", "Paxos Made Simple §2.2", explanation)
}

fn violated(property: &str, source: &str, explanation: String) -> CheckResult {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}

fn digest(command: &Command) -> Digest {
    let mut hasher = DefaultHasher::new();
    command.hash(&mut hasher);
    hasher.finish()
}
