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
    cluster::internal::cache_folder("images")
}

/// Returns the cache, and keeps [`clean`] away from it until this process ends.
pub fn directory() -> io::Result<PathBuf> {
    static IN_USE: OnceLock<File> = OnceLock::new();
    let failed =
        |why: String| io::Error::other(format!("{why}; set XDG_CACHE_HOME to a directory for images"));
    let path = path().ok_or_else(|| failed("there is no home directory".to_owned()))?;

    // Images have directories in which anyone may write.
    let opened = DirBuilder::new().recursive(true).mode(0o700).create(&path).and_then(|()| File::open(&path));
    let opened = opened.map_err(|error| failed(format!("{}: {error}", path.display())))?;
    IN_USE.get_or_init(|| opened).lock_shared().map(|()| path)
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
    if !entry.exists() && lock.lock().map(|()| !entry.exists())? {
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
    let unused =
        path().and_then(|path| Some((File::open(&path).ok().filter(|it| it.try_lock().is_ok())?, path)));
    let Some((_lock, path)) = unused else { return Vec::new() };

    let remove = |image: PathBuf| match fs::remove_dir_all(&image) {
        Ok(()) => Ok(format!("removed the unpacked image {}", image.display())),
        Err(error) => Err(format!("cannot remove {}: {error}", image.display())),
    };
    // Half an image must not be taken for a whole one.
    let withdraw = |image: PathBuf| {
        let old = image.with_extension("old");
        fs::rename(&image, &old).map_or(image, |()| old)
    };
    let all: Vec<_> = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.into_iter().filter(|it| it.is_dir()).map(withdraw).map(remove).collect()
}
