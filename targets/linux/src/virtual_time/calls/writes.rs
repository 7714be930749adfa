//! The calls that write to a descriptor of any kind.
//!
//! [`write_any`] dispatches on the kind of the descriptor. A blocking write to a pipe or a Unix socket must
//! not block in the kernel. So it is executed with `O_NONBLOCK`, and the supervisor writes the remaining
//! bytes through its copy of the descriptor whenever there is room.

use super::files::changes::{self, FileWrite};
use super::files::paths::path_of;
use super::transfer::{Transfer, without_blocking};
use super::{Call, Outcome, Step, number_of, require, signal_files, sockets, terminals};
use crate::log_file;
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::schedule::timers::TimerId;
use crate::virtual_time::trace::{channel, streams};
use libc::POLLOUT;
use std::fs::File;
use std::io::{self, IsTerminal, Seek, SeekFrom, Write};
use std::path::Path;

pub fn write(call: &mut Call<'_>, number: i32, buffer: u64, length: u64) -> Outcome {
    let transfer = Transfer::new(call, number, vec![[buffer, length]])?;
    write_any(call, &transfer, None, 0)
}

pub fn writev(call: &mut Call<'_>, number: i32, buffers: u64, count: u64) -> Outcome {
    pwritev2(call, number, buffers, count, -1, 0, 0)
}

pub fn pwrite64(call: &mut Call<'_>, number: i32, buffer: u64, length: u64, offset: u64) -> Outcome {
    let transfer = Transfer::new(call, number, vec![[buffer, length]])?;
    write_any(call, &transfer, Some(offset), 0)
}

pub fn pwritev(call: &mut Call<'_>, number: i32, buffers: u64, count: u64, offset: i64) -> Outcome {
    require(offset >= 0, libc::EINVAL)?;
    pwritev2(call, number, buffers, count, offset, 0, 0)
}

pub fn pwritev2(
    call: &mut Call<'_>,
    number: i32,
    buffers: u64,
    count: u64,
    offset: i64,
    _high: u64,
    options: i32,
) -> Outcome {
    let transfer = Transfer::of_vector(call, number, buffers, count)?.with_options(options);
    let offset = if offset == -1 { None } else { Some(offset as u64) };
    write_any(call, &transfer, offset, options)
}

pub fn sendto(
    call: &mut Call<'_>,
    number: i32,
    buffer: u64,
    length: u64,
    flags: i32,
    name: u64,
    name_length: u64,
) -> Outcome {
    let transfer =
        Transfer::new(call, number, vec![[buffer, length]])?.on_socket(flags, [name, name_length])?;
    write_any(call, &transfer, None, 0)
}

pub fn sendmsg(call: &mut Call<'_>, number: i32, message: u64, flags: i32) -> Outcome {
    let transfer = Transfer::of_message(call, number, message, flags)?;
    write_any(call, &transfer, None, 0)
}

fn write_any(call: &mut Call<'_>, transfer: &Transfer, offset: Option<u64>, options: i32) -> Outcome {
    if call.reaches_text(transfer) {
        return Ok(Step::Wait(Waiting::Printing));
    }
    call.waited.take_if(|waited| matches!(waited, Waiting::Printing));
    limit_printing(call, transfer)?;

    let file = &*transfer.descriptor;
    match file.kind {
        Kind::File => {
            if call.shared.files.assertions.has(file.id) {
                let mut done = 0;
                while done < transfer.length() {
                    let piece = transfer.gather(call, done)?;
                    let now = call.shared.network.now;
                    call.shared.files.assertions.note_write(file.id, call.thread.leader.0, &piece, now);
                    done += piece.len();
                }
            }
            let write = FileWrite { file, offset, length: transfer.length() as u64, options };
            changes::write(call, &write, transfer)
        }
        _ if offset.is_some() => Ok(Step::Execute),
        Kind::Directory | Kind::Random => Ok(Step::Execute),
        Kind::Socket => {
            if let Some(id) = call.socket_of(transfer) {
                return sockets::transfers::send(call, id, transfer);
            }
            call.stay_inside(transfer.name)?;
            let is_timer = call.scheduler.find_timer(TimerId::File(file.id.inode)).is_some();
            require(!is_timer && signal_files::refresh(call, file).is_none(), libc::EINVAL)?;
            write_stream(call, transfer)
        }
        Kind::Device if file.file.is_terminal() => terminals::write(call, transfer),
        // Only a named pipe has times.
        Kind::Pipe if call.machine.has_named_pipes && call.shared.files.appearances.has_times(file.id) => {
            let now = call.file_time();
            call.shared.files.appearances.modify(file.id, now);
            write_stream(call, transfer)
        }
        Kind::Device | Kind::Pipe | Kind::Other => write_stream(call, transfer),
    }
}

/// Makes a write to a standard stream or a pipe cost virtual time, so that a thread which prints without a
/// pause cannot keep time from passing (`schedule/printing.rs`). Client programs and the commands in
/// containers write their log files themselves, so logs that are too large are shortened here.
fn limit_printing(call: &mut Call<'_>, transfer: &Transfer) -> Result<(), i32> {
    /// What a write that may not wait is taken to move, at most.
    const PIPE_CAPACITY: usize = 64 << 10;

    let file = &*transfer.descriptor;
    let is_standard_stream = [libc::STDOUT_FILENO, libc::STDERR_FILENO].contains(&transfer.number);
    let is_printing = file.kind == Kind::Pipe || (is_standard_stream && file.kind != Kind::Socket);
    // The first process of a machine is Tribunal's own.
    let is_tribunal = call.thread.leader == call.scheduler.first;
    if !is_printing || is_tribunal || !call.machine.profile.has_network || call.waited.is_some() {
        return Ok(());
    }
    let length = transfer.length();
    let moved = if length <= PIPE_CAPACITY || transfer.may_wait() { length } else { PIPE_CAPACITY };
    call.thread.printing.charge(call.scheduler.clocks.monotonic, moved);

    if file.kind == Kind::File {
        limit_log(&file.file).map_err(|error| call.give_up("shorten a log", &error))?;
    }
    Ok(())
}

/// Shortens a file if it is a log and too large.
fn limit_log(mut file: &File) -> io::Result<()> {
    let path = path_of(file);
    if log_file::is_too_large(&path) && path.read_link().is_ok_and(|name| is_log(&name)) {
        log_file::shorten(&path)?;
        // A command does not append. It shares its offset with this copy of its descriptor.
        file.seek(SeekFrom::End(0))?;
    }
    Ok(())
}

/// Returns whether a file is the log of client programs, or of a command in a container.
fn is_log(file: &Path) -> bool {
    file.ends_with("client.log") || file.with_file_name("").ends_with("commands")
}

/// Writes to a pipe, a socket or the like. The kernel takes what fits, with the control messages, and the
/// supervisor adds the rest.
pub(super) fn write_stream(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    let descriptor = &*transfer.descriptor;
    let mut done = call.done();
    if done == 0 {
        let fits = descriptor.kind == Kind::Pipe
            && transfer.length() <= libc::PIPE_BUF
            && descriptor.is_ready(POLLOUT);
        if fits || !transfer.may_wait() {
            return Ok(Step::Execute);
        }
        match call.execute_without_blocking(&[descriptor]) {
            None => return transfer.wait_for_room(call),
            Some(first @ 1..) if (first as usize) < transfer.length() && descriptor.kind != Kind::Other => {
                done = first as usize
            }
            Some(_) => return Ok(Step::Execute),
        }
        call.system_call.enter_again();
    }
    write_rest(call, transfer, done)
}

/// Lets the supervisor write the bytes from `done` on.
pub(super) fn write_rest(call: &mut Call<'_>, transfer: &Transfer, mut done: usize) -> Outcome {
    let descriptor = &*transfer.descriptor;
    while done < transfer.length() {
        let written = transfer.gather(call, done).and_then(|piece| match descriptor.kind {
            Kind::Socket => channel::send(&descriptor.file, &piece).map_err(number_of),
            // The pipe has no reader. Writing would raise `SIGPIPE` in the supervisor, but the program must
            // get it.
            Kind::Pipe if streams::events(&descriptor.file, 0) & libc::POLLERR != 0 => {
                call.tracee.signal_thread(call.thread.leader, libc::SIGPIPE);
                Err(libc::EPIPE)
            }
            _ => without_blocking(&[descriptor], || (&descriptor.file).write(&piece)).map_err(number_of),
        });
        match written {
            Ok(length @ 1..) => done += length,
            Err(libc::EAGAIN) => return transfer.wait(call, POLLOUT, done),
            Err(error) if done == 0 => return Err(error),
            _ => break,
        }
    }
    Ok(Step::Return(done as i64))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prints the last line of a file of this length as a command does, limits the file, and prints another
    /// line. Returns the length of the file then.
    fn length_after_printing(path: &Path, length: u64) -> u64 {
        let mut printed = File::create(path).unwrap();
        printed.seek(SeekFrom::Start(length - 5)).unwrap();
        printed.write_all(b"last\n").unwrap();
        limit_log(&printed.try_clone().unwrap()).unwrap();
        printed.write_all(b"next\n").unwrap();
        assert_eq!(log_file::tail(path, 10).unwrap(), b"last\nnext\n");
        printed.metadata().unwrap().len()
    }

    #[test]
    fn the_log_of_a_command_in_a_container_is_shortened_but_no_other_file() {
        use log_file::{HEAD, LIMIT, LOG_GAP, TAIL};

        let node = tempfile::tempdir().unwrap();
        std::fs::create_dir(node.path().join("commands")).unwrap();
        let log = node.path().join("commands/1.log");
        assert_eq!(length_after_printing(&log, LIMIT), LIMIT + 5);
        assert_eq!(length_after_printing(&log, LIMIT + 1), HEAD + LOG_GAP.len() as u64 + TAIL + 5);
        assert_eq!(length_after_printing(&node.path().join("dump.sql"), LIMIT + 1), LIMIT + 6);
    }
}
