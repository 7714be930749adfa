//! Impairs the packets that come in from some addresses, which nftables puts into a queue.

use super::delivery::{DeliveryThread, Traffic};
use super::frame_counts::FrameCounts;
use super::impaired_link::ImpairedLink;
use super::queue::{self, Packet, Queue};
use crate::net::namespace::Namespace;
use crate::net::netlink::NetError;
use history::LinkFault;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

/// Delays, loses, duplicates, reorders, corrupts, throttles or holds (impairs) the packets that come in from
/// some addresses.
#[derive(Debug)]
pub struct PacketImpairer {
    thread: DeliveryThread<ImpairedLinks>,
    /// The number of the packet queue into which nftables has to put these packets.
    pub queue: u16,
}

/// The impaired links to this machine: one from each address.
#[derive(Debug)]
struct ImpairedLinks {
    links: BTreeMap<IpAddr, ImpairedLink<Packet>>,
    buffer: Vec<u8>,
}

/// How many packets are read before those that are due are delivered.
const READ_BATCH: usize = 64;

impl PacketImpairer {
    /// Opens a packet queue in this network namespace, and starts the thread that reads it. No packets are
    /// sent to it yet.
    pub fn open(network: &Namespace) -> Result<PacketImpairer, NetError> {
        let queue = Queue::open(network)?;
        let number = queue.number;
        let traffic = ImpairedLinks { links: BTreeMap::new(), buffer: vec![0; queue::LONGEST] };
        let thread = DeliveryThread::start(traffic, vec![Arc::new(queue)]);
        let thread = thread.map_err(NetError::of("start the thread that reads a packet queue"))?;
        Ok(PacketImpairer { thread, queue: number })
    }

    /// Applies these faults to the packets that come from an address, in place of any earlier ones. `cut`
    /// says whether packets from there are dropped at the moment, and `seed` is the random seed.
    pub fn impair(&self, from: IpAddr, impairment: LinkFault, cut: bool, seed: u64) {
        self.thread.change(|traffic, _| {
            let link = traffic.links.entry(from).or_insert_with(|| ImpairedLink::new(impairment, cut, seed));
            link.change(impairment);
        });
    }

    /// Removes the faults of the packets that come from an address: packets on their way arrive at once.
    /// Returns what happened to packets from there while they had faults.
    pub fn stop_impairing(&self, from: IpAddr) -> FrameCounts {
        self.thread.change(|traffic, _| {
            let Some(mut link) = traffic.links.remove(&from) else { return FrameCounts::default() };
            for packet in link.flush() {
                arrive(packet);
            }
            link.counts
        })
    }

    /// Drops the packets from an address, also those on their way, or, if `cut` is false, stops that. Has no
    /// effect on an address that is not impaired.
    pub fn set_cut(&self, from: IpAddr, cut: bool) {
        self.thread.change(|traffic, _| {
            if let Some(link) = traffic.links.get_mut(&from) {
                link.set_cut(cut);
            }
        });
    }

    /// Returns, for each address whose packets are impaired now, what happened to these packets since that
    /// began.
    pub fn counts(&self) -> BTreeMap<IpAddr, FrameCounts> {
        self.thread
            .change(|traffic, _| traffic.links.iter().map(|(from, link)| (*from, link.counts)).collect())
    }
}

/// Delivers a packet. If that fails, the packet is lost, as it would be on a wire.
fn arrive(packet: Packet) {
    let _lost = packet.deliver();
}

impl Traffic for ImpairedLinks {
    type Socket = Arc<Queue>;

    fn admit(&mut self, queues: &[Arc<Queue>], which: usize, now: Instant) {
        for _ in 0..READ_BATCH {
            // If some packets were lost because there were too many, the next one can still be read.
            let Ok(Some(packet)) = queues[which].next(&mut self.buffer) else { break };
            match packet.source().and_then(|from| self.links.get_mut(&from)) {
                Some(link) => link.admit(now, packet),
                // It arrived just before its address ceased to be impaired.
                None => arrive(packet),
            }
        }
    }

    fn deliver(&mut self, _: &[Arc<Queue>], now: Instant) {
        for link in self.links.values_mut() {
            while let Some(packet) = link.take_due(now) {
                arrive(packet);
            }
        }
    }

    fn next_due(&self) -> Option<Instant> {
        self.links.values().filter_map(ImpairedLink::next_due).min()
    }
}
