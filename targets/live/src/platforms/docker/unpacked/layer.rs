//! Applies one layer of an image to a directory ("Image Layer Filesystem Changeset" of the OCI), and to
//! nothing outside it.
//!
//! A layer is a tar archive whose entries replace those of the lower layers. A *whiteout*, an entry named
//! `.wh.NAME`, deletes `NAME`. An *opaque whiteout*, `.wh..wh..opq`, deletes everything that lower layers
//! have put into its directory. Symbolic links are resolved with the image's directory as the root, so that
//! no entry can be written outside it.

use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};
use tar::EntryType;

/// The prefix of a whiteout, and what follows that prefix in an opaque whiteout.
const WHITEOUT: &str = ".wh.";
const OPAQUE: &str = ".wh..opq";

/// Calculates the digest of all that is read.
struct Hashing<R> {
    source: R,
    digest: Sha256,
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        self.digest.update(&buffer[..length]);
        Ok(length)
    }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

pub use formats::decompressed;

fn leads_outside(path: &Path) -> io::Error {
    io::Error::other(format!("{path:?} leads outside the image"))
}

/// Returns a path of an archive as a relative one. Fails if it contains `..`.
pub fn below(path: &Path) -> io::Result<PathBuf> {
    let parts = path.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir));
    parts.map(|part| if part == Component::ParentDir { Err(leads_outside(path)) } else { Ok(part) }).collect()
}

/// Resolves a path of the layer below `root`. Follows symbolic links in all components but the last, and
/// creates missing parent directories.
fn locate(root: &Path, path: &Path) -> io::Result<PathBuf> {
    const MAX_LINKS: usize = 40;
    let mut place = root.to_owned();
    let mut links = 0;
    let mut rest: Vec<_> = below(path)?.iter().rev().map(ToOwned::to_owned).collect();
    while let Some(part) = rest.pop() {
        // A link is followed as it will be in the container, where the image is the root.
        if part == "/" {
            root.clone_into(&mut place);
        } else if part == ".." {
            if place == root {
                return Err(leads_outside(path));
            }
            place.pop();
        } else if let Ok(target) = place.join(&part).read_link()
            && !rest.is_empty()
        {
            links += 1;
            if links > MAX_LINKS {
                return Err(leads_outside(path));
            }
            rest.extend(target.iter().rev().filter(|part| *part != ".").map(ToOwned::to_owned));
        } else {
            place.push(part);
            if !rest.is_empty() && !place.exists() {
                make_directory(&place, 0o755)?;
            }
        }
    }
    Ok(place)
}

/// Creates a directory with this mode, plus all rights for its owner: an ordinary user must be able to fill
/// it and to remove it.
fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode((mode & 0o1777) | 0o700))
}

/// Removes what is at and below a path, apart from `kept`. It follows no link.
fn remove(path: &Path, kept: &BTreeSet<PathBuf>) -> io::Result<()> {
    let Ok(metadata) = fs::symlink_metadata(path) else { return Ok(()) };
    if !kept.contains(path) {
        return if metadata.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }

    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            remove(&entry?.path(), kept)?;
        }
    }
    Ok(())
}

/// Applies a layer, and returns its digest. Owners, set-user-ID bits and devices are left out.
pub fn apply(layer: impl Read + Send, root: &Path) -> io::Result<String> {
    let mut archive = tar::Archive::new(Hashing { source: decompressed(layer)?, digest: Sha256::new() });
    // The paths that this layer has created. Its whiteouts delete only files of lower layers.
    let mut of_this_layer = BTreeSet::new();

    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let kind = entry.header().entry_type();
        let place = locate(root, &path)?;
        if place == root {
            continue;
        }
        let Some(directory) = place.parent() else { continue };
        of_this_layer
            .extend(place.ancestors().take_while(|ancestor| ancestor.starts_with(root)).map(Path::to_owned));

        match (place.file_name().and_then(|name| name.to_str()?.strip_prefix(WHITEOUT)), kind) {
            (Some("" | "." | ".."), _) => return Err(leads_outside(&path)),
            (Some(OPAQUE), _) => remove(directory, &of_this_layer)?,
            (Some(name), _) => remove(&directory.join(name), &of_this_layer)?,
            (None, EntryType::Char | EntryType::Block | EntryType::XGlobalHeader) => {}
            (None, _) => {
                // An entry replaces what is at its path, except that two directories are merged.
                if !kind.is_dir() || place.is_symlink() || !place.is_dir() {
                    remove(&place, &BTreeSet::new())?;
                }
                match kind {
                    EntryType::Directory => make_directory(&place, entry.header().mode()?)?,
                    EntryType::Link => {
                        fs::hard_link(locate(root, &entry.link_name()?.unwrap_or_default())?, &place)?
                    }
                    EntryType::Fifo => nix::unistd::mkfifo(&place, nix::sys::stat::Mode::S_IRWXU)?,
                    _ => {
                        entry.unpack(&place)?;
                    }
                }
            }
        }
    }

    // The digest also covers the padding after the last entry.
    let mut rest = archive.into_inner();
    io::copy(&mut rest, &mut io::sink())?;
    Ok(format!("sha256:{}", hex(&rest.digest.finalize())))
}

/// Gives all directories one time, so that runs do not depend on when an image was unpacked.
pub fn fix_times(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fix_times(&entry.path())?;
        }
    }
    File::open(directory)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000))
}
