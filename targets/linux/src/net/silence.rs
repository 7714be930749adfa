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

const PORTS: Set = Set { name: "ports", id: 1, kind: 13, length: 2 };
/// For IPv4 and IPv6: the addresses of peers, `NFPROTO_…`, and the offset of the source address, which the
/// destination follows.
const PEERS: [(Set, u8, u32); 2] = [
    (Set { name: "peers4", id: 2, kind: 7, length: 4 }, 2, 12),
    (Set { name: "peers6", id: 3, kind: 8, length: 16 }, 10, 8),
];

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
    /// The ports on which no other process listens.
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
        let mut input = vec![tcp().load_bytes(Header::Transport, 2, 2).only_in(PORTS)];
        let mut output = vec![tcp().load_bytes(Header::Transport, 0, 2).only_in(PORTS)];
        for (set, protocol, source) in PEERS {
            let peer_at = |rule: Rule, offset| {
                let rule = rule.load(0, Property::Protocol).only_if(Comparison::Equal, &[protocol]);
                rule.load_bytes(Header::Network, offset, set.length).only_in(set)
            };
            input.push(peer_at(Rule::new("for peers"), source));
            output.push(peer_at(tcp(), source + set.length));
        }
        let mut silence = Silence::install(network, &[PORTS, PEERS[0].0, PEERS[1].0], input, output)?;

        // The peers come first, so that no connection to them is established after the sockets were listed.
        let keys = PEERS.map(|(set, ..)| {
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
        let chain = |name, hook, rules: Vec<Rule>| {
            let rules = rules.into_iter().map(|rule| rule.decide(Verdict::Drop)).collect();
            // It comes before the filters of links, which would count these packets as delivered.
            Chain { name, hook, priority: -1, rules }
        };
        let mut table = Table::new(open(network, libc::NETLINK_NETFILTER)?, Family::Inet, "tribunal-silence");
        table.make(sets, vec![chain("input", Hook::Input, input), chain("output", Hook::Output, output)])?;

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
        let is_left = |socket: &&TcpSocket| {
            socket.inode == 0 && self.own.as_ref().is_none_or(|own| own.contains(socket))
        };
        for socket in sockets.all()?.iter().filter(is_left) {
            sockets.destroy(socket).map(drop)?;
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
        let inode = |descriptor: fs::DirEntry| {
            let target = fs::read_link(descriptor.path()).ok()?;
            target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
        };
        let inodes: BTreeSet<u32> = descriptors.filter_map(inode).collect();

        let (sockets, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|socket| inodes.contains(&socket.inode));
        let ports_of = |sockets: &[TcpSocket]| -> BTreeSet<u16> {
            sockets.iter().filter(|socket| socket.listens()).map(TcpSocket::port).collect()
        };
        OwnSockets { ports: &ports_of(&sockets) - &ports_of(&others), sockets }
    }

    fn contains(&self, socket: &TcpSocket) -> bool {
        self.ports.contains(&socket.port()) || self.sockets.iter().any(|own| own.is(socket))
    }
}

fn tcp() -> Rule {
    Rule::new("for TCP").only_tcp()
}

fn open(network: &Namespace, family: i32) -> Result<Socket, NetError> {
    let socket = network.inside(|| Socket::open(family)).and_then(|socket| socket);
    socket.map_err(|error| NetError::new("open a netlink socket in a network namespace", error))
}
