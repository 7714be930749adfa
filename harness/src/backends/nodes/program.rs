//! Finds the program `tribunal`, which runs as the reference node, as the supervisor of other nodes, and as
//! the warden.

use cluster::HarnessError;
use std::env;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The environment variable with the path of the program, for tests that use the library.
const VARIABLE: &str = "TRIBUNAL_PROGRAM";

/// The environment variable for `--static-binary`.
pub const STATIC_BINARY_VARIABLE: &str = "TRIBUNAL_STATIC";

/// The first argument with which the program runs a test for another process. The store and the test as JSON
/// follow.
pub const EXECUTE: &str = "execute";
/// The same inside a virtual machine, whose host checks the history.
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
        return own();
    }
    INSTALLED.get_or_init(installed).clone()
}

/// Returns the path of the program, unless it is this executable.
///
/// # Errors
/// Those of [`find`].
pub fn of_library() -> Result<Option<PathBuf>, HarnessError> {
    (!IS_THIS_PROCESS.load(Ordering::Relaxed)).then(find).transpose()
}

/// Returns the static build that the environment names, if any.
pub fn static_of_environment() -> Option<PathBuf> {
    env::var_os(STATIC_BINARY_VARIABLE).map(PathBuf::from)
}

/// Returns the path of this executable.
///
/// # Errors
/// If the kernel does not report it.
fn own() -> Result<PathBuf, HarnessError> {
    env::current_exe().map_err(|error| HarnessError::new("find Tribunal's own program", error))
}

fn installed() -> Result<PathBuf, HarnessError> {
    let version = cluster::version!();
    let failed = |why: String| {
        HarnessError::new("find the program `tribunal`, which runs real nodes", why).advise(format!(
            "Install version {version} (docs/guides/install.md), or set {VARIABLE} to its path. The simulator needs none."
        ))
    };
    let built = own().ok().and_then(|test| Some(test.parent()?.parent()?.to_owned()));
    let path = env::var_os("PATH").unwrap_or_default();
    let mut places = built.into_iter().chain(env::split_paths(&path)).map(|folder| folder.join("tribunal"));
    let named = env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from);
    let found = named.or_else(|| places.find(|file| file.is_file()));
    let found = found.ok_or_else(|| failed("it is not in PATH".to_owned()))?;
    let unusable = |error| failed(format!("{}: {error}", found.display()));
    let program = found.canonicalize().map_err(unusable)?;
    let printed = Command::new(&program).arg("--version").output().map_err(unusable)?.stdout;
    match String::from_utf8_lossy(&printed).trim() {
        printed if printed.split(' ').take(2).eq(["tribunal", version]) => Ok(program),
        printed => Err(failed(format!("{} --version prints {printed:?}", program.display()))),
    }
}
