//! Reads the headers of 64-bit programs and libraries (elf(5)).

use std::ops::Range;

/// The type of the segment that names the program which loads shared libraries.
pub const INTERPRETER: usize = 3;
/// The type of segments with notes.
pub const NOTES: usize = 4;

/// Returns whether a file is a little-endian 64-bit program or library.
pub fn is_64_bit(file: &[u8]) -> bool {
    file.starts_with(b"\x7fELF\x02\x01")
}

/// Reads a little-endian number of this length; `None` if it lies beyond the end.
pub fn number(file: &[u8], at: usize, length: usize) -> Option<usize> {
    let bytes = file.get(at..at.checked_add(length)?)?;
    Some(bytes.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

/// Returns the type of each segment and its place in the file; `None` if the file has another format, or is cut short.
pub fn segments(file: &[u8]) -> Option<Vec<(usize, Range<usize>)>> {
    let (table, size, count) = (number(file, 32, 8)?, number(file, 54, 2)?, number(file, 56, 2)?);
    let segment = |index: usize| {
        let header = file.get(table.checked_add(index * size)?..)?;
        let from = number(header, 8, 8)?;
        Some((number(header, 0, 4)?, from..from.checked_add(number(header, 32, 8)?)?))
    };
    is_64_bit(file).then(|| (0..count).map(segment).collect())?
}
