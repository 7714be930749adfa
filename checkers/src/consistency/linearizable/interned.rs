//! Distinct values, numbered in the order in which they were first seen.

use rustc_hash::FxHasher;
use std::hash::{Hash, Hasher};

/// A set of values that gives each a number.
pub(crate) struct Interned<T> {
    /// The values. The index of each is its number.
    pub values: Vec<T>,
    /// An open-addressing hash table. Each entry is the number of a value plus one, or zero.
    table: Vec<u32>,
}

impl<T: Eq + Hash> Interned<T> {
    /// Creates an empty set.
    pub fn new() -> Interned<T> {
        Interned { values: Vec::new(), table: vec![0; 128] }
    }

    /// Returns the number of a value, and whether it is new. A new value gets the next free number.
    pub fn number(&mut self, value: T) -> (u32, bool) {
        if 2 * self.values.len() >= self.table.len() {
            self.table = vec![0; 4 * self.table.len()];
            for (number, value) in (1..).zip(&self.values) {
                let place = self.place(value);
                self.table[place] = number;
            }
        }
        let place = self.place(&value);
        if self.table[place] != 0 {
            return (self.table[place] - 1, false);
        }
        self.values.push(value);
        self.table[place] = self.values.len() as u32;
        (self.table[place] - 1, true)
    }

    /// Returns the place of a value in the table, or the free place where it belongs.
    fn place(&self, value: &T) -> usize {
        let mut hasher = FxHasher::default();
        value.hash(&mut hasher);
        let mut at = hasher.finish() as usize & (self.table.len() - 1);
        while self.table[at] != 0 && self.values[self.table[at] as usize - 1] != *value {
            at = (at + 1) & (self.table.len() - 1);
        }
        at
    }
}
