//! The temporary files and the measuring process of a benchmark, which must not outlive it.
//!
//! A [`Scratch`] owns a temporary directory, and runs each measuring process in a new process group. Dropping
//! it removes the directory. A signal skips destructors, so the caller also receives an [`Abort`] function,
//! which kills the process group and removes the directory.

use cluster::HarnessError;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::{fs, io};

/// How often the directory is removed after a signal, while another thread may still create files in it.
const REMOVAL_TRIES: u32 = 100;

/// Removes a [`Scratch`] from another thread. The process must exit afterwards.
pub type Abort = Box<dyn FnOnce() + Send>;

/// A temporary directory that is removed on drop or on a signal. A signal also kills the measuring process.
pub struct Scratch {
    pub(super) path: PathBuf,
    /// The process group of the measuring process.
    measuring: Arc<Mutex<Option<Pid>>>,
}

impl Scratch {
    /// Creates the directory. First, `on_signal` receives the function to call when a signal ends the
    /// process.
    ///
    /// # Errors
    /// If `on_signal` fails or the directory cannot be created.
    pub fn new(on_signal: impl FnOnce(Abort) -> io::Result<()>) -> Result<Scratch, HarnessError> {
        let path = std::env::temp_dir().join(format!("tribunal-bench-{}", std::process::id()));
        let doing = format!("create {}", path.display());
        let measuring: Arc<Mutex<Option<Pid>>> = Arc::default();
        let scratch = Scratch { path: path.clone(), measuring: Arc::clone(&measuring) };

        let directory = path.clone();
        on_signal(Box::new(move || abort(&directory, &measuring)))
            .map_err(|why| HarnessError::new(&doing, why))?;

        fs::create_dir(&path).map_err(|why| HarnessError::new(doing, why))?;
        Ok(scratch)
    }

    /// Runs a process that is killed together with this one.
    pub(super) fn run(&self, command: &mut Command) -> io::Result<Output> {
        let mut measuring = self.measuring.lock();
        let child = command.process_group(0).stdout(Stdio::piped()).spawn()?;
        *measuring = i32::try_from(child.id()).ok().map(Pid::from_raw);
        drop(measuring);

        let output = child.wait_with_output();
        *self.measuring.lock() = None;
        output
    }
}

/// Kills the measuring process and removes the directory, before this process exits.
fn abort(directory: &Path, measuring: &Mutex<Option<Pid>>) {
    let measuring = measuring.lock();
    if let Some(group) = *measuring {
        let _ = killpg(group, Signal::SIGKILL);
    }
    for _ in 0..REMOVAL_TRIES {
        if fs::remove_dir_all(directory).is_ok() || !directory.exists() {
            break;
        }
    }
    // Keep the lock, so that other threads wait for the exit instead of reporting errors.
    std::mem::forget(measuring);
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If `abort` has taken the lock, this blocks until the process exits.
        let _ending = self.measuring.lock();
        let _ = fs::remove_dir_all(&self.path);
    }
}
