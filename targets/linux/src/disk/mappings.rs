//! Collects the data that programs have written through mmap(2).
//!
//! Such data stays in the kernel's page cache, where the FUSE server of a lossy disk does not see it.
//! Invalidating the cache of an inode makes the kernel write the dirty pages, so a thread does that
//! regularly.

use super::volume::Volume;
use fuser::{INodeNo, Notifier};
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

/// How often the data is collected. So it is at most this old when the disk gets it.
pub const COLLECT_INTERVAL: Duration = Duration::from_secs(10);

/// The files of a lossy disk that programs may have mapped for writing.
pub struct Mappings {
    volume: Arc<Volume>,
    /// Empties the kernel's cache, once the disk is mounted.
    notifier: OnceLock<Notifier>,
}

impl Mappings {
    /// Returns the mappings of a disk that is about to be mounted.
    pub fn new(volume: Arc<Volume>) -> Mappings {
        Mappings { volume, notifier: OnceLock::new() }
    }

    /// Collects the data regularly, until the returned value is dropped.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(self: Arc<Self>, notifier: Notifier) -> io::Result<mpsc::Sender<()>> {
        self.notifier.get_or_init(|| notifier);
        let (running, ended) = mpsc::channel();
        thread::Builder::new().name("mappings".to_owned()).spawn(move || {
            while ended.recv_timeout(COLLECT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                self.collect();
            }
        })?;
        Ok(running)
    }

    /// Lets the kernel write the changed pages to the disk, and waits for that. A thread that serves requests
    /// must not call it.
    pub fn collect(&self) {
        let Some(notifier) = self.notifier.get() else { return };
        // A page whose write fails would be dropped, although the program is never told.
        let faults = self.volume.state().faults;
        if faults.fail_writes {
            return;
        }
        for number in self.volume.numbers(true) {
            let _unmounted = notifier.inval_inode(INodeNo(number), 0, 0);
        }
    }
}
