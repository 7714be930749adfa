//! The directories that earlier runs have left on this machine.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

/// The number of digits of a time in milliseconds since 1970, from 2001 to 2286.
const TIME_DIGITS: usize = 13;

/// Removes the directories that runs have created in `parent`, and then `parent` itself if nothing else is in
/// it. All other files stay, because users can choose a directory with files of their own (`--remote-dir`).
pub fn remove(parent: &Path) -> Result<(), String> {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if is_run_directory(&entry.file_name().to_string_lossy()) {
            fs::remove_dir_all(entry.path()).map_err(|why| removal_error(&entry.path(), &why))?;
        }
    }
    match fs::remove_dir(parent) {
        Err(why) if !matches!(why.kind(), ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty) => {
            Err(removal_error(parent, &why))
        }
        _ => Ok(()),
    }
}

fn removal_error(path: &Path, why: &io::Error) -> String {
    format!("cannot remove {}: {why}", path.display())
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `name` has the form of a run's directory: `TIME-PID-NODE` or `TIME-PID`.
pub fn is_run_directory(name: &str) -> bool {
    let mut parts = name.splitn(3, '-');
    let time = parts.next().unwrap_or_default();
    let pid = parts.next().unwrap_or_default();
    let node = parts.next().map(|node| node.strip_prefix('n').unwrap_or_default());
    time.len() == TIME_DIGITS && is_number(time) && is_number(pid) && node.is_none_or(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_of_runs_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let runs = parent.path().join("runs");
        let ours = ["1700000000000-77", "1700000000000-77-n12"];
        let others = ["1700000000000", "1700000000000-77-n1-copy", "1700000000000-77-old", "2024-01", "mine"];
        for name in ours.iter().chain(&others) {
            fs::create_dir_all(runs.join(name).join("data")).unwrap();
        }
        remove(&runs).unwrap();
        let entries = fs::read_dir(&runs).unwrap();
        let mut left: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        left.sort();
        assert_eq!(left, others);

        for name in others.iter() {
            fs::remove_dir_all(runs.join(name)).unwrap();
        }
        remove(&runs).unwrap();
        assert!(!runs.exists());
        remove(&runs).unwrap();
    }
}
