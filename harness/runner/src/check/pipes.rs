//! Copies a history that comes through a pipe. A pipe can be read only once, and checking reads two or three
//! times.

use crate::check::read_history::{self, FREE_BYTES, Timed, Unread};
use crate::store::files;
use crate::store::history_file::HistoryFile;
use cluster::HarnessError;
use formats::Format;
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;

/// The size of the largest copy, in bytes.
const MAX_COPY: u64 = 4 << 30;
/// An input that begins with this many zero bytes is no history.
const MAX_ZEROS: usize = 64 << 10;

/// Finds the history that `argument` names, like [`HistoryFile::find`]. It may also be a pipe or a device, or
/// `-` for standard input, which must end within `time`. `format` is `None` if it is detected.
///
/// # Errors
/// If there is no history, it cannot be read, or it exceeds a limit.
pub fn find(
    argument: &Path,
    format: Option<Format>,
    time: Duration,
) -> Result<HistoryFile, Unread<HarnessError>> {
    let (name, pipe): (_, io::Result<Box<dyn Read>>) = if argument.as_os_str() == "-" {
        ("standard input".into(), Ok(Box::new(io::stdin().lock())))
    } else if argument.metadata().is_ok_and(|metadata| is_stream(metadata.file_type())) {
        (argument.to_string_lossy(), files::open_named(argument).map(|pipe| Box::new(pipe) as _))
    } else {
        return HistoryFile::find(argument).map_err(|why| Unread { why, kind: ErrorKind::Other });
    };

    let copied = pipe.and_then(|pipe| {
        // A file without a name disappears however this process ends.
        let file = tempfile::tempfile()?;
        let room = room(&file)?;
        copy(&name, Timed::new(pipe, time), file, format, room)
    });
    copied
        .map_err(|error| Unread { why: error.to_string(), kind: error.kind() }.doing(format!("check {name}")))
}

fn is_stream(kind: std::fs::FileType) -> bool {
    kind.is_fifo() || kind.is_char_device() || kind.is_socket()
}

/// Returns how many bytes a copy in this file may have.
fn room(file: &File) -> io::Result<u64> {
    let system = fstatfs(file)?;
    let mut room = MAX_COPY;

    // Some file systems report no size at all.
    if system.blocks() > 0 {
        let block_size = u64::try_from(system.block_size()).unwrap_or(1);
        let free = system.blocks_available().saturating_mul(block_size);
        room = room.min(free / 2);
    }
    // The files of a tmpfs take memory, which the checkers need too.
    if system.filesystem_type() == TMPFS_MAGIC
        && let Some(memory) = linux::cgroup::available_memory()
    {
        room = room.min(memory / 2);
    }
    Ok(room)
}

/// Copies at most `room` bytes of a pipe into `file`.
fn copy(
    name: &str,
    pipe: impl Read,
    mut file: File,
    format: Option<Format>,
    room: u64,
) -> io::Result<HistoryFile> {
    let source = HistoryFile::of_copy(name, file.try_clone()?);
    // One more byte than allowed is read, to notice that the input is too long.
    let mut pipe = pipe.take(room + 1);

    // The beginning is checked first, so that an endless input such as /dev/zero is not copied up to the
    // limit.
    if io::copy(&mut pipe.by_ref().take(FREE_BYTES as u64), &mut file)? == FREE_BYTES as u64 {
        read_history::open(&source, format).map_err(io::Error::other)?;
        // Zeros alone look like the beginning of a binary format.
        if BufReader::new(source.open()?).bytes().take(MAX_ZEROS).all(|byte| matches!(byte, Ok(0))) {
            return Err(io::Error::other("it begins with nothing but zero bytes, which no history does"));
        }
        io::copy(&mut pipe, &mut file)?;
    }

    if pipe.limit() == 0 {
        let why = format!(
            "it is longer than the {} MiB that its copy in {} may take: compress it with gzip, or save it and check the file",
            room >> 20,
            std::env::temp_dir().display()
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(pipe: impl Read, time: Duration, room: u64) -> io::Result<HistoryFile> {
        copy("pipe", Timed::new(pipe, time), tempfile::tempfile().unwrap(), None, room)
    }

    #[test]
    fn a_pipe_is_copied_completely_and_can_be_read_twice() {
        let bytes: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        let source = copied(&bytes[..], Duration::ZERO, bytes.len() as u64).unwrap();
        for _ in 0..2 {
            assert!(files::read_all(&source.open().unwrap()).unwrap() == bytes);
        }
    }

    #[test]
    fn an_endless_pipe_meets_a_limit() {
        let endless = || b"{:process 0, :type :invoke, :f :read, :value nil}".chain(io::repeat(b'\n'));
        let kind = |copied: io::Result<HistoryFile>| copied.unwrap_err().kind();

        assert_eq!(kind(copied(endless(), Duration::ZERO, MAX_COPY)), ErrorKind::TimedOut);
        for room in [1_000, 20 << 20] {
            assert_eq!(kind(copied(endless(), Duration::MAX, room)), ErrorKind::FileTooLarge);
        }
        assert_eq!(
            kind(copied(io::repeat(0xff), Duration::MAX, 20 << 20)),
            ErrorKind::Other,
            "it has no format"
        );
    }
}
