//! Starts sandboxes: programs that run under ptrace in virtual time.
//!
//! Each program is launched with a seccomp filter, which selects the system calls that the supervisor
//! handles, and in new namespaces. If namespaces are forbidden, a single program is launched without them,
//! and its run may not repeat exactly. A machine of a simulated cluster (a world) cannot start without them.

use super::calls::{Machine, Shared};
use super::profile::Profile;
use super::trace::launch::{self, Interior, Refusal};
use super::trace::streams::Streams;
use super::trace::tracer::{LAUNCHES, Tracer};
use super::{Clocks, Output, Program, Sandbox, State, table};
use history::Rng;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::OnceLock;

/// Starts sandboxes. While it or one of them exists, the calling thread stays on one processor, and its
/// system calls may fail with `EINTR`.
#[derive(Debug)]
pub struct Supervisor {
    tracer: Rc<Tracer>,
    /// The reason why sandboxes get no namespaces; `None` as long as they get them.
    not_isolated: Option<String>,
    /// The times of files, for the sandboxes that belong to no world and have no disk.
    shared: Option<Rc<RefCell<Shared>>>,
}

impl Supervisor {
    /// Checks whether programs can run in virtual time here, by running a shell.
    ///
    /// # Errors
    /// If not: why.
    pub fn check_support() -> Result<(), String> {
        static RESULT: OnceLock<Result<(), String>> = OnceLock::new();
        RESULT.get_or_init(Supervisor::run_shell).clone()
    }

    /// Runs a shell without namespaces, until it waits for its input.
    fn run_shell() -> Result<(), String> {
        let command = ["/bin/sh", "-c", "read -r line"].map(Into::into).to_vec();
        let mut supervisor = Supervisor { not_isolated: Some(String::new()), ..Supervisor::new()? };
        let mut shell =
            supervisor.spawn(&Program { command, data: "/".into(), ..Program::default() }, &Rng::new(0))?;
        match shell.run(Clocks::default(), &mut Output::default())? {
            State::Waiting(_) => Ok(()),
            State::Exited(status) => Err(format!("a shell that should wait has ended with {status}")),
        }
    }

    /// Prepares the calling thread.
    ///
    /// # Errors
    /// If it gets no timer.
    pub fn new() -> Result<Supervisor, String> {
        let tracer = Tracer::new().map_err(|error| format!("timer_create: {error}"))?;
        Ok(Supervisor { tracer: Rc::new(tracer), not_isolated: None, shared: None })
    }

    /// Returns another supervisor for the same thread.
    pub(super) fn sibling(&self) -> Supervisor {
        Supervisor { tracer: Rc::clone(&self.tracer), not_isolated: None, shared: None }
    }

    /// Starts a program, which does nothing before [`Sandbox::run`]. `rng` gives it random bytes, and orders
    /// its threads.
    ///
    /// # Errors
    /// If no process can be started or traced.
    pub fn spawn(&mut self, program: &Program, rng: &Rng) -> Result<Sandbox, String> {
        let shared = match self.shared.take() {
            Some(shared) => shared,
            None => Shared::new(0, rng)?,
        };
        let machine = Machine::new(1, Profile::PROGRAM, self.shared.insert(shared));
        self.spawn_inside(program, None, machine, rng)
    }

    /// Starts a program, with `interior` on a machine of a world.
    pub(super) fn spawn_inside(
        &mut self,
        program: &Program,
        interior: Option<&Interior<'_>>,
        machine: Machine,
        rng: &Rng,
    ) -> Result<Sandbox, String> {
        // Killed processes are reaped in batches.
        if self.tracer.killed.borrow().len() > 16 {
            self.tracer.reap();
        }
        let (streams, ends) = Streams::new().map_err(|error| format!("pipe: {error}"))?;
        let mut ends_of_child = ends.each_ref().map(std::os::fd::AsRawFd::as_raw_fd);
        if interior.is_some_and(|interior| interior.joins_output) {
            // Standard error goes into the pipe of standard output.
            ends_of_child[2] = ends_of_child[1];
        }

        let filter = table::filter(&machine.profile);
        // The launch is repeated without namespaces if they are refused.
        loop {
            let launching = LAUNCHES.read();
            let started =
                launch::start(program, interior, &filter, ends_of_child, self.not_isolated.is_none());
            drop(launching);
            match started {
                Ok(started) => return Sandbox::new(started, streams, machine, rng, Rc::clone(&self.tracer)),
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
