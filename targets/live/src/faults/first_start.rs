//! What becomes of the files that nodes write during their first start.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Whether a power cut can take back what nodes have written until the cluster was ready. Many servers do not
/// sync their identity, and that one bug would hide all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum FirstStart {
    /// All disks are synced when the cluster is ready.
    Synced,
    /// They are not, and a power cut names the files of the first start that it takes back.
    Unsynced,
    /// They are not, and those files count like all others, as in runs from before there was a choice.
    #[default]
    Untracked,
    /// As `Synced`, but the simulator kills a starting node before this one of their writes, syncs and
    /// renames, and starts it again.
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
        let all = [FirstStart::Synced, FirstStart::Unsynced, FirstStart::Untracked];
        let killed = name
            .strip_prefix("killed:")
            .and_then(|it| it.parse().ok())
            .filter(|it| *it > 0)
            .map(FirstStart::Killed);
        all.into_iter()
            .find(|choice| choice.to_string() == name)
            .or(killed)
            .ok_or("use synced, unsynced or killed:N")
    }
}
