//! Nodes that are named by their relation to the leader, as in `partition:leader/follower1`.
//!
//! Selectors and links hold only ids of nodes. So these names get ids that no cluster has, and only this
//! file knows them.

use crate::intent::Intent;
use crate::parameters::{Links, Setting, Unit};
use crate::selector::{ResolveContext, Selector, minority};
use history::{End, NodeId};
use std::fmt;

/// The id of the leader. Follower number `n` has the id `LEADER + n`.
const LEADER: u16 = 60_000;
/// The id `FOLLOWERS_FROM + n` stands for follower `n` and all later followers.
const FOLLOWERS_FROM: u16 = 61_000;
const LEADER_MINORITY: u16 = 62_000;

/// Nodes that depend on the leader. Followers count from 1, beginning with the node whose number follows the
/// leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelativeNodes {
    Leader,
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

/// Returns the nodes that an id stands for. `order` has the leader, and then its followers.
fn absolute(id: NodeId, order: &[NodeId]) -> Vec<NodeId> {
    match RelativeNodes::of(id) {
        Some(relative) => relative.among(order).to_vec(),
        None => vec![id],
    }
}

impl RelativeNodes {
    pub fn parse(word: &str) -> Option<RelativeNodes> {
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

    pub fn id(self) -> NodeId {
        NodeId(match self {
            RelativeNodes::Leader => LEADER,
            RelativeNodes::Follower(number) => LEADER + u16::from(number),
            RelativeNodes::FollowersFrom(number) => FOLLOWERS_FROM + u16::from(number),
            RelativeNodes::LeaderMinority => LEADER_MINORITY,
        })
    }

    /// Returns what an id stands for; `None` for the id of a real node.
    pub fn of(NodeId(id): NodeId) -> Option<RelativeNodes> {
        match id {
            LEADER => Some(RelativeNodes::Leader),
            LEADER_MINORITY => Some(RelativeNodes::LeaderMinority),
            FOLLOWERS_FROM.. => u8::try_from(id - FOLLOWERS_FROM).ok().map(RelativeNodes::FollowersFrom),
            _ => u8::try_from(id.checked_sub(LEADER)?).ok().map(RelativeNodes::Follower),
        }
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
        self.named_ends().into_iter().filter_map(End::node).any(|node| RelativeNodes::of(node).is_some())
    }

    /// Replaces such names by the nodes that they stand for now. Of several leaders, the first counts.
    pub(crate) fn with_absolute_nodes(&self, context: &ResolveContext<'_>) -> Result<Intent, String> {
        let mut order = context.nodes.to_vec();
        let leader =
            order.iter().position(|node| context.primaries.contains(node)).ok_or("no node is leader")?;
        order.rotate_left(leader);

        let mut intent = self.clone();
        if let Some(Selector::These(listed)) = &mut intent.of {
            *listed = listed.iter().flat_map(|id| absolute(*id, &order)).collect();
        }

        let parameter = self.description.parameters.iter().find(|parameter| parameter.unit == Unit::Links);
        if let Some(parameter) = parameter
            && let Some(relative) = self.parameters.links()
        {
            let mut links = Links::new();
            for (senders, receivers) in relative {
                for from in absolute((*senders).into(), &order) {
                    for to in absolute((*receivers).into(), &order) {
                        links.insert((from.into(), to.into()));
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
            ("kill:followers:one", "two selectors"),
            ("kill:follower0", "unknown"),
        ] {
            assert!(resolved(text, &[]).unwrap_err().contains(why), "{text}");
        }
    }
}
