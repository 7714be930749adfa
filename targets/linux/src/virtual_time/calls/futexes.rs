//! Implements futex(2) in the supervisor, because no thread may wait in the kernel.
//!
//! There are no separate wait queues. A waiter is a thread of the scheduler with [`Waiting::Futex`], and the
//! scheduler lists its threads in the order in which they began to wait. Within a process, a futex is
//! identified by its address. Between processes, it is identified by the inode and the offset of its shared
//! mapping. Only one thread runs at a time, so plain reads and writes of the futex word are atomic.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::NEVER;
use crate::virtual_time::schedule::clock::Clock;
use crate::virtual_time::schedule::thread::{FutexWait, Thread, Waiting};
use crate::virtual_time::trace::tracee::Tracee;
use libc::{FUTEX_OWNER_DIED, FUTEX_TID_MASK, FUTEX_WAITERS};
use std::cell::OnceCell;

const ALL_BITS: u32 = u32::MAX;
const PAGE: u64 = 4096;
/// After so many turns without a wait of its own, a thread gives way to those that it wakes.
const LONGEST_RUN: u32 = 32;

/// A word in the caller's memory.
#[derive(Clone, Copy)]
struct Futex {
    address: u64,
    is_shared: bool,
}

/// `other` and `last` are `uaddr2` and `val3` of futex(2). For the operations on two futex words, `timeout`
/// is a second count (`val2`).
pub fn futex(
    call: &mut Call<'_>,
    address: u64,
    operation: i32,
    value: u32,
    timeout: u64,
    other: u64,
    last: u32,
) -> Outcome {
    if let Some(Waiting::Woken(count)) = call.waited {
        return Ok(Step::Return(count as i64));
    }
    let is_shared = operation & libc::FUTEX_PRIVATE_FLAG == 0;
    let futex = Futex { address, is_shared };
    let other = Futex { address: other, is_shared };
    let clock = if operation & libc::FUTEX_CLOCK_REALTIME == 0 { Clock::Monotonic } else { Clock::TimeOfDay };
    require(address.is_multiple_of(4), libc::EINVAL)?;

    let woken = match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET if last == 0 => return Err(libc::EINVAL),
        libc::FUTEX_WAIT => return futex.wait(call, value, ALL_BITS, timeout, None),
        libc::FUTEX_WAIT_BITSET => return futex.wait(call, value, last, timeout, Some(clock)),
        libc::FUTEX_WAKE => futex.wake(call, value, ALL_BITS),
        libc::FUTEX_WAKE_BITSET => futex.wake(call, value, last),
        libc::FUTEX_WAKE_OP => {
            let wakes_other = other.operate(call, last)?;
            futex.wake(call, value, ALL_BITS)
                + if wakes_other { other.wake(call, timeout as u32, ALL_BITS) } else { 0 }
        }
        libc::FUTEX_CMP_REQUEUE if futex.read(call)? != last => return Err(libc::EAGAIN),
        libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => futex.requeue(call, value, other, timeout as u32),
        libc::FUTEX_LOCK_PI => return futex.lock(call, Some((timeout, Clock::TimeOfDay))),
        libc::FUTEX_LOCK_PI2 => return futex.lock(call, Some((timeout, clock))),
        libc::FUTEX_TRYLOCK_PI => return futex.lock(call, None),
        libc::FUTEX_UNLOCK_PI => return futex.unlock(call),
        libc::FUTEX_WAIT_REQUEUE_PI | libc::FUTEX_CMP_REQUEUE_PI => {
            let difference = "FUTEX_WAIT_REQUEUE_PI is absent from the simulator, and has failed with ENOSYS";
            call.machine.differences.insert(difference.to_owned());
            return Err(libc::ENOSYS);
        }
        _ => return Err(libc::ENOSYS),
    };

    // Linux prefers a thread that has slept. Otherwise a busy thread could take a lock back each time, as
    // happens with the GIL of Python.
    if woken > 0 && call.thread.throttled_turns >= LONGEST_RUN {
        call.thread.deadline = call.scheduler.after(1);
        call.thread.is_throttled = true;
        return Ok(Step::Wait(Waiting::Woken(woken)));
    }
    Ok(Step::Return(woken as i64))
}

/// Returns the file and the offset of a word in shared memory, which are the same in each process.
fn word_in_file(tracee: Tracee, address: u64) -> Option<(u64, u64)> {
    tracee
        .shared_mapping(address)
        .map(|mapping| (mapping.inode, mapping.offset + address - mapping.range.start))
}

impl Futex {
    fn read(self, call: &Call<'_>) -> Result<u32, i32> {
        call.tracee.integer(self.address).ok_or(libc::EFAULT)
    }

    fn write(self, call: &Call<'_>, value: u32) -> Result<(), i32> {
        call.write(self.address, &value.to_ne_bytes())
    }

    fn waiting(self, expected: u32, bits: u32) -> Waiting {
        let Futex { address, is_shared } = self;
        Waiting::Futex(FutexWait {
            address,
            expected,
            bits,
            is_shared,
            in_file: OnceCell::new(),
            is_woken: false,
        })
    }

    /// Returns the threads that wait on it, those that have waited longest first.
    fn waiters<'c>(self, call: &'c mut Call<'_>, bits: u32) -> impl Iterator<Item = &'c mut Thread> {
        let tracee = call.tracee;
        let leader = call.thread.leader;
        let this_word = OnceCell::new();
        call.scheduler.threads.iter_mut().filter_map(move |thread| {
            let other = thread.tracee;
            let is_sibling = thread.leader == leader;
            let wait = thread.futex().filter(|wait| wait.bits & bits != 0)?;

            if is_sibling && wait.address == self.address {
                return Some(&mut **thread);
            }

            // Reading the mappings is slow, so all else is compared first.
            let may_share = self.is_shared && wait.is_shared && wait.address % PAGE == self.address % PAGE;
            if !may_share {
                return None;
            }
            let word = this_word.get_or_init(|| word_in_file(tracee, self.address));
            let is_same =
                word.is_some() && word == wait.in_file.get_or_init(|| word_in_file(other, wait.address));
            is_same.then_some(&mut **thread)
        })
    }

    /// `clock` is that of an absolute time limit.
    fn wait(
        self,
        call: &mut Call<'_>,
        expected: u32,
        bits: u32,
        timeout: u64,
        clock: Option<Clock>,
    ) -> Outcome {
        let waiting = match call.waited.take() {
            Some(Waiting::Futex(FutexWait { is_woken: true, .. })) => return Ok(Step::Return(0)),
            Some(waiting) => waiting,
            None => {
                let timeout = call.timeout(timeout)?;
                require(self.read(call)? == expected, libc::EAGAIN)?;
                call.thread.deadline = match (timeout, clock) {
                    (None, _) => NEVER,
                    (Some(time), None) => call.scheduler.after(time),
                    (Some(time), Some(clock)) => call.scheduler.until(time, clock),
                };
                call.thread.idle_calls = 0;
                self.waiting(expected, bits)
            }
        };
        call.wait(waiting, libc::ETIMEDOUT)
    }

    /// Wakes up to `count` waiters, and returns their number. As in Linux, a count of 0 still wakes one.
    fn wake(self, call: &mut Call<'_>, count: u32, bits: u32) -> usize {
        let mut woken = 0;
        for thread in self.waiters(call, bits).take((count as i32).max(1) as usize) {
            thread.wake_from_futex();
            woken += 1;
        }
        woken
    }

    fn requeue(self, call: &mut Call<'_>, to_wake: u32, other: Futex, to_move: u32) -> usize {
        let woken = if to_wake == 0 { 0 } else { self.wake(call, to_wake, ALL_BITS) };
        let in_file = if other.is_shared { word_in_file(call.tracee, other.address) } else { None };
        let mut moved = 0;
        for wait in self.waiters(call, ALL_BITS).take(to_move as usize).filter_map(Thread::futex) {
            wait.address = other.address;
            wait.in_file = in_file.into();
            moved += 1;
        }
        woken + moved
    }

    /// Changes the word as `FUTEX_WAKE_OP` does. Returns whether its former value meets the condition.
    fn operate(self, call: &Call<'_>, encoded: u32) -> Result<bool, i32> {
        let old = self.read(call)? as i32;
        // From the highest bit down, the fields are: a flag to use `1 << operand` (1 bit), the operation (3),
        // the comparison (4), the operand (12) and the bound (12). The shifts sign-extend the last two.
        let code = encoded as i32;
        let operand = code << 8 >> 20;
        let bound = code << 20 >> 20;
        let operand = if code < 0 { 1 << (operand & 31) } else { operand };

        let values = [operand, old.wrapping_add(operand), old | operand, old & !operand, old ^ operand];
        self.write(call, *values.get((encoded >> 28 & 7) as usize).ok_or(libc::ENOSYS)? as u32)?;
        let conditions = [old == bound, old != bound, old < bound, old <= bound, old > bound, old >= bound];
        conditions.get((encoded >> 24 & 15) as usize).copied().ok_or(libc::ENOSYS)
    }

    /// Takes a priority-inheritance lock, whose word holds the thread id of its owner. `limit` is the address
    /// of the timeout, which may be null, with its clock. Without a `limit`, the call only tries.
    fn lock(self, call: &mut Call<'_>, limit: Option<(u64, Clock)>) -> Outcome {
        let word = self.read(call)?;
        let caller = call.thread.id as u32;
        let owner = word & FUTEX_TID_MASK;
        if owner == caller {
            return if call.waited.is_some() { Ok(Step::Return(0)) } else { Err(libc::EDEADLK) };
        }
        if owner == 0 {
            let waiters = self.waiters(call, ALL_BITS).next().map_or(0, |_| FUTEX_WAITERS);
            return self.write(call, caller | waiters | word & FUTEX_OWNER_DIED).map(|()| Step::Return(0));
        }

        self.write(call, word | FUTEX_WAITERS)?;
        require(call.scheduler.threads.iter().any(|thread| thread.id as u32 == owner), libc::ESRCH)?;
        let (timeout, clock) = limit.ok_or(libc::EAGAIN)?;
        call.thread.deadline = call.timeout(timeout)?.map_or(NEVER, |time| call.scheduler.until(time, clock));
        require(!call.has_expired(), libc::ETIMEDOUT)?;

        // The C library would take `EINTR` for success.
        if call.thread.is_interrupted(0) {
            call.system_call.rewind();
            return Ok(Step::Execute);
        }
        Ok(Step::Wait(self.waiting(word | FUTEX_WAITERS, ALL_BITS)))
    }

    fn unlock(self, call: &mut Call<'_>) -> Outcome {
        require(self.read(call)? & FUTEX_TID_MASK == call.thread.id as u32, libc::EPERM)?;
        let mut word = 0;
        if let Some(heir) = self.waiters(call, ALL_BITS).next() {
            heir.wake_from_futex();
            word = heir.id as u32 | FUTEX_WAITERS;
        }
        self.write(call, word).map(|()| Step::Return(0))
    }
}
