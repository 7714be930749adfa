//! Masks secrets in the files of a run. This happens after the nodes have stopped, and after the checks have
//! read the unchanged files.
//!
//! Each secret is overwritten in place, so that sizes and offsets stay the same and no free disk space is
//! needed. The changed files are listed in `masked.txt`.

use super::files;
use super::run_directory::{DEFINITION_FILE, RunDirectory};
use crate::spec::secrets::{MASK, Secrets};
use crate::spec::{operations, scenario};
use cluster::HarnessError;
use history::jsonl;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The name of the file in the run directory that lists the files in which secrets were masked.
pub const FILE: &str = "masked.txt";

/// The files with calls, which get pseudonyms as the history does. A repeated run sends the secrets again.
const CALLS: [&str; 2] = [operations::FILE, scenario::FILE];

/// The files that were written without secrets, and that the seal of the run covers.
const SEALED: [&str; 2] = ["test.json", DEFINITION_FILE];

/// The number of bytes of a file that are searched at a time.
const CHUNK: usize = 1 << 20;

/// Masks the secrets in all files of a run. Returns whether the history changed.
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
    collect(run.path.join("."), device, &mut files);
    files.retain(|(path, _)| !SEALED.iter().any(|name| *path == run.path.join(name)));
    files.sort_by(|(one, _), (other, _)| one.cmp(other));

    let mut masked = Vec::new();
    let mut failure = None;
    for (path, found) in files {
        let result = if path == history {
            mask_history(&path, secrets)
        } else {
            mask_file(&path, &found, secrets, CALLS.iter().any(|name| path == run.path.join(name)))
        };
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

/// Masks the secrets in a file with this metadata, by stars unless it `has_calls`. Returns whether it had
/// any.
fn mask_file(path: &Path, found: &Metadata, secrets: &Secrets, has_calls: bool) -> io::Result<bool> {
    let file = File::open(path)?;
    let reach = secrets.reach() as u64;
    let mut masks = Vec::new();
    for chunk in (0..found.len()).step_by(CHUNK) {
        // More is read on both sides, so that a secret on a border is found too.
        let start = chunk.saturating_sub(reach);
        let end = found.len().min(chunk + CHUNK as u64 + reach);
        let mut bytes = vec![0; (end - start) as usize];
        file.read_exact_at(&mut bytes, start)?;
        for secret in secrets.find_named(&bytes) {
            let offset = start + secret.place.start as u64;
            let mask = if has_calls { secret.pseudonym() } else { Some(vec![MASK; secret.place.len()]) };
            if let Some(mask) = mask
                && (chunk..chunk + CHUNK as u64).contains(&offset)
            {
                masks.push((offset, mask));
            }
        }
    }
    if masks.is_empty() {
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
    for (offset, mask) in masks {
        file.write_all_at(&mask, offset)?;
    }
    Ok(true)
}

/// Replaces the secrets in a history by pseudonyms, and returns whether it has changed. A password that is
/// also a keyword of the format stays where a pseudonym would make its line unreadable.
fn mask_history(path: &Path, secrets: &Secrets) -> io::Result<bool> {
    let mut source = BufReader::new(File::open(path)?);
    let file = File::options().write(true).open(path)?;
    let mut lines = Vec::new();
    // The first line is the header, and no event.
    let mut start = source.read_until(b'\n', &mut lines)? as u64;
    let mut has_changed = false;

    loop {
        lines.clear();
        source.by_ref().take(CHUNK as u64).read_to_end(&mut lines)?;
        source.read_until(b'\n', &mut lines)?;
        if lines.is_empty() {
            return Ok(has_changed);
        }

        for secret in secrets.find_named(&lines) {
            let Some(pseudonym) = secret.pseudonym() else { continue };
            let place = secret.place;
            let first = memchr::memrchr(b'\n', &lines[..place.start]).map_or(0, |feed| feed + 1);
            let end = memchr::memchr(b'\n', &lines[place.end..]).map_or(lines.len(), |feed| place.end + feed);
            let masked = [&lines[first..place.start], &pseudonym, &lines[place.end..end]].concat();
            // Mask only if the line still parses afterwards, or did not parse before: the last line of a
            // killed run may be incomplete.
            if jsonl::entry(&masked).is_ok() || jsonl::entry(&lines[first..end]).is_err() {
                file.write_all_at(&pseudonym, start + place.start as u64)?;
                lines[place].copy_from_slice(&pseudonym);
                has_changed = true;
            }
        }
        start += lines.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn secrets(secret: &str) -> Secrets {
        Secrets::of_passwords(&[secret])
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
        let event = r#"{"time":1,"event":{"phase":"main"}}"#;
        let whole = format!("{{\"tribunal_history\":1}}\n{event}\n{{\"time\":2,\"");
        fs::write(run.history_path(), format!("{whole}password=main")).unwrap();

        assert_eq!(mask(&run, &secrets("main")), Ok(true));

        let masked = fs::read_to_string(run.history_path()).unwrap();
        assert!(masked.starts_with(&format!("{whole}password=*")), "{masked}");
        assert!(has_changed_evidence(&run));
    }
}
