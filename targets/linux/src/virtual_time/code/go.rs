//! Reads the `pclntab` of a Go program, which maps addresses to functions, files and lines. Even stripped
//! programs have it, because Go's runtime needs it.
//!
//! The table has a header, a sorted list of function addresses, a record for each function, and pools of
//! names and of *pc-value tables*. A pc-value table gives a number, such as the line, for each range of the
//! code of a function. The layout has changed several times; the magic number in the first word tells the
//! version.

use super::{Elf, section};
use crate::elf::number;
use gimli::{EndianSlice, LittleEndian, Reader};
use std::ffi::CStr;
use std::ops::Range;

/// The first words of the formats since Go 1.2, 1.16, 1.18 and 1.20.
const SINCE_2: usize = 0xffff_fffb;
const SINCE_16: usize = 0xffff_fffa;
const SINCE_18: usize = 0xffff_fff0;
const SINCE_20: usize = 0xffff_fff1;

/// The offsets of `pcfile`, `pcln` and `cuOffset` in the record of a function (Go's `_func`), counted from
/// the end of its first field, the address.
const FILES: usize = 16;
const LINES: usize = 20;
const UNIT: usize = 28;

/// The offsets of the table's parts in the file.
#[derive(Debug)]
pub struct Table {
    /// The number of functions.
    count: usize,
    /// The size in bytes of an address in the list: 8, or 4 since Go 1.18.
    width: usize,
    /// The address to which the addresses in the list are relative.
    base: u64,
    /// The list of the address and the record offset of each function.
    list: usize,
    functions: usize,
    names: usize,
    /// The numbers of files, which each unit of compilation has for itself if it `has_units`.
    units: usize,
    has_units: bool,
    files: usize,
    /// The pc-value tables.
    values: usize,
}

fn text(file: &[u8], at: usize) -> Option<&str> {
    CStr::from_bytes_until_nul(file.get(at..)?).ok()?.to_str().ok()
}

/// Reads a number that is an offset or a count, and so must be below the length of the file.
fn bounded(file: &[u8], at: usize, width: usize) -> Option<usize> {
    number(file, at, width).filter(|number| *number < file.len())
}

/// Returns whether the padding between functions ends just before this offset of the code.
fn follows_padding(code: &[u8], offset: usize) -> bool {
    const PADDING: u8 = 0xcc;
    let Some(before) = offset.checked_sub(1) else { return false };
    matches!(code.get(before..), Some([PADDING, first, ..]) if *first != PADDING)
}

impl Table {
    /// Finds the table of a file. `code` is the address of its section with code.
    pub fn find(elf: &Elf<'_>, code: u64) -> Option<Table> {
        if let Some((_, place)) =
            section(elf, ".gopclntab").or_else(|| section(elf, ".data.rel.ro.gopclntab"))
        {
            return Table::at(elf, place.start, code);
        }
        // The linker of C puts it among other data.
        section(elf, ".noptrdata")?;
        section(elf, ".data.rel.ro")?.1.step_by(8).find_map(|begin| Table::at(elf, begin, code))
    }

    fn at(elf: &Elf<'_>, begin: usize, code: u64) -> Option<Table> {
        let file = elf.data();
        // The first word is followed by two zeros, the smallest size of an instruction, and the size of a
        // pointer.
        if !file.get(begin + 4..)?.starts_with(&[0, 0, 1, 8]) {
            return None;
        }
        let header = begin + 8;
        let count = bounded(file, header, 8)?;

        let (first, width, base) = match number(file, begin, 4)? {
            SINCE_2 => {
                let list = begin + 16;
                let units = begin + number(file, begin + 24 + 16 * count, 4)?;
                let [functions, names, files, values] = [begin; 4];
                return Some(Table {
                    count,
                    width: 8,
                    base: 0,
                    list,
                    functions,
                    names,
                    units,
                    has_units: false,
                    files,
                    values,
                });
            }
            SINCE_16 => (2, 8, 0),
            SINCE_18 | SINCE_20 => (3, 4, number(file, header + 16, 8)? as u64),
            _ => return None,
        };

        // From its word `first` on, the header has the offsets of the parts.
        let mut parts = [0; 5];
        for (index, part) in parts.iter_mut().enumerate() {
            *part = begin + bounded(file, header + 8 * (first + index), 8)?;
        }
        let [names, units, files, values, list] = parts;
        let table =
            Table { count, width, base, list, functions: list, names, units, has_units: true, files, values };
        if width == 4 && base == 0 { table.with_base(elf, code) } else { Some(table) }
    }

    /// Finds the base if the header lacks it. Some code in C may come first. At the right base, padding
    /// precedes most functions.
    fn with_base(self, elf: &Elf<'_>, code: u64) -> Option<Table> {
        const SAMPLES: usize = 200;
        let bytes = &elf.data()[section(elf, ".text")?.1];
        let entries: Vec<_> = (1..=SAMPLES).filter_map(|index| self.entry(elf.data(), index)).collect();
        for shift in (0..bytes.len()).step_by(16) {
            let padded = entries
                .iter()
                .filter(|(addresses, _)| follows_padding(bytes, shift + addresses.start as usize));
            if padded.count() > SAMPLES * 4 / 5 {
                return Some(Table { base: code + shift as u64, ..self });
            }
        }
        None
    }

    /// Returns the addresses of a function, and the offset of its fields.
    fn entry(&self, file: &[u8], index: usize) -> Option<(Range<u64>, usize)> {
        // Each entry has an address and an offset. A function ends at the address of the next entry.
        let at = self.list + 2 * index * self.width;
        let start = self.base.checked_add(number(file, at, self.width)? as u64)?;
        let end = self.base.checked_add(number(file, at + 2 * self.width, self.width)? as u64)?;
        let offset = bounded(file, at + self.width, self.width)?;
        Some((start..end, self.functions + offset + self.width))
    }

    pub fn functions<'f>(&self, file: &'f [u8]) -> Vec<(Range<u64>, &'f str)> {
        let entries = (0..self.count).map_while(|index| self.entry(file, index));
        entries
            .filter_map(|(addresses, fields)| {
                let name = text(file, self.names + number(file, fields, 4)?)?;
                Some((addresses, name))
            })
            .collect()
    }

    /// Returns the file and the line of an address.
    pub fn line(&self, file: &[u8], address: u64) -> Option<(String, u32)> {
        let mut all = (0..self.count).map_while(|index| self.entry(file, index));
        let (addresses, fields) = all.find(|(addresses, _)| addresses.contains(&address))?;
        let distance = address - addresses.start;

        let file_in_unit = self.value(file, fields + FILES, distance)? as usize;
        let unit = if self.has_units { number(file, fields + UNIT, 4)? } else { 0 };
        let name = text(file, self.files + number(file, self.units + 4 * (unit + file_in_unit), 4)?)?;
        Some((name.to_owned(), self.value(file, fields + LINES, distance)?))
    }

    /// Returns the value that the list named by a `field` has at this distance from the start of its
    /// function.
    fn value(&self, file: &[u8], field: usize, distance: u64) -> Option<u32> {
        let changes = file.get(self.values + number(file, field, 4)?..)?;
        value_at(changes, distance)
    }
}

/// Decodes a pc-value table up to `distance` bytes into its function. The table has pairs of varints: a
/// change of the value, and the length of the code for which the new value holds. The value starts at -1.
fn value_at(changes: &[u8], mut distance: u64) -> Option<u32> {
    let mut changes = EndianSlice::new(changes, LittleEndian);
    let mut value = u32::MAX;
    loop {
        let change = changes.read_uleb128().ok()? as u32;
        // The change is zigzag-encoded: its lowest bit is the sign.
        value = value.wrapping_add((change >> 1) ^ (change & 1).wrapping_neg());
        let Some(rest) = distance.checked_sub(changes.read_uleb128().ok()?) else { return Some(value) };
        distance = rest;
    }
}
