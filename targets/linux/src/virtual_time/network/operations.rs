//! The operations on simulated TCP and UDP sockets: `listen`, `connect`, `shutdown`, setting options, and
//! sending datagrams.
//!
//! Most operations change the `Role` of a socket, which is its state. None of them blocks: `connect` returns
//! `EINPROGRESS`, and the handler of the system call does the waiting. Each operation fails with the error
//! number that Linux returns.

use super::ports::route;
use super::socket::{Datagram, Stream};
use super::tcp::Connection;
use super::{Body, Network, Role, Socket, SocketId};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

/// The default of `somaxconn`.
const LONGEST_BACKLOG: usize = 4_096;
/// The most data that fits into a datagram of IPv4, and into one of IPv6.
const LONGEST_DATAGRAMS: [usize; 2] = [65_507, 65_527];

/// What a program can choose for a single datagram, in place of the addresses and options of its socket.
#[derive(Debug, Default)]
pub struct Envelope {
    pub from: Option<IpAddr>,
    pub to: Option<SocketAddr>,
    pub hop_limit: Option<u8>,
    pub traffic_class: Option<u8>,
}

impl Network {
    pub fn existing(&mut self, id: SocketId) -> Result<&mut Socket, i32> {
        self.sockets.get_mut(&id).ok_or(libc::EBADF)
    }

    pub fn listen(&mut self, id: SocketId, backlog: i32) -> Result<(), i32> {
        // As in Linux, a negative backlog counts as a huge one.
        let wanted = (backlog as u32 as usize).min(LONGEST_BACKLOG);
        match &mut self.existing(id)?.role {
            Role::Fresh => {}
            Role::Listening { backlog, .. } => {
                *backlog = wanted;
                return Ok(());
            }
            Role::Datagrams(_) => return Err(libc::EOPNOTSUPP),
            Role::Stream(_) | Role::Ended(_) => return Err(libc::EINVAL),
        }

        // Another socket with this address may have begun to listen since both were bound.
        let local = self.bound(id)?;
        self.take_port(id, local)?;

        let socket = self.existing(id)?;
        socket.role = Role::Listening { backlog: wanted, queue: VecDeque::new() };
        if let Some(channel) = &mut socket.channel {
            channel.block_writes();
        }
        Ok(())
    }

    /// Lets a socket refuse further connections, and resets those that wait to be accepted.
    pub(super) fn stop_listening(&mut self, id: SocketId) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let Role::Listening { queue, .. } = std::mem::replace(&mut socket.role, Role::Fresh) else { return };
        for waiting in queue {
            self.abort(waiting, 0);
            self.remove(waiting);
        }
    }

    /// Begins a connection, or returns what has become of it.
    pub fn connect(&mut self, id: SocketId, to: SocketAddr) -> Result<(), i32> {
        let socket = self.existing(id)?;
        match &mut socket.role {
            Role::Fresh => {}
            Role::Datagrams(_) => {
                self.bound(id)?;
            }
            Role::Stream(stream) if !stream.connection.is_open() => return Err(libc::EALREADY),
            Role::Stream(stream) if !stream.is_reported => {
                stream.is_reported = true;
                return Ok(());
            }
            Role::Ended(stream) if !stream.is_reported => {
                let error = std::mem::take(&mut socket.error);
                self.disconnect(id);
                return Err(if error == 0 { libc::ECONNABORTED } else { error });
            }
            Role::Stream(_) | Role::Ended(_) | Role::Listening { .. } => return Err(libc::EISCONN),
        }

        // Choose the addresses. Two TCP connections cannot have the same pair of addresses.
        let (from, to) = self.addresses(id, to)?;
        let now = self.now;
        let socket = &self.sockets[&id];
        if !socket.is_datagram()
            && self
                .at_port(socket.host, from.port())
                .any(|(_, other)| other.connects(from, to) && !other.is_closed())
        {
            return Err(libc::EADDRNOTAVAIL);
        }

        let socket = self.existing(id)?;
        socket.local = from;
        socket.peer = Some(to);
        if socket.is_datagram() {
            return Ok(());
        }
        let stream = Stream::new(Connection::new(false, socket.settings(), now), id, None);
        socket.role = Role::Stream(stream);
        socket.error = 0;
        if let Some(channel) = &mut socket.channel {
            channel.block_writes();
        }
        self.serve(id);
        Err(libc::EINPROGRESS)
    }

    /// Resets a socket to its unconnected state. It loses its peer or its accept queue, and those parts of
    /// its local address that the program has not chosen with `bind`.
    pub fn disconnect(&mut self, id: SocketId) {
        self.abort(id, libc::ECONNRESET);
        if self.get(id).is_some_and(|socket| matches!(socket.role, Role::Listening { .. })) {
            self.stop_listening(id);
            self.release_port(id);
            self.close_channel(id);
        }
        if self.get(id).is_some_and(Socket::is_datagram) {
            self.release_port(id);
        }

        let Some(socket) = self.sockets.get_mut(&id) else { return };
        socket.peer = None;
        if socket.is_datagram() {
            socket.local = socket.requested;
        } else {
            // Linux goes on showing a port that the socket no longer holds.
            socket.local.set_ip(socket.requested.ip());
            socket.role = Role::Fresh;
        }
    }

    pub fn shut_down(&mut self, id: SocketId, reading: bool, writing: bool) -> Result<(), i32> {
        match &self.existing(id)?.role {
            Role::Fresh | Role::Ended(_) => return Err(libc::ENOTCONN),
            Role::Listening { .. } if !reading => {}
            Role::Listening { .. } => self.disconnect(id),
            Role::Stream(stream) if !stream.connection.is_open() => self.disconnect(id),
            Role::Stream(_) | Role::Datagrams(_) => return self.end_directions(id, reading, writing),
        }
        Ok(())
    }

    /// Shuts down reading, writing or both, for an open TCP connection or a UDP socket.
    fn end_directions(&mut self, id: SocketId, reading: bool, writing: bool) -> Result<(), i32> {
        if writing && let Some(connection) = self.take_all_input(id) {
            connection.end();
        }
        let socket = self.existing(id)?;
        if let Some(stream) = socket.stream() {
            stream.is_reported = true;
        }
        if let Some(channel) = &mut socket.channel {
            if writing {
                channel.end_writes();
            }
            if reading {
                channel.end_stream();
            }
        }

        // A UDP socket without a peer is shut down despite the error, and programs end a waiting `recv` in
        // this way.
        let result = if socket.peer.is_some() { Ok(()) } else { Err(libc::ENOTCONN) };
        self.serve(id);
        result
    }

    pub fn set_option(&mut self, id: SocketId, option: (i32, i32), value: Vec<u8>) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        socket.options.insert(option, value);

        let settings = socket.settings();
        if let Some(stream) = socket.stream() {
            stream.connection.settings = settings;
        }
        self.serve(id);
    }

    /// Returns the datagram that a socket would send.
    pub fn datagram(&mut self, id: SocketId, envelope: &Envelope, bytes: Vec<u8>) -> Result<Datagram, i32> {
        self.bound(id)?;
        let Socket { host, peer, .. } = *self.existing(id)?;
        let to = envelope.to.or(peer).ok_or(libc::EDESTADDRREQ)?;
        if to.port() == 0 || envelope.from.is_some_and(|from| route(host, from) != Ok(host)) {
            return Err(libc::EINVAL);
        }
        let (mut from, to) = self.addresses(id, to)?;
        if bytes.len() > LONGEST_DATAGRAMS[usize::from(to.is_ipv6())] {
            return Err(libc::EMSGSIZE);
        }
        if let Some(ip) = envelope.from
            && !ip.is_unspecified()
            && ip.is_ipv4() == to.is_ipv4()
        {
            from.set_ip(ip);
        }

        let (level, hops, class) = match to {
            SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_TTL, libc::IP_TOS),
            SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS, libc::IPV6_TCLASS),
        };
        let socket = self.existing(id)?;
        let hop_limit = envelope.hop_limit.unwrap_or(socket.option(level, hops) as u8);
        let traffic_class = envelope.traffic_class.unwrap_or(socket.option(level, class) as u8);
        Ok(Datagram { from, to, bytes, hop_limit, traffic_class, arrived: 0 })
    }

    pub fn send_datagram(&mut self, id: SocketId, datagram: Datagram) {
        let Some(socket) = self.get(id) else { return };
        self.send(socket.host, datagram.from, datagram.to, Body::Datagram(Box::new(datagram)));
    }
}
