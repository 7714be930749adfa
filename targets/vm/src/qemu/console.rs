//! The console of a virtual machine: QEMU writes it to a file, and users see a part of it. A line of input
//! interrupts the test.

use crate::qemu::watchdog::Watchdog;
use crate::qemu::{escaped, messages};
use cluster::HarnessError;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::symlink;
use std::path::{self, Path};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How often the console is read.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often an interrupt is sent again. Input is lost if it arrives while QEMU loads the machine.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The advice if a machine fails for an unknown reason.
pub const TRY_OTHERS: &str =
    "Try another kernel (--kernel FILE) or version of QEMU: see docs/reference/targets.md.";
/// How messages of this program begin.
const MESSAGE: &str = "tribunal: ";

/// What users see of a machine that runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice<'t> {
    /// The progress of the test, which replaces the previous one. It is empty at the end.
    Progress(&'t str),
    /// A line of a message that the test has printed.
    Output(&'t str),
    /// A warning of the host.
    Warning(&'t str),
}

/// The input of a machine's console.
#[derive(Debug)]
pub struct ConsoleInput {
    pipe: File,
    /// When the last interrupt was sent.
    requested: Option<Instant>,
}

impl ConsoleInput {
    /// Gives the machine that `qemu` starts a console, which writes to the file `console`. Creates its pipe
    /// in `folder`.
    ///
    /// # Errors
    /// If the pipe cannot be created.
    pub fn attach(qemu: &mut Command, folder: &Path, console: &Path) -> io::Result<ConsoleInput> {
        // QEMU appends `.in` and `.out`. The output is a regular file, so it never waits.
        let name = folder.join("console");
        symlink(path::absolute(console)?, name.with_extension("out"))?;
        mkfifo(&name.with_extension("in"), Mode::S_IRUSR | Mode::S_IWUSR)?;
        // While QEMU records and skips idle time, it holds back the input of serial ports, but not that of a
        // multiplexer.
        let device = format!("pipe,id=console,mux=on,path={}", escaped(&name));
        qemu.args(["-chardev", &device, "-serial", "chardev:console"]);
        // Opening a FIFO only for writing would block until QEMU has opened it for reading.
        let pipe = File::options().read(true).write(true).open(name.with_extension("in"))?;
        Ok(ConsoleInput { pipe, requested: None })
    }

    /// Interrupts the test, unless that was done only recently.
    fn interrupt_test(&mut self, notify: &mut dyn FnMut(Notice<'_>)) -> io::Result<()> {
        match self.requested {
            Some(requested) if requested.elapsed() < REQUEST_INTERVAL => return Ok(()),
            Some(_) => {}
            None => {
                notify(Notice::Progress(""));
                notify(Notice::Warning(
                    "waiting for the virtual machine to send its files; another Ctrl-C discards them",
                ));
            }
        }
        self.requested = Some(Instant::now());
        self.pipe.write_all(b"\n")
    }
}

/// Passes on what the machine prints until it is switched off, or `is_done` returns true. When `stop` becomes
/// true, the test is interrupted through `input`.
///
/// # Errors
/// If the console cannot be used, the machine hangs, or `stop` becomes true and there is no `input`.
pub fn follow(
    qemu: &mut Child,
    console: &Path,
    mut input: Option<ConsoleInput>,
    notify: &mut dyn FnMut(Notice<'_>),
    stop: &AtomicBool,
    is_done: impl Fn() -> bool,
) -> Result<(), HarnessError> {
    let mut file = File::open(console).map_err(console_error)?;
    let mut screen = ConsoleFilter { line: Vec::new(), in_message: false };
    let mut watchdog = Watchdog::new(console);
    loop {
        // Checked before reading, so that the last output is read.
        let ended = is_done() || qemu.try_wait().map_err(console_error)?.is_some();
        let mut new = Vec::new();
        file.read_to_end(&mut new).map_err(console_error)?;
        screen.add(&new, notify);
        if ended {
            notify(Notice::Progress(""));
            return Ok(());
        }
        if stop.load(Ordering::Relaxed) {
            let Some(input) = &mut input else {
                notify(Notice::Progress(""));
                return Err(interruption());
            };
            input.interrupt_test(notify).map_err(console_error)?;
        }
        sleep(POLL_INTERVAL);
        watchdog.waited(POLL_INTERVAL).map_err(|error| {
            notify(Notice::Progress(""));
            let why = format!("{error}; QEMU: {}", messages(console));
            HarnessError::new("run the virtual machine", why).advise(TRY_OTHERS)
        })?;
    }
}

fn console_error(error: io::Error) -> HarnessError {
    HarnessError::new("use the console of the virtual machine", error)
}

/// Returns the error for a machine that has ended without sending its files, because of a signal.
pub fn interruption() -> HarnessError {
    let why = "the run was interrupted before the machine had sent one";
    HarnessError::new("get a history from the virtual machine", why)
}

/// The part of the console's output that users see: progress, and messages of this program.
struct ConsoleFilter {
    line: Vec<u8>,
    /// Whether the last line belonged to a message.
    in_message: bool,
}

impl ConsoleFilter {
    fn add(&mut self, output: &[u8], notify: &mut dyn FnMut(Notice<'_>)) {
        for byte in output {
            match byte {
                b'\r' | b'\n' => {
                    let line = std::mem::take(&mut self.line);
                    self.show(&String::from_utf8_lossy(&line), notify);
                }
                byte => self.line.push(*byte),
            }
        }
    }

    fn show(&mut self, line: &str, notify: &mut dyn FnMut(Notice<'_>)) {
        // A message may have further lines, such as the end of a log. It ends at a progress line, which
        // begins with an escape sequence, or at a line of the kernel, which begins with `[` and the time.
        self.in_message = line.contains(MESSAGE) || (self.in_message && !line.starts_with(['\x1b', '[']));
        if let Some(at) = line.find(MESSAGE) {
            notify(Notice::Progress(""));
            notify(Notice::Output(&line[at..]));
        } else if self.in_message && !line.is_empty() {
            notify(Notice::Output(line));
        } else if let Some(progress) = line.strip_prefix("\x1b[K") {
            notify(Notice::Progress(progress));
        }
    }
}

/// Returns the last lines of the file `console`.
pub fn last_lines(console: &Path) -> String {
    let text = fs::read(console).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(5)..].join("\n")
}
