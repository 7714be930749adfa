//! What programs see of files in place of what differs between runs: their times, their numbers, and the order of their names.

use crate::clock::read_host;
use crate::disk::internal::FileId;
use std::collections::BTreeMap;

/// Lower inode numbers have special meanings on some file systems.
const FIRST_INODE: u64 = 100;

#[derive(Debug)]
pub struct Appearances {
    files: BTreeMap<FileId, Appearance>,
    /// The number that each device shows, and the last one that it has given to a file. Both count in the order of first sight.
    devices: BTreeMap<u64, FileId>,
    /// The real time of day at the beginning, in nanoseconds. Files with later times have got them in this run.
    begun: i64,
    /// The virtual time of day of directories and the like that no program has changed.
    first_time: Option<u64>,
    secret: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Appearance {
    inode: Option<u64>,
    /// When it was last changed, as a virtual time of day.
    changed: Option<u64>,
}

impl Appearances {
    pub fn new(secret: u64) -> Appearances {
        // The kernel gives files the time of this clock.
        let begun = read_host(libc::CLOCK_REALTIME_COARSE);
        Appearances { files: BTreeMap::new(), devices: BTreeMap::new(), begun, first_time: None, secret }
    }

    /// Returns a hash that depends on the seed, and is the same with each compiler.
    pub fn hash(&self, name: &[u8]) -> u64 {
        let mix = |hash: u64, byte: &u8| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
        };
        name.iter().chain(&[0, 0]).fold(self.secret, mix)
    }

    /// Returns the numbers that a file shows.
    pub fn id(&mut self, file: FileId) -> FileId {
        let next = self.devices.len() as u32 + 1;
        let (device, last) = self.devices.entry(file.0).or_insert((libc::makedev(0, next), FIRST_INODE));
        let inode = self.files.entry(file).or_default().inode.get_or_insert_with(|| {
            *last += 1;
            *last
        });
        (*device, *inode)
    }

    /// Returns the time that a file shows in place of a real one; `None` if that is older than the run, or was set by a program.
    pub fn time(&mut self, file: FileId, real: i64, is_regular: bool, now: u64) -> Option<u64> {
        let first = *self.first_time.get_or_insert(now);
        let is_of_run = real >= self.begun && real <= read_host(libc::CLOCK_REALTIME) + 1_000_000_000;
        is_of_run.then(|| {
            *self.files.entry(file).or_default().changed.get_or_insert(if is_regular { now } else { first })
        })
    }

    pub fn touch(&mut self, file: FileId, now: u64) {
        self.files.entry(file).or_default().changed = Some(now);
    }

    /// Records a new file. Whether it has the real number of an earlier one is chance.
    pub fn create(&mut self, file: FileId, now: u64) {
        self.files.insert(file, Appearance { inode: None, changed: Some(now) });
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
