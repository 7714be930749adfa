//! Builds, pulls and unpacks container images.
//!
//! The image of a run contains only one program, with its libraries if it has any. It needs no Dockerfile and
//! no base image: the files are packed into a tar archive for `docker import`.

use super::engine::Engine;
use crate::run_id::{LABEL, RunId};
use cluster::HarnessError;
use linux::portable_program::PortableProgram;
use serde_json::Value;

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The path of the program in the image.
const PROGRAM: &str = "/tribunal";

/// Returns the path of the program that runs in containers: `named` or, if that is `None`, this program.
///
/// # Errors
/// If it is no program.
pub fn program(named: Option<&Path>) -> Result<PathBuf, HarnessError> {
    let path = match named {
        Some(named) => named.to_owned(),
        None => std::env::current_exe().map_err(|why| {
            HarnessError::new("find this program's own file", why)
                .advise("Name it with --static-binary FILE.")
        })?,
    };
    let examined = File::open(&path).and_then(is_static);
    examined.map_err(|why| HarnessError::new(format!("put {} into an image", path.display()), why))?;
    Ok(path)
}

/// Returns whether a file is a program that needs no shared libraries.
pub fn is_static_program(path: &Path) -> bool {
    File::open(path).and_then(is_static).unwrap_or(false)
}

/// Makes a container image available: pulls it if the engine does not have it. The engine shows its progress.
///
/// # Errors
/// If the engine cannot pull it.
pub fn pull_if_missing(engine: &Engine, image: &str) -> Result<(), HarnessError> {
    if engine.run(&["image", "inspect", "--format", "{{.Id}}", image]).is_ok() {
        return Ok(());
    }

    let doing = format!("pull the image {image}");
    match Command::new(engine.command()).args(["pull", image]).stdout(io::stderr()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(HarnessError::new(doing, format!("{} pull: {status}", engine.command()))),
        Err(error) => Err(HarnessError::new(doing, error)),
    }
}

/// Unpacks an image that the engine has into the directory `to`, and returns its environment variables.
pub fn unpack(engine: &Engine, image: &str, to: &Path) -> Result<Vec<(String, String)>, String> {
    let described = engine.run(&["image", "inspect", "--", image])?;
    let described = &serde_json::from_str::<Value>(&described).map_err(|why| why.to_string())?[0];
    super::unpacked::unpack_saved(engine, described, to).map_err(|why| why.to_string())?;

    let env = described["Config"]["Env"].as_array().into_iter().flatten();
    let variables = env.filter_map(|variable| variable.as_str()?.split_once('='));
    Ok(variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// Creates an image that contains only the file `program` with its libraries, and has the program as its
/// entry point. The image is named after the run.
///
/// # Errors
/// If the program cannot be read, or the engine refuses the image.
pub fn import(engine: &Engine, program: &Path, run: RunId) -> Result<(), HarnessError> {
    let archive = archive(program, PROGRAM)
        .map_err(|why| HarnessError::new(format!("read {}", program.display()), why))?;

    let name = run.to_string();
    let changes = [format!("LABEL {LABEL}={run}"), format!("ENTRYPOINT [\"{PROGRAM}\"]")];
    let changes = changes.iter().flat_map(|change| ["--change", change.as_str()]);

    let args: Vec<_> = ["import"].into_iter().chain(changes).chain(["-", name.as_str()]).collect();
    let result = engine.run_with_input(&args, Cursor::new(archive));
    result.map(|_| ()).map_err(|why| HarnessError::new("create an image with Tribunal's program", why))
}

/// Whether an ELF program has no interpreter (`PT_INTERP`), which would load shared libraries for it.
fn is_static(mut file: impl Read) -> io::Result<bool> {
    let mut begin = Vec::new();
    // The ELF header and the program headers are expected in the first page of the file.
    file.by_ref().take(4096).read_to_end(&mut begin)?;
    let segments = linux::elf::segments(&begin);
    let segments = segments.ok_or_else(|| io::Error::other("it is not a 64-bit Linux program (ELF)"))?;
    Ok(segments.iter().all(|(kind, _)| *kind != linux::elf::INTERPRETER))
}

/// Returns a tar archive that has the program at `path`, and its libraries.
pub fn archive(program: &Path, path: &str) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in PortableProgram::read(program)?.files(path)? {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        archive.append_data(&mut header, path.trim_start_matches('/'), &content[..])?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn any_program_is_accepted_but_no_other_file() {
        assert!(!is_static_program(&program(None).unwrap()));
        let why = program(Some(Path::new("/etc/passwd"))).unwrap_err().to_string();
        assert!(why.contains("not a 64-bit Linux program"), "{why}");
        assert!(program(Some(Path::new("/no/such/file"))).is_err());
    }

    #[test]
    fn a_statically_linked_program_is_accepted() {
        let mut elf = [0; 64 + 2 * 56];
        elf[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
        (elf[0x20], elf[0x36], elf[0x38]) = (64, 56, 2);
        (elf[64], elf[64 + 56]) = (1, 2);
        assert!(is_static(&elf[..]).unwrap());
        elf[64 + 56] = 3;
        assert!(!is_static(&elf[..]).unwrap());
        assert!(is_static(&elf[..100]).is_err());
    }

    #[test]
    fn tar_unpacks_the_archive() {
        let place = tempfile::tempdir().unwrap();
        let original = place.path().join("original");
        let packed = place.path().join("tape");
        std::fs::write(&original, [7; 1300]).unwrap();
        std::fs::write(&packed, archive(&original, PROGRAM).unwrap()).unwrap();
        let unpacked = Command::new("tar").arg("-xf").arg(&packed).arg("-C").arg(place.path()).status();
        assert!(unpacked.unwrap().success());
        let program = place.path().join("tribunal");
        assert_eq!(std::fs::read(&program).unwrap(), [7; 1300]);
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(program.metadata().unwrap().permissions().mode() & 0o777, 0o755);
    }
}
