//! Accesses two QEMU devices from inside an x86-64 guest, through I/O ports: `pvpanic`, which pauses the
//! virtual machine, and `fw_cfg`, which provides files of the host.
#![expect(unsafe_code, reason = "iopl(2), and instructions that access ports")]

use super::PAUSE_MARK;
use crate::sys::checked;
use std::arch::asm;
use std::io;

/// The nanoseconds between reading the time and the end of the pausing instruction, if one instruction takes
/// 4 ns.
pub const PAUSE_NS: u64 = 24;
/// The port of `pvpanic`.
const PAUSE: u16 = 0x505;
/// The port that selects an item of `fw_cfg`.
const SELECTOR: u16 = 0x510;
/// The port from which the selected item is read byte by byte.
const DATA: u16 = 0x511;

/// Lets the calling thread access all I/O ports, by raising its I/O privilege level to 3.
fn permit() -> io::Result<()> {
    // SAFETY: the call has no memory arguments. The instructions that it permits are those below.
    checked(unsafe { libc::syscall(libc::SYS_iopl, 3) })
}

/// Writes to the port of `pvpanic`, with `PAUSE_MARK` in `r8` and the time stamp counter in `r9`.
pub fn pause() -> io::Result<()> {
    permit()?;
    // The time stamp counter counts nanoseconds.
    // SAFETY: the instructions change only these registers. The device has no effect on this program's
    // memory.
    unsafe {
        asm!(
            "rdtsc",
            "shl rdx, 32",
            "or rax, rdx",
            "mov r9, rax",
            "mov edx, {port}",
            "mov eax, 1",
            "out dx, al",
            port = const PAUSE,
            in("r8") PAUSE_MARK,
            out("r9") _,
            out("rax") _,
            out("rdx") _,
            options(nostack),
        );
    }
    Ok(())
}

/// The device `fw_cfg`. It has items, of which one is selected.
pub struct HostFiles(());

impl HostFiles {
    pub fn open() -> io::Result<HostFiles> {
        permit().map(HostFiles)
    }

    /// Selects an item, which is then read from its beginning.
    pub fn select(&self, item: u16) {
        // SAFETY: the device has no effect on this program's memory.
        unsafe {
            asm!("out dx, ax", in("dx") SELECTOR, in("ax") item, options(nomem, nostack, preserves_flags))
        }
    }

    /// Reads the next bytes of the selected item.
    pub fn read(&self, to: &mut [u8]) {
        // SAFETY: the instruction writes as many bytes as `to` has. The direction flag is clear at any
        // `asm!`.
        unsafe {
            asm!(
                "rep insb",
                in("dx") DATA,
                inout("rdi") to.as_mut_ptr() => _,
                inout("rcx") to.len() => _,
                options(nostack, preserves_flags),
            );
        }
    }
}
