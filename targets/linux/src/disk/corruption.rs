//! Corruption of the files of a stopped node, and snapshots of its directory.

use super::error::DiskError;
use history::Rng;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, lchown, symlink};
use std::path::Path;

/// Which bit of a file was flipped, to simulate a disk that damages data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlippedBit {
    /// The offset of its byte in the file, in bytes.
    pub offset: u64,
    /// Its position in the byte; 0 is the lowest bit.
    pub bit: u8,
}

/// Flips one bit at a random position in a file, which `seed` determines, and returns which one.
///
/// # Errors
/// If it is empty or cannot be changed.
pub fn flip_bit(path: &Path, seed: u64) -> Result<FlippedBit, DiskError> {
    flip_bit_within(path, u64::MAX, seed)
}

/// Flips one bit in the first `bytes` bytes of a file, or anywhere in a shorter file, and returns which one.
/// The position is random, and `seed` determines it.
///
/// # Errors
/// If the file is empty or cannot be changed, or `bytes` is 0.
pub fn flip_bit_within(path: &Path, bytes: u64, seed: u64) -> Result<FlippedBit, DiskError> {
    flip_random_bit(path, bytes, seed).map_err(DiskError::at("flip a bit of", path))
}

fn flip_random_bit(path: &Path, bytes: u64, seed: u64) -> io::Result<FlippedBit> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let length = file.metadata()?.len().min(bytes);
    let mut rng = Rng::new(seed);
    if length == 0 {
        return Err(io::Error::other("it is empty"));
    }
    let flipped = FlippedBit { offset: rng.below(length), bit: rng.below(8) as u8 };
    let mut byte = [0];
    file.read_exact_at(&mut byte, flipped.offset)?;
    file.write_all_at(&[byte[0] ^ (1 << flipped.bit)], flipped.offset)?;
    file.sync_all()?;
    Ok(flipped)
}

/// Cuts `bytes` bytes from the end of a file, or all of them if the file is shorter. Returns how many were
/// cut.
///
/// # Errors
/// If it cannot be changed.
pub fn truncate(path: &Path, bytes: u64) -> Result<u64, DiskError> {
    cut_end(path, bytes).map_err(DiskError::at("truncate", path))
}

fn cut_end(path: &Path, bytes: u64) -> io::Result<u64> {
    let file = OpenOptions::new().write(true).open(path)?;
    let length = file.metadata()?.len();
    file.set_len(length.saturating_sub(bytes))?;
    file.sync_all()?;
    Ok(length.min(bytes))
}

/// Copies a directory with its content to the new path `to`, so that it can be restored later.
///
/// # Errors
/// If the path exists, or something cannot be copied.
pub fn snapshot(directory: &Path, to: &Path) -> Result<(), DiskError> {
    fs::create_dir(to).map_err(DiskError::at("create the snapshot", to))?;
    copy(directory, to).map_err(DiskError::at("copy", directory))
}

/// Replaces the content of `directory` by that of the snapshot `from`. The directory itself stays, because it
/// may be a mount point.
///
/// # Errors
/// If there is no snapshot, or something cannot be removed or copied; then the directory contains a mixture
/// of both.
pub fn restore(from: &Path, directory: &Path) -> Result<(), DiskError> {
    fs::read_dir(from).map_err(DiskError::at("read the snapshot", from))?;
    empty(directory).map_err(DiskError::at("empty", directory))?;
    copy(from, directory).map_err(DiskError::at("restore", directory))
}

fn empty(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let source = entry.path();
        let target = to.join(entry.file_name());
        let original = entry.metadata()?;
        if original.is_dir() {
            fs::create_dir(&target)?;
            copy(&source, &target)?;
            copy_owner_and_permissions(&original, &target)?;
        } else if original.is_symlink() {
            symlink(fs::read_link(&source)?, &target)?;
            copy_owner_and_permissions(&original, &target)?;
        } else if original.is_file() {
            copy_file(&source, &target)?;
            copy_owner_and_permissions(&original, &target)?;
            File::open(&target)?.sync_all()?;
        }
        // Sockets and pipes have no content; the program that uses them creates them again.
    }
    File::open(to)?.sync_all()
}

/// Copies a file, also on the thread of a simulation, whose timer interrupts system calls. [`fs::copy`] would
/// give up then.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    let mut target = File::options().write(true).create_new(true).mode(0o600).open(to)?;
    loop {
        match io::copy(&mut source, &mut target) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result.map(drop),
        }
    }
}

/// Gives a copy the owner, the group and the permissions of the original. A program that runs as another user
/// could not use its data otherwise.
fn copy_owner_and_permissions(original: &Metadata, copy: &Path) -> io::Result<()> {
    let now = fs::symlink_metadata(copy)?;
    // Only root may change the owner, and other users need not.
    if (now.uid(), now.gid()) != (original.uid(), original.gid()) {
        lchown(copy, Some(original.uid()), Some(original.gid()))?;
    }
    if original.is_symlink() { Ok(()) } else { fs::set_permissions(copy, original.permissions()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn one_bit_is_flipped_and_flipped_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        fs::write(&path, [7; 100]).unwrap();
        let mut places = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let flipped = flip_bit(&path, seed).unwrap();
            let bytes = fs::read(&path).unwrap();
            let ones: u32 = bytes.iter().map(|byte| (byte ^ 7).count_ones()).sum();
            assert_eq!((ones, bytes[flipped.offset as usize]), (1, 7 ^ (1 << flipped.bit)));
            assert_eq!(flip_bit(&path, seed).unwrap(), flipped, "the same seed flips the same bit");
            places.insert(flipped.offset);
        }
        assert!(places.len() > 20, "{places:?}");
        assert!((0..50).all(|seed| flip_bit_within(&path, 9, seed).unwrap().offset < 9));
        fs::write(&path, []).unwrap();
        assert!(flip_bit(&path, 1).unwrap_err().to_string().contains("it is empty"));
    }

    #[test]
    fn a_file_is_truncated_by_no_more_than_it_has() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        fs::write(&path, "hello world").unwrap();
        assert_eq!(truncate(&path, 6).unwrap(), 6);
        assert_eq!(fs::read_to_string(&path).unwrap(), "hello");
        assert_eq!(truncate(&path, 60).unwrap(), 5);
        assert!(truncate(&directory.path().join("nothing"), 1).is_err());
    }

    #[test]
    fn a_directory_is_restored_to_what_it_was() {
        let place = tempfile::tempdir().unwrap();
        let data = place.path().join("data");
        let kept = place.path().join("kept");
        fs::create_dir_all(data.join("deep/er")).unwrap();
        fs::write(data.join("deep/er/file"), "old").unwrap();
        symlink("deep/er/file", data.join("link")).unwrap();
        snapshot(&data, &kept).unwrap();
        assert!(snapshot(&data, &kept).is_err(), "a snapshot is never overwritten");

        fs::write(data.join("deep/er/file"), "new").unwrap();
        fs::write(data.join("more"), "more").unwrap();
        fs::remove_file(data.join("link")).unwrap();
        restore(&kept, &data).unwrap();
        assert_eq!(fs::read_to_string(data.join("link")).unwrap(), "old");
        assert!(!data.join("more").exists());
        assert!(restore(&place.path().join("nothing"), &data).is_err());
        assert!(data.join("link").exists(), "without a snapshot, the directory is not emptied");
    }

    #[test]
    #[ignore = "real: needs root"]
    fn a_restored_directory_belongs_to_the_same_users_as_before() {
        const USER: u32 = 65534;
        let place = tempfile::tempdir().unwrap();
        let data = place.path().join("data");
        let kept = place.path().join("kept");
        fs::create_dir_all(data.join("deep")).unwrap();
        fs::write(data.join("deep/file"), "text").unwrap();
        symlink("deep/file", data.join("link")).unwrap();
        let paths = ["deep", "deep/file", "link"].map(|name| data.join(name));
        paths
            .iter()
            .try_for_each(|path| lchown(path, Some(USER), Some(USER)))
            .expect("root can change the owner of a file");
        fs::set_permissions(&paths[0], Permissions::from_mode(0o700)).unwrap();
        fs::set_permissions(&paths[1], Permissions::from_mode(0o4700)).unwrap();
        snapshot(&data, &kept).unwrap();
        restore(&kept, &data).unwrap();
        for (path, mode) in paths.iter().zip([0o700, 0o4700, 0o777]) {
            let found = fs::symlink_metadata(path).unwrap();
            assert_eq!((found.uid(), found.gid(), found.mode() & 0o7777), (USER, USER, mode), "{path:?}");
        }
    }
}
