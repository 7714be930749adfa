//! Reads the headers of 64-bit programs and libraries (elf(5)).

use object::elf::{FileHeader64, PF_X, ProgramHeader64, SHF_EXECINSTR, SectionHeader64};
use object::read::elf::{FileHeader, ProgramHeader, SectionHeader};
use object::{LittleEndian, Pod, pod};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// The file header of a little-endian 64-bit ELF file.
pub(crate) type Header = FileHeader64<LittleEndian>;

/// `PT_INTERP`: the type of the segment that names the dynamic loader.
pub const INTERPRETER: usize = 3;
/// `PT_NOTE`: the type of segments with notes.
pub const NOTES: usize = 4;

/// Returns whether a file is a little-endian 64-bit program or library.
pub fn is_64_bit(file: &[u8]) -> bool {
    // The magic number is followed by `ELFCLASS64` (2) and `ELFDATA2LSB` (1).
    file.starts_with(b"\x7fELF\x02\x01")
}

/// Reads a little-endian number of this length; `None` if it lies beyond the end.
pub fn number(file: &[u8], at: usize, length: usize) -> Option<usize> {
    let bytes = file.get(at..at.checked_add(length)?)?;
    Some(bytes.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

/// Returns the type of each segment and its place in the file; `None` if the file has another format, or is
/// cut short.
pub fn segments(file: &[u8]) -> Option<Vec<(usize, Range<usize>)>> {
    if !is_64_bit(file) {
        return None;
    }
    let header = Header::parse(file).ok()?;
    let segments = header.program_headers(LittleEndian, file).ok()?.iter().map(|segment| {
        let (from, length) = segment.file_range(LittleEndian);
        Some((segment.p_type(LittleEndian).0 as usize, from as usize..from.checked_add(length)? as usize))
    });
    segments.collect()
}

/// Returns the parts of a file that have code, or none if the file has another format.
///
/// An executable segment can also have constants, so sections are preferred. Only the tables are read, and
/// the offset of the file stays as it is.
pub fn code_ranges(file: &File) -> Vec<Range<u64>> {
    let Some(header) = table::<Header>(file, 0, 1).pop().filter(|header| is_64_bit(pod::bytes_of(header)))
    else {
        return Vec::new();
    };

    let sections: Vec<SectionHeader64<LittleEndian>> =
        table(file, header.e_shoff(LittleEndian), header.e_shnum(LittleEndian));
    let sections = sections.iter().filter(|section| section.sh_flags(LittleEndian).contains(SHF_EXECINSTR));
    let code: Vec<Range<u64>> =
        sections.filter_map(|section| section.file_range(LittleEndian)).map(range).collect();
    if !code.is_empty() {
        return code;
    }

    let segments: Vec<ProgramHeader64<LittleEndian>> =
        table(file, header.e_phoff(LittleEndian), header.e_phnum(LittleEndian));
    let segments = segments.iter().filter(|segment| segment.p_flags(LittleEndian).contains(PF_X));
    segments.map(|segment| range(segment.file_range(LittleEndian))).collect()
}

fn range((offset, size): (u64, u64)) -> Range<u64> {
    offset..offset.saturating_add(size)
}

/// Reads a table of headers. It is empty if the file ends before the table does.
fn table<T: Pod>(file: &File, offset: u64, count: u16) -> Vec<T> {
    let mut bytes = vec![0; usize::from(count) * size_of::<T>()];
    match file.read_exact_at(&mut bytes, offset) {
        Ok(()) => pod::slice_from_all_bytes(&bytes).map_or_else(|()| Vec::new(), <[T]>::to_vec),
        Err(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn code_of(content: &[u8]) -> Vec<Range<u64>> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        code_ranges(&file)
    }

    #[test]
    fn the_segments_have_the_code_of_a_program_without_sections() {
        let program = std::fs::read("/bin/ls").unwrap();
        let sections = code_of(&program);
        // The table of the sections is the last part of the file.
        let segments = code_of(&program[..program.len() - 1]);

        assert!(!segments.is_empty() && segments.len() < sections.len(), "{segments:?} {sections:?}");
        for section in sections {
            assert!(segments.iter().any(|it| it.start <= section.start && section.end <= it.end));
        }
    }

    #[test]
    fn other_files_have_no_code() {
        for content in [&b""[..], b"\x7fELF\x02\x01", &[0xff; 4096]] {
            assert_eq!(code_of(content), []);
        }
    }
}
