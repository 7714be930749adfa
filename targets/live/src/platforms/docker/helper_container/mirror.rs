//! Lets programs of this machine reach containers that are in another network. Each node gets a loopback address, whose ports lead to
//! those of its container through the helper.

use super::Helper;
use super::streams::Streams;
use history::NodeId;
use nix::sys::socket::{Shutdown, shutdown};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// The loopback addresses of one run. Their ports are closed when this is dropped.
pub struct Mirror {
    streams: Arc<Streams>,
    /// The two bytes in the middle of the addresses.
    network: [u8; 2],
    /// The listener for each address and port of a container.
    listeners: Mutex<BTreeMap<SocketAddr, Arc<TcpListener>>>,
}

impl Mirror {
    pub fn new(helper: &Helper) -> Mirror {
        static RUNS: AtomicU16 = AtomicU16::new(0);
        // Runs at the same time should differ, and none may get 127.0.0.1.
        let number = (std::process::id() as u16).wrapping_add(RUNS.fetch_add(257, Ordering::Relaxed));
        let network = (number | 0x8000).min(0xfeff).to_be_bytes();
        Mirror { streams: Arc::clone(&helper.shared.streams), network, listeners: Mutex::default() }
    }

    /// Opens the ports of a node's container under the same numbers. Returns the address for commands, and a reason for each port that
    /// they cannot use.
    pub fn show(&self, node: NodeId, container: IpAddr, ports: &BTreeSet<u16>) -> (IpAddr, Vec<String>) {
        let failure =
            |port: &u16| Some((*port, self.listen(node, *port, SocketAddr::new(container, *port)).err()?));
        let failures = Vec::from_iter(ports.iter().filter_map(failure));

        // A program that listens on all addresses would get what is meant for the node. TCP never connects to a multicast address.
        match failures.iter().find(|(_, error)| error.kind() == ErrorKind::AddrInUse) {
            Some((port, _)) => {
                let nowhere = Ipv4Addr::new(224, 0, 0, node.0 as u8);
                (
                    nowhere.into(),
                    vec![format!("at any port, because the port {port} is in use on this machine")],
                )
            }
            None => {
                let reason =
                    |(port, error): &(u16, io::Error)| format!("at the port {port} ({})", error.kind());
                (self.address(node).into(), failures.iter().map(reason).collect())
            }
        }
    }

    /// Returns an address of this machine that leads to an address and a port of a node's container.
    pub fn entrance(&self, node: NodeId, to: SocketAddr) -> io::Result<SocketAddr> {
        self.listen(node, 0, to)
    }

    fn address(&self, node: NodeId) -> Ipv4Addr {
        Ipv4Addr::new(127, self.network[0], self.network[1], node.0 as u8)
    }

    /// Listens at this port of the node's loopback address, unless some port leads to `to` already.
    fn listen(&self, node: NodeId, port: u16, to: SocketAddr) -> io::Result<SocketAddr> {
        let mut listeners = self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(listener) = listeners.get(&to) {
            return listener.local_addr();
        }

        let listener = Arc::new(TcpListener::bind((self.address(node), port))?);
        let (accepting, streams) = (Arc::clone(&listener), Arc::clone(&self.streams));
        thread::Builder::new().spawn(move || {
            loop {
                match accepting.accept() {
                    Ok((socket, _)) => streams.forward(socket, to),
                    // The listener is shut down.
                    Err(error) if error.kind() == ErrorKind::InvalidInput => return,
                    Err(_) => thread::sleep(Duration::from_millis(10)),
                }
            }
        })?;
        listeners.entry(to).or_insert(listener).local_addr()
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        for listener in self.listeners.get_mut().unwrap_or_else(PoisonError::into_inner).values() {
            let _closed = shutdown(listener.as_raw_fd(), Shutdown::Both);
        }
    }
}
