//! Two UDP sockets, with which a check finds out whether a fault affects the packets between them.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

/// How long a datagram may take on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The delay that a check applies: longer than a datagram takes by itself.
pub const DELAY_MS: u32 = 10;

/// A sender and a receiver of datagrams. Each datagram is one byte: its number.
pub struct Wire {
    from: UdpSocket,
    to: UdpSocket,
    target: SocketAddr,
}

impl Wire {
    pub fn new(from: UdpSocket, to: UdpSocket) -> io::Result<Wire> {
        to.set_read_timeout(Some(TIMEOUT))?;
        Ok(Wire { target: to.local_addr()?, from, to })
    }

    /// Sends a datagram, and returns the number of the next one that arrives. None are reordered here.
    pub fn carry(&self, number: u8) -> Option<u8> {
        self.send(number);
        let mut arrived = [u8::MAX];
        self.to.recv(&mut arrived).ok().map(|_| arrived[0])
    }

    /// Sends a datagram into a cut, and waits until it `is_dropped` or has arrived. On a busy machine the
    /// kernel may take its time, and the cut must not be healed before.
    pub fn send_into_cut<E>(
        &self,
        number: u8,
        mut is_dropped: impl FnMut() -> Result<bool, E>,
    ) -> Result<(), E> {
        self.send(number);
        let deadline = Instant::now() + TIMEOUT;
        while !is_dropped()? && !self.has_arrived() && Instant::now() < deadline {}
        Ok(())
    }

    fn send(&self, number: u8) {
        // A datagram that cannot be sent does not arrive, and only that matters.
        let _unsent = self.from.send_to(&[number], self.target);
    }

    /// Returns whether a datagram waits to be received.
    fn has_arrived(&self) -> bool {
        let waits = self.to.set_nonblocking(true).and_then(|()| self.to.peek(&mut [0])).is_ok();
        waits | self.to.set_nonblocking(false).is_err()
    }
}
