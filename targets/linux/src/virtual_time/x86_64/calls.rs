//! Handles the system calls that stop at the supervisor.

use super::thread::{Action, Call, FutexWait, Thread};
use super::timers::{duration, write_duration};
use super::tracee::{Registers, SYSCALL_LENGTH};
use super::{Sandbox, signals, vdso};
use crate::virtual_time::RESOLUTION;

/// How long `fsync` takes, in nanoseconds. It writes nothing.
const SYNC: u64 = 500_000;
/// The longest pause of a thread that polls or yields again and again.
const LONGEST_IDLE_PAUSE: u64 = 128 * RESOLUTION;
/// After so many waits for the clock in a row, the next ones take twice as long.
const CLOCK_WAITS_PER_DOUBLING: u32 = 32;
/// The shortest sleep on a machine: the default of `PR_SET_TIMERSLACK`. It grows while a thread does nothing but sleep, as the
/// monitor of Go does every 20 µs.
const TIMER_SLACK: u64 = 5 * RESOLUTION;
/// The largest number of random bytes for one call.
const MAX_RANDOM: u64 = 1 << 20;
/// The sizes of `rusage` and `tms`.
const USAGE_SIZE: usize = 144;
const TIMES_SIZE: usize = 32;

impl Sandbox {
    /// Decides what becomes of the call at which a thread stands.
    pub(super) fn attempt(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let ([a, b, ..], tracee) = (call.arguments(), thread.tracee);
        let written = |is_written: bool, result: u64| {
            if is_written { Action::Return(result as i64) } else { Action::fail(libc::EFAULT) }
        };
        thread.counter_readings = 0;
        if call.is_new && self.waits_for_clock(thread, call) {
            return Action::Wait;
        }
        if ![libc::SYS_nanosleep, libc::SYS_clock_nanosleep].contains(&call.number()) {
            thread.sleeps = 0;
        }
        if let Some(action) = self.attempt_on_machine(thread, call) {
            return action;
        }

        match call.number() {
            libc::SYS_futex => self.futex(thread, call),
            libc::SYS_nanosleep
            | libc::SYS_clock_nanosleep
            | libc::SYS_sched_yield
            | libc::SYS_fsync
            | libc::SYS_fdatasync => self.sleep(thread, call),
            libc::SYS_read
            | libc::SYS_readv
            | libc::SYS_recvfrom
            | libc::SYS_recvmsg
            | libc::SYS_recvmmsg
            | libc::SYS_accept
            | libc::SYS_accept4 => self.read(thread, call),
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2 => self.epoll(thread, call),
            libc::SYS_poll | libc::SYS_ppoll => self.poll(thread, call),
            libc::SYS_select | libc::SYS_pselect6 => self.select(thread, call),
            libc::SYS_wait4 | libc::SYS_waitid => wait_for_child(thread, call),
            libc::SYS_pause | libc::SYS_rt_sigsuspend | libc::SYS_rt_sigtimedwait => {
                self.wait_for_signal(thread, call)
            }
            libc::SYS_alarm | libc::SYS_setitimer => self.set_alarm(thread, call),
            libc::SYS_timer_create | libc::SYS_timerfd_create => self.create_timer(thread, call),
            libc::SYS_timer_settime | libc::SYS_timerfd_settime | libc::SYS_timer_delete => {
                self.set_timer(thread, call)
            }
            libc::SYS_open | libc::SYS_openat => self.open(thread, call),
            libc::SYS_getrandom => self.fill_randomly(thread, a, b),
            libc::SYS_clock_gettime => written(write_duration(tracee, b, self.read_clock(a), 1), 0),
            libc::SYS_gettimeofday => written(write_duration(tracee, a, self.read_clock(0), 1_000), 0),
            libc::SYS_time => {
                let seconds = self.read_clock(0) / 1_000_000_000;
                written(tracee.write_words(a, [seconds]), seconds)
            }
            libc::SYS_getrusage => written(tracee.write(b, &[0; USAGE_SIZE]), 0),
            libc::SYS_times => written(a == 0 || tracee.write(a, &[0; TIMES_SIZE]), self.shown / 10_000_000),
            libc::SYS_sysinfo => written(tracee.write_words(a, self.system_information()), 0),
            libc::SYS_sched_getaffinity if b < 8 => Action::fail(libc::EINVAL),
            libc::SYS_sched_getaffinity => written(tracee.write_words(call.arguments()[2], [1]), 8),
            libc::SYS_getcpu => written([a, b].iter().all(|at| *at == 0 || tracee.write(*at, &[0; 4])), 0),
            libc::SYS_execve if self.threads.iter().any(|other| other.leader == thread.leader) => {
                self.obstacle = Some("a process with several threads executes another program".to_owned());
                Action::Wait
            }
            libc::SYS_execve => Action::Execute,
            // The rest send signals.
            _ => {
                let is_for_one = [libc::SYS_kill, libc::SYS_tgkill].contains(&call.number());
                let recipient = self.processes.iter().find(|process| is_for_one && process.id == a as i32);
                self.record_signal(recipient.map(|process| process.leader));
                thread.may_have_signal = true;
                Action::Execute
            }
        }
    }

    /// Returns `struct sysinfo`: the uptime, 8 GiB of which half is free, one process, and bytes as the unit.
    fn system_information(&self) -> [u64; 14] {
        [self.shown / 1_000_000_000, 0, 0, 0, 8 << 30, 4 << 30, 0, 0, 0, 0, 1, 0, 0, 1]
    }

    /// Lets a thread wait that reads the clock when that is too far ahead. Returns whether it does.
    fn waits_for_clock(&self, thread: &mut Thread, call: &Call) -> bool {
        let is_reading = vdso::contains(call.registers.rip)
            || [libc::SYS_clock_gettime, libc::SYS_gettimeofday, libc::SYS_time].contains(&call.number());
        if !is_reading {
            thread.clock_waits = 0;
        }
        if !is_reading || !self.is_clock_ahead() {
            return false;
        }

        // A loop that does nothing but read the clock lets time pass ever more quickly.
        thread.clock_waits = thread.clock_waits.saturating_add(1);
        let doublings = (thread.clock_waits / CLOCK_WAITS_PER_DOUBLING).min(16);
        thread.deadline = self.after((RESOLUTION << doublings).min(LONGEST_IDLE_PAUSE));
        true
    }

    pub(super) fn has_expired(&self, thread: &Thread) -> bool {
        thread.deadline <= self.clocks.monotonic
    }

    /// Returns how long a thread pauses that has found nothing to do: longer each time, so that a loop lets time pass quickly.
    pub(super) fn idle_pause(thread: &mut Thread) -> u64 {
        thread.idle_calls += 1;
        (RESOLUTION << thread.idle_calls.saturating_sub(8).min(16)).min(LONGEST_IDLE_PAUSE)
    }

    fn sleep(&mut self, thread: &mut Thread, call: &Call) -> Action {
        let [a, b, c, d, ..] = call.arguments();
        let (request, remainder, clock) = match call.number() {
            libc::SYS_nanosleep => (a, b, None),
            libc::SYS_clock_nanosleep if b & libc::TIMER_ABSTIME as u64 == 0 => (c, d, None),
            libc::SYS_clock_nanosleep => (c, 0, Some(a)),
            number => {
                if call.is_new {
                    thread.deadline = self.after(if number == libc::SYS_sched_yield {
                        Sandbox::idle_pause(thread)
                    } else {
                        SYNC
                    });
                }
                return if self.has_expired(thread) { Action::Return(0) } else { Action::Wait };
            }
        };
        if call.is_new {
            let Some(mut time) = duration(thread.tracee, request, 1) else {
                return Action::fail(libc::EINVAL);
            };
            if self.machine.is_some() && clock.is_none() && time > 0 {
                time = time.max((TIMER_SLACK << (thread.sleeps / 2).min(8)).min(LONGEST_IDLE_PAUSE));
                thread.sleeps += 1;
            }
            thread.deadline =
                clock.map_or_else(|| self.after(time), |clock| self.until(time, vdso::is_time_of_day(clock)));
            match self.has_expired(thread) {
                true => thread.deadline = self.after(Sandbox::idle_pause(thread)),
                false => thread.idle_calls = 0,
            }
        }
        if self.has_expired(thread) {
            return Action::Return(0);
        }
        if !thread.is_interrupted(0) {
            return Action::Wait;
        }
        write_duration(thread.tracee, remainder, self.remaining(thread), 1);
        Action::fail(libc::EINTR)
    }

    /// Returns what is left of the time limit of a call.
    pub(super) fn remaining(&self, thread: &Thread) -> u64 {
        thread.deadline.saturating_sub(self.shown + RESOLUTION)
    }

    fn futex(&mut self, thread: &mut Thread, call: &mut Call) -> Action {
        let [address, operation, value, timeout, other, last] = call.arguments();
        let (command, count) = (operation as i32 & libc::FUTEX_CMD_MASK, (value as i32).max(0) as usize);
        let bits = if [libc::FUTEX_WAIT_BITSET, libc::FUTEX_WAKE_BITSET].contains(&command) {
            last as u32
        } else {
            u32::MAX
        };
        match command {
            libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET => {}
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
                if operation as i32 & libc::FUTEX_PRIVATE_FLAG == 0 {
                    self.threads
                        .iter_mut()
                        .filter(|it| it.leader != thread.leader)
                        .for_each(Thread::wake_if_changed);
                }
                return Action::Return(
                    self.waiters(thread, address, bits).take(count).map(Thread::wake_from_futex).count()
                        as i64,
                );
            }
            libc::FUTEX_CMP_REQUEUE if thread.tracee.integer(address) != Some(last as u32) => {
                return Action::fail(libc::EAGAIN);
            }
            libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
                let woken =
                    self.waiters(thread, address, bits).take(count).map(Thread::wake_from_futex).count();
                let moved = self
                    .waiters(thread, address, bits)
                    .take(timeout as u32 as usize)
                    .filter_map(Thread::futex);
                return Action::Return((woken + moved.map(|wait| wait.address = other).count()) as i64);
            }
            _ => return Action::fail(libc::ENOSYS),
        }
        if call.is_new {
            if thread.tracee.integer(address) != Some(value as u32) {
                return Action::fail(libc::EAGAIN);
            }
            (call.futex, thread.idle_calls) =
                (Some(FutexWait { address, expected: value as u32, bits, is_woken: false }), 0);
            if let Some(time) = duration(thread.tracee, timeout, 1) {
                let is_time_of_day = operation as i32 & libc::FUTEX_CLOCK_REALTIME != 0;
                thread.deadline = if command == libc::FUTEX_WAIT {
                    self.after(time)
                } else {
                    self.until(time, is_time_of_day)
                };
            }
        }
        match call.futex.as_ref().is_some_and(|wait| wait.is_woken) {
            true => Action::Return(0),
            false if self.has_expired(thread) => Action::fail(libc::ETIMEDOUT),
            false if thread.is_interrupted(0) => Action::fail(libc::EINTR),
            false => Action::Wait,
        }
    }

    /// Returns the other threads of a process that wait on a futex, those that have waited longest first.
    fn waiters(&mut self, thread: &Thread, address: u64, bits: u32) -> impl Iterator<Item = &mut Thread> {
        let leader = thread.leader;
        self.threads.iter_mut().filter(move |other| other.leader == leader).filter_map(move |other| {
            other
                .futex()
                .is_some_and(|wait| wait.address == address && wait.bits & bits != 0)
                .then_some(other)
        })
    }

    fn wait_for_signal(&mut self, thread: &mut Thread, call: &Call) -> Action {
        let ([set, _, timeout, ..], number) = (call.arguments(), call.number());
        if number == libc::SYS_rt_sigtimedwait {
            if let Some(time) = duration(thread.tracee, timeout, 1).filter(|_| call.is_new) {
                thread.deadline = self.after(time);
            }
            if thread.tracee.words(set).is_none_or(|[awaited]| signals::pending(thread.tracee) & awaited != 0)
            {
                return Action::Execute;
            }
        }
        match thread.is_interrupted(if number == libc::SYS_rt_sigsuspend { set } else { 0 }) {
            true => Action::Execute,
            false if self.has_expired(thread) => Action::fail(libc::EAGAIN),
            false => Action::Wait,
        }
    }

    pub(super) fn fill_randomly(&mut self, thread: &Thread, address: u64, length: u64) -> Action {
        let (rng, length) = (&mut self.process(thread.leader).rng, length.min(MAX_RANDOM) as usize);
        let bytes: Vec<u8> =
            std::iter::repeat_with(|| rng.bits().to_le_bytes()).flatten().take(length).collect();
        if thread.tracee.write(address, &bytes) {
            Action::Return(length as i64)
        } else {
            Action::fail(libc::EFAULT)
        }
    }
}

/// Looks for a child that has ended, without waiting. If there is none, the thread makes the call again when a process ends.
fn wait_for_child(thread: &mut Thread, call: &Call) -> Action {
    const NO_HANG: u64 = libc::WNOHANG as u64;
    /// The offset of `si_pid` in `siginfo_t`.
    const CHILD: u64 = 16;
    let (original, is_wait4) = (call.registers, call.number() == libc::SYS_wait4);
    let changed = match is_wait4 {
        true => Registers { rdx: original.rdx | NO_HANG, ..original },
        false => Registers { r10: original.r10 | NO_HANG, ..original },
    };
    if (changed.rdx, changed.r10) == (original.rdx, original.r10) || thread.is_interrupted(0) {
        return Action::Execute;
    }
    let has_none = thread.tracee.substitute(&original, &changed) == 0;
    if !has_none || !is_wait4 && thread.tracee.integer(original.rdx + CHILD) != Some(0) {
        return Action::Execute;
    }
    let again = Registers {
        rip: original.rip - SYSCALL_LENGTH,
        rax: original.orig_rax,
        orig_rax: u64::MAX,
        ..original
    };
    thread.tracee.set_registers(&again);
    thread.waits_for_child = true;
    Action::Repeat
}
