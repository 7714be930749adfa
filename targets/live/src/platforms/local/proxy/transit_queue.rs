//! The messages in transit on one connection, in one direction. Nothing here waits: the current time is an
//! argument.
//!
//! Messages stay in order, whatever their delay, except those that are chosen for reordering. A cut link
//! loses new messages and those in transit. A stream that cannot be split into messages would be garbled by
//! losses. There a cut holds the bytes back, and they arrive after the repair, as TCP would retransmit them
//! after a partition.

use crate::link::{LinkCondition, LinkCounts};
use crate::platforms::local::proxied_link::ProxiedLink;
use bytes::Bytes;
use cluster::Framing;
use history::LinkFault;
use linux::net::{Frame, ImpairedLink};
use std::time::Duration;
use tokio::time::Instant;

/// How many messages may be in transit; then the sender has to wait.
const MAX_MESSAGES: usize = 1 << 16;
/// The same limit for chunks of a stream that cannot be split into messages.
const MAX_CHUNKS: usize = 64;
/// A time by which all messages in transit are due.
const END_OF_DELAYS: Duration = Duration::from_secs(1 << 32);

/// A message; `None` if it is corrupted, so that the receiver would discard it because of its checksum.
#[derive(Debug)]
struct Message(Option<Bytes>);

impl Frame for Message {
    const MAX_IN_TRANSIT: usize = usize::MAX;

    fn length(&self) -> usize {
        self.0.as_ref().map_or(0, Bytes::len)
    }

    fn header_length(&self) -> usize {
        0
    }

    fn flip(&mut self, _: usize, _: u8) {
        self.0 = None;
    }

    fn copy(&self) -> Message {
        Message(self.0.clone())
    }
}

/// The messages in transit on one connection in one direction, in the order in which they will arrive.
#[derive(Debug)]
pub struct TransitQueue(ImpairedLink<Message>);

impl TransitQueue {
    /// Creates the empty queue of a connection over `link`.
    pub fn new(link: &ProxiedLink) -> TransitQueue {
        TransitQueue(ImpairedLink::new(LinkFault::default(), false, link.state().rng.bits()))
    }

    /// Whether another message of `link` can be accepted. If not, the sender has to wait.
    pub fn has_room(&self, link: &ProxiedLink) -> bool {
        // Chunks that do not fit stay in the sender's socket buffer.
        self.0.in_transit() < if link.framing() == Framing::Opaque { MAX_CHUNKS } else { MAX_MESSAGES }
    }

    /// Whether no message is in transit.
    pub fn is_empty(&self) -> bool {
        self.0.in_transit() == 0
    }

    /// Accepts a message that the sender sent at the time `now`, and applies the faults of `link`, which may
    /// lose, delay or duplicate it.
    pub fn admit(&mut self, now: Instant, message: Bytes, link: &ProxiedLink) {
        let condition = link.condition();
        if self.follow(condition, link) {
            link.state().counts.dropped += 1;
            return;
        }
        self.0.counts = LinkCounts::default();
        self.0.admit(now.into_std(), Message(Some(message)));
        let met = u64::from(condition.impairment != LinkFault::default());
        link.state().counts += LinkCounts { met, ..self.0.counts };
    }

    /// Removes and returns the next message to deliver to the receiver; `None` if none is due at the time
    /// `now`, or if a fault of `link` holds the messages back or has lost them.
    pub fn take_due(&mut self, now: Instant, link: &ProxiedLink) -> Option<Bytes> {
        let condition = link.condition();
        self.follow(condition, link);
        // Once an impairment is repaired, the messages that it has delayed are due at once.
        let now = if condition.impairment == LinkFault::default() { now + END_OF_DELAYS } else { now };
        let message = std::iter::from_fn(|| self.0.take_due(now.into_std())).find_map(|message| message.0)?;
        link.state().counts += LinkCounts { passed: 1, bytes: message.len() as u64, ..LinkCounts::default() };
        Some(message)
    }

    /// Returns when the next message has to be delivered; `None` if there is no message, or a link in this
    /// condition holds all of them back.
    pub fn next_due(&self, condition: LinkCondition) -> Option<Instant> {
        if condition.cut || condition.impairment.hold {
            return None;
        }
        self.0.next_due().map(Instant::from_std)
    }

    /// Applies the condition of `link` as far as its stream allows. Returns whether it drops all messages.
    fn follow(&mut self, LinkCondition { cut, impairment }: LinkCondition, link: &ProxiedLink) -> bool {
        if link.framing() == Framing::Opaque {
            let hold = impairment.hold || cut;
            self.0.change(LinkFault { loss: 0, duplicate: 0, reorder: 0, corrupt: 0, hold, ..impairment });
            return false;
        }
        if cut {
            link.state().counts.dropped += self.0.in_transit() as u64;
        }
        self.0.change(impairment);
        self.0.set_cut(cut);
        cut
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    struct Bench {
        queue: TransitQueue,
        link: ProxiedLink,
        begin: Instant,
    }

    impl Bench {
        fn new(framing: Framing, impairment: LinkFault) -> Bench {
            let link = ProxiedLink::new(framing, Rng::new(1));
            link.change(|condition| condition.impairment = impairment);
            Bench { queue: TransitQueue::new(&link), link, begin: Instant::now() }
        }

        fn admit(&mut self, millis: u64, messages: std::ops::Range<u8>) {
            for message in messages {
                let now = self.begin + Duration::from_millis(millis);
                self.queue.admit(now, Bytes::from(vec![message]), &self.link);
            }
        }

        fn arrived(&mut self, millis: u64) -> Vec<u8> {
            let now = self.begin + Duration::from_millis(millis);
            std::iter::from_fn(|| self.queue.take_due(now, &self.link)).map(|bytes| bytes[0]).collect()
        }

        fn counts(&self) -> LinkCounts {
            self.link.counts()
        }
    }

    fn framed(impairment: LinkFault) -> Bench {
        Bench::new(Framing::LengthPrefixed, impairment)
    }

    #[test]
    fn a_link_without_faults_passes_everything_at_once() {
        let mut bench = framed(LinkFault::default());
        bench.admit(0, 0..5);
        assert_eq!(bench.arrived(0), [0, 1, 2, 3, 4]);
        assert_eq!(bench.counts(), LinkCounts { passed: 5, bytes: 5, ..LinkCounts::default() });
    }

    #[test]
    fn delay_and_jitter_keep_the_order_and_are_over_after_the_repair() {
        let mut bench = framed(LinkFault { delay_ms: 100, jitter_ms: 50, ..LinkFault::default() });
        bench.admit(0, 0..50);
        assert!(bench.arrived(99).is_empty());
        let alarm = bench.queue.next_due(bench.link.condition()).unwrap();
        assert!(alarm > bench.begin + Duration::from_millis(99));
        assert_eq!(bench.arrived(150), (0..50).collect::<Vec<u8>>());
        assert_eq!(bench.counts().delayed, 50);
        bench.admit(200, 50..52);
        bench.link.change(|condition| condition.impairment = LinkFault::default());
        bench.admit(201, 52..54);
        assert_eq!(bench.arrived(201), [50, 51, 52, 53]);
    }

    #[test]
    fn lost_messages_are_counted_and_the_rest_arrives_in_order() {
        let mut bench = framed(LinkFault { loss: 300, ..LinkFault::default() });
        bench.admit(0, 0..200);
        let arrived = bench.arrived(0);
        let counts = bench.counts();
        assert_eq!((arrived.len() as u64 + counts.lost, counts.met), (200, 200));
        assert!((30..90).contains(&counts.lost), "{} of 200 lost at 30 %", counts.lost);
        assert!(arrived.is_sorted());
    }

    #[test]
    fn corrupted_messages_are_discarded() {
        let mut bench = framed(LinkFault { corrupt: 1000, ..LinkFault::default() });
        bench.admit(0, 0..3);
        assert!(bench.arrived(0).is_empty() && bench.queue.is_empty());
        assert_eq!((bench.counts().corrupted, bench.counts().passed), (3, 0));
    }

    #[test]
    fn a_chunk_that_is_held_for_two_reasons_is_counted_once() {
        let impairment = LinkFault { delay_ms: 10, hold: true, ..LinkFault::default() };
        let mut bench = Bench::new(Framing::Opaque, impairment);
        bench.link.change(|condition| condition.cut = true);
        bench.admit(0, 0..3);
        assert_eq!((bench.counts().held, bench.counts().delayed), (3, 0));
        bench.link.change(|condition| condition.impairment.hold = false);
        bench.admit(0, 3..5);
        assert_eq!((bench.counts().held, bench.counts().delayed), (5, 0), "the cut holds them longer");
    }

    #[test]
    fn held_messages_arrive_after_the_repair() {
        let mut bench = framed(LinkFault { hold: true, ..LinkFault::default() });
        bench.admit(0, 0..3);
        assert!(bench.arrived(60_000).is_empty());
        assert_eq!(bench.queue.next_due(bench.link.condition()), None);
        bench.link.change(|condition| condition.impairment = LinkFault::default());
        bench.admit(60_000, 3..4);
        assert_eq!(bench.arrived(60_000), [0, 1, 2, 3]);
        assert_eq!(bench.counts().held, 3);
    }

    #[test]
    fn a_cut_drops_new_messages_and_those_in_transit() {
        let mut bench = framed(LinkFault { delay_ms: 10, ..LinkFault::default() });
        bench.admit(0, 0..2);
        bench.link.change(|condition| condition.cut = true);
        bench.admit(1, 2..5);
        assert!(bench.arrived(100).is_empty());
        bench.link.change(|condition| condition.cut = false);
        bench.admit(100, 5..6);
        assert_eq!(bench.arrived(110), [5]);
        assert_eq!(bench.counts().dropped, 5);
    }

    #[test]
    fn an_opaque_stream_never_loses_bytes() {
        let impairment = LinkFault { loss: 1000, duplicate: 1000, reorder: 1000, ..LinkFault::default() };
        let mut bench = Bench::new(Framing::Opaque, impairment);
        bench.admit(0, 0..3);
        bench.link.change(|condition| condition.cut = true);
        bench.admit(0, 3..5);
        assert!(bench.arrived(0).is_empty());
        assert!(bench.queue.has_room(&bench.link));
        bench.admit(0, 5..66);
        assert!(!bench.queue.has_room(&bench.link), "the rest stays in the sender's socket buffer");
        bench.link.change(|condition| condition.cut = false);
        assert_eq!(bench.arrived(0), (0..66).collect::<Vec<u8>>());
        assert_eq!((bench.counts().dropped, bench.counts().held), (0, 63));
    }
}
