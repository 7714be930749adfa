//! Finds the files that real nodes write outside their data directories.
//!
//! The system calls of real nodes are not traced. So the supervisor of a node inspects it from time to time,
//! and the harness compares the directory of the definition before and after the run.
//!
//! So a file that is open only for moments is missed, unless it is in the directory of the node or of the
//! definition. A read shows only by the file's time of access. It goes unnoticed if the node replaces the
//! file at once, or on a mount with `noatime`.

mod definition_directory;
mod of_node;
mod starts;

pub use of_node::{Report, watch};
pub use starts::Starts;

use crate::definition::Definition;
use definition_directory::Snapshot;
use history::NodeId;
use linux::disk::outside::{self, DEFINITION_LABEL, NODE_LABEL, OutsideFile};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The maximum number of directory entries that one search reads.
const MOST_ENTRIES: usize = 10_000;

/// What the harness knows about the files outside the data directories.
#[derive(Default)]
pub struct Findings {
    /// The directory of the definition before the first start.
    snapshot: Option<Snapshot>,
    /// What the supervisor of each node reported last.
    latest: BTreeMap<NodeId, Vec<OutsideFile>>,
    /// The last reports of the supervisors that have ended.
    earlier: BTreeMap<NodeId, BTreeSet<OutsideFile>>,
}

impl Findings {
    /// Records that a node is about to start.
    pub fn begin_start(&mut self, node: NodeId, definition: &Definition) {
        if self.snapshot.is_none() {
            self.snapshot = definition.home.as_deref().map(Snapshot::of);
        }
        let reported = self.latest.remove(&node).unwrap_or_default();
        self.earlier.entry(node).or_default().extend(reported);
    }

    pub fn add(&mut self, report: Report) {
        self.latest.insert(report.node, report.files);
    }

    fn of_node(&self, node: NodeId) -> impl Iterator<Item = &OutsideFile> {
        let earlier = self.earlier.get(&node).into_iter().flatten();
        earlier.chain(self.latest.get(&node).into_iter().flatten())
    }

    /// Returns the paths of the files that a node has written.
    pub fn paths_of(&self, node: NodeId) -> Vec<PathBuf> {
        let paths: BTreeSet<PathBuf> = self.of_node(node).map(|file| file.path.clone()).collect();
        paths.into_iter().collect()
    }

    /// Lists the files in the directory `run`, and returns the warnings of the run. The directories of nodes
    /// begin empty in each run, so their files matter only if the run has faults of disks.
    pub fn report(&self, definition: &Definition, has_disk_faults: bool, run: &Path) -> Vec<String> {
        let mut files: Vec<OutsideFile> =
            self.earlier.keys().flat_map(|node| self.of_node(*node)).cloned().collect();
        if let Some(snapshot) = &self.snapshot {
            files.extend(snapshot.changed_files());
        }
        files.retain(|file| has_disk_faults || !file.path.starts_with(NODE_LABEL));
        if files.is_empty() {
            return Vec::new();
        }

        let home = definition.home.clone().unwrap_or_default();
        for shared in definition.shared_directories().iter().flat_map(|path| path.canonicalize()) {
            let shared = outside::labelled(&shared, &[(&home, DEFINITION_LABEL)]);
            files.retain(|file| !file.path.starts_with(&shared));
        }
        let mut warnings = outside::warnings(&files);
        warnings.extend(outside::store(&files, run).err());
        warnings
    }
}

/// Returns the regular files in and below a directory, breadth first. It leaves out hidden entries, and
/// entries for which `skipped` returns true.
fn files_below(top: &Path, skipped: impl Fn(&Path) -> bool) -> Vec<(PathBuf, Metadata)> {
    let mut files = Vec::new();
    let mut directories = VecDeque::from([top.to_owned()]);
    let mut entries = 0;
    while let Some(directory) = directories.pop_front() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            entries += 1;
            if entries > MOST_ENTRIES {
                return files;
            }
            let path = entry.path();
            if entry.file_name().as_encoded_bytes().starts_with(b".") || skipped(&path) {
                continue;
            }
            match entry.metadata() {
                Ok(found) if found.is_dir() => directories.push_back(path),
                Ok(found) if found.is_file() => files.push((path, found)),
                _ => {}
            }
        }
    }
    files
}

/// Returns the paths that a process has open for writing. It does not touch the files, which may be on a
/// lossy disk without power.
fn open_for_writing(pid: u32) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten() {
        // The permissions of the link show how the file was opened (proc(5)).
        let is_writable = entry.metadata().is_ok_and(|link| link.mode() & 0o200 != 0);
        if is_writable
            && let Ok(path) = entry.path().read_link()
            && path.is_absolute()
        {
            paths.push(path);
        }
    }
    paths
}
