//! The paths of this machine that a definition names.
//!
//! Simulated servers get files of this machine only where they need them. The needed paths are found by
//! scanning the text of the definition and its scripts for absolute paths. This file also validates the
//! directories that the nodes share.

use cluster::HarnessError;
use linux::virtual_time::Layout;
use std::path::{Path, PathBuf};

/// Returns whether a character is common in paths.
pub fn is_of_path(letter: char) -> bool {
    letter.is_alphanumeric() || "/._-+@".contains(letter)
}

/// Returns the absolute paths in a definition or a script that nodes need from this machine.
pub fn named_in(text: &str) -> impl Iterator<Item = PathBuf> {
    text.split(|letter| !is_of_path(letter)).map(Path::new).filter(|path| is_needed(path)).map(Path::to_owned)
}

/// Returns whether nodes get this path from this machine. What servers have left in temporary directories on
/// other targets must not affect the run.
fn is_needed(path: &Path) -> bool {
    if path.starts_with("/run") {
        return path.is_file()
            && path.extension().is_none_or(|extension| extension != "pid" && extension != "lock");
    }
    path.is_absolute() && !["/tmp", "/dev", "/proc"].iter().any(|private| path.starts_with(private))
}

/// Returns the directories of `shared` in `[cluster]`, with symbolic links resolved.
///
/// # Errors
/// If one is missing, or cannot be shared.
pub fn shared(written: &[PathBuf]) -> Result<Vec<PathBuf>, HarnessError> {
    written.iter().map(|path| shared_directory(path)).collect()
}

fn shared_directory(path: &Path) -> Result<PathBuf, HarnessError> {
    let doing = format!("share {} between the nodes", path.display());
    // With the dot, a file that is no directory is an error.
    match path.join(".").canonicalize() {
        Ok(real) if Layout::can_share(&real) => Ok(real),
        Ok(_) => Err(HarnessError::new(doing, "each node needs its own")
            .advise("Name another directory in `shared` of [cluster].")),
        Err(error) => Err(HarnessError::new(doing, error)
            .advise("Create the directory, or remove it from `shared` of [cluster].")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_files_of_this_machine_are_not_needed() {
        let named = named_in("serve --log=/var/log/kv.log /tmp/kv.sock '/opt/kv' etc/kv >/dev/null /run/kv");
        assert_eq!(Vec::from_iter(named), ["/var/log/kv.log", "/opt/kv"].map(PathBuf::from));
    }

    #[test]
    fn only_ordinary_directories_are_shared() {
        assert_eq!(shared(&["/usr/../usr".into()]).unwrap(), [Path::new("/usr")]);
        for path in ["/", "/tmp", "/proc/sys", "/etc/passwd", "/no/such/directory"] {
            assert!(shared(&[path.into()]).is_err(), "{path}");
        }
    }
}
