//! Lets `rdtsc` fault in the supervisor too, while it runs tracees.
//!
//! The instruction faults in tracees. Whether it does is a bit of the register `CR4`, which the kernel writes
//! when it switches between two threads that differ in it. In a virtual machine, the two writes of each stop
//! take a fifth of its time. The supervisor seldom reads a clock in between. If it does, a signal handler
//! allows the instruction again.
#![expect(unsafe_code, reason = "prctl(2), sigaction(2)")]

use libc::{PR_GET_TSC, PR_SET_TSC, PR_TSC_ENABLE, PR_TSC_SIGSEGV, SIGSEGV};
use std::marker::PhantomData;
use std::sync::OnceLock;

/// The handler that `SIGSEGV` had before, such as that for stack overflows.
static EARLIER: OnceLock<libc::sigaction> = OnceLock::new();

/// While this exists, the calling thread must start no program, because that would inherit the fault.
pub struct FaultingCounter(PhantomData<*const ()>);

impl FaultingCounter {
    pub fn begin() -> FaultingCounter {
        // SAFETY: the structs consist of integers and are live, and the handler makes only system calls.
        unsafe {
            EARLIER.get_or_init(|| {
                let mut action: libc::sigaction = std::mem::zeroed();
                let mut earlier = action;
                action.sa_sigaction = handle_fault as extern "C" fn(i32) as usize;
                action.sa_flags = libc::SA_ONSTACK;
                libc::sigaction(SIGSEGV, &action, &raw mut earlier);
                earlier
            });
            libc::prctl(PR_SET_TSC, PR_TSC_SIGSEGV);
        }
        FaultingCounter(PhantomData)
    }
}

impl Drop for FaultingCounter {
    fn drop(&mut self) {
        // SAFETY: no memory is involved.
        unsafe { libc::prctl(PR_SET_TSC, PR_TSC_ENABLE) };
    }
}

/// The instruction is repeated when this returns. If it faults again, the earlier handler gets that.
extern "C" fn handle_fault(_: i32) {
    let mut mode = PR_TSC_ENABLE;
    // SAFETY: both pointers are to live values of the right types.
    unsafe {
        libc::prctl(PR_GET_TSC, &raw mut mode);
        if mode == PR_TSC_SIGSEGV {
            libc::prctl(PR_SET_TSC, PR_TSC_ENABLE);
        } else if let Some(earlier) = EARLIER.get() {
            libc::sigaction(SIGSEGV, earlier, std::ptr::null_mut());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn the_supervisor_can_still_read_the_clock() {
        let before = Instant::now();
        for _ in 0..2 {
            let _faulting = FaultingCounter::begin();
            assert!(Instant::now() >= before);
        }
        assert!(std::process::Command::new("date").output().unwrap().status.success());
    }
}
