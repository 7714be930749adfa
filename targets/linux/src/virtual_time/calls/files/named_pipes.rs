//! Lets both ends open a named pipe. Each would wait in the kernel for the other, but only one thread runs at
//! a time.
//!
//! So the program opens the pipe with `O_NONBLOCK`, and the flag is cleared afterwards. A writer without a
//! reader gets `ENXIO`, waits, and tries again. While a reader waits, the supervisor holds a reading end in
//! its place, so that writers can open the pipe.
#![expect(unsafe_code, reason = "tee(2)")]

use super::paths::path_of;
use crate::virtual_time::calls::{Call, Outcome, Step, number_of, result_of};
use crate::virtual_time::schedule::thread::{Resource, Waiting};
use crate::virtual_time::trace::streams;
use libc::{O_ACCMODE, O_NONBLOCK};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;

/// Opens the pipe with this handle. The program has named it by the path at the address `path`, relative to
/// the descriptor `directory`.
pub fn open(call: &mut Call<'_>, handle: &File, directory: i32, path: u64, flags: i32) -> Outcome {
    // `/dev/stdin` leads to a pipe without a name, which never waits.
    let is_named = path_of(handle).read_link().is_ok_and(|path| path.is_absolute());
    call.machine.has_named_pipes |= is_named;
    if call.waited.is_none() {
        call.scheduler.release(&[Resource::Pipe]);
    }
    if !is_named
        || flags & (O_NONBLOCK | libc::O_DIRECTORY | libc::O_EXCL) != 0
        || flags & O_ACCMODE == libc::O_RDWR
    {
        return Ok(Step::Execute);
    }

    // A reader that waits counts for writers, and keeps what they write.
    let reader = match call.waited.take() {
        Some(Waiting::Writer(reader)) => Some(reader),
        _ if flags & O_ACCMODE == libc::O_WRONLY => None,
        _ => Some(
            File::options().read(true).custom_flags(O_NONBLOCK).open(path_of(handle)).map_err(number_of)?,
        ),
    };
    let _reader = match reader {
        Some(reader) if !has_had_writer(&reader).map_err(number_of)? => {
            return call.wait(Waiting::Writer(reader), 0);
        }
        reader => reader,
    };

    let arguments = [directory as u64, path, (flags | O_NONBLOCK) as u64];
    let number = match result_of(call.system_call.precede_with(libc::SYS_openat, &arguments)) {
        Err(libc::ENXIO) => return call.wait(Waiting::Resource(Resource::Pipe), 0),
        number => number?,
    };
    // For a reader that was opened with `O_NONBLOCK`, Linux reports `POLLHUP` only after a later writer has
    // opened the pipe. So the supervisor opens it for a moment.
    if flags & O_ACCMODE == libc::O_RDONLY {
        let _forbidden = File::options().write(true).custom_flags(O_NONBLOCK).open(path_of(handle));
    }

    streams::control(&call.descriptor(number as i32)?.file, libc::F_SETFL, flags);
    call.scheduler.release(&[Resource::Pipe]);
    Ok(Step::Return(number as i64))
}

/// Returns whether a writer has opened the pipe: it is still there (`tee` fails with `EAGAIN`), has left data
/// (`tee` copies a byte), or has come and gone (`POLLHUP`).
fn has_had_writer(reader: &File) -> io::Result<bool> {
    let (_other_end, sink) = io::pipe()?;
    // SAFETY: no memory is involved. The call takes nothing, and returns 0 only for an empty pipe without
    // writers.
    let copied = unsafe { libc::tee(reader.as_raw_fd(), sink.as_raw_fd(), 1, libc::SPLICE_F_NONBLOCK) };
    Ok(copied != 0 || streams::events(reader, 0) != 0)
}
