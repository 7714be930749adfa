//! An nftables table for the frames that a bridge forwards.
//!
//! ```text
//! table bridge NAME {
//!   set cut    { type iface_index . iface_index; counter }
//!   set detour { type iface_index . iface_index; counter }
//!   set seen   { type iface_index . iface_index; counter }
//!   chain forward { type filter hook forward priority -200
//!     ether daddr 33:33:00:00:00:16 drop
//!     iif . oif @cut    counter drop
//!     iif . oif @detour counter drop
//!     iif . oif @seen   counter }
//! }
//! ```
//! A pair of ports is one direction between two machines. The rules work below IP: they drop IPv4, IPv6 and
//! ARP alike, and the sender does not notice. Frames to and from the bridge itself are not affected. Each
//! element has its own counter, so that every single link can show what happened to it.
//!
//! The priority matters: where the module `br_netfilter` is loaded, as by Docker and Kubernetes, it takes IP
//! frames out of the bridge's forward hook at priority -1, and on some kernels (6.1) they come back after
//! priority 0. A chain between the two sees nothing but ARP.

use super::links::Mac;
use super::netlink::{NetError, Socket};
use super::table::{self, Chain, Family, Header, Hook, Property, Rule, Table, Traffic, Verdict};
use std::collections::BTreeMap;

/// One direction between two ports of a bridge, by their interface indexes. An nftables rule can match its
/// frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortPair {
    /// The port at which the frame comes in.
    pub from: u32,
    /// The port at which it would leave.
    pub to: u32,
}

/// The sets in the nftables table of a [`BridgeFilter`]. Each contains pairs of bridge ports, and decides
/// what happens to the frames that go from the first port of a pair to the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PortPairSet {
    /// Frames are dropped, because the link is cut.
    Cut,
    /// Frames are dropped, because the link delays, loses or changes frames: a thread of this process
    /// delivers copies of them.
    Detour,
    /// Frames are counted and forwarded.
    Seen,
}

/// An nftables table that drops and counts frames which a bridge forwards. The kernel removes it when this is
/// dropped, and also when this process ends.
#[derive(Debug)]
pub struct BridgeFilter {
    table: Table,
}

/// `iface_index . iface_index`, as the program `nft` encodes it: 20 is the number of the type `iface_index`,
/// and each part of a concatenation takes 6 bits.
const KEY_TYPE: u32 = 20 << 6 | 20;
/// `NF_BR_PRI_FILTER_BRIDGED` of `linux/netfilter_bridge.h`: before `br_netfilter` takes any frame.
const BEFORE_BR_NETFILTER: i32 = -200;

/// Where the kernel of a machine reports its IPv6 multicast groups (MLDv2), for some time after an interface
/// has come up. Only the bridge needs these frames. On a link they would count as traffic of the machine's
/// programs.
pub(super) const GROUP_REPORTS: Mac = [0x33, 0x33, 0, 0, 0, 0x16];

impl PortPairSet {
    const ALL: [PortPairSet; 3] = [PortPairSet::Cut, PortPairSet::Detour, PortPairSet::Seen];

    fn of_table(self) -> table::Set {
        let name = match self {
            PortPairSet::Cut => "cut",
            PortPairSet::Detour => "detour",
            PortPairSet::Seen => "seen",
        };
        table::Set { name, id: 1 + self as u32, kind: KEY_TYPE, length: 8 }
    }

    fn rule(self) -> Rule {
        let set = self.of_table();
        let rule =
            Rule::new(format!("for {}", set.name)).load(0, Property::Incoming).load(1, Property::Outgoing);
        let rule = rule.only_in(set).count();
        if self == PortPairSet::Seen { rule } else { rule.decide(Verdict::Drop) }
    }
}

impl BridgeFilter {
    /// Creates an nftables table of this name, which must not exist yet, in the calling thread's network
    /// namespace.
    ///
    /// # Errors
    /// If the kernel refuses: it has no nf_tables for bridges, or is older than 5.12, or the table exists.
    pub fn install(table: &str) -> Result<BridgeFilter, NetError> {
        let socket = Socket::open(libc::NETLINK_NETFILTER);
        let socket = socket.map_err(NetError::of("open a netlink socket for nftables"))?;
        let reports =
            Rule::new("for reports of multicast groups").only_bytes(Header::Link, 0, &GROUP_REPORTS);
        let mut rules = vec![reports.decide(Verdict::Drop)];
        rules.extend(PortPairSet::ALL.map(PortPairSet::rule));
        let chain = Chain { name: "forward", hook: Hook::Forward, priority: BEFORE_BR_NETFILTER, rules };
        let sets = PortPairSet::ALL.map(PortPairSet::of_table);
        Ok(BridgeFilter { table: Table::create(socket, Family::Bridge, table, &sets, vec![chain])? })
    }

    /// Adds these port pairs to a set, which decides what happens to their frames from now on, atomically.
    /// Pairs that are already in it stay.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn insert(&mut self, set: PortPairSet, pairs: &[PortPair]) -> Result<(), NetError> {
        let set = set.of_table();
        self.table.insert(&[(set, keys(pairs))], &format!("add {} port pairs to {}", pairs.len(), set.name))
    }

    /// Removes these port pairs from a set, which must contain them, atomically. It no longer affects their
    /// frames.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn remove(&mut self, set: PortPairSet, pairs: &[PortPair]) -> Result<(), NetError> {
        let set = set.of_table();
        self.table
            .remove(&[(set, keys(pairs))], &format!("remove {} port pairs from {}", pairs.len(), set.name))
    }

    /// Returns, for each port pair in a set, the frames that have matched it since it was added.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn counts(&mut self, set: PortPairSet) -> Result<BTreeMap<PortPair, Traffic>, NetError> {
        let counts = self.table.counts(set.of_table())?;
        Ok(counts.into_iter().filter_map(|(key, count)| Some((port_pair(&key)?, count))).collect())
    }

    /// Returns the names of all nftables tables for bridges in the calling thread's network namespace,
    /// including those of other programs.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn all() -> Result<Vec<String>, NetError> {
        Table::all(Family::Bridge)
    }
}

fn keys(pairs: &[PortPair]) -> Vec<Vec<u8>> {
    pairs
        .iter()
        .map(|port_pair| [port_pair.from.to_ne_bytes(), port_pair.to.to_ne_bytes()].concat())
        .collect()
}

fn port_pair(key: &[u8]) -> Option<PortPair> {
    let (from, to) = key.split_first_chunk()?;
    Some(PortPair { from: u32::from_ne_bytes(*from), to: u32::from_ne_bytes(*to.first_chunk()?) })
}
