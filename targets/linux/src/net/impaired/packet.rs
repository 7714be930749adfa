//! Packet sockets: receiving and sending whole frames on a link, and waiting for them.
#![expect(unsafe_code, reason = "ppoll(2), and the addresses of raw sockets")]

use crate::net::raw_socket::RawSocket;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::ptr::{from_ref, null};
use std::time::Duration;

/// The size of the receive and send buffers in bytes.
const BUFFER_SIZE: i32 = 16 << 20;

/// Opens a packet socket (packet(7)) on the network interface with the index `link`, in the calling thread's
/// network namespace. It receives every frame that comes in there, before a bridge does, and sends frames
/// with their Ethernet headers. It never blocks.
pub fn open(link: u32) -> io::Result<RawSocket> {
    // Protocol 0 receives nothing until the socket is bound: it can contain no frame of another link.
    let socket = RawSocket::open(libc::AF_PACKET, libc::SOCK_NONBLOCK, 0)?;
    socket.set_option(libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &1i32)?;
    socket.set_receive_buffer(BUFFER_SIZE)?;
    let forced = socket.set_option(libc::SOL_SOCKET, libc::SO_SNDBUFFORCE, &BUFFER_SIZE);
    forced.or_else(|_| socket.set_option(libc::SOL_SOCKET, libc::SO_SNDBUF, &BUFFER_SIZE))?;

    // SAFETY: a structure of numbers, for which zeros are good values.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = link.cast_signed();
    socket.bind(&address)?;
    Ok(socket)
}

/// Delivers packets to this machine as if they had come from another one: through the loopback device, so
/// that neither routes nor links affect them.
#[derive(Debug)]
pub struct Injector {
    ipv4: RawSocket,
    /// `None` on kernels without IPv6, where there are no IPv6 packets to inject.
    ipv6: Option<RawSocket>,
}

impl Injector {
    /// Opens raw sockets in the calling thread's network namespace, to which packets can then be delivered.
    pub fn open() -> io::Result<Injector> {
        Ok(Injector { ipv4: raw(libc::AF_INET)?, ipv6: raw(libc::AF_INET6).ok() })
    }

    /// Delivers an IP packet, with its headers, to this machine. Its destination must be an address of this
    /// machine.
    ///
    /// # Errors
    /// If it is not an IP packet, or cannot be delivered.
    pub fn inject(&self, packet: &[u8]) -> io::Result<()> {
        // The first four bits are the IP version. The destination is at offset 16 in IPv4, and 24 in IPv6.
        match (packet.first().map(|first| first >> 4), &self.ipv6) {
            (Some(4), _) => {
                let to = packet.get(16..).and_then(<[u8]>::first_chunk).ok_or(io::ErrorKind::InvalidData)?;
                // SAFETY: a structure of numbers, for which zeros are good values.
                let mut address: libc::sockaddr_in = unsafe { std::mem::zeroed() };
                address.sin_family = libc::AF_INET as u16;
                address.sin_addr.s_addr = u32::from_ne_bytes(*to);
                self.ipv4.send_to(packet, &address)
            }
            (Some(6), Some(ipv6)) => {
                let to = packet.get(24..).and_then(<[u8]>::first_chunk).ok_or(io::ErrorKind::InvalidData)?;
                // SAFETY: a structure of numbers, for which zeros are good values.
                let mut address: libc::sockaddr_in6 = unsafe { std::mem::zeroed() };
                address.sin6_family = libc::AF_INET6 as u16;
                address.sin6_addr.s6_addr = *to;
                ipv6.send_to(packet, &address)
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

/// Opens a socket that sends complete packets, including their headers.
fn raw(family: i32) -> io::Result<RawSocket> {
    RawSocket::open(family, libc::SOCK_NONBLOCK, libc::IPPROTO_RAW)
}

/// Waits until at least one of these descriptors can be read, or the time `limit` is over, and returns for
/// each whether it can be read. Without a limit it waits for as long as necessary.
///
/// # Errors
/// If the kernel has no memory for it.
pub fn wait(all: &[BorrowedFd<'_>], limit: Option<Duration>) -> io::Result<Vec<bool>> {
    let mut polled: Vec<libc::pollfd> =
        all.iter().map(|fd| libc::pollfd { fd: fd.as_raw_fd(), events: libc::POLLIN, revents: 0 }).collect();
    let count = libc::nfds_t::try_from(polled.len()).expect("descriptors are few");
    let limit = limit.map(|limit| libc::timespec {
        tv_sec: limit.as_secs().cast_signed(),
        tv_nsec: i64::from(limit.subsec_nanos()),
    });
    let limit = limit.as_ref().map_or(null(), from_ref);
    // SAFETY: the pointer and the count are those of `polled`; `limit` is null or points to a time that
    // lives.
    if unsafe { libc::ppoll(polled.as_mut_ptr(), count, limit, null()) } < 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(polled.iter().map(|one| one.revents != 0).collect())
}
