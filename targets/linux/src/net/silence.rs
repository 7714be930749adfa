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

use super::address_set::{AddressSet, Side, keys};
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Family, Header, Hook, Rule, Set, Table, Verdict};
use super::tcp_sockets::{TcpSocket, TcpSockets};
use crate::process;
use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;

/// In nft(8), 13 is the number of the type of ports.
const PORTS: Set = Set { name: "ports", id: 1, kind: 13, length: 2 };
const PEERS: [AddressSet; 2] = [AddressSet::ipv4("peers4", 2), AddressSet::ipv6("peers6", 3)];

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
        for addresses in PEERS {
            input.push(Rule::new("for peers").only_address(Side::Source, addresses));
            output.push(tcp().only_address(Side::Destination, addresses));
        }
        let mut silence = Silence::install(network, &[PORTS, PEERS[0].set, PEERS[1].set], input, output)?;

        // The peers come first, so that no connection to them is established after the sockets were listed.
        silence.table.insert(&keys(PEERS, peers), "cut off the peers")?;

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
        let socket = Socket::open_in(network, libc::NETLINK_NETFILTER);
        let socket = socket.map_err(NetError::of("open a netlink socket in a network namespace"))?;
        let chains =
            vec![dropping_chain("input", Hook::Input, input), dropping_chain("output", Hook::Output, output)];
        let table = Table::create(socket, Family::Inet, "tribunal-silence", sets, chains)?;

        let network = network.try_clone().map_err(NetError::of("keep a network namespace"))?;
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
