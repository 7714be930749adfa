//! Brings sync(2) and syncfs(2) to a lossy disk.
//!
//! The kernel does not pass them to an ordinary FUSE mount. So the process that starts a node intercepts them
//! with a seccomp filter (seccomp_unotify(2)), which all descendants inherit, and sends the disk an ioctl. A
//! sync thus reaches only the disk of the node that has called it, as on separate machines.

#![expect(unsafe_code, reason = "ioctl(2), sync(2)")]

use crate::seccomp::{Call, Handler, Rule};
use crate::sys::checked;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::thread;

/// What an ioctl on a directory of a lossy disk requests. The numbers have no argument, and a type that Linux
/// does not use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Control {
    /// Do nothing. Other file systems refuse it.
    Probe = 0xD7_00,
    /// Record that the node's syncs are intercepted.
    Intercepting = 0xD7_01,
    /// Do what sync(2) does.
    Sync = 0xD7_02,
    /// Do what syncfs(2) does.
    SyncFs = 0xD7_03,
}

impl Control {
    /// Returns the request with this number.
    pub fn of(number: u32) -> Option<Control> {
        let all = [Control::Probe, Control::Intercepting, Control::Sync, Control::SyncFs];
        all.into_iter().find(|control| *control as u32 == number)
    }

    fn send(self, directory: &Path) -> io::Result<()> {
        let directory = File::open(directory)?;
        // SAFETY: the request has no argument, and the descriptor is open.
        checked(unsafe { libc::ioctl(directory.as_raw_fd(), self as libc::Ioctl, 0) })
    }
}

/// Makes everything on the lossy disk at `directory` durable. If there is an ordinary disk, nothing happens.
///
/// # Errors
/// If the lossy disk fails.
pub fn sync_lossy_disk(directory: &Path) -> io::Result<()> {
    if crate::world_mark::is_inside() {
        // SAFETY: the call has no arguments. In a world it reaches only the disk of this machine.
        unsafe { libc::sync() };
    }
    let is_lossy = Control::Probe.send(directory).is_ok();
    if is_lossy { Control::Sync.send(directory) } else { Ok(()) }
}

/// Returns the handler that passes sync(2) and syncfs(2) to the lossy disk at `directory`; `None` if there is
/// an ordinary disk.
pub fn sync_handler(directory: &Path) -> Option<Box<dyn Handler>> {
    Control::Probe.send(directory).ok()?;
    Some(Box::new(WholeSyncs { disk: directory.to_owned() }))
}

/// The seccomp handler that forwards the sync(2) and syncfs(2) calls of a node to its lossy disk.
struct WholeSyncs {
    disk: PathBuf,
}

impl WholeSyncs {
    /// Runs `work` with the disk on another thread, because a sync can be slow and other calls must not wait
    /// for it.
    fn in_background(&self, work: impl Fn(&Path) + Clone + Send + 'static) {
        let disk = self.disk.clone();
        let copy = work.clone();
        if thread::Builder::new().name("sync".to_owned()).spawn(move || copy(&disk)).is_err() {
            work(&self.disk);
        }
    }
}

impl Handler for WholeSyncs {
    fn rules(&self) -> Vec<Rule> {
        [libc::SYS_sync, libc::SYS_syncfs].map(|number| Rule { number, conditions: Vec::new() }).to_vec()
    }

    fn holds_calls(&self) -> bool {
        false
    }

    fn is_essential(&self) -> bool {
        true
    }

    fn begin(&self) -> io::Result<()> {
        Control::Intercepting.send(&self.disk)
    }

    fn answer(&self, call: Call) {
        self.in_background(move |disk| {
            let is_syncfs = call.number == libc::SYS_syncfs;
            let control = if is_syncfs { Control::SyncFs } else { Control::Sync };
            let synced = control.send(disk);

            // The kernel still checks the descriptor of syncfs(2). It does not get sync(2), which would wait
            // for the whole machine.
            let _is_answered = match synced {
                Ok(()) if is_syncfs => call.proceed() || call.succeed(),
                Err(_) if is_syncfs => call.fail(libc::EIO),
                _ => call.succeed(),
            };
        });
    }

    /// A caller of sync(2) does not notice that it was interrupted.
    fn missed(&self) {
        self.in_background(|disk| drop(Control::Sync.send(disk)));
    }
}
