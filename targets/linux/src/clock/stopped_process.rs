//! A traced process, which stands still while it is changed.
//!
//! The kernel ties a tracee to the thread that traces it: a [`StoppedProcess`] has its own thread, and when
//! that ends, for whatever reason, the kernel detaches every tracee.
//!
//! While all threads are stopped, the caller can write to the code of the process, single-step threads out of
//! code that is to be replaced, and make the process execute a system call. For a system call, one thread
//! (the *worker*) gets new registers, runs until the call returns, and gets its old registers back. Signals
//! that arrive meanwhile are sent again after the detach.
#![expect(unsafe_code, reason = "ptrace(2), waitid(2), tgkill(2)")]

use super::error::ClockError;
use super::processor::{self, SYSTEM_CALL};
use super::{memory, probe};
use crate::preemption;
use crate::sys::checked;
use libc::{c_int, c_uint, c_void, user_regs_struct};
use std::fs;
use std::io;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

/// How long a thread may take to stop. A thread that waits for a device may not stop at all.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a thread may take to stop again after a system call or a single step. This is generous, since the
/// process may have a CPU limit: only a stopped thread can get its registers back, and without them it
/// crashes.
const WORK_TIMEOUT: Duration = Duration::from_secs(300);
/// How long another process may trace a thread before that counts as a refusal.
const OTHER_TRACER_TIMEOUT: Duration = Duration::from_secs(1);
/// How often `wait` polls a thread in a busy loop before it begins to sleep between polls.
const SPINS: u32 = 50;
/// Defined in `linux/ptrace.h`, but not in every C library.
const GETSIGMASK: c_uint = 0x420a;
const SETSIGMASK: c_uint = 0x420b;
/// The sets of registers of a thread, as `linux/elf.h` numbers them.
const GENERAL_REGISTERS: usize = 1;
#[cfg(target_arch = "aarch64")]
const SYSTEM_CALL_NUMBER: usize = 0x404;
/// The event of a stop that is not a signal delivery: one that was requested, or a group stop.
const EVENT_STOP: c_int = 128;
/// The signal of a stop before or after a system call.
const SYSCALL_STOP: c_int = libc::SIGTRAP | 0x80;

/// A process in which every thread is stopped by ptrace(2), so that its code can be changed. It goes on when
/// this is dropped.
pub struct StoppedProcess {
    pub pid: i32,
    threads: Vec<Thread>,
}

struct Thread {
    id: i32,
    /// Signals that arrived while the thread worked for this program. They are sent again when it is
    /// detached.
    deferred: Vec<c_int>,
}

/// Why a tracee is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    Event,
    Syscall,
    Signal(c_int),
}

/// Stops every thread of the process `pid`, runs `work`, which may change the process, and lets the process
/// go on. Returns the result of `work`.
///
/// # Errors
/// If the process cannot be stopped, and the errors of `work`. Either way the process goes on.
pub fn while_stopped<T: Send>(
    pid: i32,
    work: impl FnOnce(&mut StoppedProcess) -> Result<T, ClockError> + Send,
) -> Result<T, ClockError> {
    // Another part of this program may be tracing the process to pause a thread, and a thread can have only
    // one tracer.
    let _exclusive = preemption::exclusive_tracing();
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("clock skew".to_owned()).spawn_scoped(scope, move || {
            let mut process = StoppedProcess { pid, threads: Vec::new() };
            process.stop()?;
            work(&mut process)
        });
        let thread = thread.map_err(ClockError::system(pid, "start a thread that traces it"))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

impl StoppedProcess {
    /// Stops every thread. While some still run they may create new ones, so this repeats until there are no
    /// new threads; twice, because the kernel's list may skip one when another ends at that moment.
    fn stop(&mut self) -> Result<(), ClockError> {
        let mut rounds_without_new = 0;
        while rounds_without_new < 2 {
            let known = self.threads.len();
            for id in self.listed()? {
                if self.threads.iter().all(|thread| thread.id != id) && self.seize(id)? {
                    self.threads.push(Thread { id, deferred: Vec::new() });
                }
            }
            for index in (known..self.threads.len()).rev() {
                if !self.wait_until_stopped(self.threads[index].id)? {
                    self.threads.remove(index);
                }
            }
            rounds_without_new = if self.threads.len() == known { rounds_without_new + 1 } else { 0 };
        }
        if self.threads.is_empty() { Err(self.gone("all its threads ended")) } else { Ok(()) }
    }

    /// Returns the IDs of the threads that `/proc` lists for the process.
    fn listed(&self) -> Result<Vec<i32>, ClockError> {
        let entries = fs::read_dir(format!("/proc/{}/task", self.pid));
        let entries = entries.map_err(|error| self.gone(&error.to_string()))?;
        Ok(entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect())
    }

    /// Attaches to a thread and interrupts it; false if it has ended.
    fn seize(&self, id: i32) -> Result<bool, ClockError> {
        let options = usize::try_from(libc::PTRACE_O_TRACESYSGOOD).expect("a small number");

        // The node's supervisor traces a new program for a moment. A thread that has ended may still be
        // traced by us.
        let begun = Instant::now();
        let mut seized = request(libc::PTRACE_SEIZE, id, 0, options);
        while seized.is_err() && begun.elapsed() < OTHER_TRACER_TIMEOUT {
            let is_traced = probe::is_traced(id) && !has_ended(state(id));
            thread::sleep(Duration::from_millis(1));
            seized = request(libc::PTRACE_SEIZE, id, 0, options);
            if !is_traced {
                break;
            }
        }

        let seized = seized.and_then(|()| request(libc::PTRACE_INTERRUPT, id, 0, 0));
        match seized {
            Ok(()) => Ok(true),
            Err(_) if has_ended(state(id)) => Ok(false),
            Err(error) if error.raw_os_error() == Some(libc::EPERM) => {
                Err(ClockError::Refused { pid: self.pid, why: probe::refusal(id) })
            }
            Err(error) => Err(ClockError::system(self.pid, "trace it")(error)),
        }
    }

    /// Waits until a seized thread has stopped, and delivers its pending signals; false if one of them kills
    /// it.
    fn wait_until_stopped(&self, id: i32) -> Result<bool, ClockError> {
        loop {
            let signal = match self.wait(id, STOP_TIMEOUT)? {
                Some(Stop::Event) => return Ok(true),
                Some(Stop::Signal(signal)) => signal,
                Some(Stop::Syscall) => 0,
                None => return Ok(false),
            };
            let signal = usize::try_from(signal).expect("signals are positive");
            if request(libc::PTRACE_CONT, id, 0, signal).is_err() {
                return Ok(false);
            }
        }
    }

    /// Waits until a thread stops, and returns why; `None` if it has ended.
    ///
    /// It waits for stops only: the exit status of a child is left for the code that started it.
    fn wait(&self, id: i32, limit: Duration) -> Result<Option<Stop>, ClockError> {
        let begun = Instant::now();
        for turn in 0u32.. {
            // The low byte of the status is the signal, and the next byte is the ptrace event.
            match stopped(id) {
                Ok(Some(status)) if status >> 8 == EVENT_STOP => return Ok(Some(Stop::Event)),
                Ok(Some(SYSCALL_STOP)) => return Ok(Some(Stop::Syscall)),
                Ok(Some(status)) => return Ok(Some(Stop::Signal(status & 0x7f))),
                Err(error) if error.raw_os_error() == Some(libc::ECHILD) => return Ok(None),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(ClockError::system(self.pid, "wait for it to stop")(error)),
                Ok(None) if turn < SPINS => std::hint::spin_loop(),
                Ok(None) => {
                    let state = state(id);
                    if has_ended(state) {
                        return Ok(None);
                    }
                    if begun.elapsed() > limit {
                        let pid = self.pid;
                        let limit_ms = limit.as_millis();
                        let state = state.unwrap_or('?');
                        return Err(ClockError::Stuck { pid, thread: id, limit_ms, state });
                    }
                    thread::sleep(Duration::from_micros(20));
                }
            }
        }
        unreachable!("the counter never ends before the deadline")
    }

    /// Makes the stopped process execute the system call with this number, and returns the result of the
    /// call. `at` is the address of a [`SYSTEM_CALL`] instruction in its code.
    ///
    /// # Errors
    /// If the call fails, or the process ends.
    pub fn call(&mut self, at: u64, number: i64, arguments: [u64; 6]) -> Result<u64, ClockError> {
        let failed = ClockError::system(self.pid, "make it execute a system call");
        let index = self.worker()?;
        let id = self.threads[index].id;
        let before = registers(id).map_err(&failed)?;
        let mask = signal_mask(id).map_err(&failed)?;
        let mut call_registers = before;
        processor::prepare_system_call(&mut call_registers, at, number, arguments);
        // No signal handler may run meanwhile: Go, for one, signals its own threads all the time.
        set_signal_mask(id, u64::MAX).map_err(&failed)?;
        set_registers(id, &call_registers).map_err(&failed)?;
        // The thread stops twice: on entry to the system call, and on exit from it.
        let done = self.resume(index, libc::PTRACE_SYSCALL, Stop::Syscall);
        let done = done.and_then(|()| self.resume(index, libc::PTRACE_SYSCALL, Stop::Syscall));
        let after = done.and_then(|()| registers(id).map_err(&failed));
        set_registers(id, &before).map_err(&failed)?;
        set_signal_mask(id, mask).map_err(&failed)?;
        let after = after?;
        let stopped = processor::address(&after);
        let expected = at + SYSTEM_CALL.len() as u64;
        if stopped != expected {
            return Err(failed(io::Error::other(format!(
                "the process stopped at the instruction {stopped:#x} instead of {expected:#x}"
            ))));
        }
        match processor::system_call_result(&after) {
            // The kernel returns an error as a negated errno, from -4095 to -1.
            error @ -4095..=-1 => {
                let number = i32::try_from(-error).expect("at most 4095");
                Err(failed(io::Error::from_raw_os_error(number)))
            }
            result => Ok(result.cast_unsigned()),
        }
    }

    /// Chooses the thread that works for this program, preferably one that was in a system call: another
    /// could be within a restartable sequence (rseq), which would be aborted.
    fn worker(&self) -> Result<usize, ClockError> {
        let in_a_call = self.threads.iter().position(|thread| {
            registers(thread.id).is_ok_and(|registers| processor::is_in_system_call(self.pid, &registers))
        });
        if let Some(index) = in_a_call {
            return Ok(index);
        }
        let alive = self.threads.iter().position(|thread| registers(thread.id).is_ok());
        alive.ok_or_else(|| self.gone("all its threads ended"))
    }

    /// Resumes a thread with the ptrace request `how` until it reaches the stop `until`. Other signals are
    /// deferred, and other stops are skipped.
    fn resume(&mut self, index: usize, how: c_uint, until: Stop) -> Result<(), ClockError> {
        loop {
            let id = self.threads[index].id;
            request(how, id, 0, 0).map_err(ClockError::system(self.pid, "resume it"))?;
            match self.wait(id, WORK_TIMEOUT)? {
                Some(stop) if stop == until => return Ok(()),
                Some(Stop::Signal(signal)) => self.threads[index].deferred.push(signal),
                Some(Stop::Event | Stop::Syscall) => {}
                None => return Err(self.gone("it was killed")),
            }
        }
    }

    /// Makes every thread that is in the middle of the code at these addresses leave it, so that the code can
    /// be replaced: by single steps, at most `steps` for each thread. Returns whether all have left it.
    ///
    /// # Errors
    /// If the process ends.
    pub fn step_out_of(&mut self, code: Range<u64>, steps: usize) -> Result<bool, ClockError> {
        for index in 0..self.threads.len() {
            let mut taken = 0;
            while taken < steps && self.is_within(index, &code) {
                self.step(index)?;
                taken += 1;
            }
        }
        Ok((0..self.threads.len()).all(|index| !self.is_within(index, &code)))
    }

    /// Returns whether the instruction pointer of a thread is inside `code`. The first address does not
    /// count, because a thread there has not executed any of the code yet.
    fn is_within(&self, index: usize, code: &Range<u64>) -> bool {
        let at = registers(self.threads[index].id).map(|registers| processor::address(&registers));
        at.is_ok_and(|at| code.start < at && at < code.end)
    }

    /// Lets a thread execute one instruction.
    fn step(&mut self, index: usize) -> Result<(), ClockError> {
        let failed = ClockError::system(self.pid, "single-step it");
        let id = self.threads[index].id;
        let mask = signal_mask(id).map_err(&failed)?;
        // Block every signal but SIGTRAP, with which a step ends (signal n is bit n - 1). If SIGTRAP were
        // blocked, the kernel would reset its handler to the default.
        set_signal_mask(id, !(1 << (libc::SIGTRAP - 1))).map_err(&failed)?;
        let stepped = self.resume(index, libc::PTRACE_SINGLESTEP, Stop::Signal(libc::SIGTRAP));
        let unmasked = set_signal_mask(id, mask).map_err(&failed);
        stepped.and(unmasked)
    }

    /// Writes `bytes` to this address in the memory of the process, even where the process itself may not
    /// write.
    ///
    /// # Errors
    /// If there is no such memory, or the process ends.
    pub fn poke(&self, address: u64, bytes: &[u8]) -> Result<(), ClockError> {
        let failed = ClockError::system(self.pid, "change its code");
        // The kernel writes whole words; the bytes around ours keep their values.
        let begin = address & !7;
        let end = (address + bytes.len() as u64).next_multiple_of(8);
        let mut around = vec![0; usize::try_from(end - begin).expect("a few words")];
        memory::read(self.pid, begin, &mut around).map_err(&failed)?;
        let offset = usize::try_from(address - begin).expect("less than a word");
        around[offset..][..bytes.len()].copy_from_slice(bytes);
        let id = self.threads[self.worker()?].id;
        for (at, word) in (begin..).step_by(8).zip(around.as_chunks().0) {
            let at = usize::try_from(at).expect("64 bits");
            let word = usize::from_ne_bytes(*word);
            request(libc::PTRACE_POKEDATA, id, at, word).map_err(&failed)?;
        }
        Ok(())
    }

    fn gone(&self, why: &str) -> ClockError {
        ClockError::Gone { pid: self.pid, why: why.to_owned() }
    }
}

impl Drop for StoppedProcess {
    fn drop(&mut self) {
        for thread in &self.threads {
            // A thread that has ended, or did not stop, is detached when the tracing thread ends.
            let _let_go = request(libc::PTRACE_DETACH, thread.id, 0, 0);
        }
        for thread in &self.threads {
            for signal in &thread.deferred {
                // SAFETY: the call has no memory arguments.
                unsafe { libc::syscall(libc::SYS_tgkill, self.pid, thread.id, *signal) };
            }
        }
    }
}

/// Returns the kernel's letter for the state of a thread; `None` if there is no such thread.
fn state(id: i32) -> Option<char> {
    crate::process::state(id.cast_unsigned())
}

fn has_ended(state: Option<char>) -> bool {
    matches!(state, None | Some('Z' | 'X' | 'x'))
}

/// Makes a ptrace request. Its arguments are numbers, or addresses in the other process.
fn request(request: c_uint, id: i32, address: usize, data: usize) -> io::Result<()> {
    // SAFETY: none of the requests made through here reads or writes memory of ours: the address, if there is
    // one, is one of the tracee's, and the data is a number.
    checked(unsafe { libc::ptrace(request, id, address as *mut c_void, data as *mut c_void) })
}

fn registers(id: i32) -> io::Result<user_regs_struct> {
    // SAFETY: the type consists of integers, for which zero is a value.
    let mut registers: user_regs_struct = unsafe { std::mem::zeroed() };
    register_set(libc::PTRACE_GETREGSET, id, GENERAL_REGISTERS, &mut registers).map(|()| registers)
}

fn set_registers(id: i32, registers: &user_regs_struct) -> io::Result<()> {
    register_set(libc::PTRACE_SETREGSET, id, GENERAL_REGISTERS, &mut { *registers })?;
    // Mark the thread as outside any system call, or the kernel would restart or finish the call with these
    // registers. On x86-64 that mark is one of the general registers; ARM64 has a separate register set.
    #[cfg(target_arch = "aarch64")]
    register_set(libc::PTRACE_SETREGSET, id, SYSTEM_CALL_NUMBER, &mut -1)?;
    Ok(())
}

/// Reads or writes a set of registers of a stopped thread; `place` has their layout.
fn register_set<T>(how: c_uint, id: i32, set: usize, place: &mut T) -> io::Result<()> {
    let mut part = libc::iovec { iov_base: std::ptr::from_mut(place).cast(), iov_len: size_of::<T>() };
    // SAFETY: the kernel reads or writes at most the bytes that `part` describes, which are those of `place`:
    // integers, for which all values are valid.
    checked(unsafe { libc::ptrace(how, id, set, &raw mut part) })
}

fn signal_mask(id: i32) -> io::Result<u64> {
    let mut mask = 0u64;
    // SAFETY: the kernel writes as many bytes as the third argument says, which is the size of `mask`.
    checked(unsafe { libc::ptrace(GETSIGMASK, id, size_of::<u64>(), &raw mut mask) }).map(|()| mask)
}

fn set_signal_mask(id: i32, mask: u64) -> io::Result<()> {
    // SAFETY: the kernel reads as many bytes as the third argument says, which is the size of `mask`.
    checked(unsafe { libc::ptrace(SETSIGMASK, id, size_of::<u64>(), &raw const mask) })
}

/// Returns the status with which a tracee has just stopped, if it has.
fn stopped(id: i32) -> io::Result<Option<c_int>> {
    // SAFETY: the type consists of integers, for which zero is a value.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    let wanted = libc::WSTOPPED | libc::WNOHANG | libc::__WALL | libc::__WNOTHREAD;
    // SAFETY: the kernel fills `info`, which belongs to this function.
    checked(unsafe { libc::waitid(libc::P_PID, id.cast_unsigned(), &raw mut info, wanted) })?;
    // SAFETY: waitid has filled these fields, or left them zero if nothing has stopped.
    let (pid, status) = unsafe { (info.si_pid(), info.si_status()) };
    Ok(if pid == 0 { None } else { Some(status) })
}

#[cfg(all(test, target_arch = "x86_64"))]
mod tests {
    use super::*;
    use crate::clock::vdso::Vdso;
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    #[test]
    #[ignore = "real: traces a process"]
    fn a_process_that_executes_a_system_call_slowly_goes_on_unharmed() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut lines = output.lines();
        let pid = child.id().cast_signed();
        let mut echo = || writeln!(input, "alive").ok().and_then(|()| lines.next()?.ok());
        assert_eq!(echo().as_deref(), Some("alive"));
        let at = Vdso::of(pid).unwrap().find(&SYSTEM_CALL).unwrap();
        let millis = STOP_TIMEOUT.as_millis() as u64 + 500;
        while_stopped(pid, |process| process.call(at, libc::SYS_poll, [0, 0, millis, 0, 0, 0])).unwrap();
        assert_eq!(echo().as_deref(), Some("alive"));
        drop(input);
        assert!(child.wait().unwrap().success());
    }
}
