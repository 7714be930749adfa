//! Counts how often a node syncs files to disk, over all of its processes.

use linux::sync_counter::SyncCounter;

/// The number of times that a node has synced a file to disk.
#[derive(Debug, Default)]
pub struct SyncCount {
    /// Whether syncs are counted. The kernel's tracepoints slow down the system calls of all processes a
    /// little.
    pub enabled: bool,
    /// The syncs of processes that have ended.
    past: u64,
    /// Counts the syncs of the last process; `None` before the first one.
    current: Option<SyncCounter>,
    /// Whether some process was not counted, so that the sum would be too small.
    incomplete: bool,
}

impl SyncCount {
    /// Starts to count for the process that the calling thread starts next.
    pub fn add_process(&mut self) {
        if !self.enabled {
            return;
        }
        let counter = SyncCounter::new();
        self.past = self.read().unwrap_or(self.past);
        self.incomplete |= counter.is_err();
        self.current = counter.ok();
    }

    /// Returns the number of syncs so far; `None` if they could not be counted.
    pub fn read(&self) -> Option<u64> {
        if self.incomplete || !self.enabled {
            return None;
        }
        let current = self.current.as_ref().map_or(Ok(0), SyncCounter::read);
        Some(self.past + current.ok()?)
    }
}
