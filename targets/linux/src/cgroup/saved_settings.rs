//! The original settings of cgroups, to be restored after a limit.

use super::error::CgroupError;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

/// The original settings of a cgroup, to be restored after a limit: its files, with their contents
/// before.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSettings(Vec<(PathBuf, String)>);

impl SavedSettings {
    /// Reads these files of a cgroup, so that a later change of them can be undone.
    pub(super) fn of(files: impl IntoIterator<Item = PathBuf>) -> Result<SavedSettings, CgroupError> {
        let files = files.into_iter().map(|path| {
            let text = fs::read_to_string(&path).map_err(CgroupError::at("read", &path))?;
            Ok((path, text.trim().to_owned()))
        });
        files.collect::<Result<_, _>>().map(SavedSettings)
    }

    /// Returns the path of each recorded file. All of them are in the cgroup whose limit is changed.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().map(|(file, _)| file.as_path())
    }

    /// Restores the original settings: writes the recorded contents back to the files, the last file first.
    ///
    /// # Errors
    /// If the kernel refuses. If the group was removed, there is nothing to restore, and no error.
    pub fn restore(&self) -> Result<(), CgroupError> {
        for (file, text) in self.0.iter().rev() {
            match write(file, text) {
                Err(why) if why.is_gone() => break,
                result => result?,
            }
        }
        Ok(())
    }
}

/// Writes `text` to a file of a cgroup, which must exist.
pub(super) fn write(file: &Path, text: &str) -> Result<(), CgroupError> {
    // The file is never created: a group that was removed must not reappear as an ordinary file.
    let opened = fs::OpenOptions::new().write(true).truncate(true).open(file);
    let written = opened.and_then(|mut file| std::io::Write::write_all(&mut file, text.as_bytes()));
    written.map_err(|why| CgroupError::new(format!("write {text} to {}", file.display()), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_restored_and_no_file_is_created() {
        let place = tempfile::tempdir().unwrap();
        let [period, quota] = ["period", "quota"].map(|name| place.path().join(name));
        fs::write(&period, "100\n").unwrap();
        assert!(SavedSettings::of([period.clone(), quota.clone()]).is_err(), "one does not exist");
        fs::write(&quota, "-1\n").unwrap();
        let before = SavedSettings::of([period.clone(), quota.clone()]).unwrap();
        fs::remove_file(&quota).unwrap();
        before.restore().unwrap();
        assert!(!quota.exists(), "the file of a removed group is not created");
        fs::write(&quota, "7777").unwrap();
        write(&period, "200").unwrap();
        before.restore().unwrap();
        assert_eq!(fs::read_to_string(&period).unwrap() + &fs::read_to_string(&quota).unwrap(), "100-1");
    }
}
