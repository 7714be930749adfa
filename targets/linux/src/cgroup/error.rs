//! The error of operations on cgroups.

use std::io;
use std::path::Path;

/// A failed operation on a cgroup.
#[derive(Debug, thiserror::Error)]
#[error("cannot {doing}: {source}")]
pub struct CgroupError {
    /// What was tried: "write 5000 to …/cpu.cfs_quota_us".
    pub doing: String,
    /// The error of the operating system.
    pub source: io::Error,
}

impl CgroupError {
    /// Returns the error "cannot `doing`", caused by `source`.
    pub(crate) fn new(doing: impl Into<String>, source: io::Error) -> CgroupError {
        CgroupError { doing: doing.into(), source }
    }

    /// Returns a function for `map_err` that makes the error "cannot `doing` `path`".
    pub(crate) fn at(doing: &str, path: &Path) -> impl FnOnce(io::Error) -> CgroupError {
        move |source| CgroupError::new(format!("{doing} {}", path.display()), source)
    }

    /// Returns whether the operation failed because the cgroup or the process no longer exists.
    pub fn is_gone(&self) -> bool {
        matches!(self.source.raw_os_error(), Some(libc::ENOENT | libc::ENODEV | libc::ESRCH))
    }
}
