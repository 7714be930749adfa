//! Alarms, POSIX timers and timerfds in virtual time.

use super::Scheduler;
use super::clock::Clock;
use super::thread::Thread;
use crate::virtual_time::trace::channel::Channel;
use crate::virtual_time::trace::tracee::{SignalInfo, Tracee};
use crate::virtual_time::{NEVER, RESOLUTION};

#[derive(Debug)]
pub struct Timer {
    pub id: TimerId,
    pub effect: Effect,
    /// The expirations that a timerfd has not reported yet, or those for which a POSIX timer has sent no
    /// signal of their own.
    pub count: u64,
    clock: Clock,
    /// When it expires, in CPU time or on the monotonic clock. That may be before the boot.
    expiry: Option<i128>,
    /// When it fires: the expiry, rounded up.
    fires: u64,
    /// The time between two expirations; 0 for only one.
    interval: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimerId {
    /// One of the three of setitimer(2) in the process of this first thread.
    Interval(Tracee, i32),
    Posix(Tracee, i32),
    /// A timerfd, by the inode number of its channel.
    File(u64),
}

#[derive(Debug)]
pub enum Effect {
    None,
    /// A signal with a value, for a thread or else the process.
    Signal {
        signal: i32,
        value: u64,
        thread: Option<Tracee>,
    },
    /// The descriptor has a token while the count is not 0.
    Token(Channel),
}

impl Timer {
    /// Returns a timer that is not set.
    pub fn new(id: TimerId, clock: Clock, effect: Effect) -> Timer {
        Timer { id, effect, count: 0, clock, expiry: None, fires: NEVER, interval: 0 }
    }

    fn counts_work(&self) -> bool {
        matches!(self.clock, Clock::Process(_) | Clock::Thread(_))
    }

    /// Returns when it fires on the monotonic clock.
    pub fn due(&self) -> u64 {
        if self.counts_work() { NEVER } else { self.fires }
    }

    /// Moves it to its next expiration after `now`. Returns how many have passed.
    fn advance(&mut self, now: u64) -> u64 {
        let expiry = self.expiry.unwrap_or(0);
        let interval = i128::from(self.interval);
        let rounding = (i128::from(self.fires) - expiry).min((RESOLUTION * 3 / 2).into());
        let count = (i128::from(now) - expiry - rounding).checked_div(interval).unwrap_or(0) + 1;
        self.expiry = if interval > 0 { Some(expiry + count * interval) } else { None };
        self.fires = self.expiry.map_or(NEVER, |expiry| clamped(expiry + rounding));
        count as u64
    }

    /// Has its effect for so many expirations. Returns the process that has got a signal.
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
                let info: SignalInfo = std::array::from_fn(|place| fields.get(place).copied().unwrap_or(0));

                // A timer has only one signal in the queue.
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
    /// Fires the timers that are due. Returns whether there was one.
    pub fn fire_timers(&mut self) -> bool {
        let mut timers = std::mem::take(&mut self.timers);
        let mut has_fired = false;
        timers.retain_mut(|timer| {
            let now = if timer.counts_work() {
                self.time_of(timer.clock, None).unwrap_or(0)
            } else {
                self.clocks.monotonic
            };
            if timer.fires > now {
                return true;
            }

            debug_assert!(timer.expiry.is_none_or(|expiry| clamped(expiry) <= now), "a timer fires early");
            let count = timer.advance(now);
            if let Some(leader) = timer.fire(count) {
                self.record_signal(Some(leader));
            }
            has_fired = true;
            !matches!(&timer.effect, Effect::Token(channel) if channel.is_abandoned())
        });
        self.timers = timers;
        has_fired
    }

    pub fn find_timer(&self, id: TimerId) -> Option<usize> {
        self.timers.iter().position(|timer| timer.id == id)
    }

    fn now_of(&self, timer: &Timer, running: &Thread) -> u64 {
        if timer.counts_work() { self.time_of(timer.clock, Some(running)).unwrap_or(0) } else { self.shown }
    }

    /// Returns the interval and the remaining time of the timer at this place.
    pub fn read_timer(&self, place: usize, running: &Thread) -> [u64; 2] {
        let timer = &self.timers[place];
        let Some(expiry) = timer.expiry else { return [timer.interval, 0] };
        let left = clamped(expiry - i128::from(self.now_of(timer, running)));
        // Nothing left would mean that the timer is not set.
        [timer.interval, left.max(1_000)]
    }

    /// Sets the timer at this place, or stops it with a value of 0.
    pub fn set_timer(
        &mut self,
        place: usize,
        running: &Thread,
        [interval, value]: [u64; 2],
        is_absolute: bool,
    ) {
        let timer = &self.timers[place];
        let origin = match (is_absolute, timer.clock) {
            (true, Clock::TimeOfDay) => -i128::from(self.clocks.wall_offset),
            (true, _) => 0,
            (false, _) => self.now_of(timer, running).into(),
        };
        let expiry = if value > 0 { Some(origin + i128::from(value)) } else { None };
        let mut fires = expiry.map_or(NEVER, clamped);
        if !timer.counts_work() {
            fires = self.until(fires, Clock::Monotonic).max(self.clocks.monotonic + 1);
        }

        let timer = &mut self.timers[place];
        timer.expiry = expiry;
        timer.fires = fires;
        timer.interval = interval;
        timer.count = 0;
    }
}

fn clamped(time: i128) -> u64 {
    time.clamp(0, NEVER.into()) as u64
}
