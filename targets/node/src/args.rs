//! The command line of `tribunal node`.

use crate::NodeError;
use history::NodeId;
use protocols::{Bug, Options, Timing, Variant};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// The arguments of `tribunal node`, which runs one reference node.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
pub struct NodeArgs {
    /// Id of the node: n1, n2, …
    #[cfg_attr(feature = "clap", arg(long))]
    pub id: NodeId,
    /// Protocol that the node runs, such as raft or paxos (see `tribunal list systems`)
    #[cfg_attr(feature = "clap", arg(long, default_value = "raft"))]
    pub protocol: String,
    /// Planted bug to enable in the protocol, to test Tribunal itself (see `tribunal list bugs`)
    #[cfg_attr(feature = "clap", arg(long))]
    pub bug: Option<String>,
    /// Data directory of the node, for its write-ahead log
    #[cfg_attr(feature = "clap", arg(long))]
    pub data: PathBuf,
    /// Address of a peer, such as n2=127.0.0.1:4711; once for each peer
    #[cfg_attr(feature = "clap", arg(long = "peer", value_name = "NODE=ADDRESS"))]
    pub peers: Vec<Peer>,
    /// Node that is not an initial member of the cluster and may join later; once for each
    #[cfg_attr(feature = "clap", arg(long = "spare", value_name = "NODE"))]
    pub spares: Vec<NodeId>,
    /// Address to listen on
    #[cfg_attr(feature = "clap", arg(long, value_name = "IP", default_value_t = IpAddr::from([127, 0, 0, 1])))]
    pub listen: IpAddr,
    /// Ports to listen on for other nodes, for clients and for control; 0 lets the operating system choose
    #[cfg_attr(feature = "clap", arg(long, value_name = "PEERS,CLIENTS,CONTROL", default_value = "0,0,0"))]
    pub ports: Ports,
    /// File to write the node's addresses to, once it is ready to serve
    #[cfg_attr(feature = "clap", arg(long))]
    pub ready: PathBuf,
    /// File in which to log the messages that are sent to peers and received from them
    #[cfg_attr(feature = "clap", arg(long, value_name = "FILE"))]
    pub messages: Option<PathBuf>,
    /// Random seed for the choices of the protocol, such as election timeouts
    #[cfg_attr(feature = "clap", arg(long, default_value_t = 0))]
    pub seed: u64,
    /// Interval between a leader's heartbeats, in milliseconds; by default 50
    #[cfg_attr(feature = "clap", arg(long))]
    pub heartbeat_ms: Option<u64>,
    /// Minimum time without a heartbeat before an election, in milliseconds; by default 300. The maximum is
    /// twice as long
    #[cfg_attr(feature = "clap", arg(long))]
    pub election_ms: Option<u64>,
    /// Begin elections without a pre-vote
    #[cfg_attr(feature = "clap", arg(long))]
    pub no_pre_vote: bool,
    /// Stay leader even if no majority replies
    #[cfg_attr(feature = "clap", arg(long))]
    pub no_check_quorum: bool,
    /// Let the participant with the lowest number coordinate a transaction
    #[cfg_attr(feature = "clap", arg(long))]
    pub lowest_coordinates: bool,
    /// Serve reads under a lease, which holds if the leader's clock is at most this much slower than others
    #[cfg_attr(feature = "clap", arg(long, value_name = "PERMILLE"))]
    pub lease_drift: Option<u16>,
    /// Number of nodes that elect a leader of Multi-Paxos
    #[cfg_attr(feature = "clap", arg(long, value_name = "NODES"))]
    pub election_quorum: Option<u16>,
    /// Number of nodes that must accept a command of Multi-Paxos
    #[cfg_attr(feature = "clap", arg(long, value_name = "NODES"))]
    pub write_quorum: Option<u16>,
    /// Process id of the parent; the node exits when the parent does
    #[cfg_attr(feature = "clap", arg(long, value_name = "PID"))]
    pub parent: Option<i32>,
    /// Exit if nothing connects to the control port for this long, or for a hundred times as long after the
    /// start; for nodes that cannot observe their parent process
    #[cfg_attr(feature = "clap", arg(long, value_name = "MS", env = "TRIBUNAL_LEASE_MS"))]
    pub lease_ms: Option<u64>,
}

/// Another node of the cluster, and the address at which this node reaches it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// The peer's id.
    pub node: NodeId,
    /// The peer's address.
    pub address: SocketAddr,
}

/// The ports on which a node is to listen. For a port of 0, the operating system chooses one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// The port for connections from other nodes.
    pub peers: u16,
    /// The port for connections from clients.
    pub clients: u16,
    /// The port for control connections, by which the harness requests status reports and membership changes.
    pub control: u16,
}

impl FromStr for Ports {
    type Err = String;
    fn from_str(text: &str) -> Result<Ports, String> {
        let ports: Result<Vec<u16>, _> = text.split(',').map(str::parse).collect();
        match ports.as_deref() {
            Ok(&[peers, clients, control]) => Ok(Ports { peers, clients, control }),
            _ => {
                Err("expected three ports such as 7001,7002,7003: for peers, clients and control".to_owned())
            }
        }
    }
}

impl FromStr for Peer {
    type Err = String;
    fn from_str(text: &str) -> Result<Peer, String> {
        let (node, address) =
            text.split_once('=').ok_or("expected a node and its address, such as n2=127.0.0.1:4711")?;
        let address = address
            .parse()
            .map_err(|_| format!("{address:?} is not an IP address with a port, such as 127.0.0.1:4711"))?;
        Ok(Peer { node: node.parse()?, address })
    }
}

impl NodeArgs {
    /// Returns the initial members of the cluster, sorted by id. Fails if there are none, or if a node is
    /// named twice.
    pub(crate) fn initial_members(&self) -> Result<Vec<NodeId>, NodeError> {
        let mut nodes = self.nodes()?;
        nodes.retain(|node| !self.spares.contains(node));
        if nodes.is_empty() {
            return Err(NodeError::Usage(
                "every node is a --spare, so the cluster has no initial member".to_owned(),
            ));
        }
        Ok(nodes)
    }

    /// Returns every node that is or may become a member of the cluster, sorted by id. Fails if a node is
    /// named twice.
    pub(crate) fn nodes(&self) -> Result<Vec<NodeId>, NodeError> {
        let mut nodes: Vec<NodeId> = self.peers.iter().map(|peer| peer.node).chain([self.id]).collect();
        nodes.sort_unstable();
        if let Some(twice) = nodes.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(NodeError::Usage(format!("{} is named twice among --id and --peer", twice[0])));
        }
        Ok(nodes)
    }

    /// Returns the options of the protocol core: its timing, its variant and the planted bug.
    ///
    /// # Errors
    /// If one of them is invalid.
    pub fn options(&self) -> Result<Options, NodeError> {
        let default = Timing::default();
        let timing = Timing {
            heartbeat: self.heartbeat_ms.map_or(default.heartbeat, Duration::from_millis),
            election: self.election_ms.map_or(default.election, Duration::from_millis),
        };
        if timing.heartbeat.is_zero() || timing.heartbeat >= timing.election {
            let why = "--heartbeat-ms must be more than 0 and less than --election-ms";
            return Err(NodeError::Usage(why.to_owned()));
        }
        let bug = self.bug.as_deref().map(Bug::from_str).transpose();
        let bug = bug.map_err(|why| NodeError::Usage(why.to_string()))?;
        let variant = Variant {
            lowest_coordinates: self.lowest_coordinates,
            pre_vote: !self.no_pre_vote,
            check_quorum: !self.no_check_quorum,
            lease_reads: self.lease_drift.is_some(),
            lease_drift: self.lease_drift.unwrap_or(Variant::default().lease_drift),
            election_quorum: self.election_quorum,
            write_quorum: self.write_quorum,
        };
        Ok(Options { timing, bug, variant, ..Options::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_three_ports_are_accepted() {
        assert_eq!("0,7002,65535".parse(), Ok(Ports { peers: 0, clients: 7002, control: 65535 }));
        for wrong in ["", "1,2", "1,2,3,4", "1,2,65536", "1,2,x"] {
            assert!(wrong.parse::<Ports>().unwrap_err().contains("7001,7002,7003"), "{wrong}");
        }
    }
}
