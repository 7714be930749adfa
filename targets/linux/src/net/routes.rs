//! The routes of a machine on a network without a way out.
//!
//! ```text
//! ip route add 224.0.0.0/3 dev eth0
//! ip rule  add lookup main suppress_prefixlength 0
//! ip rule  add ipproto tcp unreachable
//! ip rule  add to NAME_SERVER dport 53 unreachable
//! ip route add default via GATEWAY
//! ```
//! Programs find their own address and interface by the default route, often by connecting a UDP socket to
//! some public address. But the gateway forwards nothing. So the rules make connections and name lookups fail
//! at once, which would otherwise wait for their timeouts.

use super::message::{CREATE, Message};
use super::netlink::{NetError, Socket};
use std::fs;
use std::net::Ipv4Addr;

const IPV4: u8 = libc::AF_INET as u8;
/// The first address and the prefix length of a range with all multicast groups and with 255.255.255.255.
const GROUPS: (Ipv4Addr, u8) = (Ipv4Addr::new(224, 0, 0, 0), 3);
const DNS: u16 = 53;

/// The attributes and actions of rules in `linux/fib_rules.h`.
mod rule {
    pub const DESTINATION: u16 = 1;
    pub const PRIORITY: u16 = 6;
    pub const SUPPRESS_PREFIX_LENGTH: u16 = 14;
    pub const PROTOCOL: u16 = 22;
    pub const DESTINATION_PORTS: u16 = 24;
    pub const TO_TABLE: u8 = 1;
    pub const UNREACHABLE: u8 = 7;
}

/// Adds the routes to the calling thread's network namespace. `interface` is an interface index.
pub(super) fn add(interface: u32, gateway: Ipv4Addr) -> Result<(), NetError> {
    let socket = Socket::open(libc::NETLINK_ROUTE);
    let mut socket = socket.map_err(NetError::of("open a netlink socket for routes"))?;

    let mut groups = route(GROUPS.1, libc::RT_SCOPE_LINK, "add a route for multicast");
    groups.put(libc::RTA_DST, &GROUPS.0.octets()).native(libc::RTA_OIF, interface);
    socket.request_all(vec![groups])?;

    match socket.request_all(rules(&fs::read_to_string("/etc/resolv.conf").unwrap_or_default())) {
        // On a kernel without such rules, no default route is better than one on which programs hang.
        Err(refused)
            if matches!(refused.source.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT)) =>
        {
            return Ok(());
        }
        other => other?,
    }

    let mut default = route(0, libc::RT_SCOPE_UNIVERSE, "add the default route");
    default.put(libc::RTA_GATEWAY, &gateway.octets()).native(libc::RTA_OIF, interface);
    socket.request_all(vec![default])
}

/// Returns the requests for the rules. `resolver` is the text of resolv.conf(5).
fn rules(resolver: &str) -> Vec<Message> {
    // The priorities are just before that of the main table (32,766), so that rules which a node adds come
    // first.
    let mut known = routing_rule(32_760, 0, libc::RT_TABLE_MAIN, rule::TO_TABLE);
    known.native(rule::SUPPRESS_PREFIX_LENGTH, 0);
    let mut connections = routing_rule(32_761, 0, 0, rule::UNREACHABLE);
    connections.put(rule::PROTOCOL, &[libc::IPPROTO_TCP as u8]);

    let servers =
        resolver.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next());
    let lookups = servers.filter_map(|server| server.parse::<Ipv4Addr>().ok()).map(|server| {
        let mut lookups = routing_rule(32_762, 32, 0, rule::UNREACHABLE);
        lookups.put(rule::DESTINATION, &server.octets());
        lookups.put(rule::DESTINATION_PORTS, [DNS.to_ne_bytes(); 2].as_flattened());
        lookups
    });
    [known, connections].into_iter().chain(lookups).collect()
}

/// Returns a request with a `struct fib_rule_hdr`, for a destination with this prefix length.
fn routing_rule(priority: u32, bits: u8, table: u8, action: u8) -> Message {
    // The fields are the family, the prefix lengths of destination and source, the TOS, the table, two
    // reserved bytes, the action, and four bytes of flags.
    let fixed = [IPV4, bits, 0, 0, table, 0, 0, action, 0, 0, 0, 0];
    let mut message = Message::new(libc::RTM_NEWRULE, CREATE, &fixed, "add a routing rule");
    message.native(rule::PRIORITY, priority);
    message
}

/// Returns a request with a `struct rtmsg`, for a destination with this prefix length.
fn route(bits: u8, scope: u8, operation: &str) -> Message {
    // The fields are the family, the prefix lengths of destination and source, the TOS, the table, the
    // protocol, the scope, the type, and four bytes of flags.
    let fixed =
        [IPV4, bits, 0, 0, libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, scope, libc::RTN_UNICAST, 0, 0, 0, 0];
    Message::new(libc::RTM_NEWROUTE, CREATE, &fixed, operation)
}
