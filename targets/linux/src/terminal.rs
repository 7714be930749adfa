//! Terminals: their size, and sessions with a controlling terminal.
#![expect(unsafe_code, reason = "setsid(2) between fork(2) and execve(2), ioctl(2)")]

use crate::sys::checked;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The number of rows and columns of a terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// The number of rows.
    pub rows: u16,
    /// The number of columns.
    pub columns: u16,
}

/// Returns the size of a terminal.
///
/// # Errors
/// If it is no terminal.
pub fn size(terminal: impl AsFd) -> io::Result<Size> {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the kernel writes into `size`, which lives longer than the call.
    checked(unsafe { libc::ioctl(terminal.as_fd().as_raw_fd(), libc::TIOCGWINSZ, &raw mut size) })?;
    Ok(Size { rows: size.ws_row, columns: size.ws_col })
}

/// Changes the size of a terminal. Its foreground processes get SIGWINCH.
///
/// # Errors
/// If it is no terminal.
pub fn resize(terminal: impl AsFd, size: Size) -> io::Result<()> {
    let size = libc::winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the kernel reads from `size`, which lives longer than the call.
    checked(unsafe { libc::ioctl(terminal.as_fd().as_raw_fd(), libc::TIOCSWINSZ, &raw const size) })
}

/// Prepares a command so that its process leads a new session. The terminal that is its standard input
/// controls the session: Ctrl-C and job control work there.
pub fn control_session(command: &mut Command) {
    // SAFETY: it takes no lock and allocates no memory: another thread may have held a lock, also the
    // allocator's, when this process was forked.
    unsafe { command.pre_exec(take_terminal) };
}

fn take_terminal() -> io::Result<()> {
    // SAFETY: both calls have no memory arguments.
    let controlled = unsafe { libc::setsid() != -1 && libc::ioctl(0, libc::TIOCSCTTY, 0) == 0 };
    if controlled { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::io::Read;
    use std::os::fd::FromRawFd;
    use std::process::Stdio;

    /// Creates a pseudoterminal. Returns its two ends: that of the program that shows it, and that of the
    /// processes.
    fn pseudoterminal() -> (File, File) {
        let mut outer = 0;
        let mut inner = 0;
        let name = std::ptr::null_mut();
        let settings = std::ptr::null();
        let size = std::ptr::null();
        // SAFETY: the kernel's two descriptors are written to variables that live longer than the call.
        let result = unsafe { libc::openpty(&raw mut outer, &raw mut inner, name, settings, size) };
        assert_eq!(result, 0, "{}", io::Error::last_os_error());
        // SAFETY: both have just been opened, and nothing else owns them.
        unsafe { (File::from_raw_fd(outer), File::from_raw_fd(inner)) }
    }

    #[test]
    fn a_session_is_controlled_by_its_terminal() {
        let (mut outer, inner) = pseudoterminal();
        resize(&outer, Size { rows: 30, columns: 77 }).unwrap();
        assert_eq!(size(&inner).unwrap(), Size { rows: 30, columns: 77 });
        let mut command = Command::new("sh");
        // Only a process with a controlling terminal can open /dev/tty.
        command.args(["-c", "stty size </dev/tty"]).stdin(inner.try_clone().unwrap()).stdout(inner);
        control_session(command.stderr(Stdio::null()));
        let mut child = command.spawn().unwrap();
        drop(command);
        let mut text = [0; 5];
        outer.read_exact(&mut text).unwrap();
        assert_eq!(&text, b"30 77");
        assert!(child.wait().unwrap().success());
        assert!(size(File::open("/dev/null").unwrap()).is_err());
    }
}
