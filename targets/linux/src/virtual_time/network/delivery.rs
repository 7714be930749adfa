//! Moves data between programs and their sockets, and handles packets and timers.

use super::socket::Stream;
use super::tcp::{Connection, Segment};
use super::{Body, Event, Network, Packet, Role, Socket, SocketId};
use crate::virtual_time::NEVER;
use crate::virtual_time::trace::channel;
use std::io::ErrorKind;

/// How many datagrams, and how many bytes in them, a socket keeps. Further ones are lost.
const MAX_DATAGRAMS: usize = 256;
const MAX_DATAGRAM_BYTES: usize = 212_992;

impl Network {
    /// Returns the time of the next packet or timer.
    pub fn due(&self) -> u64 {
        self.events.first_key_value().map_or(NEVER, |((time, _), _)| *time)
    }

    /// Handles the packets and timers that are due now.
    pub fn deliver(&mut self) {
        while let Some(first) = self.events.first_entry().filter(|first| first.key().0 <= self.now) {
            match first.remove_entry() {
                (_, Event::Arrival(packet)) if self.online.contains(&packet.hosts.1) => {
                    self.tamper(packet, true).into_iter().for_each(|packet| self.arrive(packet));
                }
                (_, Event::Arrival(_)) => {}
                ((time, _), Event::Timer(id)) => self.expire(id, time),
                (_, Event::Release(id)) => self.release(Some(id)),
            }
        }
    }

    /// Returns how many bytes a connection takes past its channel. They must not overtake those in it.
    pub fn room(&mut self, id: SocketId) -> usize {
        if self.socket(id).and_then(Socket::stream).is_some_and(|stream| stream.has_input) {
            self.serve(id);
        }
        let stream = self.socket(id).and_then(Socket::stream);
        stream.filter(|it| !it.has_input && !it.is_shut_down).map_or(0, |stream| stream.connection.room())
    }

    /// Adds bytes for which a connection has room. They leave with the next [`Network::flush`].
    pub fn write(&mut self, id: SocketId, bytes: &[u8]) {
        self.socket(id)
            .and_then(Socket::stream)
            .into_iter()
            .for_each(|stream| stream.connection.write(bytes));
        self.written.insert(id);
    }

    /// Records that a program is about to write into the channel of a connection.
    pub fn expect_input(&mut self, id: SocketId) {
        self.socket(id).and_then(Socket::stream).into_iter().for_each(|stream| stream.has_input = true);
    }

    pub fn flush(&mut self) {
        while let Some(id) = self.written.pop_first() {
            self.serve(id);
        }
    }

    /// Returns what to poll to learn whether there is something to collect.
    pub fn polled(&self) -> libc::pollfd {
        self.epoll.polled()
    }

    /// Lets a socket refuse further connections, and resets those that wait to be accepted.
    pub fn stop_listening(&mut self, id: SocketId) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let Role::Listening { queue, .. } = std::mem::replace(&mut socket.role, Role::Fresh) else { return };
        for waiting in queue {
            self.abort(waiting, 0);
            self.remove(waiting);
        }
    }

    /// Takes what programs have written to their sockets, and notices which ones they have closed.
    pub fn collect(&mut self) {
        self.flush();
        for (id, events) in self.epoll.events() {
            let is_closed = events & libc::EPOLLHUP != 0;
            let Some(socket) = self.sockets.get_mut(&id) else { continue };
            match &mut socket.role {
                Role::Stream(stream) if is_closed && !stream.connection.is_open() => self.remove(id),
                Role::Stream(stream) => {
                    stream.has_input |= events & libc::EPOLLIN != 0;
                    stream.is_closed |= is_closed;
                    self.serve(id);
                }
                Role::Listening { .. } if is_closed => {
                    self.stop_listening(id);
                    self.remove(id);
                }
                _ if is_closed => self.remove(id),
                _ => {}
            }
        }
    }

    /// Exchanges data between a connection and its program, sends its segments, and sets its timer.
    pub(super) fn serve(&mut self, id: SocketId) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let (resets_on_close, host) = (socket.resets_on_close(), socket.host);
        let Role::Stream(stream) = &mut socket.role else { return };

        if let Some(channel) = &mut socket.channel {
            let input = take_input(stream, channel, &mut self.buffer);
            let has_left_unread = input.has_left_unread || !stream.connection.unread.is_empty();
            // A socket that was shut down in both directions looks closed, but its program may still use it.
            let is_released = stream.is_closed && !stream.is_shut_down;
            if is_released && (has_left_unread || resets_on_close) {
                stream.connection.transmit(self.now);
                self.abort(id, 0);
                return self.remove(id);
            }

            if input.has_ended {
                stream.connection.end();
            }
            if give_output(&mut stream.connection, channel) || input.had_data {
                self.woken.insert(host);
            }
            stream.connection.is_orphan = stream.is_closed;
        }

        stream.connection.transmit(self.now);
        let (due, is_finished) = (stream.connection.due(), stream.connection.is_finished());
        if due < socket.timer {
            socket.timer = due;
            self.plan(due, Event::Timer(id));
        }
        self.send_segments(id);
        if is_finished {
            self.end_connection(id, 0);
        }
    }

    fn send_segments(&mut self, id: SocketId) {
        let Some(Socket { host, local: Some(from), peer: Some(to), role: Role::Stream(stream), .. }) =
            self.sockets.get_mut(&id)
        else {
            return;
        };
        let (host, from, to, caller) = (*host, *from, *to, stream.caller);
        for segment in std::mem::take(&mut stream.connection.outbox) {
            self.send(host, from, to, Body::Segment { caller, is_for_caller: caller != id, segment });
        }
    }

    /// Resets a connection. Its own program gets this error.
    pub(super) fn abort(&mut self, id: SocketId, error: i32) {
        if let Some(stream) = self.sockets.get_mut(&id).and_then(Socket::stream) {
            stream.connection.outbox.push(Segment::Reset);
            self.end_connection(id, error);
        }
    }

    /// Ends a connection with an error for its program, or with 0.
    fn end_connection(&mut self, id: SocketId, error: i32) {
        self.send_segments(id);
        self.withdraw(id);
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let Role::Stream(stream) = std::mem::replace(&mut socket.role, Role::Ended) else { return };
        if stream.listener.is_some() || stream.is_closed && !stream.is_shut_down {
            return self.remove(id);
        }

        socket.error = error;
        // Without a channel, it is in the queue of a listener.
        let Some(channel) = &mut socket.channel else { return };
        self.woken.insert(socket.host);

        // After a failure of a blocking `connect`, the program may try again with the same socket.
        if stream.is_awaited && !stream.connection.is_open() {
            channel.allow_writes();
            (socket.role, socket.local, socket.peer) = (Role::Fresh, None, None);
            return;
        }
        if error == 0 {
            channel.end = None;
        } else {
            channel.fail();
        }
        self.ended.push(id);
        self.remove_ended();
    }

    fn expire(&mut self, id: SocketId, planned: u64) {
        let Some(socket) = self.sockets.get_mut(&id).filter(|socket| socket.timer == planned) else { return };
        socket.timer = NEVER;
        match socket.stream().map(|stream| stream.connection.expire(self.now)) {
            Some(Err(error)) => self.end_connection(id, error),
            _ => self.serve(id),
        }
    }

    fn arrive(&mut self, packet: Packet) {
        if packet.is_data_for_clients(self) {
            self.last_data = Some(self.now);
        }

        let Packet { hosts: (_, host), from, to, .. } = packet;
        match packet.body {
            Body::Datagram(ref bytes) => match self.receiver(&packet, Socket::is_datagram) {
                Some(id) => self.queue_datagram(id, from, bytes),
                None => self.send(host, to, from, Body::Unreachable),
            },
            Body::Unreachable => {
                let sender = self.receiver(&packet, |socket| socket.is_datagram() && socket.peer.is_some());
                if let Some(socket) =
                    sender.and_then(|id| self.sockets.get_mut(&id)).filter(|it| it.error == 0)
                {
                    socket.error = libc::ECONNREFUSED;
                    socket.channel.iter().for_each(channel::Channel::add_token);
                    self.woken.insert(host);
                }
            }
            Body::Segment { caller, is_for_caller, ref segment } => {
                let id = if is_for_caller { Some(caller) } else { self.by_caller.get(&caller).copied() };
                let is_connected = |id: &SocketId| {
                    self.get(*id).is_some_and(|it| matches!(it.role, Role::Stream(_)) && it.local == Some(to))
                };
                let is_listening = |socket: &Socket| matches!(socket.role, Role::Listening { .. });

                if let (Some(id), Body::Segment { segment, .. }) = (id.filter(is_connected), &packet.body) {
                    self.receive(id, segment.clone());
                } else if let Some(listener) =
                    self.receiver(&packet, is_listening).filter(|_| *segment == Segment::Syn)
                {
                    self.answer(listener, caller, &packet);
                } else if *segment != Segment::Reset {
                    let reset =
                        Body::Segment { caller, is_for_caller: !is_for_caller, segment: Segment::Reset };
                    self.send(host, to, from, reset);
                }
            }
        }
    }

    /// Returns the socket of this kind that gets a packet: of those whose addresses fit best, one by the sender's port.
    fn receiver(&self, packet: &Packet, is_of_kind: impl Fn(&Socket) -> bool) -> Option<SocketId> {
        let fit = |(id, socket): (SocketId, &Socket)| {
            let local = socket.local.filter(|local| socket.covers(local.ip(), packet.to.ip()))?;
            let fits = is_of_kind(socket) && socket.peer.is_none_or(|peer| peer == packet.from);
            fits.then_some(((socket.peer.is_some(), !local.ip().is_unspecified()), id))
        };
        let mut fitting: Vec<_> = self.at_port(packet.hosts.1, packet.to.port()).filter_map(fit).collect();

        let best = fitting.iter().map(|(fit, _)| *fit).max()?;
        fitting.retain(|(fit, _)| *fit == best);
        Some(fitting[usize::from(packet.from.port()) % fitting.len()].1)
    }

    fn queue_datagram(&mut self, id: SocketId, from: std::net::SocketAddr, bytes: &[u8]) {
        let Some(Socket { role: Role::Datagrams(queue), channel: Some(channel), host, .. }) =
            self.sockets.get_mut(&id)
        else {
            return;
        };
        let queued: usize = queue.iter().map(|(_, bytes)| bytes.len()).sum();
        if queue.len() < MAX_DATAGRAMS && queued < MAX_DATAGRAM_BYTES {
            queue.push_back((from, bytes.to_vec()));
            channel.add_token();
            self.woken.insert(*host);
        }
    }

    /// Answers the first packet of a connection, unless too many wait to be accepted. Then the caller sends it again.
    fn answer(&mut self, listener: SocketId, caller: SocketId, packet: &Packet) {
        let Some(parent @ Socket { role: Role::Listening { backlog, queue }, .. }) = self.get(listener)
        else {
            return;
        };
        if queue.len() > *backlog {
            return;
        }

        let stream = Stream::new(Connection::new(true, parent.patience(), self.now), caller, Some(listener));
        let (host, options) = (parent.host, parent.options.clone());
        let id = self.add(host, parent.is_ipv6, Role::Stream(stream));
        if let Some(socket) = self.sockets.get_mut(&id) {
            (socket.local, socket.peer, socket.options) = (Some(packet.to), Some(packet.from), options);
        }
        self.by_caller.insert(caller, id);
        self.serve(id);
    }

    fn receive(&mut self, id: SocketId, segment: Segment) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let Role::Stream(stream) = &mut socket.role else { return };
        let was_open = stream.connection.is_open();
        if let Err(error) = stream.connection.receive(segment, self.now) {
            return self.end_connection(id, error);
        }

        if !was_open && stream.connection.is_open() {
            self.woken.insert(socket.host);
            socket.channel.iter_mut().for_each(channel::Channel::allow_writes);
            if let Some(listener) = stream.listener {
                return self.queue_connection(listener, id);
            }
        }
        self.serve(id);
    }

    fn queue_connection(&mut self, listener: SocketId, id: SocketId) {
        let Some(Socket { role: Role::Listening { queue, .. }, channel: Some(channel), .. }) =
            self.sockets.get_mut(&listener)
        else {
            return self.abort(id, 0);
        };
        channel.add_token();
        queue.push_back(id);

        self.sockets
            .get_mut(&id)
            .and_then(Socket::stream)
            .into_iter()
            .for_each(|stream| stream.listener = None);
        self.serve(id);
    }
}

/// What was found at the supervisor's end of a socket.
#[derive(Default)]
struct Input {
    had_data: bool,
    has_ended: bool,
    /// Whether the program has closed the socket with data in it.
    has_left_unread: bool,
}

/// Takes what a program has written, as far as there is room.
fn take_input(stream: &mut Stream, channel: &channel::Channel, buffer: &mut [u8]) -> Input {
    let mut input = Input::default();
    while let Some(end) = channel.end.as_ref().filter(|_| stream.has_input && stream.connection.room() > 0) {
        let room = stream.connection.room().min(buffer.len());
        match channel::receive(end, &mut buffer[..room]) {
            Ok(0) => (input.has_ended, stream.has_input) = (true, false),
            Ok(length) => {
                stream.connection.write(&buffer[..length]);
                input.had_data = true;
            }
            Err(error) if error.kind() == ErrorKind::ConnectionReset => input.has_left_unread = true,
            Err(_) => stream.has_input = false,
        }
    }
    input
}

/// Passes on what has arrived for a program, as far as it fits. Returns whether there is something new for it.
fn give_output(connection: &mut Connection, channel: &mut channel::Channel) -> bool {
    let mut has_given = false;
    while let sent @ 1.. =
        Some(connection.unread.as_slices().0).filter(|it| !it.is_empty()).map_or(0, |it| channel.send(it))
    {
        connection.unread.drain(..sent);
        has_given = true;
    }

    let is_at_end = connection.has_peer_ended && connection.unread.is_empty();
    is_at_end && channel.end_stream() || has_given
}
