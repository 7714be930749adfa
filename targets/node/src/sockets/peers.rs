//! Connections between nodes. Each is used in one direction: the node that connects sends.

use super::{frames, listeners};
use crate::Peer;
use crate::any_protocol::{Decoder, Step};
use crate::event::{Event, EventSender};
use history::NodeId;
use nix::sys::socket::{setsockopt, sockopt};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The maximum number of messages that wait to be sent to one peer. Further messages are lost.
pub const MAX_QUEUED: usize = 1024;
/// The first and the longest pause before reconnecting. The pause doubles after each failed attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of frames that are sent in one write.
const FRAMES_PER_WRITE: usize = 64;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a connection may stay without acknowledgements before it is given up. By default TCP waits longer
/// after every retransmission, so that after a partition of a minute a peer would stay cut off for another
/// half a minute.
const ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the queued frames to a peer until the queue is closed, and reconnects whenever the connection fails.
/// Frames that were queued without a connection are discarded: the protocols tolerate lost messages and gain
/// nothing from late ones. `listen` is the address at which this node listens; it also connects from there,
/// so that firewall rules against the node match.
pub async fn deliver(listen: IpAddr, peer: Peer, mut queue: mpsc::Receiver<Vec<u8>>) {
    let mut pause = FIRST_PAUSE;
    while !(queue.is_closed() && queue.is_empty()) {
        let connected = timeout(CONNECT_TIMEOUT, connect(listen, peer.address)).await;
        match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => {
                tracing::info!("connected to {} at {}", peer.node, peer.address);
                match send(stream, &mut queue).await {
                    Ok(()) => return,
                    Err(error) => tracing::info!("lost the connection to {}: {error}", peer.node),
                }
                pause = FIRST_PAUSE;
            }
            Err(error) => tracing::debug!("cannot connect to {} at {}: {error}", peer.node, peer.address),
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
        while queue.try_recv().is_ok() {}
    }
}

/// Connects from the address at which this node listens. By default a machine with several addresses chooses
/// one of them, and a firewall rule against this node would not match it.
async fn connect(listen: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A loopback address reaches no other machine, and only a loopback address reaches a port that is
    // forwarded from this one.
    let reaches = listen.is_ipv4() == to.is_ipv4() && listen.is_loopback() == to.ip().is_loopback();
    if reaches && !listen.is_unspecified() {
        // The port is chosen on connecting, so that connections to several peers can share one.
        let _older_kernel = setsockopt(&socket, sockopt::IpBindAddressNoPort, &true);
        socket.bind(SocketAddr::new(listen, 0))?;
    }
    socket.connect(to).await
}

/// Sends frames until the queue is closed or the connection fails.
async fn send(stream: TcpStream, queue: &mut mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let millis = u32::try_from(ACK_TIMEOUT.as_millis()).expect("a second has 1000 ms");
    setsockopt(&stream, sockopt::TcpUserTimeout, &millis)?;
    let (mut from_peer, mut to_peer) = stream.into_split();
    let mut batch = Vec::new();
    let mut bytes = Vec::new();
    let mut unexpected = [0; 1];
    loop {
        tokio::select! {
            taken = queue.recv_many(&mut batch, FRAMES_PER_WRITE) => {
                if taken == 0 {
                    return to_peer.shutdown().await;
                }
                bytes.clear();
                for frame in batch.drain(..) {
                    bytes.extend_from_slice(&frame);
                }
                to_peer.write_all(&bytes).await?;
            }
            read = from_peer.read(&mut unexpected) => {
                return Err(match read {
                    Ok(0) => io::Error::other("the peer closed the connection"),
                    Ok(_) => io::Error::other("the peer sent data on a connection that only this node sends on"),
                    Err(error) => error,
                });
            }
        }
    }
}

/// Accepts connections from `nodes`, the nodes of the cluster, and puts their messages into `inbox`, the
/// event queue of this node; never returns.
pub async fn accept(listener: TcpListener, decode: Decoder, nodes: Vec<NodeId>, inbox: EventSender) {
    loop {
        let (stream, address) = listeners::accept(&listener).await;
        let nodes = nodes.clone();
        let inbox = inbox.clone();
        tokio::spawn(async move {
            if let Err(error) = read_messages(stream, decode, &nodes, inbox).await {
                tracing::info!("closed the connection of the peer at {address}: {error}");
            }
        });
    }
}

/// Reads the messages of one peer until it closes the connection or this node stops.
async fn read_messages(
    stream: TcpStream,
    decode: Decoder,
    nodes: &[NodeId],
    inbox: EventSender,
) -> io::Result<()> {
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    while let Some(envelope) = frames::read_with(&mut stream, decode).await? {
        let from = envelope.from;
        if !nodes.contains(&from) {
            return Err(io::Error::other(format!(
                "it claims to be {from}, which is not a node of this cluster"
            )));
        }
        if inbox.send(Event::Step(Step::Receive(envelope))).await.is_err() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    /// Returns the address that a peer sees if a node listens at `listen`.
    async fn seen(listen: IpAddr) -> IpAddr {
        // All of 127.0.0.0/8 belongs to the loopback interface, which prefers 127.0.0.1.
        let peer = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let _connection = connect(listen, peer.local_addr().unwrap()).await.unwrap();
        peer.accept().await.unwrap().1.ip()
    }

    #[tokio::test]
    async fn a_node_connects_from_the_address_at_which_it_listens() {
        let second = IpAddr::from([127, 0, 0, 2]);
        assert_eq!(seen(second).await, second);
        // These cannot be source addresses of a connection to the loopback interface, or are unspecified.
        for listen in ["0.0.0.0", "::", "::1", "192.0.2.1"] {
            assert_eq!(seen(listen.parse().unwrap()).await, Ipv4Addr::LOCALHOST, "{listen}");
        }
    }
}
