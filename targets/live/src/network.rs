//! The interface that cuts and impairs the links between nodes. Platforms implement it with proxies or packet
//! filters.

use crate::link::{LinkCondition, LinkCounts};
use history::Link;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

/// Cuts and impairs the links between nodes, and counts their traffic. Platforms implement it with proxies or
/// packet filters.
pub trait Network: Send + Sync {
    /// Returns what the links carry and count: messages, chunks or packets.
    fn traffic_unit(&self) -> TrafficUnit;

    /// Whether it also has the links between clients and nodes.
    fn has_client_links(&self) -> bool {
        false
    }

    /// Returns the links for which `which` returns true when it is called with their current faults.
    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link>;

    /// Calls `change` to modify the faults of each of these links. The new faults are in effect when this
    /// returns.
    ///
    /// # Errors
    /// If a link cannot be changed: why.
    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String>;

    /// Returns the traffic counts of each of these links since the start of the cluster, in the same order.
    ///
    /// # Errors
    /// If they cannot be read: why.
    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String>;
}

/// What the links between nodes carry, and therefore what they can lose, duplicate and count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrafficUnit {
    /// Whole messages of the system under test.
    Messages,
    /// Chunks of a byte stream. None can be lost or duplicated, because that would garble the stream.
    Chunks,
    /// Packets of the network; if the system uses TCP, lost ones are retransmitted.
    Packets,
}

impl std::fmt::Display for TrafficUnit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TrafficUnit::Messages => "messages",
            TrafficUnit::Chunks => "chunks",
            TrafficUnit::Packets => "packets",
        })
    }
}

/// Returns the non-loopback addresses in the calling thread's network namespace.
///
/// # Errors
/// If the kernel does not list them.
pub fn local_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let mut addresses = BTreeSet::new();
    for address in nix::ifaddrs::getifaddrs()?.filter_map(|interface| interface.address) {
        if let Some(ipv4) = address.as_sockaddr_in() {
            addresses.insert(IpAddr::from(ipv4.ip()));
        } else if let Some(ipv6) = address.as_sockaddr_in6() {
            addresses.insert(IpAddr::from(ipv6.ip()));
        }
    }
    addresses.retain(|address| !address.is_loopback());
    Ok(addresses)
}
