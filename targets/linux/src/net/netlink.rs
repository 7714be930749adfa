//! Requests to the kernel over a netlink socket.
//!
//! Each request gets a sequence number, which the kernel repeats in its replies. A change is acknowledged by
//! an `NLMSG_ERROR` message, with the code 0 for success. A list (a dump) is a series of messages that ends
//! with `NLMSG_DONE`. `message.rs` has the format of the messages.

use super::message::{Answer, Message, answers, attribute};
use super::namespace::Namespace;
use super::raw_socket::RawSocket;
use std::io;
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

    /// Returns a function for `map_err` that makes the error "cannot `operation`".
    pub(super) fn of(operation: &str) -> impl FnOnce(io::Error) -> NetError {
        move |source| NetError::new(operation, source)
    }
}

/// A netlink socket, by which to send requests to the kernel. They concern the network namespace in which it
/// was opened.
#[derive(Debug)]
pub struct Socket {
    pub raw: RawSocket,
    /// The sequence number of the last request.
    last: u32,
}

impl Socket {
    /// Opens a socket for this netlink family (`NETLINK_ROUTE`, `NETLINK_NETFILTER`).
    ///
    /// # Errors
    /// If the kernel does not support this family, or this process can open no more files.
    pub fn open(family: i32) -> io::Result<Socket> {
        let raw = RawSocket::open(libc::AF_NETLINK, 0, family)?;
        // Acknowledgements omit the copy of the request body, and include the error text of the kernel.
        raw.set_option(libc::SOL_NETLINK, libc::NETLINK_CAP_ACK, &1i32)?;
        raw.set_option(libc::SOL_NETLINK, libc::NETLINK_EXT_ACK, &1i32)?;
        let timeout = libc::timeval { tv_sec: TIMEOUT.as_secs().cast_signed(), tv_usec: 0 };
        raw.set_option(libc::SOL_SOCKET, libc::SO_RCVTIMEO, &timeout)?;
        Ok(Socket { raw, last: 0 })
    }

    /// Opens such a socket in another network namespace.
    pub fn open_in(network: &Namespace, family: i32) -> io::Result<Socket> {
        network.inside(|| Socket::open(family))?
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
        self.raw.send(&bytes).map_err(NetError::of(&first))?;
        while let Some((_, operation)) = waiting.first() {
            let received = self.receive().map_err(NetError::of(operation))?;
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
    pub fn list(&mut self, message: Message) -> Result<Vec<Vec<u8>>, NetError> {
        self.last += 1;
        let operation = message.operation.clone();
        let number = self.last;
        self.raw.send(&message.finish(number)).map_err(NetError::of(&operation))?;
        let mut items = Vec::new();
        loop {
            let received = self.receive().map_err(NetError::of(&operation))?;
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

    fn receive(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; BUFFER_SIZE];
        loop {
            match self.raw.receive(&mut bytes, 0) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                received => {
                    bytes.truncate(received?);
                    return Ok(bytes);
                }
            }
        }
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
    use crate::net::message::{ACKNOWLEDGE, DUMP};

    #[test]
    fn a_refusal_names_the_request_and_the_reason() {
        let mut socket = Socket::open(libc::NETLINK_ROUTE).unwrap();
        let message = Message::new(libc::RTM_DELLINK, ACKNOWLEDGE, &[0; 16], "remove a link without a name");
        let refused = socket.request_all(vec![message]).unwrap_err();
        assert!(refused.to_string().starts_with("cannot remove a link without a name: "), "{refused}");
        assert!(refused.source.raw_os_error().is_some());
        let text = NetError { text: "Device is busy".to_owned(), ..refused };
        assert!(text.to_string().ends_with("(Device is busy)"));
    }

    #[test]
    fn a_list_has_an_end() {
        let mut socket = Socket::open(libc::NETLINK_ROUTE).unwrap();
        let links = socket.list(Message::new(libc::RTM_GETLINK, DUMP, &[0; 16], "list the links"));
        assert!(!links.unwrap().is_empty(), "there is always the loopback device");
    }
}
