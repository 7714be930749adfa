//! The record of one execution of a `setup` command: the paths that it has used, and its effects.
//!
//! Each path has a hash of its state before the setup. The effects can be reused on any node where all these
//! hashes are the same.

use super::archive::{Archive, below};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    pub inputs: Vec<Input>,
    /// `None` if the setup must run on the node itself.
    pub result: Option<Made>,
}

/// All effects of a setup.
#[derive(Debug, Serialize, Deserialize)]
pub struct Made {
    pub files: Archive,
    pub output: Vec<u8>,
    pub duration: Duration,
    /// The warnings of the simulator.
    pub inexact: Option<String>,
    pub differences: BTreeSet<String>,
}

/// A path that a setup has named, and what was there before it began.
#[derive(Debug, Serialize, Deserialize)]
pub struct Input {
    path: PathBuf,
    was_listed: bool,
    state: Option<u64>,
}

/// Returns a number that stands for a value in all processes of this program.
pub fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Input {
    pub fn of(root: &Path, path: PathBuf, was_listed: bool) -> Input {
        Input { state: state(root, &path, was_listed), path, was_listed }
    }
}

/// Returns a hash of the mode and the contents of the file at a path; `None` if there is no such file.
fn state(root: &Path, path: &Path, was_listed: bool) -> Option<u64> {
    /// A file may be written anew in each run, so its contents are hashed. For a file below `/usr` or longer
    /// than this, the length and the `ctime` stand in for the contents.
    const LONGEST: u64 = 1 << 20;

    let outside = below(root, path);
    let found = outside.symlink_metadata().ok()?;
    let contents = if found.is_dir() && was_listed {
        let names: BTreeSet<_> =
            fs::read_dir(outside).ok()?.flatten().map(|entry| entry.file_name()).collect();
        hash(names)
    } else if !found.is_file() {
        hash(outside.read_link().ok())
    } else if !path.starts_with("/usr") && found.len() <= LONGEST {
        hash(fs::read(outside).ok())
    } else {
        hash((found.len(), found.ctime(), found.ctime_nsec()))
    };
    Some(hash((found.mode(), contents)))
}

impl Record {
    /// Returns whether the setup would find the same on the node with this root.
    pub fn holds_in(&self, root: &Path) -> bool {
        self.inputs.iter().all(|input| state(root, &input.path, input.was_listed) == input.state)
    }
}
