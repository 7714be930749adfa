//! Nodes that are named by their relation to the leader, as in `partition:leader/follower1`.

use crate::intent::Intent;
use crate::parameters::{Links, Setting, Unit};
use crate::selector::{ResolveContext, Selector, minority};
use history::{End, NodeId};
use std::fmt;

/// What a fault names in its list of nodes, or as an end of its links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedEnd {
    /// The node with this number.
    Node(NodeId),
    /// Nodes that are known only when the fault is due.
    Relative(RelativeNodes),
    /// All clients together.
    Clients,
}

/// Nodes that depend on the leader. Followers count from 1, beginning with the node whose number follows the
/// leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RelativeNodes {
    /// The leader.
    Leader,
    /// The follower with this number.
    Follower(u8),
    /// This follower and all later ones.
    FollowersFrom(u8),
    /// The leader, with as many followers as leave a majority of others.
    LeaderMinority,
}

/// Parses the number of a follower, which counts from 1.
fn number(digits: &str) -> Option<u8> {
    digits.parse().ok().filter(|number| *number > 0)
}

/// Returns the leader, and then its followers. Of several leaders, the first counts.
fn leader_first(context: &ResolveContext<'_>) -> Result<Vec<NodeId>, String> {
    let mut order = context.nodes.to_vec();
    let leader = order.iter().position(|node| context.primaries.contains(node)).ok_or("no node is leader")?;
    order.rotate_left(leader);
    Ok(order)
}

/// Returns the selector of the nodes that a list stands for now.
pub(crate) fn absolute(listed: &[NamedEnd], context: &ResolveContext<'_>) -> Result<Selector, String> {
    let order = leader_first(context)?;
    let ends = listed.iter().flat_map(|named| named.among(&order));
    Ok(Selector::These(ends.filter_map(NamedEnd::node).collect()))
}

impl NamedEnd {
    /// Returns the end; `None` if it depends on the leader.
    pub(crate) fn end(self) -> Option<End> {
        match self {
            NamedEnd::Node(node) => Some(End::Node(node)),
            NamedEnd::Relative(_) => None,
            NamedEnd::Clients => Some(End::Clients),
        }
    }

    /// Returns the node, if it is named by its number.
    pub(crate) fn node(self) -> Option<NodeId> {
        self.end()?.node()
    }

    /// Replaces a relative name by its nodes. `order` has the leader, and then its followers.
    fn among(self, order: &[NodeId]) -> Vec<NamedEnd> {
        match self {
            NamedEnd::Relative(relative) => {
                relative.among(order).iter().copied().map(NamedEnd::Node).collect()
            }
            fixed => vec![fixed],
        }
    }

    /// Checks that a cluster of `nodes` nodes has what this names.
    pub(crate) fn check(self, nodes: u16) -> Result<(), String> {
        let exists = match self {
            NamedEnd::Node(node) => (1..=nodes).contains(&node.0),
            // One node is the leader, so there is one follower fewer than there are nodes.
            NamedEnd::Relative(RelativeNodes::Follower(number) | RelativeNodes::FollowersFrom(number)) => {
                u16::from(number) < nodes
            }
            NamedEnd::Relative(RelativeNodes::Leader | RelativeNodes::LeaderMinority) | NamedEnd::Clients => {
                true
            }
        };
        if exists {
            Ok(())
        } else {
            Err(format!("{self} is not in a cluster of {nodes} nodes (n1 to n{nodes})"))
        }
    }
}

impl From<End> for NamedEnd {
    fn from(end: End) -> NamedEnd {
        end.node().map_or(NamedEnd::Clients, NamedEnd::Node)
    }
}

impl fmt::Display for NamedEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NamedEnd::Node(node) => node.fmt(f),
            NamedEnd::Relative(relative) => relative.fmt(f),
            NamedEnd::Clients => f.write_str(End::CLIENTS),
        }
    }
}

impl RelativeNodes {
    pub(crate) fn parse(word: &str) -> Option<RelativeNodes> {
        Some(match word {
            "leader" | "coordinator" | "primary" => RelativeNodes::Leader,
            "leader-minority" => RelativeNodes::LeaderMinority,
            "follower" | "participant" => RelativeNodes::Follower(1),
            "followers" | "participants" => RelativeNodes::FollowersFrom(1),
            _ => match word.strip_prefix("follower")?.split_once("..") {
                Some((first, "")) => RelativeNodes::FollowersFrom(number(first)?),
                _ => RelativeNodes::Follower(number(word.strip_prefix("follower")?)?),
            },
        })
    }

    /// Returns these nodes. `order` has the leader, and then its followers.
    fn among(self, order: &[NodeId]) -> &[NodeId] {
        let range = match self {
            RelativeNodes::Leader => 0..1,
            RelativeNodes::Follower(number) => usize::from(number)..usize::from(number) + 1,
            RelativeNodes::FollowersFrom(number) => usize::from(number)..order.len(),
            RelativeNodes::LeaderMinority => 0..minority(order.len()).max(1),
        };
        order.get(range).unwrap_or_default()
    }
}

impl fmt::Display for RelativeNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RelativeNodes::Leader => f.write_str("leader"),
            RelativeNodes::Follower(number) => write!(f, "follower{number}"),
            RelativeNodes::FollowersFrom(1) => f.write_str("followers"),
            RelativeNodes::FollowersFrom(number) => write!(f, "follower{number}.."),
            RelativeNodes::LeaderMinority => f.write_str("leader-minority"),
        }
    }
}

impl Intent {
    /// Returns whether it names nodes by their relation to the leader.
    pub fn has_relative_nodes(&self) -> bool {
        self.named_ends().into_iter().any(|named| matches!(named, NamedEnd::Relative(_)))
    }

    /// Replaces such names by the nodes that they stand for now.
    pub(crate) fn with_absolute_nodes(&self, context: &ResolveContext<'_>) -> Result<Intent, String> {
        let order = leader_first(context)?;
        let mut intent = self.clone();
        if let Some(Selector::Relative(listed)) = &self.of {
            intent.of = Some(absolute(listed, context)?);
        }

        let parameter = self.description.parameters.iter().find(|parameter| parameter.unit == Unit::Links);
        if let Some(parameter) = parameter
            && let Some(relative) = self.parameters.links()
        {
            let mut links = Links::new();
            for (senders, receivers) in relative {
                for from in senders.among(&order) {
                    for to in receivers.among(&order) {
                        links.insert((from, to));
                    }
                }
            }
            intent.parameters.set(parameter, Setting::Links(links));
        }
        Ok(intent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notation::Registry;
    use history::{Fault, Rng};

    fn resolved(text: &str, primaries: &[u16]) -> Result<Fault, String> {
        let registry = Registry::default();
        let rng = &mut Rng::new(1);
        let request = registry.parse(text).map_err(|error| error.to_string())?.remove(0);
        assert_eq!(registry.parse(&registry.print(&request)).unwrap()[0], request);
        request.intent.check_nodes(5)?;

        let primaries = &primaries.iter().copied().map(NodeId).collect::<Vec<_>>();
        let context = ResolveContext { nodes: &NodeId::all(5), spares: &[], primaries, subject: None };
        Ok(request.draw_once(rng).resolve(&context, rng)?.remove(0).1)
    }

    #[test]
    fn followers_count_from_the_first_leader() {
        for (relative, absolute) in [
            ("kill:leader", "kill:n4"),
            ("kill:follower+follower2", "kill:n1+n5"),
            ("kill:n2+leader", "kill:n2+n4"),
            ("connection:reset:links=clients/leader", "connection:reset:links=clients/n4"),
            ("pause:followers", "pause:n1+n2+n3+n5"),
            ("partition:isolate:leader-minority", "partition:isolate:n4+n5"),
            ("partition:leader/follower3..", "partition:n4/n2+n3"),
            ("partition:drop=follower3../follower3..", "partition:n2/n3"),
        ] {
            assert_eq!(resolved(relative, &[4, 5]).unwrap(), resolved(absolute, &[]).unwrap(), "{relative}");
        }
    }

    #[test]
    fn no_other_node_replaces_a_missing_one() {
        for (text, why) in [
            ("kill:follower", "no node is leader"),
            ("kill:follower5", "not in a cluster of 5 nodes"),
            ("kill:n60000", "not in a cluster of 5 nodes"),
            ("kill:followers:one", "two selectors"),
            ("kill:follower0", "unknown"),
        ] {
            assert!(resolved(text, &[]).unwrap_err().contains(why), "{text}");
        }
    }
}
