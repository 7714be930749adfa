//! Applies request faults, such as a lost reply or a forged HTTP status, to the TCP traffic of a real server.
//!
//! A *tap* (`tap.rs`) is a set of nftables rules that divert packets to this process through nfnetlink_queue.
//! This tap takes the segments to and from the server's ports, in the server's network namespace. A
//! [`Tamperer`] follows the protocol and returns a verdict for each segment. This file carries out the
//! verdict: it delivers, drops, delays or rewrites the segment, and may forge a response to its sender. The
//! *caller* is the end that has opened the connection. The rules are:
//!
//! ```text
//! table inet tribunal-tap-QUEUE {
//!   chain requests { type filter hook input; tcp dport PORT queue }
//!   chain replies { type filter hook output; tcp sport PORT queue } }
//! ```

use super::tcp_packet::{ACK, FIN, RST, TcpPacket};
use crate::net::impaired::queue::Packet;
use crate::net::namespace::Namespace;
use crate::net::netlink::NetError;
use crate::net::table::{Header, Hook, Rule};
use crate::net::tap::{Handled, Tap, TapChain};
use parking_lot::Mutex;
use requests::{Tamperer, Verdict};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

/// The offsets of the ports in a TCP header.
const SOURCE_PORT: u32 = 0;
const DESTINATION_PORT: u32 = 2;

/// An active request fault at one server. The fault ends when this is dropped.
#[derive(Debug)]
pub struct RequestTap {
    _tap: Tap,
}

/// The addresses and the ports of a server.
type Server = (BTreeSet<Ipv4Addr>, BTreeSet<u16>);

impl RequestTap {
    /// Checks that the kernel supports taps, by installing one in a new network namespace. If this process
    /// may not create a namespace, nothing is checked and the result is `Ok`.
    ///
    /// # Errors
    /// If the kernel refuses the packet queue or the nftables rules.
    pub fn check_support() -> Result<(), NetError> {
        let Ok(network) = Namespace::create() else { return Ok(()) };
        // The namespace has no traffic, so the port does not matter.
        Tap::install(&network, chains(&BTreeSet::from([1])), |_| Handled::Drop).map(drop)
    }

    /// Begins the fault at the server with these addresses and ports. Several servers may share the tamperer.
    /// The times that the tamperer gets count from `begun`.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn install(
        network: &Namespace,
        server: Server,
        tamperer: Arc<Mutex<Tamperer>>,
        begun: Instant,
    ) -> Result<RequestTap, NetError> {
        let (_, ports) = &server;
        let tap =
            Tap::install(network, chains(ports), move |packet| handle(packet, &server, &tamperer, begun))?;
        Ok(RequestTap { _tap: tap })
    }
}

/// Returns the chains that divert the segments to these ports, and the segments from them.
fn chains(ports: &BTreeSet<u16>) -> Vec<TapChain> {
    vec![
        TapChain { name: "requests", hook: Hook::Input, rules: port_rules(ports, DESTINATION_PORT) },
        TapChain { name: "replies", hook: Hook::Output, rules: port_rules(ports, SOURCE_PORT) },
    ]
}

/// Returns one rule for each port. A rule matches the segments with that port at `offset` of the TCP header.
fn port_rules(ports: &BTreeSet<u16>, offset: u32) -> Vec<Rule> {
    let mut rules = Vec::new();
    for port in ports {
        let tcp = Rule::new(format!("for the port {port}")).only_tcp();
        rules.push(tcp.only_bytes(Header::Transport, offset, &port.to_be_bytes()));
    }
    rules
}

/// Passes one packet to the tamperer, and carries out its verdict. Anything but TCP over IPv4 is delivered.
fn handle(
    packet: &mut Packet,
    (addresses, ports): &Server,
    tamperer: &Mutex<Tamperer>,
    begun: Instant,
) -> Handled {
    let Some(tcp) = TcpPacket::parse(packet.bytes()) else { return Handled::Deliver(None) };
    let is_for_server = addresses.contains(tcp.to.ip()) && ports.contains(&tcp.to.port());
    let verdict = tamperer.lock().decide(tcp.segment(is_for_server), begun.elapsed());

    // The receiver gets `changed` in place of the segment. The sender gets `response`, if there is one, which
    // is forged to come from the receiver.
    let reset = TcpPacket { flags: RST | ACK, data: &[], ..tcp };
    let (changed, response) = match &verdict {
        Verdict::Pass => return Handled::Deliver(None),
        Verdict::Drop => return Handled::Drop,
        Verdict::Hold(time) => return Handled::Hold(*time),
        Verdict::Reset => (reset, Some(tcp.response(RST | ACK, &[]))),
        // Both keep only the beginning of the data. With FIN the stream ends there. Without FIN the sender
        // retransmits the rest.
        Verdict::Cut(length) => (TcpPacket { flags: FIN | ACK, data: &tcp.data[..*length], ..tcp }, None),
        Verdict::Shorten(length) => (TcpPacket { flags: ACK, data: &tcp.data[..*length], ..tcp }, None),
        // The server gets a reset, while the caller gets an acknowledgement or a forged reply.
        Verdict::Absorb => (reset, Some(tcp.response(ACK, &[]))),
        Verdict::Answer(position, bytes) => (
            reset,
            Some(TcpPacket {
                sequence: position.unwrap_or(tcp.acknowledged),
                ..tcp.response(FIN | ACK, bytes)
            }),
        ),
        // The caller gets other data in place of the server's reply, and the server gets a reset.
        Verdict::Replace(data) => {
            (TcpPacket { flags: FIN | ACK, data, ..tcp }, Some(tcp.response(RST | ACK, &[])))
        }
    };

    let changed = changed.to_bytes();
    let response = response.map(TcpPacket::to_bytes);
    packet.replace(changed);
    Handled::Deliver(response)
}
