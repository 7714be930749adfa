//! This program as it is in a virtual machine: only what Linux loads. Builds of the same sources in other directories differ in
//! the rest, and an unoptimised one is less than half as large without it.

use crate::image::programs;
use cluster::HarnessError;
use linux::elf;
use std::fs;
use std::path::Path;

/// The type of the note with the build's id.
const BUILD_ID: usize = 3;

/// Reads a program without its debug information and the id of the build, which depends on it.
///
/// # Errors
/// If it cannot be read.
pub fn read(program: &Path) -> Result<Vec<u8>, HarnessError> {
    let content = fs::read(program).map_err(|error| programs::copy_error(program, error))?;
    Ok(loaded_part(&content).unwrap_or(content))
}

/// Returns what Linux loads of a program for 64-bit processors; `None` if it has another format (elf(5)).
fn loaded_part(program: &[u8]) -> Option<Vec<u8>> {
    let segments = elf::segments(program)?;
    let mut loaded = program.get(..segments.iter().map(|(_, place)| place.end).max()?)?.to_vec();
    let mut notes = segments.into_iter().filter(|(kind, _)| *kind == elf::NOTES);
    notes.try_for_each(|(_, place)| remove_build_id(loaded.get_mut(place)?))?;
    // There are no more sections: where their table is, how many it has, and which one has their names.
    for field in [40..48, 60..64] {
        loaded.get_mut(field)?.fill(0);
    }
    Some(loaded)
}

/// Overwrites the id of the build with zeros.
fn remove_build_id(mut notes: &mut [u8]) -> Option<()> {
    while !notes.is_empty() {
        let (name, length) = (elf::number(notes, 0, 4)?, elf::number(notes, 4, 4)?);
        let is_id = elf::number(notes, 8, 4)? == BUILD_ID;
        let (_, rest) = notes.split_at_mut_checked(12 + name.next_multiple_of(4))?;
        let (content, rest) = rest.split_at_mut_checked(length.next_multiple_of(4))?;
        if is_id {
            content.fill(0);
        }
        notes = rest;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;
    use tempfile::TempDir;

    #[test]
    fn builds_in_different_directories_are_the_same_program() {
        let folder = TempDir::new().unwrap();
        let programs = ["a", "longer"].map(|name| {
            let directory = folder.path().join(name);
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("kv.rs"), "fn main() { println!(\"started\"); }").unwrap();
            let compile = ["-g", "-C", "link-arg=-Wl,--build-id", "kv.rs"];
            let compiled = Command::new("rustc").args(compile).current_dir(&directory).status().unwrap();
            assert!(compiled.success());
            directory.join("kv")
        });
        let [first, second] = [0, 1].map(|build| read(&programs[build]).unwrap());
        assert!(fs::read(&programs[0]).unwrap() != fs::read(&programs[1]).unwrap());
        assert!(first == second, "{} and {} bytes", first.len(), second.len());
        let copy = folder.path().join("copy");
        fs::write(&copy, first).unwrap();
        fs::set_permissions(&copy, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(Command::new(&copy).output().unwrap().stdout, b"started\n");
    }

    #[test]
    fn damaged_programs_are_recognised() {
        let mut header = b"\x7fELF\x02\x01".to_vec();
        header.resize(64, 0xff);
        assert!((0..=64).all(|length| loaded_part(&header[..length]).is_none()));
    }
}
