//! The only record that a replica writes to disk.

use serde::{Deserialize, Serialize};

/// A record that a replica writes to disk. All other state is in memory only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The replica has started. After a crash this record shows that the replica has lost its state and must
    /// recover it.
    Started {
        /// How often the replica has started, this time included.
        starts: u64,
    },
}
