//! Handles the calls that create sockets and connections.
//!
//! TCP and UDP sockets belong to the simulated network. All other sockets, such as Unix sockets, belong to
//! the kernel: their calls are executed, but must not block in the kernel.
//!
//! For a simulated socket, the program holds a real descriptor, the channel, on which `poll` and `epoll` work
//! as usual. A token in the channel makes it readable when there are no stream bytes to read, for example
//! when a connection waits to be accepted. In this file, `end` is the program's descriptor.

mod addresses;
pub mod batches;
mod control;
mod datagrams;
pub mod options;
mod outside;
mod renewal;
pub(super) mod transfers;

use super::transfer::Transfer;
use super::{Call, Outcome, Step, require};
use crate::virtual_time::network::{Role, Socket, SocketId};
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Resource;
use crate::virtual_time::trace::channel::{self, Channel, take_token};
use crate::virtual_time::trace::streams;
use libc::{POLLIN, POLLOUT};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The flags that `socket` accepts in its type argument.
const FLAGS: i32 = libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;

impl Call<'_> {
    /// Returns the simulated socket behind the descriptor of a transfer; `None` for all other descriptors. A
    /// recent `close` by its peer on the same machine is delivered first, as Linux would have done.
    pub(super) fn socket_of(&mut self, transfer: &Transfer) -> Option<SocketId> {
        let network = &mut self.shared.network;
        if transfer.descriptor.kind != Kind::Socket {
            return None;
        }
        let id = network.find(transfer.descriptor.id.inode)?;
        let process = &self.scheduler.process(self.thread.leader).handle;
        network.socket(id)?.channel.as_mut()?.seen_as(process, transfer.number);

        if network.may_have_closed && network.get(id).is_some_and(Socket::is_local) {
            network.settle();
        }
        // Another thread may have closed it while this call waited.
        network.get(id).and(Some(id))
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

        // The program's descriptor must stop reporting the error, too.
        if socket.is_datagram() {
            take_token(&end.descriptor.file);
        } else {
            streams::socket_option(&end.descriptor.file, libc::SO_ERROR);
        }
        std::mem::take(&mut socket.error)
    }

    /// Fails with the pending error of a socket, if there is one, and clears it.
    fn fail_with_error(&mut self, id: SocketId, end: &Transfer) -> Result<(), i32> {
        let error = self.take_error(id, end);
        require(error == 0, error)
    }

    /// Records a way in which the simulator has behaved differently from Linux.
    pub(in crate::virtual_time) fn note_difference(&mut self, sentence: &str) {
        self.machine.differences.insert(sentence.to_owned());
    }

    /// Reads an address for a socket.
    fn address_for(&mut self, id: SocketId, address: u64, length: u64) -> Result<SocketAddr, i32> {
        self.checked_address(id, addresses::read(self.tracee, address, length)?.ok_or(libc::EAFNOSUPPORT)?)
    }

    /// Converts an address from a program to the form that the network uses: an IPv4-mapped address becomes
    /// IPv4, and a fixed address of a container becomes that of its machine. Fails if the socket does not
    /// accept the address family.
    fn checked_address(&mut self, id: SocketId, address: SocketAddr) -> Result<SocketAddr, i32> {
        let socket = self.shared.network.existing(id)?;
        require(socket.is_ipv6 || address.is_ipv4(), libc::EAFNOSUPPORT)?;
        require(socket.is_ipv6 == address.is_ipv6() || socket.is_datagram(), libc::EINVAL)?;
        Ok(SocketAddr::new(self.shared.network.behind_fixed(address.ip().to_canonical()), address.port()))
    }

    /// Writes the address `name` into the program's memory, as a socket of this family shows it.
    fn write_name(&self, name: SocketAddr, is_ipv6: bool, address: u64, length: u64) -> Outcome {
        let name = addresses::encode(self.shared.network.as_fixed(name), is_ipv6);
        addresses::write(self.tracee, &name, address, length).map(|()| Step::Return(0))
    }

    /// Connects a socket to its new channel, and returns the channel's descriptor `number` to the program.
    /// The options that the kernel implements are copied to the channel.
    fn attach(&mut self, id: SocketId, (channel, number): (Channel, i32)) -> Outcome {
        let set = &self.shared.network.existing(id)?.options;
        for name in options::OF_KERNEL {
            if let Some(value) = set.get(&(libc::SOL_SOCKET, name))
                && let Some(end) = channel.of_program()
            {
                channel::set_option(&end, name, value)?;
            }
        }
        self.shared.network.attach(id, channel).map_err(|error| self.give_up("watch a socket", &error))?;
        Ok(Step::Return(number.into()))
    }
}

pub fn socket(call: &mut Call<'_>, domain: i32, kind: i32, protocol: i32) -> Outcome {
    // No namespace confines these sockets, which lead to the hypervisor.
    require(domain != libc::AF_VSOCK, libc::EAFNOSUPPORT)?;
    if !call.machine.profile.has_network || ![libc::AF_INET, libc::AF_INET6].contains(&domain) {
        return Ok(Step::Execute);
    }
    let role = match (kind & !FLAGS, protocol) {
        (libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Role::Fresh,
        (libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Role::Datagrams(VecDeque::new()),
        // Linux gives an ordinary user these answers.
        (libc::SOCK_RAW, 1..) => return Err(libc::EPERM),
        (libc::SOCK_DGRAM, libc::IPPROTO_ICMP | libc::IPPROTO_ICMPV6) => return Err(libc::EACCES),
        _ => return Err(libc::EPROTONOSUPPORT),
    };

    let opened = call.open_channel(kind & FLAGS)?;
    let id = call.shared.network.add(call.machine.host, domain == libc::AF_INET6, role);
    call.attach(id, opened)
}

pub fn bind(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (_, Some(id)) = call.socket(number)? else { return call.bind_own([address, length]) };
    let address = call.address_for(id, address, length)?;
    call.shared.network.bind(id, address).map(|()| Step::Return(0))
}

pub fn listen(call: &mut Call<'_>, number: i32, backlog: i32) -> Outcome {
    let (_, Some(id)) = call.renewed_socket(number)? else { return Ok(Step::Execute) };
    call.shared.network.listen(id, backlog).map(|()| Step::Return(0))
}

pub fn connect(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (end, id) = call.renewed_socket(number)?;
    let Some(id) = id else {
        call.stay_inside([address, length])?;
        let is_unix =
            streams::socket_option(&end.descriptor.file, libc::SO_DOMAIN)[0] == libc::AF_UNIX as u64;
        let is_full = is_unix && call.execute_without_blocking(&[&end.descriptor]).is_none();
        return if is_full { end.wait_for_room(call) } else { Ok(Step::Execute) };
    };

    // A `connect` without an IP address dissolves the association, as with `AF_UNSPEC` in connect(2).
    let Some(address) = addresses::read(call.tracee, address, length)? else {
        call.shared.network.disconnect(id);
        call.shared.network.deliver_locally(id);
        return Ok(Step::Return(0));
    };
    // The connection attempt has failed while this call waited.
    if call.waited.is_some() && matches!(call.shared.network.existing(id)?.role, Role::Fresh) {
        return call.fail_with_error(id, &end).and(Err(libc::ECONNABORTED));
    }

    let address = call.checked_address(id, address)?;
    let pending = match call.shared.network.connect(id, address) {
        Err(libc::EALREADY) if call.waited.is_some() => libc::EINPROGRESS,
        Err(pending @ (libc::EINPROGRESS | libc::EALREADY)) => pending,
        result => return result.map(|()| Step::Return(0)),
    };

    // A blocking call waits for the handshake. Where it may not wait, it returns `pending` instead of
    // `EAGAIN`.
    let outcome =
        end.wait(call, POLLOUT, 0).map_err(|error| if error == libc::EAGAIN { pending } else { error });
    if let Some(stream) = call.shared.network.socket(id).and_then(|socket| socket.stream()) {
        stream.is_awaited = matches!(outcome, Ok(Step::Wait(_)));
    }
    call.shared.network.deliver_locally(id);
    outcome
}

pub fn shutdown(call: &mut Call<'_>, number: i32, how: i32) -> Outcome {
    let (_, Some(id)) = call.socket(number)? else { return Ok(Step::Execute) };
    require((libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how), libc::EINVAL)?;
    call.shared.network.shut_down(id, how != libc::SHUT_WR, how != libc::SHUT_RD)?;
    call.shared.network.deliver_locally(id);
    Ok(Step::Return(0))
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
        // The channel cannot hold a token for each connection of a long queue, so it is refilled here.
        if !queue.is_empty()
            && !streams::has_unread(&end.descriptor.file)
            && let Some(channel) = &listener.channel
        {
            channel.add_token();
        }
    }

    if let Some(&Socket { peer: Some(peer), is_ipv6, .. }) = call.shared.network.get(next) {
        let _invalid = call.write_name(peer, is_ipv6, address, length);
    }
    call.attach(next, opened)
}

pub fn getsockname(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (_, id) = call.socket(number)?;
    let Some(socket) = id.and_then(|id| call.shared.network.get(id)) else {
        return Ok(Step::Execute);
    };
    call.write_name(socket.local, socket.is_ipv6, address, length)
}

pub fn getpeername(call: &mut Call<'_>, number: i32, address: u64, length: u64) -> Outcome {
    let (_, id) = call.socket(number)?;
    let Some(socket) = id.and_then(|id| call.shared.network.get(id)) else {
        return Ok(Step::Execute);
    };
    let peer = match &socket.role {
        Role::Stream(stream) if stream.connection.is_open() => socket.peer,
        Role::Datagrams(_) => socket.peer,
        _ => None,
    };
    call.write_name(peer.ok_or(libc::ENOTCONN)?, socket.is_ipv6, address, length)
}
