//! Checks whether limits work here, with a limit on a process that is started for this purpose.
//!
//! The check forks a child that uses CPU time and memory in an endless loop, and moves it to a new cgroup
//! with the limit. It polls until the limit shows an effect. Then it removes the limit, and verifies that the
//! child runs again.
#![expect(
    unsafe_code,
    reason = "a process that only computes, without another program, and its processor time"
)]

use super::error::CgroupError;
use super::limit::{AppliedLimit, Limit};
use std::io;
use std::ptr::null_mut;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long the effect of a limit may take to show on a busy machine.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to watch a process that must not run.
const STILL: Duration = Duration::from_millis(10);
/// How much memory the process uses at a time, in bytes.
const MEMORY: usize = 2 << 20;

/// Checks whether this limit works on this machine: a process that computes without end is moved to a new
/// cgroup called `name`, and the limit must have an effect on it. For a limit on CPU time that
/// takes about 100 ms.
///
/// # Errors
/// If not: why, and what to do about it.
pub fn check_support(name: &str, limit: Limit) -> Result<(), String> {
    let busy = Busy::start().map_err(|why| format!("cannot start a process to test cgroups: {why}"))?;
    check(&busy, name, limit).map_err(|why| match advice(&why) {
        Some(advice) => format!("{why}; {advice}"),
        None => why.to_string(),
    })
}

fn advice(why: &CgroupError) -> Option<&'static str> {
    match why.source.kind() {
        io::ErrorKind::PermissionDenied => Some(
            "run as root, or in a delegated cgroup: `systemd-run --user --scope -p Delegate=yes tribunal …`",
        ),
        io::ErrorKind::ReadOnlyFilesystem => Some("mount the cgroups writable"),
        io::ErrorKind::NotFound => Some("mount the cgroups, as most systems do at /sys/fs/cgroup"),
        _ => None,
    }
}

fn check(busy: &Busy, name: &str, limit: Limit) -> Result<(), CgroupError> {
    let mut applied = AppliedLimit::in_new_group(name, &[busy.pid()], limit)?;
    let effective = match limit {
        Limit::Cpu { .. } => {
            let before = busy.time();
            let begin = Instant::now();
            // The process must be throttled, and use less than half of a CPU. That can take a while, because
            // at first it may use up the rest of the current period.
            soon(|| Ok(applied.stats()?.throttled > 0 && (busy.time() - before) * 2 < begin.elapsed()))?
        }
        // Exceeding the memory limit would invoke the OOM killer, which writes to the kernel log. So this
        // only checks that the memory of the process is charged to the group.
        Limit::Memory { .. } => soon(|| {
            let stats = applied.stats()?;
            Ok(stats.usage as usize >= MEMORY / 2 && stats.most < u64::MAX)
        })?,
        // The kernel reports a process as frozen before it has left its processor and the last of its time is
        // counted.
        Limit::Freeze => soon(|| {
            let before = busy.time();
            sleep(STILL);
            Ok(applied.stats()?.frozen && busy.time() == before)
        })?,
    };
    applied.release()?;
    let before = busy.time();
    let runs_again = soon(|| Ok(busy.time() > before))?;
    if effective && runs_again {
        return Ok(());
    }
    let what = if effective { "it does not resume afterwards" } else { "the limit has no effect on it" };
    let doing = format!("limit a process by the cgroup controller {}", limit.controller().name());
    Err(CgroupError::new(doing, io::Error::other(what)))
}

/// Polls `shows` until it returns true. Returns false after `EFFECT_TIMEOUT`.
fn soon(mut shows: impl FnMut() -> Result<bool, CgroupError>) -> Result<bool, CgroupError> {
    let deadline = Instant::now() + EFFECT_TIMEOUT;
    while Instant::now() < deadline {
        if shows()? {
            return Ok(true);
        }
        sleep(Duration::from_millis(1));
    }
    Ok(false)
}

/// A process that computes and uses memory until this is dropped.
#[derive(Debug)]
struct Busy(libc::pid_t);

impl Busy {
    fn start() -> io::Result<Busy> {
        let parent = std::process::id();
        // SAFETY: the child makes system calls only, as the copy of a process with many threads must.
        match unsafe { libc::fork() } {
            -1 => Err(io::Error::last_os_error()),
            // SAFETY: this is the child.
            0 => unsafe { compute(parent) },
            pid => Ok(Busy(pid)),
        }
    }

    fn pid(&self) -> u32 {
        self.0.unsigned_abs()
    }

    /// Returns how much CPU time it has used.
    fn time(&self) -> Duration {
        let mut clock = 0;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the kernel writes into two variables of this function. The process is running or not
        // reaped: it has a clock.
        unsafe {
            libc::clock_getcpuclockid(self.0, &mut clock);
            libc::clock_gettime(clock, &mut time);
        }
        Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        // SAFETY: a child of this process, which was not reaped yet, so that the pid is still its own.
        unsafe {
            libc::kill(self.0, libc::SIGKILL);
            libc::waitpid(self.0, null_mut(), 0);
        }
    }
}

/// Allocates memory, writes to it and frees it, in an endless loop.
///
/// # Safety
/// Only in a child just forked, which has no other purpose. It never returns, and makes system calls only.
unsafe fn compute(parent: u32) -> ! {
    const PAGE: usize = 4096;
    // SAFETY: plain system calls, and writes to pages that were mapped just before.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        if libc::getppid().unsigned_abs() != parent {
            libc::_exit(1);
        }
        // Other processes that wait until a pipe is closed must not wait for this one, which has copies of
        // all descriptors.
        libc::syscall(libc::SYS_close_range, 0, u32::MAX, 0);
        // Signal handlers of the process that was forked must not run here.
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::sigprocmask(libc::SIG_BLOCK, &all, null_mut());
        let rights = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        loop {
            let memory = libc::mmap(null_mut(), MEMORY, rights, kind, -1, 0);
            if memory == libc::MAP_FAILED {
                libc::_exit(1);
            }
            for page in 0..MEMORY / PAGE {
                memory.cast::<u8>().add(page * PAGE).write_volatile(1);
            }
            libc::munmap(memory, MEMORY);
        }
    }
}
