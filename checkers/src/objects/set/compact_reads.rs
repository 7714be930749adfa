//! Stores the reads of a set with a bit for each element.
//!
//! A set that is read throughout a run returns the same elements again and again, so that the reads together
//! grow with the square of the length of the run. As bits they take a thirty-second of the memory, and 64
//! elements are compared at once.

use super::additions::SetRead;
use history::Value;
use rustc_hash::FxHashMap;

/// A set of element numbers: the words of a bit set that are not zero, each with its index, ascending.
type Bits = Vec<(u32, u64)>;

/// The successful reads of one set. Elements are numbered in the order in which they were first returned.
#[derive(Default)]
pub(super) struct CompactReads {
    /// The reads in the order of their completions.
    pub reads: Vec<CompactRead>,
    numbers: FxHashMap<Value, u32>,
    /// The elements by number, each with the number of the element that followed it when it was last read.
    /// Most systems return elements in the same order each time, so this saves a lookup in `numbers`.
    elements: Vec<(Value, u32)>,
    /// The bits of the read that is being added; all zero in between.
    scratch: Vec<u64>,
}

/// One read of the whole set.
pub(super) struct CompactRead {
    /// The event index of the invocation.
    pub invoked: usize,
    /// The event index of the completion.
    pub completed: usize,
    bits: Bits,
    /// The elements that no read had returned before, and two more copies of each element that this read
    /// returned twice. See [`CompactReads::notable`].
    notable: Vec<Value>,
}

impl CompactReads {
    /// Stores these reads, which may be in any order.
    pub fn of(mut reads: Vec<SetRead<'_>>) -> CompactReads {
        reads.sort_unstable_by_key(|read| read.completed);
        let mut compact = CompactReads::default();
        for read in &reads {
            compact.push(read);
        }
        compact
    }

    /// Adds the read that completed next.
    pub fn push(&mut self, read: &SetRead<'_>) {
        let mut notable = Vec::new();
        let mut words = Vec::new();
        let mut previous = usize::MAX;
        let mut guess = 0;
        for value in read.returned_values {
            // Guess that the element is the same successor as last time. If it is not, look it up and correct
            // the successor of the previous element.
            if self.elements.get(guess).is_none_or(|(guessed, _)| guessed != value) {
                guess = self.number_or_new(*value, &mut notable);
                if let Some((_, next)) = self.elements.get_mut(previous) {
                    *next = guess as u32;
                }
            }
            // Set the bit of the element. If it is already set, the read has returned the element twice.
            let word = &mut self.scratch[guess / 64];
            let bit = 1 << (guess % 64);
            if *word == 0 {
                words.push((guess / 64) as u32);
            } else if *word & bit != 0 {
                notable.extend([*value; 2]);
            }
            *word |= bit;
            previous = guess;
            let (_, next) = self.elements[guess];
            guess = next as usize;
        }
        // Move the words that are not zero out of `scratch`, which clears it for the next read.
        words.sort_unstable();
        let bits = words.iter().map(|word| (*word, std::mem::take(&mut self.scratch[*word as usize])));
        let invoked = read.invoked;
        let completed = read.completed;
        self.reads.push(CompactRead { invoked, completed, bits: bits.collect(), notable });
    }

    /// Returns the number of an element. An element without one gets the next number and is added to `new`.
    fn number_or_new(&mut self, value: Value, new: &mut Vec<Value>) -> usize {
        *self.numbers.entry(value).or_insert_with(|| {
            new.push(value);
            self.elements.push((value, 0));
            self.scratch.resize(self.elements.len().div_ceil(64), 0);
            self.elements.len() as u32 - 1
        }) as usize
    }

    /// Returns the reads with only those elements that can show an impossible result: the first to complete
    /// of the reads with an element, and each read that returned one twice.
    pub fn notable(&self) -> Vec<SetRead<'_>> {
        let reads = self.reads.iter().map(|read| SetRead {
            invoked: read.invoked,
            completed: read.completed,
            returned_values: &read.notable,
        });
        reads.collect()
    }

    /// Returns for each of the `wanted` elements the first read in `order` that contains it, or, if
    /// `contains` is false, the first read that lacks it. Each element is given with an event index; only
    /// reads that completed after that event count.
    pub fn first_of<'r>(
        &self,
        order: &[&'r CompactRead],
        contains: bool,
        wanted: &[(Value, usize)],
    ) -> Vec<Option<&'r CompactRead>> {
        // Elements that were never read get the numbers after all others.
        let known = self.elements.len();
        let mut wanted_indexes = vec![0; known + wanted.len()];
        // A bit for each wanted element whose read is still to be found. Such an element is *open*.
        let mut undecided = vec![0u64; wanted_indexes.len().div_ceil(64)];
        for (wanted_index, (value, _)) in wanted.iter().enumerate() {
            let number = self.numbers.get(value).map_or(known + wanted_index, |number| *number as usize);
            wanted_indexes[number] = wanted_index;
            undecided[number / 64] |= 1 << (number % 64);
        }

        // `ends[i]` is the latest completion in `order[i..]`. If an element was added after that, none of the
        // remaining reads counts for it.
        let mut ends: Vec<usize> = order.iter().map(|read| read.completed).collect();
        for at in (1..ends.len()).rev() {
            ends[at - 1] = ends[at - 1].max(ends[at]);
        }

        let mut search = FirstReads { wanted, wanted_indexes, found: vec![None; wanted.len()] };
        let reads = order.iter().copied().zip(ends);
        if contains {
            // Lost elements stay open to the end, so only the words of each read are visited.
            for (read, end) in reads {
                for (index, word) in &read.bits {
                    let open = &mut undecided[*index as usize];
                    *open &= !search.decide(read, end, *index, *open & word);
                }
            }
        } else {
            // Visit only the words that still have open elements, and merge them with the words of each read.
            let mut open: Bits = (0..).zip(undecided).collect();
            for (read, end) in reads {
                let mut words = read.bits.iter().peekable();
                open.retain_mut(|(index, open)| {
                    while words.next_if(|(other, _)| other < index).is_some() {}
                    let word = words.next_if(|(other, _)| other == index).map_or(0, |(_, word)| *word);
                    *open &= !search.decide(read, end, *index, *open & !word);
                    *open != 0
                });
            }
        }
        search.found
    }
}

/// The state of [`CompactReads::first_of`].
struct FirstReads<'r, 'w> {
    wanted: &'w [(Value, usize)],
    /// The index in `wanted` of each element, by its number.
    wanted_indexes: Vec<usize>,
    /// The first read of each wanted element.
    found: Vec<Option<&'r CompactRead>>,
}

impl<'r> FirstReads<'r, '_> {
    /// Decides the `matching` elements of the word at `index` by a read, and returns the elements that need
    /// no further read. `end` is the last completion of this read and all later ones.
    fn decide(&mut self, read: &'r CompactRead, end: usize, index: u32, mut matching: u64) -> u64 {
        let mut decided = 0u64;
        while matching != 0 {
            // Take the lowest set bit, and clear it.
            let bit = matching.trailing_zeros() as usize;
            matching &= matching - 1;
            let wanted_index = self.wanted_indexes[index as usize * 64 + bit];
            let (_, since) = self.wanted[wanted_index];
            if read.completed > since {
                self.found[wanted_index] = Some(read);
                decided |= 1 << bit;
            } else if end <= since {
                decided |= 1 << bit;
            }
        }
        decided
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cases::cases;
    use history::Rng;

    #[test]
    fn the_first_read_is_the_one_that_a_plain_search_finds() {
        let mut rng = Rng::new(3);
        for _ in 0..cases(100) {
            let mut results: Vec<Vec<Value>> = Vec::new();
            for _ in 0..8 {
                let share = [0, 20, 500, 1000][rng.below(4) as usize];
                let mut all: Vec<Value> = (0..200).filter(|_| rng.permille(share)).map(Value).collect();
                if rng.permille(300) {
                    rng.shuffle(&mut all);
                }
                results.push(all);
            }
            let reads = results.iter().enumerate();
            let reads = reads.map(|(at, all)| SetRead { invoked: at, completed: at, returned_values: all });
            let compact = CompactReads::of(reads.collect());
            let mut order: Vec<&CompactRead> = compact.reads.iter().collect();
            rng.shuffle(&mut order);
            let wanted: Vec<(Value, usize)> =
                (50..250).map(|at| (Value(at), rng.below(8) as usize)).collect();
            for contains in [false, true] {
                for ((value, since), found) in wanted.iter().zip(compact.first_of(&order, contains, &wanted))
                {
                    let fits = |at: &usize| at > since && results[*at].contains(value) == contains;
                    let expected = order.iter().map(|read| read.completed).find(fits);
                    assert_eq!(found.map(|read| read.completed), expected, "{value}");
                }
            }
        }
    }
}
