//! Starts and runs the warden, the process that cleans up if the controller is killed.

use crate::args::{Target, TestArgs, WardenArgs};
use crate::vm;
use cluster::HarnessError;
use live::warden::{Warden, WatchedRun};
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The warden of a process that only probes which faults are possible. Probes mount disks and create control groups for a moment.
/// It is stopped on drop, since nothing is left between probes.
#[derive(Debug)]
pub struct IdleWarden(Option<Warden>);

impl IdleWarden {
    /// Starts the warden of a test with the run directory `run`, if its target is probed. If that fails, the test can do without,
    /// or [`IdleWarden::activate`] returns the error.
    pub fn before_probes(args: &TestArgs, run: &Path) -> IdleWarden {
        let probes = args.on != Target::Sim && !vm::is_guest();
        IdleWarden(probes.then(|| start(run, engine(args)).ok()).flatten())
    }

    /// Returns the warden for a test that begins. There may be none if the run creates nothing that would remain after a kill: no
    /// mounts of lossy disks, containers or control groups. `lossy_disks` is whether nodes store data on disks that can lose it,
    /// `presses` whether the run injects resource pressure. `run` is the run directory.
    ///
    /// # Errors
    /// If a warden is needed and cannot be started.
    pub fn activate(
        &mut self,
        args: &TestArgs,
        lossy_disks: bool,
        presses: bool,
        run: &Path,
    ) -> Result<Option<Warden>, HarnessError> {
        let mounts = lossy_disks && matches!(args.on, Target::Local | Target::Netns | Target::Docker);
        let is_needed = args.on == Target::Docker || mounts || presses && !args.on.is_deterministic();
        self.0.take().map(Ok).or_else(|| is_needed.then(|| start(run, engine(args)))).transpose()
    }
}

impl Drop for IdleWarden {
    fn drop(&mut self) {
        if let Some(warden) = self.0.take() {
            warden.stop();
        }
    }
}

/// Calls `probe`, which probes in the store or the current directory, while a warden watches this process.
pub fn watching<T>(probe: impl FnOnce() -> T) -> T {
    let store =
        env::var_os("TRIBUNAL_STORE").map_or_else(|| PathBuf::from(crate::args::STORE), PathBuf::from);
    let _warden = IdleWarden(start(if store.is_dir() { &store } else { Path::new(".") }, None).ok());
    probe()
}

/// Returns the command of the container engine, if the test uses containers.
fn engine(args: &TestArgs) -> Option<&str> {
    (args.on == Target::Docker).then_some(&args.engine.docker_command)
}

fn start(run: &Path, engine: Option<&str>) -> Result<Warden, HarnessError> {
    let program = env::current_exe().map_err(|why| HarnessError::new("find Tribunal's own program", why))?;
    let missing = |why| HarnessError::new(format!("find the run directory {}", run.display()), why);
    let run = run.canonicalize().map_err(missing)?;
    let mut command = Command::new(program);
    command.args(["warden", "--controller", &std::process::id().to_string(), "--directory"]).arg(run);
    command.args(engine.into_iter().flat_map(|engine| ["--docker-command", engine]));
    Warden::start(command)
}

/// Runs as the warden: waits until the controller, the process that runs the test, has exited, and removes what it left
/// behind. Returns a failure if something remains.
pub fn watch(args: WardenArgs) -> ExitCode {
    let WardenArgs { controller, directory, docker_command } = args;
    match live::warden::watch(&WatchedRun { controller, directory, engine: docker_command }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}
