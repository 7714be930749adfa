//! Sockets of the type `SOCK_RAW`: for netlink, for whole frames, and for whole IP packets.
#![expect(unsafe_code, reason = "raw sockets have no safe interface in the standard library")]

use crate::sys::{byte_count, checked, owned};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::ptr::from_ref;

/// A raw socket. It belongs to the network namespace in which it was opened.
#[derive(Debug)]
pub struct RawSocket(OwnedFd);

impl RawSocket {
    /// Opens a socket. `flags` is `SOCK_NONBLOCK` or 0.
    pub fn open(family: i32, flags: i32, protocol: i32) -> io::Result<RawSocket> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | flags;
        // SAFETY: the call has no memory arguments, and returns a new descriptor.
        unsafe { owned(libc::socket(family, kind, protocol)) }.map(RawSocket)
    }

    /// Opens a packet socket that removes the headers of the link layer.
    pub fn for_ip_packets() -> io::Result<RawSocket> {
        // SAFETY: the call has no memory arguments, and returns a new descriptor.
        unsafe { owned(libc::socket(libc::AF_PACKET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0)) }
            .map(RawSocket)
    }

    pub fn set_option<T>(&self, level: i32, name: i32, value: &T) -> io::Result<()> {
        let length = size_of::<T>() as libc::socklen_t;
        // SAFETY: the pointer and the length are those of `value`.
        checked(unsafe { libc::setsockopt(self.0.as_raw_fd(), level, name, from_ref(value).cast(), length) })
    }

    /// Sets the size of the receive buffer in bytes, beyond the limit of the machine if this process may.
    pub fn set_receive_buffer(&self, bytes: i32) -> io::Result<()> {
        let forced = self.set_option(libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, &bytes);
        forced.or_else(|_| self.set_option(libc::SOL_SOCKET, libc::SO_RCVBUF, &bytes))
    }

    /// Binds the socket to `address`, a `sockaddr` of its family.
    pub fn bind<A>(&self, address: &A) -> io::Result<()> {
        let length = size_of::<A>() as libc::socklen_t;
        // SAFETY: the pointer and the length are those of `address`.
        checked(unsafe { libc::bind(self.0.as_raw_fd(), from_ref(address).cast(), length) })
    }

    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        // SAFETY: the pointer and the length are those of `bytes`.
        checked(unsafe { libc::send(self.0.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), 0) })
    }

    /// Sends `bytes` to `address`, a `sockaddr` of the socket's family.
    pub fn send_to<A>(&self, bytes: &[u8], address: &A) -> io::Result<()> {
        let to = from_ref(address).cast();
        let length = size_of::<A>() as libc::socklen_t;
        // SAFETY: the pointers and the lengths are those of `bytes` and `address`.
        checked(unsafe {
            libc::sendto(self.0.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), 0, to, length)
        })
    }

    /// Reads the next message into `buffer`, with the flags of recv(2), and returns its length.
    pub fn receive(&self, buffer: &mut [u8], flags: i32) -> io::Result<usize> {
        // SAFETY: the pointer and the length are those of `buffer`.
        byte_count(unsafe { libc::recv(self.0.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), flags) })
    }

    /// Like [`RawSocket::receive`], but returns `None` at once if no message waits.
    pub fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        match self.receive(buffer, libc::MSG_DONTWAIT) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            received => received.map(Some),
        }
    }
}

impl AsFd for RawSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
