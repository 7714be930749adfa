//! Checks whether an [`InputFilter`] works in a network, with datagrams that this process sends to itself on
//! the loopback device.

use super::input_filter::InputFilter;
use super::links::Links;
use super::namespace::Namespace;
use history::LinkFault;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

/// How long a datagram may take on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The delay that the check applies: longer than a datagram takes by itself.
const DELAY_MS: u32 = 10;

/// Checks whether the packets that come into a network namespace, such as that of a container, can be dropped
/// and delayed on this machine. It uses a new namespace and leaves nothing behind.
///
/// # Errors
/// If they cannot: why.
pub fn check_input_filter() -> Result<(), String> {
    check_in_new_namespace().map_err(|why| format!("cannot filter packets in a network namespace: {why}"))
}

fn check_in_new_namespace() -> io::Result<()> {
    let network = Namespace::create()?;
    network.inside(|| Links::here()?.up("lo"))?.map_err(io::Error::other)?;
    let mut filter = InputFilter::open(&network, "tribunal-check").map_err(io::Error::other)?;
    filter.check_cut()?;
    filter.check_delay()
}

impl InputFilter {
    /// Checks that cuts work: cuts off an address that no other program uses, and sends a datagram from
    /// there, which must not arrive.
    ///
    /// # Errors
    /// If the kernel refuses, or the datagram arrives.
    pub fn check_cut(&mut self) -> io::Result<()> {
        let wire = Wire::on_loopback_of(self.network())?;
        wire.expect(0, "a datagram on the loopback device does not arrive")?;
        self.cut(&[wire.source]).map_err(io::Error::other)?;
        wire.send(1);
        // On a busy machine the kernel may take its time: the cut may only be healed after the datagram was
        // dropped.
        let deadline = Instant::now() + TIMEOUT;
        while self.dropped().map_err(io::Error::other)? == 0 && !wire.arrived()? && Instant::now() < deadline
        {
        }
        self.heal(&[wire.source]).map_err(io::Error::other)?;
        wire.expect(2, "the kernel accepts the nftables rules, but packets pass them all the same")
    }

    /// Checks that delays work: delays what comes from an address that no other program uses, and sends a
    /// datagram from there, which must arrive later.
    ///
    /// # Errors
    /// If the kernel refuses, as it does without nfnetlink_queue, or the datagram arrives at once or never.
    pub fn check_delay(&mut self) -> io::Result<()> {
        let wire = Wire::on_loopback_of(self.network())?;
        self.include_loopback();
        self.impair(&[wire.source], LinkFault { delay_ms: DELAY_MS, ..LinkFault::default() }, 0)
            .map_err(io::Error::other)?;
        let sent = Instant::now();
        wire.expect(0, "the kernel accepts a packet queue, but packets do not come out of it")?;
        if sent.elapsed() < Duration::from_millis(DELAY_MS.into()) {
            return Err(io::Error::other("the kernel accepts a packet queue, but packets bypass it"));
        }
        self.impair(&[wire.source], LinkFault::default(), 0).map_err(io::Error::other)
    }
}

/// Two sockets on the loopback device. The sender has its own address, so that nothing else is cut with it.
struct Wire {
    from: UdpSocket,
    to: UdpSocket,
    source: IpAddr,
    target: SocketAddr,
}

impl Wire {
    fn on_loopback_of(network: &Namespace) -> io::Result<Wire> {
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        // All of 127.0.0.0/8 belongs to the loopback device. Other programs rarely use addresses from
        // 127.64.0.0 on, and the PID keeps simultaneous checks apart.
        let source = IpAddr::from(Ipv4Addr::new(127, 64 | high, middle, low));
        let opened = network
            .inside(|| Ok((UdpSocket::bind((source, 0))?, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?)))
            .and_then(|opened| opened);
        let (from, to) = opened
            .map_err(|why| io::Error::new(why.kind(), format!("cannot use the loopback device: {why}")))?;
        to.set_read_timeout(Some(TIMEOUT))?;
        let target = to.local_addr()?;
        Ok(Wire { from, to, source, target })
    }

    fn send(&self, number: u8) {
        // A datagram that cannot be sent does not arrive, and only that matters.
        let _unsent = self.from.send_to(&[number], self.target);
    }

    /// Returns whether a datagram waits to be received.
    fn arrived(&self) -> io::Result<bool> {
        self.to.set_nonblocking(true)?;
        let waits = self.to.peek(&mut [0]).is_ok();
        self.to.set_nonblocking(false)?;
        Ok(waits)
    }

    /// Sends a datagram, which must be the next one that arrives.
    fn expect(&self, number: u8, otherwise: &str) -> io::Result<()> {
        self.send(number);
        let mut arrived = [u8::MAX];
        let came = self.to.recv(&mut arrived).is_ok() && arrived[0] == number;
        if came { Ok(()) } else { Err(io::Error::other(otherwise)) }
    }
}
