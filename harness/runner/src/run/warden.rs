//! Starts the warden, the process that cleans up if the controller is killed.
//!
//! The *controller* is the Tribunal process that runs a test. The warden is a second process, `tribunal
//! warden`, which outlives it and removes what it has left behind: mounts, containers and cgroups. A *probe*
//! tries out, before the test, whether a kind of fault is possible on this machine.

use super::program;
use crate::backends::Disks;
use crate::check::analyze;
use crate::spec::secrets::Secrets;
use crate::spec::{STORE, Target};
use crate::store::run_directory::RunDirectory;
use cluster::HarnessError;
use live::warden::Warden;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable in which the warden gets the secrets of its run. Other users could read its arguments.
const SECRETS_VARIABLE: &str = "TRIBUNAL_WARDEN_MASKS";

/// The warden of a process that only probes which faults are possible. Probes mount disks and create cgroups
/// for a moment. It is stopped on drop, since nothing is left between probes.
#[derive(Debug)]
pub struct IdleWarden(pub(super) Option<Warden>);

impl IdleWarden {
    /// Starts the warden of a test with the run directory `run`, if its target is probed. If that fails, the
    /// test can do without, or [`IdleWarden::activate`] returns the error.
    pub fn before_probes(on: &Target, run: &Path, secrets: &Secrets) -> IdleWarden {
        let probes =
            !on.properties().is_simulated && !vm::is_guest() && !super::enclosed::shares_run_directory();
        if !probes {
            return IdleWarden(None);
        }
        IdleWarden(start(run, engine(on), secrets).ok())
    }

    /// Returns the warden for a test that begins. There may be none if the run creates nothing that would
    /// remain after a kill: no mounts of lossy disks, containers or cgroups. `lossy_disks` is whether
    /// nodes store data on disks that can lose it, `presses` whether the run injects resource pressure. `run`
    /// is the run directory.
    ///
    /// # Errors
    /// If a warden is needed and cannot be started.
    pub fn activate(
        &mut self,
        on: &Target,
        lossy_disks: bool,
        presses: bool,
        run: &Path,
    ) -> Result<Option<Warden>, HarnessError> {
        // What an enclosure mounts or limits ends with it.
        let target = on.properties();
        let is_on_this_kernel = !target.is_simulated && !target.is_enclosed;
        let mounts = lossy_disks && target.disks == Disks::Local;
        let is_needed = engine(on).is_some() || is_on_this_kernel && (mounts || presses);

        match self.0.take() {
            Some(warden) => Ok(Some(warden)),
            None if is_needed => start(run, engine(on), &Secrets::default()).map(Some),
            None => Ok(None),
        }
    }
}

impl Drop for IdleWarden {
    fn drop(&mut self) {
        if let Some(warden) = self.0.take() {
            warden.stop();
        }
    }
}

/// Returns the directory in which `tribunal test` would create run directories, or else the current one.
/// Whether lossy disks can be mounted depends on it.
pub fn probed_directory() -> PathBuf {
    let store = env::var_os("TRIBUNAL_STORE").map_or_else(|| PathBuf::from(STORE), PathBuf::from);
    if store.is_dir() { store } else { PathBuf::from(".") }
}

/// Calls `probe`, which probes in the [`probed_directory`], while a warden watches this process.
pub fn watching<T>(probe: impl FnOnce() -> T) -> T {
    let _warden = IdleWarden(start(&probed_directory(), None, &Secrets::default()).ok());
    probe()
}

/// Returns the command of the container engine, if the nodes run in containers.
fn engine(on: &Target) -> Option<&str> {
    if on.properties().is_enclosed {
        return None;
    }
    Some(&on.engine()?.command)
}

/// Returns the secrets that this process, a warden, must mask in a run if its controller is killed.
pub fn secrets(run: &RunDirectory) -> Secrets {
    let json = env::var(SECRETS_VARIABLE).unwrap_or_default();
    let secrets: Secrets = serde_json::from_str(&json).unwrap_or_default();
    match analyze::read(&run.history_path()) {
        Ok((history, _)) => secrets.with_tokens(&history),
        Err(_) => secrets,
    }
}

fn start(run: &Path, engine: Option<&str>, secrets: &Secrets) -> Result<Warden, HarnessError> {
    let program = program::find()?;
    let run = run
        .canonicalize()
        .map_err(|why| HarnessError::new(format!("find the run directory {}", run.display()), why))?;
    let mut command = Command::new(program);
    command.args(["warden", "--controller", &std::process::id().to_string(), "--directory"]).arg(run);
    if let Some(engine) = engine {
        command.args(["--docker-command", engine]);
    }
    command.env(SECRETS_VARIABLE, serde_json::to_string(secrets).unwrap_or_default());
    Warden::start(command)
}
