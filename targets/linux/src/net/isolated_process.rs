//! A process in its own namespaces: network, host name, mounts and processes.
//!
//! The child that `Command` forks is PID 1 of a new PID namespace. Before `exec`, it forks again: the second
//! process executes the program, and the first stays as a minimal init. The init reaps orphans, writes the
//! program's wait status to a pipe, and exits, whereupon the kernel kills the rest of the namespace.
#![expect(unsafe_code, reason = "namespaces, and what must happen between fork and exec")]

use super::namespace::{Namespace, unshare};
use crate::sys::checked;
use std::ffi::{CStr, CString};
use std::io::{self, PipeReader, Read, pipe};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::ptr::{null, null_mut};

/// A running program in its own namespaces. The first process of its PID namespace is a small init of ours,
/// which reaps orphans; the program is its child. When the init is killed, the kernel kills every process in
/// the namespace.
#[derive(Debug)]
pub struct IsolatedProcess {
    child: Child,
    exit_status: PipeReader,
}

impl IsolatedProcess {
    /// Starts `command` in this network namespace and in new mount, UTS and PID namespaces, where `name` is
    /// the host name. The calling thread must not be used for anything else afterwards and must live as long
    /// as the program: when the thread ends, or this whole process is killed, the kernel kills every process
    /// in the new PID namespace.
    ///
    /// # Errors
    /// If the kernel refuses, or there is no such program.
    pub fn start(mut command: Command, name: &str, network: &Namespace) -> io::Result<IsolatedProcess> {
        network.enter()?;
        // This applies to its children only.
        unshare(libc::CLONE_NEWPID)?;
        let (exit_status, status_pipe) = pipe()?;
        let status_pipe = OwnedFd::from(status_pipe);
        let name = name.to_owned();
        // SAFETY: the closure runs between fork and exec. It makes only system calls, allocates nothing and
        // takes no lock.
        unsafe {
            command.pre_exec(move || {
                // The calling thread keeps its mounts: with the new /proc it could not find the process that
                // it started.
                unshare(libc::CLONE_NEWNS | libc::CLONE_NEWUTS)?;
                make_mounts_private()?;
                set_host_name(&name)?;
                become_init(status_pipe.as_raw_fd())
            })
        };
        let child = command.spawn()?;
        Ok(IsolatedProcess { child, exit_status })
    }

    /// Returns the pid of the namespace's init process, the parent of the program, as the caller sees it.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the program has ended, and returns its exit status. If the init was killed, and with it
    /// every process in the namespace, returns the exit status of the init.
    ///
    /// # Errors
    /// If the init is no longer a child of this process.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        let ended = self.child.wait()?;
        let mut status = [0; 4];
        // The init reports the program's exit status and exits; if it was killed before, there is nothing to
        // read.
        Ok(match self.exit_status.read_exact(&mut status) {
            Ok(()) => ExitStatus::from_raw(i32::from_ne_bytes(status)),
            Err(_) => ended,
        })
    }
}

/// Makes this process and its future children see `file` in place of `original`. No other process is
/// affected.
///
/// # Errors
/// If this process has several threads or may not mount, or one of the files does not exist.
pub fn replace_file(original: &CStr, file: &Path) -> io::Result<()> {
    unshare(libc::CLONE_NEWNS)?;
    // Later mounts of others are still seen here.
    mount(c"none", c"/", null(), libc::MS_REC | libc::MS_SLAVE)?;
    mount(&CString::new(file.as_os_str().as_encoded_bytes())?, original, null(), libc::MS_BIND)
}

/// Lets this process call [`replace_file`] although it has lost its capabilities by `exec`, as the nodes of
/// an ordinary user have: it gets them in a user namespace of its own. The programs that it starts get none.
/// Outside of a user namespace, this would stop `sudo` from working, so only nodes that are in one anyway
/// should call it.
///
/// # Errors
/// If this process has several threads, or the kernel refuses.
pub fn gain_right_to_mount() -> io::Result<()> {
    match unshare(libc::CLONE_NEWNS) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => super::user::enter(),
        result => result,
    }
}

/// Makes mounts in this mount namespace invisible outside.
fn make_mounts_private() -> io::Result<()> {
    mount(c"none", c"/", null(), libc::MS_REC | libc::MS_PRIVATE)
}

fn mount(source: &CStr, target: &CStr, kind: *const libc::c_char, flags: libc::c_ulong) -> io::Result<()> {
    // SAFETY: strings that end with a zero, or null where the kernel allows it.
    checked(unsafe { libc::mount(source.as_ptr(), target.as_ptr(), kind, flags, null()) })
}

fn set_host_name(name: &str) -> io::Result<()> {
    // SAFETY: the pointer and the length are those of `name`.
    checked(unsafe { libc::sethostname(name.as_ptr().cast(), name.len()) })
}

/// Turns the calling process, just forked, into the init of its PID namespace, and returns in a second
/// process, which is to execute the program.
///
/// # Safety
/// Only between fork and exec. It makes system calls only, as the copy of a process with many threads must.
unsafe fn become_init(status_pipe: RawFd) -> io::Result<()> {
    // SAFETY: plain system call.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) })?;
    // In a container with a masked /proc the kernel refuses to mount a new one; most programs do not need it.
    let flags = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
    let _masked = mount(c"proc", c"/proc", c"proc".as_ptr(), flags);
    // SAFETY: the caller guarantees that this runs between fork and exec; both processes go on with system
    // calls only.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(()),
        // SAFETY: this is the init of its PID namespace, and has no other purpose.
        program => unsafe { run_init(program, status_pipe) },
    }
}

/// The main loop of the init: reaps every child, reports how the program ended, and exits, which ends every
/// process in the namespace.
///
/// # Safety
/// As [`become_init`]. It never returns.
unsafe fn run_init(program: libc::pid_t, status_pipe: RawFd) -> ! {
    // SAFETY: plain system calls on memory of our own.
    unsafe {
        // A program that waits until a pipe is closed must not wait for the init, which has copies of all
        // descriptors.
        libc::syscall(libc::SYS_close_range, 0, status_pipe - 1, 0);
        libc::syscall(libc::SYS_close_range, status_pipe + 1, u32::MAX, 0);
        // Signal handlers of the process that was forked must not run here.
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::sigprocmask(libc::SIG_BLOCK, &all, null_mut());
        // If nothing reads the pipe any more, the parent ended before PR_SET_PDEATHSIG took effect.
        let mut reader = libc::pollfd { fd: status_pipe, events: 0, revents: 0 };
        if libc::poll(&mut reader, 1, 0) > 0 {
            libc::_exit(1);
        }
        libc::prctl(libc::PR_SET_NAME, c"first".as_ptr());
        let mut status = 0;
        loop {
            let ended = libc::waitpid(-1, &mut status, 0);
            if ended == program {
                libc::write(status_pipe, (&raw const status).cast(), size_of_val(&status));
                libc::_exit(0);
            }
            if ended < 0 && *libc::__errno_location() != libc::EINTR {
                libc::_exit(1);
            }
        }
    }
}
