//! Interrupts single threads of other processes in the middle of their code, so that other threads overtake
//! them.
//!
//! There are two parts. An `ExecutionTimer` is a perf event that counts the CPU time of one thread, and
//! signals when that time has run out while the thread is in user space. `hold` stops one thread with
//! ptrace(2) for a given time, while the other threads of its process continue.
#![expect(unsafe_code, reason = "ioctl(2), mmap(2), ptrace(2)")]

use crate::perf_event::{self, Attributes};
use crate::process::Process;
use crate::sys::checked;
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::ptr::{NonNull, null_mut};
use std::thread::sleep;
use std::time::Duration;

/// The size of a timer's memory: one page with the kernel's counters and one for events, which are not read.
const MEMORY: usize = 2 * 4096;
/// The shortest time that the kernel measures.
const SHORTEST: Duration = Duration::from_micros(10);

/// Held while this program traces a thread: a process can have only one tracer.
static TRACING: Mutex<()> = Mutex::new(());

/// Waits until this program traces no other process, and prevents it until the result is dropped.
pub(crate) fn exclusive_tracing() -> MutexGuard<'static, ()> {
    TRACING.lock()
}

/// Measures how long a thread executes. It becomes readable (poll(2)) when the thread has used the processor
/// for a given time and is in its own code, not in a system call.
#[derive(Debug)]
pub struct ExecutionTimer {
    event: OwnedFd,
    memory: NonNull<libc::c_void>,
}

// SAFETY: the memory is only unmapped, by the owner.
unsafe impl Send for ExecutionTimer {}

impl ExecutionTimer {
    /// Creates the timer of the thread with this id; 0 stands for the calling thread. It does not run yet.
    ///
    /// # Errors
    /// If there is no such thread, or the kernel does not permit it.
    pub fn new(thread: u32) -> io::Result<ExecutionTimer> {
        const SOFTWARE: u32 = 1;
        const TASK_CLOCK: u64 = 1;
        const DISABLED: u64 = 1;
        const EXCLUDE_KERNEL: u64 = 1 << 5;
        let attributes = Attributes {
            kind: SOFTWARE,
            config: TASK_CLOCK,
            sample_period: 1_000_000,
            flags: DISABLED | EXCLUDE_KERNEL,
            wakeup_events: 1,
            ..Attributes::default()
        };
        let event = perf_event::open(attributes, thread)?;
        // Without memory for events, the kernel does not report them. Read-only memory is never full.
        // SAFETY: the kernel chooses the address, so no other memory is replaced.
        let memory = unsafe {
            libc::mmap(null_mut(), MEMORY, libc::PROT_READ, libc::MAP_SHARED, event.as_raw_fd(), 0)
        };
        if memory == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let memory = NonNull::new(memory).ok_or(io::ErrorKind::OutOfMemory)?;
        Ok(ExecutionTimer { event, memory })
    }

    /// Starts the timer: it becomes readable once after this time, but not before 10 µs.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn start(&self, time: Duration) -> io::Result<()> {
        // `PERF_EVENT_IOC_REFRESH` and `PERF_EVENT_IOC_PERIOD` of `linux/perf_event.h`.
        const REFRESH: libc::c_ulong = 0x2402;
        const PERIOD: libc::c_ulong = 0x4008_2404;
        let nanoseconds = time.max(SHORTEST).as_nanos() as u64;
        let event = self.event.as_raw_fd();
        // SAFETY: the kernel reads a number of 64 bits at the pointer.
        checked(unsafe { libc::ioctl(event, PERIOD, &raw const nanoseconds) })?;
        // SAFETY: the argument is the number of events after which the timer stops.
        checked(unsafe { libc::ioctl(event, REFRESH, 1) })
    }
}

impl AsFd for ExecutionTimer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}

impl Drop for ExecutionTimer {
    fn drop(&mut self) {
        // SAFETY: it was mapped with this size, and nothing refers to it.
        unsafe { libc::munmap(self.memory.as_ptr(), MEMORY) };
    }
}

/// Stops one thread of a process for this time, wherever it is in its code. Other threads go on.
///
/// # Errors
/// If the thread has ended, belongs to another process, or may not be traced. The calling thread must end
/// then: it may still trace the other one, and the kernel ends that with the calling thread.
pub fn hold(process: Process, thread: u32, time: Duration) -> io::Result<()> {
    let _exclusive = exclusive_tracing();
    check_member(process, thread)?;
    request(libc::PTRACE_SEIZE, thread)?;
    // The id could have been reused in between. From here on it cannot, since the thread is traced.
    check_member(process, thread)?;
    request(libc::PTRACE_INTERRUPT, thread)?;
    sleep(time);
    request(libc::PTRACE_DETACH, thread)
}

/// Fails with `ESRCH` unless the thread belongs to this process.
fn check_member(process: Process, thread: u32) -> io::Result<()> {
    let is_member = Path::new(&format!("/proc/{}/task/{thread}", process.pid)).exists() && !process.is_gone();
    if is_member { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::ESRCH)) }
}

fn request(request: libc::c_uint, thread: u32) -> io::Result<()> {
    let none = null_mut::<libc::c_void>();
    // SAFETY: these requests have no arguments.
    checked(unsafe { libc::ptrace(request, thread.cast_signed(), none, none) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Child, Command};

    /// A process that computes without end, and is killed on drop.
    struct Busy(Child);

    impl Busy {
        fn start() -> Busy {
            Busy(Command::new("/bin/sh").args(["-c", "while :; do :; done"]).spawn().unwrap())
        }
    }

    impl Drop for Busy {
        fn drop(&mut self) {
            self.0.kill().unwrap();
            self.0.wait().unwrap();
        }
    }

    fn is_readable(timer: &ExecutionTimer, limit_ms: i32) -> bool {
        let mut file = libc::pollfd { fd: timer.event.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: the kernel reads and writes one structure.
        let ready = unsafe { libc::poll(&raw mut file, 1, limit_ms) };
        ready == 1 && file.revents & libc::POLLIN != 0
    }

    #[test]
    #[ignore = "real: needs the rights to trace processes and to use perf events"]
    fn a_timer_runs_only_while_its_thread_executes() {
        let busy = Busy::start();
        let other = ExecutionTimer::new(busy.0.id()).unwrap();
        let own = ExecutionTimer::new(0).unwrap();
        own.start(Duration::from_millis(20)).unwrap();
        for _ in 0..3 {
            other.start(Duration::from_millis(2)).unwrap();
            assert!(is_readable(&other, 10_000) && !is_readable(&other, 20), "once for each start");
        }
        assert!(!is_readable(&own, 0), "this thread has slept");
    }

    #[test]
    #[ignore = "real: needs the rights to trace processes and to use perf events"]
    fn a_held_thread_stands_still_and_goes_on() {
        let busy = Busy::start();
        let process = Process::of(busy.0.id()).unwrap();
        let used = || {
            let text = std::fs::read_to_string(format!("/proc/{}/schedstat", process.pid)).unwrap();
            text.split(' ').next().unwrap().parse::<u64>().unwrap()
        };
        let is_stopped = || crate::process::state(process.pid) == Some('t');
        let held = std::thread::spawn(move || hold(process, process.pid, Duration::from_secs(1)));
        while !is_stopped() {
            assert!(!held.is_finished(), "it was never stopped: {:?}", held.join());
            sleep(Duration::from_millis(1));
        }
        held.join().unwrap().unwrap();
        let after = used();
        while used() == after {
            std::thread::yield_now();
        }
        let other = Process { birth: process.birth + 1, ..process };
        let refused = std::thread::spawn(move || hold(other, process.pid, Duration::ZERO)).join().unwrap();
        assert_eq!(refused.unwrap_err().raw_os_error(), Some(libc::ESRCH), "it is another process");
        let stranger = Busy::start();
        let thread = stranger.0.id();
        let refused = std::thread::spawn(move || hold(process, thread, Duration::ZERO)).join().unwrap();
        assert_eq!(refused.unwrap_err().raw_os_error(), Some(libc::ESRCH), "it is another process's thread");
    }
}
