//! The first process in a virtual machine: prepares Linux, runs the test, and hands over the run directory.
//!
//! It mounts the kernel's file systems, loads modules, and pauses the machine. The host saves the machine at
//! that point, and continues it for each test. The process then reads the test from the host through QEMU's
//! `fw_cfg`, seeds the kernel's random numbers, and runs the test as a child.
//!
//! When the test has ended, the run directory goes to the host as a cpio archive over a virtio serial port.
//! If the test stops itself instead, all processes are stopped and a shell is served (`guest_shell.rs`).

pub mod guest_shell;

use crate::transfer::archive;
use crate::transfer::zero_compression::ZeroCompressor;
use cluster::HarnessError;
use history::Time;
use linux::net::Links;
use linux::process::Process;
use linux::virtual_machine;
use nix::mount::{MsFlags, mount};
use nix::sys::reboot::{RebootMode, reboot};
use nix::sys::signal::{Signal, kill, raise};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread::{self, sleep};
use std::time::Duration;

/// The file in the virtual machine that says how to prepare it for any test, as a [`GuestSetup`].
pub const SETUP: &str = "/tribunal/setup.json";
/// The archive with the files of the test, which the host provides when the machine is ready for it
/// (`fw_cfg`).
pub const TASK: &str = "opt/tribunal/task";
/// The file in this archive that says what to run, as a [`GuestTask`].
pub const REQUEST: &str = "/tribunal/request.json";
/// The directory in the virtual machine with the modules of its kernel.
pub const MODULES: &str = "/tribunal/modules";
/// The directory in the virtual machine for run directories.
pub const STORE: &str = "/tribunal/store";
/// The file in the virtual machine with the time of the test at which it stops, and why: a [`PlannedStop`].
pub const STOP_TIME: &str = "/tribunal/stop-time";
/// The port that receives the run directory: the first of the first virtio console.
pub const RESULTS: &str = "/dev/vport0p1";
/// The directory of the driver of the ports, if it is loaded.
const PORT_DRIVER: &str = "/sys/bus/virtio/drivers/virtio_console";
/// Links in `/dev` that programs expect, with their targets. The kernel creates only devices there.
const DEVICE_LINKS: [(&str, &str); 4] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
];
/// The signal by which a test is asked to end cleanly.
pub const STOP_SIGNAL: i32 = Signal::SIGUSR1 as i32;
/// How long the port may take to appear.
const PORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The kernel modules that the first process loads.
#[derive(Debug, Serialize, Deserialize)]
pub struct GuestSetup {
    /// The names of the kernel modules to load before the test, in this order. Their files are in
    /// [`MODULES`].
    pub modules: Vec<String>,
    /// The names of the kernel modules to load after the test, in this order. They drive the virtual serial
    /// port through which the host receives the run directory.
    pub port_modules: Vec<String>,
}

/// When a test in a virtual machine stops: at most one of these times is not [`Time::NEVER`]. Before it, the
/// machine executes the same instructions whatever these times are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedStop {
    /// When it stops because a user wants to look at it.
    pub shell: Time,
    /// When it pauses, so that the host can copy the machine and continue the copies with other seeds.
    pub branch: Time,
}

impl PlannedStop {
    /// The test does not stop before its end.
    pub const NEVER: PlannedStop = PlannedStop { shell: Time::NEVER, branch: Time::NEVER };

    /// Encodes it as the contents of its file. The first byte is never zero, because the time that it takes
    /// to write a file depends on the number of zeros at its beginning.
    pub fn encode(self) -> Vec<u8> {
        [&[1], &self.shell.0.to_le_bytes()[..], &self.branch.0.to_le_bytes()].concat()
    }

    /// Reads the stop that the host has requested.
    ///
    /// # Errors
    /// If this is no virtual machine.
    pub fn read() -> io::Result<PlannedStop> {
        let bytes = fs::read(STOP_TIME)?;
        let Some(([shell, branch, ..], _)) = bytes.get(1..).map(<[u8]>::as_chunks::<8>) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(PlannedStop { shell: Time(u64::from_le_bytes(*shell)), branch: Time(u64::from_le_bytes(*branch)) })
    }
}

/// The test that the first process runs.
#[derive(Debug, Serialize, Deserialize)]
pub struct GuestTask {
    /// The arguments with which `tribunal` runs the test.
    pub args: Vec<String>,
    /// The environment variables of the test.
    pub env: Vec<(String, String)>,
    /// The directory in which the test runs.
    pub directory: String,
    /// The seed of the kernel's random numbers.
    pub seed: u64,
}

/// Runs as process 1 of a virtual machine, and switches the machine off at the end. Returns only if that
/// fails, or if this is not process 1.
pub fn run() -> ExitCode {
    // Elsewhere this would mount file systems and switch the machine off.
    if std::process::id() != 1 || !Path::new(SETUP).exists() {
        eprintln!("tribunal: `tribunal machine` runs only in the virtual machines of --on vm");
        return ExitCode::from(254);
    }
    if let Err(error) = run_test() {
        eprintln!("tribunal: in the virtual machine: {error}");
    }
    nix::unistd::sync();
    let Err(error) = reboot(RebootMode::RB_POWER_OFF);
    eprintln!("tribunal: cannot switch the virtual machine off: {error}");
    ExitCode::FAILURE
}

fn run_test() -> Result<(), HarnessError> {
    let setup: GuestSetup = read_json(SETUP)?;
    mount_all()?;
    create_device_links()?;
    load(&setup.modules)?;
    // Not every kernel has cgroups for all resources.
    let _ = mount(Some("none"), "/sys/fs/cgroup", Some("cgroup2"), MsFlags::empty(), None::<&str>);
    Links::here()
        .and_then(|mut links| links.up("lo"))
        .map_err(|error| HarnessError::new("set up the loopback device", error))?;

    // The machine is saved in `receive_task`. Everything after that runs once for each test.
    let port = release_port()?;
    let task = receive_task().map_err(|error| HarnessError::new("receive the test from the host", error))?;
    let mut command = Command::new("/proc/self/exe");
    command.args(&task.args).env_clear().envs(task.env).current_dir(&task.directory);
    let child = command.spawn().map_err(|error| HarnessError::new("start the test", error))?;
    let test = Process::of(child.id());
    thread::spawn(move || interrupt_on_input(test));

    if is_stopped_before_exit(Pid::from_raw(child.id() as i32)) {
        const DOING: &str = "open a shell in the virtual machine";
        // PID -1 means all processes but this one, so this stops the nodes.
        kill(Pid::from_raw(-1), Signal::SIGSTOP)
            .map_err(|error| HarnessError::new(DOING, io::Error::from(error)))?;
        connect_port(&setup, port.as_deref())?;
        return only_run()
            .and_then(|run| guest_shell::serve(&run))
            .map_err(|error| HarnessError::new(DOING, error));
    }
    connect_port(&setup, port.as_deref())?;
    send_run_directory().map_err(|error| HarnessError::new("send the run directory to the host", error))
}

/// Ends the test early if the host sends a line to the console. Switches the machine off if nothing was
/// recorded yet, since starting a cluster may take minutes.
fn interrupt_on_input(test: Option<Process>) {
    if io::stdin().read_line(&mut String::new()).unwrap_or(0) == 0 {
        return;
    }
    let history = only_run().and_then(|run| fs::metadata(run.join("history.jsonl")));
    if history.is_ok_and(|history| history.len() > 0) {
        if let Some(test) = test {
            // It may have ended meanwhile.
            let _gone = test.signal(STOP_SIGNAL);
        }
    } else {
        let _refused = reboot(RebootMode::RB_POWER_OFF);
    }
}

fn read_json<T: DeserializeOwned>(path: &str) -> Result<T, HarnessError> {
    let read = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.map_err(|error| HarnessError::new(format!("read {path}"), error))
}

/// Pauses this machine, so that the host can save it. All tests of a system continue it from here.
fn receive_task() -> io::Result<GuestTask> {
    virtual_machine::pause()?;
    let files = virtual_machine::host_file(TASK)?;
    archive::unpack(&files.unwrap_or_default()[..], Path::new("/"))?;
    let task: GuestTask = serde_json::from_slice(&fs::read(REQUEST)?)?;
    virtual_machine::seed_random_numbers(task.seed)?;
    Ok(task)
}

/// Returns whether this process runs in a virtual machine of `--on vm`.
pub fn is_guest() -> bool {
    Path::new(SETUP).exists()
}

/// Pauses this machine, so that the host can copy it. Returns the seed with which this copy continues, which
/// also determines the kernel's random numbers.
///
/// # Errors
/// If this is no virtual machine, or the host provides no seed.
pub fn branch() -> io::Result<u64> {
    virtual_machine::pause()?;
    let seed = virtual_machine::host_file(TASK)?.and_then(|bytes| bytes.try_into().ok());
    let seed = seed.map(u64::from_le_bytes).ok_or_else(|| io::Error::other("the host provides no seed"))?;
    virtual_machine::seed_random_numbers(seed)?;
    Ok(seed)
}

/// Stops this process, which runs the test. The first process notices it, stops the nodes and opens the
/// shell.
pub fn stop_for_shell() {
    let _ = raise(Signal::SIGSTOP);
}

fn mount_all() -> Result<(), HarnessError> {
    for (kind, place) in [
        ("proc", "/proc"),
        ("sysfs", "/sys"),
        ("devtmpfs", "/dev"),
        ("devpts", "/dev/pts"),
        ("tmpfs", "/dev/shm"),
        ("tmpfs", "/run"),
        ("tmpfs", STORE),
    ] {
        mount_new(kind, place).map_err(|error| HarnessError::new(format!("mount {place}"), error))?;
    }
    // No tmpfs is mounted on `/tmp`, since it would hide files that were copied there from the host.
    fs::set_permissions("/tmp", Permissions::from_mode(0o1777))
        .map_err(|error| HarnessError::new("let all users write to /tmp", error))
}

fn mount_new(kind: &str, place: &str) -> io::Result<()> {
    fs::create_dir_all(place)?;
    Ok(mount(Some("none"), place, Some(kind), MsFlags::empty(), None::<&str>)?)
}

fn create_device_links() -> Result<(), HarnessError> {
    for (path, target) in DEVICE_LINKS {
        symlink(target, path).map_err(|error| HarnessError::new(format!("create the link {path}"), error))?;
    }
    Ok(())
}

/// Unbinds the virtio console device from its driver, if the driver is built into the kernel, and returns the
/// device's name. Some versions of QEMU cannot continue a saved machine in which the device is in use.
fn release_port() -> Result<Option<String>, HarnessError> {
    let entries = fs::read_dir(PORT_DRIVER).into_iter().flatten().flatten();
    let mut names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let Some(device) = names.find(|name| name.starts_with("virtio")) else { return Ok(None) };
    fs::write(Path::new(PORT_DRIVER).join("unbind"), &device)
        .map_err(|error| HarnessError::new(format!("release the device {device}"), error))?;
    Ok(Some(device))
}

/// Makes the ports to the host appear. `released` is the result of [`release_port`].
fn connect_port(setup: &GuestSetup, released: Option<&str>) -> Result<(), HarnessError> {
    load(&setup.port_modules)?;
    let Some(device) = released else { return Ok(()) };
    fs::write(Path::new(PORT_DRIVER).join("bind"), device)
        .map_err(|error| HarnessError::new("connect the port to the host", error))
}

fn load(modules: &[String]) -> Result<(), HarnessError> {
    for name in modules {
        load_module(name)
            .map_err(|error| HarnessError::new(format!("load the kernel module {name}"), error))?;
    }
    Ok(())
}

fn load_module(name: &str) -> io::Result<()> {
    let module = File::open(Path::new(MODULES).join(name))?;
    Ok(nix::kmod::finit_module(&module, c"", nix::kmod::ModuleInitFlags::empty())?)
}

/// Waits for the test, and for all processes that lose their parents. Returns whether the test stopped itself
/// for a shell; otherwise it has ended.
fn is_stopped_before_exit(test: Pid) -> bool {
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WUNTRACED)) {
        match status {
            WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, _, _) if pid == test => return false,
            WaitStatus::Stopped(pid, _) if pid == test => return true,
            _ => {}
        }
    }
    false
}

/// Returns the run directory, which is two levels below the store. It does not use the link `latest`, which
/// is missing if the cluster did not start.
fn only_run() -> io::Result<PathBuf> {
    let mut path = PathBuf::from(STORE);
    for _ in 0..2 {
        let found =
            fs::read_dir(&path)?.flatten().find(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        path = found.ok_or_else(|| io::Error::other("the test created no run directory"))?.path();
    }
    Ok(path)
}

/// Opens a port to the host, which appears soon after its driver was loaded.
pub fn open_port(path: &str) -> io::Result<File> {
    let mut waited = Duration::ZERO;
    while !Path::new(path).exists() && waited < PORT_TIMEOUT {
        sleep(Duration::from_millis(10));
        waited += Duration::from_millis(10);
    }
    File::options().read(true).write(true).open(path)
}

/// Writes the run directory to the port.
fn send_run_directory() -> io::Result<()> {
    let run = only_run()?;
    let mut writer = archive::CpioWriter::new(ZeroCompressor::new(open_port(RESULTS)?));
    archive::add_tree(&mut writer, &run, Path::new(""))?;
    writer.finish()?;
    Ok(())
}
