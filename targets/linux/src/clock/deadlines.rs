//! Makes waits for a time of day end by the skewed wall clock of their process.
//!
//! The kernel would compare the deadline with the true time. So a seccomp filter passes these calls to a
//! handler. The handler cannot change their arguments, so it leaves the call unanswered until the skewed
//! clock reaches the deadline. It cannot receive the wake-up of a futex either, so it polls the futex's
//! value.

use super::control_page::ControlPage;
use super::{host, memory, skew};
use crate::seccomp::{Call, Condition, Rule};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the values of futexes are read.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// After this time, in nanoseconds, the clock of a waiting thread is read again, since it may have jumped. A
/// wait on a futex ends then, because a wake-up need not change the value. Callers expect such spurious
/// wake-ups (futex(2)), and wait again.
const REVIEW_NS: i64 = 50_000_000;
/// The largest number of threads whose control pages are remembered.
const REMEMBERED: usize = 4096;
const SECOND: i64 = 1_000_000_000;

/// Returns the calls with a deadline on `CLOCK_REALTIME`: `futex` and `clock_nanosleep`. The C libraries
/// build semaphores, condition variables and locks on `futex`.
pub fn rules() -> [Rule; 2] {
    let waits = bits(1, !libc::FUTEX_PRIVATE_FLAG, libc::FUTEX_WAIT_BITSET | libc::FUTEX_CLOCK_REALTIME);
    let is_absolute = bits(1, libc::TIMER_ABSTIME, libc::TIMER_ABSTIME);
    [
        Rule { number: libc::SYS_futex, conditions: vec![waits, Condition::NotNull { argument: 3 }] },
        Rule {
            number: libc::SYS_clock_nanosleep,
            conditions: vec![bits(0, !0, libc::CLOCK_REALTIME), is_absolute],
        },
    ]
}

/// Returns the condition that the bits of `mask` in an argument have this value.
fn bits(argument: usize, mask: i32, value: i32) -> Condition {
    Condition::Bits { argument, mask: mask.cast_unsigned(), value: value.cast_unsigned() }
}

/// The waits in progress.
#[derive(Default)]
pub struct Deadlines {
    waits: Vec<Wait>,
    /// The control pages by thread. Finding one takes much longer than reading it.
    pages: BTreeMap<i32, ControlPage>,
}

struct Wait {
    call: Call,
    /// The true time at which the clock of the thread reaches the deadline, in nanoseconds since 1970.
    end: i64,
    /// The true time at which `end` is no longer trusted.
    review: i64,
}

impl Deadlines {
    /// Returns how soon [`Deadlines::poll`] must be called; `None` if nothing waits.
    pub fn poll_interval(&self) -> Option<Duration> {
        if self.waits.is_empty() { None } else { Some(POLL_INTERVAL) }
    }

    /// Forgets the clock of a thread, which executes another program now.
    pub fn forget(&mut self, thread: i32) {
        self.pages.remove(&thread);
    }

    /// Takes over a wait. It is left to the kernel if the thread has the true time, or its arguments are
    /// invalid.
    pub fn begin(&mut self, call: Call) {
        let now = host::kernel_time();
        match self.true_end(&call, now) {
            Some(end) => self.waits.push(Wait { call, end, review: now + REVIEW_NS }),
            None => {
                call.proceed();
            }
        }
    }

    /// Answers the waits that are over.
    pub fn poll(&mut self) {
        let now = host::kernel_time();
        for wait in std::mem::take(&mut self.waits) {
            let call = &wait.call;
            let is_futex = wait.call.number == libc::SYS_futex;
            // A wait ends when its futex has changed or its deadline has passed. At the time of its review, a
            // futex wait ends with a spurious wake-up, and the end of a sleep is computed again.
            if is_futex && has_changed(call) {
                call.succeed();
            } else if now < wait.end.min(wait.review) {
                self.waits.push(wait);
            } else if now >= wait.end && self.true_end(call, now).is_some_and(|end| now >= end) {
                let _is_answered = if is_futex { call.fail(libc::ETIMEDOUT) } else { call.succeed() };
            } else if is_futex {
                call.succeed();
            } else if call.is_waiting() {
                self.begin(wait.call);
            }
        }
    }

    /// Returns the true time at which the clock of the caller will show its deadline; `None` if the kernel
    /// can be left to wait.
    fn true_end(&mut self, call: &Call, now: i64) -> Option<i64> {
        let wall = self.page(call.thread)?.shifts().ok()?.wall;
        if wall.is_true() {
            return None;
        }

        let address = call.arguments[if call.number == libc::SYS_futex { 3 } else { 2 }];
        let seconds = memory::word(call.thread, address).ok()?.cast_signed();
        if seconds < 0 {
            return None;
        }
        let nanoseconds = memory::word(call.thread, address.wrapping_add(8)).ok()?.cast_signed();
        if !(0..SECOND).contains(&nanoseconds) {
            return None;
        }

        let deadline = i128::from(seconds) * i128::from(SECOND) + i128::from(nanoseconds);
        let remaining = (deadline - i128::from(now) - i128::from(wall.ahead_ns)).max(0);
        let truly = remaining * 1_000_000 / i128::from(wall.rate_ppm.max(1));
        Some(now.saturating_add(i64::try_from(truly).unwrap_or(i64::MAX)))
    }

    fn page(&mut self, thread: i32) -> Option<ControlPage> {
        // After a repair the page stays true for ever, and the next fault gives the process another one.
        if let Some(page) = self.pages.get(&thread)
            && page.shifts().is_ok_and(|shifts| !shifts.wall.is_true())
        {
            return Some(*page);
        }

        if self.pages.len() >= REMEMBERED {
            self.pages.clear();
        }
        let page = ControlPage { pid: thread, address: skew::find_control(thread).ok()?? };
        self.pages.insert(thread, page);
        Some(page)
    }
}

/// Returns whether a futex no longer has the value with which its wait began.
fn has_changed(call: &Call) -> bool {
    let [address, _, expected, ..] = call.arguments;
    let mut value = [0; 4];
    memory::read(call.thread, address, &mut value).is_err() || u32::from_ne_bytes(value) != expected as u32
}
