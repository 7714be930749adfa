//! Extended attributes of files (xattr(7)).
#![expect(unsafe_code, reason = "extended attributes have no interface in the standard library")]

use crate::sys::{c_string, checked, returned_bytes};
use std::ffi::OsStr;
use std::io;
use std::path::Path;

/// Returns the value of an extended attribute.
///
/// # Errors
/// If the file does not have it.
pub fn get(path: &Path, name: &OsStr) -> io::Result<Vec<u8>> {
    let path = c_string(path)?;
    let name = c_string(name)?;
    // SAFETY: path and name are strings that end with zero, and the buffer has this size.
    returned_bytes(|buffer, size| unsafe {
        libc::getxattr(path.as_ptr(), name.as_ptr(), buffer.cast(), size)
    })
}

/// Returns the names of the extended attributes of a file, each with a zero at its end.
pub fn names(path: &Path) -> io::Result<Vec<u8>> {
    let path = c_string(path)?;
    // SAFETY: the path is a string that ends with zero, and the buffer has this size.
    returned_bytes(|buffer, size| unsafe { libc::listxattr(path.as_ptr(), buffer, size) })
}

/// Sets an extended attribute, with the flags of setxattr(2).
pub fn set(path: &Path, name: &OsStr, value: &[u8], flags: i32) -> io::Result<()> {
    let path = c_string(path)?;
    let name = c_string(name)?;
    // SAFETY: path and name are strings that end with zero, and the value has this length.
    checked(unsafe {
        libc::setxattr(path.as_ptr(), name.as_ptr(), value.as_ptr().cast(), value.len(), flags)
    })
}

/// Removes an extended attribute.
///
/// # Errors
/// If the file does not have it.
pub fn remove(path: &Path, name: &OsStr) -> io::Result<()> {
    let path = c_string(path)?;
    let name = c_string(name)?;
    // SAFETY: path and name are strings that end with zero.
    checked(unsafe { libc::removexattr(path.as_ptr(), name.as_ptr()) })
}
