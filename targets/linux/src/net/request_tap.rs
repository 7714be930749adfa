//! Passes the TCP segments of a server through a [`Tamperer`], in the server's network namespace.
//!
//! ```text
//! table inet tribunal-tap-QUEUE {
//!   chain requests { type filter hook input; tcp dport PORT queue }
//!   chain replies { type filter hook output; tcp sport PORT queue } }
//! ```

use super::tcp_packet::{ACK, FIN, RST, SYN, TcpPacket};
use crate::net::impaired::queue::Packet;
use crate::net::namespace::Namespace;
use crate::net::netlink::NetError;
use crate::net::table::{Comparison, Header, Hook, Rule};
use crate::net::tap::{Handled, Tap, TapChain};
use requests::{Segment, SegmentKind, Tamperer, Verdict};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The offsets of the ports in a TCP header.
const SOURCE_PORT: u32 = 0;
const DESTINATION_PORT: u32 = 2;

/// A fault of requests at one server. It ends when this is dropped.
#[derive(Debug)]
pub struct RequestTap {
    _tap: Tap,
}

/// The addresses and the ports of a server.
type Server = (BTreeSet<Ipv4Addr>, BTreeSet<u16>);

impl RequestTap {
    /// Checks that the kernel has what a tap needs. A process that may not create a network namespace to try
    /// it learns nothing.
    ///
    /// # Errors
    /// If it lacks something.
    pub fn check_support() -> Result<(), NetError> {
        let Ok(network) = Namespace::create() else { return Ok(()) };
        Tap::install(&network, &|| chains(&BTreeSet::from([1])), |_| Handled::Drop).map(drop)
    }

    /// Begins the fault at the server with these addresses and ports. Several servers may share the tamperer.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn install(
        network: &Namespace,
        server: Server,
        tamperer: Arc<Mutex<Tamperer>>,
        begun: Instant,
    ) -> Result<RequestTap, NetError> {
        let ports = server.1.clone();
        let tap = Tap::install(network, &|| chains(&ports), move |packet| {
            handle(packet, &server, &tamperer, begun)
        })?;
        Ok(RequestTap { _tap: tap })
    }
}

fn chains(ports: &BTreeSet<u16>) -> Vec<TapChain> {
    vec![
        TapChain { name: "requests", hook: Hook::Input, rules: port_rules(ports, DESTINATION_PORT) },
        TapChain { name: "replies", hook: Hook::Output, rules: port_rules(ports, SOURCE_PORT) },
    ]
}

/// Returns a rule for each port, which matches the segments that have it at this offset of their header.
fn port_rules(ports: &BTreeSet<u16>, offset: u32) -> Vec<Rule> {
    let mut rules = Vec::new();
    for port in ports {
        let tcp =
            Rule::new(format!("for the port {port}")).only_tcp().load_bytes(Header::Transport, offset, 2);
        rules.push(tcp.only_if(Comparison::Equal, &port.to_be_bytes()));
    }
    rules
}

fn handle(
    packet: &mut Packet,
    (addresses, ports): &Server,
    tamperer: &Mutex<Tamperer>,
    begun: Instant,
) -> Handled {
    let Some(tcp) = TcpPacket::parse(packet.bytes()) else { return Handled::Deliver(None) };
    let is_for_server = addresses.contains(tcp.to.ip()) && ports.contains(&tcp.to.port());
    let (caller, server) = if is_for_server { (tcp.from, tcp.to) } else { (tcp.to, tcp.from) };

    let kinds = [(RST, SegmentKind::Reset), (SYN, SegmentKind::Connect), (FIN, SegmentKind::End)];
    let kind = kinds
        .into_iter()
        .find(|(flag, _)| tcp.flags & flag != 0)
        .map_or(SegmentKind::Other, |(_, kind)| kind);
    let position = tcp.sequence.wrapping_add(u32::from(kind == SegmentKind::Connect));
    let segment = Segment { caller, server, is_for_server, kind, position, data: tcp.data };
    let verdict = tamperer.lock().unwrap_or_else(PoisonError::into_inner).decide(segment, begun.elapsed());

    let reset = TcpPacket { flags: RST | ACK, data: &[], ..tcp };
    let (changed, response) = match &verdict {
        Verdict::Pass => return Handled::Deliver(None),
        Verdict::Drop => return Handled::Drop,
        Verdict::Hold(time) => return Handled::Hold(*time),
        Verdict::Reset => (reset, Some(tcp.response(RST | ACK, &[]))),
        Verdict::Cut(length) => (TcpPacket { flags: FIN | ACK, data: &tcp.data[..*length], ..tcp }, None),
        Verdict::Shorten(length) => (TcpPacket { flags: ACK, data: &tcp.data[..*length], ..tcp }, None),
        Verdict::Absorb => (reset, Some(tcp.response(ACK, &[]))),
        Verdict::Answer(position, bytes) => (
            reset,
            Some(TcpPacket {
                sequence: position.unwrap_or(tcp.acknowledged),
                ..tcp.response(FIN | ACK, bytes)
            }),
        ),
        Verdict::Replace(data) => {
            (TcpPacket { flags: FIN | ACK, data, ..tcp }, Some(tcp.response(RST | ACK, &[])))
        }
    };

    let changed = changed.to_bytes();
    let response = response.map(TcpPacket::to_bytes);
    packet.replace(changed);
    Handled::Deliver(response)
}
