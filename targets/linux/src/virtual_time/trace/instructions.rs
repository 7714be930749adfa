//! The instructions with results that differ from run to run: `rdtsc`, `rdrand`, `rdseed`, and `cpuid` with
//! the processor's id.
//!
//! The kernel lets `rdtsc` fault. The others are replaced with breakpoints when their code is mapped. Letting
//! `cpuid` fault could hide them, but only some processors allow that, and in a virtual machine it makes each
//! stop several times as slow.
//!
//! A replacement is called a *patch*. It has the length of the instruction, and records what it replaces, so
//! that [`emulate_replaced`] needs no table:
//!
//! ```text
//! cpuid            cc 06
//! rdrand, rdseed   cc 07 OPERAND 90...    OPERAND is (size in bytes << 4) | register number
//! ```
//!
//! To find the instructions, the code is scanned for their opcodes. The bytes around each match are then
//! disassembled, to rule out matches within other instructions or in data.
#![expect(unsafe_code, reason = "cpuid")]

use super::tracee::{Mapping, Registers, Tracee};
use crate::elf;
use iced_x86::{Decoder, Instruction, Mnemonic, Register, RflagsBits};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

const BREAKPOINT: u8 = 0xcc;
/// The byte after the breakpoint in a patch for `cpuid`, and in one for `rdrand` or `rdseed`. Neither is a
/// valid opcode in 64-bit mode.
const IDENTITY: u8 = 0x06;
const RANDOM: u8 = 0x07;
const NOP: u8 = 0x90;
/// The leaves of `cpuid` that have the processor's id.
const LEAVES: [u64; 3] = [1, 0xb, 0x1f];
/// The flags that `rdrand` clears (CF, PF, AF, ZF, SF and OF), and the carry flag, by which it reports
/// success.
const FLAGS: u64 = 0x8d5;
const CARRY: u64 = 1;
/// How many bytes are searched at once, and how many on each side of a candidate are decoded.
const CHUNK: usize = 256 << 10;
const CONTEXT: usize = 256;

/// An offset in a file, and the bytes that are put there.
type Patch = (u64, Vec<u8>);

/// The patches of each file that was searched, by its inode, length and `ctime`.
pub type Searched = BTreeMap<String, Vec<Patch>>;

/// Each node maps the same files at each start, and each run of a sweep does so too.
pub static SEARCHED: Mutex<Searched> = Mutex::new(BTreeMap::new());

/// Puts breakpoints into the code of a program that was just executed, and into that of its loader.
pub fn prepare_program(tracee: Tracee) {
    for Mapping { range, offset, path, .. } in
        tracee.mappings().into_iter().filter(|mapping| mapping.is_code && mapping.inode != 0)
    {
        let by_path = File::open(format!("/proc/{}/root{path}", tracee.0));
        // Only the program itself can be without a name.
        let file = by_path.or_else(|_| File::open(format!("/proc/{}/exe", tracee.0)));
        if let Ok(file) = file {
            prepare(tracee, range.clone(), offset, &file);
        }
    }
}

/// Puts breakpoints into code that is mapped privately, from this offset of a file.
pub fn prepare(tracee: Tracee, range: Range<u64>, offset: u64, file: &File) {
    let Ok(status) = file.metadata() else { return };
    let key = format!("{} {} {}.{}", status.ino(), status.len(), status.ctime(), status.ctime_nsec());
    let mut searched = SEARCHED.lock();

    for (position, bytes) in searched.entry(key).or_insert_with(|| search_file(file, status.len())) {
        let Some(distance) = position.checked_sub(offset) else { continue };
        let address = range.start + distance;
        if range.contains(&address) {
            tracee.change_code(address, bytes);
        }
    }
}

fn search_file(file: &File, length: u64) -> Vec<Patch> {
    let mut patches = Vec::new();
    let mut buffer = vec![0; CHUNK + 2 * CONTEXT];
    for part in elf::code_ranges(file) {
        for chunk in (part.start..part.end.min(length)).step_by(CHUNK) {
            let begin = chunk.saturating_sub(CONTEXT as u64).max(part.start);
            // The chunk is read with context on both sides, but only its own bytes are searched.
            let code = &mut buffer[..(part.end.min(chunk + (CHUNK + CONTEXT) as u64) - begin) as usize];
            let own = (chunk - begin) as usize..code.len().min((chunk - begin) as usize + CHUNK);
            if file.read_exact_at(code, begin).is_ok() {
                patches.extend(search(code, own).into_iter().map(|(offset, bytes)| (begin + offset, bytes)));
            }
        }
    }
    patches
}

/// Returns the patches for a range of some code.
fn search(code: &[u8], range: Range<usize>) -> Vec<Patch> {
    let mut patches = Vec::new();
    // An opcode belongs to the range that has its second byte.
    let begin = range.start.saturating_sub(1);
    let searched = &code[begin..range.end.min(code.len())];
    // These are the opcodes of `rdrand` and `rdseed`, and of `cpuid`.
    for opcode in [[0x0f, 0xc7], [0x0f, 0xa2]] {
        for offset in memchr::memmem::find_iter(searched, &opcode) {
            patches.extend(patch_at(code, begin + offset + 1));
        }
    }
    patches
}

/// Returns the patch for the instruction that contains the byte at `position`, if it is one to replace.
///
/// The same bytes also occur within other instructions and in data tables. So decoding starts well before the
/// byte: an x86 decoder finds the true boundaries after a few instructions. If only one side looks like code,
/// the neighbours must also do what they do in real code: choose the leaf of `cpuid`, or test the success of
/// `rdrand`.
fn patch_at(code: &[u8], position: usize) -> Option<Patch> {
    let begin = position.saturating_sub(CONTEXT);
    let around = &code[begin..code.len().min(position + CONTEXT)];
    let all: Vec<Instruction> = Decoder::with_ip(64, around, begin as u64, 0).into_iter().collect();
    let index = all.iter().position(|instruction| instruction.next_ip() > position as u64)?;
    let before = &all[index.saturating_sub(8)..index];
    let candidate = &all[index];
    let after = &all[index + 1..];
    // In repetitive code, a decoder can stay misaligned. So decoders that start at the next seven offsets
    // must all find the candidate too.
    if begin > 0 {
        for skipped in 1..8 {
            let decoder = Decoder::with_ip(64, &around[skipped..], (begin + skipped) as u64, 0);
            if !decoder.into_iter().any(|instruction| instruction.ip() == candidate.ip()) {
                return None;
            }
        }
    }

    // Code in assembly language can have a table on one side. The first and the last instructions may be cut.
    let sides = [&all[index.min(6)..index], &after[..after.len().saturating_sub(1)]];
    let sides_with_code = sides.iter().filter(|side| side.iter().all(is_usual)).count();
    if sides_with_code == 0 {
        return None;
    }

    let next_with_carry = after.iter().take(6).find(|instruction| uses_carry(instruction));
    let is_tested = next_with_carry.is_some_and(|instruction| instruction.rflags_read() == RflagsBits::CF);
    let register = candidate.op0_register();

    let mut bytes = match candidate.mnemonic() {
        Mnemonic::Cpuid if sides_with_code == 2 || before.iter().any(chooses_leaf) => {
            vec![BREAKPOINT, IDENTITY]
        }
        Mnemonic::Rdrand | Mnemonic::Rdseed if sides_with_code == 2 || is_tested => {
            vec![BREAKPOINT, RANDOM, (register.size() << 4 | register.number()) as u8]
        }
        _ => return None,
    };
    bytes.resize(candidate.len(), NOP);
    Some((candidate.ip(), bytes))
}

/// Returns whether an instruction chooses a leaf of `cpuid` that has the processor's id.
fn chooses_leaf(instruction: &Instruction) -> bool {
    instruction.mnemonic() == Mnemonic::Mov
        && instruction.op0_register() == Register::EAX
        && instruction.try_immediate(1).is_ok_and(|leaf| LEAVES.contains(&leaf))
}

fn uses_carry(instruction: &Instruction) -> bool {
    (instruction.rflags_read() | instruction.rflags_modified()) & RflagsBits::CF != 0
}

/// Returns whether compilers produce such an instruction. A fifth of the instructions in random bytes fail
/// this test.
fn is_usual(instruction: &Instruction) -> bool {
    use Mnemonic::{Cmc, Enter, Hlt, Int, Int1, Iretd, Lahf, Loope, Loopne, Retf, Sahf, Scasd, Wait, Xlatb};
    let is_obsolete = matches!(
        instruction.mnemonic(),
        Cmc | Enter | Int | Int1 | Iretd | Lahf | Loope | Loopne | Retf | Sahf | Scasd | Wait | Xlatb
    );
    let has_old_segment = matches!(instruction.segment_prefix(), Register::ES | Register::SS | Register::GS);
    instruction.mnemonic() == Hlt
        || !(instruction.is_invalid() || instruction.is_privileged() || is_obsolete || has_old_segment)
}

/// Executes the instruction that a breakpoint has replaced, if a thread has stopped at one of ours. Returns
/// whether it has.
pub fn emulate_replaced(tracee: Tracee, random: impl FnOnce() -> u64) -> bool {
    let mut registers = tracee.registers();
    match tracee.code(registers.rip.wrapping_sub(1), 3)[..] {
        [BREAKPOINT, IDENTITY, ..] => {
            [registers.rax, registers.rbx, registers.rcx, registers.rdx] =
                identify(registers.rax as u32, registers.rcx as u32).map(u64::from);
            registers.rip += 1;
        }
        [BREAKPOINT, RANDOM, operand] => {
            let target = general(&mut registers, operand & 15);
            *target = match operand >> 4 {
                2 => *target & !0xffff | random() & 0xffff,
                4 => random() & 0xffff_ffff,
                _ => random(),
            };
            registers.eflags = registers.eflags & !FLAGS | CARRY;
            registers.rip += 2;
        }
        _ => return false,
    }
    tracee.set_registers(&registers);
    true
}

/// Returns what `cpuid` gives on the first processor. The C library asks hundreds of times, which is slow in
/// a virtual machine.
fn identify(leaf: u32, subleaf: u32) -> [u32; 4] {
    static KNOWN: Mutex<BTreeMap<(u32, u32), [u32; 4]>> = Mutex::new(BTreeMap::new());
    *KNOWN.lock().entry((leaf, subleaf)).or_insert_with(|| {
        #[allow(unused_unsafe, clippy::allow_attributes, reason = "older versions of Rust need it")]
        // SAFETY: each processor of this kind has the instruction.
        let mut result = unsafe { std::arch::x86_64::__cpuid_count(leaf, subleaf) };
        // Clear the APIC id, which tells on which processor the instruction has run.
        match leaf {
            1 => result.ebx &= 0x00ff_ffff,
            0xb | 0x1f => result.edx = 0,
            _ => {}
        }
        [result.eax, result.ebx, result.ecx, result.edx]
    })
}

/// Returns the general-purpose register with this number in the encoding of instructions.
fn general(registers: &mut Registers, number: u8) -> &mut u64 {
    let Registers { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, .. } =
        registers;
    let others = [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14];
    others.into_iter().nth(number.into()).unwrap_or(r15)
}

/// Executes `rdtsc` or `rdtscp` for a thread that has stopped at one, with a counter of 2 GHz. Returns
/// whether it has.
pub fn emulate_counter(tracee: Tracee, now: u64) -> bool {
    let registers = tracee.registers();
    let mut code = [0; 3];
    if !tracee.read(registers.rip, &mut code) {
        return false;
    }
    // The encodings are those of `rdtsc` and `rdtscp`. The latter also returns the processor's id in `rcx`.
    let (length, rcx) = match code {
        [0x0f, 0x31, _] => (2, registers.rcx),
        [0x0f, 0x01, 0xf9] => (3, 0),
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

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    /// `rdrand rax`, and a jump if it has succeeded.
    const TESTED: [u8; 6] = [0x48, 0x0f, 0xc7, 0xf0, 0x72, 0x02];

    fn patches(before: &[u8], after: &[u8]) -> Vec<Patch> {
        search(&[before, &TESTED, after].concat(), before.len()..before.len() + TESTED.len())
    }

    #[test]
    fn an_instruction_is_replaced_but_not_the_same_bytes_in_a_table_or_in_a_constant() {
        let code = [0x48, 0x89, 0xc3].repeat(100);
        let mut rng = Rng::new(1);
        let mut table = || (0..40).flat_map(|_| rng.bits().to_le_bytes()).collect::<Vec<_>>();
        assert_eq!(patches(&code, &table()), [(300, vec![BREAKPOINT, RANDOM, 0x80, NOP])]);
        assert_eq!(patches(&[&[0x48, 0x89, 0xd8].repeat(100)[..], &[0x48, 0xb8, 0, 0]].concat(), &code), []);
        for _ in 0..tiers::scaled(1_000, 50_000) {
            assert_eq!(patches(&table(), &table()), []);
        }
    }

    #[test]
    fn a_file_with_damaged_headers_is_searched_without_a_panic() {
        let whole = std::fs::read("/bin/sh").unwrap();
        let file = tempfile::tempfile().unwrap();
        let mut rng = Rng::new(1);
        for round in 0..tiers::scaled(30, 2_000) {
            file.write_all_at(&whole, 0).unwrap();
            assert!(!elf::code_ranges(&file).is_empty());
            let place =
                if round % 2 == 0 { rng.below(64) } else { whole.len() as u64 - rng.between(8, 1_500) };
            file.write_all_at(&rng.bits().to_le_bytes(), place).unwrap();
            assert!(
                search_file(&file, whole.len() as u64).iter().all(|(place, _)| *place < whole.len() as u64)
            );
        }
    }
}
