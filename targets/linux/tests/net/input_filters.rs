//! Faults of the packets that one machine receives, in a network that was created by something else.

use crate::machines::{connect, listen};
use crate::wires::{PATIENCE, Wires};
use history::LinkFault;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use tribunal_linux::net::{FrameCounts, InputFilter, Links, Namespace, VirtualNetwork};

/// Returns how many of `sent` datagrams from one machine arrive at this address of another.
fn arriving(network: &VirtualNetwork, from: usize, to: (usize, IpAddr), sent: usize) -> usize {
    arriving_within(network, from, to, sent, PATIENCE)
}

/// Like [`arriving`], but waits at most `patience` for each datagram.
fn arriving_within(
    network: &VirtualNetwork,
    from: usize,
    to: (usize, IpAddr),
    sent: usize,
    patience: Duration,
) -> usize {
    let inside = |place: usize, address: IpAddr| {
        let network: &Namespace = &network.machines()[place].network;
        network.inside(|| UdpSocket::bind((address, 0)).unwrap()).unwrap()
    };
    let sender = if to.1.is_ipv4() { "0.0.0.0" } else { "::" };
    let sender = inside(from, sender.parse().unwrap());
    let receiver = inside(to.0, to.1);
    receiver.set_read_timeout(Some(patience)).unwrap();
    for _ in 0..sent {
        sender.send_to(b"here I am", receiver.local_addr().unwrap()).unwrap();
    }
    (0..sent).take_while(|_| receiver.recv_from(&mut [0; 16]).is_ok()).count()
}

pub fn a_filter_cuts() {
    let network = VirtualNetwork::build(3, 7).unwrap();
    let mut filter = InputFilter::open(&network.machines()[0].network, "tribunal-gate").unwrap();
    let addresses = |place: usize| network.machines()[place].addresses().collect::<Vec<IpAddr>>();
    filter.start_counting(&addresses(1)).unwrap();
    filter.cut(&addresses(1)).unwrap();
    filter.cut(&addresses(1)).unwrap();
    for address in addresses(0) {
        let before = filter.dropped().unwrap();
        let arrived = arriving_within(&network, 1, (0, address), 20, Duration::from_millis(100));
        assert_eq!(arrived, 0, "{address}");
        let dropped = filter.dropped().unwrap() - before;
        assert!((20..30).contains(&dropped), "{dropped} of 20 to {address}");
        assert_eq!(arriving(&network, 2, (0, address), 20), 20, "other machines are not cut");
    }
    for address in addresses(1) {
        assert_eq!(arriving(&network, 0, (1, address), 20), 20, "the other direction is not cut");
    }
    let during = filter.dropped().unwrap();
    filter.heal(&addresses(1)).unwrap();
    filter.heal(&addresses(2)).unwrap();
    assert!(filter.dropped_by_address().unwrap().is_empty());
    let received = filter.received().unwrap();
    assert_eq!(received.keys().copied().collect::<Vec<_>>(), addresses(1));
    assert!(
        received.values().all(|traffic| traffic.packets == 0),
        "dropped packets are not counted as received: {received:?}"
    );
    for address in addresses(0) {
        assert_eq!(arriving(&network, 1, (0, address), 20), 20);
    }
    let received = filter.received().unwrap();
    assert!(received.values().all(|traffic| (20..30).contains(&traffic.packets)), "{received:?}");
    // Each datagram has at least the headers of IPv4 and UDP.
    assert!(received.values().all(|traffic| traffic.bytes >= 28 * traffic.packets), "{received:?}");
    assert_eq!(filter.dropped().unwrap(), during, "the count of dropped packets remains after the repair");
}

pub fn a_filter_is_removed() {
    let network = Namespace::create().unwrap();
    let filter = InputFilter::open(&network, "tribunal-gate").unwrap();
    let again = InputFilter::open(&network, "tribunal-gate").unwrap_err().to_string();
    assert!(again.contains("tribunal-gate"), "{again}");
    let list = || {
        let listed = network.inside(|| Command::new("nft").args(["list", "ruleset"]).output()).unwrap();
        // An ordinary user may not list the tables.
        (super::user() == 0).then(|| String::from_utf8(listed.expect("there is nft").stdout).unwrap())
    };
    if let Some(text) = list() {
        for words in ["table inet tribunal-gate", "type ipv4_addr", "ip saddr @cut4", "ip6 saddr @cut6"] {
            assert!(text.contains(words), "{text}");
        }
    }
    drop(filter);
    assert!(list().is_none_or(|text| text.is_empty()));
    InputFilter::open(&network, "tribunal-gate").unwrap();
}

/// An input filter in the second of two machines, which impairs packets from the first.
struct Bench {
    wires: Wires,
    filter: InputFilter,
    first: Vec<IpAddr>,
}

impl Bench {
    fn new() -> Bench {
        let wires = Wires::new(2);
        let mut filter = InputFilter::open(&wires.network.machines()[1].network, "tribunal-gate").unwrap();
        let first: Vec<IpAddr> = wires.network.machines()[0].addresses().collect();
        filter.start_counting(&first).unwrap();
        Bench { wires, filter, first }
    }

    fn impair(&mut self, impairment: LinkFault) {
        self.filter.impair(&self.first, impairment, 7).unwrap();
    }

    /// Sends datagrams while the filter impairs them, and returns the numbers that arrive.
    fn send_impaired(&mut self, count: u32) -> Vec<u32> {
        let Bench { wires, filter, first } = self;
        let met = || filter.impairment_counts().get(&first[0]).map_or(0, |counts| counts.met);
        wires.send_impaired((0, 1), count, |_| met())
    }

    /// Returns what happened to the packets that came over IPv4.
    fn counts(&self) -> FrameCounts {
        self.filter.impairment_counts().get(&self.first[0]).copied().unwrap_or_default()
    }
}

/// Returns how long a byte takes to come back over a TCP connection that is delayed in one direction.
fn round_trip(network: &VirtualNetwork, to: IpAddr) -> Duration {
    let listener = listen(&network.machines()[1].network, to);
    let (mut stream, mut peer) = connect(&network.machines()[0].network, &listener);
    let sent = Instant::now();
    stream.write_all(&[1]).unwrap();
    peer.read_exact(&mut [0]).unwrap();
    peer.write_all(&[2]).unwrap();
    stream.read_exact(&mut [0]).unwrap();
    sent.elapsed()
}

pub fn a_filter_delays() {
    let mut bench = Bench::new();
    bench.impair(LinkFault { delay_ms: 30, ..LinkFault::default() });
    for address in bench.wires.network.machines()[1].addresses().collect::<Vec<_>>() {
        let mut took: Vec<Duration> = (0..5).map(|_| round_trip(&bench.wires.network, address)).collect();
        took.sort();
        assert!(took[0] >= Duration::from_millis(30), "{address}: {took:?}");
    }
    let received = bench.filter.received().unwrap();
    let FrameCounts { met, passed, delayed, .. } = bench.counts();
    assert!(met >= 10 && delayed == met && passed <= met, "{:?}", bench.counts());
    assert_eq!(
        received[&bench.first[0]].packets, passed,
        "packets that were let through are counted as received"
    );
    bench.impair(LinkFault::default());
    let repaired = bench.counts();
    assert!(repaired.met >= met, "the counts remain: {repaired:?}");
    round_trip(&bench.wires.network, bench.wires.network.machines()[1].ipv4.into());
    assert_eq!(bench.counts().met, repaired.met, "no more packets are impaired");
}

pub fn a_filter_impairs_at_random() {
    let mut bench = Bench::new();
    bench.impair(LinkFault { loss: 300, duplicate: 200, ..LinkFault::default() });
    let arrived = bench.send_impaired(2000);
    let distinct = arrived.iter().collect::<BTreeSet<_>>().len() as u64;
    let FrameCounts { met, lost, duplicated, .. } = bench.counts();
    assert_eq!(met, 2000, "only IP packets pass here, and no ARP frames");
    assert!((500..=700).contains(&lost) && distinct == 2000 - lost, "{distinct} distinct, {lost} lost");
    assert!((200..=360).contains(&duplicated), "{duplicated} of 1400 at 20 %");
    assert_eq!(arrived.len() as u64 - distinct, duplicated);

    bench.impair(LinkFault { reorder: 200, ..LinkFault::default() });
    let arrived = bench.send_impaired(1000);
    let late = arrived.windows(2).filter(|pair| pair[1] < pair[0]).count() as u64;
    let reordered = bench.counts().reordered;
    assert!((100..=250).contains(&reordered) && late.abs_diff(reordered) <= 1, "{reordered}, {late} seen");
    assert_eq!(arrived.iter().collect::<BTreeSet<_>>().len(), 1000, "nothing is lost or duplicated");

    bench.impair(LinkFault { corrupt: 200, ..LinkFault::default() });
    let arrived = bench.send_impaired(1000).len() as u64;
    let corrupted = bench.counts().corrupted;
    assert!((120..=280).contains(&corrupted), "{corrupted} of 1000 at 20 %");
    assert!((1000 - arrived).abs_diff(corrupted) <= 3, "{arrived} arrived, {corrupted} corrupted");

    bench.impair(LinkFault { duplicate: 1000, ..LinkFault::default() });
    let six = bench.wires.network.machines()[1].ipv6.unwrap();
    assert_eq!(arriving(&bench.wires.network, 0, (1, six.into()), 10), 10);
    let six = bench.filter.impairment_counts()[&bench.first[1]];
    let received = bench.filter.received().unwrap()[&bench.first[1]].packets;
    assert!(six.duplicated >= 5 && received >= 10, "{received} were received, {six:?}");
}

pub fn a_filter_holds_and_cuts() {
    let mut bench = Bench::new();
    bench.impair(LinkFault { hold: true, ..LinkFault::default() });
    assert!(bench.send_impaired(20).is_empty());
    bench.impair(LinkFault::default());
    assert_eq!(bench.wires.receive(1, 20, PATIENCE), (0..20).collect::<Vec<u32>>());
    bench.impair(LinkFault { hold: true, ..LinkFault::default() });
    assert!(bench.send_impaired(20).is_empty());
    bench.filter.cut(&bench.first).unwrap();
    bench.impair(LinkFault::default());
    assert!(bench.wires.send_many((0, 1), 5).is_empty(), "packets in transit are lost when the link is cut");
    bench.filter.heal(&bench.first).unwrap();
    assert_eq!(bench.wires.send_many((0, 1), 5), [0, 1, 2, 3, 4]);

    // When the filter is dropped, the kernel drops the packets in its queue, and lets later packets in.
    bench.impair(LinkFault { hold: true, ..LinkFault::default() });
    bench.wires.send((0, 1), 6);
    let Bench { wires, filter, .. } = bench;
    drop(filter);
    let arrived = wires.send_many((0, 1), 5);
    assert!(arrived.ends_with(&[0, 1, 2, 3, 4]), "{arrived:?}");
}

pub fn a_filter_keeps_streams() {
    let mut bench = Bench::new();
    bench.impair(LinkFault { delay_ms: 2, loss: 10, duplicate: 20, reorder: 10, ..LinkFault::default() });
    let inside = |place: usize| -> &Namespace { &bench.wires.network.machines()[place].network };
    let four = bench.wires.network.machines()[1].ipv4;
    let listener = listen(inside(1), four.into());
    let address = listener.local_addr().unwrap();
    let mut stream = inside(0).inside(|| TcpStream::connect(address).unwrap()).unwrap();
    let sent: Vec<u8> = (0..1_000_000u32).flat_map(|number| number.to_le_bytes()).collect();
    let copy = sent.clone();
    let sender = thread::spawn(move || stream.write_all(&copy));
    let mut arrived = Vec::new();
    listener.accept().unwrap().0.read_to_end(&mut arrived).unwrap();
    sender.join().unwrap().unwrap();
    assert!(arrived == sent, "the data of a TCP stream arrives unchanged");
    let FrameCounts { lost, duplicated, .. } = bench.counts();
    assert!(lost > 5 && duplicated > 10, "{:?}", bench.counts());
}

pub fn a_filter_is_checked() {
    let network = Namespace::create().unwrap();
    network.inside(|| Links::here().unwrap().up("lo").unwrap()).unwrap();
    let mut filter = InputFilter::open(&network, "tribunal-gate").unwrap();
    filter.check_cut().unwrap();
    filter.check_delay().unwrap();
    // A network in which nothing arrives cannot show that a cut works.
    let unconnected = Namespace::create().unwrap();
    let why = InputFilter::open(&unconnected, "tribunal-gate").unwrap().check_cut().unwrap_err().to_string();
    assert!(why.contains("loopback"), "{why}");
}
