//! Random delays that depend only on the time and on the nodes involved.
//!
//! Usually each delay is the next number of a stream, so one message less changes the delays of all later
//! ones. To find the smallest run with an anomaly, operations are left out one by one, and the rest of the
//! run should stay as it was.

use history::{Rng, Time};

/// The seed from which each random delay is derived, together with the nodes and the time. By default there
/// is none: then each delay is the next number of its generator, so it depends on all earlier messages.
#[derive(Debug, Clone, Copy, Default)]
pub struct DelaySeed(Option<u64>);

impl DelaySeed {
    /// Creates a seed for all delays of a run from this generator, which does not change.
    pub fn from_rng(rng: &Rng) -> DelaySeed {
        DelaySeed(Some(rng.split("steady").bits()))
    }

    /// Whether delays are derived from this seed.
    pub fn is_set(self) -> bool {
        self.0.is_some()
    }

    /// Seeds `rng` anew, so that the next delay it draws depends only on `from`, `to` and `now`. These are
    /// the numbers of the nodes that a message is sent between; both are the same for a sync of a node's
    /// disk, and 0 for a message of a client. Without a seed, `rng` stays as it is.
    pub fn reseed(self, rng: &mut Rng, from: u16, to: u16, now: Time) {
        if let Some(seed) = self.0 {
            let link = u64::from(from) << 16 | u64::from(to);
            // The factor is 2^64 divided by the golden ratio, as in Fibonacci hashing. It spreads nearby
            // times apart, so that adding the link does not give the seed of another time.
            *rng = Rng::new((seed ^ now.0).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(link));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_depends_only_on_its_place_and_time() {
        let mut rng = Rng::new(1);
        let seed = DelaySeed::from_rng(&rng);
        let mut bits = |from, to, now| {
            seed.reseed(&mut rng, from, to, Time(now));
            rng.bits()
        };
        let first = bits(1, 2, 7);
        assert_ne!(first, bits(2, 1, 7));
        assert_ne!(first, bits(1, 2, 8));
        assert_eq!(first, bits(1, 2, 7));
        let mut usual = Rng::new(1);
        DelaySeed::default().reseed(&mut usual, 1, 2, Time(7));
        assert_eq!(usual.bits(), Rng::new(1).bits());
    }
}
