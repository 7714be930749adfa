//! Invariants of a whole cluster, checked after every step: P1 and P2 of PMS, and their preconditions.
//!
//! They are checked on a node's memory, which may be ahead of its disk. That a node *durably* promised or
//! accepted something is therefore concluded only from another node's tally, because responses are sent after
//! the record is durable.

use super::message::Proposal;
use super::{Ballot, Paxos};
use crate::ClusterInvariants;
use history::{InvariantViolation, Key, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Checks the invariants of Paxos in simulations, from the states of all nodes: promises are kept, and only
/// one value is chosen for each key.
#[derive(Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, Observed>,
    instances: BTreeMap<Key, Instance>,
    /// The keys of all steps so far, in order.
    touched: Vec<Key>,
}

/// The observed state of one instance.
#[derive(Debug, Default)]
struct Instance {
    /// The node, and its incarnation, that created each ballot.
    creators: BTreeMap<Ballot, (NodeId, u64)>,
    /// The value accepted under each ballot, and the acceptors.
    accepted: BTreeMap<Ballot, (Proposal, BTreeSet<NodeId>)>,
    /// The chosen value and its ballot.
    chosen: Option<(Ballot, Proposal)>,
    /// For each node, the highest ballots that it durably promised and accepted.
    durable: BTreeMap<NodeId, (Ballot, Ballot)>,
}

/// The last observed state of a node.
#[derive(Debug, Default)]
struct Observed {
    incarnations: u64,
    up: bool,
    /// The number of its records, and the length of [`Invariants::touched`], at its last boot.
    at_boot: (usize, usize),
    /// For each instance, the promised ballot and that of the last acceptance.
    acceptors: BTreeMap<Key, (Ballot, Ballot)>,
    chosen: BTreeSet<Key>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<Paxos> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Paxos>) -> CheckResult {
        let mut seen = std::mem::take(self.nodes.entry(node).or_default());
        let checked = match state {
            Some(state) => self.step(node, &mut seen, state),
            None => {
                seen = Observed {
                    incarnations: seen.incarnations + 1,
                    up: false,
                    chosen: BTreeSet::new(),
                    ..seen
                };
                Ok(())
            }
        };
        self.nodes.insert(node, seen);
        checked
    }
}

impl Invariants {
    fn step(&mut self, node: NodeId, seen: &mut Observed, state: &Paxos) -> CheckResult {
        let boots = !std::mem::replace(&mut seen.up, true);
        let touched: BTreeSet<Key> = if boots {
            // The last boot has checked the earlier keys, unless records were lost that it had read.
            let (records, checked) = seen.at_boot;
            let checked = if state.recovered_records < records { 0 } else { checked };
            seen.at_boot = (state.recovered_records, self.touched.len());
            for key in &self.touched[checked..] {
                seen.acceptors.remove(key);
            }
            self.touched[checked..].iter().copied().collect()
        } else {
            self.touched.extend(&state.touched);
            state.touched.iter().copied().collect()
        };
        for key in touched {
            self.check_instance(node, seen, state, key)?;
        }
        Ok(())
    }

    /// Checks one instance at one node.
    fn check_instance(&mut self, node: NodeId, seen: &mut Observed, state: &Paxos, key: Key) -> CheckResult {
        let instance = self.instances.entry(key).or_default();
        if let Some(durable) = instance.durable.get(&node) {
            durable_state_is_kept(node, key, *durable, state)?;
        }
        if let Some(acceptor) = state.acceptors.get(&key) {
            let accepted = acceptor.accepted.as_ref().map_or(Ballot::NONE, |(ballot, _)| *ballot);
            let now = (acceptor.promised, accepted);
            let (promised_before, accepted_before) =
                seen.acceptors.insert(key, now).unwrap_or((Ballot::NONE, Ballot::NONE));
            if accepted != accepted_before
                && let Some(latest) = acceptor.accepted
            {
                instance.acceptance(node, (key, promised_before), latest)?;
            }
        }
        if let Some(proposer) = state.proposers.get(&key) {
            if let Some((ballot, acceptors)) =
                proposer.promises().filter(|(_, acceptors)| !acceptors.is_empty())
            {
                // A ballot without promises may have existed in memory only, so it does not count as used.
                instance.ballots_are_made_once((node, seen.incarnations), key, ballot)?;
                for node in acceptors.iter() {
                    instance.record_durable(*node, (ballot, Ballot::NONE));
                }
            }
            if let Some((ballot, acceptors)) = proposer.accepted() {
                for node in acceptors.iter() {
                    instance.record_durable(*node, (ballot, ballot));
                }
            }
        }
        match state.chosen.get(&key) {
            Some(value) if seen.chosen.insert(key) => instance.choice(node, key, *value, state.nodes.len()),
            _ => Ok(()),
        }
    }
}

/// An acceptor remembers its promises and acceptances, even if it fails and restarts (PMS §2.2, §2.5).
fn durable_state_is_kept(
    node: NodeId,
    key: Key,
    (promised, accepted): (Ballot, Ballot),
    state: &Paxos,
) -> CheckResult {
    let now = state.acceptors.get(&key);
    let promised_now = now.map_or(Ballot::NONE, |now| now.promised);
    if promised_now < promised {
        let explanation = format!(
            "{node} promised ballot {promised} for {key}, and another node counted that, but the promise is now {promised_now}"
        );
        return violated("promises are kept", "Paxos Made Simple §2.2", explanation);
    }
    let has = now.and_then(|now| now.accepted).map_or(Ballot::NONE, |(ballot, _)| ballot);
    if has < accepted {
        let explanation = format!(
            "{node} accepted a value for {key} under ballot {accepted}, and another node counted that, but {node} restarted without it"
        );
        return violated("accepted values are kept", "Paxos Made Simple §2.2", explanation);
    }
    Ok(())
}

impl Instance {
    /// Records that a node has durably promised and accepted at least these ballots.
    fn record_durable(&mut self, node: NodeId, (promised, accepted): (Ballot, Ballot)) {
        let durable = self.durable.entry(node).or_insert((promised, accepted));
        *durable = (durable.0.max(promised), durable.1.max(accepted));
    }

    /// No two proposals have the same number (PMS §2.2, §2.5): no ballot is created twice.
    fn ballots_are_made_once(&mut self, creator: (NodeId, u64), key: Key, ballot: Ballot) -> CheckResult {
        let before = *self.creators.entry(ballot).or_insert(creator);
        if before == creator {
            return Ok(());
        }
        let explanation =
            format!("{} creates ballot {ballot} for {key}, which {} has created before", creator.0, before.0);
        violated("ballots are made once", "Paxos Made Simple §2.5", explanation)
    }

    /// Checks an acceptance against the node's earlier promise and all other acceptances.
    fn acceptance(
        &mut self,
        node: NodeId,
        (key, promised): (Key, Ballot),
        (ballot, value): (Ballot, Proposal),
    ) -> CheckResult {
        // P1a: an acceptor accepts a proposal if and only if it has responded to no prepare request with a
        // higher number.
        if ballot < promised {
            let explanation =
                format!("{node} promised ballot {promised} for {key}, but accepted {value:?} in {ballot}");
            return violated("no acceptance below a promise", "Paxos Made Simple §2.2", explanation);
        }
        let (first, acceptors) = self.accepted.entry(ballot).or_insert_with(|| (value, BTreeSet::new()));
        acceptors.insert(node);
        if *first != value {
            let explanation = format!("both {first:?} and {value:?} were accepted for {key} under {ballot}");
            return violated("one value per ballot", "Paxos Made Simple §2.2", explanation);
        }
        match self.chosen {
            Some(chosen) => higher_ballots_agree(key, chosen, (ballot, value)),
            None => Ok(()),
        }
    }

    /// Checks a value that a node considers chosen.
    fn choice(&mut self, node: NodeId, key: Key, value: Proposal, nodes: usize) -> CheckResult {
        if let Some((_, chosen)) = self.chosen {
            if chosen == value {
                return Ok(());
            }
            let explanation =
                format!("{node} considers {value:?} chosen for {key}, but {chosen:?} was chosen");
            return violated("only a single value is chosen", "Paxos Made Simple §2.1", explanation);
        }
        let under = self
            .accepted
            .iter()
            .filter(|(_, (accepted, acceptors))| *accepted == value && acceptors.len() > nodes / 2);
        let under: Vec<Ballot> = under.map(|(ballot, _)| *ballot).collect();
        let Some(&first) = under.first() else {
            let explanation = format!(
                "{node} considers {value:?} chosen for {key}, but no majority accepted it under one ballot"
            );
            return violated("chosen means accepted by a majority", "Paxos Made Simple §2.2", explanation);
        };
        // Some acceptors may have lost their acceptance in a crash, before it was durable. So the value may
        // have been chosen under a higher ballot than the first that a majority seems to have accepted.
        let agreed = under.into_iter().find(|ballot| self.check_higher_ballots(key, *ballot, value).is_ok());
        let ballot = agreed.unwrap_or(first);
        self.chosen = Some((ballot, value));
        self.check_higher_ballots(key, ballot, value)
    }

    /// Checks that all ballots above `ballot` have the value that was chosen under it.
    fn check_higher_ballots(&self, key: Key, ballot: Ballot, value: Proposal) -> CheckResult {
        for (higher, (accepted, _)) in self.accepted.range(ballot..) {
            higher_ballots_agree(key, (ballot, value), (*higher, *accepted))?;
        }
        Ok(())
    }
}

/// P2b and P2c: if a value is chosen, then every higher-numbered proposal has that value.
fn higher_ballots_agree(
    key: Key,
    (chosen_ballot, chosen): (Ballot, Proposal),
    (ballot, value): (Ballot, Proposal),
) -> CheckResult {
    if ballot <= chosen_ballot || value == chosen {
        return Ok(());
    }
    let explanation = format!(
        "for {key}, {chosen:?} was chosen under ballot {chosen_ballot}, but {value:?} is accepted under ballot {ballot}"
    );
    violated("a chosen value stays chosen", "Paxos Made Simple §2.2", explanation)
}

fn violated(property: &str, source: &str, explanation: String) -> CheckResult {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}
