//! Observes packets: those between machines for the report, and the answers of nodes for the checks of a
//! suite. It also passes the bytes of sockets to the recorder, if there is one.

use super::tcp::Segment;
use super::{Body, Network, Packet, Role, SocketId, ports};
use crate::virtual_time::recorder::Recorder;
use crate::virtual_time::recording::Flow;
use crate::virtual_time::requests::{CONTROLLER, Host, TracedPacket};
use history::{NodeId, ServiceTraffic};
use std::time::Duration;

/// The largest number of packets that are kept. Later ones are not recorded.
const MAX_PACKETS: usize = 200_000;
/// The largest number of services of which the traffic is counted. Programs may listen at ever new ports.
const MAX_SERVICES: usize = 2_000;

/// The number of groups of equal size into which the requests of a period are divided.
const SHARES: usize = 16;

/// Returns the node on a machine; `None` for the controller.
fn node_of(host: Host) -> Option<NodeId> {
    if host == CONTROLLER { None } else { Some(NodeId(host)) }
}

impl Network {
    /// Answers [`Request::Requests`](crate::virtual_time::requests::Request::Requests).
    ///
    /// Divides the requests of the last `period` into `SHARES` groups of equal size, and returns the time of
    /// the middle request of each group, counted from the beginning of the period.
    pub fn moments_of_requests(&self, period: Duration) -> Vec<Duration> {
        let begin = self.now.saturating_sub(period.as_nanos() as u64);
        let times: Vec<_> = self.requests.iter().filter_map(|time| time.checked_sub(begin)).collect();
        let middles = (0..SHARES).filter_map(|share| times.get((2 * share + 1) * times.len() / (2 * SHARES)));
        middles.copied().map(Duration::from_nanos).collect()
    }

    /// Records what a program has written to a connection with another machine since the last call. This must
    /// happen before the connection sends it.
    pub(super) fn record_input(&mut self, id: SocketId) {
        let Some(recorder) = &self.recorder else { return };
        let Some(socket) = self.get(id) else { return };
        let (Role::Stream(stream), Some(peer)) = (&socket.role, socket.peer) else { return };
        let Ok(receiver) = ports::route(socket.host, peer.ip()) else { return };
        let hosts = self.ends((socket.host, receiver));
        if hosts.0 == hosts.1 || [socket.local.port(), peer.port()].contains(&self.control_port) {
            return;
        }

        let flow = Flow { connection: stream.caller, is_of_caller: stream.caller == id };
        let bytes = stream.connection.written_since(recorder.seen(flow));
        if let Some(recorder) = &mut self.recorder {
            recorder.send(self.now, hosts, flow, bytes);
        }
    }

    /// Lets the recorder `note` a packet, if it is a datagram between two machines.
    pub(super) fn record_datagram(
        &mut self,
        packet: &Packet,
        note: fn(&mut Recorder, u64, (Host, Host), &[u8]),
    ) {
        let Body::Datagram(datagram) = &packet.body else { return };
        let hosts = self.ends(packet.hosts);
        if hosts.0 != hosts.1
            && let Some(recorder) = &mut self.recorder
        {
            note(recorder, self.now, hosts, &datagram.bytes);
        }
    }

    /// Adds a packet with this many bytes of data, which is sent now, to the traffic of its service.
    pub(super) fn count(&mut self, packet: &Packet, bytes: u64) {
        let Some((kind, port)) = packet.kind() else { return };
        let is_reply = matches!(packet.body, Body::Segment { is_for_caller: true, .. });
        let (caller, server) = if is_reply { (packet.receiver(), packet.sender()) } else { packet.hosts };
        let caller = self.end(caller);
        if kind == "data" && !is_reply {
            self.requests.drain(..self.requests.len().saturating_sub(MAX_PACKETS));
            self.requests.push_back(self.now);
        }

        if self.services.len() >= MAX_SERVICES && !self.services.contains_key(&(caller, server, port)) {
            return;
        }

        let traffic = self.services.entry((caller, server, port)).or_insert_with(|| ServiceTraffic {
            caller: node_of(caller),
            server: node_of(server),
            port,
            ..ServiceTraffic::default()
        });
        match kind {
            "connect" => traffic.connects += 1,
            "reset" => traffic.resets += 1,
            _ => {}
        }
        if is_reply {
            traffic.bytes_back += bytes;
        } else {
            traffic.bytes += bytes;
        }
    }
}

impl Packet {
    /// Returns the kind of the packet, such as `connect` or `data`, and the port of its service. Returns
    /// `None` for acknowledgements, probes and reports of unreachable ports.
    fn kind(&self) -> Option<(&'static str, u16)> {
        let (is_for_caller, segment) = match &self.body {
            Body::Segment { is_for_caller, segment, .. } => (is_for_caller, segment),
            Body::Datagram(_) => return Some(("datagram", self.to.port())),
            Body::Unreachable => return None,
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

    /// Returns whether it has data from a node for the controller's machine, other than the node's status for
    /// Tribunal.
    pub(super) fn is_data_for_clients(&self, network: &Network) -> bool {
        let is_answer = self.sender() != CONTROLLER && network.end(self.receiver()) == CONTROLLER;
        is_answer
            && self.from.port() != network.control_port
            && matches!(self.kind(), Some(("data" | "datagram", _)))
    }

    /// Describes a packet that is sent now; `None` if it is not recorded. Its arrival is still open.
    pub(super) fn traced(&self, network: &Network) -> Option<TracedPacket> {
        let is_wanted = self.sender() != CONTROLLER
            && self.receiver() != CONTROLLER
            && network.traced.len() < MAX_PACKETS;
        if !is_wanted {
            return None;
        }
        let (kind, port) = self.kind()?;
        Some(TracedPacket {
            sent: network.now,
            arrives: None,
            hosts: self.hosts,
            kind: format!("{kind}-{port}"),
        })
    }
}
