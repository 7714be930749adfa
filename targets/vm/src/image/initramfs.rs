//! The files of a virtual machine, which its kernel unpacks into memory at the start (initramfs).
//!
//! [`Initramfs`] is a list of entries by their paths in the machine, also called the *image*. The contents of
//! host files are read only when the image is written as a cpio archive. The same files always give the same
//! archive, so its hash identifies the image.
//!
//! A host file normally has the same path in the machine. The exception is one *moved directory*
//! ([`Initramfs::move_directory`]), whose files get another prefix; [`Initramfs::location`] translates paths.

use crate::image::python;
use crate::image::size_limit;
use crate::transfer::archive::CpioWriter;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

/// How many symbolic links may follow one another, as in Linux.
const MOST_LINKS: usize = 40;
/// Directories with files that describe the running host. The machine has its own.
const RUNNING_SYSTEM: [&str; 4] = ["/dev", "/proc", "/run", "/sys"];

/// The files of a virtual machine by absolute path. [`Initramfs::write`] writes them as the machine's
/// initramfs. Files to copy from the host are not read before.
#[derive(Debug, Clone, Default)]
pub struct Initramfs {
    entries: BTreeMap<PathBuf, Entry>,
    /// Programs whose libraries are in the image.
    complete: BTreeSet<PathBuf>,
    /// The names of packages whose files are in the image.
    packages: BTreeSet<String>,
    /// The moved directory: its path on the host, and its path in the machine.
    moved: Option<(PathBuf, PathBuf)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Entry {
    Directory {
        permissions: u32,
    },
    Link(PathBuf),
    /// A copy of a file of the host.
    Copy(PathBuf),
    /// A copy of a module that Python has compiled on the host.
    Bytecode(PathBuf),
    Text(Vec<u8>),
    /// A program with this content.
    Program(Vec<u8>),
}

impl Initramfs {
    /// Adds an empty directory at `path` with these mode bits, such as `0o755`. Changes nothing if `path` was
    /// added before.
    pub fn add_directory(&mut self, path: impl AsRef<Path>, permissions: u32) {
        self.insert(path.as_ref(), Entry::Directory { permissions });
    }

    /// Adds a file at `path` with this content.
    pub fn add_text(&mut self, path: impl AsRef<Path>, content: impl Into<Vec<u8>>) {
        self.insert(path.as_ref(), Entry::Text(content.into()));
    }

    /// Adds a program at `path` with this content.
    pub fn add_program(&mut self, path: impl AsRef<Path>, content: impl Into<Vec<u8>>) {
        self.insert(path.as_ref(), Entry::Program(content.into()));
    }

    /// Adds a symbolic link at `path` that points to `target`.
    pub fn add_link(&mut self, path: &Path, target: &Path) {
        let outside = self.target_outside(path, target);
        self.insert(path, Entry::Link(self.location(outside.as_deref().unwrap_or(target))));
    }

    /// Adds a copy of the host's file `original` at `path`.
    pub fn add_copy(&mut self, path: impl AsRef<Path>, original: &Path) {
        self.insert(path.as_ref(), Entry::Copy(original.to_owned()));
    }

    /// Adds a copy of a module that Python has compiled on the host, at the same path. Python uses it in the
    /// machine, although the source file has another modification time there.
    pub fn add_bytecode(&mut self, file: &Path) {
        self.insert(file, Entry::Bytecode(file.to_owned()));
    }

    /// Puts all files of the host's directory `from` that are added later into `to`. Changes nothing if the
    /// machine has a directory `from` already, or one of the two contains the other.
    pub fn move_directory(&mut self, from: &Path, to: &Path) {
        let is_apart = !from.starts_with(to) && !to.starts_with(from);
        if is_apart && !self.entries.contains_key(from) {
            self.moved = Some((from.to_owned(), to.to_owned()));
        }
    }

    /// Adds a link to the directory that [`Initramfs::move_directory`] moved, at its path on the host.
    pub fn link_moved_directory(&mut self) {
        if let Some((from, to)) = self.moved.take() {
            self.add_link(&from, &to);
            self.moved = Some((from, to));
        }
    }

    /// Returns the absolute target of a relative link that leads out of the moved directory; `None` for other
    /// links. The relative target would be wrong in the machine, where the moved directory has other parents.
    /// The directories in the path `link` must not be symbolic links.
    fn target_outside(&self, link: &Path, target: &Path) -> Option<PathBuf> {
        let (moved, _) = self.moved.as_ref()?;
        let directory = link.parent().filter(|parent| target.is_relative() && parent.starts_with(moved));
        let mut directory = directory?;
        // Apply the leading `.` and `..` of the target to the directory of the link.
        let mut rest = target.components();
        while let Some(part @ (Component::CurDir | Component::ParentDir)) = rest.clone().next() {
            if part == Component::ParentDir {
                directory = directory.parent().unwrap_or(directory);
            }
            rest.next();
        }
        if directory.starts_with(moved) {
            return None;
        }
        Some(directory.join(rest.as_path()))
    }

    /// Returns the path in the machine of a file of the host.
    pub fn location(&self, path: &Path) -> PathBuf {
        let moved = self.moved.as_ref().and_then(|(from, to)| Some((path.strip_prefix(from).ok()?, to)));
        match moved {
            // A path with `..` is not translated, because it may lead out of the moved directory.
            Some((rest, to)) if !rest.components().any(|part| part == Component::ParentDir) => {
                to.components().chain(rest.components()).collect()
            }
            _ => path.to_owned(),
        }
    }

    /// Adds a file or an empty directory of the host at the same path, with all symbolic links that lead to
    /// it. Returns its path without links. Adds nothing from directories that describe the running host, such
    /// as `/proc`.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn add_path(&mut self, path: &Path) -> io::Result<PathBuf> {
        // Resolve the path one component at a time, as the kernel does, and add each link on the way. `real`
        // is the part that is resolved, and `rest` holds the remaining components.
        let mut real = PathBuf::from("/");
        let mut rest = names(path);
        let mut links = 0;
        while let Some(name) = rest.pop_front() {
            match Path::new(&name).components().next() {
                Some(Component::RootDir) => real = PathBuf::from("/"),
                Some(Component::ParentDir) => {
                    real.pop();
                }
                Some(Component::Normal(_)) => {
                    let next = real.join(&name);
                    if self.is_replaced(&next) {
                        return Ok(next.join(rest.iter().collect::<PathBuf>()));
                    }
                    let kind = fs::symlink_metadata(&next)?.file_type();
                    if kind.is_symlink() {
                        let target = fs::read_link(&next)?;
                        links += 1;
                        if links > MOST_LINKS {
                            return Err(io::Error::other(format!("{}: too many links", path.display())));
                        }
                        rest = names(&target).into_iter().chain(rest).collect();
                        self.add_link(&next, &target);
                        continue;
                    }
                    if kind.is_file() {
                        self.add_copy(&next, &next);
                    }
                    real = next;
                }
                _ => {}
            }
        }
        if real.is_dir() {
            self.insert(&real, Entry::Directory { permissions: 0o755 });
        }
        Ok(real)
    }

    /// Returns whether the machine has its own files in place of those in this directory of the host.
    pub fn is_replaced(&self, path: &Path) -> bool {
        let concerns_moved =
            self.moved.as_ref().is_some_and(|(from, _)| from.starts_with(path) || path.starts_with(from));
        RUNNING_SYSTEM.iter().any(|directory| path.starts_with(directory)) && !concerns_moved
    }

    /// Marks the libraries of a program as added, so that each program is handled once. Returns false if they
    /// were marked before.
    pub fn mark_libraries_added(&mut self, program: &Path) -> bool {
        self.complete.insert(program.to_owned())
    }

    /// Marks the files of a package as added, so that each package is added once. Returns false if it was
    /// marked before.
    pub fn mark_package_added(&mut self, name: &str) -> bool {
        self.packages.insert(name.to_owned())
    }

    /// Adds everything of another image that is missing in this one.
    pub fn add_missing(&mut self, other: Initramfs) {
        for (path, entry) in other.entries {
            self.entries.entry(path).or_insert(entry);
        }
    }

    /// Returns whether there is a directory at this path, not a link to one.
    pub fn has_directory(&self, path: &Path) -> bool {
        matches!(self.entries.get(path), Some(Entry::Directory { .. }))
    }

    /// Removes everything that is also in another image.
    pub fn remove_all_of(&mut self, other: &Initramfs) {
        self.entries.retain(|path, _| !other.entries.contains_key(path));
    }

    /// Inserts an entry with its missing parent directories. A file or link replaces an earlier entry at its
    /// path, but a directory does not.
    fn insert(&mut self, path: &Path, entry: Entry) {
        let path = self.location(path);
        let path = path.as_path();
        for parent in path.ancestors().skip(1) {
            self.entries.entry(parent.to_owned()).or_insert(Entry::Directory { permissions: 0o755 });
        }
        let is_directory = matches!(entry, Entry::Directory { .. });
        if !is_directory || !self.entries.contains_key(path) {
            self.entries.insert(path.to_owned(), entry);
        }
    }

    /// Returns how many bytes of memory the files take, summed up by the directories two levels below the
    /// root, such as `/usr/lib`.
    pub fn sizes(&self) -> BTreeMap<PathBuf, u64> {
        let mut sizes: BTreeMap<PathBuf, u64> = BTreeMap::new();
        for (path, entry) in &self.entries {
            let size = match entry {
                Entry::Copy(original) | Entry::Bytecode(original) => {
                    original.metadata().map_or(0, |file| file.len())
                }
                Entry::Program(content) | Entry::Text(content) => content.len() as u64,
                Entry::Directory { .. } | Entry::Link(_) => continue,
            };
            let directory: PathBuf = path.components().take(3).collect();
            *sizes.entry(directory).or_default() += size_limit::in_memory(size);
        }
        sizes
    }

    /// Writes the initramfs to the file `to`, and returns the [`digest`] of that file. The same files give
    /// the same bytes.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub fn write(&self, to: &Path) -> io::Result<String> {
        self.write_digesting(File::create(to)?)
    }

    /// Returns the digest of the file that [`Initramfs::write`] would write.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn digest(&self) -> io::Result<String> {
        self.write_digesting(io::sink())
    }

    fn write_digesting(&self, to: impl Write) -> io::Result<String> {
        let digesting = self.write_to(Digesting { to, digest: Xxh3::new() })?;
        Ok(format!("{:032x}", digesting.digest.digest128()))
    }

    /// Writes all files as a cpio archive, and returns what it was written to.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub fn write_to<W: Write>(&self, to: W) -> io::Result<W> {
        let mut archive = CpioWriter::new(BufWriter::with_capacity(1 << 20, to));
        for (path, entry) in self.entries.iter().filter(|(path, _)| **path != *"/") {
            let written = match entry {
                Entry::Directory { permissions } => archive.add_directory(path, *permissions),
                Entry::Link(target) => archive.add_link(path, target),
                Entry::Text(content) => archive.add_bytes(path, 0o644, content),
                Entry::Program(content) => archive.add_bytes(path, 0o755, content),
                Entry::Bytecode(original) => fs::read(original)
                    .and_then(|content| archive.add_bytes(path, 0o644, &python::without_time(content))),
                // Nothing else of the host's permissions matters, since everything belongs to root.
                Entry::Copy(original) => fs::metadata(original).and_then(|original_file| {
                    let executable = original_file.permissions().mode() & 0o111 != 0;
                    archive.add_file(path, if executable { 0o755 } else { 0o644 }, original)
                }),
            };
            let name =
                if let Entry::Copy(original) | Entry::Bytecode(original) = entry { original } else { path };
            written.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", name.display())))?;
        }
        archive.finish()?.into_inner().map_err(io::IntoInnerError::into_error)
    }
}

/// Returns the components of a path.
fn names(path: &Path) -> VecDeque<OsString> {
    path.components().map(|part| part.as_os_str().to_owned()).collect()
}

/// Returns the 128-bit XXH3 hash of a file in hexadecimal, by which a change of the file is recognised.
///
/// # Errors
/// If the file cannot be read.
pub fn digest(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut digest = Xxh3::new();
    let mut block = vec![0; 1 << 20];
    loop {
        match file.read(&mut block)? {
            0 => return Ok(format!("{:032x}", digest.digest128())),
            count => digest.update(&block[..count]),
        }
    }
}

/// A writer that hashes all bytes that pass through it.
struct Digesting<W> {
    to: W,
    digest: Xxh3,
}

impl<W: Write> Write for Digesting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.to.write(bytes)?;
        self.digest.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    impl Initramfs {
        /// Returns a directory with these files, as a machine has them.
        pub(crate) fn unpacked(&self) -> TempDir {
            let machine = TempDir::new().unwrap();
            crate::transfer::archive::unpack(&self.write_to(Vec::<u8>::new()).unwrap()[..], machine.path())
                .unwrap();
            machine
        }
    }

    #[test]
    fn the_same_files_give_the_same_bytes() {
        let folder = TempDir::new().unwrap();
        let root = folder.path().canonicalize().unwrap();
        fs::create_dir(root.join("real")).unwrap();
        fs::write(root.join("real/program"), "1").unwrap();
        symlink("real", root.join("alias")).unwrap();
        let digest_of = |paths: &[&str]| {
            let mut image = Initramfs::default();
            for path in paths {
                assert_eq!(image.add_path(&root.join(path)).unwrap(), root.join("real/program"));
            }
            image.add_text("/a", "b");
            let written = image.write(&root.join("image")).unwrap();
            assert_eq!(written, digest(&root.join("image")).unwrap());
            written
        };
        let first = digest_of(&["alias/program", "real/program"]);
        fs::write(root.join("real/program"), "1").unwrap();
        assert_eq!(first, digest_of(&["real/program", "alias/program"]));
        assert_ne!(first, digest_of(&["real/program"]), "the link is missing");
        fs::write(root.join("real/program"), "2").unwrap();
        assert_ne!(first, digest_of(&["alias/program"]));
        let mut image = Initramfs::default();
        image.add_copy("/usr/lib/a/b", &root.join("real/program"));
        image.add_copy("/usr/lib/c", &root.join("real/program"));
        assert_eq!(image.sizes(), BTreeMap::from([(PathBuf::from("/usr/lib"), 2 * 4096)]));
    }

    #[test]
    fn a_file_that_cannot_be_read_is_named_by_its_path_on_the_host() {
        let mut image = Initramfs::default();
        image.add_copy("/system/data", Path::new("/missing/data"));
        assert!(image.digest().unwrap_err().to_string().starts_with("/missing/data: "));
    }

    #[test]
    fn files_that_describe_the_running_host_are_left_out() {
        let folder = TempDir::new().unwrap();
        let link = folder.path().canonicalize().unwrap().join("mounts");
        symlink("/proc/self/mounts", &link).unwrap();
        let mut image = Initramfs::default();
        assert_eq!(image.add_path(&link).unwrap(), Path::new("/proc/self/mounts"));
        assert_eq!(image.entries[&link], Entry::Link("/proc/self/mounts".into()));
        // The link `/proc/self` has the number of this process.
        assert!(!image.entries.keys().any(|path| path.starts_with("/proc")));
        image.move_directory(Path::new("/proc/sys"), Path::new("/system"));
        image.add_path(Path::new("/proc/sys")).unwrap();
        assert!(image.entries.contains_key(Path::new("/system")), "a project may be there");
    }

    #[test]
    fn files_of_a_moved_directory_are_in_the_other_one() {
        let folder = TempDir::new().unwrap();
        let root = folder.path().canonicalize().unwrap();
        fs::create_dir(root.join("bin")).unwrap();
        fs::write(root.join("bin/program"), "1").unwrap();
        let mut image = Initramfs::default();
        image.add_directory("/existing", 0o755);
        image.move_directory(Path::new("/existing"), Path::new("/system"));
        assert_eq!(image.location(Path::new("/existing/a")), Path::new("/existing/a"));
        image.move_directory(&root, Path::new("/system"));
        image.add_path(&root.join("bin/program")).unwrap();
        image.add_link(Path::new("/program"), &root.join("./bin/program"));
        assert!(!image.entries.contains_key(&root));
        image.link_moved_directory();
        assert_eq!(image.entries[&root], Entry::Link("/system".into()));
        assert_eq!(image.entries[Path::new("/system/bin/program")], Entry::Copy(root.join("bin/program")));
        assert_eq!(image.entries[Path::new("/program")], Entry::Link("/system/bin/program".into()));
        assert!(!image.entries.contains_key(&root.join("bin")), "a link cannot have files");
        assert_eq!(image.location(&root.join("../other")), root.join("../other"));
    }

    #[test]
    fn links_lead_out_of_a_moved_directory_as_before() {
        let mut image = Initramfs::default();
        image.move_directory(Path::new("/a/project"), Path::new("/system"));
        for (target, expected) in [
            ("../lib/kv", "../lib/kv"),
            ("../../target/kv", "/a/target/kv"),
            ("./../../project/kv", "/system/kv"),
            ("/a/target/kv", "/a/target/kv"),
        ] {
            image.add_link(Path::new("/a/project/bin/kv"), Path::new(target));
            assert_eq!(image.entries[Path::new("/system/bin/kv")], Entry::Link(expected.into()));
        }
    }
}
