//! `--on vm`: runs a test in a virtual machine whose time and randomness depend only on the seed, so that real systems repeat
//! a run exactly. `docs/guides/vm.md` describes how.
//!
//! The machine runs this program with `--on netns`. The host builds its files ([`initramfs`]), boots it once for each system
//! ([`snapshot`]), continues it with a test ([`machine`]), and checks the history that comes out.

mod archive;
mod cache;
mod console;
mod container_image;
mod contents;
mod definition_directory;
mod definition_programs;
mod definition_texts;
mod guest;
mod guest_shell;
mod initramfs;
mod installations;
mod kernel;
mod kernel_image;
mod machine;
mod own_program;
mod packages;
mod processor;
mod programs;
mod python;
mod qemu;
mod shared_directories;
mod shell;
mod shell_port;
mod shell_scripts;
mod size_limit;
mod snapshot;
mod watchdog;
mod zero_compression;

pub use definition_directory::remark_on_directory;
pub use guest::{PlannedStop, branch, is_guest, run as run_guest, stop_for_shell};
pub use machine::{Identity, OnInterrupt, VirtualMachine};

use crate::run::EndReason;
use crate::run_directory::RunDirectory;
use cluster::{Abilities, HarnessError};
use history::FaultKind;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The name of the file in which the machine reports how the run ended.
const OUTCOME: &str = "outcome.json";

/// Returns the operations and faults that a cluster in a virtual machine supports, given those that it supports on this
/// host. It supports more, because the program is root in the machine and its kernel has all features.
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
/// If QEMU or the kernel is missing, with advice how to get it, or if there are no machines with the processor of this host.
pub fn check_available(kernel: Option<&Path>) -> Result<(), HarnessError> {
    let processor = processor::Processor::of_host()?;
    qemu::version(processor)?;
    kernel::Kernel::find(kernel, processor).map(drop)
}

/// Removes the saved machines from the user's cache, except for those in use. Returns how many there were, and where.
///
/// # Errors
/// If one cannot be removed.
pub fn remove_saved_machines() -> std::io::Result<Option<(usize, std::path::PathBuf)>> {
    cache::directory().map(|cache| Ok((cache::remove(&cache, 0)?, cache))).transpose()
}

/// How a run in a virtual machine ended. The machine reports it to the host in a file.
#[derive(Debug, Serialize, Deserialize)]
pub struct GuestResult {
    /// Why it ended, unless it failed.
    end: End,
    /// The violation that ended the main phase early, if any.
    pub early_violation: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum End {
    Complete,
    Interrupted,
    Violated,
    Failed(String),
}

impl GuestResult {
    /// Describes the end of a run: `end` is the reason, or the error that prevented the run. `early_violation` describes the
    /// violation that ended the main phase early, if any.
    pub fn new(end: &Result<EndReason, HarnessError>, early_violation: Option<String>) -> GuestResult {
        let end = match end {
            Ok(EndReason::Complete) => End::Complete,
            Ok(EndReason::Interrupted) => End::Interrupted,
            Ok(EndReason::Violated) => End::Violated,
            Ok(EndReason::Failed(error)) | Err(error) => End::Failed(error.to_string()),
        };
        GuestResult { end, early_violation }
    }

    /// Writes this result into the run directory, as `outcome.json`. The host reads it there with
    /// [`GuestResult::take`].
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, run: &RunDirectory) -> Result<(), HarnessError> {
        run.write_json(OUTCOME, self)
    }

    /// Reads the result that [`GuestResult::write`] wrote into the run directory, and deletes its file.
    ///
    /// # Errors
    /// If there is no such file, because the virtual machine failed.
    pub fn take(run: &RunDirectory) -> Result<GuestResult, HarnessError> {
        let path = run.path.join(OUTCOME);
        let failed = |why: String| {
            let why = format!("{OUTCOME}: {why}");
            HarnessError::new("read the result of the test in the virtual machine", why)
                .advise("console.log in the run directory has all output of the machine.")
        };
        let bytes = std::fs::read(&path).map_err(|error| failed(error.to_string()))?;
        let _ = std::fs::remove_file(&path);
        serde_json::from_slice(&bytes).map_err(|error| failed(error.to_string()))
    }

    /// Returns why the run ended.
    pub fn end_reason(&self) -> EndReason {
        match &self.end {
            End::Complete => EndReason::Complete,
            End::Interrupted => EndReason::Interrupted,
            End::Violated => EndReason::Violated,
            End::Failed(why) => {
                EndReason::Failed(HarnessError::new("run the test in the virtual machine", why))
            }
        }
    }
}
