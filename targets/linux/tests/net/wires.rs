//! Machines with open sockets, and the datagrams that arrive there.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tribunal_linux::net::{MachinePair, VirtualNetwork};

/// A network of machines, each with an IPv4 and an IPv6 socket.
pub struct Wires {
    pub network: VirtualNetwork,
    four: Vec<UdpSocket>,
    six: Vec<UdpSocket>,
}

/// Long enough for a frame to arrive on a busy machine.
const SOON: Duration = Duration::from_millis(400);
/// How long to wait for a frame that must arrive.
pub const PATIENCE: Duration = Duration::from_secs(10);

impl Wires {
    pub fn new(machines: usize) -> Wires {
        let network = VirtualNetwork::build(machines, 7).unwrap();
        let bind = |address: IpAddr, place: usize| {
            let open = || {
                let socket = UdpSocket::bind((address, 4000)).unwrap();
                socket.set_nonblocking(true).unwrap();
                socket
            };
            network.machines()[place].network.inside(open).unwrap()
        };
        let all = network.machines().iter().enumerate();
        let (four, six) = all
            .map(|(place, machine)| {
                (bind(machine.ipv4.into(), place), bind(machine.ipv6.unwrap().into(), place))
            })
            .unzip();
        let wires = Wires { network, four, six };
        // Every address is resolved first, so that only the datagrams of the test are counted later.
        let learnt =
            |_| reached(&wires.four, &wires.network.pairs()) == reached(&wires.six, &wires.network.pairs());
        assert!((0..5).any(learnt), "every machine reaches every other");
        assert_eq!(wires.reached(), wires.network.pairs());
        wires
    }

    /// Sends a datagram with this number.
    pub fn send(&self, (from, to): MachinePair, number: u32) {
        self.four[from].send_to(&number.to_be_bytes(), self.four[to].local_addr().unwrap()).unwrap();
    }

    /// Sends `count` datagrams with consecutive numbers. Returns the numbers that arrive until nothing has
    /// arrived for a while. They are received at the same time, because a receiver that does not read loses
    /// datagrams.
    pub fn send_many(&self, pair: MachinePair, count: u32) -> Vec<u32> {
        let mut arrived = Vec::new();
        for number in 0..count {
            self.send(pair, number);
            if number % 16 == 15 {
                sleep(Duration::from_millis(1));
                arrived.extend(std::iter::from_fn(|| receive(&self.four[pair.1])).map(|(number, _)| number));
            }
        }
        arrived.extend(self.receive(pair.1, usize::MAX, SOON));
        arrived
    }

    /// Like [`Wires::send_many`], for an impaired link. `met` returns how many frames have met the
    /// impairment. The sender waits for the thread that impairs them, which may stall for longer than
    /// [`SOON`], or until a buffer overflows.
    pub fn send_impaired(
        &mut self,
        pair: MachinePair,
        count: u32,
        met: impl Fn(&mut VirtualNetwork) -> u64,
    ) -> Vec<u32> {
        let mut arrived = Vec::new();
        let before = met(&mut self.network);
        for number in 0..count {
            self.send(pair, number);
            if number % 16 == 15 || number + 1 == count {
                let deadline = Instant::now() + PATIENCE;
                while met(&mut self.network) <= before + u64::from(number) {
                    assert!(Instant::now() < deadline, "not all datagrams up to {number} met the impairment");
                    sleep(Duration::from_millis(1));
                }
                arrived.extend(std::iter::from_fn(|| receive(&self.four[pair.1])).map(|(number, _)| number));
            }
        }
        arrived.extend(self.receive(pair.1, usize::MAX, SOON));
        arrived
    }

    /// Returns the numbers that arrive until there are `count`, or nothing has arrived for `patience`.
    pub fn receive(&self, at: usize, count: usize, patience: Duration) -> Vec<u32> {
        let mut numbers = Vec::new();
        let mut last = Instant::now();
        while numbers.len() < count {
            // Checked first, so that what has arrived during a stall is still read.
            let is_over = last.elapsed() >= patience;
            match receive(&self.four[at]) {
                Some((number, _)) => {
                    numbers.push(number);
                    last = Instant::now();
                }
                None if is_over => break,
                None => sleep(Duration::from_millis(1)),
            }
        }
        numbers
    }

    /// Returns the pairs of machines that can communicate. Panics if IPv4 and IPv6 differ.
    pub fn reached(&self) -> Vec<MachinePair> {
        let four = reached(&self.four, &self.network.pairs());
        assert_eq!(four, reached(&self.six, &self.network.pairs()), "IPv4 and IPv6 differ");
        four
    }
}

fn receive(socket: &UdpSocket) -> Option<(u32, SocketAddr)> {
    let mut number = [0; 4];
    let (length, from) = socket.recv_from(&mut number).ok()?;
    if length == 4 { Some((u32::from_be_bytes(number), from)) } else { None }
}

fn reached(sockets: &[UdpSocket], pairs: &[MachinePair]) -> Vec<MachinePair> {
    for (from, to) in pairs {
        let number = u32::try_from(*from).unwrap();
        // A datagram that cannot be sent does not arrive.
        let _sent = sockets[*from].send_to(&number.to_be_bytes(), sockets[*to].local_addr().unwrap());
    }
    let mut reached = Vec::new();
    let mut last = Instant::now();
    let mut is_over = false;
    while reached.len() < pairs.len() && !is_over {
        is_over = last.elapsed() >= SOON;
        for (to, socket) in sockets.iter().enumerate() {
            while let Some((from, _)) = receive(socket) {
                reached.push((from as usize, to));
                last = Instant::now();
            }
        }
        sleep(Duration::from_millis(1));
    }
    reached.sort_unstable();
    reached
}
