//! The calls that make data durable: `fsync`, `fdatasync`, `sync`, `syncfs` and `msync`.
//!
//! A sync never reaches the real disk. It has three steps: [`begin`] records what was written before it, the
//! thread waits for [`duration`] in virtual time, and [`finish`] makes the recorded data durable on the
//! simulated disk. A crash point (a fault that waits for this call) comes before the last step.

use crate::disk::{FileId, PendingSync};
use crate::virtual_time::calls::{Call, Outcome, Step, require};
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Waiting;
use history::Access;

/// How long a sync takes, in nanoseconds: as on a solid-state disk.
const SHORTEST_SYNC: u64 = 300_000;
const LONGEST_SYNC: u64 = 1_500_000;

/// What a call makes durable.
#[derive(Clone, Copy)]
struct Scope {
    /// `None` for the whole disk of the machine.
    file: Option<FileId>,
    is_data_only: bool,
    can_fail: bool,
}

pub fn fsync(call: &mut Call<'_>, number: i32) -> Outcome {
    sync_descriptor(call, number, false)
}

pub fn fdatasync(call: &mut Call<'_>, number: i32) -> Outcome {
    sync_descriptor(call, number, true)
}

fn sync_descriptor(call: &mut Call<'_>, number: i32, is_data_only: bool) -> Outcome {
    // Another thread may have closed the descriptor in the meantime.
    let file = if let Some(Waiting::Sync { file, .. }) = call.waited {
        file
    } else {
        let descriptor = call.descriptor(number)?;
        if !matches!(descriptor.kind, Kind::File | Kind::Directory) || descriptor.flags() & libc::O_PATH != 0
        {
            return Ok(Step::Execute);
        }
        Some(descriptor.id)
    };
    await_disk(call, Scope { file, is_data_only, can_fail: true })
}

pub fn sync(call: &mut Call<'_>) -> Outcome {
    await_disk(call, Scope { file: None, is_data_only: false, can_fail: false })
}

pub fn syncfs(call: &mut Call<'_>, number: i32) -> Outcome {
    call.descriptor(number)?;
    await_disk(call, Scope { file: None, is_data_only: false, can_fail: true })
}

/// It promises nothing, so the kernel only checks its arguments.
pub fn sync_file_range(call: &mut Call<'_>, number: u64, offset: u64, length: u64, flags: u32) -> Outcome {
    const KNOWN: u32 =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    call.execute_with(&[number, offset, length, (flags & !KNOWN).into()]).map(|_| Step::Execute)
}

pub fn msync(call: &mut Call<'_>, address: u64, _length: u64, flags: i32) -> Outcome {
    let file = if let Some(Waiting::Sync { file, .. }) = call.waited {
        file
    } else {
        let is_sync = flags & !libc::MS_INVALIDATE == libc::MS_SYNC && address.is_multiple_of(4096);
        if !is_sync {
            return Ok(Step::Execute);
        }
        let Some(mapping) = call.tracee.shared_mapping(address) else { return Ok(Step::Execute) };
        // The name by which it was mapped may be gone.
        Some(call.shared.files.with_inode(mapping.inode))
    };
    await_disk(call, Scope { file, is_data_only: true, can_fail: true })
}

/// Runs the three steps of a sync, and is called again after each wait. `is_counted` keeps a call that has
/// waited for its crash point from reaching that point a second time.
fn await_disk(call: &mut Call<'_>, Scope { file, is_data_only, can_fail }: Scope) -> Outcome {
    let (pending, is_counted) = if let Some(Waiting::Sync { pending, is_counted, .. }) = call.waited.take() {
        (pending, is_counted)
    } else {
        let time = duration(call, file);
        call.thread.deadline = call.scheduler.after(time);
        (begin(call, file, is_data_only)?, false)
    };

    if !call.has_expired() {
        return Ok(Step::Wait(Waiting::Sync { file, pending, is_counted }));
    }
    if !is_counted && call.reaches(Access::Sync, |files| files.relative(file?)) {
        return Ok(Step::Wait(Waiting::Sync { file, pending, is_counted: true }));
    }
    finish(call, file, pending, can_fail).map(|()| Step::Return(0))
}

/// Draws how long the disk takes to sync this file, or all.
pub fn duration(call: &mut Call<'_>, file: Option<FileId>) -> u64 {
    let files = &mut call.shared.files;
    let time = files.rng.between(SHORTEST_SYNC, LONGEST_SYNC);

    let disk = files.disks.get_mut(&call.machine.host).filter(|disk| file.is_none_or(|file| disk.has(file)));
    let Some(disk) = disk else { return time };
    if !disk.faults.sync_delay.is_zero() {
        disk.counters.delayed_syncs += 1;
    }
    time + disk.faults.sync_delay.as_nanos() as u64
}

/// Begins a sync; `None` if its file is on no disk.
pub fn begin(
    call: &mut Call<'_>,
    file: Option<FileId>,
    is_data_only: bool,
) -> Result<Option<Box<PendingSync>>, i32> {
    if let Some(recorder) = &mut call.shared.network.recorder {
        recorder.begin_sync(call.tracee.0);
    }
    let pending =
        call.shared.files.begin_sync(call.machine.host, file, is_data_only, call.shared.network.now);
    Ok(pending.map_err(|error| call.give_up("simulate its disk", &error))?.map(Box::new))
}

pub fn finish(
    call: &mut Call<'_>,
    file: Option<FileId>,
    pending: Option<Box<PendingSync>>,
    can_fail: bool,
) -> Result<(), i32> {
    let host = call.machine.host;
    let now = call.shared.network.now;
    if let Some(pending) = pending {
        let has_succeeded = call.shared.files.finish_sync(host, file, *pending, can_fail, now);
        require(has_succeeded.map_err(|error| call.give_up("simulate its disk", &error))?, libc::EIO)?;
    }
    if let Some(recorder) = &mut call.shared.network.recorder {
        recorder.finish_sync(now, host, call.tracee.0, file);
    }
    Ok(())
}
