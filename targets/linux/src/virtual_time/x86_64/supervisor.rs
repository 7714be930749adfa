//! What the thread that owns sandboxes needs: one processor for itself and them, and a regular signal that ends its waits.
#![expect(unsafe_code, reason = "sched_setaffinity(2), timer_create(2), sigaction(2)")]

use super::Sandbox;
use super::launch::{self, Interior, Refusal};
use super::streams::Streams;
use super::tracee::Tracee;
use crate::virtual_time::{Clocks, Output, Program, State};
use history::Rng;
use std::cell::RefCell;
use std::io;
use std::mem::zeroed;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::rc::Rc;
use std::sync::OnceLock;

/// How often the supervisor looks at a thread that has not stopped, in nanoseconds.
const TICK: i64 = 4_000_000;

/// Starts sandboxes. While it or one of them exists, the calling thread stays on one processor, and its system calls may fail
/// with `EINTR`.
#[derive(Debug)]
pub struct Supervisor {
    tracer: Rc<Tracer>,
    /// Why sandboxes have no namespaces.
    not_isolated: Option<String>,
}

/// The changes to the calling thread, which are undone at the end.
#[derive(Debug)]
pub struct Tracer {
    timer: libc::timer_t,
    processors: libc::cpu_set_t,
    /// Keeps other supervisors on this machine away from the processor.
    _claim: Option<UnixDatagram>,
    /// The first processes of sandboxes that were killed. Namespaces take milliseconds to end, so they are awaited together.
    pub killed: RefCell<Vec<Tracee>>,
}

extern "C" fn ignore(_: i32) {}

impl Tracer {
    fn new() -> io::Result<Tracer> {
        // SAFETY: all structs consist of integers and are live; the handler does nothing.
        unsafe {
            let (mut action, mut event): (libc::sigaction, libc::sigevent) = (zeroed(), zeroed());
            action.sa_sigaction = ignore as extern "C" fn(i32) as usize;
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_THREAD_ID, libc::SIGRTMIN() + 7);
            event.sigev_notify_thread_id = libc::gettid();
            libc::sigaction(event.sigev_signo, &action, std::ptr::null_mut());
            let (mut timer, tick) = (zeroed(), libc::timespec { tv_sec: 0, tv_nsec: TICK });
            if libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut timer) < 0 {
                return Err(io::Error::last_os_error());
            }
            libc::timer_settime(
                timer,
                0,
                &libc::itimerspec { it_interval: tick, it_value: tick },
                std::ptr::null_mut(),
            );
            // Waking a thread on another processor takes several times as long.
            let (mut processors, mut only): (libc::cpu_set_t, libc::cpu_set_t) = (zeroed(), zeroed());
            libc::sched_getaffinity(0, size_of_val(&processors), &raw mut processors);
            let (current, count) = (libc::sched_getcpu().max(0) as usize, libc::CPU_SETSIZE as usize);
            let mut allowed =
                (current..count).chain(0..current).filter(|number| libc::CPU_ISSET(*number, &processors));
            let claim = |number: usize| {
                let name = SocketAddr::from_abstract_name(format!("tribunal-processor-{number}")).ok()?;
                Some((number, UnixDatagram::bind_addr(&name).ok()?))
            };
            let (free, claim) = allowed.find_map(claim).unzip();
            libc::CPU_SET(free.unwrap_or(current).min(count - 1), &mut only);
            libc::sched_setaffinity(0, size_of_val(&only), &only);
            Ok(Tracer { timer, processors, _claim: claim, killed: RefCell::default() })
        }
    }

    fn reap(&self) {
        self.killed.take().into_iter().for_each(Tracee::reap);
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

impl Supervisor {
    /// Checks whether programs can run in virtual time here, by running a shell.
    ///
    /// # Errors
    /// If not: why.
    pub fn check_support() -> Result<(), String> {
        static RESULT: OnceLock<Result<(), String>> = OnceLock::new();
        let check = || {
            let command = ["/bin/sh", "-c", "read -r line"].map(Into::into).to_vec();
            let mut supervisor = Supervisor { not_isolated: Some(String::new()), ..Supervisor::new()? };
            let mut shell = supervisor
                .spawn(&Program { command, data: "/".into(), ..Program::default() }, &Rng::new(0))?;
            match shell.run(Clocks::default(), &mut Output::default())? {
                State::Waiting(_) => Ok(()),
                State::Exited(status) => Err(format!("a shell that should wait has ended with {status}")),
            }
        };
        RESULT.get_or_init(check).clone()
    }

    /// Prepares the calling thread.
    ///
    /// # Errors
    /// If it gets no timer.
    pub fn new() -> Result<Supervisor, String> {
        let tracer = Tracer::new().map_err(|error| format!("timer_create: {error}"))?;
        Ok(Supervisor { tracer: Rc::new(tracer), not_isolated: None })
    }

    /// Starts a program, which does nothing before [`Sandbox::run`]. `rng` gives it random bytes, and orders its threads.
    ///
    /// # Errors
    /// If no process can be started or traced.
    pub fn spawn(&mut self, program: &Program, rng: &Rng) -> Result<Sandbox, String> {
        self.spawn_inside(program, None, false, rng)
    }

    /// Starts a program, with `interior` on a machine of a world.
    pub(super) fn spawn_inside(
        &mut self,
        program: &Program,
        interior: Option<&Interior<'_>>,
        has_disks: bool,
        rng: &Rng,
    ) -> Result<Sandbox, String> {
        if self.tracer.killed.borrow().len() > 16 {
            self.tracer.reap();
        }
        let (streams, ends) = Streams::new().map_err(|error| format!("pipe: {error}"))?;
        let mut ends_of_child = ends.each_ref().map(std::os::fd::AsRawFd::as_raw_fd);
        if interior.is_some_and(|interior| interior.joins_output) {
            ends_of_child[2] = ends_of_child[1];
        }

        loop {
            match launch::start(program, interior, has_disks, ends_of_child, self.not_isolated.is_none()) {
                Ok(started) => return Sandbox::new(started, streams, rng, Rc::clone(&self.tracer)),
                Err(Refusal::Namespaces(why)) if interior.is_some() => {
                    return Err(format!("namespaces are forbidden here ({why}); {}", crate::net::advice()));
                }
                Err(Refusal::Namespaces(why)) => self.not_isolated = Some(why),
                Err(Refusal::Other(why)) => return Err(why),
            }
        }
    }

    /// Returns why the programs may behave differently in another run with the same seeds, if they may.
    pub fn inexact(&self) -> Option<String> {
        let why = self.not_isolated.as_ref()?;
        Some(format!(
            "namespaces are forbidden here ({why}), so process ids and /tmp are those of this machine"
        ))
    }
}
