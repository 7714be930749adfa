//! A page of memory that the supervisor shares with a program, so that it needs no system call to read and
//! write it.
//!
//! The supervisor injects system calls into the program, which create a memfd, map it and close it. Before
//! the close, the supervisor duplicates the descriptor, and so can map the same page.
#![expect(unsafe_code, reason = "mmap(2)")]

use super::tracee::{Registers, Tracee, borrow};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::AtomicU64;

pub const SIZE: u64 = 4096;

#[derive(Debug)]
pub struct SharedPage(*mut libc::c_void);

/// Lets a thread with the registers `original` make a system call, and returns its result.
fn call(tracee: Tracee, original: &Registers, number: i64, arguments: [u64; 5]) -> io::Result<u64> {
    let [rdi, rsi, rdx, r10, r8] = arguments;
    let changed = Registers { rax: number as u64, rdi, rsi, rdx, r10, r8, r9: 0, ..*original };
    let result = tracee.inject(original, &changed);
    u64::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result as i32))
}

impl SharedPage {
    /// Maps a new page in the supervisor, and at `address` in `process`. The thread `tracee` must be stopped
    /// outside any system call. `name` is the address of a string in its memory, which names the memfd.
    pub fn map(tracee: Tracee, process: &OwnedFd, address: u64, name: u64) -> io::Result<SharedPage> {
        let original = tracee.registers();
        let number = call(tracee, &original, libc::SYS_memfd_create, [name, 0, 0, 0, 0])?;
        let file = File::from(borrow(process, number as i32)?);
        file.set_len(SIZE)?;

        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_SHARED;
        call(
            tracee,
            &original,
            libc::SYS_mmap,
            [address, SIZE, access as u64, (flags | libc::MAP_FIXED_NOREPLACE) as u64, number],
        )?;
        call(tracee, &original, libc::SYS_close, [number, 0, 0, 0, 0])?;

        // SAFETY: a new mapping at an address of the kernel's choice affects no other memory.
        let here =
            unsafe { libc::mmap(std::ptr::null_mut(), SIZE as usize, access, flags, file.as_raw_fd(), 0) };
        if here == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(SharedPage(here)) }
    }

    /// Returns its first words.
    pub fn words(&self) -> &[AtomicU64; 3] {
        // SAFETY: the page is mapped and aligned, and atomic integers may have any value and change at any
        // time.
        unsafe { &*self.0.cast() }
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        // SAFETY: the page is mapped, and no reference to it outlives this value.
        unsafe { libc::munmap(self.0, SIZE as usize) };
    }
}
