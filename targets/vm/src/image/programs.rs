//! Copies programs into a virtual machine with what they need: libraries, or an interpreter.

use crate::image::initramfs::Initramfs;
use cluster::HarnessError;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The directory in a virtual machine for programs that the host finds in other directories than the usual
/// ones.
const OTHER_PROGRAMS: &str = "/tribunal/bin";
/// The directories in which programs are found in a virtual machine (`PATH`).
pub const SEARCH_PATH: &str = "/tribunal/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns whether a file can be executed.
pub fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Returns the executable file that a shell would run for this name in every directory; `None` if there is
/// none.
pub fn find(name: &str) -> Option<PathBuf> {
    if name.contains('/') && !name.starts_with('/') {
        return None;
    }

    // Users often lack the directories of system programs, such as /usr/sbin.
    let folders = format!("{}:{SEARCH_PATH}", std::env::var("PATH").unwrap_or_default());
    // `PATH` may contain relative paths.
    which::which_in_global(name, Some(folders)).ok()?.find(|path| path.is_absolute())
}

/// Returns the error for a file or directory of the host that cannot be copied into the virtual machine.
pub fn copy_error(file: &Path, error: io::Error) -> HarnessError {
    let is_unreadable = error.kind() == io::ErrorKind::PermissionDenied;
    let failed = HarnessError::new(format!("copy {} into the virtual machine", file.display()), error);
    if !is_unreadable {
        return failed;
    }
    failed.advise(
        "Make it readable for this user. If the system does not need it, put the definition into a directory without it.",
    )
}

/// Adds a program of the host to the image with what it needs, so that the virtual machine finds it by its
/// name.
///
/// # Errors
/// If a file cannot be read.
pub fn add(image: &mut Initramfs, program: &Path) -> Result<(), HarnessError> {
    let real = image.add_path(program).map_err(|error| copy_error(program, error))?;
    if let Some(link) = path_for_name(program) {
        image.add_link(&link, program);
    }
    add_dependencies(image, &[real])
}

/// Returns the path at which the virtual machine needs a program to find it by its name, as this host does;
/// `None` if it finds it anyway, or if this host finds another program, or none.
pub fn path_for_name(program: &Path) -> Option<PathBuf> {
    let folder = program.parent()?.to_str()?;
    let name = program.file_name()?.to_str()?;
    let is_searched = SEARCH_PATH.split(':').any(|searched| searched == folder);
    if !is_searched && find(name).as_deref() == Some(program) {
        Some(Path::new(OTHER_PROGRAMS).join(name))
    } else {
        None
    }
}

/// Adds what these programs need to the image: their shared libraries, or the interpreters of scripts.
///
/// # Errors
/// If a file cannot be read, or a library is missing on this host.
pub fn add_dependencies(image: &mut Initramfs, programs: &[PathBuf]) -> Result<(), HarnessError> {
    let mut binaries = Vec::new();
    for program in programs {
        if !image.mark_libraries_added(program) {
            continue;
        }
        if is_binary(program).map_err(|error| copy_error(program, error))? {
            binaries.push(program.clone());
        } else {
            for interpreter in interpreters(program)? {
                add(image, &interpreter)?;
            }
        }
    }
    let text = dependencies(&binaries)?;
    // A missing library is an error. The last heading in the output of `ldd` names the program that needs it.
    let mut program = "";
    for line in text.lines() {
        if line.contains("not found") {
            return Err(HarnessError::new(format!("find the libraries of {program}"), line.trim()));
        }
        program = line.strip_suffix(':').unwrap_or(program);
    }
    add_found(image, &text)
}

/// Adds the shared libraries to the image that these programs and libraries need. Those that are missing on
/// this host are left out, because large installations have parts that work only with other software.
///
/// # Errors
/// If `ldd` is missing, or a library cannot be read.
pub fn add_libraries(image: &mut Initramfs, files: &[PathBuf]) -> Result<(), HarnessError> {
    add_found(image, &dependencies(files)?)
}

/// Adds the shared libraries to the image that [`dependencies`] found.
fn add_found(image: &mut Initramfs, text: &str) -> Result<(), HarnessError> {
    let lines = text.lines().filter(|line| line.starts_with('\t'));
    let paths = lines.filter_map(linux::portable_program::library_in_ldd_line);
    let libraries: BTreeSet<&Path> = paths.filter(|path| path.exists()).collect();
    for library in libraries {
        image.add_path(library).map_err(|error| copy_error(library, error))?;
    }
    Ok(())
}

/// Returns whether a file is a program or library in machine code.
///
/// # Errors
/// If it cannot be read.
pub fn is_binary(file: &Path) -> io::Result<bool> {
    Ok(first_bytes(file)?.starts_with(b"\x7fELF"))
}

/// Returns the programs that the first line of a script names; none for other files.
///
/// # Errors
/// If it cannot be read.
pub fn interpreters(script: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let start = first_bytes(script).map_err(|error| copy_error(script, error))?;
    let line = start.strip_prefix(b"#!").unwrap_or_default().split(|byte| *byte == b'\n').next();
    // `#!/usr/bin/env python3` names two programs.
    Ok(String::from_utf8_lossy(line.unwrap_or_default()).split_whitespace().filter_map(find).collect())
}

fn first_bytes(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(256).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns what `ldd` prints about these files: the path of each with a colon, and lines with the shared
/// libraries that the dynamic linker loads for it. A statically linked program has none.
fn dependencies(files: &[PathBuf]) -> Result<String, HarnessError> {
    let mut text = String::new();
    // The chunks keep the command line short enough.
    for files in files.chunks(200) {
        // `ldd` prints no heading if it gets only one file.
        if let [file] = files {
            text += &format!("{}:\n", file.display());
        }
        let output = Command::new("ldd").args(files).env("LC_ALL", "C").output().map_err(|error| {
            let doing = format!("find the libraries of {}", files[0].display());
            HarnessError::new(doing, format!("ldd: {error}")).advise("Install libc-bin, which contains ldd.")
        })?;
        text += &String::from_utf8_lossy(&output.stdout);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use tempfile::TempDir;

    #[test]
    fn the_working_directory_does_not_matter() {
        let name = "../../.ci/run";
        assert!(is_executable(Path::new(name)), "it is there");
        assert_eq!(find(name), None);
    }

    #[test]
    fn an_unreadable_file_is_reported_with_advice() {
        let error = |kind: io::ErrorKind| copy_error(Path::new("/project/key"), kind.into()).to_string();
        assert!(error(io::ErrorKind::PermissionDenied).contains("Make it readable"));
        assert!(!error(io::ErrorKind::NotFound).contains("Make it readable"));
    }
    #[test]
    fn a_missing_library_is_reported_with_the_program_that_needs_it() {
        let folder = TempDir::new().unwrap();
        let programs = ["first", "second one"].map(|name| folder.path().join(name));
        let mut program = fs::read("/bin/ls").unwrap();
        fs::write(&programs[0], &program).unwrap();
        let name = program.windows(9).position(|bytes| bytes == b"libc.so.6").unwrap();
        program[name..name + 9].copy_from_slice(b"libX.so.6");
        fs::write(&programs[1], &program).unwrap();
        for programs in [&programs[..], &programs[1..]] {
            let error = add_dependencies(&mut Initramfs::default(), programs).unwrap_err().to_string();
            assert!(error.contains("second one: libX.so.6 => not found"), "{error}");
        }
    }
}
