//! The state of a simulated TCP or UDP socket, with its options.
//!
//! The [`Role`] of a socket says whether it is unused, listens, has a connection, or is a UDP socket. The
//! program holds a real descriptor, the [`Channel`], through which it exchanges bytes with the simulated
//! socket. Options are stored as the bytes that were set, and have the defaults of Linux.

use super::ports::{any_address, route};
use super::tcp::{BUFFER, Connection, Keepalive, SECOND, SEGMENT, Settings};
use crate::virtual_time::NEVER;
use crate::virtual_time::requests::Host;
use crate::virtual_time::trace::channel::Channel;
use libc::{IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, SOL_SOCKET};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};

/// Sockets are numbered in the order of their creation.
pub type SocketId = u64;

#[derive(Debug)]
pub struct Socket {
    pub host: Host,
    pub is_ipv6: bool,
    pub role: Role,
    /// The local address. Here and in `peer`, an IPv4 address is never in its IPv4-mapped IPv6 form.
    pub local: SocketAddr,
    pub peer: Option<SocketAddr>,
    /// The argument of `bind`. If that leaves the address or the port open, the socket gets one for each
    /// connection, and loses it when the connection ends.
    pub requested: SocketAddr,
    /// Orders the sockets at one port: a socket that was bound later has a higher number.
    pub bind_order: u64,
    /// The error number that its next call returns, or 0.
    pub error: i32,
    /// The options that were set, by level and name.
    pub options: BTreeMap<(i32, i32), Vec<u8>>,
    /// `None` before it is accepted, and after it is closed.
    pub channel: Option<Channel>,
    /// The true time at which the socket's timers are next checked; `NEVER` if no check is scheduled.
    pub timer: u64,
}

#[derive(Debug)]
pub enum Role {
    /// A TCP socket that neither listens nor has a connection.
    Fresh,
    /// A TCP socket that listens, with the connections that wait to be accepted.
    Listening {
        backlog: usize,
        queue: VecDeque<SocketId>,
    },
    Stream(Box<Stream>),
    /// A TCP socket after the end of its connection, which may still have bytes to read.
    Ended(Box<Stream>),
    /// A UDP socket, with the datagrams that have arrived.
    Datagrams(VecDeque<Datagram>),
}

#[derive(Debug, Clone)]
pub struct Datagram {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
    pub hop_limit: u8,
    pub traffic_class: u8,
    /// The true time at which it has reached its socket.
    pub arrived: u64,
}

#[derive(Debug)]
pub struct Stream {
    pub connection: Connection,
    /// The socket that has begun the connection. Packets name the connection by this id.
    pub caller: SocketId,
    /// The listening socket that has received the connection; `None` once the connection is in its accept
    /// queue.
    pub listener: Option<SocketId>,
    /// Whether a thread waits in `connect`, and so gets a failure as the result of its call.
    pub is_awaited: bool,
    /// Whether a call of `connect` has returned its success.
    pub is_reported: bool,
    /// How many bytes a waiting read needs, if not the first that arrives.
    pub awaited: Option<usize>,
    /// Whether the channel may have bytes of the program that the connection has not taken yet.
    pub has_input: bool,
    /// Whether the program has closed the socket. Its last bytes may still be in the channel.
    pub is_closed: bool,
    /// Whether the program has closed the socket without reading all data.
    pub has_left_unread: bool,
}

impl Stream {
    pub fn new(connection: Connection, caller: SocketId, listener: Option<SocketId>) -> Box<Stream> {
        Box::new(Stream {
            connection,
            caller,
            listener,
            is_awaited: false,
            is_reported: listener.is_some(),
            awaited: None,
            has_input: false,
            is_closed: false,
            has_left_unread: false,
        })
    }
}

impl Socket {
    pub fn new(host: Host, is_ipv6: bool, role: Role) -> Socket {
        let any = any_address(is_ipv6);
        Socket {
            host,
            is_ipv6,
            role,
            local: any,
            peer: None,
            requested: any,
            bind_order: 0,
            error: 0,
            options: BTreeMap::new(),
            channel: None,
            timer: NEVER,
        }
    }

    /// Returns whether it has no peer on another machine.
    pub fn is_local(&self) -> bool {
        self.peer.is_none_or(|peer| route(self.host, peer.ip()) == Ok(self.host))
    }

    /// Returns whether its program has closed it, or seems to have closed its spent channel.
    pub fn is_closed(&self) -> bool {
        matches!(&self.role, Role::Stream(stream) if stream.is_closed)
            || self
                .channel
                .as_ref()
                .is_some_and(|channel| channel.end.is_none() && channel.of_program().is_none())
    }

    pub fn has_ended_reading(&self) -> bool {
        self.channel.as_ref().is_some_and(|channel| channel.has_ended_stream)
    }

    pub fn has_ended_writing(&self) -> bool {
        self.channel.as_ref().is_some_and(|channel| channel.has_ended_writes)
    }

    pub fn is_only_ipv6(&self) -> bool {
        self.option(IPPROTO_IPV6, libc::IPV6_V6ONLY) != 0
    }

    pub fn is_datagram(&self) -> bool {
        matches!(self.role, Role::Datagrams(_))
    }

    pub fn is_listening(&self) -> bool {
        matches!(self.role, Role::Listening { .. })
    }

    /// Returns whether the socket has a TCP connection between these addresses.
    pub fn connects(&self, local: SocketAddr, peer: SocketAddr) -> bool {
        matches!(self.role, Role::Stream(_)) && self.local == local && self.peer == Some(peer)
    }

    pub fn stream(&mut self) -> Option<&mut Stream> {
        if let Role::Stream(stream) = &mut self.role { Some(stream) } else { None }
    }

    /// Returns an option that is a number: what was set, or else the default of Linux.
    pub fn option(&self, level: i32, name: i32) -> i32 {
        let set = self.options.get(&(level, name)).and_then(|bytes| bytes.first_chunk().copied());
        set.map(i32::from_ne_bytes).unwrap_or(match (level, name) {
            (SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT) => 1,
            (SOL_SOCKET, libc::SO_SNDBUF) => 87_040,
            (SOL_SOCKET, libc::SO_RCVBUF) => 131_072,
            (IPPROTO_TCP, libc::TCP_KEEPIDLE) => 7_200,
            (IPPROTO_TCP, libc::TCP_KEEPINTVL) => 75,
            (IPPROTO_TCP, libc::TCP_KEEPCNT) => 9,
            (IPPROTO_TCP, libc::TCP_MAXSEG) => 1_448,
            (IPPROTO_IP, libc::IP_TTL) | (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => 64,
            _ => 0,
        })
    }

    /// Returns whether a boolean option of the level `SOL_SOCKET` is on.
    pub fn has(&self, name: i32) -> bool {
        self.option(SOL_SOCKET, name) != 0
    }

    fn tcp_option(&self, name: i32) -> u64 {
        self.option(IPPROTO_TCP, name).max(0) as u64
    }

    /// Returns the size of the buffer that `SO_SNDBUF` or `SO_RCVBUF` sets.
    fn buffer_size(&self, name: i32) -> usize {
        if !self.options.contains_key(&(SOL_SOCKET, name)) {
            return BUFFER;
        }
        // Smaller buffers would only cost more packets, because the channel has room of its own.
        (self.option(SOL_SOCKET, name) as usize).max(SEGMENT as usize)
    }

    pub fn settings(&self) -> Settings {
        let keepalive = self.has(libc::SO_KEEPALIVE).then(|| Keepalive {
            idle: self.tcp_option(libc::TCP_KEEPIDLE).max(1) * SECOND,
            interval: self.tcp_option(libc::TCP_KEEPINTVL).max(1) * SECOND,
            count: self.tcp_option(libc::TCP_KEEPCNT) as u32,
        });

        let receive_buffer = self.buffer_size(libc::SO_RCVBUF);
        // The option is in milliseconds, and the setting in nanoseconds.
        let user_timeout = self.tcp_option(libc::TCP_USER_TIMEOUT) * 1_000_000;
        Settings {
            send_buffer: self.buffer_size(libc::SO_SNDBUF),
            receive_buffer,
            low_water: (self.option(SOL_SOCKET, libc::SO_RCVLOWAT) as usize).min(receive_buffer / 2),
            keepalive,
            user_timeout: if user_timeout > 0 { Some(user_timeout) } else { None },
        }
    }

    /// Returns whether `close` resets its connection: `SO_LINGER` with no time.
    pub fn resets_on_close(&self) -> bool {
        // The bytes 4 to 8 of `struct linger` are `l_linger`, the time.
        let linger = self.options.get(&(SOL_SOCKET, libc::SO_LINGER));
        self.has(libc::SO_LINGER) && linger.is_some_and(|linger| linger.get(4..8) == Some(&[0; 4]))
    }

    /// Returns whether it would get packets for `address` if it were bound to `bound`.
    pub fn covers(&self, bound: IpAddr, address: IpAddr) -> bool {
        let takes_both = bound.is_ipv6() && !self.is_only_ipv6();
        bound == address || bound.is_unspecified() && (bound.is_ipv4() == address.is_ipv4() || takes_both)
    }
}
