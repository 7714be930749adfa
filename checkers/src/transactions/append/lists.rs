//! Stores the results of all reads of lists in little memory.
//!
//! Only the longest read of each list is kept. Every other read should be a prefix of it, and is encoded as
//! its length in one `u32`, the *argument* of the micro-operation. A read that is no prefix is *divergent*:
//! it is kept whole, and its argument is its index with the highest bit set.

use crate::transactions::txn_table::{MicroOp, UNREAD};
use history::Value;

/// Flag in the argument of a read that is not a prefix of the longest read.
const DIVERGENT: u32 = 1 << 31;

/// The argument of a divergent read that was dropped to save memory.
const NOT_KEPT: u32 = u32::MAX - 1;

/// The most bytes of divergent reads that are kept. The first divergent read is kept whatever its size,
/// because it proves the anomaly.
const MAX_DIVERGENT_BYTES: usize = 64 << 20;

/// The results of all reads of lists. Lists only grow, so every read should be a prefix of the longest one,
/// and its length is enough to store it. A read that is no prefix is evidence of an anomaly, and is kept as
/// it is.
#[derive(Debug, Clone, Default)]
pub(crate) struct ListReads {
    longest: Vec<Vec<Value>>,
    divergent: Vec<DivergentRead>,
    bytes: usize,
}

/// A read that contradicts the longest read of the same list, because it is not a prefix of it.
#[derive(Debug, Clone)]
pub(crate) struct DivergentRead {
    /// The number of the list.
    pub key: u32,
    /// The transaction that read the list.
    pub txn: u32,
    /// The number of elements of all divergent reads before this one.
    pub start: u32,
    /// The elements that the read returned.
    pub list: Vec<Value>,
}

/// The result of one read of a list, given by its relation to the longest read of that list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListReadResult {
    /// The read returned this many elements, which are the first ones of the longest read.
    Length(u32),
    /// The read returned a list that is not a prefix of the longest read. This is its index in
    /// [`ListReads::divergent_reads`].
    Divergent(u32),
    /// The read returned a list that is not a prefix of the longest read, and was not kept, to save memory.
    NotKept,
    /// The result is not known.
    Unknown,
}

impl ListReadResult {
    /// Decodes the result of a read from the number that [`ListReads::record_read`] returned for it.
    pub fn of(arg: u32) -> ListReadResult {
        match arg {
            UNREAD => ListReadResult::Unknown,
            NOT_KEPT => ListReadResult::NotKept,
            divergent if divergent & DIVERGENT != 0 => ListReadResult::Divergent(divergent & !DIVERGENT),
            length => ListReadResult::Length(length),
        }
    }
}

impl ListReads {
    /// Records that the transaction `txn` read these elements of the list with the number `key`. Returns a
    /// number that encodes the result; [`ListReadResult::of`] decodes it.
    pub fn record_read(&mut self, key: u32, txn: u32, list: &[Value]) -> u32 {
        if self.longest.len() <= key as usize {
            self.longest.resize_with(key as usize + 1, Vec::new);
        }
        let longest = &mut self.longest[key as usize];
        let known = longest.len().min(list.len());
        if list.len() < DIVERGENT as usize && longest[..known] == list[..known] {
            longest.extend_from_slice(&list[known..]);
            return list.len() as u32;
        }
        self.bytes += size_of::<DivergentRead>() + size_of_val(list);
        if self.bytes > MAX_DIVERGENT_BYTES && !self.divergent.is_empty() {
            return NOT_KEPT;
        }
        let start = self.divergent.last().map_or(0, |last| last.start + last.list.len() as u32);
        self.divergent.push(DivergentRead { key, txn, start, list: list.to_vec() });
        DIVERGENT | (self.divergent.len() as u32 - 1)
    }

    /// Returns the elements of the longest read of a list. They are empty if it was never read.
    pub fn longest(&self, key: u32) -> &[Value] {
        self.longest.get(key as usize).map_or(&[], Vec::as_slice)
    }

    /// Returns the elements that a read returned, or `None` if they are unknown or were not kept.
    pub fn elements(&self, read: MicroOp) -> Option<&[Value]> {
        match ListReadResult::of(read.arg) {
            ListReadResult::Length(length) => Some(&self.longest(read.key())[..length as usize]),
            ListReadResult::Divergent(index) => Some(&self.divergent[index as usize].list),
            ListReadResult::NotKept | ListReadResult::Unknown => None,
        }
    }

    /// Returns the reads that are not a prefix of the longest read of their list, in the order of their
    /// completions. Those that were not kept, to save memory, are missing.
    pub fn divergent_reads(&self) -> &[DivergentRead] {
        &self.divergent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_read_that_is_no_prefix_is_kept_whatever_its_size() {
        let mut reads = ListReads::default();
        reads.record_read(0, 0, &[Value(1)]);
        let large = vec![Value(2); MAX_DIVERGENT_BYTES / size_of::<Value>()];
        let results = [1, 2].map(|txn| ListReadResult::of(reads.record_read(0, txn, &large)));
        assert_eq!(results, [ListReadResult::Divergent(0), ListReadResult::NotKept]);
    }
}
