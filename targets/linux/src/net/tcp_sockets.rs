//! Lists and destroys the TCP sockets of a network namespace (sock_diag(7)).

use super::message::{ACKNOWLEDGE, DUMP, Message};
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use std::net::IpAddr;

/// `SOCK_DIAG_BY_FAMILY` and `SOCK_DESTROY` of `linux/sock_diag.h`.
const LIST: u16 = 20;
const DESTROY: u16 = 21;
/// States of `linux/tcp_states.h`.
const ESTABLISHED: u8 = 1;
const TIME_WAIT: u8 = 6;
const LISTEN: u8 = 10;

/// A `struct inet_diag_sockid`: ports, addresses, interface, and a cookie that no other socket ever has.
type SocketId = [u8; 48];

/// A TCP socket, as the kernel lists it.
#[derive(Debug, Clone, Copy)]
pub struct TcpSocket {
    family: u8,
    state: u8,
    id: SocketId,
    /// The inode by which processes refer to the socket; 0 if only the kernel keeps it, as after `close`.
    pub inode: u32,
}

/// The TCP sockets of a network namespace.
#[derive(Debug)]
pub struct TcpSockets(Socket);

impl TcpSockets {
    /// Connects to the kernel in that namespace.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn of(network: &Namespace) -> Result<TcpSockets, NetError> {
        let socket = Socket::open_in(network, libc::NETLINK_SOCK_DIAG);
        socket.map(TcpSockets).map_err(NetError::of("open a netlink socket in a network namespace"))
    }

    /// Returns all of them.
    ///
    /// # Errors
    /// If the kernel cannot list sockets.
    pub fn all(&mut self) -> Result<Vec<TcpSocket>, NetError> {
        let mut sockets = Vec::new();
        for family in [libc::AF_INET as u8, libc::AF_INET6 as u8] {
            let listed = self.0.list(request(LIST, DUMP, family, &[0; 48], "list the TCP sockets"))?;
            sockets.extend(listed.iter().filter_map(|message| TcpSocket::parse(message)));
        }
        Ok(sockets)
    }

    /// Removes a socket from the kernel, with all data that it has not sent. The kernel sends a reset.
    /// Returns false if the socket has ended by itself since it was listed.
    ///
    /// # Errors
    /// If the kernel cannot destroy sockets (`CONFIG_INET_DIAG_DESTROY`).
    pub fn destroy(&mut self, socket: &TcpSocket) -> Result<bool, NetError> {
        let message = request(DESTROY, ACKNOWLEDGE, socket.family, &socket.id, "destroy a TCP socket");
        match self.0.request_all(vec![message]) {
            Err(refused) if matches!(refused.source.raw_os_error(), Some(libc::ENOENT | libc::ESTALE)) => {
                Ok(false)
            }
            // Older kernels cannot destroy these, and they send nothing by themselves.
            Err(_) if socket.state == TIME_WAIT => Ok(false),
            other => other.map(|()| true),
        }
    }
}

impl TcpSocket {
    /// Reads a `struct inet_diag_msg`.
    fn parse(message: &[u8]) -> Option<TcpSocket> {
        let ([family, state, ..], rest) = message.split_first_chunk::<4>()?;
        // The field `idiag_inode` is at offset 68.
        let inode = u32::from_ne_bytes(*message.get(68..)?.first_chunk()?);
        Some(TcpSocket { family: *family, state: *state, id: *rest.first_chunk()?, inode })
    }

    /// Returns the local port.
    pub fn port(&self) -> u16 {
        u16::from_be_bytes([self.id[0], self.id[1]])
    }

    /// Returns the address of the other end, if the connection is established. An IPv4-mapped address of an
    /// IPv6 socket is returned as an IPv4 address.
    pub fn peer(&self) -> Option<IpAddr> {
        if self.state != ESTABLISHED {
            return None;
        }
        // The remote address follows the two ports (4 bytes) and the local address (16 bytes).
        let address = &self.id[20..];
        Some(match i32::from(self.family) {
            libc::AF_INET => IpAddr::from(*address.first_chunk::<4>()?),
            _ => IpAddr::from(*address.first_chunk::<16>()?).to_canonical(),
        })
    }

    /// Returns whether the socket accepts connections.
    pub fn listens(&self) -> bool {
        self.state == LISTEN
    }

    /// Returns whether both are the same socket, perhaps listed at different times.
    pub fn is(&self, other: &TcpSocket) -> bool {
        self.id == other.id
    }
}

/// Returns a request with a `struct inet_diag_req_v2` for sockets in any state.
fn request(kind: u16, flags: u16, family: u8, id: &SocketId, operation: &str) -> Message {
    let fixed = [&[family, libc::IPPROTO_TCP as u8, 0, 0][..], &u32::MAX.to_ne_bytes(), id].concat();
    Message::new(kind, flags, &fixed, operation)
}
