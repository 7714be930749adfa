//! Limits the total size of the files of a virtual machine, because the machine holds them in its memory.

use cluster::HarnessError;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// How many bytes the files of a machine may have. While it boots, its 3 GiB of memory contain them twice:
/// packed, and in the root file system, which Linux limits to half of the memory that the packed files leave.
pub const LIMIT: u64 = 900 << 20;
/// The minimum memory that a file takes: one page.
const PAGE: u64 = 4096;
/// How many files and directories an error names: the largest ones.
const NAMED: usize = 3;
const ADVICE: &str = "Put a file CACHEDIR.TAG into directories that the system does not need, or the definition into a \
    directory of its own. For Python, create a virtual environment (python3 -m venv) with only the packages that the system \
    needs, and name its python3 in the definition. Use a smaller container image.";

/// Returns how many bytes of memory a file with this many bytes takes.
pub fn in_memory(size: u64) -> u64 {
    size.max(PAGE)
}

/// Checks that files and directories with these sizes fit into a machine together.
///
/// # Errors
/// If they do not; see [`error`].
pub fn check(sizes: &BTreeMap<PathBuf, u64>) -> Result<(), HarnessError> {
    if sizes.values().sum::<u64>() > LIMIT { Err(error(sizes)) } else { Ok(()) }
}

/// Returns the error for files and directories that do not fit into a machine. It names the largest ones.
/// Sizes above the limit need not be exact.
pub fn error(sizes: &BTreeMap<PathBuf, u64>) -> HarnessError {
    let mut largest: Vec<_> = sizes.iter().collect();
    largest.sort_by_key(|(_, size)| Reverse(**size));
    let largest: Vec<String> =
        largest.into_iter().take(NAMED).map(|(path, size)| describe(path, *size)).collect();
    let why = format!("its files may have {} MiB, and have more: {}", LIMIT >> 20, largest.join(", "));
    HarnessError::new("copy the system into the virtual machine", why).advise(ADVICE)
}

fn describe(path: &Path, size: u64) -> String {
    let more = if size > LIMIT { "more than " } else { "" };
    format!("{} ({more}{} MiB)", path.display(), size.min(LIMIT).div_ceil(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn an_error_names_the_largest_directories() {
        let sizes = [("/a", 1), ("/b", 300 << 20), ("/c", 2 << 20), ("/d", LIMIT + 5), ("/e", 2 << 20)];
        let mut sizes: BTreeMap<PathBuf, u64> =
            sizes.into_iter().map(|(path, size)| (PathBuf::from(path), size)).collect();
        let refused = check(&sizes).unwrap_err().to_string();
        assert!(refused.contains("/d (more than 900 MiB), /b (300 MiB), /c (2 MiB)\n"), "{refused}");
        sizes.remove(Path::new("/d"));
        assert_eq!(check(&sizes), Ok(()));
    }
}
