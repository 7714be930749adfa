//! Sends and receives UDP datagrams.
//!
//! The datagrams stay in a queue of the simulated socket. The real descriptor that the program holds (the
//! channel) carries only one token for each datagram, so that `poll` and `epoll` report it as readable.

use super::addresses;
use super::control::{self, Message};
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::calls::{Call, Outcome, Step, require};
use crate::virtual_time::network::{Envelope, Role, SocketId};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::channel::take_token;

/// The offset of `msg_flags` in `msghdr`.
const MSG_FLAGS_OFFSET: u64 = 48;

pub fn receive(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    call.fail_with_error(id, transfer)?;
    let is_peek = transfer.has(libc::MSG_PEEK);
    let now = call.shared.network.now;
    let socket = call.shared.network.existing(id)?;
    let Role::Datagrams(queue) = &mut socket.role else { return Ok(Step::Execute) };
    let Some(datagram) = (if is_peek { queue.front().cloned() } else { queue.pop_front() }) else {
        if socket.has_ended_reading() && transfer.may_wait() {
            describe(call, transfer, &[], &[], 0)?;
            return Ok(Step::Return(0));
        }
        return transfer.wait(call, libc::POLLIN, 0);
    };
    if !is_peek {
        take_token(&transfer.descriptor.file);
    }

    // Timestamps use the machine's wall clock, so the age of the datagram is subtracted from that clock.
    let arrived = call.scheduler.time_of_day().saturating_sub(now - datagram.arrived);
    let messages = control::requested(socket, &datagram, arrived);
    let is_ipv6 = socket.is_ipv6;
    let sender = addresses::encode(call.shared.network.as_fixed(datagram.from), is_ipv6);
    let whole = datagram.bytes.len();
    let length = datagram.bytes.len().min(transfer.length());

    transfer.scatter(call, 0, &datagram.bytes[..length])?;
    describe(call, transfer, &sender, &messages, if length < whole { libc::MSG_TRUNC } else { 0 })?;
    Ok(Step::Return(if transfer.has(libc::MSG_TRUNC) { whole } else { length } as i64))
}

/// Writes the other results of a receiving call into the program's memory: the address of the sender and, for
/// `recvmsg`, the control messages and `msg_flags`.
pub fn describe(
    call: &Call<'_>,
    transfer: &Transfer,
    sender: &[u8],
    messages: &[Message],
    flags: i32,
) -> Result<(), i32> {
    addresses::write(call.tracee, sender, transfer.name[0], transfer.name[1])?;
    let Some(header) = transfer.message else { return Ok(()) };
    let flags = flags | control::write(call, header, transfer.control, messages)?;
    call.write(header + MSG_FLAGS_OFFSET, &flags.to_ne_bytes())
}

pub fn send(call: &mut Call<'_>, id: SocketId, transfer: &Transfer) -> Outcome {
    require(!transfer.has(libc::MSG_OOB), libc::EOPNOTSUPP)?;
    if transfer.has(libc::MSG_MORE) {
        call.note_difference("MSG_MORE does not join datagrams in the simulator");
    }
    let [name, length] = transfer.name;
    let to = if name != 0 { Some(call.address_for(id, name, length)?) } else { None };
    // The messages of a connected socket were counted before.
    if let Some(to) = to
        && call.shared.network.existing(id)?.peer.is_none()
        && let Some(receiver) = call.shared.network.other_host(call.machine.host, to.ip())
        && call.reaches_step(receiver, transfer)
    {
        return Ok(Step::Wait(Waiting::CrashPoint));
    }
    let envelope = Envelope { to, ..control::read(call, transfer.control)? };
    let bytes = transfer.gather(call, 0)?;
    let datagram = call.shared.network.datagram(id, &envelope, bytes)?;

    call.fail_with_error(id, transfer)?;
    require(!call.shared.network.existing(id)?.has_ended_writing(), libc::EPIPE)?;
    call.shared.network.send_datagram(id, datagram);
    Ok(Step::Return(transfer.length() as i64))
}
