//! The reference node's protocols for peers, clients and control connections.
//!
//! Everything is sent in frames: the length of the payload (four bytes, big-endian), then the payload in
//! postcard. Each frame is self-contained, so that losing, duplicating or reordering whole frames affects no
//! other frame. That is why each frame from a peer names its sender, instead of a handshake at the start of
//! the connection.

use crate::wire;
use history::{Call, CallId, Membership, NodeId, Outcome};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

/// The maximum length of the payload of a [`frame`], in bytes. A receiver rejects a greater length, because
/// the sender must be using another protocol.
pub const MAX_PAYLOAD: usize = 16 << 20;

/// A protocol message between two nodes, as it is sent over the network.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Envelope<M> {
    /// The node that sent it.
    pub from: NodeId,
    /// When it was sent, in nanoseconds since 1970; zero if the sender keeps no log of its messages.
    pub sent: i64,
    /// The content, in the protocol's own type of messages.
    pub message: M,
}

/// A request from a client. A connection may have many requests in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client's number for this request, unique on its connection.
    pub id: u64,
    /// The client and the number of its call. A retry has the same call id, on any connection.
    pub call_id: CallId,
    /// The requested operation.
    pub call: Call,
}

/// A response to a client. Responses may come in any order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The id of the [`Request`].
    pub id: u64,
    /// The result of the call.
    pub outcome: Outcome,
}

/// A node's status, for the harness. The node sends it on every new control connection, and again after each
/// [`history::MembershipChange`] that the harness requests there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Whether the node acts as leader, perhaps after others have elected a new one.
    pub leads: bool,
    /// The node's term, epoch, view or ballot. Protocols without leaders report how often the node has
    /// started, or 0.
    pub term: u64,
    /// The current leader, as this node last observed; `None` if it has observed none.
    pub leader: Option<NodeId>,
    /// The node's commit index. A protocol without a log reports the number of its decisions instead, or 0.
    pub committed: u64,
    /// The members according to the latest committed configuration that this node has; `None` if the protocol
    /// has a fixed membership.
    pub members: Option<Membership>,
    /// The node's wall clock: nanoseconds since 1970.
    pub wall_ns: i64,
    /// The node's monotonic clock, which the protocol uses: nanoseconds since the node was started.
    pub monotonic_ns: u64,
}

/// The addresses on which a node listens. As soon as it can serve, the node writes them to its *ready file*,
/// on lines such as `clients 127.0.0.1:7001`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddresses {
    /// The address for connections from other nodes, which carry [`Envelope`]s.
    pub peers: SocketAddr,
    /// The address for connections from clients, which carry [`Request`]s and [`Response`]s.
    pub clients: SocketAddr,
    /// The address for connections from the harness, which read the node's status ([`StatusReport`]).
    pub control: SocketAddr,
}

/// Encodes a value as a frame, ready to be sent: the length of the payload (four bytes, big-endian), then the
/// payload, which is the value in postcard format.
///
/// # Errors
/// Returns the payload's length if it is longer than [`MAX_PAYLOAD`].
pub fn frame<T: Serialize>(value: &T) -> Result<Vec<u8>, usize> {
    let payload = wire::encode(value);
    if payload.len() > MAX_PAYLOAD {
        return Err(payload.len());
    }
    let length = u32::try_from(payload.len()).map_err(|_| payload.len())?;
    let mut frame = Vec::with_capacity(4 + payload.len());
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&payload);
    Ok(frame)
}

impl fmt::Display for NodeAddresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "peers {}", self.peers)?;
        writeln!(f, "clients {}", self.clients)?;
        writeln!(f, "control {}", self.control)
    }
}

/// Returns the address with this name in the text of a ready file.
fn address(text: &str, name: &str) -> Result<SocketAddr, String> {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let address = line.ok_or_else(|| format!("the node's ready file has no line \"{name} IP:PORT\""))?;
    address.parse().map_err(|_| format!("the node's ready file has {address:?} after {name:?}, not IP:PORT"))
}

impl FromStr for NodeAddresses {
    type Err = String;
    fn from_str(text: &str) -> Result<NodeAddresses, String> {
        Ok(NodeAddresses {
            peers: address(text, "peers")?,
            clients: address(text, "clients")?,
            control: address(text, "control")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ready_file_is_parsed_as_it_was_written() {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let addresses = NodeAddresses { peers: address(1), clients: address(2), control: address(3) };
        assert_eq!(addresses.to_string().parse(), Ok(addresses));
        assert!("peers 127.0.0.1:1\n".parse::<NodeAddresses>().unwrap_err().contains("clients"));
        assert!("peers here\n".parse::<NodeAddresses>().unwrap_err().contains("\"here\""));
    }

    #[test]
    fn a_frame_starts_with_its_length_and_has_a_maximum() {
        assert_eq!(frame(&7u8), Ok(vec![0, 0, 0, 1, 7]));
        let long = vec![0u8; MAX_PAYLOAD];
        assert!(frame(&long).is_err_and(|length| length > MAX_PAYLOAD));
    }
}
