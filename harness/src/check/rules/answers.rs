//! Observes whether the nodes send anything to the machine of the clients while a suite runs.
//!
//! A raw socket that is connected to an address gets a copy of each packet from that address, and of no other
//! (raw(7)). It needs `CAP_NET_RAW` in the network namespace of the clients. In virtual time, the simulator
//! knows the packets.

use cluster::internal::Orchestration;
use linux::virtual_time::internal as world;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use protocols::rpc::NodeAddresses;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::PoisonError;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};
use systems::Variables;

/// How often the sockets are emptied. What does not fit into their buffers meanwhile is only more of the
/// same.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The largest number of packets that are read from one socket at a time.
const MAX_PACKETS: usize = 500;

/// The last answer of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<T> {
    At(T),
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

/// The packets of one node.
struct Tap {
    /// Raw sockets. The type only supplies `connect` and `recv`.
    sockets: Vec<UdpSocket>,
    /// The file in which the node announces the port for Tribunal's own requests, which may change with each
    /// start.
    ready: PathBuf,
    control_ports: BTreeSet<u16>,
}

/// Runs `work`, and returns its result and when a node last sent data meanwhile.
pub fn during<T>(variables: &Variables, work: impl FnOnce() -> T) -> (T, Answer<Instant>) {
    if world::is_inside() {
        let begin = Instant::now();
        return (work(), simulated_answer(begin));
    }

    let open = |node| Tap::open(node, variables);
    let Some(mut taps) = variables.nodes.iter().map(open).collect::<Option<Vec<Tap>>>() else {
        return (work(), Answer::Unobserved);
    };

    let (working, ended) = mpsc::channel::<()>();
    let listen = move || {
        let mut last = Answer::None;
        let mut goes_on = true;
        while goes_on {
            goes_on = ended.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout);
            for tap in &mut taps {
                if tap.has_data() {
                    last = Answer::At(Instant::now());
                }
            }
        }
        last
    };
    thread::scope(|scope| {
        let listener = scope.spawn(listen);
        let result = work();
        drop(working);
        (result, listener.join().unwrap_or(Answer::Unobserved))
    })
}

/// The same for pods, whose data passes through a relay.
pub fn of_pods<T>(pods: &Orchestration, work: impl FnOnce() -> T) -> (T, Answer<Instant>) {
    let begin = Instant::now();
    let result = work();
    let last = *pods.last_answer.lock().unwrap_or_else(PoisonError::into_inner);
    (result, last.filter(|last| *last >= begin).map_or(Answer::None, Answer::At))
}

/// Asks the simulator for the last answer since `begin`.
fn simulated_answer(begin: Instant) -> Answer<Instant> {
    let Ok(world::Answer::Ago(ago)) = world::Request::LastData.send() else { return Answer::Unobserved };
    let last = ago.and_then(|ago| Instant::now().checked_sub(ago));
    last.filter(|last| *last >= begin).map_or(Answer::None, Answer::At)
}

impl Tap {
    fn open(node: &systems::NodeVariables, variables: &Variables) -> Option<Tap> {
        let IpAddr::V4(ip) = node.ip else { return None };
        let open = |protocol| {
            let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
            let raw = UdpSocket::from(socket(AddressFamily::Inet, SockType::Raw, flags, protocol).ok()?);
            raw.connect((ip, 0)).ok()?;
            // Until it was connected, it got the packets of all senders.
            (0..MAX_PACKETS).try_for_each(|_| raw.recv(&mut [0]).ok().map(drop));
            Some(raw)
        };
        let sockets = vec![open(SockProtocol::Tcp)?, open(SockProtocol::Udp)?];

        let ready = variables.data_of(node).with_file_name("ready");
        let mut tap = Tap { sockets, ready, control_ports: BTreeSet::new() };
        tap.read_control_port();
        Some(tap)
    }

    fn read_control_port(&mut self) {
        let addresses =
            fs::read_to_string(&self.ready).ok().and_then(|text| text.parse::<NodeAddresses>().ok());
        self.control_ports.extend(addresses.map(|addresses| addresses.control.port()));
    }

    /// Returns whether the node has sent data since the last call, other than its status for Tribunal.
    fn has_data(&mut self) -> bool {
        // The longest headers of IP and TCP, and a byte of data.
        let mut packet = [0; 121];
        let mut ports = BTreeSet::new();
        for raw in &self.sockets {
            for _ in 0..MAX_PACKETS {
                match raw.recv(&mut packet) {
                    Ok(length) => ports.extend(source_port_of_data(&packet[..length])),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    // An error of ICMP that concerns another socket.
                    Err(_) => {}
                }
            }
        }

        if !ports.is_subset(&self.control_ports) {
            self.read_control_port();
        }
        !ports.is_subset(&self.control_ports)
    }
}

/// Returns the source port of an IPv4 packet with TCP or UDP; `None` if it has no data, as when a connection
/// is opened or refused.
fn source_port_of_data(packet: &[u8]) -> Option<u16> {
    let segment = packet.get(4 * usize::from(packet.first()? & 0xf)..)?;
    let is_tcp = *packet.get(9)? == SockProtocol::Tcp as u8;
    let header = if is_tcp { 4 * usize::from(segment.get(12)? >> 4) } else { 8 };
    segment.first_chunk().filter(|_| segment.len() > header).map(|port| u16::from_be_bytes(*port))
}
