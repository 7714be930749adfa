//! The files of a Python interpreter. It reports where its modules are: in a package, an installation of its
//! own, a virtual environment, or the user's home directory.
//!
//! Compiled modules (`.pyc`) save the virtual machine from compiling them. Their header (PEP 552) has four
//! fields of four bytes: a magic number, flags, and the modification time and size of the source. All files
//! in the machine have the time 0, so the header is rewritten to make Python skip that comparison.

use serde::Deserialize;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The program that reports the fields of [`Python`]. It runs with Python 2.7 and later.
const REPORT: &str = r#"
import sys
# The working directory may have modules with the names of those below.
sys.path = [path for path in sys.path if path]
import json, os, site
files = list(sys.path)
# Packages that were installed with `pip install --editable`.
for name, module in list(sys.modules.items()):
    if name.startswith("__editable__"):
        for path in getattr(module, "MAPPING", {}).values():
            files += [path, path + ".py"]
files += [os.path.join(sys.prefix, "pyvenv.cfg"), getattr(sys, "_base_executable", None) or sys.executable]
user = site.getusersitepackages()
name = os.path.relpath(user, site.getuserbase())
print(json.dumps({"executable": sys.executable, "files": files, "user": [user, name] if user in sys.path else None}))
"#;
/// The bytecode of a directory with fewer modules than this is not copied. The machine compiles them.
const FEWEST_MODULES: usize = 50;

/// What a Python interpreter reports.
#[derive(Debug, Deserialize)]
pub struct Python {
    /// The real interpreter. It differs from the program that was started if that is a wrapper script.
    pub executable: PathBuf,
    /// The files and directories with its modules, the settings of its virtual environment, and the
    /// interpreter on which that is based. Some may not exist.
    pub files: Vec<PathBuf>,
    /// The directory with the modules of this user, and its path below `~/.local`; `None` if it is not used.
    pub user: Option<(PathBuf, PathBuf)>,
}

impl Python {
    /// Starts `program` in this directory, if it has the name of a Python interpreter, and returns its
    /// report. `None` if it is no interpreter, or does not work.
    pub fn query(program: &Path, directory: &Path) -> Option<Python> {
        if !is_python(program) {
            return None;
        }
        let mut command = Command::new(program);
        // It must not compile modules, since this would change the files of the machine.
        command.args(["-B", "-c", REPORT]).current_dir(directory).stdin(Stdio::null());
        let output = command.output().ok()?;
        serde_json::from_str(String::from_utf8(output.stdout).ok()?.lines().next_back()?).ok()
    }
}

/// Returns whether a program has a name such as `python3.13`.
fn is_python(program: &Path) -> bool {
    let name = program.file_name().and_then(OsStr::to_str).unwrap_or_default();
    let version = name.strip_prefix("python").or_else(|| name.strip_prefix("pypy"));
    // Python without a global lock is called `python3.13t`.
    version
        .is_some_and(|version| version.trim_end_matches('t').chars().all(|c| c.is_ascii_digit() || c == '.'))
}

/// Removes the compiled modules from the list of a directory's files, and returns those that are to be
/// copied. These are the valid ones, provided that at least 95% of the modules have one, which shows that
/// they were compiled at installation. Otherwise none is copied: Python then compiles each module at its
/// first use, so the image would change with every use on the host.
pub fn take_bytecode(files: &mut Vec<PathBuf>) -> Vec<PathBuf> {
    let modules = files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "py"));
    let modules = modules.count();
    let mut compiled = Vec::new();
    for file in std::mem::take(files) {
        match source(&file) {
            None => files.push(file),
            Some(source) if is_valid(&file, &source) => compiled.push(file),
            Some(_) => {}
        }
    }
    if modules < FEWEST_MODULES || compiled.len() < modules - modules / 20 {
        compiled.clear();
    }
    compiled
}

/// Returns the source of a compiled module: `m.py` for `__pycache__/m.cpython-313.pyc`. `None` if the file is
/// something else, or has no source.
fn source(file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?.to_str()?.strip_suffix(".pyc")?;
    let directory = file.parent()?;
    let directory = if directory.ends_with("__pycache__") { directory.parent()? } else { directory };
    Some(directory.join(name.split('.').next()?).with_extension("py")).filter(|source| source.is_file())
}

/// Returns whether Python would load a compiled module when it runs without `-O`: the module is not
/// optimised, and its header has the modification time and size of its source.
fn is_valid(bytecode: &Path, source: &Path) -> bool {
    let mut header = [0; 16];
    let read = File::open(bytecode).and_then(|mut file| file.read_exact(&mut header));
    let Ok(source) = read.and_then(|()| fs::metadata(source)) else { return false };
    // The fields after the magic number: no flags, the time, and the size.
    let expected = [0, source.mtime() as u32, source.len() as u32].map(u32::to_le_bytes);
    let is_optimized = bytecode.to_str().is_some_and(|name| name.contains(".opt-"));
    !is_optimized && header[4..] == *expected.as_flattened()
}

/// Returns the content of a compiled module without the time of its source. Python does not compare it with
/// the source then (an "unchecked hash-based pyc").
pub fn without_time(mut content: Vec<u8>) -> Vec<u8> {
    // Set the flags to 1 (hash-based, unchecked), and the time to 0.
    if let Some(fields) = content.get_mut(4..12) {
        fields.copy_from_slice(&[1, 0, 0, 0, 0, 0, 0, 0]);
    }
    content
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};
    use tempfile::TempDir;

    #[test]
    fn interpreters_are_recognised_by_name() {
        let names = ["python", "/x/python3", "python3.13", "python3.13t", "pypy3"];
        assert!(names.iter().all(|name| is_python(Path::new(name))));
        let others = ["python3-config", "pythonw", "node", ""];
        assert!(!others.iter().any(|name| is_python(Path::new(name))));
    }

    #[test]
    fn compiled_modules_are_used_if_nearly_all_are_valid() {
        let folder = TempDir::new().unwrap();
        let cache = folder.path().join("__pycache__");
        fs::create_dir(&cache).unwrap();
        let mut files = Vec::new();
        let mut write = |path: PathBuf, content: &[u8]| {
            fs::write(&path, content).unwrap();
            let file = File::options().write(true).open(&path).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(7)).unwrap();
            files.push(path);
        };
        let valid = b"VVVV\0\0\0\0\x07\0\0\0\x01\0\0\0code";
        for number in 0..100 {
            write(folder.path().join(format!("m{number}.py")), b"1");
            write(cache.join(format!("m{number}.cpython-313.pyc")), valid);
        }
        write(cache.join("m1.cpython-313.opt-1.pyc"), valid);
        write(folder.path().join("without_source.pyc"), valid);
        let bytecode = take_bytecode(&mut files.clone());
        assert_eq!(bytecode.len(), 100);
        for number in 0..6 {
            // Another size.
            fs::write(folder.path().join(format!("m{number}.py")), "12").unwrap();
        }
        assert!(take_bytecode(&mut files).is_empty());
        assert_eq!(files.len(), 101, "the sources, and a module without source");
        assert_eq!(without_time(valid.to_vec()), b"VVVV\x01\0\0\0\0\0\0\0\x01\0\0\0code");
    }
}
