//! `needed-faults.json`: the faults without which the first anomaly of a run disappears.

use super::files;
use history::Time;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The name of the file in a run directory.
pub const FILE: &str = "needed-faults.json";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NeededFaults {
    /// The name and the events of the anomaly. A later check of the run may find another.
    pub anomaly: String,
    pub events: Vec<usize>,
    /// The times at which the run has requested them.
    pub requested: Vec<Time>,
    /// The number of runs with fewer faults that have shown this.
    pub runs: u32,
    /// Whether these faults have led to such an anomaly only at another time or on other nodes. They may not
    /// be the cause then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub elsewhere: bool,
    /// Whether the run is the result of shrinking, which could leave out nothing more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shrunk: bool,
}

impl NeededFaults {
    /// Reads the file of a run; `None` if it has none.
    pub fn read(run: &Path) -> Option<NeededFaults> {
        files::optional_json(run, FILE)
    }
}
