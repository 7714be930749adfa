//! The machine code and the register conventions for clock faults on ARM64.
//!
//! The assembly is the *stub*, which is stored as data and copied into a process to skew its clocks. The
//! clock functions in the vDSO of that process are overwritten with a [`jump`] to the copy. Its
//! `clock_gettime` works in four steps:
//!
//! * It gets the true time with a system call. Clocks that are never skewed return that time.
//! * It reads the entry (*line*) of the clock from the *control page*, the memory through which the harness
//!   sets the skew (`control_page.rs`). It retries if the counter of the page has changed, as in a seqlock.
//! * It adds the offset `ahead + ((true time - at) * surplus >> 32)`. A line has five words: the time `at` of
//!   the last change, then `ahead` and `surplus` for times before `at`, then both for times after `at`.
//! * It records the result in the control page. A monotonic clock returns the largest result so far.
//!
//! The other replacements convert the result for `CLOCK_REALTIME`. The functions after the assembly encode
//! jumps, and access the registers of a thread that ptrace has stopped.
#![expect(unsafe_code, reason = "machine code, to be copied into another process")]

use super::super::control_page::{LINE, MONOTONIC, SHOWN, TABLE, TABLES, WALL};
use super::super::memory;
use super::{BEGIN, CLOCK_GETTIME, GETTIMEOFDAY};
use libc::user_regs_struct;

/// The length in bytes of the jump to the stub, which overwrites the beginning of a vDSO function.
pub const JUMP: usize = 20;

/// The vDSO functions that the stub replaces. The first one is checked to recognise an earlier replacement.
pub const FUNCTIONS: [&str; 2] = ["__kernel_clock_gettime", "__kernel_gettimeofday"];

/// The instruction that makes a system call (`svc #0`).
pub const SYSTEM_CALL: [u8; 4] = 0xd400_0001_u32.to_le_bytes();

/// The numbers of system calls that may wait for a duration, which would begin again: see
/// [`is_in_system_call`].
const WAITS: [libc::c_long; 3] = [libc::SYS_nanosleep, libc::SYS_clock_nanosleep, libc::SYS_futex];

std::arch::global_asm!(
    r#"
    .pushsection .rodata.tribunal_skew, "a", @progbits
    // Global, because the compiler may inline their users into other object files of this program.
    .globl tribunal_skew_begin
    .hidden tribunal_skew_begin
    .globl tribunal_skew_clock_gettime
    .hidden tribunal_skew_clock_gettime
    .globl tribunal_skew_gettimeofday
    .hidden tribunal_skew_gettimeofday
    .globl tribunal_skew_end
    .hidden tribunal_skew_end
    .balign 16
tribunal_skew_begin:
    .ascii "tribunal skew 2"
    .byte 0
22: .quad 0                       // the address of the control page
    .skip 48                      // the vDSO bytes that the jumps have overwritten

tribunal_skew_clock_gettime:      // w0: clock, x1: timespec
32: mov w2, w0
    mov w8, #113                  // SYS_clock_gettime
    svc #0
    cbnz x0, 9f
    cmp w2, #11
    b.hi 9f
    mov w9, #{CHANGED}
    lsr w9, w9, w2
    tbz w9, #0, 9f
    ldr x10, 22b                  // x10: the control page
    ldp x3, x4, [x1]
    mov w5, #51712
    movk w5, #15258, lsl #16      // x5: 1000000000
    madd x3, x3, x5, x4           // x3: true time
2:  ldar x4, [x10]                // x4: the counter; its lowest bit selects the table
    and x6, x4, #1
    mov w7, #{TABLE}
    madd x6, x6, x7, x10
    mov w7, #{LINE}
    umaddl x6, w2, w7, x6
    add x6, x6, #{TABLES}         // x6: this clock's line
    ldr x7, [x6]
    subs x7, x3, x7               // x7: since the change
    b.mi 3f
    add x6, x6, #16               // use the offset and rate for times after the change
3:  ldp x11, x12, [x6, #8]
    mul x13, x7, x12
    smulh x14, x7, x12
    extr x13, x14, x13, #32       // the drift since the change; the rate has 32 fractional bits
    add x11, x11, x13
    dmb ishld
    ldr x13, [x10]
    cmp x13, x4
    b.ne 2b                       // the tables changed meanwhile
    add x3, x3, x11               // x3: the time to show
    add x6, x10, x2, lsl #3
    add x6, x6, #{SHOWN}
    mov w9, #{MONOTONIC}
    lsr w9, w9, w2
    tbz w9, #0, 5f
4:  ldaxr x7, [x6]                // atomic maximum: a monotonic clock never goes back
    cmp x7, x3
    b.ge 6f
    stlxr w9, x3, [x6]
    cbnz w9, 4b
    b 7f
5:  str x3, [x6]                  // record the time of day for ClockObserver
    b 7f
6:  clrex
    mov x3, x7
7:  sdiv x4, x3, x5
    msub x6, x4, x5, x3
    tbz x6, #63, 8f
    sub x4, x4, #1                // nanoseconds are never negative, seconds may be
    add x6, x6, x5
8:  stp x4, x6, [x1]
9:  ret

tribunal_skew_gettimeofday:       // x0: timeval or null, x1: timezone or null
    stp x29, x30, [sp, #-48]!
    mov x29, sp
    str x0, [sp, #16]
    cbz x1, 5f
    mov x0, #0
    mov w8, #169                  // SYS_gettimeofday, for the timezone alone
    svc #0
    ldr x0, [sp, #16]
5:  cbz x0, 4f
    mov w0, #0                    // CLOCK_REALTIME
    add x1, sp, #32
    bl 32b
    ldr x3, [sp, #16]
    ldp x4, x5, [sp, #32]
    mov w6, #1000
    udiv x5, x5, x6
    stp x4, x5, [x3]
4:  mov w0, #0
    ldp x29, x30, [sp], #48
    ret
tribunal_skew_end:
    .popsection
    "#,
    CHANGED = const WALL | MONOTONIC,
    MONOTONIC = const MONOTONIC,
    SHOWN = const SHOWN,
    TABLES = const TABLES,
    TABLE = const TABLE,
    LINE = const LINE,
);

/// Returns the offset in bytes, within the stub, of the replacement for each of [`FUNCTIONS`].
pub fn offsets() -> [u64; FUNCTIONS.len()] {
    let begin = (&raw const BEGIN).addr();
    [&raw const CLOCK_GETTIME, &raw const GETTIMEOFDAY].map(|at| (at.addr() - begin) as u64)
}

/// Returns machine code that jumps to the address `to`: `bti c; ldr x16, =to; br x16`. Its first instruction
/// marks targets of indirect calls, which some processors require, and has no other effect.
pub fn jump(to: u64) -> [u8; JUMP] {
    let mut code = [0; JUMP];
    for (place, instruction) in code.chunks_exact_mut(4).zip([0xd503_245f_u32, 0x5800_0050, 0xd61f_0200]) {
        place.copy_from_slice(&instruction.to_le_bytes());
    }
    code[12..].copy_from_slice(&to.to_ne_bytes());
    code
}

/// Returns the address to which this machine code jumps; `None` if it was not made by [`jump`].
pub fn destination(code: &[u8; JUMP]) -> Option<u64> {
    let to = u64::from_ne_bytes(*code[12..].first_chunk()?);
    if jump(to) == *code { Some(to) } else { None }
}

/// Returns the target of the function at this offset if its code is nothing but a relative jump. No kernel
/// for ARM64 is known to have such functions, so this finds none.
pub fn continuation(_offset: usize, _code: &[u8]) -> Option<usize> {
    None
}

/// Returns the address of the next instruction of a stopped thread.
pub fn address(registers: &user_regs_struct) -> u64 {
    registers.pc
}

/// Returns whether a stopped thread was interrupted in a system call, and can make another one without harm.
///
/// The kernel has prepared such a thread to repeat its call, or to return from it. A call that waits for a
/// duration is repeated with the time that remains, but only if the thread does nothing else before: after
/// another call it would wait for the whole duration again.
pub fn is_in_system_call(pid: i32, registers: &user_regs_struct) -> bool {
    let waits = WAITS.iter().any(|number| number.cast_unsigned() == registers.regs[8]);
    has_system_call_at(pid, registers.pc.wrapping_sub(4)) || !waits && has_system_call_at(pid, registers.pc)
}

fn has_system_call_at(pid: i32, address: u64) -> bool {
    let mut code = [0; SYSTEM_CALL.len()];
    memory::read(pid, address, &mut code).is_ok() && code == SYSTEM_CALL
}

/// Changes the registers of a stopped thread so that it makes the system call with this number. `at` is the
/// address of a [`SYSTEM_CALL`] instruction.
pub fn prepare_system_call(registers: &mut user_regs_struct, at: u64, number: i64, arguments: [u64; 6]) {
    registers.pc = at;
    registers.regs[8] = number.cast_unsigned();
    registers.regs[..6].copy_from_slice(&arguments);
}

/// Returns the result of the system call that a stopped thread has just made.
pub fn system_call_result(registers: &user_regs_struct) -> i64 {
    registers.regs[0].cast_signed()
}
