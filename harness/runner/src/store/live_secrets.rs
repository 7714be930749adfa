//! Lets `tribunal serve` mask a run in progress, whose files still have their secrets.
//!
//! The process of the run keeps its secrets in a file in memory, which ends with it. The run directory has
//! only the numbers of that process and of the descriptor, and Linux lets only the same user open it.

use super::files;
use super::run_directory::RunDirectory;
use crate::spec::secrets::Secrets;
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// The name of the file with the numbers in the run directory, and of the file in memory.
const FILE: &str = ".secrets-in-memory";

/// The secrets of a run, which other processes of the user can read until this is dropped.
pub struct LiveSecrets {
    _memory: File,
    pointer: PathBuf,
}

impl LiveSecrets {
    /// Offers the secrets of a run that begins.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn offer(run: &RunDirectory, secrets: &Secrets) -> io::Result<LiveSecrets> {
        let mut memory = File::from(memfd_create(FILE, MFdFlags::MFD_CLOEXEC)?);
        memory.write_all(&serde_json::to_vec(secrets)?)?;
        files::replace_unmasked(&run.path, FILE, format!("{} {}", std::process::id(), memory.as_raw_fd()))?;
        Ok(LiveSecrets { _memory: memory, pointer: run.path.join(FILE) })
    }
}

impl Drop for LiveSecrets {
    fn drop(&mut self) {
        let _missing = fs::remove_file(&self.pointer);
    }
}

/// Returns the secrets of a run if it is in progress, and belongs to this user.
pub fn of(run: &RunDirectory) -> Option<Secrets> {
    let pointer = files::read_text(&run.path, FILE).ok()?;
    let (process, descriptor) = pointer.split_once(' ')?;
    let path = format!("/proc/{}/fd/{}", process.parse::<u32>().ok()?, descriptor.parse::<u32>().ok()?);

    // The numbers of a killed or copied run may lead to any file.
    if fs::read_link(&path).ok()? != Path::new(&format!("/memfd:{FILE} (deleted)")) {
        return None;
    }
    serde_json::from_slice(&files::read_all(&files::open_named(Path::new(&path)).ok()?).ok()?).ok()
}
