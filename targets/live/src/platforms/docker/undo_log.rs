//! The undo log for containers that this program did not create: what was done to them and must be reverted.
//!
//! Containers of a run are simply removed. Containers of users must be restored, and nothing about a
//! container shows that this program has paused it. So every change is written down before it is made, in a
//! file that is named after the run and outlives it. If the run is killed, its [`crate::warden`] or
//! `tribunal clean` reads the file. It also outlives a reboot, because changed restart policies do.

use super::container_info::ContainerInfo;
use super::engine::{Engine, Selection};
use crate::earlier_runs;
use crate::platforms::containers::process::{ContainerProcess, NotVerified};
use crate::process::tree;
use crate::run_id::RunId;
use cluster::HarnessError;
use linux::cgroup::SavedSettings;
use linux::clock::{ClockError, Skew};
use linux::process::Process;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The directory of the undo logs. Faults in containers need root, so it belongs to root.
const DIRECTORY: &str = "/var/lib/tribunal";
/// The directory of the files of version 0.1.
const OLD_DIRECTORY: &str = "/run/tribunal";
/// How long a container may take to stop after it was killed or got SIGTERM; `docker stop` waits as long.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the state of a stopping container is queried.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A file that lists what one run has changed in containers that it did not create. From it, the changes can
/// be reverted even if the run is killed.
#[derive(Debug)]
pub struct UndoLog {
    engine: Engine,
    file: PathBuf,
    contents: Mutex<LogFile>,
}

/// The contents of an undo log, which are stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct LogFile {
    /// The container engine's command.
    engine: String,
    /// The variables that selected the engine. Another engine would report the containers as removed. Older
    /// files have none.
    #[serde(default)]
    selection: Selection,
    /// What must be reverted in each container that the run uses, by name.
    containers: BTreeMap<String, ContainerChanges>,
    /// The id of each of these containers, by name. Files of version 0.1 have none.
    #[serde(default)]
    ids: BTreeMap<String, String>,
}

/// The changes of a run to one container that must be reverted. The default is no change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerChanges {
    /// Whether this program has killed the container, so that it must be started again.
    pub killed: bool,
    /// A process in the container that has so little memory because of this program that the kernel may kill
    /// it.
    pub starved: Option<Process>,
    /// The limits that the container's cgroup had before this program lowered them.
    pub limits: Option<SavedSettings>,
    /// The process in the container that this program has stopped.
    pub paused: Option<Process>,
    /// The process in the container that has changed clocks because of this program.
    #[serde(rename = "bent")]
    pub skewed: Option<Process>,
    /// The restart policy that the container had before this program removed it.
    #[serde(default)]
    pub restart: Option<String>,
}

impl UndoLog {
    /// Creates the undo log of a run that uses these containers, given by their names and ids.
    ///
    /// # Errors
    /// If another run uses one of them or has left faults in it, or the file cannot be written.
    pub fn open(engine: Engine, containers: &[(&str, &str)]) -> Result<UndoLog, HarnessError> {
        UndoLog::open_in(Path::new(DIRECTORY), engine, containers)
    }

    /// Like [`UndoLog::open`], with the file in this directory.
    pub(crate) fn open_in(
        directory: &Path,
        engine: Engine,
        containers: &[(&str, &str)],
    ) -> Result<UndoLog, HarnessError> {
        let doing = "use existing containers";
        let names: &[&str] = &containers.iter().map(|(name, _)| *name).collect::<Vec<_>>();
        earlier_runs::refuse_leftovers(doing, || find_unreverted(directory, names))?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(|why| write_error(directory, why))?;

        // Until this run's file exists, another run could also find that the containers are free.
        let lock = File::open(directory).map_err(|why| write_error(directory, why))?;
        lock.lock().map_err(|why| write_error(directory, why))?;
        for (run, file) in files(directory) {
            let is_over = run.is_over();
            let Ok(contents) = read(&file) else { continue };
            if !is_over && let Some(name) = names.iter().find(|name| contents.containers.contains_key(**name))
            {
                let why = format!("another run (process {}) uses the container {name}", run.owner().pid);
                return Err(HarnessError::new(doing, why).advise("wait until that run has ended"));
            }
        }

        let ids = containers.iter().map(|(name, id)| ((*name).to_owned(), (*id).to_owned())).collect();
        let containers = names.iter().map(|name| ((*name).to_owned(), ContainerChanges::default())).collect();
        let contents =
            LogFile { engine: engine.command().to_owned(), selection: engine.selection(), containers, ids };
        let run = RunId::new().map_err(|why| write_error(directory, why))?;
        let file = directory.join(run.to_string());
        write(&file, &contents).map_err(|why| write_error(directory, why))?;
        Ok(UndoLog { engine, file, contents: Mutex::new(contents) })
    }

    /// Updates what must be reverted in the container `name`: calls `change`, and writes the result to the
    /// file. To be called before a fault is injected, and after it was repaired.
    ///
    /// # Errors
    /// If it cannot be written; then nothing has changed.
    pub fn record(&self, name: &str, change: impl FnOnce(&mut ContainerChanges)) -> io::Result<()> {
        let mut contents = self.contents.lock();
        let mut new = contents.clone();
        if let Some(changes) = new.containers.get_mut(name) {
            change(changes);
        }
        if new.containers != contents.containers {
            write(&self.file, &new).map_err(|why| {
                let file = self.file.display();
                io::Error::new(why.kind(), format!("cannot write the undo log {file}: {why}"))
            })?;
            *contents = new;
        }
        Ok(())
    }

    /// Reverts all changes that are still in the undo log, and removes its file. Calling it again has no
    /// effect.
    ///
    /// # Errors
    /// What could not be reverted, and why. It stays in the file.
    pub fn close(&self) -> Result<(), String> {
        let reverted = revert(&self.engine, &self.file, &mut self.contents.lock());
        reverted.map(drop)
    }
}

impl Drop for UndoLog {
    fn drop(&mut self) {
        if let Err(left) = self.close() {
            tracing::error!("{left}");
        }
    }
}

fn write_error(directory: &Path, why: io::Error) -> HarnessError {
    HarnessError::new(format!("write the undo log for existing containers in {}", directory.display()), why)
}

/// Reverts what the runs that `of` selects did to containers that this program did not create. Returns the
/// name of each restored container.
///
/// # Errors
/// An item is an error if a run has left something that cannot be reverted: what, and why.
pub fn revert_for(of: impl Fn(RunId) -> bool) -> Vec<Result<String, String>> {
    [OLD_DIRECTORY, DIRECTORY].iter().flat_map(|directory| revert_in(Path::new(directory), &of)).collect()
}

fn revert_in(directory: &Path, of: impl Fn(RunId) -> bool) -> Vec<Result<String, String>> {
    let mut done = Vec::new();
    for (_, file) in files(directory).into_iter().filter(|(run, _)| of(*run)) {
        // A warden and `tribunal clean` may both be here. The second finds the log removed.
        let lock = File::open(directory);
        if let Ok(lock) = &lock {
            let _unsupported = lock.lock();
        }

        let reverted = read_existing(&file).and_then(|contents| {
            let Some(mut contents) = contents else { return Ok(Vec::new()) };
            let engine = Engine::new(&contents.engine).selected_by(contents.selection.clone());
            revert(&engine, &file, &mut contents)
        });
        match reverted {
            Ok(names) => done.extend(names.into_iter().map(Ok)),
            Err(why) => done.push(Err(why)),
        }
    }
    done
}

/// Returns which of these containers have faults that a killed run left behind.
fn find_unreverted(directory: &Path, names: &[&str]) -> Result<Vec<String>, String> {
    let mut left = Vec::new();
    for (_, file) in files(directory).into_iter().filter(|(run, _)| run.is_over()) {
        let Some(contents) = read_existing(&file)? else { continue };
        let changed =
            contents.containers.into_iter().filter(|(_, changes)| *changes != ContainerChanges::default());
        let changed = changed.filter(|(name, _)| names.contains(&name.as_str()));
        left.extend(changed.map(|(name, _)| format!("faults in the container {name}")));
    }
    Ok(left)
}

/// Returns every undo log and the run that it belongs to.
fn files(directory: &Path) -> Vec<(RunId, PathBuf)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((RunId::parse(entry.file_name().to_str()?)?, entry.path()))).collect()
}

/// Reads an undo log; `None` if another process, such as a warden, has just reverted and removed it.
fn read_existing(file: &Path) -> Result<Option<LogFile>, String> {
    match read(file) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        result => {
            result.map(Some).map_err(|why| format!("cannot read the undo log {}: {why}", file.display()))
        }
    }
}

fn read(file: &Path) -> io::Result<LogFile> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

/// Writes the file atomically, and syncs it: the engine stores restart policies on disk, and a torn log could
/// not be read.
fn write(file: &Path, contents: &LogFile) -> io::Result<()> {
    let draft = file.with_extension("new");
    fs::write(&draft, serde_json::to_vec(contents)?)?;
    File::open(&draft)?.sync_all()?;
    fs::rename(draft, file)?;
    if let Some(directory) = file.parent() {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

fn remove_if_exists(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Reverts everything in an undo log and removes it. Returns the containers that were changed.
fn revert(engine: &Engine, file: &Path, contents: &mut LogFile) -> Result<Vec<String>, String> {
    let mut reverted = Vec::new();
    let mut left = Vec::new();
    for (name, changes) in
        contents.containers.iter_mut().filter(|(_, changes)| **changes != ContainerChanges::default())
    {
        match changes.revert(engine, name, contents.ids.get(name).map(String::as_str)) {
            Ok(()) => {
                *changes = ContainerChanges::default();
                reverted.push(name.clone());
            }
            Err(why) => left.push(format!("cannot revert all faults in the container {name}: {why}")),
        }
    }

    let updated = if left.is_empty() { remove_if_exists(file) } else { write(file, contents) };
    if let Err(why) = updated {
        left.push(format!("cannot update the undo log {}: {why}", file.display()));
    }
    if left.is_empty() { Ok(reverted) } else { Err(left.join("; ")) }
}

impl ContainerChanges {
    /// Restores a container. A step that fails does not prevent the others.
    fn revert(&self, engine: &Engine, name: &str, id: Option<&str>) -> Result<(), String> {
        let mut failed = Vec::new();
        // The id is preferred: the owner may have replaced the container by another one with the same name.
        let container = id.filter(|id| !id.is_empty()).unwrap_or(name);
        // The order matters: a frozen process handles no signals, and a dead one needs no clocks.
        if let Some(Err(why)) = self.limits.as_ref().map(SavedSettings::restore) {
            failed.push(why.to_string());
        }
        if let Some(paused) = self.paused
            && let Err(why) = if_still_in(paused, engine, name, id, resume)
        {
            failed.push(why);
        }
        if let Some(skewed) = self.skewed
            && let Err(why) = if_still_in(skewed, engine, name, id, restore_clocks)
        {
            failed.push(why);
        }

        let was_killed = self.killed || self.starved.is_some_and(Process::is_gone);
        if was_killed && let Err(why) = start_when_stopped(engine, container) {
            failed.push(why);
        }
        if let Some(policy) = &self.restart {
            if let Err(why) = unless_removed(engine.run(&["update", "--restart", policy, container])) {
                failed.push(why);
            } else if !was_killed && let Err(why) = start_if_crashed(engine, container) {
                failed.push(why);
            }
        }
        if failed.is_empty() { Ok(()) } else { Err(failed.join("; ")) }
    }
}

/// Calls `restore` for a recorded process, if it has not ended. Version 0.1 recorded every PID that an engine
/// reported, so this checks again that the process belongs to the container.
fn if_still_in(
    process: Process,
    engine: &Engine,
    name: &str,
    id: Option<&str>,
    restore: fn(&ContainerProcess) -> Result<(), String>,
) -> Result<(), String> {
    if process.is_gone() {
        return Ok(());
    }

    let id = match id {
        Some(id) => id.to_owned(),
        None => ContainerInfo::of(engine, name)?.id().to_owned(),
    };
    match ContainerProcess::verify(&id, process.pid) {
        Ok(verified) if verified.identity() == process => restore(&verified),
        Ok(_) | Err(NotVerified::Missing) => Ok(()),
        Err(why) => {
            let pid = process.pid;
            Err(format!(
                "process {pid} was recorded as the container's, but {why}; it was left alone (if it is stopped and yours, \
                 `kill -CONT {pid}` resumes it)"
            ))
        }
    }
}

fn resume(process: &ContainerProcess) -> Result<(), String> {
    let resumed = process.signal(Signal::SIGCONT);
    resumed.map_err(|why| format!("cannot resume process {} with SIGCONT: {why}", process.pid()))
}

fn restore_clocks(process: &ContainerProcess) -> Result<(), String> {
    for pid in tree(process.pid()) {
        match Skew::attach(pid.as_raw()).and_then(|mut skew| skew.restore()) {
            // A process that has ended has no clocks to restore.
            Err(ClockError::Gone { .. }) => {}
            Err(_) if !process.is_alive() => {}
            Err(why) => return Err(why.to_string()),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Starts a container that was killed, as soon as it has stopped. If its owner has removed it or started it
/// again, that is fine.
fn start_when_stopped(engine: &Engine, container: &str) -> Result<(), String> {
    let query = ["inspect", "--type", "container", "--format", "{{.State.Running}}", container];
    let deadline = Instant::now() + STOP_TIMEOUT;
    while let Some(runs) = unless_removed(engine.run(&query))? {
        if runs != "true" {
            return engine.run(&["start", container]).map(drop);
        }
        // A run that was killed just after the signal leaves a container that still runs, but not for long.
        if Instant::now() >= deadline {
            tracing::warn!(
                "the container {container} was told to stop, but still runs; start it if it stops later"
            );
            break;
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Starts a container that has crashed while its restart policy was removed: the engine would have restarted
/// it. One that ended without an error, or by a signal as `docker stop` sends it, may have been stopped by
/// its owner, so it stays as it is.
fn start_if_crashed(engine: &Engine, container: &str) -> Result<(), String> {
    let info = unless_removed(ContainerInfo::of(engine, container))?;
    match info.and_then(|info| info.exit_code()) {
        // The codes above 128 are 128 plus the number of SIGINT, SIGQUIT, SIGKILL and SIGTERM.
        None | Some(0 | 130 | 131 | 137 | 143) => Ok(()),
        Some(_) => engine.run(&["start", container]).map(drop),
    }
}

/// Returns an engine's answer about a container; `None` if its owner has removed it.
fn unless_removed<T>(answer: Result<T, String>) -> Result<Option<T>, String> {
    match answer {
        Err(why) if why.to_ascii_lowercase().contains("no such container") => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process;
    use linux::cgroup::{AppliedLimit, Limit};
    use nix::unistd::Pid;
    use std::process::{Child, Command};

    /// Returns the id of a container that does not exist. Each test has its own.
    fn id(digit: char) -> String {
        format!("{:063x}{digit}", std::process::id())
    }

    /// Puts a process into a cgroup that is named like that of a container with this id.
    fn put_in_container_group(process: Process, id: &str) -> AppliedLimit {
        AppliedLimit::in_new_group(id, &[process.pid], Limit::Cpu { permille: 900 }).unwrap()
    }

    fn start_sleep() -> (Child, Process) {
        let child = Command::new("sleep").arg("60").spawn().unwrap();
        let process = Process::of(child.id()).unwrap();
        (child, process)
    }

    fn kill_child(mut child: Child) {
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn is_stopped(process: Process) -> bool {
        process::is_stopped(Pid::from_raw(process.pid.cast_signed())) == Some(true)
    }

    fn stop(process: Process) {
        process::signal(Pid::from_raw(process.pid.cast_signed()), Signal::SIGSTOP).unwrap();
        tiers::wait_until(|| is_stopped(process));
    }

    /// An engine that logs its subcommands and their last arguments. None of its containers is running.
    fn engine(directory: &Path) -> Engine {
        let log = directory.join("commands");
        let script = format!("for last; do :; done\necho $1 $last >> {}\necho false", log.display());
        Engine::of_script(directory, &script)
    }

    #[test]
    #[ignore = "real: needs root and control groups"]
    fn changed_containers_are_refused_until_they_are_restored_and_nothing_else_is_touched() {
        let directory = tempfile::tempdir().unwrap();
        let engine = engine(directory.path());
        let logs = directory.path().join("logs");
        let id = id('1');
        let undo_log =
            UndoLog::open_in(&logs, engine.clone(), &[("a", &id), ("b", "b-id"), ("c", "")]).unwrap();
        let (first_child, stopped) = start_sleep();
        let (second_child, also_stopped) = start_sleep();
        let _group = put_in_container_group(stopped, &id);
        undo_log.record("a", |changes| changes.paused = Some(stopped)).unwrap();
        let policy = Some("always".to_owned());
        undo_log.record("b", |changes| (changes.killed, changes.restart) = (true, policy)).unwrap();
        [stopped, also_stopped].into_iter().for_each(stop);
        let why = UndoLog::open_in(&logs, engine.clone(), &[("c", "")]).unwrap_err().to_string();
        assert!(why.contains("another run") && why.contains("uses the container c"), "{why}");
        drop(UndoLog::open_in(&logs, engine.clone(), &[("d", "")]).unwrap());

        // As if this process had been killed: the same file, of a process that is gone.
        let file = undo_log.file.clone();
        let dead = logs.join(format!("tribunal-{}-1-1", u32::MAX));
        fs::rename(&file, &dead).unwrap();
        std::mem::forget(undo_log);
        let why = UndoLog::open_in(&logs, engine.clone(), &[("b", ""), ("c", "")]).unwrap_err().to_string();
        assert!(
            why.contains("has left faults in the container b behind") && why.contains("`tribunal clean`"),
            "{why}"
        );
        drop(UndoLog::open_in(&logs, engine, &[("c", "")]).unwrap());
        assert!(revert_in(&logs, |run| !run.is_over()).is_empty());
        let reverted: Result<Vec<String>, String> = revert_in(&logs, RunId::is_over).into_iter().collect();
        assert_eq!(reverted.unwrap(), ["a", "b"]);
        assert!(!is_stopped(stopped) && is_stopped(also_stopped), "only recorded processes are resumed");
        assert_eq!(
            fs::read_to_string(directory.path().join("commands")).unwrap(),
            "inspect b-id\nstart b-id\nupdate b-id\n"
        );
        assert_eq!(fs::read_dir(&logs).unwrap().count(), 0);
        [first_child, second_child].into_iter().for_each(kill_child);
    }

    #[test]
    fn a_process_that_is_not_verified_to_be_the_containers_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let (child, other_process) = start_sleep();
        // As version 0.1 wrote it down: without an id, and with the number that the engine of another machine
        // reported.
        let written = format!(
            r#"{{"engine": "{}", "containers": {{"a": {{"killed": false, "starved": null, "limits": null,
                "paused": {{"pid": {pid}, "birth": {birth}}}, "bent": {{"pid": {pid}, "birth": {birth}}}}}}}}}"#,
            reporting(directory.path(), &id('3'), other_process.pid).command(),
            pid = other_process.pid,
            birth = other_process.birth,
        );
        let logs = directory.path().join("logs");
        fs::create_dir(&logs).unwrap();
        let file = logs.join(format!("tribunal-{}-1-1", u32::MAX));
        fs::write(&file, written).unwrap();
        stop(other_process);
        let why = revert_in(&logs, RunId::is_over).remove(0).unwrap_err();
        assert!(why.contains("outside of the container") && why.contains("was left alone"), "{why}");
        assert!(is_stopped(other_process) && file.exists());
        kill_child(child);
        assert_eq!(revert_in(&logs, RunId::is_over), [Ok("a".to_owned())], "it is gone");
    }

    /// An engine that reports this process for each of its containers.
    fn reporting(directory: &Path, id: &str, pid: u32) -> Engine {
        let answer =
            format!(r#"[{{"Id": "{id}", "Name": "/a", "State": {{"Running": true, "Pid": {pid}}}}}]"#);
        Engine::of_script(directory, &format!("echo '{answer}'"))
    }

    #[test]
    fn two_runs_that_start_at_once_cannot_use_the_same_container() {
        let directory = tempfile::tempdir().unwrap();
        let logs = directory.path().join("logs");
        let open = || UndoLog::open_in(&logs, Engine::new("true"), &[("a", "")]);
        drop(open().unwrap());
        // As if another run was just looking for the containers in use.
        let lock = File::open(&logs).unwrap();
        lock.lock().unwrap();
        std::thread::scope(|scope| {
            let second = scope.spawn(open);
            sleep(Duration::from_millis(100));
            assert!(!second.is_finished() && files(&logs).is_empty(), "it waits");
            drop(lock);
            assert!(second.join().unwrap().is_ok());
        });
        assert_eq!(read_existing(&logs.join("reverted")).unwrap().map(|file| file.engine), None);
    }

    #[test]
    fn the_undo_log_outlives_a_reboot_as_restart_policies_do() {
        assert!(Path::new(DIRECTORY).starts_with("/var/lib"), "/run is empty after a reboot");
    }

    #[test]
    fn changes_that_cannot_be_reverted_stay_in_the_undo_log() {
        let directory = tempfile::tempdir().unwrap();
        let undo_log =
            UndoLog::open_in(directory.path(), Engine::new("/no/such/engine"), &[("a", ""), ("b", "")])
                .unwrap();
        let (child, process) = start_sleep();
        undo_log.record("a", |changes| changes.killed = true).unwrap();
        undo_log.record("b", |changes| changes.starved = Some(process)).unwrap();
        let why = undo_log.close().unwrap_err();
        assert!(why.contains("the container a: /no/such/engine inspect"), "{why}");
        assert!(!why.contains("container b"), "it is running: {why}");
        let contents = read(&undo_log.file).unwrap();
        assert!(contents.containers["a"].killed && contents.containers["b"] == ContainerChanges::default());
        undo_log.record("a", |changes| changes.killed = false).unwrap();
        undo_log.close().unwrap();
        assert!(!undo_log.file.exists());
        kill_child(child);
    }

    #[test]
    fn another_process_reverts_changes_in_the_engine_of_their_run() {
        let directory = tempfile::tempdir().unwrap();
        let logs = directory.path().join("logs");
        let commands = directory.path().join("commands");
        let script = format!("echo $1 $DOCKER_HOST >> {}; echo false", commands.display());
        let selection = Selection::from([("DOCKER_HOST".to_owned(), Some("unix:///of-the-run".to_owned()))]);
        let engine = Engine::of_script(directory.path(), &script).selected_by(selection);
        let undo_log = UndoLog::open_in(&logs, engine, &[("a", "")]).unwrap();
        undo_log.record("a", |changes| changes.killed = true).unwrap();
        std::mem::forget(undo_log);

        assert_eq!(revert_in(&logs, |_| true), [Ok("a".to_owned())]);
        assert_eq!(
            fs::read_to_string(commands).unwrap(),
            "inspect unix:///of-the-run\nstart unix:///of-the-run\n"
        );
    }

    #[test]
    fn a_container_that_is_still_stopping_is_started_afterwards() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("commands");
        let script = "echo $1 >> LOG\n[ $(grep -c inspect LOG) -gt 2 ] && echo false || echo true";
        let engine = Engine::of_script(directory.path(), &script.replace("LOG", log.to_str().unwrap()));
        let changes = ContainerChanges { killed: true, ..ContainerChanges::default() };
        changes.revert(&engine, "a", None).unwrap();
        assert_eq!(fs::read_to_string(log).unwrap(), "inspect\ninspect\ninspect\nstart\n");
    }

    #[test]
    fn a_container_with_a_restart_policy_is_started_if_it_has_crashed() {
        // An error, an invalid memory access, a regular end, and what `docker stop` sends.
        for (code, is_started) in [(1, true), (139, true), (0, false), (143, false), (137, false)] {
            let directory = tempfile::tempdir().unwrap();
            let log = directory.path().join("commands");
            let answer = format!(
                r#"[{{"Id": "1", "Name": "/a", "State": {{"Running": false, "ExitCode": {code}}}}}]"#
            );
            let script = format!("echo $1 >> {}\ntest $1 != inspect || echo '{answer}'", log.display());
            let engine = Engine::of_script(directory.path(), &script);
            let changes =
                ContainerChanges { restart: Some("always".to_owned()), ..ContainerChanges::default() };
            changes.revert(&engine, "a", None).unwrap();
            let commands = if is_started { "update\ninspect\nstart\n" } else { "update\ninspect\n" };
            assert_eq!(fs::read_to_string(log).unwrap(), commands, "exit code {code}");
        }
    }

    #[test]
    #[ignore = "real: needs root and control groups"]
    fn changed_clocks_are_restored() {
        use linux::clock::{ClockChange, Jump};
        linux::clock::check_support().unwrap();
        let (child, process) = start_sleep();
        let id = id('2');
        let _group = put_in_container_group(process, &id);
        let pid = process.pid.cast_signed();
        // As if this process had been killed: the clocks stay changed.
        let wall = || std::mem::ManuallyDrop::new(Skew::attach(pid).unwrap()).shifts().unwrap().wall;
        let skew = std::mem::ManuallyDrop::new(Skew::attach(pid).unwrap());
        skew.change(ClockChange { jump: Jump::By(5_000_000_000), rate_ppm: 1_200_000 }, ClockChange::STEADY)
            .unwrap();
        assert!(wall().ahead_ns >= 5_000_000_000);
        let changes = ContainerChanges { skewed: Some(process), ..ContainerChanges::default() };
        changes.revert(&Engine::new("true"), "a", Some(&id)).unwrap();
        let now = wall();
        assert!(now.ahead_ns == 0 && now.rate_ppm == 1_000_000, "{now:?}");
        kill_child(child);
        changes.revert(&Engine::new("true"), "a", Some(&id)).unwrap();
    }
}
