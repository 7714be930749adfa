//! Observes packets: those between nodes for the report, and the answers of nodes for the checks of a suite.

use super::tcp::Segment;
use super::{Body, Network, Packet};
use crate::virtual_time::requests::{CONTROLLER, TracedPacket};

/// The largest number of packets that are kept. Later ones are not recorded.
const MAX_PACKETS: usize = 200_000;

impl Packet {
    /// Returns what it does and the port of its service, unless it is only an acknowledgement.
    fn kind(&self) -> Option<(&'static str, u16)> {
        let Body::Segment { is_for_caller, segment, .. } = &self.body else {
            return matches!(self.body, Body::Datagram(_)).then_some(("datagram", self.to.port()));
        };
        let kind = match segment {
            Segment::Syn => "connect",
            Segment::Reset => "reset",
            Segment::Data { bytes, .. } if bytes.is_empty() => "close",
            Segment::Data { .. } => "data",
            Segment::SynAck | Segment::Ack { .. } | Segment::Probe => return None,
        };
        Some((kind, if *is_for_caller { self.from.port() } else { self.to.port() }))
    }

    /// Returns whether it has data from a node for the controller's machine, other than the node's status for Tribunal.
    pub(super) fn is_data_for_clients(&self, network: &Network) -> bool {
        let is_answer = self.hosts.0 != CONTROLLER && self.hosts.1 == CONTROLLER;
        is_answer
            && self.from.port() != network.control_port
            && matches!(self.kind(), Some(("data" | "datagram", _)))
    }

    /// Describes a packet that is sent now; `None` if it is not recorded. Its arrival is still open.
    pub(super) fn traced(&self, network: &Network) -> Option<TracedPacket> {
        let is_wanted =
            self.hosts.0 != CONTROLLER && self.hosts.1 != CONTROLLER && network.traced.len() < MAX_PACKETS;
        let (kind, port) = self.kind().filter(|_| is_wanted)?;
        Some(TracedPacket {
            sent: network.now,
            arrives: None,
            hosts: self.hosts,
            kind: format!("{kind}-{port}"),
        })
    }
}
