//! The files to which the libraries of Antithesis write assertions.

use linux::virtual_time::ASSERTIONS_FOLDER;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The environment variable that names such a file. The supervisor replaces an empty value by a new file.
pub const VARIABLE: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";
/// How the names of the files of clients begin.
pub const OF_CLIENTS: &str = "client-";

/// Creates a file for one start of a process: some libraries empty the file that they get.
///
/// # Errors
/// If the folder is missing or full.
pub fn new_file(folder: &Path, prefix: &str) -> io::Result<PathBuf> {
    let file = folder.join(format!("{prefix}{}.jsonl", fs::read_dir(folder)?.count() + 1));
    fs::File::options().create(true).append(true).open(&file)?;
    Ok(file)
}

/// Returns `VARIABLE` and a new file for a client; `None` if the directory `node` has no assertions folder.
///
/// # Errors
/// Those of [`new_file`].
pub fn of_client(node: &Path) -> io::Result<Option<(&'static str, PathBuf)>> {
    let folder = std::path::absolute(node.join(ASSERTIONS_FOLDER))?;
    if !folder.is_dir() {
        return Ok(None);
    }
    Ok(Some((VARIABLE, new_file(&folder, OF_CLIENTS)?)))
}
