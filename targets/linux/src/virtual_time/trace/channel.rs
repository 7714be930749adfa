//! A descriptor of a program behind which the supervisor stands: one end of a pair of Unix sockets.
//!
//! So the kernel does `read`, `write`, `epoll`, `dup` and `fork` for it, and reports when its last copy is closed.
#![expect(unsafe_code, reason = "send(2), recv(2), setsockopt(2)")]

use super::system_call::SystemCall;
use super::tracee::{Tracee, borrow};
use super::vdso::SCRATCH;
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::rc::{Rc, Weak};

/// The size of the buffer in each direction: the usual default, which the settings of this machine must not change.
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
    /// The process and the number by which the program has used its end last.
    holder: (Weak<OwnedFd>, i32),
    /// How many bytes of [`FILLER`] precede what the program writes.
    filler: usize,
    has_ended_stream: bool,
}

/// Sends on a socket without waiting, and without `SIGPIPE`.
pub fn send(socket: &impl AsRawFd, bytes: &[u8]) -> io::Result<usize> {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: the pointer and the length are those of the slice.
    let sent = unsafe { libc::send(socket.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), flags) };
    usize::try_from(sent).map_err(|_| io::Error::last_os_error())
}

/// Receives from a socket without waiting.
pub fn receive(socket: &impl AsRawFd, buffer: &mut [u8]) -> io::Result<usize> {
    // SAFETY: the pointer and the length are those of the slice.
    let received = unsafe {
        libc::recv(socket.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), libc::MSG_DONTWAIT)
    };
    usize::try_from(received).map_err(|_| io::Error::last_os_error())
}

fn set_buffer(socket: &impl AsRawFd) {
    // The kernel doubles it.
    let size = BUFFER as i32 / 2;
    // SAFETY: the pointer and the length are those of `size`.
    unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_SNDBUF, (&raw const size).cast(), 4)
    };
}

impl Channel {
    /// Executes a call of a thread as one that opens a channel, with `SOCK_NONBLOCK` and `SOCK_CLOEXEC` as `flags`. Returns it with
    /// its number in the program, or the error number for the program. The outer error is one of the supervisor.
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
        let (of_program, end) = (File::from(borrow(process, kept)?), borrow(process, taken)?);
        call.substitute(libc::SYS_close, &[taken as u64]);

        set_buffer(&of_program);
        set_buffer(&end);
        let (inode, holder) = (of_program.metadata()?.ino(), (Rc::downgrade(process), kept));
        Ok(Ok((Channel { end: Some(end.into()), inode, holder, filler: 0, has_ended_stream: false }, kept)))
    }

    /// Returns whether programs have closed all copies of their end.
    pub fn is_abandoned(&self) -> bool {
        self.end.as_ref().is_none_or(|end| super::streams::events(end, 0) & libc::POLLHUP != 0)
    }

    /// Records by which descriptor the program uses its end.
    pub fn seen_as(&mut self, process: &Rc<OwnedFd>, number: i32) {
        self.holder = (Rc::downgrade(process), number);
    }

    /// Returns a copy of the program's end, if it is still where it was. A copy that is kept would hide that it is closed.
    pub fn of_program(&self) -> Option<File> {
        let file = File::from(borrow(&*self.holder.0.upgrade()?, self.holder.1).ok()?);
        file.metadata().is_ok_and(|metadata| metadata.ino() == self.inode).then_some(file)
    }

    /// Passes on as many bytes as fit. Returns how many are gone, which are all if the program reads no more.
    pub fn send(&self, bytes: &[u8]) -> usize {
        match self.end.as_ref().map(|end| send(end, bytes)) {
            Some(Ok(sent)) => sent,
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Some(Err(_)) | None => bytes.len(),
        }
    }

    /// Makes the program's end readable until it has taken one more token.
    pub fn add_token(&self) {
        self.send(&[0]);
    }

    /// Lets the program read the end of the stream. Returns whether that is new.
    pub fn end_stream(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.has_ended_stream, true);
        let _closed = self.end.as_ref().filter(|_| is_new).map(|end| end.shutdown(Shutdown::Write));
        is_new
    }

    /// Makes the program's end unwritable.
    pub fn block_writes(&mut self) {
        self.filler += self.of_program().and_then(|end| send(&end, &FILLER).ok()).unwrap_or(0);
    }

    /// Undoes [`Channel::block_writes`].
    pub fn allow_writes(&mut self) {
        let mut filler = vec![0; std::mem::take(&mut self.filler)];
        let _closed = self.end.as_ref().filter(|_| !filler.is_empty()).map(|end| receive(end, &mut filler));
    }

    /// Closes the supervisor's end, so that `poll` reports an error to the program.
    pub fn fail(&mut self) {
        // The kernel does that if data is unread.
        let _shut_down = self.of_program().map(|end| send(&end, &[0]));
        self.end = None;
    }
}

/// Takes what [`Channel::add_token`] has added from the program's end. Returns whether there was one.
pub fn take_token(of_program: &impl AsRawFd) -> bool {
    receive(of_program, &mut [0]).is_ok_and(|count| count == 1)
}
