//! Alarms, POSIX timers and timerfds in virtual time.
//!
//! The kernel's timers would run in real time, so the scheduler keeps its own list of timers. The handlers in
//! `calls/timers.rs` create, arm and read them, and [`Scheduler::fire_timers`] sends a signal, or makes a
//! timerfd readable, for each timer that is due.
//!
//! A timer has two times, both in nanoseconds. Its *expiry* is the exact time that the program has requested.
//! Its *firing time* is a little later, because waits end at multiples of [`RESOLUTION`]. A periodic timer
//! computes each expiry from the previous expiry, so the rounding does not accumulate.

use super::Scheduler;
use super::clock::Clock;
use super::thread::Thread;
use crate::virtual_time::trace::channel::Channel;
use crate::virtual_time::trace::tracee::{SignalInfo, Tracee};
use crate::virtual_time::{NEVER, RESOLUTION};

/// A timer of setitimer(2), timer_create(2) or timerfd_create(2).
#[derive(Debug)]
pub struct Timer {
    pub id: TimerId,
    pub effect: Effect,
    /// For a timerfd, the number of expirations since the last `read`. For a POSIX timer, the overrun count
    /// (timer_getoverrun(2)).
    pub count: u64,
    clock: Clock,
    /// The next expiration, in CPU time or on the monotonic clock; `None` if the timer is disarmed. It is
    /// negative if the program has requested a time of day before the boot.
    expiry: Option<i128>,
    /// The time at which the next expiration takes effect; [`NEVER`] if the timer is disarmed.
    fires_at: u64,
    /// The time between two expirations; 0 for a one-shot timer.
    interval: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimerId {
    /// A timer of setitimer(2), by its thread group leader and its kind, such as `ITIMER_REAL`.
    Interval(Tracee, i32),
    /// A timer of timer_create(2), by its thread group leader and the timer id that the kernel has chosen.
    Posix(Tracee, i32),
    /// A timerfd, by the inode number of its channel.
    File(u64),
}

/// How a timer notifies the program of an expiration.
#[derive(Debug)]
pub enum Effect {
    /// The program is not notified (`SIGEV_NONE`).
    None,
    /// The timer sends `signal` with `value` as its `si_value`: to `thread` if there is one, and otherwise to
    /// the process.
    Signal { signal: i32, value: u64, thread: Option<Tracee> },
    /// The timer is a timerfd. Its channel, the socket pair that stands in for it, holds one byte (a token)
    /// while [`Timer::count`] is not 0, so that `poll` reports it as readable.
    Token(Channel),
}

impl Timer {
    /// Returns a disarmed timer.
    pub fn new(id: TimerId, clock: Clock, effect: Effect) -> Timer {
        Timer { id, effect, count: 0, clock, expiry: None, fires_at: NEVER, interval: 0 }
    }

    fn uses_cpu_time(&self) -> bool {
        matches!(self.clock, Clock::Process(_) | Clock::Thread(_))
    }

    /// Returns the firing time on the monotonic clock. A CPU timer has none, because waiting does not advance
    /// its clock.
    pub fn due(&self) -> u64 {
        if self.uses_cpu_time() { NEVER } else { self.fires_at }
    }

    /// Rearms a periodic timer for its first firing time after `now`, or disarms a one-shot timer. Returns
    /// the number of expirations that have passed.
    fn advance(&mut self, now: u64) -> u64 {
        let expiry = self.expiry.unwrap_or(0);
        let interval = i128::from(self.interval);
        // Later expirations keep the delay that rounding has added to this one. The delay is capped at the
        // most that rounding can add, because an expiry in the past lies much further back.
        let rounding = (i128::from(self.fires_at) - expiry).min((RESOLUTION * 3 / 2).into());
        // The expiration that is due counts as one, and each whole interval since then as one more.
        let count = (i128::from(now) - expiry - rounding).checked_div(interval).unwrap_or(0) + 1;
        self.expiry = if interval > 0 { Some(expiry + count * interval) } else { None };
        self.fires_at = self.expiry.map_or(NEVER, |expiry| clamped(expiry + rounding));
        count as u64
    }

    /// Notifies the program of `count` expirations. Returns the thread group leader if a signal was sent.
    fn fire(&mut self, count: u64) -> Option<Tracee> {
        match (&self.effect, self.id) {
            (Effect::Token(channel), _) => {
                if self.count == 0 {
                    channel.add_token();
                }
                self.count += count;
                None
            }
            (Effect::Signal { signal, .. }, TimerId::Interval(leader, _)) => {
                leader.signal(*signal);
                Some(leader)
            }
            (&Effect::Signal { signal, value, thread }, TimerId::Posix(leader, number)) => {
                // A `siginfo_t` begins with these 32-bit words: `si_signo`, `si_errno`, `si_code`, padding,
                // `si_timerid`, `si_overrun`, and the two halves of `si_value`.
                let fields = [
                    signal,
                    0,
                    libc::SI_TIMER,
                    0,
                    number,
                    count as i32 - 1,
                    value as i32,
                    (value >> 32) as i32,
                ];
                let info: SignalInfo = std::array::from_fn(|index| fields.get(index).copied().unwrap_or(0));

                // As in Linux, a timer has at most one pending signal, and further expirations are overruns.
                // The first five words, up to `si_timerid`, identify a signal of this timer.
                if thread.unwrap_or(leader).queued_signals().iter().any(|queued| queued[..5] == info[..5]) {
                    self.count += count;
                    return None;
                }
                self.count = count - 1;
                leader.queue_signal(thread, &info);
                Some(leader)
            }
            _ => None,
        }
    }
}

impl Scheduler {
    /// Fires the timers that are due. Returns whether any timer has fired.
    pub fn fire_timers(&mut self) -> bool {
        let mut timers = std::mem::take(&mut self.timers);
        let mut has_fired = false;
        timers.retain_mut(|timer| {
            let now = if timer.uses_cpu_time() {
                self.time_of(timer.clock, None).unwrap_or(0)
            } else {
                self.clocks.monotonic
            };
            if timer.fires_at > now {
                return true;
            }

            debug_assert!(timer.expiry.is_none_or(|expiry| clamped(expiry) <= now), "a timer fires early");
            let count = timer.advance(now);
            if let Some(leader) = timer.fire(count) {
                self.record_signal(Some(leader));
            }
            has_fired = true;
            // A timerfd is dropped once the program has closed it.
            !matches!(&timer.effect, Effect::Token(channel) if channel.is_abandoned())
        });
        self.timers = timers;
        has_fired
    }

    /// Returns the index of a timer in `self.timers`.
    pub fn find_timer(&self, id: TimerId) -> Option<usize> {
        self.timers.iter().position(|timer| timer.id == id)
    }

    /// Returns the current time on the clock in which the expiry of a timer is given.
    fn now_of(&self, timer: &Timer, running: &Thread) -> u64 {
        if timer.uses_cpu_time() {
            self.time_of(timer.clock, Some(running)).unwrap_or(0)
        } else {
            self.reading
        }
    }

    /// Returns the interval and the remaining time of the timer at this index.
    pub fn read_timer(&self, index: usize, running: &Thread) -> [u64; 2] {
        let timer = &self.timers[index];
        let Some(expiry) = timer.expiry else { return [timer.interval, 0] };
        let left = clamped(expiry - i128::from(self.now_of(timer, running)));
        // A remaining time of 0 would mean that the timer is disarmed. The minimum is a microsecond, the unit
        // of getitimer(2).
        [timer.interval, left.max(1_000)]
    }

    /// Arms the timer at this index, or disarms it if `value` is 0. `value` is the first expiration: a time
    /// on the clock of the timer if `is_absolute`, and otherwise a duration.
    pub fn set_timer(
        &mut self,
        index: usize,
        running: &Thread,
        [interval, value]: [u64; 2],
        is_absolute: bool,
    ) {
        let timer = &self.timers[index];
        let origin = match (is_absolute, timer.clock) {
            (true, Clock::TimeOfDay) => -i128::from(self.clocks.wall_offset),
            (true, _) => 0,
            (false, _) => self.now_of(timer, running).into(),
        };
        let expiry = if value > 0 { Some(origin + i128::from(value)) } else { None };
        let mut fires_at = expiry.map_or(NEVER, clamped);
        if !timer.uses_cpu_time() {
            fires_at = self.until(fires_at, Clock::Monotonic).max(self.clocks.monotonic + 1);
        }

        let timer = &mut self.timers[index];
        timer.expiry = expiry;
        timer.fires_at = fires_at;
        timer.interval = interval;
        timer.count = 0;
    }
}

fn clamped(time: i128) -> u64 {
    time.clamp(0, NEVER.into()) as u64
}
