//! Moves data between TCP connections and their programs, and notices which sockets programs have closed.
//!
//! A program's descriptor is one end of a *channel*, a pair of Unix sockets. *Input* is what the program has
//! written: it goes from the channel into the send buffer of the connection. *Output* is what has arrived for
//! the program: it goes from the receive buffer into the channel. [`Network::serve`] moves both.

use super::socket::Stream;
use super::tcp::Connection;
use super::{Event, Network, Role, Socket, SocketId};
use crate::virtual_time::trace::channel::{self, Channel};
use crate::virtual_time::trace::streams::has_unread;
use std::fs::File;
use std::io::ErrorKind;

impl Network {
    /// Returns how many bytes [`Network::write`] may add to the send buffer, bypassing the channel. That is 0
    /// while the channel still has input, which the new bytes must not overtake.
    pub fn room(&mut self, id: SocketId) -> usize {
        if self.socket(id).and_then(Socket::stream).is_some_and(|stream| stream.has_input) {
            self.serve(id);
        }
        match self.socket(id).and_then(Socket::stream) {
            Some(stream) if !stream.has_input => stream.connection.room(),
            _ => 0,
        }
    }

    /// Adds bytes for which a connection has room. Those for another machine leave with the next
    /// [`Network::flush`].
    pub fn write(&mut self, id: SocketId, bytes: &[u8]) {
        if let Some(stream) = self.socket(id).and_then(Socket::stream) {
            stream.connection.write(bytes);
        }
        self.written.insert(id);
    }

    /// Records that a program is about to write into the channel of a connection.
    pub fn expect_input(&mut self, id: SocketId) {
        if let Some(stream) = self.socket(id).and_then(Socket::stream) {
            stream.has_input = true;
        }
    }

    /// Moves all input from the channel into the send buffer, even beyond the size of the buffer. Returns the
    /// connection.
    pub fn take_all_input(&mut self, id: SocketId) -> Option<&mut Connection> {
        let Socket { role: Role::Stream(stream), channel: Some(channel), .. } = self.sockets.get_mut(&id)?
        else {
            return None;
        };
        take_input(stream, channel, &mut self.buffer, |_| usize::MAX);
        self.written.insert(id);
        Some(&mut stream.connection)
    }

    /// Moves the output that the program has not read yet from the channel back into the receive buffer.
    /// Returns the stream.
    pub fn take_back_output(&mut self, id: SocketId, of_program: &File) -> Option<&mut Stream> {
        let (Role::Stream(stream) | Role::Ended(stream)) = &mut self.sockets.get_mut(&id)?.role else {
            return None;
        };
        let unread = &mut stream.connection.unread;
        let mut taken = 0;
        // A read of an empty channel would clear its error.
        while has_unread(of_program)
            && let Ok(length @ 1..) = channel::receive(of_program, &mut self.buffer)
        {
            unread.extend(&self.buffer[..length]);
            taken += length;
        }
        // The bytes from the channel are older than the others, so they move to the front.
        unread.rotate_right(taken);
        Some(stream)
    }

    /// Serves each connection whose send buffer was written directly, so that its segments leave.
    pub fn flush(&mut self) {
        while let Some(id) = self.written.pop_first() {
            self.serve(id);
        }
    }

    /// Delivers what a socket has sent within its machine. Linux does that before the call returns, and
    /// programs rely on it.
    pub fn deliver_locally(&mut self, id: SocketId) {
        if self.get(id).is_some_and(Socket::is_local) && self.written.remove(&id) {
            self.serve(id);
        }
        self.deliver();
    }

    /// Notices the sockets that programs have closed, and tells their peers on the same machine at once.
    pub fn settle(&mut self) {
        self.collect();
        self.deliver();
    }

    /// Returns what to poll to learn whether there is something to collect.
    pub fn polled(&self) -> libc::pollfd {
        self.epoll.polled()
    }

    /// Takes what programs have written to their sockets, and notices which ones they have closed.
    pub fn collect(&mut self) {
        self.flush();
        self.may_have_closed = false;
        for (id, events) in self.epoll.events() {
            let Some(Socket { role, channel: Some(channel), .. }) = self.sockets.get_mut(&id) else {
                continue;
            };
            let is_closed =
                events & libc::EPOLLHUP != 0 && (channel.reports_close() || channel.of_program().is_none());
            match role {
                Role::Stream(stream) if is_closed && !stream.connection.is_open() => self.remove(id),
                Role::Stream(stream) => {
                    stream.has_input |= events & libc::EPOLLIN != 0;
                    stream.has_left_unread |= events & libc::EPOLLERR != 0;
                    stream.is_closed |= is_closed;
                    self.serve(id);
                }
                _ if is_closed => {
                    self.stop_listening(id);
                    self.remove(id);
                }
                _ => {}
            }
        }
    }

    /// Exchanges data between a connection and its program, sends its segments, and sets its timer.
    pub fn serve(&mut self, id: SocketId) {
        let Some(socket) = self.sockets.get_mut(&id) else { return };
        let resets_on_close = socket.resets_on_close();
        let host = socket.host;
        let Role::Stream(stream) = &mut socket.role else { return };

        if let Some(channel) = &mut socket.channel {
            let had_data = take_input(stream, channel, &mut self.buffer, Connection::room);
            // As in Linux, closing with unread data, or with a linger time of 0, resets the connection.
            let has_left_unread = stream.has_left_unread || !stream.connection.unread.is_empty();
            if stream.is_closed && (has_left_unread || resets_on_close) {
                stream.connection.transmit(self.now);
                self.record_input(id);
                self.abort(id, 0);
                return self.remove(id);
            }

            if stream.is_closed && !stream.has_input {
                stream.connection.end();
            }
            if give_output(stream, channel) || had_data {
                self.woken.insert(host);
            }
            if !stream.connection.unread.is_empty() && !channel.awaits_room {
                channel.awaits_room = true;
                if let Some(end) = &channel.end {
                    self.epoll.await_room(end, id);
                }
            }
            stream.connection.is_orphan = stream.is_closed || !channel.reports_close();
        }

        stream.connection.transmit(self.now);
        let due = stream.connection.due();
        let is_finished = stream.connection.is_finished();
        if due < socket.timer {
            socket.timer = due;
            self.plan(due, Event::Timer(id));
        }
        self.record_input(id);
        self.send_segments(id);
        if is_finished && self.get(id).is_some_and(Socket::has_ended_reading) {
            self.end_connection(id, 0);
        }
    }
}

/// Takes what a program has written, as far as there is `room`. Returns whether there was something.
fn take_input(
    stream: &mut Stream,
    channel: &Channel,
    buffer: &mut [u8],
    room: fn(&Connection) -> usize,
) -> bool {
    let Some(end) = &channel.end else { return false };
    if channel.has_ended_writes {
        return false;
    }

    let mut had_data = false;
    while stream.has_input && room(&stream.connection) > 0 {
        let room = room(&stream.connection).min(buffer.len());
        match channel::receive(end, &mut buffer[..room]) {
            Ok(0) => {
                stream.is_closed = true;
                stream.has_input = false;
            }
            Ok(length) => {
                stream.connection.write(&buffer[..length]);
                had_data = true;
            }
            Err(error) if error.kind() == ErrorKind::ConnectionReset => stream.has_left_unread = true,
            Err(_) => stream.has_input = false,
        }
    }
    had_data
}

/// Passes on what has arrived for a program, as far as it fits. Returns whether there is something new for
/// it.
fn give_output(stream: &mut Stream, channel: &mut Channel) -> bool {
    let connection = &mut stream.connection;
    let mut has_given = false;
    // A Unix socket is readable with its first byte, so bytes stay here until there are enough.
    let enough = stream.awaited.unwrap_or(connection.settings.low_water);
    if channel.has_ended_stream || connection.unread.len() < enough && !connection.has_peer_ended {
        return false;
    }

    // An urgent byte (`MSG_OOB`) is sent alone, after the ordinary bytes that precede it.
    loop {
        let sent = match (connection.unread.as_slices().0, connection.before_urgent()) {
            ([], _) => 0,
            ([byte, ..], Some(0)) => channel.send_urgent(*byte),
            (bytes, before) => channel.send(&bytes[..bytes.len().min(before.unwrap_or(usize::MAX))]),
        };
        if sent == 0 {
            break;
        }
        connection.unread.drain(..sent);
        has_given = true;
    }

    let is_at_end = connection.has_peer_ended && connection.unread.is_empty();
    let has_just_ended = is_at_end && channel.end_stream();
    has_just_ended || has_given
}
