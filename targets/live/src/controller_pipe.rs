//! The pipe between a controller and a warden, by which the warden learns whether it has to clean up.
//!
//! The *controller* is the main process of a run, and the *warden* is its child that cleans up if it is
//! killed. The warden writes one byte to its standard output when it is ready. The controller writes one byte
//! to the warden's standard input if it has cleaned up itself. If the controller ends without that, the
//! warden cleans up.

use cluster::HarnessError;
use linux::process::Process;
use nix::sys::signal::Signal;
use nix::unistd::setsid;
use std::io::{self, PipeWriter, Read, Write, pipe};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, sleep};
use std::time::Duration;

/// Sent by the controller if there is nothing to clean up.
const NOTHING_LEFT: u8 = b'.';
/// Sent by the warden when it is ready.
const READY: u8 = b'!';
/// How often the warden checks whether the controller has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running warden: a child process that cleans up if this process is killed. It removes mounts, containers
/// and faults that would remain.
#[derive(Debug)]
pub struct Warden {
    child: Child,
    controller_end: Option<PipeWriter>,
}

impl Warden {
    /// Starts a warden with this command, which must call [`crate::warden::watch`], and waits until it is
    /// ready.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(mut command: Command) -> Result<Warden, HarnessError> {
        let (child_stdin, controller_end) = pipe().map_err(start_error)?;
        let (mut ready, child_stdout) = pipe().map_err(start_error)?;
        // It must not keep any directory from being unmounted.
        command.current_dir("/").stdin(child_stdin).stdout(child_stdout).stderr(Stdio::null());
        let child = command.spawn().map_err(start_error)?;
        // This closes the command's copies of the pipe ends.
        drop(command);
        let warden = Warden { child, controller_end: Some(controller_end) };
        let mut byte = [0];
        ready
            .read_exact(&mut byte)
            .map_err(|_| start_error(io::Error::other("it exited before it was ready")))?;
        Ok(warden)
    }

    /// Ends the warden without cleaning, because nothing is left to be removed.
    pub fn stop(mut self) {
        if let Some(mut controller_end) = self.controller_end.take() {
            // If it has already ended, there is nothing to do.
            let _gone = controller_end.write_all(&[NOTHING_LEFT]);
        }
        let _reaped = self.child.wait();
    }
}

fn start_error(why: io::Error) -> HarnessError {
    HarnessError::new("start the warden, which cleans up if this process is killed", why)
}

/// Reports that this warden is ready, and waits for its controller. Returns the controller's process if it
/// has ended without cleaning up; `None` if there is nothing to clean up.
pub(crate) fn await_controller(controller: u32) -> Result<Option<Process>, String> {
    let owner = Process::of(controller).ok_or("the controller process does not exist")?;
    // A signal to the controller's terminal or process group must not end its warden.
    let _leader_already = setsid();
    let blocked = Signal::SIGHUP | Signal::SIGINT | Signal::SIGTERM | Signal::SIGQUIT;
    blocked.thread_block().map_err(|why| why.to_string())?;
    // If the write fails, the controller has already ended.
    let _controller_gone = io::stdout().write_all(&[READY]).and_then(|()| io::stdout().flush());

    // The pipe may stay open after the end of the controller: a child of it can be frozen before it has
    // closed its copy.
    let (sender, report) = mpsc::channel();
    thread::spawn(move || sender.send(reports_nothing_left(&mut io::stdin().lock())));
    while !owner.is_gone() {
        match report.recv_timeout(POLL_INTERVAL) {
            Ok(true) => return Ok(None),
            Ok(false) | Err(RecvTimeoutError::Disconnected) => sleep(POLL_INTERVAL),
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    Ok(Some(owner))
}

/// Waits for the controller. Returns whether it reports that nothing is left to clean up, before the pipe
/// closes.
fn reports_nothing_left(controller_end: &mut impl Read) -> bool {
    let mut byte = [0];
    matches!(controller_end.read(&mut byte), Ok(1) if byte[0] == NOTHING_LEFT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_farewell_differs_from_a_closed_pipe() {
        assert!(reports_nothing_left(&mut &b"."[..]));
        assert!(!reports_nothing_left(&mut &b""[..]) && !reports_nothing_left(&mut &b"x"[..]));
    }

    #[test]
    fn a_warden_that_does_not_start_is_an_error() {
        let error = Warden::start(Command::new("/no/such/program")).unwrap_err().to_string();
        assert!(error.contains("start the warden"), "{error}");
        let error = Warden::start(Command::new("true")).unwrap_err().to_string();
        assert!(error.contains("start the warden"), "{error}");
    }
}
