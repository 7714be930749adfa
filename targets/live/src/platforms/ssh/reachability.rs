//! Checks before a run that each host has the address of its node, and that no firewall closes its ports.
//!
//! The agents listen in place of the nodes, so a connection that fails is never the fault of the system.

use super::agent_connection::AgentConnection;
use agent::closed_ports;
use agent::protocol::{Answer, ClosedPort, Request};
use cluster::{HarnessError, Ports};
use history::wording::joined;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The TCP ports of a node.
#[derive(Debug, Clone, Default)]
pub struct NodePorts {
    /// The ports that this machine must reach.
    pub for_controller: Vec<u16>,
    /// The ports that the other hosts must reach.
    pub for_peers: Vec<u16>,
    /// The ports that the other hosts may need. If they are closed, that is only a warning.
    pub maybe_for_peers: Vec<u16>,
}

impl NodePorts {
    /// Returns the ports of a reference node.
    pub fn of_reference_node(ports: Ports) -> NodePorts {
        NodePorts {
            for_controller: vec![ports.clients, ports.control],
            for_peers: vec![ports.peers],
            maybe_for_peers: Vec::new(),
        }
    }
}

/// A host on which an agent runs, but no node yet.
#[derive(Clone)]
pub struct IdleHost<'h> {
    pub name: &'h str,
    /// The data address.
    pub address: IpAddr,
    pub ports: NodePorts,
    pub agent: Arc<AgentConnection>,
}

/// A connection that has failed, and the machine that has tried it.
struct Failure<'h> {
    from: &'h str,
    port: ClosedPort,
}

/// Returns for each host whether its node could be reached, and otherwise the remedy.
pub fn check(hosts: &[IdleHost<'_>]) -> Vec<Result<(), HarnessError>> {
    let open: Vec<_> = hosts.iter().map(IdleHost::listen).collect();
    let mut for_controller = Vec::new();
    let mut for_peers = Vec::new();
    let mut listening = Vec::new();
    for (host, addresses) in hosts.iter().zip(&open) {
        let Ok(addresses) = addresses else { continue };
        listening.push(host);
        for address in addresses {
            let port = address.port();
            if host.ports.for_controller.contains(&port) {
                for_controller.push(*address);
            }
            if host.ports.for_peers.contains(&port) || host.ports.maybe_for_peers.contains(&port) {
                for_peers.push(*address);
            }
        }
    }

    // All machines try at the same time, because each may have to wait for its timeout.
    let mut pending = Vec::new();
    for host in &listening {
        let to = for_peers.iter().filter(|peer| peer.ip() != host.address).copied().collect();
        pending.push((host.name, host.agent.send_request(Request::Connect { from: host.address, to })));
    }
    let closed = closed_ports(None, &for_controller);
    let of_controller: Vec<_> =
        closed.into_iter().map(|port| Failure { from: "this machine", port }).collect();
    let mut of_peers = Vec::new();
    for (from, answer) in pending {
        // A lost connection is reported below, by the next request.
        if let Ok(Answer::ClosedPorts(closed)) = answer.wait() {
            of_peers.extend(closed.into_iter().map(|port| Failure { from, port }));
        }
    }

    let mut results = Vec::new();
    for (host, addresses) in hosts.iter().zip(open) {
        let stopped = addresses.and_then(|_| host.request(Request::StopListening));
        results.push(stopped.and_then(|_| host.check_failures(&of_controller, &of_peers)));
    }
    results
}

impl IdleHost<'_> {
    fn request(&self, request: Request) -> Result<Answer, HarnessError> {
        let answer = self.agent.request(request);
        answer.map_err(|why| HarnessError::new(format!("try the ports of {}", self.name), why))
    }

    /// Lets the agent listen on the ports of the node, and returns the addresses that it has opened.
    fn listen(&self) -> Result<Vec<SocketAddr>, HarnessError> {
        let NodePorts { for_controller, for_peers, maybe_for_peers } = &self.ports;
        let ports: BTreeSet<u16> =
            for_controller.iter().chain(for_peers).chain(maybe_for_peers).copied().collect();
        let address = self.address;
        let doing = format!("run a node on {}", self.name);
        match self.request(Request::Listen { address, ports: ports.into_iter().collect() })? {
            Answer::Listening(addresses) => Ok(addresses),
            Answer::OtherAddresses(own) => {
                let why = format!(
                    "the host does not have the address {address}, as happens behind NAT; its addresses are: {}",
                    joined(own, ", ")
                );
                Err(HarnessError::new(doing, why).advise(
                    "add data=IP to its line in the hosts file, with an address of the host that this machine and \
                     the other hosts reach; in a cloud, run Tribunal on a machine in the same private network",
                ))
            }
            other => Err(HarnessError::new(doing, other.unexpected())),
        }
    }

    /// Returns an error if a connection that the node needs has failed, and warns about other failures.
    fn check_failures(
        &self,
        of_controller: &[Failure<'_>],
        of_peers: &[Failure<'_>],
    ) -> Result<(), HarnessError> {
        let mut needed: Vec<_> =
            of_controller.iter().filter(|failure| failure.port.address.ip() == self.address).collect();
        let mut optional = Vec::new();
        for failure in of_peers.iter().filter(|failure| failure.port.address.ip() == self.address) {
            if self.ports.for_peers.contains(&failure.port.address.port()) {
                needed.push(failure);
            } else {
                optional.push(failure);
            }
        }

        if let Some(error) = self.closed_error(&optional) {
            tracing::warn!("{error}, unless nodes do not use them among each other");
        }
        self.closed_error(&needed).map_or(Ok(()), Err)
    }

    /// Describes failed connections to this host; `None` if there are none.
    fn closed_error(&self, failures: &[&Failure<'_>]) -> Option<HarnessError> {
        let first = failures.first()?;
        let addresses: BTreeSet<_> = failures.iter().map(|failure| failure.port.address).collect();
        let sources: BTreeSet<_> = failures.iter().map(|failure| failure.from).collect();
        let doing =
            format!("reach {} at {} from {}", self.name, joined(addresses, ", "), joined(sources, ", "));
        Some(HarnessError::new(doing, &first.port.why).advise(
            "a firewall or a missing route is in the way: name another address with data=IP in the hosts file, or \
             open these TCP ports",
        ))
    }
}
