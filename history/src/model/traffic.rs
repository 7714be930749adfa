//! What connections have carried.

use crate::NodeId;
use serde::{Deserialize, Serialize};

/// The traffic between one caller and one port of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceTraffic {
    /// The node that opens the connections; `None` for the clients.
    pub caller: Option<NodeId>,
    /// The node that accepts them; `None` for the machine of the clients.
    pub server: Option<NodeId>,
    /// The port at which it does.
    pub port: u16,
    /// The number of attempts to connect.
    pub connects: u64,
    /// The number of resets, in both directions. A refused attempt is one.
    pub resets: u64,
    /// The bytes of data that the caller has sent.
    pub bytes: u64,
    /// The bytes of data that the server has returned.
    pub bytes_back: u64,
}
