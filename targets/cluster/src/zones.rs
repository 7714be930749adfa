//! Where the nodes and the clients of a cluster are, and how far apart.
//!
//! Tribunal adds the delays between zones itself, once the cluster has started. So it can put the first
//! leader of any system into a zone without disturbing an election: the elected node changes places with a
//! node of that zone.

use history::{NodeId, ProcessId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// The index of a zone in [`Layout::names`].
pub type Zone = usize;

/// The zones that a test states.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout {
    /// The name of each zone, by its index.
    pub names: Vec<String>,
    /// The round trip between any two different zones, with the lower index first.
    pub round_trips: BTreeMap<(Zone, Zone), Duration>,
    /// The zones of the nodes. The list is repeated for further nodes, and is not empty.
    pub nodes: Vec<Zone>,
    /// The same for clients. If it is empty, each client is in the zone of the node that it calls first.
    pub clients: Vec<Zone>,
    /// The zone of the first leader, if it is chosen.
    pub leader: Option<Zone>,
}

impl Layout {
    /// Returns the round trip between two zones, which is zero within one.
    pub fn round_trip(&self, one: Zone, other: Zone) -> Duration {
        self.round_trips.get(&(one.min(other), one.max(other))).copied().unwrap_or_default()
    }

    /// Returns the zone of a node before the leader has changed places.
    pub fn stated_zone(&self, node: NodeId) -> Zone {
        self.nodes[usize::from(node.0.saturating_sub(1)) % self.nodes.len()]
    }
}

/// The zones of one run, which its cluster and its engine share.
#[derive(Debug)]
pub struct Zones {
    /// The zones as the test states them.
    pub layout: Layout,
    /// The number of clients.
    workers: u32,
    /// The first leader, and the node whose zone it has taken.
    exchanged: Mutex<Option<[NodeId; 2]>>,
}

impl Zones {
    /// Creates the zones of a run with so many clients.
    pub fn new(layout: Layout, workers: u32) -> Zones {
        Zones { layout, workers, exchanged: Mutex::new(None) }
    }

    /// Moves the first of these leaders to the zone that is chosen for it, if there is one.
    pub fn place_leader(&self, leaders: &[NodeId], members: &[NodeId]) {
        let is_there = |node: &NodeId| Some(self.layout.stated_zone(*node)) == self.layout.leader;
        let exchanged = match leaders.iter().min() {
            Some(leader) if !is_there(leader) => {
                members.iter().copied().find(is_there).map(|other| [*leader, other])
            }
            _ => None,
        };
        *self.exchanged.lock() = exchanged;
    }

    /// Returns the zone of a node, after the first leader has moved.
    pub fn of_node(&self, node: NodeId) -> Zone {
        let place = match *self.exchanged.lock() {
            Some([leader, other]) if node == leader => other,
            Some([leader, other]) if node == other => leader,
            _ => node,
        };
        self.layout.stated_zone(place)
    }

    /// Returns the zone of a client that calls the node `first` first.
    pub fn of_client(&self, process: ProcessId, first: NodeId) -> Zone {
        match self.layout.clients.len() {
            0 => self.of_node(first),
            count => self.layout.clients[(process.0 % self.workers) as usize % count],
        }
    }

    /// Returns the round trip between a zone and a node.
    pub fn round_trip(&self, zone: Zone, node: NodeId) -> Duration {
        self.layout.round_trip(zone, self.of_node(node))
    }

    /// Returns those of the nodes that are closest to a client.
    pub fn nearest(&self, process: ProcessId, nodes: &[NodeId]) -> Vec<NodeId> {
        let distance = |node: &NodeId| self.round_trip(self.of_client(process, *node), *node);
        let least = nodes.iter().map(distance).min();
        nodes.iter().copied().filter(|node| Some(distance(node)) == least).collect()
    }

    /// Returns the name of each zone that has some of these nodes, with its nodes.
    pub fn members(&self, nodes: &[NodeId]) -> BTreeMap<String, Vec<NodeId>> {
        let mut members: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for node in nodes {
            members.entry(self.layout.names[self.of_node(*node)].clone()).or_default().push(*node);
        }
        members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_moves_to_its_zone_and_each_zone_keeps_its_size() {
        let nodes = NodeId::all(5);
        for (wanted, elected) in (0..3).flat_map(|zone| nodes.iter().map(move |node| (zone, *node))) {
            let names = ["a", "b", "c"].map(str::to_owned).to_vec();
            let layout = Layout { names, nodes: vec![0, 1, 2], leader: Some(wanted), ..Layout::default() };
            let zones = Zones::new(layout, 1);
            zones.place_leader(&[elected], &nodes);

            assert_eq!(zones.of_node(elected), wanted);
            assert_eq!(zones.members(&nodes).values().map(Vec::len).collect::<Vec<_>>(), [2, 2, 1]);
        }
    }
}
