//! Requests the status of nodes from their supervisors.

use linux::virtual_time::is_inside;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// The open connections to control ports. Only those in the simulator are kept, where a new one costs as
/// much as two operations. Elsewhere a relay or a fault may break one without notice.
#[derive(Default)]
pub struct StatusConnections(Mutex<BTreeMap<SocketAddr, BufReader<TcpStream>>>);

impl StatusConnections {
    /// Returns the line with the status; `None` if the supervisor cannot be reached. A request that is given
    /// up closes its connection, so no later one gets its answer.
    pub async fn request(&self, address: SocketAddr) -> Option<String> {
        let open = self.0.lock().remove(&address);
        if let Some(mut stream) = open
            && stream.write_all(b"\n").await.is_ok()
            && let Some(line) = self.receive(address, stream).await
        {
            return Some(line);
        }
        let stream = TcpStream::connect(address).await.ok()?;
        self.receive(address, BufReader::new(stream)).await
    }

    async fn receive(&self, address: SocketAddr, mut stream: BufReader<TcpStream>) -> Option<String> {
        let line = (&mut stream).lines().next_line().await.ok()??;
        if is_inside() {
            self.0.lock().insert(address, stream);
        }
        Some(line)
    }
}
