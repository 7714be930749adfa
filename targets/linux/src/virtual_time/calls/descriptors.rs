//! The calls that close and control descriptors, and lock their files.

use super::sockets::options;
use super::{Call, Outcome, Step, require, signals};
use crate::virtual_time::schedule::Scheduler;
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::{Resource, Waiting};
use crate::virtual_time::trace::vdso::SCRATCH;
use libc::{F_NOTIFY, F_OFD_SETLK, F_OFD_SETLKW, F_SETLEASE, F_SETLK, F_SETLKW, F_SETOWN, F_SETPIPE_SZ};
use std::ops::RangeInclusive;

const F_SETOWN_EX: i32 = 15;
const FIOASYNC: i32 = libc::FIOASYNC as i32;
const FIOSETOWN: i32 = 0x8901;
const SIOCSPGRP: i32 = 0x8902;
const FIONREAD: i32 = libc::FIONREAD as i32;
const SIOCOUTQ: i32 = libc::TIOCOUTQ as i32;
const SIOCGIFADDR: i32 = libc::SIOCGIFADDR as i32;
const SIOCGIFDSTADDR: i32 = libc::SIOCGIFDSTADDR as i32;
const SIOCGIFBRDADDR: i32 = libc::SIOCGIFBRDADDR as i32;
const SIOCGIFNETMASK: i32 = libc::SIOCGIFNETMASK as i32;
const FICLONE: i32 = libc::FICLONE as i32;
const FICLONERANGE: i32 = libc::FICLONERANGE as i32;

/// The commands of `fcntl` and the requests of `ioctl` that are intercepted. The kernel executes all others.
pub const COMMANDS: &[i32] = &[
    F_SETLK,
    F_SETLKW,
    F_OFD_SETLK,
    F_OFD_SETLKW,
    F_SETOWN,
    F_SETOWN_EX,
    F_NOTIFY,
    F_SETLEASE,
    F_SETPIPE_SZ,
];
pub const REQUESTS: &[i32] = &[
    FICLONE,
    FICLONERANGE,
    FIOASYNC,
    FIOSETOWN,
    SIOCSPGRP,
    FIONREAD,
    SIOCOUTQ,
    SIOCGIFADDR,
    SIOCGIFDSTADDR,
    SIOCGIFBRDADDR,
    SIOCGIFNETMASK,
];

/// How often a thread that waits for a lock looks whether another machine has released it.
const FOREIGN_LOCKS: u64 = 100_000_000;

/// Drops the supervisor's copies of descriptors that the call is about to close, and lets threads retry that
/// wait for a lock or for a socket's queue.
fn forget(call: &mut Call<'_>, numbers: RangeInclusive<u32>) -> Outcome {
    // Processes can share their descriptors, too.
    call.scheduler.descriptors.forget(numbers, None);
    call.shared.network.may_have_closed = true;
    call.scheduler.release(&[Resource::Lock, Resource::Queue]);
    Ok(Step::Execute)
}

pub fn close(call: &mut Call<'_>, number: i32) -> Outcome {
    if !call.shared.files.disks.is_empty()
        && let Ok(descriptor) = call.descriptor(number)
        && let Some((_, disk)) = call.shared.files.disk_of(descriptor.id)
        && descriptor.kind == Kind::File
        && descriptor.flags() & libc::O_ACCMODE != libc::O_RDONLY
    {
        disk.close(descriptor.id);
    }
    forget(call, number as u32..=number as u32)
}

pub fn close_range(call: &mut Call<'_>, first: u32, last: u32) -> Outcome {
    forget(call, first..=last)
}

/// Handles `dup2` and `dup3`.
pub fn replace(call: &mut Call<'_>, _old: i32, new: u32) -> Outcome {
    forget(call, new..=new)
}

/// Handles `inotify_add_watch`.
pub fn watch(call: &mut Call<'_>) -> Outcome {
    call.machine.watches_files = true;
    Ok(Step::Execute)
}

pub fn ioctl(call: &mut Call<'_>, number: i32, request: i32, address: u64) -> Outcome {
    match request {
        // ext4 cannot let two files share their blocks.
        FICLONE | FICLONERANGE => Err(libc::EOPNOTSUPP),
        FIOASYNC | FIOSETOWN | SIOCSPGRP => signals::subscribe(call),
        FIONREAD | SIOCOUTQ => options::count_queued(call, number, request == FIONREAD, address),
        SIOCGIFADDR | SIOCGIFDSTADDR | SIOCGIFBRDADDR | SIOCGIFNETMASK => {
            options::describe_device(call, number, request, address)
        }
        _ => Ok(Step::Execute),
    }
}

pub fn fcntl(call: &mut Call<'_>, number: u64, command: i32, argument: u64) -> Outcome {
    match command {
        F_SETLKW => lock(call, [number, F_SETLK as u64], Some(argument)),
        F_OFD_SETLKW => lock(call, [number, F_OFD_SETLK as u64], None),
        F_SETLK | F_OFD_SETLK => change_locks(call),
        // On these machines, no other thread runs during an `open`. The `open` of a leased file would block
        // until the holder gives up the lease, and the holder could not run.
        F_SETLEASE if call.machine.profile.has_disks || call.machine.profile.has_network => {
            call.note_difference("a lease on a file was refused with EINVAL, as with fs.leases-enable=0");
            Err(libc::EINVAL)
        }
        F_SETOWN | F_SETOWN_EX | F_NOTIFY | F_SETLEASE => signals::subscribe(call),
        _ => Ok(Step::Execute),
    }
}

pub fn flock(call: &mut Call<'_>, number: u64, operation: i32) -> Outcome {
    // A shared lock is given up before the exclusive one is awaited.
    if call.waited.is_none() {
        change_locks(call)?;
    }
    match operation & (libc::LOCK_NB | libc::LOCK_UN) {
        0 => lock(call, [number, (operation | libc::LOCK_NB) as u64], None),
        _ => Ok(Step::Execute),
    }
}

fn change_locks(call: &mut Call<'_>) -> Outcome {
    call.scheduler.release(&[Resource::Lock]);
    Ok(Step::Execute)
}

/// Retries a lock with these non-blocking arguments (descriptor and command) until it succeeds. For a POSIX
/// lock, `record` is the address of its `struct flock`, which is needed to detect deadlocks.
fn lock(call: &mut Call<'_>, arguments: [u64; 2], record: Option<u64>) -> Outcome {
    if call.execute_with(&arguments) != Err(libc::EAGAIN) {
        return change_locks(call);
    }
    call.system_call.enter_again();

    let holder = match record {
        Some(record) => Some(holder_of(call, arguments[0], record)?),
        None => None,
    };
    // The wait begins without a time limit, so that a signal can restart the call. The limit that is set
    // afterwards only makes the thread retry.
    call.limit(None);
    let outcome = call.wait(Waiting::Lock(holder), 0);
    call.limit(Some(FOREIGN_LOCKS));
    outcome
}

/// Returns the process that holds a lock. Fails with `EDEADLK` if the holder waits for the caller, directly
/// or through other processes.
fn holder_of(call: &mut Call<'_>, number: u64, record: u64) -> Result<i32, i32> {
    call.write_words::<4>(SCRATCH, call.words(record)?)?;
    call.system_call.precede_with(libc::SYS_fcntl, &[number, libc::F_GETLK as u64, SCRATCH]);
    let [.., holder] = call.words::<4>(SCRATCH)?.map(|word| word as i32);

    let caller = call.scheduler.process(call.thread.leader).id;
    let scheduler = &*call.scheduler;
    let mut chain = std::iter::successors(Some(holder), |id| holder_awaited_by(scheduler, *id))
        .take(scheduler.processes.len());
    require(chain.all(|id| id != caller), libc::EDEADLK)?;
    Ok(holder)
}

/// Returns the process that holds the lock for which the process `id` waits.
fn holder_awaited_by(scheduler: &Scheduler, id: i32) -> Option<i32> {
    let leader = scheduler.processes.iter().find(|process| process.id == id)?.leader;
    let mut waiting = scheduler.threads.iter().filter(|thread| thread.leader == leader && !thread.is_ready);
    waiting.find_map(|thread| match thread.waiting {
        Some(Waiting::Lock(holder)) => holder,
        _ => None,
    })
}
