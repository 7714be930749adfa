//! The asynchronous I/O of the kernel (io_submit(2)), which would complete in real time.
//!
//! A request is executed when it is submitted. Its result is reported, and its sync takes effect, when the
//! disk has had its time.

use super::files::changes::FileWrite;
use super::files::syncs;
use super::transfer::Transfer;
use super::{Call, Machine, Outcome, Step, reads, require, result_of};
use crate::disk::{FileId, PendingSync};
use crate::virtual_time::NEVER;
use crate::virtual_time::schedule::Scheduler;
use crate::virtual_time::schedule::descriptors::{Descriptor, Kind};
use crate::virtual_time::schedule::thread::{Resource, Waiting};
use crate::virtual_time::trace::tracee::Tracee;
use crate::virtual_time::trace::vdso::{SCRATCH, ZEROS};
use history::Access;
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::rc::Rc;

/// The operations of an `iocb`, and its flag for an eventfd.
const READ: u16 = 0;
const WRITE: u16 = 1;
const SYNC: u16 = 2;
const SYNC_DATA: u16 = 3;
const POLL: u16 = 5;
const READ_VECTOR: u16 = 7;
const WRITE_VECTOR: u16 = 8;
const NOTIFIES: u64 = 1;
/// How long a request takes that syncs nothing, in nanoseconds.
const LATENCY: u64 = 50_000;

/// A thread group leader, and the id of one of the AIO contexts of its process.
type Context = (Tracee, u64);

#[derive(Debug, Default)]
pub struct AsyncIo {
    /// The `io_event`s that the program has not collected yet. Their words are `data`, `obj`, `res` and
    /// `res2`.
    complete: BTreeMap<Context, VecDeque<[u64; 4]>>,
    running: Vec<Request>,
}

#[derive(Debug)]
struct Request {
    due: u64,
    context: Context,
    event: [u64; 4],
    sync: Option<(FileId, Box<PendingSync>)>,
    /// The eventfd that is incremented at the completion.
    notified: Option<Rc<Descriptor>>,
}

impl Machine {
    pub fn next_completion(&self) -> u64 {
        self.async_io.running.iter().map(|request| request.due).min().unwrap_or(NEVER)
    }

    /// Completes the requests that are due. Returns whether there was one.
    pub fn complete_io(&mut self, scheduler: &mut Scheduler) -> bool {
        let AsyncIo { complete, running } = &mut self.async_io;
        let now = scheduler.clocks.monotonic;
        let before = running.len();
        for Request { context, mut event, sync, notified, .. } in
            running.extract_if(.., |request| request.due <= now)
        {
            let shared = &mut *self.shared.borrow_mut();
            if let Some((file, sync)) = sync {
                match shared.files.finish_sync(self.host, Some(file), *sync, true, shared.network.now) {
                    Ok(true) => {}
                    Ok(false) => event[2] = -libc::EIO as u64,
                    Err(error) => scheduler.obstacle = Some(format!("cannot simulate its disk: {error}")),
                }
            }

            if let Some(events) = complete.get_mut(&context) {
                events.push_back(event);
            }
            if let Some(counter) = notified {
                let _overflow = (&counter.file).write(&1u64.to_ne_bytes());
            }
            scheduler.release(&[Resource::Completion]);
        }
        running.len() < before
    }
}

impl Call<'_> {
    fn events_of(&mut self, context: u64) -> Result<&mut VecDeque<[u64; 4]>, i32> {
        self.machine.async_io.complete.get_mut(&(self.thread.leader, context)).ok_or(libc::EINVAL)
    }
}

/// Libraries take the id of a context for the address of a ring buffer with events. So the id is an address
/// of zeros: they find no valid ring there, and make the system call instead.
pub fn io_setup(call: &mut Call<'_>, capacity: u32, result: u64) -> Outcome {
    require(call.words(result)? == [0] && capacity > 0, libc::EINVAL)?;
    let context = ZEROS.step_by(4).find(|context| call.events_of(*context).is_err()).ok_or(libc::EAGAIN)?;
    call.write_words(result, [context])?;
    call.machine.async_io.complete.insert((call.thread.leader, context), VecDeque::new());
    Ok(Step::Return(0))
}

pub fn io_destroy(call: &mut Call<'_>, context: u64) -> Outcome {
    let async_io = &mut call.machine.async_io;
    let context = (call.thread.leader, context);
    if async_io.running.iter().any(|request| request.context == context) {
        return Ok(Step::Wait(Waiting::Resource(Resource::Completion)));
    }
    async_io.complete.remove(&context).ok_or(libc::EINVAL)?;
    call.scheduler.release(&[Resource::Completion]);
    Ok(Step::Return(0))
}

/// Linux cannot cancel the requests of files.
pub fn io_cancel(_: &mut Call<'_>) -> Outcome {
    Err(libc::EINVAL)
}

pub fn io_submit(call: &mut Call<'_>, context: u64, count: i64, list: u64) -> Outcome {
    call.events_of(context)?;
    require(count >= 0, libc::EINVAL)?;
    for done in 0..count {
        match call.words(list + 8 * done as u64).and_then(|[request]| submit(call, context, request)) {
            Ok(()) => {}
            Err(error) if done == 0 => return Err(error),
            Err(_) => return Ok(Step::Return(done)),
        }
    }
    Ok(Step::Return(count))
}

fn submit(call: &mut Call<'_>, context: u64, address: u64) -> Result<(), i32> {
    // These are the words of an `iocb`. `options` has `aio_rw_flags` in its high half. `operation` has
    // `aio_lio_opcode` in its lowest 16 bits and `aio_fildes` in its high half. `flags` has `aio_flags` in
    // its low half and `aio_resfd` in its high half.
    let [data, options, operation, buffer, length, offset, _, flags] = call.words(address)?;
    let options = (options >> 32) as i32;
    let number = (operation >> 32) as i32;
    let operation = operation as u16;
    let notified = if flags & NOTIFIES != 0 { Some(call.descriptor((flags >> 32) as i32)?) } else { None };
    let file = &*call.descriptor(number)?;
    if operation == POLL || file.kind != Kind::File && ![SYNC, SYNC_DATA].contains(&operation) {
        call.machine
            .differences
            .insert("io_submit can only read, write and sync files, and has failed with EINVAL".to_owned());
        return Err(libc::EINVAL);
    }

    // The program is made to move the bytes with `preadv2` or `pwritev2`. Only `RWF_APPEND` is passed on:
    // with `RWF_NOWAIT`, the result would depend on the real page cache.
    call.write_words(SCRATCH, [buffer, length])?;
    let [buffers, count] = if matches!(operation, READ | WRITE) { [SCRATCH, 1] } else { [buffer, length] };
    let arguments = [number as u64, buffers, count, offset, 0, (options & libc::RWF_APPEND) as u64];

    // `sync` is `Some` if the request syncs the file, and then tells whether it syncs only the data.
    let (result, sync) = match operation {
        SYNC | SYNC_DATA => (Ok(0), Some(operation == SYNC_DATA)),
        READ | READ_VECTOR => {
            let result = reads::count_read(call, file)
                .and_then(|()| result_of(call.system_call.precede_with(libc::SYS_preadv2, &arguments)));
            (result, None)
        }
        WRITE | WRITE_VECTOR => {
            let length = Transfer::of_vector(call, number, buffers, count)?.length() as u64;
            let write = FileWrite { file, offset: Some(offset), length, options };
            let result = write.perform(call, file.flags(), |call| {
                result_of(call.system_call.precede_with(libc::SYS_pwritev2, &arguments))
            });
            let sync = write.sync(file.flags());
            (result, if result.is_ok() { sync } else { None })
        }
        _ => return Err(libc::EINVAL),
    };
    require(result != Err(libc::EBADF), libc::EBADF)?;

    let (time, pending) = match sync {
        Some(is_data_only) => {
            (syncs::duration(call, Some(file.id)), syncs::begin(call, Some(file.id), is_data_only)?)
        }
        None => (LATENCY, None),
    };
    // A fault may wait for this sync (a crash point). The machine then stands still as soon as this thread
    // next waits, which is before the request is complete.
    let Call { machine, shared, .. } = call;
    machine.is_held |= sync.is_some()
        && shared.crash_points.reach(machine.host, Access::Sync, || shared.files.relative(file.id));

    call.machine.async_io.running.push(Request {
        due: call.scheduler.after(time),
        context: (call.thread.leader, context),
        event: [data, address, result.unwrap_or_else(|error| -error as u64), 0],
        sync: pending.map(|pending| (file.id, pending)),
        notified,
    });
    Ok(())
}

pub fn io_getevents(
    call: &mut Call<'_>,
    context: u64,
    least: i64,
    most: i64,
    events: u64,
    timeout: u64,
) -> Outcome {
    io_pgetevents(call, context, least, most, events, timeout, 0)
}

pub fn io_pgetevents(
    call: &mut Call<'_>,
    context: u64,
    least: i64,
    most: i64,
    events: u64,
    timeout: u64,
    mask: u64,
) -> Outcome {
    let [mask] = if mask == 0 { [0] } else { call.words(mask)? };
    let present = call.events_of(context)?.len();
    require((0..=most).contains(&least), libc::EINVAL)?;
    if present < least as usize {
        if call.waited.is_none() {
            call.limit(call.timeout(timeout)?);
        }
        let is_interrupted = call.thread.is_interrupted(mask);
        require(!is_interrupted || present > 0, libc::EINTR)?;
        if !is_interrupted && !call.has_expired() {
            return Ok(Step::Wait(Waiting::Resource(Resource::Completion)));
        }
    }

    let count = present.min(most as usize);
    let bytes: Vec<_> =
        call.events_of(context)?.drain(..count).flatten().flat_map(u64::to_ne_bytes).collect();
    call.write(events, &bytes).map(|()| Step::Return(count as i64))
}
