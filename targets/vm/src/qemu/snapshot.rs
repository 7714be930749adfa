//! Saved machines in which everything is ready for a test. Every test starts from one of them, so that only
//! the first has to boot the kernel.
//!
//! A snapshot is a directory with the machine's memory, QEMU's saved state of its CPU and devices, and a
//! digest of both. QEMU runs until the guest pauses itself, and then saves the state on a command over QMP.
//!
//! That state contains values that depend on the timing of the host. They are overwritten in place
//! ([`remove_host_times`]), so that machines which boot from the same files give the same snapshot.

use crate::guest::TASK;
use crate::image::contents::PROGRAM;
use crate::image::initramfs::Initramfs;
use crate::kernel::Kernel;
use crate::qemu::cache::{self, Entry, Found};
use crate::qemu::console::{TRY_OTHERS, last_lines};
use crate::qemu::watchdog::Watchdog;
use crate::qemu::{self, MemoryChanges, escaped};
use cluster::HarnessError;
use linux::virtual_machine::{PAUSE_MARK, PAUSE_NS};
use nix::errno::Errno;
use nix::sys::statvfs::statvfs;
use nix::unistd::{Whence, lseek};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use xxhash_rust::xxh3::Xxh3;

/// The file with the memory of the machine.
const MEMORY: &str = "memory";
/// The file with the state of its processor and devices.
const DEVICES: &str = "devices";
/// The file with the digest of both.
const DIGEST: &str = "digest";
/// The file with the output of the machine until it was saved.
const CONSOLE: &str = "console.log";
/// The kernel's options for all processors. The console shows the progress of the test and no messages, a
/// machine whose kernel fails ends, and tests of cryptography, which would take three seconds, are left out.
/// Nothing in the machine has to be protected from attacks, which makes it faster. `norandmaps` does most: as
/// a program has the same addresses in all its processes, QEMU translates it only once.
const KERNEL_OPTIONS: &str = "quiet panic=-1 cryptomgr.notests norandmaps mitigations=off lsm= init_on_alloc=0 \
    hardened_usercopy=off randomize_kstack_offset=off psi=0";
/// How long a read from the monitor waits.
const READ_TIMEOUT: Duration = Duration::from_millis(100);
const BOOTING: &str = "boot the virtual machine";
const ADVANCING: &str = "run the test up to the time of the branch";
/// How many nanoseconds an instruction takes.
const NS_PER_INSTRUCTION: u64 = 4;
/// The start of the subsection in QEMU's saved state that holds the machine's time: the length of its name,
/// and the name.
const CLOCK: &[u8] = b"\x0ctimer/icount";
/// The start of the record/replay section in QEMU's saved state: the length of its name, the name, and seven
/// zeros. The next byte is the version of the section.
const RECORDING: &[u8] = b"\x06replay\0\0\0\0\0\0\0";

/// The state of a machine that is ready for a test.
#[derive(Debug)]
pub struct Snapshot {
    directory: PathBuf,
    /// A digest of the whole machine. Machines that were booted from the same files have the same.
    pub digest: String,
    /// Keeps the directory.
    _storage: Storage,
}

/// Where a saved machine is.
#[derive(Debug)]
enum Storage {
    Cache(Entry),
    /// Without a cache, the machine is used once.
    Temporary(TempDir),
}

fn save_error(error: io::Error) -> HarnessError {
    HarnessError::new("save the virtual machine", error)
}

impl Snapshot {
    /// Returns the saved machine with this name. `create` saves it in a directory, unless an earlier run has
    /// done so.
    ///
    /// # Errors
    /// If it cannot be created, or `stop` becomes true.
    pub fn find(
        name: &str,
        stop: &AtomicBool,
        create: impl FnOnce(&Path) -> Result<(), HarnessError>,
    ) -> Result<Snapshot, HarnessError> {
        let storage = match cache::directory().map(|cache| cache::find(&cache, name, stop)) {
            Some(Ok(Found::Complete(entry))) => Storage::Cache(entry),
            Some(Ok(Found::New(entry))) => {
                if let Err(error) = create(&entry.path) {
                    entry.abandon();
                    return Err(error);
                }
                entry.complete().map_err(save_error)?;
                Storage::Cache(entry)
            }
            Some(Err(_)) | None => {
                let directory = cache::temporary_directory().map_err(save_error)?;
                create(directory.path())?;
                Storage::Temporary(directory)
            }
        };

        let directory = match &storage {
            Storage::Cache(entry) => entry.path.clone(),
            Storage::Temporary(directory) => directory.path().to_owned(),
        };
        let digest = fs::read_to_string(directory.join(DIGEST)).map_err(save_error)?;
        Ok(Snapshot { directory, digest, _storage: storage })
    }

    /// Returns the file with the memory of the machine.
    pub fn memory(&self) -> PathBuf {
        self.directory.join(MEMORY)
    }

    /// Returns the state of its processor and devices, as QEMU saves it.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn devices(&self) -> io::Result<Vec<u8>> {
        fs::read(self.directory.join(DEVICES))
    }
}

/// Boots a machine until its first process pauses it, and saves it in `directory`. `digest` is that of the
/// files in `image`.
///
/// # Errors
/// If it does not boot, or `stop` becomes true.
pub fn boot(
    kernel: &Kernel,
    image: &Initramfs,
    digest: &str,
    directory: &Path,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    let initramfs = directory.join("image");
    if image.write(&initramfs).map_err(|error| HarnessError::new(BOOTING, error))? != digest {
        let advice = "Start the test again when nothing writes to the system's programs and the directory of its definition.";
        return Err(HarnessError::new(BOOTING, "its files changed while they were read").advise(advice));
    }
    let mut command =
        qemu::command(kernel.processor, &kernel.file, &directory.join(MEMORY), MemoryChanges::Kept);
    command
        .args(["-fw_cfg", &format!("name={TASK},string=-"), "-chardev", "null,id=results"])
        .args([
            "-append",
            &format!("rdinit={PROGRAM} {KERNEL_OPTIONS} {} -- machine", kernel.processor.kernel_options),
        ])
        .arg("-initrd")
        .arg(&initramfs);
    save_when_paused(command, None, directory, stop)?;
    fs::remove_file(initramfs).map_err(|error| HarnessError::new(BOOTING, error))
}

/// Copies the saved machine `start`, and continues the copy with the test in the file `task` until the test
/// pauses it. Saves it in `directory`.
///
/// # Errors
/// If the test ends before, or `stop` becomes true.
pub fn advance(
    start: &Snapshot,
    kernel: &Kernel,
    task: &Path,
    directory: &Path,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    let memory = directory.join(MEMORY);
    let copied = copy_sparse(&start.memory(), &memory).and_then(|()| start.devices());
    let devices = copied.map_err(|error| HarnessError::new(ADVANCING, error))?;
    let mut command = qemu::command(kernel.processor, &kernel.file, &memory, MemoryChanges::Kept);
    command.args(["-fw_cfg", &format!("name={TASK},file={}", escaped(task)), "-chardev", "null,id=results"]);
    save_when_paused(command, Some(&devices), directory, stop)
}

/// Starts a machine, and saves it in `directory` when it pauses itself. It boots, or continues with the state
/// `devices`.
fn save_when_paused(
    mut command: Command,
    devices: Option<&[u8]>,
    directory: &Path,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    let doing = if devices.is_some() { ADVANCING } else { BOOTING };
    let console = directory.join(CONSOLE);
    let (stream, remote) = UnixStream::pair().map_err(|error| HarnessError::new(doing, error))?;
    stream.set_read_timeout(Some(READ_TIMEOUT)).map_err(|error| HarnessError::new(doing, error))?;
    command
        .args(["-serial", &format!("file:{}", console.display())])
        .args(["-chardev", "null,id=shell", "-chardev", "socket,id=monitor,fd=1"])
        // Without `-no-shutdown`, the machine would be switched off instead of paused.
        .args(["-mon", "chardev=monitor,mode=control", "-no-shutdown"])
        .stdout(OwnedFd::from(remote));

    let mut qemu =
        qemu::start(command, devices, &console).map_err(|error| HarnessError::new(doing, error))?;
    let mut monitor = Monitor { stream, received: Vec::new(), stop, watchdog: Watchdog::new(&console) };
    let saved = monitor.save_paused_machine(devices.is_none(), &directory.join(DEVICES));
    let _ = qemu.kill();
    let _ = qemu.wait();
    match saved.and_then(|()| finish(directory)) {
        Ok(()) => Ok(()),
        Err(_) if stop.load(Ordering::Relaxed) => Err(HarnessError::new(doing, "the run was interrupted")),
        Err(error) => {
            let why = format!("{error}; QEMU: {}\n{}", qemu::messages(&console), last_lines(&console));
            let is_full =
                statvfs(directory).is_ok_and(|disk| disk.blocks_available() * disk.fragment_size() < 1 << 30);
            let space = "It is saved in $XDG_CACHE_HOME or ~/.cache, which needs about 1 GB of free space.";
            Err(HarnessError::new(doing, why).advise(if is_full { space } else { TRY_OTHERS }))
        }
    }
}

/// QEMU's monitor, which accepts commands in JSON (QMP).
struct Monitor<'s> {
    stream: UnixStream,
    received: Vec<u8>,
    stop: &'s AtomicBool,
    watchdog: Watchdog,
}

impl Monitor<'_> {
    /// Waits until the machine pauses itself, and saves the state of its processor and devices in the file
    /// `to`. If `needs_start` is true, the machine is started first.
    fn save_paused_machine(&mut self, needs_start: bool, to: &Path) -> io::Result<()> {
        self.execute(&json!({ "execute": "qmp_capabilities" }))?;
        if needs_start {
            self.execute(&json!({ "execute": "cont" }))?;
        }
        loop {
            match self.next()?["event"].as_str() {
                Some("STOP") => break,
                Some("SHUTDOWN") => return Err(io::Error::other("it ended before")),
                _ => {}
            }
        }
        // Despite its name, this command needs no Xen. It saves everything except the memory.
        self.execute(&json!({ "execute": "xen-save-devices-state", "arguments": { "filename": to } }))
    }

    fn execute(&mut self, command: &Value) -> io::Result<()> {
        writeln!(self.stream, "{command}")?;
        loop {
            let message = self.next()?;
            if let Some(error) = message.get("error") {
                return Err(io::Error::other(error.to_string()));
            }
            if message.get("return").is_some() {
                return Ok(());
            }
        }
    }

    fn next(&mut self) -> io::Result<Value> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=end).collect();
                return Ok(serde_json::from_slice(&line)?);
            }
            let mut bytes = [0; 4096];
            match self.stream.read(&mut bytes) {
                Ok(0) => return Err(io::Error::other("QEMU exited")),
                Ok(count) => self.received.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.watchdog.waited(READ_TIMEOUT)?
                }
                Err(error) => return Err(error),
            }
            if self.stop.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::Interrupted.into());
            }
        }
    }
}

/// Removes the traces of the host from a saved machine, and writes its digest.
fn finish(directory: &Path) -> io::Result<()> {
    let devices = directory.join(DEVICES);
    let mut state = fs::read(&devices)?;
    remove_host_times(&mut state)
        .ok_or_else(|| io::Error::other("this version of QEMU saves its clock in an unknown format"))?;
    fs::write(&devices, &state)?;
    let mut digest = Xxh3::new();
    digest.update(&state);
    for_each_block(&File::open(directory.join(MEMORY))?, |offset, block| {
        digest.update(&offset.to_le_bytes());
        digest.update(block);
        Ok(())
    })?;
    fs::write(directory.join(DIGEST), format!("{:032x}", digest.digest128()))
}

fn find(state: &[u8], text: &[u8]) -> Option<usize> {
    state.windows(text.len()).position(|window| window == text)
}

/// Reads the big-endian 64-bit number at an offset.
fn number(state: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(*state.get(at..)?.first_chunk()?))
}

/// Sets the clock of a saved machine to the time at which the guest paused it, and clears the host's times in
/// the state. QEMU may skip idle time before it pauses, so the saved clock may be later. Returns `None` if
/// the state has no clock in the known format.
fn remove_host_times(state: &mut [u8]) -> Option<()> {
    let clock = find(state, CLOCK)?;
    // The guest pauses with `PAUSE_MARK` in one register, and in the next its time `PAUSE_NS` earlier.
    let paused = number(state, find(state, &PAUSE_MARK.to_be_bytes())? + 8)? + PAUSE_NS;
    // After its name, the subsection has a version (4 bytes), the skipped idle time (8 bytes), and the number
    // of executed instructions (8 bytes).
    let skipped = clock + CLOCK.len() + 4;
    let executed = number(state, skipped + 8)?;
    // The clock is `idle` plus the time of the instructions. `idle` is negative if the machine was never
    // idle, since its processor's clock is less precise.
    let idle = paused.wrapping_sub(executed.checked_mul(NS_PER_INSTRUCTION)?);
    state[skipped..skipped + 8].copy_from_slice(&idle.to_be_bytes());
    // The subsection follows three 8-byte numbers with times of the host, and a 1-byte subsection marker.
    state.get_mut(clock.checked_sub(25)?..clock - 1)?.fill(0);
    remove_recorded_events(state, executed);
    Some(())
}

/// Removes from a saved machine how many events QEMU had recorded, which depends on the moments at which its
/// threads ran. Nothing uses the recording. Only the digest of the machine needs this, so other versions of
/// the section stay as they are.
fn remove_recorded_events(state: &mut [u8], executed: u64) {
    let Some(place) = find(state, RECORDING) else { return };
    let version = place + RECORDING.len();
    // The version is followed by two clocks (16 bytes), the instructions up to the last event (8), two
    // numbers (4 each), a flag (4 in version 2, else 1), and the position in the recording's file (8).
    let instructions = version + 1 + 16;
    let position = instructions + 8 + 4 + 4 + if state.get(version) == Some(&2) { 4 } else { 1 };
    if matches!(state.get(version), Some(2 | 3)) && state.len() >= position + 8 {
        state[instructions..instructions + 8].copy_from_slice(&executed.to_be_bytes());
        state[position..position + 8].fill(0);
    }
}

/// Copies a file without its zeros, which take no space in the copy.
fn copy_sparse(from: &Path, to: &Path) -> io::Result<()> {
    let from = File::open(from)?;
    let to = File::create(to)?;
    to.set_len(from.metadata()?.len())?;
    for_each_block(&from, |offset, block| to.write_all_at(block, offset))
}

/// Calls `handle` with the offset and the contents of all blocks of a file that contain anything but zeros.
fn for_each_block(file: &File, mut handle: impl FnMut(u64, &[u8]) -> io::Result<()>) -> io::Result<()> {
    const BLOCK: usize = 64 << 10;
    let mut block = vec![0; BLOCK];
    let mut offset = 0;
    loop {
        // Holes are skipped at once.
        match lseek(file, offset, Whence::SeekData) {
            Ok(data) => offset = data / BLOCK as i64 * BLOCK as i64,
            Err(Errno::ENXIO) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        let count = file.read_at(&mut block, offset.cast_unsigned())?;
        if block[..count].iter().any(|byte| *byte != 0) {
            handle(offset.cast_unsigned(), &block[..count])?;
        }
        offset += BLOCK as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the beginning of a state as QEMU saves it, with this version of the section about its
    /// recording.
    fn saved(version: u8, idle: u64, recorded: u64, position: u64) -> Vec<u8> {
        let host_time = idle + recorded;
        let clock =
            [&[host_time; 3].map(u64::to_be_bytes).concat()[..], b"\x05", CLOCK, &[0, 0, 0, 1]].concat();
        let flag = if version == 2 { &[0; 4][..] } else { &[0] };
        let times = [idle, 1000].map(u64::to_be_bytes).concat();
        let recording = [RECORDING, &[version], &[0; 16], &recorded.to_be_bytes(), &[0xff; 8], flag].concat();
        let processor = [PAUSE_MARK, 5000].map(u64::to_be_bytes).concat();
        [b"QEVM", &clock[..], &times, &recording, &position.to_be_bytes(), b"\x7e", &processor].concat()
    }

    #[test]
    fn a_saved_machine_does_not_depend_on_the_moments_at_which_threads_of_qemu_ran() {
        for version in [2, 3] {
            let [mut early, mut late] = [saved(version, 1024, 900, 40), saved(version, 4000, 1000, 55)];
            assert!(remove_host_times(&mut early).is_some() && remove_host_times(&mut late).is_some());
            assert!(early == late, "version {version}");
            assert_eq!(early, saved_without_host_times(version));
        }
        assert!(remove_host_times(&mut b"another format".to_vec()).is_none());
    }

    /// Returns the state of a machine that had executed 1000 instructions of 4 ns when it was paused.
    fn saved_without_host_times(version: u8) -> Vec<u8> {
        let mut state = saved(version, 5000 + PAUSE_NS - 4000, 1000, 0);
        state[4..28].fill(0);
        state
    }
}
