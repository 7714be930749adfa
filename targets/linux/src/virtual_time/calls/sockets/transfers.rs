//! Sends and receives on the sockets of the network.
//!
//! The kernel gives a program the bytes of a connection. The supervisor takes those that it sends, steps in where TCP has another
//! error than a Unix socket, and moves datagrams.

use super::addresses;
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::calls::{Call, Outcome, Step, reads, require, writes};
use crate::virtual_time::network::{Role, Socket, SocketId};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::channel::take_token;
use crate::virtual_time::trace::streams::has_unread;
use history::internal::Access;

/// The offsets of fields in `msghdr`.
const CONTROL_LENGTH: u64 = 40;
const MESSAGE_FLAGS: u64 = 48;

pub fn receive(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    require(!transfer.has(libc::MSG_ERRQUEUE), libc::EAGAIN)?;
    if call.shared.network.get(id).is_some_and(Socket::is_datagram) {
        return receive_datagram(call, id, transfer);
    }
    before_receiving(call, id, transfer)?.map_or_else(|| reads::read_stream(call, transfer), Ok)
}

/// Returns what becomes of a call that reads a connection, unless the kernel has the right answer.
pub fn before_receiving(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Result<Option<Step>, i32> {
    let socket = call.shared.network.get(id).ok_or(libc::EBADF)?;
    require(!socket.is_datagram(), libc::EINVAL)?;
    require(matches!(socket.role, Role::Stream(_) | Role::Ended), libc::ENOTCONN)?;

    // What has arrived before an error can still be read. After the end of the stream, the error is only for writers.
    match socket.error {
        0 => Ok(None),
        _ if has_unread(&transfer.descriptor.file) => Ok(None),
        error if error == libc::EPIPE || call.done() > 0 => Ok(Some(Step::Return(call.done() as i64))),
        _ => Err(call.take_error(id, transfer)),
    }
}

fn receive_datagram(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    if let error @ 1.. = call.take_error(id, transfer) {
        return Err(error);
    }
    let Some(Socket { role: Role::Datagrams(queue), is_ipv6, .. }) = call.shared.network.socket(id) else {
        return Ok(Step::Execute);
    };
    let (is_peek, is_ipv6) = (transfer.has(libc::MSG_PEEK), *is_ipv6);
    let Some((sender, bytes)) = (if is_peek { queue.front().cloned() } else { queue.pop_front() }) else {
        return transfer.wait(call, libc::POLLIN, 0);
    };
    if !is_peek {
        take_token(&transfer.descriptor.file);
    }

    let length = bytes.len().min(transfer.length());
    transfer.scatter(call, 0, &bytes[..length])?;
    addresses::write(call.tracee, &addresses::encode(sender, is_ipv6), transfer.name[0], transfer.name[1])?;
    if let Some(message) = transfer.message {
        call.write_words(message + CONTROL_LENGTH, [0])?;
        let flags = if length < bytes.len() { libc::MSG_TRUNC } else { 0 };
        call.write(message + MESSAGE_FLAGS, &flags.to_ne_bytes())?;
    }
    Ok(Step::Return(if transfer.has(libc::MSG_TRUNC) { bytes.len() } else { length } as i64))
}

pub fn send(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    if let Some(step) = before_sending(call, id, transfer)? {
        return Ok(step);
    }
    if call.shared.network.get(id).is_some_and(Socket::is_datagram) {
        return send_datagram(call, id, transfer);
    }

    // The Unix socket would be full after a few hundred writes, and would report new room after each.
    let mut done = call.done();
    while let room @ 1.. = call.shared.network.room(id) {
        let piece = transfer.gather(call, done)?;
        call.shared.network.write(id, &piece[..piece.len().min(room)]);
        done += piece.len().min(room);
        if done == transfer.length() {
            return Ok(Step::Return(done as i64));
        }
    }

    // The rest fills that socket, so that it is no longer writable.
    call.shared.network.expect_input(id);
    writes::write_rest(call, transfer, done).inspect_err(|error| raise(call, *error, transfer))
}

/// Sends the signal that comes with an error.
fn raise(call: &Call<'_>, error: i32, transfer: &Transfer) {
    if error == libc::EPIPE && !transfer.has(libc::MSG_NOSIGNAL) {
        call.tracee.signal_thread(call.thread.leader, libc::SIGPIPE);
    }
}

/// Returns what becomes of a call that sends, unless it can move its bytes.
pub fn before_sending(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Result<Option<Step>, i32> {
    let network = &call.shared.network;
    let socket = network.get(id).ok_or(libc::EBADF)?;
    let peer = socket.peer.filter(|_| call.waited.is_none() && network.other_machine(socket).is_some());
    let is_unconnected = matches!(socket.role, Role::Fresh | Role::Listening { .. });
    let is_connecting = matches!(&socket.role, Role::Stream(stream) if !stream.connection.is_open());
    if peer.is_some_and(|peer| call.reaches(Access::Send, |_| Some(peer.to_string()))) {
        return Ok(Some(Step::Wait(Waiting::CrashPoint)));
    }

    let error = match if call.done() == 0 { call.take_error(id, transfer) } else { 0 } {
        0 if is_unconnected => libc::EPIPE,
        0 if is_connecting => return transfer.wait(call, libc::POLLOUT, 0).map(Some),
        0 => return Ok(None),
        error => error,
    };
    raise(call, error, transfer);
    Err(error)
}

fn send_datagram(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    let [name, length] = transfer.name;
    let to = (name != 0).then(|| addresses::read(call.tracee, name, length)).transpose()?;
    let bytes = transfer.gather(call, 0)?;
    call.shared.network.send_datagram(id, to, bytes).map(|()| Step::Return(transfer.length() as i64))
}
