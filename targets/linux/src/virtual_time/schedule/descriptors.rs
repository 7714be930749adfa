//! A cache of the supervisor's duplicates of the file descriptors that programs use.
//!
//! The supervisor duplicates a descriptor on its first use, and determines its kind only once. A duplicate
//! keeps its file open. So it must be dropped before the program closes the original, executes another
//! program, or exits. When the cache is full, it is emptied.

use super::thread::Process;
use crate::disk::{FileId, id_of};
use crate::virtual_time::trace::streams;
use crate::virtual_time::trace::tracee::{Tracee, borrow};
use crate::virtual_time::trace::tracer::LAUNCHES;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::rc::Rc;

/// The device numbers of `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

#[derive(Debug)]
pub struct Descriptor {
    pub file: File,
    pub id: FileId,
    pub kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Random,
    Device,
    Pipe,
    Socket,
    /// An eventfd, an epoll or the like.
    Other,
}

/// A descriptor for which a call waits.
#[derive(Debug)]
pub struct Watched {
    /// Its number in the program.
    pub number: i32,
    /// `None` if the program has no such descriptor.
    pub descriptor: Option<Rc<Descriptor>>,
    pub events: i16,
}

#[derive(Debug)]
pub struct Descriptors {
    /// The duplicates, by descriptor number and thread group leader.
    known: BTreeMap<(u32, Tracee), Rc<Descriptor>>,
    capacity: usize,
}

impl Descriptor {
    /// Returns the flags of `open`, some of which any process with this file can change.
    pub fn flags(&self) -> i32 {
        streams::control(&self.file, libc::F_GETFL, 0)
    }

    pub fn is_blocking(&self) -> bool {
        self.flags() & libc::O_NONBLOCK == 0
    }

    /// Returns whether it has one of these events, or an error.
    pub fn is_ready(&self, events: i16) -> bool {
        streams::events(&self.file, events) != 0
    }
}

impl Watched {
    pub fn polled(&self) -> libc::pollfd {
        let fd = self.descriptor.as_ref().map_or(-1, |descriptor| descriptor.file.as_raw_fd());
        libc::pollfd { fd, events: self.events, revents: 0 }
    }
}

impl Descriptors {
    pub fn new(capacity: usize) -> Descriptors {
        Descriptors { known: BTreeMap::new(), capacity }
    }

    pub fn get(&mut self, process: &Process, number: i32) -> io::Result<Rc<Descriptor>> {
        let key = (number as u32, process.leader);
        if let Some(known) = self.known.get(&key) {
            return Ok(Rc::clone(known));
        }

        let file = File::from(borrow(&process.handle, number)?);
        let metadata = file.metadata()?;
        let kind = match metadata.mode() & libc::S_IFMT {
            libc::S_IFREG => Kind::File,
            libc::S_IFDIR => Kind::Directory,
            libc::S_IFCHR if RANDOM_DEVICES.contains(&metadata.rdev()) => Kind::Random,
            libc::S_IFCHR | libc::S_IFBLK => Kind::Device,
            libc::S_IFIFO => Kind::Pipe,
            libc::S_IFSOCK => Kind::Socket,
            _ => Kind::Other,
        };

        if self.known.len() >= self.capacity {
            self.forget(0..=u32::MAX, None);
        }
        let descriptor = Rc::new(Descriptor { file, id: id_of(&metadata), kind });
        self.known.insert(key, Rc::clone(&descriptor));
        Ok(descriptor)
    }

    /// Drops the copies with these numbers, of one process or of all.
    pub fn forget(&mut self, numbers: RangeInclusive<u32>, leader: Option<Tracee>) {
        let keys = self.known.range((*numbers.start(), Tracee(0))..).map(|(key, _)| *key);
        let keys = keys.take_while(|(number, _)| number <= numbers.end());
        let keys: Vec<_> = keys.filter(|(_, owner)| leader.is_none_or(|leader| leader == *owner)).collect();

        let mut has_peer = false;
        for key in keys {
            if let Some(copy) = self.known.remove(&key) {
                has_peer |= matches!(copy.kind, Kind::Pipe | Kind::Socket);
            }
        }
        // The other end of a pipe or socket must notice the close at once. But another thread may just have
        // forked, and its child holds copies of all our descriptors. Taking the lock waits for such launches.
        if has_peer {
            drop(LAUNCHES.write());
        }
    }
}
