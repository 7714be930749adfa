//! An index of versions: which transactions wrote and read each of them.

use crate::transactions::direct_anomalies::NONE;

/// Many lists of numbers, stored one after another in one vector. Each list is called a row.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows {
    /// Row `r` is `items[starts[r]..starts[r + 1]]`.
    starts: Vec<u32>,
    items: Vec<u32>,
}

impl Rows {
    /// Builds this many rows. Each pair contains the index of a row and a number to add to it.
    pub fn of(rows: usize, pairs: impl Iterator<Item = (u32, u32)> + Clone) -> Rows {
        // This is a counting sort. Row `r` is counted in `starts[r + 2]`, so after the prefix sums `starts[r
        // + 1]` is where it begins. Inserting its items advances that to where it ends.
        let mut starts = vec![0u32; rows + 2];
        for (row, _) in pairs.clone() {
            starts[row as usize + 2] += 1;
        }
        for row in 2..starts.len() {
            starts[row] += starts[row - 1];
        }
        let mut items = vec![0; starts[rows + 1] as usize];
        for (row, item) in pairs {
            let place = &mut starts[row as usize + 1];
            items[*place as usize] = item;
            *place += 1;
        }
        starts.pop();
        Rows { starts, items }
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// Returns the numbers in the row with this index, in the order in which they were added.
    pub fn row(&self, row: u32) -> &[u32] {
        let from = self.starts[row as usize];
        let to = self.starts[row as usize + 1];
        &self.items[from as usize..to as usize]
    }
}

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

    /// Returns for each version the number of transactions that read it.
    pub fn reader_counts(&self) -> Vec<u32> {
        (0..self.object.len() as u32).map(|version| self.readers.row(version).len() as u32).collect()
    }
}
