//! The functions of programs and libraries, also of stripped ones: their addresses, names, lines and frames.
//!
//! An [`Image`] merges three sources: the table of a Go program, the ELF symbols, and `.eh_frame`. A function
//! without a symbol is named `FILE-LENGTH-DIGEST`. The *digest* is a hash of its instructions without the
//! addresses in them, so the name survives a rebuild that only moves the function.

mod frames;
mod go;
mod names;
mod owners;

pub use frames::Frame;

use frames::Frames;
use gimli::{EndianSlice, LittleEndian};
use iced_x86::{Decoder, Instruction, OpKind};
use memmap2::Mmap;
use object::read::elf::ElfFile64;
use object::{Object, ObjectSection, ObjectSymbol, SymbolKind};
use owners::Owners;
use std::cell::OnceCell;
use std::fs::File;
use std::ops::Range;

type Elf<'d> = ElfFile64<'d, object::LittleEndian>;

/// Larger numbers in instructions may be addresses, which change with each build.
const LARGEST_CONSTANT: u64 = 0xffff;

/// A program or a shared library.
#[derive(Debug)]
pub struct Image {
    /// The name of its file, without the version of a library.
    pub name: String,
    /// Ascending by their addresses.
    pub functions: Vec<Function>,
    data: Mmap,
    /// The address of any of its code, minus the offset of that code in the file.
    pub shift: u64,
    go: Option<go::Table>,
    frames: Frames,
}

#[derive(Debug)]
pub struct Function {
    pub addresses: Range<u64>,
    pub origin: Origin,
    /// Empty if the file is stripped.
    symbol: Box<str>,
    name: OnceCell<String>,
}

/// Where the code of a function comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The program itself, as opposed to its dependencies.
    Own,
    Library,
    /// The runtime of a language. It is a place only for a fault that names it.
    Runtime,
}

/// Returns the address of a section, and its place in the file.
fn section(elf: &Elf<'_>, name: &str) -> Option<(u64, Range<usize>)> {
    let section = elf.section_by_name(name)?;
    let offset = section.file_range()?.0 as usize;
    let length = section.data().ok()?.len();
    if length > 0 { Some((section.address(), offset..offset + length)) } else { None }
}

/// Returns a number in an instruction, or 0 if it may be an address.
fn constant(number: u64) -> u64 {
    if (number as i64).unsigned_abs() <= LARGEST_CONSTANT { number } else { 0 }
}

/// Returns what an operand contributes to the digest of a function.
fn operand(instruction: &Instruction, index: u32) -> u64 {
    match instruction.op_kind(index) {
        OpKind::Register => instruction.op_register(index) as u64,
        OpKind::Memory if !instruction.is_ip_rel_memory_operand() => {
            constant(instruction.memory_displacement64())
        }
        _ => instruction.try_immediate(index).map_or(0, constant),
    }
}

/// Adds a word to a digest.
fn mix(digest: u64, word: u64) -> u64 {
    (digest.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95)
}

/// Returns the name and the location of each function of a program, for the fuzzer.
pub fn list_functions(file: &File) -> Vec<(String, String)> {
    let Some(image) = Image::read(file, "", "") else { return Vec::new() };
    image
        .functions
        .iter()
        .enumerate()
        .map(|(number, function)| {
            (image.name_of(number).to_owned(), image.location(function.addresses.start))
        })
        .collect()
}

impl Image {
    /// Reads the file with this path, which the program with the path `program` has mapped. `None` if it
    /// lists no code.
    #[expect(unsafe_code, reason = "mmap(2): programs can have gigabytes of debugging information")]
    pub fn read(file: &File, path: &str, program: &str) -> Option<Image> {
        // SAFETY: a running process has mapped the same file, and could not bear a change either.
        let data = unsafe { Mmap::map(file) }.ok()?;
        let elf = Elf::parse(&data).ok()?;
        let (begin, text) = section(&elf, ".text")?;
        let code = begin..begin.checked_add(text.len() as u64)?;
        let go = go::Table::find(&elf, begin);
        let frames = Frames::read(&elf);

        // Of several entries for one address, the first has the best name.
        let mut all = go.as_ref().map_or(Vec::new(), |table| table.functions(&data));
        for symbol in elf.symbols().chain(elf.dynamic_symbols()) {
            if symbol.kind() == SymbolKind::Text
                && let Some(end) = symbol.address().checked_add(symbol.size())
                && let Ok(name) = symbol.name()
            {
                all.push((symbol.address()..end, name));
            }
        }
        all.extend(frames.functions().map(|addresses| (addresses, "")));
        all.retain(|(range, _)| {
            code.start <= range.start && range.start < range.end && range.end <= code.end
        });
        all.sort_by_key(|(addresses, _)| addresses.start);
        all.dedup_by(|(later, _), (earlier, _)| later.start < earlier.end);

        let owners = Owners::of(&elf, path, program, go.is_some(), &all);
        let functions = all
            .into_iter()
            .map(|(addresses, symbol)| Function {
                addresses,
                origin: owners.origin(symbol),
                symbol: symbol.into(),
                name: OnceCell::new(),
            })
            .collect();
        let shift = begin.wrapping_sub(text.start as u64);
        Some(Image { name: names::of_file(path), functions, data, shift, go, frames })
    }

    /// Returns the number of the function that contains an address.
    pub fn function_at(&self, address: u64) -> Option<usize> {
        let number =
            self.functions.partition_point(|function| function.addresses.start <= address).checked_sub(1)?;
        if !self.functions[number].addresses.contains(&address) {
            return None;
        }
        Some(number)
    }

    pub fn code(&self, function: usize) -> &[u8] {
        let Range { start, end } = self.functions[function].addresses;
        &self.data[start.wrapping_sub(self.shift) as usize..][..(end - start) as usize]
    }

    /// Returns the name of a function. One without a symbol is named by its length and its code, so that its
    /// name outlasts a build.
    pub fn name_of(&self, function: usize) -> &str {
        let Function { symbol, name, .. } = &self.functions[function];
        name.get_or_init(|| match &**symbol {
            "" => {
                format!("{}-{:x}-{:04x}", self.name, self.code(function).len(), self.digest(function) as u16)
            }
            symbol if self.go.is_some() => names::of_go(symbol),
            symbol => names::of_symbol(symbol),
        })
    }

    /// Returns the functions whose name may end with `ending`. This is a cheap prefilter, because computing
    /// the names of all functions takes long.
    pub fn candidates(&self, ending: &str) -> impl Iterator<Item = usize> {
        // The name of a function without a symbol has its length as the last part but one.
        let length = ending.rsplit('-').nth(1).and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let word =
            ending.rsplit(['.', ':', '*']).next().filter(|word| names::is_literal(word)).unwrap_or_default();
        (0..self.functions.len()).filter(move |number| match &self.functions[*number] {
            Function { symbol, .. } if !symbol.is_empty() => length.is_none() && symbol.contains(word),
            Function { addresses, .. } => {
                length == Some(addresses.end - addresses.start) || ending.contains('*')
            }
        })
    }

    /// Returns the package, module or namespace of a function, or else the name of the file.
    pub fn module_of(&self, function: usize) -> &str {
        let name = self.name_of(function);
        let end = match self.go {
            Some(_) => name.find('.'),
            None => name.match_indices("::").take(2).last().map(|(end, _)| end),
        };
        end.map_or(&self.name, |end| &name[..end])
    }

    /// Returns a number that changes with the instructions of a function, but not with the addresses in them.
    pub fn digest(&self, function: usize) -> u32 {
        let mut digest = 0;
        for instruction in Decoder::new(64, self.code(function), 0) {
            digest = mix(digest, instruction.mnemonic() as u64);
            for index in 0..instruction.op_count() {
                digest = mix(digest, operand(&instruction, index));
            }
        }
        (digest >> 32) as u32
    }

    /// Returns the file and the line of an address, or else the address as `addr2line` takes it for a build
    /// with symbols.
    pub fn location(&self, address: u64) -> String {
        let of_go = self.go.as_ref().and_then(|table| table.line(&self.data, address));
        match of_go.or_else(|| self.line_in_dwarf(address)) {
            // The directory of the build would make histories differ.
            Some((file, line)) => format!("{}:{line}", file.rsplit('/').next().unwrap_or_default()),
            None => format!("{}+{address:#x}", self.name),
        }
    }

    fn line_in_dwarf(&self, address: u64) -> Option<(String, u32)> {
        let elf = Elf::parse(&self.data).ok()?;
        let dwarf = gimli::Dwarf::load(|id| {
            let bytes = section(&elf, id.name()).map_or(&[][..], |(_, place)| &self.data[place]);
            Ok::<_, ()>(EndianSlice::new(bytes, LittleEndian))
        });
        let context = addr2line::Context::from_dwarf(dwarf.ok()?).ok()?;

        // The others are inlined into the last one.
        let mut frames = context.find_frames(address).skip_all_loads().ok()?;
        let location = std::iter::from_fn(|| frames.next().ok()?).last()?.location?;
        Some((location.file?.to_owned(), location.line?))
    }

    /// Returns the frame of the caller. `address` is that of the frame's instruction in this file, and `word`
    /// reads the stack.
    pub fn caller(&self, address: u64, frame: Frame, word: impl FnMut(u64) -> Option<u64>) -> Option<Frame> {
        self.frames.caller(&self.data, address, frame, word)
    }
}

#[cfg(test)]
mod tests;
