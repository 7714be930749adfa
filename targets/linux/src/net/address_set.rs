//! nftables sets of IP addresses. A set has addresses of one version, so most filters need a pair of sets.

use super::message::octets;
use super::table::{Header, Property, Rule, Set};
use std::net::IpAddr;

/// One of the two addresses of a packet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Side {
    Source,
    Destination,
}

/// A set of IPv4 addresses, or of IPv6 addresses.
#[derive(Debug, Clone, Copy)]
pub(super) struct AddressSet {
    pub set: Set,
    /// `NFPROTO_IPV4` or `NFPROTO_IPV6`.
    protocol: u8,
    /// The offset of the source address in the IP header. The destination address follows it.
    source: u32,
}

impl AddressSet {
    pub const fn ipv4(name: &'static str, id: u32) -> AddressSet {
        AddressSet {
            set: Set { name, id, kind: 7, length: 4 },
            protocol: libc::NFPROTO_IPV4 as u8,
            source: 12,
        }
    }

    pub const fn ipv6(name: &'static str, id: u32) -> AddressSet {
        AddressSet {
            set: Set { name, id, kind: 8, length: 16 },
            protocol: libc::NFPROTO_IPV6 as u8,
            source: 8,
        }
    }
}

impl Rule {
    /// Adds a condition: the packet must have the IP version of a set, and on this side an address in it.
    pub fn only_address(self, side: Side, addresses: AddressSet) -> Rule {
        self.only_with(Property::Protocol, &[addresses.protocol]).only_member(side, addresses)
    }

    /// Like [`Rule::only_address`], for a rule that has checked the IP version already.
    pub fn only_member(self, side: Side, AddressSet { set, source, .. }: AddressSet) -> Rule {
        let offset = match side {
            Side::Source => source,
            Side::Destination => source + set.length,
        };
        self.load_bytes(Header::Network, offset, set.length).only_in(set)
    }
}

/// Returns each set with the keys of those addresses that have its IP version.
pub(super) fn keys<'a>(
    sets: [AddressSet; 2],
    addresses: impl IntoIterator<Item = &'a IpAddr> + Copy,
) -> [(Set, Vec<Vec<u8>>); 2] {
    sets.map(|AddressSet { set, .. }| {
        let keys = addresses.into_iter().map(|address| octets(*address));
        (set, keys.filter(|key| key.len() == set.length as usize).collect())
    })
}
