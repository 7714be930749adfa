//! Lets the faults of requests and connections decide on the segments at a server, as they do on real
//! machines.
//!
//! Each active fault is a `Tamperer`. It sees a request when that arrives at the server, and a reply when
//! that leaves the server. The first verdict other than `Pass` applies. The *caller* is the end that has
//! connected, and the *witness* follows connections for faults that begin later.

use super::tcp::Segment;
use super::{Body, Event, Network, Packet};
use crate::virtual_time::RESOLUTION;
use requests::{SegmentKind, Verdict};
use std::net::SocketAddr;
use std::time::Duration;

/// The receive window in the forged acknowledgement of data that never reaches the server
/// (`Verdict::Absorb`).
const ABSORBED: u64 = 1 << 20;

impl Network {
    /// Returns the segment in a packet; `None` if it only acknowledges, is no TCP in IPv4, or belongs to
    /// Tribunal's own requests.
    pub(super) fn segment_of<'p>(&self, packet: &'p Packet) -> Option<requests::Segment<'p>> {
        let Body::Segment { is_for_caller, segment, .. } = &packet.body else { return None };
        let (SocketAddr::V4(from), SocketAddr::V4(to)) = (packet.from, packet.to) else { return None };
        let is_for_server = !*is_for_caller;
        let (caller, server) = if is_for_server { (from, to) } else { (to, from) };
        if server.port() == self.control_port {
            return None;
        }

        let (kind, position, data) = match segment {
            Segment::Syn | Segment::SynAck => (SegmentKind::Connect, 0, &[][..]),
            Segment::Reset => (SegmentKind::Reset, 0, &[][..]),
            Segment::Data { offset, bytes, is_last, .. } => {
                (if *is_last { SegmentKind::End } else { SegmentKind::Other }, *offset as u32, &bytes[..])
            }
            Segment::Ack { .. } | Segment::Probe => return None,
        };
        let caller = self.caller_in_faults(caller);
        Some(requests::Segment { caller, server, is_for_server, kind, position, data })
    }

    /// Returns what goes on in place of a packet that arrives at a server or leaves it; `None` if the packet
    /// is dropped or delayed. Other packets stay as they are.
    pub(super) fn tamper(&mut self, packet: Packet, is_arriving: bool) -> Option<Packet> {
        let Some(seen) = self.segment_of(&packet).filter(|seen| seen.is_for_server == is_arriving) else {
            return Some(packet);
        };
        if let Some(witness) = &mut self.witness {
            witness.observe(seen);
        }
        let mut verdicts =
            self.tamperers.values_mut().map(|tamperer| tamperer.decide(seen, Duration::from_nanos(self.now)));

        match verdicts.find(|verdict| *verdict != Verdict::Pass) {
            Some(verdict) => self.apply(verdict, packet),
            None => Some(packet),
        }
    }

    fn apply(&mut self, verdict: Verdict, mut packet: Packet) -> Option<Packet> {
        let Body::Segment { caller, is_for_caller, segment } = &mut packet.body else { return Some(packet) };
        let id = *caller;
        let is_for_server = !*is_for_caller;
        let is_replaced = matches!(verdict, Verdict::Replace(_));

        // Some verdicts only change, delay or drop the packet. The others yield a response to its sender.
        let response = match (verdict, &mut *segment) {
            (Verdict::Replace(new), Segment::Data { bytes, is_last, .. }) => {
                *bytes = new;
                *is_last = true;
                Segment::Reset
            }
            (Verdict::Drop, _) => return None,
            (Verdict::Hold(time), _) => {
                self.held.push(packet);
                self.plan(
                    (self.now + time.as_nanos() as u64).next_multiple_of(RESOLUTION),
                    Event::Release(id),
                );
                return None;
            }
            (Verdict::Cut(length), Segment::Data { bytes, is_last, .. }) => {
                bytes.truncate(length);
                *is_last = true;
                return Some(packet);
            }
            (Verdict::Shorten(length), Segment::Data { bytes, is_last, .. }) => {
                bytes.truncate(length);
                *is_last = false;
                return Some(packet);
            }
            (Verdict::Absorb, Segment::Data { offset, bytes, is_last, sent_at, .. }) => {
                let next = *offset + bytes.len() as u64 + u64::from(*is_last);
                Segment::Ack { next, limit: next + ABSORBED, has_gap: false, echo: Some(*sent_at) }
            }
            (Verdict::Reset, _) => Segment::Reset,
            (Verdict::Answer(position, bytes), _) => {
                let received =
                    self.socket(id).and_then(|socket| Some(socket.stream()?.connection.received()));
                let offset = match (received, position) {
                    // A position has only the lower 32 bits of an offset.
                    (Some(received), Some(position)) => {
                        received + u64::from(position.wrapping_sub(received as u32))
                    }
                    (Some(received), None) => received,
                    (None, _) => 0,
                };
                Segment::Data { offset, bytes, is_last: true, sent_at: self.now, urgent: None }
            }
            _ => return Some(packet),
        };

        // The receiver gets a reset in place of the packet, unless the data was replaced.
        if !is_replaced {
            *segment = Segment::Reset;
        }
        let body = Body::Segment { caller: id, is_for_caller: is_for_server, segment: response };
        let response =
            Packet { hosts: (packet.receiver(), packet.sender()), from: packet.to, to: packet.from, body };
        if is_for_server {
            self.carry(response);
        } else {
            self.plan((self.now + 1).next_multiple_of(RESOLUTION), Event::Arrival(response));
        }
        Some(packet)
    }

    /// Sends on the packets that were held: those of the connection with this caller, or all.
    pub fn release(&mut self, of: Option<super::SocketId>) {
        let due: Vec<Packet> = self
            .held
            .extract_if(.., |packet| match packet.body {
                Body::Segment { caller, .. } => of.is_none_or(|id| id == caller),
                _ => false,
            })
            .collect();
        for packet in due {
            self.carry(packet);
        }
    }
}
