//! The data directory of a node, and the corruption and rollback of its files.
//!
//! The faults flip a bit, truncate a file, or roll the directory back to a snapshot. *Rot* is a bit flip in
//! the first half of a file, so that a node cannot take it for a torn write at the end of its log. The
//! directory is copied before each corruption, so that the corruption can be undone.

use history::wildcards::matches_pattern;
use history::{FileCorruption, Rng};
use linux::disk::{self, DiskError};
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

/// The name of the directory with the snapshot for rollbacks, which is beside the data directory. The
/// commands of a definition have files there too, so it must be no common word.
const COPY: &str = "before-rollback";
/// The name of the directory with the snapshot from before the last corruption, which is beside the data
/// directory.
const BEFORE: &str = "before-damage";

/// The minimum size of a file for bit rot, which flips a bit in the first half of the file: the last record
/// should stay intact, and it is hardly ever as long as half of such a file.
const MIN_ROT_SIZE: u64 = 4096;

/// A node's data directory, with two snapshots beside it: one for rollbacks, and one from before the last
/// corruption.
#[derive(Debug, Clone)]
pub struct DataDirectory(PathBuf);

/// A file in the data directory.
struct DataFile {
    path: PathBuf,
    length: u64,
    written: SystemTime,
}

impl DataDirectory {
    /// The names of the snapshots beside a data directory.
    pub const SNAPSHOTS: [&str; 2] = [COPY, BEFORE];

    /// Creates the representation of the data directory at this path. Nothing is read or written yet.
    pub fn at(directory: PathBuf) -> DataDirectory {
        DataDirectory(directory)
    }

    /// Takes a snapshot of the data for a later rollback. The node may be running meanwhile.
    ///
    /// # Errors
    /// If the data cannot be copied.
    pub fn take_snapshot(&self) -> Result<(), String> {
        self.copy_to(COPY)
    }

    fn copy_to(&self, name: &str) -> Result<(), String> {
        let copy = self.0.with_file_name(name);
        if copy.exists() {
            fs::remove_dir_all(&copy).map_err(|why| format!("cannot remove {}: {why}", copy.display()))?;
        }
        disk::snapshot(&self.0, &copy).map_err(describe)
    }

    /// Corrupts the data in the way that `damage` says, and returns a description of what was changed. `seed`
    /// determines the place. The node must not be running. A rollback restores the last snapshot that
    /// [`DataDirectory::take_snapshot`] took.
    ///
    /// # Errors
    /// If there is nothing to corrupt, or the disk fails. Then the data is restored.
    pub fn corrupt(&self, damage: &FileCorruption, seed: u64) -> Result<String, String> {
        self.copy_to(BEFORE)?;
        self.edit(damage, seed).map_err(|why| match self.restore() {
            Ok(()) => why,
            Err(worse) => format!("{why}; and the old data cannot be restored: {worse}"),
        })
    }

    /// Corrupts the data without taking a snapshot first.
    fn edit(&self, damage: &FileCorruption, seed: u64) -> Result<String, String> {
        match damage {
            FileCorruption::FlipBit { file } => {
                let path = match file {
                    Some(file) => self.file(file, seed)?,
                    None => any_byte(files(&self.0), seed)?,
                };
                let disk::FlippedBit { offset, bit } = disk::flip_bit(&path, seed).map_err(describe)?;
                Ok(format!("bit {bit} of byte {offset} of {} is flipped", self.name(&path)))
            }
            FileCorruption::Rot { file } => {
                let path = match file {
                    Some(file) => self.file(file, seed)?,
                    None => self.any_for_rot(seed)?,
                };
                let length = fs::metadata(&path).map_err(|why| format!("{}: {why}", path.display()))?.len();
                if length < MIN_ROT_SIZE {
                    return Err(format!(
                        "{} has only {length} bytes, but rot needs {MIN_ROT_SIZE}, to keep the end intact",
                        self.name(&path)
                    ));
                }
                let flipped = disk::flip_bit_within(&path, length / 2, seed).map_err(describe)?;
                let disk::FlippedBit { offset, bit } = flipped;
                Ok(format!(
                    "bit {bit} of byte {offset} of {} is flipped; the file has {length} bytes",
                    self.name(&path)
                ))
            }
            FileCorruption::Truncate { file, permille } => {
                let path = match file {
                    Some(file) => self.file(file, seed)?,
                    None => self.last_written()?,
                };
                let length = fs::metadata(&path).map_err(|why| format!("{}: {why}", path.display()))?.len();
                let cut = (length.saturating_mul(u64::from(*permille))).div_ceil(1000).max(1);
                let cut = disk::truncate(&path, cut).map_err(describe)?;
                Ok(format!(
                    "{} is {} bytes long, not {length}: the last {cut} are gone",
                    self.name(&path),
                    length - cut
                ))
            }
            FileCorruption::Rollback { after_ms } => {
                let before = self.size();
                disk::restore(&self.0.with_file_name(COPY), &self.0).map_err(describe)?;
                let now = self.size();
                if before == 0 && now == 0 && !disk::outside::holds_files(&self.0) {
                    return Err("the node has no data to roll back".to_owned());
                }
                Ok(format!(
                    "data rolled back to {after_ms} ms before the node was killed: {now} bytes, not {before}"
                ))
            }
        }
    }

    /// Returns the path of a file within the data directory, for messages.
    fn name(&self, path: &Path) -> String {
        path.strip_prefix(&self.0).unwrap_or(path).display().to_string()
    }

    /// Restores the data from before the last corruption. The node must not be running.
    ///
    /// # Errors
    /// If the data was never corrupted, or the disk fails.
    pub fn restore(&self) -> Result<(), String> {
        disk::restore(&self.0.with_file_name(BEFORE), &self.0).map_err(describe)
    }

    /// Returns the path of a named file, which must be in the data directory. Of the files that fit a name
    /// with `*`, the seed chooses one.
    fn file(&self, named: &str, seed: u64) -> Result<PathBuf, String> {
        let path = Path::new(named);
        if !path.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(format!(
                "{named} is not below the node's data directory: write a relative path without `.` and `..`"
            ));
        }

        let mut path = self.0.join(path);
        if named.contains('*') && !path.exists() {
            let mut fitting: Vec<_> = files(&self.0).into_iter().map(|file| file.path).collect();
            fitting.retain(|path| {
                path.strip_prefix(&self.0).is_ok_and(|name| matches_pattern(named, &name.to_string_lossy()))
            });
            path = Rng::new(seed)
                .split("file")
                .pick(&fitting)
                .cloned()
                .ok_or_else(|| format!("no file with data fits {named}"))?;
        }

        // What a link outside leads to may not be the node's, and the snapshot has only the link.
        match (path.canonicalize(), self.0.canonicalize()) {
            (Ok(file), Ok(data)) if !file.starts_with(&data) => Err(format!(
                "{named} is not below the node's data directory: a link leads to {}",
                file.display()
            )),
            _ => Ok(path),
        }
    }

    /// Chooses one of the files that are long enough for rot; if there is none, the longest. Half of the
    /// seeds choose by size, as a disk does. The others give each file the same chance, so that a large one
    /// does not hide the rest.
    fn any_for_rot(&self, seed: u64) -> Result<PathBuf, String> {
        let mut found = files(&self.0);
        let mut rng = Rng::new(seed).split("file");
        let longest = found.iter().map(|file| file.length).max().unwrap_or(0);
        found.retain(|file| file.length >= MIN_ROT_SIZE.min(longest));

        if found.is_empty() || rng.coin(0.5) {
            return any_byte(found, rng.bits());
        }
        Ok(found.swap_remove(rng.below(found.len() as u64) as usize).path)
    }

    fn last_written(&self) -> Result<PathBuf, String> {
        let last = files(&self.0).into_iter().max_by_key(|file| file.written);
        last.map(|file| file.path).ok_or_else(|| "the node has no data to corrupt".to_owned())
    }

    fn size(&self) -> u64 {
        files(&self.0).iter().map(|file| file.length).sum()
    }
}

/// Chooses a file with a probability proportional to its size, so that every byte is equally likely.
fn any_byte(found: Vec<DataFile>, seed: u64) -> Result<PathBuf, String> {
    let bytes = found.iter().map(|file| file.length).sum();
    let mut at = if bytes > 0 { Rng::new(seed).below(bytes) } else { 0 };
    for file in found {
        if at < file.length {
            return Ok(file.path);
        }
        at -= file.length;
    }
    Err("the node has no data to corrupt".to_owned())
}

fn describe(error: DiskError) -> String {
    error.to_string()
}

/// Returns every file in a directory that is not empty, in a fixed order.
fn files(directory: &Path) -> Vec<DataFile> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (Ok(kind), Ok(metadata)) = (entry.file_type(), entry.metadata()) else { continue };
        if kind.is_dir() {
            found.extend(files(&entry.path()));
        } else if kind.is_file() && metadata.len() > 0 {
            let written = metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
            found.push(DataFile { path: entry.path(), length: metadata.len(), written });
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_selects_each_file_that_fits_it_and_no_other() {
        let place = tempfile::tempdir().unwrap();
        fs::create_dir(place.path().join("snap")).unwrap();
        for name in ["snap/1.db", "snap/2.db", "snap/3.tmp", "4.db"].iter() {
            fs::write(place.path().join(name), "x").unwrap();
        }

        let data = DataDirectory::at(place.path().to_owned());
        let chosen =
            std::collections::BTreeSet::from_iter((0..20).map(|seed| data.file("snap/*.db", seed).unwrap()));
        assert_eq!(chosen, ["snap/1.db", "snap/2.db"].map(|name| place.path().join(name)).into());
        assert!(data.file("*.wal", 1).unwrap_err().contains("no file with data fits *.wal"));
    }

    #[test]
    fn rot_hits_every_file_that_is_long_enough() {
        let place = tempfile::tempdir().unwrap();
        fs::create_dir(place.path().join("deep")).unwrap();
        for (name, length) in [("deep/index", 4096), ("segment", 9000), ("reserved", 2_000_000), ("pid", 6)] {
            fs::write(place.path().join(name), vec![1; length]).unwrap();
        }
        let data = DataDirectory::at(place.path().to_owned());
        let hit: std::collections::BTreeSet<PathBuf> =
            (0..60).map(|seed| data.any_for_rot(seed).unwrap()).collect();
        assert_eq!(
            Vec::from_iter(hit),
            ["deep/index", "reserved", "segment"].map(|name| place.path().join(name))
        );
    }

    #[test]
    fn corruption_matches_its_description_and_can_be_undone() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("data");
        fs::create_dir_all(directory.join("deep")).unwrap();
        fs::write(directory.join("deep/log"), [0; 1000]).unwrap();
        fs::write(directory.join("empty"), "").unwrap();
        let data = DataDirectory::at(directory.clone());
        assert!(data.restore().is_err(), "it was not corrupted yet");

        let output = data.corrupt(&FileCorruption::Truncate { file: None, permille: 250 }, 1).unwrap();
        assert_eq!(output, "deep/log is 750 bytes long, not 1000: the last 250 are gone");
        data.restore().unwrap();
        assert_eq!(fs::read(directory.join("deep/log")).unwrap(), [0; 1000]);

        let flip = |file: Option<&str>| FileCorruption::FlipBit { file: file.map(str::to_owned) };
        let output = data.corrupt(&flip(Some("deep/log")), 1).unwrap();
        let bytes = fs::read(directory.join("deep/log")).unwrap();
        let ones: u32 = bytes.iter().map(|byte| byte.count_ones()).sum();
        assert!(ones == 1 && output.ends_with("of deep/log is flipped"), "{output}");
        data.restore().unwrap();
        data.corrupt(&flip(Some("deep/log")), 1).unwrap();
        assert_eq!(fs::read(directory.join("deep/log")).unwrap(), bytes, "the same seed flips the same bit");

        data.restore().unwrap();
        let rot = FileCorruption::Rot { file: None };
        assert!(data.corrupt(&rot, 1).unwrap_err().contains("deep/log has only 1000 bytes"));
        fs::write(directory.join("deep/log"), [0; 9000]).unwrap();
        for seed in 0..20 {
            let output = data.corrupt(&rot, seed).unwrap();
            let bytes = fs::read(directory.join("deep/log")).unwrap();
            let hit = bytes.iter().position(|byte| *byte != 0).unwrap();
            assert!(
                hit < 4500
                    && output
                        .ends_with(&format!("byte {hit} of deep/log is flipped; the file has 9000 bytes"))
            );
            data.restore().unwrap();
        }
        fs::write(directory.join("deep/log"), [0; 1000]).unwrap();

        fs::write(place.path().join("secret"), "kept").unwrap();
        std::os::unix::fs::symlink("..", directory.join("outside")).unwrap();
        std::os::unix::fs::symlink("../secret", directory.join("linked")).unwrap();
        for named in ["../secret", place.path().join("secret").to_str().unwrap(), "outside/secret", "linked"]
        {
            let why = data.corrupt(&flip(Some(named)), 1).unwrap_err();
            assert!(why.contains("not below the node's data directory"), "{why}");
        }
        assert_eq!(fs::read(place.path().join("secret")).unwrap(), b"kept");

        let rollback = FileCorruption::Rollback { after_ms: 9 };
        assert!(data.corrupt(&rollback, 1).is_err(), "there is no snapshot yet");
        data.take_snapshot().unwrap();
        fs::write(directory.join("deep/log"), [1; 5000]).unwrap();
        let output = data.corrupt(&rollback, 1).unwrap();
        assert!(output.contains("9 ms before") && output.ends_with("1000 bytes, not 5000"), "{output}");
        fs::write(directory.join("deep/log"), "").unwrap();
        assert_eq!(data.corrupt(&flip(None), 1), Err("the node has no data to corrupt".to_owned()));
    }
}
