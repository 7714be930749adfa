//! The fault that holds one thread of a machine before a system call, while the others go on.

use super::Sandbox;
use super::order::visible_call;
use super::tracee::field;
use crate::virtual_time::requests::PausedThread;

/// The thread is the one that makes one of so many next calls. So busy threads are chosen, at any step of their work.
const CANDIDATE_CALLS: u64 = 16;

impl Sandbox {
    /// Pauses a thread soon, unless one is paused.
    pub(super) fn pause_thread(&mut self) {
        if self.paused_thread().is_none() {
            self.order.pause_in = Some(self.order.rng.below(CANDIDATE_CALLS));
        }
    }

    pub(super) fn paused_thread(&self) -> Option<PausedThread> {
        let thread = self.threads.iter().find(|thread| thread.is_paused)?;
        Some(PausedThread {
            id: field(&thread.tracee.file("status"), "NSpid:").parse().unwrap_or(0),
            name: thread.tracee.file("comm").trim_end().to_owned(),
            call: visible_call(thread.call.as_ref()?.number())?.to_owned(),
        })
    }

    /// Lets the paused thread go on, and pauses no other. Returns whether one was paused.
    pub(super) fn resume_thread(&mut self) -> bool {
        self.order.pause_in = None;
        let Some(thread) = self.threads.iter_mut().find(|thread| thread.is_paused) else { return false };
        (thread.is_paused, thread.is_ready) = (false, true);
        true
    }
}
