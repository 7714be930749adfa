//! Delivers the frames of a bridge's impaired links, those that delay, lose or change frames, with a packet
//! socket on every port of the bridge.

use super::delivery::{DeliveryThread, Traffic};
use super::packet;
use super::switch::{OutgoingFrame, Switch};
use crate::net::links::Mac;
use crate::net::netlink::NetError;
use crate::net::raw_socket::RawSocket;
use std::io;
use std::time::Instant;

/// The thread that delivers the frames of a bridge's impaired links, those that delay, lose or change frames.
pub type FrameImpairer = DeliveryThread<BridgeTraffic>;

/// The frames in transit over the impaired links of a bridge, those that delay, lose or change frames. A
/// [`FrameImpairer`] receives and sends them.
#[derive(Debug)]
pub struct BridgeTraffic {
    /// Holds the frames in transit, and decides when and at which port of the bridge each one leaves.
    pub switch: Switch,
    frame: Vec<u8>,
}

/// How many frames are read from one port before the next port is read.
const READ_BATCH: usize = 64;
/// The size of the longest frame; with offloads off, frames are far shorter.
const LONGEST: usize = 64 << 10;

/// Starts the thread that delivers the frames of a bridge's impaired links, with a packet socket on each of
/// these ports. A port is given by its interface index and by the MAC address of the machine behind it. The
/// bridge must be in the calling thread's network namespace.
pub fn start_impairer(ports: &[(u32, Mac)]) -> Result<FrameImpairer, NetError> {
    let sockets: io::Result<Vec<RawSocket>> = ports.iter().map(|(link, _)| packet::open(*link)).collect();
    let switch = Switch::new(ports.iter().map(|(_, mac)| *mac).collect());
    let started = sockets.and_then(|sockets| {
        DeliveryThread::start(BridgeTraffic { switch, frame: vec![0; LONGEST] }, sockets)
    });
    started.map_err(NetError::of("open packet sockets on the bridge's ports"))
}

/// Sends each of these frames out of its port of the bridge; `sockets` are the packet sockets of all ports.
/// What cannot be sent is lost.
pub fn send(sockets: &[RawSocket], leaving: Vec<OutgoingFrame>) {
    for (port, frame) in leaving {
        let _lost = sockets[port].send(&frame);
    }
}

impl Traffic for BridgeTraffic {
    type Socket = RawSocket;

    fn admit(&mut self, sockets: &[RawSocket], port: usize, now: Instant) {
        for _ in 0..READ_BATCH {
            // A link that is down has nothing to read, and a frame that cannot be read is lost.
            let Ok(Some(length)) = sockets[port].try_receive(&mut self.frame) else { break };
            self.switch.admit(now, port, &self.frame[..length]);
        }
    }

    fn deliver(&mut self, sockets: &[RawSocket], now: Instant) {
        send(sockets, self.switch.take_due(now));
    }

    fn next_due(&self) -> Option<Instant> {
        self.switch.next_due()
    }
}
