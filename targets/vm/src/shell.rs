//! The user's side of the shell in a stopped virtual machine: connects it with standard input and output.

use crate::image::contents::HOME;
use crate::image::initramfs::Initramfs;
use crate::transfer::shell_port::{self, CHUNK, Kind, MessageBuffer, ShellRequest};
use cluster::HarnessError;
use linux::terminal;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write, stderr, stdin, stdout};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::atomic::{AtomicBool, Ordering};

/// How long to wait for input or output before the stop flag is checked again. A signal that arrives just
/// before the wait does not interrupt it.
const POLL_MS: u16 = 500;

/// A virtual machine in which a test runs until it stops for a shell. It is switched off when this is
/// dropped.
#[derive(Debug)]
pub struct StoppedMachine {
    /// QEMU.
    pub qemu: Child,
    /// The port to the first process in the machine.
    pub port: UnixStream,
    /// The programs to add for the shell.
    pub tools: Initramfs,
}

impl Drop for StoppedMachine {
    fn drop(&mut self) {
        let _ = self.qemu.kill();
        let _ = self.qemu.wait();
    }
}

impl StoppedMachine {
    /// Returns whether the test was stopped; false if it ended before. Waits until one of the two has
    /// happened.
    ///
    /// # Errors
    /// If the machine sends something else.
    pub fn has_stopped(&mut self) -> io::Result<bool> {
        let mut received = MessageBuffer::default();
        let mut byte = [0];
        while self.port.read(&mut byte)? > 0 {
            received.add(&byte);
            if let Some((kind, _)) = received.next()? {
                return Ok(kind == Kind::Stopped);
            }
        }
        Ok(false)
    }

    /// Runs a shell in the machine, connected with standard input and output, until it ends or `stop` is
    /// true.
    ///
    /// # Errors
    /// If the machine fails.
    pub fn run_shell(mut self, stop: &AtomicBool) -> Result<(), HarnessError> {
        let ended = self.start_shell().and_then(|is_terminal| self.relay(is_terminal, stop));
        ended.map_err(|error| HarnessError::new("run a shell in the virtual machine", error))
    }

    /// Sends the tools and starts the shell. Returns whether it is used from a terminal.
    fn start_shell(&mut self) -> io::Result<bool> {
        self.tools.write_to(&self.port)?;
        let is_terminal = stdin().is_terminal() && stdout().is_terminal();
        let size = if is_terminal { Some(terminal::size(stdout())?) } else { None };
        let env = [
            ("PATH", crate::image::programs::SEARCH_PATH),
            ("HOME", HOME),
            ("LANG", "C.UTF-8"),
            ("TERM", &std::env::var("TERM").unwrap_or_default()),
            ("PS1", "tribunal:\\w# "),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .to_vec();

        let request = ShellRequest { terminal: size.map(|size| (size.rows, size.columns)), env };
        shell_port::send(&mut self.port, Kind::Start, &serde_json::to_vec(&request)?)?;
        Ok(size.is_some())
    }

    /// Passes input and output on until the shell ends.
    fn relay(&mut self, is_terminal: bool, stop: &AtomicBool) -> io::Result<()> {
        let _restored = if is_terminal { Some(RawTerminal::enter()?) } else { None };
        // Standard input is read without its buffer, because `poll` would not see the bytes left in that.
        let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
        let mut received = MessageBuffer::default();
        let mut size = None;
        // At most one piece of input is under way, so that neither side ever waits for the other to read.
        let mut may_send = true;
        let mut is_open = true;
        while !stop.load(Ordering::Relaxed) {
            let (has_output, has_input) = match self.wait(may_send && is_open) {
                Err(Errno::EINTR) => continue,
                ready => ready?,
            };
            if has_output {
                let mut bytes = [0; CHUNK];
                match self.port.read(&mut bytes)? {
                    0 => return Err(io::Error::other("the machine switched itself off")),
                    count => received.add(&bytes[..count]),
                }
                while let Some((kind, contents)) = received.next()? {
                    match kind {
                        Kind::Output => stdout().write_all(&contents).and_then(|()| stdout().flush())?,
                        Kind::Errors => stderr().write_all(&contents)?,
                        Kind::Taken => may_send = true,
                        Kind::Exited => return Ok(()),
                        _ => {}
                    }
                }
            } else if has_input {
                let mut bytes = [0; CHUNK];
                let count = input.read(&mut bytes)?;
                if is_terminal {
                    let new = terminal::size(stdout())?;
                    if size != Some(new) {
                        size = Some(new);
                        shell_port::send(&mut self.port, Kind::Resize, &shell_port::encode_size(new))?;
                    }
                }
                shell_port::send(&mut self.port, Kind::Input, &bytes[..count])?;
                may_send = false;
                is_open = count > 0;
            }
        }
        Ok(())
    }

    /// Waits a moment for output of the machine, or also for input of the user. Returns which of them is
    /// there.
    fn wait(&self, with_input: bool) -> Result<(bool, bool), Errno> {
        let input = stdin();
        let mut files = [
            PollFd::new(self.port.as_fd(), PollFlags::POLLIN),
            PollFd::new(input.as_fd(), PollFlags::POLLIN),
        ];
        let watched = if with_input { 2 } else { 1 };
        poll(&mut files[..watched], PollTimeout::from(POLL_MS))?;
        let [output, input] = files.map(|file| file.any().unwrap_or_default());
        Ok((output, with_input && input))
    }
}

/// Returns whether the machine sent something through the port, or closed it.
pub fn is_readable(port: &UnixStream) -> bool {
    let mut files = [PollFd::new(port.as_fd(), PollFlags::POLLIN)];
    poll(&mut files, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
}

/// A terminal that passes every key on, also Ctrl-C. Its settings are restored when this is dropped.
struct RawTerminal(Termios);

impl RawTerminal {
    fn enter() -> io::Result<RawTerminal> {
        let original = tcgetattr(stdin())?;
        let mut raw = original.clone();
        cfmakeraw(&mut raw);
        tcsetattr(stdin(), SetArg::TCSADRAIN, &raw)?;
        Ok(RawTerminal(original))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _ = tcsetattr(stdin(), SetArg::TCSADRAIN, &self.0);
    }
}
