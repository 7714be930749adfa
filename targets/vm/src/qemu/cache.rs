//! Directories that are expensive to create, for use by all runs of a user. Several processes can use them at
//! the same time.
//!
//! Each *entry* is a directory with a lock file. A process holds the lock exclusively while it creates or
//! removes the entry, and shared while it uses it. A marker file shows that the entry is complete; an
//! unlocked entry without it was left by a process that failed, and is created again. The entries that were
//! used least recently are removed.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

/// The mode of directories with the files of a machine, which have the secrets of its test.
const PRIVATE: u32 = 0o700;
/// How many entries are kept: those that were used last.
const KEPT: usize = 4;
/// The file in each entry that its users lock. Its time is that of the last use.
const LOCK: &str = "lock";
/// The file that exists once the entry is complete.
const COMPLETE: &str = "complete";
/// How often to look whether another process has finished an entry.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A directory of the cache. No process removes or changes it while it is in use.
#[derive(Debug)]
pub struct Entry {
    /// The path of the directory.
    pub path: PathBuf,
    lock: File,
}

/// An entry that may have to be created first.
#[derive(Debug)]
pub enum Found {
    /// Another run has created it.
    Complete(Entry),
    /// It is an empty directory that no other process uses. Call [`Entry::complete`] when it has its files.
    New(Entry),
}

/// Returns the directory for machines in the user's cache; `None` if the user has no home directory.
pub fn directory() -> Option<PathBuf> {
    cluster::cache_folder("machines")
}

/// Creates a temporary directory for the files of a machine, which only this user can read.
///
/// # Errors
/// If it cannot be created.
pub fn temporary_directory() -> io::Result<TempDir> {
    tempfile::Builder::new().permissions(Permissions::from_mode(PRIVATE)).tempdir()
}

/// Returns the entry with this name in the directory `cache`. Waits while another process creates it.
///
/// # Errors
/// If the directory cannot be used, or `stop` becomes true.
pub fn find(cache: &Path, name: &str, stop: &AtomicBool) -> io::Result<Found> {
    fs::create_dir_all(cache)?;
    fs::set_permissions(cache, Permissions::from_mode(PRIVATE))?;

    let path = cache.join(name);
    loop {
        fs::create_dir_all(&path)?;
        let lock = match File::options().create(true).truncate(false).write(true).open(path.join(LOCK)) {
            Ok(lock) => lock,
            // It was removed at this moment.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let entry = Entry { path: path.clone(), lock };
        // Use the entry if it is complete.
        if is_locked(entry.lock.try_lock_shared())? && entry.exists()? && entry.path.join(COMPLETE).exists() {
            entry.lock.set_modified(SystemTime::now())?;
            return Ok(Found::Complete(entry));
        }
        entry.lock.unlock()?;
        // Otherwise create it, unless another process holds the lock.
        if is_locked(entry.lock.try_lock())? && entry.exists()? && !entry.path.join(COMPLETE).exists() {
            entry.clear()?;
            return Ok(Found::New(entry));
        }
        if stop.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        drop(entry);
        sleep(POLL_INTERVAL);
    }
}

/// Returns whether an attempt to take a lock has succeeded.
fn is_locked(result: Result<(), TryLockError>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

impl Entry {
    /// Returns whether the lock file still exists. Another process may have removed the entry between the
    /// opening and the locking of that file.
    fn exists(&self) -> io::Result<bool> {
        Ok(self.lock.metadata()?.nlink() > 0)
    }

    /// Removes the files of a process that failed or was killed.
    fn clear(&self) -> io::Result<()> {
        for file in fs::read_dir(&self.path)?.flatten().filter(|file| file.file_name() != LOCK) {
            fs::remove_file(file.path())?;
        }
        Ok(())
    }

    /// Makes a new entry available to others, and removes entries that were not used for the longest time.
    ///
    /// # Errors
    /// If the entry cannot be written.
    pub fn complete(&self) -> io::Result<()> {
        File::create(self.path.join(COMPLETE))?;
        self.lock.set_modified(SystemTime::now())?;
        self.lock.lock_shared()?;
        if let Some(cache) = self.path.parent() {
            let _removed = remove(cache, KEPT);
        }
        Ok(())
    }

    /// Removes the files of a new entry that could not be created.
    pub fn abandon(self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        // A child process that is just being started has a copy of the descriptor, and would keep the lock.
        let _unlocked = self.lock.unlock();
    }
}

fn last_use(entry: &Path) -> Option<SystemTime> {
    fs::metadata(entry.join(LOCK)).and_then(|lock| lock.modified()).ok()
}

/// Removes all entries that no process uses, except for the `kept` ones that were used last. Returns how many
/// were removed.
///
/// # Errors
/// If an entry cannot be removed.
pub fn remove(cache: &Path, kept: usize) -> io::Result<usize> {
    let entries = match fs::read_dir(cache) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        entries => entries?,
    };
    let mut entries: Vec<_> =
        entries.flatten().map(|entry| (last_use(&entry.path()), entry.path())).collect();
    entries.sort();
    entries.truncate(entries.len().saturating_sub(kept));
    let mut removed = 0;
    for (_, path) in entries {
        if let Ok(lock) = File::open(path.join(LOCK))
            && lock.try_lock().is_ok()
        {
            fs::remove_dir_all(&path)?;
            removed += 1;
        }
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(cache: &Path, name: &str) -> Entry {
        match find(cache, name, &AtomicBool::new(false)).unwrap() {
            Found::New(entry) => entry,
            Found::Complete(_) => panic!("{name} exists"),
        }
    }

    #[test]
    fn other_users_cannot_read_the_files_of_machines() {
        let temporary = temporary_directory().unwrap();
        let cache = temporary.path().join("machines");
        new(&cache, "a");
        for directory in [temporary.path(), cache.as_path()] {
            assert_eq!(directory.metadata().unwrap().mode() & 0o077, 0);
        }
    }

    #[test]
    fn an_entry_is_created_once_and_others_wait_for_it() {
        let cache = TempDir::new().unwrap();
        let entry = new(cache.path(), "a");
        fs::write(entry.path.join("partial"), "1").unwrap();
        drop(entry);
        let entry = new(cache.path(), "a");
        assert!(!entry.path.join("partial").exists(), "files of a failed process remain");
        let waiting = std::thread::spawn({
            let cache = cache.path().to_owned();
            move || matches!(find(&cache, "a", &AtomicBool::new(false)).unwrap(), Found::Complete(_))
        });
        sleep(POLL_INTERVAL * 2);
        assert!(!waiting.is_finished());
        entry.complete().unwrap();
        assert!(waiting.join().unwrap());
        let interrupted = find(cache.path(), "b", &AtomicBool::new(true));
        assert!(matches!(interrupted, Ok(Found::New(_))), "nothing to wait for");
        drop(interrupted);
        let entry = new(cache.path(), "b");
        assert!(find(cache.path(), "b", &AtomicBool::new(true)).is_err());
        entry.abandon();
        assert!(!cache.path().join("b").exists());
    }

    #[test]
    fn the_entries_that_were_used_last_are_kept_and_those_in_use() {
        let cache = TempDir::new().unwrap();
        let first = new(cache.path(), "0");
        first.complete().unwrap();
        for name in 1..=KEPT + 1 {
            new(cache.path(), &name.to_string()).complete().unwrap();
            sleep(Duration::from_millis(2));
        }
        let exists = |name: usize| cache.path().join(name.to_string()).exists();
        assert!(exists(0) && !exists(1) && exists(2) && exists(KEPT + 1));
        assert_eq!(remove(cache.path(), 0).unwrap(), KEPT);
        drop(first);
        assert_eq!(remove(cache.path(), 0).unwrap(), 1);
        assert_eq!(remove(&cache.path().join("missing"), 0).unwrap(), 0);
    }
}
