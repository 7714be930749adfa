//! Simulates signalfd(2).
//!
//! The program gets a *channel*, one end of a socket pair, which holds a byte (a *token*) while a signal of
//! its mask is pending. So `poll` works on it. The signals stay in the kernel's queue: a `read` makes the
//! program take them with `rt_sigtimedwait`, and converts the results.

use super::transfer::Transfer;
use super::{Call, Outcome, Step, require, signals};
use crate::virtual_time::schedule::descriptors::{Descriptor, Kind};
use crate::virtual_time::schedule::signals::{SignalFile, pending};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::trace::channel::take_token;
use crate::virtual_time::trace::vdso::SCRATCH;

/// The size of `siginfo_t` and of `signalfd_siginfo`.
const INFO: usize = 128;

pub fn signalfd(call: &mut Call<'_>, number: i32, set: u64, size: u64) -> Outcome {
    signalfd4(call, number, set, size, 0)
}

pub fn signalfd4(call: &mut Call<'_>, mut number: i32, set: u64, size: u64, flags: i32) -> Outcome {
    require(size == 8, libc::EINVAL)?;
    let [signals] = call.words(set)?;
    call.scheduler.signal_files.retain(|file| !file.channel.is_abandoned());

    if number == -1 {
        let (mut channel, opened) = call.open_channel(flags)?;
        number = opened;
        channel.block_writes();
        call.scheduler.signal_files.push(SignalFile {
            users: Vec::new(),
            signals,
            channel,
            has_token: false,
        });
    }

    let descriptor = call.descriptor(number)?;
    let index = refresh(call, &descriptor).ok_or(libc::EINVAL)?;
    call.scheduler.signal_files[index].signals = signals;
    refresh(call, &descriptor);
    Ok(Step::Return(number.into()))
}

/// If a descriptor is a signalfd, lets it show the signals of the caller, and returns its index.
pub(super) fn refresh(call: &mut Call<'_>, descriptor: &Descriptor) -> Option<usize> {
    let files = &mut call.scheduler.signal_files;
    let index = files
        .iter()
        .position(|file| descriptor.kind == Kind::Socket && file.channel.inode == descriptor.id.inode)?;
    let file = &mut files[index];
    let pending = pending(call.tracee);

    if !file.users.contains(&call.thread.leader) {
        file.users.push(call.thread.leader);
    }
    if pending & file.signals == 0 && std::mem::take(&mut file.has_token) {
        take_token(&descriptor.file);
    }
    file.show(pending);
    Some(index)
}

/// Reads the signalfd with this index in `signal_files`.
pub(super) fn read(call: &mut Call<'_>, index: usize, transfer: &Transfer) -> Outcome {
    require(transfer.length() >= INFO, libc::EINVAL)?;
    let mut done = 0;
    while call.scheduler.signal_files[index].has_token && done + INFO <= transfer.length() {
        // The set, a time limit of zero, and the room for the result.
        let set = SCRATCH;
        let limit = SCRATCH + 8;
        let result = SCRATCH + 24;
        call.write_words(set, [call.scheduler.signal_files[index].signals, 0, 0])?;
        if done > 0 {
            call.system_call.enter_again();
        }
        call.system_call.substitute(libc::SYS_rt_sigtimedwait, &[set, result, limit, 8]);
        signals::complete_info(call, result);

        transfer.scatter(call, done, &converted(&call.tracee.bytes(result, INFO).ok_or(libc::EFAULT)?))?;
        done += INFO;
        refresh(call, &transfer.descriptor);
    }

    if done > 0 {
        return Ok(Step::Return(done as i64));
    }
    require(transfer.may_wait(), libc::EAGAIN)?;
    call.wait(Waiting::Signal, libc::EAGAIN)
}

/// A field with its offsets in `siginfo_t` and in `signalfd_siginfo`.
#[derive(Clone, Copy)]
struct Field {
    from: usize,
    to: usize,
    length: usize,
}

/// Turns a `siginfo_t` into a `signalfd_siginfo`.
fn converted(taken: &[u8]) -> [u8; INFO] {
    let [signal, code] = [0, 2].map(|index| i32::from_ne_bytes(taken.as_chunks().0[index]));
    // A value is reported both as a number and as an address.
    let head = Field { from: 0, to: 0, length: 12 };
    let sender = Field { from: 16, to: 12, length: 8 };
    let number = Field { from: 24, to: 44, length: 4 };
    let address = Field { from: 24, to: 48, length: 8 };
    let timer = Field { from: 16, to: 24, length: 4 };
    let overruns = Field { from: 20, to: 32, length: 4 };
    let status = Field { from: 24, to: 40, length: 4 };
    let band = Field { from: 16, to: 28, length: 4 };
    let descriptor = Field { from: 24, to: 20, length: 4 };

    // `si_code` tells which fields are valid. Negative codes come from processes, as with `sigqueue`. The
    // codes 1 to 6 are `CLD_…` for `SIGCHLD`, and are otherwise taken for `POLL_…`.
    let fields: &[Field] = match code {
        libc::SI_TIMER => &[head, timer, overruns, number, address],
        ..=-1 => &[head, sender, number, address],
        1..=6 if signal == libc::SIGCHLD => &[head, sender, status],
        1..=6 => &[head, band, descriptor],
        _ => &[head, sender],
    };

    let mut info = [0; INFO];
    for &Field { from, to, length } in fields {
        info[to..][..length].copy_from_slice(&taken[from..][..length]);
    }
    info
}
