//! Lets faults be injected at system calls and at lines of logs.
//!
//! A *place* is a named point in a program for which a fault can wait (`places/mod.rs`). A *crash point* is a
//! kind of call, such as a sync, for which a fault can wait (`storage/crash_points.rs`). The handlers of such
//! calls report them here. This file also handles the calls that the Python hook and the breakpoints of
//! places depend on.

use super::transfer::Transfer;
use super::{Call, Outcome, Step, require};
use crate::virtual_time::places::templates::{self, LONGEST_TEXT};
use crate::virtual_time::requests::{CONTROLLER, Host};
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::storage::Files;
use history::{Access, NodeId};

impl Call<'_> {
    /// Counts the call for crash points and places. `subject` returns its file or receiver, or `None` if the
    /// call does not count. Returns whether a fault strikes here. Then the thread or its machine is held, and
    /// the call must wait.
    pub(super) fn reaches(&mut self, access: Access, subject: impl Fn(&Files) -> Option<String>) -> bool {
        if matches!(access, Access::Sync | Access::Rename)
            && self.has_steps()
            && let Some(file) = subject(&self.shared.files)
            && self.shared.steps.use_file(NodeId(self.machine.host), access, &file)
        {
            return self.stop_at_step();
        }

        let super::Shared { crash_points, files, places, first_start, network, .. } = self.shared;
        if first_start.calls_left > 0
            && access != Access::Send
            && self.machine.has_places
            && !network.is_ready(self.machine.host)
            && let Some(file) = subject(files)
        {
            first_start.calls_left -= 1;
            if first_start.calls_left == 0 {
                let file = if file.is_empty() { "its directory" } else { &file };
                first_start.hit = Some((self.machine.host, format!("a {} of {file}", access.name())));
                self.hold(0);
                return true;
            }
        }

        let is_crash_point =
            !self.machine.is_bystander && crash_points.reach(self.machine.host, access, || subject(files));

        let program = self.scheduler.process(self.thread.leader).program.as_ref();
        let held = match program {
            Some(program) if places.wants(program, access.name()) => subject(files).and_then(|subject| {
                places.reach_call(program, self.tracee, self.system_call, access, &subject)
            }),
            _ => None,
        };

        if is_crash_point {
            self.hold(0);
        }
        if let Some(time) = held {
            self.hold(time);
        }
        is_crash_point || held.is_some()
    }

    /// Like [`Call::reaches`], for the steps among the messages to another machine.
    pub(super) fn reaches_step(&mut self, receiver: Host, transfer: &Transfer) -> bool {
        if !self.has_steps() || receiver == CONTROLLER || self.waited.is_some() {
            return false;
        }
        let bytes = transfer.gather(self, 0).unwrap_or_default();
        let [from, to] = [self.machine.host, receiver].map(NodeId);
        self.shared.steps.send(from, to, transfer.length(), &bytes) && self.stop_at_step()
    }

    fn has_steps(&self) -> bool {
        self.shared.steps.is_on() && self.machine.host != CONTROLLER && !self.machine.is_bystander
    }

    fn stop_at_step(&mut self) -> bool {
        self.shared.is_at_step = true;
        self.hold(0);
        true
    }

    /// Like [`Call::reaches`], for a write that may be a line of a log, or an assertion.
    pub(super) fn reaches_text(&mut self, transfer: &Transfer) -> bool {
        let Some(program) = &self.scheduler.process(self.thread.leader).program else { return false };
        let file = &transfer.descriptor;
        let is_log = matches!(self.system_call.arguments()[0], 1 | 2);
        let is_text = file.kind == Kind::File && self.shared.files.disk_of(file.id).is_none()
            || file.kind == Kind::Pipe && is_log;
        if self.waited.is_some()
            || !is_text
            || !["log", "assertion"].iter().any(|kind| self.shared.places.wants(program, kind))
        {
            return false;
        }

        let program = program.clone();
        let bytes = transfer.gather(self, 0).unwrap_or_default();
        let Some(names) = templates::of_write(&bytes[..bytes.len().min(LONGEST_TEXT)], is_log) else {
            return false;
        };
        let Some(time) = self.shared.places.reach_text(&program, names) else {
            return false;
        };
        self.hold(time);
        true
    }

    fn hold(&mut self, time: u64) {
        self.machine.hold(self.scheduler, self.thread, time);
    }
}

/// Takes a report of the Python hook (`places/interpreted.rs`), and returns how many nanoseconds the hook
/// must sleep. `flags` is the address of the hook's flags, and `number` the index of this place's flag. The
/// call must not affect the schedule, so it keeps the thread's streak.
pub fn report(call: &mut Call<'_>, text: u64, length: u32, flags: u64, number: u32) -> Outcome {
    call.thread.streak = call.streak;
    let program = call.scheduler.process(call.thread.leader).program.as_mut().ok_or(libc::ENOSYS)?;
    if call.waited.is_some() {
        return Ok(Step::Return(0));
    }
    require(length as usize <= LONGEST_TEXT, libc::E2BIG)?;

    let text = call.tracee.bytes(text, length as usize).ok_or(libc::EFAULT)?;
    let held = call.shared.places.reach_reported(
        program,
        call.tracee,
        &String::from_utf8_lossy(&text),
        flags,
        number.into(),
    );
    if held == Some(0) {
        call.hold(0);
        return Ok(Step::Wait(Waiting::CrashPoint));
    }
    Ok(Step::Return(held.unwrap_or(0) as i64))
}

/// Notes the action for `SIGTRAP`, which a breakpoint can reset.
pub fn rt_sigaction(call: &mut Call<'_>, signal: i32, action: u64) -> Outcome {
    call.thread.streak = call.streak;
    if let Some(program) = &mut call.scheduler.process(call.thread.leader).program
        && signal == libc::SIGTRAP
    {
        program.trap_action = call.tracee.words(action).or(program.trap_action);
    }
    Ok(Step::Execute)
}
