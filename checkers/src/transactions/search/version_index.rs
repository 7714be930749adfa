//! An index of versions: which transactions wrote and read each of them.

use crate::transactions::direct_anomalies::NONE;
use crate::transactions::rows::Rows;

/// The versions of all objects, each with its object, its writer and its readers. Transactions, versions and
/// objects are given by number.
#[derive(Debug, Clone)]
pub(crate) struct VersionIndex {
    /// For each transaction, the versions that it read, each once, without those that it wrote itself.
    pub reads: Rows,
    /// For each version, the transactions that read it.
    pub readers: Rows,
    /// For each transaction, the versions that others can read once it has committed: its last write to each
    /// object.
    pub final_writes: Rows,
    /// For each version, its object.
    pub object: Vec<u32>,
    /// For each version, the transaction that wrote it, or [`NONE`] for an initial version.
    pub writer: Vec<u32>,
    /// For each object, its initial version, or [`NONE`] if that was never read.
    pub initial_versions: Vec<u32>,
}

impl VersionIndex {
    /// Returns the transactions from which `txn` read: the writers of the versions that it read.
    pub fn sources(&self, txn: u32) -> impl Iterator<Item = u32> + Clone + '_ {
        let writers = self.reads.row(txn).iter().map(|version| self.writer[*version as usize]);
        writers.filter(|writer| *writer != NONE)
    }

    /// Returns the last version that `txn` wrote to each object, with the object.
    pub fn changes(&self, txn: u32) -> impl DoubleEndedIterator<Item = (u32, u32)> + Clone + '_ {
        self.final_writes.row(txn).iter().map(|version| (*version, self.object[*version as usize]))
    }
}
