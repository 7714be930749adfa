//! Checks whether clock faults work on this machine.
//!
//! Clock faults need ptrace(2), access to the memory of other processes, and a vDSO with functions that are
//! long enough to be patched. This module tests each of these, and explains what forbids tracing: the Yama
//! security module, a seccomp filter, missing privileges or another tracer.
#![expect(unsafe_code, reason = "ptrace(2), to see whether it is forbidden")]

use super::{memory, skew};
use crate::proc;
use std::fs;

/// The number of the capability CAP_SYS_PTRACE.
const SYS_PTRACE: u32 = 19;

/// Checks whether clock faults work here: whether this process can change the clocks of processes that it has
/// started.
///
/// # Errors
/// If clock faults do not work: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    if let Some(why) = forbidden(yama(), capable()) {
        return Err(why.to_owned());
    }
    let error = ptrace_untraced();
    if error.raw_os_error() != Some(libc::ESRCH) {
        return Err(format!("ptrace is forbidden here ({error}){}", filtered()));
    }
    // Test the reading of process memory on a variable of this process. Its value does not matter.
    let mut byte = [0];
    let here = 7u8;
    let own_pid = i32::try_from(std::process::id()).unwrap_or(0);
    memory::read(own_pid, (&raw const here).addr() as u64, &mut byte).map_err(|error| {
        format!("the memory of other processes cannot be read here ({error}){}", filtered())
    })?;
    skew::check_vdso().map_err(|why| format!("clock faults do not work with the vDSO of this kernel: {why}"))
}

/// Returns why the Yama security module forbids even the tracing of children, if it does, and what to do
/// about it.
fn forbidden(scope: u32, capable: bool) -> Option<&'static str> {
    match (scope, capable) {
        (3, _) => Some("ptrace is forbidden until the next boot (kernel.yama.ptrace_scope is 3)"),
        (2, false) => Some(
            "only processes with CAP_SYS_PTRACE may trace others (kernel.yama.ptrace_scope is 2): run as root, or \
             set it to 1",
        ),
        _ => None,
    }
}

/// Returns why the kernel does not let this process trace the thread with the id `thread`, and what to do
/// about it.
pub fn refusal(thread: i32) -> String {
    if let Err(why) = check_support() {
        return why;
    }
    reason(tracer(thread), yama(), capable())
}

/// Returns whether another process traces this thread.
pub fn is_traced(thread: i32) -> bool {
    tracer(thread).is_some()
}

/// Returns the pid of the process that traces a thread.
fn tracer(thread: i32) -> Option<i32> {
    let status = proc::status(thread).ok()?;
    (status.tracerpid != 0).then_some(status.tracerpid)
}

/// Returns the reason for a process with this tracer, on a machine where children can be traced.
fn reason(tracer: Option<i32>, scope: u32, capable: bool) -> String {
    if let Some(tracer) = tracer {
        return format!("process {tracer} traces it already (a debugger, strace); end that first");
    }
    let why = match (scope, capable) {
        (1, false) => {
            "kernel.yama.ptrace_scope is 1, so only its parent may trace it: start it from here, run as root, or set \
             that to 0"
        }
        (_, true) => {
            "it is a kernel thread, or in a user namespace in which this process does not have CAP_SYS_PTRACE"
        }
        _ => "it belongs to another user or has more privileges than this process: run as root",
    };
    why.to_owned()
}

/// Returns what to do if this process is in a sandbox that filters system calls, as containers are; otherwise
/// nothing.
fn filtered() -> &'static str {
    match proc::status("self").ok().and_then(|status| status.seccomp) {
        // Mode 2 is `SECCOMP_MODE_FILTER`.
        Some(2) => " by the system call filter (seccomp) of this container: add the capability SYS_PTRACE",
        _ => "",
    }
}

/// Returns how far the Yama security module restricts ptrace (`kernel.yama.ptrace_scope`); 0 without Yama.
fn yama() -> u32 {
    let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
    scope.trim().parse().unwrap_or(0)
}

/// Returns whether this process has CAP_SYS_PTRACE.
fn capable() -> bool {
    proc::status("self").is_ok_and(|status| status.capeff >> SYS_PTRACE & 1 == 1)
}

/// Returns the error of an attempt to interrupt this process, which it does not trace. That is `ESRCH`,
/// unless ptrace as such is forbidden.
fn ptrace_untraced() -> std::io::Error {
    let own_pid = std::process::id();
    let nothing = std::ptr::null_mut::<libc::c_void>();
    // SAFETY: this request reads and writes no memory of this process.
    let result = unsafe { libc::ptrace(libc::PTRACE_INTERRUPT, own_pid, nothing, nothing) };
    if result == 0 { std::io::Error::other("it traced itself") } else { std::io::Error::last_os_error() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yama_forbids_tracing_children_from_scope_2_on() {
        let scopes = |capable| [0, 1, 2, 3].map(|scope| forbidden(scope, capable).unwrap_or("allowed"));
        let [_, _, two, three] = scopes(false);
        assert!(two.contains("run as root") && two.contains("ptrace_scope is 2"), "{two}");
        assert!(three.contains("until the next boot") && three.contains("ptrace_scope is 3"), "{three}");
        assert_eq!(scopes(false), ["allowed", "allowed", two, three]);
        assert_eq!(scopes(true), ["allowed", "allowed", "allowed", three]);
    }

    #[test]
    fn a_refusal_names_its_reason_and_what_to_do() {
        for (tracer, scope, capable, expected) in [
            (Some(4711), 1, false, "process 4711 traces it already"),
            (None, 1, false, "start it from here, run as root, or set that to 0"),
            (None, 0, false, "it belongs to another user"),
            (None, 1, true, "it is a kernel thread"),
            (None, 0, true, "it is a kernel thread"),
        ] {
            let why = reason(tracer, scope, capable);
            assert!(why.contains(expected), "scope {scope}, capable {capable}: {why}");
        }
    }

    #[test]
    #[ignore = "real: needs the right to trace processes"]
    fn the_check_agrees_with_an_attempt() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let attached = skew::Skew::attach(i32::try_from(child.id()).unwrap()).map(drop);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(check_support(), Ok(()));
        assert!(attached.is_ok(), "{attached:?}");
    }
}
