//! What the calls that read and write have in common: their buffers, and their waits.
//!
//! A [`Transfer`] is the common form of the arguments of `read`, `readv`, `recvmsg`, their writing
//! counterparts and the like. A blocking call may move its bytes in several attempts, with waits in virtual
//! time between them. `done` is the number of bytes that earlier attempts have moved.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::schedule::descriptors::{Descriptor, Kind, Watched};
use crate::virtual_time::schedule::thread::{Resource, Waiting};
use crate::virtual_time::trace::streams;
use std::rc::Rc;

/// The most buffers of one call: `IOV_MAX`.
pub const MAX_BUFFERS: u64 = 1_024;
/// How many bytes the supervisor moves at once.
pub const PIECE: usize = 128 << 10;

/// The arguments of a call that reads or writes, in whichever form it has them.
pub struct Transfer {
    pub number: i32,
    pub descriptor: Rc<Descriptor>,
    /// The address and the length of each buffer.
    pub buffers: Vec<[u64; 2]>,
    /// The flags `MSG_…`.
    pub flags: i32,
    /// Two words: the pointer to the peer's `sockaddr`, and its length. For a call that receives, the second
    /// word is a pointer to the length.
    pub name: [u64; 2],
    /// Where its `msghdr` is, if it has one.
    pub message: Option<u64>,
    /// The address and the length of its control messages.
    pub control: [u64; 2],
}

impl Transfer {
    pub fn new(call: &mut Call<'_>, number: i32, buffers: Vec<[u64; 2]>) -> Result<Transfer, i32> {
        // A call keeps its file, also if another thread closes the descriptor.
        let descriptor = match &call.waited {
            Some(Waiting::Transfer {
                watched: Watched { number: awaited, descriptor: Some(kept), .. },
                ..
            }) if *awaited == number => Rc::clone(kept),
            _ => call.descriptor(number)?,
        };
        Ok(Transfer { number, descriptor, buffers, flags: 0, name: [0, 0], message: None, control: [0, 0] })
    }

    /// Returns the transfer of a call with `count` `iovec`s at an address.
    pub fn of_vector(call: &mut Call<'_>, number: i32, address: u64, count: u64) -> Result<Transfer, i32> {
        require(count <= MAX_BUFFERS, libc::EINVAL)?;
        let mut bytes = vec![[[0; 8]; 2]; count as usize];
        require(call.tracee.read(address, bytes.as_flattened_mut().as_flattened_mut()), libc::EFAULT)?;
        Transfer::new(call, number, bytes.into_iter().map(|pair| pair.map(u64::from_ne_bytes)).collect())
    }

    /// Returns the transfer of a call with a `msghdr`.
    pub fn of_message(call: &mut Call<'_>, number: i32, message: u64, flags: i32) -> Result<Transfer, i32> {
        let [name, length, buffers, count, control @ ..]: [u64; 6] = call.words(message)?;
        require(count <= MAX_BUFFERS, libc::EMSGSIZE)?;
        let transfer = Transfer::of_vector(call, number, buffers, count)?;
        Transfer { message: Some(message), control, ..transfer }.on_socket(flags, [name, length])
    }

    pub fn on_socket(self, flags: i32, name: [u64; 2]) -> Result<Transfer, i32> {
        require(self.descriptor.kind == Kind::Socket, libc::ENOTSOCK)?;
        Ok(Transfer { flags, name, ..self })
    }

    /// Takes over the flags `RWF_…` that concern waiting.
    pub fn with_options(self, options: i32) -> Transfer {
        Transfer { flags: if options & libc::RWF_NOWAIT == 0 { 0 } else { libc::MSG_DONTWAIT }, ..self }
    }

    pub fn has(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }

    pub fn length(&self) -> usize {
        self.buffers.iter().fold(0u64, |sum, [_, length]| sum.saturating_add(*length)).min(i32::MAX as u64)
            as usize
    }

    /// Returns the addresses and lengths of the pieces of memory that have the bytes from `skipped` on, at
    /// most `limit` of them.
    fn pieces(&self, mut skipped: usize, mut limit: usize) -> impl Iterator<Item = (u64, usize)> {
        self.buffers.iter().filter_map(move |[address, length]| {
            let begin = skipped.min(*length as usize);
            let length = (*length as usize - begin).min(limit);
            skipped -= begin;
            limit -= length;
            if length > 0 { Some((address.wrapping_add(begin as u64), length)) } else { None }
        })
    }

    /// Copies up to [`PIECE`] bytes out of the program's buffers, after the first `skipped` bytes.
    pub fn gather(&self, call: &Call<'_>, skipped: usize) -> Result<Vec<u8>, i32> {
        let mut bytes = vec![0; (self.length() - skipped).min(PIECE)];
        let length = bytes.len();
        let mut rest = &mut bytes[..];
        for (address, length) in self.pieces(skipped, length) {
            require(
                call.tracee.read(address, rest.split_off_mut(..length).unwrap_or_default()),
                libc::EFAULT,
            )?;
        }
        Ok(bytes)
    }

    /// Copies `bytes` into the program's buffers, after the first `skipped` bytes.
    pub fn scatter(&self, call: &Call<'_>, skipped: usize, mut bytes: &[u8]) -> Result<(), i32> {
        for (address, length) in self.pieces(skipped, bytes.len()) {
            call.write(address, bytes.split_off(..length).unwrap_or_default())?;
        }
        Ok(())
    }

    pub fn may_wait(&self) -> bool {
        !self.has(libc::MSG_DONTWAIT) && self.descriptor.is_blocking()
    }

    /// Lets a call that has moved `done` bytes wait for these events, if it may. It ends with the time limit
    /// of its socket.
    pub fn wait(&self, call: &mut Call<'_>, events: i16, done: usize) -> Outcome {
        let watched = Watched { number: self.number, descriptor: Some(Rc::clone(&self.descriptor)), events };
        self.wait_as(call, events, done, Waiting::Transfer { watched, done })
    }

    /// Lets a call wait that the kernel would have blocked. If its descriptor is ready, the queue of another
    /// socket is full.
    pub fn wait_for_room(&self, call: &mut Call<'_>) -> Outcome {
        if self.descriptor.is_ready(libc::POLLOUT) {
            self.wait_as(call, libc::POLLOUT, 0, Waiting::Resource(Resource::Queue))
        } else {
            self.wait(call, libc::POLLOUT, 0)
        }
    }

    fn wait_as(&self, call: &mut Call<'_>, events: i16, done: usize, waiting: Waiting) -> Outcome {
        let moved = if done > 0 { Ok(Step::Return(done as i64)) } else { Err(libc::EAGAIN) };
        // At the first wait, the timeout of the socket becomes the time limit of the call.
        if matches!(call.waited, None | Some(Waiting::CrashPoint)) {
            if !self.may_wait() {
                return moved;
            }
            let name = if events == libc::POLLIN { libc::SO_RCVTIMEO } else { libc::SO_SNDTIMEO };
            let [seconds, micros] = streams::socket_option(&self.descriptor.file, name);
            let timeout = seconds.saturating_mul(SECOND).saturating_add(micros * 1_000);
            call.limit(if timeout > 0 { Some(timeout) } else { None });
        }

        if done > 0 && (call.has_expired() || call.thread.is_interrupted(0)) {
            moved
        } else {
            call.wait(waiting, libc::EAGAIN)
        }
    }
}

impl Call<'_> {
    /// Returns how much the call has moved before it waited.
    pub(super) fn done(&self) -> usize {
        if let Some(Waiting::Transfer { done, .. }) = self.waited { done } else { 0 }
    }

    /// Executes the call while these descriptors do not block. Returns its result, or `None` if it would have
    /// waited. The thread then stands at the beginning of the call again.
    pub(super) fn execute_without_blocking(&self, descriptors: &[&Descriptor]) -> Option<i64> {
        let result = without_blocking(descriptors, || self.system_call.finish());
        if result == -i64::from(libc::EAGAIN) {
            self.system_call.enter_again();
            return None;
        }
        Some(result)
    }
}

/// Does something while these descriptors do not block. No other thread runs, so none notices that.
pub fn without_blocking<T>(descriptors: &[&Descriptor], act: impl FnOnce() -> T) -> T {
    let [first, rest @ ..] = descriptors else { return act() };
    let flags = first.flags();
    streams::control(&first.file, libc::F_SETFL, flags | libc::O_NONBLOCK);
    let result = without_blocking(rest, act);
    streams::control(&first.file, libc::F_SETFL, flags);
    result
}
