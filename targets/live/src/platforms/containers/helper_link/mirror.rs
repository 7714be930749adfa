//! Lets programs of this machine reach containers in another network, by port forwarding.
//!
//! Each destination in that network, such as the container of a node, has a *slot*: a number, which for a
//! node is the node's number. The slot gets the loopback address `127.x.y.SLOT`, where `x.y` identifies the
//! run. A thread accepts the connections at each opened port of that address, and forwards them through the
//! helper to the current destination of the slot.

use super::Helper;
use super::streams::{Streams, reset_on_close};
use nix::sys::socket::{Shutdown, shutdown};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;
use std::time::Duration;

/// The loopback addresses of one run. Their ports are closed when this is dropped.
pub struct Mirror {
    streams: Arc<Streams>,
    /// The two bytes in the middle of the addresses.
    network: [u8; 2],
    /// The current destination of each slot.
    destinations: Arc<Mutex<BTreeMap<u8, IpAddr>>>,
    /// The listeners, by their slot and the port of the destination to which they forward.
    listeners: Mutex<BTreeMap<(u8, u16), Arc<TcpListener>>>,
}

impl Mirror {
    pub fn new(helper: &Helper) -> Mirror {
        static RUNS: AtomicU16 = AtomicU16::new(0);
        // Simultaneous runs should get different addresses. Adding 257 changes both bytes.
        let number = (std::process::id() as u16).wrapping_add(RUNS.fetch_add(257, Ordering::Relaxed));
        // The second byte of the addresses is kept from 128 to 254, so that none is 127.0.0.1 or the
        // broadcast address.
        let network = (number | 0x8000).min(0xfeff).to_be_bytes();
        Mirror {
            streams: Arc::clone(&helper.shared.streams),
            network,
            destinations: Arc::default(),
            listeners: Mutex::default(),
        }
    }

    /// Forwards new connections for a slot to this address. With `None`, they are reset.
    pub fn set_destination(&self, slot: u8, to: Option<IpAddr>) {
        let mut destinations = self.destinations.lock();
        match to {
            Some(address) => destinations.insert(slot, address),
            None => destinations.remove(&slot),
        };
    }

    /// Forwards these ports of a slot under the same numbers. Returns the address for commands, and a reason
    /// for each port that they cannot use.
    pub fn forward_ports(&self, slot: u8, ports: &BTreeSet<u16>) -> (IpAddr, Vec<String>) {
        let mut failures = Vec::new();
        for &port in ports {
            if let Err(error) = self.listen(slot, port, port) {
                failures.push((port, error.kind()));
            }
        }

        // If a port is in use, a local program that listens on all addresses would get the connections for
        // the slot. So commands get a multicast address instead, to which TCP never connects.
        if let Some((port, _)) = failures.iter().find(|(_, kind)| *kind == ErrorKind::AddrInUse) {
            let nowhere = Ipv4Addr::new(224, 0, 0, slot);
            let reason = format!("at any port, because the port {port} is in use on this machine");
            return (nowhere.into(), vec![reason]);
        }

        let reasons = failures.iter().map(|(port, kind)| format!("at the port {port} ({kind})"));
        (self.address(slot).into(), reasons.collect())
    }

    /// Returns an address of this machine that leads to a port of a slot.
    pub fn local_address(&self, slot: u8, port: u16) -> io::Result<SocketAddr> {
        self.listen(slot, 0, port)
    }

    fn address(&self, slot: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, self.network[0], self.network[1], slot)
    }

    /// Forwards `port` of a slot's loopback address (0 for any free one) to the port `to` of its destination.
    /// If some port leads there already, returns that one instead.
    fn listen(&self, slot: u8, port: u16, to: u16) -> io::Result<SocketAddr> {
        let mut listeners = self.listeners.lock();
        if let Some(listener) = listeners.get(&(slot, to)) {
            return listener.local_addr();
        }

        let listener = Arc::new(TcpListener::bind((self.address(slot), port))?);
        let accepting = Arc::clone(&listener);
        let streams = Arc::clone(&self.streams);
        let destinations = Arc::clone(&self.destinations);
        thread::Builder::new().spawn(move || {
            loop {
                match accepting.accept() {
                    Ok((socket, _)) => {
                        let address = destinations.lock().get(&slot).copied();
                        match address {
                            Some(address) => streams.forward(socket, SocketAddr::new(address, to)),
                            None => reset_on_close(&socket),
                        }
                    }
                    // The listener is shut down.
                    Err(error) if error.kind() == ErrorKind::InvalidInput => return,
                    Err(_) => thread::sleep(Duration::from_millis(10)),
                }
            }
        })?;
        listeners.entry((slot, to)).or_insert(listener).local_addr()
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        for listener in self.listeners.get_mut().values() {
            let _closed = shutdown(listener.as_raw_fd(), Shutdown::Both);
        }
    }
}
