//! Packet sockets: receiving and sending whole frames on a link, and waiting for them.
#![expect(unsafe_code, reason = "packet sockets and ppoll have no safe interface in the standard library")]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::ptr::{from_ref, null};
use std::time::Duration;

/// A packet socket (packet(7)): receives every frame that comes in on one network interface, before a bridge
/// does, and can send frames.
#[derive(Debug)]
pub struct PacketSocket(OwnedFd);

/// The size of the receive and send buffers in bytes.
const BUFFER_SIZE: i32 = 16 << 20;

impl PacketSocket {
    /// Opens a packet socket on the network interface with the index `link`, in the calling thread's network
    /// namespace.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn open(link: u32) -> io::Result<PacketSocket> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        // Protocol 0 receives nothing until the socket is bound: it can contain no frame of another link.
        // SAFETY: plain system call; the result is checked before it is owned.
        let fd = unsafe { libc::socket(libc::AF_PACKET, kind, 0) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: a fresh descriptor that nothing else owns.
        let tap = PacketSocket(unsafe { OwnedFd::from_raw_fd(fd) });
        tap.option(libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, 1)?;
        for (forced, usual) in
            [(libc::SO_RCVBUFFORCE, libc::SO_RCVBUF), (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF)]
        {
            let room = tap.option(libc::SOL_SOCKET, forced, BUFFER_SIZE);
            room.or_else(|_| tap.option(libc::SOL_SOCKET, usual, BUFFER_SIZE))?;
        }
        tap.bind(link)?;
        Ok(tap)
    }

    /// Reads the next frame into `frame` and returns its length; `None` if no frame waits. Returns at once.
    ///
    /// # Errors
    /// If the link was removed or is down.
    pub fn read(&self, frame: &mut [u8]) -> io::Result<Option<usize>> {
        // SAFETY: the pointer and the length are those of `frame`.
        let got = unsafe { libc::recv(self.0.as_raw_fd(), frame.as_mut_ptr().cast(), frame.len(), 0) };
        match usize::try_from(got) {
            Ok(length) => Ok(Some(length)),
            Err(_) => match io::Error::last_os_error() {
                error if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
                error => Err(error),
            },
        }
    }

    /// Sends a frame, with its Ethernet header, out of the network interface.
    ///
    /// # Errors
    /// If the link is down or the send buffer is full.
    pub fn write(&self, frame: &[u8]) -> io::Result<()> {
        // SAFETY: the pointer and the length are those of `frame`.
        let sent = unsafe { libc::send(self.0.as_raw_fd(), frame.as_ptr().cast(), frame.len(), 0) };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn option(&self, level: i32, name: i32, value: i32) -> io::Result<()> {
        let length = libc::socklen_t::try_from(size_of::<i32>()).expect("four");
        // SAFETY: the pointer and the length are those of `value`.
        let done =
            unsafe { libc::setsockopt(self.0.as_raw_fd(), level, name, from_ref(&value).cast(), length) };
        if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn bind(&self, link: u32) -> io::Result<()> {
        // SAFETY: a structure of numbers, for which zeros are good values.
        let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
        address.sll_ifindex = link.cast_signed();
        let length = libc::socklen_t::try_from(size_of_val(&address)).expect("an address is small");
        // SAFETY: the pointer and the length are those of `address`.
        if unsafe { libc::bind(self.0.as_raw_fd(), from_ref(&address).cast(), length) } < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(())
    }
}

impl std::os::fd::AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        std::os::fd::AsFd::as_fd(&self.0)
    }
}

/// Delivers packets to this machine as if they had come from another one: through the loopback device, so
/// that neither routes nor links affect them.
#[derive(Debug)]
pub struct Injector {
    ipv4: OwnedFd,
    /// `None` on kernels without IPv6, where there are no IPv6 packets to inject.
    ipv6: Option<OwnedFd>,
}

impl Injector {
    /// Opens raw sockets in the calling thread's network namespace, to which packets can then be delivered.
    ///
    /// # Errors
    /// If the kernel refuses.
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
                send_to(&self.ipv4, packet, &address)
            }
            (Some(6), Some(ipv6)) => {
                let to = packet.get(24..).and_then(<[u8]>::first_chunk).ok_or(io::ErrorKind::InvalidData)?;
                // SAFETY: a structure of numbers, for which zeros are good values.
                let mut address: libc::sockaddr_in6 = unsafe { std::mem::zeroed() };
                address.sin6_family = libc::AF_INET6 as u16;
                address.sin6_addr.s6_addr = *to;
                send_to(ipv6, packet, &address)
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

/// Opens a socket that sends complete packets, including their headers.
fn raw(family: i32) -> io::Result<OwnedFd> {
    let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
    // SAFETY: plain system call; the result is checked before it is owned.
    let fd = unsafe { libc::socket(family, kind, libc::IPPROTO_RAW) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: a fresh descriptor that nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn send_to<A>(socket: &OwnedFd, bytes: &[u8], address: &A) -> io::Result<()> {
    let length = libc::socklen_t::try_from(size_of::<A>()).expect("an address is small");
    let begin = bytes.as_ptr().cast();
    let to = from_ref(address).cast();
    // SAFETY: the pointers and the lengths are those of `bytes` and `address`.
    let sent = unsafe { libc::sendto(socket.as_raw_fd(), begin, bytes.len(), 0, to, length) };
    if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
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
