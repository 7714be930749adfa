//! Gives programs that start during a clock fault the clocks of this process. A new program gets a new vDSO,
//! with the true time.

use super::control_page::ControlPage;
use super::skew::{self, Heir};
use crate::process;
use crate::seccomp::{Call, Condition, Rule};
use std::collections::BTreeSet;
use std::time::Duration;

/// The system call by which a new program sets up its first thread, before it reads a clock. execve(2) itself
/// is not intercepted, because a signal could then make it fail with `EINTR`; a new program has no signal
/// handlers yet.
#[cfg(target_arch = "x86_64")]
pub const FIRST_CALL: libc::c_long = libc::SYS_arch_prctl;
#[cfg(target_arch = "aarch64")]
pub const FIRST_CALL: libc::c_long = libc::SYS_set_tid_address;

/// How often the clocks of this process are compared with those that it has passed on.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the rule for [`FIRST_CALL`].
pub fn rule() -> Rule {
    const ARCH_SET_FS: u32 = 0x1002;
    let sets_thread = Condition::Bits { argument: 0, mask: u32::MAX, value: ARCH_SET_FS };
    Rule {
        number: FIRST_CALL,
        conditions: if cfg!(target_arch = "x86_64") { vec![sets_thread] } else { Vec::new() },
    }
}

/// The programs that have started during a fault.
#[derive(Default)]
pub struct NewPrograms {
    /// The programs that have been given the clocks of this process, and follow its later changes.
    heirs: Vec<Heir>,
    /// The threads whose call was interrupted in order to change their clocks. They repeat it, even if the
    /// change has failed.
    interrupted: BTreeSet<i32>,
}

impl NewPrograms {
    /// Returns how soon [`NewPrograms::poll`] must be called; `None` if there are no such programs.
    pub fn poll_interval(&self) -> Option<Duration> {
        if self.heirs.is_empty() { None } else { Some(POLL_INTERVAL) }
    }

    /// Changes the clocks of the program that makes this call, and lets it start.
    pub fn start(&mut self, call: &Call) {
        // Other threads wait for the children of this process, and would take the stop of a traced one for
        // its exit.
        let is_child = process::parent(call.thread.cast_unsigned()) == Some(std::process::id());
        if !is_child
            && self.interrupted.insert(call.thread)
            && let Some(page) = own_page()
            && let Ok(heir) = Heir::of(page, call.thread)
        {
            self.heirs.push(heir);
        }

        if call.proceed() {
            self.interrupted.remove(&call.thread);
        }
    }

    /// Passes later changes on, such as the repair. The process that injects the fault may not know these
    /// programs.
    pub fn poll(&mut self) {
        self.heirs.retain_mut(|heir| heir.follow().is_ok());
    }
}

fn own_page() -> Option<ControlPage> {
    let pid = std::process::id().cast_signed();
    Some(ControlPage { pid, address: skew::find_control(pid).ok()?? })
}
