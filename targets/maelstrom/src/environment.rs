//! The environment variables that nodes inherit from the user, and their record in the run directory.

use history::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use std::{fs, io};

/// The file in the run directory with the name and a fingerprint of each inherited variable.
pub const ENVIRONMENT_FILE: &str = "environment.json";

/// The variables in which a shell keeps its own state. They would be wrong for a node, and differ from one
/// command to the next.
const SHELL_VARIABLES: [&str; 4] = ["_", "OLDPWD", "PWD", "SHLVL"];
/// The prefix of Tribunal's variables. Nodes do not inherit them, because some contain passwords.
const TRIBUNAL_PREFIX: &str = "TRIBUNAL_";
/// The values of variables that the user has not set.
const DEFAULTS: [(&str, &str); 4] =
    [("PATH", "/usr/local/bin:/usr/bin:/bin"), ("HOME", "/tmp"), ("LANG", "C.UTF-8"), ("TZ", "UTC")];

/// Returns the variables that a node inherits from this process.
pub fn inherited() -> BTreeMap<OsString, OsString> {
    let passed = std::env::vars_os().filter(|(name, _)| is_passed(&name.to_string_lossy()));
    DEFAULTS.into_iter().map(|(name, value)| (name.into(), value.into())).chain(passed).collect()
}

fn is_passed(name: &str) -> bool {
    !SHELL_VARIABLES.contains(&name) && !name.starts_with(TRIBUNAL_PREFIX)
}

/// Returns a one-byte hash of each variable. One byte shows nearly every change, and is too little to recover
/// even a short password.
fn fingerprints(variables: &BTreeMap<OsString, OsString>) -> BTreeMap<String, u8> {
    let mut fingerprints = BTreeMap::new();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        let value = value.to_string_lossy();
        let hash = Rng::new(0).split(&format!("{name}={value}")).bits();
        fingerprints.insert(name, hash.to_le_bytes()[0]);
    }
    fingerprints
}

/// Writes [`ENVIRONMENT_FILE`] with these variables into a run directory.
///
/// # Errors
/// If it cannot be written.
pub fn record(run: &Path, variables: &BTreeMap<OsString, OsString>) -> io::Result<()> {
    fs::write(run.join(ENVIRONMENT_FILE), serde_json::to_vec_pretty(&fingerprints(variables))?)
}

/// Lists the variables that differ between this process and a recorded run. Returns `None` if none differs,
/// or if the run has no record of its environment. If the run's nodes inherited only some variables
/// (`is_partial`), new variables are not listed.
pub fn environment_changes(run: &Path, is_partial: bool) -> Option<String> {
    let before: BTreeMap<String, u8> =
        serde_json::from_slice(&fs::read(run.join(ENVIRONMENT_FILE)).ok()?).ok()?;
    let now = fingerprints(&inherited());

    let mut changes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for name in before.keys().chain(now.keys()).collect::<BTreeSet<_>>() {
        let change = match (before.get(name), now.get(name)) {
            (Some(_), None) => "missing",
            (None, _) if !is_partial => "new",
            (Some(before), Some(now)) if before != now => "changed",
            _ => continue,
        };
        changes.entry(change).or_default().push(name);
    }

    let parts: Vec<_> =
        changes.iter().map(|(change, names)| format!("{change}: {}", names.join(" "))).collect();
    if parts.is_empty() { None } else { Some(parts.join("; ")) }
}
