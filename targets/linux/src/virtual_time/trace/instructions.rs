//! The instructions with results that differ from run to run: `rdtsc`, `rdrand`, `rdseed`, and `cpuid` with the processor's id.
//!
//! The kernel lets `rdtsc` fault. The others are replaced with breakpoints when their code is mapped. Letting `cpuid` fault could
//! hide them, but only some processors allow that, and code that was compiled for one processor does not ask.
#![expect(unsafe_code, reason = "memchr(3), cpuid")]

use super::tracee::{Mapping, Registers, Tracee};
use iced_x86::{Decoder, Instruction, Mnemonic, Register, RflagsBits};
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};

const BREAKPOINT: u8 = 0xcc;
/// What follows a breakpoint of ours. These bytes begin no instruction. The second is followed by a byte with the number of the
/// register and its size, and then by `nop`s.
const IDENTITY: u8 = 0x06;
const RANDOM: u8 = 0x07;
const NOP: u8 = 0x90;
/// The leaves of `cpuid` that have the processor's id.
const LEAVES: [u64; 3] = [1, 0xb, 0x1f];
/// The flags that `rdrand` clears, and the one by which it reports success.
const FLAGS: u64 = 0x8d5;
const CARRY: u64 = 1;
/// How many bytes are searched at once, and how many around a candidate must be valid code.
const CHUNK: usize = 256 << 10;
const CONTEXT: usize = 96;

/// An offset in a mapping, and the bytes that are put there.
type Patch = (u64, Vec<u8>);

/// The patches of each part of a file that was searched. Each node maps the same files at each start.
static SEARCHED: Mutex<BTreeMap<[u64; 6], Vec<Patch>>> = Mutex::new(BTreeMap::new());

/// Puts breakpoints into the code of a program that was just executed, and into that of its loader.
pub fn prepare_program(tracee: Tracee) {
    for Mapping { range, offset, path, .. } in
        tracee.mappings().into_iter().filter(|it| it.is_code && it.inode != 0)
    {
        let file = std::fs::metadata(format!("/proc/{}/root{path}", tracee.0));
        prepare(tracee, range, offset, file.ok().as_ref());
    }
}

/// Puts breakpoints into code that is mapped privately, from this offset of a file.
pub fn prepare(tracee: Tracee, range: Range<u64>, offset: u64, file: Option<&Metadata>) {
    let length = range.end - range.start;
    let key = file.map(|it| [it.ino(), it.len(), it.ctime() as u64, it.ctime_nsec() as u64, offset, length]);
    let searched = || SEARCHED.lock().unwrap_or_else(PoisonError::into_inner);

    let known = key.and_then(|key| searched().get(&key).cloned());
    let patches = known.unwrap_or_else(|| {
        let of_chunk = |begin: u64| {
            let code = tracee.code(range.start + begin, (CHUNK + 2 * CONTEXT).min((length - begin) as usize));
            search(&code).into_iter().map(move |(place, bytes)| (begin + place, bytes))
        };
        (0..length).step_by(CHUNK).flat_map(of_chunk).collect()
    });
    patches.iter().for_each(|(place, bytes)| tracee.change_code(range.start + place, bytes));
    searched().extend(key.map(|key| (key, patches)));
}

/// Returns the patches for some code, apart from its first bytes.
fn search(code: &[u8]) -> Vec<Patch> {
    let mut patches = Vec::new();
    for opcode in [0xc7, 0xa2] {
        let mut place = CONTEXT;
        while place < code.len() {
            // SAFETY: the range is within the slice. The C library is quick in builds that are not optimised, too.
            let found = unsafe { libc::memchr(code.as_ptr().add(place).cast(), opcode, code.len() - place) };
            if found.is_null() {
                break;
            }
            place = found as usize - code.as_ptr() as usize;
            if code[place - 1] == 0x0f {
                patches.extend(patch_at(code, place));
            }
            place += 1;
        }
    }
    patches
}

/// Returns the patch for the instruction with this byte, if it is one of ours.
///
/// Its bytes also occur within other instructions and in tables. Decoding falls into step after a few instructions, and the
/// neighbours must do what they do in real code: choose the leaf, or test for success.
fn patch_at(code: &[u8], place: usize) -> Option<Patch> {
    let begin = place - CONTEXT;
    let around = &code[begin..code.len().min(place + CONTEXT)];
    let all: Vec<Instruction> = Decoder::with_ip(64, around, begin as u64, 0).into_iter().collect();
    let index = all.iter().position(|it| it.next_ip() > place as u64)?;
    let (before, own, after) = (&all[index.saturating_sub(8)..index], &all[index], &all[index + 1..]);
    if before.iter().any(Instruction::is_invalid) {
        return None;
    }

    let chooses_leaf = |it: &Instruction| {
        (it.mnemonic(), it.op0_register()) == (Mnemonic::Mov, Register::EAX)
            && it.try_immediate(1).is_ok_and(|leaf| LEAVES.contains(&leaf))
    };
    let uses_carry = |it: &&Instruction| (it.rflags_read() | it.rflags_modified()) & RflagsBits::CF != 0;
    let is_tested =
        after.iter().take(6).find(uses_carry).is_some_and(|it| it.rflags_read() == RflagsBits::CF);
    // Some programs ignore a failure. Their result is taken at once.
    let register = own.op0_register();
    let takes_result = |it: &Instruction| it.mnemonic() == Mnemonic::Mov && it.op1_register() == register;

    let mut bytes = match own.mnemonic() {
        Mnemonic::Cpuid if before.iter().any(chooses_leaf) => vec![BREAKPOINT, IDENTITY],
        Mnemonic::Rdrand | Mnemonic::Rdseed if is_tested || after.iter().take(4).any(takes_result) => {
            vec![BREAKPOINT, RANDOM, (register.size() << 4 | register.number()) as u8]
        }
        _ => return None,
    };
    bytes.resize(own.len(), NOP);
    Some((own.ip(), bytes))
}

/// Executes the instruction that a breakpoint has replaced, if a thread has stopped at one of ours. Returns whether it has.
pub fn emulate_replaced(tracee: Tracee, random: impl FnOnce() -> u64) -> bool {
    let mut registers = tracee.registers();
    match tracee.code(registers.rip.wrapping_sub(1), 3)[..] {
        [BREAKPOINT, IDENTITY, ..] => {
            let leaf = registers.rax as u32;
            #[allow(unused_unsafe, clippy::allow_attributes, reason = "older versions of Rust need it")]
            // SAFETY: each processor of this kind has the instruction.
            let mut result = unsafe { std::arch::x86_64::__cpuid_count(leaf, registers.rcx as u32) };
            match leaf {
                1 => result.ebx &= 0x00ff_ffff,
                0xb | 0x1f => result.edx = 0,
                _ => {}
            }
            [registers.rax, registers.rbx, registers.rcx, registers.rdx] =
                [result.eax, result.ebx, result.ecx, result.edx].map(u64::from);
            registers.rip += 1;
        }
        [BREAKPOINT, RANDOM, operand] => {
            let target = general(&mut registers, operand & 15);
            *target = match operand >> 4 {
                2 => *target & !0xffff | random() & 0xffff,
                4 => random() & 0xffff_ffff,
                _ => random(),
            };
            (registers.eflags, registers.rip) = (registers.eflags & !FLAGS | CARRY, registers.rip + 2);
        }
        _ => return false,
    }
    tracee.set_registers(&registers);
    true
}

fn general(registers: &mut Registers, number: u8) -> &mut u64 {
    let Registers { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, .. } =
        registers;
    let others = [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14];
    others.into_iter().nth(number.into()).unwrap_or(r15)
}

/// Executes `rdtsc` or `rdtscp` for a thread that has stopped at one, with a counter of 2 GHz. Returns whether it has.
pub fn emulate_counter(tracee: Tracee, now: u64) -> bool {
    let (registers, mut code) = (tracee.registers(), [0; 3]);
    let (length, rcx) = match tracee.read(registers.rip, &mut code).then_some(code) {
        Some([0x0f, 0x31, _]) => (2, registers.rcx),
        Some([0x0f, 0x01, 0xf9]) => (3, 0),
        _ => return false,
    };
    let count = now.wrapping_mul(2);
    tracee.set_registers(&Registers {
        rax: count & 0xffff_ffff,
        rdx: count >> 32,
        rcx,
        rip: registers.rip + length,
        ..registers
    });
    true
}
