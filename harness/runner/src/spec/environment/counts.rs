//! Relates the lists of an environment to the numbers of nodes and clients, so that no entry is left out.

use super::{Environment, items, parse, refused};
use crate::spec::TestSpec;
use cluster::{HarnessError, Layout, Zone};
use history::NodeId;

/// The size of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct Counts {
    pub nodes: u16,
    /// The number of further nodes that may join.
    pub spares: u16,
    pub clients: u32,
}

impl Environment {
    /// Returns the number of nodes that the item `nodes` states. A single zone states none: it has all nodes.
    fn listed_nodes(&self) -> Option<u16> {
        let entries = self.layout.as_ref()?.nodes.len();
        if self.lists_nodes && entries > 1 { Some(u16::try_from(entries).unwrap_or(u16::MAX)) } else { None }
    }

    /// Returns the number of nodes for a test that would have `usual` nodes without this environment; `None`
    /// if that number fits.
    pub(super) fn nodes_in_place_of(&self, usual: u16) -> Option<u16> {
        self.listed_nodes().or(self.last_forgotten_zone(usual).map(|zone| zone as u16 + 1))
    }

    /// Returns the last zone without a node or a client, unless the item `nodes` places the nodes. Without
    /// that item, the nodes fill the zones in order, so the zone with the index `z` needs `z + 1` nodes. The
    /// zones of `three-regions` may stay empty.
    fn last_forgotten_zone(&self, nodes: u16) -> Option<Zone> {
        let layout = self.layout.as_ref()?;
        if self.lists_nodes {
            return None;
        }
        empty_zones(layout, nodes).into_iter().rfind(|zone| !parse::is_region(&layout.names[*zone]))
    }

    /// Checks that a cluster of this size uses all that is stated.
    ///
    /// # Errors
    /// If it leaves out an entry or a zone, or repeats only a part of the nodes.
    pub fn check_counts(&self, counts: Counts) -> Result<(), HarnessError> {
        match self.mismatch_of_nodes(counts).or_else(|| self.mismatch_of_clients(counts.clients)) {
            Some(why) => Err(refused(why)),
            None => Ok(()),
        }
    }

    fn mismatch_of_nodes(&self, Counts { nodes, spares, .. }: Counts) -> Option<String> {
        if let Some(zone) = self.last_forgotten_zone(nodes) {
            let name = &self.layout.as_ref()?.names[zone];
            return Some(format!(
                "none of the {nodes} nodes and no client is in {name}; run {} nodes, or place them with the \
                 item `nodes`",
                zone + 1
            ));
        }

        let listed = self.listed_nodes()?;
        // The list must repeat a whole number of times, or cover all nodes and at most their spares.
        if nodes.is_multiple_of(listed) || (nodes..=nodes.saturating_add(spares)).contains(&listed) {
            return None;
        }
        Some(format!(
            "`nodes` lists the zones of {listed} nodes, but the test has {nodes}; list one zone for each node, \
             or run {listed} nodes (--nodes, a scenario, the roles or the definition set their number)"
        ))
    }

    fn mismatch_of_clients(&self, clients: u32) -> Option<String> {
        let listed = self.client_entries();
        if listed <= clients as usize {
            return None;
        }
        Some(format!(
            "`clients` lists the zones of {listed} clients, but the test has {clients}; shorten the list, or use \
             --concurrency {listed}"
        ))
    }

    /// Returns a warning if a zone has none of this many nodes, and no client.
    pub fn unused_zones(&self, nodes: u16) -> Option<String> {
        let layout = self.layout.as_ref()?;
        let names: Vec<&str> = empty_zones(layout, nodes).iter().map(|zone| &*layout.names[*zone]).collect();
        if names.is_empty() {
            return None;
        }
        Some(format!("the environment has no node and no client in the zone {}", names.join(" or ")))
    }
}

fn empty_zones(layout: &Layout, nodes: u16) -> Vec<Zone> {
    let mut used: Vec<Zone> = NodeId::all(nodes).into_iter().map(|node| layout.stated_zone(node)).collect();
    used.extend(&layout.clients);
    (0..layout.names.len()).filter(|zone| !used.contains(zone)).collect()
}

/// Returns the number of nodes that the environment of a test needs in place of `usual`; `None` if that
/// number fits.
pub fn nodes_in_place_of(spec: &TestSpec, usual: u16) -> Option<u16> {
    Environment::of(spec).ok()??.nodes_in_place_of(usual)
}

/// Gives the environment of a test lists for a cluster of this size, in which each node and client keeps its
/// zone.
pub fn fit(spec: &mut TestSpec, nodes: u16, clients: u32, has_spares: bool) {
    let Some(text) = &spec.environment else { return };
    let spares = if has_spares { spec.on.backend().spares(nodes).unwrap_or_default() } else { 0 };
    spec.environment = Some(fitted(text, Counts { nodes, spares, clients }));
}

/// Returns the items of an environment, with new items `clients` and `nodes` where its lists do not fit.
pub(super) fn fitted(text: &str, counts: Counts) -> String {
    let mut fitted = items::without_replaced(text);
    if let Ok(Some(environment)) = Environment::parse(&fitted)
        && let Some(layout) = &environment.layout
        && environment.mismatch_of_clients(counts.clients).is_some()
    {
        fitted += &format!(",clients={}", list(layout, &layout.clients, counts.clients as usize));
    }
    // With fewer clients, a zone may be empty now.
    if let Ok(Some(environment)) = Environment::parse(&fitted)
        && let Some(layout) = &environment.layout
        && environment.mismatch_of_nodes(counts).is_some()
    {
        let nodes = usize::from(counts.nodes) + usize::from(counts.spares);
        fitted += &format!(",nodes={}", list(layout, &layout.nodes, nodes));
    }
    items::without_replaced(&fitted)
}

/// Returns a list with so many of these zones in turn.
fn list(layout: &Layout, zones: &[Zone], length: usize) -> String {
    let names: Vec<&str> = zones.iter().cycle().take(length).map(|zone| &*layout.names[*zone]).collect();
    names.join("+")
}
