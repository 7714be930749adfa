//! Changes or delays the responses of name servers, in the network namespace of the programs that wait for
//! them.
//!
//! ```text
//! table inet tribunal-tap-QUEUE { chain responses { type filter hook input; udp sport 53 queue } }
//! ```

use super::{NameFault, Query};
use crate::net::namespace::Namespace;
use crate::net::netlink::NetError;
use crate::net::table::{Header, Hook, Property, Rule};
use crate::net::tap::{Handled, Tap, TapChain};
use crate::net::tcp_packet::checksum;
use std::sync::mpsc::{self, Receiver};

const PORT: u16 = 53;
const UDP_HEADER: usize = 8;

/// A fault of names in one network namespace. It ends when this is dropped.
#[derive(Debug)]
pub struct NameTap {
    _tap: Tap,
    names: Receiver<String>,
}

impl NameTap {
    /// Begins the fault.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn install(network: &Namespace, fault: NameFault) -> Result<NameTap, NetError> {
        let (report, names) = mpsc::channel();
        let tap = Tap::install(network, response_chains(), move |packet| {
            let Some((name, changed)) = under_fault(packet.bytes(), fault) else {
                return Handled::Deliver(None);
            };
            let _unwanted = report.send(name);
            if let NameFault::Delay(time) = fault {
                return Handled::Hold(time);
            }
            packet.replace(changed);
            Handled::Deliver(None)
        })?;
        Ok(NameTap { _tap: tap, names })
    }

    /// Returns the names whose lookups were hit since the last call.
    pub fn take_names(&self) -> Vec<String> {
        self.names.try_iter().collect()
    }
}

/// Returns the chain that takes the responses of name servers.
fn response_chains() -> Vec<TapChain> {
    let rule = Rule::new("for responses of name servers")
        .only_with(Property::Transport, &[libc::IPPROTO_UDP as u8])
        .only_bytes(Header::Transport, 0, &PORT.to_be_bytes());
    vec![TapChain { name: "responses", hook: Hook::Input, rules: vec![rule] }]
}

/// Rewrites an IPv4 packet with a DNS response as the fault requires. Returns the queried name and the new
/// packet, or `None` if the packet cannot be parsed.
fn under_fault(packet: &[u8], fault: NameFault) -> Option<(String, Vec<u8>)> {
    let ip_header = 4 * usize::from(packet.first().filter(|first| **first >> 4 == 4)? & 0xf);
    let (headers, message) = packet.split_at_checked(ip_header + UDP_HEADER)?;
    let query = Query::parse(message)?;
    let mut changed = [headers, &query.response(fault, &[])].concat();

    // Set the IP total length, clear the IP checksum, set the UDP length, and clear the UDP checksum. The UDP
    // checksum is optional in IPv4, so only the IP checksum is computed again.
    let length = changed.len();
    for (at, value) in [(2, length), (10, 0), (ip_header + 4, length - ip_header), (ip_header + 6, 0)] {
        changed[at..at + 2].copy_from_slice(&(value as u16).to_be_bytes());
    }
    let sum = checksum(&changed[..ip_header]);
    changed[10..12].copy_from_slice(&sum);
    Some((query.name, changed))
}
