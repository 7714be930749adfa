//! The calls that send signals and wait for them.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::NEVER;
use crate::virtual_time::schedule::signals::pending;
use crate::virtual_time::schedule::thread::Waiting;

/// The size of the kernel's `sigset_t` in bytes.
const SIGSET_SIZE: u64 = 8;

/// Handles the calls, such as `kill`, whose first argument is the id of the receiving process or names a
/// process group.
pub fn send(call: &mut Call<'_>, process: i32) -> Outcome {
    let recipient =
        call.scheduler.processes.iter().find(|other| other.id == process).map(|other| other.leader);
    call.scheduler.record_signal(recipient);
    call.thread.may_have_signal = true;
    Ok(Step::Execute)
}

/// Handles the calls that do not name the recipient by a process id, so that any process may get the signal.
pub fn send_to_any(call: &mut Call<'_>) -> Outcome {
    send(call, -1)
}

/// Handles the calls after which the kernel sends signals by itself.
pub fn subscribe(call: &mut Call<'_>) -> Outcome {
    call.scheduler.has_async_signals = true;
    Ok(Step::Execute)
}

pub fn pause(call: &mut Call<'_>) -> Outcome {
    rt_sigsuspend(call, 0, SIGSET_SIZE)
}

pub fn rt_sigsuspend(call: &mut Call<'_>, mask: u64, size: u64) -> Outcome {
    require(size == SIGSET_SIZE, libc::EINVAL)?;
    Ok(if call.thread.is_interrupted(mask) { Step::Execute } else { Step::Wait(Waiting::Signal) })
}

pub fn rt_sigtimedwait(call: &mut Call<'_>, set: u64, info: u64, timeout: u64, size: u64) -> Outcome {
    require(size == SIGSET_SIZE, libc::EINVAL)?;
    let [awaited] = call.words(set)?;
    if call.waited.is_none() {
        call.thread.deadline = call.timeout(timeout)?.map_or(NEVER, |time| call.scheduler.after(time));
    }
    if pending(call.tracee) & awaited != 0 {
        call.execute()?;
        complete_info(call, info);
        return Ok(Step::Execute);
    }

    if call.thread.is_interrupted(0) {
        return Err(libc::EINTR);
    }
    require(!call.has_expired(), libc::EAGAIN)?;
    Ok(Step::Wait(Waiting::Signal))
}

/// Corrects the `siginfo_t` at an address, which the kernel has just filled.
pub(super) fn complete_info(call: &mut Call<'_>, address: u64) {
    // A `siginfo_t` has 128 bytes, which are treated as 32-bit integers.
    let Some(bytes) = call.tracee.bytes(address, 128) else { return };
    let mut info = std::array::from_fn(|index| i32::from_ne_bytes(bytes.as_chunks().0[index]));
    if call.scheduler.complete_info(call.thread.leader, &mut info) {
        call.tracee.write(address, info.map(i32::to_ne_bytes).as_flattened());
    }
}
