//! `poll`, `select`, `epoll_wait` and their variants.
//!
//! The supervisor polls its own copies of the descriptors, without blocking. If none is ready, the thread
//! waits in virtual time. For `poll` and `select`, the supervisor writes the results itself. An epoll
//! descriptor is readable while it has events, so the kernel executes `epoll_wait` once that cannot block.
//!
//! `mask` is always the address of the signal mask of the call, or null.

use super::time::{MICROS, NANOS};
use super::{Call, Outcome, Step, require, signal_files};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::schedule::descriptors::{Kind, Watched};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::streams;
use libc::{POLLERR, POLLHUP, POLLIN, POLLNVAL, POLLOUT, POLLPRI};

/// The largest number of descriptors of one call.
const MAX_DESCRIPTORS: u32 = 1 << 16;

/// One of the three sets of `select`.
struct SelectSet {
    /// The event for which the set waits.
    awaited: i16,
    /// The further events that make its descriptors ready.
    also: i16,
}

/// The sets for reading, writing and exceptions.
const SELECT_SETS: [SelectSet; 3] = [
    SelectSet { awaited: POLLIN, also: POLLHUP | POLLERR },
    SelectSet { awaited: POLLOUT, also: POLLERR },
    SelectSet { awaited: POLLPRI, also: 0 },
];

fn milliseconds(timeout: i32) -> Option<u64> {
    u64::try_from(timeout).ok().map(|timeout| timeout * 1_000_000)
}

/// Returns the events of each descriptor.
fn events(all: &[Watched]) -> Vec<i16> {
    let mut results: Vec<_> = all.iter().map(Watched::polled).collect();
    streams::poll(&mut results);
    results
        .iter()
        .zip(all)
        .map(|(result, watched)| {
            let is_invalid = watched.descriptor.is_none() && watched.number >= 0;
            if is_invalid { POLLNVAL } else { result.revents }
        })
        .collect()
}

/// Returns the bytes of a `pollfd` with these results.
fn encode_pollfd(watched: &Watched, results: i16) -> [u8; 8] {
    let number = u64::from(watched.number as u32);
    (number | u64::from(watched.events as u16) << 32 | u64::from(results as u16) << 48).to_le_bytes()
}

/// Returns the three sets of `select`, empty, with room for `count` descriptors.
fn empty_sets(count: usize) -> [Vec<u8>; 3] {
    std::array::from_fn(|_| vec![0; count.div_ceil(64) * 8])
}

/// Returns the events for which the sets of `select` await a descriptor.
fn awaited_events(sets: &[Vec<u8>; 3], number: usize) -> i16 {
    let mut events = 0;
    for (set, kind) in sets.iter().zip(SELECT_SETS) {
        if set[number / 8] >> (number % 8) & 1 == 1 {
            events |= kind.awaited;
        }
    }
    events
}

impl Call<'_> {
    fn watch(&mut self, number: i32, events: i16) -> Watched {
        let descriptor = self.descriptor(number).ok();
        if let Some(descriptor) = &descriptor {
            signal_files::refresh(self, descriptor);
        }
        Watched { number, descriptor, events }
    }

    /// Returns the outcome of a call that is interrupted or must wait. Returns `None` if the caller is to
    /// report its results, because descriptors are ready or the time limit has passed.
    fn unless_ready(&mut self, ready: usize, mask: u64, watched: Vec<Watched>) -> Option<Outcome> {
        if ready > 0 {
            self.thread.idle_calls = 0;
            return None;
        }
        // Only the kernel can run a handler with the mask of the call.
        if self.thread.is_interrupted(mask) {
            self.system_call.finish();
            return Some(Ok(Step::Execute));
        }
        if self.has_expired() {
            return None;
        }
        Some(Ok(Step::Wait(Waiting::Descriptors(watched))))
    }

    /// Writes what is left of the time limit, unless the call goes on waiting. Linux ignores memory that is
    /// not writable.
    fn report_remainder(&self, outcome: Outcome, address: u64, unit: u64) -> Outcome {
        if matches!(outcome, Ok(Step::Return(_) | Step::Execute)) {
            let _constant = self.write_duration(address, self.remaining(), unit);
        }
        outcome
    }
}

/// This call is intercepted only because it can make an epoll descriptor ready, for which another thread may
/// wait.
pub fn epoll_ctl(_: &mut Call<'_>) -> Outcome {
    Ok(Step::Execute)
}

pub fn epoll_wait(call: &mut Call<'_>, number: i32, _events: u64, room: i32, timeout: i32) -> Outcome {
    await_set(call, number, room, milliseconds(timeout), 0)
}

pub fn epoll_pwait(
    call: &mut Call<'_>,
    number: i32,
    _events: u64,
    room: i32,
    timeout: i32,
    mask: u64,
) -> Outcome {
    await_set(call, number, room, milliseconds(timeout), mask)
}

pub fn epoll_pwait2(
    call: &mut Call<'_>,
    number: i32,
    _events: u64,
    room: i32,
    timeout: u64,
    mask: u64,
) -> Outcome {
    await_set(call, number, room, call.timeout(timeout)?, mask)
}

fn await_set(call: &mut Call<'_>, number: i32, room: i32, timeout: Option<u64>, mask: u64) -> Outcome {
    let set = call.descriptor(number)?;
    require(room > 0 && !matches!(set.kind, Kind::Pipe | Kind::Socket), libc::EINVAL)?;
    if call.waited.is_none() {
        call.limit(timeout);
    }

    let watched = Watched { number, descriptor: Some(set.clone()), events: POLLIN };
    if set.is_ready(POLLIN) || call.thread.is_interrupted(mask) {
        Ok(Step::Execute)
    } else if call.has_expired() {
        Ok(Step::Return(0))
    } else {
        Ok(Step::Wait(Waiting::Transfer { watched, done: 0 }))
    }
}

pub fn poll(call: &mut Call<'_>, list: u64, count: u32, timeout: i32) -> Outcome {
    await_list(call, list, count, milliseconds(timeout), 0)
}

pub fn ppoll(call: &mut Call<'_>, list: u64, count: u32, timeout: u64, mask: u64) -> Outcome {
    let outcome = await_list(call, list, count, call.timeout(timeout)?, mask);
    call.report_remainder(outcome, timeout, NANOS)
}

fn await_list(call: &mut Call<'_>, address: u64, count: u32, timeout: Option<u64>, mask: u64) -> Outcome {
    let watched = if let Some(Waiting::Descriptors(watched)) = call.waited.take() {
        watched
    } else {
        require(count <= MAX_DESCRIPTORS, libc::EINVAL)?;
        let list = call.tracee.bytes(address, 8 * count as usize).ok_or(libc::EFAULT)?;
        call.limit(timeout);
        // A `pollfd` has eight bytes: `fd` (32 bits), `events` (16) and `revents` (16).
        let entries = list.as_chunks().0.iter().map(|entry| u64::from_le_bytes(*entry));
        entries.map(|entry| call.watch(entry as i32, (entry >> 32) as i16)).collect()
    };

    let events = events(&watched);
    let list: Vec<_> =
        watched.iter().zip(&events).map(|(watched, events)| encode_pollfd(watched, *events)).collect();
    let ready = events.iter().filter(|events| **events != 0).count();
    if let Some(outcome) = call.unless_ready(ready, mask, watched) {
        return outcome;
    }
    call.write(address, list.as_flattened())?;
    Ok(Step::Return(ready as i64))
}

pub fn select(call: &mut Call<'_>, count: i32, read: u64, write: u64, except: u64, timeout: u64) -> Outcome {
    // Unlike other calls, it takes any number of microseconds.
    let mut time = None;
    if timeout != 0 {
        let [seconds, micros] = call.words(timeout)?;
        require(seconds as i64 >= 0 && micros as i64 >= 0, libc::EINVAL)?;
        time = Some(seconds.saturating_mul(SECOND).saturating_add(micros.saturating_mul(MICROS)));
    }

    let outcome = await_sets(call, count, [read, write, except], time, 0);
    call.report_remainder(outcome, timeout, MICROS)
}

pub fn pselect6(
    call: &mut Call<'_>,
    count: i32,
    read: u64,
    write: u64,
    except: u64,
    timeout: u64,
    mask: u64,
) -> Outcome {
    let [mask] = if mask == 0 { [0] } else { call.words(mask)? };
    let outcome = await_sets(call, count, [read, write, except], call.timeout(timeout)?, mask);
    call.report_remainder(outcome, timeout, NANOS)
}

fn await_sets(
    call: &mut Call<'_>,
    count: i32,
    addresses: [u64; 3],
    timeout: Option<u64>,
    mask: u64,
) -> Outcome {
    let count = u32::try_from(count).map_err(|_| libc::EINVAL)?.min(MAX_DESCRIPTORS) as usize;
    let mut watched = if let Some(Waiting::Descriptors(watched)) = call.waited.take() {
        watched
    } else {
        let mut sets = empty_sets(count);
        for (set, address) in sets.iter_mut().zip(addresses) {
            require(address == 0 || call.tracee.read(address, set), libc::EFAULT)?;
        }
        call.limit(timeout);

        let mut watched = Vec::new();
        for number in 0..count {
            let events = awaited_events(&sets, number);
            if events != 0 {
                watched.push(call.watch(number as i32, events));
            }
        }
        watched
    };

    let mut sets = empty_sets(count);
    let mut ready = 0;
    let events = events(&watched);
    require(!events.contains(&POLLNVAL), libc::EBADF)?;
    for (watched, events) in watched.iter().zip(&events) {
        let number = watched.number as usize;
        for (set, SelectSet { awaited, also }) in sets.iter_mut().zip(SELECT_SETS) {
            if watched.events & awaited != 0 && events & (awaited | also) != 0 {
                set[number / 8] |= 1 << (number % 8);
                ready += 1;
            }
        }
    }

    // A hang-up for which no set waits would wake the thread again and again.
    let mut events = events.into_iter();
    watched.retain(|_| events.next() == Some(0));
    if let Some(outcome) = call.unless_ready(ready, mask, watched) {
        return outcome;
    }
    for (set, address) in sets.iter().zip(addresses).filter(|(_, address)| *address != 0) {
        call.write(address, set)?;
    }
    Ok(Step::Return(ready as i64))
}
