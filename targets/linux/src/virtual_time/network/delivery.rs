//! Handles the packets that arrive at sockets, and the timers of connections.

use super::socket::{Datagram, Stream};
use super::tcp::{Connection, Segment};
use super::{Body, Event, Network, Packet, Role, Socket, SocketId};
use crate::virtual_time::NEVER;
use crate::virtual_time::recorder::Recorder;
use crate::virtual_time::recording::Flow;
use std::net::SocketAddr;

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
                (_, Event::Arrival(packet)) if self.online.contains(&packet.receiver()) => {
                    if let Some(packet) = self.tamper(packet, true) {
                        self.arrive(packet);
                    }
                }
                (_, Event::Arrival(_)) => {}
                ((time, _), Event::Timer(id)) => self.expire(id, time),
                (_, Event::Release(id)) => self.release(Some(id)),
            }
        }
    }

    pub(super) fn send_segments(&mut self, id: SocketId) {
        let Some(Socket { host, local: from, peer: Some(to), role: Role::Stream(stream), .. }) =
            self.sockets.get_mut(&id)
        else {
            return;
        };
        let host = *host;
        let from = *from;
        let to = *to;
        let caller = stream.caller;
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
    pub(super) fn end_connection(&mut self, id: SocketId, error: i32) {
        self.send_segments(id);
        self.withdraw(id);
        self.release_port(id);
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let Role::Stream(mut stream) = std::mem::replace(&mut socket.role, Role::Fresh) else { return };
        if stream.listener.is_some() || stream.is_closed {
            return self.remove(id);
        }
        socket.error = error;
        self.woken.insert(socket.host);

        // After a failure of a blocking `connect`, the program may try again with the same channel.
        if stream.is_awaited && !stream.connection.is_open() {
            if let Some(channel) = &mut socket.channel {
                channel.allow_writes();
            }
            return self.disconnect(id);
        }
        stream.connection.shrink();
        socket.role = Role::Ended(stream);
        self.close_channel(id);
    }

    /// Handles a timer event. The event is stale, and is ignored, if the socket has planned another time
    /// since.
    fn expire(&mut self, id: SocketId, planned: u64) {
        let Some(socket) = self.sockets.get_mut(&id).filter(|socket| socket.timer == planned) else { return };
        debug_assert!(planned <= self.now, "the timer of a connection fires early");
        socket.timer = NEVER;
        match socket.stream().map(|stream| stream.connection.expire(self.now)) {
            Some(Err(error)) => self.end_connection(id, error),
            _ => self.serve(id),
        }
    }

    fn arrive(&mut self, packet: Packet) {
        self.observe(&packet, true);
        if packet.is_data_for_clients(self) {
            self.last_data = Some(self.now);
        }

        let Packet { hosts: (_, host), from, to, .. } = packet;
        debug_assert!(self.online.contains(&host), "a packet reaches a machine without power");
        match packet.body {
            Body::Datagram(ref datagram) => match self.receiver(&packet, Socket::is_datagram) {
                Some(id) => {
                    self.record_datagram(&packet, Recorder::receive_datagram);
                    self.queue_datagram(id, datagram);
                }
                None => self.send(host, to, from, Body::Unreachable),
            },
            Body::Unreachable => {
                let sender = self.receiver(&packet, |socket| socket.is_datagram() && socket.peer.is_some());
                if let Some(id) = sender
                    && let Some(socket) = self.sockets.get_mut(&id)
                    && socket.error == 0
                {
                    socket.error = libc::ECONNREFUSED;
                    if let Some(channel) = &socket.channel {
                        channel.add_token();
                    }
                    self.woken.insert(host);
                }
            }
            Body::Segment { caller, is_for_caller, ref segment } => {
                let id = if is_for_caller { Some(caller) } else { self.by_caller.get(&caller).copied() };
                if let Some(id) = id
                    && self.get(id).is_some_and(|socket| socket.connects(to, from))
                {
                    self.receive(id, segment.clone());
                } else if *segment == Segment::Syn
                    && let Some(listener) = self.receiver(&packet, Socket::is_listening)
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

    /// Returns the socket of this kind that gets a packet: the newest of those that fit best, or with
    /// `SO_REUSEPORT` any of them.
    fn receiver(&self, packet: &Packet, is_of_kind: impl Fn(&Socket) -> bool) -> Option<SocketId> {
        let mut fitting: Vec<_> = self
            .at_port(packet.receiver(), packet.to.port())
            .filter(|(_, socket)| {
                is_of_kind(socket)
                    && socket.covers(socket.local.ip(), packet.to.ip())
                    && socket.peer.is_none_or(|peer| peer == packet.from)
            })
            .collect();

        let (newest, best) =
            *fitting.iter().max_by_key(|(_, socket)| (specificity(socket), socket.bind_order))?;
        fitting.retain(|(id, socket)| {
            *id == newest || best.has(libc::SO_REUSEPORT) && specificity(socket) == specificity(best)
        });
        let (chosen, _) = fitting[usize::from(packet.from.port()) % fitting.len()];
        Some(chosen)
    }

    fn queue_datagram(&mut self, id: SocketId, datagram: &Datagram) {
        let Some(Socket { role: Role::Datagrams(queue), channel: Some(channel), host, .. }) =
            self.sockets.get_mut(&id)
        else {
            return;
        };
        let queued: usize = queue.iter().map(|datagram| datagram.bytes.len()).sum();
        if queue.len() < MAX_DATAGRAMS && queued < MAX_DATAGRAM_BYTES {
            queue.push_back(Datagram { arrived: self.now, ..datagram.clone() });
            channel.add_token();
            self.woken.insert(*host);
        }
    }

    /// Answers a SYN with a new server-side socket. If the accept queue is full, the SYN is dropped, and the
    /// client retransmits it.
    fn answer(&mut self, listener: SocketId, caller: SocketId, packet: &Packet) {
        let Some(parent @ Socket { role: Role::Listening { backlog, queue }, .. }) = self.get(listener)
        else {
            return;
        };
        if queue.len() > *backlog {
            return;
        }

        let stream = Stream::new(Connection::new(true, parent.settings(), self.now), caller, Some(listener));
        let host = parent.host;
        let options = parent.options.clone();
        let ip = parent.requested.ip();
        let id = self.add(host, parent.is_ipv6, Role::Stream(stream));
        if let Some(socket) = self.sockets.get_mut(&id) {
            socket.local = packet.to;
            socket.peer = Some(packet.from);
            socket.options = options;
            socket.requested = SocketAddr::new(ip, 0);
        }
        self.by_port.insert((host, packet.to.port(), id));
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

        if let Some(recorder) = &mut self.recorder {
            let of_peer = Flow { connection: stream.caller, is_of_caller: stream.caller != id };
            recorder.receive(self.now, of_peer, stream.connection.received());
        }

        if !was_open && stream.connection.is_open() {
            self.woken.insert(socket.host);
            if let Some(channel) = &mut socket.channel {
                channel.allow_writes();
            }
            if let Some(listener) = stream.listener {
                return self.queue_connection(listener, id);
            }
        }
        self.serve(id);
    }

    /// Puts an established connection into the accept queue, or resets it if the listener is gone.
    fn queue_connection(&mut self, listener: SocketId, id: SocketId) {
        let Some(Socket { role: Role::Listening { queue, .. }, channel: Some(channel), .. }) =
            self.sockets.get_mut(&listener)
        else {
            return self.abort(id, 0);
        };
        channel.add_token();
        queue.push_back(id);

        if let Some(stream) = self.sockets.get_mut(&id).and_then(Socket::stream) {
            stream.listener = None;
        }
        self.serve(id);
    }
}

/// Ranks the sockets at a port. Being connected counts most, then a specific local address, then IPv4.
fn specificity(socket: &Socket) -> [bool; 3] {
    [socket.peer.is_some(), !socket.local.ip().is_unspecified(), !socket.is_ipv6]
}
