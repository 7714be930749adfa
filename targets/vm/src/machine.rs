//! A virtual machine that runs one test, and everything on which the course of that test depends.
//!
//! The machine has two sets of files. The *image* holds the programs, and is the same for all tests of a
//! system. It is booted once and saved as a [`Snapshot`]. The *task* holds the files of one test, and is
//! passed to the machine when it continues from that snapshot.
//!
//! A *branch* runs the test up to a given time, saves a second snapshot there, and continues it with another
//! seed.

use crate::guest::{PlannedStop, TASK};
use crate::image::contents::{self, Contents, MachineSpec};
use crate::image::initramfs;
use crate::image::programs;
use crate::image::size_limit;
use crate::kernel::Kernel;
use crate::kernel::processor::Processor;
use crate::qemu::console::{ConsoleInput, Notice, follow, interruption, last_lines};
use crate::qemu::snapshot::{self, Snapshot};
use crate::qemu::{self, MemoryChanges, escaped};
use crate::shell::{self, StoppedMachine};
use crate::transfer::archive;
use crate::transfer::zero_compression::ZeroDecompressor;
use cluster::HarnessError;
use history::Time;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_128;

/// The name of the console's output in the run directory.
const CONSOLE: &str = "console.log";

/// The versions and digests of everything that affects a run in a virtual machine. If they are the same, the
/// run repeats exactly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The version of QEMU.
    pub qemu: String,
    /// The release of the kernel.
    pub kernel: String,
    /// The digest of the kernel.
    pub kernel_digest: String,
    /// One digest for all files in the machine; one of them contains the arguments of the test.
    pub image_digest: String,
    /// The digest of the machine's memory and devices at the start of the test; `None` in runs of older
    /// versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_digest: Option<String>,
}

impl Identity {
    /// Returns in words how this machine differs from the recorded one; `None` if it does not.
    pub fn difference(&self, recorded: &Identity) -> Option<String> {
        let Identity { qemu, kernel, kernel_digest, image_digest, start_digest } = recorded;
        if self.qemu != *qemu {
            return Some(format!("it was recorded with QEMU {qemu}, this is {}", self.qemu));
        }
        if self.kernel_digest != *kernel_digest {
            return Some(format!(
                "it was recorded with the kernel {kernel} ({kernel_digest}), this is {} ({})",
                self.kernel, self.kernel_digest
            ));
        }
        if self.image_digest != *image_digest {
            let why = "the programs in the machine have changed: Tribunal, the system under test, their libraries, or another \
                       file in the directory of the definition";
            return Some(why.to_owned());
        }
        if self.start_digest == *start_digest {
            return None;
        }
        Some("the same files gave another machine when it was booted; `tribunal clean` removes it, so that it is booted again"
                .to_owned())
    }
}

/// What a signal does to a test in a virtual machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnInterrupt {
    /// The test ends as on other targets, and the machine sends its files. Such a run does not repeat
    /// exactly.
    KeepHistory,
    /// The machine is switched off at once.
    Discard,
}

/// A virtual machine that is ready to start.
#[derive(Debug)]
pub struct VirtualMachine {
    kernel: Kernel,
    contents: Contents,
    saved: Snapshot,
    /// Holds the files that are exchanged with QEMU: the task, the results, and the console's pipe.
    folder: TempDir,
    /// The versions and digests that must be the same in another machine so that it repeats the run exactly.
    pub identity: Identity,
}

impl VirtualMachine {
    /// Builds the virtual machine for a test. Boots it if it is the first with this system. Ends early once
    /// `stop` is true.
    ///
    /// # Errors
    /// If QEMU, a kernel or a program is missing, with advice how to get it, or if the machine does not boot.
    pub fn build(spec: &MachineSpec<'_>, stop: &AtomicBool) -> Result<VirtualMachine, HarnessError> {
        let processor = Processor::of_host()?;
        let qemu = qemu::version(processor)?;
        let kernel = Kernel::find(spec.kernel, processor)?;
        let contents = contents::collect(spec, &kernel)?;
        size_limit::check(&contents.image.sizes())?;

        let folder = qemu::cache::temporary_directory().map_err(write_error)?;
        let task_digest = contents.task.write(&folder.path().join("task")).map_err(write_error)?;
        let image_digest = contents.image.digest();
        let image_digest = image_digest
            .map_err(|error| programs::copy_error(Path::new("the files of the system"), error))?;
        let kernel_digest = initramfs::digest(&kernel.file).map_err(|error| {
            let doing = format!("read the kernel {}", kernel.file.display());
            HarnessError::new(doing, error)
        })?;

        let name = digest_of(&[&qemu, &kernel_digest, &image_digest]);
        let saved = Snapshot::find(&name, stop, |directory| {
            snapshot::boot(&kernel, &contents.image, &image_digest, directory, stop)
        })?;
        let identity = Identity {
            qemu,
            kernel: kernel.release.clone(),
            kernel_digest,
            image_digest: digest_of(&[&image_digest, &task_digest]),
            start_digest: Some(saved.digest.clone()),
        };
        let machine = VirtualMachine { kernel, contents, saved, folder, identity };
        match spec.branch {
            Some((at, seed)) => machine.branched(at, seed, &name, stop),
            None => Ok(machine),
        }
    }

    /// Returns the machine advanced to the time `at` of the test, from which it continues with `seed`. `name`
    /// is the name of the snapshot from before the test.
    fn branched(
        mut self,
        at: Time,
        seed: u64,
        name: &str,
        stop: &AtomicBool,
    ) -> Result<VirtualMachine, HarnessError> {
        let file = self.folder.path().join("task");
        let planned = PlannedStop { branch: at, ..PlannedStop::NEVER };
        contents::set_stop(&mut self.contents.task, planned);
        let task = self.contents.task.write(&file).map_err(run_error)?;
        self.saved = Snapshot::find(&digest_of(&[name, &task]), stop, |directory| {
            snapshot::advance(&self.saved, &self.kernel, &file, directory, stop)
        })?;
        // The guest reads this file again when it continues, and now expects the seed in it.
        fs::write(&file, seed.to_le_bytes()).map_err(run_error)?;
        Ok(self)
    }

    /// Runs the test in the machine, and unpacks its run directory into `to`. Passes its progress and
    /// warnings to `notify`; ends early once `stop` is true.
    ///
    /// # Errors
    /// If the machine fails, or is interrupted without sending its files.
    pub fn run(
        &self,
        to: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
        on_interrupt: OnInterrupt,
    ) -> Result<(), HarnessError> {
        let console = to.join(CONSOLE);
        let (mut command, input) = self.command(&console)?;
        command.args(["-chardev", "null,id=shell"]);
        let mut qemu = self.start(command, &console)?;
        let input = if on_interrupt == OnInterrupt::KeepHistory { Some(input) } else { None };
        let followed = follow(&mut qemu, &console, input, notify, stop, || false);
        let _ = qemu.kill();
        followed?;
        self.take_results(&mut qemu, to, stop)
    }

    /// Unpacks the run directory that a machine sent before it was switched off.
    fn take_results(&self, qemu: &mut Child, to: &Path, stop: &AtomicBool) -> Result<(), HarnessError> {
        let status = qemu.wait().map_err(run_error)?;
        self.unpack_results(to).map_err(|error| {
            // Nothing had been recorded, or QEMU got the signal, too.
            if stop.load(Ordering::Relaxed) {
                return interruption();
            }
            let console = to.join(CONSOLE);
            let errors = qemu::messages(&console);
            let last = last_lines(&console);
            let why = format!("no results arrived ({error}); QEMU: {status} {errors}\n{last}");
            HarnessError::new("run the virtual machine", why)
                .advise(format!("{} has all output of the machine.", console.display()))
        })
    }

    fn unpack_results(&self, to: &Path) -> io::Result<()> {
        let results = File::open(self.folder.path().join("results"))?;
        archive::unpack(ZeroDecompressor::new(BufReader::new(results)), to)
    }

    /// Repeats the test in the machine up to the time `until`, stops it there, and writes its history so far
    /// into `to`. Returns `None` if the test ended before. Passes its progress and warnings to `notify`.
    ///
    /// # Errors
    /// If the machine fails or is interrupted.
    pub fn run_until(
        &mut self,
        until: Time,
        to: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
    ) -> Result<Option<StoppedMachine>, HarnessError> {
        let tools = contents::shell_tools(&self.contents.image)?;
        contents::set_stop(&mut self.contents.task, PlannedStop { shell: until, ..PlannedStop::NEVER });
        self.contents.task.write(&self.folder.path().join("task")).map_err(run_error)?;
        let console = to.join(CONSOLE);
        let (port, remote) = UnixStream::pair().map_err(run_error)?;
        let (mut command, _) = self.command(&console)?;
        command.args(["-chardev", "socket,id=shell,fd=1"]).stdout(OwnedFd::from(remote));
        let qemu = self.start(command, &console)?;
        let mut machine = StoppedMachine { qemu, port, tools };
        let port = machine.port.try_clone().map_err(run_error)?;
        follow(&mut machine.qemu, &console, None, notify, stop, || shell::is_readable(&port))?;
        if machine.has_stopped().map_err(run_error)? {
            self.unpack_results(to).map_err(run_error)?;
            return Ok(Some(machine));
        }
        // The test ended before, or the machine failed.
        self.take_results(&mut machine.qemu, to, stop).map(|()| None)
    }

    fn start(&self, command: Command, console: &Path) -> Result<Child, HarnessError> {
        let started = self.saved.devices().and_then(|state| qemu::start(command, Some(&state), console));
        started.map_err(run_error)
    }

    /// Returns the command that continues the saved machine with this test, and the input of its console. The
    /// device `shell` is still missing.
    fn command(&self, console: &Path) -> Result<(Command, ConsoleInput), HarnessError> {
        let mut command = qemu::command(
            self.kernel.processor,
            &self.kernel.file,
            &self.saved.memory(),
            MemoryChanges::Private,
        );
        let input = ConsoleInput::attach(&mut command, self.folder.path(), console).map_err(run_error)?;
        let task = self.folder.path().join("task");
        let results = self.folder.path().join("results");
        command
            .args(["-monitor", "none"])
            .args(["-fw_cfg", &format!("name={TASK},file={}", escaped(&task))])
            .args(["-chardev", &format!("file,id=results,path={}", escaped(&results))]);
        Ok((command, input))
    }
}

/// Returns one digest for several texts.
fn digest_of(texts: &[&str]) -> String {
    format!("{:032x}", xxh3_128(texts.join("\n").as_bytes()))
}

fn write_error(error: io::Error) -> HarnessError {
    let place = std::env::temp_dir();
    HarnessError::new(format!("write the virtual machine's files to {}", place.display()), error)
}

fn run_error(error: io::Error) -> HarnessError {
    HarnessError::new("run the virtual machine", error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_project_is_named_as_a_difference() {
        let [qemu, kernel, kernel_digest, image_digest] = ["7.2", "6.1", "a", "b"].map(str::to_owned);
        let recorded = Identity { qemu, kernel, kernel_digest, image_digest, start_digest: None };
        let changed = Identity { image_digest: "c".to_owned(), ..recorded.clone() };
        assert_eq!(recorded.difference(&recorded), None);
        let difference = changed.difference(&recorded).unwrap();
        assert!(difference.contains("directory of the definition"), "{difference}");
    }
}
