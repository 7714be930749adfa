//! Lists of numbers in compressed sparse rows, which need two allocations however many lists there are.

/// Many lists of numbers, stored one after another in one vector. Each list is called a row.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows {
    /// Row `r` is `items[starts[r]..starts[r + 1]]`.
    pub starts: Vec<u32>,
    pub items: Vec<u32>,
}

impl Rows {
    /// Builds this many rows. Each pair contains the index of a row and a number to add to it.
    pub fn of(rows: usize, pairs: impl Iterator<Item = (u32, u32)> + Clone) -> Rows {
        // This is a counting sort. Row `r` is counted in `starts[r + 2]`, so after the prefix sums
        // `starts[r + 1]` is where it begins. Inserting its items advances that to where it ends.
        let mut starts = vec![0u32; rows + 2];
        for (row, _) in pairs.clone() {
            starts[row as usize + 2] += 1;
        }
        for row in 2..starts.len() {
            starts[row] += starts[row - 1];
        }
        let mut items = vec![0; starts[rows + 1] as usize];
        for (row, item) in pairs {
            let next = &mut starts[row as usize + 1];
            items[*next as usize] = item;
            *next += 1;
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
