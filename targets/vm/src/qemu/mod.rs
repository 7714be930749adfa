//! Starts QEMU with an instruction counter: one processor, and time that advances with executed instructions.
//!
//! The purpose is a deterministic machine, in which a run repeats exactly. So the options of [`command`] keep
//! the host from affecting it: the CPU is emulated in one thread, the clock starts at a fixed date, and
//! QEMU's random seed is fixed. The machine's memory is a file. With that file and the saved state of the
//! devices, [`start`] continues a machine that has booted before.

pub mod cache;
pub mod console;
pub mod snapshot;
pub mod watchdog;

use crate::kernel::processor::Processor;
use crate::qemu::console::last_lines;
use cluster::HarnessError;
use linux::clock::{ClockChange, ClockError, Jump, Skew};
use std::fs::File;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Memory of a machine in MiB. The host only provides what is used. [`crate::image::size_limit::LIMIT`]
/// depends on it.
const MEMORY: u32 = 3072;

/// What happens to changes of a machine's memory, which is a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryChanges {
    /// They are written to the file.
    Kept,
    /// They belong to this machine alone, and end with it.
    Private,
}

/// Returns the command that starts a machine with this processor and kernel. `memory` is the file with its
/// memory. The caller adds the serial port for the console, and the character devices `results` and `shell`.
/// Output to the console must never wait, so that it cannot affect the machine. Input arrives at other times
/// in each run, so a test is no longer deterministic once the machine has received input.
pub fn command(processor: &Processor, kernel: &Path, memory: &Path, changes: MemoryChanges) -> Command {
    let mut command = Command::new(processor.qemu);
    let share = if changes == MemoryChanges::Kept { "on" } else { "off" };
    let memory = escaped(memory);
    command
        .args(["-nodefaults", "-no-user-config", "-no-reboot", "-display", "none"])
        .args(["-accel", "tcg,thread=single", "-smp", "1"])
        // Time advances with executed instructions, and idle time is skipped. While QEMU records, its threads
        // alternate. Otherwise one of them sometimes skips idle time before the other has counted the last
        // instructions.
        .args(["-icount", "shift=2,sleep=off,rr=record,rrfile=/dev/null"])
        .args(["-rtc", "base=2026-01-01T00:00:00,clock=vm"])
        .args(["-cpu", processor.cpu, "-seed", "1", "-m", &MEMORY.to_string()])
        .args(["-machine", &format!("{},memory-backend=memory,suppress-vmdesc=on", processor.machine)])
        .arg("-object")
        .arg(format!("memory-backend-file,id=memory,size={MEMORY}M,share={share},mem-path={memory}"))
        // The state of the devices is saved without the contents of the memory.
        .args(["-global", "migration.send-configuration=off"])
        .args(["-global", "migration.store-global-state=off"])
        // With this device the machine pauses itself.
        .args(["-device", processor.pause_device])
        // The machine uses these ports only when the test has ended. Even an unused disk would affect its
        // timing.
        .args(["-device", "virtio-serial-pci", "-device", "virtserialport,chardev=results"])
        .args(["-device", "virtserialport,chardev=shell"])
        .arg("-kernel")
        .arg(kernel)
        // Otherwise Ctrl-C in a terminal would end QEMU before the machine has sent its files.
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    command
}

/// Starts QEMU, which writes the machine's console to the file `console`. It ends with this process. The
/// machine continues with `devices`, the saved state of its devices; without it, the caller has to start the
/// machine through QEMU's monitor.
///
/// # Errors
/// If QEMU or the file cannot be used.
pub fn start(mut command: Command, devices: Option<&[u8]>, console: &Path) -> io::Result<Child> {
    File::create(console)?;
    command.stderr(File::create(log(console))?);
    linux::process::kill_on_parent_exit(&mut command);
    match devices {
        Some(_) => command.args(["-incoming", "fd:0"]).stdin(Stdio::piped()),
        None => command.arg("-S"),
    };
    let mut qemu = command.spawn()?;
    if let Err(error) = stop_wall_clock(qemu.id().cast_signed()) {
        tracing::warn!("QEMU's clock cannot be stopped, so that rare runs may not repeat exactly: {error}");
    }
    if let (Some(devices), Some(mut input)) = (devices, qemu.stdin.take()) {
        // If this fails, QEMU has ended, and its exit status says more.
        let _ = input.write_all(devices);
    }
    Ok(qemu)
}

/// Returns the file with QEMU's own messages, for the machine that writes to the file `console`.
pub fn log(console: &Path) -> PathBuf {
    console.with_file_name("qemu.log")
}

/// Returns QEMU's last messages, for the machine that writes to the file `console`.
pub fn messages(console: &Path) -> String {
    last_lines(&log(console))
}

/// Stops the clock of QEMU that shows the time of day. QEMU shrinks its cache of page table entries (TLB)
/// when its use was low for 100 ms. What is in this cache can affect the machine: rarely, but then a run
/// diverges.
fn stop_wall_clock(qemu: i32) -> Result<(), ClockError> {
    // Kept until QEMU ends: dropping it would restore the clock.
    let clock = ManuallyDrop::new(Skew::attach(qemu)?);
    // The clock is also set back by 10 s, in case QEMU has already read it.
    clock.change(ClockChange { jump: Jump::By(-10_000_000_000), rate_ppm: 0 }, ClockChange::STEADY)
}

/// Returns a path as QEMU expects it among other options.
pub fn escaped(path: &Path) -> String {
    path.display().to_string().replace(',', ",,")
}

/// Returns the version of the QEMU that emulates this processor, as it prints it, such as
/// `7.2.9 (Debian 1:7.2+dfsg-7)`.
///
/// # Errors
/// If it is not installed, with the command that installs it.
pub fn version(processor: &Processor) -> Result<String, HarnessError> {
    let program = processor.qemu;
    let output = Command::new(program).arg("--version").output();
    let output = output.map_err(|error| not_installed(processor, format!("{program}: {error}")))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match text.lines().next().and_then(|line| line.split("version ").nth(1)) {
        Some(version) => Ok(version.to_owned()),
        None => Err(not_installed(processor, format!("{program} --version printed {text:?}"))),
    }
}

fn not_installed(processor: &Processor, why: String) -> HarnessError {
    let package = processor.qemu_package;
    HarnessError::new("start a virtual machine", why)
        .advise(format!("Install QEMU, on Debian and Ubuntu with: apt install {package}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::processor::{ARM64, X86_64};

    /// Returns the command line of a machine.
    fn line(processor: &Processor) -> String {
        let command = command(processor, Path::new("/kernel"), Path::new("/a,b"), MemoryChanges::Private);
        let words = [command.get_program()].into_iter().chain(command.get_args());
        words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_processor_has_its_machine_and_devices() {
        for (processor, parts) in [
            (&X86_64, "qemu-system-x86_64|-cpu qemu64,|-rdrand,-rdseed|-machine pc,|-device pvpanic "),
            (&ARM64, "qemu-system-aarch64|-cpu cortex-a72 |-machine virt,|-device pvpanic-pci,addr=1 "),
        ] {
            let line = line(processor);
            let both = "-icount shift=2,sleep=off,rr=record,|share=off,mem-path=/a,,b |-kernel /kernel";
            assert!(parts.split('|').chain(both.split('|')).all(|part| line.contains(part)), "{line}");
        }
    }
}
