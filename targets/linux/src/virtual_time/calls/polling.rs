//! The calls that wait for several descriptors. The supervisor polls copies of them, and lets a call go on
//! when one is ready.

use super::time::{MICROS, NANOS};
use super::{Call, Outcome, Step, require, signal_files};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::schedule::descriptors::{Kind, Watched};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::streams;
use libc::{POLLERR, POLLHUP, POLLIN, POLLNVAL, POLLOUT, POLLPRI};

/// The largest number of descriptors of one call.
const MAX_DESCRIPTORS: u32 = 1 << 16;
/// What each of the three sets of `select` waits for, and what else makes its descriptors ready.
const SELECTED: [(i16, i16); 3] = [(POLLIN, POLLHUP | POLLERR), (POLLOUT, POLLERR), (POLLPRI, 0)];

fn milliseconds(timeout: i32) -> Option<u64> {
    u64::try_from(timeout).ok().map(|timeout| timeout * 1_000_000)
}

/// Returns the events of each descriptor.
fn events(all: &[Watched]) -> Vec<i16> {
    let mut results: Vec<_> = all.iter().map(Watched::polled).collect();
    streams::poll(&mut results);
    let is_invalid = |watched: &Watched| watched.descriptor.is_none() && watched.number >= 0;
    results
        .iter()
        .zip(all)
        .map(|(it, watched)| if is_invalid(watched) { POLLNVAL } else { it.revents })
        .collect()
}

impl Call<'_> {
    fn watch(&mut self, number: i32, events: i16) -> Watched {
        let descriptor = self.descriptor(number).ok();
        descriptor.iter().for_each(|descriptor| _ = signal_files::refresh(self, descriptor));
        Watched { number, descriptor, events }
    }

    /// Returns what becomes of a call with this number of ready descriptors, unless it returns that number.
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
        (!self.has_expired()).then_some(Ok(Step::Wait(Waiting::Descriptors(watched))))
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

/// It stops only because another thread may wait for the set, which it can make ready.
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
    Ok(match set.is_ready(POLLIN) || call.thread.is_interrupted(mask) {
        true => Step::Execute,
        false if call.has_expired() => Step::Return(0),
        false => Step::Wait(Waiting::Transfer { watched, done: 0 }),
    })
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
        let entries = list.as_chunks().0.iter().map(|entry| u64::from_le_bytes(*entry));
        entries.map(|entry| call.watch(entry as i32, (entry >> 32) as i16)).collect()
    };

    let events = events(&watched);
    let entry = |(it, events): (&Watched, &i16)| {
        (u64::from(it.number as u32) | u64::from(it.events as u16) << 32 | u64::from(*events as u16) << 48)
            .to_le_bytes()
    };
    let list: Vec<_> = watched.iter().zip(&events).map(entry).collect();
    let ready = events.iter().filter(|events| **events != 0).count();
    call.unless_ready(ready, mask, watched)
        .unwrap_or_else(|| call.write(address, list.as_flattened()).map(|()| Step::Return(ready as i64)))
}

pub fn select(call: &mut Call<'_>, count: i32, read: u64, write: u64, except: u64, timeout: u64) -> Outcome {
    // Unlike other calls, it takes any number of microseconds.
    let time = (timeout != 0).then(|| call.words(timeout)).transpose()?;
    require(time.iter().flatten().all(|part| *part as i64 >= 0), libc::EINVAL)?;
    let time = time.map(|[seconds, micros]| {
        seconds.saturating_mul(SECOND).saturating_add(micros.saturating_mul(MICROS))
    });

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
    let empty = || [(); 3].map(|()| vec![0u8; count.div_ceil(64) * 8]);
    let mut watched = if let Some(Waiting::Descriptors(watched)) = call.waited.take() {
        watched
    } else {
        let mut sets = empty();
        let read = |(set, address): (&mut Vec<u8>, u64)| address == 0 || call.tracee.read(address, set);
        require(sets.iter_mut().zip(addresses).all(read), libc::EFAULT)?;
        call.limit(timeout);

        let wanted = |number: usize| -> i16 {
            let chosen =
                sets.iter().zip(SELECTED).filter(|(set, _)| set[number / 8] >> (number % 8) & 1 == 1);
            chosen.map(|(_, (event, _))| event).sum()
        };
        (0..count)
            .filter(|number| wanted(*number) != 0)
            .map(|number| call.watch(number as i32, wanted(number)))
            .collect()
    };

    let mut sets = empty();
    let mut ready = 0;
    let events = events(&watched);
    require(!events.contains(&POLLNVAL), libc::EBADF)?;
    for (watched, events) in watched.iter().zip(&events) {
        let number = watched.number as usize;
        let is_ready = |(own, also): (i16, i16)| watched.events & own != 0 && events & (own | also) != 0;
        for (set, _) in sets.iter_mut().zip(SELECTED).filter(|(_, kind)| is_ready(*kind)) {
            set[number / 8] |= 1 << (number % 8);
            ready += 1;
        }
    }

    // An end that no set asks for would wake the thread again and again.
    let mut events = events.into_iter();
    watched.retain(|_| events.next() == Some(0));
    call.unless_ready(ready, mask, watched).unwrap_or_else(|| {
        for (set, address) in sets.iter().zip(addresses).filter(|(_, address)| *address != 0) {
            call.write(address, set)?;
        }
        Ok(Step::Return(ready as i64))
    })
}
