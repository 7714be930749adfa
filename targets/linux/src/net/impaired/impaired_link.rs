//! The frames in transit over one impaired link, which delays, loses or changes them. Nothing here waits or
//! reads a clock: time is an argument.
//!
//! `admit` draws the fate of each frame, computes its arrival time from the delay, the jitter and the rate
//! limit, and appends it to a FIFO queue. `take_due` returns the frames that have arrived. Jitter never
//! reorders frames. To reorder, one frame is set aside until the next frame has overtaken it, or until its
//! wait is over.

use super::frame_counts::FrameCounts;
use history::{LinkFault, MessageFate, Rng};
use std::collections::VecDeque;
use std::time::Instant;

/// A frame or packet that travels over a link.
pub trait Frame: Sized {
    /// How many may be in transit; more are lost, as in a switch with a full buffer.
    const MAX_IN_TRANSIT: usize = 10_000;

    /// Returns its length in bytes.
    fn length(&self) -> usize;

    /// Returns the length of the header that is never corrupted, because without it the frame would not
    /// arrive anywhere.
    fn header_length(&self) -> usize;

    /// Corrupts it: flips the bits that are set in `bits`, in the byte with the index `byte`.
    fn flip(&mut self, byte: usize, bits: u8);

    /// Returns a duplicate, which is delivered independently.
    fn copy(&self) -> Self;
}

/// An Ethernet frame. Its header is never corrupted.
impl Frame for Vec<u8> {
    fn length(&self) -> usize {
        self.len()
    }

    fn header_length(&self) -> usize {
        14
    }

    fn flip(&mut self, byte: usize, bits: u8) {
        self[byte] ^= bits;
    }

    fn copy(&self) -> Vec<u8> {
        self.clone()
    }
}

/// The frames in transit over one impaired link, one that delays, loses or changes frames, in the order in
/// which they will arrive.
#[derive(Debug)]
pub struct ImpairedLink<F> {
    impairment: LinkFault,
    cut: bool,
    queue: VecDeque<(Instant, F)>,
    /// The frame that waits to be overtaken, and until when.
    overtaken: Option<(Instant, F)>,
    /// When the rate limit lets the next byte through.
    free: Option<Instant>,
    rng: Rng,
    /// What happened to the frames on this link so far.
    pub counts: FrameCounts,
}

impl<F: Frame> ImpairedLink<F> {
    /// Returns a link with these faults, and without frames. `cut` is true if it is cut at the moment, and
    /// `seed` is its random seed.
    pub fn new(impairment: LinkFault, cut: bool, seed: u64) -> ImpairedLink<F> {
        let queue = VecDeque::new();
        let rng = Rng::new(seed);
        ImpairedLink {
            impairment,
            cut,
            queue,
            overtaken: None,
            free: None,
            rng,
            counts: FrameCounts::default(),
        }
    }

    /// Replaces the faults of the link. Frames in transit keep their arrival times. Frames that the old
    /// faults held back ([`LinkFault::hold`]) arrive as soon as that time has come.
    pub fn change(&mut self, impairment: LinkFault) {
        self.impairment = impairment;
    }

    /// Cuts the link or, if `cut` is false, repairs it. Frames in transit are lost when it is cut.
    pub fn set_cut(&mut self, cut: bool) {
        self.cut = cut;
        if cut {
            self.queue.clear();
            self.overtaken = None;
        }
    }

    /// Adds a frame that was sent at `now`, unless the link loses it. On a cut link this does nothing: the
    /// kernel counts the frames that a cut drops.
    pub fn admit(&mut self, now: Instant, mut frame: F) {
        if self.cut {
            return;
        }
        self.counts.met += 1;
        let fate = self.impairment.draw_fate(&mut self.rng);
        if fate == MessageFate::Lost || self.queue.len() >= F::MAX_IN_TRANSIT {
            self.counts.lost += 1;
            return;
        }
        let header_length = frame.header_length();
        if fate == MessageFate::Corrupted && frame.length() > header_length {
            self.counts.corrupted += 1;
            let bit = self.rng.below((frame.length() - header_length) as u64 * 8) as usize;
            frame.flip(header_length + bit / 8, 1 << (bit % 8));
        }
        let twice = self.impairment.draw_duplication(&mut self.rng);
        let due = self.due(now, frame.length());
        if twice {
            self.counts.duplicated += 1;
            self.enqueue(due, frame.copy());
        }
        if self.overtaken.is_none()
            && let Some(wait) = self.impairment.draw_reordering(&mut self.rng)
        {
            self.overtaken = Some((due + wait, frame));
            return;
        }
        self.enqueue(due, frame);
        if let Some((_, overtaken)) = self.overtaken.take() {
            self.counts.reordered += 1;
            self.enqueue(due, overtaken);
        }
    }

    /// Removes and returns the next frame that has arrived at `now`; `None` if there is none.
    pub fn take_due(&mut self, now: Instant) -> Option<F> {
        if self.impairment.hold {
            return None;
        }
        if let Some((due, frame)) = self.overtaken.take_if(|(due, _)| *due <= now) {
            self.enqueue(due, frame);
        }
        self.queue.front().filter(|(due, _)| *due <= now)?;
        self.counts.passed += 1;
        self.queue.pop_front().map(|(_, frame)| frame)
    }

    /// Removes and returns all frames in transit, whether they are due or not.
    pub fn flush(&mut self) -> Vec<F> {
        let waiting = self.queue.drain(..).chain(self.overtaken.take());
        let frames: Vec<F> = waiting.map(|(_, frame)| frame).collect();
        self.counts.passed += frames.len() as u64;
        frames
    }

    /// Returns the number of frames in transit.
    pub fn in_transit(&self) -> usize {
        self.queue.len() + usize::from(self.overtaken.is_some())
    }

    /// Returns when the next frame will arrive, if no other is sent before; `None` if no frame is in transit,
    /// or all are held until the faults change.
    pub fn next_due(&self) -> Option<Instant> {
        if self.impairment.hold {
            return None;
        }
        let waiting = self.queue.front().into_iter().chain(&self.overtaken);
        waiting.map(|(due, _)| *due).min()
    }

    /// Appends a frame to the queue. It never arrives before the frame in front of it.
    fn enqueue(&mut self, due: Instant, frame: F) {
        let last = self.queue.back().map_or(due, |(last, _)| *last);
        self.queue.push_back((due.max(last), frame));
    }

    /// Returns the arrival time of a frame of `length` bytes that is sent `now`, and counts it if it is late.
    fn due(&mut self, now: Instant, length: usize) -> Instant {
        let mut leaves = now;
        if let Some(sending) = self.impairment.sending_time(length as u64) {
            leaves = now.max(self.free.unwrap_or(now)) + sending;
            self.free = Some(leaves);
        }
        let due = leaves + self.impairment.draw_delay(&mut self.rng);
        if self.impairment.hold {
            self.counts.held += 1;
        } else if due > now {
            self.counts.delayed += 1;
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    struct Bench {
        link: ImpairedLink<Vec<u8>>,
        begin: Instant,
    }

    impl Bench {
        fn new(impairment: LinkFault) -> Bench {
            Bench { link: ImpairedLink::new(impairment, false, 7), begin: Instant::now() }
        }

        /// Sends frames of 100 bytes with their number at the end.
        fn admit(&mut self, millis: u64, frames: std::ops::Range<u8>) {
            for number in frames {
                let mut frame = [0; 100];
                frame[99] = number;
                self.link.admit(self.begin + Duration::from_millis(millis), frame.to_vec());
            }
        }

        fn arrived(&mut self, millis: u64) -> Vec<u8> {
            let now = self.begin + Duration::from_millis(millis);
            std::iter::from_fn(|| self.link.take_due(now)).map(|frame| frame[99]).collect()
        }
    }

    #[test]
    fn delay_and_jitter_keep_the_order() {
        let mut bench = Bench::new(LinkFault { delay_ms: 100, jitter_ms: 50, ..LinkFault::default() });
        bench.admit(0, 0..50);
        assert!(bench.arrived(99).is_empty());
        assert!(bench.link.next_due().unwrap() >= bench.begin + Duration::from_millis(100));
        assert!(!bench.arrived(125).is_empty(), "some arrive sooner than others");
        assert!(bench.arrived(150).is_sorted());
        assert_eq!((bench.link.counts.delayed, bench.link.counts.passed), (50, 50));
        assert_eq!(bench.link.next_due(), None);
    }

    #[test]
    fn loss_duplication_and_corruption_follow_their_shares() {
        let impairment = LinkFault { loss: 300, duplicate: 200, corrupt: 100, ..LinkFault::default() };
        let mut bench = Bench::new(impairment);
        let mut arrived = 0;
        for _ in 0..100 {
            bench.admit(0, 0..100);
            arrived += bench.arrived(0).len() as u64;
        }
        let FrameCounts { met, lost, duplicated, corrupted, passed, .. } = bench.link.counts;
        assert_eq!((met, passed, arrived), (10_000, 10_000 - lost + duplicated, passed));
        assert!((2800..3200).contains(&lost), "{lost}");
        assert!((1200..1600).contains(&duplicated), "{duplicated}");
        assert!((550..850).contains(&corrupted), "{corrupted}");
    }

    #[test]
    fn one_bit_is_flipped_and_never_in_the_header() {
        let mut bench = Bench::new(LinkFault { corrupt: 1000, ..LinkFault::default() });
        for _ in 0..500 {
            bench.link.admit(bench.begin, vec![0; 20]);
            let frame = bench.link.take_due(bench.begin).unwrap();
            assert_eq!(frame[..14], [0; 14]);
            assert_eq!(frame[14..].iter().map(|byte| byte.count_ones()).sum::<u32>(), 1);
        }
        bench.link.admit(bench.begin, vec![0; 14]);
        assert_eq!(bench.link.counts.corrupted, 500, "there is nothing to corrupt in a bare header");
    }

    #[test]
    fn a_frame_is_overtaken_by_the_next_or_arrives_late() {
        let mut bench = Bench::new(LinkFault { reorder: 1000, ..LinkFault::default() });
        bench.admit(0, 0..5);
        assert_eq!(bench.arrived(0), [1, 0, 3, 2]);
        assert_eq!(bench.arrived(100), [4], "no frame came that could overtake it");
        assert_eq!(bench.link.counts.reordered, 2);
    }

    #[test]
    fn a_frame_that_is_duplicated_and_overtaken_arrives_in_time_and_late() {
        let mut bench = Bench::new(LinkFault { duplicate: 1000, reorder: 1000, ..LinkFault::default() });
        bench.admit(0, 0..3);
        assert_eq!(bench.arrived(0), [0, 1, 1, 0, 2]);
        assert_eq!(bench.arrived(100), [2]);
        assert_eq!((bench.link.counts.duplicated, bench.link.counts.reordered), (3, 1));
    }

    #[test]
    fn a_rate_limit_spreads_frames_over_time() {
        let mut bench = Bench::new(LinkFault { bytes_per_second: 10_000, ..LinkFault::default() });
        bench.admit(0, 0..10);
        assert_eq!(bench.arrived(55), [0, 1, 2, 3, 4]);
        assert_eq!(bench.arrived(100), [5, 6, 7, 8, 9]);
    }

    #[test]
    fn held_frames_arrive_when_the_policy_changes_or_ends() {
        let mut bench = Bench::new(LinkFault { hold: true, ..LinkFault::default() });
        bench.admit(0, 0..3);
        assert!(bench.arrived(60_000).is_empty());
        assert_eq!(bench.link.next_due(), None);
        assert_eq!(bench.link.counts.held, 3);
        bench.link.change(LinkFault::default());
        assert_eq!(bench.arrived(60_000), [0, 1, 2]);
        bench.link.change(LinkFault { hold: true, ..LinkFault::default() });
        bench.admit(0, 3..5);
        assert_eq!(bench.link.flush().len(), 2);
    }

    #[test]
    fn a_cut_loses_the_frames_in_transit() {
        let mut bench = Bench::new(LinkFault { hold: true, reorder: 500, ..LinkFault::default() });
        bench.admit(0, 0..9);
        bench.link.set_cut(true);
        bench.admit(0, 9..12);
        bench.link.set_cut(false);
        bench.link.change(LinkFault::default());
        bench.admit(0, 12..13);
        assert_eq!(bench.arrived(0), [12]);
    }

    #[test]
    fn a_full_link_loses_further_frames() {
        let mut bench = Bench::new(LinkFault { hold: true, ..LinkFault::default() });
        for _ in 0..101 {
            bench.admit(0, 0..100);
        }
        assert_eq!((bench.link.counts.met, bench.link.counts.lost), (10_100, 100));
    }
}
