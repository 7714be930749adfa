//! Access to the memory of another process.
#![expect(unsafe_code, reason = "process_vm_readv(2), process_vm_writev(2)")]

use crate::sys::byte_count;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Fills `bytes` from the memory of the process `pid` at `address`.
///
/// # Errors
/// If the process has ended, this process may not read it, or it has no such memory.
pub fn read(pid: i32, address: u64, bytes: &mut [u8]) -> io::Result<()> {
    let ours = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
    let theirs = libc::iovec { iov_base: address as *mut libc::c_void, iov_len: bytes.len() };
    // SAFETY: `ours` is a slice that this process may write; the other address is only used in the other
    // process, where the kernel checks it.
    let count = unsafe { libc::process_vm_readv(pid, &raw const ours, 1, &raw const theirs, 1, 0) };
    match whole(count, bytes.len()) {
        // Docker 20.10 forbids this system call in containers, but not the file.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENOSYS)) => {
            File::open(format!("/proc/{pid}/mem"))?.read_exact_at(bytes, address)
        }
        result => result,
    }
}

/// Copies `bytes` to the memory of the process `pid` at `address`.
///
/// # Errors
/// If the process has ended, this process may not write to it, or it has no such memory.
pub fn write(pid: i32, address: u64, bytes: &[u8]) -> io::Result<()> {
    let ours = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
    let theirs = libc::iovec { iov_base: address as *mut libc::c_void, iov_len: bytes.len() };
    // SAFETY: the kernel only reads `ours`; the other address is only used in the other process, where the
    // kernel checks that it may be written.
    let count = unsafe { libc::process_vm_writev(pid, &raw const ours, 1, &raw const theirs, 1, 0) };
    whole(count, bytes.len())
}

/// Returns the number in the eight bytes at `address` in the memory of the process `pid`.
///
/// # Errors
/// If the process has ended, this process may not read it, or it has no such memory.
pub fn word(pid: i32, address: u64) -> io::Result<u64> {
    let mut bytes = [0; 8];
    read(pid, address, &mut bytes)?;
    Ok(u64::from_ne_bytes(bytes))
}

fn whole(count: isize, wanted: usize) -> io::Result<()> {
    if byte_count(count)? < wanted { Err(io::Error::from_raw_os_error(libc::EFAULT)) } else { Ok(()) }
}
