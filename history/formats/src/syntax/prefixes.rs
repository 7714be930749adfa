//! A set of words that finds out whether a text is a proper prefix of one of them, in constant memory.

use std::hash::{BuildHasher, BuildHasherDefault};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The size of the Bloom filter: 1 MiB, enough for some millions of words. With more, a text may be taken for
/// a prefix that it is not.
const BITS: usize = 8 << 20;

/// The proper prefixes of the words of a file. Several threads can add words.
///
/// The last line of a file may lack its newline, because it was copied by hand or because its writer was
/// killed. Its last word, say `4`, could be the beginning of `42`. It is complete if no other word of the
/// file continues it.
#[derive(Debug, Default)]
pub(crate) struct Prefixes {
    bits: OnceLock<Box<[AtomicU64]>>,
}

impl Prefixes {
    /// Whether a word that was added begins with this text and is longer. The answer may be wrong, but
    /// rarely: only hashes are stored.
    pub fn continues(&self, text: &[u8]) -> bool {
        self.bits.get().is_some_and(|bits| places(text).all(|(at, bit)| bits[at].load(Relaxed) & bit != 0))
    }

    /// Adds the proper prefixes of a word that have at least `from` bytes. Shorter texts must not be looked
    /// up later.
    pub fn add(&self, word: &[u8], from: usize) {
        // A prefix that seems to be in the filter may be a false positive, so the others are added in any
        // case.
        for length in from..word.len() {
            let bits = self.bits.get_or_init(|| (0..BITS / 64).map(|_| AtomicU64::new(0)).collect());
            // Most bits are set already, and reading them is faster.
            let new = places(&word[..length]).filter(|(at, bit)| bits[*at].load(Relaxed) & bit == 0);
            for (at, bit) in new {
                bits[at].fetch_or(bit, Relaxed);
            }
        }
    }
}

/// Returns the two bits of a text in the filter, each as the index of a word and a mask. They come from the
/// two halves of one hash.
fn places(text: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    let hash = BuildHasherDefault::<rustc_hash::FxHasher>::default().hash_one(text);
    [hash, hash >> 32].into_iter().map(|hash| {
        let place = hash as usize % BITS;
        (place / 64, 1 << (place % 64))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn every_proper_prefix_is_found_among_many_words() {
        let prefixes = Prefixes::default();
        let mut rng = Rng::new(1);
        let words: Vec<String> = (0..20_000).map(|_| rng.bits().to_string()).collect();
        for word in words.iter() {
            prefixes.add(word.as_bytes(), 1);
        }
        for word in &words {
            for length in 1..word.len() {
                assert!(prefixes.continues(&word.as_bytes()[..length]), "{length} digits of {word}");
            }
        }
    }
}
