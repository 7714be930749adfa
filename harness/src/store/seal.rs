//! Tells the runs that were recorded in their directories from copied ones.
//!
//! A downloaded run is a list of commands of a stranger. So each run gets a seal: a digest of what it
//! executes and of the identity of its directory. An archive can set neither the inode nor the time of birth
//! of a directory, so a copy never has a valid seal. This needs no key in a home directory, and survives
//! `sudo`, `chown` and `mv`.

use super::files;
use super::run_directory::{DEFINITION_FILE, Host, TestFile};
use jiff::tz::TimeZone;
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
pub fn is_own(directory: &Path, test: &TestFile) -> bool {
    let Some(seal) = &test.seal else { return was_created_at_start(directory, test).unwrap_or(false) };
    let definition = files::read_text(directory, DEFINITION_FILE).unwrap_or_default();
    *seal == seal_of_run(directory, &test.reproduce, &definition)
}

/// Returns whether a directory was created on this host when its run started. Runs of older versions have no
/// seal.
fn was_created_at_start(directory: &Path, test: &TestFile) -> Option<bool> {
    let born = jiff::Timestamp::try_from(fs::metadata(directory).ok()?.created().ok()?).ok()?;
    let started = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S%.f", &test.started).ok()?;
    let started = started.to_zoned(TimeZone::system()).ok()?.timestamp();
    Some(test.host.name == Host::here().name && born.duration_since(started).as_millis().abs() < 1_000)
}
