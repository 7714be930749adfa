//! The calls that execute programs and wait for children.

use super::{Call, Outcome, Step};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::vdso::SCRATCH;

/// The offset of `si_pid` in `siginfo_t`.
const CHILD: u64 = 16;

/// Handles `execve` and `execveat`. In a process with several threads, the kernel waits for the end of the
/// other threads, which are stopped. So the call is completed here, and those threads are resumed meanwhile.
pub fn execute(call: &mut Call<'_>) -> Outcome {
    let leader = call.thread.leader;
    let others: Vec<_> = call.scheduler.threads_of(leader).map(|thread| thread.tracee).collect();
    let has_threads = !others.is_empty() || call.tracee != leader;
    if has_threads && call.system_call.replace_program(leader, &others) {
        call.scheduler.begin_program(call.thread);
    }
    Ok(Step::Execute)
}

/// Notes the word on which `pthread_join` waits for the first thread of a process.
pub fn set_tid_address(call: &mut Call<'_>, address: u64) -> Outcome {
    call.thread.cleared_at_exit = address;
    Ok(Step::Execute)
}

pub fn wait4(call: &mut Call<'_>, child: u64, status: u64, options: i32, usage: u64) -> Outcome {
    if options & libc::WNOHANG != 0 && usage == 0 {
        return Ok(Step::Execute);
    }
    let found = call.execute_with(&[child, status, (options | libc::WNOHANG) as u64, 0])?;
    conclude(call, found != 0, options, usage)
}

pub fn waitid(call: &mut Call<'_>, kind: u64, child: u64, info: u64, options: i32, usage: u64) -> Outcome {
    let info = if info == 0 { SCRATCH } else { info };
    call.execute_with(&[kind, child, info, (options | libc::WNOHANG) as u64, 0])?;

    let has_found = call.tracee.integer(info + CHILD) != Some(0);
    let would_wait = !has_found && options & libc::WNOHANG == 0;
    if would_wait && kind == u64::from(libc::P_PIDFD) && !call.descriptor(child as i32)?.is_blocking() {
        return Err(libc::EAGAIN);
    }
    conclude(call, has_found, options, usage)
}

/// Ends a call that was executed with `WNOHANG` added. If it has found no child and may wait, its thread goes
/// back to the entry of the call, and tries again when a process ends or stops.
fn conclude(call: &mut Call<'_>, has_found: bool, options: i32, usage: u64) -> Outcome {
    if !has_found && options & libc::WNOHANG == 0 {
        call.system_call.enter_again();
        return call.wait(Waiting::Signal, 0);
    }

    // What the child has really used differs from run to run.
    if has_found && usage != 0 {
        call.write(usage, &[0; size_of::<libc::rusage>()])?;
    }
    Ok(Step::Execute)
}
