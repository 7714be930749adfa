//! Determines whether a program is a binary or a script, and explains why it cannot be executed.

use cluster::HarnessError;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The shell that runs a text file without `#!`, as in execvp(3).
pub const SHELL: &str = "/bin/sh";

/// The number of bytes from which the kernel takes the interpreter of a script.
const HEAD: u64 = 256;

/// What kind of file a program is.
pub enum ProgramFile {
    Binary,
    /// A script that names this interpreter.
    Script(PathBuf),
    /// Commands for [`SHELL`], without `#!`.
    Launcher,
}

impl ProgramFile {
    /// Determines the kind of the program at `path` from its first bytes.
    ///
    /// # Errors
    /// If it cannot be executed on any target.
    pub fn of(path: &str) -> Result<ProgramFile, HarnessError> {
        let doing = format!("run {path}");
        let (head, mode) = head_and_mode(path).map_err(|error| HarnessError::new(&doing, error))?;
        // The first line without `#!`, if it begins with that.
        let line = head.strip_prefix(b"#!").and_then(|rest| rest.split(|byte| *byte == b'\n').next());
        // A file without NUL bytes is taken for text. The shell reads it, so it need not be executable.
        if line.is_none() && !head.contains(&0) {
            return Ok(ProgramFile::Launcher);
        }

        if mode & 0o111 == 0 {
            let error = HarnessError::new(doing, "Permission denied: it is not executable");
            return Err(error.advise(format!("Use `chmod +x {path}`.")));
        }
        let Some(line) = line else { return Ok(ProgramFile::Binary) };

        let word = line.split(|byte| b" \t".contains(byte)).find(|word| !word.is_empty()).unwrap_or_default();
        let interpreter = Path::new(OsStr::from_bytes(word));
        if line.ends_with(b"\r") {
            let error = HarnessError::new(doing, "its first line ends with a carriage return, as on Windows");
            return Err(error.advise("Save it with the line breaks of Unix, for example with `dos2unix`."));
        }
        match interpreter.metadata() {
            Ok(_) => Ok(ProgramFile::Script(interpreter.to_owned())),
            Err(error) => Err(HarnessError::new(doing, format!("{}: {error}", interpreter.display()))
                .advise("The first line of a script must name its interpreter.")),
        }
    }
}

fn head_and_mode(path: &str) -> io::Result<(Vec<u8>, u32)> {
    let file = File::open(path)?;
    let mut head = Vec::new();
    let mode = file.metadata()?.permissions().mode();
    file.take(HEAD).read_to_end(&mut head)?;
    Ok((head, mode))
}
