//! What a run adds to the knowledge of a search. These are the lines of a corpus.

use super::actions::Action;
use linux::virtual_time::{Catalogued, Visit};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Record {
    /// The own functions of a file differ from those before: these are new or changed, and those without a
    /// value are gone.
    Functions { system: String, file: String, changes: BTreeMap<String, Option<Catalogued>> },
    /// A run was the first to reach these places, or to show that they are steady.
    Reached { system: String, scope: String, run: Run, places: BTreeMap<String, Visit> },
    /// A run with this seed has struck at these pairs.
    Tried {
        scope: String,
        seed: u64,
        pairs: Vec<(String, Action)>,
        /// A place that the run did not reach, although an earlier one had.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        missed: Option<String>,
        /// The strikes of each strategy.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        strategies: BTreeMap<String, Tally>,
        /// The number of places in own code that no earlier run has reached.
        #[serde(default)]
        new_places: usize,
    },
}

/// The number of the strikes of one strategy in a run, and the places of those that have hit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Tally {
    pub strikes: usize,
    pub hits: Vec<String>,
}

/// What repeats a run of a scope.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub seed: u64,
    /// Its strikes that have hit.
    pub strikes: Vec<String>,
    /// The millisecond of its first fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_fault: Option<u64>,
}
