//! The machine code and the register conventions for clock faults on x86-64.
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
use super::{BEGIN, CLOCK_GETTIME, GETTIMEOFDAY};
use libc::user_regs_struct;

/// The length in bytes of the jump to the stub, which overwrites the beginning of a vDSO function.
pub const JUMP: usize = 12;

/// The vDSO functions that the stub replaces. The first one is checked to recognise an earlier replacement.
pub const FUNCTIONS: [&str; 3] = ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time"];

/// The instruction that makes a system call (`syscall`).
pub const SYSTEM_CALL: [u8; 2] = [0x0f, 0x05];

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
    .globl tribunal_skew_time
    .hidden tribunal_skew_time
    .globl tribunal_skew_end
    .hidden tribunal_skew_end
    .balign 16
tribunal_skew_begin:
    .ascii "tribunal skew 2"
    .byte 0
    .quad 0                       // the address of the control page
    .skip 48                      // the vDSO bytes that the jumps have overwritten

tribunal_skew_clock_gettime:      // edi: clock, rsi: timespec
    endbr64
    mov eax, 228                  // SYS_clock_gettime
    syscall
    test rax, rax
    jne 9f
32: cmp edi, 11                   // the other functions enter here; 11 is the highest clock id
    ja 8f
    mov eax, {CHANGED}
    bt eax, edi                   // is this clock one of the skewed ones?
    jnc 8f
    mov r8, [rip + tribunal_skew_begin + 16]
    imul r11, [rsi], 1000000000
    add r11, [rsi + 8]            // r11: true time
2:  mov r10, [r8]                 // r10: the counter; its lowest bit selects the table
    mov ecx, r10d
    and ecx, 1
    imul ecx, ecx, {TABLE}
    imul eax, edi, {LINE}
    add ecx, eax
    lea r9, [r8 + rcx + {TABLES}] // r9: this clock's line
    mov rax, r11
    sub rax, [r9]                 // rax: the time since the change
    js 3f
    add r9, 16                    // use the offset and rate for times after the change
3:  imul qword ptr [r9 + 16]
    shrd rax, rdx, 32             // the drift since the change; the rate has 32 fractional bits
    add rax, [r9 + 8]
    cmp r10, [r8]
    jne 2b                        // the tables changed meanwhile
    add rax, r11                  // rax: the time to show
    mov edx, edi
    lea r9, [r8 + rdx * 8 + {SHOWN}]
    mov ecx, {MONOTONIC}
    bt ecx, edi
    jnc 5f
    mov rcx, rax                  // atomic maximum: a monotonic clock never goes back
    mov rax, [r9]
4:  cmp rax, rcx
    jge 6f
    lock cmpxchg [r9], rcx
    jne 4b
    mov rax, rcx
    jmp 6f
5:  mov [r9], rax                 // record the time of day for ClockObserver
6:  cqo                           // split into seconds and nanoseconds
    mov ecx, 1000000000
    idiv rcx
    test rdx, rdx
    jns 7f
    dec rax                       // nanoseconds are never negative, seconds may be
    add rdx, 1000000000
7:  mov [rsi], rax
    mov [rsi + 8], rdx
8:  xor eax, eax
9:  ret

tribunal_skew_gettimeofday:       // rdi: timeval or null, rsi: timezone or null
    endbr64
    push rdi
    test rsi, rsi
    je 5f
    xor edi, edi
    mov eax, 96                   // SYS_gettimeofday, for the timezone alone
    syscall
5:  mov rdi, [rsp]
    test rdi, rdi
    je 4f
    sub rsp, 16
    mov rsi, rsp
    xor edi, edi                  // CLOCK_REALTIME
    mov eax, 228                  // SYS_clock_gettime
    syscall
    call 32b
    mov rdi, [rsp + 16]
    mov rax, [rsp]
    mov [rdi], rax
    mov rax, [rsp + 8]
    xor edx, edx
    mov ecx, 1000                 // nanoseconds to microseconds
    div rcx
    mov [rdi + 8], rax
    add rsp, 16
4:  pop rdi
    xor eax, eax
    ret

tribunal_skew_time:               // rdi: where to put it, or null
    endbr64
    push rdi
    sub rsp, 16
    mov rsi, rsp
    xor edi, edi
    mov eax, 228                  // SYS_clock_gettime
    syscall
    call 32b
    mov rax, [rsp]
    add rsp, 16
    pop rdi
    test rdi, rdi
    je 5f
    mov [rdi], rax
5:  ret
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

#[expect(improper_ctypes, reason = "this is a place in the code above, not a value")]
unsafe extern "C" {
    #[link_name = "tribunal_skew_time"]
    static TIME: ();
}

/// Returns the offset in bytes, within the stub, of the replacement for each of [`FUNCTIONS`].
pub fn offsets() -> [u64; FUNCTIONS.len()] {
    let begin = (&raw const BEGIN).addr();
    [&raw const CLOCK_GETTIME, &raw const GETTIMEOFDAY, &raw const TIME].map(|at| (at.addr() - begin) as u64)
}

/// Returns machine code that jumps to the address `to`: `movabs rax, to; jmp rax`.
pub fn jump(to: u64) -> [u8; JUMP] {
    let mut code = [0x48, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xe0];
    code[2..10].copy_from_slice(&to.to_ne_bytes());
    code
}

/// Returns the address to which this machine code jumps; `None` if it was not made by [`jump`].
pub fn destination(code: &[u8; JUMP]) -> Option<u64> {
    let to = u64::from_ne_bytes(*code[2..].first_chunk()?);
    if jump(to) == *code { Some(to) } else { None }
}

/// Returns the offset to which a function jumps, if its whole `code` is one relative jump. `offset` is where
/// the function begins in the vDSO.
pub fn continuation(offset: usize, code: &[u8]) -> Option<usize> {
    /// The instruction that marks targets of indirect jumps, and has no other effect (`endbr64`).
    const LANDING: [u8; 4] = [0xf3, 0x0f, 0x1e, 0xfa];
    let jump = code.strip_prefix(&LANDING).unwrap_or(code);
    // The opcodes are `jmp rel32` and `jmp rel8`. The distance counts from the end of the instruction.
    let distance = match jump {
        [0xe9, distance @ ..] => i32::from_le_bytes(distance.try_into().ok()?).into(),
        [0xeb, distance] => i64::from(distance.cast_signed()),
        _ => return None,
    };
    let end = i64::try_from(offset.checked_add(code.len())?).ok()?;
    usize::try_from(end.checked_add(distance)?).ok()
}

/// Returns the address of the next instruction of a stopped thread.
pub fn address(registers: &user_regs_struct) -> u64 {
    registers.rip
}

/// Returns whether a stopped thread was interrupted in a system call.
pub fn is_in_system_call(_pid: i32, registers: &user_regs_struct) -> bool {
    // The kernel keeps the number of the current system call in `orig_rax`, and -1 outside of calls.
    registers.orig_rax.cast_signed() >= 0
}

/// Changes the registers of a stopped thread so that it makes the system call with this number. `at` is the
/// address of a [`SYSTEM_CALL`] instruction.
pub fn prepare_system_call(registers: &mut user_regs_struct, at: u64, number: i64, arguments: [u64; 6]) {
    registers.rip = at;
    registers.rax = number.cast_unsigned();
    // The thread may have been interrupted in a system call of its own. This marks it as not being in one, so
    // that the kernel does not restart that call with the registers of this program.
    registers.orig_rax = u64::MAX;
    [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9] = arguments;
}

/// Returns the result of the system call that a stopped thread has just made.
pub fn system_call_result(registers: &user_regs_struct) -> i64 {
    registers.rax.cast_signed()
}
