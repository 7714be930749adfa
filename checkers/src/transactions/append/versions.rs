//! The versions of each list: their writers, which transactions committed, and contradictions.
//!
//! A list only grows, so its longest read gives the order of its versions: the version of length n consists
//! of the first n elements. Values are unique within a list, so each element identifies the append that made
//! it. Matching elements with appends reveals elements that were never appended, that occur twice, or that
//! come from a failed transaction. It also shows which transactions of unknown outcome committed.
//!
//! A read is *divergent* if it is no prefix of the longest read. A committed append is *unseen* if no read
//! returned it. A list is *ambiguous*, and is not checked, if one value was appended to it twice.

use super::recorded::RecordedLists;
use crate::transactions::direct_anomalies::{DirectAnomalies, DirectAnomaly, NONE};
use crate::transactions::phenomenon::Phenomenon;
use crate::transactions::rows::Rows;
use crate::transactions::txn_table::TxnOutcome;
use history::Value;
use rustc_hash::FxHashMap;

/// A list to which one value was appended twice.
#[derive(Debug)]
pub(crate) struct AmbiguousList {
    pub key: u32,
    /// The numbers of the two appends.
    pub one: u32,
    pub other: u32,
}

/// The versions of every list, taken from its longest read: which append made each element, and which appends
/// were never read.
#[derive(Debug)]
pub(crate) struct ListVersions {
    /// The elements of list `k` are `writer[base[k]..base[k + 1]]`.
    base: Vec<u32>,
    /// The append that made each element; [`NONE`] if there is none, or the element is a duplicate.
    writer: Vec<u32>,
    /// For each append, the index of its element in the list, from 0; [`NONE`] if no read returned the
    /// element.
    pub position: Vec<u32>,
    /// For each append, whether it is the last one of its transaction to that list.
    pub is_final: Vec<bool>,
    /// For each read in `ListReads::divergent_reads`, the last append in it that did not fail, or [`NONE`].
    pub divergent_last: Vec<u32>,
    /// For each transaction, whether it certainly took effect: it is ok, or one of its appends was read.
    pub committed: Vec<bool>,
    /// The lists that cannot be checked, because one value was appended twice.
    pub ambiguous: Vec<AmbiguousList>,
    is_ambiguous: Vec<bool>,
    /// For each list, the transactions with appends that were never read, each once, ascending.
    unseen: Rows,
    /// The number of committed appends that no read returned.
    pub unseen_appends: usize,
}

impl ListVersions {
    /// Derives the versions from the recorded reads, and adds the anomalies that this shows to `direct`.
    pub fn of(recorded: &RecordedLists, direct: &mut DirectAnomalies) -> ListVersions {
        let table = &recorded.table;
        let keys = recorded.table.keys();
        let writes = table.all_mops().iter().filter(|mop| mop.is_write());
        let appends_by_key = Rows::of(keys, writes.map(|mop| (mop.key(), mop.arg)));
        let mut base = Vec::with_capacity(keys + 1);
        base.push(0);
        for key in 0..keys as u32 {
            base.push(base[key as usize] + recorded.lists.longest(key).len() as u32);
        }
        let mut versions = ListVersions {
            writer: vec![NONE; base[keys] as usize],
            base,
            position: vec![NONE; recorded.values.len()],
            is_final: vec![true; recorded.values.len()],
            divergent_last: vec![NONE; recorded.lists.divergent_reads().len()],
            committed: (0..table.len() as u32).map(|txn| table.outcome_of(txn) == TxnOutcome::Ok).collect(),
            ambiguous: Vec::new(),
            is_ambiguous: vec![false; keys],
            unseen: Rows::default(),
            unseen_appends: 0,
        };

        let divergent_keys = recorded.lists.divergent_reads().iter().map(|read| read.key);
        let divergent_by_key = Rows::of(keys, divergent_keys.zip(0..));
        let mut lookup = Lookup::default();
        for key in 0..keys as u32 {
            let appends = appends_by_key.row(key);
            let divergent_of_key = divergent_by_key.row(key);
            for pair in appends.windows(2) {
                let same =
                    recorded.txn_of_append[pair[0] as usize] == recorded.txn_of_append[pair[1] as usize];
                versions.is_final[pair[0] as usize] = !same;
            }
            match lookup.fill(recorded, appends) {
                Ok(()) => {
                    versions.assign_elements(recorded, key, &lookup, direct);
                    if divergent_of_key.is_empty() {
                        versions.find_gaps(recorded, key, appends, direct);
                    }
                    for divergent in divergent_of_key {
                        versions.check_divergent(recorded, *divergent, &lookup, direct);
                    }
                }
                Err((one, other)) => {
                    versions.is_ambiguous[key as usize] = true;
                    versions.ambiguous.push(AmbiguousList { key, one, other });
                }
            }
        }
        versions.find_unseen(recorded, &appends_by_key, &divergent_by_key);
        versions
    }

    /// Assigns the elements of the longest read of one key to their appends.
    fn assign_elements(
        &mut self,
        recorded: &RecordedLists,
        key: u32,
        lookup: &Lookup,
        direct: &mut DirectAnomalies,
    ) {
        let base = self.base[key as usize];
        // `dirty` is the last failed writer since the last `ok` one. `before` is the last append so far that
        // did not fail.
        let mut dirty = None;
        let mut before = NONE;
        for (at, value) in recorded.lists.longest(key).iter().enumerate() {
            let at = at as u32;
            let Some(append) = lookup.get(*value) else {
                direct.add(DirectAnomaly { what: Phenomenon::GarbageRead, key, txns: [NONE, NONE], at });
                continue;
            };
            let position = &mut self.position[append as usize];
            let txn = recorded.txn_of_append[append as usize];
            if *position != NONE {
                direct.add(DirectAnomaly { what: Phenomenon::DuplicateElements, key, txns: [NONE, txn], at });
                continue;
            }

            *position = at;
            self.writer[(base + at) as usize] = append;
            if recorded.table.outcome_of(txn) != TxnOutcome::Fail {
                // Appends are numbered in the order of their invocations, so this finds two appends of one
                // transaction that the list has in the opposite order.
                if before != NONE && before > append && recorded.txn_of_append[before as usize] == txn {
                    direct.add(DirectAnomaly {
                        what: Phenomenon::CyclicVersions,
                        key,
                        txns: [NONE, txn],
                        at,
                    });
                }
                before = append;
            }
            match recorded.table.outcome_of(txn) {
                TxnOutcome::Fail => {
                    direct.add(DirectAnomaly { what: Phenomenon::AbortedRead, key, txns: [NONE, txn], at });
                    dirty = Some(txn);
                }
                TxnOutcome::Unknown => self.committed[txn as usize] = true,
                TxnOutcome::Ok => {
                    if let Some(failed) = dirty.take() {
                        direct.add(DirectAnomaly {
                            what: Phenomenon::DirtyUpdate,
                            key,
                            txns: [txn, failed],
                            at,
                        });
                    }
                }
            }
        }
    }

    /// Reports the elements of a list that were read without the previous append of their transaction.
    fn find_gaps(&self, recorded: &RecordedLists, key: u32, appends: &[u32], direct: &mut DirectAnomalies) {
        for pair in appends.windows(2) {
            let earlier = pair[0] as usize;
            let later = pair[1] as usize;
            let is_gap =
                !self.is_final[earlier] && self.position[earlier] == NONE && self.position[later] != NONE;
            if is_gap && recorded.outcome_of_append(pair[1]) != TxnOutcome::Fail {
                let txns = [NONE, recorded.txn_of_append[later]];
                let at = self.position[later];
                direct.add(DirectAnomaly { what: Phenomenon::CyclicVersions, key, txns, at });
            }
        }
    }

    /// Checks the elements of a read that is no prefix of the longest one.
    fn check_divergent(
        &mut self,
        recorded: &RecordedLists,
        number: u32,
        lookup: &Lookup,
        direct: &mut DirectAnomalies,
    ) {
        let divergent = &recorded.lists.divergent_reads()[number as usize];
        let key = divergent.key;
        let reader = divergent.txn;
        direct.add(DirectAnomaly {
            what: Phenomenon::IncompatibleOrder,
            key,
            txns: [reader, NONE],
            at: number,
        });

        let mut seen = Vec::with_capacity(divergent.list.len());
        for (at, value) in (divergent.start..).zip(&divergent.list) {
            let Some(append) = lookup.get(*value) else {
                direct.add(DirectAnomaly { what: Phenomenon::GarbageRead, key, txns: [reader, NONE], at });
                continue;
            };
            let txn = recorded.txn_of_append[append as usize];
            match recorded.table.outcome_of(txn) {
                TxnOutcome::Fail => {
                    direct.add(DirectAnomaly { what: Phenomenon::AbortedRead, key, txns: [reader, txn], at })
                }
                TxnOutcome::Unknown => self.committed[txn as usize] = true,
                TxnOutcome::Ok => {}
            }
            seen.push((append, at));
            if recorded.table.outcome_of(txn) != TxnOutcome::Fail {
                self.divergent_last[number as usize] = append;
            }
        }

        seen.sort_unstable();
        for pair in seen.windows(2) {
            let (previous, _) = pair[0];
            let (append, at) = pair[1];
            if append == previous {
                let txns = [reader, recorded.txn_of_append[append as usize]];
                direct.add(DirectAnomaly { what: Phenomenon::DuplicateElements, key, txns, at });
            }
        }
    }

    /// Finds the committed transactions with appends that were never read. Such appends come after all
    /// others.
    fn find_unseen(&mut self, recorded: &RecordedLists, appends_by_key: &Rows, divergent_by_key: &Rows) {
        let keys = recorded.table.keys();
        let mut writers = Vec::new();
        for key in 0..keys as u32 {
            // If a list was read in two orders, it is not known which appends were never read.
            if self.is_ambiguous(key) || !divergent_by_key.row(key).is_empty() {
                continue;
            }
            for append in appends_by_key.row(key) {
                let txn = recorded.txn_of_append[*append as usize];
                if self.position[*append as usize] == NONE && self.committed[txn as usize] {
                    writers.push((key, txn));
                }
            }
        }
        self.unseen_appends = writers.len();
        writers.dedup();
        self.unseen = Rows::of(keys, writers.iter().copied());
    }

    /// Returns whether a list cannot be checked, because one value was appended to it twice.
    pub fn is_ambiguous(&self, key: u32) -> bool {
        self.is_ambiguous[key as usize]
    }

    /// Returns the append that made each element in the longest read of a list, or [`NONE`] where there is no
    /// such append.
    pub fn writers(&self, key: u32) -> &[u32] {
        &self.writer[self.base[key as usize] as usize..self.base[key as usize + 1] as usize]
    }

    /// Returns the index of a version, given by its list and its length, in tables with an entry for every
    /// version of every list.
    pub fn slot(&self, key: u32, length: u32) -> usize {
        // A list has one version more than elements, the empty one, so each earlier list adds one slot.
        (self.base[key as usize] + key + length) as usize
    }

    /// Returns the length of tables with an entry for every version of every list (see
    /// [`ListVersions::slot`]).
    pub fn slots(&self) -> usize {
        self.writer.len() + self.base.len()
    }

    /// Returns the last append that did not fail among the first `length` elements of a list, or `None` if
    /// there is none.
    pub fn last(&self, recorded: &RecordedLists, key: u32, length: u32) -> Option<u32> {
        let writers = self.writers(key)[..length as usize].iter().rev();
        writers.copied().find(|append| self.counts(recorded, *append))
    }

    /// Returns the first append that did not fail after the first `length` elements of a list, or `None` if
    /// no read returned such an append.
    pub fn next(&self, recorded: &RecordedLists, key: u32, length: u32) -> Option<u32> {
        let writers = self.writers(key)[length as usize..].iter();
        writers.copied().find(|append| self.counts(recorded, *append))
    }

    /// Returns whether an element belongs to an append that did not fail.
    fn counts(&self, recorded: &RecordedLists, append: u32) -> bool {
        append != NONE && recorded.outcome_of_append(append) != TxnOutcome::Fail
    }

    /// Returns the committed transactions with appends to this list that no read returned. The result is
    /// empty if the list is ambiguous, or if two reads contradict each other about its order.
    pub fn unseen(&self, key: u32) -> &[u32] {
        self.unseen.row(key)
    }
}

/// Finds the append of a value, for one key at a time.
#[derive(Default)]
struct Lookup {
    /// If the values lie close together, `dense[v - least]` is the append of the value `v`. Otherwise this is
    /// empty, and `sparse` is used.
    dense: Vec<u32>,
    least: i64,
    sparse: FxHashMap<Value, u32>,
}

impl Lookup {
    /// Loads the appends of one key. An append that did not fail takes precedence over a failed one of the
    /// same value. If two appends of one value did not fail, the error contains their numbers.
    fn fill(&mut self, recorded: &RecordedLists, appends: &[u32]) -> Result<(), (u32, u32)> {
        let values = appends.iter().map(|append| recorded.values[*append as usize].0);
        let least = values.clone().min().unwrap_or(0);
        let most = values.max().unwrap_or(0);
        let range = most.abs_diff(least);
        self.dense.clear();
        self.sparse.clear();
        self.least = least;
        let is_dense = range <= 4 * appends.len() as u64 + 64;
        if is_dense {
            self.dense.resize(range as usize + 1, NONE);
        }
        for append in appends {
            let value = recorded.values[*append as usize];
            let slot = if is_dense {
                &mut self.dense[value.0.abs_diff(least) as usize]
            } else {
                self.sparse.entry(value).or_insert(NONE)
            };
            if *slot == NONE || recorded.outcome_of_append(*slot) == TxnOutcome::Fail {
                *slot = *append;
            } else if recorded.outcome_of_append(*append) != TxnOutcome::Fail {
                return Err((*slot, *append));
            }
        }
        Ok(())
    }

    fn get(&self, value: Value) -> Option<u32> {
        let append = if self.dense.is_empty() {
            *self.sparse.get(&value)?
        } else if value.0 < self.least {
            NONE
        } else {
            *self.dense.get(value.0.abs_diff(self.least) as usize)?
        };
        (append != NONE).then_some(append)
    }
}
