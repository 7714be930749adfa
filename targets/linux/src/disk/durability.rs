//! The rules of what becomes durable when. They do no I/O and read no clock, so any implementation of a disk
//! can follow them.
//!
//! The disk reports each `Event` on a file, each sync and the passing of time. It gets back `Step`s, which
//! name what it has to make durable now.
//!
//! The ext4 model imitates the journal. Changes of names and lengths collect in one running transaction,
//! which commits after 5 s or when a sync needs it. File data is written back after 30 s, by a sync, or
//! before a commit if the file is *ordered* in that transaction. In the POSIX model only syncs make anything
//! durable.
//!
//! A sync of any directory commits the transaction, and so does a sync of a file that has changed.
//! fdatasync(2) commits it only if the file is new, has a new length, or has new blocks. A sync of a new file
//! also makes its name durable, as in the kernel's `fs/ext4/fsync.c`. The rules for `O_DIRECT` were observed
//! on ext4.
//!
//! The simulated disk differs from real ext4 in these small points, besides those in the manual:
//!
//! * After a write that leaves a gap behind the end of a file, ext4 can write the former last page with the
//!   next commit. Here that page stays unsynced.
//! * A slow sync can also cover changes that were made while it ran, for example if a later sync overtakes
//!   it.
//! * On a FUSE mount, the kernel blocks writes to a file while that file is synced.
//! * A punched hole reads as zeros, but frees no space.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// How long a transaction of the journal stays open: `commit` in ext4(5).
pub const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// The age at which the kernel writes data back: the default of `vm.dirty_expire_centisecs`.
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);
/// How often the age of data is checked.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// What a disk keeps in a power cut, apart from what was synced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskModel {
    /// What ext4 keeps with its default options: data after 30 s, names and lengths after 5 s, and the
    /// content of a file that has replaced another.
    #[default]
    Ext4,
    /// Nothing, however old it is, as POSIX allows.
    Posix,
}

impl fmt::Display for DiskModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskModel::Ext4 => "ext4",
            DiskModel::Posix => "posix",
        })
    }
}

impl FromStr for DiskModel {
    type Err = String;

    fn from_str(name: &str) -> Result<DiskModel, String> {
        let found = [DiskModel::Ext4, DiskModel::Posix].into_iter().find(|model| model.to_string() == name);
        found.ok_or_else(|| format!("there is no disk model {name:?}; use ext4 or posix"))
    }
}

/// What a program has done to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The file was created.
    Created,
    /// One of its names or attributes has changed.
    Touched,
    /// It was renamed over another file.
    Replaced,
    /// Data was written to the page cache, at most this long ago.
    Written(Duration),
    /// Data was changed past the page cache: with `O_DIRECT`, or by punching a hole.
    WrittenDirectly,
    /// Its length was set to this number of bytes.
    Truncated(u64),
    /// Its blocks were changed by fallocate(2).
    Allocated,
    /// A descriptor of it was closed.
    Closed,
    /// The last descriptor of one open(2) was closed.
    Released,
}

/// What a program has requested to be durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncScope {
    /// The data of a file that is not longer than before and has no new blocks: fdatasync(2) after
    /// overwrites.
    Data(u64),
    /// A file with its attributes.
    File(u64),
    /// A directory.
    Directory(u64),
    /// The whole disk.
    Everything,
}

impl SyncScope {
    /// Returns the file or directory that it names.
    pub fn file(self) -> Option<u64> {
        match self {
            SyncScope::Data(file) | SyncScope::File(file) | SyncScope::Directory(file) => Some(file),
            SyncScope::Everything => None,
        }
    }
}

/// Something that the disk has to make durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The data and the length of this file.
    Data(u64),
    /// The length that the journal has for this file, without unsynced data.
    Length(u64),
    /// All changes of names.
    Names,
    /// The changes of names up to the last one that concerns this file or directory.
    NamesOf(u64),
}

/// Decides what becomes durable on one disk. Files are named by numbers, and times count from any fixed
/// moment.
#[derive(Debug, Default)]
pub struct Durability {
    model: DiskModel,
    /// The files with unsynced data or length, and since when they have them.
    dirty: BTreeMap<u64, Duration>,
    /// The files that were truncated to nothing and not closed since: they are being replaced.
    emptied: BTreeSet<u64>,
    running: Option<Transaction>,
    next_expiry: Duration,
}

/// The changes that the journal of ext4 commits together.
#[derive(Debug, Default)]
struct Transaction {
    begun: Duration,
    /// The files of which anything has changed, if only the time of the last write.
    touched: BTreeSet<u64>,
    /// The files for which fdatasync(2) needs the commit, too.
    reshaped: BTreeSet<u64>,
    /// The files whose data reaches the disk before the commit.
    ordered: BTreeSet<u64>,
}

impl Durability {
    /// Returns the rules for a disk on which everything is durable.
    pub fn new(model: DiskModel) -> Durability {
        Durability { model, ..Durability::default() }
    }

    /// Returns the model that the rules follow.
    pub fn model(&self) -> DiskModel {
        self.model
    }

    /// Returns whether the journal has no open transaction.
    #[cfg(all(test, target_arch = "x86_64"))]
    pub fn is_committed(&self) -> bool {
        self.running.is_none()
    }

    /// Returns how many unsynced bytes the disk keeps in memory. Beyond that it syncs everything, as a kernel
    /// does that runs short of memory.
    pub fn dirty_limit(&self) -> u64 {
        match self.model {
            DiskModel::Ext4 => 256 << 20,
            DiskModel::Posix => 1 << 30,
        }
    }

    /// Records what has happened to a file. The steps of [`Durability::due`] must have been taken before.
    pub fn record(&mut self, file: u64, event: Event, now: Duration) {
        // Decide whether the file's data must reach the disk before the next commit.
        let is_dirty = self.dirty.contains_key(&file);
        let is_ordered = match event {
            // With `auto_da_alloc` (ext4(5)), ext4 recognises a file that is replaced by a rename, or by
            // truncating and rewriting it.
            Event::Replaced => is_dirty,
            Event::Closed | Event::Released => is_dirty && self.emptied.contains(&file),
            Event::Truncated(length) => is_dirty && length > 0,
            Event::WrittenDirectly => true,
            Event::Created | Event::Touched | Event::Written(_) | Event::Allocated => false,
        };

        match event {
            Event::Created => self.forget(file),
            Event::Released => {
                self.emptied.remove(&file);
            }
            Event::Truncated(0) => {
                self.emptied.insert(file);
            }
            _ => {}
        }
        // A file is dirty since its oldest unsynced change.
        let age = match event {
            Event::Written(age) => Some(age),
            Event::WrittenDirectly | Event::Truncated(_) | Event::Allocated => Some(Duration::ZERO),
            _ => None,
        };
        if let Some(age) = age {
            self.dirty.entry(file).or_insert(now.saturating_sub(age));
        }

        // Add the file to the running transaction of the journal, or begin one.
        let changes_nothing = matches!(event, Event::Closed | Event::Released) && !is_ordered;
        if self.model == DiskModel::Posix || changes_nothing {
            return;
        }
        let running =
            self.running.get_or_insert_with(|| Transaction { begun: now, ..Transaction::default() });
        running.touched.insert(file);
        if matches!(event, Event::Created | Event::Truncated(_) | Event::Allocated) {
            running.reshaped.insert(file);
        }
        if is_ordered {
            running.ordered.insert(file);
        }
    }

    /// Forgets a file that no longer exists, because another one may get its number.
    pub fn forget(&mut self, file: u64) {
        self.dirty.remove(&file);
        self.emptied.remove(&file);
        if let Some(running) = &mut self.running {
            running.ordered.remove(&file);
        }
    }

    /// Returns what has become durable by itself until now.
    pub fn due(&mut self, now: Duration) -> Vec<Step> {
        if self.model == DiskModel::Posix {
            return Vec::new();
        }

        let mut steps = Vec::new();
        if now >= self.next_expiry {
            self.next_expiry = now + EXPIRY_INTERVAL;
            self.dirty.retain(|file, since| {
                let is_expired = *since + DIRTY_EXPIRY <= now;
                if is_expired {
                    steps.push(Step::Data(*file));
                }
                !is_expired
            });
        }

        let is_old = self.running.as_ref().is_some_and(|running| running.begun + COMMIT_INTERVAL <= now);
        if is_old || !steps.is_empty() {
            steps.extend(self.commit());
        }
        steps
    }

    /// Returns what a sync makes durable.
    pub fn sync(&mut self, scope: SyncScope) -> Vec<Step> {
        // Decide whether the sync also commits the running transaction.
        let (file, commits) = match (scope, &self.running) {
            (SyncScope::Everything, _) => {
                self.running = None;
                return std::mem::take(&mut self.dirty)
                    .into_keys()
                    .map(Step::Data)
                    .chain([Step::Names])
                    .collect();
            }
            (SyncScope::Data(file) | SyncScope::File(file) | SyncScope::Directory(file), None) => {
                (file, false)
            }
            (SyncScope::Data(file), Some(running)) => (file, running.reshaped.contains(&file)),
            (SyncScope::File(file), Some(running)) => {
                (file, running.touched.contains(&file) || self.dirty.contains_key(&file))
            }
            (SyncScope::Directory(file), Some(_)) => (file, true),
        };

        self.dirty.remove(&file);
        let mut steps = vec![Step::Data(file)];
        match self.model {
            DiskModel::Posix => steps.push(Step::NamesOf(file)),
            DiskModel::Ext4 if commits => steps.extend(self.commit()),
            DiskModel::Ext4 => {}
        }
        steps
    }

    /// Returns what a commit of the journal makes durable.
    pub fn commit(&mut self) -> Vec<Step> {
        let Some(Transaction { touched, ordered, .. }) = self.running.take() else { return Vec::new() };
        self.dirty.retain(|file, _| !ordered.contains(file));

        let data = ordered.iter().copied().map(Step::Data);
        let lengths = touched.difference(&ordered).copied().map(Step::Length);
        data.chain(lengths).chain([Step::Names]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITTEN: Event = Event::Written(Duration::ZERO);

    fn after(model: DiskModel, events: &[Event]) -> Durability {
        let mut rules = Durability::new(model);
        for event in events.iter() {
            rules.record(7, *event, Duration::ZERO);
        }
        rules
    }

    #[test]
    fn ext4_commits_after_five_seconds_and_writes_back_after_thirty() {
        let mut rules = after(DiskModel::Ext4, &[Event::Created, WRITTEN]);
        let mut at = |seconds| rules.due(Duration::from_secs(seconds));
        assert_eq!(at(4), []);
        assert_eq!(at(5), [Step::Length(7), Step::Names]);
        assert_eq!(at(29), []);
        assert_eq!(at(30), [Step::Data(7)]);
        assert_eq!(at(99), []);
    }

    #[test]
    fn later_writes_do_not_postpone_the_write_back() {
        let mut rules = after(DiskModel::Ext4, &[WRITTEN]);
        rules.record(7, WRITTEN, Duration::from_secs(29));
        assert!(rules.due(Duration::from_secs(30)).contains(&Step::Data(7)));
    }

    #[test]
    fn posix_makes_nothing_durable_without_a_sync() {
        let mut rules = after(DiskModel::Posix, &[Event::Created, WRITTEN, Event::Replaced]);
        assert_eq!(rules.due(Duration::from_secs(9999)), []);
        assert_eq!(rules.sync(SyncScope::Directory(1)), [Step::Data(1), Step::NamesOf(1)]);
        assert_eq!(rules.sync(SyncScope::Everything), [Step::Data(7), Step::Names]);
    }

    #[test]
    fn only_a_file_that_replaces_another_is_written_before_the_commit() {
        for (events, is_written) in [
            (&[Event::Created, WRITTEN, Event::Closed, Event::Released, Event::Replaced][..], true),
            (&[Event::Created, WRITTEN, Event::Closed, Event::Released, Event::Touched], false),
            (&[Event::Truncated(0), WRITTEN, Event::Closed], true),
            (&[Event::Truncated(0), WRITTEN], false),
        ] {
            let steps = after(DiskModel::Ext4, events).commit();
            assert_eq!(steps.contains(&Step::Data(7)), is_written, "{events:?}");
        }
    }

    #[test]
    fn models_are_read_by_their_names() {
        assert_eq!("posix".parse(), Ok(DiskModel::Posix));
        assert!("xfs".parse::<DiskModel>().unwrap_err().contains("ext4 or posix"));
    }
}
