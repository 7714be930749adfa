//! The calls that send and receive on sockets.
//!
//! The kernel moves the bytes of a connection. The supervisor steps in where it would sleep in the middle of a call, where TCP has
//! another error than a Unix socket, and for datagrams.

use super::super::channel::{self, take_token};
use super::super::network::{Role, SocketId};
use super::super::streams::has_unread;
use super::super::thread::{Action, Call};
use super::super::tracee::Tracee;
use super::{MachineCall, addresses};
use history::internal::Access;
use std::io::ErrorKind;

/// The most buffers of one call: `IOV_MAX`.
const MAX_BUFFERS: u64 = 1_024;
/// How many bytes the supervisor moves at once.
const PIECE: usize = 128 << 10;
/// The offsets of fields in `msghdr`, and of the length behind it in `mmsghdr`.
const NAME_LENGTH: u64 = 8;
const CONTROL_LENGTH: u64 = 40;
const MESSAGE_FLAGS: u64 = 48;
const MESSAGE_LENGTH: u64 = 56;

/// The arguments of a call that reads or writes, in whichever form it has them.
#[derive(Default)]
pub struct Transfer {
    /// The address and the length of each buffer.
    buffers: Vec<[u64; 2]>,
    flags: i32,
    /// Where the address of the other socket is, and its length or where that is.
    name: [u64; 2],
    /// Where its `msghdr` is, if it has one.
    message: Option<u64>,
}

impl Transfer {
    pub fn of(tracee: Tracee, call: &Call) -> Transfer {
        let [_, b, c, d, e, f] = call.arguments();
        let vector = |address: u64, count: u64| {
            let mut bytes = vec![[[0; 8]; 2]; count.min(MAX_BUFFERS) as usize];
            tracee.read(address, bytes.as_flattened_mut().as_flattened_mut());
            bytes.into_iter().map(|pair| pair.map(u64::from_ne_bytes)).collect()
        };
        let of_message = |flags: u64, is_received: bool| {
            let [name, length, buffers, count] = tracee.words(b).unwrap_or_default();
            let name = [name, if is_received { b + NAME_LENGTH } else { length }];
            Transfer { buffers: vector(buffers, count), flags: flags as i32, name, message: Some(b) }
        };

        match call.number() {
            libc::SYS_sendto | libc::SYS_recvfrom => {
                Transfer { buffers: vec![[b, c]], flags: d as i32, name: [e, f], message: None }
            }
            libc::SYS_sendmsg | libc::SYS_recvmsg => of_message(c, call.number() == libc::SYS_recvmsg),
            libc::SYS_sendmmsg | libc::SYS_recvmmsg => of_message(d, call.number() == libc::SYS_recvmmsg),
            libc::SYS_read | libc::SYS_write | libc::SYS_pwrite64 => {
                Transfer { buffers: vec![[b, c]], ..Transfer::default() }
            }
            // These take the bytes from another descriptor.
            libc::SYS_sendfile => Transfer { buffers: vec![[0, d]], ..Transfer::default() },
            libc::SYS_splice | libc::SYS_copy_file_range => {
                Transfer { buffers: vec![[0, e]], ..Transfer::default() }
            }
            _ => Transfer { buffers: vector(b, c), ..Transfer::default() },
        }
    }

    pub fn length(&self) -> usize {
        self.buffers.iter().fold(0u64, |sum, [_, length]| sum.saturating_add(*length)).min(i32::MAX as u64)
            as usize
    }

    /// Returns the addresses and lengths of the pieces of memory that have the bytes from `skipped` on, at most `limit` of them.
    fn pieces(&self, mut skipped: usize, mut limit: usize) -> impl Iterator<Item = (u64, usize)> {
        self.buffers.iter().map(move |[address, length]| {
            let begin = skipped.min(*length as usize);
            let length = (*length as usize - begin).min(limit);
            (skipped, limit) = (skipped - begin, limit - length);
            (address + begin as u64, length)
        })
    }

    fn gather(&self, tracee: Tracee, skipped: usize) -> Result<Vec<u8>, i32> {
        let mut bytes = Vec::new();
        for (address, length) in self.pieces(skipped, PIECE).filter(|(_, length)| *length > 0) {
            let begin = bytes.len();
            bytes.resize(begin + length, 0);
            tracee.read(address, &mut bytes[begin..]).then_some(()).ok_or(libc::EFAULT)?;
        }
        Ok(bytes)
    }

    pub fn scatter(&self, tracee: Tracee, skipped: usize, mut bytes: &[u8]) {
        for (address, length) in self.pieces(skipped, bytes.len()) {
            tracee.write(address, bytes.split_off(..length).unwrap_or_default());
        }
    }

    fn has(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }
}

impl MachineCall<'_> {
    pub(super) fn may_wait(&self, transfer: &Transfer) -> bool {
        !transfer.has(libc::MSG_DONTWAIT) && self.is_blocking()
    }

    /// Returns what a call returns that has moved this many bytes.
    fn moved(&self, transfer: &Transfer, length: usize) -> Action {
        // Of several messages only the first is moved, which these calls allow.
        let is_of_several = [libc::SYS_sendmmsg, libc::SYS_recvmmsg].contains(&self.call.number());
        let Some(message) = transfer.message.filter(|_| is_of_several) else {
            return Action::Return(length as i64);
        };
        self.thread.tracee.write(message + MESSAGE_LENGTH, &(length as u32).to_ne_bytes());
        Action::Return(1)
    }

    pub(super) fn receive(&mut self, id: SocketId) -> Action {
        let transfer = Transfer::of(self.thread.tracee, self.call);
        let Some(socket) = self.shared.network.get(id) else { return Action::Execute };
        match socket.role {
            _ if transfer.has(libc::MSG_ERRQUEUE) => return Action::fail(libc::EAGAIN),
            Role::Datagrams(_) => return self.receive_datagram(id, &transfer),
            Role::Fresh | Role::Listening { .. } => return Action::fail(libc::ENOTCONN),
            Role::Stream(_) | Role::Ended => {}
        }

        // What has arrived before an error can still be read. After the end of the stream, the error is only for writers.
        if socket.error != 0 && !has_unread(self.copy()) {
            return match socket.error {
                _ if self.call.done > 0 => self.moved(&transfer, self.call.done),
                libc::EPIPE => self.moved(&transfer, 0),
                _ => Action::fail(self.take_error(id)),
            };
        }
        if !self.may_wait(&transfer) || transfer.length() == 0 {
            return Action::Execute;
        }
        if transfer.has(libc::MSG_WAITALL) && !transfer.has(libc::MSG_PEEK) {
            return self.receive_all(&transfer);
        }
        if self.is_ready() { Action::Execute } else { self.wait(libc::EAGAIN) }
    }

    fn receive_all(&mut self, transfer: &Transfer) -> Action {
        while self.call.done < transfer.length() {
            let mut piece = vec![0; PIECE.min(transfer.length() - self.call.done)];
            match channel::receive(self.copy(), &mut piece) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return self.wait(libc::EAGAIN),
                Ok(0) | Err(_) => break,
                Ok(length) => {
                    transfer.scatter(self.thread.tracee, self.call.done, &piece[..length]);
                    self.call.done += length;
                }
            }
        }
        self.moved(transfer, self.call.done)
    }

    fn receive_datagram(&mut self, id: SocketId, transfer: &Transfer) -> Action {
        if let error @ 1.. = self.take_error(id) {
            return Action::fail(error);
        }
        let Some(socket) = self.shared.network.socket(id) else { return Action::Execute };
        let Role::Datagrams(queue) = &mut socket.role else { return Action::Execute };
        let (is_peek, is_ipv6, tracee) = (transfer.has(libc::MSG_PEEK), socket.is_ipv6, self.thread.tracee);
        let Some((sender, bytes)) = (if is_peek { queue.front().cloned() } else { queue.pop_front() }) else {
            return if self.may_wait(transfer) {
                self.wait(libc::EAGAIN)
            } else {
                Action::fail(libc::EAGAIN)
            };
        };
        if !is_peek {
            take_token(self.copy());
        }

        let length = bytes.len().min(transfer.length());
        transfer.scatter(tracee, 0, &bytes[..length]);
        let _invalid =
            addresses::write(tracee, &addresses::encode(sender, is_ipv6), transfer.name[0], transfer.name[1]);
        if let Some(message) = transfer.message {
            tracee.write_words(message + CONTROL_LENGTH, [0]);
            let flags = if length < bytes.len() { libc::MSG_TRUNC } else { 0 };
            tracee.write(message + MESSAGE_FLAGS, &flags.to_ne_bytes());
        }
        self.moved(transfer, if transfer.has(libc::MSG_TRUNC) { bytes.len() } else { length })
    }

    pub(super) fn send(&mut self, id: SocketId) -> Action {
        let transfer = Transfer::of(self.thread.tracee, self.call);
        let network = &self.shared.network;
        let Some(socket) = network.get(id) else { return Action::Execute };
        let (is_datagram, peer) =
            (socket.is_datagram(), socket.peer.filter(|_| network.other_machine(socket).is_some()));
        if matches!(socket.role, Role::Fresh | Role::Listening { .. }) {
            return Action::fail(libc::EPIPE);
        }
        if peer.is_some_and(|peer| self.reaches(Access::Send, |_| Some(peer.to_string()))) {
            return Action::Wait;
        }

        // The kernel returns `EPIPE` itself, with its signal.
        match if self.call.done == 0 { self.take_error(id) } else { 0 } {
            0 | libc::EPIPE if is_datagram => self.send_datagram(id, &transfer),
            0 | libc::EPIPE => self.send_bytes(id, &transfer),
            error => Action::fail(error),
        }
    }

    fn send_bytes(&mut self, id: SocketId, transfer: &Transfer) -> Action {
        let role = self.shared.network.get(id).map(|socket| &socket.role);
        let is_connecting = matches!(role, Some(Role::Stream(stream)) if !stream.connection.is_open());
        if !self.may_wait(transfer) {
            return if is_connecting { Action::fail(libc::EAGAIN) } else { Action::Execute };
        }

        // So much fits into a socket that is writable.
        let is_from_descriptor = transfer.buffers.first().is_some_and(|[address, _]| *address == 0);
        if is_connecting || is_from_descriptor || transfer.length() <= PIECE {
            return if self.is_ready() { Action::Execute } else { self.wait(libc::EAGAIN) };
        }

        while self.call.done < transfer.length() {
            let piece = match transfer.gather(self.thread.tracee, self.call.done) {
                Ok(piece) => piece,
                Err(error) => return Action::fail(error),
            };
            match channel::send(self.copy(), &piece) {
                Ok(length) => self.call.done += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return self.wait(libc::EAGAIN),
                Err(_) if self.call.done == 0 => return Action::Execute,
                Err(_) => break,
            }
        }
        self.moved(transfer, self.call.done)
    }

    fn send_datagram(&mut self, id: SocketId, transfer: &Transfer) -> Action {
        let (tracee, [name, length]) = (self.thread.tracee, transfer.name);
        let to = (name != 0).then(|| addresses::read(tracee, name, length)).transpose();
        let sent = to.and_then(|to| self.shared.network.send_datagram(id, to, transfer.gather(tracee, 0)?));
        sent.map_or_else(Action::fail, |()| self.moved(transfer, transfer.length()))
    }
}
