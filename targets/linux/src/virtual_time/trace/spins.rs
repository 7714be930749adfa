//! Stops a thread that spins on memory at a point that does not depend on real time.
//!
//! If a round of a loop leaves all registers and all memory as they were, it does not matter how many rounds
//! have run. So the thread is stepped through one round to prove that, and then on to a state that the seed
//! chooses by its registers. Always the same one would not do: the thread may hold a lock there.

use super::system_call::RESTARTS;
use super::tracee::{Registers, Stop, Tracee};
use super::traps::signal_code;
use history::Rng;
use iced_x86::{Decoder, FlowControl, Instruction, InstructionInfoFactory, Mnemonic, OpAccess, Register};
use std::collections::BTreeMap;

/// The bits CF, PF, AF, ZF, SF, DF and OF of `eflags`. Other bits depend on how the thread was stopped.
const FLAGS: u64 = 0xcd5;

/// The trap flag (TF) of `eflags`, which makes the processor single-step.
const TRAP: u64 = 0x100;

/// The general registers in the order of their numbers, the address of the next instruction, and the flags.
type State = [u64; 18];

/// What the steps through a thread's code have shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    /// It spins in a loop of this many instructions, and stands at the chosen one.
    Spins(usize),
    /// No spin loop was found. The steps have only executed what the thread would have executed anyway.
    Works,
    /// The thread has reached this stop before a spin loop was found.
    Stopped(Stop),
}

fn state(registers: &Registers) -> State {
    let Registers { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, rip, eflags, .. } = *registers;
    let Registers { r8, r9, r10, r11, r12, r13, r14, r15, .. } = *registers;
    [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, rip, eflags & FLAGS]
}

/// Looks for a loop of at most `longest` instructions in which a stopped thread spins.
pub fn examine(tracee: Tracee, longest: usize, rng: &mut Rng) -> Finding {
    // The kernel would reset the program's handler if the signal of a step were blocked.
    let blocked = tracee.blocked_signals();
    tracee.block_signals(blocked & !(1 << (libc::SIGTRAP - 1)));

    let finding = match step_to_chosen_state(tracee, longest, rng) {
        Ok(length) => Finding::Spins(length),
        Err(other) => other,
    };
    tracee.block_signals(blocked);
    finding
}

/// Steps a thread through one round of its loop, and on to a state that `rng` chooses. Returns the length of
/// the loop.
fn step_to_chosen_state(tracee: Tracee, longest: usize, rng: &mut Rng) -> Result<usize, Finding> {
    let states = round(tracee, longest)?;

    // The round has begun at a point that depends on real time, so the states are sorted by their registers.
    // Equal registers can stand for different memory, so only a state that occurs once may be chosen.
    let mut sorted: Vec<(&State, usize)> = states.iter().zip(0..).collect();
    sorted.sort_unstable();
    let mut unique = Vec::new();
    for equal in sorted.chunk_by(|(one, _), (other, _)| one == other) {
        if let [(_, steps)] = equal {
            unique.push(*steps);
        }
    }

    let steps = *rng.pick(&unique).ok_or(Finding::Works)?;
    for _ in 0..steps {
        step(tracee)?;
    }
    Ok(states.len())
}

/// Single-steps a thread until its registers, and all memory that it has written, have their initial values
/// again. Returns the state before each instruction of that round.
fn round(tracee: Tracee, longest: usize) -> Result<Vec<State>, Finding> {
    let mut registers = tracee.registers();
    let vectors = tracee.vector_registers();
    let mut states = Vec::new();
    let mut overwritten = BTreeMap::new();
    let mut factory = InstructionInfoFactory::new();

    while states.len() < longest && !RESTARTS.contains(&(registers.rax as i64)) {
        // An x86 instruction has at most 15 bytes.
        let code = tracee.code(registers.rip, 15);
        let instruction = Decoder::with_ip(64, &code, registers.rip, 0).decode();
        for (begin, length) in written(&mut factory, &instruction, &registers).ok_or(Finding::Works)? {
            // The ranges may overlap, so each byte is kept by itself.
            for (address, byte) in (begin..).zip(tracee.bytes(begin, length).ok_or(Finding::Works)?) {
                overwritten.entry(address).or_insert(byte);
            }
        }

        states.push(state(&registers));
        step(tracee)?;
        registers = tracee.registers();

        if state(&registers) == states[0]
            && overwritten.iter().all(|(address, byte)| tracee.bytes(*address, 1) == Some(vec![*byte]))
            && tracee.vector_registers() == vectors
        {
            return Ok(states);
        }
    }
    Err(Finding::Works)
}

fn step(tracee: Tracee) -> Result<(), Finding> {
    match tracee.step() {
        // The thread may have been interrupted between a breakpoint and its signal, which then comes in place
        // of the step.
        Stop::Signal(libc::SIGTRAP) if matches!(signal_code(tracee), libc::TRAP_TRACE | libc::TRAP_BRKPT) => {
        }
        other => return Err(Finding::Stopped(other)),
    }
    let registers = tracee.registers();
    // The `syscall` instruction copies the flags to `r11`, where the trap flag of the step must not remain.
    if registers.orig_rax as i64 >= 0 {
        tracee.set_registers(&Registers { r11: registers.r11 & !TRAP, ..registers });
    }
    Ok(())
}

/// Returns whether the registers describe a system call that programs poll with, and that the seccomp filter
/// lets pass. A spin loop may contain such calls.
fn is_polling_call(registers: &Registers) -> bool {
    match registers.rax as i64 {
        libc::SYS_epoll_wait | libc::SYS_epoll_pwait => registers.r10 as i32 == 0,
        libc::SYS_ioctl => registers.rsi as u32 == libc::FIONREAD as u32,
        libc::SYS_getpid | libc::SYS_getppid | libc::SYS_gettid | libc::SYS_rt_sigpending => true,
        libc::SYS_access | libc::SYS_faccessat | libc::SYS_faccessat2 => true,
        _ => false,
    }
}

/// Returns the addresses and lengths of what an instruction may write; `None` if its effects are unknown, or
/// a step would change them.
fn written(
    factory: &mut InstructionInfoFactory,
    instruction: &Instruction,
    registers: &Registers,
) -> Option<Vec<(u64, usize)>> {
    use FlowControl::{Exception, Interrupt, XbeginXabortXend};
    use Mnemonic::{Popfq, Pushfq, Syscall};
    if matches!(instruction.mnemonic(), Pushfq | Popfq)
        || instruction.mnemonic() == Syscall && !is_polling_call(registers)
        || matches!(instruction.flow_control(), Interrupt | Exception | XbeginXabortXend)
    {
        return None;
    }

    let mut ranges = Vec::new();
    for memory in factory.info(instruction).used_memory() {
        if matches!(memory.access(), OpAccess::Read | OpAccess::CondRead | OpAccess::NoMemAccess) {
            continue;
        }
        let address = memory.virtual_address(0, |register, _, _| value_in_address(registers, register))?;
        let length = memory.memory_size().size();
        if length == 0 {
            return None;
        }
        ranges.push((address, length));
    }
    Some(ranges)
}

/// Returns what a register adds to an address; `None` if that is unknown.
fn value_in_address(registers: &Registers, register: Register) -> Option<u64> {
    match register {
        Register::FS => Some(registers.fs_base),
        Register::GS => Some(registers.gs_base),
        _ if register.is_segment_register() => Some(0),
        _ if register.is_gpr64() => Some(state(registers)[register.number()]),
        _ => None,
    }
}
