//! Manages the local addresses and ports of simulated sockets, by the rules of Linux.
//!
//! A socket gets its port from `bind`, or gets an ephemeral port when it first needs one. Ephemeral ports are
//! handed out in sequence on each machine, so that runs repeat. `Network::by_port` records which sockets hold
//! each port. Several sockets can hold the same port, for example with `SO_REUSEPORT`.

use super::{Network, Socket, SocketId};
use crate::virtual_time::requests::{CONTROLLER, Host, address_of, host_of};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

/// The default of `ip_local_port_range`.
const LOCAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;

/// Returns the machine that gets what `host` sends to an address.
pub fn route(host: Host, address: IpAddr) -> Result<Host, i32> {
    match address {
        _ if address.is_loopback() || address.is_unspecified() => Ok(host),
        IpAddr::V4(address) => host_of(address).ok_or(libc::ENETUNREACH),
        IpAddr::V6(_) => Err(libc::ENETUNREACH),
    }
}

/// Returns the wildcard address, `0.0.0.0` or `::`, with the port 0.
pub fn any_address(is_ipv6: bool) -> SocketAddr {
    SocketAddr::new(if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }, 0)
}

fn loopback(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() }
}

impl Socket {
    /// Returns whether it keeps `other` from binding to its port at this address (socket(7)).
    fn conflicts_with(&self, other: &Socket, address: IpAddr) -> bool {
        let overlaps = self.covers(self.local.ip(), address) || other.covers(address, self.local.ip());
        let reuses_port = self.has(libc::SO_REUSEPORT) && other.has(libc::SO_REUSEPORT);
        let reuses_address = self.has(libc::SO_REUSEADDR) && other.has(libc::SO_REUSEADDR);
        let may_share = reuses_port || reuses_address && !self.is_listening();
        overlaps && self.is_datagram() == other.is_datagram() && !may_share && !self.is_closed()
    }
}

impl Network {
    /// Returns the sockets that hold a port.
    pub(super) fn at_port(&self, host: Host, port: u16) -> impl Iterator<Item = (SocketId, &Socket)> {
        self.by_port
            .range((host, port, 0)..=(host, port, SocketId::MAX))
            .map(|(.., id)| (*id, &self.sockets[id]))
    }

    pub fn has_port(&self, id: SocketId) -> bool {
        self.get(id).is_some_and(|socket| self.by_port.contains(&(socket.host, socket.local.port(), id)))
    }

    pub fn bind(&mut self, id: SocketId, address: SocketAddr) -> Result<(), i32> {
        let has_port = self.has_port(id);
        let socket = self.existing(id)?;
        if has_port || address.is_ipv4() && socket.is_only_ipv6() {
            return Err(libc::EINVAL);
        }
        if route(socket.host, address.ip()) != Ok(socket.host) {
            return Err(libc::EADDRNOTAVAIL);
        }
        // As in Linux, the socket loses the address of its last connection also if the port is taken.
        socket.requested = any_address(socket.is_ipv6);
        socket.local.set_ip(socket.requested.ip());
        self.take_port(id, address)?;

        let socket = self.existing(id)?;
        socket.requested = address;
        socket.peer = None;
        if address.is_ipv6() && !address.ip().is_unspecified() {
            socket.options.insert((libc::IPPROTO_IPV6, libc::IPV6_V6ONLY), 1i32.to_ne_bytes().into());
        }
        Ok(())
    }

    /// Gives a socket an address, with a free port if it has the port 0.
    pub(super) fn take_port(&mut self, id: SocketId, mut address: SocketAddr) -> Result<(), i32> {
        // The program may just have closed the socket that had the port.
        self.settle();
        let host = self.existing(id)?.host;
        if address.port() == 0 {
            address.set_port(self.free_port(host)?);
        }
        for (other_id, other) in self.at_port(host, address.port()) {
            if other_id != id && other.conflicts_with(&self.sockets[&id], address.ip()) {
                return Err(libc::EADDRINUSE);
            }
        }

        let newest = self.at_port(host, address.port()).map(|(_, other)| other.bind_order + 1).max();
        let socket = self.existing(id)?;
        socket.local = address;
        socket.bind_order = newest.unwrap_or(0);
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

    /// Frees the port of a socket, unless its program has chosen the port.
    pub(super) fn release_port(&mut self, id: SocketId) {
        if let Some(socket) = self.sockets.get(&id).filter(|socket| socket.requested.port() == 0) {
            self.by_port.remove(&(socket.host, socket.local.port(), id));
        }
    }

    /// Gives a socket a port if it has none. Returns its address.
    pub(super) fn bound(&mut self, id: SocketId) -> Result<SocketAddr, i32> {
        if !self.has_port(id) {
            let ip = self.existing(id)?.local.ip();
            self.take_port(id, SocketAddr::new(ip, 0))?;
        }
        Ok(self.existing(id)?.local)
    }

    /// Returns the source and the destination of a packet that a socket sends to `to`. The socket gets an
    /// ephemeral port if it has none.
    pub(super) fn addresses(
        &mut self,
        id: SocketId,
        mut to: SocketAddr,
    ) -> Result<(SocketAddr, SocketAddr), i32> {
        let socket = self.existing(id)?;
        let host = socket.host;
        let bound_ip = Some(socket.local.ip()).filter(|ip| !ip.is_unspecified());
        // A wildcard destination means this machine.
        match (to.ip(), bound_ip) {
            (IpAddr::V4(Ipv4Addr::UNSPECIFIED), Some(bound_ip @ IpAddr::V4(_))) => to.set_ip(bound_ip),
            (ip, _) if ip.is_unspecified() => to.set_ip(loopback(bound_ip.unwrap_or(ip))),
            _ => {}
        }

        let socket = &self.sockets[&id];
        // A TCP connection of the controller to a published port on its loopback address goes to the
        // container.
        let may_be_published =
            host == CONTROLLER && to.is_ipv4() && to.ip().is_loopback() && !socket.is_datagram();
        if may_be_published && let Some((server, port)) = self.published.get(&to.port()) {
            to = (address_of(*server), *port).into();
        }

        // Choose the source address: the bound one if it fits, otherwise the one that leads to the
        // destination.
        let bound_ip = bound_ip.filter(|bound_ip| bound_ip.is_ipv4() || to.is_ipv6());
        let is_local = route(host, to.ip())? == host;
        let from = bound_ip.unwrap_or(if to.ip().is_loopback() {
            loopback(to.ip())
        } else {
            address_of(host).into()
        });
        match (from, to.ip()) {
            (_, IpAddr::V4(_)) if socket.is_only_ipv6() => Err(libc::ENETUNREACH),
            (IpAddr::V4(_), IpAddr::V6(_)) => Err(libc::EAFNOSUPPORT),
            _ if from.is_loopback() && !is_local => Err(libc::EINVAL),
            _ => Ok((SocketAddr::new(from, self.bound(id)?.port()), to)),
        }
    }
}
