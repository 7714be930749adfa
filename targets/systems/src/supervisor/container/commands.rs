//! Runs the test commands of Antithesis that a container has, or the suite of the user, when the harness
//! requests them.
//!
//! Both use files in [`FOLDER`], which no fault affects. The harness writes the name of the Nth command, or
//! an [`Execution`] as JSON, into `N.start`, and may create `N.kill`. The container writes `N.log`, and at
//! last `N.exit` with the exit code.

use super::{Runner, code};
use linux::virtual_time::containers::TEST_TEMPLATES;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

pub use linux::virtual_time::containers::Execution;

/// The folder in the directory of a container.
pub const FOLDER: &str = "commands";
/// The file in it with a line `TEMPLATE/NAME` for each file of a template. It exists once the container has
/// started.
pub const LIST: &str = "list";
/// How often the harness and the container poll the files.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// The polling interval for a suite. It is shorter, because faults are aimed at the suite's requests.
pub const SHORT_INTERVAL: Duration = Duration::from_millis(10);
/// The exit code of a command that was killed, alone or with its container.
pub const KILLED: u8 = 128 + Signal::SIGKILL as u8;
/// The exit code of a command that could not be started, as in a shell.
pub const NOT_STARTED: u8 = 126;

/// Returns whether the container with this directory is a job that has not ended yet.
pub fn is_working_job(directory: &Path) -> bool {
    directory.join(linux::virtual_time::containers::JOB).exists() && !directory.join(super::EXITED).exists()
}

/// Returns the paths in a directory; none if it cannot be read.
fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Writes the [`LIST`], and starts a thread that runs the requested commands.
pub(super) fn serve(runner: &Arc<Runner>) -> io::Result<()> {
    let files = entries(PathBuf::from(TEST_TEMPLATES)).flat_map(entries).filter(|path| !path.is_dir());
    let list: String = files
        .filter_map(|path| Some(format!("{}\n", path.strip_prefix(TEST_TEMPLATES).ok()?.display())))
        .collect();

    let folder = runner.root.directory().join(FOLDER);
    let runner = Arc::clone(runner);
    let is_restart = folder.join(LIST).exists();
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("new"), &list).and_then(|()| fs::rename(folder.join("new"), folder.join(LIST)))?;
    if !list.is_empty() || runner.container.runs_suite {
        thread::spawn(move || {
            follow(&runner, &folder, is_restart)
                .inspect_err(|why| eprintln!("cannot run test commands: {why}"))
        });
    }
    Ok(())
}

fn file(folder: &Path, number: u32, ending: &str) -> PathBuf {
    folder.join(format!("{number}.{ending}"))
}

fn report_exit(folder: &Path, number: u32, code: u8) -> io::Result<()> {
    fs::write(file(folder, number, "exit"), code.to_string())
}

/// Starts and kills commands as the files in the folder request, and reports their exits.
fn follow(runner: &Runner, folder: &Path, is_restart: bool) -> io::Result<()> {
    // After a restart, the existing requests were meant for an earlier start of the container.
    let mut next = 1;
    while is_restart && file(folder, next, "start").exists() {
        if fs::read(file(folder, next, "exit")).unwrap_or_default().is_empty() {
            report_exit(folder, next, KILLED)?;
        }
        next += 1;
    }

    let mut running = Vec::new();
    loop {
        while let Ok(name) = fs::read_to_string(file(folder, next, "start"))
            && !name.is_empty()
        {
            let log = file(folder, next, "log");
            match start(runner, &name, &log) {
                Ok(child) => running.push((next, child)),
                Err(why) => {
                    fs::write(log, why.to_string())?;
                    report_exit(folder, next, NOT_STARTED)?;
                }
            }
            next += 1;
        }

        for (number, mut child) in std::mem::take(&mut running) {
            if file(folder, number, "kill").exists() {
                let _ended = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
            }
            match child.try_wait()? {
                Some(status) => report_exit(folder, number, code(status))?,
                None => running.push((number, child)),
            }
        }
        thread::sleep(if runner.container.runs_suite { SHORT_INTERVAL } else { INTERVAL });
    }
}

/// Starts a command in its own process group, with its output in `log`. `name` is the content of `N.start`.
fn start(runner: &Runner, name: &str, log: &Path) -> Result<Child, Box<dyn Error>> {
    let execution = match serde_json::from_str(name) {
        Ok(execution) => execution,
        Err(_) => Execution { words: vec![format!("{TEST_TEMPLATES}/{name}")], ..Execution::default() },
    };
    let mut command = runner.execution(&execution)?;
    let log = File::create(log)?;
    command.process_group(0);
    let started = command.stdout(log.try_clone()?).stderr(log).spawn();
    Ok(started.map_err(|why| {
        format!("{why}; it must be executable, and a script needs #! and line ends with LF")
    })?)
}
