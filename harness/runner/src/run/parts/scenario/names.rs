//! The names that a scenario gives to nodes.

use super::{LOOK_INTERVAL, Poll};
use crate::run::engine::State;
use crate::spec::scenario::{ALL, Nodes, Pick};
use cluster::Roles;
use history::{NodeId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet};

pub struct Names<'r> {
    roles: &'r Roles,
    /// The nodes of each name that the scenario has given, and of each zone.
    pub given: BTreeMap<String, Vec<NodeId>>,
    /// From when on the cluster knows its present leaders, while it watches them closely.
    fresh_at: Option<Time>,
    /// Whether the last look for a leader has found none at first.
    pub has_waited: bool,
}

impl<'r> Names<'r> {
    pub fn new(roles: &'r Roles) -> Names<'r> {
        Names { roles, given: BTreeMap::new(), fresh_at: None, has_waited: false }
    }

    /// Returns the nodes that the scenario has given this name.
    pub fn get(&self, name: &str) -> Option<Vec<NodeId>> {
        self.given.get(name).cloned()
    }

    /// Returns the nodes that some words stand for, in the order of their numbers.
    pub fn resolve(&self, words: &Nodes, state: &State<'_>) -> Vec<NodeId> {
        let mut nodes = BTreeSet::new();
        for word in words {
            if word == ALL {
                nodes.extend(state.cluster.nodes());
            } else if let Some(named) = self.get(word).or_else(|| self.roles.select(word)) {
                nodes.extend(named);
            } else if let Ok(node) = word.parse::<NodeId>() {
                nodes.insert(node);
            }
        }
        nodes.into_iter().collect()
    }

    /// Returns the nodes `of`, without the nodes `except`.
    pub fn resolve_except(&self, of: &Nodes, except: &Nodes, state: &State<'_>) -> Vec<NodeId> {
        let excepted = self.resolve(except, state);
        let mut nodes = self.resolve(of, state);
        nodes.retain(|node| !excepted.contains(node));
        nodes
    }

    /// Gives a name to some of the nodes `of`.
    #[expect(clippy::too_many_arguments, reason = "they are the parts of the step")]
    pub fn give(
        &mut self,
        name: &str,
        pick: Pick,
        of: &Nodes,
        except: &Nodes,
        now: Time,
        state: &State<'_>,
        rng: &mut Rng,
    ) -> Poll {
        let mut nodes = self.resolve_except(of, except, state);
        if nodes.is_empty() {
            return Poll::Stuck(format!("no node is left in a cluster of {}", state.cluster.nodes().len()));
        }

        match pick {
            Pick::All => {}
            Pick::One => nodes = rng.pick(&nodes).copied().into_iter().collect(),
            Pick::Leader => match self.leader_among(&nodes, now, state) {
                Some(leader) => nodes = vec![leader],
                None => return Poll::Waiting(now + LOOK_INTERVAL, "there was no such leader"),
            },
        }
        self.given.insert(name.to_owned(), nodes);
        Poll::Done
    }

    /// Returns the leader among these nodes if there is exactly one. Call it again until there is.
    pub fn leader_among(&mut self, nodes: &[NodeId], now: Time, state: &State<'_>) -> Option<NodeId> {
        if self.fresh_at.is_none() {
            self.fresh_at = Some(now + state.cluster.watch_leaders(true));
            self.has_waited = false;
        }
        if self.fresh_at.is_some_and(|fresh_at| now < fresh_at) {
            return None;
        }

        let mut leaders = state.cluster.primaries();
        leaders.retain(|leader| nodes.contains(leader));
        let [leader] = leaders[..] else {
            self.has_waited = true;
            return None;
        };
        self.stop_watching(state);
        Some(leader)
    }

    pub fn stop_watching(&mut self, state: &State<'_>) {
        if self.fresh_at.take().is_some() {
            state.cluster.watch_leaders(false);
        }
    }

    /// Returns each name with its nodes as text.
    pub fn described(&self) -> BTreeMap<String, String> {
        let mut described = BTreeMap::new();
        for (name, nodes) in &self.given {
            let nodes: Vec<String> = nodes.iter().map(|node| self.roles.name(*node)).collect();
            described.insert(name.clone(), nodes.join("+"));
        }
        described
    }
}
