//! Requests to QEMU from a program in one of its virtual machines, which must run as root: to pause the
//! machine, and to read files that the host provides. Also seeds the random numbers of the machine's kernel.
//!
//! The requests are instructions that access registers of devices. Unlike interrupts, they take effect at an
//! exact instruction. Each processor has a file with the same items: where these registers are, and how
//! programs access them.
#![expect(unsafe_code, reason = "ioctl(2)")]

#[cfg(target_arch = "aarch64")]
mod aarch64;
#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
mod unsupported;
#[cfg(target_arch = "x86_64")]
mod x86_64;

#[cfg(target_arch = "aarch64")]
use aarch64 as processor;
#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
use unsupported as processor;
#[cfg(target_arch = "x86_64")]
use x86_64 as processor;

pub use processor::PAUSE_NS;

use crate::sys::checked;
use processor::HostFiles;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// While [`pause`] pauses a machine, a register has this value, which is "tribunal" in ASCII. The next
/// register has the machine's time in nanoseconds, as it was [`PAUSE_NS`] before.
pub const PAUSE_MARK: u64 = 0x7472_6962_756e_616c;
/// The item of `fw_cfg` with the list of files.
const DIRECTORY: u16 = 0x19;
/// The bytes of a file in this list: its size, its item, two unused bytes, and its name.
const ENTRY: usize = 64;

/// Pauses this virtual machine, whose QEMU must have the device `pvpanic`, or on ARM64 `pvpanic-pci` as PCI
/// device 1. Returns when the host continues the machine or a copy of it.
///
/// # Errors
/// If this process may not access devices.
pub fn pause() -> io::Result<()> {
    processor::pause()
}

/// Returns the contents of a file that the host provides with QEMU's option `-fw_cfg`; `None` if there is
/// none with this name.
///
/// # Errors
/// If this process may not access devices.
pub fn host_file(name: &str) -> io::Result<Option<Vec<u8>>> {
    let files = HostFiles::open()?;
    files.select(DIRECTORY);
    let mut count = [0; 4];
    files.read(&mut count);
    let mut found = None;
    for _ in 0..u32::from_be_bytes(count) {
        let mut entry = [0; ENTRY];
        files.read(&mut entry);
        // The first four bytes are the size, and the next two are the item, both big-endian.
        let [a, b, c, d, e, f, _, _, text @ ..] = entry;
        if text.split(|byte| *byte == 0).next() == Some(name.as_bytes()) {
            found = Some((u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f])));
        }
    }

    let Some((size, item)) = found else { return Ok(None) };
    let mut contents = vec![0; size as usize];
    files.select(item);
    files.read(&mut contents);
    Ok(Some(contents))
}

/// Makes all following random numbers of the kernel depend on this seed, and on nothing that happens later.
///
/// # Errors
/// If this process is not privileged.
pub fn seed_random_numbers(seed: u64) -> io::Result<()> {
    /// The argument of `RNDADDENTROPY`: bits of entropy, and the bytes that contain them.
    #[repr(C)]
    struct Entropy {
        bits: i32,
        size: i32,
        bytes: [u64; 4],
    }
    const RNDADDENTROPY: libc::c_ulong = 0x4008_5203;
    const RNDRESEEDCRNG: libc::c_ulong = 0x5207;
    let device = File::options().write(true).open("/dev/urandom")?;
    // The kernel uses less than 256 bits only together with others.
    let entropy = Entropy { bits: 256, size: 32, bytes: [seed; 4] };
    // SAFETY: the kernel reads `entropy`, as far as its size says.
    checked(unsafe { libc::ioctl(device.as_raw_fd(), RNDADDENTROPY as _, &raw const entropy) })?;
    // SAFETY: the request has no argument.
    checked(unsafe { libc::ioctl(device.as_raw_fd(), RNDRESEEDCRNG as _) })
}
