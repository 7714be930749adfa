//! Requests to the kernel over a netlink socket.
//!
//! Each request gets a sequence number, which the kernel repeats in its replies. A change is acknowledged by
//! an `NLMSG_ERROR` message, with the code 0 for success. A list (a dump) is a series of messages that ends
//! with `NLMSG_DONE`. `message.rs` has the format of the messages.
#![expect(unsafe_code, reason = "the sockets of netlink have no safe interface in the standard library")]

use super::message::{Answer, Message, answers, attribute};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::ptr::from_ref;
use std::time::Duration;

/// The kernel answers at once; after this time without an answer, the answer must have been lost.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the buffer for one answer.
const BUFFER_SIZE: usize = 256 << 10;
/// The flag of an acknowledgement that contains an error message (`NLM_F_ACK_TLVS`).
const WITH_TEXT: u16 = 0x200;
/// The attribute with that message (`NLMSGERR_ATTR_MSG`).
const TEXT: u16 = 1;

/// Why an operation on the network failed: in most cases, the kernel refused a request.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation}: {source}{}", if .text.is_empty() { String::new() } else { format!(" ({text})") })]
pub struct NetError {
    /// What was tried, in words that complete "cannot …": "create the bridge br0".
    pub operation: String,
    /// The error of the operating system.
    pub source: io::Error,
    /// The kernel's own description of the error; empty if it sent none.
    pub text: String,
}

impl NetError {
    /// Returns the error "cannot `operation`", caused by `source`.
    pub fn new(operation: impl Into<String>, source: io::Error) -> NetError {
        NetError { operation: operation.into(), source, text: String::new() }
    }
}

/// A netlink socket, by which to send requests to the kernel. They concern the network namespace in which it
/// was opened.
#[derive(Debug)]
pub struct Socket {
    fd: OwnedFd,
    /// The sequence number of the last request.
    last: u32,
}

impl Socket {
    /// Opens a socket for this netlink family (`NETLINK_ROUTE`, `NETLINK_NETFILTER`).
    ///
    /// # Errors
    /// If the kernel does not support this family, or this process can open no more files.
    pub fn open(family: i32) -> io::Result<Socket> {
        // SAFETY: plain system call; the result is checked before it is owned.
        let fd = unsafe { libc::socket(libc::AF_NETLINK, libc::SOCK_RAW | libc::SOCK_CLOEXEC, family) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: a fresh descriptor that nothing else owns.
        let socket = Socket { fd: unsafe { OwnedFd::from_raw_fd(fd) }, last: 0 };
        // Acknowledgements omit the copy of the request body, and include the error text of the kernel.
        socket.option(libc::SOL_NETLINK, libc::NETLINK_CAP_ACK, &1i32)?;
        socket.option(libc::SOL_NETLINK, libc::NETLINK_EXT_ACK, &1i32)?;
        let timeout = libc::timeval { tv_sec: TIMEOUT.as_secs().cast_signed(), tv_usec: 0 };
        socket.option(libc::SOL_SOCKET, libc::SO_RCVTIMEO, &timeout)?;
        Ok(socket)
    }

    /// Sends these requests in one datagram, and waits for the acknowledgement of each request that asks for
    /// one. The kernel applies a batch of nftables requests as one transaction.
    ///
    /// # Errors
    /// The first error that the kernel reports.
    pub fn request_all(&mut self, messages: Vec<Message>) -> Result<(), NetError> {
        let mut bytes = Vec::new();
        let mut waiting = Vec::new();
        for message in messages {
            self.last += 1;
            if message.is_acknowledged() {
                waiting.push((self.last, message.operation.clone()));
            }
            bytes.extend(message.finish(self.last));
        }
        let first = waiting.first().map_or_else(String::new, |(_, operation)| operation.clone());
        self.send(&bytes).map_err(|error| NetError::new(&first, error))?;
        while let Some((_, operation)) = waiting.first() {
            let received = self.receive().map_err(|error| NetError::new(operation, error))?;
            for answer in answers(&received).filter(|answer| answer.kind == libc::NLMSG_ERROR as u16) {
                let Some(place) = waiting.iter().position(|(number, _)| *number == answer.number) else {
                    continue;
                };
                let (_, operation) = waiting.remove(place);
                check_acknowledgement(&answer, operation)?;
            }
        }
        Ok(())
    }

    /// Sends a request for a list, such as that of all network interfaces, and returns its items: the data of
    /// each message after the header.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn list(&mut self, message: Message) -> Result<Vec<Vec<u8>>, NetError> {
        self.last += 1;
        let operation = message.operation.clone();
        let number = self.last;
        self.send(&message.finish(number)).map_err(|error| NetError::new(&operation, error))?;
        let mut items = Vec::new();
        loop {
            let received = self.receive().map_err(|error| NetError::new(&operation, error))?;
            for answer in answers(&received).filter(|answer| answer.number == number) {
                match i32::from(answer.kind) {
                    // The end of a list has an error code, too.
                    libc::NLMSG_DONE | libc::NLMSG_ERROR => {
                        check_acknowledgement(&answer, operation.clone())?;
                        return Ok(items);
                    }
                    _ => items.push(answer.body.to_vec()),
                }
            }
        }
    }

    /// Sends a request that the kernel does not answer.
    ///
    /// # Errors
    /// If the kernel does not accept it.
    pub fn send_unacknowledged(&self, message: Message) -> io::Result<()> {
        self.send(&message.finish(0))
    }

    /// Reads a message that the kernel has sent without a request, such as a queued packet, into `bytes`, and
    /// returns its length; `None` if there is no message.
    ///
    /// # Errors
    /// If some messages were lost because the buffer was full.
    pub fn try_receive(&self, bytes: &mut [u8]) -> io::Result<Option<usize>> {
        let place = bytes.as_mut_ptr().cast();
        let room = bytes.len();
        // SAFETY: the pointer and the length are those of `bytes`.
        let got = unsafe { libc::recv(self.fd.as_raw_fd(), place, room, libc::MSG_DONTWAIT) };
        match usize::try_from(got) {
            Ok(length) => Ok(Some(length)),
            Err(_) => match io::Error::last_os_error() {
                error if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
                error => Err(error),
            },
        }
    }

    /// Sets the size of the socket's receive buffer in bytes, so that fewer messages are lost.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn set_receive_buffer(&self, bytes: i32) -> io::Result<()> {
        let forced = self.option(libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, &bytes);
        forced.or_else(|_| self.option(libc::SOL_SOCKET, libc::SO_RCVBUF, &bytes))
    }

    fn option<T>(&self, level: i32, name: i32, value: &T) -> io::Result<()> {
        let length = libc::socklen_t::try_from(size_of::<T>()).expect("an option is small");
        // SAFETY: the pointer and the length are those of `value`, which outlives the call.
        let done =
            unsafe { libc::setsockopt(self.fd.as_raw_fd(), level, name, from_ref(value).cast(), length) };
        if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        // SAFETY: the pointer and the length are those of `bytes`.
        let sent = unsafe { libc::send(self.fd.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), 0) };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn receive(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; BUFFER_SIZE];
        loop {
            // SAFETY: the kernel writes at most `BUFFER_SIZE` bytes into a buffer of that size.
            let got = unsafe { libc::recv(self.fd.as_raw_fd(), bytes.as_mut_ptr().cast(), BUFFER_SIZE, 0) };
            match usize::try_from(got) {
                Ok(length) => {
                    bytes.truncate(length);
                    return Ok(bytes);
                }
                Err(_) => match io::Error::last_os_error() {
                    error if error.kind() == io::ErrorKind::Interrupted => {}
                    error => return Err(error),
                },
            }
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Reads an acknowledgement: zero, or the negative error code, perhaps with an error message.
fn check_acknowledgement(answer: &Answer<'_>, operation: String) -> Result<(), NetError> {
    let number = answer.body.first_chunk().map_or(-libc::EBADMSG, |bytes| i32::from_ne_bytes(*bytes));
    if number >= 0 {
        return Ok(());
    }
    // The error code is followed by the header of the request, and only then by attributes.
    let attributes = answer.body.get(4 + super::message::HEADER..).unwrap_or_default();
    let text =
        if answer.flags & WITH_TEXT != 0 { attribute(attributes, TEXT).unwrap_or_default() } else { &[] };
    let text = String::from_utf8_lossy(text).trim_end_matches('\0').to_owned();
    Err(NetError { operation, source: io::Error::from_raw_os_error(-number), text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_request_and_the_reason() {
        let mut socket = Socket::open(libc::NETLINK_ROUTE).unwrap();
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
        let message = Message::new(libc::RTM_DELLINK, flags, &[0; 16], "remove a link without a name");
        let refused = socket.request_all(vec![message]).unwrap_err();
        assert!(refused.to_string().starts_with("cannot remove a link without a name: "), "{refused}");
        assert!(refused.source.raw_os_error().is_some());
        let text = NetError { text: "Device is busy".to_owned(), ..refused };
        assert!(text.to_string().ends_with("(Device is busy)"));
    }

    #[test]
    fn a_list_has_an_end() {
        let mut socket = Socket::open(libc::NETLINK_ROUTE).unwrap();
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;
        let links = socket.list(Message::new(libc::RTM_GETLINK, flags, &[0; 16], "list the links"));
        assert!(!links.unwrap().is_empty(), "there is always the loopback device");
    }
}
