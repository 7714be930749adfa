//! Changing the clocks of one running process.
//!
//! [`Skew::attach`] stops the process with ptrace, and makes it map two pieces of memory: the *stub*, code
//! that replaces the clock functions of the vDSO, and the *control page*, which holds the offsets that the
//! stub adds to the true time. It then overwrites the beginning of each clock function with a jump to the
//! stub (a *patch*).
//!
//! Later changes only write to the control page, and do not stop the process. Restoring removes the patches,
//! unless the monotonic clock is ahead and would jump back. The stub stores the original code, so a later
//! `Skew` can take over if this program is killed.

use super::control_page::{self, ControlPage};
use super::error::ClockError;
use super::processor::{self, FUNCTIONS, JUMP, SYSTEM_CALL};
use super::stopped_process::{self, StoppedProcess};
use super::vdso::Vdso;
use super::{ClockChange, ClockShifts, Restored, memory, probe, stub};
use std::fs;

/// How many instructions a thread may need to leave a function of the vDSO. Those that read the time are
/// shorter.
const STEPS: usize = 2000;

/// The clocks of one running process, which can be changed until this is dropped; then they are restored.
///
/// During [`attach`](Skew::attach), [`restore`](Skew::restore) and the drop, the process is traced. If it is
/// a child of this process, no other thread may wait for it meanwhile, except for its exit and without
/// reaping it (`waitid` with `WEXITED | WNOWAIT`, and checking what was returned): `wait` would return when
/// it is merely traced.
#[derive(Debug)]
pub struct Skew {
    control: ControlPage,
    patches: Vec<Patch>,
    /// Whether the drop leaves the clocks alone: they are restored already, or belong to an `Heir`.
    restored: bool,
}

/// A function of the vDSO that was replaced by a jump to the stub.
#[derive(Debug, Clone, Copy)]
struct Patch {
    /// The address of the overwritten code in the process.
    entry: u64,
    original: [u8; JUMP],
    jump: [u8; JUMP],
}

impl Skew {
    /// Prepares the running process `pid` for changes of its clocks: installs a stub, code that replaces the
    /// functions by which the process reads clocks. They stay true until they are [changed](Skew::change).
    /// All threads of the process are stopped for a moment. If an earlier `Skew`, perhaps of a program that
    /// was killed, has left changed clocks behind, they are taken over as they are.
    ///
    /// # Errors
    /// If the process has ended or may not be traced, or if its vDSO is not as expected. Then it goes on as
    /// before.
    pub fn attach(pid: i32) -> Result<Skew, ClockError> {
        probe::check_support().map_err(ClockError::Unsupported)?;
        if u32::try_from(pid) == Ok(std::process::id()) {
            let why = "a process cannot trace itself".to_owned();
            return Err(ClockError::Refused { pid, why });
        }
        must_share_time_namespace(pid)?;
        stopped_process::while_stopped(pid, replace_functions)
    }

    /// Returns the pid of the process whose clocks can be changed.
    pub fn pid(&self) -> i32 {
        self.control.pid
    }

    /// Changes the clocks of the process, those for the time of day by `wall` and the monotonic ones by
    /// `monotonic`, and waits the few milliseconds until all of them have changed. The process is not
    /// stopped, and a change of the rate causes no jump.
    ///
    /// # Errors
    /// If the change is impossible (a monotonic clock cannot jump back), or the process has ended. Then
    /// nothing has changed.
    pub fn change(&self, wall: ClockChange, monotonic: ClockChange) -> Result<(), ClockError> {
        self.must_be_in_place()?;
        self.control.change(wall, monotonic)
    }

    /// Returns how the clocks of the process differ from the true ones now, as its memory shows.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn shifts(&self) -> Result<ClockShifts, ClockError> {
        self.must_be_in_place()?;
        self.control.shifts()
    }

    /// Restores the true clocks of the process, and returns what remains changed: a monotonic clock that is
    /// ahead stays ahead, because it may not jump back. The same applies to children that the process forked
    /// meanwhile.
    ///
    /// # Errors
    /// If the process has ended, or may no longer be traced.
    pub fn restore(&mut self) -> Result<Restored, ClockError> {
        self.change(ClockChange::TRUE, ClockChange::STEADY)?;
        let ahead = self.shifts()?.monotonic.ahead_ns;
        if ahead > 0 {
            return Ok(Restored::Ahead(ahead));
        }
        if ahead < 0 {
            // Forked children keep the stub. Without this, their clock would stay behind that of their
            // parent.
            self.change(ClockChange::TRUE, ClockChange::TRUE)?;
        }
        let pid = self.pid();
        let patches = &self.patches;
        stopped_process::while_stopped(pid, |stopped| {
            must_be_in_place(pid, patches)?;
            undo_patches(stopped, patches)
        })?;
        self.restored = true;
        Ok(Restored::Wholly)
    }

    fn must_be_in_place(&self) -> Result<(), ClockError> {
        must_be_in_place(self.pid(), &self.patches)
    }
}

impl Drop for Skew {
    fn drop(&mut self) {
        if !self.restored {
            // If it has ended there is nothing to restore, and if it cannot be stopped its clocks are true by
            // now.
            let _restored = self.restore();
        }
    }
}

/// A process that inherits the changed clocks of another process, by a copy of its control page. Unlike with
/// a [`Skew`], the clocks stay changed when this is dropped.
pub struct Heir {
    skew: Skew,
    source: ControlPage,
    /// How often the source had been changed when it was copied last.
    copied: u64,
}

impl Heir {
    /// Gives the process `pid` the clocks of `source`, before it executes another instruction.
    ///
    /// # Errors
    /// Those of [`Skew::attach`].
    pub fn of(source: ControlPage, pid: i32) -> Result<Heir, ClockError> {
        must_share_time_namespace(pid)?;
        stopped_process::while_stopped(pid, |stopped| {
            let mut skew = replace_functions(stopped)?;
            skew.restored = true;
            Ok(Heir { copied: skew.control.copy_from(&source)?, skew, source })
        })
    }

    /// Copies the clocks again if they have changed.
    ///
    /// # Errors
    /// If the process has ended or executes another program.
    pub fn follow(&mut self) -> Result<(), ClockError> {
        self.skew.must_be_in_place()?;
        if self.source.changes()? != self.copied {
            self.copied = self.skew.control.copy_from(&self.source)?;
        }
        Ok(())
    }
}

/// Checks that the process is in the same time namespace: otherwise its monotonic clocks have an offset, and
/// this process's readings could not be compared with them.
fn must_share_time_namespace(pid: i32) -> Result<(), ClockError> {
    match (fs::read_link("/proc/self/ns/time"), fs::read_link(format!("/proc/{pid}/ns/time"))) {
        (Ok(ours), Ok(theirs)) if ours != theirs => {
            let why = "it is in another time namespace, with other monotonic clocks".to_owned();
            Err(ClockError::Refused { pid, why })
        }
        _ => Ok(()),
    }
}

/// Checks that this is still the process that was changed, running the same program. Its pid may have been
/// reused by now; the jumps, to an address that the kernel chose at random, identify it.
fn must_be_in_place(pid: i32, patches: &[Patch]) -> Result<(), ClockError> {
    for patch in patches {
        let mut code = [0; JUMP];
        if let Err(error) = memory::read(pid, patch.entry, &mut code) {
            return Err(ClockError::Gone { pid, why: format!("its clocks cannot be read: {error}") });
        }
        if code != patch.jump {
            let why =
                "its clocks are no longer changed; it runs another program, or another process restored them";
            return Err(ClockError::Gone { pid, why: why.to_owned() });
        }
    }
    Ok(())
}

/// Returns the address of the memory that determines the clocks of a process (its control page); `None` if
/// the functions by which it reads clocks were not replaced.
///
/// # Errors
/// If the process has ended, this process may not read its memory, or another version of this program has
/// replaced the functions.
pub fn find_control(pid: i32) -> Result<Option<u64>, ClockError> {
    let entry =
        Vdso::of(pid)?.entry::<JUMP>(FUNCTIONS[0]).map_err(|why| ClockError::UnexpectedCode { pid, why })?;
    let Some(to) = entry.and_then(|(_, code)| processor::destination(&code)) else { return Ok(None) };
    let stub = find(pid, to.wrapping_sub(processor::offsets()[0]))?;
    Ok(Some(stub.control))
}

/// Where each of [`FUNCTIONS`] can be replaced, and its code there; `None` for one that this kernel lacks.
type Entries = [Option<(u64, [u8; JUMP])>; FUNCTIONS.len()];

/// Finds the places to replace. All functions have to be replaced or none: a program that reads one true and
/// one wrong clock would show a fault that cannot occur on a real machine.
fn entries(vdso: &Vdso) -> Result<Entries, String> {
    let mut entries = [None; FUNCTIONS.len()];
    for (entry, name) in entries.iter_mut().zip(FUNCTIONS) {
        *entry = vdso.entry::<JUMP>(name)?;
    }
    if entries[0].is_none() {
        return Err(format!("the vDSO has no function {}", FUNCTIONS[0]));
    }
    let mut places: Vec<u64> = entries.iter().flatten().map(|(address, _)| *address).collect();
    places.sort_unstable();
    match places.windows(2).find(|pair| pair[1] - pair[0] < JUMP as u64) {
        Some(pair) => Err(format!("two functions of the vDSO share the code at {:#x}", pair[1])),
        None => Ok(entries),
    }
}

/// Checks whether the functions that read clocks are long enough in this kernel's vDSO to be replaced by
/// jumps. This looks at the copy in the calling process.
///
/// # Errors
/// If not: why.
pub fn check_vdso() -> Result<(), String> {
    let own = i32::try_from(std::process::id()).map_err(|why| why.to_string())?;
    let vdso = Vdso::of(own).map_err(|why| why.to_string())?;
    entries(&vdso).map(drop)
}

/// Installs the stub in a stopped process and replaces the functions of its vDSO.
fn replace_functions(stopped: &mut StoppedProcess) -> Result<Skew, ClockError> {
    let pid = stopped.pid;
    let vdso = Vdso::of(pid)?;
    let functions = entries(&vdso).map_err(|why| ClockError::UnexpectedCode { pid, why })?;
    // If the first function is already a jump to a stub, reuse that stub. Otherwise install one.
    let first = functions[0].map(|(_, code)| code).unwrap_or_default();
    let InstalledStub { page, control, originals } = match processor::destination(&first) {
        Some(to) => find(pid, to.wrapping_sub(processor::offsets()[0]))?,
        None => install(stopped, &vdso, functions.map(|function| function.map(|(_, code)| code)))?,
    };

    // Each function must begin with either its original code or the jump to the stub.
    let mut patches = Vec::new();
    for (index, function) in functions.into_iter().enumerate() {
        let Some((entry, code)) = function else { continue };
        let original = originals[index];
        let jump = processor::jump(page + processor::offsets()[index]);
        if code != original && code != jump {
            let why = format!("another program has changed {}", FUNCTIONS[index]);
            return Err(ClockError::UnexpectedCode { pid, why });
        }
        patches.push(Patch { entry, original, jump });
    }

    // A thread that is already reading the true time must finish before any clock is changed.
    stopped.step_out_of(vdso.address_range(), STEPS)?;
    for patch in &patches {
        if let Err(error) = overwrite_code(stopped, patch.entry, &patch.jump) {
            // All or nothing, as far as that can still be done.
            undo_patches(stopped, &patches)?;
            return Err(error);
        }
    }
    let control = ControlPage { pid, address: control };
    Ok(Skew { control, patches, restored: false })
}

/// Gives the functions of the vDSO their original code.
fn undo_patches(stopped: &mut StoppedProcess, patches: &[Patch]) -> Result<(), ClockError> {
    for patch in patches {
        overwrite_code(stopped, patch.entry, &patch.original)?;
    }
    Ok(())
}

/// A stub in the memory of a process.
struct InstalledStub {
    /// The address of the stub.
    page: u64,
    /// The address of its control page.
    control: u64,
    /// The code that the jumps to the stub replace.
    originals: [[u8; JUMP]; FUNCTIONS.len()],
}

/// Finds the stub of an earlier `Skew`.
fn find(pid: i32, page: u64) -> Result<InstalledStub, ClockError> {
    let mut bytes = vec![0; stub::size()];
    let read = memory::read(pid, page, &mut bytes);
    let (control, originals) = read.ok().and_then(|()| stub::parse(&bytes)).ok_or_else(|| {
        let why =
            "another program, or another version of this one, has changed its clocks already; restart the process";
        ClockError::UnexpectedCode { pid, why: why.to_owned() }
    })?;
    Ok(InstalledStub { page, control, originals })
}

/// Gives the process a control page with true clocks, and a stub that is not called yet.
fn install(
    stopped: &mut StoppedProcess,
    vdso: &Vdso,
    originals: [Option<[u8; JUMP]>; FUNCTIONS.len()],
) -> Result<InstalledStub, ClockError> {
    let syscall = vdso.find(&SYSTEM_CALL).ok_or_else(|| ClockError::UnexpectedCode {
        pid: stopped.pid,
        why: "the vDSO contains no instruction that makes a system call".to_owned(),
    })?;
    let code = mmap_arguments(stub::size(), libc::PROT_READ | libc::PROT_EXEC, libc::MAP_PRIVATE);
    let page = stopped.call(syscall, libc::SYS_mmap, code)?;
    // A shared mapping, so that later changes reach children that the process forks.
    let data = mmap_arguments(control_page::SIZE, libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED);
    let control = stopped.call(syscall, libc::SYS_mmap, data)?;
    stopped.poke(page, &stub::page(control, &originals))?;
    Ok(InstalledStub { page, control, originals: originals.map(Option::unwrap_or_default) })
}

/// Returns the arguments of mmap(2) for anonymous memory at any address.
fn mmap_arguments(size: usize, protection: i32, flags: i32) -> [u64; 6] {
    let flags = (flags | libc::MAP_ANONYMOUS).unsigned_abs();
    // `u64::MAX` is the file descriptor -1.
    [0, size as u64, protection.unsigned_abs().into(), flags.into(), u64::MAX, 0]
}

/// Replaces the beginning of a function.
fn overwrite_code(stopped: &mut StoppedProcess, entry: u64, code: &[u8; JUMP]) -> Result<(), ClockError> {
    if !stopped.step_out_of(entry..entry + JUMP as u64, STEPS)? {
        let why = "one of its threads does not leave the code to replace; try again".to_owned();
        return Err(ClockError::UnexpectedCode { pid: stopped.pid, why });
    }
    stopped.poke(entry, code)
}
