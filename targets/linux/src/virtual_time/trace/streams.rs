//! The pipes to the standard streams of a sandbox, and thin wrappers around `poll`, `epoll`, `fcntl` and
//! socket queries.
//!
//! The supervisor must never block. So its ends of the pipes are non-blocking, and input that does not fit
//! into its pipe is buffered.
#![expect(unsafe_code, reason = "poll(2), epoll(7), fcntl(2), ioctl(2)")]

use crate::sys::{checked, owned};
use crate::virtual_time::Output;
use libc::pollfd;
use std::collections::VecDeque;
use std::io::{self, PipeReader, PipeWriter, Read, Write, pipe};
use std::os::fd::{AsRawFd, OwnedFd};

/// The capacity of the output pipes. A program that fills one blocks until the supervisor next reads it.
const CAPACITY: usize = 256 << 10;

#[derive(Debug)]
pub struct Streams {
    input: Option<PipeWriter>,
    /// What the pipe could not take yet.
    unsent: VecDeque<u8>,
    is_closing: bool,
    /// Standard output and error.
    outputs: [PipeReader; 2],
    buffer: Vec<u8>,
}

/// Sets `revents` of each descriptor, without waiting.
pub fn poll(descriptors: &mut [pollfd]) {
    // SAFETY: the pointer and the length are those of the slice.
    while unsafe { libc::poll(descriptors.as_mut_ptr(), descriptors.len() as libc::nfds_t, 0) } < 0
        && io::Error::last_os_error().kind() == io::ErrorKind::Interrupted
    {}
}

fn readable(descriptor: &impl AsRawFd) -> pollfd {
    pollfd { fd: descriptor.as_raw_fd(), events: libc::POLLIN, revents: 0 }
}

/// Returns which of these events a descriptor has, and its errors.
pub fn events(descriptor: &impl AsRawFd, events: i16) -> i16 {
    let mut polled = [pollfd { events, ..readable(descriptor) }];
    poll(&mut polled);
    polled[0].revents
}

pub fn has_data(descriptor: &impl AsRawFd) -> bool {
    events(descriptor, libc::POLLIN) & libc::POLLIN != 0
}

/// Returns an option of a socket that has at most two words, such as a `timeval`; zeros for other
/// descriptors.
pub fn socket_option(socket: &impl AsRawFd, name: i32) -> [u64; 2] {
    let mut value = [0u64; 2];
    let mut length = 16;
    // SAFETY: the pointer and the length are those of `value`.
    unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            name,
            value.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    value
}

/// Returns whether a socket has bytes to read, as opposed to only its end.
pub fn has_unread(socket: &impl AsRawFd) -> bool {
    unread(socket) > 0
}

pub fn unread(socket: &impl AsRawFd) -> usize {
    let mut count: libc::c_int = 0;
    // SAFETY: the request writes one integer.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::FIONREAD, &raw mut count) };
    count as usize
}

/// An edge-triggered epoll instance, which reports the changes of many descriptors.
#[derive(Debug)]
pub struct Epoll(OwnedFd);

impl Epoll {
    pub fn new() -> io::Result<Epoll> {
        // SAFETY: the call has no pointers, and nothing else owns a new descriptor.
        unsafe { owned(libc::epoll_create1(libc::EPOLL_CLOEXEC)) }.map(Epoll)
    }

    /// Returns what to poll to learn whether there are events.
    pub fn polled(&self) -> pollfd {
        readable(&self.0)
    }

    /// Watches a descriptor for input until it is closed.
    pub fn add(&self, descriptor: &impl AsRawFd, id: u64) -> io::Result<()> {
        self.control(libc::EPOLL_CTL_ADD, descriptor, id, libc::EPOLLIN)
    }

    /// Also watches an added descriptor for room to write. Each read at the other end then causes an event.
    pub fn await_room(&self, descriptor: &impl AsRawFd, id: u64) {
        let _closed = self.control(libc::EPOLL_CTL_MOD, descriptor, id, libc::EPOLLIN | libc::EPOLLOUT);
    }

    fn control(&self, operation: i32, descriptor: &impl AsRawFd, id: u64, events: i32) -> io::Result<()> {
        let mut event = libc::epoll_event { events: (events | libc::EPOLLET) as u32, u64: id };
        // SAFETY: the event is live.
        checked(unsafe {
            libc::epoll_ctl(self.0.as_raw_fd(), operation, descriptor.as_raw_fd(), &raw mut event)
        })
    }

    /// Returns the ids of the descriptors that have changed, in ascending order, with their events. It does
    /// not wait.
    pub fn events(&self) -> Vec<(u64, i32)> {
        const BATCH: usize = 64;
        let mut all = Vec::new();
        let mut batch = [libc::epoll_event { events: 0, u64: 0 }; BATCH];
        loop {
            // SAFETY: the pointer and the length are those of the array.
            let count = unsafe { libc::epoll_wait(self.0.as_raw_fd(), batch.as_mut_ptr(), BATCH as i32, 0) }
                .max(0) as usize;
            all.extend(batch[..count].iter().map(|event| (event.u64, event.events as i32)));
            if count < BATCH {
                all.sort_unstable();
                return all;
            }
        }
    }
}

/// Calls fcntl(2) with a command that takes a number.
pub fn control(descriptor: &impl AsRawFd, command: i32, argument: i32) -> i32 {
    // SAFETY: no memory is involved.
    unsafe { libc::fcntl(descriptor.as_raw_fd(), command, argument) }
}

impl Streams {
    /// Returns the streams, and their ends for the program.
    pub fn new() -> io::Result<(Streams, [OwnedFd; 3])> {
        let (stdin, input) = pipe()?;
        let (output, stdout) = pipe()?;
        let (errors, stderr) = pipe()?;
        control(&input, libc::F_SETFL, libc::O_NONBLOCK);
        for pipe in [&output, &errors] {
            control(pipe, libc::F_SETFL, libc::O_NONBLOCK);
            control(pipe, libc::F_SETPIPE_SZ, CAPACITY as i32);
        }
        let unsent = VecDeque::new();
        let outputs = [output, errors];
        let buffer = vec![0; CAPACITY];
        Ok((
            Streams { input: Some(input), unsent, is_closing: false, outputs, buffer },
            [stdin.into(), stdout.into(), stderr.into()],
        ))
    }

    pub fn write(&mut self, bytes: &[u8]) {
        self.unsent.extend(bytes);
    }

    pub fn close_input(&mut self) {
        self.is_closing = true;
    }

    /// Passes on as much input as the pipe takes.
    pub fn flush(&mut self) {
        if let Some(input) = &mut self.input
            && !self.unsent.is_empty()
        {
            let written = input.write(self.unsent.make_contiguous());
            self.unsent.drain(..written.unwrap_or(0));
        }
        if self.is_closing && self.unsent.is_empty() {
            self.input = None;
        }
    }

    /// Returns what to poll to learn whether there is output.
    pub fn polled(&self) -> [pollfd; 2] {
        self.outputs.each_ref().map(readable)
    }

    /// Reads the pipes that are `chosen`. Returns whether one had data.
    pub fn collect(&mut self, chosen: [bool; 2], output: &mut Output) -> bool {
        let mut has_read = false;
        for ((pipe, sink), is_chosen) in
            self.outputs.iter_mut().zip([&mut output.data, &mut output.errors]).zip(chosen)
        {
            let length = if is_chosen { pipe.read(&mut self.buffer).unwrap_or(0) } else { 0 };
            sink.extend_from_slice(&self.buffer[..length]);
            has_read |= length > 0;
        }
        has_read
    }
}
