//! Compiles a seccomp filter, which decides for each system call whether it stops at the supervisor.
//!
//! The filter is a classic BPF program (seccomp(2)). Neighbouring system call numbers with the same rule are
//! merged into ranges. The program finds the range by binary search, and then tests an argument if the rule
//! needs that.

use libc::{BPF_ABS, BPF_JA, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// The offsets in `seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;
/// `AUDIT_ARCH_X86_64`.
const NATIVE: u32 = 0xc000_003e;

const ALLOW: sock_filter = statement(BPF_RET, libc::SECCOMP_RET_ALLOW);
const STOP: sock_filter = statement(BPF_RET, libc::SECCOMP_RET_TRACE);

/// When a system call stops. The first field of a variant is the index of an argument, of which only the
/// lower 32 bits are tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stops {
    Never,
    Always,
    /// If the argument has one of these bits.
    WithBits(u32, i32),
    /// If it has none of them.
    WithoutBits(u32, i32),
    /// If it is one of these values.
    WithValues(u32, &'static [i32]),
}

const fn statement(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}

fn load(offset: u32) -> sock_filter {
    statement(BPF_LD | BPF_W | BPF_ABS, offset)
}

/// Loads the lower 32 bits of the argument with this index.
fn argument(index: u32) -> sock_filter {
    load(ARGUMENTS + 8 * index)
}

/// Returns the instruction that skips the next one unless a test holds.
fn only_if(test: u32, value: u32) -> sock_filter {
    sock_filter { jf: 1, ..statement(BPF_JMP | test, value) }
}

/// Returns the filter with one rule for each number, from 0 on. The last rule also holds for all larger
/// numbers.
pub fn compile(rules: impl Iterator<Item = Stops>) -> Vec<sock_filter> {
    let mut ranges: Vec<(u32, Stops)> = (0..).zip(rules).collect();
    ranges.dedup_by_key(|(_, rule)| *rule);

    // The calls of 32-bit code have other numbers. They fail as on a kernel that was built without them.
    let refuse = statement(BPF_RET, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    let unless_native = sock_filter { jt: 1, ..statement(BPF_JMP | BPF_JEQ, NATIVE) };
    [vec![load(ARCHITECTURE), unless_native, refuse, load(NUMBER)], search(&ranges)].concat()
}

/// Returns a binary search among ranges of numbers, each of which is given by its first one.
fn search(ranges: &[(u32, Stops)]) -> Vec<sock_filter> {
    let [(_, rule)] = ranges else {
        let (lower, upper) = ranges.split_at(ranges.len() / 2);
        let lower = search(lower);
        // A conditional jump can skip at most 255 instructions, so an unconditional one skips the lower half.
        let choice = vec![only_if(BPF_JGE, upper[0].0), statement(BPF_JMP | BPF_JA, lower.len() as u32)];
        return [choice, lower, search(upper)].concat();
    };

    match *rule {
        Stops::Never => vec![ALLOW],
        Stops::Always => vec![STOP],
        Stops::WithBits(index, bits) => vec![argument(index), only_if(BPF_JSET, bits as u32), STOP, ALLOW],
        Stops::WithoutBits(index, bits) => vec![argument(index), only_if(BPF_JSET, bits as u32), ALLOW, STOP],
        Stops::WithValues(index, values) => {
            let tests = values.iter().flat_map(|value| [only_if(BPF_JEQ, *value as u32), STOP]);
            [argument(index)].into_iter().chain(tests).chain([ALLOW]).collect()
        }
    }
}
