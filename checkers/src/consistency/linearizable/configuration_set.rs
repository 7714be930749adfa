//! The set of configurations that a search has entered. It compares whole keys and not only hashes, because a
//! collision could lead to a false violation.
//!
//! A *configuration* is a point that a search can reach: which operations have taken effect, and the state of
//! the object after them. The caller encodes it as a key with a fixed number of words. The keys are stored in
//! one vector, and found through a hash table with linear probing that is at most half full.

use super::shared_budget::{ReservedMemory, SharedBudget, StopReason};
use rustc_hash::FxHasher;
use std::hash::Hasher;

/// The configurations that a search has entered, so that it enters none twice. Each is encoded as a key of
/// `stride` words.
pub(crate) struct ConfigurationSet<'m> {
    stride: usize,
    /// The keys, one after the other.
    words: Vec<u64>,
    /// An open-addressing hash table. Each entry is the number of a key plus one, or zero. The length is a
    /// power of two.
    table: Vec<u32>,
    memory: ReservedMemory<'m>,
}

impl<'m> ConfigurationSet<'m> {
    /// Creates an empty set. Each key encodes one configuration in `stride` words of 64 bits. The memory of
    /// the set is reserved from `shared`.
    pub fn new(stride: usize, shared: &'m SharedBudget) -> ConfigurationSet<'m> {
        ConfigurationSet {
            stride,
            words: Vec::new(),
            table: vec![0; 64],
            memory: ReservedMemory::new(shared),
        }
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.words.len() / self.stride
    }

    /// Adds a key, and returns whether it is new. Fails if not enough memory is left.
    pub fn insert(&mut self, key: &[u64]) -> Result<bool, StopReason> {
        if self.len() * 2 >= self.table.len() {
            self.grow()?;
        }
        let at = self.find(key);
        if self.table[at] != 0 {
            return Ok(false);
        }
        self.words.extend_from_slice(key);
        self.table[at] = self.len() as u32;
        Ok(true)
    }

    /// Returns whether the set contains a key.
    pub fn contains(&self, key: &[u64]) -> bool {
        self.table[self.find(key)] != 0
    }

    /// Returns the index in `table` of the entry of a key, or else of the empty entry where it belongs.
    fn find(&self, key: &[u64]) -> usize {
        let mut at = self.start(key);
        while self.table[at] != 0 && self.key(self.table[at]) != key {
            at = (at + 1) % self.table.len();
        }
        at
    }

    /// Returns the key for a nonzero entry of `table`.
    fn key(&self, number: u32) -> &[u64] {
        &self.words[(number as usize - 1) * self.stride..][..self.stride]
    }

    /// Returns the index in `table` at which probing for `key` starts.
    fn start(&self, key: &[u64]) -> usize {
        let mut hasher = FxHasher::default();
        for word in key {
            hasher.write_u64(*word);
        }
        // The length is a power of two, so the mask takes the hash modulo the length.
        hasher.finish() as usize & (self.table.len() - 1)
    }

    /// Doubles the table, and reserves memory for the keys that fit in it.
    fn grow(&mut self) -> Result<(), StopReason> {
        let slots = self.table.len() * 2;
        let bytes = slots * size_of::<u32>() + slots / 2 * self.stride * size_of::<u64>();
        if u32::try_from(slots).is_err() {
            return Err(StopReason::Memory);
        }
        self.memory.grow_to(bytes)?;
        self.words.reserve_exact(slots / 2 * self.stride - self.words.len());
        self.table = vec![0; slots];
        for number in 1..=self.len() as u32 {
            let mut at = self.start(self.key(number));
            while self.table[at] != 0 {
                at = (at + 1) % slots;
            }
            self.table[at] = number;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Budget;
    use std::time::Duration;

    #[test]
    fn a_key_is_new_only_once() {
        let shared = SharedBudget::new(&Budget::default());
        let mut visited = ConfigurationSet::new(2, &shared);
        for round in [true, false] {
            for i in 0..10_000 {
                assert_eq!(visited.contains(&[i % 100, i / 100]), !round);
                assert_eq!(visited.insert(&[i % 100, i / 100]), Ok(round));
            }
        }
        assert_eq!(visited.len(), 10_000);
    }

    #[test]
    fn memory_stays_within_the_budget_and_is_released() {
        let shared = SharedBudget::new(&Budget::new(Duration::from_secs(60), 1 << 20));
        for _ in 0..3 {
            let mut visited = ConfigurationSet::new(4, &shared);
            let filled = (0..).take_while(|i| visited.insert(&[*i; 4]) == Ok(true)).count();
            assert!((8_000..=32_768).contains(&filled), "{filled}");
        }
    }
}
