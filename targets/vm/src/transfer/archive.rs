//! Archives in the format "newc" of cpio. The kernel of a virtual machine fills its root directory from one,
//! and the files of the run come back in another.
//!
//! Each entry is a header, the name with a final NUL, and the content. The header is a magic number and 13
//! fields of eight hexadecimal digits. The name and the content are each padded with zeros to a multiple of
//! four bytes from the start of the archive. An entry named `TRAILER!!!` ends the archive.

use crate::transfer::zero_compression::SparseWriter;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};

const MAGIC: &[u8; 6] = b"070701";
/// The length of a header in bytes.
const HEADER: usize = 110;
const END: &str = "TRAILER!!!";
/// The numbers of the fields in a header that are read.
const MODE_FIELD: usize = 1;
const SIZE_FIELD: usize = 6;
const NAME_LENGTH_FIELD: usize = 11;
/// The bits of a mode that hold the file type (`S_IFMT`), and their values.
const KIND: u32 = 0o170_000;
const DIRECTORY: u32 = 0o040_000;
const REGULAR: u32 = 0o100_000;
const LINK: u32 = 0o120_000;

/// Writes a cpio archive. The same files always give the same bytes: times and owners are 0, and inodes are
/// numbered in order. Add a directory before its contents.
pub struct CpioWriter<W: Write> {
    to: W,
    written: u64,
    entries: u32,
}

impl<W: Write> CpioWriter<W> {
    /// Creates an archive that is written to `to`.
    pub fn new(to: W) -> CpioWriter<W> {
        CpioWriter { to, written: 0, entries: 0 }
    }

    /// Adds an empty directory with the path `name` and these mode bits, such as `0o755`.
    pub fn add_directory(&mut self, name: &Path, permissions: u32) -> io::Result<()> {
        self.entry(name, DIRECTORY | permissions, 0, &mut io::empty())
    }

    /// Adds a symbolic link with the path `name` that points to `target`.
    pub fn add_link(&mut self, name: &Path, target: &Path) -> io::Result<()> {
        let target = target.as_os_str().as_encoded_bytes();
        self.entry(name, LINK | 0o777, target.len() as u64, &mut &target[..])
    }

    /// Adds a file with the path `name`, these mode bits, such as `0o644`, and this content.
    pub fn add_bytes(&mut self, name: &Path, permissions: u32, content: &[u8]) -> io::Result<()> {
        self.entry(name, REGULAR | permissions, content.len() as u64, &mut &content[..])
    }

    /// Adds a copy of the file `original` with the path `name` and these mode bits, such as `0o644`.
    pub fn add_file(&mut self, name: &Path, permissions: u32, original: &Path) -> io::Result<()> {
        let mut original = File::open(original)?;
        let size = original.metadata()?.len();
        self.entry(name, REGULAR | permissions, size, &mut original)
    }

    /// Writes the end of the archive and returns what it was written to.
    pub fn finish(mut self) -> io::Result<W> {
        self.entry(Path::new(END), 0, 0, &mut io::empty())?;
        self.to.flush()?;
        Ok(self.to)
    }

    fn entry(&mut self, name: &Path, mode: u32, size: u64, content: &mut impl Read) -> io::Result<()> {
        let name = name.strip_prefix("/").unwrap_or(name).as_os_str().as_encoded_bytes();
        let short_size = u32::try_from(size).map_err(|_| io::Error::other("a file is larger than 4 GiB"))?;
        self.entries += 1;
        // Inode, mode, owner, group, links, time, size, four device numbers, length of the name, checksum.
        let fields = [self.entries, mode, 0, 0, 1, 0, short_size, 0, 0, 0, 0, name.len() as u32 + 1, 0];
        let header: String = fields.iter().map(|field| format!("{field:08x}")).collect();
        for part in [MAGIC, header.as_bytes(), name, b"\0"] {
            self.write(part)?;
        }
        self.align()?;
        // A file may grow or shrink while it is read, but not in the archive.
        let copied = io::copy(&mut content.take(size), &mut self.to)?;
        io::copy(&mut io::repeat(0).take(size - copied), &mut self.to)?;
        self.written += size;
        self.align()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.written += bytes.len() as u64;
        self.to.write_all(bytes)
    }

    fn align(&mut self) -> io::Result<()> {
        let padding = self.written.next_multiple_of(4) - self.written;
        self.write(&[0; 3][..padding as usize])
    }
}

/// Adds everything below `directory` to the archive, under the path `name` and sorted by name. Sockets and
/// pipes are left out.
pub fn add_tree<W: Write>(archive: &mut CpioWriter<W>, directory: &Path, name: &Path) -> io::Result<()> {
    let mut entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let name = name.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            archive.add_directory(&name, 0o755)?;
            add_tree(archive, &path, &name)?;
        } else if kind.is_symlink() {
            archive.add_link(&name, &fs::read_link(&path)?)?;
        } else if kind.is_file() {
            archive.add_file(&name, entry.metadata()?.permissions().mode() & 0o777, &path)?;
        }
    }
    Ok(())
}

/// Unpacks a cpio archive, as [`CpioWriter`] writes it, into an existing directory. Replaces files that exist
/// there. Reads nothing after the archive.
///
/// # Errors
/// If the archive is incomplete or names files outside of the directory, or a file cannot be written.
pub fn unpack(mut from: impl Read, directory: &Path) -> io::Result<()> {
    loop {
        let mut header = [0; HEADER];
        from.read_exact(&mut header)?;
        let fields = [MODE_FIELD, SIZE_FIELD, NAME_LENGTH_FIELD].map(|index| field(&header, index));
        let [Some(mode), Some(size), Some(length)] = fields else {
            return Err(damaged("an entry is malformed"));
        };
        // The length includes the final NUL. 4096 is `PATH_MAX`.
        if !header.starts_with(MAGIC) || !(2..=4096).contains(&length) {
            return Err(damaged("an entry is malformed"));
        }

        let mut name = vec![0; length as usize];
        from.read_exact(&mut name)?;
        name.pop();
        let name = String::from_utf8(name).map_err(|_| damaged("a name is not UTF-8"))?;
        skip_padding(&mut from, HEADER as u64 + u64::from(length))?;
        if name == END {
            return Ok(());
        }

        let name = PathBuf::from(name);
        if name.components().any(|part| !matches!(part, Component::Normal(_))) {
            return Err(damaged("a name leads out of the directory"));
        }
        let path = directory.join(name);
        let parent = path.parent().unwrap_or(directory).canonicalize()?;
        if !parent.starts_with(directory.canonicalize()?) {
            return Err(damaged("a link leads out of the directory"));
        }

        let mut content = from.by_ref().take(size.into());
        unpack_entry(&path, mode, &mut content)?;
        io::copy(&mut content, &mut io::sink())?;
        skip_padding(&mut from, size.into())?;
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

/// Reads a field of a header. Each has eight hexadecimal digits.
fn field(header: &[u8; HEADER], index: usize) -> Option<u32> {
    let start = MAGIC.len() + 8 * index;
    let digits = std::str::from_utf8(&header[start..start + 8]).ok()?;
    u32::from_str_radix(digits, 16).ok()
}

fn skip_padding(from: &mut impl Read, length: u64) -> io::Result<()> {
    from.read_exact(&mut [0; 3][..(length.next_multiple_of(4) - length) as usize])
}

/// Creates a file, link or directory. Existing files and links are replaced, never followed.
fn unpack_entry(path: &Path, mode: u32, content: &mut impl Read) -> io::Result<()> {
    let kind = mode & KIND;
    if fs::symlink_metadata(path).is_ok_and(|old| !old.is_dir()) {
        fs::remove_file(path)?;
    }
    match kind {
        DIRECTORY => fs::create_dir_all(path),
        LINK => {
            let mut target = String::new();
            content.read_to_string(&mut target)?;
            symlink(target, path)
        }
        _ => {
            SparseWriter::copy(content, &File::create_new(path)?)?;
            // The owner can always read and write the file. The setuid, setgid and sticky bits are dropped.
            fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o777 | 0o600))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::zero_compression::{ZeroCompressor, ZeroDecompressor};
    use tempfile::TempDir;

    fn archive(
        fill: impl FnOnce(&mut CpioWriter<ZeroCompressor<&mut Vec<u8>>>) -> io::Result<()>,
    ) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = CpioWriter::new(ZeroCompressor::new(&mut bytes));
        fill(&mut writer).unwrap();
        writer.finish().unwrap();
        bytes
    }

    #[test]
    fn a_tree_comes_back_as_it_was() {
        let from = TempDir::new().unwrap();
        let to = TempDir::new().unwrap();
        let large = [vec![7; 100_001], vec![0; 1 << 20], vec![9]].concat();
        fs::create_dir_all(from.path().join("a/b")).unwrap();
        fs::write(from.path().join("a/b/large"), &large).unwrap();
        fs::write(from.path().join("a/zeros"), [0; 200_000]).unwrap();
        fs::write(from.path().join("a/empty"), "").unwrap();
        symlink("b/large", from.path().join("a/link")).unwrap();
        let packed = archive(|writer| add_tree(writer, from.path(), Path::new("")));
        assert!(packed.len() < 300_000, "{}", packed.len());
        unpack(ZeroDecompressor::new(&packed[..]), to.path()).unwrap();
        assert_eq!(fs::read(to.path().join("a/link")).unwrap(), large);
        assert_eq!(fs::read(to.path().join("a/zeros")).unwrap(), [0; 200_000]);
        assert_eq!(fs::read(to.path().join("a/empty")).unwrap(), b"");
    }

    #[test]
    fn archives_cannot_write_elsewhere_and_must_be_complete() {
        let to = TempDir::new().unwrap();
        let unpacked =
            |packed: &[u8]| unpack(ZeroDecompressor::new(packed), to.path()).unwrap_err().to_string();
        let packed = archive(|writer| writer.add_bytes(Path::new("a/../../b"), 0o644, b"x"));
        assert!(unpacked(&packed).contains("leads out"));
        let outside = TempDir::new().unwrap();
        let packed = archive(|writer| {
            writer.add_link(Path::new("link"), outside.path())?;
            writer.add_bytes(Path::new("link/file"), 0o644, b"x")
        });
        assert!(unpacked(&packed).contains("a link leads out"));
        let packed = archive(|writer| {
            writer.add_link(Path::new("file"), &outside.path().join("file"))?;
            writer.add_bytes(Path::new("file"), 0o644, b"x")
        });
        unpack(ZeroDecompressor::new(&packed[..]), to.path()).unwrap();
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0, "the link was replaced");
        let packed = archive(|writer| writer.add_bytes(Path::new("a"), 0o644, b"x"));
        assert!(unpacked(&packed[..packed.len() - 10]).contains("fill"));
        assert!(unpacked(b"").contains("fill"));
    }
}
