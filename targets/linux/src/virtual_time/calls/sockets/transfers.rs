//! Sends and receives on the sockets of the simulated network.
//!
//! The program's descriptor is really one end of a *channel*, a pair of Unix sockets. Sent bytes normally
//! bypass it: the supervisor copies them from the program's memory into the connection. Received bytes
//! normally pass through it, and the kernel executes the read. Where TCP would answer differently from a Unix
//! socket, as with errors, `SO_RCVLOWAT` or `MSG_TRUNC`, the supervisor answers the read itself.

use super::datagrams;
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::calls::{Call, Outcome, Step, reads, require, writes};
use crate::virtual_time::network::{Role, SocketId};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::streams::has_unread;
use history::Access;
use libc::{MSG_OOB, MSG_PEEK, MSG_TRUNC, MSG_WAITALL, POLLIN};

pub fn receive(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    require(!transfer.has(libc::MSG_ERRQUEUE), libc::EAGAIN)?;
    let socket = call.shared.network.get(id).ok_or(libc::EBADF)?;
    let stream = match &socket.role {
        Role::Datagrams(_) => return datagrams::receive(call, id, transfer),
        Role::Fresh => return call.fail_with_error(id, transfer).and(Err(libc::ENOTCONN)),
        Role::Listening { .. } => return Err(libc::ENOTCONN),
        Role::Stream(stream) | Role::Ended(stream) => stream,
    };

    // Received bytes stay out of the channel until `SO_RCVLOWAT` is reached, and after `SHUT_RD`.
    let is_held_back = stream.connection.settings.low_water > 1
        || socket.has_ended_reading() && !stream.connection.unread.is_empty();
    let is_unusual = transfer.has(MSG_TRUNC) || transfer.has(MSG_PEEK) && transfer.has(MSG_WAITALL);
    if !transfer.has(MSG_OOB) && (is_held_back || is_unusual || socket.error != 0) {
        return receive_past_channel(call, id, transfer);
    }
    // An urgent byte makes a Unix socket readable, although a read would block.
    if stream.connection.urgent_received.is_some() && !transfer.has(MSG_OOB | MSG_WAITALL) {
        let is_over = call.execute_without_blocking(&[&transfer.descriptor]).is_some();
        return if is_over { Ok(Step::Execute) } else { transfer.wait(call, POLLIN, 0) };
    }
    reads::read_stream(call, transfer)
}

/// Lets the supervisor answer a read as TCP does.
fn receive_past_channel(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    let is_peek = transfer.has(MSG_PEEK);
    let before = if transfer.has(MSG_PEEK) { 0 } else { call.done() };
    let has_ended = call.shared.network.existing(id)?.has_ended_reading();
    let stream = call.shared.network.take_back_output(id, &transfer.descriptor.file).ok_or(libc::ENOTCONN)?;
    let settings = stream.connection.settings;
    let has_peer_ended = stream.connection.has_peer_ended;

    let unread = &mut stream.connection.unread;
    let bytes: Vec<_> = unread.iter().take(transfer.length() - before).copied().collect();
    if !is_peek {
        unread.drain(..bytes.len());
    }
    if !transfer.has(MSG_TRUNC) {
        transfer.scatter(call, before, &bytes)?;
    }

    let done = before + bytes.len();
    // Decide how many bytes end the call. A peek leaves its bytes in the receive buffer, so it cannot wait
    // for more than half of that buffer.
    let most = settings.receive_buffer / 2;
    let wanted = if !transfer.has(MSG_WAITALL) {
        settings.low_water
    } else if is_peek {
        most
    } else {
        usize::MAX
    };
    let enough = transfer.length().min(wanted);
    // What has arrived before an error can still be read. After the end of the stream, the error is only for
    // writers.
    if done == 0 && enough > 0 && !has_peer_ended {
        call.fail_with_error(id, transfer)?;
    }
    let outcome = if done >= enough || has_ended || has_peer_ended {
        Ok(Step::Return(done as i64))
    } else {
        transfer.wait(call, POLLIN, done)
    };

    // Tell the connection how many bytes must arrive before it makes the channel readable again.
    let awaited = if matches!(outcome, Ok(Step::Wait(_))) {
        Some(most.min(enough - if is_peek { 0 } else { done }))
    } else {
        None
    };
    if let Some(stream) = call.shared.network.existing(id)?.stream() {
        stream.awaited = awaited;
    }
    call.shared.network.serve(id);
    if let Ok(Step::Return(_)) = outcome {
        datagrams::describe(call, transfer, &[], &[], 0)?;
    }
    outcome
}

/// Returns what becomes of a call that splices from a connection, unless the kernel has the right answer.
pub fn before_receiving(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Result<Option<Step>, i32> {
    let socket = call.shared.network.get(id).ok_or(libc::EBADF)?;
    require(!socket.is_datagram(), libc::EINVAL)?;
    let (Role::Stream(stream) | Role::Ended(stream)) = &socket.role else { return Err(libc::ENOTCONN) };

    let is_held_back = socket.has_ended_reading() && !stream.connection.unread.is_empty();
    match socket.error {
        0 if !is_held_back => Ok(None),
        _ if has_unread(&transfer.descriptor.file) => Ok(None),
        // The channel takes no more bytes. After this error, programs fall back to `read`.
        _ if is_held_back => Err(libc::EINVAL),
        _ if stream.connection.has_peer_ended => Ok(Some(Step::Return(0))),
        _ => Err(call.take_error(id, transfer)),
    }
}

pub fn send(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    // This is the answer of a machine on which TCP Fast Open is turned off.
    require(!transfer.has(libc::MSG_FASTOPEN), libc::EOPNOTSUPP)?;
    if let Some(step) = before_sending(call, id, transfer)? {
        return Ok(step);
    }

    let is_datagram = call.shared.network.existing(id)?.is_datagram();
    let step =
        if is_datagram { datagrams::send(call, id, transfer) } else { send_bytes(call, id, transfer) }?;
    if transfer.has(MSG_OOB)
        && matches!(step, Step::Return(1..))
        && let Some(connection) = call.shared.network.take_all_input(id)
    {
        connection.mark_urgent();
    }
    call.shared.network.deliver_locally(id);
    Ok(step)
}

fn send_bytes(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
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
    writes::write_rest(call, transfer, done)
}

/// Returns what becomes of a call that sends, unless it can move its bytes.
pub fn before_sending(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Result<Option<Step>, i32> {
    let network = &call.shared.network;
    let socket = network.get(id).ok_or(libc::EBADF)?;
    if let Some(peer) = socket.peer
        && call.waited.is_none()
        && let Some(receiver) = network.other_machine(socket)
        && (call.reaches_step(receiver, transfer) || call.reaches(Access::Send, |_| Some(peer.to_string())))
    {
        return Ok(Some(Step::Wait(Waiting::CrashPoint)));
    }

    let socket = call.shared.network.get(id).ok_or(libc::EBADF)?;
    match &socket.role {
        Role::Datagrams(_) => return Ok(None),
        Role::Stream(stream) if !stream.connection.is_open() => {
            return transfer.wait(call, libc::POLLOUT, 0).map(Some);
        }
        Role::Stream(_) if !socket.has_ended_writing() => return Ok(None),
        _ if call.done() > 0 => return Ok(Some(Step::Return(call.done() as i64))),
        _ => {}
    }

    let error = call.fail_with_error(id, transfer).err().unwrap_or(libc::EPIPE);
    if error == libc::EPIPE && !transfer.has(libc::MSG_NOSIGNAL) {
        call.tracee.signal_thread(call.thread.leader, libc::SIGPIPE);
    }
    Err(error)
}
