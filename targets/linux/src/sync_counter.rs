//! Counts the calls by which processes sync files to disk, with the kernel's tracepoints
//! (perf_event_open(2)).
#![expect(unsafe_code, reason = "fsopen(2), fsmount(2)")]

use crate::perf_event::{self, Attributes};
use crate::sys::{checked, owned};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::sync::OnceLock;

/// The system calls that are counted. Writes to files that were opened with `O_DSYNC` are not, nor are syncs
/// by io_uring.
const CALLS: [&str; 4] = ["fsync", "fdatasync", "syncfs", "sync"];

/// Counts the syncs of the thread that creates it, and of all processes and threads that are started by this
/// thread later, with their descendants.
#[derive(Debug)]
pub struct SyncCounter {
    events: Vec<File>,
}

impl SyncCounter {
    /// Starts to count.
    ///
    /// # Errors
    /// If the kernel refuses: only root may use its tracepoints, and they need Linux 5.2.
    pub fn new() -> io::Result<SyncCounter> {
        static IDS: OnceLock<Option<Vec<u64>>> = OnceLock::new();
        let ids = IDS.get_or_init(|| tracepoints().ok()).as_ref();
        let ids = ids.ok_or_else(|| io::Error::other("the kernel's tracepoints cannot be read"))?;
        Ok(SyncCounter { events: ids.iter().map(|id| count(*id)).collect::<io::Result<_>>()? })
    }

    /// Returns the number of syncs so far. They stay counted when the processes have ended.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn read(&self) -> io::Result<u64> {
        let mut sum = 0;
        for mut event in &self.events {
            let mut count = [0; 8];
            event.read_exact(&mut count)?;
            sum += u64::from_ne_bytes(count);
        }
        Ok(sum)
    }
}

/// Returns the ids of the tracepoints at the beginning of each call. Reads them in a tracefs that is mounted
/// nowhere, so that no program sees a change.
fn tracepoints() -> io::Result<Vec<u64>> {
    const FSCONFIG_CMD_CREATE: libc::c_int = 6;
    let none = std::ptr::null::<libc::c_char>();
    // The flag 1 is `FSOPEN_CLOEXEC` here, and `FSMOUNT_CLOEXEC` below.
    // SAFETY: the name is a C string that outlives the call, which returns a new descriptor.
    let context = unsafe { owned(libc::syscall(libc::SYS_fsopen, c"tracefs".as_ptr(), 1)) }?;
    let number = context.as_raw_fd();
    // SAFETY: this command has no arguments in memory.
    checked(unsafe { libc::syscall(libc::SYS_fsconfig, number, FSCONFIG_CMD_CREATE, none, none, 0) })?;
    // SAFETY: the call has no memory arguments, and returns a new descriptor.
    let mount = unsafe { owned(libc::syscall(libc::SYS_fsmount, number, 1, 0)) }?;

    let mut ids = Vec::new();
    for call in CALLS {
        let path = format!("/proc/self/fd/{}/events/syscalls/sys_enter_{call}/id", mount.as_raw_fd());
        ids.push(std::fs::read_to_string(path)?.trim().parse().map_err(io::Error::other)?);
    }
    Ok(ids)
}

/// Counts how often the calling thread and its future children pass a tracepoint.
fn count(tracepoint: u64) -> io::Result<File> {
    const PERF_TYPE_TRACEPOINT: u32 = 2;
    const INHERIT: u64 = 1 << 1;
    let attributes = Attributes {
        kind: PERF_TYPE_TRACEPOINT,
        config: tracepoint,
        flags: INHERIT,
        ..Attributes::default()
    };
    perf_event::open(attributes, 0).map(File::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    #[ignore = "real: needs root and tracepoints"]
    fn syncs_of_later_children_are_counted_and_no_others() {
        // Another thread, so that no other test adds to the count.
        let count = std::thread::spawn(|| {
            let counter = SyncCounter::new().unwrap();
            let file = std::env::temp_dir().join(format!("tribunal-syncs-{}", std::process::id()));
            std::fs::write(&file, "x").unwrap();
            assert_eq!(counter.read().unwrap(), 0);
            // `sync -d` is fdatasync(2), in a grandchild.
            let script = format!("for i in 1 2 3; do sync {0}; done; sync -d {0}", file.display());
            assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
            assert_eq!(counter.read().unwrap(), 4);
            let elsewhere = std::thread::scope(|_| SyncCounter::new().unwrap().read().unwrap());
            assert_eq!(elsewhere, 0, "a new counter begins at zero");
            std::fs::remove_file(file).unwrap();
        });
        count.join().unwrap();
    }
}
