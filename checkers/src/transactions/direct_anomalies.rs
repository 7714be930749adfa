//! Collects the anomalies that are visible without a cycle of dependencies, such as aborted reads.

use super::phenomenon::Phenomenon;
use std::collections::BTreeMap;

/// The number of anomalies of one kind that are kept for the report.
const KEPT: usize = 20;

/// Stands for a transaction, version or position that does not exist.
pub(crate) const NONE: u32 = u32::MAX;

/// An anomaly that is visible without a cycle of dependencies, such as an aborted read. What `txns` and `at`
/// stand for depends on its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DirectAnomaly {
    /// The kind of anomaly.
    pub what: Phenomenon,
    /// The number of the object concerned, as in `TxnTable::key`.
    pub key: u32,
    /// The number of the transaction that read or updated the object, and that of the other one involved, or
    /// [`NONE`]. If the first is [`NONE`], the anomaly is in the longest read of a list, and the explanation
    /// names a reader.
    pub txns: [u32; 2],
    /// Where the anomaly is. The meaning depends on its kind:
    /// * lost update: the number of the version that both transactions read, or the length of the list that
    ///   both read;
    /// * incompatible order: the index of the read in `ListReads::divergent_reads`;
    /// * wrong element of a list, such as one that was never appended: its index in the longest read, or in
    ///   all divergent reads together;
    /// * anything else: the index of a micro-operation in `TxnTable::all_mops`.
    pub at: u32,
}

/// Counts the anomalies that are visible without a cycle, and keeps the first of each kind for the report.
#[derive(Debug, Default)]
pub(crate) struct DirectAnomalies {
    /// The number of anomalies of each kind.
    pub counts: BTreeMap<Phenomenon, usize>,
    /// The first [`KEPT`] anomalies of each kind, which the report explains.
    pub kept: Vec<DirectAnomaly>,
}

impl DirectAnomalies {
    /// Counts an anomaly, and keeps it if it is one of the first [`KEPT`] of its kind.
    pub fn add(&mut self, anomaly: DirectAnomaly) {
        let count = self.counts.entry(anomaly.what).or_default();
        *count += 1;
        if *count <= KEPT {
            self.kept.push(anomaly);
        }
    }
}
