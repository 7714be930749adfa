//! Alarms, POSIX timers and timerfds in virtual time.

use super::thread::{Action, Call, NEVER, Thread};
use super::tracee::{Registers, Tracee, borrow, field};
use super::{Sandbox, streams, vdso};
use std::fs::File;
use std::io::{Read, Write};

const SECOND: u64 = 1_000_000_000;

#[derive(Debug)]
pub struct Timer {
    /// The first thread of its process.
    pub leader: Tracee,
    id: Id,
    effect: Effect,
    is_time_of_day: bool,
    due: u64,
    /// The time between two expirations; 0 for only one.
    interval: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Id {
    Alarm,
    Posix(u32),
    Descriptor(i32),
}

#[derive(Debug)]
enum Effect {
    /// A signal, which may be 0, for a thread or else the process.
    Signal(i32, Option<Tracee>),
    /// A timerfd is an eventfd, to which the supervisor adds.
    Count(File),
}

/// Reads a `timespec`, or with 1,000 as the `unit` a `timeval`, in nanoseconds; `None` if the address is null or the value invalid.
pub fn duration(tracee: Tracee, address: u64, unit: u64) -> Option<u64> {
    let [seconds, fraction] = (address != 0).then(|| tracee.words(address))??;
    (seconds as i64 >= 0)
        .then(|| seconds.saturating_mul(SECOND).saturating_add(fraction.saturating_mul(unit)))
}

/// Writes what [`duration`] reads, unless the address is null. Returns whether the address is valid.
pub fn write_duration(tracee: Tracee, address: u64, duration: u64, unit: u64) -> bool {
    tracee.write_words(address, [duration / SECOND, duration % SECOND / unit])
}

impl Timer {
    pub fn due(&self) -> u64 {
        self.due
    }
}

impl Sandbox {
    pub(super) fn fire_timers(&mut self) {
        let (now, mut recipients) = (self.clocks.monotonic, Vec::new());
        for timer in self.timers.iter_mut().filter(|timer| timer.due <= now) {
            let count = (now - timer.due).checked_div(timer.interval).unwrap_or(0) + 1;
            timer.due =
                if timer.interval == 0 { NEVER } else { timer.due.saturating_add(count * timer.interval) };
            match &mut timer.effect {
                Effect::Count(file) => _ = file.write(&count.to_ne_bytes()),
                Effect::Signal(signal, Some(thread)) => thread.signal_thread(timer.leader, *signal),
                Effect::Signal(signal, None) => timer.leader.signal(*signal),
            }
            recipients.extend(matches!(timer.effect, Effect::Signal(..)).then_some(timer.leader));
        }
        recipients.into_iter().for_each(|leader| self.record_signal(Some(leader)));
    }

    /// Adds a timer that is not set, in place of one with the same id.
    fn add_timer(&mut self, leader: Tracee, id: Id, effect: Effect, clock: u64) {
        self.timers.retain(|timer| (timer.leader, timer.id) != (leader, id));
        self.timers.push(Timer {
            leader,
            id,
            effect,
            is_time_of_day: vdso::is_time_of_day(clock),
            due: NEVER,
            interval: 0,
        });
    }

    /// Sets a timer. Returns its former interval and remaining time; `None` if there is no such timer.
    fn start_timer(
        &mut self,
        leader: Tracee,
        id: Id,
        [interval, value]: [u64; 2],
        is_absolute: bool,
    ) -> Option<[u64; 2]> {
        let place = self.timers.iter().position(|timer| (timer.leader, timer.id) == (leader, id))?;
        let due = if is_absolute {
            self.until(value, self.timers[place].is_time_of_day)
        } else {
            self.after(value)
        };
        let (timer, now) = (&mut self.timers[place], self.clocks.monotonic);
        if let Effect::Count(file) = &mut timer.effect
            && streams::has_data(file)
        {
            let _expirations = file.read(&mut [0; 8]);
        }
        let former = [timer.interval, if timer.due == NEVER { 0 } else { timer.due.saturating_sub(now) }];
        (timer.due, timer.interval) = (if value == 0 { NEVER } else { due.max(now + 1) }, interval);
        Some(former)
    }

    pub(super) fn set_alarm(&mut self, thread: &Thread, call: &Call) -> Action {
        let ([first, new, old, ..], is_alarm) = (call.arguments(), call.number() == libc::SYS_alarm);
        // The other timers count processor time, of which none passes.
        if !is_alarm && first as i32 != libc::ITIMER_REAL {
            thread.tracee.write_words(old, [0; 4]);
            return Action::Return(0);
        }
        if self.timers.iter().all(|timer| (timer.leader, timer.id) != (thread.leader, Id::Alarm)) {
            self.add_timer(
                thread.leader,
                Id::Alarm,
                Effect::Signal(libc::SIGALRM, None),
                libc::CLOCK_MONOTONIC as u64,
            );
        }
        let times = if is_alarm {
            [0, u64::from(first as u32) * SECOND]
        } else {
            read_times(thread.tracee, new, 1_000)
        };
        let former = self.start_timer(thread.leader, Id::Alarm, times, false).unwrap_or_default();
        write_times(thread.tracee, if is_alarm { 0 } else { old }, former, 1_000);
        Action::Return(if is_alarm { (former[1] / SECOND) as i64 } else { 0 })
    }

    pub(super) fn create_timer(&mut self, thread: &Thread, call: &Call) -> Action {
        let ([clock, event, result, ..], tracee, leader) = (call.arguments(), thread.tracee, thread.leader);
        if call.number() == libc::SYS_timerfd_create {
            let eventfd = Registers { orig_rax: libc::SYS_eventfd2 as u64, rdi: 0, ..call.registers };
            let number = tracee.substitute(&call.registers, &eventfd) as i32;
            if let Ok(copy) = borrow(&self.process(leader).handle, number) {
                self.add_timer(leader, Id::Descriptor(number), Effect::Count(copy.into()), clock);
            }
            return Action::Execute;
        }
        // The fields of `sigevent` after its value.
        let [signal, notify, target] =
            [8, 12, 16].map(|offset| tracee.integer(event + offset).map(u32::cast_signed));
        let is_target = |other: &Tracee| field(&other.file("status"), "NSpid:").parse().ok() == target;
        let effect = match notify {
            Some(libc::SIGEV_NONE) => Effect::Signal(0, None),
            Some(libc::SIGEV_THREAD_ID) => Effect::Signal(
                signal.unwrap_or(0),
                self.threads.iter().map(|it| it.tracee).chain([tracee]).find(is_target),
            ),
            _ => Effect::Signal(signal.unwrap_or(libc::SIGALRM), None),
        };
        let is_free = |number: &u32| {
            self.timers.iter().all(|timer| (timer.leader, timer.id) != (leader, Id::Posix(*number)))
        };
        let number = (0..=u32::MAX).find(is_free).unwrap_or_default();
        self.add_timer(leader, Id::Posix(number), effect, clock);
        if tracee.write(result, &number.to_ne_bytes()) {
            Action::Return(0)
        } else {
            Action::fail(libc::EFAULT)
        }
    }

    pub(super) fn set_timer(&mut self, thread: &Thread, call: &Call) -> Action {
        let [number, flags, new, old, ..] = call.arguments();
        let id = if call.number() == libc::SYS_timerfd_settime {
            Id::Descriptor(number as i32)
        } else {
            Id::Posix(number as u32)
        };
        if call.number() == libc::SYS_timer_delete {
            self.timers.retain(|timer| (timer.leader, timer.id) != (thread.leader, id));
            return Action::Return(0);
        }
        let former = self.start_timer(
            thread.leader,
            id,
            read_times(thread.tracee, new, 1),
            flags & libc::TIMER_ABSTIME as u64 != 0,
        );
        former.iter().for_each(|former| write_times(thread.tracee, old, *former, 1));
        if former.is_some() { Action::Return(0) } else { Action::fail(libc::EINVAL) }
    }
}

/// Reads the interval and the value of an `itimerspec` or `itimerval`.
fn read_times(tracee: Tracee, address: u64, unit: u64) -> [u64; 2] {
    [0, 16].map(|offset| duration(tracee, address + offset, unit).unwrap_or(0))
}

fn write_times(tracee: Tracee, address: u64, times: [u64; 2], unit: u64) {
    for (offset, time) in [0, 16].into_iter().zip(times).filter(|_| address != 0) {
        write_duration(tracee, address + offset, time, unit);
    }
}
