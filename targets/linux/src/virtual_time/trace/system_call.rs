//! A system call at whose entry a thread is stopped, and the ways to skip, replace, restart or precede it.
//!
//! All of them edit the registers with ptrace. On x86-64, `orig_rax` holds the number of the call, and the
//! kernel skips the call if that is -1. `rax` holds the result. To restart a call, `rip` is moved back to the
//! `syscall` instruction, and the number is put into `rax` again.

use super::tracee::{Registers, Stop, Tracee};

/// The length of the instruction `syscall`.
const LENGTH: u64 = 2;
/// The number that makes the kernel skip a call.
const NONE: u64 = u64::MAX;

/// The error of a call that a pending signal has ended before it did anything. Programs never see it.
pub const ERESTARTSYS: i32 = 512;
/// The kernel's internal results for a call that is to be restarted, from `-ERESTART_RESTARTBLOCK` to
/// `-ERESTARTSYS`.
pub(super) const RESTARTS: std::ops::RangeInclusive<i64> = -516..=-512;

/// A call with the registers that its thread had at its beginning.
#[derive(Debug, Clone, Copy)]
pub struct SystemCall {
    tracee: Tracee,
    registers: Registers,
}

impl SystemCall {
    /// Returns the call at which the filter has stopped a thread.
    pub fn of(tracee: Tracee) -> SystemCall {
        SystemCall { tracee, registers: tracee.registers() }
    }

    pub fn number(&self) -> i64 {
        self.registers.orig_rax as i64
    }

    pub fn arguments(&self) -> [u64; 6] {
        let Registers { rdi, rsi, rdx, r10, r8, r9, .. } = self.registers;
        [rdi, rsi, rdx, r10, r8, r9]
    }

    /// Returns whether a thread that was stopped by force has left this call without completing it.
    pub fn was_interrupted(&self) -> bool {
        let result = self.registers.rax as i64;
        self.number() >= 0 && (RESTARTS.contains(&result) || result == -i64::from(libc::EINTR))
    }

    /// Returns the address of the instruction behind it.
    pub fn address(&self) -> u64 {
        self.registers.rip
    }

    /// Returns the stack pointer and the base pointer.
    pub fn stack(&self) -> (u64, u64) {
        (self.registers.rsp, self.registers.rbp)
    }

    /// Returns the registers with other values for the first arguments.
    fn with(&self, first: &[u64]) -> Registers {
        let mut all = self.arguments();
        all[..first.len()].copy_from_slice(first);
        let [rdi, rsi, rdx, r10, r8, r9] = all;
        Registers { rdi, rsi, rdx, r10, r8, r9, ..self.registers }
    }

    /// Lets the call return this. The kernel skips it, unless it has executed it already.
    pub fn set_result(&self, result: i64) {
        self.tracee.set_registers(&Registers { orig_rax: NONE, rax: result as u64, ..self.registers });
    }

    /// Lets the kernel execute the call, which must not sleep, and returns its result.
    pub fn finish(&self) -> i64 {
        self.tracee.finish_call().rax as i64
    }

    /// Like [`SystemCall::finish`], for another call in its place. The program finds its own arguments in its
    /// registers.
    pub fn substitute(&self, number: i64, arguments: &[u64]) -> i64 {
        self.tracee.set_registers(&Registers { orig_rax: number as u64, ..self.with(arguments) });
        let result = self.finish();
        self.tracee.set_registers(&Registers { rax: result as u64, ..self.registers });
        result
    }

    /// Lets the thread make the call anew when it goes on, after the handlers of its signals.
    pub fn rewind(&self) {
        let Registers { rip, orig_rax, .. } = self.registers;
        self.tracee.set_registers(&Registers {
            rip: rip - LENGTH,
            rax: orig_rax,
            orig_rax: NONE,
            ..self.registers
        });
    }

    /// Runs the thread out of the call without executing it, and back to the entry of the same call. On the
    /// way the thread passes through any pending stop, from `SIGSTOP` or from `PTRACE_INTERRUPT`.
    pub fn enter_again(&self) {
        // Signals are blocked meanwhile, or their handlers would run on the way.
        let blocked = self.tracee.blocked_signals();
        self.tracee.block_signals(u64::MAX);
        self.return_to_beginning(blocked);
    }

    fn return_to_beginning(&self, blocked: u64) {
        self.rewind();
        self.tracee.run_until(Stop::Event(libc::PTRACE_EVENT_SECCOMP));
        self.tracee.block_signals(blocked);
    }

    /// Lets the thread make another call first, and returns its result.
    pub fn precede_with(&self, number: i64, arguments: &[u64]) -> i64 {
        let blocked = self.tracee.blocked_signals();
        self.tracee.block_signals(u64::MAX);
        self.tracee.set_registers(&Registers { orig_rax: number as u64, ..self.with(arguments) });
        let result = self.finish();
        self.return_to_beginning(blocked);
        result
    }

    /// Ends the call as a pending signal does: it fails or begins again, as the handler has requested.
    pub fn interrupt(&self) {
        // Skip the call. At its exit, the kernel turns `ERESTARTSYS` into `EINTR` or a restart.
        self.set_result(0);
        self.finish();
        self.tracee.set_registers(&Registers { rax: -ERESTARTSYS as u64, ..self.registers });
    }

    /// Executes `execve` in a process that also has these `others` threads. Returns whether it has succeeded.
    /// Then they are gone, and the thread stands at its event with the id of `leader`.
    pub fn replace_program(&self, leader: Tracee, others: &[Tracee]) -> bool {
        let mut all = [others, &[self.tracee]].concat();
        if !all.contains(&leader) {
            all.push(leader);
        }
        self.tracee.resume_until_call(0);

        // `execve` waits until the other threads are reaped. No `waitpid` selects just these, so poll them.
        loop {
            for tracee in &all {
                match tracee.stop_if_any() {
                    Some(Stop::Event(libc::PTRACE_EVENT_EXEC)) => return true,
                    Some(Stop::Call | Stop::Gone(_)) if *tracee == self.tracee => return false,
                    Some(Stop::Gone(_)) | None => {}
                    Some(_) => tracee.resume(0),
                }
            }
            std::thread::yield_now();
        }
    }
}
