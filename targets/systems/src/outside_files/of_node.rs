//! The files that the supervisor of a node finds: those that its processes have open for writing, and those
//! that change in its directory.
//!
//! A background thread repeats the search with growing pauses. It reads `/proc/PID/fd` of each process of the
//! node, and compares modification times with the time at which the node became ready. The supervisor sends
//! the latest [`Report`] to the harness with each status.

use super::{Starts, files_below, open_for_writing};
use crate::definition::sections::Process;
use crate::variables::Variables;
use history::NodeId;
use linux::disk::outside::{DEFINITION_LABEL, NODE_LABEL, OutsideFile, labelled, may_hold_data};
use linux::process;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

/// The first and the longest pause between two searches. Most servers open their files early.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How many files are reported, which is more than a warning names.
const MOST_FILES: usize = 20;
/// What Tribunal itself writes into the directory of a node.
const OWN_FILES: [&str; 15] = [
    "assertions",
    "before-damage",
    "before-rollback",
    cluster::CLIENT_LOG,
    cluster::HOSTS_FILE,
    cluster::RESOLVER_FILE,
    "data.removed",
    "etc-hostname",
    "joins",
    "log.sizes",
    "messages",
    "node.log",
    "ready",
    "ready.new",
    linux::process::STARTING_SERVICE,
];

/// The files that a node has written outside its data directory since its last start.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    pub node: NodeId,
    pub files: Vec<OutsideFile>,
}

struct Search {
    variables: Variables,
    /// The data directory, the `files` of the definition, and the files of Tribunal.
    ignored: Vec<PathBuf>,
    /// When the directory of the node was created.
    run_begun: Option<SystemTime>,
    starts: Starts,
    ready_since: SystemTime,
    found: BTreeSet<PathBuf>,
}

/// Searches from now on, and returns the latest report. The node must have just become ready.
pub fn watch(variables: &Variables, processes: &[Process], starts: Starts) -> Arc<Mutex<Report>> {
    let report = Arc::new(Mutex::new(Report { node: NodeId(variables.node.id), files: Vec::new() }));
    let shared = Arc::clone(&report);
    let mut search = Search::new(variables, processes, starts);

    thread::spawn(move || {
        let mut pause = FIRST_PAUSE;
        loop {
            let files = search.run();
            shared.lock().files = files;
            thread::sleep(pause);
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    });
    report
}

impl Search {
    fn new(variables: &Variables, processes: &[Process], starts: Starts) -> Search {
        // The kernel shows open files by their paths without links.
        let mut variables = variables.clone();
        let data = variables.data.strip_prefix(&variables.dir).unwrap_or(&variables.data).to_owned();
        for directory in [&mut variables.dir, &mut variables.home] {
            if let Ok(real) = directory.canonicalize() {
                *directory = real;
            }
        }

        let mut ignored = vec![variables.dir.join(data)];
        ignored.extend(OWN_FILES.map(|name| variables.dir.join(name)));
        ignored.extend(
            processes.iter().flat_map(|process| process.files.keys()).map(|name| variables.dir.join(name)),
        );
        // The standard streams of all processes lead to these files.
        ignored.extend(open_for_writing(std::process::id()));
        // A clock fault may have changed the time that this process reads.
        let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(linux::clock::kernel_time() as u64);
        Search {
            ignored,
            run_begun: variables.dir.metadata().and_then(|directory| directory.created()).ok(),
            starts,
            ready_since: now,
            found: BTreeSet::new(),
            variables,
        }
    }

    fn ignores(&self, path: &Path) -> bool {
        self.ignored.iter().any(|ignored| path.starts_with(ignored))
    }

    fn shown(&self, path: &Path) -> PathBuf {
        let Variables { dir, home, .. } = &self.variables;
        labelled(path, &[(dir, NODE_LABEL), (home, DEFINITION_LABEL)])
    }

    fn run(&mut self) -> Vec<OutsideFile> {
        let mut paths = Vec::new();
        for process in process::tree(std::process::id()).into_iter().skip(1) {
            paths.extend(open_for_writing(process.pid));
        }
        for (path, file) in files_below(&self.variables.dir, |path| self.ignores(path)) {
            if file.modified().is_ok_and(|modified| modified > self.ready_since) {
                paths.push(path);
            }
        }
        paths.retain(|path| !self.ignores(path) && may_hold_data(&self.shown(path)));
        self.found.extend(paths);
        // Temporary files disappear again.
        self.found.retain(|path| path.is_file());

        self.found.iter().take(MOST_FILES).map(|path| self.describe(path)).collect()
    }

    fn describe(&self, path: &Path) -> OutsideFile {
        let created = path.metadata().and_then(|file| file.created()).ok();
        OutsideFile {
            node: Some(self.variables.node.name.clone()),
            path: self.shown(path),
            is_old: created.is_some() && created < self.run_begun,
            is_read_again: path.metadata().is_ok_and(|file| self.starts.has_read_again(&file)),
        }
    }
}
