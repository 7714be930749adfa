//! A traced thread: its stops, registers and memory.
//!
//! Requests fail only if the thread was killed from outside. That is not reported here: its next stop is its
//! exit.
#![expect(unsafe_code, reason = "ptrace(2), waitpid(2), process_vm_readv(2), pidfd_getfd(2)")]

use crate::sys::{checked, owned};
use libc::{c_long, c_uint, c_void};
use std::ffi::{CStr, OsString};
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

pub(super) type Registers = libc::user_regs_struct;

const OPTIONS: i32 = libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACEEXIT
    | libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_EXITKILL;

/// The code of the instruction `syscall`.
const SYSCALL: u64 = 0x050f;

/// A thread that the calling thread traces, by its id outside the sandbox. The id stays its own until its end
/// was awaited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    /// A signal such as `SIGSTOP` has stopped its process.
    Group,
    /// It has ended with this status of wait(2).
    Gone(i32),
}

impl Stop {
    fn of(status: i32) -> Stop {
        // The ptrace event is in the bits from 16 on. `PTRACE_O_TRACESYSGOOD` adds 0x80 to the signal of a
        // system call stop.
        match (libc::WIFSTOPPED(status), status >> 16, libc::WSTOPSIG(status)) {
            (false, ..) => Stop::Gone(status),
            (true, 0, signal) if signal == libc::SIGTRAP | 0x80 => Stop::Call,
            (true, 0, signal) => Stop::Signal(signal),
            (true, event, libc::SIGTRAP) => Stop::Event(event),
            (true, ..) => Stop::Group,
        }
    }
}

/// A line of proc_pid_maps(5).
#[derive(Debug)]
pub struct Mapping {
    pub range: Range<u64>,
    pub is_code: bool,
    pub is_shared: bool,
    pub offset: u64,
    /// The inode number of its file. The device in that line is not that of stat(2) on every file system.
    pub inode: u64,
    pub path: String,
}

impl Mapping {
    fn parse(line: &str) -> Option<Mapping> {
        let mut fields = line.splitn(6, ' ');
        let (begin, end) = fields.next()?.split_once('-')?;
        let access = fields.next()?;
        Some(Mapping {
            range: hex(begin)?..hex(end)?,
            is_code: access.contains('x'),
            is_shared: access.ends_with('s'),
            offset: hex(fields.next()?)?,
            inode: fields.nth(1)?.parse().ok()?,
            path: fields.next().unwrap_or_default().trim_start().to_owned(),
        })
    }
}

fn hex(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok()
}

/// `siginfo_t` as 32-bit words. It begins with `si_signo`, `si_errno` and `si_code`.
pub type SignalInfo = [i32; 32];

impl Tracee {
    fn request(self, request: c_uint, address: u64, data: u64) -> c_long {
        // SAFETY: `data` is a number, or for the requests that take a pointer, one to a live value of the
        // type that they need.
        unsafe { libc::ptrace(request, self.0, address as *mut c_void, data as *mut c_void) }
    }

    /// Begins to trace a child process, and all that it starts.
    pub fn seize(self) -> io::Result<()> {
        checked(self.request(libc::PTRACE_SEIZE, 0, OPTIONS as u64))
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
            return if is_interrupted { None } else { Some(Stop::Gone(libc::SIGKILL)) };
        }
        Some(Stop::of(status))
    }

    /// Returns its stop if it has come to one.
    pub fn stop_if_any(self) -> Option<Stop> {
        let mut status = 0;
        // SAFETY: `status` is a live integer.
        let found = unsafe { libc::waitpid(self.0, &raw mut status, libc::__WALL | libc::WNOHANG) };
        if found > 0 { Some(Stop::of(status)) } else { None }
    }

    /// Lets the thread run to a stop that is certain to come soon, unless it ends.
    pub fn run_until(self, wanted: Stop) {
        let mut signal = 0;
        loop {
            if wanted == Stop::Call {
                self.resume_until_call(signal)
            } else {
                self.resume(signal)
            }
            signal = match self.wait() {
                Stop::Gone(_) | Stop::Event(libc::PTRACE_EVENT_EXIT) => return,
                stop if stop == wanted => return,
                Stop::Signal(signal) => signal,
                _ => 0,
            };
        }
    }

    pub(super) fn resume_until_call(self, signal: i32) {
        self.request(libc::PTRACE_SYSCALL, 0, signal as u64);
    }

    /// Executes one instruction.
    pub(super) fn step(self) -> Stop {
        self.request(libc::PTRACE_SINGLESTEP, 0, 0);
        self.wait()
    }

    /// Waits for a stop that is certain to come soon.
    pub fn wait(self) -> Stop {
        loop {
            if let Some(stop) = self.next_stop() {
                return stop;
            }
        }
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

    /// Sends a signal with its details to the process that this thread leads, or to one of its threads.
    pub fn queue_signal(self, thread: Option<Tracee>, info: &SignalInfo) {
        // SAFETY: `info` has the size of `siginfo_t`.
        unsafe {
            match thread {
                Some(thread) => libc::syscall(libc::SYS_rt_tgsigqueueinfo, self.0, thread.0, info[0], info),
                None => libc::syscall(libc::SYS_rt_sigqueueinfo, self.0, info[0], info),
            }
        };
    }

    /// Sends a signal to this thread of the process `leader`.
    pub fn signal_thread(self, leader: Tracee, signal: i32) {
        // SAFETY: as in `signal`.
        unsafe { libc::syscall(libc::SYS_tgkill, leader.0, self.0, signal) };
    }

    /// Lets `change` edit the signal that the thread is about to receive. `change` returns whether it has
    /// edited it.
    pub fn change_signal(self, change: impl FnOnce(&mut SignalInfo) -> bool) {
        let mut info = [0; 32];
        self.request(libc::PTRACE_GETSIGINFO, 0, (&raw mut info).expose_provenance() as u64);
        if change(&mut info) {
            self.request(libc::PTRACE_SETSIGINFO, 0, (&raw const info).expose_provenance() as u64);
        }
    }

    pub fn blocked_signals(self) -> u64 {
        let mut blocked = 0u64;
        self.request(libc::PTRACE_GETSIGMASK, 8, (&raw mut blocked).expose_provenance() as u64);
        blocked
    }

    pub fn block_signals(self, set: u64) {
        self.request(libc::PTRACE_SETSIGMASK, 8, (&raw const set).expose_provenance() as u64);
    }

    /// Returns the signals that wait for a stopped thread or its process.
    pub fn queued_signals(self) -> Vec<SignalInfo> {
        const BATCH: usize = 8;
        let mut all = Vec::new();
        let mut batch = [[0; 32]; BATCH];
        for flags in [0, libc::PTRACE_PEEKSIGINFO_SHARED] {
            for off in (0..).step_by(BATCH) {
                let range = libc::ptrace_peeksiginfo_args { off, flags, nr: BATCH as i32 };
                let range = (&raw const range).expose_provenance();
                let room = (&raw mut batch).expose_provenance();
                let count = self.request(libc::PTRACE_PEEKSIGINFO, range as u64, room as u64).max(0) as usize;
                all.extend_from_slice(&batch[..count]);
                if count < BATCH {
                    break;
                }
            }
        }
        all
    }

    /// Returns whether `SIGKILL` has taken a thread out of its stop. Then it is on the way to its exit, or
    /// stands there.
    pub fn is_killed(self) -> bool {
        let mut info: SignalInfo = [0; 32];
        let result = self.request(libc::PTRACE_GETSIGINFO, 0, (&raw mut info).expose_provenance() as u64);
        result < 0 || info[2] == libc::PTRACE_EVENT_EXIT << 8 | libc::SIGTRAP
    }

    /// Returns the real CPU time of the process that this thread leads, in nanoseconds.
    pub fn processor_time(self) -> u64 {
        // This is what clock_getcpuclockid(3) computes.
        crate::clock::read_host(!self.0 << 3 | 2) as u64
    }

    /// Returns the id of the new thread, or the exit status, at an event that has one.
    pub fn event_message(self) -> i32 {
        let mut message = 0u64;
        self.request(libc::PTRACE_GETEVENTMSG, 0, (&raw mut message).expose_provenance() as u64);
        message as i32
    }

    pub(super) fn registers(self) -> Registers {
        // SAFETY: the struct has only integers.
        let mut registers: Registers = unsafe { std::mem::zeroed() };
        self.request(libc::PTRACE_GETREGS, 0, (&raw mut registers).expose_provenance() as u64);
        registers
    }

    pub(super) fn set_registers(self, registers: &Registers) {
        self.request(libc::PTRACE_SETREGS, 0, std::ptr::from_ref(registers).expose_provenance() as u64);
    }

    /// Returns the registers for vectors and floating point.
    pub(super) fn vector_registers(self) -> Vec<u8> {
        const NT_X86_XSTATE: u64 = 0x202;
        /// `XSTATE_BV`, the mask of the parts in use. The processor may set its bits as it likes.
        const IN_USE: Range<usize> = 512..520;
        let mut bytes = vec![0u8; 16 << 10];
        let mut room = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
        self.request(libc::PTRACE_GETREGSET, NT_X86_XSTATE, (&raw mut room).expose_provenance() as u64);
        bytes[IN_USE].fill(0);
        bytes
    }

    /// Lets the thread run until it enters or leaves a system call, which must not sleep. Returns its
    /// registers there.
    pub(super) fn finish_call(self) -> Registers {
        self.run_until(Stop::Call);
        self.registers()
    }

    /// Changes code, although that is not writable.
    pub(super) fn change_code(self, address: u64, bytes: &[u8]) {
        for (address, byte) in (address..).zip(bytes) {
            let mut word = self.request(libc::PTRACE_PEEKTEXT, address & !7, 0).to_ne_bytes();
            word[address as usize & 7] = *byte;
            self.request(libc::PTRACE_POKETEXT, address & !7, u64::from_ne_bytes(word));
        }
    }

    /// Makes a thread that is not in a system call execute the call described by the registers `changed`, and
    /// returns its result. A `syscall` instruction is written over its next instruction meanwhile. Afterwards
    /// the thread has the registers `original`.
    pub(super) fn inject(self, original: &Registers, changed: &Registers) -> i64 {
        let code = self.request(libc::PTRACE_PEEKTEXT, original.rip, 0) as u64;
        self.request(libc::PTRACE_POKETEXT, original.rip, SYSCALL);
        self.set_registers(changed);
        self.finish_call();
        // The first stop was at the entry of the call, and this one is at its exit.
        let result = self.finish_call().rax;
        self.request(libc::PTRACE_POKETEXT, original.rip, code);
        self.set_registers(original);
        result as i64
    }

    /// Fills `buffer` from its memory. Returns whether all of it could be read.
    pub fn read(self, address: u64, buffer: &mut [u8]) -> bool {
        self.read_some(address, buffer) == buffer.len()
    }

    pub fn bytes(self, address: u64, length: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.read(address, &mut bytes).then_some(bytes)
    }

    /// Returns so many bytes of its memory, or those before the end of the mapping.
    pub(super) fn code(self, address: u64, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let length = self.read_some(address, &mut bytes);
        bytes.truncate(length);
        bytes
    }

    fn read_some(self, address: u64, buffer: &mut [u8]) -> usize {
        let local = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
        let remote = libc::iovec { iov_base: address as *mut c_void, iov_len: buffer.len() };
        // SAFETY: `local` describes the buffer; `remote` is memory of another process.
        unsafe { libc::process_vm_readv(self.0, &local, 1, &remote, 1, 0) }.max(0) as usize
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
            if !self.read(address, piece) {
                return None;
            }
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

    pub fn mappings(self) -> Vec<Mapping> {
        self.file("maps").lines().filter_map(Mapping::parse).collect()
    }

    /// Returns the shared mapping that contains an address.
    pub fn shared_mapping(self, address: u64) -> Option<Mapping> {
        self.mappings().into_iter().find(|mapping| mapping.is_shared && mapping.range.contains(&address))
    }

    /// Returns a pidfd of the process that this thread leads.
    pub fn open(self) -> io::Result<OwnedFd> {
        // SAFETY: no memory is involved, and the call returns a new descriptor.
        unsafe { owned(libc::syscall(libc::SYS_pidfd_open, self.0, 0)) }
    }
}

/// Returns the last word of a line of `/proc/PID/status`.
pub fn field<'s>(status: &'s str, name: &str) -> &'s str {
    status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().last()).unwrap_or_default()
}

/// Returns a copy of a descriptor of the process with this pidfd.
pub fn borrow(process: &OwnedFd, descriptor: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: no memory is involved, and the call returns a new descriptor.
    unsafe { owned(libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0)) }
}
