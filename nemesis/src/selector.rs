//! Chooses the nodes that a selector stands for.

use crate::relative_nodes::{NamedEnd, absolute};
use history::wording::joined;
use history::{NodeId, Rng};
use serde::Deserialize;
use std::fmt;
use std::str::FromStr;

/// The rule by which the affected nodes are chosen when a fault is injected.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Selector {
    /// One random node.
    One,
    /// As many random nodes as possible, but fewer than half, so that the others are a majority.
    Minority,
    /// The smallest number of random nodes above half.
    Majority,
    /// A third of the nodes, rounded down but at least one, chosen at random.
    MinorityThird,
    /// All nodes that report to be leader.
    Primaries,
    /// All nodes.
    All,
    /// The node at which the awaited event happened: the new leader, or the node that has just started.
    Subject,
    /// The listed nodes.
    These(Vec<NodeId>),
    /// The listed nodes, of which at least one is named by its relation to the leader.
    #[serde(skip)]
    Relative(Vec<NamedEnd>),
}

/// The state of the cluster when a fault is injected, from which the affected nodes are chosen.
#[derive(Debug, Clone, Copy)]
pub struct ResolveContext<'v> {
    /// The current members of the cluster.
    pub nodes: &'v [NodeId],
    /// Nodes outside the cluster that can join it, in order of preference.
    pub spares: &'v [NodeId],
    /// Nodes that report to be leader: none during an election, several if an old leader has not noticed a
    /// new one.
    pub primaries: &'v [NodeId],
    /// The node at which the awaited event happened; `None` if the fault waited for none.
    pub subject: Option<NodeId>,
}

/// The selectors without a list of nodes, by name.
const NAMED: [(&str, Selector); 7] = [
    ("one", Selector::One),
    ("minority", Selector::Minority),
    ("majority", Selector::Majority),
    ("minority-third", Selector::MinorityThird),
    ("primaries", Selector::Primaries),
    ("all", Selector::All),
    ("subject", Selector::Subject),
];

fn draw_nodes(nodes: &[NodeId], count: usize, rng: &mut Rng) -> Vec<NodeId> {
    let mut drawn = nodes.to_vec();
    rng.shuffle(&mut drawn);
    drawn.truncate(count);
    drawn
}

/// Returns the wanted nodes that are among the members.
fn among(members: &[NodeId], wanted: &[NodeId]) -> Vec<NodeId> {
    members.iter().filter(|node| wanted.contains(node)).copied().collect()
}

impl Selector {
    /// Returns the selector of the listed nodes.
    pub(crate) fn listing(listed: Vec<NamedEnd>) -> Selector {
        let numbered: Option<Vec<NodeId>> = listed.iter().map(|named| named.node()).collect();
        numbered.map_or(Selector::Relative(listed), Selector::These)
    }

    /// Returns the nodes that it lists; `None` if it is a rule.
    pub(crate) fn listed(&self) -> Option<Vec<NamedEnd>> {
        match self {
            Selector::These(nodes) => Some(nodes.iter().copied().map(NamedEnd::Node).collect()),
            Selector::Relative(listed) => Some(listed.clone()),
            _ => None,
        }
    }

    /// Returns the nodes that this selector chooses in a cluster in this state, ascending. `rng` draws random
    /// nodes.
    ///
    /// # Errors
    /// If no node matches, with the reason. A missing leader is never replaced by another node: "the leader
    /// was killed" must be reliable.
    pub fn resolve(&self, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Vec<NodeId>, String> {
        let nodes = context.nodes;
        let count = self.size_among(nodes.len()).unwrap_or_default();

        let (mut chosen, why_none): (Vec<NodeId>, _) = match self {
            Selector::One | Selector::Majority | Selector::MinorityThird => {
                (draw_nodes(nodes, count, rng), "the cluster has no node")
            }
            Selector::Minority => (draw_nodes(nodes, count, rng), "the cluster is too small for a minority"),
            Selector::Primaries if context.primaries.is_empty() => (Vec::new(), "no node is leader"),
            Selector::Primaries => (among(nodes, context.primaries), "no leader is a member of the cluster"),
            Selector::Subject if context.subject.is_none() => (Vec::new(), "no event was awaited"),
            Selector::Subject => (
                among(nodes, context.subject.as_slice()),
                "the node of the event is no longer a member of the cluster",
            ),
            Selector::All => (nodes.to_vec(), "the cluster has no node"),
            Selector::These(these) => (among(nodes, these), "none of these nodes is a member of the cluster"),
            Selector::Relative(listed) => return absolute(listed, context)?.resolve(context, rng),
        };

        chosen.sort_unstable();
        if chosen.is_empty() { Err(why_none.to_owned()) } else { Ok(chosen) }
    }

    /// Returns how many of `size` nodes it chooses; `None` if that does not depend on their number alone.
    pub(crate) fn size_among(&self, size: usize) -> Option<usize> {
        match self {
            Selector::One => Some(1),
            Selector::Minority => Some(minority(size)),
            Selector::Majority => Some(majority(size)),
            Selector::MinorityThird => Some((size / 3).max(1)),
            Selector::All => Some(size),
            Selector::Primaries | Selector::Subject | Selector::These(_) | Selector::Relative(_) => None,
        }
    }
}

impl FromStr for Selector {
    type Err = String;

    /// Reads a selector's name, or a list of nodes such as `n1+n3`.
    fn from_str(text: &str) -> Result<Selector, String> {
        if let Some((_, selector)) = NAMED.iter().find(|(name, _)| *name == text) {
            return Ok(selector.clone());
        }
        let nodes: Result<Vec<NodeId>, String> = text.split('+').map(str::parse).collect();
        let names: Vec<&str> = NAMED.iter().map(|(name, _)| *name).collect();
        nodes.map(Selector::These).map_err(|_| {
            format!("unknown selector {text:?}; known: {}, or a list such as n1+n3", names.join(", "))
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(listed) = self.listed() {
            return f.write_str(&joined(listed, "+"));
        }
        let named = NAMED.iter().find(|(_, selector)| selector == self);
        f.write_str(named.map_or("", |(name, _)| *name))
    }
}

/// Returns the largest number below half of `size`: as many failures as a majority quorum survives.
pub(crate) fn minority(size: usize) -> usize {
    size.saturating_sub(1) / 2
}

/// Returns the smallest number above half of `size`.
pub(crate) fn majority(size: usize) -> usize {
    if size == 0 { 0 } else { size / 2 + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(nodes: &[NodeId]) -> ResolveContext<'_> {
        ResolveContext { nodes, spares: &[NodeId(9)], primaries: &[], subject: None }
    }

    fn count(selector: &Selector, size: u16) -> Option<usize> {
        let nodes = NodeId::all(size);
        selector.resolve(&context(&nodes), &mut Rng::new(u64::from(size))).ok().map(|chosen| chosen.len())
    }

    #[test]
    fn sizes_match_quorums() {
        let sizes =
            |selector: Selector| (1..=7).map(|size| count(&selector, size).unwrap_or(0)).collect::<Vec<_>>();
        assert_eq!(sizes(Selector::One), [1, 1, 1, 1, 1, 1, 1]);
        assert_eq!(sizes(Selector::Minority), [0, 0, 1, 1, 2, 2, 3]);
        assert_eq!(sizes(Selector::Majority), [1, 2, 2, 3, 3, 4, 4]);
        assert_eq!(sizes(Selector::MinorityThird), [1, 1, 1, 1, 1, 2, 2]);
        assert_eq!(sizes(Selector::All), [1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn two_majorities_overlap_and_a_minority_leaves_a_majority() {
        for size in 1..=9 {
            assert!(2 * majority(size) > size, "{size} nodes");
            assert_eq!(majority(size) + minority(size), size, "the nodes outside a minority are a majority");
        }
    }

    #[test]
    fn every_node_is_chosen_sometimes_and_none_twice() {
        let nodes = NodeId::all(5);
        let mut rng = Rng::new(1);
        let mut times = [0; 6];
        for _ in 0..500 {
            let chosen = Selector::Minority.resolve(&context(&nodes), &mut rng).unwrap();
            assert!(chosen[0] < chosen[1], "ascending, hence distinct: {chosen:?}");
            for node in chosen.iter() {
                times[usize::from(node.0)] += 1;
            }
        }
        assert!(times[1..].iter().all(|times| (150..250).contains(times)), "{times:?}");
    }

    #[test]
    fn a_missing_leader_is_not_replaced_by_another_node() {
        let nodes = NodeId::all(3);
        let resolve = |primaries: &[NodeId]| {
            Selector::Primaries.resolve(&ResolveContext { primaries, ..context(&nodes) }, &mut Rng::new(0))
        };
        assert_eq!(resolve(&[NodeId(3), NodeId(1)]), Ok(vec![NodeId(1), NodeId(3)]));
        assert_eq!(resolve(&[]), Err("no node is leader".to_owned()));
    }

    #[test]
    fn nodes_outside_the_cluster_are_not_chosen() {
        let nodes = NodeId::all(3);
        let context = ResolveContext { subject: Some(NodeId(3)), ..context(&nodes) };
        let resolve = |selector: Selector| selector.resolve(&context, &mut Rng::new(0));
        assert_eq!(resolve(Selector::These(vec![NodeId(9), NodeId(2)])), Ok(vec![NodeId(2)]));
        assert!(resolve(Selector::These(vec![NodeId(9)])).is_err());
        assert_eq!(resolve(Selector::Subject), Ok(vec![NodeId(3)]));
        let nothing_awaited = ResolveContext { subject: None, ..context };
        let error = Selector::Subject.resolve(&nothing_awaited, &mut Rng::new(0)).unwrap_err();
        assert_eq!(error, "no event was awaited");
        let departed = ResolveContext { subject: Some(NodeId(9)), primaries: &[NodeId(9)], ..context };
        let error = Selector::Subject.resolve(&departed, &mut Rng::new(0)).unwrap_err();
        assert_eq!(error, "the node of the event is no longer a member of the cluster");
        let error = Selector::Primaries.resolve(&departed, &mut Rng::new(0)).unwrap_err();
        assert_eq!(error, "no leader is a member of the cluster");
    }

    #[test]
    fn selectors_are_parsed_as_they_are_printed() {
        let these = Selector::These(vec![NodeId(1), NodeId(3)]);
        for selector in NAMED.into_iter().map(|(_, selector)| selector).chain([these]) {
            assert_eq!(selector.to_string().parse(), Ok(selector));
        }
        for text in ["", "leaders", "n1,n2", "n0", "n1+", "1"] {
            let error = text.parse::<Selector>().unwrap_err();
            assert!(error.contains("unknown selector") && error.contains("minority-third"), "{error}");
        }
    }
}
