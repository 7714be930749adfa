//! The proxies through which all traffic between nodes, and between clients and nodes, goes.
//!
//! Between nodes there is one proxy for each ordered pair: `a` uses the proxy's address as `b`'s, and the
//! proxy forwards to the real address of `b`, which may change with every restart. If the stream can be split
//! into messages, each proxy carries one direction only, message by message. Otherwise it carries both
//! directions of the connections that `a` opens, chunk by chunk.

mod message_reader;
mod transit_queue;

use super::proxied_link::ProxiedLink;
use crate::platform::Proxy;
use bytes::Bytes;
use cluster::Framing;
use message_reader::MessageReader;
use std::future::Future;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};
use transit_queue::TransitQueue;

/// Receives the current address of a node; `None` while the node is down.
pub type AddressReceiver = watch::Receiver<Option<SocketAddr>>;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens a proxy that forwards connections to the node at `to`. `forth` has the faults of the traffic to that
/// node, and `back` those of its answers. Must be called within the asynchronous runtime.
///
/// # Errors
/// If the operating system provides no port.
pub fn open(to: AddressReceiver, forth: Arc<ProxiedLink>, back: Arc<ProxiedLink>) -> io::Result<Proxy> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let listener = TcpListener::from_std(listener)?;
    let task = tokio::spawn(accept(listener, to, forth, back)).abort_handle();
    Ok(Proxy { address, task })
}

async fn accept(listener: TcpListener, to: AddressReceiver, forth: Arc<ProxiedLink>, back: Arc<ProxiedLink>) {
    // Owned by this task, so that they end with it.
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_ended) = connections.join_next() => continue,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                // Most likely there are no file descriptors left; the next attempt may succeed.
                tracing::warn!("a proxy cannot accept a connection to a node, and tries again: {error}");
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            }
        };
        let to = to.clone();
        let forth = Arc::clone(&forth);
        let back = Arc::clone(&back);
        connections.spawn(async move {
            let carried = match forth.framing() {
                Framing::LengthPrefixed => carry_messages(stream, to, forth).await,
                Framing::Opaque => carry_streams(stream, &to, forth, back).await,
            };
            if let Err(error) = carried {
                tracing::debug!("a proxied connection ended: {error}");
            }
        });
    }
}

/// Carries messages in one direction. They are independent, so they can use another connection after the
/// receiver has restarted, and need none while the link is cut.
async fn carry_messages(stream: TcpStream, to: AddressReceiver, link: Arc<ProxiedLink>) -> io::Result<()> {
    let (source, _answers) = stream.into_split();
    let receiver = Receiver { to, stream: None };
    carry(MessageReader::new(source, Framing::LengthPrefixed), receiver, link).await
}

/// Carries both directions of a connection until both have ended or one has failed.
async fn carry_streams(
    stream: TcpStream,
    to: &AddressReceiver,
    forth: Arc<ProxiedLink>,
    back: Arc<ProxiedLink>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (from_caller, to_caller) = stream.into_split();
    let address = *to.borrow();
    let (from_node, to_node) = dial(address).await?.into_split();
    tokio::try_join!(
        carry(MessageReader::new(from_caller, Framing::Opaque), to_node, forth),
        carry(MessageReader::new(from_node, Framing::Opaque), to_caller, back),
    )?;
    Ok(())
}

async fn dial(to: Option<SocketAddr>) -> io::Result<TcpStream> {
    let to = to.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionRefused))?;
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(to)).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The receiving end of one direction.
trait Sink: Send {
    fn write(&mut self, bytes: &[u8]) -> impl Future<Output = io::Result<()>> + Send;
    fn finish(&mut self) -> impl Future<Output = io::Result<()>> + Send;
}

impl Sink for OwnedWriteHalf {
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes).await
    }

    async fn finish(&mut self) -> io::Result<()> {
        self.shutdown().await
    }
}

/// A receiver of messages. It is connected when the first one arrives, and again when its address has
/// changed.
struct Receiver {
    to: AddressReceiver,
    stream: Option<(SocketAddr, TcpStream)>,
}

impl Sink for Receiver {
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let now = *self.to.borrow();
        if self.stream.as_ref().map(|(address, _)| *address) != now {
            self.stream = None;
        }
        let Some(address) = now else { return Err(io::ErrorKind::ConnectionRefused.into()) };
        let (_, stream) = match &mut self.stream {
            Some(connection) => connection,
            unconnected => unconnected.insert((address, dial(now).await?)),
        };
        stream.write_all(bytes).await
    }

    async fn finish(&mut self) -> io::Result<()> {
        self.stream = None;
        Ok(())
    }
}

/// Carries one direction until its source has ended and everything was delivered. The end of the source is
/// not delivered either while a fault holds everything back: the receiver would notice the end of a process
/// that it cannot reach.
async fn carry(mut source: MessageReader, mut sink: impl Sink, link: Arc<ProxiedLink>) -> io::Result<()> {
    let mut queue = TransitQueue::new(&link);
    let mut changes = link.watch();
    let mut ended = false;
    let mut batch: Vec<Bytes> = Vec::new();
    let mut bytes = Vec::new();
    loop {
        // Deliver all messages that are due, in one write.
        batch.extend(std::iter::from_fn(|| queue.take_due(tokio::time::Instant::now(), &link)));
        if !batch.is_empty() {
            bytes.clear();
            for message in &batch {
                bytes.extend_from_slice(message);
            }
            sink.write(&bytes).await?;
            batch.clear();
        }
        let condition = link.condition();
        if ended && queue.is_empty() && !condition.cut && !condition.impairment.hold {
            return sink.finish().await;
        }
        // Wait for more input, a change of the faults, or the time at which the next message is due.
        let next_due = queue.next_due(condition);
        tokio::select! {
            received = source.next(), if !ended && queue.has_room(&link) => {
                let mut next = received.unwrap_or(None);
                ended = next.is_none();
                let now = tokio::time::Instant::now();
                while let Some(message) = next {
                    queue.admit(now, message, &link);
                    next = source.ready()?;
                }
            }
            _ = changes.changed() => {}
            () = sleep_until(next_due.unwrap_or_else(tokio::time::Instant::now)), if next_due.is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests;
