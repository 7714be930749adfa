//! The vDSO, the library that the kernel maps into every process: finding it and its functions.
//!
//! The vDSO is an ELF shared library. This module finds it in `/proc/PID/maps`, copies it out of the process,
//! and looks up functions in its dynamic symbol table. The caller wants to overwrite the beginning of a
//! function with a jump, so the module also checks that there is room for the jump.

use super::error::ClockError;
use super::{memory, processor};
use object::LittleEndian;
use object::read::elf::{FileHeader, SectionHeader, Sym};
use std::fs;
use std::ops::Range;

/// A copy of the vDSO of one process: the library by which it reads clocks, and which the kernel maps into
/// its memory.
pub struct Vdso {
    /// The address of the vDSO in that process.
    pub base: u64,
    /// Its bytes.
    image: Vec<u8>,
}

/// Compilers align functions to multiples of this, so no other function begins in the bytes before the next
/// multiple.
const ALIGNMENT: usize = 16;

/// A function, by its offsets in the image.
struct Symbol {
    offset: usize,
    size: usize,
    /// The section that contains it.
    section: Range<usize>,
}

impl Vdso {
    /// Copies the vDSO from the memory of the process `pid`.
    ///
    /// # Errors
    /// If the process has ended, has no vDSO, or is not a 64-bit program.
    pub fn of(pid: i32) -> Result<Vdso, ClockError> {
        // Read the list of mappings again if the vDSO is missing. The kernel returns the list page by page,
        // so it is incomplete if the process is killed meanwhile. The second read then finds an empty list,
        // and reports that the process has ended.
        let mut line = line_in_maps(pid)?;
        if line.is_none() {
            line = line_in_maps(pid)?;
        }
        let Some(range) = line.as_deref().and_then(range) else {
            return Err(ClockError::UnexpectedCode { pid, why: "the process has no vDSO".to_owned() });
        };

        let mut image = vec![0; usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(0)];
        memory::read(pid, range.start, &mut image).map_err(ClockError::system(pid, "read its vDSO"))?;
        if !crate::elf::is_64_bit(&image) {
            let why = "the vDSO is not a 64-bit library, as only 64-bit programs have".to_owned();
            return Err(ClockError::UnexpectedCode { pid, why });
        }
        Ok(Vdso { base: range.start, image })
    }

    /// Returns the address range of the vDSO in the process.
    pub fn address_range(&self) -> Range<u64> {
        self.base..self.base + self.image.len() as u64
    }

    /// Returns the address at which the function `name` can be replaced by `N` bytes, and the bytes that are
    /// there now: at its beginning or, if all that it does is to jump to another function (as on Ubuntu
    /// 22.04), at the beginning of that one. `None` if there is no such function.
    ///
    /// # Errors
    /// The reason, if there is no room for so many bytes.
    pub fn entry<const N: usize>(&self, name: &str) -> Result<Option<(u64, [u8; N])>, String> {
        let Some(symbol) = self.symbol(name) else { return Ok(None) };
        let offset = if symbol.size >= N { symbol.offset } else { self.continuation::<N>(name, &symbol)? };
        let code = self.image.get(offset..).and_then(|code| code.first_chunk::<N>());
        let code = code.ok_or_else(|| format!("{name} lies outside of the vDSO"))?;
        Ok(Some((self.base + offset as u64, *code)))
    }

    /// Returns where a function that is too short for `N` bytes continues.
    fn continuation<const N: usize>(&self, name: &str, symbol: &Symbol) -> Result<usize, String> {
        let Symbol { offset, size, section } = symbol;
        let code = offset.checked_add(*size).and_then(|end| self.image.get(*offset..end));
        let target = code.and_then(|code| processor::continuation(*offset, code)).ok_or_else(|| {
            format!("{name} has {size} bytes, {N} would have to be replaced, and it is not a jump to another function")
        })?;
        // No symbol gives the size of the target. But an aligned function has at least `ALIGNMENT` bytes
        // before the next one begins.
        let fits = const { N <= ALIGNMENT } && target.is_multiple_of(ALIGNMENT);
        if fits && section.contains(&target) && section.contains(&(target + N - 1)) {
            return Ok(target);
        }
        Err(format!(
            "{name} jumps to offset {target:#x}, where no function with room for {N} bytes is known to begin"
        ))
    }

    /// Returns the first address at which the vDSO contains this instruction; `None` if it does not contain
    /// it.
    pub fn find(&self, instruction: &[u8]) -> Option<u64> {
        // On ARM64, instructions are aligned to their length; on x86-64 they can begin anywhere.
        let alignment = if cfg!(target_arch = "aarch64") { instruction.len() } else { 1 };
        let mut places = self.image.windows(instruction.len()).enumerate().step_by(alignment);
        places.find(|(_, window)| *window == instruction).map(|(offset, _)| self.base + offset as u64)
    }

    /// Finds a function by its name. The kernel's image of the vDSO always has its section headers.
    fn symbol(&self, name: &str) -> Option<Symbol> {
        let image = &self.image[..];
        let sections = crate::elf::Header::parse(image).ok()?.sections(LittleEndian, image).ok()?;
        let symbols = sections.symbols(LittleEndian, image, object::elf::SHT_DYNSYM).ok()?;
        let (index, symbol) = symbols
            .enumerate()
            .find(|(_, symbol)| symbols.symbol_name(LittleEndian, symbol) == Ok(name.as_bytes()))?;

        let section = sections.section(symbols.symbol_section(LittleEndian, symbol, index).ok()??).ok()?;
        let (begin, length) = section.file_range(LittleEndian)?;
        Some(Symbol {
            offset: symbol.st_value(LittleEndian) as usize,
            size: symbol.st_size(LittleEndian) as usize,
            section: begin as usize..begin.checked_add(length)? as usize,
        })
    }
}

/// Returns the line of `/proc/PID/maps` that lists the vDSO.
fn line_in_maps(pid: i32) -> Result<Option<String>, ClockError> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps"));
    let maps = maps.map_err(|error| ClockError::Gone { pid, why: error.to_string() })?;
    if maps.is_empty() {
        return Err(ClockError::Gone { pid, why: "it has no memory any more".to_owned() });
    }
    Ok(maps.lines().find(|line| line.ends_with("[vdso]")).map(str::to_owned))
}

/// Parses the address range at the beginning of a line of `/proc/PID/maps`.
fn range(line: &str) -> Option<Range<u64>> {
    let (from, to) = line.split_once(' ')?.0.split_once('-')?;
    Some(u64::from_str_radix(from, 16).ok()?..u64::from_str_radix(to, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use super::super::processor::{FUNCTIONS, JUMP, SYSTEM_CALL};
    use super::*;

    /// Offset and size of the code in test images.
    const TEXT: Range<usize> = 0x400..0x800;
    const NAME: &str = FUNCTIONS[0];

    fn own() -> Vdso {
        Vdso::of(i32::try_from(std::process::id()).unwrap()).unwrap()
    }

    /// Returns an image with one function of this code at this offset, as a kernel's compiler could have made
    /// it.
    fn image(offset: usize, code: &[u8]) -> Vdso {
        const HEADERS: usize = 0x100;
        const SYMBOLS: usize = 0x240;
        const NAMES: usize = 0x300;
        const SYMBOL: usize = size_of::<object::elf::Sym64<LittleEndian>>();
        let mut image = vec![0x90; 0x1000];
        let mut put = |at: usize, bytes: &[u8]| image[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, &[0; TEXT.start]);
        put(0, b"\x7fELF\x02\x01\x01");
        put(40, &(HEADERS as u64).to_le_bytes());
        put(58, &64u16.to_le_bytes());
        put(60, &4u16.to_le_bytes());
        put(62, &2u16.to_le_bytes());
        // The null section, the symbols, their names, the code.
        let sections = [
            (0u32, 0, 0, 0u32),
            (11, SYMBOLS, 2 * SYMBOL, 2),
            (3, NAMES, 64, 0),
            (1, TEXT.start, TEXT.len(), 0),
        ];
        for (index, (kind, begin, length, link)) in sections.into_iter().enumerate() {
            let header = HEADERS + index * 64;
            put(header + 4, &kind.to_le_bytes());
            put(header + 24, &(begin as u64).to_le_bytes());
            put(header + 32, &(length as u64).to_le_bytes());
            put(header + 40, &link.to_le_bytes());
        }
        put(NAMES + 1, NAME.as_bytes());
        let symbol = SYMBOLS + SYMBOL;
        put(symbol, &1u32.to_le_bytes());
        put(symbol + 6, &3u16.to_le_bytes());
        put(symbol + 8, &(offset as u64).to_le_bytes());
        put(symbol + 16, &(code.len() as u64).to_le_bytes());
        put(offset, code);
        Vdso { base: 0x7000, image }
    }

    fn entry(offset: usize, code: &[u8]) -> Result<u64, String> {
        image(offset, code).entry::<JUMP>(NAME).map(|entry| entry.unwrap().0 - 0x7000)
    }

    #[test]
    fn the_functions_that_read_clocks_are_found() {
        let vdso = own();
        for name in FUNCTIONS {
            let (address, code) = vdso.entry::<JUMP>(name).unwrap().unwrap();
            assert!(address > vdso.base && code != [0; JUMP], "{name}");
        }
        assert_eq!(vdso.entry::<JUMP>(&NAME[..NAME.len() - 1]), Ok(None));
        assert!(vdso.find(&SYSTEM_CALL).is_some(), "it falls back on a system call");
    }

    #[test]
    fn a_long_function_is_replaced_at_its_beginning() {
        let long = [0x55; JUMP + 3];
        assert_eq!(entry(0x430, &long), Ok(0x430));
        assert_eq!(entry(0x434, &long[..JUMP]), Ok(0x434));
    }

    #[cfg(target_arch = "x86_64")]
    #[test]
    fn a_function_that_is_only_a_jump_is_replaced_where_it_leads() {
        // Ubuntu 22.04: __vdso_clock_gettime is the five bytes of `jmp`.
        assert_eq!(entry(0x610, &[0xe9, 0xeb, 0xfd, 0xff, 0xff]), Ok(0x400));
        assert_eq!(entry(0x410, &[0xe9, 0x1b, 0x01, 0x00, 0x00]), Ok(0x530));
        // The same with `endbr64` before it, and a short one.
        assert_eq!(entry(0x410, &[0xf3, 0x0f, 0x1e, 0xfa, 0xe9, 0x17, 0x01, 0x00, 0x00]), Ok(0x530));
        assert_eq!(entry(0x410, &[0xeb, 0x0e]), Ok(0x420));
        assert_eq!(entry(0x420, &[0xeb, 0xde]), Ok(0x400));
    }

    #[cfg(target_arch = "x86_64")]
    #[test]
    fn a_function_without_room_is_refused_with_the_reason() {
        // mov eax, 228; syscall; ret
        let short = [0xb8, 0xe4, 0, 0, 0, 0x0f, 0x05, 0xc3];
        let why = entry(0x410, &short).unwrap_err();
        assert!(why.contains("has 8 bytes") && why.contains("12 would"), "{why}");
        // A call returns, and a conditional jump may not be taken.
        assert!(entry(0x410, &[0xe8, 0x1b, 0x01, 0x00, 0x00]).is_err());
        assert!(entry(0x410, &[0x74, 0x0e]).is_err());
        // Jumps into the middle of a function, before and after the code, and to its last bytes.
        for distance in [0x11c_i32, -0x415, 0x800, i32::MAX, i32::MIN, 0x3eb - 8] {
            let jump = [&[0xe9][..], &distance.to_le_bytes()].concat();
            let why = entry(0x410, &jump).unwrap_err();
            assert!(why.contains("jump"), "{distance}: {why}");
        }
        assert!(entry(0x410, &[]).is_err(), "a function without a size");
    }

    #[test]
    fn a_damaged_image_has_no_functions_and_no_panic() {
        let made_up = image(0x410, &[0xe9, 0x1b, 0x01, 0x00, 0x00]);
        for (good, name) in [(own(), FUNCTIONS[FUNCTIONS.len() - 1]), (made_up, NAME)] {
            for at in (0..64).chain(0x100..0x270) {
                for byte in [0, 0x7f, 0xff] {
                    let mut image = good.image.clone();
                    image[at] = byte;
                    let _found_or_not = Vdso { base: 0, image }.entry::<JUMP>(name);
                }
            }
            for length in (0..good.image.len()).step_by(97) {
                let image = good.image[..length].to_vec();
                let _found_or_not = Vdso { base: 0, image }.entry::<JUMP>(name);
            }
        }
    }
}
