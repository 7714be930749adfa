//! The calls that read from a descriptor of any kind.
//!
//! [`read_any`] dispatches on the kind of the descriptor. The supervisor serves simulated descriptors itself:
//! random devices, TCP and UDP sockets, timerfds and signalfds. The last three are Unix sockets to the
//! kernel. All other reads are left to the kernel, but only once they cannot block.

use super::transfer::{PIECE, Transfer};
use super::{Call, Outcome, Step, number_of, signal_files, sockets, timers};
use crate::virtual_time::schedule::descriptors::{Descriptor, Kind};
use crate::virtual_time::schedule::thread::Resource;
use crate::virtual_time::schedule::timers::TimerId;
use crate::virtual_time::trace::{channel, streams};
use libc::POLLIN;

/// The offset of `msg_namelen` in `msghdr`.
const NAME_LENGTH: u64 = 8;

pub fn read(call: &mut Call<'_>, number: i32, buffer: u64, length: u64) -> Outcome {
    let transfer = Transfer::new(call, number, vec![[buffer, length]])?;
    read_any(call, &transfer)
}

pub fn readv(call: &mut Call<'_>, number: i32, buffers: u64, count: u64) -> Outcome {
    preadv2(call, number, buffers, count, -1, 0, 0)
}

pub fn pread64(call: &mut Call<'_>, number: i32, buffer: u64, length: u64) -> Outcome {
    let transfer = Transfer::new(call, number, vec![[buffer, length]])?;
    read_at_offset(call, &transfer)
}

pub fn preadv(call: &mut Call<'_>, number: i32, buffers: u64, count: u64) -> Outcome {
    preadv2(call, number, buffers, count, 0, 0, 0)
}

pub fn preadv2(
    call: &mut Call<'_>,
    number: i32,
    buffers: u64,
    count: u64,
    offset: i64,
    _high: u64,
    options: i32,
) -> Outcome {
    let transfer = Transfer::of_vector(call, number, buffers, count)?.with_options(options);
    if offset == -1 { read_any(call, &transfer) } else { read_at_offset(call, &transfer) }
}

pub fn recvfrom(
    call: &mut Call<'_>,
    number: i32,
    buffer: u64,
    length: u64,
    flags: i32,
    name: u64,
    name_length: u64,
) -> Outcome {
    let transfer =
        Transfer::new(call, number, vec![[buffer, length]])?.on_socket(flags, [name, name_length])?;
    read_any(call, &transfer)
}

pub fn recvmsg(call: &mut Call<'_>, number: i32, message: u64, flags: i32) -> Outcome {
    let mut transfer = Transfer::of_message(call, number, message, flags)?;
    transfer.name[1] = message + NAME_LENGTH;
    read_any(call, &transfer)
}

/// Handles a read at an offset. Descriptors that can block do not support offsets, so the kernel fails those
/// reads at once.
fn read_at_offset(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    if matches!(transfer.descriptor.kind, Kind::File | Kind::Random) {
        read_any(call, transfer)
    } else {
        Ok(Step::Execute)
    }
}

fn read_any(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    let descriptor = &*transfer.descriptor;
    match descriptor.kind {
        Kind::File | Kind::Directory => count_read(call, descriptor).map(|()| Step::Execute),
        Kind::Random => {
            let bytes = call.random_bytes(transfer.length());
            transfer.scatter(call, 0, &bytes).map(|()| Step::Return(bytes.len() as i64))
        }
        Kind::Socket => {
            if let Some(id) = call.socket_of(transfer) {
                return sockets::transfers::receive(call, id, transfer);
            }
            if let Some(index) = call.scheduler.find_timer(TimerId::File(descriptor.id.inode)) {
                return timers::read(call, index, transfer);
            }
            if let Some(index) = signal_files::refresh(call, descriptor) {
                return signal_files::read(call, index, transfer);
            }
            call.scheduler.release(&[Resource::Queue]);
            read_stream(call, transfer)
        }
        // The supervisor interrupts a thread that runs long, to see whether it spins. That would cut a long
        // read of `/dev/zero` short, so the read is completed here.
        Kind::Device if descriptor.is_ready(POLLIN) => call.execute().map(|_| Step::Execute),
        Kind::Device | Kind::Pipe | Kind::Other => read_stream(call, transfer),
    }
}

/// Counts a read of a file for its disk, which may refuse it.
pub(super) fn count_read(call: &mut Call<'_>, file: &Descriptor) -> Result<(), i32> {
    if file.kind == Kind::File {
        call.note_access(file);
    }
    let Some(disk) = call.shared.files.own_disk(call.machine.host, file.id) else { return Ok(()) };
    disk.counters.reads += 1;
    if disk.faults.fail_reads {
        disk.counters.errors += 1;
        return Err(libc::EIO);
    }
    Ok(())
}

/// Lets the kernel execute a read once that does not block.
pub(super) fn read_stream(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    let descriptor = &*transfer.descriptor;
    let flags = transfer.descriptor.flags();
    let is_immediate = flags & libc::O_NONBLOCK != 0
        || transfer.has(libc::MSG_DONTWAIT | libc::MSG_OOB | libc::MSG_ERRQUEUE);
    if is_immediate && call.waited.is_none() || flags & libc::O_ACCMODE == libc::O_WRONLY {
        return Ok(Step::Execute);
    }
    if call.waited.is_none() {
        call.thread.idle_calls = 0;
    }

    if transfer.has(libc::MSG_WAITALL) && !transfer.has(libc::MSG_PEEK) && is_stream_socket(descriptor) {
        return read_all(call, transfer);
    }
    // An empty read, or one of less than eight bytes from an eventfd or the like, may return or fail without
    // waiting. Only the kernel knows, so the read is tried.
    let is_too_short = transfer.length() < if descriptor.kind == Kind::Other { 8 } else { 1 };
    if descriptor.is_ready(POLLIN) || is_too_short && call.execute_without_blocking(&[descriptor]).is_some() {
        return Ok(Step::Execute);
    }
    transfer.wait(call, POLLIN, 0)
}

fn is_stream_socket(descriptor: &Descriptor) -> bool {
    streams::socket_option(&descriptor.file, libc::SO_TYPE)[0] == libc::SOCK_STREAM as u64
}

/// Handles `MSG_WAITALL`. The kernel reads the first part, with the sender and the control messages, and the
/// supervisor reads the rest.
fn read_all(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    let mut done = call.done();
    if done == 0 {
        match call.execute_without_blocking(&[&transfer.descriptor]) {
            None => return transfer.wait(call, POLLIN, 0),
            Some(first @ 1..) if (first as usize) < transfer.length() => done = first as usize,
            Some(_) => return Ok(Step::Execute),
        }
        call.system_call.enter_again();
    }

    while done < transfer.length() {
        let mut piece = vec![0; PIECE.min(transfer.length() - done)];
        match channel::receive(&transfer.descriptor.file, &mut piece).map_err(number_of) {
            Err(libc::EAGAIN) => return transfer.wait(call, POLLIN, done),
            Ok(0) | Err(_) => break,
            Ok(length) => {
                transfer.scatter(call, done, &piece[..length])?;
                done += length;
            }
        }
    }
    Ok(Step::Return(done as i64))
}
