//! # A deterministic virtual machine
//!
//! `--on vm` runs a test in a machine whose time and randomness depend only on the seed, so that real systems
//! repeat a run exactly. `docs/reference/targets.md` describes how.
//!
//! The machine runs the program `tribunal` with `--on netns`. The host builds its files (`image`), boots it
//! once for each system (`qemu`), continues it with a test ([`VirtualMachine`]), and checks the history that
//! comes out.

mod guest;
mod image;
mod kernel;
mod machine;
mod qemu;
mod shell;
mod transfer;

pub use guest::{PlannedStop, STOP_SIGNAL, STORE, branch, is_guest, run as run_guest, stop_for_shell};
pub use image::contents::MachineSpec;
pub use image::definition_directory::{files_of_definition, remark_on_directory};
pub use machine::{Identity, OnInterrupt, VirtualMachine};
pub use qemu::console::Notice;
pub use shell::StoppedMachine;

use cluster::{Abilities, HarnessError};
use history::FaultKind;
use kernel::processor;
use qemu::cache;
use std::path::Path;

/// Returns the operations and faults that a cluster in a virtual machine supports, given those that it
/// supports on this host. It supports more, because the program is root in the machine and its kernel has all
/// features.
pub fn abilities(mut here: Abilities) -> Abilities {
    for kind in [FaultKind::Crash, FaultKind::Disk, FaultKind::Clock, FaultKind::Pressure] {
        here.faults.insert(kind, Ok(()));
    }
    here
}

/// Checks whether this host can start virtual machines with this kernel. `None` stands for the kernel that
/// `TRIBUNAL_KERNEL` names, or else the newest one in `/boot`.
///
/// # Errors
/// If QEMU or the kernel is missing, with advice how to get it, or if there are no machines with the
/// processor of this host.
pub fn check_available(kernel: Option<&Path>) -> Result<(), HarnessError> {
    let processor = processor::Processor::of_host()?;
    qemu::version(processor)?;
    kernel::Kernel::find(kernel, processor).map(drop)
}

/// Removes the saved machines from the user's cache, except for those in use. Returns how many there were,
/// and where.
///
/// # Errors
/// If one cannot be removed.
pub fn remove_saved_machines() -> std::io::Result<Option<(usize, std::path::PathBuf)>> {
    cache::directory().map(|cache| Ok((cache::remove(&cache, 0)?, cache))).transpose()
}
