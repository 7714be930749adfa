//! Two nftables tables in the network namespace of a node that cut it off from its clients.
//!
//! ```text
//! table inet tribunal-requests {
//!   chain requests { type filter hook input; tcp dport CONTROL accept; ip saddr @requests counter drop } }
//! table netdev tribunal-replies {
//!   chain replies { type filter hook egress; tcp sport CONTROL accept; ip daddr @replies counter drop } }
//! ```
//! Replies are dropped where they leave, because the clients may be in the host's network, which is never
//! changed. If only replies are lost, TCP segments without data pass: without the handshake and
//! acknowledgements, requests would be lost, too.

use super::address_set::{AddressSet, Side};
use super::links::Links;
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Comparison, Family, Header, Hook, Property, Rule, Table, Verdict};
use std::net::Ipv4Addr;

/// The length of an IPv4 header without options.
const IP_HEADER: u16 = 20;

/// One direction between clients and a node.
#[derive(Clone, Copy)]
struct Direction {
    clients: AddressSet,
    /// Which address of a packet is that of the client.
    side: Side,
    /// The offset of the node's port in a TCP header: 0 for the source port, and 2 for the destination port.
    port: u32,
}

const REQUESTS: Direction =
    Direction { clients: AddressSet::ipv4("requests", 1), side: Side::Source, port: 2 };
const REPLIES: Direction =
    Direction { clients: AddressSet::ipv4("replies", 2), side: Side::Destination, port: 0 };

/// Drops the packets between a network namespace and some addresses, until it is dropped or this process
/// ends.
#[derive(Debug)]
pub struct ClientFilter {
    requests: Option<Table>,
    replies: Option<Table>,
}

impl ClientFilter {
    /// Drops requests from `clients`, replies to them, or both, as `cuts` says. The TCP port `control` stays
    /// reachable.
    ///
    /// # Errors
    /// If the kernel refuses, or the namespace has such a filter already.
    pub fn install(
        network: &Namespace,
        clients: &[Ipv4Addr],
        cuts: [bool; 2],
        control: u16,
    ) -> Result<ClientFilter, NetError> {
        network.within(|| ClientFilter::install_here(clients, cuts, control))
    }

    /// Installs the filter in the calling thread's network namespace.
    fn install_here(clients: &[Ipv4Addr], cuts: [bool; 2], control: u16) -> Result<ClientFilter, NetError> {
        let [cuts_requests, cuts_replies] = cuts;
        let mut filter = ClientFilter { requests: None, replies: None };
        if cuts_requests {
            filter.requests = Some(REQUESTS.cut(Hook::Input, vec![REQUESTS.spare_port(control)], clients)?);
        }

        if cuts_replies {
            let mut spared = vec![REPLIES.spare_port(control)];
            if !cuts_requests {
                spared.extend(spare_empty_segments());
            }
            let cards = Links::here()?.all()?.into_keys().filter(|name| name != "lo").collect();
            // The egress hook needs Linux 5.16. The output hook is only the fallback, because there the
            // sender of a dropped datagram gets an error.
            let table = REPLIES
                .cut(Hook::Egress(cards), spared.clone(), clients)
                .or_else(|_| REPLIES.cut(Hook::Output, spared, clients))?;
            filter.replies = Some(table);
        }
        Ok(filter)
    }

    /// Returns how many packets of requests, and how many of replies, were dropped.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn dropped(&mut self) -> Result<[u64; 2], NetError> {
        Ok([REQUESTS.dropped(&mut self.requests)?, REPLIES.dropped(&mut self.replies)?])
    }
}

impl Direction {
    /// Creates a table in the calling thread's network namespace. It drops the packets of `clients` that
    /// `rules` do not accept.
    fn cut(self, hook: Hook, mut rules: Vec<Rule>, clients: &[Ipv4Addr]) -> Result<Table, NetError> {
        let set = self.clients.set;
        let rule = Rule::new(format!("for {}", set.name));
        let (family, rule) = if let Hook::Egress(_) = hook {
            let ethertype = (libc::ETH_P_IP as u16).to_be_bytes();
            (
                Family::Netdev,
                rule.only_with(Property::Ethertype, &ethertype).only_member(self.side, self.clients),
            )
        } else {
            (Family::Inet, rule.only_address(self.side, self.clients))
        };
        rules.push(rule.count().decide(Verdict::Drop));

        let socket = Socket::open(libc::NETLINK_NETFILTER);
        let socket = socket.map_err(NetError::of("open a netlink socket for nftables"))?;
        let chains = vec![Chain { name: set.name, hook, priority: 0, rules }];
        let mut table = Table::create(socket, family, &format!("tribunal-{}", set.name), &[set], chains)?;

        let keys = clients.iter().map(|address| address.octets().to_vec()).collect();
        table.insert(&[(set, keys)], "cut off the clients")?;
        Ok(table)
    }

    /// Returns how many packets the table of this direction has dropped, if there is one.
    fn dropped(self, table: &mut Option<Table>) -> Result<u64, NetError> {
        let Some(table) = table else { return Ok(0) };
        Ok(table.counts(self.clients.set)?.iter().map(|(_, traffic)| traffic.packets).sum())
    }

    /// Accepts the segments of this TCP port of the node.
    fn spare_port(self, port: u16) -> Rule {
        let tcp = Rule::new("for the status").only_tcp();
        tcp.only_bytes(Header::Transport, self.port, &port.to_be_bytes()).decide(Verdict::Accept)
    }
}

/// Accepts TCP segments without data. Rules cannot subtract, so there is one for each length that a TCP
/// header can have.
fn spare_empty_segments() -> impl Iterator<Item = Rule> {
    // The high half of byte 12 of a TCP header is its length in 32-bit words. A segment is empty if the IP
    // total length, at offset 2, equals the length of the two headers.
    (5..=15u8).map(|words| {
        let header = Rule::new("for segments without data").only_tcp().load_bytes(Header::Transport, 12, 1);
        let header = header
            .only_if(Comparison::AtLeast, &[words << 4])
            .only_if(Comparison::AtMost, &[words << 4 | 0xf]);
        let length = IP_HEADER + 4 * u16::from(words);
        header.only_bytes(Header::Network, 2, &length.to_be_bytes()).decide(Verdict::Accept)
    })
}
