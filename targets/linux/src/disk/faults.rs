//! Disk faults, and counts of their effects.
//!
//! [`DiskFaults`] makes a simulated disk fail or sync slowly, and [`DiskCounters`] shows whether a request
//! was affected. [`PowerCut`] reports what a simulated power failure has destroyed. A power cut either loses
//! all unsynced data, or *tears* it: then a random part survives.

use super::durability::DiskModel;
use history::{DiskFault, Evidence, FIRST_START_LOSSES, Rng, Unsynced, fact};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The faults of a simulated disk. The default has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFaults {
    /// Every read fails with EIO. Reads that the kernel serves from its page cache do not reach the disk and
    /// succeed.
    pub fail_reads: bool,
    /// Every write fails with EIO, and so does every request that creates a file or changes its length.
    pub fail_writes: bool,
    /// Every sync fails with EIO. The data stays unsynced, and the next sync tries again; Linux's own file
    /// systems would mark it as clean, which is worse.
    pub fail_syncs: bool,
    /// No space is left: nothing can be created and no file can grow (ENOSPC). Existing data can be
    /// overwritten.
    pub full: bool,
    /// The additional duration of each sync. Until the sync ends, it makes nothing durable. Other requests do
    /// not wait for it.
    pub sync_delay: Duration,
}

impl From<DiskFault> for DiskFaults {
    fn from(fault: DiskFault) -> DiskFaults {
        let healthy = DiskFaults::default();
        match fault {
            DiskFault::ReadErrors => DiskFaults { fail_reads: true, ..healthy },
            DiskFault::WriteErrors => DiskFaults { fail_writes: true, ..healthy },
            DiskFault::SyncErrors => DiskFaults { fail_syncs: true, ..healthy },
            DiskFault::Full => DiskFaults { full: true, ..healthy },
            DiskFault::SlowSyncs { delay_ms } => {
                DiskFaults { sync_delay: Duration::from_millis(u64::from(delay_ms)), ..healthy }
            }
        }
    }
}

impl DiskFaults {
    /// Returns the errno with which a write fails, if it does. `grows` says whether the write needs more
    /// space.
    pub(super) fn error_of_write(self, grows: bool) -> Option<i32> {
        if self.fail_writes {
            Some(libc::EIO)
        } else if self.full && grows {
            Some(libc::ENOSPC)
        } else {
            None
        }
    }
}

/// Counts of the requests to a simulated disk since it was mounted, and of the data that is not synced now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskCounters {
    /// Read requests. Most reads do not reach the disk, because the kernel's page cache serves them.
    pub reads: u64,
    /// Write requests, including those that failed.
    pub writes: u64,
    /// Requests to sync a file or directory, including those that failed.
    pub syncs: u64,
    /// Requests to sync that were delayed by a fault.
    pub delayed_syncs: u64,
    /// Requests that failed because of a fault.
    pub errors: u64,
    /// Files that have unsynced changes now.
    pub unsynced_files: u64,
    /// Bytes that were written and are not synced now.
    pub unsynced_bytes: u64,
    /// Creations, renames and removals of files that are not synced now.
    pub unsynced_names: u64,
}

/// What a simulated power cut destroyed, and what it left of the unsynced data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerCutLosses {
    /// Files that lost some or all of their unsynced changes.
    pub files: u64,
    /// Bytes that were written and are lost.
    pub bytes: u64,
    /// Bytes that were not synced but reached the disk before the power cut.
    pub kept: u64,
    /// Creations, renames and removals of files that were undone.
    pub names: u64,
}

/// Returns a number with its noun, such as `1 file` or `2 files`.
fn several(count: u64, one: &str) -> String {
    format!("{count} {one}{}", if count == 1 { "" } else { "s" })
}

impl std::fmt::Display for PowerCutLosses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let PowerCutLosses { files, bytes, kept, names } = *self;
        write!(f, "{} lost {}", several(files, "file"), several(bytes, "unsynced byte"))?;
        if kept > 0 {
            write!(f, ", {} reached the disk", several(kept, "other"))?;
        }
        if names > 0 { write!(f, ", {} of file names undone", several(names, "change")) } else { Ok(()) }
    }
}

/// What a simulated power cut destroyed, with the names of the files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerCut {
    /// The model that decided what was durable.
    pub model: DiskModel,
    /// How much was lost.
    pub losses: PowerCutLosses,
    /// Whether unsynced names or lengths of files have reached the disk.
    #[serde(default)]
    pub has_kept_metadata: bool,
    /// The paths of the files that lost data, beginning with the one that lost most.
    pub files: Vec<String>,
    /// The paths at which a creation, rename or removal was undone.
    pub names: Vec<String>,
    /// Whether calls of sync(2) and syncfs(2) would have reached the disk.
    pub sees_syncs: bool,
    /// Whether the disk had a regular file when the power failed.
    #[serde(default)]
    pub had_files: bool,
    /// The files that the node has written outside the disk. Only a simulator sets this, and only for a disk
    /// without files.
    #[serde(default)]
    pub outside: Vec<PathBuf>,
    /// Whether the simulator has found that the node needs no disk.
    #[serde(default)]
    pub is_stateless: bool,
    /// How old the last lost change at each of these paths was.
    #[serde(default)]
    pub(super) ages: BTreeMap<String, Duration>,
    /// The paths at which all lost changes are from the first start of the node.
    #[serde(skip)]
    pub(super) of_first_start: Vec<String>,
}

impl DiskCounters {
    /// Describes what a fault has done since the counters were `before`; `None` if it has affected no
    /// request.
    pub fn effect_since(&self, before: &DiskCounters) -> Option<Evidence> {
        match (
            self.errors.saturating_sub(before.errors),
            self.delayed_syncs.saturating_sub(before.delayed_syncs),
        ) {
            (0, 0) => None,
            (0, count) => Some(fact!("syncs-slow", "{count} syncs were slow so far", count)),
            (count, _) => Some(fact!("requests-failed", "{count} requests failed so far", count)),
        }
    }
}

impl PowerCut {
    /// Returns the seed with which a power cut tears unsynced writes; `None` if it loses them all. Without
    /// `unsynced`, either is equally likely.
    pub fn draw_tear(unsynced: Option<Unsynced>, rng: &mut Rng) -> Option<u64> {
        let clean = rng.coin(0.5);
        let seed = rng.bits();
        let is_torn = match unsynced {
            Some(unsynced) => unsynced == Unsynced::Torn,
            None => !clean,
        };
        if is_torn { Some(seed) } else { None }
    }

    /// Records that a change of this age is lost at a path. The age of the most recent change is kept.
    pub(super) fn record_age(&mut self, path: &str, age: Duration) {
        self.ages.entry(path.to_owned()).and_modify(|least| *least = age.min(*least)).or_insert(age);
    }

    /// Keeps only the ages of the oldest paths, because the answer to a power cut has a limited size.
    pub(super) fn forget_young_ages(&mut self) {
        const KEPT: usize = 1000;
        let mut ages: Vec<_> = std::mem::take(&mut self.ages).into_iter().collect();
        ages.sort_by_key(|(_, age)| std::cmp::Reverse(*age));
        self.ages = ages.into_iter().take(KEPT).collect();
    }

    /// Marks the paths at which all lost changes were made during the first start of the node. That start
    /// ended `time` before the power cut.
    #[must_use]
    pub fn after_first_start(self, time: Duration) -> PowerCut {
        let old = self.ages.iter().filter(|(_, age)| **age >= time);
        PowerCut { of_first_start: old.map(|(path, _)| path.clone()).collect(), ..self }
    }

    /// Returns the evidence of the power cut for a history.
    pub fn evidence(&self, torn: bool) -> Evidence {
        let how = if torn { "torn: " } else { "" };
        let cut = self;
        let PowerCut { losses, model, files, names, .. } = self;
        fact!("power-cut", "{how}{cut}", torn, losses, model, files, names)
    }
}

impl std::fmt::Display for PowerCut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const SHOWN: usize = 8;
        let metadata = if self.has_kept_metadata { ", unsynced metadata reached the disk" } else { "" };
        write!(f, "{}{metadata} (disk model {}", self.losses, self.model)?;
        for (what, paths) in [
            ("data lost in", &self.files),
            ("names undone at", &self.names),
            (FIRST_START_LOSSES, &self.of_first_start),
        ] {
            if !paths.is_empty() {
                write!(f, ", {what} {}", paths[..paths.len().min(SHOWN)].join(" "))?;
            }
            if paths.len() > SHOWN {
                write!(f, " and {} more", paths.len() - SHOWN)?;
            }
        }
        f.write_str(")")
    }
}
