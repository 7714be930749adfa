//! Prepares the thread that traces sandboxes.
//!
//! The thread is pinned to one processor, and the programs that it starts inherit that. A periodic signal
//! interrupts its `waitpid`, so that it can examine a tracee that does not stop.
#![expect(unsafe_code, reason = "sched_setaffinity(2), timer_create(2), sigaction(2)")]

use super::tracee::Tracee;
use crate::sys::checked;
use parking_lot::RwLock;
use std::cell::RefCell;
use std::io;
use std::mem::zeroed;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Is held for reading while a new child has copies of all descriptors of this process, including those of
/// other supervisors. Taking it for writing waits until those copies are closed.
pub static LAUNCHES: RwLock<()> = RwLock::new(());

/// How often the supervisor looks at a thread that has not stopped, in nanoseconds.
const TICK: i64 = 4_000_000;

/// The changes to the calling thread, which are undone at the end.
#[derive(Debug)]
pub struct Tracer {
    timer: libc::timer_t,
    processors: libc::cpu_set_t,
    /// Keeps other supervisors on this machine away from the processor.
    _claim: Option<UnixDatagram>,
    /// The first processes of sandboxes that were killed. Namespaces take milliseconds to end, so they are
    /// awaited together.
    pub killed: RefCell<Vec<Tracee>>,
}

extern "C" fn ignore(_: i32) {}

/// Claims a processor for as long as the returned socket exists; `None` if another supervisor has it.
fn claim_processor(number: usize) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("tribunal-processor-{number}")).ok()?;
    UnixDatagram::bind_addr(&name).ok()
}

impl Tracer {
    pub fn new() -> io::Result<Tracer> {
        // SAFETY: all structs consist of integers and are live; the handler does nothing.
        unsafe {
            let mut action: libc::sigaction = zeroed();
            let mut event: libc::sigevent = zeroed();
            action.sa_sigaction = ignore as extern "C" fn(i32) as usize;
            event.sigev_notify = libc::SIGEV_THREAD_ID;
            event.sigev_signo = libc::SIGRTMIN() + 7;
            event.sigev_notify_thread_id = libc::gettid();
            libc::sigaction(event.sigev_signo, &action, std::ptr::null_mut());

            let mut timer = zeroed();
            let tick = libc::timespec { tv_sec: 0, tv_nsec: TICK };
            checked(libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut timer))?;
            let period = libc::itimerspec { it_interval: tick, it_value: tick };
            libc::timer_settime(timer, 0, &period, std::ptr::null_mut());

            // Waking a thread on another processor takes several times as long.
            let mut processors: libc::cpu_set_t = zeroed();
            let mut only: libc::cpu_set_t = zeroed();
            libc::sched_getaffinity(0, size_of_val(&processors), &raw mut processors);
            let current = libc::sched_getcpu().max(0) as usize;
            let count = libc::CPU_SETSIZE as usize;
            let mut allowed =
                (current..count).chain(0..current).filter(|number| libc::CPU_ISSET(*number, &processors));
            let (free, claim) = allowed.find_map(|number| Some((number, claim_processor(number)?))).unzip();
            libc::CPU_SET(free.unwrap_or(current).min(count - 1), &mut only);
            libc::sched_setaffinity(0, size_of_val(&only), &only);
            Ok(Tracer { timer, processors, _claim: claim, killed: RefCell::default() })
        }
    }

    pub fn reap(&self) {
        for tracee in self.killed.take() {
            tracee.reap();
        }
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        // SAFETY: the timer exists, and the set is live.
        unsafe {
            libc::timer_delete(self.timer);
            libc::sched_setaffinity(0, size_of_val(&self.processors), &self.processors);
        }
        self.reap();
    }
}

/// Lets this process have as many descriptors as it may.
pub fn allow_all_descriptors() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the struct is live.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit);
        libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur: limit.rlim_max, ..limit });
    }
}
