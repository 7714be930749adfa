//! A mounted disk that can lose its unsynced data.
//!
//! `LossyDisk` owns the FUSE mount and its threads, and is the interface by which the harness sets faults and
//! cuts the power. The files themselves are handled by `Volume`. The kernel caches pages and names of the
//! mount, so a power cut empties that cache twice: before, to receive what was written through mappings, and
//! afterwards, so that programs see the losses.

use super::durability::DiskModel;
use super::error::DiskError;
use super::faults::{DiskCounters, DiskFaults, PowerCut};
use super::filesystem::LossyFilesystem;
use super::kernel::{self, Unmount};
use super::leftovers::source;
use super::mappings::Mappings;
use super::names::NameDurability;
use super::volume::{Volume, is_root};
use fuser::{BackgroundSession, Config, INodeNo, MountOption, Notifier, SessionACL};
use history::Rng;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

/// How many requests are served at once: requests that wait for the real disk must not block the others.
const THREADS: usize = 4;

/// How long to retry if a disk that is to be unmounted is busy.
const UNMOUNT_TIMEOUT: Duration = Duration::from_millis(500);

/// A simulated disk: a mounted directory that, on command, loses whatever was not synced, as in a power cut.
/// It is unmounted on drop; then everything that was written to it is in the backing directory, over which it
/// was mounted.
pub struct LossyDisk {
    at: PathBuf,
    volume: Arc<Volume>,
    notifier: Notifier,
    /// Keeps the thread running that collects what programs write through mappings.
    _collecting: mpsc::Sender<()>,
    /// The server of the mounted file system; `None` after it was unmounted.
    session: Option<BackgroundSession>,
    /// Whether the disk is unmounted and all changes are in the backing directory.
    ended: bool,
}

impl LossyDisk {
    /// Mounts the directory `backing` at the directory `at`, which may be the same, in the mount namespace of
    /// the calling thread. If necessary, a directory beside `backing` is created for removed files that a
    /// power cut could restore. `names` selects whether a power cut also reverts creations, renames and
    /// removals of files.
    ///
    /// # Errors
    /// If it cannot be mounted; [`super::check_support_at`] returns what to do about it.
    pub fn mount(backing: &Path, at: &Path, names: NameDurability) -> Result<LossyDisk, DiskError> {
        const DOING: &str = "mount a lossy disk at";
        let mount_point = at.canonicalize().map_err(DiskError::at(DOING, at))?;
        let volume = Volume::new(backing, names).map_err(DiskError::at("open the lossy disk", backing))?;
        let volume = Arc::new(volume);

        let mut config = Config::default();
        config.mount_options = vec![
            MountOption::FSName(source().map_err(DiskError::at(DOING, at))?),
            MountOption::DefaultPermissions,
            MountOption::NoAtime,
        ];
        // Nodes may run as another user. Only root may always allow access by other users, and without root
        // the nodes run as the same user.
        config.acl = if is_root() { SessionACL::All } else { SessionACL::Owner };
        config.n_threads = Some(THREADS);
        config.clone_fd = true;

        let mappings = Arc::new(Mappings::new(Arc::clone(&volume)));
        let filesystem = LossyFilesystem::new(Arc::clone(&volume), Arc::clone(&mappings));
        let session =
            fuser::spawn_mount(filesystem, &mount_point, &config).map_err(DiskError::at(DOING, at))?;
        let _collecting = mappings.start(session.notifier()).map_err(DiskError::at(DOING, at))?;
        Ok(LossyDisk {
            at: mount_point,
            volume,
            notifier: session.notifier(),
            _collecting,
            session: Some(session),
            ended: false,
        })
    }

    /// Makes everything durable, and follows this model from now on.
    ///
    /// # Errors
    /// If the backing directory cannot be changed.
    pub fn set_model(&self, model: DiskModel) -> Result<(), DiskError> {
        self.invalidate_cache()?;
        self.volume.set_model(model).map_err(DiskError::at("write the unsynced data of", &self.at))
    }

    /// Begins a power cut if `is_off`, or else calls it off. Until [`LossyDisk::cut_power`], nothing becomes
    /// durable, and no sync returns to a process that is not being killed.
    ///
    /// # Errors
    /// If the backing directory cannot be changed.
    pub fn set_off(&self, is_off: bool) -> Result<(), DiskError> {
        self.volume.set_off(is_off).map_err(DiskError::at("simulate a power cut of", &self.at))
    }

    /// Returns the first error that the disk itself has had, such as a lack of space in the backing
    /// directory.
    pub fn failure(&self) -> Option<String> {
        self.volume.state().failure.as_ref().map(|(_, why)| why.clone())
    }

    /// Stops the clock of the disk at this time after its mounting.
    #[cfg(test)]
    pub(super) fn set_time(&self, time: Duration) {
        self.volume.state().stopped = Some(time);
    }

    /// Returns the path at which the disk is mounted.
    pub fn at(&self) -> &Path {
        &self.at
    }

    /// Simulates a power cut, and returns what was lost. The processes that used the disk must have been
    /// killed.
    ///
    /// Without `tear`, everything that was not synced is lost. With this random seed, the power fails during
    /// a write-back: a random part of the unsynced data survives, in sectors, and so do the creations,
    /// renames and removals of files up to a random one.
    ///
    /// # Errors
    /// If the backing directory cannot be changed.
    pub fn cut_power(&self, tear: Option<u64>) -> Result<PowerCut, DiskError> {
        self.set_off(true)?;
        // Data written through a memory mapping is only in the kernel's page cache until the cache is written
        // back.
        self.invalidate_cache()?;
        let lost = self.volume.lose(tear.map(Rng::new));
        let (lost, renamed) = lost.map_err(DiskError::at("simulate a power cut of", &self.at))?;
        self.invalidate_cache()?;
        for entry in renamed {
            self.cache_result(self.notifier.inval_entry(INodeNo(entry.directory), &entry.name))?;
        }
        Ok(lost)
    }

    /// Returns whether the disk has a regular file, durable or not.
    pub fn holds_files(&self) -> bool {
        self.volume.holds_files()
    }

    /// Writes back the kernel's cache of this disk and empties it.
    fn invalidate_cache(&self) -> Result<(), DiskError> {
        for number in self.volume.numbers(false) {
            self.cache_result(self.notifier.inval_inode(INodeNo(number), 0, 0))?;
        }
        Ok(())
    }

    fn cache_result(&self, result: io::Result<()>) -> Result<(), DiskError> {
        result.map_err(DiskError::at("empty the kernel's cache of", &self.at))
    }

    /// Replaces the faults of the disk; [`DiskFaults::default`] removes them.
    ///
    /// # Errors
    /// If the kernel's cache cannot be emptied, so that reads would not fail.
    pub fn set_faults(&self, faults: DiskFaults) -> Result<(), DiskError> {
        if faults.fail_reads {
            self.invalidate_cache()?;
        }
        self.volume.set_faults(faults);
        Ok(())
    }

    /// Calls `change` while the disk has no faults, and returns the result. For changes of files by the test
    /// itself: faults are meant for the tested system, which must not be running.
    pub fn without_faults<T>(&self, change: impl FnOnce() -> T) -> T {
        let faults = self.volume.set_faults(DiskFaults::default());
        let result = change();
        if faults.fail_reads {
            // If this fails, some reads succeed that should fail.
            let _cached = self.invalidate_cache();
        }
        self.volume.set_faults(faults);
        result
    }

    /// Returns counts of all requests to the disk so far, and of the data that is not synced now.
    pub fn counters(&self) -> DiskCounters {
        self.volume.counters()
    }

    /// Writes all unsynced changes to the backing directory, so that a later power cut does not affect them.
    ///
    /// # Errors
    /// If the backing directory cannot be changed.
    pub fn write_back(&self) -> Result<(), DiskError> {
        self.invalidate_cache()?;
        self.volume.state().write_back().map_err(DiskError::at("write the unsynced data of", &self.at))
    }

    /// Unmounts the disk and writes all unsynced changes to the backing directory. If the disk is in use it
    /// disappears from the directory tree at once, and still serves the processes that have files open. If
    /// all that was done already, nothing happens.
    ///
    /// # Errors
    /// If the disk cannot be unmounted, or the backing directory cannot be changed; then it can be tried
    /// again.
    pub fn unmount(&mut self) -> Result<(), DiskError> {
        if self.ended {
            return Ok(());
        }
        self.volume.set_faults(DiskFaults::default());
        let unmounted = self.end_session().map_err(DiskError::at("unmount", &self.at));
        let settled =
            self.volume.state().write_back().map_err(DiskError::at("write the unsynced data of", &self.at));
        self.ended = unmounted.is_ok() && settled.is_ok();
        unmounted.and(settled)
    }

    /// Unmounts the disk and ends its server.
    fn end_session(&mut self) -> io::Result<()> {
        if self.session.is_none() {
            return Ok(());
        }
        match self.unmount_with_retry() {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(libc::EBUSY) => {
                kernel::unmount(&self.at, Unmount::Lazy)?;
            }
            // An ordinary user needs fusermount3, which fuser calls when the session is dropped.
            Err(error) if error.raw_os_error() == Some(libc::EPERM) => self.session = None,
            // It was unmounted by another process.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            Err(error) => return Err(error),
        }
        self.session.take().map_or(Ok(()), ended)
    }

    /// Retries, because a process that was just forked or killed may hold files open for a moment.
    fn unmount_with_retry(&self) -> io::Result<()> {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        loop {
            match kernel::unmount(&self.at, Unmount::IfIdle) {
                Err(error) if error.raw_os_error() == Some(libc::EBUSY) && Instant::now() < deadline => {
                    thread::sleep(Duration::from_millis(5));
                }
                other => return other,
            }
        }
    }
}

/// Waits until the file system gets no more requests. Processes in a copy of this mount namespace may still
/// use it; this does not wait for them.
fn ended(session: BackgroundSession) -> io::Result<()> {
    let (sender, result) = mpsc::channel();
    thread::Builder::new().name("unmount".to_owned()).spawn(move || sender.send(session.join()))?;
    result.recv_timeout(UNMOUNT_TIMEOUT).unwrap_or(Ok(()))
}

impl Drop for LossyDisk {
    fn drop(&mut self) {
        // To get the error, call `unmount`; a remaining mount can be found by `leftovers`.
        let _left = self.unmount();
    }
}

impl fmt::Debug for LossyDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LossyDisk").field("at", &self.at).field("counters", &self.counters()).finish()
    }
}
