//! The CPU architectures that virtual machines support, and the host-side settings that depend on the
//! architecture. The guest side, which sends requests to QEMU, is in `linux::virtual_machine`.

use crate::kernel::kernel_image::{self, KernelImage};
use cluster::HarnessError;
use std::fs::File;
use std::io;

/// A kind of processor, and the virtual machine that has one.
#[derive(Debug)]
pub struct Processor {
    /// Its name.
    pub name: &'static str,
    /// Its name in [`std::env::consts::ARCH`].
    architecture: &'static str,
    /// The program that emulates machines with this processor.
    pub qemu: &'static str,
    /// The package of Debian and Ubuntu with this program.
    pub qemu_package: &'static str,
    /// The package of Debian that depends on the newest kernel for virtual machines.
    pub kernel_package: &'static str,
    /// Reads a kernel for this processor. Returns `None` if the file contains something else.
    pub read_kernel: fn(File) -> io::Result<Option<KernelImage>>,
    /// QEMU's name of the machine.
    pub machine: &'static str,
    /// QEMU's name of the processor, and its features. It has no instructions for random numbers, whose
    /// results would differ each time, and nothing that depends on the host.
    pub cpu: &'static str,
    /// The device with which the machine pauses itself.
    pub pause_device: &'static str,
    /// The kernel's options for this processor.
    pub kernel_options: &'static str,
}

/// Intel's and AMD's processors.
pub static X86_64: Processor = Processor {
    name: "x86-64",
    architecture: "x86_64",
    qemu: "qemu-system-x86_64",
    qemu_package: "qemu-system-x86",
    kernel_package: "linux-image-cloud-amd64",
    read_kernel: kernel_image::read_x86_64,
    machine: "pc",
    cpu: "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,-rdrand,-rdseed",
    pause_device: "pvpanic",
    // QEMU is slow at the `rep` string instructions with which the kernel otherwise copies and clears memory.
    kernel_options: "console=ttyS0 tsc=reliable clearcpuid=rep_good",
};

/// ARM's processors with 64 bits.
pub static ARM64: Processor = Processor {
    name: "ARM64",
    architecture: "aarch64",
    qemu: "qemu-system-aarch64",
    qemu_package: "qemu-system-arm",
    kernel_package: "linux-image-cloud-arm64",
    read_kernel: kernel_image::read_arm64,
    machine: "virt",
    cpu: "cortex-a72",
    // `linux::virtual_machine` expects it at this address.
    pause_device: "pvpanic-pci,addr=1",
    kernel_options: "console=ttyAMA0",
};

impl Processor {
    /// Returns the processor of this host. Virtual machines have the same, because they run the programs of
    /// the host.
    ///
    /// # Errors
    /// If there are no virtual machines with it.
    pub fn of_host() -> Result<&'static Processor, HarnessError> {
        let architecture = std::env::consts::ARCH;
        let found = [&X86_64, &ARM64].into_iter().find(|processor| processor.architecture == architecture);
        found.ok_or_else(|| {
            let why = format!("it needs an x86-64 or ARM64 processor, and this one is {architecture}");
            HarnessError::new("start a virtual machine", why).advise("Use --on netns here.")
        })
    }
}
