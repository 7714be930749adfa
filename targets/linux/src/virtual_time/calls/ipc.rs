//! Semaphores and message queues. A call that would block is made with `IPC_NOWAIT`, and again after each
//! change.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::NEVER;
use crate::virtual_time::schedule::clock::Clock;
use crate::virtual_time::schedule::descriptors::Watched;
use crate::virtual_time::schedule::thread::{Resource, Waiting};
use crate::virtual_time::trace::vdso::SCRATCH;
use libc::IPC_NOWAIT;

/// The default of `SEMOPM`.
const MAX_OPERATIONS: u32 = 500;

/// Ends a call with the result of its attempt, or lets it wait if that is the error `busy`. A success lets
/// other waiters retry. `EINVAL` after a wait means that the set or queue was removed meanwhile.
fn conclude(call: &mut Call<'_>, result: Result<u64, i32>, busy: i32, may_wait: bool) -> Outcome {
    match result {
        Ok(_) => control(call),
        Err(libc::EINVAL) if call.waited.is_some() => Err(libc::EIDRM),
        Err(error) if error != busy || !may_wait || call.has_expired() => Err(error),
        // These calls never begin again after a signal.
        Err(_) if call.thread.is_interrupted(0) => Err(libc::EINTR),
        Err(_) => {
            call.system_call.enter_again();
            Ok(Step::Wait(Waiting::Resource(Resource::Ipc)))
        }
    }
}

/// Handles `semctl` and `msgctl`, which can end a wait.
pub fn control(call: &mut Call<'_>) -> Outcome {
    call.scheduler.release(&[Resource::Ipc]);
    Ok(Step::Execute)
}

pub fn semop(call: &mut Call<'_>, set: u64, operations: u64, count: u32) -> Outcome {
    semtimedop(call, set, operations, count, 0)
}

pub fn semtimedop(call: &mut Call<'_>, set: u64, operations: u64, count: u32, timeout: u64) -> Outcome {
    require(count <= MAX_OPERATIONS, libc::E2BIG)?;
    let mut bytes = call.tracee.bytes(operations, 6 * count as usize).ok_or(libc::EFAULT)?;
    if call.waited.is_none() {
        call.limit(call.timeout(timeout)?);
    }

    // Each `sembuf` has three 16-bit fields: `sem_num`, `sem_op` and `sem_flg`. `IPC_NOWAIT` is in the high
    // byte of the flags. An increase never waits.
    let mut may_wait = false;
    for [_, _, low, high, _, flags] in bytes.as_chunks_mut().0 {
        may_wait |= i16::from_le_bytes([*low, *high]) <= 0 && *flags & (IPC_NOWAIT >> 8) as u8 == 0;
        *flags |= (IPC_NOWAIT >> 8) as u8;
    }
    call.write(SCRATCH, &bytes)?;
    conclude(call, call.execute_with(&[set, SCRATCH]), libc::EAGAIN, may_wait)
}

pub fn msgsnd(call: &mut Call<'_>, queue: u64, message: u64, length: u64, flags: i32) -> Outcome {
    let result = call.execute_with(&[queue, message, length, (flags | IPC_NOWAIT) as u64]);
    conclude(call, result, libc::EAGAIN, flags & IPC_NOWAIT == 0)
}

pub fn msgrcv(call: &mut Call<'_>, queue: u64, message: u64, length: u64, kind: u64, flags: i32) -> Outcome {
    let result = call.execute_with(&[queue, message, length, kind, (flags | IPC_NOWAIT) as u64]);
    conclude(call, result, libc::ENOMSG, flags & IPC_NOWAIT == 0)
}

pub fn mq_timedsend(
    call: &mut Call<'_>,
    queue: i32,
    _message: u64,
    _length: u64,
    _priority: u32,
    until: u64,
) -> Outcome {
    await_queue(call, queue, libc::POLLOUT, until)
}

pub fn mq_timedreceive(
    call: &mut Call<'_>,
    queue: i32,
    _message: u64,
    _length: u64,
    _priority: u64,
    until: u64,
) -> Outcome {
    await_queue(call, queue, libc::POLLIN, until)
}

/// The queues of POSIX are descriptors, which can be polled.
fn await_queue(call: &mut Call<'_>, number: i32, events: i16, until: u64) -> Outcome {
    let until = call.timeout(until)?;
    let queue = call.descriptor(number)?;
    if !queue.is_blocking() || call.execute_without_blocking(&[&queue]).is_some() {
        return Ok(Step::Execute);
    }
    call.thread.deadline = until.map_or(NEVER, |time| call.scheduler.until(time, Clock::TimeOfDay));
    call.wait(
        Waiting::Transfer { watched: Watched { number, descriptor: Some(queue), events }, done: 0 },
        libc::ETIMEDOUT,
    )
}
