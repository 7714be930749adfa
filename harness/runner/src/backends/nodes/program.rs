//! Finds the program `tribunal`, which runs as the reference node, as the supervisor of other nodes, and as
//! the warden.

use cluster::HarnessError;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The environment variable with the path of the program, for tests that use the library.
const VARIABLE: &str = "TRIBUNAL_PROGRAM";

/// The environment variable for `--static-binary`.
pub const STATIC_BINARY_VARIABLE: &str = "TRIBUNAL_STATIC";

/// The first argument with which the program runs a test for another process. The store follows, and the
/// test is in [`cluster::TASK_VARIABLE`].
pub const EXECUTE: &str = "execute";
/// Like [`EXECUTE`], but inside an enclosure, whose host checks the history. A virtual machine has no other
/// users, so there the test is a further argument.
pub const EXECUTE_INSIDE: &str = "execute-inside";

static IS_THIS_PROCESS: AtomicBool = AtomicBool::new(false);

/// Declares that the executable of this process is the program.
pub fn use_own() {
    IS_THIS_PROCESS.store(true, Ordering::Relaxed);
}

/// Returns the path of the program: this executable, or the one that `TRIBUNAL_PROGRAM` names, or the one
/// that Cargo has built beside this test, or the one in `PATH`.
///
/// # Errors
/// If there is none, or it has another version than this library.
pub fn find() -> Result<PathBuf, HarnessError> {
    static INSTALLED: OnceLock<Result<PathBuf, HarnessError>> = OnceLock::new();
    if IS_THIS_PROCESS.load(Ordering::Relaxed) {
        return this_executable();
    }
    INSTALLED.get_or_init(installed).clone()
}

/// Returns the path of the program if Tribunal is used as a library; `None` if this process is the program.
///
/// # Errors
/// If [`find`] fails.
pub fn of_library() -> Result<Option<PathBuf>, HarnessError> {
    if IS_THIS_PROCESS.load(Ordering::Relaxed) {
        return Ok(None);
    }
    Ok(Some(find()?))
}

/// Returns the static build that the environment names, if any.
pub fn static_of_environment() -> Option<PathBuf> {
    env::var_os(STATIC_BINARY_VARIABLE).map(PathBuf::from)
}

fn this_executable() -> Result<PathBuf, HarnessError> {
    env::current_exe().map_err(|error| HarnessError::new("find Tribunal's own program", error))
}

/// Finds the program for a test that uses the library.
fn installed() -> Result<PathBuf, HarnessError> {
    let version = env!("CARGO_PKG_VERSION");
    let found = search().ok_or_else(|| "it is not in PATH".to_owned());
    found.and_then(|file| with_version(&file, version)).map_err(|why| {
        HarnessError::new("find the program `tribunal`, which runs real nodes", why).advise(format!(
            "Install version {version} (docs/guides/install.md), or set {VARIABLE} to its path. The simulator needs none."
        ))
    })
}

/// Looks for the program in [`VARIABLE`], in Cargo's directory of this test, and in `PATH`.
fn search() -> Option<PathBuf> {
    if let Some(named) = env::var_os(VARIABLE)
        && !named.is_empty()
    {
        return Some(named.into());
    }

    // Beside the programs, Cargo puts tests into `build/PACKAGE/HASH/out`, and examples into `examples`.
    let is_of_cargo = |folder: &&Path| folder.ends_with("build") || folder.ends_with("examples");
    if let Ok(test) = this_executable()
        && let Some(built) = test.ancestors().take(5).find(is_of_cargo).and_then(Path::parent)
        && built.join("tribunal").is_file()
    {
        return Some(built.join("tribunal"));
    }
    which::which("tribunal").ok()
}

/// Returns the absolute path of a file, if it is the program `tribunal` of this version.
fn with_version(file: &Path, version: &str) -> Result<PathBuf, String> {
    let program = file.canonicalize().map_err(|error| format!("{}: {error}", file.display()))?;
    let output = Command::new(&program)
        .arg("--version")
        .output()
        .map_err(|error| format!("{}: {error}", file.display()))?;

    let printed = String::from_utf8_lossy(&output.stdout);
    let printed = printed.trim();
    if !printed.split(' ').take(2).eq(["tribunal", version]) {
        return Err(format!("{} --version prints {printed:?}", program.display()));
    }
    Ok(program)
}
