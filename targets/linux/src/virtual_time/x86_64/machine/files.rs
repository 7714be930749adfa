//! The files of a world. They are the kernel's; this keeps their virtual times, and the disks that can lose them.

use crate::disk::internal::{Change, FileId, Mirror, id_of};
use crate::virtual_time::requests::Host;
use history::Rng;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

#[derive(Debug)]
pub struct Files {
    pub disks: BTreeMap<Host, Mirror>,
    /// The real time of day at which the world has begun, in nanoseconds. Files with later times have got them in it.
    pub begun: i64,
    /// When each of these files was last changed, as a virtual time of day.
    pub changed: BTreeMap<FileId, u64>,
    /// Draws how long syncs take.
    pub rng: Rng,
}

impl Files {
    pub fn new(rng: Rng) -> Files {
        // The kernel gives files the time of this clock.
        let begun = crate::clock::read_host(libc::CLOCK_REALTIME_COARSE);
        Files { disks: BTreeMap::new(), begun, changed: BTreeMap::new(), rng }
    }

    /// Returns the disk that has a file, with its machine.
    pub fn disk_of(&mut self, file: FileId) -> Option<(Host, &mut Mirror)> {
        self.disks.iter_mut().find(|(_, disk)| disk.has(file)).map(|(host, disk)| (*host, disk))
    }

    /// Returns the disk that has a file, if it is that of this machine. Faults of a disk affect only its own machine.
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

    /// Records a change that the kernel has made at this true time, and this time of day of its machine.
    pub fn record(&mut self, change: &Change, now: u64, time_of_day: u64) -> io::Result<()> {
        let mut subjects = change.subjects();
        if let Change::Create(place) = change {
            subjects.push(id_of(&std::fs::symlink_metadata(&place.path)?));
        }
        self.changed.extend(subjects.iter().map(|file| (*file, time_of_day)));
        change.deleted().and_then(|file| self.changed.remove(&file));

        let Some((_, disk)) = self.disk_of(subjects[0]) else { return Ok(()) };
        disk.set_time(Duration::from_nanos(now))?;
        disk.repeat(change)
    }
}
