//! The only source of randomness in the project.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A deterministic random number generator. The same seed gives the same numbers on every machine and with
/// every version of the standard library; nothing else in the project is random.
#[derive(Debug, Clone)]
pub struct Rng {
    seed: u64,
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    Seeded(Box<ChaCha8Rng>),
    Bytes { bytes: Vec<u8>, next: usize },
}

impl Rng {
    /// Returns the generator with this seed.
    pub fn new(seed: u64) -> Rng {
        Rng { seed, source: Source::Seeded(Box::new(ChaCha8Rng::seed_from_u64(seed))) }
    }

    /// Returns a generator that reads its numbers from `bytes` and returns zeros after their end. Shrinking
    /// the bytes shrinks whatever was generated from them.
    pub fn from_bytes(bytes: Vec<u8>) -> Rng {
        Rng { seed: xxh3_64_with_seed(&bytes, 0), source: Source::Bytes { bytes, next: 0 } }
    }

    /// Returns an independent generator for one purpose. It depends on the seed and the purpose alone, not on
    /// what was drawn before, so that a new draw in one place changes nothing in another.
    pub fn split(&self, purpose: &str) -> Rng {
        Rng::new(xxh3_64_with_seed(purpose.as_bytes(), self.seed))
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        match &mut self.source {
            Source::Seeded(stream) => stream.next_u64(),
            Source::Bytes { bytes, next } => {
                let rest = bytes.get(*next..).unwrap_or(&[]);
                let mut word = [0; 8];
                let taken = rest.len().min(8);
                word[..taken].copy_from_slice(&rest[..taken]);
                *next += taken;
                u64::from_le_bytes(word)
            }
        }
    }

    /// Returns a random number from 0 to `limit - 1`.
    ///
    /// # Panics
    /// If `limit` is zero.
    pub fn below(&mut self, limit: u64) -> u64 {
        assert!(limit > 0, "a random number needs a limit greater than zero");
        // A widening multiplication; its bias is below limit/2^64, far too small to matter.
        ((u128::from(self.bits()) * u128::from(limit)) >> 64) as u64
    }

    /// Returns a random number from `low` to `high`, both included.
    ///
    /// # Panics
    /// If `high` is less than `low`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low <= high, "there is no number from {low} to {high}");
        // The count overflows only for the whole range of `u64`.
        match (high - low).checked_add(1) {
            Some(count) => low + self.below(count),
            None => self.bits(),
        }
    }

    /// Returns true with a probability of `permille` in a thousand.
    pub fn permille(&mut self, permille: u16) -> bool {
        permille > 0 && self.below(1000) < u64::from(permille)
    }

    /// Returns true with probability `p`, from 0 to 1.
    pub fn coin(&mut self, p: f64) -> bool {
        self.fraction() < p
    }

    /// Returns a random number from 0 to 1, without 1 itself.
    pub fn fraction(&mut self) -> f64 {
        // An `f64` has 53 bits of precision, so the top 53 bits give evenly spaced fractions.
        (self.bits() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns a random duration, exponentially distributed with the given mean, but at most ten times as
    /// long.
    pub fn exponential(&mut self, mean: Duration) -> Duration {
        mean.mul_f64((-(1.0 - self.fraction()).ln()).min(10.0))
    }

    /// Returns a random duration from `low` to `high`, both included, but none above 584 years.
    pub fn span(&mut self, low: Duration, high: Duration) -> Duration {
        let [low, high] = [low, high].map(|limit| u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX));
        Duration::from_nanos(self.between(low, high))
    }

    /// Returns a random element of `items`; `None` if there are none.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.below(items.len() as u64) as usize) }
    }

    /// Puts `items` into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_numbers() {
        // These numbers may never change: stored seeds must keep reproducing stored runs.
        let mut rng = Rng::new(7);
        assert_eq!([rng.below(1000), rng.below(1000), rng.below(1000)], PINNED);
        const PINNED: [u64; 3] = [157, 167, 704];
    }

    #[test]
    fn every_range_has_random_numbers() {
        let mut rng = Rng::new(1);
        assert_eq!(rng.clone().between(0, u64::MAX), rng.clone().bits());
        for (low, high) in [(0, u64::MAX), (1, u64::MAX), (0, u64::MAX - 1), (u64::MAX, u64::MAX), (5, 6)] {
            for _ in 0..100 {
                assert!((low..=high).contains(&rng.between(low, high)), "{low} to {high}");
            }
        }
        assert!(rng.span(Duration::from_secs(1), Duration::MAX) >= Duration::from_secs(1));
    }

    #[test]
    fn split_is_independent_of_earlier_draws() {
        let fresh = Rng::new(1);
        let mut used = Rng::new(1);
        used.bits();
        assert_eq!(fresh.split("x").bits(), used.split("x").bits());
        assert_ne!(fresh.split("x").bits(), fresh.split("y").bits());
    }

    #[test]
    fn zeros_follow_the_last_byte() {
        let mut rng = Rng::from_bytes(vec![0xff; 8]);
        assert_eq!(rng.below(10), 9);
        assert_eq!(rng.below(10), 0);
    }
}
