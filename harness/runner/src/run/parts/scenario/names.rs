//! The names that a scenario gives to nodes.

use super::{LOOK_INTERVAL, Poll};
use crate::run::engine::{POLL_INTERVAL, State};
use crate::spec::scenario::{ALL, Nodes, Pick};
use cluster::{Attention, Roles};
use history::wording::{joined, listed};
use history::{NodeId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet};

pub struct Names<'r> {
    roles: &'r Roles,
    /// The nodes of each name that the scenario has given, and of each zone.
    pub given: BTreeMap<String, Vec<NodeId>>,
    watch: Option<Watch>,
    /// Whether the last look for a leader has found none at first.
    pub has_waited: bool,
    /// The names in the order in which they were first given, each with its node. That is `None` if the name
    /// has stood for several.
    order: Vec<(String, Option<NodeId>)>,
}

/// How the cluster watches its leaders.
#[derive(Clone, Copy)]
struct Watch {
    attention: Attention,
    /// From when on it knows the present ones.
    fresh_at: Time,
    /// Whether an event follows each change.
    has_events: bool,
}

impl<'r> Names<'r> {
    pub fn new(roles: &'r Roles) -> Names<'r> {
        Names { roles, given: BTreeMap::new(), watch: None, has_waited: false, order: Vec::new() }
    }

    /// Returns the nodes that the scenario has given this name.
    pub fn get(&self, name: &str) -> Option<Vec<NodeId>> {
        self.given.get(name).cloned()
    }

    /// Returns the nodes that a name, a role or the name of a node stands for.
    pub fn of_word(&self, word: &str) -> Option<Vec<NodeId>> {
        self.get(word).or_else(|| self.roles.select(word)).or_else(|| Some(vec![word.parse().ok()?]))
    }

    /// Returns the nodes that some words stand for, in the order of their numbers.
    pub fn resolve(&self, words: &Nodes, state: &State<'_>) -> Vec<NodeId> {
        let mut nodes = BTreeSet::new();
        for word in words {
            if word == ALL {
                nodes.extend(state.cluster.nodes());
            } else {
                nodes.extend(self.of_word(word).unwrap_or_default());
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
        if pick == Pick::Spare {
            // A node that has a name may be about to join.
            let mut spares = state.cluster.view().spares.into_iter();
            nodes.extend(spares.find(|spare| self.given.values().all(|named| *named != [*spare])));
            if nodes.is_empty() {
                return Poll::Stuck("no spare node is left".to_owned());
            }
        }
        if nodes.is_empty() {
            return Poll::Stuck(format!("no node is left in a cluster of {}", state.cluster.nodes().len()));
        }

        match pick {
            Pick::All | Pick::Spare => {}
            Pick::One => nodes = rng.pick(&nodes).copied().into_iter().collect(),
            Pick::Leader => match self.leader_among(&nodes, Attention::AtOnce, now, state) {
                Some(leader) => nodes = vec![leader],
                None => return Poll::Waiting(self.next_look(now), "there was no such leader"),
            },
        }
        self.set(name, nodes);
        Poll::Done
    }

    /// Lets a name stand for these nodes.
    pub fn set(&mut self, name: &str, nodes: Vec<NodeId>) {
        let single = if let [node] = nodes[..] { Some(node) } else { None };
        match self.order.iter_mut().find(|(known, _)| known == name) {
            Some((_, earlier)) => *earlier = earlier.filter(|earlier| Some(*earlier) == single),
            None => self.order.push((name.to_owned(), single)),
        }
        self.given.insert(name.to_owned(), nodes);
    }

    /// Returns the leader among these nodes if there is exactly one. Call it again until there is.
    pub fn leader_among(
        &mut self,
        nodes: &[NodeId],
        attention: Attention,
        now: Time,
        state: &State<'_>,
    ) -> Option<NodeId> {
        let [leader] = self.leaders_among(nodes, attention, now, state)?[..] else {
            self.has_waited = true;
            return None;
        };
        self.stop_watching(state);
        Some(leader)
    }

    /// Returns those of these nodes that report to lead; `None` until the reports are up to date. They stay
    /// so until [`Names::stop_watching`].
    pub fn leaders_among(
        &mut self,
        nodes: &[NodeId],
        attention: Attention,
        now: Time,
        state: &State<'_>,
    ) -> Option<Vec<NodeId>> {
        if self.watch.is_none_or(|watch| watch.attention < attention) {
            let lag = state.cluster.watch_leaders(attention);
            self.watch = Some(Watch { attention, fresh_at: now + lag, has_events: !lag.is_zero() });
            self.has_waited = false;
        }
        if self.watch.is_some_and(|watch| now < watch.fresh_at) {
            return None;
        }

        let mut leaders = state.cluster.primaries();
        leaders.retain(|leader| nodes.contains(leader));
        Some(leaders)
    }

    /// Returns when to look again for a leader, unless an event comes first.
    pub fn next_look(&self, now: Time) -> Time {
        match self.watch {
            Some(watch) if now < watch.fresh_at => watch.fresh_at,
            Some(watch) if watch.has_events => now + POLL_INTERVAL,
            _ => now + LOOK_INTERVAL,
        }
    }

    /// Says which nodes lead. If none does, it adds what the probes of the nodes have got.
    pub fn who_leads(&self, leaders: &[NodeId], state: &State<'_>) -> String {
        if !leaders.is_empty() {
            return format!("{} led", self.described(leaders));
        }
        let mut by_answer: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for (node, answer) in state.cluster.view().refusals_to_lead {
            by_answer.entry(answer).or_default().push(node);
        }
        let answers: Vec<String> =
            by_answer.iter().map(|(answer, nodes)| format!("{}: {answer}", self.of_system(nodes))).collect();
        match answers.is_empty() {
            true => "no node led".to_owned(),
            false => format!("no node led (the probe `leader` got on {})", answers.join("; on ")),
        }
    }

    pub fn stop_watching(&mut self, state: &State<'_>) {
        if self.watch.take().is_some() {
            state.cluster.watch_leaders(Attention::Usual);
        }
    }

    /// Returns each name with its nodes as text.
    pub fn all_described(&self) -> BTreeMap<String, String> {
        self.given.iter().map(|(name, nodes)| (name.clone(), self.of_system(nodes))).collect()
    }

    /// Returns the names that the system has for these nodes.
    pub fn of_system(&self, nodes: &[NodeId]) -> String {
        joined(nodes.iter().map(|node| self.roles.name(*node)), "+")
    }

    /// Returns for each node the names that have only ever stood for that node, as in `old` or `old/next`.
    pub fn of_single_nodes(&self) -> BTreeMap<u16, String> {
        let mut all = BTreeMap::<u16, String>::new();
        for (name, node) in &self.order {
            if let Some(node) = node {
                all.entry(node.0).and_modify(|names| *names += &format!("/{name}")).or_insert(name.clone());
            }
        }
        all
    }

    /// Returns the name of a node in the scenario, followed by that in the system.
    pub fn described_node(&self, node: NodeId) -> String {
        match self.of_single_nodes().get(&node.0) {
            Some(name) => format!("{name} ({})", self.roles.name(node)),
            None => self.roles.name(node),
        }
    }

    pub fn described(&self, nodes: &[NodeId]) -> String {
        listed(nodes.iter().map(|node| self.described_node(*node)))
    }
}
