//! A traced thread: its stops, registers and memory.
//!
//! Requests fail only if the thread was killed from outside. That is not reported here: its next stop is its exit.
#![expect(unsafe_code, reason = "ptrace(2), waitpid(2), process_vm_readv(2), pidfd_getfd(2)")]

use libc::{c_long, c_uint, c_void};
use std::ffi::{CStr, OsString};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

pub type Registers = libc::user_regs_struct;

const OPTIONS: i32 = libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACEEXIT
    | libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_EXITKILL;

/// The length of the instruction `syscall`, and its code.
pub const SYSCALL_LENGTH: u64 = 2;
const SYSCALL: u64 = 0x050f;

/// A thread that the calling thread traces, by its id outside the sandbox. The id stays its own until its end was awaited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tracee(pub i32);

/// Why a thread has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// One of `PTRACE_EVENT_…`.
    Event(i32),
    /// It is about to receive this signal.
    Signal(i32),
    /// It enters or leaves a system call, after [`Tracee::finish_call`].
    Call,
    /// It has ended with this status of wait(2).
    Gone(i32),
}

impl Tracee {
    fn request(self, request: c_uint, address: u64, data: u64) -> c_long {
        // SAFETY: `data` is a number, or for the requests that take a pointer, one to a live value of the type that they need.
        unsafe { libc::ptrace(request, self.0, address as *mut c_void, data as *mut c_void) }
    }

    /// Begins to trace a child process, and all that it starts.
    pub fn seize(self) -> io::Result<()> {
        let result = self.request(libc::PTRACE_SEIZE, 0, OPTIONS as u64);
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    pub fn detach(self) {
        self.request(libc::PTRACE_DETACH, 0, 0);
    }

    /// Lets the thread go on, and receive `signal` unless that is 0.
    pub fn resume(self, signal: i32) {
        self.request(libc::PTRACE_CONT, 0, signal as u64);
    }

    /// Stops the running thread. A system call in which it sleeps begins again later.
    pub fn interrupt(self) {
        self.request(libc::PTRACE_INTERRUPT, 0, 0);
    }

    /// Waits for the next stop; `None` if a signal to the caller has ended the wait.
    pub fn next_stop(self) -> Option<Stop> {
        let mut status = 0;
        // SAFETY: `status` is a live integer.
        if unsafe { libc::waitpid(self.0, &raw mut status, libc::__WALL) } < 0 {
            let is_interrupted = io::Error::last_os_error().kind() == io::ErrorKind::Interrupted;
            return (!is_interrupted).then_some(Stop::Gone(libc::SIGKILL));
        }
        Some(match (libc::WIFSTOPPED(status), status >> 16, libc::WSTOPSIG(status)) {
            (false, ..) => Stop::Gone(status),
            (true, 0, signal) if signal == libc::SIGTRAP | 0x80 => Stop::Call,
            (true, 0, signal) => Stop::Signal(signal),
            (true, event, _) => Stop::Event(event),
        })
    }

    /// Waits for a stop that is certain to come soon.
    pub fn wait(self) -> Stop {
        std::iter::repeat_with(|| self.next_stop()).flatten().next().unwrap_or(Stop::Gone(0))
    }

    /// Waits for the end of a thread that is exiting or was killed.
    pub fn reap(self) {
        while !matches!(self.wait(), Stop::Gone(_)) {
            self.resume(0);
        }
    }

    /// Sends a signal to its process.
    pub fn signal(self, signal: i32) {
        // SAFETY: no memory is involved, and the id is still that of the thread.
        unsafe { libc::kill(self.0, signal) };
    }

    /// Sends a signal to this thread of the process `leader`.
    pub fn signal_thread(self, leader: Tracee, signal: i32) {
        // SAFETY: as in `signal`.
        unsafe { libc::syscall(libc::SYS_tgkill, leader.0, self.0, signal) };
    }

    /// Returns the id of the new thread, or the exit status, at an event that has one.
    pub fn event_message(self) -> i32 {
        let mut message = 0u64;
        self.request(libc::PTRACE_GETEVENTMSG, 0, (&raw mut message).expose_provenance() as u64);
        message as i32
    }

    pub fn registers(self) -> Registers {
        // SAFETY: the struct has only integers.
        let mut registers: Registers = unsafe { std::mem::zeroed() };
        self.request(libc::PTRACE_GETREGS, 0, (&raw mut registers).expose_provenance() as u64);
        registers
    }

    pub fn set_registers(self, registers: &Registers) {
        self.request(libc::PTRACE_SETREGS, 0, std::ptr::from_ref(registers).expose_provenance() as u64);
    }

    /// Lets the thread run until it enters or leaves a system call, which must not sleep. Returns its registers there.
    pub fn finish_call(self) -> Registers {
        self.request(libc::PTRACE_SYSCALL, 0, 0);
        // A signal for the program that is due before the call stays pending.
        loop {
            match self.wait() {
                Stop::Signal(signal) => self.request(libc::PTRACE_SYSCALL, 0, signal as u64),
                Stop::Event(libc::PTRACE_EVENT_SECCOMP) => self.request(libc::PTRACE_SYSCALL, 0, 0),
                _ => return self.registers(),
            };
        }
    }

    /// Makes a thread that has just left the system call in `original` execute the one in `changed`, too.
    pub fn follow_with(self, original: &Registers, changed: &Registers) {
        // The handler of a signal would run between the two.
        let (mut blocked, all) = (0u64, u64::MAX);
        self.request(libc::PTRACE_GETSIGMASK, 8, (&raw mut blocked).expose_provenance() as u64);
        self.request(libc::PTRACE_SETSIGMASK, 8, (&raw const all).expose_provenance() as u64);

        self.set_registers(&Registers { rip: original.rip - SYSCALL_LENGTH, orig_rax: u64::MAX, ..*changed });
        self.finish_call();
        self.finish_call();
        self.request(libc::PTRACE_SETSIGMASK, 8, (&raw const blocked).expose_provenance() as u64);
    }

    /// Ends the call at which the thread stands as a pending signal does: it fails or begins again, as the handler has requested.
    pub fn interrupt_call(self, original: &Registers) {
        const ERESTARTSYS: i64 = 512;
        self.set_registers(&Registers { orig_rax: u64::MAX, ..*original });
        self.finish_call();
        self.set_registers(&Registers { rax: -ERESTARTSYS as u64, ..*original });
    }

    /// Executes the call that `changed` describes instead of the one at which the thread stands, and returns its result. The
    /// program finds the `original` arguments in its registers.
    pub fn substitute(self, original: &Registers, changed: &Registers) -> i64 {
        self.set_registers(changed);
        let rax = self.finish_call().rax;
        self.set_registers(&Registers { rax, orig_rax: u64::MAX, ..*original });
        rax as i64
    }

    /// Makes a thread that is not in a system call execute the one in `changed`, and returns its result.
    pub fn inject(self, original: &Registers, changed: &Registers) -> i64 {
        let code = self.request(libc::PTRACE_PEEKTEXT, original.rip, 0) as u64;
        self.request(libc::PTRACE_POKETEXT, original.rip, SYSCALL);
        self.set_registers(changed);
        self.finish_call();
        let result = self.finish_call().rax;
        self.request(libc::PTRACE_POKETEXT, original.rip, code);
        self.set_registers(original);
        result as i64
    }

    /// Fills `buffer` from its memory. Returns whether all of it could be read.
    pub fn read(self, address: u64, buffer: &mut [u8]) -> bool {
        let local = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
        let remote = libc::iovec { iov_base: address as *mut c_void, iov_len: buffer.len() };
        // SAFETY: `local` describes the buffer; `remote` is memory of another process.
        unsafe { libc::process_vm_readv(self.0, &local, 1, &remote, 1, 0) == buffer.len() as isize }
    }

    /// Writes into its memory. Returns whether all could be written.
    pub fn write(self, address: u64, bytes: &[u8]) -> bool {
        let local = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        let remote = libc::iovec { iov_base: address as *mut c_void, iov_len: bytes.len() };
        // SAFETY: `local` describes the bytes, which are only read; `remote` is memory of another process.
        unsafe { libc::process_vm_writev(self.0, &local, 1, &remote, 1, 0) == bytes.len() as isize }
    }

    /// Returns `N` words of its memory.
    pub fn words<const N: usize>(self, address: u64) -> Option<[u64; N]> {
        let mut bytes = [[0; 8]; N];
        self.read(address, bytes.as_flattened_mut()).then(|| bytes.map(u64::from_ne_bytes))
    }

    /// Writes words into its memory, unless the address is null.
    pub fn write_words<const N: usize>(self, address: u64, words: [u64; N]) -> bool {
        address == 0 || self.write(address, words.map(u64::to_ne_bytes).as_flattened())
    }

    pub fn integer(self, address: u64) -> Option<u32> {
        let mut bytes = [0; 4];
        self.read(address, &mut bytes).then(|| u32::from_ne_bytes(bytes))
    }

    /// Returns the path at an address.
    pub fn path(self, mut address: u64) -> Option<PathBuf> {
        /// A piece never crosses the end of a page, after which the memory may end.
        const PIECE: u64 = 256;
        let mut path = Vec::new();
        while path.len() < libc::PATH_MAX as usize {
            let piece = &mut [0; PIECE as usize][..(PIECE - address % PIECE) as usize];
            self.read(address, piece).then_some(())?;
            if let Ok(last) = CStr::from_bytes_until_nul(piece) {
                path.extend_from_slice(last.to_bytes());
                return Some(OsString::from_vec(path).into());
            }
            path.extend_from_slice(piece);
            address += piece.len() as u64;
        }
        None
    }

    /// Returns the text of a file in its directory of `/proc`; empty if it is gone.
    pub fn file(self, name: &str) -> String {
        let bytes = std::fs::read(format!("/proc/{0}/task/{0}/{name}", self.0)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns a handle of the process that this thread leads.
    pub fn open(self) -> io::Result<OwnedFd> {
        // SAFETY: no memory is involved.
        owned(unsafe { libc::syscall(libc::SYS_pidfd_open, self.0, 0) })
    }
}

/// Returns the last word of a line of `/proc/PID/status`.
pub fn field<'s>(status: &'s str, name: &str) -> &'s str {
    status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().last()).unwrap_or_default()
}

/// Returns a copy of a descriptor of the process with this handle.
pub fn borrow(process: &OwnedFd, descriptor: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: no memory is involved.
    owned(unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0) })
}

fn owned(result: c_long) -> io::Result<OwnedFd> {
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the system call has returned a new descriptor, which nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(result as RawFd) })
}
