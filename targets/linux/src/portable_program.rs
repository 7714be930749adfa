//! A program with all that it needs to run among the libraries of another Linux system, or without any.
//!
//! A dynamically linked program brings its loader and its libraries in a folder. Its copy names that folder
//! itself. A wrapper around the loader would change `/proc/self/exe`, and the programs under test would
//! inherit `LD_LIBRARY_PATH`.

use crate::elf::{self, number};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// The folder with the libraries in containers and virtual machines.
pub const FOLDER: &str = "/.tribunal-libraries";

// The types of segments, notes and entries of the dynamic section, from elf(5).
const PT_DYNAMIC: usize = 2;
const NT_GNU_BUILD_ID: usize = 3;
const DT_STRTAB: usize = 5;
const DT_RPATH: usize = 15;
const DT_DEBUG: usize = 21;
const DT_RUNPATH: usize = 29;

/// A program and its libraries, in memory.
#[derive(Debug)]
pub struct PortableProgram {
    /// What Linux loads of the program.
    pub content: Vec<u8>,
    /// The name and the content of each library and of the loader. A static program has none.
    pub libraries: Vec<(String, Vec<u8>)>,
}

impl PortableProgram {
    /// Reads a program. One that cannot run on this machine was built for another, and gets no libraries from
    /// here.
    ///
    /// # Errors
    /// If a file cannot be read, or `ldd` is missing.
    pub fn read(program: &Path) -> io::Result<PortableProgram> {
        let content = read_loaded_part(program)?;
        let Some((_, loader)) = interpreter(&content) else {
            return Ok(PortableProgram { content, libraries: Vec::new() });
        };
        let loader = PathBuf::from(text(&content[loader]));

        let listed = Command::new("ldd").arg(program).env("LC_ALL", "C").env_remove("LD_PRELOAD").output();
        let listed =
            listed.map_err(|why| io::Error::other(format!("cannot list its libraries with ldd: {why}")))?;
        let lines = String::from_utf8_lossy(&listed.stdout);

        let mut libraries = Vec::new();
        if listed.status.success() && !lines.contains("not found") {
            for path in lines.lines().filter_map(library_in_ldd_line).chain([&*loader]) {
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                if libraries.iter().all(|(known, _)| *known != name) {
                    libraries.push((name, fs::read(path)?));
                }
            }
        }
        Ok(PortableProgram { content, libraries })
    }

    /// Returns the program for a system that has the libraries in `folder`. If that path is longer than 24
    /// bytes, the folder must lie beside the program, and have a name of at most 16 bytes.
    ///
    /// # Errors
    /// If the linker has left no place for the folder.
    pub fn linked_to(&self, folder: &str) -> io::Result<Vec<u8>> {
        if self.libraries.is_empty() {
            return Ok(self.content.clone());
        }
        relinked(self.content.clone(), folder)
            .ok_or_else(|| io::Error::other("its ELF headers have no place for the path of its libraries"))
    }

    /// Returns the absolute path and the content of each file, for a system that has the program at `path`
    /// and its libraries in [`FOLDER`].
    ///
    /// # Errors
    /// Those of [`PortableProgram::linked_to`].
    pub fn files(self, path: &str) -> io::Result<Vec<(String, Vec<u8>)>> {
        let program = (path.to_owned(), self.linked_to(FOLDER)?);
        Ok(self
            .libraries
            .into_iter()
            .map(|(name, content)| (format!("{FOLDER}/{name}"), content))
            .chain([program])
            .collect())
    }
}

/// Returns the file that a line of the output of `ldd` names, such as
/// `libc.so.6 => /lib/libc.so.6 (0x7f3c8a000000)`.
pub fn library_in_ldd_line(line: &str) -> Option<&Path> {
    let (path, _address) = line.split_once("=>").map_or(line, |(_, found)| found).trim().rsplit_once(" (")?;
    if path.starts_with('/') { Some(Path::new(path)) } else { None }
}

/// Reads a program without its debug information and the id of its build. Builds of the same sources in other
/// directories differ only in these, and an unoptimised one is less than half as large without them.
///
/// # Errors
/// If it cannot be read.
pub fn read_loaded_part(program: &Path) -> io::Result<Vec<u8>> {
    let content = fs::read(program)?;
    Ok(loaded_part(&content).unwrap_or(content))
}

/// Returns what Linux loads of a program for 64-bit processors; `None` if it has another format.
fn loaded_part(program: &[u8]) -> Option<Vec<u8>> {
    let segments = elf::segments(program)?;
    let mut loaded = program.get(..segments.iter().map(|(_, place)| place.end).max()?)?.to_vec();

    let notes = segments.into_iter().filter(|(kind, _)| *kind == elf::NOTES);
    for (_, place) in notes {
        remove_build_id(loaded.get_mut(place)?)?;
    }
    // Remove the section table from the ELF header: clear `e_shoff`, and `e_shnum` with `e_shstrndx`.
    for field in [40..48, 60..64] {
        loaded.get_mut(field)?.fill(0);
    }
    Some(loaded)
}

/// Overwrites the id of the build with zeros.
fn remove_build_id(mut notes: &mut [u8]) -> Option<()> {
    // A note has the length of its name, the length of its content and its type (4 bytes each). The name and
    // the content follow, each padded to 4 bytes.
    while !notes.is_empty() {
        let name = number(notes, 0, 4)?;
        let length = number(notes, 4, 4)?;
        let is_id = number(notes, 8, 4)? == NT_GNU_BUILD_ID;
        let (_, rest) = notes.split_at_mut_checked(12 + name.next_multiple_of(4))?;
        let (content, rest) = rest.split_at_mut_checked(length.next_multiple_of(4))?;
        if is_id {
            content.fill(0);
        }
        notes = rest;
    }
    Some(())
}

/// Returns where the header of the segment with the loader's path is, and where the path is.
fn interpreter(program: &[u8]) -> Option<(usize, Range<usize>)> {
    let mut segments = elf::segments(program)?.into_iter().enumerate();
    let (index, (_, path)) =
        segments.find(|(_, (kind, path))| *kind == elf::INTERPRETER && path.end <= program.len())?;
    // The ELF header has `e_phoff` at offset 32, and `e_phentsize` at 54.
    Some((number(program, 32, 8)? + index * number(program, 54, 2)?, path))
}

fn text(terminated: &[u8]) -> String {
    String::from_utf8_lossy(terminated).trim_end_matches('\0').to_owned()
}

/// Returns the offset of the entry with this tag in the dynamic section, which is at `dynamic`.
fn dynamic_entry(program: &[u8], dynamic: &Range<usize>, tag: usize) -> Option<usize> {
    // An entry has a tag and a value, of 8 bytes each.
    dynamic.clone().step_by(16).find(|at| number(program, *at, 8) == Some(tag))
}

/// Makes a program use the loader and the libraries in `folder`.
///
/// The kernel reads the loader's path from the file, so the new one is appended. The loader reads the search
/// path from memory, so that takes the place of the old path.
fn relinked(mut program: Vec<u8>, folder: &str) -> Option<Vec<u8>> {
    let (header, old_path) = interpreter(&program)?;
    let loader = format!("{folder}/{}\0", text(&program[old_path.clone()]).rsplit('/').next()?);
    // `$ORIGIN` needs `/proc`, which the first process of a virtual machine lacks.
    let search_paths = [format!("{folder}\0"), format!("$ORIGIN/{}\0", folder.rsplit('/').next()?)];
    let search_path = search_paths.into_iter().find(|path| path.len() <= old_path.len())?;

    let (_, dynamic) = elf::segments(&program)?.into_iter().find(|(kind, _)| *kind == PT_DYNAMIC)?;
    // Only `DT_RPATH` precedes the `LD_LIBRARY_PATH` of an image, and applies to the libraries of libraries.
    let replaced = [DT_RUNPATH, DT_RPATH, DT_DEBUG]
        .into_iter()
        .find_map(|tag| dynamic_entry(&program, &dynamic, tag))?;
    // The value of `DT_RPATH` is an offset from the string table. It is made to point at the address of the
    // old loader path, which is `p_vaddr` at offset 16 of the program header.
    let strings = number(&program, dynamic_entry(&program, &dynamic, DT_STRTAB)? + 8, 8)?;
    let from_strings = number(&program, header + 16, 8)?.wrapping_sub(strings);

    // Write the tag and the value of the dynamic entry, and `p_offset` and `p_filesz` of the loader path.
    let fields = [
        (replaced, DT_RPATH),
        (replaced + 8, from_strings),
        (header + 8, program.len()),
        (header + 32, loader.len()),
    ];
    for (at, value) in fields {
        program.get_mut(at..at + 8)?.copy_from_slice(&(value as u64).to_le_bytes());
    }
    program[old_path][..search_path.len()].copy_from_slice(search_path.as_bytes());
    program.extend(loader.as_bytes());
    Some(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_maps_only_the_libraries_that_it_has_brought() {
        let home = tempfile::Builder::new().prefix("a name with spaces").tempdir().unwrap();
        let folder = home.path().join("libraries");
        let portable = PortableProgram::read(Path::new("/bin/sed")).unwrap();
        // Linux starts no file that is open for writing, as it could be in the children of other tests.
        let install = |path: PathBuf, content: &[u8]| {
            fs::write(home.path().join("draft"), content).unwrap();
            assert!(
                Command::new("install")
                    .arg("-D")
                    .args([home.path().join("draft"), path])
                    .status()
                    .unwrap()
                    .success()
            );
        };
        install(home.path().join("sed"), &portable.linked_to(folder.to_str().unwrap()).unwrap());
        for (name, content) in &portable.libraries {
            install(folder.join(name), content);
            install(home.path().join(name), b"another system's library");
        }

        let mut sed = Command::new(home.path().join("sed"));
        let output =
            sed.args(["/\\.so/!d", "/proc/self/maps"]).env("LD_LIBRARY_PATH", home.path()).output().unwrap();
        let mapped = String::from_utf8_lossy(&output.stdout);
        assert!(
            mapped.contains("/ld-") && mapped.lines().all(|line| line.contains("/libraries/")),
            "{output:?}"
        );
    }

    #[test]
    fn damaged_headers_are_refused_without_a_panic() {
        let program = fs::read("/bin/sed").unwrap();
        let mut rng = history::Rng::new(1);
        assert!(relinked(program[..100].to_vec(), FOLDER).is_none());
        for _ in 0..200 {
            let mut damaged = program.clone();
            damaged[rng.below(800) as usize] = rng.bits() as u8;
            let relinked = loaded_part(&damaged).and_then(|loaded| relinked(loaded, FOLDER));
            assert!(relinked.is_none_or(|it| elf::is_64_bit(&it)));
        }
    }

    #[test]
    fn builds_in_different_directories_are_the_same_program() {
        let folder = tempfile::tempdir().unwrap();
        let programs = ["a", "longer"].map(|name| {
            let directory = folder.path().join(name);
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("kv.rs"), "fn main() { println!(\"started\"); }").unwrap();
            let compile = ["-g", "-C", "link-arg=-Wl,--build-id", "kv.rs"];
            let compiled = Command::new("rustc").args(compile).current_dir(&directory).status().unwrap();
            assert!(compiled.success());
            directory.join("kv")
        });
        let [first, second] = [0, 1].map(|build| read_loaded_part(&programs[build]).unwrap());
        assert!(fs::read(&programs[0]).unwrap() != fs::read(&programs[1]).unwrap());
        assert!(first == second, "{} and {} bytes", first.len(), second.len());
        let copy = folder.path().join("copy");
        fs::write(&copy, first).unwrap();
        fs::set_permissions(&copy, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        assert_eq!(Command::new(&copy).output().unwrap().stdout, b"started\n");
    }

    #[test]
    fn damaged_programs_are_recognised() {
        let mut header = b"\x7fELF\x02\x01\x01".to_vec();
        header.resize(64, 0xff);
        assert!((0..=64).all(|length| loaded_part(&header[..length]).is_none()));
    }
}
