//! Tells the runs that were recorded in their directories from copied ones.
//!
//! A downloaded run is a list of commands of a stranger. So each run gets a seal: a digest of what it
//! executes and of the identity of its directory. An archive can set neither the inode nor the time of birth
//! of a directory, so a copy never has a valid seal. This needs no key in a home directory, and survives
//! `sudo`, `chown` and `mv`.

use super::files;
use super::run_directory::{DEFINITION_FILE, RunDirectory, TestFile};
use crate::stored;
use serde::Deserialize;
use serde_json::Value;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};
use xxhash_rust::xxh3::xxh3_128;

/// Returns the seal for `contents` in this directory.
pub fn seal(directory: &Path, contents: &str) -> String {
    let metadata = fs::metadata(directory).ok();
    let inode = metadata.as_ref().map_or(0, MetadataExt::ino);
    // Some file systems do not report the time of birth.
    let born =
        metadata.and_then(|metadata| metadata.created().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok());
    let born = born.unwrap_or_default().as_nanos();
    let machine =
        files::open_named(Path::new("/etc/machine-id")).and_then(io::read_to_string).unwrap_or_default();
    format!("{:032x}", xxh3_128(format!("{inode} {born} {machine} {contents}").as_bytes()))
}

/// Returns the seal of a run with these arguments and this text of its definition, which is empty if it has
/// none.
pub fn seal_of_run(directory: &Path, arguments: &[String], definition: &str) -> String {
    seal(directory, &format!("{}\0\0{definition}", arguments.join("\0")))
}

/// Returns whether Tribunal has recorded this run in this directory, with these arguments and this
/// definition.
pub fn is_own(run: &RunDirectory, test: &TestFile) -> bool {
    // The path is empty for a run in the current directory.
    let directory = &run.path.join(".");
    let Some(seal) = &test.seal else {
        return stored::was_created_at_start(directory, test).unwrap_or(false);
    };
    let Some(arguments) = sealed_arguments(directory) else { return false };
    let definition = files::read_text(directory, DEFINITION_FILE).unwrap_or_default();
    stored::arguments(&arguments) == test.reproduce
        && *seal == seal_of_run(directory, &arguments, &definition)
}

/// Returns the arguments of a run as its file has them. A [`TestFile`] has them in today's form.
fn sealed_arguments(directory: &Path) -> Option<Vec<String>> {
    let file: Value = serde_json::from_slice(&files::read(directory, "test.json").ok()?).ok()?;
    Vec::deserialize(&file["again"]).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seal_covers_the_arguments_as_they_are_stored() {
        let directory = tempfile::tempdir().unwrap();
        let run = RunDirectory { path: directory.path().to_owned() };
        let mut file: Value =
            serde_json::from_str(include_str!("../../../tests/version-0.1/invalid/test.json")).unwrap();
        let mut arguments = Vec::<String>::deserialize(&file["again"]).unwrap();
        file["seal"] = seal_of_run(&run.path, &arguments, "").into();
        run.write_json("test.json", &file).unwrap();

        let test = run.read_test_file().unwrap().unwrap();
        assert!(test.reproduce != arguments && is_own(&run, &test));

        arguments.push("--retry".to_owned());
        file["again"] = arguments.into();
        run.write_json("test.json", &file).unwrap();
        assert!(!is_own(&run, &run.read_test_file().unwrap().unwrap()));
    }
}
