//! The files of a world. They are real files, which the kernel reads and writes.
//!
//! This module keeps what is simulated about them: their virtual times and inode numbers ([`Appearances`]),
//! and the *disks*. A disk is a directory with a [`Mirror`], which is told of each change and sync there, so
//! that a power cut can take back what was not durable.

use super::appearances::{Appearance, Appearances};
use super::outside::OutsideFiles;
use crate::disk::{Change, FileId, Mirror, PendingSync, PowerCut, id_of};
use crate::virtual_time::requests::Host;
use history::Rng;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug)]
pub struct Files {
    pub disks: BTreeMap<Host, Mirror>,
    /// The directory of each disk, with its device.
    roots: BTreeMap<Host, (PathBuf, u64)>,
    pub appearances: Appearances,
    pub assertions: super::assertions::Assertions,
    /// What each node has written outside its data directory.
    pub outside: BTreeMap<Host, OutsideFiles>,
    /// The appearances of the deleted files of each disk, by their numbers there. A power cut may bring
    /// these files back.
    deleted: BTreeMap<Host, BTreeMap<u64, Appearance>>,
    /// Draws how long syncs take.
    pub rng: Rng,
}

impl Files {
    pub fn new(rng: Rng) -> Files {
        let appearances = Appearances::new(rng.split("names").bits());
        Files {
            disks: BTreeMap::new(),
            roots: BTreeMap::new(),
            appearances,
            assertions: Default::default(),
            outside: BTreeMap::new(),
            deleted: BTreeMap::new(),
            rng,
        }
    }

    /// Lets a directory be the disk of a machine, in place of an earlier one. What it contains is durable.
    pub fn mount(&mut self, host: Host, directory: &Path) -> io::Result<()> {
        // Both would keep their durable state in the same place.
        self.disks.remove(&host);
        self.roots.insert(host, (directory.to_owned(), directory.metadata()?.dev()));
        self.disks.insert(host, Mirror::new(directory)?);
        Ok(())
    }

    /// Cuts the power of a disk. That recreates some files, which get new real inodes. The disk's own number
    /// for a file stays the same, so by that number each file keeps its times and its virtual inode number.
    pub fn cut_power(&mut self, host: Host, tear: Option<u64>, now: u64) -> io::Result<PowerCut> {
        let disk = self.disk_at(host, now)?;
        let before = disk.numbers();
        let mut cut = disk.cut_power(tear)?;
        let after = disk.numbers();

        let mut known = self.deleted.remove(&host).unwrap_or_default();
        known.extend(before.into_iter().map(|(file, number)| (number, self.appearances.take(file))));
        for (file, number) in after {
            self.appearances.set(file, known.remove(&number).unwrap_or_default());
        }

        if !cut.had_files {
            cut.outside = self.outside.get(&host).map(OutsideFiles::paths).unwrap_or_default();
            cut.is_stateless = self.is_stateless(host);
        }
        Ok(cut)
    }

    /// Returns whether a machine with an empty disk keeps no data at all. It must have written no data
    /// elsewhere, and be a Compose service or have a peer whose disk has files. If all disks are empty, the
    /// nodes may just not have written their data yet.
    fn is_stateless(&self, host: Host) -> bool {
        let outside = self.outside.get(&host);
        if outside.is_some_and(OutsideFiles::may_have_data) {
            return false;
        }
        outside.is_some_and(OutsideFiles::is_service) || self.disks.values().any(Mirror::holds_files)
    }

    /// Returns the disk of a machine, at this true time.
    pub fn disk_at(&mut self, host: Host, now: u64) -> io::Result<&mut Mirror> {
        let Some(disk) = self.disks.get_mut(&host) else {
            return Err(io::Error::other("the node has an ordinary disk, not a lossy one"));
        };
        disk.set_time(Duration::from_nanos(now))?;
        Ok(disk)
    }

    /// Returns the path of a file below the data directory of its node; `None` for other files.
    pub fn relative(&self, file: FileId) -> Option<String> {
        Some(self.disks.values().find_map(|disk| disk.path_of(file))?.display().to_string())
    }

    /// Returns the file of a disk that has this inode number, or else one that no disk has.
    pub fn with_inode(&self, inode: u64) -> FileId {
        let mut files = self.roots.values().map(|(_, device)| FileId { device: *device, inode });
        files
            .find(|file| self.disks.values().any(|disk| disk.has(*file)))
            .unwrap_or(FileId { device: 0, inode })
    }

    /// Records that a program can change a file through memory from now on.
    pub fn map(&mut self, file: FileId) -> io::Result<()> {
        for (host, disk) in &mut self.disks {
            if let Some(path) = disk.path_of(file) {
                return disk.map(file, &self.roots[host].0.join(path));
            }
        }
        Ok(())
    }

    /// Returns the machine whose disk a sync by `host` concerns: the owner of `file`, or without a file
    /// `host` itself.
    fn synced(&mut self, host: Host, file: Option<FileId>) -> Option<Host> {
        match file {
            Some(file) => self.disk_of(file).map(|(owner, _)| owner),
            None if self.disks.contains_key(&host) => Some(host),
            None => None,
        }
    }

    pub fn begin_sync(
        &mut self,
        host: Host,
        file: Option<FileId>,
        is_data_only: bool,
        now: u64,
    ) -> io::Result<Option<PendingSync>> {
        let Some(owner) = self.synced(host, file) else { return Ok(None) };
        self.disk_at(owner, now)?.begin_sync(file, is_data_only).map(Some)
    }

    /// Ends a sync. Returns whether it has succeeded.
    pub fn finish_sync(
        &mut self,
        host: Host,
        file: Option<FileId>,
        sync: PendingSync,
        can_fail: bool,
        now: u64,
    ) -> io::Result<bool> {
        // The file may have been deleted meanwhile, and a power cut may bring it back.
        let Some(owner) = self.synced(host, file).or_else(|| self.synced(host, None)) else {
            return Ok(true);
        };
        let disk = self.disk_at(owner, now)?;
        let fails = disk.faults.fail_syncs && owner == host && can_fail;
        disk.counters.syncs += 1;
        if fails {
            disk.counters.errors += 1;
            return Ok(false);
        }
        disk.finish_sync(sync)?;
        Ok(true)
    }

    /// Returns the disk that has a file, with its machine.
    pub fn disk_of(&mut self, file: FileId) -> Option<(Host, &mut Mirror)> {
        self.disks.iter_mut().find(|(_, disk)| disk.has(file)).map(|(host, disk)| (*host, disk))
    }

    /// Returns the disk that has a file, if it is that of this machine. Faults of a disk affect only its own
    /// machine.
    pub fn own_disk(&mut self, host: Host, file: FileId) -> Option<&mut Mirror> {
        self.disks.get_mut(&host).filter(|disk| disk.has(file))
    }

    /// Returns the error number with which a change of this machine fails, if it does.
    pub fn refusal(&mut self, host: Host, change: &Change) -> Option<i32> {
        let ends = match change {
            Change::Rename { from, to, .. } => Some([from.directory, to.directory]),
            Change::Link { file, to } => Some([id_of(file), to.directory]),
            _ => None,
        };
        // Each disk is a file system of its own.
        if let Some([from, to]) = ends.map(|ends| ends.map(|end| self.disk_of(end).map(|(host, _)| host)))
            && from != to
        {
            return Some(libc::EXDEV);
        }
        self.own_disk(host, change.subjects()[0])?.refusal(change)
    }

    /// Records the times of a new socket or device, and of its directory. No disk has such a file.
    pub fn record_special(&mut self, path: &Path, time_of_day: i64) {
        if let Ok(file) = path.symlink_metadata() {
            self.appearances.create(id_of(&file), time_of_day);
        }
        if let Some(Ok(directory)) = path.parent().map(Path::metadata) {
            self.appearances.modify(id_of(&directory), time_of_day);
        }
    }

    /// Records a change that the kernel has made at this true time, and this time of day of its machine.
    pub fn record(&mut self, change: &Change, now: u64, time_of_day: i64) -> io::Result<()> {
        let subjects = change.subjects();
        self.appearances.record(change, time_of_day);
        if let Change::Create(dentry) = change {
            let file = id_of(&std::fs::symlink_metadata(&dentry.path)?);
            self.appearances.create(file, time_of_day);
            self.assertions.note_file(file, dentry);
        }

        if let Some(file) = change.deleted()
            && let Some((host, disk)) = self.disk_of(file)
            && let Some(number) = disk.number(file)
        {
            self.deleted.entry(host).or_default().insert(number, self.appearances.of(file));
        }

        let Some((_, disk)) = self.disk_of(subjects[0]) else { return Ok(()) };
        disk.set_time(Duration::from_nanos(now))?;
        disk.repeat(change)
    }
}
