//! Reads the headers of 64-bit programs and libraries (elf(5)).

use object::LittleEndian;
use object::elf::FileHeader64;
use object::read::elf::{FileHeader, ProgramHeader};
use std::ops::Range;

/// The header of such a file.
pub(crate) type Header = FileHeader64<LittleEndian>;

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
    let header = Header::parse(file).ok().filter(|_| is_64_bit(file))?;
    let segments = header.program_headers(LittleEndian, file).ok()?.iter().map(|segment| {
        let (from, length) = segment.file_range(LittleEndian);
        Some((segment.p_type(LittleEndian) as usize, from as usize..from.checked_add(length)? as usize))
    });
    segments.collect()
}
