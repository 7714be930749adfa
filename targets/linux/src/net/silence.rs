//! Makes a machine as silent as one without power, although its kernel runs.
//!
//! ```text
//! table inet tribunal-silence {
//!   chain input  { type filter hook input;  drop }
//!   chain output { type filter hook output; meta l4proto tcp drop }
//! }
//! ```
//! When a process is killed, the kernel closes its connections, and sends FIN again and again until that is
//! acknowledged. So it is not enough to drop these segments for a while: the sockets must be destroyed before
//! the table is removed.
//!
//! Datagrams may leave. Only a running process sends them, and it would get an error if they were dropped.

use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Comparison, Family, Header, Hook, Property, Rule, Set, Table, Verdict};
use super::tcp_sockets::{TcpSocket, TcpSockets};
use crate::process;
use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;

/// The nftables sets. `kind` is the type number in nft(8): 13 is a port, 7 an IPv4 and 8 an IPv6 address.
const PORTS: Set = Set { name: "ports", id: 1, kind: 13, length: 2 };
const PEERS: [Peers; 2] = [
    Peers { set: Set { name: "peers4", id: 2, kind: 7, length: 4 }, protocol: 2, source: 12 },
    Peers { set: Set { name: "peers6", id: 3, kind: 8, length: 16 }, protocol: 10, source: 8 },
];

/// The addresses of the peers in IPv4 or in IPv6.
struct Peers {
    set: Set,
    /// `NFPROTO_IPV4` (2) or `NFPROTO_IPV6` (10).
    protocol: u8,
    /// The offset of the source address in a packet. The destination address follows it.
    source: u32,
}

impl Peers {
    /// Adds to a rule that the address at this offset must be that of a peer.
    fn only_at(&self, rule: Rule, offset: u32) -> Rule {
        let rule = rule.load(0, Property::Protocol).only_if(Comparison::Equal, &[self.protocol]);
        rule.load_bytes(Header::Network, offset, self.set.length).only_in(self.set)
    }
}

/// The silence of a machine without power. It lasts until this is dropped, or this process ends.
#[derive(Debug)]
pub struct Silence {
    network: Namespace,
    table: Table,
    /// The sockets of the silenced processes; `None` if all sockets of the network namespace are theirs.
    own: Option<OwnSockets>,
}

/// The sockets of some processes in a network namespace that other programs use as well.
#[derive(Debug)]
struct OwnSockets {
    sockets: Vec<TcpSocket>,
    /// The ports on which these processes listen, and no other process does.
    ports: BTreeSet<u16>,
}

impl Silence {
    /// Silences a whole network namespace.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn of_machine(network: &Namespace) -> Result<Silence, NetError> {
        Silence::install(network, &[], vec![Rule::new("for all packets")], vec![tcp()])
    }

    /// Silences the process `pid` and its descendants in a network namespace that other programs use as well.
    /// Only the traffic with `peers`, and that of the TCP ports on which these processes listen, is affected.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing is silenced.
    pub fn of_process(network: &Namespace, pid: u32, peers: &[IpAddr]) -> Result<Silence, NetError> {
        // A TCP header has the source port at offset 0 and the destination port at offset 2, two bytes each.
        let mut input = vec![tcp().load_bytes(Header::Transport, 2, 2).only_in(PORTS)];
        let mut output = vec![tcp().load_bytes(Header::Transport, 0, 2).only_in(PORTS)];
        for version in PEERS {
            input.push(version.only_at(Rule::new("for peers"), version.source));
            output.push(version.only_at(tcp(), version.source + version.set.length));
        }
        let mut silence = Silence::install(network, &[PORTS, PEERS[0].set, PEERS[1].set], input, output)?;

        // The peers come first, so that no connection to them is established after the sockets were listed.
        let keys = PEERS.map(|Peers { set, .. }| {
            let keys = peers.iter().map(|peer| match peer {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            });
            (set, keys.filter(|key| key.len() == set.length as usize).collect())
        });
        silence.table.insert(&keys, "cut off the peers")?;

        let own = OwnSockets::of(pid, TcpSockets::of(network)?.all()?);
        let ports = own.ports.iter().map(|port| port.to_be_bytes().to_vec()).collect();
        silence.table.insert(&[(PORTS, ports)], "silence the ports")?;
        Ok(Silence { own: Some(own), ..silence })
    }

    /// Creates the table, which drops the packets that meet the conditions of these rules.
    fn install(
        network: &Namespace,
        sets: &[Set],
        input: Vec<Rule>,
        output: Vec<Rule>,
    ) -> Result<Silence, NetError> {
        let mut table = Table::new(open(network, libc::NETLINK_NETFILTER)?, Family::Inet, "tribunal-silence");
        table.make(
            sets,
            vec![dropping_chain("input", Hook::Input, input), dropping_chain("output", Hook::Output, output)],
        )?;

        let network =
            network.try_clone().map_err(|error| NetError::new("keep a network namespace", error))?;
        Ok(Silence { network, table, own: None })
    }

    /// Ends the silence like a machine that has booted: the connections of the processes, which must have
    /// ended, are forgotten. A peer that uses one gets a reset.
    ///
    /// # Errors
    /// If the kernel cannot destroy sockets (`CONFIG_INET_DIAG_DESTROY`). The silence ends all the same.
    pub fn end(self) -> Result<(), NetError> {
        let mut sockets = TcpSockets::of(&self.network)?;
        for socket in sockets.all()? {
            let is_closed = socket.inode == 0;
            if is_closed && self.own.as_ref().is_none_or(|own| own.contains(&socket)) {
                sockets.destroy(&socket)?;
            }
        }
        Ok(())
    }
}

impl OwnSockets {
    /// Selects those of these sockets that the process `pid` or one of its descendants has open.
    fn of(pid: u32, all: Vec<TcpSocket>) -> OwnSockets {
        let descriptors = process::tree_and_group(pid).into_iter().flat_map(|member| {
            fs::read_dir(format!("/proc/{}/fd", member.pid)).into_iter().flatten().flatten()
        });
        let inodes: BTreeSet<u32> = descriptors.filter_map(|descriptor| socket_inode(&descriptor)).collect();

        let (sockets, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|socket| inodes.contains(&socket.inode));
        OwnSockets { ports: &listening_ports(&sockets) - &listening_ports(&others), sockets }
    }

    fn contains(&self, socket: &TcpSocket) -> bool {
        self.ports.contains(&socket.port()) || self.sockets.iter().any(|own| own.is(socket))
    }
}

/// Returns the inode number of the socket behind an entry of `/proc/PID/fd`.
fn socket_inode(descriptor: &fs::DirEntry) -> Option<u32> {
    let target = fs::read_link(descriptor.path()).ok()?;
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

fn listening_ports(sockets: &[TcpSocket]) -> BTreeSet<u16> {
    sockets.iter().filter(|socket| socket.listens()).map(TcpSocket::port).collect()
}

/// Returns a chain that drops the packets which meet the conditions of one of these rules.
fn dropping_chain(name: &'static str, hook: Hook, rules: Vec<Rule>) -> Chain {
    let rules = rules.into_iter().map(|rule| rule.decide(Verdict::Drop)).collect();
    // It comes before the filters of links, which would count these packets as delivered.
    Chain { name, hook, priority: -1, rules }
}

fn tcp() -> Rule {
    Rule::new("for TCP").only_tcp()
}

fn open(network: &Namespace, family: i32) -> Result<Socket, NetError> {
    let socket = network.inside(|| Socket::open(family)).and_then(|socket| socket);
    socket.map_err(|error| NetError::new("open a netlink socket in a network namespace", error))
}
