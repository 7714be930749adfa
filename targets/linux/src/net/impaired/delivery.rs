//! The thread that delivers the traffic of impaired links: those that delay, lose or change packets.

use super::packet;
use parking_lot::Mutex;
use std::fmt::Debug;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The packets in transit over impaired links, those that delay, lose or change packets. A [`DeliveryThread`]
/// calls these methods to receive packets, and to send them when they are due.
pub trait Traffic: Send + 'static {
    /// The type of the sockets by which packets are received and sent.
    type Socket: AsFd + Debug + Send + Sync + 'static;

    /// Receives the packets that wait at `sockets[which]`, but not so many that the other sockets have to
    /// wait. `now` is when they were sent.
    fn admit(&mut self, sockets: &[Self::Socket], which: usize, now: Instant);

    /// Sends the packets that are due at `now`. What cannot be sent is lost, as it would be on a wire.
    fn deliver(&mut self, sockets: &[Self::Socket], now: Instant);

    /// Returns when the next packet will be due, if none arrives before; `None` if no packet is in transit,
    /// or all are held until the faults change.
    fn next_due(&self) -> Option<Instant>;
}

/// The thread that delivers the traffic of impaired links, those that delay, lose or change packets. It slows
/// down even links without faults, so it should run only while something is impaired. It ends when this is
/// dropped.
#[derive(Debug)]
pub struct DeliveryThread<T: Traffic> {
    shared: Arc<Shared<T>>,
    /// A byte written here makes the thread compute its next deadline again. A shutdown makes it exit.
    wake: UnixStream,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<T: Traffic> {
    traffic: Mutex<T>,
    sockets: Vec<T::Socket>,
}

impl<T: Traffic> DeliveryThread<T> {
    /// Starts the thread. It lets `traffic` receive packets whenever some arrive at one of `sockets`, and
    /// send them when they are due.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(traffic: T, sockets: Vec<T::Socket>) -> io::Result<DeliveryThread<T>> {
        let shared = Arc::new(Shared { traffic: Mutex::new(traffic), sockets });
        let (wake, woken) = UnixStream::pair()?;
        woken.set_nonblocking(true)?;
        let theirs = Arc::clone(&shared);
        let thread = thread::Builder::new().name("delivery".to_owned());
        let thread = thread.spawn(move || theirs.deliver(&woken))?;
        Ok(DeliveryThread { shared, wake, thread: Some(thread) })
    }

    /// Calls `change` with the traffic and its sockets, for example to change faults, and returns the result.
    /// The thread waits meanwhile.
    pub fn change<R>(&self, change: impl FnOnce(&mut T, &[T::Socket]) -> R) -> R {
        let result = change(&mut self.shared.traffic.lock(), &self.shared.sockets);
        // If the thread has ended, there is nothing to wake.
        let _ended = (&self.wake).write(&[1]);
        result
    }
}

impl<T: Traffic> Drop for DeliveryThread<T> {
    fn drop(&mut self) {
        let _ended = self.wake.shutdown(std::net::Shutdown::Both);
        // The thread never panics; if it did, it has ended all the same.
        if let Some(thread) = self.thread.take() {
            let _panicked = thread.join();
        }
    }
}

impl<T: Traffic> Shared<T> {
    /// Delivers traffic until the [`DeliveryThread`] is dropped.
    fn deliver(&self, mut woken: &UnixStream) {
        let mut all = vec![woken.as_fd()];
        all.extend(self.sockets.iter().map(AsFd::as_fd));
        loop {
            let alarm = self.traffic.lock().next_due();
            let limit = alarm.map(|alarm| alarm.saturating_duration_since(Instant::now()));
            let Ok(ready) = packet::wait(&all, limit) else {
                thread::sleep(Duration::from_millis(1));
                continue;
            };
            // Index 0 is the wake-up socket. Its end of file means that the thread has to exit.
            if ready[0] && woken.read(&mut [0; 64]).is_ok_and(|length| length == 0) {
                return;
            }
            for (which, _) in ready[1..].iter().enumerate().filter(|(_, ready)| **ready) {
                self.traffic.lock().admit(&self.sockets, which, Instant::now());
            }
            self.traffic.lock().deliver(&self.sockets, Instant::now());
        }
    }
}
