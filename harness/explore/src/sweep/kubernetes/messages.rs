//! What the controller and a pod send each other: lines of JSON, each followed by an archive that may be
//! empty.
//!
//! The pod sends `Ready`, the controller an `Assignment`, the pod a `Result` for each test and then `End`.
//! The controller confirms with an empty line that it has recorded everything.

use crate::search::Record;
use crate::sweep::Limits;
use crate::sweep::interruptions::Tried;
use crate::sweep::plan::SweepPlan;
use crate::sweep::results::TestLine;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufRead, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The largest number of bytes of an archive that are sent at a time.
const CHUNK: u64 = 1 << 16;

/// The tests that a pod is to run. Its archive has their files, unless the pod has them already.
#[derive(Debug, Serialize, Deserialize)]
pub struct Assignment {
    /// The plan without passwords, with the part as its shard.
    pub plan: SweepPlan,
    /// The tests of the part's seeds that have no result, without passwords.
    pub tests: Vec<Vec<String>>,
    /// The verdicts of the runs that the sweep has added to its seeds, as far as they concern the part.
    pub earlier: Vec<TestLine>,
    pub tried: Tried,
    pub limits: Limits,
    pub working_directory: PathBuf,
    /// The corpus, if the sweep is a search or has one.
    pub corpus: Option<Vec<Record>>,
}

/// A message from a pod.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    Ready {
        /// Whether an earlier connection has brought the assignment.
        is_assigned: bool,
    },
    /// The result of a test. Its archive has the store of the test, if its run was kept.
    Result(Box<TestLine>),
    /// Nothing has happened for a while. This keeps proxies from closing the connection.
    Alive,
    /// The pod runs no more tests. If it failed, the tuple has the fields of its `HarnessError`.
    End(Option<(String, String, Option<String>)>),
}

/// Sends the line `[message, size]`, followed by the `size` bytes of the archive.
///
/// # Errors
/// If it cannot be written.
pub fn send(output: &mut impl Write, message: &impl Serialize, archive: Option<&File>) -> io::Result<()> {
    let size = match archive {
        Some(file) => file.metadata()?.len(),
        None => 0,
    };
    let mut line = serde_json::to_vec(&(message, size))?;
    line.push(b'\n');
    output.write_all(&line)?;

    if let Some(file) = archive {
        // Several threads send the same file, so none may move its position.
        let mut buffer = vec![0; size.min(CHUNK) as usize];
        let mut sent = 0;
        while sent < size {
            let part = &mut buffer[..(size - sent).min(CHUNK) as usize];
            file.read_exact_at(part, sent)?;
            output.write_all(part)?;
            sent += part.len() as u64;
        }
    }
    output.flush()
}

/// Receives a message and its archive, if it has one.
///
/// # Errors
/// If either is incomplete or invalid.
pub fn receive<T: DeserializeOwned>(input: &mut impl BufRead) -> io::Result<(T, Option<File>)> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line)?;
    if !line.ends_with(b"\n") {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let (message, size): (T, u64) = serde_json::from_slice(&line)?;
    if size == 0 {
        return Ok((message, None));
    }
    let mut archive = tempfile::tempfile()?;
    if io::copy(&mut input.take(size), &mut archive)? < size {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    io::Seek::rewind(&mut archive)?;
    Ok((message, Some(archive)))
}

/// Packs these paths below `root` into an archive: files, links as they are, and directories with what is
/// below them.
///
/// # Errors
/// If one cannot be read.
pub fn pack(root: &Path, paths: impl IntoIterator<Item = PathBuf>) -> io::Result<File> {
    let file = tempfile::tempfile()?;
    let mut archive = tar::Builder::new(GzEncoder::new(BufWriter::new(&file), Compression::fast()));
    archive.follow_symlinks(false);
    let mut left: Vec<PathBuf> = paths.into_iter().collect();
    while let Some(path) = left.pop() {
        let children = append(&mut archive, root, &path)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        left.extend(children);
    }
    archive.into_inner()?.finish()?.flush()?;
    Ok(file)
}

/// Adds one entry to an archive. If it is a directory, this returns the paths in it, which are not added yet.
fn append(archive: &mut tar::Builder<impl Write>, root: &Path, path: &Path) -> io::Result<Vec<PathBuf>> {
    let kind = path.symlink_metadata()?.file_type();
    let name = path.strip_prefix(root).map_err(io::Error::other)?;
    let mut children = Vec::new();
    if kind.is_dir() {
        for entry in fs::read_dir(path)? {
            children.push(entry?.path());
        }
    }
    // Nodes leave sockets behind.
    let has_contents = kind.is_dir() || kind.is_file() || kind.is_symlink();
    if has_contents && name != Path::new("") {
        archive.append_path_with_name(path, name)?;
    }
    Ok(children)
}

/// Unpacks an archive into a directory. No entry can lead out of it.
///
/// # Errors
/// If it is invalid, or a file cannot be written.
pub fn unpack(archive: File, directory: &Path) -> io::Result<()> {
    tar::Archive::new(GzDecoder::new(archive)).unpack(directory)
}

/// Writes a file of JSON so that other processes find all of it or nothing.
///
/// # Errors
/// If it cannot be written.
pub fn write_at_once(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let unfinished = path.with_extension(format!("{}.new", std::process::id()));
    fs::write(&unfinished, serde_json::to_vec(value)?).and_then(|()| fs::rename(&unfinished, path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::os::unix::net::UnixListener;

    /// Returns a message with an archive of a program, a link, an empty directory and a socket.
    fn sent() -> Vec<u8> {
        let from = tempfile::tempdir().unwrap();
        let place = |name: &str| from.path().join(name);
        fs::create_dir_all(place("a b/empty")).unwrap();
        fs::write(place("a b/program"), "#!/bin/sh\n").unwrap();
        fs::set_permissions(place("a b/program"), fs::Permissions::from_mode(0o755)).unwrap();
        symlink("a b/program", place("link")).unwrap();
        UnixListener::bind(place("socket")).unwrap();
        let mut bytes = Vec::new();
        send(&mut bytes, &Report::Alive, Some(&pack(from.path(), [from.path().to_owned()]).unwrap()))
            .unwrap();
        bytes
    }

    #[test]
    fn files_arrive_as_they_were() {
        let to = tempfile::tempdir().unwrap();
        let (report, archive) = receive(&mut &sent()[..]).unwrap();
        assert!(matches!(report, Report::Alive));
        unpack(archive.unwrap(), to.path()).unwrap();
        assert_eq!(fs::read_link(to.path().join("link")).unwrap(), Path::new("a b/program"));
        assert_eq!(fs::metadata(to.path().join("link")).unwrap().permissions().mode() & 0o777, 0o755);
        assert!(to.path().join("a b/empty").is_dir() && !to.path().join("socket").exists());
    }

    #[test]
    fn a_message_that_is_cut_off_is_an_error_and_a_damaged_one_no_panic() {
        let bytes = sent();
        let mut rng = Rng::new(1);
        for length in 0..bytes.len() {
            assert!(receive::<Report>(&mut &bytes[..length]).is_err(), "{length}");
        }
        let to = tempfile::tempdir().unwrap();
        let refused = (0..200).filter(|_| {
            let mut damaged = bytes.clone();
            damaged[rng.below(bytes.len() as u64) as usize] ^= 1 << rng.below(8);
            let received = receive::<Report>(&mut &damaged[..]);
            received
                .and_then(|(_, archive)| archive.map_or(Ok(()), |archive| unpack(archive, to.path())))
                .is_err()
        });
        assert!(refused.count() > 150);
    }
}
