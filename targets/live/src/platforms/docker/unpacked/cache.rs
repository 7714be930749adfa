//! The unpacked images in the user's cache. Each is named by its layers, and appears only when it is
//! complete.

use super::layer::hex;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The file that a process locks while it unpacks an image.
const LOCK: &str = "lock";

fn path() -> Option<PathBuf> {
    cluster::cache_folder("images")
}

/// Returns the directory of the cache. Holds a shared lock on it until this process ends, so that [`clean`]
/// removes nothing.
pub fn directory() -> io::Result<PathBuf> {
    static IN_USE: OnceLock<File> = OnceLock::new();
    const ADVICE: &str = "set XDG_CACHE_HOME to a directory for images";
    let path = path().ok_or_else(|| io::Error::other(format!("there is no home directory; {ADVICE}")))?;

    // The cache is private to the user, because images contain world-writable directories.
    let opened = DirBuilder::new().recursive(true).mode(0o700).create(&path).and_then(|()| File::open(&path));
    let opened =
        opened.map_err(|error| io::Error::other(format!("{}: {error}; {ADVICE}", path.display())))?;
    IN_USE.get_or_init(|| opened).lock_shared()?;
    Ok(path)
}

/// Returns the directory of the image with these digests of layers. If it is missing, `unpack` fills an empty
/// one, and may put temporary files beside that.
pub fn entry(
    cache: &Path,
    layers: &Value,
    unpack: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    let entry = cache.join(hex(&Sha256::digest(layers.to_string())));
    let lock = File::create(cache.join(LOCK))?;
    if entry.exists() {
        return Ok(entry);
    }

    // Another process may unpack the same image while this one waits for the lock.
    lock.lock()?;
    if !entry.exists() {
        let draft = tempfile::tempdir_in(cache)?;
        let files = draft.path().canonicalize()?.join("files");
        fs::create_dir(&files)?;
        unpack(&files)?;
        fs::rename(files, &entry)?;
    }
    Ok(entry)
}

/// Returns a directory with other files that follow from images, as `key` describes them. If it is missing,
/// `make` fills an empty one.
///
/// # Errors
/// If the cache cannot be used, or `make` fails.
pub fn cached_files(key: &Value, make: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<PathBuf> {
    entry(&directory()?, key, make)
}

/// Removes all images unless a run uses one, and returns a line for each.
pub fn clean() -> Vec<Result<String, String>> {
    let Some(path) = path() else { return Vec::new() };
    let Ok(lock) = File::open(&path) else { return Vec::new() };
    if lock.try_lock().is_err() {
        return Vec::new();
    }

    let all: Vec<_> = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.into_iter().filter(|entry| entry.is_dir()).map(remove_image).collect()
}

/// Removes an unpacked image, and returns a line that says so.
fn remove_image(mut image: PathBuf) -> Result<String, String> {
    // Half an image must not be taken for a whole one, so it loses its name first.
    let old = image.with_extension("old");
    if fs::rename(&image, &old).is_ok() {
        image = old;
    }

    match fs::remove_dir_all(&image) {
        Ok(()) => Ok(format!("removed the unpacked image {}", image.display())),
        Err(error) => Err(format!("cannot remove {}: {error}", image.display())),
    }
}
