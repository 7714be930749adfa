//! The run directory, which holds the files of a run.
//!
//! A run is stored in `STORE/NAME/START`, such as `store/raft-register/20260314T092653.589`. The store and
//! the directory `NAME` each have a symbolic link `latest` to their newest run. A run begins with three
//! files: `test.json` (the configuration, see [`TestFile`]), `plan.json` (the planned faults) and
//! `history.jsonl`. The run directory is locked while its test is in progress.

use super::{files, in_use};
use crate::spec::faults::PLAN_FILE;
use crate::spec::{Inherited, TestSpec, TxnLength, command};
use crate::stored;
use cluster::HarnessError;
use history::FaultKind;
use linux::disk::DiskModel;
use nemesis::Plan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};

/// The name of the file in the run directory with the definition of the system under test. Built-in protocols
/// have none.
pub const DEFINITION_FILE: &str = "system.toml";

/// The name of the file in the run directory with the reports of the definition's checks.
pub const CHECKS_FILE: &str = "checks.json";

/// The name of the history in the run directory.
pub const HISTORY_FILE: &str = "history.jsonl";

/// The pattern of the start time in the name of a run directory, with 0 for each digit.
const START_SHAPE: &str = "00000000T000000.000";

/// How often the creation of a run directory is tried. Another command removes the directories above it if it
/// finds them empty.
const CREATION_ATTEMPTS: u32 = 10;

/// What a run takes from the roles, workloads and checks of its definition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationFacts {
    /// The names of the nodes, if they have roles.
    pub nodes: Vec<String>,
    /// The names of the checks.
    pub checks: Vec<String>,
    /// The names of its faults that are planned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// The names of the operations, unless the workload is one of Tribunal.
    pub operations: Option<Vec<String>>,
    /// Whether the workload is one of `workloads::api`, for which the system itself serves as the model.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub own_model: bool,
}

impl ApplicationFacts {
    /// Returns the custom workload with this name, for checking a history; `None` if the run used a built-in
    /// workload.
    pub fn checked_workload(&self, name: &str) -> Option<workloads::Workload> {
        let operations = self.operations.clone()?;
        Some(if self.own_model {
            workloads::api::for_checking(name)
        } else {
            workloads::own::for_checking(name, operations)
        })
    }

    fn is_empty(&self) -> bool {
        *self == ApplicationFacts::default()
    }
}

/// What a test promises besides its checks and its planned faults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Promised {
    /// Whether the system must make progress, and work at the end of the run.
    pub progress: bool,
    /// The steps of its scenario, by the numbers of their lines.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub steps: BTreeMap<usize, String>,
    /// The faults that the user's definition lists and that the test cannot inject, each with the remedy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unplanned_faults: BTreeMap<String, String>,
    /// The other workloads for which the definition has a guarantee. They are promises of a sweep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_guarantees: Vec<String>,
    /// Whether participants of its commit protocol must be seen to decide without their coordinator.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub nonblocking: bool,
    /// Whether it repeats all operations that a workload has drawn, and so owes the evidence of a workload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub whole_load: bool,
}

impl Promised {
    fn is_empty(&self) -> bool {
        *self == Promised::default()
    }
}

/// The contents of `test.json`: the configuration of a run, enough to check its history again and to repeat
/// it. Use [`RunDirectory::read_test_file`] and [`RunDirectory::write_test_file`], because the file has some
/// of the faults in another place.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TestFile {
    /// The version of Tribunal.
    pub version: String,
    /// The command line, without its password.
    pub argv: Vec<String>,
    /// The arguments after `tribunal` that repeat the run.
    #[serde(default, rename = "again")]
    pub reproduce: Vec<String>,
    /// The [`TestSpec`] that repeats the run, as JSON. [`TestFile::spec`] decodes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<serde_json::Value>,
    /// Where the nodes were, if the name of the target does not say that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The faults and the seed, as far as the user has given them, such as `, seed 7`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<String>,
    #[serde(default, skip_serializing_if = "ApplicationFacts::is_empty")]
    pub application: ApplicationFacts,
    /// What the test promises besides its checks and its planned faults.
    #[serde(default, skip_serializing_if = "Promised::is_empty")]
    pub promised: Promised,
    /// The start time in the local time zone, such as `20260314T092653.589`.
    pub started: String,
    /// The name of the system under test.
    pub system: String,
    /// Where the cluster ran, as in `--on`, such as `netns`.
    pub target: String,
    /// The name of the workload.
    pub workload: String,
    /// The consistency model that the run is checked against; `None` for the strongest that the workload can
    /// check.
    pub expect: Option<String>,
    /// The number of keys in use at a time, if given.
    pub keys: Option<u32>,
    /// The distribution of operations over keys, if given.
    pub key_dist: Option<String>,
    /// The number of operations per key, if given.
    pub ops_per_key: Option<u32>,
    /// The minimum and maximum number of operations in a transaction, if given.
    pub txn_length: Option<TxnLength>,
    /// The lease of locks in milliseconds, if given.
    pub lease_ms: Option<u64>,
    /// Whether clients retried unanswered operations.
    #[serde(default)]
    pub retry: bool,
    /// The built-in kinds of faults to inject. The custom ones are in [`ApplicationFacts::faults`].
    pub nemesis: Vec<FaultKind>,
    /// The faults to inject with all their settings, as `--nemesis` accepts them.
    #[serde(default)]
    pub nemesis_list: String,
    /// The `--nemesis-file`, if given.
    pub nemesis_file: Option<PathBuf>,
    /// The `--plan`, if given.
    pub plan_file: Option<PathBuf>,
    /// Whether the seed chose the faults (`--swarm`).
    #[serde(default)]
    pub swarm: bool,
    /// Requested faults that the target cannot inject, with the reason.
    #[serde(default)]
    pub missing: BTreeMap<FaultKind, String>,
    /// Default faults that were not planned, with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<FaultKind, String>,
    /// Whether only the seed chose the kinds of faults, so that one without effect does not make the verdict
    /// unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nemesis_optional: bool,
    /// Whether the main phase is extended if a fault has not taken effect by its end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extensible: bool,
    /// What real disks keep in a power cut; `None` without power cuts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_model: Option<DiskModel>,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients.
    pub concurrency: u32,
    /// Operations per second of all clients together; 0 for no limit.
    pub rate: f64,
    /// The duration of the main phase, in milliseconds.
    pub time_limit_ms: u64,
    /// The average duration of a fault, and the average time from the beginning of one fault to that of the
    /// next, in milliseconds.
    pub nemesis_interval_ms: u64,
    /// The time after which a client gives up on an operation, in milliseconds.
    pub timeout_ms: u64,
    /// The random seed.
    pub seed: u64,
    /// The planted bug that was enabled, if any.
    #[serde(rename = "flaw")]
    pub bug: Option<String>,
    /// Whether only clients' observations were checked, not the protocol's invariants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub black_box: bool,
    /// Whether the simulator ran the programs of a definition, and no protocol or program for Maelstrom.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub simulated_servers: bool,
    /// The revision of the simulator that ran them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub simulator_revision: Option<u32>,
    /// How many processors each of their nodes saw.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processors: Option<u32>,
    /// Whether faults were repaired before the final reads.
    pub healing: bool,
    /// The machine on which the run took place.
    pub host: Host,
    /// The virtual machine in which the run took place, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vm: Option<vm::Identity>,
    /// Shows that the run was recorded in its directory, and not copied there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<String>,
}

impl TestFile {
    /// Returns the test that repeats the run, with only the paths of its files. Returns `None` if the
    /// file has only its arguments, and for runs that used parts of a Rust program. Also returns `None` if
    /// [`TestFile::reproduce`] was edited, because the edited arguments take precedence.
    pub fn spec(&self) -> Option<TestSpec> {
        let spec = TestSpec::deserialize(self.spec.as_ref()?).ok()?;
        let Promised { unplanned_faults, whole_load, .. } = self.promised.clone();
        let spec = TestSpec { inherited: Inherited { unplanned_faults, whole_load }, ..spec };
        if command::words(&spec) == self.reproduce { Some(spec) } else { None }
    }

    /// Describes the run in a few words: system, bug, target and workload.
    pub fn title(&self) -> String {
        let bug = self.bug.as_ref().map(|bug| format!(" with the bug {bug}")).unwrap_or_default();
        format!("{}{bug} on {}, workload {}", self.system, self.target, self.workload)
    }

    /// Returns the workload and the consistency model that the run is checked against, such as
    /// `register: linearizable`.
    pub fn level(&self) -> String {
        format!("{}: {}", self.workload, self.expect.as_deref().unwrap_or_default())
    }
}

/// The machine on which a run took place.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Host {
    /// The host name.
    pub name: String,
    /// The kernel release.
    pub kernel: String,
    /// The number of processors.
    pub cpus: usize,
}

/// The directory of one run, which holds its history and its results.
#[derive(Debug, Clone)]
pub struct RunDirectory {
    /// The path of the run directory.
    pub path: PathBuf,
}

/// The directories that were created for a run, the innermost first. Those that are empty when this is
/// dropped are removed, because the run never began. Until then the run directory is locked, which shows that
/// its test is in progress.
#[derive(Debug, Default)]
pub struct NewDirectories {
    paths: Vec<PathBuf>,
    lock: Option<File>,
}

impl Drop for NewDirectories {
    fn drop(&mut self) {
        for directory in &self.paths {
            // Only an empty directory can be removed this way.
            let _in_use = fs::remove_dir(directory);
        }
    }
}

impl RunDirectory {
    /// Creates a run directory at `root/<name>/<started>`, such as `store/raft-register/20260314T092653.589`.
    /// If it exists already, `-2` or a higher number is appended. Also returns all directories that were
    /// created for it.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn create(
        root: &Path,
        name: &str,
        started: &str,
    ) -> Result<(RunDirectory, NewDirectories), HarnessError> {
        let failed = |error: io::Error| {
            HarnessError::new(format!("create a run directory in {}", root.display()), error)
                .advise("Choose a writable directory with --store DIR.")
        };
        let group = root.join(name);
        let missing = group.ancestors().take_while(|directory| !directory.exists());
        let mut created = NewDirectories { paths: missing.map(Path::to_owned).collect(), lock: None };
        let path = create_in_group(root, name, started).map_err(failed)?;
        in_use::hold(&path);
        created.paths.insert(0, path.clone());
        // Not every file system has locks.
        created.lock = files::open_named(&path).ok().filter(|directory| directory.lock_shared().is_ok());
        Ok((RunDirectory { path }, created))
    }

    /// Makes this run the latest one: the links `latest` in the two directories above it will point to it.
    ///
    /// # Errors
    /// If a link cannot be created, for example because a file has its name.
    pub fn link_latest(&self) -> Result<(), HarnessError> {
        let run = Path::new(self.path.file_name().unwrap_or_default());
        let group = self.path.parent().unwrap_or(&self.path);
        let store = group.parent().unwrap_or(group);
        let from_store = Path::new(group.file_name().unwrap_or_default()).join(run);

        for (directory, to) in [(group, run), (store, &from_store)] {
            let at = directory.join("latest");
            link(&at, to).map_err(|error| {
                let doing = format!("point {} to this run", at.display());
                HarnessError::new(doing, error).advise(format!("This run is in {}.", self.path.display()))
            })?;
        }
        Ok(())
    }

    /// Creates the files of a run that begins: writes `test.json` and `plan.json`, and returns the empty
    /// `history.jsonl`.
    ///
    /// # Errors
    /// If one of them cannot be written.
    pub fn begin(&self, test: &TestFile, plan: &Plan) -> Result<File, HarnessError> {
        self.write_test_file(test)?;
        self.write_plan(plan)?;
        self.create_history()
    }

    /// Returns the empty `history.jsonl`.
    pub fn create_history(&self) -> Result<File, HarnessError> {
        let file = files::create(&self.path, HISTORY_FILE);
        file.map_err(|error| HarnessError::new(format!("create {}", self.history_path().display()), error))
    }

    /// Writes `test.json`.
    pub fn write_test_file(&self, test: &TestFile) -> Result<(), HarnessError> {
        let text = stored::test_file_text(test.clone()).map_err(|why| self.unwritable("test.json", why))?;
        self.write("test.json", text.as_bytes())
    }

    /// Writes `plan.json`.
    pub fn write_plan(&self, plan: &Plan) -> Result<(), HarnessError> {
        self.write(PLAN_FILE, plan.to_json().as_bytes())
    }

    /// Adds steps to `plan.json`.
    pub fn extend_plan(&self, steps: &[nemesis::Step]) -> Result<(), HarnessError> {
        let path = self.path.join(PLAN_FILE);
        let read = files::read_text(&self.path, PLAN_FILE).map_err(|error| error.to_string());
        let mut plan = read
            .and_then(|text| Plan::read_stored(&text))
            .map_err(|why| HarnessError::new(format!("read {}", path.display()), why))?;

        plan.0.extend_from_slice(steps);
        plan.0.sort_by_key(|step| step.at);
        self.write_plan(&plan)
    }

    /// Writes `value` as JSON to the file `name` of this run, atomically.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), HarnessError> {
        let mut bytes = serde_json::to_vec_pretty(value).map_err(|why| self.unwritable(name, why))?;
        bytes.push(b'\n');
        self.write(name, &bytes)
    }

    /// Writes `bytes` to the file `name` of this run, atomically.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<(), HarnessError> {
        files::replace(&self.path, name, bytes).map_err(|why| self.unwritable(name, why))
    }

    /// Like [`RunDirectory::write`], for the cases of [`files::replace_unmasked`].
    pub fn write_unmasked(&self, name: &str, bytes: &[u8]) -> Result<(), HarnessError> {
        files::replace_unmasked(&self.path, name, bytes).map_err(|why| self.unwritable(name, why))
    }

    fn unwritable(&self, name: &str, why: impl std::fmt::Display) -> HarnessError {
        HarnessError::new(format!("write {}", self.path.join(name).display()), why)
    }

    /// Checks the files with these names before code reads them by their paths.
    pub fn vet(&self, names: &[&str]) -> Result<(), HarnessError> {
        for name in names {
            files::vet(&self.path, name).map_err(|error| {
                HarnessError::new(format!("use the run in {}", self.path.display()), error)
            })?;
        }
        Ok(())
    }

    /// Returns whether the test of this run has certainly ended before its first event.
    pub fn has_ended_without_events(&self) -> bool {
        let is_empty = files::metadata(&self.path, HISTORY_FILE).is_ok_and(|history| history.len() == 0);
        is_empty && files::open_named(&self.path).is_ok_and(|directory| directory.try_lock().is_ok())
    }

    /// Returns the path of the run's history, `history.jsonl`.
    pub fn history_path(&self) -> PathBuf {
        self.path.join(HISTORY_FILE)
    }

    /// Reads the configuration of the run from `test.json`; `None` if there is no such file.
    ///
    /// # Errors
    /// If the file cannot be read or parsed.
    pub fn read_test_file(&self) -> Result<Option<TestFile>, HarnessError> {
        let doing = format!("read {}", self.path.join("test.json").display());
        let bytes = match files::read(&self.path, "test.json") {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(HarnessError::new(doing, error)),
        };
        stored::test_file(&bytes).map(Some).map_err(|error| HarnessError::new(doing, error))
    }
}

/// Creates the directory `root/<name>/<started>` and those above it.
fn create_in_group(root: &Path, name: &str, started: &str) -> io::Result<PathBuf> {
    let mut attempts = 1;
    loop {
        match files::create_directory(root, name).and_then(|group| create_numbered(&group, started)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && attempts < CREATION_ATTEMPTS => {
                attempts += 1
            }
            created => return created,
        }
    }
}

/// Creates the directory `name` in `parent`. If it exists already, because two runs can start in the same
/// millisecond, `-2` or a higher number is appended.
///
/// # Errors
/// If it cannot be created.
pub fn create_numbered(parent: &Path, name: &str) -> io::Result<PathBuf> {
    let mut path = parent.join(name);
    let mut number = 2;
    while let Err(error) = fs::create_dir(&path) {
        if error.kind() != io::ErrorKind::AlreadyExists {
            return Err(error);
        }
        path = parent.join(format!("{name}-{number}"));
        number += 1;
    }
    Ok(path)
}

/// Returns whether `at` is a `latest` link that Tribunal created: a relative link of at most two components,
/// to a run directory that is named after its start time.
pub(super) fn is_link_to_run(at: &Path) -> bool {
    let Ok(to) = fs::read_link(at) else { return false };
    let is_below =
        to.components().all(|part| matches!(part, Component::Normal(_))) && to.components().count() <= 2;
    if !is_below {
        return false;
    }
    let Some(name) = to.file_name().and_then(|name| name.to_str()) else { return false };

    // The run may have been deleted, so a name such as 20260314T092653.589 suffices.
    if is_start(name) {
        return true;
    }

    // A program in Rust may write the start in another way.
    let test = at.parent().and_then(|directory| files::read(directory, to.join("test.json")).ok());
    let test = test.and_then(|bytes| stored::test_file(&bytes).ok());
    test.is_some_and(|test| is_named_after(name, &test.started))
}

/// Returns a time as the names of directories have it, such as `20260314T092653.589`.
pub(super) fn format_start(time: &jiff::ZonedDateTime) -> String {
    time.strftime("%Y%m%dT%H%M%S%.3f").to_string()
}

/// Returns whether a name is such a time, perhaps with a number from [`create_numbered`].
pub(super) fn is_start(name: &str) -> bool {
    name.get(..START_SHAPE.len()).is_some_and(|start| {
        start.replace(|letter: char| letter.is_ascii_digit(), "0") == START_SHAPE
            && is_named_after(name, start)
    })
}

/// Returns whether [`create_numbered`] could have given this name to a run with this start.
fn is_named_after(name: &str, started: &str) -> bool {
    let Some(rest) = name.strip_prefix(started) else { return false };
    match rest.strip_prefix('-') {
        // Jepsen appends the offset of the time zone, such as -0500.
        Some(number) => number.parse::<u32>().is_ok() && !number.starts_with('0'),
        None => rest.is_empty(),
    }
}

/// Creates or replaces the link `at` to `to`. Anything but a link to a run belongs to the user and stays.
fn link(at: &Path, to: &Path) -> io::Result<()> {
    if is_link_to_run(at) {
        if let Err(error) = fs::remove_file(at)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
    } else if let Ok(other) = fs::read_link(at)
        // Another run may have created the link since the first look.
        && !is_link_to_run(at)
    {
        return Err(io::Error::other(format!(
            "it is a link to {}, which is no run as Tribunal names them; move it away",
            other.display()
        )));
    }

    match symlink(to, at) {
        // Another run created the link at the same moment.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && at.is_symlink() => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(io::Error::other("it is not a link but a file or directory; move it away"))
        }
        made => made,
    }
}

impl Host {
    /// Describes the machine on which this program runs.
    pub fn here() -> Host {
        Host {
            name: kernel_setting("/proc/sys/kernel/hostname"),
            kernel: kernel_setting("/proc/sys/kernel/osrelease"),
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

/// Reads a file of the kernel. The text is empty if that fails.
fn kernel_setting(path: &str) -> String {
    let text = files::open_named(Path::new(path)).and_then(io::read_to_string).unwrap_or_default();
    text.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_that_tribunal_made_is_replaced() {
        let store = tempfile::tempdir().unwrap();
        let (run, _created) = RunDirectory::create(store.path(), "raft", "20260314T092653.589").unwrap();
        let test = include_str!("../../../tests/version-0.1/valid/test.json");
        files::create_directory(store.path(), "raft/baseline").unwrap();
        files::replace(store.path(), "raft/baseline/test.json", test).unwrap();

        let latest = store.path().join("latest");
        for (to, is_ours) in [
            ("etcd-register/20250101T000000.000", true),
            ("etcd-register/20250101T000000.000-2", true),
            ("2.1.0", false),
            ("releases/2025", false),
            ("raft/baseline", false),
            ("jepsen-test/20250101T000000.000Z", false),
            ("jepsen-test/20250101T000000.000-0500", false),
            ("../old/20250101T000000.000", false),
        ] {
            symlink(to, &latest).unwrap();
            assert_eq!(run.link_latest().is_ok(), is_ours, "{to}");
            assert_eq!(fs::read_link(&latest).unwrap() != Path::new(to), is_ours, "{to}");
            fs::remove_file(&latest).unwrap();
        }
    }
}
