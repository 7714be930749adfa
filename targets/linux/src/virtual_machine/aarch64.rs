//! Accesses two QEMU devices from inside an ARM64 guest: `pvpanic-pci`, which pauses the virtual machine, and
//! `fw_cfg`, which provides files of the host.
//!
//! The registers of both devices have physical addresses, which root can map through `/dev/mem`.
#![expect(unsafe_code, reason = "mmap(2), and instructions that access registers of devices")]

use super::PAUSE_MARK;
use std::arch::asm;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::ptr::{NonNull, null_mut};

/// The nanoseconds between reading the time and the end of the pausing instruction, if one instruction takes
/// 4 ns.
pub const PAUSE_NS: u64 = 8;
/// The directory of `pvpanic-pci` in sysfs.
const PAUSE: &str = "/sys/bus/pci/devices/0000:00:01.0";
/// The address of `fw_cfg` in QEMU's machine `virt`. From there, the selected item is read byte by byte.
const HOST_FILES: usize = 0x0902_0000;
/// The distance from there to the register that selects an item.
const SELECTOR: usize = 8;

/// The registers of a device in this program's memory.
struct Registers {
    page: NonNull<u8>,
    page_size: usize,
    /// The place of the first register in the page.
    offset: usize,
}

impl Registers {
    fn map(address: usize) -> io::Result<Registers> {
        let memory = File::options().read(true).write(true).custom_flags(libc::O_SYNC).open("/dev/mem")?;
        // SAFETY: the call has no memory arguments.
        let page_size = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(4096);
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let offset = address % page_size;
        let begin = (address - offset) as libc::off_t;
        // SAFETY: the kernel chooses the place, so no other memory is replaced.
        let page =
            unsafe { libc::mmap(null_mut(), page_size, access, libc::MAP_SHARED, memory.as_raw_fd(), begin) };
        if page == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let page = NonNull::new(page.cast()).ok_or(io::ErrorKind::OutOfMemory)?;
        Ok(Registers { page, page_size, offset })
    }

    fn first(&self) -> *mut u8 {
        // SAFETY: the offset is smaller than the page.
        unsafe { self.page.as_ptr().add(self.offset) }
    }
}

impl Drop for Registers {
    fn drop(&mut self) {
        // SAFETY: it was mapped with this size, and nothing refers to it.
        unsafe { libc::munmap(self.page.as_ptr().cast(), self.page_size) };
    }
}

/// Pauses the virtual machine by writing an event to `pvpanic-pci`. At that instruction, register `x9` holds
/// `PAUSE_MARK`, and `x10` holds the time of the virtual counter in nanoseconds.
pub fn pause() -> io::Result<()> {
    let device = Path::new(PAUSE);
    // A PCI device ignores accesses to its registers until it is enabled.
    fs::write(device.join("enable"), "1")?;
    let resources = fs::read_to_string(device.join("resource"))?;
    let address = resources.split(' ').next().and_then(|text| text.strip_prefix("0x"));
    let address = address.and_then(|text| usize::from_str_radix(text, 16).ok());
    let device = Registers::map(address.ok_or(io::ErrorKind::InvalidData)?)?;
    // The first access of a program to a page takes the kernel some time. This value has no effect.
    // SAFETY: it is the register of the device.
    unsafe { device.first().write_volatile(0) };
    // SAFETY: the instructions change only these registers. The device has no effect on this program's
    // memory.
    unsafe {
        asm!(
            "mrs {frequency}, cntfrq_el0",
            "udiv x10, {second}, {frequency}",
            "mrs {time}, cntvct_el0",
            "mul x10, x10, {time}",
            "strb {event:w}, [{device}]",
            frequency = out(reg) _,
            time = out(reg) _,
            second = in(reg) 1_000_000_000_u64,
            event = in(reg) 1,
            device = in(reg) device.first(),
            in("x9") PAUSE_MARK,
            out("x10") _,
            options(nostack),
        );
    }
    Ok(())
}

/// The device `fw_cfg`. It has items, of which one is selected.
pub struct HostFiles(Registers);

impl HostFiles {
    pub fn open() -> io::Result<HostFiles> {
        Registers::map(HOST_FILES).map(HostFiles)
    }

    /// Selects an item, which is then read from its beginning.
    pub fn select(&self, item: u16) {
        // SAFETY: it is a register of the device, at an even address.
        unsafe { self.0.first().add(SELECTOR).cast::<u16>().write_volatile(item.to_be()) };
    }

    /// Reads the next bytes of the selected item.
    pub fn read(&self, to: &mut [u8]) {
        // SAFETY: it is a register of the device.
        to.fill_with(|| unsafe { self.0.first().read_volatile() });
    }
}
