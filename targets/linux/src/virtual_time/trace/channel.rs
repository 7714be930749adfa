//! Channels: Unix socket pairs that stand in for simulated descriptors, such as TCP sockets and timerfds.
//!
//! The program has one end, and the supervisor (its tracer) has the other. So the kernel still does `read`,
//! `write`, `epoll`, `dup` and `fork` for the descriptor, and reports when its last copy is closed.
//!
//! The supervisor controls what `poll` reports in two ways. A *token* is a byte that it sends only to make
//! the program's end readable. *Filler* is data that it writes through a copy of the program's end, and
//! leaves unread, to make that end unwritable.
#![expect(unsafe_code, reason = "send(2), recv(2), setsockopt(2)")]

use super::system_call::SystemCall;
use super::tracee::{Tracee, borrow};
use super::vdso::SCRATCH;
use crate::sys::{byte_count, checked};
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::rc::{Rc, Weak};

/// The size of the buffer in each direction: the usual default, which the settings of this machine must not
/// change.
const BUFFER: usize = 212_992;
/// A Unix socket is not writable while it has used more than a quarter of its buffer.
static FILLER: [u8; BUFFER / 4] = [0; BUFFER / 4];

/// The supervisor's side of such a descriptor.
#[derive(Debug)]
pub struct Channel {
    /// `None` after it was closed.
    pub end: Option<UnixStream>,
    /// The inode number of the program's end.
    pub inode: u64,
    /// Whether it has been too full for what has arrived.
    pub awaits_room: bool,
    holder: Holder,
    /// How many bytes of [`FILLER`] precede what the program writes.
    filler: usize,
    /// Whether the direction towards the program is shut down.
    pub has_ended_stream: bool,
    /// Whether the direction from the program is shut down.
    pub has_ended_writes: bool,
}

/// The process and the descriptor by which the program has used its end last.
#[derive(Debug)]
struct Holder {
    process: Weak<OwnedFd>,
    number: i32,
}

/// Sends on a socket without waiting, and without `SIGPIPE`.
pub fn send(socket: &impl AsRawFd, bytes: &[u8]) -> io::Result<usize> {
    send_with(socket, bytes, 0)
}

fn send_with(socket: &impl AsRawFd, bytes: &[u8], flags: i32) -> io::Result<usize> {
    let flags = flags | libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: the pointer and the length are those of the slice.
    byte_count(unsafe { libc::send(socket.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), flags) })
}

/// Receives from a socket without waiting.
pub fn receive(socket: &impl AsRawFd, buffer: &mut [u8]) -> io::Result<usize> {
    // SAFETY: the pointer and the length are those of the slice.
    byte_count(unsafe {
        libc::recv(socket.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), libc::MSG_DONTWAIT)
    })
}

/// Sets an option of the level `SOL_SOCKET`, or returns the error number.
pub fn set_option(socket: &impl AsRawFd, name: i32, value: &[u8]) -> Result<(), i32> {
    let socket = socket.as_raw_fd();
    let length = value.len() as u32;
    // SAFETY: the pointer and the length are those of the slice.
    let result = unsafe { libc::setsockopt(socket, libc::SOL_SOCKET, name, value.as_ptr().cast(), length) };
    checked(result).map_err(|error| error.raw_os_error().unwrap_or(libc::EINVAL))
}

/// Sets how much an end may have written, as far as [`FILLER`] still fits and blocks it.
pub fn set_buffer(socket: &impl AsRawFd, size: usize) {
    // The kernel doubles it.
    let _never =
        set_option(socket, libc::SO_SNDBUF, &(size.clamp(FILLER.len(), BUFFER) as i32 / 2).to_ne_bytes());
}

impl Channel {
    /// Executes a call of a thread as one that opens a channel, with `SOCK_NONBLOCK` and `SOCK_CLOEXEC` as
    /// `flags`. Returns it with its number in the program, or the error number for the program. The outer
    /// error is one of the supervisor.
    pub fn open(
        tracee: Tracee,
        process: &Rc<OwnedFd>,
        call: &SystemCall,
        flags: i32,
    ) -> io::Result<Result<(Channel, i32), i32>> {
        let pair = [libc::AF_UNIX as u64, (libc::SOCK_STREAM | flags) as u64, 0, SCRATCH];
        if let error @ ..0 = call.precede_with(libc::SYS_socketpair, &pair) {
            return Ok(Err(-error as i32));
        }

        let [kept, taken] = [0, 4].map(|offset| tracee.integer(SCRATCH + offset).unwrap_or_default() as i32);
        let of_program = File::from(borrow(process, kept)?);
        let end = borrow(process, taken)?;
        call.substitute(libc::SYS_close, &[taken as u64]);

        set_buffer(&of_program, BUFFER);
        set_buffer(&end, BUFFER);
        let inode = of_program.metadata()?.ino();
        let holder = Holder { process: Rc::downgrade(process), number: kept };
        let channel = Channel {
            end: Some(end.into()),
            inode,
            holder,
            filler: 0,
            awaits_room: false,
            has_ended_stream: false,
            has_ended_writes: false,
        };
        Ok(Ok((channel, kept)))
    }

    /// Returns whether programs have closed all copies of their end.
    pub fn is_abandoned(&self) -> bool {
        self.end.as_ref().is_none_or(|end| super::streams::events(end, 0) & libc::POLLHUP != 0)
    }

    /// Records by which descriptor the program uses its end.
    pub fn seen_as(&mut self, process: &Rc<OwnedFd>, number: i32) {
        self.holder = Holder { process: Rc::downgrade(process), number };
    }

    /// Returns a copy of the program's end, if the descriptor by which it was last used still refers to it.
    /// The copy must be dropped soon, or the supervisor would not notice when the program closes its end.
    pub fn of_program(&self) -> Option<File> {
        let file = File::from(borrow(&*self.holder.process.upgrade()?, self.holder.number).ok()?);
        (file.metadata().ok()?.ino() == self.inode).then_some(file)
    }

    /// Passes on as many bytes as fit. Returns how many are gone, which are all if the program reads no more.
    pub fn send(&self, bytes: &[u8]) -> usize {
        match self.end.as_ref().map(|end| send(end, bytes)) {
            Some(Ok(sent)) => sent,
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Some(Err(_)) | None => bytes.len(),
        }
    }

    /// Like [`Channel::send`], for a byte with `MSG_OOB`. Before Linux 5.15 it becomes an ordinary one.
    pub fn send_urgent(&self, byte: u8) -> usize {
        let sent = self.end.as_ref().and_then(|end| send_with(end, &[byte], libc::MSG_OOB).ok());
        sent.unwrap_or_else(|| self.send(&[byte]))
    }

    /// Returns how many bytes the program has written that the supervisor has not read yet.
    pub fn written(&self) -> usize {
        self.end.as_ref().map_or(0, super::streams::unread).saturating_sub(self.filler)
    }

    /// Makes the program's end readable until it has taken one more token.
    pub fn add_token(&self) {
        self.send(&[0]);
    }

    /// Lets the program read the end of the stream. Returns whether that is new.
    pub fn end_stream(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.has_ended_stream, true);
        if is_new && let Some(end) = &self.end {
            let _closed = end.shutdown(Shutdown::Write);
        }
        is_new
    }

    /// Shuts down the direction from the program, so that its writes fail.
    pub fn end_writes(&mut self) {
        // To cause an error, `close` needs a byte of filler, which cannot be written after the shutdown.
        self.fill(1);
        self.has_ended_writes = true;
        if let Some(end) = &self.end {
            let _closed = end.shutdown(Shutdown::Read);
        }
    }

    /// Returns whether `POLLHUP` means that the program has closed its end. The end of both directions looks
    /// the same.
    pub fn reports_close(&self) -> bool {
        !(self.has_ended_stream && self.has_ended_writes)
    }

    /// Makes the program's end unwritable.
    pub fn block_writes(&mut self) {
        self.fill(FILLER.len());
    }

    fn fill(&mut self, length: usize) {
        self.filler += self.of_program().and_then(|end| send(&end, &FILLER[..length]).ok()).unwrap_or(0);
    }

    /// Undoes [`Channel::block_writes`].
    pub fn allow_writes(&mut self) {
        let mut filler = vec![0; std::mem::take(&mut self.filler)];
        if !filler.is_empty()
            && let Some(end) = &self.end
        {
            let _closed = receive(end, &mut filler);
        }
    }

    /// Closes the supervisor's end. `poll` reports that to the program, with or without an error.
    pub fn close(&mut self, has_failed: bool) {
        // The program gets `ECONNRESET` if the supervisor's end is closed with unread data, such as filler.
        if has_failed {
            self.fill(1);
        } else {
            self.allow_writes();
        }
        self.end = None;
        self.has_ended_stream = true;
        self.has_ended_writes = true;
    }
}

/// Takes what [`Channel::add_token`] has added from the program's end. Returns whether there was one.
pub fn take_token(of_program: &impl AsRawFd) -> bool {
    receive(of_program, &mut [0]).is_ok_and(|count| count == 1)
}
