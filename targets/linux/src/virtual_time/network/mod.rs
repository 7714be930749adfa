//! The simulated network of a world (a whole test in virtual time): the sockets of its machines, and the
//! packets on their way.
//!
//! It replaces the kernel's TCP and UDP, whose timers run in real time. `operations.rs` has what programs do
//! with sockets, `exchange.rs` how their data gets here, and `delivery.rs` what packets and timers do.
//! Arrivals and timers are events in one queue, ordered by virtual time.
//!
//! The descriptor of a TCP or UDP socket is one end of a pair of Unix sockets, a *channel*. So the kernel
//! still does `epoll`, `fork` and the passing of descriptors, and the supervisor implements only the
//! protocol. A channel is *spent* once the supervisor has closed its end. The *caller* of a connection is the
//! socket that has called `connect`.
//!
//! `docs/reference/simulator.md` lists the main differences from Linux. These are the smaller ones:
//!
//! * Buffers have at least 64 KiB. There is no Multipath TCP, no Fast Open and no error queue.
//! * A packet within a machine arrives before its call returns.
//! * Datagrams have control messages only for the hop limit, the traffic class, packet information and
//!   timestamps.
//! * `poll` shows the error of a UDP socket as `POLLIN`, and no `POLLHUP` for a new TCP socket.
//! * If a program reuses a TCP socket after its connection has ended, duplicates of the descriptor still
//!   refer to the old connection.

mod busy_polls;
mod containers;
mod delivery;
mod exchange;
mod links;
mod observation;
mod operations;
mod ports;
mod socket;
mod tampering;
mod tcp;
mod trace;

pub use operations::Envelope;
pub use socket::{Datagram, Role, Socket, SocketId};

use crate::net::FrameCounts;
use requests::{Failures, Tamperer, Witness};

use crate::virtual_time::recorder::Recorder;
use crate::virtual_time::requests::{CONTROLLER, Host, LinkFaults, TracedPacket};
use crate::virtual_time::trace::channel::Channel;
use crate::virtual_time::trace::streams::Epoll;
use history::{Rng, ServiceTraffic};
use links::{Change, Links};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use tcp::Segment;

/// So many sockets whose connections have ended are kept in any case, for programs that still have them.
const ENDED_SOCKETS: usize = 1_024;

#[derive(Debug)]
pub struct Network {
    /// The true time.
    pub now: u64,
    /// The machines on which something has arrived, until the world takes them.
    pub woken: BTreeSet<Host>,
    /// The packets between nodes, until the controller takes them.
    pub traced: VecDeque<TracedPacket>,
    /// Records the bytes of sockets and files, if a sequence diagram is wanted.
    pub recorder: Option<Recorder>,
    /// The traffic by caller, server and port.
    pub services: BTreeMap<(Host, Host, u16), ServiceTraffic>,
    /// The number of packets with data that each machine has put on its links.
    pub packets_sent: BTreeMap<Host, usize>,
    /// When data of a node last reached the clients.
    pub last_data: Option<u64>,
    /// Where the ports of the controller's loopback address lead that containers have published.
    published: BTreeMap<u16, (Host, u16)>,
    /// The addresses that a Compose file gives to machines, the first of each first.
    fixed: Vec<(std::net::Ipv4Addr, Host)>,
    /// The containers that are clients. They share the links and the faults of the controller.
    clients: BTreeSet<Host>,
    /// `None` without containers.
    busy_polls: Option<busy_polls::BusyPolls>,
    /// What the clients have asked while test suites ran, by the numbers of these observations.
    observations: BTreeMap<usize, observation::Observation>,
    /// When the last requests were sent.
    requests: VecDeque<u64>,
    /// The faults of requests and connections by their numbers, and the packets that they delay.
    pub tamperers: BTreeMap<u64, Tamperer>,
    /// Follows the open connections, so that such a fault can begin in the middle of one. `None` if no such
    /// fault is planned.
    pub witness: Option<Witness>,
    /// The requests that are to fail, by their numbers. The first such fault takes them.
    pub failures: Failures,
    /// Whether a program has closed a descriptor since the last [`Network::collect`].
    pub may_have_closed: bool,
    held: Vec<Packet>,
    sockets: BTreeMap<SocketId, Socket>,
    last_id: SocketId,
    by_inode: BTreeMap<u64, SocketId>,
    /// The sockets that are bound to each port of each machine.
    by_port: BTreeSet<(Host, u16, SocketId)>,
    /// The server-side socket of each connection, by the id of its caller.
    by_caller: BTreeMap<SocketId, SocketId>,
    /// The sockets with spent channels, the oldest first. Nothing reports when their programs close them.
    ended: Vec<SocketId>,
    /// The connections to which programs have written since they were last served.
    written: BTreeSet<SocketId>,
    next_ports: BTreeMap<Host, u16>,
    /// The machines that have power.
    online: BTreeSet<Host>,
    links: Links<Packet>,
    /// The port of nodes at which the controller reaches them despite all faults of links.
    control_port: u16,
    /// What will happen, by its time and then in the order in which it was planned.
    events: BTreeMap<(u64, u64), Event>,
    /// The number of events planned so far, which orders the events of one instant.
    planned: u64,
    /// Watches the supervisor's ends of all sockets.
    epoll: Epoll,
    buffer: Vec<u8>,
}

#[derive(Debug)]
enum Event {
    Arrival(Packet),
    Timer(SocketId),
    /// The delay of the reply to this caller ends.
    Release(SocketId),
}

#[derive(Debug, Clone)]
struct Packet {
    /// The machines that send and receive it.
    hosts: (Host, Host),
    from: SocketAddr,
    to: SocketAddr,
    body: Body,
}

impl Packet {
    fn sender(&self) -> Host {
        self.hosts.0
    }

    fn receiver(&self) -> Host {
        self.hosts.1
    }
}

#[derive(Debug, Clone)]
enum Body {
    Segment {
        caller: SocketId,
        is_for_caller: bool,
        segment: Segment,
    },
    Datagram(Box<Datagram>),
    /// No socket has the port to which a datagram was sent.
    Unreachable,
}

impl Network {
    pub fn new(control_port: u16, rng: Rng) -> io::Result<Network> {
        Ok(Network {
            now: 0,
            packets_sent: BTreeMap::new(),
            last_data: None,
            published: BTreeMap::new(),
            fixed: Vec::new(),
            clients: BTreeSet::new(),
            busy_polls: None,
            observations: BTreeMap::new(),
            requests: VecDeque::new(),
            woken: BTreeSet::new(),
            traced: VecDeque::new(),
            recorder: None,
            services: BTreeMap::new(),
            tamperers: BTreeMap::new(),
            witness: None,
            failures: Failures::new(),
            may_have_closed: false,
            held: Vec::new(),
            sockets: BTreeMap::new(),
            last_id: 0,
            by_inode: BTreeMap::new(),
            by_port: BTreeSet::new(),
            by_caller: BTreeMap::new(),
            ended: Vec::new(),
            written: BTreeSet::new(),
            next_ports: BTreeMap::new(),
            online: BTreeSet::new(),
            links: Links::new(rng),
            control_port,
            events: BTreeMap::new(),
            planned: 0,
            epoll: Epoll::new()?,
            buffer: vec![0; 128 << 10],
        })
    }

    /// Draws all later delays and losses from `rng`.
    pub fn reseed(&mut self, rng: Rng) {
        self.links.reseed(rng);
    }

    /// Switches a machine on or off. Without power it sends and answers nothing, and it forgets its sockets.
    pub fn set_power(&mut self, host: Host, is_on: bool) {
        if is_on {
            self.online.insert(host);
            return;
        }
        self.online.remove(&host);
        for id in self.sockets_where(|socket| socket.host == host) {
            self.remove(id);
        }
    }

    pub fn set_faults(&mut self, ends: (Host, Host), faults: LinkFaults) {
        let Change { deadline, released } = self.links.set_faults(ends, faults, self.now);
        if let Some(deadline) = deadline {
            self.hurry(ends, deadline, faults.is_cut);
        }
        for (time, packet) in released {
            self.plan(time, Event::Arrival(packet));
        }
    }

    /// Lets the packets on a link arrive by the deadline, in their order, or loses those that are later.
    fn hurry(&mut self, ends: (Host, Host), deadline: u64, loses: bool) {
        let mut late = Vec::new();
        for (key, event) in self.events.range((deadline + 1, 0)..) {
            if matches!(event, Event::Arrival(packet) if self.ends(packet.hosts) == ends) {
                late.push(*key);
            }
        }
        for key in late {
            let event = self.events.remove(&key);
            if !loses && let Some(event) = event {
                self.plan(deadline, event);
            }
        }

        for packet in &mut self.traced {
            if packet.hosts == ends && packet.arrives > Some(deadline) {
                packet.arrives = if loses { None } else { Some(deadline) };
            }
        }
    }

    pub fn counts(&mut self, ends: (Host, Host)) -> FrameCounts {
        self.links.counts(ends)
    }

    /// Resets the connections of a machine with the machines `others`, and returns their number. With
    /// `accepted_at`, resets only the connections that the machine has accepted: at any port, or at the given
    /// one.
    pub fn reset_connections(
        &mut self,
        host: Host,
        others: &[Host],
        accepted_at: Option<Option<u16>>,
    ) -> usize {
        let chosen = self.sockets_where(|socket| {
            let Role::Stream(stream) = &socket.role else { return false };
            if socket.host != host || !stream.connection.is_open() {
                return false;
            }
            if !self.other_machine(socket).is_some_and(|other| others.contains(&self.end(other))) {
                return false;
            }

            let Some(port) = accepted_at else { return true };
            let is_accepted = self.get(stream.caller).is_none_or(|caller| !std::ptr::eq(caller, socket));
            is_accepted && port.is_none_or(|port| socket.local.port() == port)
        });

        // The error is that of a socket which the kernel destroys (sock_diag(7)).
        for id in &chosen {
            self.abort(*id, libc::ECONNABORTED);
        }
        chosen.len()
    }

    /// Returns the other machine with which a socket is connected, unless it serves Tribunal's own requests.
    pub fn other_machine(&self, socket: &Socket) -> Option<Host> {
        let other = self.other_host(socket.host, socket.peer?.ip())?;
        if socket.local.port() != self.control_port { Some(other) } else { None }
    }

    /// Returns the machine that `host` reaches at an address, unless that is `host` itself.
    pub fn other_host(&self, host: Host, address: std::net::IpAddr) -> Option<Host> {
        ports::route(host, address).ok().filter(|other| *other != host)
    }

    /// Returns the socket of which a program has the end with this inode number.
    pub fn find(&self, inode: u64) -> Option<SocketId> {
        self.by_inode.get(&inode).copied()
    }

    pub fn socket(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.sockets.get_mut(&id)
    }

    pub fn get(&self, id: SocketId) -> Option<&Socket> {
        self.sockets.get(&id)
    }

    fn sockets_where(&self, select: impl Fn(&Socket) -> bool) -> Vec<SocketId> {
        self.sockets.iter().filter(|(_, socket)| select(socket)).map(|(id, _)| *id).collect()
    }

    /// Adds a socket that has no address and no descriptor yet.
    pub fn add(&mut self, host: Host, is_ipv6: bool, role: Role) -> SocketId {
        debug_assert!(self.online.contains(&host), "a machine without power opens a socket");
        self.last_id += 1;
        self.sockets.insert(self.last_id, Socket::new(host, is_ipv6, role));
        self.last_id
    }

    /// Gives a socket its descriptor, or a new one in place of one that is spent.
    pub fn attach(&mut self, id: SocketId, channel: Channel) -> io::Result<()> {
        let Some(socket) = self.sockets.get_mut(&id) else { return Ok(()) };
        if let Some(end) = &channel.end {
            self.epoll.add(end, id)?;
        }
        self.by_inode.insert(channel.inode, id);
        if let Some(spent) = socket.channel.replace(channel) {
            self.by_inode.remove(&spent.inode);
            self.ended.retain(|other| *other != id);
        }

        if matches!(socket.role, Role::Ended(_)) {
            self.close_channel(id);
        }
        self.serve(id);
        Ok(())
    }

    /// Lets the descriptor of a socket report its end, and its error. That cannot be undone, so the channel
    /// is then spent.
    fn close_channel(&mut self, id: SocketId) {
        let Some(Socket { channel: Some(channel), error, .. }) = self.sockets.get_mut(&id) else { return };
        channel.close(*error != 0);
        self.ended.push(id);
        self.remove_ended();
    }

    /// Makes the answering end of a connection unreachable for packets.
    fn withdraw(&mut self, id: SocketId) {
        if let Some(Socket { role: Role::Stream(stream), .. }) = self.sockets.get(&id)
            && self.by_caller.get(&stream.caller) == Some(&id)
        {
            self.by_caller.remove(&stream.caller);
        }
    }

    fn remove(&mut self, id: SocketId) {
        self.withdraw(id);
        let Some(socket) = self.sockets.remove(&id) else { return };
        self.by_port.remove(&(socket.host, socket.local.port(), id));
        if let Some(channel) = &socket.channel {
            self.by_inode.remove(&channel.inode);
        }
    }

    /// Removes the old sockets with spent channels that their programs seem to have closed.
    fn remove_ended(&mut self) {
        if self.ended.is_empty() || !self.ended.len().is_multiple_of(2 * ENDED_SOCKETS) {
            return;
        }
        let old = ..self.ended.len() - ENDED_SOCKETS;
        let closed: Vec<SocketId> =
            self.ended.extract_if(old, |id| self.sockets.get(id).is_none_or(Socket::is_closed)).collect();
        for id in closed {
            self.remove(id);
        }
    }

    fn plan(&mut self, time: u64, event: Event) {
        // A timer can be overdue, because a program can shorten its timeouts.
        debug_assert!(
            time >= self.now || matches!(event, Event::Timer(_)),
            "a packet is planned for the past"
        );
        self.planned += 1;
        self.events.insert((time, self.planned), event);
    }

    /// Sends a packet from a socket of this machine.
    fn send(&mut self, host: Host, from: SocketAddr, to: SocketAddr, body: Body) {
        debug_assert!(self.online.contains(&host), "a machine without power sends a packet");
        let Ok(receiver) = ports::route(host, to.ip()) else { return };
        let packet = Packet { hosts: (host, receiver), from, to, body };
        self.record_datagram(&packet, Recorder::send_datagram);
        self.observe(&packet, false);
        if let Some(packet) = self.tamper(packet, false) {
            self.carry(packet);
        }
    }

    /// Puts a packet on its link.
    fn carry(&mut self, packet: Packet) {
        let Packet { hosts: (host, receiver), from, to, .. } = packet;
        let size = match &packet.body {
            Body::Datagram(datagram) => datagram.bytes.len(),
            Body::Segment { segment: Segment::Data { bytes, .. }, .. } => bytes.len(),
            _ => 0,
        };

        let is_control = host == CONTROLLER && to.port() == self.control_port
            || receiver == CONTROLLER && from.port() == self.control_port;
        if host == receiver || is_control {
            return self.plan(links::unaffected_arrival(host == receiver, self.now), Event::Arrival(packet));
        }

        *self.packets_sent.entry(host).or_default() += usize::from(size > 0);
        self.count(&packet, size as u64);
        let traced = packet.traced(self);
        let departure = match (&mut self.busy_polls, &packet.body) {
            (
                Some(polls),
                Body::Segment { is_for_caller: false, segment: Segment::Data { bytes, .. }, .. },
            ) => polls.departure(packet.hosts, bytes, self.now),
            _ => self.now,
        };
        let copies = self.links.carry(self.ends(packet.hosts), packet, size as u64, departure);
        if let Some(mut traced) = traced {
            traced.arrives = copies.first().map(|(time, _)| *time);
            self.traced.push_back(traced);
        }
        for (time, packet) in copies {
            self.plan(time, Event::Arrival(packet));
        }
    }
}
