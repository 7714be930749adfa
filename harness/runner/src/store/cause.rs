//! `cause.json`: how likely the anomaly of a run was at several of its moments.
//!
//! A *branch* repeats the run up to a moment, and continues with other randomness. The share of the branches
//! that have the anomaly estimates its probability at that moment. A sharp rise between two moments shows
//! when the deciding event happened.

use super::files;
use history::Time;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The name of the file in the run directory.
pub const FILE: &str = "cause.json";

/// The results of branching a run at several moments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// The name of the anomaly.
    pub anomaly: String,
    /// The moments, ascending by time.
    pub moments: Vec<Moment>,
    /// Whether the operations of the run were given, as those of a shrunk run are.
    #[serde(default)]
    pub has_given_operations: bool,
    /// What happens where the chance rises or, without such a moment, what the anomaly follows from.
    #[serde(default)]
    pub answer: String,
}

/// The branches from one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// Its time in the history.
    pub time: Time,
    /// The number of branches, and of those with the anomaly.
    pub branches: u32,
    pub failed: u32,
}

impl Moment {
    /// Returns the share of the branches that have the anomaly.
    pub fn chance(self) -> f64 {
        f64::from(self.failed) / f64::from(self.branches.max(1))
    }

    /// Returns that share in words, such as `3 of 8`.
    fn share(self) -> String {
        format!("{} of {}", self.failed, self.branches)
    }
}

impl Cause {
    /// Reads the file of a run; `None` if it is missing or damaged, since it only illustrates the history.
    pub fn read(run: &Path) -> Option<Cause> {
        files::optional_json(run, FILE)
    }

    /// Returns the two neighbouring moments between which the chance rises most, if it rises by more than a
    /// quarter. Less would often be luck. Of equal rises it returns the first.
    pub fn jump(&self) -> Option<[Moment; 2]> {
        let mut jump = None;
        let mut largest_rise = 0.25;
        for pair in self.moments.windows(2) {
            let rise = pair[1].chance() - pair[0].chance();
            if rise > largest_rise {
                largest_rise = rise;
                jump = Some([pair[0], pair[1]]);
            }
        }
        jump
    }

    /// Returns what the moments show, and the answer.
    pub fn conclusion(&self) -> String {
        format!("{} {}", self.chances(), self.answer).trim().to_owned()
    }

    fn chances(&self) -> String {
        match (self.jump(), self.moments.first()) {
            (Some([before, after]), _) => format!(
                "Between {} and {}, the chance of the anomaly rises from {} to {} branches.",
                before.time,
                after.time,
                before.share(),
                after.share()
            ),
            (None, Some(first)) if first.chance() > 0.5 => {
                if !self.answer.is_empty() {
                    return format!(
                        "It needs no rare timing: {} branches from the beginning have it, too.",
                        first.share()
                    );
                }
                let advice = if self.has_given_operations {
                    "The operations and faults of this run cause it under other seeds as well."
                } else {
                    "Shrink the run, and try again."
                };
                format!(
                    "No moment decides: {} branches from the beginning have the anomaly, too. {advice}",
                    first.share()
                )
            }
            (None, _) => "The chance of the anomaly jumps at no moment.".to_owned(),
        }
    }
}
