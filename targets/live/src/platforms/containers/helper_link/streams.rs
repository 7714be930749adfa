//! Carries TCP connections through the channel. Both sides work alike: what a socket receives becomes frames,
//! and frames are written to their socket.
//!
//! Each connection has a number, a thread that reads its socket and sends `Data` frames, and a thread that
//! writes the received frames from a queue to the socket. An `End` frame closes one direction, like a FIN. A
//! `Reset` frame removes the queue, which makes the writing thread reset the socket.

use super::channel::{Frame, Sender};
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Instant;

/// The open connections of one side.
pub struct Streams {
    sender: Sender,
    /// The queue of data to write to each socket, by connection number. An empty item marks the end of the
    /// stream. Removing a queue resets its connection. The queues are unbounded, because one stalled
    /// connection must not hold up the others.
    open: Mutex<BTreeMap<u32, mpsc::Sender<Vec<u8>>>>,
    numbers: AtomicU32,
    /// When the other side has last sent data.
    pub last_data: Arc<Mutex<Option<Instant>>>,
}

impl Streams {
    pub fn new(sender: Sender) -> Arc<Streams> {
        Arc::new(Streams {
            sender,
            open: Mutex::default(),
            numbers: AtomicU32::new(0),
            last_data: Arc::default(),
        })
    }

    /// Joins a socket of this side with a new connection from the other side to this address.
    pub fn forward(self: &Arc<Self>, socket: TcpStream, to: SocketAddr) {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let queue = self.add(number);
        self.sender.send(Frame::Open, number, to.to_string().as_bytes());
        self.carry(number, queue, move || Ok(socket));
    }

    /// Handles a frame about a connection.
    pub fn receive(self: &Arc<Self>, frame: Frame, number: u32, bytes: Vec<u8>) {
        if frame == Frame::Data {
            *self.last_data.lock() = Some(Instant::now());
        }

        match frame {
            Frame::Open => self.carry(number, self.add(number), move || {
                TcpStream::connect(
                    String::from_utf8_lossy(&bytes).parse::<SocketAddr>().map_err(io::Error::other)?,
                )
            }),
            Frame::Data | Frame::End => {
                if let Some(queue) = self.open.lock().get(&number) {
                    let _closed = queue.send(bytes);
                }
            }
            Frame::Reset | Frame::Message => {
                self.open.lock().remove(&number);
            }
        }
    }

    pub fn reset_all(&self) {
        self.open.lock().clear();
    }

    fn add(&self, number: u32) -> mpsc::Receiver<Vec<u8>> {
        let (sender, queue) = mpsc::channel();
        self.open.lock().insert(number, sender);
        queue
    }

    /// Carries both directions of a connection on threads of their own.
    fn carry(
        self: &Arc<Self>,
        number: u32,
        queue: mpsc::Receiver<Vec<u8>>,
        connect: impl FnOnce() -> io::Result<TcpStream> + Send + 'static,
    ) {
        let streams = Arc::clone(self);
        let spawned = thread::Builder::new().spawn(move || match connect() {
            Ok(socket) => streams.carry_socket(number, &socket, &queue),
            Err(_) => streams.reset(number),
        });
        if spawned.is_err() {
            self.reset(number);
        }
    }

    /// Carries both directions of an open connection until they have ended.
    fn carry_socket(&self, number: u32, socket: &TcpStream, queue: &mpsc::Receiver<Vec<u8>>) {
        if socket.set_nodelay(true).is_err() {
            return self.reset(number);
        }

        let has_failed = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| self.read(number, socket, &has_failed));
            if write(socket, queue).is_err() {
                // Closing the socket now sends a reset, and no end of the stream goes before it.
                has_failed.store(true, Ordering::SeqCst);
                reset_on_close(socket);
                let _closed = socket.shutdown(Shutdown::Read);
            }
        });

        if has_failed.into_inner() {
            self.reset(number);
        } else {
            self.open.lock().remove(&number);
        }
    }

    /// Sends what a socket receives, up to its end.
    fn read(&self, number: u32, mut socket: &TcpStream, has_failed: &AtomicBool) {
        let mut buffer = vec![0; 32 << 10];
        loop {
            match socket.read(&mut buffer) {
                Ok(0) if has_failed.load(Ordering::SeqCst) => return,
                Ok(0) => return self.sender.send(Frame::End, number, &[]),
                Ok(length) => self.sender.send(Frame::Data, number, &buffer[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return self.reset(number),
            }
        }
    }

    fn reset(&self, number: u32) {
        let was_open = self.open.lock().remove(&number).is_some();
        if was_open {
            self.sender.send(Frame::Reset, number, &[]);
        }
    }
}

/// Makes the kernel reset the connection when this socket is closed.
pub fn reset_on_close(socket: &TcpStream) {
    // `SO_LINGER` with a timeout of zero makes `close` send an RST instead of a FIN.
    let _closed = setsockopt(socket, sockopt::Linger, &nix::libc::linger { l_onoff: 1, l_linger: 0 });
}

/// Writes what the other side sends, up to its end. Fails if the connection is reset before that.
fn write(mut socket: &TcpStream, queue: &mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    loop {
        match &queue.recv().map_err(io::Error::other)?[..] {
            [] => return socket.shutdown(Shutdown::Write),
            data => socket.write_all(data)?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::channel;
    use super::*;
    use std::net::TcpListener;

    /// Returns a socket that leads to this address through two sides.
    fn connect(to: SocketAddr) -> TcpStream {
        let [(from_near, to_far), (from_far, to_near)] = [(); 2].map(|()| io::pipe().unwrap());
        let [near, far] = [to_far, to_near].map(|to| Streams::new(Sender::new(to)));
        for (side, mut from) in [(Arc::clone(&near), from_far), (far, from_near)] {
            thread::spawn(move || {
                while let Ok((frame, number, bytes)) = channel::receive(&mut from) {
                    side.receive(frame, number, bytes);
                }
            });
        }

        let entrance = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(entrance.local_addr().unwrap()).unwrap();
        near.forward(entrance.accept().unwrap().0, to);
        socket
    }

    #[test]
    fn data_the_end_of_one_direction_and_a_reset_arrive_as_such() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = connect(server.local_addr().unwrap());
        let request = "request ".repeat(50_000);
        client.write_all(request.as_bytes()).and_then(|()| client.shutdown(Shutdown::Write)).unwrap();

        let mut accepted = server.accept().unwrap().0;
        assert!(io::read_to_string(&accepted).unwrap() == request);
        accepted.write_all(b"reply").unwrap();
        drop(accepted);
        assert_eq!(io::read_to_string(&client).unwrap(), "reply");

        let client = connect(server.local_addr().unwrap());
        let accepted = server.accept().unwrap().0;
        setsockopt(&accepted, sockopt::Linger, &nix::libc::linger { l_onoff: 1, l_linger: 0 }).unwrap();
        drop(accepted);
        assert_eq!(io::read_to_string(&client).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
