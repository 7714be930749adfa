//! Observes whether the nodes send anything to the machine of the clients while a suite runs, and how they
//! answer its requests.
//!
//! A raw socket that is connected to an address gets a copy of each packet from that address, and of no other
//! (raw(7)). It needs `CAP_NET_RAW` in the network namespace of the clients. In virtual time, the simulator
//! knows the packets.

use cluster::Orchestration;
use linux::net::{Capture, Exchange};
use linux::virtual_time as world;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use protocols::rpc::NodeAddresses;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};
use systems::Variables;

/// How often the sockets are drained. Packets that overflow a buffer meanwhile are not needed, because only
/// the presence of data matters.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The largest number of packets that are read from one socket at a time.
const MAX_PACKETS: usize = 500;

/// When a node last sent data to the machine of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<T> {
    At(T),
    /// No node has sent data.
    None,
    /// Packets cannot be observed here.
    Unobserved,
}

impl<T> Answer<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Answer<U> {
        match self {
            Answer::At(time) => Answer::At(convert(time)),
            Answer::None => Answer::None,
            Answer::Unobserved => Answer::Unobserved,
        }
    }
}

/// Receives a copy of the TCP and UDP packets that one node sends to this machine.
struct Tap {
    ip: Ipv4Addr,
    /// Raw sockets. They are wrapped in `UdpSocket` only for its methods `connect` and `recv`.
    sockets: Vec<UdpSocket>,
    /// The file in which the node announces the port for Tribunal's own requests, which may change with each
    /// start.
    ready: PathBuf,
    /// All ports that the node has announced in `ready`. Packets from these ports are no answers to the
    /// suite.
    control_ports: BTreeSet<u16>,
}

/// What the machine of the clients has got from the nodes.
pub struct Observed {
    pub answer: Answer<Instant>,
    /// `None` if its requests cannot be observed.
    pub exchanges: Option<Vec<Exchange>>,
}

impl Observed {
    pub const NOTHING: Observed = Observed { answer: Answer::Unobserved, exchanges: None };
}

/// Runs `work`, and returns its result and what was observed meanwhile.
pub fn during<T>(variables: &Variables, work: impl FnOnce() -> T) -> (T, Observed) {
    if world::is_inside() {
        let begin = Instant::now();
        let observation = world::Request::Observe.send();
        let result = work();
        let exchanges = observation.ok().and_then(simulated_exchanges);
        return (result, Observed { answer: simulated_answer(begin), exchanges });
    }

    let taps: Option<Vec<Tap>> = variables.nodes.iter().map(|node| Tap::open(node, variables)).collect();
    let Some(mut taps) = taps else {
        return (work(), Observed::NOTHING);
    };
    let capture = Capture::open(taps.iter().map(|tap| tap.ip).collect());

    let has_ended = AtomicBool::new(false);
    let (working, ended) = mpsc::channel::<()>();
    let (result, answer, exchanges) = thread::scope(|scope| {
        let reader = scope.spawn(|| capture.ok()?.observe(&has_ended).ok());
        let listener = scope.spawn(|| {
            let answer = listen(&mut taps, ended);
            has_ended.store(true, Ordering::Relaxed);
            answer
        });
        let result = work();
        drop(working);
        (result, listener.join().unwrap_or(Answer::Unobserved), reader.join().ok().flatten())
    });

    let is_of_suite = |Exchange { server, .. }: &Exchange| {
        !taps.iter().any(|tap| tap.ip == *server.ip() && tap.control_ports.contains(&server.port()))
    };
    let exchanges = exchanges.map(|all| all.into_iter().filter(is_of_suite).collect());
    (result, Observed { answer, exchanges })
}

/// Empties the taps until the channel `ended` closes, and once more after that. Returns when one last had
/// data.
fn listen(taps: &mut [Tap], ended: mpsc::Receiver<()>) -> Answer<Instant> {
    let mut last = Answer::None;
    let mut goes_on = true;
    while goes_on {
        goes_on = ended.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout);
        for tap in &mut *taps {
            if tap.has_data() {
                last = Answer::At(Instant::now());
            }
        }
    }
    last
}

/// Like [`during`], for pods, whose data passes through a relay.
pub fn of_pods<T>(pods: &Orchestration, work: impl FnOnce() -> T) -> (T, Observed) {
    let begin = Instant::now();
    let result = work();
    let last = *pods.last_answer.lock();
    (result, Observed { answer: answer_since(begin, last), exchanges: None })
}

/// Asks the simulator for the exchanges of an observation that it has begun with this answer.
fn simulated_exchanges(observation: world::Answer) -> Option<Vec<Exchange>> {
    let world::Answer::Count(number) = observation else { return None };
    let mut all = Vec::new();
    loop {
        match world::Request::TakeExchanges(number).send() {
            Ok(world::Answer::Exchanges(batch)) if batch.is_empty() => return Some(all),
            Ok(world::Answer::Exchanges(batch)) => all.extend(batch),
            _ => return None,
        }
    }
}

/// Asks the simulator for the last answer since `begin`.
fn simulated_answer(begin: Instant) -> Answer<Instant> {
    let Ok(world::Answer::Ago(ago)) = world::Request::LastData.send() else { return Answer::Unobserved };
    let last = ago.and_then(|ago| Instant::now().checked_sub(ago));
    answer_since(begin, last)
}

fn answer_since(begin: Instant, last: Option<Instant>) -> Answer<Instant> {
    match last {
        Some(last) if last >= begin => Answer::At(last),
        _ => Answer::None,
    }
}

/// Opens a raw socket that gets the packets of one protocol from this address.
fn raw_socket(ip: Ipv4Addr, protocol: SockProtocol) -> Option<UdpSocket> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let raw = UdpSocket::from(socket(AddressFamily::Inet, SockType::Raw, flags, protocol).ok()?);
    raw.connect((ip, 0)).ok()?;

    // Until it was connected, it got the packets of all senders. These are discarded.
    for _ in 0..MAX_PACKETS {
        if raw.recv(&mut [0]).is_err() {
            break;
        }
    }
    Some(raw)
}

impl Tap {
    fn open(node: &systems::NodeVariables, variables: &Variables) -> Option<Tap> {
        let IpAddr::V4(ip) = node.ip else { return None };
        let sockets = vec![raw_socket(ip, SockProtocol::Tcp)?, raw_socket(ip, SockProtocol::Udp)?];

        let ready = variables.data_of(node).with_file_name("ready");
        let mut tap = Tap { ip, sockets, ready, control_ports: BTreeSet::new() };
        tap.read_control_port();
        Some(tap)
    }

    fn read_control_port(&mut self) {
        if let Ok(text) = fs::read_to_string(&self.ready)
            && let Ok(addresses) = text.parse::<NodeAddresses>()
        {
            self.control_ports.insert(addresses.control.port());
        }
    }

    /// Returns whether the node has sent data since the last call, other than its status for Tribunal.
    fn has_data(&mut self) -> bool {
        // The IPv4 header and the TCP header have at most 60 bytes each. One more byte shows that there is
        // data.
        let mut packet = [0; 121];
        let mut ports = BTreeSet::new();
        for raw in &self.sockets {
            for _ in 0..MAX_PACKETS {
                match raw.recv(&mut packet) {
                    Ok(length) => {
                        if let Some(port) = source_port_of_data(&packet[..length]) {
                            ports.insert(port);
                        }
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    // An error of ICMP that concerns another socket.
                    Err(_) => {}
                }
            }
        }

        // An unknown port may be the control port of a node that was restarted.
        if !ports.is_subset(&self.control_ports) {
            self.read_control_port();
        }
        !ports.is_subset(&self.control_ports)
    }
}

/// Returns the source port of an IPv4 packet with TCP or UDP; `None` if it has no data, as when a connection
/// is opened or refused.
fn source_port_of_data(packet: &[u8]) -> Option<u16> {
    const PROTOCOL_OFFSET: usize = 9;
    const TCP_LENGTH_OFFSET: usize = 12;
    const UDP_HEADER: usize = 8;

    // IP and TCP give the lengths of their headers in four bits, as numbers of 32-bit words.
    let ip_header = 4 * usize::from(packet.first()? & 0xf);
    let segment = packet.get(ip_header..)?;
    let is_tcp = *packet.get(PROTOCOL_OFFSET)? == SockProtocol::Tcp as u8;
    let header = if is_tcp { 4 * usize::from(segment.get(TCP_LENGTH_OFFSET)? >> 4) } else { UDP_HEADER };
    if segment.len() <= header {
        return None;
    }
    Some(u16::from_be_bytes(*segment.first_chunk()?))
}
