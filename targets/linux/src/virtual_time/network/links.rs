//! The links between machines: how long a packet takes, and what faults do to it.
//!
//! A link leads from one machine to another, and has its own random generator. It computes the arrival time
//! of a packet when the packet is sent; the network keeps the packet until then. Packets arrive in order,
//! unless a fault reorders them.

use crate::net::FrameCounts;
use crate::virtual_time::RESOLUTION;
use crate::virtual_time::requests::{Host, LinkFaults};
use history::{LinkFault, MessageFate, Rng};
use std::collections::BTreeMap;

/// The usual time for a packet from one machine to another, in nanoseconds.
const SHORTEST_LATENCY: u64 = 100_000;
const LONGEST_LATENCY: u64 = 300_000;
/// The size in bytes of the Ethernet, IPv4 and TCP headers, with the timestamp option.
const HEADERS: u64 = 66;
/// The longest queue of a link with a limited rate, and the most packets that a link holds. Further ones are
/// lost.
const LONGEST_QUEUE: u64 = 10_000_000_000;
const MAX_HELD: usize = 1_000;

/// All links, which carry packets of type `P`.
#[derive(Debug)]
pub struct Links<P> {
    links: BTreeMap<(Host, Host), Link<P>>,
    rng: Rng,
}

/// What a change of its faults does to the packets on a link.
#[derive(Debug)]
pub struct Change<P> {
    /// The packets that would arrive later than this arrive then, or never if the link is cut.
    pub deadline: Option<u64>,
    /// The packets that were held, each with its arrival.
    pub released: Vec<(u64, P)>,
}

#[derive(Debug)]
struct Link<P> {
    is_cut: bool,
    impairment: LinkFault,
    counts: FrameCounts,
    /// When the last packet arrives. Later packets must not overtake it.
    last_arrival: u64,
    /// When a link with a limited rate has finished sending its queue.
    busy_until: u64,
    /// The packets that a fault holds back, each with its size in bytes.
    held: Vec<(P, u64)>,
    rng: Rng,
}

impl<P: Clone> Links<P> {
    pub fn new(rng: Rng) -> Links<P> {
        Links { links: BTreeMap::new(), rng }
    }

    fn link(&mut self, ends: (Host, Host)) -> &mut Link<P> {
        self.links.entry(ends).or_insert_with(|| Link {
            is_cut: false,
            impairment: LinkFault::default(),
            counts: FrameCounts::default(),
            last_arrival: 0,
            busy_until: 0,
            held: Vec::new(),
            rng: self.rng.split(&format!("{ends:?}")),
        })
    }

    /// Draws all later delays and losses from `rng`.
    pub fn reseed(&mut self, rng: Rng) {
        for (ends, link) in self.links.iter_mut() {
            link.rng = rng.split(&format!("{ends:?}"));
        }
        self.rng = rng;
    }

    pub fn counts(&mut self, ends: (Host, Host)) -> FrameCounts {
        self.link(ends).counts
    }

    /// Replaces the faults of a link. As on a real one, a cut loses the packets that faults delay or hold,
    /// and a repair lets them arrive at once. Under other faults they keep their times.
    pub fn set_faults(&mut self, ends: (Host, Host), faults: LinkFaults, now: u64) -> Change<P> {
        let link = self.link(ends);
        let was_impaired = link.impairment != LinkFault::default();
        link.is_cut = faults.is_cut;
        link.impairment = faults.impairment;

        let is_emptied = was_impaired && (link.is_cut || link.impairment == LinkFault::default());
        let mut deadline = None;
        if is_emptied {
            let latest = (now + LONGEST_LATENCY).next_multiple_of(RESOLUTION);
            link.last_arrival = link.last_arrival.min(latest);
            link.busy_until = now;
            deadline = Some(latest);
        }

        let held =
            if link.impairment.hold && !link.is_cut { Vec::new() } else { std::mem::take(&mut link.held) };
        let released = held.into_iter().flat_map(|(packet, size)| link.carry(packet, size, now)).collect();
        Change { deadline, released }
    }

    /// Sends a packet with this many bytes of data. Returns the copies that arrive, each with its time.
    pub fn carry(&mut self, ends: (Host, Host), packet: P, size: u64, now: u64) -> Vec<(u64, P)> {
        self.link(ends).carry(packet, size + HEADERS, now)
    }
}

/// Returns when a packet arrives that no fault can affect.
pub fn unaffected_arrival(is_loopback: bool, now: u64) -> u64 {
    if is_loopback { now } else { (now + SHORTEST_LATENCY).next_multiple_of(RESOLUTION) }
}

impl<P: Clone> Link<P> {
    fn carry(&mut self, packet: P, size: u64, now: u64) -> Vec<(u64, P)> {
        if self.is_cut {
            self.counts.dropped += 1;
            return Vec::new();
        }
        if self.impairment != LinkFault::default() {
            self.counts.met += 1;
        }
        let is_congested = self.impairment.bytes_per_second > 0 && self.busy_until > now + LONGEST_QUEUE;
        match self.impairment.draw_fate(&mut self.rng) {
            MessageFate::Sent if !is_congested => return self.send(packet, size, now),
            MessageFate::Sent | MessageFate::Lost => self.counts.lost += 1,
            MessageFate::Corrupted => self.counts.corrupted += 1,
            MessageFate::Held => {
                self.counts.held += 1;
                if self.held.len() < MAX_HELD {
                    self.held.push((packet, size));
                }
            }
        }
        Vec::new()
    }

    /// Returns the copies of a packet that is neither lost nor held, each with its arrival.
    fn send(&mut self, packet: P, size: u64, now: u64) -> Vec<(u64, P)> {
        self.busy_until = match self.impairment.sending_time(size) {
            Some(sending) => self.busy_until.max(now) + sending.as_nanos() as u64,
            None => now,
        };
        let copies = if self.impairment.draw_duplication(&mut self.rng) { 2 } else { 1 };
        let latency = self.rng.between(SHORTEST_LATENCY, LONGEST_LATENCY);
        let departure = self.busy_until + self.impairment.draw_delay(&mut self.rng).as_nanos() as u64;
        if departure > now {
            self.counts.delayed += 1;
        }

        let mut arrival = (departure + latency).next_multiple_of(RESOLUTION).max(self.last_arrival);
        if let Some(wait) = self.impairment.draw_reordering(&mut self.rng) {
            self.counts.reordered += 1;
            arrival += (wait.as_nanos() as u64).next_multiple_of(RESOLUTION);
        } else {
            self.last_arrival = arrival;
        }

        self.counts +=
            FrameCounts { passed: copies, bytes: size, duplicated: copies - 1, ..FrameCounts::default() };
        vec![(arrival, packet); copies as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Body, Datagram, Event, Network, Packet};
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn impairments() -> [LinkFault; 4] {
        let none = LinkFault::default();
        let minute = 60_000;
        [
            LinkFault { bytes_per_second: 1_000, ..none },
            LinkFault { delay_ms: minute, ..none },
            LinkFault { delay_ms: minute, jitter_ms: minute, ..none },
            LinkFault { hold: true, ..none },
        ]
    }

    /// Sends two datagrams under an impairment, makes these changes a second later, and sends a third.
    /// Returns the numbers of those that arrive within a millisecond, and how many arrive later.
    fn after(impairment: LinkFault, changes: &[(bool, LinkFault)]) -> (Vec<u8>, usize) {
        let mut network = Network::new(1, Rng::new(1)).unwrap();
        let send = |network: &mut Network, number| {
            let address = "10.0.0.1:80".parse().unwrap();
            let bytes = vec![number; 4_000];
            let datagram =
                Datagram { from: address, to: address, bytes, hop_limit: 1, traffic_class: 0, arrived: 0 };
            let body = Body::Datagram(Box::new(datagram));
            network.carry(Packet { hosts: (1, 2), from: address, to: address, body });
        };
        network.set_faults((1, 2), LinkFaults { is_cut: false, impairment });
        for number in 1..=2 {
            send(&mut network, number);
        }

        network.now = SECOND;
        for (is_cut, impairment) in changes.iter().copied() {
            network.set_faults((1, 2), LinkFaults { is_cut, impairment });
        }
        send(&mut network, 3);

        let late = network.events.split_off(&(SECOND + 1_000_000, 0));
        let number = |event| match event {
            Event::Arrival(Packet { body: Body::Datagram(it), .. }) => it.bytes[0],
            other => panic!("{other:?}"),
        };
        (network.events.into_values().map(number).collect(), late.len())
    }

    #[test]
    fn a_repair_delivers_the_packets_on_a_link_at_once_and_in_order() {
        for impairment in impairments() {
            assert_eq!(
                after(impairment, &[(false, LinkFault::default())]),
                (vec![1, 2, 3], 0),
                "{impairment:?}"
            );
            assert!(after(impairment, &[(false, impairment)]).0.is_empty(), "{impairment:?}");
        }
    }

    #[test]
    fn a_cut_loses_the_packets_that_a_fault_delays_or_holds() {
        for impairment in impairments() {
            let changes = [(true, impairment), (false, impairment), (false, LinkFault::default())];
            assert_eq!(after(impairment, &changes), (vec![3], 0), "{impairment:?}");
        }
    }
}
