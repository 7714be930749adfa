//! The files that nodes write outside their data directories, where no power cut or disk fault tests them.

use super::faults::PowerCut;
use history::wording::first_few;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The name under which messages show the directory of a definition.
pub const DEFINITION_LABEL: &str = "{{ home }}";
/// The name under which messages show the directory of a node.
pub const NODE_LABEL: &str = "{{ dir }}";

/// The advice in messages on how to move the files of a node onto its disk.
const REMEDY: &str =
    "give the process a path in {{ data }}, or set directory = \"{{ data }}\" in its [[process]]";

/// The directories in which no server keeps its data.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/var/log", "/var/run"];
/// The name prefixes of Python's bytecode cache, of Java's performance counters, and of general caches.
const CACHES: [&str; 3] = ["__pycache__", "hsperfdata_", ".cache"];
/// The endings of files with process ids, with locks, and with the counters of coverage tools.
const ENDINGS: [&str; 4] = ["pid", "lock", "gcda", "profraw"];
/// The file of a run that lists each [`OutsideFile`].
pub const FILE: &str = "outside-files.json";
/// How many files a message names.
const SHOWN: usize = 5;

/// A file that was written outside the data directories.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OutsideFile {
    /// The name of the node that wrote it; `None` if any program may have done so.
    pub node: Option<String>,
    /// Its path, which may begin with a label such as `{{ dir }}`.
    pub path: PathBuf,
    /// Whether it existed before the run.
    pub is_old: bool,
    /// Whether the node has read it again after a restart. On real nodes, its time of access shows that.
    pub is_read_again: bool,
}

/// What a power cut found on the disk of a node. A cut that finds no files tests nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reach {
    /// The node had files on its disk.
    Files,
    /// The node needs no disk, like a proxy in front of a database.
    Stateless,
    /// Its disk had no file, although it may have data. It is known to have written these files elsewhere.
    Nothing(Vec<PathBuf>),
}

impl Reach {
    /// Returns what a simulator has found.
    pub fn of(cut: &PowerCut) -> Reach {
        if cut.had_files {
            Reach::Files
        } else if cut.is_stateless {
            Reach::Stateless
        } else {
            Reach::Nothing(cut.outside.clone())
        }
    }

    /// Returns why a power cut of the nodes with these names is doubtful, if it is. One disk with files
    /// shows that it has acted.
    pub fn doubt(victims: &[(String, Reach)]) -> Option<String> {
        let mut nodes = Vec::new();
        let mut outside = BTreeSet::new();
        for (node, reach) in victims {
            match reach {
                Reach::Files => return None,
                Reach::Stateless => {}
                Reach::Nothing(paths) => {
                    nodes.push(node.as_str());
                    outside.extend(paths);
                }
            }
        }
        if nodes.is_empty() {
            return None;
        }

        let nodes = nodes.join(", ");
        let cause =
            format!("the power cut had nothing to act on, because {nodes} had no file in the data directory");
        if outside.is_empty() {
            return Some(format!("{cause} (keep the data there, or use kill for a system without files)"));
        }
        Some(format!("{cause}, and wrote {} instead ({REMEDY})", list(outside)))
    }
}

/// Returns whether a file with this path can have data that its server needs after a restart.
pub fn may_hold_data(path: &Path) -> bool {
    if SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory)) {
        return false;
    }
    if path.extension().is_some_and(|ending| ENDINGS.iter().any(|known| ending == *known)) {
        return false;
    }
    let mut names = path.iter().map(|name| name.to_string_lossy());
    !names.any(|name| CACHES.iter().any(|cache| name.starts_with(cache)))
}

/// Replaces the leading directory of a path by its label, such as `{{ dir }}`. The first directory in
/// `labels` that contains the path is used.
pub fn labelled(path: &Path, labels: &[(&Path, &str)]) -> PathBuf {
    for (directory, label) in labels {
        if let Ok(below) = path.strip_prefix(directory) {
            return Path::new(label).join(below);
        }
    }
    path.to_owned()
}

/// Returns whether there is a regular file in a directory or below it.
pub fn holds_files(directory: &Path) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => holds_files(&entry.path()),
        Ok(kind) => kind.is_file(),
        Err(_) => false,
    })
}

/// Returns the first of these paths as a list for a message.
fn list<'p>(paths: impl IntoIterator<Item = &'p PathBuf>) -> String {
    first_few(paths.into_iter().map(|path| path.display()), SHOWN)
}

/// Lists these files in the directory of a run, unless there are none.
///
/// # Errors
/// If the list cannot be written.
pub fn store(files: &[OutsideFile], run: &Path) -> Result<(), String> {
    if files.is_empty() {
        return Ok(());
    }
    let list = serde_json::to_string(files).map_err(|why| format!("cannot write {FILE}: {why}"))?;
    fs::write(run.join(FILE), list).map_err(|why| format!("cannot write {FILE}: {why}"))
}

/// Returns the warnings of a run in which these files were written.
pub fn warnings(files: &[OutsideFile]) -> Vec<String> {
    let mut writers: BTreeMap<&PathBuf, BTreeSet<&str>> = BTreeMap::new();
    for file in files {
        let nodes = writers.entry(&file.path).or_default();
        if let Some(node) = &file.node {
            nodes.insert(node);
        }
    }
    let nodes: BTreeSet<&str> = writers.values().flatten().copied().collect();
    let nodes: Vec<&str> = nodes.into_iter().collect();
    let (unattributed, of_nodes): (Vec<&PathBuf>, Vec<&PathBuf>) =
        writers.keys().partition(|path| writers[**path].is_empty());

    let mut warnings = Vec::new();
    if !of_nodes.is_empty() {
        let stay = if of_nodes.iter().any(|path| path.starts_with(DEFINITION_LABEL)) {
            ", and the next run finds the files in {{ home }}, the directory of the definition"
        } else {
            ""
        };
        warnings.push(format!(
            "{} wrote outside the data directory: {}. Power cuts, disk faults and damage test only the files \
             in {{{{ data }}}}{stay}; {REMEDY}",
            nodes.join(", "),
            list(of_nodes)
        ));
    }
    if !unattributed.is_empty() {
        warnings.push(format!(
            "files in the directory of the definition changed during the run: {}. If a node wrote them, no \
             fault has tested them, and the next run finds them; {REMEDY}. Otherwise `shared` in [cluster] \
             ends this warning",
            list(unattributed)
        ));
    }

    let old: BTreeSet<&PathBuf> = files.iter().filter(|file| file.is_old).map(|file| &file.path).collect();
    if !old.is_empty() {
        warnings.push(format!(
            "{} existed before this run. If the nodes began with the data of an earlier run, anomalies are \
             false: delete that data, and repeat the run",
            list(old)
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(node: Option<&str>, path: &str, is_old: bool) -> OutsideFile {
        OutsideFile { node: node.map(str::to_owned), path: path.into(), is_old, is_read_again: false }
    }

    #[test]
    fn the_usual_files_of_runtimes_hold_no_data() {
        for path in [
            "/dev/shm/PostgreSQL.1",
            "/run/nginx/body",
            "/var/log/app/error.log",
            "/tmp/hsperfdata_root/7",
            "/tmp/.s.PGSQL.5432.lock",
            "{{ dir }}/server.pid",
            "{{ home }}/__pycache__/a.pyc",
            "$HOME/.cache/go-build/a",
        ] {
            assert!(!may_hold_data(Path::new(path)), "{path}");
        }
        for path in ["/tmp/state.log", "/var/lib/kv/db", "/running/wal", "$HOME/.raft/log", "{{ dir }}/tmp/a"]
        {
            assert!(may_hold_data(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn directories_and_links_are_no_files() {
        let disk = tempfile::tempdir().unwrap();
        fs::create_dir_all(disk.path().join("raft/log")).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", disk.path().join("link")).unwrap();
        assert!(!holds_files(disk.path()));

        fs::write(disk.path().join("raft/log/1"), "").unwrap();
        assert!(holds_files(disk.path()));
    }

    #[test]
    fn a_power_cut_is_doubtful_if_it_misses_a_node_and_reaches_no_file() {
        let missed = ("n1".to_owned(), Reach::Nothing(vec!["/tmp/wal".into()]));
        let stateless = ("n2".to_owned(), Reach::Stateless);
        let reached = ("n3".to_owned(), Reach::Files);

        assert_eq!(Reach::doubt(std::slice::from_ref(&stateless)), None);
        assert_eq!(Reach::doubt(&[missed.clone(), reached]), None);
        let doubt = Reach::doubt(&[missed, stateless]).unwrap();
        assert!(doubt.contains("n1 had no file in the data directory, and wrote /tmp/wal"), "{doubt}");
    }

    #[test]
    fn each_file_is_named_once_and_an_old_one_again() {
        assert_eq!(warnings(&[]), Vec::<String>::new());

        let found = warnings(&[
            file(Some("n1"), "{{ home }}/a", false),
            file(Some("n2"), "{{ home }}/a", false),
            file(None, "{{ home }}/a", true),
            file(None, "{{ home }}/b", false),
        ]);
        assert_eq!(found.len(), 3);
        assert!(found[0].starts_with("n1, n2 wrote outside the data directory: {{ home }}/a. "), "{found:?}");
        assert!(found[1].contains("during the run: {{ home }}/b. "), "{found:?}");
        assert!(found[2].starts_with("{{ home }}/a existed before this run"), "{found:?}");
    }
}
