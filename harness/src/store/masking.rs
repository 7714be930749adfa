//! Masks secrets in the files of a run. This happens after the nodes have stopped, and after the checks have
//! read the unchanged files.
//!
//! Each byte of a secret is overwritten in place with `*`, so that sizes and offsets stay the same and no
//! free disk space is needed. The changed files are listed in `masked.txt`.

use super::run_directory::RunDirectory;
use super::{evidence, files};
use crate::spec::secrets::{MASK, Secrets};
use cluster::HarnessError;
use history::jsonl;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The name of the file in the run directory that lists the files in which secrets were masked.
pub const FILE: &str = "masked.txt";

/// The files beside `nodes/` and the history that have output of programs.
const OUTPUTS: [&str; 6] =
    ["checks.json", evidence::FILE, "messages.jsonl", "console.log", "qemu.log", "warden.log"];

/// The number of bytes of a file that are searched at a time.
const CHUNK: usize = 1 << 20;

/// Masks the secrets in the history and in all that nodes, clients and commands have written. Returns whether
/// the history changed.
///
/// # Errors
/// If a file may still have a secret. The others are masked nevertheless.
pub fn mask(run: &RunDirectory, secrets: &Secrets) -> Result<bool, HarnessError> {
    if secrets.is_empty() {
        return Ok(false);
    }

    let history = run.history_path();
    let mut files = Vec::new();
    let device = fs::metadata(&run.path).map_or(0, |directory| directory.dev());
    for name in OUTPUTS.into_iter().chain(["nodes", "suite", "history.jsonl"]) {
        collect(run.path.join(name), device, &mut files);
    }

    let mut masked = Vec::new();
    let mut failure = None;
    for (path, found) in files {
        let result =
            if path == history { mask_history(&path, secrets) } else { mask_file(&path, &found, secrets) };
        match result {
            Ok(true) => masked.push(path),
            Ok(false) => {}
            Err(error) => {
                failure = Some(HarnessError::new(format!("mask the secrets in {}", path.display()), error))
            }
        }
    }

    let names = masked.iter().filter_map(|path| path.strip_prefix(&run.path).ok());
    let list: String = names.map(|name| format!("{}\n", name.display())).collect();
    if !list.is_empty() {
        run.write(FILE, list.as_bytes())?;
    }
    match failure {
        Some(error) => Err(error.advise("Delete it before you share the run.")),
        None => Ok(masked.contains(&history)),
    }
}

/// Returns whether secrets were masked in files that checks read, so that these could have another result
/// now.
pub fn has_changed_evidence(run: &RunDirectory) -> bool {
    let Ok(list) = files::read_text(&run.path, FILE) else { return false };
    list.lines()
        .any(|name| name == "history.jsonl" || name.ends_with("/node.log") || name.contains("/assertions/"))
}

/// Collects the regular files at or below `path`. Links and mounts lead to files that are not those of the
/// run.
fn collect(path: PathBuf, device: u64, files: &mut Vec<(PathBuf, Metadata)>) {
    match path.symlink_metadata() {
        Ok(found) if found.is_file() => files.push((path, found)),
        Ok(found) if found.is_dir() && found.dev() == device => {
            for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
                collect(entry.path(), device, files);
            }
        }
        _ => {}
    }
}

/// Masks the secrets in a file with this metadata. Returns whether it had any.
fn mask_file(path: &Path, found: &Metadata, secrets: &Secrets) -> io::Result<bool> {
    let file = File::open(path)?;
    let mut places = Vec::new();
    for start in (0..found.len()).step_by(CHUNK) {
        // The chunks overlap, so that a secret on a border is found too.
        let length = (found.len() - start).min((CHUNK + secrets.longest()) as u64);
        let mut bytes = vec![0; length as usize];
        file.read_exact_at(&mut bytes, start)?;
        for secret in secrets.find(&bytes) {
            places.push(start + secret.start as u64..start + secret.end as u64);
        }
    }
    if places.is_empty() {
        return Ok(false);
    }

    // A file with a hard link may also be a file of the user, which must not change. So it is replaced by a
    // copy.
    if found.nlink() > 1 {
        let copy = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
        fs::copy(path, copy.path())?;
        copy.persist(path)?;
    }
    if found.permissions().readonly() {
        fs::set_permissions(path, Permissions::from_mode(found.mode() | 0o200))?;
    }

    let file = File::options().write(true).open(path)?;
    for place in places {
        file.write_all_at(&vec![MASK; (place.end - place.start) as usize], place.start)?;
    }
    Ok(true)
}

/// Masks only the texts of events. A password such as `partition` is also a word of the format.
fn mask_history(path: &Path, secrets: &Secrets) -> io::Result<bool> {
    let mut lines = BufReader::new(File::open(path)?);
    let file = File::options().write(true).open(path)?;
    let mut line = Vec::new();
    // The first line is the header, and no event.
    let mut start = lines.read_until(b'\n', &mut line)? as u64;
    let mut has_changed = false;

    loop {
        line.clear();
        if lines.read_until(b'\n', &mut line)? == 0 {
            return Ok(has_changed);
        }

        for place in secrets.find(&line) {
            let mut masked = line.clone();
            masked[place].fill(MASK);
            // Mask only if the line still parses afterwards, or did not parse before: the last line of a
            // killed run may be incomplete.
            if jsonl::entry(&masked).is_ok() || jsonl::entry(&line).is_err() {
                file.write_all_at(&masked, start)?;
                line = masked;
                has_changed = true;
            }
        }
        start += line.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn secrets(secret: &str) -> Secrets {
        serde_json::from_value(serde_json::json!({"spellings": [secret]})).unwrap()
    }

    #[test]
    fn files_of_nodes_are_masked_and_those_of_the_user_stay() {
        let store = tempfile::tempdir().unwrap();
        let home = tempfile::tempdir().unwrap();
        let run = RunDirectory { path: store.path().to_owned() };
        let node = store.path().join("nodes/n1");
        let original = home.path().join("app.conf");
        fs::create_dir_all(&node).unwrap();
        fs::write(&original, "a sesame").unwrap();
        fs::hard_link(&original, node.join("linked")).unwrap();
        symlink(&original, node.join("pointer")).unwrap();
        symlink(home.path(), node.join("home")).unwrap();
        // The secret lies in two chunks.
        fs::write(node.join("large"), [&vec![0; CHUNK - 2][..], b"sesame"].concat()).unwrap();

        assert_eq!(mask(&run, &secrets("sesame")), Ok(false));

        assert_eq!(fs::read_to_string(&original).unwrap(), "a sesame");
        assert_eq!(fs::read_to_string(node.join("linked")).unwrap(), "a ******");
        assert!(fs::read(node.join("large")).unwrap().ends_with(b"\0******"));
        assert!(!has_changed_evidence(&run));
    }

    #[test]
    fn a_password_that_is_a_word_of_the_format_leaves_the_history_readable() {
        let store = tempfile::tempdir().unwrap();
        let run = RunDirectory { path: store.path().to_owned() };
        let history = |text: &str| {
            format!(
                "{{\"tribunal_history\":1}}\n{{\"time\":1,\"event\":{{\"phase\":\"main\"}}}}\n{{\"time\":2,\"{text}"
            )
        };
        fs::write(run.history_path(), history("main")).unwrap();

        assert_eq!(mask(&run, &secrets("main")), Ok(true));

        assert_eq!(fs::read_to_string(run.history_path()).unwrap(), history("****"));
        assert!(has_changed_evidence(&run));
    }
}
