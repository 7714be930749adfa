//! The sockets on which a node listens, and the file that announces their addresses.

use crate::{NodeError, Ports};
use protocols::rpc::NodeAddresses;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Waits for the next connection, and returns it with the address of its other end. An error concerns only
/// one connection or is temporary (such as too many open files), so it is logged and accepting continues.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!("cannot accept a connection, and tries again: {error}");
                sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

/// The sockets on which a node listens.
#[derive(Debug)]
pub struct Listeners {
    /// The socket for connections from other nodes.
    pub peers: TcpListener,
    /// The socket for connections from clients.
    pub clients: TcpListener,
    /// The socket for control connections, by which the harness requests status reports and membership
    /// changes.
    pub control: TcpListener,
}

impl Listeners {
    /// Opens all three sockets on this address. A port of 0 lets the operating system choose.
    ///
    /// # Errors
    /// If the operating system refuses one.
    pub async fn open(address: IpAddr, ports: Ports) -> Result<Listeners, NodeError> {
        let open = async |port| {
            let opened = TcpListener::bind((address, port)).await;
            opened.map_err(NodeError::system(format!("listen on {}", SocketAddr::new(address, port))))
        };
        let peers = open(ports.peers).await?;
        let clients = open(ports.clients).await?;
        Ok(Listeners { peers, clients, control: open(ports.control).await? })
    }

    /// Writes the addresses of the sockets to the file `ready`, by which the harness finds them and detects
    /// that the node is ready. This is atomic: a reader sees all addresses or no file.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn announce(&self, ready: &Path) -> Result<(), NodeError> {
        self.write_addresses(ready).map_err(NodeError::system(format!("write {}", ready.display())))
    }

    fn write_addresses(&self, ready: &Path) -> std::io::Result<()> {
        let addresses = NodeAddresses {
            peers: self.peers.local_addr()?,
            clients: self.clients.local_addr()?,
            control: self.control.local_addr()?,
        };
        let draft = ready.with_extension("draft");
        std::fs::write(&draft, addresses.to_string())?;
        std::fs::rename(&draft, ready)
    }
}
