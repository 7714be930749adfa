//! The calls that create sockets and connections.

use super::super::channel::{Channel, take_token};
use super::super::descriptors::events;
use super::super::network::{Role, SocketId};
use super::super::streams;
use super::super::thread::Action;
use super::{MachineCall, addresses, outcome};
use libc::{POLLIN, POLLOUT};
use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// The flags of `socket` and `accept4`.
const FLAGS: u64 = (libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) as u64;

impl MachineCall<'_> {
    pub(super) fn create_socket(&mut self) -> Action {
        let [domain, kind, protocol, ..] = self.call.arguments();
        if ![libc::AF_INET, libc::AF_INET6].contains(&(domain as i32)) {
            return Action::Execute;
        }
        let role = match ((kind & !FLAGS) as i32, protocol as i32) {
            (libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Role::Fresh,
            (libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Role::Datagrams(VecDeque::new()),
            _ => return Action::fail(libc::EPROTONOSUPPORT),
        };

        let Some(channel) = self.sandbox.open_channel(self.thread, self.call, kind & FLAGS) else {
            return Action::Execute;
        };
        let id = self.shared.network.add(self.machine.host, domain as i32 == libc::AF_INET6, role);
        self.shared
            .network
            .attach(id, channel)
            .map_or_else(|error| self.give_up("watch a socket", &error), |()| Action::Execute)
    }

    /// Returns the socket of the network that the first argument refers to, if it does.
    pub(super) fn socket(&mut self) -> Option<SocketId> {
        if self.call.is_new {
            let (file, _) = self.descriptor(0)?;
            let is_connect = self.call.number() == libc::SYS_connect;
            self.keep(file, if is_connect { POLLOUT } else { POLLIN });
        }
        self.call.socket
    }

    /// Handles a call with `handle` if it is about a socket of the network. The kernel has the others.
    pub(super) fn on_socket(&mut self, handle: fn(&mut Self, SocketId) -> Action) -> Action {
        self.socket().map_or(Action::Execute, |id| handle(self, id))
    }

    /// Returns the copy of the descriptor that the call has kept.
    pub(super) fn copy(&self) -> &OwnedFd {
        self.call.watched[0].copy.as_ref().expect("a call on a socket keeps its descriptor")
    }

    pub(super) fn is_blocking(&self) -> bool {
        streams::control(self.copy(), libc::F_GETFL, 0) & libc::O_NONBLOCK == 0
    }

    pub(super) fn is_ready(&self) -> bool {
        events(self.call)[0] != 0
    }

    /// Lets a blocking call wait for its descriptor. It fails with `late` after the time limit of the socket.
    pub(super) fn wait(&mut self, late: i32) -> Action {
        if !std::mem::replace(&mut self.call.has_limit, true) {
            let socket = self.copy().try_clone().map(UnixStream::from);
            let is_read = self.call.watched[0].events == POLLIN;
            let timeout = socket
                .and_then(|socket| if is_read { socket.read_timeout() } else { socket.write_timeout() });
            self.sandbox.limit(self.thread, timeout.ok().flatten().map(|timeout| timeout.as_nanos() as u64));
        }

        let is_interrupted = self.thread.is_interrupted(0);
        match is_interrupted || self.sandbox.has_expired(self.thread) {
            false => Action::Wait,
            true if self.call.done > 0 => Action::Return(self.call.done as i64),
            true if is_interrupted => {
                self.thread.tracee.interrupt_call(&self.call.registers);
                Action::Execute
            }
            true => Action::fail(late),
        }
    }

    /// Returns the error of a socket, and clears it.
    pub(super) fn take_error(&mut self, id: SocketId) -> i32 {
        let Some(socket) = self.shared.network.socket(id).filter(|socket| socket.error != 0) else {
            return 0;
        };
        let (error, is_datagram) = (std::mem::take(&mut socket.error), socket.is_datagram());

        // The descriptor must no longer show it.
        if is_datagram {
            take_token(self.copy());
        } else {
            let _of_kernel = self.copy().try_clone().map(|copy| UnixStream::from(copy).take_error());
        }
        error
    }

    pub(super) fn control(&mut self, id: SocketId) -> Action {
        let [_, second, length, ..] = self.call.arguments();
        let address = || addresses::read(self.thread.tracee, second, length);
        let network = &mut self.shared.network;

        match self.call.number() {
            libc::SYS_bind => outcome(address().and_then(|address| network.bind(id, address))),
            libc::SYS_listen => outcome(network.listen(id, second as i32)),
            libc::SYS_connect => match address().and_then(|address| network.connect(id, address)) {
                Err(error @ (libc::EINPROGRESS | libc::EALREADY)) => self.await_connection(id, error),
                // This dissolves the association of a UDP socket, as the C library does when it sorts addresses.
                Err(libc::EAFNOSUPPORT) if network.disconnect(id) => Action::Return(0),
                result => outcome(result),
            },
            _ => match network.socket(id).map(|socket| &mut socket.role) {
                Some(Role::Stream(stream)) => {
                    stream.is_shut_down = true;
                    Action::Execute
                }
                Some(Role::Listening { .. }) => Action::Execute,
                _ => Action::fail(libc::ENOTCONN),
            },
        }
    }

    fn await_connection(&mut self, id: SocketId, error: i32) -> Action {
        let action = if self.is_blocking() { self.wait(libc::EINPROGRESS) } else { Action::fail(error) };
        if let Some(stream) = self.shared.network.socket(id).and_then(|socket| socket.stream()) {
            stream.is_awaited = action == Action::Wait;
        }
        action
    }

    pub(super) fn accept(&mut self, id: SocketId) -> Action {
        let [_, address, length, flags, ..] = self.call.arguments();
        let next = match self.shared.network.get(id).map(|socket| &socket.role) {
            Some(Role::Listening { queue, .. }) => queue.front().copied(),
            Some(Role::Datagrams(_)) => return Action::fail(libc::EOPNOTSUPP),
            _ => return Action::fail(libc::EINVAL),
        };
        let Some(next) = next else {
            return if self.is_blocking() { self.wait(libc::EAGAIN) } else { Action::fail(libc::EAGAIN) };
        };

        let flags = if self.call.number() == libc::SYS_accept4 { flags & FLAGS } else { 0 };
        let Some(channel) = self.sandbox.open_channel(self.thread, self.call, flags) else {
            return Action::Execute;
        };
        if let Some(Role::Listening { queue, .. }) =
            self.shared.network.socket(id).map(|socket| &mut socket.role)
        {
            queue.pop_front();
            let has_more = !queue.is_empty();
            take_token(self.copy());

            // The buffer has no room for the tokens of a long queue.
            if has_more && !streams::has_unread(self.copy()) {
                self.shared
                    .network
                    .get(id)
                    .and_then(|it| it.channel.as_ref())
                    .into_iter()
                    .for_each(Channel::add_token);
            }
        }

        if let Some((peer, is_ipv6)) =
            self.shared.network.get(next).and_then(|it| Some((it.peer?, it.is_ipv6)))
        {
            let _invalid =
                addresses::write(self.thread.tracee, &addresses::encode(peer, is_ipv6), address, length);
        }
        self.shared
            .network
            .attach(next, channel)
            .map_or_else(|error| self.give_up("watch a socket", &error), |()| Action::Execute)
    }

    pub(super) fn name(&mut self, id: SocketId) -> Action {
        let [_, address, length, ..] = self.call.arguments();
        let Some(socket) = self.shared.network.get(id) else { return Action::Execute };

        let name = match &socket.role {
            _ if self.call.number() == libc::SYS_getsockname => socket.local.or(Some(socket.any_address())),
            Role::Stream(stream) => socket.peer.filter(|_| stream.connection.is_open()),
            Role::Datagrams(_) => socket.peer,
            _ => None,
        };
        let write = |name| {
            addresses::write(self.thread.tracee, &addresses::encode(name, socket.is_ipv6), address, length)
        };
        outcome(name.ok_or(libc::ENOTCONN).and_then(write))
    }
}
