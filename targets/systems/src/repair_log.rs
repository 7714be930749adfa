//! The undo log for the faults of a definition: their repair commands, which the warden or `tribunal clean`
//! runs after a kill.
//!
//! Each command is written down before its fault is injected. It may contain a password, and the store may be
//! full, shared or downloaded. So the file is in memory, only its user can read it, and only such files are
//! executed.
//!
//! The warden is the process that cleans up after a run that was killed. Each repair is one file, named
//! `tribunal-repair-PIDNS-PID-BIRTH-NUMBER` after the process that wrote it, which is called its owner.

use crate::command;
use linux::lineage::{Lineage, Role};
use linux::net::Namespace;
use linux::process::{Process, pid_namespace};
use nix::fcntl::OFlag;
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The places for the files, the best first. They do not depend on the environment, which differs for
/// `tribunal clean`.
const DIRECTORIES: [&str; 2] = ["/dev/shm", "/tmp"];
const PREFIX: &str = "tribunal-repair-";
/// How long a repair waits for the end of an injection that was killed with its run. A daemon that it has
/// started may stay.
const INJECTION_EXIT_TIME: Duration = Duration::from_secs(2);

/// A command that repairs one fault on one node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Repair {
    /// The fault and its node, for messages.
    pub what: String,
    pub words: Vec<String>,
    pub directory: PathBuf,
    pub limit: Duration,
    /// The network namespace in which its addresses are valid.
    pub network: Option<PathBuf>,
}

/// What the error of a repair says about the output of its command, which may have a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairOutput {
    /// The error quotes it. This is for callers that know the secrets of the run, and mask them.
    Quoted,
    /// The error has only the exit status.
    Withheld,
}

/// The file of a [`Repair`]. It is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Entry(PathBuf);

impl Drop for Entry {
    fn drop(&mut self) {
        let _missing = fs::remove_file(&self.0);
    }
}

/// Returns the name of the network namespace of the calling thread.
pub(crate) fn network() -> Option<PathBuf> {
    fs::read_link("/proc/thread-self/ns/net").ok()
}

impl Repair {
    /// Writes the repair down.
    pub(crate) fn record(&self) -> io::Result<Entry> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let Process { pid, birth } = Process::of(std::process::id()).ok_or(io::ErrorKind::NotFound)?;
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("{PREFIX}{}-{pid}-{birth}-{number}", pid_namespace());

        let [best, fallback] = DIRECTORIES.map(|directory| Path::new(directory).join(&name));
        self.write_to(best).or_else(|_| self.write_to(fallback))
    }

    fn write_to(&self, path: PathBuf) -> io::Result<Entry> {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        // The entry removes the file if the write fails.
        let entry = Entry(path);
        file.write_all(&serde_json::to_vec(self)?)?;
        Ok(entry)
    }

    fn run_here(&self, output: RepairOutput) -> Result<(), String> {
        let command = command::prepare(&self.words, &self.directory)?;
        let finished = command::run(command, self.limit, Some(&AtomicBool::new(false)))?;
        if output == RepairOutput::Withheld && !finished.status.success() {
            return Err(format!("{}; its output may have a secret, so run it yourself", finished.status));
        }
        finished.success()?;
        Ok(())
    }

    fn run(&self, output: RepairOutput) -> Result<(), String> {
        if self.network == network() {
            return self.run_here(output);
        }

        // The network of the nodes is gone. Outside of it, their addresses may be those of other machines.
        let isolated = Namespace::create().and_then(|empty| empty.inside(|| self.run_here(output)));
        isolated.map_err(|why| format!("cannot create a network namespace for it: {why}"))?
    }
}

/// A file with a repair. These are ordered by their owners, and then as they were written.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Recorded {
    owner: Process,
    number: u64,
    path: PathBuf,
}

/// Runs the recorded repairs of the processes that `of` selects, the last one first, and each only once.
/// Returns what was repaired, or why not.
pub fn repair_faults(of: impl Fn(Process) -> bool, output: RepairOutput) -> Vec<Result<String, String>> {
    let files =
        DIRECTORIES.iter().flat_map(|directory| fs::read_dir(directory).into_iter().flatten().flatten());
    let mut files: Vec<Recorded> = files
        .filter_map(|file| {
            let (owner, number) = parse_name(file.file_name().to_str()?)?;
            if of(owner) { Some(Recorded { owner, number, path: file.path() }) } else { None }
        })
        .collect();
    files.sort();

    let mut results = Vec::new();
    let mut awaited = None;
    for Recorded { owner, path, .. } in files.into_iter().rev() {
        let Some(file) = claim(&path) else { continue };
        let _entry = Entry(path);
        // If the file is incomplete, the run was killed before the injection.
        let Ok(repair) = serde_json::from_reader::<_, Repair>(io::BufReader::new(&file)) else { continue };

        // Once for each owner, wait for its `inject` commands, so that no repair overtakes its injection.
        if awaited != Some(owner) {
            awaited = Some(owner);
            Lineage { owner, role: Role::Injection }.wait(INJECTION_EXIT_TIME);
        }
        results.push(match repair.run(output) {
            Ok(()) => Ok(format!("repaired the fault {}", repair.what)),
            Err(why) => Err(format!(
                "the fault {} may still be in force, because `repair` failed: {why}",
                repair.what
            )),
        });
    }
    results
}

/// Returns the owner and the number of a file; `None` if it is no entry, or its PID is not valid in this
/// namespace.
fn parse_name(name: &str) -> Option<(Process, u64)> {
    let numbers: Option<Vec<u64>> =
        name.strip_prefix(PREFIX)?.split('-').map(|part| part.parse().ok()).collect();
    let [namespace, pid, birth, number] = numbers?[..] else { return None };
    if namespace != pid_namespace() {
        return None;
    }
    Some((Process { pid: pid.try_into().ok()?, birth }, number))
}

/// Opens and locks an entry. `None` if another user could have written it, or another process has run it
/// meanwhile.
fn claim(path: &Path) -> Option<File> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let file = File::options().read(true).custom_flags(flags.bits()).open(path).ok()?;

    // A warden and `tribunal clean` may both open the file. The one that gets the lock second finds that the
    // file has no name any more, which is why `is_private` is checked again.
    let is_claimed = is_private(&file) && file.lock().is_ok() && is_private(&file);
    if is_claimed { Some(file) } else { None }
}

/// Returns whether a file is a regular one with a single name, which only this user can read and write.
fn is_private(file: &File) -> bool {
    let Ok(found) = file.metadata() else { return false };
    found.is_file()
        && found.uid() == geteuid().as_raw()
        && found.mode() & 0o777 == 0o600
        && found.nlink() == 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn only_a_private_file_of_this_user_is_executed() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("file");
        let link = place.path().join("link");
        fs::write(&file, "").unwrap();
        symlink(&file, &link).unwrap();

        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        assert!(claim(&file).is_none());
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        assert!(claim(&link).is_none() && claim(&file).is_some());
    }

    #[test]
    fn a_failed_repair_withholds_its_output_and_leaves_no_file() {
        let repair = Repair {
            what: "lockout of n1".to_owned(),
            words: ["sh", "-c", "echo wrong password $0 >&2; exit 3", "sesame"].map(str::to_owned).to_vec(),
            directory: PathBuf::from("/"),
            limit: Duration::from_secs(600),
            network: network(),
        };
        assert!(repair.run(RepairOutput::Quoted).unwrap_err().ends_with("wrong password sesame"));

        let entry = repair.record().unwrap();
        let results = repair_faults(|owner| owner.pid == std::process::id(), RepairOutput::Withheld);
        let [Err(why)] = &results[..] else { panic!("{results:?}") };
        assert!(why.contains("lockout of n1") && why.contains("exit status: 3"), "{why}");
        assert!(!why.contains("sesame") && !entry.0.exists(), "{why}");
    }
}
