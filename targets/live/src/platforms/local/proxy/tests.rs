//! Tests proxies on real sockets. Only received data, counters and minimum delays are checked, because exact
//! times vary.

use super::*;
use crate::link::LinkCounts;
use history::{LinkFault, Rng};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

/// A server that forwards every byte it reads to the test.
struct Server {
    address: SocketAddr,
    received: mpsc::UnboundedReceiver<u8>,
    task: AbortHandle,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn server(answers: bool) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, received) = mpsc::unbounded_channel();
    let task = tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let sender = sender.clone();
            connections.spawn(async move {
                while let Ok(byte) = stream.read_u8().await {
                    sender.send(byte).unwrap();
                    if answers {
                        stream.write_all(&[byte + 100]).await.unwrap();
                    }
                }
            });
        }
    });
    Server { address, received, task: task.abort_handle() }
}

struct Bench {
    server: Server,
    address: watch::Sender<Option<SocketAddr>>,
    forth: Arc<ProxiedLink>,
    back: Arc<ProxiedLink>,
    proxy: Proxy,
}

impl Bench {
    async fn new(framing: Framing) -> Bench {
        let server = server(framing == Framing::Opaque).await;
        let (address, to) = watch::channel(Some(server.address));
        let link = |seed| Arc::new(ProxiedLink::new(framing, Rng::new(seed)));
        let forth = link(1);
        let back = link(2);
        let proxy = open(to, Arc::clone(&forth), Arc::clone(&back)).unwrap();
        Bench { server, address, forth, back, proxy }
    }

    async fn dial(&self) -> TcpStream {
        TcpStream::connect(self.proxy.address).await.unwrap()
    }

    fn impairment(&self, impairment: LinkFault) {
        self.forth.change(|condition| condition.impairment = impairment);
    }

    fn cut(&self, cut: bool) {
        self.forth.change(|condition| condition.cut = cut);
    }

    /// Returns the next `count` messages, without their length prefixes.
    async fn messages(&mut self, count: usize) -> Vec<u8> {
        let mut messages = Vec::new();
        for _ in 0..count {
            let mut frame = [0; 5];
            for byte in &mut frame {
                *byte = with_timeout(self.server.received.recv()).await.unwrap();
            }
            assert_eq!(frame[..4], [0, 0, 0, 1], "a garbled frame");
            messages.push(frame[4]);
        }
        messages
    }

    async fn until(&self, done: impl Fn(LinkCounts) -> bool) {
        with_timeout(async {
            while !done(self.forth.counts()) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
    }
}

async fn with_timeout<T>(what: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(5), what).await.expect("timed out")
}

async fn send_messages(stream: &mut TcpStream, messages: std::ops::Range<u8>) {
    for message in messages {
        stream.write_all(&[0, 0, 0, 1, message]).await.unwrap();
    }
}

#[tokio::test]
async fn messages_arrive_in_order_even_when_their_bytes_come_one_by_one() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    let mut stream = bench.dial().await;
    stream.set_nodelay(true).unwrap();
    for byte in [0, 0, 0, 1, 7, 0, 0, 0, 1, 8] {
        stream.write_all(&[byte]).await.unwrap();
        tokio::task::yield_now().await;
    }
    send_messages(&mut stream, 9..12).await;
    assert_eq!(bench.messages(5).await, [7, 8, 9, 10, 11]);
    assert_eq!(bench.forth.counts(), LinkCounts { passed: 5, bytes: 25, ..LinkCounts::default() });
}

#[tokio::test]
async fn a_cut_drops_whole_messages_on_old_and_new_connections_and_closes_none() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    let mut old = bench.dial().await;
    send_messages(&mut old, 0..1).await;
    assert_eq!(bench.messages(1).await, [0]);
    bench.cut(true);
    // A message that is in transit when the link is repaired is either lost or delivered as a whole.
    send_messages(&mut old, 1..3).await;
    old.write_all(&[0, 0, 0]).await.unwrap();
    let mut new = bench.dial().await;
    send_messages(&mut new, 3..5).await;
    bench.until(|counts| counts.dropped == 4).await;
    bench.cut(false);
    old.write_all(&[1, 5]).await.unwrap();
    assert_eq!(bench.messages(1).await, [5]);
    send_messages(&mut new, 6..7).await;
    assert_eq!(bench.messages(1).await, [6]);
    assert_eq!(bench.forth.counts().passed, 3);
}

#[tokio::test]
async fn a_cut_of_an_opaque_link_is_one_way_and_keeps_the_bytes() {
    let mut bench = Bench::new(Framing::Opaque).await;
    let mut stream = bench.dial().await;
    stream.write_all(&[1]).await.unwrap();
    assert_eq!(with_timeout(stream.read_u8()).await.unwrap(), 101);

    bench.back.change(|condition| condition.cut = true);
    stream.write_all(&[2]).await.unwrap();
    assert_eq!(
        [with_timeout(bench.server.received.recv()).await, with_timeout(bench.server.received.recv()).await],
        [Some(1), Some(2)]
    );
    let silence = timeout(Duration::from_millis(50), stream.read_u8()).await;
    assert!(silence.is_err(), "the answer came through a cut link");
    bench.back.change(|condition| condition.cut = false);
    assert_eq!(with_timeout(stream.read_u8()).await.unwrap(), 102);

    bench.cut(true);
    stream.write_all(&[3]).await.unwrap();
    bench.until(|counts| counts.held == 1).await;
    assert!(bench.server.received.try_recv().is_err());
    bench.cut(false);
    assert_eq!(with_timeout(stream.read_u8()).await.unwrap(), 103);
}

#[tokio::test]
async fn the_end_of_a_connection_does_not_pass_a_cut_link() {
    for framing in [Framing::Opaque, Framing::LengthPrefixed] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (_address, to) = watch::channel(Some(listener.local_addr().unwrap()));
        let link = |seed| Arc::new(ProxiedLink::new(framing, Rng::new(seed)));
        let forth = link(1);
        let back = link(2);
        let proxy = open(to, Arc::clone(&forth), back).unwrap();
        let mut sender = TcpStream::connect(proxy.address).await.unwrap();
        send_messages(&mut sender, 7..8).await;
        let (mut receiver, _) = with_timeout(listener.accept()).await.unwrap();
        with_timeout(receiver.read_exact(&mut [0; 5])).await.unwrap();
        forth.change(|condition| condition.cut = true);
        drop(sender);
        let silence = timeout(Duration::from_millis(50), receiver.read(&mut [0])).await;
        assert!(silence.is_err(), "{framing:?}: the receiver noticed it through a cut link");
        forth.change(|condition| condition.cut = false);
        assert_eq!(with_timeout(receiver.read(&mut [0])).await.unwrap(), 0);
    }
}

#[tokio::test]
async fn delayed_messages_arrive_late_and_in_order() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    bench.impairment(LinkFault { delay_ms: 60, jitter_ms: 20, ..LinkFault::default() });
    let begin = std::time::Instant::now();
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 0..20).await;
    assert_eq!(bench.messages(20).await, (0..20).collect::<Vec<u8>>());
    assert!(begin.elapsed() >= Duration::from_millis(60));
    assert_eq!(bench.forth.counts().delayed, 20);
}

#[tokio::test]
async fn messages_are_lost_duplicated_and_reordered_but_never_garbled() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    bench.impairment(LinkFault { loss: 200, duplicate: 200, reorder: 200, ..LinkFault::default() });
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 0..100).await;
    bench.until(|counts| counts.met == 100).await;
    bench.impairment(LinkFault::default());
    let counts = bench.forth.counts();
    let mut arrived = Vec::new();
    for _ in 0..100 - counts.lost + counts.duplicated {
        arrived.extend(bench.messages(1).await);
    }
    assert!(counts.lost > 0 && counts.duplicated > 0 && counts.reordered > 0, "{counts:?}");
    assert!(!arrived.is_sorted());
    arrived.sort_unstable();
    let twice = arrived.windows(2).filter(|pair| pair[0] == pair[1]).count() as u64;
    assert_eq!(twice, counts.duplicated);
    assert!(bench.server.received.try_recv().is_err());
}

#[tokio::test]
async fn held_messages_arrive_after_the_repair_even_if_the_sender_has_disconnected() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    bench.impairment(LinkFault { hold: true, ..LinkFault::default() });
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 0..5).await;
    drop(stream);
    bench.until(|counts| counts.held == 5).await;
    assert!(bench.server.received.try_recv().is_err());
    bench.impairment(LinkFault::default());
    assert_eq!(bench.messages(5).await, [0, 1, 2, 3, 4]);
}

#[tokio::test]
async fn a_bandwidth_limit_delays_messages() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    bench.impairment(LinkFault { bytes_per_second: 500, ..LinkFault::default() });
    let begin = std::time::Instant::now();
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 0..10).await;
    assert_eq!(bench.messages(10).await, (0..10).collect::<Vec<u8>>());
    assert!(begin.elapsed() >= Duration::from_millis(100), "50 bytes at 500 B/s");
}

#[tokio::test]
async fn a_proxy_follows_a_node_to_its_new_address_and_closes_connections_while_it_is_down() {
    let mut bench = Bench::new(Framing::LengthPrefixed).await;
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 0..1).await;
    assert_eq!(bench.messages(1).await, [0]);

    bench.address.send_replace(None);
    send_messages(&mut stream, 1..2).await;
    assert_eq!(
        with_timeout(stream.read(&mut [0])).await.unwrap_or(0),
        0,
        "the proxy should close the connection"
    );

    bench.server = server(false).await;
    bench.address.send_replace(Some(bench.server.address));
    let mut stream = bench.dial().await;
    send_messages(&mut stream, 2..3).await;
    assert_eq!(bench.messages(1).await, [2]);
    bench.server = server(false).await;
    bench.address.send_replace(Some(bench.server.address));
    send_messages(&mut stream, 3..4).await;
    assert_eq!(bench.messages(1).await, [3], "over a new connection of the proxy to the node");
}

#[tokio::test]
async fn a_dropped_proxy_leaves_no_port_and_no_connection() {
    let bench = Bench::new(Framing::LengthPrefixed).await;
    let mut stream = bench.dial().await;
    let address = bench.proxy.address;
    drop(bench);
    assert_eq!(with_timeout(stream.read(&mut [0])).await.unwrap_or(0), 0);
    // A child of another test holds the listening socket open until it has executed its program.
    with_timeout(async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}
