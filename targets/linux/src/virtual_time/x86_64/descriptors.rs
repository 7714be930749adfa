//! The calls that wait for descriptors. The supervisor polls copies of them, and lets a call go on when one is ready.

use super::thread::{Action, Call, Thread, Watched};
use super::timers::{duration, write_duration};
use super::tracee::borrow;
use super::{Sandbox, streams};
use libc::{POLLERR, POLLHUP, POLLIN, POLLOUT, POLLPRI, pollfd};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixStream;

/// The device numbers of `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];
/// The largest number of descriptors of one call.
const MAX_DESCRIPTORS: u64 = 1 << 16;
/// How often a thread may poll in vain before it has to wait.
const FREE_POLLS: u32 = 8;
/// What the three sets of `select` wait for.
const SELECTED: [i16; 3] = [POLLIN, POLLOUT, POLLPRI];

pub fn polled(watched: &Watched) -> pollfd {
    pollfd { fd: watched.copy.as_ref().map_or(-1, AsRawFd::as_raw_fd), events: watched.events, revents: 0 }
}

/// Returns the events of each descriptor of a call.
pub fn events(call: &Call) -> Vec<i16> {
    let mut results: Vec<pollfd> = call.watched.iter().map(polled).collect();
    streams::poll(&mut results);
    let is_invalid = |watched: &Watched| watched.copy.is_none() && watched.number >= 0;
    results
        .iter()
        .zip(&call.watched)
        .map(|(it, watched)| if is_invalid(watched) { libc::POLLNVAL } else { it.revents })
        .collect()
}

fn milliseconds(timeout: u64) -> Option<u64> {
    u64::try_from(timeout as i32).ok().map(|timeout| timeout * 1_000_000)
}

impl Sandbox {
    fn watch(&mut self, thread: &Thread, call: &mut Call, number: i32, events: i16) {
        let copy = borrow(&self.process(thread.leader).handle, number);
        if let Some(error) = copy.as_ref().err().filter(|error| error.raw_os_error() != Some(libc::EBADF)) {
            self.obstacle = Some(format!("pidfd_getfd: {error}"));
        }
        call.watched.push(Watched { number, copy: copy.ok(), events });
    }

    /// Sets the time limit of a call. A thread that polls again and again without waiting gets one that is longer each time.
    pub(super) fn limit(&self, thread: &mut Thread, timeout: Option<u64>) {
        let timeout = match timeout {
            Some(0) => {
                Some(Sandbox::idle_pause(thread)).filter(|_| thread.idle_calls > FREE_POLLS).or(Some(0))
            }
            other => {
                thread.idle_calls = 0;
                other
            }
        };
        timeout.into_iter().for_each(|timeout| thread.deadline = self.after(timeout));
    }

    pub(super) fn read(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let ([number, buffer, third, fourth, ..], kind) = (call.arguments(), call.number());
        if call.is_new {
            let flags =
                [(libc::SYS_recvfrom, fourth), (libc::SYS_recvmsg, third), (libc::SYS_recvmmsg, fourth)]
                    .into_iter()
                    .find(|it| it.0 == kind);
            if call.watched.is_empty() {
                self.watch(thread, call, number as i32, POLLIN);
            }
            let Some(file) = call.watched[0].copy.take().map(File::from) else { return Action::Execute };
            let Some(metadata) = file.metadata().ok().filter(|it| !it.is_file()) else {
                return Action::Execute;
            };
            if kind == libc::SYS_read
                && metadata.file_type().is_char_device()
                && RANDOM_DEVICES.contains(&metadata.rdev())
            {
                return self.fill_randomly(thread, buffer, third);
            }
            if streams::control(&file, libc::F_GETFL, 0) & libc::O_NONBLOCK != 0
                || flags.is_some_and(|(_, flags)| flags as i32 & libc::MSG_DONTWAIT != 0)
            {
                return Action::Execute;
            }
            let socket = UnixStream::from(std::os::fd::OwnedFd::from(file));
            let timeout =
                metadata.file_type().is_socket().then(|| socket.read_timeout().ok()).flatten().flatten();
            self.limit(thread, timeout.map(|timeout| timeout.as_nanos() as u64));
            call.watched[0].copy = Some(socket.into());
        }
        match events(call)[0] != 0 || thread.is_interrupted(0) {
            true => Action::Execute,
            false if self.has_expired(thread) => Action::fail(libc::EAGAIN),
            false => Action::Wait,
        }
    }

    pub(super) fn epoll(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let ([number, _, _, timeout, mask, _], kind) = (call.arguments(), call.number());
        if call.is_new {
            self.watch(thread, call, number as i32, POLLIN);
            let timeout = if kind == libc::SYS_epoll_pwait2 {
                duration(thread.tracee, timeout, 1)
            } else {
                milliseconds(timeout)
            };
            self.limit(thread, timeout);
        }
        match events(call)[0] != 0
            || thread.is_interrupted(if kind == libc::SYS_epoll_wait { 0 } else { mask })
        {
            true => Action::Execute,
            false if self.has_expired(thread) => Action::Return(0),
            false => Action::Wait,
        }
    }

    pub(super) fn poll(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let ([address, count, timeout, mask, ..], is_ppoll) =
            (call.arguments(), call.number() == libc::SYS_ppoll);
        let mut list = vec![[0; 8]; (count as u32 as u64).min(MAX_DESCRIPTORS) as usize];
        if !thread.tracee.read(address, list.as_flattened_mut()) {
            return Action::fail(libc::EFAULT);
        }
        if call.is_new {
            for [a, b, c, d, e, f, ..] in &list {
                self.watch(thread, call, i32::from_ne_bytes([*a, *b, *c, *d]), i16::from_ne_bytes([*e, *f]));
            }
            self.limit(
                thread,
                if is_ppoll { duration(thread.tracee, timeout, 1) } else { milliseconds(timeout) },
            );
        }
        let events = events(call);
        let ready = events.iter().filter(|events| **events != 0).count();
        if let Some(action) = self.unless_ready(thread, ready, if is_ppoll { mask } else { 0 }) {
            return action;
        }
        list.iter_mut()
            .zip(events)
            .for_each(|(entry, events)| entry[6..].copy_from_slice(&events.to_ne_bytes()));
        thread.tracee.write(address, list.as_flattened());
        write_duration(thread.tracee, if is_ppoll { timeout } else { 0 }, self.remaining(thread), 1);
        Action::Return(ready as i64)
    }

    pub(super) fn select(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let ([count, read, write, except, timeout, mask], is_plain) =
            (call.arguments(), call.number() == libc::SYS_select);
        let (addresses, unit) = ([read, write, except], if is_plain { 1_000 } else { 1 });
        let count = (count as u32 as u64).min(MAX_DESCRIPTORS) as usize;
        let empty = || [(); 3].map(|()| vec![0u8; count.div_ceil(64) * 8]);
        if call.is_new {
            let mut sets = empty();
            if !sets
                .iter_mut()
                .zip(addresses)
                .all(|(set, address)| address == 0 || thread.tracee.read(address, set))
            {
                return Action::fail(libc::EFAULT);
            }
            for number in 0..count {
                let wanted =
                    sets.iter().zip(SELECTED).filter(|(set, _)| set[number / 8] >> (number % 8) & 1 == 1);
                if let events @ 1.. = wanted.map(|(_, event)| event).sum() {
                    self.watch(thread, call, number as i32, events);
                }
            }
            self.limit(thread, duration(thread.tracee, timeout, unit));
        }
        let (mut sets, mut ready) = (empty(), 0);
        for (watched, events) in call.watched.iter().zip(events(call)) {
            if events == libc::POLLNVAL {
                return Action::fail(libc::EBADF);
            }
            let (number, is_over) = (watched.number as usize, events & (POLLHUP | POLLERR) != 0);
            for (set, _) in sets
                .iter_mut()
                .zip(SELECTED)
                .filter(|(_, it)| watched.events & it != 0 && (events & it != 0 || is_over))
            {
                set[number / 8] |= 1 << (number % 8);
                ready += 1;
            }
        }
        let [mask] = if is_plain || mask == 0 { None } else { thread.tracee.words(mask) }.unwrap_or([0]);
        if let Some(action) = self.unless_ready(thread, ready, mask) {
            return action;
        }
        sets.iter()
            .zip(addresses)
            .filter(|(_, address)| *address != 0)
            .for_each(|(set, address)| _ = thread.tracee.write(address, set));
        write_duration(thread.tracee, timeout, self.remaining(thread), unit);
        Action::Return(ready as i64)
    }

    /// Returns what becomes of a call with this number of ready descriptors, unless it returns that number.
    fn unless_ready(&self, thread: &mut Thread, ready: usize, mask: u64) -> Option<Action> {
        if ready > 0 {
            thread.idle_calls = 0;
            return None;
        }
        if thread.is_interrupted(mask) {
            Some(Action::Execute)
        } else {
            (!self.has_expired(thread)).then_some(Action::Wait)
        }
    }
}
