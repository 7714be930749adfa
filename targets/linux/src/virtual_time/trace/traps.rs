//! Sets `int3` breakpoints in a traced program, and hides their effects from it.
//!
//! A breakpoint replaces the first byte of an instruction. A thread that hits it stops with `SIGTRAP`, one
//! byte further on. [`undo`] restores the byte, the instruction pointer and the signal state. [`step_over`]
//! then executes the original instruction, and sets the breakpoint again.

use super::tracee::{Registers, Stop, Tracee};
use super::vdso::SCRATCH;
use std::fs::File;
use std::os::unix::fs::FileExt;

const BREAKPOINT: u8 = 0xcc;
const PAGE: u64 = 4096;
/// A breakpoint is set only if this many bytes in memory equal those in the program's file. A library may
/// have been unloaded, and a program may have changed its code.
const COMPARED: usize = 4;

/// The kernel's `struct sigaction`, which begins with the handler.
pub type SignalAction = [u64; 4];

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns whether a function with this code can get a breakpoint. It cannot if it begins with one, or if its
/// first bytes may hold `cpuid` (`0f a2`) or `rdrand` (`0f c7`), which get breakpoints of their own.
pub fn can_have_one(code: &[u8]) -> bool {
    code[0] != BREAKPOINT && !code.windows(2).take(COMPARED).any(|pair| matches!(pair, [0x0f, 0xa2 | 0xc7]))
}

/// Sets a breakpoint at each of these addresses, which are given with their code.
pub fn insert(tracee: Tracee, mut entries: Vec<(u64, &[u8])>) {
    entries.retain(|(_, code)| can_have_one(code));
    entries.sort_unstable_by_key(|(address, _)| *address);
    if entries.is_empty() {
        return;
    }
    let Ok(memory) = File::options().write(true).open(format!("/proc/{}/mem", tracee.0)) else { return };

    // Breakpoints that are less than a page apart are set with a single read and write.
    for near in entries.chunk_by(|one, next| next.0 - one.0 < PAGE) {
        let begin = near[0].0;
        let mut bytes = tracee.code(begin, (near[near.len() - 1].0 - begin) as usize + COMPARED);
        for (address, code) in near {
            if let Some(found) = bytes.get_mut((address - begin) as usize..)
                && found.starts_with(&code[..code.len().min(COMPARED)])
            {
                found[0] = BREAKPOINT;
            }
        }
        let _unmapped = memory.write_all_at(&bytes, begin);
    }
}

/// Returns the `si_code` of the signal at which a thread stands.
pub fn signal_code(tracee: Tracee) -> i32 {
    let mut code = 0;
    tracee.change_signal(|info| {
        code = info[2];
        false
    });
    code
}

/// Returns the address of the breakpoint at which a thread has got `SIGTRAP`; `None` if a process has sent
/// that.
pub fn address(tracee: Tracee) -> Option<u64> {
    if signal_code(tracee) != libc::SI_KERNEL {
        return None;
    }
    Some(tracee.registers().rip.wrapping_sub(1))
}

pub fn remove(tracee: Tracee, address: u64, original: u8) {
    if tracee.code(address, 1) == [BREAKPOINT] {
        tracee.change_code(address, &[original]);
    }
}

/// Removes the breakpoint at which a thread stands, and takes the thread back to it.
///
/// If `SIGTRAP` was blocked or ignored, the kernel has unblocked it and reset its action. This restores the
/// mask, and `action`, which the program had set for `SIGTRAP`.
pub fn undo(tracee: Tracee, address: u64, original: u8, action: Option<SignalAction>) {
    let registers = Registers { rip: address, ..tracee.registers() };
    tracee.change_code(address, &[original]);
    tracee.set_registers(&registers);

    let blocked = tracee.blocked_signals();
    // The old mask is lost. But programs block `SIGTRAP` only together with signals such as `SIGILL`.
    let was_blocked = blocked & bit(libc::SIGILL) != 0;
    if let Some(action) = action.filter(|[handler, ..]| was_blocked || *handler == libc::SIG_IGN as u64) {
        tracee.block_signals(u64::MAX);
        tracee.write_words(SCRATCH, action);
        let rax = libc::SYS_rt_sigaction as u64;
        let rdi = libc::SIGTRAP as u64;
        tracee.inject(&registers, &Registers { rax, rdi, rsi: SCRATCH, rdx: 0, r10: 8, ..registers });
        tracee.block_signals(blocked);
    }
    if was_blocked {
        tracee.block_signals(blocked | bit(libc::SIGTRAP));
    }
}

/// Executes the instruction of a breakpoint that was undone, and sets it again. Returns the stop if the
/// instruction has caused one.
pub fn step_over(tracee: Tracee, address: u64) -> Option<Stop> {
    let blocked = tracee.blocked_signals();
    tracee.block_signals(blocked & !bit(libc::SIGTRAP));
    // A `PTRACE_INTERRUPT` may still be pending. Its stop comes in place of the step, which is repeated.
    let stop =
        std::iter::repeat_with(|| tracee.step()).find(|stop| *stop != Stop::Event(libc::PTRACE_EVENT_STOP));
    tracee.block_signals(blocked);

    tracee.change_code(address, &[BREAKPOINT]);
    stop.filter(|stop| *stop != Stop::Signal(libc::SIGTRAP))
}
