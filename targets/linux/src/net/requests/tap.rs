//! Passes the TCP segments of a server through a [`Tamperer`], in the server's network namespace.
//!
//! ```text
//! table inet tribunal-tap-QUEUE {
//!   chain requests { type filter hook input; tcp dport PORT queue }
//!   chain replies { type filter hook output; tcp sport PORT queue } }
//! ```
//! The kernel removes the table and the queue when this process ends, however it does.

use super::tamperer::{Segment, SegmentKind, Tamperer, Verdict};
use super::tcp_packet::{ACK, FIN, RST, SYN, TcpPacket};
use crate::net::impaired::packet::wait;
use crate::net::impaired::queue::{LONGEST, Packet, Queue};
use crate::net::namespace::Namespace;
use crate::net::netlink::{NetError, Socket};
use crate::net::table::{Chain, Comparison, Family, Header, Hook, Rule, Table};
use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

/// After the chains of other faults, so that it sees no request which they drop.
const PRIORITY: i32 = 300;

/// A fault of requests at one server. It ends when this is dropped.
#[derive(Debug)]
pub struct RequestTap {
    /// The thread ends when this is closed.
    alive: Option<UnixStream>,
    thread: Option<JoinHandle<()>>,
}

/// What the thread works with. The table comes first, so that no rule outlasts the queue.
struct Worker {
    _table: Table,
    queue: Arc<Queue>,
    server: (BTreeSet<Ipv4Addr>, BTreeSet<u16>),
    tamperer: Arc<Mutex<Tamperer>>,
    begun: Instant,
    /// The packets that wait, each with the end of its delay.
    held: Vec<(Instant, Packet)>,
}

impl RequestTap {
    /// Checks that the kernel has what a tap needs. A process that may not create a network namespace to try it learns nothing.
    ///
    /// # Errors
    /// If it lacks something.
    pub fn check_support() -> Result<(), NetError> {
        let Ok(network) = Namespace::create() else { return Ok(()) };
        table(&network, &BTreeSet::from([1]), Queue::open(&network)?.number).map(drop)
    }

    /// Begins the fault at the server with these addresses and ports. Several servers may share the tamperer.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn install(
        network: &Namespace,
        server: (BTreeSet<Ipv4Addr>, BTreeSet<u16>),
        tamperer: Arc<Mutex<Tamperer>>,
        begun: Instant,
    ) -> Result<RequestTap, NetError> {
        let queue = Arc::new(Queue::open(network)?);
        let table = table(network, &server.1, queue.number)?;

        let worker = Worker { _table: table, queue, server, tamperer, begun, held: Vec::new() };
        let start = || {
            let (alive, ended) = UnixStream::pair()?;
            let thread = std::thread::Builder::new()
                .name("request tap".to_owned())
                .spawn(move || worker.run(&ended))?;
            Ok(RequestTap { alive: Some(alive), thread: Some(thread) })
        };
        start().map_err(|error: io::Error| NetError::new("start a thread for a fault of requests", error))
    }
}

impl Drop for RequestTap {
    fn drop(&mut self) {
        self.alive = None;
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

fn table(network: &Namespace, ports: &BTreeSet<u16>, queue: u16) -> Result<Table, NetError> {
    // Kernels support one of two expressions for a queue, or both.
    table_with(network, ports, queue, Rule::queue)
        .or_else(|_| table_with(network, ports, queue, Rule::queue_as_iptables))
}

fn table_with(
    network: &Namespace,
    ports: &BTreeSet<u16>,
    queue: u16,
    lead: fn(Rule, u16) -> Rule,
) -> Result<Table, NetError> {
    let chain = |name, hook, offset| {
        let rule = |port: &u16| {
            let tcp =
                Rule::new(format!("for the port {port}")).only_tcp().load_bytes(Header::Transport, offset, 2);
            lead(tcp.only_if(Comparison::Equal, &port.to_be_bytes()), queue)
        };
        Chain { name, hook, priority: PRIORITY, rules: ports.iter().map(rule).collect() }
    };

    let socket = network.inside(|| Socket::open(libc::NETLINK_NETFILTER)).and_then(|socket| socket);
    let socket = socket.map_err(|error| NetError::new("open a netlink socket for nftables", error))?;
    let mut table = Table::new(socket, Family::Inet, &format!("tribunal-tap-{queue}"));
    table.make(&[], vec![chain("requests", Hook::Input, 2), chain("replies", Hook::Output, 0)])?;
    Ok(table)
}

impl Worker {
    /// Handles packets until `ended` is closed at its other end. TCP sends again whatever an error loses here.
    fn run(mut self, ended: &UnixStream) {
        let mut buffer = vec![0; LONGEST];
        loop {
            let limit = self.held.iter().map(|(due, _)| due.saturating_duration_since(Instant::now())).min();
            let is_over = wait(&[ended.as_fd(), self.queue.as_fd()], limit).is_ok_and(|ready| ready[0]);
            // A busy server must not keep its fault from ending.
            for _ in 0..1_000 {
                let Ok(Some(packet)) = self.queue.next(&mut buffer) else { break };
                let _lost = self.handle(packet);
            }

            let now = Instant::now();
            self.held
                .extract_if(.., |(due, _)| is_over || *due <= now)
                .for_each(|(_, packet)| drop(packet.deliver()));
            if is_over {
                return;
            }
        }
    }

    fn handle(&mut self, mut packet: Packet) -> io::Result<()> {
        let Some(tcp) = TcpPacket::parse(packet.bytes()) else { return packet.deliver() };
        let (addresses, ports) = &self.server;
        let is_for_server = addresses.contains(tcp.to.ip()) && ports.contains(&tcp.to.port());
        let (caller, server) = if is_for_server { (tcp.from, tcp.to) } else { (tcp.to, tcp.from) };

        let kinds = [(RST, SegmentKind::Reset), (SYN, SegmentKind::Connect), (FIN, SegmentKind::End)];
        let kind = kinds
            .into_iter()
            .find(|(flag, _)| tcp.flags & flag != 0)
            .map_or(SegmentKind::Other, |(_, kind)| kind);
        let segment = Segment { caller, server, is_for_server, kind, position: tcp.sequence, data: tcp.data };
        let verdict = self
            .tamperer
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .decide(segment, self.begun.elapsed());

        let reset = TcpPacket { flags: RST | ACK, data: &[], ..tcp };
        let (changed, response) = match &verdict {
            Verdict::Pass => return packet.deliver(),
            Verdict::Drop => return Ok(()),
            Verdict::Hold(time) => {
                self.held.push((Instant::now() + *time, packet));
                return Ok(());
            }
            Verdict::Reset => (reset, Some(tcp.response(RST | ACK, &[]))),
            Verdict::Cut(length) => (TcpPacket { flags: FIN | ACK, data: &tcp.data[..*length], ..tcp }, None),
            Verdict::Answer(bytes) => (reset, Some(tcp.response(FIN | ACK, bytes))),
        };

        let (changed, response) = (changed.to_bytes(), response.map(TcpPacket::to_bytes));
        packet.replace(changed);
        packet.deliver()?;
        response.map_or(Ok(()), |response| self.queue.send(&response))
    }
}
