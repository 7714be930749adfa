//! Opens, reads and writes the files of runs, sweeps and stores. No other module does, which a test enforces.
//!
//! Such a directory may come from a stranger, whose archive can hold links, named pipes and devices. So each
//! function takes a `root`, which the user has named and which may be a link itself, and a `name` below it.
//! Nothing below the root leads out of it, and only regular files are opened.

use crate::spec::secrets;
use nix::fcntl::{self, OFlag};
use nix::sys::stat::Mode;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::iter;
use std::path::{Component, Path, PathBuf};

/// The size of the largest file other than a history, in bytes. An archive of a few bytes can hold a sparse
/// file of any size.
const MAX_FILE: u64 = 2 << 30;
/// The size up to which a file is read without a look at the available memory.
const SMALL_FILE: u64 = 4 << 20;
/// The length after which a line is split, in bytes.
const MAX_LINE: u64 = 32 << 20;

/// Why a file is not used although it exists.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("{0} is a link that does not stay in {1}; replace it by a copy, or remove it")]
    Link(PathBuf, PathBuf),
    #[error("{0} is not below {1}")]
    Outside(PathBuf, PathBuf),
    #[error("{0} is no regular file; remove it")]
    Irregular(PathBuf),
    #[error("{0} is larger than {limit} GiB", limit = MAX_FILE >> 30)]
    TooLarge(PathBuf),
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::other(refusal)
    }
}

/// Returns whether an error of this module concerns a file that Tribunal could open, but refuses to.
pub fn is_refusal(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Refusal>())
}

/// Resolves the symbolic links in `name`, and returns the result relative to `root`. Refuses a name that is
/// absolute or contains `..`, and a link that leads out of `root`.
fn resolve(root: &Path, name: &Path) -> io::Result<PathBuf> {
    let mut inside = PathBuf::new();
    for part in name.components().filter(|part| *part != Component::CurDir) {
        let Component::Normal(part) = part else {
            return Err(Refusal::Outside(name.to_owned(), root.to_owned()).into());
        };
        inside.push(part);

        let path = root.join(&inside);
        if path.symlink_metadata()?.is_symlink() {
            let real_root = root.join(".").canonicalize()?;
            // A dangling link is refused too, because writing to it would create its target.
            let real = path.canonicalize().ok();
            let below = real.as_deref().and_then(|real| real.strip_prefix(real_root).ok());
            inside = below.ok_or_else(|| Refusal::Link(path, root.to_owned()))?.to_owned();
        }
    }
    Ok(inside)
}

/// Opens the regular file at `inside`, a result of [`resolve`]. No symbolic link is followed, so a link that
/// was created in the meantime causes an error.
fn open_resolved(root: &Path, inside: &Path, access: OFlag) -> io::Result<File> {
    // Merely opening a device can have an effect.
    if root.join(inside).symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return Err(irregular(root, inside));
    }

    let as_directory = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let mut directory = fcntl::open(&root.join("."), as_directory, Mode::empty())?;
    for part in inside.parent().into_iter().flatten() {
        directory = fcntl::openat(&directory, part, as_directory | OFlag::O_NOFOLLOW, Mode::empty())?;
    }

    // `O_NONBLOCK` and `O_NOCTTY` matter if the file has just been replaced by a named pipe or a terminal.
    let flags = access | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let name = inside.file_name().ok_or_else(|| irregular(root, inside))?;
    let file = File::from(fcntl::openat(&directory, name, flags, Mode::from_bits_truncate(0o666))?);
    if file.metadata()?.is_file() { Ok(file) } else { Err(irregular(root, inside)) }
}

fn irregular(root: &Path, name: &Path) -> io::Error {
    Refusal::Irregular(root.join(name)).into()
}

/// Returns the metadata of a file or directory.
pub fn metadata(root: &Path, name: impl AsRef<Path>) -> io::Result<Metadata> {
    root.join(resolve(root, name.as_ref())?).symlink_metadata()
}

/// Returns whether `path` is at or below `root`. Unlike the names in this module, `path` is not relative to
/// `root`.
pub fn contains(root: &Path, path: &Path) -> bool {
    root.canonicalize().is_ok_and(|root| path.canonicalize().is_ok_and(|path| path.starts_with(root)))
}

/// Checks a file or directory whose path is passed to code that follows links. It may be missing.
pub fn vet(root: &Path, name: impl AsRef<Path>) -> io::Result<()> {
    match metadata(root, &name) {
        Ok(found) if found.is_dir() => Ok(()),
        Ok(found) if !found.is_file() => Err(irregular(root, name.as_ref())),
        Ok(found) if found.len() > MAX_FILE => Err(Refusal::TooLarge(root.join(name)).into()),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns the names in a directory, as paths from `root` and in no particular order.
pub fn list(root: &Path, name: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(root.join(".").join(resolve(root, name.as_ref())?))?;
    entries.map(|entry| Ok(name.as_ref().join(entry?.file_name()))).collect()
}

/// Opens a path that the user has typed, or that is a constant. It may be a link, a pipe or a device.
pub fn open_named(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Opens a file of any size for reading.
pub fn open_large(root: &Path, name: impl AsRef<Path>) -> io::Result<File> {
    open_resolved(root, &resolve(root, name.as_ref())?, OFlag::O_RDONLY)
}

/// Opens a file of at most 2 GiB for reading.
pub fn open(root: &Path, name: impl AsRef<Path>) -> io::Result<File> {
    let file = open_large(root, &name)?;
    if file.metadata()?.len() > MAX_FILE { Err(Refusal::TooLarge(root.join(name)).into()) } else { Ok(file) }
}

/// Reads a file of at most 2 GiB.
pub fn read(root: &Path, name: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_all(&open(root, name)?)
}

/// Reads a file like [`read`], as UTF-8.
pub fn read_text(root: &Path, name: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(root, name)?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

/// Reads what a regular file holds now, unless that would take more than half of the available memory.
pub fn read_all(file: &File) -> io::Result<Vec<u8>> {
    let length = file.metadata()?.len();
    if length > SMALL_FILE && linux::cgroup::available_memory().is_some_and(|bytes| length > bytes / 2) {
        let why = format!("its {} MiB are more than half of the available memory", length >> 20);
        return Err(io::Error::new(ErrorKind::OutOfMemory, why));
    }

    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or_default());
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the lines of a file with their line feeds. One of more than 32 MiB comes in parts.
pub fn lines(file: File) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut source = BufReader::new(file);
    iter::from_fn(move || {
        let mut line = Vec::new();
        match source.by_ref().take(MAX_LINE).read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(_) => Some(Ok(line)),
            Err(error) => Some(Err(error)),
        }
    })
}

/// Turns the result of reading an optional file into an `Option`. If the file was refused or does not fit
/// into memory, logs a warning, once for each message.
pub fn optional<T>(result: io::Result<T>) -> Option<T> {
    static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    if let Err(error) = &result
        && (is_refusal(error) || error.kind() == ErrorKind::OutOfMemory)
        && WARNED.lock().insert(error.to_string())
    {
        tracing::warn!("a file is left out: {error}");
    }
    result.ok()
}

/// Reads and parses an [`optional`] JSON file; `None` if it is missing, refused or damaged.
pub fn optional_json<T: DeserializeOwned>(root: &Path, name: impl AsRef<Path>) -> Option<T> {
    serde_json::from_slice(&optional(read(root, name))?).ok()
}

/// Creates `root` and the directory `name` below it, as far as they are missing. Returns its path.
pub fn create_directory(root: &Path, name: impl AsRef<Path>) -> io::Result<PathBuf> {
    fs::create_dir_all(root)?;

    let mut below = PathBuf::new();
    for part in name.as_ref() {
        below.push(part);
        match resolve(root, &below) {
            Err(error) if error.kind() == ErrorKind::NotFound => fs::create_dir_all(root.join(&below))?,
            Err(error) => return Err(error),
            Ok(_) => {}
        }
    }
    Ok(root.join(below))
}

/// Opens a file for writing, and creates it if it is missing. It must not be a link.
fn open_to_write(root: &Path, name: &Path, access: OFlag) -> io::Result<File> {
    let directory = resolve(root, name.parent().unwrap_or(name))?;
    open_resolved(root, &directory.join(name.file_name().unwrap_or_default()), access | OFlag::O_CREAT)
}

/// Creates an empty file for reading and writing, in place of any other file or link of that name.
pub fn create(root: &Path, name: impl AsRef<Path>) -> io::Result<File> {
    let name = name.as_ref();
    resolve(root, name.parent().unwrap_or(name))?;
    // Truncating a hard link would change the other file, too.
    let _missing = fs::remove_file(root.join(name));
    open_to_write(root, name, OFlag::O_RDWR | OFlag::O_EXCL)
}

/// Opens a file to append to it, and creates it if it is missing.
pub fn append(root: &Path, name: impl AsRef<Path>) -> io::Result<File> {
    open_to_write(root, name.as_ref(), OFlag::O_WRONLY | OFlag::O_APPEND)
}

/// Writes a file atomically, in place of any other file or link of that name. Secrets are masked.
pub fn replace(root: &Path, name: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    replace_unmasked(root, name, secrets::known().masked_bytes(bytes.as_ref()))
}

/// Like [`replace`], for bytes that must stay as they are: their secrets are already taken out, or a run in
/// progress reads them. `masking.rs` masks the files of that run when it ends.
pub fn replace_unmasked(root: &Path, name: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let name = name.as_ref();
    let temporary = name.with_file_name(format!(".{}.new", name.file_name().unwrap_or_default().display()));

    let written = create(root, &temporary)?.write_all(bytes.as_ref());
    let replaced = written.and_then(|()| fs::rename(root.join(&temporary), root.join(name)));
    if replaced.is_err() {
        // On a full disk, the part that was written takes the room of smaller files.
        let _missing = fs::remove_file(root.join(&temporary));
    }
    replaced
}

/// Calls `write`, which may replace the files with these names. What it changes is kept under a numbered
/// name, such as `verdict.1.json`.
///
/// # Errors
/// If a file cannot be copied. `write` is not called then.
pub fn keeping_earlier<T>(root: &Path, names: &[&str], write: impl FnOnce() -> T) -> io::Result<T> {
    let mut copies = Vec::new();
    for name in names {
        match open(root, name) {
            Ok(file) => copies.push((name, numbered_copy(root, Path::new(name), file)?)),
            Err(error) if error.kind() == ErrorKind::NotFound || is_refusal(&error) => {}
            Err(error) => return Err(error),
        }
    }

    let written = write();
    for (name, copy) in copies {
        if let (Ok(now), Ok(earlier)) = (read(root, name), read(root, &copy))
            && now == earlier
        {
            let _kept = fs::remove_file(root.join(copy));
        }
    }
    Ok(written)
}

/// Copies the `file` with this name to the first numbered name that is free, and returns that name.
fn numbered_copy(root: &Path, name: &Path, mut file: File) -> io::Result<PathBuf> {
    let extension = name.extension().unwrap_or_default().display();
    let mut number = 1;
    while root.join(name.with_extension(format!("{number}.{extension}"))).symlink_metadata().is_ok() {
        number += 1;
    }

    let copy = name.with_extension(format!("{number}.{extension}"));
    let mut target = open_to_write(root, &copy, OFlag::O_WRONLY | OFlag::O_EXCL)?;
    if let Err(error) = io::copy(&mut file, &mut target) {
        let _missing = fs::remove_file(root.join(&copy));
        return Err(error);
    }
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::unistd::mkfifo;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    /// Returns a directory with `run/nodes/log` and `private/log`, and the path of `run` through a link.
    fn place() -> (TempDir, PathBuf) {
        let place = TempDir::new().unwrap();
        for (directory, text) in [("run/nodes", "ours"), ("private", "secret")] {
            fs::create_dir_all(place.path().join(directory)).unwrap();
            fs::write(place.path().join(directory).join("log"), text).unwrap();
        }
        let root = place.path().join("latest");
        symlink("run", &root).unwrap();
        (place, root)
    }

    #[test]
    fn links_are_followed_only_within_the_root() {
        let (place, root) = place();
        for (name, to) in [
            ("near", PathBuf::from("nodes/log")),
            ("absolute", root.join("nodes")),
            ("file", "../private/log".into()),
            ("folder", place.path().join("private")),
            ("chain", "file".into()),
            ("dangling", "../private/new".into()),
            ("loop", "loop".into()),
            ("device", "/dev/null".into()),
        ] {
            symlink(to, root.join(name)).unwrap();
        }

        for name in ["nodes/log", "./near", "absolute/log"] {
            assert_eq!(read_text(&root, name).unwrap(), "ours", "{name}");
        }
        for name in
            ["file", "folder/log", "chain", "dangling", "loop", "device", "../private/log", "/dev/null"]
        {
            assert!(is_refusal(&read(&root, name).unwrap_err()), "{name}");
            assert!(vet(&root, name).is_err() && append(&root, name).is_err(), "{name}");
        }
        assert!(list(&root, "folder").is_err() && create_directory(&root, "folder/new").is_err());
        assert!(replace(&root, "folder/log", "changed").is_err());
        assert_eq!(list(place.path(), "private").unwrap(), [Path::new("private/log")]);
        assert_eq!(read_text(place.path(), "private/log").unwrap(), "secret");
    }

    #[test]
    fn pipes_and_huge_files_are_refused_and_missing_ones_are_not() {
        let (_place, root) = place();
        mkfifo(&root.join("pipe"), Mode::S_IRWXU).unwrap();
        create(&root, "huge").unwrap().set_len(MAX_FILE + 1).unwrap();

        for name in ["pipe", "huge"] {
            assert!(is_refusal(&read(&root, name).unwrap_err()) && vet(&root, name).is_err(), "{name}");
        }
        assert!(append(&root, "pipe").is_err() && open_large(&root, "huge").is_ok());
        assert_eq!(read(&root, "nodes/gone").unwrap_err().kind(), ErrorKind::NotFound);
        assert!(vet(&root, "gone").is_ok());
    }

    #[test]
    fn writing_replaces_links_and_leaves_their_targets() {
        let (place, root) = place();
        let secret = place.path().join("private/log");
        symlink(&secret, root.join("soft")).unwrap();
        symlink(&secret, root.join(".soft.new")).unwrap();
        fs::hard_link(&secret, root.join(".hard.new")).unwrap();

        for name in ["soft", "hard"] {
            replace(&root, name, "new").unwrap();
            assert_eq!(read_text(&root, name).unwrap(), "new");
        }
        assert_eq!(fs::read_to_string(secret).unwrap(), "secret");
    }

    #[test]
    fn a_link_that_appears_after_the_look_is_not_followed() {
        let (place, root) = place();
        let inside = resolve(&root, Path::new("nodes/log")).unwrap();
        fs::remove_dir_all(root.join("nodes")).unwrap();
        symlink(place.path().join("private"), root.join("nodes")).unwrap();

        assert!(open_resolved(&root, &inside, OFlag::O_RDONLY).is_err());
    }
}
