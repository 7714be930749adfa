//! The pipes to the standard streams of a sandbox. The supervisor never waits for them.
#![expect(unsafe_code, reason = "poll(2), fcntl(2)")]

use crate::virtual_time::Output;
use libc::pollfd;
use std::collections::VecDeque;
use std::io::{self, PipeReader, PipeWriter, Read, Write, pipe};
use std::os::fd::{AsRawFd, OwnedFd};

/// The capacity of the pipes for output. A program that fills one has to wait for the next look of the supervisor.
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

pub fn has_data(descriptor: &impl AsRawFd) -> bool {
    let mut polled = [readable(descriptor)];
    poll(&mut polled);
    polled[0].revents & libc::POLLIN != 0
}

/// Calls fcntl(2) with a command that takes a number.
pub fn control(descriptor: &impl AsRawFd, command: i32, argument: i32) -> i32 {
    // SAFETY: no memory is involved.
    unsafe { libc::fcntl(descriptor.as_raw_fd(), command, argument) }
}

impl Streams {
    /// Returns the streams, and their ends for the program.
    pub fn new() -> io::Result<(Streams, [OwnedFd; 3])> {
        let ((stdin, input), (output, stdout), (errors, stderr)) = (pipe()?, pipe()?, pipe()?);
        control(&input, libc::F_SETFL, libc::O_NONBLOCK);
        for pipe in [&output, &errors] {
            control(pipe, libc::F_SETFL, libc::O_NONBLOCK);
            control(pipe, libc::F_SETPIPE_SZ, CAPACITY as i32);
        }
        let (unsent, outputs, buffer) = (VecDeque::new(), [output, errors], vec![0; CAPACITY]);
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
        if let Some(input) = self.input.as_mut().filter(|_| !self.unsent.is_empty()) {
            let written = input.write(self.unsent.make_contiguous());
            self.unsent.drain(..written.unwrap_or(0));
        }
        self.input.take_if(|_| self.is_closing && self.unsent.is_empty());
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
