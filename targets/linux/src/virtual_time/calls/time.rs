//! The calls that read clocks and sleep.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::schedule::clock::{Clock, LONGEST_IDLE_PAUSE, SECOND};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::vdso::{self, MONOTONIC_CLOCKS, STEP, WALL_CLOCKS};
use crate::virtual_time::{NEVER, RESOLUTION};

/// The units of the fractions in `timespec` and in `timeval`.
pub const NANOS: u64 = 1;
pub const MICROS: u64 = 1_000;
/// The unit of `clock_t`.
pub const TICK: u64 = 10_000_000;
/// After so many waits for the clock in a row, the next ones take twice as long, if loops are hurried.
const CLOCK_WAITS_PER_DOUBLING: u32 = 32;
/// The shortest sleep: the default of `PR_SET_TIMERSLACK`. It grows while a thread does nothing but sleep, as
/// the monitor of Go does every 20 µs.
const TIMER_SLACK: u64 = 5 * RESOLUTION;

/// Returns whether a set of clocks, as bits, has the clock with this id.
fn has_clock(clocks: u32, id: i32) -> bool {
    clocks.checked_shr(id as u32).is_some_and(|bits| bits & 1 == 1)
}

impl Call<'_> {
    /// Reads a `timespec` or a `timeval`, in nanoseconds.
    pub(super) fn duration(&self, address: u64, unit: u64) -> Result<u64, i32> {
        let [seconds, fraction] = self.words(address)?;
        require(seconds as i64 >= 0 && fraction < SECOND / unit, libc::EINVAL)?;
        Ok(seconds.saturating_mul(SECOND).saturating_add(fraction * unit))
    }

    /// Reads a `timespec`, unless the address is null.
    pub(super) fn timeout(&self, address: u64) -> Result<Option<u64>, i32> {
        if address == 0 {
            return Ok(None);
        }
        self.duration(address, NANOS).map(Some)
    }

    /// Writes what [`Call::duration`] reads, unless the address is null.
    pub(super) fn write_duration(&self, address: u64, duration: u64, unit: u64) -> Result<(), i32> {
        self.write_words(address, [duration / SECOND, duration % SECOND / unit])
    }

    /// Returns the clock with this id.
    pub(super) fn clock(&mut self, id: i32) -> Result<Clock, i32> {
        // A negative id names a CPU-time clock, as clock_getcpuclockid(3) returns it. From bit 3 on, it has
        // the complement of a process or thread id (0 for the caller). Bit 2 is set for a thread. The value 3
        // in the two lowest bits marks the clock of a descriptor, which is not supported.
        let (owner, is_thread) = match id {
            _ if has_clock(WALL_CLOCKS, id) => return Ok(Clock::TimeOfDay),
            _ if has_clock(MONOTONIC_CLOCKS, id) => return Ok(Clock::Monotonic),
            libc::CLOCK_PROCESS_CPUTIME_ID => (0, false),
            libc::CLOCK_THREAD_CPUTIME_ID => (0, true),
            ..0 if id & 3 != 3 => (!(id >> 3), id & 4 != 0),
            _ => return Err(libc::EINVAL),
        };

        let clock = match (owner, is_thread) {
            (0, true) => Clock::Thread(self.thread.id),
            (0, false) => Clock::Process(self.scheduler.process(self.thread.leader).id),
            (_, true) => Clock::Thread(owner),
            (_, false) => Clock::Process(owner),
        };
        self.scheduler.time_of(clock, Some(self.thread)).map(|_| clock).ok_or(libc::EINVAL)
    }

    /// Each reading advances the clock that programs see, although no virtual time passes. If that clock is
    /// too far ahead, this sets a short deadline and returns true, and the caller must let the thread wait.
    fn waits_for_clock(&mut self) -> bool {
        let waits = &mut self.thread.streak.clock_waits;
        *waits = self.streak.clock_waits;
        if self.waited.is_some() || !self.scheduler.is_clock_ahead() {
            return false;
        }

        *waits = waits.saturating_add(self.machine.profile.hurries_clock_loops.into());
        let doublings = (*waits / CLOCK_WAITS_PER_DOUBLING).min(16);
        self.thread.deadline = self.scheduler.after((RESOLUTION << doublings).min(LONGEST_IDLE_PAUSE));
        self.thread.is_throttled = true;
        true
    }

    /// Reads a clock as the vDSO does. `report` gets the time, and returns the result of the call.
    fn read_clock(&mut self, id: i32, report: impl FnOnce(&Self, u64) -> Result<u64, i32>) -> Outcome {
        let clock = self.clock(id)?;
        if self.waits_for_clock() {
            return Ok(Step::Wait(Waiting::Sleep));
        }
        self.scheduler.charge(self.thread, STEP);
        let time = self.scheduler.time_of(clock, Some(self.thread)).unwrap_or(0);
        Ok(Step::Return(report(self, time)? as i64))
    }

    /// Returns the CPU time of the thread or its process. It grows with each call, so that a loop which waits
    /// for CPU time ends.
    fn used(&mut self, is_thread: bool) -> u64 {
        let process = self.scheduler.process(self.thread.leader);
        process.used += STEP;
        self.thread.used += STEP;
        if is_thread { self.thread.used } else { process.used }
    }
}

pub fn clock_gettime(call: &mut Call<'_>, clock: i32, result: u64) -> Outcome {
    require(result != 0, libc::EFAULT)?;
    call.read_clock(clock, |call, time| call.write_duration(result, time, NANOS).map(|()| 0))
}

pub fn gettimeofday(call: &mut Call<'_>, result: u64, zone: u64) -> Outcome {
    call.write_words(zone, [0])?;
    call.read_clock(libc::CLOCK_REALTIME, |call, time| call.write_duration(result, time, MICROS).map(|()| 0))
}

pub fn time(call: &mut Call<'_>, result: u64) -> Outcome {
    call.read_clock(libc::CLOCK_REALTIME, |call, time| {
        call.write_words(result, [time / SECOND]).map(|()| time / SECOND)
    })
}

/// The resolution of the coarse clocks depends on how the kernel was built, and libuv chooses its clock by
/// it.
pub fn clock_getres(call: &mut Call<'_>, clock: i32, result: u64) -> Outcome {
    call.clock(clock)?;
    let is_coarse = [libc::CLOCK_REALTIME_COARSE, libc::CLOCK_MONOTONIC_COARSE].contains(&clock);
    call.write_duration(result, if is_coarse { 4_000_000 } else { 1 }, NANOS)?;
    Ok(Step::Return(0))
}

/// Reports a clock that is synchronised.
pub fn adjtimex(call: &mut Call<'_>, state: u64) -> Outcome {
    let modes = call.tracee.integer(state).ok_or(libc::EFAULT)?;
    require(modes == 0 || modes == libc::ADJ_OFFSET_SS_READ, libc::EPERM)?;
    call.read_clock(libc::CLOCK_REALTIME, |call, time| {
        // The fields after the modes: offset, frequency, two errors, status, constant, precision, tolerance,
        // time and tick.
        let fields = [0, 0, 500, 0, 0, 2, 1, 500 << 16, time / SECOND, time % SECOND / MICROS, TICK / MICROS];
        call.write_words(state + 8, [0; 20])?;
        call.write_words(state + 8, fields).map(|()| libc::TIME_OK as u64)
    })
}

pub fn clock_adjtime(call: &mut Call<'_>, clock: i32, state: u64) -> Outcome {
    call.clock(clock)?;
    require(clock == libc::CLOCK_REALTIME, libc::EOPNOTSUPP)?;
    adjtimex(call, state)
}

/// A program has no right to set the clock. Under root it would otherwise set the real one.
pub fn settimeofday(call: &mut Call<'_>, time: u64) -> Outcome {
    if time != 0 {
        call.duration(time, MICROS)?;
    }
    Err(libc::EPERM)
}

pub fn clock_settime(call: &mut Call<'_>, clock: i32, time: u64) -> Outcome {
    require(clock == libc::CLOCK_REALTIME, libc::EINVAL)?;
    call.duration(time, NANOS)?;
    Err(libc::EPERM)
}

pub fn getrusage(call: &mut Call<'_>, who: i32, usage: u64) -> Outcome {
    let used = match who {
        libc::RUSAGE_SELF | libc::RUSAGE_THREAD => call.used(who == libc::RUSAGE_THREAD),
        libc::RUSAGE_CHILDREN => 0,
        _ => return Err(libc::EINVAL),
    };
    call.write(usage, &[0; size_of::<libc::rusage>()])?;
    call.write_duration(usage, used, MICROS)?;
    Ok(Step::Return(0))
}

pub fn times(call: &mut Call<'_>, result: u64) -> Outcome {
    let used = call.used(false);
    call.write_words(result, [used / TICK, 0, 0, 0])?;
    Ok(Step::Return((call.scheduler.reading / TICK) as i64))
}

/// The vDSO also makes this call, when its clock is too far ahead.
pub fn sched_yield(call: &mut Call<'_>) -> Outcome {
    let is_reading = vdso::contains(call.system_call.address());
    if call.waited.is_none() && !(is_reading && call.waits_for_clock()) {
        call.thread.deadline = call.scheduler.after(call.thread.idle_pause());
    }
    Ok(if call.has_expired() { Step::Return(0) } else { Step::Wait(Waiting::Sleep) })
}

pub fn nanosleep(call: &mut Call<'_>, time: u64, remainder: u64) -> Outcome {
    if call.waited.is_none() {
        let time = call.duration(time, NANOS)?;
        begin_sleep(call, Clock::Monotonic, time, false)?;
        call.waited = Some(call.scheduler.doze(call.thread, time));
    }
    sleep(call, remainder)
}

pub fn clock_nanosleep(call: &mut Call<'_>, clock: i32, flags: i32, time: u64, remainder: u64) -> Outcome {
    let is_absolute = flags & libc::TIMER_ABSTIME != 0;
    if call.waited.is_none() {
        let clock = call.clock(clock)?;
        let time = call.duration(time, NANOS)?;
        begin_sleep(call, clock, time, is_absolute)?;
    }
    sleep(call, if is_absolute { 0 } else { remainder })
}

/// Sets the deadline of a sleep. A relative sleep lasts at least `TIMER_SLACK`, doubled after every two
/// sleeps in a row, up to `LONGEST_IDLE_PAUSE`. A sleep that is already over counts as a yield.
fn begin_sleep(call: &mut Call<'_>, clock: Clock, mut time: u64, is_absolute: bool) -> Result<(), i32> {
    let has_slack = !is_absolute && time > 0;
    if has_slack {
        time = time.max((TIMER_SLACK << (call.streak.sleeps / 2).min(8)).min(LONGEST_IDLE_PAUSE));
    }
    call.thread.streak.sleeps = if has_slack { call.streak.sleeps + 1 } else { call.streak.sleeps };

    call.thread.deadline = match clock {
        Clock::Thread(_) => return Err(libc::EOPNOTSUPP),
        // Computing takes no time.
        Clock::Process(_) if time > 0 => NEVER,
        _ if is_absolute => call.scheduler.until(time, clock),
        _ => call.scheduler.after(time),
    };
    if call.has_expired() {
        call.thread.deadline = call.scheduler.after(call.thread.idle_pause());
    } else {
        call.thread.idle_calls = 0;
    }
    Ok(())
}

fn sleep(call: &mut Call<'_>, remainder: u64) -> Outcome {
    if call.has_expired() {
        return Ok(Step::Return(0));
    }
    if !call.thread.is_interrupted(0) {
        return Ok(Step::Wait(call.waited.take().unwrap_or(Waiting::Sleep)));
    }
    call.write_duration(remainder, call.remaining(), NANOS)?;
    Err(libc::EINTR)
}
