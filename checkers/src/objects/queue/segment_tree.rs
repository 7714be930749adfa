//! A segment tree: adds to a range of numbers, and finds the first small one in a range, both in O(log n).
//!
//! The tree is a complete binary tree in an array. Node 1 is the root, the children of node `n` are `2 * n`
//! and `2 * n + 1`, and the number with index `i` is the leaf `size + i`. An addition to a range is stored at
//! the highest nodes that lie within the range, and is never pushed down to their children.

use std::ops::Range;

/// A segment tree of minima.
#[derive(Debug)]
pub(crate) struct SegmentTree {
    /// The number of leaves, a power of two. Unused leaves hold [`HUGE`].
    size: usize,
    /// For each node, the minimum of the numbers below it, without what was added at its ancestors.
    least: Vec<i64>,
    /// For each node, the sum added to all numbers below it.
    added: Vec<i64>,
}

/// Stands for infinity. It is far enough from `i64::MAX` that additions to it do not overflow.
pub(crate) const HUGE: i64 = i64::MAX / 4;

impl SegmentTree {
    /// Builds a tree of these numbers.
    pub fn of(numbers: &[i64]) -> SegmentTree {
        let size = numbers.len().next_power_of_two().max(1);
        let mut least = vec![HUGE; 2 * size];
        least[size..size + numbers.len()].copy_from_slice(numbers);
        for node in (1..size).rev() {
            least[node] = least[2 * node].min(least[2 * node + 1]);
        }
        SegmentTree { size, least, added: vec![0; 2 * size] }
    }

    /// Replaces a number. Only for trees without a call of `add`.
    pub fn set(&mut self, at: usize, number: i64) {
        let mut node = self.size + at;
        self.least[node] = number;
        while node > 1 {
            node /= 2;
            self.least[node] = self.least[2 * node].min(self.least[2 * node + 1]);
        }
    }

    /// Adds `by` to every number with an index in `from..to`.
    pub fn add(&mut self, from: usize, to: usize, by: i64) {
        self.add_below(1, 0, self.size, &(from..to), by);
    }

    /// Adds `by` to the numbers in `range` below a node, which covers the indexes `begin..end`.
    fn add_below(&mut self, node: usize, begin: usize, end: usize, range: &Range<usize>, by: i64) {
        if range.end <= begin || end <= range.start {
            return;
        }
        if range.start <= begin && end <= range.end {
            self.least[node] += by;
            self.added[node] += by;
            return;
        }
        let middle = (begin + end) / 2;
        self.add_below(2 * node, begin, middle, range, by);
        self.add_below(2 * node + 1, middle, end, range, by);
        self.least[node] = self.least[2 * node].min(self.least[2 * node + 1]) + self.added[node];
    }

    /// Returns the first index in `from..to` with a number of at most `limit`, or `None` if there is none.
    pub fn first(&self, from: usize, to: usize, limit: i64) -> Option<usize> {
        self.first_below(1, 0, self.size, &(from..to), limit)
    }

    fn first_below(
        &self,
        node: usize,
        begin: usize,
        end: usize,
        range: &Range<usize>,
        limit: i64,
    ) -> Option<usize> {
        if range.end <= begin || end <= range.start || self.least[node] > limit {
            return None;
        }
        if node >= self.size {
            return Some(begin);
        }
        let middle = (begin + end) / 2;
        let limit = limit - self.added[node];
        self.first_below(2 * node, begin, middle, range, limit)
            .or_else(|| self.first_below(2 * node + 1, middle, end, range, limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn the_tree_agrees_with_an_array() {
        let mut rng = Rng::new(1);
        for _ in 0..200 {
            let len = rng.between(1, 20) as usize;
            let mut row: Vec<i64> = (0..len).map(|_| rng.below(9) as i64).collect();
            let mut tree = SegmentTree::of(&row);
            for _ in 0..50 {
                let from = rng.below(len as u64) as usize;
                let to = rng.between(from as u64, len as u64) as usize;
                let by = rng.below(7) as i64 - 3;
                for number in row[from..to].iter_mut() {
                    *number += by;
                }
                tree.add(from, to, by);
                let from = rng.below(len as u64) as usize;
                let to = rng.between(from as u64, len as u64) as usize;
                let limit = rng.below(12) as i64 - 3;
                assert_eq!(tree.first(from, to, limit), (from..to).find(|at| row[*at] <= limit));
            }
        }
    }
}
