//! Unpacks container images into directories, for the simulator and for virtual machines.
//!
//! An image comes from one of the archives that `TRIBUNAL_IMAGE_ARCHIVES` names, or else from the engine,
//! which writes an archive with `docker save`. The unpacked files are cached, with the digests of the image's
//! layers as the key.

mod archive;
pub mod cache;
mod layer;
#[cfg(test)]
mod tests;

use super::Engine;
use archive::Archive;
use serde_json::Value;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The variable with the archives, separated by colons.
pub const ARCHIVES: &str = "TRIBUNAL_IMAGE_ARCHIVES";
/// How long the engine may take to build or to save an image.
pub const ENGINE_TIMEOUT: Duration = Duration::from_secs(1800);

/// An image in the cache.
#[derive(Debug, Clone)]
pub struct Image {
    /// The directory with the image's root file system.
    pub files: PathBuf,
    /// The defaults of its containers, such as `Env` and `Cmd`.
    pub config: Value,
}

impl Image {
    /// Returns the image with this name from the first archive that has it.
    pub fn of_archives(name: &str) -> Result<Option<Image>, String> {
        let list = std::env::var_os(ARCHIVES).unwrap_or_default();
        for path in std::env::split_paths(&list).filter(|path| !path.as_os_str().is_empty()) {
            let image = cache::directory()
                .and_then(|cache| Image::of_archive(&path, name, &cache))
                .map_err(|why| format!("cannot unpack {}, which {ARCHIVES} names: {why}", path.display()))?;
            if image.is_some() {
                return Ok(image);
            }
        }
        Ok(None)
    }

    fn of_archive(path: &Path, name: &str, cache: &Path) -> io::Result<Option<Image>> {
        let archive = Archive::open(path)?;
        // A layout that names only tags is called like its image, as in
        // `skopeo copy docker://redis:7 oci:redis:7`.
        let last = name.rsplit('/').next().unwrap_or(name);
        let (image, tag) = last.split_once(':').unwrap_or((last, "latest"));
        let stem = path.file_name().and_then(|file_name| file_name.to_str()?.split('.').next());
        let found = match archive.find(Some(name))? {
            None if stem == Some(image) => archive.find(Some(tag))?,
            found => found,
        };
        let Some(manifest) = found else { return Ok(None) };
        require_platform(&manifest.config["os"], &manifest.config["architecture"])?;

        let files =
            cache::entry(cache, &manifest.config["rootfs"]["diff_ids"], |to| archive.unpack(&manifest, to))?;
        Ok(Some(Image { files, config: manifest.config["config"].clone() }))
    }

    /// Returns an image of the engine. `obtain` builds or pulls it if it is missing.
    pub fn of_engine(
        engine: &Engine,
        name: &str,
        obtain: impl FnOnce() -> Result<(), String>,
    ) -> Result<Image, String> {
        let inspect = ["image", "inspect", "--", name];
        let described = match engine.run(&inspect) {
            Ok(described) => described,
            Err(_) => {
                engine
                    .check_running()
                    .map_err(|why| format!("{why}; or name an archive with the image in {ARCHIVES}"))?;
                obtain()?;
                engine.run(&inspect)?
            }
        };
        Image::of_description(engine, &described).map_err(|error| error.to_string())
    }

    fn of_description(engine: &Engine, described: &str) -> io::Result<Image> {
        let image = &serde_json::from_str::<Value>(described)?[0];
        require_platform(&image["Os"], &image["Architecture"])?;

        let files = cache::entry(&cache::directory()?, &image["RootFS"]["Layers"], |to| {
            unpack_saved(engine, image, to)
        })?;
        Ok(Image { files, config: image["Config"].clone() })
    }
}

/// Unpacks an image of the engine, as `docker image inspect` describes it, into an empty directory.
pub(super) fn unpack_saved(engine: &Engine, image: &Value, to: &Path) -> io::Result<()> {
    let to = &to.canonicalize()?;
    let beside = tempfile::tempdir_in(to.parent().unwrap_or(to))?;
    let saved = beside.path().join("image.tar");
    let save = ["save", "--output", &saved.to_string_lossy(), image["Id"].as_str().unwrap_or_default()];
    engine.run_tethered(&save, io::empty(), ENGINE_TIMEOUT).map_err(io::Error::other)?;

    let archive = Archive::open(&saved)?;
    archive.unpack(&archive.find(None)?.ok_or_else(|| io::Error::other("the engine has saved no image"))?, to)
}

/// Reads a file as an archive of images and as a layer, and unpacks it into a directory. It exists for the
/// fuzzer.
///
/// # Errors
/// If it is no layer.
pub fn unpack_any(file: &Path, to: &Path) -> io::Result<()> {
    if let Ok(archive) = Archive::open(file)
        && let Ok(Some(image)) = archive.find(None)
    {
        let _refused = archive.unpack(&image, to);
    }
    layer::apply(std::fs::File::open(file)?, to).map(drop)
}

fn require_platform(system: &Value, processor: &Value) -> io::Result<()> {
    if system == "linux" && processor == "amd64" {
        return Ok(());
    }
    Err(io::Error::other(format!("it is for {system} on {processor}; use one for linux/amd64")))
}
