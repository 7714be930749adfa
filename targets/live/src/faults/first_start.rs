//! What becomes of the files that nodes write during their first start.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Whether a power cut can take back what nodes have written until the cluster was ready. Many servers do not
/// sync their identity, and that one bug would hide all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FirstStart {
    /// All disks are synced when the cluster is ready.
    Synced,
    /// The disks are not synced, and a power cut names the files of the first start that it takes back.
    Unsynced,
    /// The disks are not synced, and the files of the first start count like all others, as in runs from
    /// before there was a choice.
    #[default]
    Untracked,
    /// As `Synced`, but the simulator kills a starting node before the write, sync or rename with this number
    /// (from 1), and starts it again.
    Killed(u16),
}

impl fmt::Display for FirstStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FirstStart::Synced => "synced",
            FirstStart::Unsynced => "unsynced",
            FirstStart::Untracked => "untracked",
            FirstStart::Killed(call) => return write!(f, "killed:{call}"),
        })
    }
}

impl FromStr for FirstStart {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<FirstStart, &'static str> {
        match name {
            "synced" => Ok(FirstStart::Synced),
            "unsynced" => Ok(FirstStart::Unsynced),
            "untracked" => Ok(FirstStart::Untracked),
            _ => match name.strip_prefix("killed:").map(str::parse) {
                Some(Ok(call @ 1..)) => Ok(FirstStart::Killed(call)),
                _ => Err("use synced, unsynced or killed:N"),
            },
        }
    }
}
