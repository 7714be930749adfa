//! What programs do with sockets. Each operation fails with the error number that Linux returns.

use super::socket::Stream;
use super::tcp::Connection;
use super::{Body, Network, Role, Socket, SocketId};
use crate::virtual_time::requests::{Host, address_of, host_of};
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

/// The default of `ip_local_port_range`.
const LOCAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// The default of `somaxconn`.
const LONGEST_BACKLOG: usize = 4_096;
/// The most data that fits into a datagram of IPv4.
const LONGEST_DATAGRAM: usize = 65_507;

/// Returns the machine that gets what `host` sends to an address.
pub fn route(host: Host, address: IpAddr) -> Result<Host, i32> {
    match address {
        _ if address.is_loopback() || address.is_unspecified() => Ok(host),
        IpAddr::V4(address) => host_of(address).ok_or(libc::ENETUNREACH),
        IpAddr::V6(_) => Err(libc::ENETUNREACH),
    }
}

fn loopback(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() }
}

impl Socket {
    /// Returns the address that stands for all of its machine, with no port.
    pub fn any_address(&self) -> SocketAddr {
        SocketAddr::new(
            if self.is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() },
            0,
        )
    }

    /// Returns whether it keeps `other` from binding to its port at this address (socket(7)).
    fn conflicts_with(&self, other: &Socket, address: IpAddr) -> bool {
        let overlaps = self
            .local
            .is_some_and(|local| self.covers(local.ip(), address) || other.covers(address, local.ip()));
        let both = |name| self.has(name) && other.has(name);
        let may_share = both(libc::SO_REUSEPORT)
            || both(libc::SO_REUSEADDR) && !matches!(self.role, Role::Listening { .. });
        overlaps && self.is_datagram() == other.is_datagram() && !may_share
    }
}

impl Network {
    fn existing(&mut self, id: SocketId) -> Result<&mut Socket, i32> {
        self.sockets.get_mut(&id).ok_or(libc::EBADF)
    }

    pub fn bind(&mut self, id: SocketId, mut address: SocketAddr) -> Result<(), i32> {
        // The program may just have closed the socket that had the port.
        self.collect();
        let Socket { host, local, .. } = *self.existing(id)?;
        if local.is_some() {
            return Err(libc::EINVAL);
        }
        if route(host, address.ip()) != Ok(host) {
            return Err(libc::EADDRNOTAVAIL);
        }

        if address.port() == 0 {
            address.set_port(self.free_port(host)?);
        }
        let socket = &self.sockets[&id];
        if self.at_port(host, address.port()).any(|(_, other)| other.conflicts_with(socket, address.ip())) {
            return Err(libc::EADDRINUSE);
        }

        self.existing(id)?.local = Some(address);
        self.by_port.insert((host, address.port(), id));
        Ok(())
    }

    fn free_port(&mut self, host: Host) -> Result<u16, i32> {
        let next = self.next_ports.get(&host).copied().unwrap_or(*LOCAL_PORTS.start());
        let mut ports = (next..=*LOCAL_PORTS.end()).chain(*LOCAL_PORTS.start()..next);
        let port = ports.find(|port| self.at_port(host, *port).next().is_none()).ok_or(libc::EADDRINUSE)?;
        self.next_ports.insert(host, port + 1);
        Ok(port)
    }

    /// Gives a socket a port if it has none. Returns its address.
    fn bound(&mut self, id: SocketId) -> Result<SocketAddr, i32> {
        let socket = self.existing(id)?;
        if socket.local.is_none() {
            let any = socket.any_address();
            self.bind(id, any)?;
        }
        self.existing(id)?.local.ok_or(libc::EINVAL)
    }

    /// Returns the addresses that a packet of a socket to `to` has.
    fn addresses(&mut self, id: SocketId, mut to: SocketAddr) -> Result<(SocketAddr, SocketAddr), i32> {
        let host = self.existing(id)?.host;
        let is_local = route(host, to.ip())? == host;
        if to.ip().is_unspecified() {
            to.set_ip(loopback(to.ip()));
        }

        let mut from = self.bound(id)?;
        if from.ip().is_unspecified() {
            from.set_ip(if to.ip().is_loopback() { loopback(to.ip()) } else { address_of(host).into() });
        }
        if from.ip().is_loopback() && !is_local { Err(libc::EINVAL) } else { Ok((from, to)) }
    }

    pub fn listen(&mut self, id: SocketId, backlog: i32) -> Result<(), i32> {
        let wanted = (backlog as u32 as usize).min(LONGEST_BACKLOG);
        match &mut self.existing(id)?.role {
            Role::Fresh => {}
            Role::Listening { backlog, .. } => {
                *backlog = wanted;
                return Ok(());
            }
            Role::Datagrams(_) => return Err(libc::EOPNOTSUPP),
            Role::Stream(_) | Role::Ended => return Err(libc::EINVAL),
        }

        let local = self.bound(id)?;
        let socket = &self.sockets[&id];
        let is_rival = |(_, other): (SocketId, &Socket)| {
            matches!(other.role, Role::Listening { .. }) && other.conflicts_with(socket, local.ip())
        };
        if self.at_port(socket.host, local.port()).any(is_rival) {
            return Err(libc::EADDRINUSE);
        }

        let socket = self.existing(id)?;
        socket.role = Role::Listening { backlog: wanted, queue: VecDeque::new() };
        socket.channel.iter_mut().for_each(super::Channel::block_writes);
        Ok(())
    }

    /// Begins a connection, or returns what has become of it.
    pub fn connect(&mut self, id: SocketId, to: SocketAddr) -> Result<(), i32> {
        let socket = self.existing(id)?;
        match &mut socket.role {
            Role::Fresh if socket.error != 0 => return Err(std::mem::take(&mut socket.error)),
            Role::Fresh | Role::Datagrams(_) => {}
            Role::Stream(stream) if !stream.connection.is_open() => return Err(libc::EALREADY),
            Role::Stream(stream) if !stream.is_reported => {
                stream.is_reported = true;
                return Ok(());
            }
            Role::Stream(_) | Role::Listening { .. } => return Err(libc::EISCONN),
            Role::Ended if socket.error != 0 => return Err(std::mem::take(&mut socket.error)),
            Role::Ended => return Err(libc::ECONNABORTED),
        }

        let ((from, to), now) = (self.addresses(id, to)?, self.now);
        let socket = self.existing(id)?;
        (socket.local, socket.peer) = (Some(from), Some(to));
        if socket.is_datagram() {
            return Ok(());
        }

        socket.role = Role::Stream(Stream::new(Connection::new(false, socket.patience(), now), id, None));
        socket.channel.iter_mut().for_each(super::Channel::block_writes);
        self.serve(id);
        Err(libc::EINPROGRESS)
    }

    /// Takes its peer from a UDP socket. Returns whether it is one.
    pub fn disconnect(&mut self, id: SocketId) -> bool {
        let Some(socket) = self.sockets.get_mut(&id).filter(|socket| socket.is_datagram()) else {
            return false;
        };
        let any = socket.any_address().ip();
        socket.peer.take().and(socket.local.as_mut()).into_iter().for_each(|local| local.set_ip(any));
        true
    }

    pub fn set_option(&mut self, id: SocketId, option: (i32, i32), value: Vec<u8>) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        socket.options.insert(option, value);

        let patience = socket.patience();
        socket.stream().into_iter().for_each(|stream| stream.connection.patience = patience);
        self.serve(id);
    }

    pub fn send_datagram(&mut self, id: SocketId, to: Option<SocketAddr>, bytes: Vec<u8>) -> Result<(), i32> {
        let Socket { host, peer, .. } = *self.existing(id)?;
        let to = to.or(peer).ok_or(libc::EDESTADDRREQ)?;
        if bytes.len() > LONGEST_DATAGRAM {
            return Err(libc::EMSGSIZE);
        }

        let (from, to) = self.addresses(id, to)?;
        self.send(host, from, to, Body::Datagram(bytes));
        Ok(())
    }
}
