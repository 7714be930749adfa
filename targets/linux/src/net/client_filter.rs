//! An nftables table in the network namespace of a node that cuts it off from its clients.
//!
//! ```text
//! table inet tribunal-clients {
//!   chain requests { type filter hook input;  tcp dport CONTROL accept; ip saddr @requests counter drop }
//!   chain replies  { type filter hook output; tcp sport CONTROL accept; ip daddr @replies  counter drop }
//! }
//! ```
//! Replies are dropped where they leave, because the clients may be in the host's network, which is never changed.

use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Comparison, Family, Header, Hook, Property, Rule, Set, Table, Verdict};
use std::net::Ipv4Addr;

/// `NFPROTO_IPV4`
const IPV4: u8 = 2;

/// For requests and for replies: the set, the hook, and the offsets of the clients' address and of the node's port.
const DIRECTIONS: [(Set, Hook, u32, u32); 2] = [
    (Set { name: "requests", id: 1, kind: 7, length: 4 }, Hook::Input, 12, 2),
    (Set { name: "replies", id: 2, kind: 7, length: 4 }, Hook::Output, 16, 0),
];

/// Drops the packets between a network namespace and some addresses, until it is dropped or this process ends.
#[derive(Debug)]
pub struct ClientFilter(Table);

impl ClientFilter {
    /// Drops requests from `clients`, replies to them, or both, as `cuts` says. The TCP port `control` stays reachable.
    ///
    /// # Errors
    /// If the kernel refuses, or the namespace has such a filter already.
    pub fn install(
        network: &Namespace,
        clients: &[Ipv4Addr],
        cuts: [bool; 2],
        control: u16,
    ) -> Result<ClientFilter, NetError> {
        let socket = network.inside(|| Socket::open(libc::NETLINK_NETFILTER)).and_then(|socket| socket);
        let socket =
            socket.map_err(|error| NetError::new("open a netlink socket in a network namespace", error))?;
        let chain = |(set, hook, address, port): (Set, Hook, u32, u32)| {
            let tcp = Rule::new("for the status")
                .load(0, Property::Transport)
                .only_if(Comparison::Equal, &[libc::IPPROTO_TCP as u8]);
            let status =
                tcp.load_bytes(Header::Transport, port, 2).only_if(Comparison::Equal, &control.to_be_bytes());
            let ipv4 = Rule::new(format!("for {}", set.name))
                .load(0, Property::Protocol)
                .only_if(Comparison::Equal, &[IPV4]);
            let cut = ipv4.load_bytes(Header::Network, address, 4).only_in(set).count();
            Chain {
                name: set.name,
                hook,
                priority: 0,
                rules: vec![status.decide(Verdict::Accept), cut.decide(Verdict::Drop)],
            }
        };
        let (mut table, sets) =
            (Table::new(socket, Family::Inet, "tribunal-clients"), DIRECTIONS.map(|it| it.0));
        table.make(&sets, DIRECTIONS.map(chain).to_vec())?;
        let keys = || clients.iter().map(|address| address.octets().to_vec()).collect();
        let cut: Vec<_> =
            sets.into_iter().zip(cuts).filter(|(_, is_cut)| *is_cut).map(|(set, _)| (set, keys())).collect();
        table.insert(&cut, "cut off the clients")?;
        Ok(ClientFilter(table))
    }

    /// Returns how many packets of requests, and how many of replies, were dropped.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn dropped(&mut self) -> Result<[u64; 2], NetError> {
        let mut count = |(set, ..): (Set, Hook, u32, u32)| {
            Ok::<_, NetError>(self.0.counts(set)?.iter().map(|(_, traffic)| traffic.packets).sum())
        };
        Ok([count(DIRECTIONS[0])?, count(DIRECTIONS[1])?])
    }
}
