//! The versions that committed transactions read and wrote, in one form for lists and registers, and orders
//! of them.
//!
//! An *object* is one list or register. The versions of all objects are numbered in one sequence, object
//! after object. Within an object, the versions of known order come first, followed by the versions of
//! unknown order. A [`VersionOrder`] chooses an order for the latter. The *rank* of a version is its position
//! in the sequence after that reordering, so the ranks of an object have the same range as its versions.
//!
//! For example, a read of the first list returns `[a b]`, and no read returns the appends `c` and `d`:
//!
//! ```text
//! append                 a  b  c  d
//! version                0  1  2  3     first_version[0] = 0, first_unordered[0] = 2, first_version[1] = 4
//! rank if d precedes c   0  1  3  2
//! index in the group           0  1     the search gets only `c` and `d`, as one `VersionGroup`
//! ```

use crate::transactions::direct_anomalies::NONE;
use crate::transactions::search::polygraph::{Choice, Version, VersionGroup};
use crate::transactions::txn_table::TxnTable;
use std::ops::Range;

/// Stands for the version that an object has before any write.
pub(crate) const INITIAL: u32 = u32::MAX;

/// A read of a version of another transaction, or the last write of a transaction to an object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access {
    /// The number of the transaction.
    pub txn: u32,
    /// The position of the micro-operation in the transaction.
    pub at: u32,
    /// The number of the object.
    pub key: u32,
    /// The index of the version in [`Accesses::writers`], or [`INITIAL`].
    pub version: u32,
    /// Whether this is a write, and not a read.
    pub is_write: bool,
}

/// The accesses of all committed transactions. Each transaction leaves one version of each object that it
/// writes.
pub(crate) struct Accesses<'h> {
    /// The transactions of the history.
    pub table: &'h TxnTable,
    /// For each transaction, whether it took effect.
    pub committed: &'h [bool],
    /// Whether the objects are lists, so that a read shows all earlier versions too.
    pub are_lists: bool,
    /// The accesses, one transaction after another.
    pub all: Vec<Access>,
    /// The accesses of transaction `t` are `all[starts[t]..starts[t + 1]]`.
    pub starts: Vec<u32>,
    /// The writer of each version, one object after another.
    pub writers: Vec<u32>,
    /// The versions of object `k` have the numbers `first_version[k]..first_version[k + 1]`.
    pub first_version: Vec<u32>,
    /// For each object, the number of its first version of unknown order. The versions before that one are
    /// numbered in the order in which they were written.
    pub first_unordered: Vec<u32>,
    /// Pairs among the versions of unknown order of which the first is known to be the earlier. Sorted.
    pub certain: Vec<(u32, u32)>,
}

impl Accesses<'_> {
    /// Returns the positions of a transaction's accesses in `all`.
    pub(super) fn span(&self, txn: u32) -> Range<usize> {
        self.starts[txn as usize] as usize..self.starts[txn as usize + 1] as usize
    }

    /// Returns the objects with several versions of unknown order, and a group of these versions for each.
    /// `guess` returns the presumed position of a writer among all commits.
    pub(super) fn groups(&self, guess: &dyn Fn(u32) -> u64) -> (Vec<u32>, Vec<VersionGroup>) {
        let mut keys = Vec::new();
        let mut groups = Vec::new();
        for key in 0..self.table.keys() {
            let begin = self.first_unordered[key];
            let end = self.first_version[key + 1];
            if end - begin < 2 {
                continue;
            }

            let writers = &self.writers[begin as usize..end as usize];
            let versions = writers
                .iter()
                .map(|&writer| Version { writer, guessed_time: guess(writer), readers: Vec::new() })
                .collect();
            let pairs = self.certain[self.certain.partition_point(|(old, _)| *old < begin)..].iter();
            let certain =
                pairs.take_while(|(old, _)| *old < end).map(|(old, new)| (old - begin, new - begin));
            keys.push(key as u32);
            groups.push(VersionGroup { versions, certain: certain.collect() });
        }
        (keys, groups)
    }
}

/// An order of the versions of each object.
pub(super) struct VersionOrder {
    /// The rank of each version.
    pub rank: Vec<u32>,
    /// The writer of the version at each rank.
    pub writer: Vec<u32>,
    /// For each object, its group in the search; [`NONE`] if no order was chosen for its versions of unknown
    /// order.
    group: Vec<u32>,
}

impl VersionOrder {
    /// Combines the known order with a chosen one. `keys[g]` is the object of group `g`, and `orders[g]`
    /// lists the indexes of that group's versions in their chosen order.
    pub fn new(accesses: &Accesses<'_>, keys: &[u32], orders: &[Vec<u32>]) -> VersionOrder {
        let mut order = VersionOrder {
            rank: (0..accesses.writers.len() as u32).collect(),
            writer: accesses.writers.clone(),
            group: vec![NONE; accesses.table.keys()],
        };
        for (group, (key, chosen)) in (0..).zip(keys.iter().zip(orders)) {
            let begin = accesses.first_unordered[*key as usize];
            order.group[*key as usize] = group;
            for (rank, index_in_group) in (begin..).zip(chosen) {
                let version = (begin + index_in_group) as usize;
                order.rank[version] = rank;
                order.writer[rank as usize] = accesses.writers[version];
            }
        }
        order
    }

    /// Returns the exclusive end of the ranks that come before the version of `write`. If no order was
    /// chosen for the object, only the versions of known order count as earlier.
    pub fn end_before(&self, accesses: &Accesses<'_>, write: Access) -> u32 {
        let rank = self.rank[write.version as usize];
        let is_chosen = self.group[write.key as usize] != NONE;
        if is_chosen { rank } else { rank.min(accesses.first_unordered[write.key as usize]) }
    }

    /// Returns the first rank after the version of an access.
    pub fn after(&self, accesses: &Accesses<'_>, access: Access) -> u32 {
        match access.version {
            INITIAL => accesses.first_version[access.key as usize],
            version => self.rank[version as usize] + 1,
        }
    }

    /// Returns the choice by which the version of `earlier` comes before that of `later`. Returns `None` if
    /// the history shows this order, so that nothing had to be chosen.
    pub fn choice(&self, accesses: &Accesses<'_>, earlier: Access, later: Access) -> Option<Choice> {
        let old = earlier.version;
        let new = later.version;
        let begin = accesses.first_unordered[earlier.key as usize];
        let is_known = old == INITIAL || old < begin || accesses.certain.binary_search(&(old, new)).is_ok();
        if is_known {
            return None;
        }
        Some(Choice { group: self.group[earlier.key as usize], earlier: old - begin, later: new - begin })
    }
}
