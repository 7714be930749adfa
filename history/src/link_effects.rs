//! What a [`LinkFault`] does to one message, in all simulated and impaired networks.
//!
//! A network calls these methods in the order in which they stand here. Its queues, its usual latency, and
//! whether jitter lets messages overtake each other are its own. Stored seeds depend on the order and the
//! number of the draws, and a rate or a jitter of zero draws nothing.

use crate::{LinkFault, Rng};
use std::time::Duration;

/// How long a reordered message waits for later ones to overtake it.
const SHORTEST_REORDERING: Duration = Duration::from_millis(1);
const LONGEST_REORDERING: Duration = Duration::from_millis(100);

/// What becomes of a message that enters an impaired link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageFate {
    /// The message never arrives.
    Lost,
    /// One bit of the message is flipped, so a receiver that has a checksum discards it.
    Corrupted,
    /// The message waits until the fault ends.
    Held,
    /// The message travels on.
    Sent,
}

// The simulator calls these methods for each message, from another crate.
impl LinkFault {
    /// Draws what becomes of a message.
    #[inline]
    pub fn draw_fate(&self, rng: &mut Rng) -> MessageFate {
        if rng.permille(self.loss) {
            MessageFate::Lost
        } else if rng.permille(self.corrupt) {
            MessageFate::Corrupted
        } else if self.hold {
            MessageFate::Held
        } else {
            MessageFate::Sent
        }
    }

    /// Returns how long a message of this size occupies the link, before its delay begins; `None` if the rate
    /// is not limited.
    #[inline]
    pub fn sending_time(&self, bytes: u64) -> Option<Duration> {
        if self.bytes_per_second == 0 {
            return None;
        }
        Some(Duration::from_secs_f64(bytes as f64 / f64::from(self.bytes_per_second)))
    }

    /// Draws whether a message arrives twice.
    #[inline]
    pub fn draw_duplication(&self, rng: &mut Rng) -> bool {
        rng.permille(self.duplicate)
    }

    /// Draws the delay of a message, including its jitter.
    #[inline]
    pub fn draw_delay(&self, rng: &mut Rng) -> Duration {
        let delay = Duration::from_millis(u64::from(self.delay_ms));
        if self.jitter_ms == 0 {
            return delay;
        }
        delay + rng.span(Duration::ZERO, Duration::from_millis(u64::from(self.jitter_ms)))
    }

    /// Draws how long a message waits after its delay, so that later ones overtake it; `None` if it is not
    /// reordered.
    #[inline]
    pub fn draw_reordering(&self, rng: &mut Rng) -> Option<Duration> {
        rng.permille(self.reorder).then(|| rng.span(SHORTEST_REORDERING, LONGEST_REORDERING))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 10,000 draws are true.
    fn count(mut draw: impl FnMut(&mut Rng) -> bool) -> usize {
        let mut rng = Rng::new(1);
        (0..10_000).filter(|_| draw(&mut rng)).count()
    }

    #[test]
    fn a_link_without_a_fault_changes_nothing_and_draws_nothing() {
        let fault = LinkFault::default();
        let mut rng = Rng::new(1);
        assert_eq!(fault.draw_fate(&mut rng), MessageFate::Sent);
        assert_eq!(fault.sending_time(200), None);
        assert!(!fault.draw_duplication(&mut rng));
        assert_eq!(fault.draw_delay(&mut rng), Duration::ZERO);
        assert_eq!(fault.draw_reordering(&mut rng), None);
        assert_eq!(rng.bits(), Rng::new(1).bits());
    }

    #[test]
    fn only_messages_that_are_not_lost_are_corrupted_and_only_intact_ones_are_held() {
        let fault = LinkFault { loss: 300, corrupt: 500, hold: true, ..LinkFault::default() };
        assert!((2800..3200).contains(&count(|rng| fault.draw_fate(rng) == MessageFate::Lost)));
        assert!((3300..3700).contains(&count(|rng| fault.draw_fate(rng) == MessageFate::Corrupted)));
        assert!((3300..3700).contains(&count(|rng| fault.draw_fate(rng) == MessageFate::Held)));
    }

    #[test]
    fn duplication_and_reordering_have_their_rates() {
        let fault = LinkFault { duplicate: 200, reorder: 600, ..LinkFault::default() };
        assert!((1800..2200).contains(&count(|rng| fault.draw_duplication(rng))));
        assert!((5800..6200).contains(&count(|rng| fault.draw_reordering(rng).is_some())));
    }

    #[test]
    fn jitter_is_spread_evenly_on_top_of_the_delay() {
        let fault = LinkFault { delay_ms: 100, jitter_ms: 50, ..LinkFault::default() };
        assert_eq!(count(|rng| (100..=150).contains(&fault.draw_delay(rng).as_millis())), 10_000);
        assert!((4800..5200).contains(&count(|rng| fault.draw_delay(rng).as_millis() < 125)));
    }

    #[test]
    fn a_reordered_message_waits_from_1_to_100_ms() {
        let fault = LinkFault { reorder: 1000, ..LinkFault::default() };
        let waits = Duration::from_millis(1)..=Duration::from_millis(100);
        assert_eq!(count(|rng| waits.contains(&fault.draw_reordering(rng).unwrap())), 10_000);
    }

    #[test]
    fn the_sending_time_is_the_size_divided_by_the_rate() {
        let fault = LinkFault { bytes_per_second: 2000, ..LinkFault::default() };
        assert_eq!(fault.sending_time(500), Some(Duration::from_millis(250)));
    }
}
