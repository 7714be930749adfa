//! Replaces the file metadata that would differ between runs: timestamps, device and inode numbers, and the
//! order of directory entries.
//!
//! Devices and inodes are numbered in the order in which programs first see them. Timestamps are virtual
//! times, recorded when a traced call changes a file. A real timestamp from before the run is shown as it is.
//! The *appearance* of a file is its replaced inode number and timestamps.
//!
//! Timestamps change as on Linux with `relatime`. The exceptions are a write through a memory mapping, an
//! `ioctl` and the reading of a symbolic link, which change none.

use crate::clock::read_host;
use crate::disk::{Change, FileId, id_of};
use crate::virtual_time::requests::Host;
use std::collections::BTreeMap;

/// Lower inode numbers have special meanings on some file systems.
const FIRST_INODE: u64 = 100;
const SECOND: i64 = 1_000_000_000;
/// The age from which on a read renews the time of the last access, as with the mount option `relatime`.
const OLD_ACCESS: i64 = 24 * 3600 * SECOND;

#[derive(Debug)]
pub struct Appearances {
    files: BTreeMap<FileId, Appearance>,
    /// For each real device, the device number that programs see, and the last inode number given out on it.
    devices: BTreeMap<u64, FileId>,
    /// The real time of day at the beginning, in nanoseconds. Files with later times have got them in this
    /// run.
    begun: i64,
    /// The virtual time of day of directories and the like that no program has changed.
    first_time: Option<i64>,
    /// The times of the files in the layers of containers that have ended, by their real inode numbers. The
    /// next start mounts the layers anew, which gives these files another device.
    of_layers: BTreeMap<(Host, u64), Times>,
    secret: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Appearance {
    inode: Option<u64>,
    times: Times,
}

/// One of the times of a file (inode(7)).
#[derive(Debug, Clone, Copy)]
pub enum Stamp {
    Accessed,
    Born,
    /// The last change of the contents or of an attribute.
    Changed,
    /// The last change of the contents.
    Modified,
}

/// The known times of a file, by [`Stamp`], as virtual times of day in nanoseconds.
type Times = [Option<i64>; 4];

/// A file whose status a program reads.
#[derive(Debug, Clone, Copy)]
pub struct Sighting {
    pub file: FileId,
    pub is_regular: bool,
    /// The machine of the program, and its time of day.
    pub host: Host,
    pub now: i64,
}

/// Returns the time of a file as one number.
pub fn nanoseconds(seconds: i64, nanos: i64) -> i64 {
    seconds.saturating_mul(SECOND).saturating_add(nanos)
}

impl Appearances {
    pub fn new(secret: u64) -> Appearances {
        Appearances {
            files: BTreeMap::new(),
            devices: BTreeMap::new(),
            // The kernel gives files the time of this clock.
            begun: read_host(libc::CLOCK_REALTIME_COARSE),
            first_time: None,
            of_layers: BTreeMap::new(),
            secret,
        }
    }

    /// Returns a hash that depends on the seed, and is the same with each compiler.
    pub fn hash(&self, name: &[u8]) -> u64 {
        let mut hash = self.secret;
        for byte in name.iter().chain(&[0, 0]) {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        }
        hash
    }

    /// Returns the device and inode numbers that programs see for a file.
    pub fn id(&mut self, file: FileId) -> FileId {
        let next = self.devices.len() as u32 + 1;
        let last = self
            .devices
            .entry(file.device)
            .or_insert(FileId { device: libc::makedev(0, next), inode: FIRST_INODE });
        let inode = self.files.entry(file).or_default().inode.get_or_insert_with(|| {
            last.inode += 1;
            last.inode
        });
        FileId { device: last.device, inode: *inode }
    }

    /// Returns the time that a file shows in place of a real one; `None` if the real one is older than the
    /// run, or was set by a program.
    pub fn time(&mut self, seen: Sighting, stamp: Stamp, real: i64) -> Option<i64> {
        let first = *self.first_time.get_or_insert(seen.now);
        if real < self.begun || real > read_host(libc::CLOCK_REALTIME) + SECOND {
            return None;
        }

        let times = &mut self.files.entry(seen.file).or_default().times;
        if times[stamp as usize].is_none() {
            let earlier = self.of_layers.get(&(seen.host, seen.file.inode));
            times[stamp as usize] = match earlier {
                Some(earlier) if seen.is_regular => earlier[stamp as usize],
                _ => None,
            };
        }

        // If no traced call has set this time, it is guessed once: `now` for a regular file, and `first_time`
        // for others. The guess must not be later than a change that was recorded.
        let first_sight = if seen.is_regular { seen.now } else { first };
        let guess = times[Stamp::Changed as usize].map_or(first_sight, |changed| changed.min(first_sight));
        Some(*times[stamp as usize].get_or_insert(guess))
    }

    pub fn set_time(&mut self, file: FileId, stamp: Stamp, time: i64) {
        self.files.entry(file).or_default().times[stamp as usize] = Some(time);
    }

    /// Records a change of the contents of a file, or of the names in a directory.
    pub fn modify(&mut self, file: FileId, now: i64) {
        self.set_time(file, Stamp::Modified, now);
        self.set_time(file, Stamp::Changed, now);
    }

    /// Returns whether a read renews the time of the last access: the first one after each change does.
    pub fn is_access_due(&self, file: FileId, now: i64) -> bool {
        let times = self.of(file).times;
        let Some(accessed) = times[Stamp::Accessed as usize] else { return false };
        let last_change = times[Stamp::Modified as usize].max(times[Stamp::Changed as usize]);
        Some(accessed) <= last_change || now.saturating_sub(accessed) >= OLD_ACCESS
    }

    /// Returns whether a time of a file is recorded.
    pub fn has_times(&self, file: FileId) -> bool {
        self.of(file).times.iter().any(Option::is_some)
    }

    /// Records a new file. It gets a new inode number even if the kernel has reused that of a deleted file,
    /// because such reuse does not repeat.
    pub fn create(&mut self, file: FileId, now: i64) {
        self.files.insert(file, Appearance { inode: None, times: [Some(now); 4] });
    }

    /// Records the times that a change gives to the files that existed before it.
    pub fn record(&mut self, change: &Change, now: i64) {
        let renamed = match change {
            Change::Write { range, .. } if range.is_empty() => return,
            Change::Write { .. } | Change::Resize { .. } | Change::Allocate { .. } | Change::Create(_) => {
                [None, None]
            }
            Change::Link { file, .. } => [Some(id_of(file)), None],
            Change::Remove(dentry) => [dentry.before.as_ref().map(id_of), None],
            Change::Rename { from, to, .. } => {
                let source = from.before.as_ref().map(id_of);
                let target = to.before.as_ref().map(id_of);
                // Between two names of one file, rename(2) does nothing.
                if source == target {
                    return;
                }
                [source, target]
            }
        };

        for file in change.subjects() {
            self.modify(file, now);
        }
        for file in renamed.into_iter().flatten() {
            self.set_time(file, Stamp::Changed, now);
        }
    }

    /// Keeps the times of the files in a layer of a container for its next start.
    pub fn unmount_layer(&mut self, host: Host, device: u64) {
        let on_device = FileId { device, inode: 0 }..=FileId { device, inode: u64::MAX };
        for (file, appearance) in self.files.range_mut(on_device) {
            let kept = self.of_layers.entry((host, file.inode)).or_default();
            for (kept, time) in kept.iter_mut().zip(std::mem::take(&mut appearance.times)) {
                *kept = time.or(*kept);
            }
        }
    }

    pub fn of(&self, file: FileId) -> Appearance {
        self.files.get(&file).copied().unwrap_or_default()
    }

    /// Lets a file that was made anew appear as the one that it replaces.
    pub fn set(&mut self, file: FileId, appearance: Appearance) {
        self.files.insert(file, appearance);
    }

    pub fn take(&mut self, file: FileId) -> Appearance {
        self.files.remove(&file).unwrap_or_default()
    }
}
