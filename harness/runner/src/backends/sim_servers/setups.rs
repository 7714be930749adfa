//! The file in which the runs of one command share the results of `setup`.
//!
//! It is an unlinked temporary file, so it vanishes with the command. Child processes open it as
//! `/proc/PID/fd/N`, and get that path in an environment variable.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::{self, Command};
use std::sync::OnceLock;

/// The variable with the path of the file of the parent process.
const VARIABLE: &str = "TRIBUNAL_SETUPS";

/// Returns the path of the file of this process. Without one, each run has its own setup.
pub fn of_this_process() -> Option<PathBuf> {
    static FILE: OnceLock<Option<File>> = OnceLock::new();
    let file = FILE.get_or_init(|| tempfile::tempfile().ok()).as_ref()?;
    Some(format!("/proc/{}/fd/{}", process::id(), file.as_raw_fd()).into())
}

/// Returns the path of the file of the parent process, if that shares it.
pub fn inherited() -> Option<PathBuf> {
    // The variable also reaches later descendants, for which the process id may have another meaning.
    let path = PathBuf::from(std::env::var_os(VARIABLE)?);
    let is_of_parent = path.starts_with(format!("/proc/{}/fd", parent_id()));
    if is_of_parent && path.metadata().is_ok_and(|file| file.nlink() == 0) { Some(path) } else { None }
}

/// Lets another process of this program use the file of this one.
pub fn share_setups(command: &mut Command) {
    if let Some(path) = of_this_process() {
        command.env(VARIABLE, path);
    }
}
