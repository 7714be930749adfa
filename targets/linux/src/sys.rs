//! Converts the arguments and the results of system calls.
#![expect(unsafe_code, reason = "takes ownership of new descriptors")]

use std::ffi::{CString, OsStr};
use std::io;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;

/// Fails with `errno` if a call has returned a negative number. It does not allocate, so it may be used
/// between fork and exec.
pub fn checked<T: Default + PartialOrd>(result: T) -> io::Result<()> {
    if result < T::default() { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns the number of bytes that a call has moved, or fails with `errno`.
pub fn byte_count(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// Returns the descriptor that a call has opened, or fails with `errno`.
///
/// # Safety
/// `result` must come from a call that returns a new descriptor.
pub unsafe fn owned(result: impl Into<libc::c_long>) -> io::Result<OwnedFd> {
    let result: libc::c_long = result.into();
    checked(result)?;
    // SAFETY: the kernel has just opened it, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(result as RawFd) })
}

/// Returns what `call` writes to a buffer that is long enough for any path or extended attribute.
pub fn returned_bytes(call: impl FnOnce(*mut libc::c_char, usize) -> isize) -> io::Result<Vec<u8>> {
    // 64 KiB is the kernel's limit for an extended attribute (`XATTR_SIZE_MAX`).
    let mut buffer = vec![0_u8; 1 << 16];
    let length = byte_count(call(buffer.as_mut_ptr().cast(), buffer.len()))?;
    buffer.truncate(length);
    Ok(buffer)
}

/// Appends a zero to a path or a name. Fails if it contains one.
pub fn c_string(text: impl AsRef<OsStr>) -> io::Result<CString> {
    Ok(CString::new(text.as_ref().as_bytes())?)
}
