//! The files that change in the directory of a definition during a run.

use super::{files_below, open_for_writing};
use linux::disk::outside::{DEFINITION_LABEL, OutsideFile, labelled, may_hold_data};
use linux::process;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The directories whose files belong to all programs of the machine.
const SHARED_DIRECTORIES: [&str; 3] = ["/", "/tmp", "/var/tmp"];
/// The directories of build tools.
const BUILD_DIRECTORIES: [&str; 3] = ["node_modules", "target", "venv"];
/// How far the clock from which files get their times may lag.
const CLOCK_LAG: Duration = Duration::from_secs(1);

/// The files in the directory of a definition at the beginning of a run.
pub struct Snapshot {
    home: PathBuf,
    taken: SystemTime,
    modified: BTreeMap<PathBuf, SystemTime>,
}

/// Returns whether a path is that of a store, of a run directory, or of a build.
fn is_tool_directory(path: &Path) -> bool {
    BUILD_DIRECTORIES.iter().any(|name| path.ends_with(name))
        || path.join("latest").is_symlink()
        || path.join("test.json").exists()
}

fn modification_times(home: &Path) -> BTreeMap<PathBuf, SystemTime> {
    if SHARED_DIRECTORIES.iter().any(|common| home == Path::new(common)) {
        return BTreeMap::new();
    }
    let files = files_below(home, is_tool_directory).into_iter();
    files.filter_map(|(path, file)| Some((path, file.modified().ok()?))).collect()
}

/// Returns the files that are open for writing in any process other than the descendants of this one. Nodes
/// are descendants, so these files are not theirs. An example is the redirected output of this program.
fn written_by_others() -> BTreeSet<PathBuf> {
    let descendants: BTreeSet<u32> =
        process::tree(std::process::id()).iter().skip(1).map(|process| process.pid).collect();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    all.filter(|pid| !descendants.contains(pid)).flat_map(open_for_writing).collect()
}

impl Snapshot {
    pub fn of(home: &Path) -> Snapshot {
        Snapshot { home: home.to_owned(), taken: SystemTime::now(), modified: modification_times(home) }
    }

    /// Returns the files that have appeared or changed since.
    pub fn changed_files(&self) -> Vec<OutsideFile> {
        let mut changed = modification_times(&self.home);
        // Listings of large directories are cut off, so a file that the snapshot lacks may still be old.
        changed.retain(|path, time| self.modified.get(path) != Some(time) && *time + CLOCK_LAG >= self.taken);
        if changed.is_empty() {
            return Vec::new();
        }

        let of_others = written_by_others();
        let mut files = Vec::new();
        for path in changed.keys().filter(|path| !of_others.contains(*path)) {
            let shown = labelled(path, &[(&self.home, DEFINITION_LABEL)]);
            if may_hold_data(&shown) {
                let is_old = self.modified.contains_key(path);
                files.push(OutsideFile { node: None, path: shown, is_old, is_read_again: false });
            }
        }
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(home: &Path, name: &str) {
        let path = home.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }

    #[test]
    fn new_and_changed_files_are_found_but_not_those_of_tools() {
        let home = tempfile::tempdir().unwrap();
        write(home.path(), "server.py");
        fs::File::create(home.path().join("old.db")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let snapshot = Snapshot::of(home.path());
        assert_eq!(snapshot.changed_files(), []);

        for name in ["old.db", "raft/wal", "__pycache__/a.pyc", ".git/index", "target/a", "runs/1/test.json"]
        {
            write(home.path(), name);
        }
        let _output = fs::File::create(home.path().join("output.txt")).unwrap();
        let expected = [("{{ home }}/old.db", true), ("{{ home }}/raft/wal", false)];
        let expected = expected.map(|(path, is_old)| OutsideFile {
            node: None,
            path: path.into(),
            is_old,
            is_read_again: false,
        });
        assert_eq!(snapshot.changed_files(), expected);
    }
}
