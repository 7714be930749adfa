//! Updates the scheduler when threads and processes are created, execute programs, and exit.
//!
//! Waiting threads are in ptrace stops and not in the kernel's queues, so the kernel cannot wake them when a
//! process exits. This file does so for futexes, locks and the parent of a `vfork`.

use super::Scheduler;
use super::thread::{Process, Resource, Thread};
use super::timers::TimerId;
use crate::virtual_time::trace::system_call::SystemCall;
use crate::virtual_time::trace::tracee::{Tracee, field};
use crate::virtual_time::trace::{instructions, vdso};
use history::Rng;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::rc::Rc;

impl Scheduler {
    /// Adds a new thread, and its process if it is the first one. `suspends` is whether its parent has called
    /// `vfork`.
    pub fn add_thread(&mut self, tracee: Tracee, parent: Option<&Thread>, suspends: bool) {
        let status = tracee.file("status");
        let [leader, id] = ["Tgid:", "NSpid:"].map(|name| field(&status, name).parse().unwrap_or(tracee.0));
        let mut thread = Thread::new(tracee, Tracee(leader), id, self.order.new_priority());
        if let Some(parent) = parent {
            thread.affinity = parent.affinity;
            // A chain of processes that start each other must let time pass, too.
            thread.stops = parent.stops;
            thread.credentials = parent.credentials.clone();
            // The C library forks like this.
            let call = SystemCall::of(parent.tracee);
            let [flags, _, _, word, ..] = call.arguments();
            if call.number() == libc::SYS_clone && flags & libc::CLONE_CHILD_CLEARTID as u64 != 0 {
                thread.cleared_at_exit = word;
            }
        }
        self.threads.push(Box::new(thread));
        if leader != tracee.0 {
            return;
        }

        let handle = match tracee.open() {
            Ok(handle) => Rc::new(handle),
            Err(error) => {
                self.obstacle = Some(format!("pidfd_open: {error}"));
                return;
            }
        };
        let clocks = parent.and_then(|parent| self.process(parent.leader).clocks.clone());
        let mut program = parent.and_then(|parent| self.process(parent.leader).program.clone());
        if let Some(program) = &mut program {
            program.parent = parent.map(|parent| parent.leader);
        }
        let rng = Rng::new(self.seeds.bits());
        let suspends = if suspends { parent.map(|parent| parent.tracee) } else { None };
        self.processes.push(Process {
            leader: tracee,
            id,
            handle,
            rng,
            clocks,
            suspends,
            used: 0,
            stat: None,
            program,
        });

        for file in &mut self.signal_files {
            let is_inherited = parent.is_some_and(|parent| file.users.contains(&parent.leader));
            if is_inherited {
                file.users.push(tracee);
            }
        }
    }

    /// Prepares the program that a thread has just executed. It is now the first and only one of its process.
    pub fn begin_program(&mut self, thread: &mut Thread) {
        let leader = thread.leader;
        self.threads.retain(|other| other.leader != leader);
        self.leave_program(leader);

        for [_, effective, saved] in &mut thread.credentials.ids {
            *saved = *effective;
        }
        thread.credentials.keeps_capabilities = false;

        let process = self.process(leader);
        thread.tracee = leader;
        thread.id = process.id;
        thread.cleared_at_exit = 0;
        process.program = None;
        match vdso::install(leader, &process.handle, &mut process.rng) {
            Ok(page) => process.clocks = Some(Rc::new(page)),
            Err(why) => self.obstacle = Some(why),
        }
        instructions::prepare_program(leader);
    }

    /// Gives up what a process loses both by `exec` and by its end.
    fn leave_program(&mut self, leader: Tracee) {
        self.descriptors.forget(0..=u32::MAX, Some(leader));
        self.timers.retain(|timer| !matches!(timer.id, TimerId::Posix(owner, _) if owner == leader));
        for file in &mut self.signal_files {
            file.users.retain(|user| *user != leader);
        }
        self.release(&[Resource::Lock, Resource::Ipc, Resource::Queue]);
        self.notice_futexes();

        let process = self.processes.iter_mut().find(|process| process.leader == leader);
        let parent = process.and_then(|process| process.suspends.take());
        for thread in &mut self.threads {
            thread.is_ready |= Some(thread.tracee) == parent;
        }
    }

    /// Wakes the waiters of the futex words that the kernel changes when a thread exits: the thread id that
    /// it clears for `pthread_join`, and robust mutexes, which get `FUTEX_OWNER_DIED`.
    fn notice_futexes(&mut self) {
        for thread in &mut self.threads {
            let tracee = thread.tracee;
            let Some(wait) = thread.futex().filter(|wait| wait.is_shared) else { continue };
            let word = tracee.integer(wait.address).unwrap_or(0);
            if word != wait.expected && (word == 0 || word & libc::FUTEX_OWNER_DIED != 0) {
                thread.wake_from_futex();
            }
        }
    }

    /// Ends a thread that is stopped at `PTRACE_EVENT_EXIT`. Its process ends too, unless the thread has
    /// called `exit` and other threads remain.
    pub fn end_thread(&mut self, thread: &Thread, status: i32) {
        let is_alone = SystemCall::of(thread.tracee).number() == libc::SYS_exit && libc::WIFEXITED(status);
        if !is_alone || self.threads_of(thread.leader).next().is_none() {
            return self.end_process(thread.leader, Some(thread.tracee), status);
        }

        if thread.tracee != thread.leader {
            thread.tracee.resume(0);
            thread.tracee.reap();
        } else if thread.cleared_at_exit != 0 {
            // The first thread stays where it is, because the descriptors of its process are reached through
            // it. So the kernel does not clear its word for `pthread_join`.
            thread.tracee.write(thread.cleared_at_exit, &[0; 4]);
        }
        self.notice_futexes();
    }

    /// Waits until a process is gone, so that its descriptors are closed before anything else runs.
    pub fn end_process(&mut self, leader: Tracee, running: Option<Tracee>, status: i32) {
        let waiting =
            self.threads.extract_if(.., |thread| thread.leader == leader).map(|thread| thread.tracee);
        let others: Vec<Tracee> = waiting.chain(running).filter(|tracee| *tracee != leader).collect();

        // A thread that exits with its process has set the status by then, and the signal does not change it.
        if let Some(tracee) = running {
            tracee.resume(0);
        }
        if running.is_none() || !others.is_empty() {
            leader.signal(libc::SIGKILL);
        }
        for tracee in others.into_iter().chain([leader]) {
            tracee.resume(0);
            tracee.reap();
        }

        self.leave_program(leader);
        self.timers.retain(|timer| !matches!(timer.id, TimerId::Interval(owner, _) if owner == leader));
        self.processes.retain(|process| process.leader != leader);
        self.record_signal(None);
        if self.exit.is_none() && leader == self.first {
            self.exit = Some(ExitStatus::from_raw(status));
        }
    }
}
