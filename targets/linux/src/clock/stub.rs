//! The stub: code that is copied into a process, with functions that replace those of the vDSO.
//!
//! It is one page, which is never written again:
//!
//! ```text
//! 0     a signature with the version of this format
//! 16    the address of the control page
//! 24    for each of FUNCTIONS: the bytes that its jump to here replaced, padded to a multiple of 8
//! 72    the code
//! ```
//!
//! The code follows the C calling convention, needs no more stack than the vDSO does, makes nothing but
//! system calls, and takes no lock. So it may be interrupted anywhere, also by a signal handler that reads
//! the time itself.

use super::processor::{self, FUNCTIONS, JUMP};

/// The offset of the control page's address.
const CONTROL: usize = 16;
/// The offset of the original code that the jumps have replaced.
const SAVED: usize = 24;
/// The room for the original code of one function, in bytes.
const SAVED_EACH: usize = JUMP.next_multiple_of(8);
/// The offset of the stub's machine code.
const CODE: usize = SAVED + FUNCTIONS.len() * SAVED_EACH;

const _: () = assert!(CODE == 72, "the assembly code has room for exactly this");

/// Returns the memory page with the stub, the code to copy into a process in order to change its clocks.
/// `control` is the address of the page that determines them (the control page), and `replaced` the beginning
/// of each of [`FUNCTIONS`], which a jump will overwrite; `None` for a function that this kernel lacks.
pub fn page(control: u64, replaced: &[Option<[u8; JUMP]>; FUNCTIONS.len()]) -> Vec<u8> {
    let mut page = processor::stub().to_vec();
    page[CONTROL..][..8].copy_from_slice(&control.to_ne_bytes());
    for (index, bytes) in replaced.iter().enumerate() {
        if let Some(bytes) = bytes {
            page[SAVED + index * SAVED_EACH..][..JUMP].copy_from_slice(bytes);
        }
    }
    page
}

/// Parses the memory page with the stub, the code that changes the clocks of a process: returns the address
/// of the page that determines them (the control page), and the code that the jumps to the stub replaced.
/// `None` if this version of the program has not written it.
pub fn parse(page: &[u8]) -> Option<(u64, [[u8; JUMP]; FUNCTIONS.len()])> {
    let ours = processor::stub();
    if page.len() != ours.len() || page[..CONTROL] != ours[..CONTROL] || page[CODE..] != ours[CODE..] {
        return None;
    }
    let control = u64::from_ne_bytes(*page[CONTROL..].first_chunk()?);
    let mut replaced = [[0; JUMP]; FUNCTIONS.len()];
    for (index, bytes) in replaced.iter_mut().enumerate() {
        bytes.copy_from_slice(&page[SAVED + index * SAVED_EACH..][..JUMP]);
    }
    Some((control, replaced))
}

/// Returns the size in bytes of the stub, the code and data that are copied into a process to change its
/// clocks.
pub fn size() -> usize {
    processor::stub().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_parsed_and_one_of_another_version_is_not() {
        let mut replaced = [None; FUNCTIONS.len()];
        replaced[0] = Some([1; JUMP]);
        let good = page(0x7000, &replaced);
        assert_eq!(parse(&good), Some((0x7000, replaced.map(Option::unwrap_or_default))));
        for at in [0, 72, good.len() - 1] {
            let mut foreign = good.clone();
            foreign[at] ^= 1;
            assert_eq!(parse(&foreign), None);
        }
        assert_eq!(parse(&good[1..]), None);
        assert!(good.len() < 4096);
    }

    #[test]
    fn the_target_of_a_jump_is_read_back() {
        assert_eq!(processor::destination(&processor::jump(0x1234_5678_9abc)), Some(0x1234_5678_9abc));
        assert_eq!(processor::destination(&[0x90; JUMP]), None);
    }
}
