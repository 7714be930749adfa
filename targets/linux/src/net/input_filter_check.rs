//! Checks whether an [`InputFilter`] works in a network, with datagrams that this process sends to itself on
//! the loopback device.

use super::input_filter::{InputFilter, Loopback};
use super::links::Links;
use super::namespace::Namespace;
use super::wire::{DELAY_MS, Wire};
use history::LinkFault;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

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
        let wire = loopback_wire(&self.network)?;
        expect_arrival(&wire, 0, "a datagram on the loopback device does not arrive")?;
        self.cut(&[own_address()]).map_err(io::Error::other)?;
        wire.send_into_cut(1, || self.dropped().map(|count| count > 0)).map_err(io::Error::other)?;
        self.heal(&[own_address()]).map_err(io::Error::other)?;
        expect_arrival(&wire, 2, "the kernel accepts the nftables rules, but packets pass them all the same")
    }

    /// Checks that delays work: delays what comes from an address that no other program uses, and sends a
    /// datagram from there, which must arrive later.
    ///
    /// # Errors
    /// If the kernel refuses, as it does without nfnetlink_queue, or the datagram arrives at once or never.
    pub fn check_delay(&mut self) -> io::Result<()> {
        let wire = loopback_wire(&self.network)?;
        self.loopback = Loopback::Included;
        self.impair(&[own_address()], LinkFault { delay_ms: DELAY_MS, ..LinkFault::default() }, 0)
            .map_err(io::Error::other)?;
        let sent = Instant::now();
        expect_arrival(&wire, 0, "the kernel accepts a packet queue, but packets do not come out of it")?;
        if sent.elapsed() < Duration::from_millis(DELAY_MS.into()) {
            return Err(io::Error::other("the kernel accepts a packet queue, but packets bypass it"));
        }
        self.impair(&[own_address()], LinkFault::default(), 0).map_err(io::Error::other)
    }
}

/// Returns an address of the loopback device that only this process uses, so that nothing else is cut with
/// it.
fn own_address() -> IpAddr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    // All of 127.0.0.0/8 belongs to the loopback device. Other programs rarely use addresses from
    // 127.64.0.0 on, and the PID keeps simultaneous checks apart.
    IpAddr::from([127, 64 | high, middle, low])
}

/// Returns a wire from [`own_address`] to `localhost`.
fn loopback_wire(network: &Namespace) -> io::Result<Wire> {
    let opened = network.inside(|| {
        Wire::new(UdpSocket::bind((own_address(), 0))?, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?)
    });
    opened
        .and_then(|wire| wire)
        .map_err(|why| io::Error::new(why.kind(), format!("cannot use the loopback device: {why}")))
}

/// Sends a datagram, which must be the next one that arrives.
fn expect_arrival(wire: &Wire, number: u8, otherwise: &str) -> io::Result<()> {
    if wire.carry(number) == Some(number) { Ok(()) } else { Err(io::Error::other(otherwise)) }
}
