//! A replacement for the kernel's vDSO, with which a program reads virtual time without a ptrace stop.
//!
//! After each `exec`, [`install`] maps a tiny ELF library at [`IMAGE`] and points `AT_SYSINFO_EHDR` at it.
//! Its functions read three words from the following page, which is shared with the supervisor:
//!
//! ```text
//! CLOCKS + 0    the monotonic clock, in nanoseconds; each reading adds STEP
//! CLOCKS + 8    the limit: from here on, a reading calls sched_yield, so that the supervisor lets time pass
//! CLOCKS + 16   the time of day minus the monotonic clock
//! ```
//!
//! Other clocks, such as those for CPU time, fall back on the system call.
#![expect(unsafe_code, reason = "machine code")]

use super::shared_page::SharedPage;
use super::tracee::{Registers, Tracee};
use history::Rng;
use std::os::fd::OwnedFd;

/// The address of the vDSO, which no runtime uses.
const IMAGE: u64 = 0x7000_0000;
/// The address of the monotonic clock, of its limit, and of the offset of the time of day.
const CLOCKS: u64 = IMAGE + 0x1000;
/// The address of memory in the same page, for the arguments of calls that the supervisor lets the program
/// make.
pub const SCRATCH: u64 = CLOCKS + 0x100;
/// The nanoseconds by which each reading advances the clock. It stands for the work since the last one, and
/// is large enough that two readings differ in their microseconds, also as floating-point seconds since 1970.
pub const STEP: u64 = 1_511;
/// Memory behind the code that is always zero.
pub const ZEROS: std::ops::Range<u64> = IMAGE + 0x800..CLOCKS - 0x100;
/// The selector of the code segment of 64-bit programs.
const CODE_64: u64 = 0x33;

// A shared library with three functions of one version, which Go requires. Its hash table has one bucket,
// whose chain has all symbols. The data is laid out as in elf(5): the ELF header, the program headers
// (`PT_LOAD` and `PT_DYNAMIC`), the dynamic section, the symbols, the hash table, the version of each symbol,
// the version definition, and the strings. The code follows.
std::arch::global_asm!(
    r#"
    .pushsection .rodata.tribunal_vdso, "a", @progbits
    .balign 8
    .globl tribunal_vdso_begin
    .hidden tribunal_vdso_begin
    .globl tribunal_vdso_end
    .hidden tribunal_vdso_end
    .macro tribunal_symbol name, code
    .long \name - .Lnames
    .byte 0x12, 0
    .short 1
    .quad \code - .Limage, 0
    .endm
tribunal_vdso_begin:
.Limage:
    .byte 0x7f, 0x45, 0x4c, 0x46, 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0
    .short 3, 62
    .long 1
    .quad 0, .Lsegments - .Limage, 0
    .long 0
    .short 64, 56, 2, 64, 0, 0
.Lsegments:
    .long 1, 5
    .quad 0, 0, 0, 4096, 4096, 4096
    .long 2, 4
    .quad .Ldynamic - .Limage, .Ldynamic - .Limage, .Ldynamic - .Limage, 160, 160, 8
.Ldynamic:
    .quad 4, .Lhash - .Limage, 5, .Lnames - .Limage, 6, .Lsymbols - .Limage, 10, .Ltick - .Lnames, 11, 24
    .quad 14, .Lsoname - .Lnames, 0x6ffffff0, .Lversions - .Limage, 0x6ffffffc, .Ldefinition - .Limage, 0x6ffffffd, 1, 0, 0
.Lsymbols:
    .quad 0, 0, 0
    tribunal_symbol .Lname1, .Lclock_gettime
    tribunal_symbol .Lname2, .Lgettimeofday
    tribunal_symbol .Lname3, .Ltime
.Lhash:
    .long 1, 4, 1, 0, 2, 3, 0
.Lversions:
    .short 0, 2, 2, 2
.Ldefinition:
    .short 1, 0, 2, 1
    .long 0x3ae75f6, 20, 0, .Lversion - .Lnames, 0
.Lnames:
    .byte 0
.Lversion:
    .asciz "LINUX_2.6"
.Lsoname:
    .asciz "linux-vdso.so.1"
.Lname1:
    .asciz "__vdso_clock_gettime"
.Lname2:
    .asciz "__vdso_gettimeofday"
.Lname3:
    .asciz "__vdso_time"

    // Returns the monotonic clock in rax.
.Ltick:
    mov rax, qword ptr [{clocks}]
    cmp rax, qword ptr [{clocks} + 8]
    jb .Ladvance
    mov eax, {sched_yield}
    syscall
.Ladvance:
    add qword ptr [{clocks}], {step}
    mov rax, qword ptr [{clocks}]
    ret
.Lby_call:
    mov eax, {clock_gettime}
    syscall
    ret
.Lclock_gettime:
    cmp edi, 32
    jae .Lby_call
    mov ecx, {all_clocks}
    bt ecx, edi
    jnc .Lby_call
    call .Ltick
    mov ecx, {wall_clocks}
    bt ecx, edi
    jnc .Lsplit
    add rax, qword ptr [{clocks} + 16]
.Lsplit:
    xor edx, edx
    mov ecx, 1000000000
    div rcx
    mov [rsi], rax
    mov [rsi + 8], rdx
.Lsucceed:
    xor eax, eax
    ret
.Lgettimeofday:
    test rdi, rdi
    jz .Lsucceed
    call .Ltick
    add rax, qword ptr [{clocks} + 16]
    xor edx, edx
    mov ecx, 1000
    div rcx
    xor edx, edx
    mov ecx, 1000000
    div rcx
    mov [rdi], rax
    mov [rdi + 8], rdx
    jmp .Lsucceed
.Ltime:
    call .Ltick
    add rax, qword ptr [{clocks} + 16]
    xor edx, edx
    mov ecx, 1000000000
    div rcx
    test rdi, rdi
    jz .Lreturn
    mov [rdi], rax
.Lreturn:
    ret
tribunal_vdso_end:
    .purgem tribunal_symbol
    .popsection
    "#,
    clocks = const CLOCKS,
    step = const STEP,
    sched_yield = const libc::SYS_sched_yield,
    clock_gettime = const libc::SYS_clock_gettime,
    all_clocks = const WALL_CLOCKS | MONOTONIC_CLOCKS,
    wall_clocks = const WALL_CLOCKS,
);

/// The clocks that show the time of day, and those that count from the boot, as bits.
pub const WALL_CLOCKS: u32 = 1 << libc::CLOCK_REALTIME
    | 1 << libc::CLOCK_REALTIME_COARSE
    | 1 << libc::CLOCK_REALTIME_ALARM
    | 1 << libc::CLOCK_TAI;
pub const MONOTONIC_CLOCKS: u32 = 1 << libc::CLOCK_MONOTONIC
    | 1 << libc::CLOCK_MONOTONIC_RAW
    | 1 << libc::CLOCK_MONOTONIC_COARSE
    | 1 << libc::CLOCK_BOOTTIME
    | 1 << libc::CLOCK_BOOTTIME_ALARM;

/// Returns whether an instruction is part of this vDSO.
pub fn contains(address: u64) -> bool {
    (IMAGE..CLOCKS).contains(&address)
}

fn image() -> &'static [u8] {
    unsafe extern "C" {
        static tribunal_vdso_begin: [u8; 0];
        static tribunal_vdso_end: [u8; 0];
    }
    let begin = &raw const tribunal_vdso_begin;
    let end = &raw const tribunal_vdso_end;
    // SAFETY: both labels are in one section of constant data, in this order.
    unsafe { std::slice::from_raw_parts(begin.cast(), end.addr() - begin.addr()) }
}

/// Returns a word of a program's memory, or 0 if it cannot be read.
fn word_at(tracee: Tracee, address: u64) -> u64 {
    tracee.words(address).map_or(0, |[word]| word)
}

/// Gives a process that has just executed a program this vDSO, and replaces the random bytes that it got from
/// the kernel. Returns the page with its clocks.
pub fn install(tracee: Tracee, process: &OwnedFd, rng: &mut Rng) -> Result<SharedPage, String> {
    let registers = tracee.finish_call();
    if registers.cs != CODE_64 {
        return Err("it is a 32-bit program".to_owned());
    }
    // The stack has the number of arguments, the arguments and the environment, each list with a null, and
    // the auxiliary vector.
    let mut environment = (registers.rsp + 8 * (word_at(tracee, registers.rsp) + 2)..).step_by(8);
    let vector = environment.find(|address| word_at(tracee, *address) == 0).unwrap_or_default() + 8;
    for entry in (vector..).step_by(16) {
        match tracee.words(entry).unwrap_or_default() {
            [libc::AT_NULL, _] => break,
            [libc::AT_RANDOM, address] => tracee.write_words(address, [rng.bits(), rng.bits()]),
            [libc::AT_SYSINFO_EHDR, _] => tracee.write_words(entry + 8, [IMAGE]),
            _ => true,
        };
    }
    // Make the program map a page for the library, and copy the library into it.
    let mmap = Registers {
        rax: libc::SYS_mmap as u64,
        rdi: IMAGE,
        rsi: CLOCKS - IMAGE,
        rdx: (libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC) as u64,
        r10: (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE) as u64,
        r8: u64::MAX,
        r9: 0,
        ..registers
    };
    let is_mapped = tracee.inject(&registers, &mmap) == IMAGE as i64 && tracee.write(IMAGE, image());
    if !is_mapped {
        return Err(
            "its memory cannot be changed; is it readable, and may it have executable data?".to_owned()
        );
    }

    // The last byte of the image's page is an empty name.
    SharedPage::map(tracee, process, CLOCKS, CLOCKS - 1)
        .map_err(|error| format!("cannot share its clocks: {error}"))
}
