//! Finds nodes that reach each other through published ports. Such packets arrive from the gateway of the
//! network, so faults of the link between the two nodes do not affect them.

use super::container_info::ContainerInfo;
use super::engine::Engine;
use crate::platforms::containers::tcp_sockets::reaches;
use history::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Returns a warning for each node that reaches a peer through a published port. `host` has the addresses of
/// the engine's machine. `connections` returns the remote addresses of a container's connections.
pub fn warnings(
    engine: &Engine,
    containers: &BTreeMap<NodeId, &str>,
    host: Result<BTreeSet<IpAddr>, String>,
    connections: impl Fn(ContainerInfo) -> Result<Vec<SocketAddr>, String>,
) -> Vec<String> {
    try_warnings(engine, containers, host, connections).unwrap_or_else(|why| {
        vec![format!("cannot check whether nodes reach each other through published ports: {why}")]
    })
}

fn try_warnings(
    engine: &Engine,
    containers: &BTreeMap<NodeId, &str>,
    host: Result<BTreeSet<IpAddr>, String>,
    connections: impl Fn(ContainerInfo) -> Result<Vec<SocketAddr>, String>,
) -> Result<Vec<String>, String> {
    let host = host?;
    let infos = ContainerInfo::of_all(engine, &containers.values().copied().collect::<Vec<_>>())?;
    let published =
        containers.keys().copied().zip(infos.iter().map(ContainerInfo::published_ports)).collect();

    let mut warnings = Vec::new();
    for (node, info) in containers.keys().zip(infos) {
        if let Some((peer, address)) = connection_through_host(*node, &connections(info)?, &host, &published)
        {
            warnings.push(format!(
                "{node} reaches {peer} through the published port {address}, so partitions and packet faults do not affect \
                 this connection: configure the nodes with the addresses of their containers"
            ));
        }
    }
    Ok(warnings)
}

/// Returns a peer that a node reaches through one of the ports that the engine publishes for the nodes, and
/// the address. `connections` are the remote ends of the node's connections, and `host` the addresses of this
/// machine.
fn connection_through_host(
    node: NodeId,
    connections: &[SocketAddr],
    host: &BTreeSet<IpAddr>,
    published: &BTreeMap<NodeId, Vec<SocketAddr>>,
) -> Option<(NodeId, SocketAddr)> {
    for to in connections.iter().filter(|to| host.contains(&to.ip())) {
        for (peer, ports) in published {
            if *peer != node && reaches(ports, to.ip(), to.port()) {
                return Some((*peer, *to));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_through_a_published_port_is_found() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let host = BTreeSet::from(["10.1.0.1", "192.0.2.2"].map(|ip| ip.parse::<IpAddr>().unwrap()));
        let published = BTreeMap::from([
            (NodeId(1), vec![at("0.0.0.0:17001")]),
            (NodeId(2), vec![at("0.0.0.0:17002")]),
            (NodeId(3), Vec::new()),
        ]);
        let find =
            |to: &str| connection_through_host(NodeId(1), &[at("10.1.0.3:7001"), at(to)], &host, &published);
        for address in ["10.1.0.1:17002", "192.0.2.2:17002"] {
            assert_eq!(find(address), Some((NodeId(2), at(address))));
        }
        assert_eq!(find("10.1.0.2:17002"), None, "the address of a container");
        assert_eq!(find("192.0.2.2:17001"), None, "its own port");
        assert_eq!(find("192.0.2.2:22"), None, "a service of this machine");
    }
}
