//! The calls that create, set and read timers.
//!
//! The timers themselves are in `schedule/timers.rs`. The handlers here refer to a timer by its index in the
//! list of the scheduler. A `unit` is the number of nanoseconds in the second field of a `timespec` or
//! `timeval`.

use super::time::{MICROS, NANOS};
use super::transfer::Transfer;
use super::{Call, Outcome, Step, require};
use crate::virtual_time::schedule::clock::{Clock, SECOND};
use crate::virtual_time::schedule::timers::{Effect, Timer, TimerId};
use crate::virtual_time::trace::channel::take_token;

impl Call<'_> {
    /// Returns the index of the setitimer(2) timer `which` of the calling process. The timer is created at
    /// its first use.
    fn interval_timer(&mut self, which: i32) -> Result<usize, i32> {
        let (signal, clock) = match which {
            libc::ITIMER_REAL => (libc::SIGALRM, libc::CLOCK_MONOTONIC),
            libc::ITIMER_VIRTUAL => (libc::SIGVTALRM, libc::CLOCK_PROCESS_CPUTIME_ID),
            libc::ITIMER_PROF => (libc::SIGPROF, libc::CLOCK_PROCESS_CPUTIME_ID),
            _ => return Err(libc::EINVAL),
        };
        let id = TimerId::Interval(self.thread.leader, which);
        let clock = self.clock(clock)?;
        Ok(self.scheduler.find_timer(id).unwrap_or_else(|| {
            self.scheduler.timers.push(Timer::new(
                id,
                clock,
                Effect::Signal { signal, value: 0, thread: None },
            ));
            self.scheduler.timers.len() - 1
        }))
    }

    fn posix_timer(&self, number: i32) -> Result<usize, i32> {
        self.scheduler.find_timer(TimerId::Posix(self.thread.leader, number)).ok_or(libc::EINVAL)
    }

    fn timer_file(&mut self, number: i32) -> Result<usize, i32> {
        let inode = self.descriptor(number)?.id.inode;
        self.scheduler.find_timer(TimerId::File(inode)).ok_or(libc::EINVAL)
    }

    /// Reads the interval and the value of an `itimerspec` or `itimerval`.
    fn setting(&self, address: u64, unit: u64) -> Result<[u64; 2], i32> {
        Ok([self.duration(address, unit)?, self.duration(address + 16, unit)?])
    }

    /// Writes the interval and the remaining time of a timer to `address`, unless that is null.
    fn report_timer(&self, index: usize, address: u64, unit: u64) -> Outcome {
        let [interval, left] = self.scheduler.read_timer(index, self.thread);
        self.write_words(
            address,
            [interval / SECOND, interval % SECOND / unit, left / SECOND, left % SECOND / unit],
        )?;
        Ok(Step::Return(0))
    }

    fn replace_setting(&mut self, index: usize, flags: i32, new: u64, old: u64) -> Outcome {
        let setting = self.setting(new, NANOS)?;
        self.report_timer(index, old, NANOS)?;
        self.scheduler.set_timer(index, self.thread, setting, flags & libc::TIMER_ABSTIME != 0);
        Ok(Step::Return(0))
    }
}

pub fn alarm(call: &mut Call<'_>, seconds: u32) -> Outcome {
    let index = call.interval_timer(libc::ITIMER_REAL)?;
    let [_, left] = call.scheduler.read_timer(index, call.thread);
    call.scheduler.set_timer(index, call.thread, [0, u64::from(seconds) * SECOND], false);
    // The remaining time is rounded to the nearest second, but a pending alarm never gives 0.
    Ok(Step::Return((left.saturating_add(SECOND / 2) / SECOND).max(left.min(1)) as i64))
}

pub fn getitimer(call: &mut Call<'_>, which: i32, result: u64) -> Outcome {
    let index = call.interval_timer(which)?;
    call.report_timer(index, result, MICROS)
}

pub fn setitimer(call: &mut Call<'_>, which: i32, new: u64, old: u64) -> Outcome {
    let [interval, value] = if new == 0 { [0, 0] } else { call.setting(new, MICROS)? };
    let index = call.interval_timer(which)?;
    call.report_timer(index, old, MICROS)?;
    call.scheduler.set_timer(index, call.thread, [if value == 0 { 0 } else { interval }, value], false);
    Ok(Step::Return(0))
}

/// The kernel checks the arguments and chooses the timer id. The kernel's timer is never armed.
pub fn timer_create(call: &mut Call<'_>, clock: i32, event: u64, result: u64) -> Outcome {
    let clock = call.clock(clock)?;
    call.execute()?;
    let number = call.tracee.integer(result).ok_or(libc::EFAULT)?;

    // The words of a `sigevent` are `sigev_value`, `sigev_signo` (low half) with `sigev_notify` (high half),
    // and the thread id. Without a `sigevent`, the timer sends `SIGALRM` with its id as the value.
    let [value, how, target] =
        if event == 0 { [number.into(), libc::SIGALRM as u64, 0] } else { call.words(event)? };
    let mut threads = call.scheduler.threads.iter().map(Box::as_ref).chain([&*call.thread]);
    let target = threads.find(|thread| thread.id == target as i32).map(|thread| thread.tracee);
    let effect = match (how >> 32) as i32 {
        libc::SIGEV_NONE => Effect::None,
        way => Effect::Signal {
            signal: how as i32,
            value,
            thread: if way == libc::SIGEV_THREAD_ID { target } else { None },
        },
    };

    call.scheduler.timers.push(Timer::new(TimerId::Posix(call.thread.leader, number as i32), clock, effect));
    Ok(Step::Execute)
}

pub fn timer_settime(call: &mut Call<'_>, timer: i32, flags: i32, new: u64, old: u64) -> Outcome {
    require(new != 0, libc::EINVAL)?;
    call.replace_setting(call.posix_timer(timer)?, flags, new, old)
}

pub fn timer_gettime(call: &mut Call<'_>, timer: i32, result: u64) -> Outcome {
    call.report_timer(call.posix_timer(timer)?, result, NANOS)
}

pub fn timer_getoverrun(call: &mut Call<'_>, timer: i32) -> Outcome {
    Ok(Step::Return(call.scheduler.timers[call.posix_timer(timer)?].count.min(i32::MAX as u64) as i64))
}

pub fn timer_delete(call: &mut Call<'_>, timer: i32) -> Outcome {
    let index = call.posix_timer(timer)?;
    call.scheduler.timers.remove(index);
    Ok(Step::Execute)
}

pub fn timerfd_create(call: &mut Call<'_>, clock: i32, flags: i32) -> Outcome {
    let clock = match clock {
        libc::CLOCK_REALTIME => Clock::TimeOfDay,
        libc::CLOCK_MONOTONIC | libc::CLOCK_BOOTTIME => Clock::Monotonic,
        _ => return Err(libc::EINVAL),
    };
    let (mut channel, number) = call.open_channel(flags)?;
    channel.block_writes();

    let timers = &mut call.scheduler.timers;
    timers.retain(|timer| !matches!(&timer.effect, Effect::Token(channel) if channel.is_abandoned()));
    timers.push(Timer::new(TimerId::File(channel.inode), clock, Effect::Token(channel)));
    Ok(Step::Return(number.into()))
}

pub fn timerfd_settime(call: &mut Call<'_>, number: i32, flags: i32, new: u64, old: u64) -> Outcome {
    require(flags & !(libc::TFD_TIMER_ABSTIME | libc::TFD_TIMER_CANCEL_ON_SET) == 0, libc::EINVAL)?;
    let index = call.timer_file(number)?;
    let has_token = call.scheduler.timers[index].count > 0;
    call.replace_setting(index, flags, new, old)?;
    if has_token {
        take_token(&call.descriptor(number)?.file);
    }
    Ok(Step::Return(0))
}

pub fn timerfd_gettime(call: &mut Call<'_>, number: i32, result: u64) -> Outcome {
    let index = call.timer_file(number)?;
    call.report_timer(index, result, NANOS)
}

/// Reads the timerfd at this index: the number of expirations, as eight bytes.
pub(super) fn read(call: &mut Call<'_>, index: usize, transfer: &Transfer) -> Outcome {
    require(transfer.length() >= 8, libc::EINVAL)?;
    let count = std::mem::take(&mut call.scheduler.timers[index].count);
    if count == 0 {
        return transfer.wait(call, libc::POLLIN, 0);
    }
    take_token(&transfer.descriptor.file);
    transfer.scatter(call, 0, &count.to_ne_bytes())?;
    Ok(Step::Return(8))
}
