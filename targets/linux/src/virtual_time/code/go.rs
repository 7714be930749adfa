//! The table in which each program in Go lists its functions and lines, because its runtime needs them.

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

/// The offsets of some fields of a function, from the end of its address.
const FILES: usize = 16;
const LINES: usize = 20;
const UNIT: usize = 28;

/// The offsets of the table's parts in the file.
#[derive(Debug)]
pub struct Table {
    count: usize,
    /// The length of an address, and the address from which these count.
    width: usize,
    base: u64,
    list: usize,
    functions: usize,
    names: usize,
    /// The numbers of files, which each unit of compilation has for itself if it `has_units`.
    units: usize,
    has_units: bool,
    files: usize,
    values: usize,
}

fn text(file: &[u8], at: usize) -> Option<&str> {
    CStr::from_bytes_until_nul(file.get(at..)?).ok()?.to_str().ok()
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
        file.get(begin + 4..)?.starts_with(&[0, 0, 1, 8]).then_some(())?;
        let word = |place: usize| number(file, begin + 8 + 8 * place, 8);
        let small = |place| word(place).filter(|it| *it < file.len());
        let count = small(0)?;
        let part = |place| Some(begin + small(place)?);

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
            SINCE_18 | SINCE_20 => (3, 4, word(2)? as u64),
            _ => return None,
        };
        let names = part(first)?;
        let units = part(first + 1)?;
        let files = part(first + 2)?;
        let values = part(first + 3)?;
        let list = part(first + 4)?;
        let table =
            Table { count, width, base, list, functions: list, names, units, has_units: true, files, values };
        if width == 4 && base == 0 { table.with_base(elf, code) } else { Some(table) }
    }

    /// Finds the base if the header lacks it. Some code in C may come first. At the right base, padding
    /// precedes most functions.
    fn with_base(self, elf: &Elf<'_>, code: u64) -> Option<Table> {
        const SAMPLES: usize = 200;
        let bytes = &elf.data()[section(elf, ".text")?.1];
        let entries: Vec<_> = (1..=SAMPLES).filter_map(|it| self.entry(elf.data(), it)).collect();
        let fits = |shift: &usize| {
            let at = |address: u64| bytes.get((shift + address as usize).checked_sub(1)?..);
            entries
                .iter()
                .filter(|(it, _)| matches!(at(it.start), Some([0xcc, first, ..]) if *first != 0xcc))
                .count()
                > SAMPLES * 4 / 5
        };
        Some(Table { base: code + (0..bytes.len()).step_by(16).find(fits)? as u64, ..self })
    }

    /// Returns the addresses of a function, and the offset of its fields.
    fn entry(&self, file: &[u8], index: usize) -> Option<(Range<u64>, usize)> {
        let word = |place: usize| number(file, self.list + (2 * index + place) * self.width, self.width);
        let address = |place| self.base.checked_add(word(place)? as u64);
        Some((address(0)?..address(2)?, self.functions + word(1).filter(|it| *it < file.len())? + self.width))
    }

    pub fn functions<'f>(&self, file: &'f [u8]) -> Vec<(Range<u64>, &'f str)> {
        let named =
            |(addresses, fields)| Some((addresses, text(file, self.names + number(file, fields, 4)?)?));
        (0..self.count).map_while(|index| self.entry(file, index)).filter_map(named).collect()
    }

    /// Returns the file and the line of an address.
    pub fn line(&self, file: &[u8], address: u64) -> Option<(String, u32)> {
        let mut all = (0..self.count).map_while(|index| self.entry(file, index));
        let (addresses, fields) = all.find(|(addresses, _)| addresses.contains(&address))?;
        let field = |offset: usize| number(file, fields + offset, 4);
        let value = |offset| value_at(file.get(self.values + field(offset)?..)?, address - addresses.start);

        let index = value(FILES)? as usize + if self.has_units { field(UNIT)? } else { 0 };
        Some((text(file, self.files + number(file, self.units + 4 * index, 4)?)?.to_owned(), value(LINES)?))
    }
}

/// Reads a list of changes of a value, each with the length of the code for which the new value holds.
fn value_at(changes: &[u8], mut distance: u64) -> Option<u32> {
    let mut changes = EndianSlice::new(changes, LittleEndian);
    let mut value = u32::MAX;
    loop {
        let change = changes.read_uleb128().ok()? as u32;
        value = value.wrapping_add((change >> 1) ^ (change & 1).wrapping_neg());
        let Some(rest) = distance.checked_sub(changes.read_uleb128().ok()?) else { return Some(value) };
        distance = rest;
    }
}
