//! Copies the type, the contents and the attributes of a file.

use crate::disk::handle::Handle;
use crate::disk::kernel;
use crate::disk::unsynced::read_plain;
use crate::xattr;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, lchown, symlink};
use std::path::Path;

/// The unit in which the kernel writes back what was changed through a mapping.
pub const PAGE: usize = 4096;
/// How many bytes are compared or copied at once.
pub const CHUNK: usize = 64 * PAGE;

/// The owner, the permissions, the times and the extended attributes of a file.
#[derive(Debug)]
pub struct SavedAttributes {
    metadata: Metadata,
    extended: Vec<(OsString, Vec<u8>)>,
}

impl SavedAttributes {
    /// Saves the attributes of the file at `path`, which has this metadata.
    pub fn of(path: &Path, metadata: &Metadata) -> SavedAttributes {
        // These calls follow symbolic links, and fail on file systems without extended attributes.
        let names = if metadata.is_symlink() { Vec::new() } else { xattr::names(path).unwrap_or_default() };
        let names = names.split(|byte| *byte == 0).filter(|name| !name.is_empty()).map(OsStr::from_bytes);
        let extended = names.filter_map(|name| Some((name.to_owned(), xattr::get(path, name).ok()?)));
        SavedAttributes { metadata: metadata.clone(), extended: extended.collect() }
    }

    /// Sets the saved attributes on the file at `path`.
    pub fn give_to(&self, path: &Path) -> io::Result<()> {
        let handle = Handle::of(path)?;
        let saved = &self.metadata;
        let found = handle.metadata()?;
        if (found.uid(), found.gid()) != (saved.uid(), saved.gid()) {
            lchown(path, Some(saved.uid()), Some(saved.gid()))?;
        }

        for (name, value) in &self.extended {
            // Labels of security modules can be read but not set, and the kernel gives them to new files
            // itself.
            let _refused = xattr::set(path, name, value, 0);
        }
        if !saved.is_symlink() {
            fs::set_permissions(path, saved.permissions())?;
        }
        kernel::set_times(&handle.path(), saved.accessed().ok(), saved.modified().ok())
    }
}

/// Opens a file for reading, also if its program has taken that permission away.
pub fn readable(path: &Path) -> io::Result<File> {
    File::open(path).or_else(|_| Handle::of(&path.canonicalize()?)?.open())
}

/// Makes an empty file of the type of `model`, which has this metadata.
pub fn make_like(model: &Path, metadata: &Metadata, path: &Path) -> io::Result<()> {
    match metadata.mode() & libc::S_IFMT {
        libc::S_IFLNK => symlink(fs::read_link(model)?, path),
        libc::S_IFDIR => fs::create_dir(path),
        kind => kernel::make_node(path, kind, metadata.rdev() as u32),
    }
}

/// Returns the offsets of the chunks of a file that are not holes.
pub fn data_chunks(file: &File) -> io::Result<Vec<u64>> {
    let length = file.metadata()?.len();
    let mut chunks = Vec::new();
    let mut offset = 0;
    while let Some(data) = kernel::next_data(file, offset).filter(|data| *data < length) {
        chunks.push(data / CHUNK as u64 * CHUNK as u64);
        offset = (data + 1).next_multiple_of(CHUNK as u64);
    }
    Ok(chunks)
}

pub fn copy_contents(from: &File, to: &File) -> io::Result<()> {
    // Avoid a needless truncation to zero: ext4 would then write the file to the real disk when it is closed.
    if to.metadata()?.len() > 0 {
        to.set_len(0)?;
    }
    to.set_len(from.metadata()?.len())?;
    for offset in data_chunks(from)? {
        to.write_all_at(&read_plain(from, offset, CHUNK)?, offset)?;
    }
    Ok(())
}
