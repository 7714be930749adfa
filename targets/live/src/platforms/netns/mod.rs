//! Runs every node in its own network, UTS, mount and PID namespaces.
//!
//! Nodes are connected by a bridge. The kernel cuts and impairs links packet by packet, for IPv4 and IPv6.
//! The controller reaches the nodes by another path, which faults never affect.

use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use crate::platform::{ChildProcess, Hosts, PORTS, Placement, Platform};
use crate::platforms::runtime;
use cluster::{Framing, HarnessError};
use history::{Link, LinkFault, NodeId, Rng};
use linux::net::{IsolatedProcess, Machine, MachinePair, Silence, VirtualNetwork};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use tokio::runtime::Runtime;

/// The PID of the init process that starts the node in each PID namespace.
const INIT_PID: u32 = 1;

/// Checks whether nodes can run in their own network, PID and mount namespaces on this machine, by creating
/// some.
///
/// # Errors
/// If they cannot: why, and what to do about it.
pub fn netns_ability() -> Result<(), String> {
    linux::net::check_support()
}

/// Runs every node in its own network, UTS, mount and PID namespaces. Needs root or a user namespace
/// ([`linux::net::enter_user_namespace`]). Nothing outside of these namespaces is changed, not even the
/// host's network, and if this process is killed nothing remains.
#[derive(Debug, Clone, Copy, Default)]
pub struct NetnsPlatform;

impl Platform for NetnsPlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let doing = "create network namespaces for the nodes";
        let network = VirtualNetwork::build(nodes.len(), rng.split("network").bits()).map_err(|refused| {
            let advice = netns_ability().err().unwrap_or_else(|| "use --on local".to_owned());
            HarnessError::new(doing, refused).advise(advice)
        })?;

        // All threads of the runtime start in the hub's network namespace, so all sockets are opened there.
        let runtime = network.hub().inside(runtime).map_err(|why| HarnessError::new(doing, why))??;
        let conditions = BTreeMap::new();
        let state = Mutex::new(NetworkState { network, conditions, silences: BTreeMap::new() });
        Ok((runtime, Arc::new(NamespaceHosts { nodes: nodes.to_vec(), state })))
    }
}

/// The namespaces of all nodes, and the link faults between them.
#[derive(Debug)]
struct NamespaceHosts {
    nodes: Vec<NodeId>,
    state: Mutex<NetworkState>,
}

#[derive(Debug)]
struct NetworkState {
    network: VirtualNetwork,
    conditions: BTreeMap<Link, LinkCondition>,
    silences: BTreeMap<NodeId, Silence>,
}

impl NamespaceHosts {
    fn index(&self, node: NodeId) -> usize {
        self.nodes.iter().position(|known| *known == node).expect("only members have a host")
    }

    fn machine<T>(&self, node: NodeId, read: impl FnOnce(&Machine) -> T) -> T {
        read(&self.state.lock().network.machines()[self.index(node)])
    }

    fn address(&self, node: NodeId) -> Ipv4Addr {
        self.machine(node, |machine| machine.ipv4)
    }

    fn pairs(&self, links: &[Link]) -> Vec<MachinePair> {
        links
            .iter()
            .filter_map(Link::nodes)
            .map(|link| (self.index(link.from), self.index(link.to)))
            .collect()
    }
}

impl Hosts for NamespaceHosts {
    fn placement(&self, node: NodeId) -> Placement {
        let placement = Placement::direct(node, &self.nodes, PORTS, |node| self.address(node).into());
        Placement { parent: INIT_PID, ..placement }
    }

    fn spawn(&self, node: NodeId, mut command: Command) -> io::Result<Box<dyn ChildProcess>> {
        // Otherwise the node could inherit the name of this machine, as in a container.
        command.env("HOSTNAME", node.to_string());
        let network = self.machine(node, |machine| Arc::clone(&machine.network));
        Ok(Box::new(IsolatedProcess::start(command, &node.to_string(), &network)?))
    }

    fn silence(&self, node: NodeId) -> Result<(), String> {
        let mut state = self.state.lock();
        if !state.silences.contains_key(&node) {
            let silence = Silence::of_machine(&state.network.machines()[self.index(node)].network);
            state.silences.insert(node, silence.map_err(|refused| refused.to_string())?);
        }
        Ok(())
    }

    fn end_silence(&self, node: NodeId) -> Result<(), String> {
        let Some(silence) = self.state.lock().silences.remove(&node) else { return Ok(()) };
        silence.end().map_err(|refused| refused.to_string())
    }

    fn has_own_networks(&self) -> bool {
        true
    }

    fn starts_children(&self) -> bool {
        true
    }

    fn network(&self) -> &dyn Network {
        self
    }
}

impl Network for NamespaceHosts {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let state = self.state.lock();
        state.conditions.iter().filter(|(_, condition)| which(**condition)).map(|(link, _)| *link).collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let mut state = self.state.lock();
        let NetworkState { network, conditions, .. } = &mut *state;
        // Group the links by what changes, so that each group needs only one call.
        let mut cut = Vec::new();
        let mut repaired = Vec::new();
        let mut impairments: Vec<(LinkFault, Vec<Link>)> = Vec::new();
        for link in links {
            let before = conditions.get(link).copied().unwrap_or_default();
            let mut after = before;
            change(&mut after);
            match (before.cut, after.cut) {
                (false, true) => cut.push(*link),
                (true, false) => repaired.push(*link),
                _ => {}
            }
            if before.impairment != after.impairment {
                match impairments.iter_mut().find(|(impairment, _)| *impairment == after.impairment) {
                    Some((_, links)) => links.push(*link),
                    None => impairments.push((after.impairment, vec![*link])),
                }
            }
        }

        network.cut(&self.pairs(&cut)).map_err(|refused| refused.to_string())?;
        network.heal(&self.pairs(&repaired)).map_err(|refused| refused.to_string())?;
        for (impairment, links) in &impairments {
            network.impair(&self.pairs(links), *impairment).map_err(|refused| refused.to_string())?;
        }

        // The new conditions are recorded only after the kernel has accepted all of them.
        for link in links {
            change(conditions.entry(*link).or_default());
        }
        Ok(())
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        self.state.lock().network.counts(&self.pairs(links)).map_err(|refused| refused.to_string())
    }
}

impl ChildProcess for IsolatedProcess {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.id().cast_signed())
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        IsolatedProcess::wait(self)
    }
}
