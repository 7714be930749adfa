//! The shell in a virtual machine that was stopped in the middle of a test. All processes of the test are
//! stopped; only the first process and the shell run.
//!
//! The first process relays between the shell and the host over a virtio serial port, with the messages of
//! `transfer/shell_port.rs`. The shell gets a pseudoterminal if the user has a terminal, and otherwise pipes.

use crate::guest;
use crate::transfer::archive::{self, CpioWriter};
use crate::transfer::shell_port::{self, CHUNK, Kind, MessageBuffer, ShellRequest};
use crate::transfer::zero_compression::ZeroCompressor;
use linux::{scheduling, terminal};
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::Command;
use std::thread::yield_now;

/// The port between the shell and the host. It exists only if the host asks for a shell.
const TERMINAL: &str = "/dev/vport0p2";
/// The shells to run, the best first.
const SHELLS: [&str; 3] = ["/bin/bash", "/usr/bin/bash", "/bin/sh"];

/// How often output is still sent after the shell has ended: more than a full pipe or terminal holds.
/// Processes that it has left in the background may write forever.
const LAST_OUTPUTS: u32 = 100;

/// Sends the history of the run so far to the host, and then runs the shell that the host asks for until it
/// ends or the host closes the port.
///
/// # Errors
/// If a port or the shell cannot be used.
pub fn serve(run: &Path) -> io::Result<()> {
    let mut results = CpioWriter::new(ZeroCompressor::new(guest::open_port(guest::RESULTS)?));
    results.add_file(Path::new("history.jsonl"), 0o644, &run.join("history.jsonl"))?;
    results.finish()?;
    let mut port = guest::open_port(TERMINAL)?;
    shell_port::send(&mut port, Kind::Stopped, &[])?;
    // The recorded machine had only what the test needs, so the user's tools arrive now.
    archive::unpack(&mut port, Path::new("/"))?;
    // The controller, which serves the lossy disks, is stopped. A non-recursive bind mount hides their
    // mounts, so that the files below them can be read.
    mount(Some(guest::STORE), guest::STORE, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    let mut received = MessageBuffer::default();
    let request = loop {
        if let Some((_, request)) = received.next()? {
            break serde_json::from_slice(&request)?;
        }
        received.add(&read_available(&mut port)?);
    };
    Session::start(port, received, &request, run)?.relay()
}

/// A running shell, and what connects it with the host.
struct Session {
    port: File,
    received: MessageBuffer,
    shell: Pid,
    /// The shell's input; `None` after its end.
    input: Option<File>,
    /// Input that the shell has not taken yet.
    pending: Vec<u8>,
    /// The shell's output and errors, or its terminal.
    outputs: Vec<(Kind, File)>,
}

impl Session {
    fn start(port: File, received: MessageBuffer, request: &ShellRequest, run: &Path) -> io::Result<Session> {
        let shell = SHELLS.into_iter().find(|shell| Path::new(shell).exists()).unwrap_or("/bin/sh");
        let mut command = Command::new(shell);
        command.env_clear().envs(request.env.iter().cloned()).current_dir(run);
        let (input, outputs) = match request.terminal {
            Some((rows, columns)) => {
                let ends = nix::pty::openpty(None, None)?;
                // `openpty` does not set close-on-exec, but `try_clone` does, so the shell inherits no extra
                // copies.
                let outer = File::from(ends.master).try_clone()?;
                let inner = ends.slave.try_clone()?;
                terminal::resize(&outer, terminal::Size { rows, columns })?;
                command.stdin(inner.try_clone()?).stdout(inner.try_clone()?).stderr(inner);
                terminal::control_session(&mut command);
                (outer.try_clone()?, vec![(Kind::Output, outer)])
            }
            None => {
                let (stdin, input) = io::pipe()?;
                let (output, stdout) = io::pipe()?;
                let (errors, stderr) = io::pipe()?;
                command.stdin(stdin).stdout(stdout).stderr(stderr);
                let [input, output, errors] =
                    [OwnedFd::from(input), output.into(), errors.into()].map(File::from);
                (input, vec![(Kind::Output, output), (Kind::Errors, errors)])
            }
        };
        // The command holds the shell's ends until it is dropped at the end.
        let shell = Pid::from_raw(command.spawn()?.id().cast_signed());
        Ok(Session { port, received, shell, input: Some(input), pending: Vec::new(), outputs })
    }

    /// Passes input and output on until the shell ends.
    ///
    /// This never sleeps: if all processes did, the machine would skip the time until the next timer, and
    /// connections of the stopped nodes would expire while the user thinks.
    fn relay(mut self) -> io::Result<()> {
        // This loop spins, so it takes the lowest priority and leaves the CPU to the user's commands.
        scheduling::set_nice(0, scheduling::LOWEST)?;
        let mut has_ended = false;
        let mut last_outputs = 0;
        loop {
            while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                match status {
                    WaitStatus::StillAlive => break,
                    WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, _, _) => {
                        has_ended |= pid == self.shell;
                    }
                    _ => {}
                }
            }
            let has_received = self.receive_input()?;
            let has_passed_on = self.pass_input_on()?;
            let has_sent = self.send_output()?;
            let is_busy = has_received || has_passed_on || has_sent;
            if is_busy && has_ended {
                last_outputs += 1;
            }
            if is_busy && last_outputs < LAST_OUTPUTS {
                continue;
            }
            if has_ended {
                return shell_port::send(&mut self.port, Kind::Exited, &[]);
            }
            yield_now();
        }
    }

    /// Handles messages of the host. Returns whether there were any.
    fn receive_input(&mut self) -> io::Result<bool> {
        let mut any = is_ready(&self.port, PollFlags::POLLIN)?;
        if any {
            self.received.add(&read_available(&mut self.port)?);
        }
        // The first message may have arrived together with the request for the shell.
        while let Some((kind, contents)) = self.received.next()? {
            any = true;
            match kind {
                Kind::Input if contents.is_empty() => self.input = None,
                Kind::Input => self.pending = contents,
                Kind::Resize => {
                    if let (Some(size), Some(input)) = (shell_port::decode_size(&contents), &self.input) {
                        terminal::resize(input, size)?;
                    }
                }
                _ => {}
            }
        }
        Ok(any)
    }

    /// Passes input on to the shell, as much as it takes. Returns whether it took any.
    fn pass_input_on(&mut self) -> io::Result<bool> {
        if self.pending.is_empty() {
            return Ok(false);
        }
        if let Some(input) = &mut self.input {
            if !is_ready(&*input, PollFlags::POLLOUT)? {
                return Ok(false);
            }
            match input.write(&self.pending) {
                Ok(count) => {
                    self.pending.drain(..count);
                }
                // The shell ended.
                Err(_) => self.input = None,
            }
        }
        if self.input.is_none() {
            self.pending.clear();
        }
        if self.pending.is_empty() {
            shell_port::send(&mut self.port, Kind::Taken, &[])?;
        }
        Ok(true)
    }

    /// Sends output to the host. Returns whether there was any.
    fn send_output(&mut self) -> io::Result<bool> {
        let mut sent = false;
        for (kind, output) in &mut self.outputs {
            if is_ready(&*output, PollFlags::POLLIN)? {
                // A terminal without processes fails instead of ending.
                let bytes = read_available(output).unwrap_or_default();
                if !bytes.is_empty() {
                    shell_port::send(&mut self.port, *kind, &bytes)?;
                    sent = true;
                }
            }
        }
        Ok(sent)
    }
}

/// Returns whether a file can be read or written without waiting.
fn is_ready(file: &File, how: PollFlags) -> io::Result<bool> {
    let mut files = [PollFd::new(file.as_fd(), how)];
    poll(&mut files, PollTimeout::ZERO)?;
    Ok(files[0].revents().is_some_and(|ready| ready.intersects(how)))
}

/// Reads the available bytes, and waits if there are none. The end of the file is an error.
fn read_available(file: &mut File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; CHUNK];
    let count = file.read(&mut bytes)?;
    bytes.truncate(count);
    if bytes.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
}
