//! The calls that create sockets and connections. TCP and UDP are those of the world, and all others the kernel's.

mod addresses;
pub mod batches;
pub mod options;
pub(super) mod transfers;

use super::transfer::Transfer;
use super::{Call, Outcome, Step, require};
use crate::virtual_time::network::{Role, SocketId};
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Resource;
use crate::virtual_time::trace::channel::{Channel, take_token};
use crate::virtual_time::trace::streams;
use libc::{POLLIN, POLLOUT};
use std::collections::VecDeque;

/// The flags of `socket`.
const FLAGS: i32 = libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;

impl Call<'_> {
    /// Returns the socket of the network that a transfer uses, if it does.
    pub(super) fn socket_of(&mut self, transfer: &Transfer) -> Option<SocketId> {
        let network = &mut self.shared.network;
        let id =
            network.find(transfer.descriptor.id.1).filter(|_| transfer.descriptor.kind == Kind::Socket)?;
        let process = &self.scheduler.process(self.thread.leader).handle;
        network.socket(id)?.channel.as_mut()?.seen_as(process, transfer.number);
        Some(id)
    }

    /// Returns the descriptor with this number, and its socket if that belongs to the network.
    fn socket(&mut self, number: i32) -> Result<(Transfer, Option<SocketId>), i32> {
        let end = Transfer::new(self, number, Vec::new())?.on_socket(0, [0, 0])?;
        let id = self.socket_of(&end);
        Ok((end, id))
    }

    /// Returns the error of a socket, and clears it.
    fn take_error(&mut self, id: SocketId, end: &Transfer) -> i32 {
        let Some(socket) = self.shared.network.socket(id).filter(|socket| socket.error != 0) else {
            return 0;
        };

        // The descriptor must no longer show it.
        if socket.is_datagram() {
            take_token(&end.descriptor.file);
        } else {
            streams::socket_option(&end.descriptor.file, libc::SO_ERROR);
        }
        std::mem::take(&mut socket.error)
    }

    fn attach(&mut self, id: SocketId, (channel, number): (Channel, i32)) -> Outcome {
        self.shared.network.attach(id, channel).map_err(|error| self.give_up("watch a socket", &error))?;
        Ok(Step::Return(number.into()))
    }
}

pub fn socket(call: &mut Call<'_>, domain: i32, kind: i32, protocol: i32) -> Outcome {
    if !call.machine.profile.has_network || ![libc::AF_INET, libc::AF_INET6].contains(&domain) {
        return Ok(Step::Execute);
    }
    let role = match (kind & !FLAGS, protocol) {
        (libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Role::Fresh,
        (libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Role::Datagrams(VecDeque::new()),
        _ => return Err(libc::EPROTONOSUPPORT),
    };

    let opened = call.open_channel(kind & FLAGS)?;
    let id = call.shared.network.add(call.machine.host, domain == libc::AF_INET6, role);
    call.attach(id, opened)
}

pub fn bind(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (_, Some(id)) = call.socket(number)? else { return Ok(Step::Execute) };
    call.shared.network.bind(id, addresses::read(call.tracee, address, length)?).map(|()| Step::Return(0))
}

pub fn listen(call: &mut Call<'_>, number: i32, backlog: i32) -> Outcome {
    let (_, Some(id)) = call.socket(number)? else { return Ok(Step::Execute) };
    call.shared.network.listen(id, backlog).map(|()| Step::Return(0))
}

pub fn connect(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (end, id) = call.socket(number)?;
    let Some(id) = id else {
        let is_unix =
            streams::socket_option(&end.descriptor.file, libc::SO_DOMAIN)[0] == libc::AF_UNIX as u64;
        let is_full = is_unix && call.execute_without_blocking(&[&end.descriptor]).is_none();
        return if is_full { end.wait_for_room(call) } else { Ok(Step::Execute) };
    };

    let network = &mut call.shared.network;
    let pending = match addresses::read(call.tracee, address, length)
        .and_then(|address| network.connect(id, address))
    {
        Err(libc::EALREADY) if call.waited.is_some() => libc::EINPROGRESS,
        Err(pending @ (libc::EINPROGRESS | libc::EALREADY)) => pending,
        // This dissolves the association of a UDP socket, as the C library does when it sorts addresses.
        Err(libc::EAFNOSUPPORT) if network.disconnect(id) => return Ok(Step::Return(0)),
        result => return result.map(|()| Step::Return(0)),
    };

    let outcome =
        end.wait(call, POLLOUT, 0).map_err(|error| if error == libc::EAGAIN { pending } else { error });
    if let Some(stream) = call.shared.network.socket(id).and_then(|socket| socket.stream()) {
        stream.is_awaited = matches!(outcome, Ok(Step::Wait(_)));
    }
    outcome
}

pub fn shutdown(call: &mut Call<'_>, number: i32, how: i32) -> Outcome {
    let (_, Some(id)) = call.socket(number)? else { return Ok(Step::Execute) };
    require((libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how), libc::EINVAL)?;
    match call.shared.network.socket(id).map(|socket| &mut socket.role) {
        Some(Role::Stream(stream)) => stream.is_shut_down = true,
        Some(Role::Listening { .. }) if how == libc::SHUT_WR => return Ok(Step::Return(0)),
        Some(Role::Listening { .. }) => call.shared.network.stop_listening(id),
        _ => return Err(libc::ENOTCONN),
    }
    Ok(Step::Execute)
}

pub fn accept(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    accept4(call, number, address, length, 0)
}

pub fn accept4(call: &mut Call<'_>, number: i32, address: u64, length: u64, flags: i32) -> Outcome {
    let (end, id) = call.socket(number)?;
    let Some(id) = id else {
        call.scheduler.release(&[Resource::Queue]);
        let is_over =
            end.descriptor.is_ready(POLLIN) || call.execute_without_blocking(&[&end.descriptor]).is_some();
        return if is_over { Ok(Step::Execute) } else { end.wait(call, POLLIN, 0) };
    };
    let next = match call.shared.network.get(id).map(|socket| &socket.role) {
        Some(Role::Listening { queue, .. }) => queue.front().copied(),
        Some(Role::Datagrams(_)) => return Err(libc::EOPNOTSUPP),
        _ => return Err(libc::EINVAL),
    };
    let Some(next) = next else { return end.wait(call, POLLIN, 0) };

    let opened = call.open_channel(flags)?;
    if let Some(listener) = call.shared.network.socket(id)
        && let Role::Listening { queue, .. } = &mut listener.role
    {
        queue.pop_front();
        take_token(&end.descriptor.file);
        // The buffer has no room for the tokens of a long queue.
        if !queue.is_empty() && !streams::has_unread(&end.descriptor.file) {
            listener.channel.iter().for_each(Channel::add_token);
        }
    }

    if let Some((peer, is_ipv6)) = call.shared.network.get(next).and_then(|it| Some((it.peer?, it.is_ipv6))) {
        let _invalid = addresses::write(call.tracee, &addresses::encode(peer, is_ipv6), address, length);
    }
    call.attach(next, opened)
}

pub fn getsockname(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let Some(socket) = call.socket(number)?.1.and_then(|id| call.shared.network.get(id)) else {
        return Ok(Step::Execute);
    };
    let name = addresses::encode(socket.local.unwrap_or(socket.any_address()), socket.is_ipv6);
    addresses::write(call.tracee, &name, address, length).map(|()| Step::Return(0))
}

pub fn getpeername(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let Some(socket) = call.socket(number)?.1.and_then(|id| call.shared.network.get(id)) else {
        return Ok(Step::Execute);
    };
    let peer = match &socket.role {
        Role::Stream(stream) => socket.peer.filter(|_| stream.connection.is_open()),
        Role::Datagrams(_) => socket.peer,
        _ => None,
    };
    let name = addresses::encode(peer.ok_or(libc::ENOTCONN)?, socket.is_ipv6);
    addresses::write(call.tracee, &name, address, length).map(|()| Step::Return(0))
}
