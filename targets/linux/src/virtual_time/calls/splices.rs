//! Handles the calls that move bytes from one descriptor to another: `sendfile`, `splice`, `copy_file_range`,
//! `tee` and `vmsplice`.
//!
//! The kernel moves the bytes, but must never block. If the source is empty or the sink is full, the thread
//! waits in the simulator instead, and the handler runs again later.

use super::files::changes::{self, FileWrite};
use super::transfer::{Transfer, without_blocking};
use super::{Call, Outcome, Step, reads, require, result_of, sockets};
use crate::virtual_time::schedule::descriptors::Kind;
use crate::virtual_time::schedule::thread::Waiting;
use libc::{POLLIN, POLLOUT, SPLICE_F_NONBLOCK};

/// Handles `sendfile`. A blocking call from a file to a socket continues until all requested bytes are sent
/// or the file ends.
pub fn sendfile(call: &mut Call<'_>, to: i32, from: i32, offset: u64, length: u64) -> Outcome {
    let source = Transfer::new(call, from, Vec::new())?;
    let sink = Transfer::new(call, to, Vec::new())?;
    if sink.descriptor.kind != Kind::Socket || source.descriptor.kind != Kind::File || !sink.may_wait() {
        return move_once(call, &source, &sink, 0, length);
    }
    if let Some(step) = prepare(call, &source, &sink)? {
        return Ok(step);
    }

    let mut done = call.done();
    loop {
        let arguments = [to as u64, from as u64, offset, length - done as u64];
        let sent = without_blocking(&[&sink.descriptor], || {
            call.system_call.precede_with(libc::SYS_sendfile, &arguments)
        });
        match result_of(sent) {
            Ok(sent @ 1..) => done += sent as usize,
            Err(libc::EAGAIN) => return sink.wait(call, POLLOUT, done),
            Err(error) if done == 0 => return Err(error),
            _ => return Ok(Step::Return(done as i64)),
        }
    }
}

/// Also handles `copy_file_range`.
pub fn splice(
    call: &mut Call<'_>,
    from: i32,
    _from_offset: u64,
    to: i32,
    to_offset: u64,
    length: u64,
    flags: u32,
) -> Outcome {
    let mut ends = [Transfer::new(call, from, Vec::new())?, Transfer::new(call, to, Vec::new())?];
    for end in
        ends.iter_mut().filter(|end| flags & SPLICE_F_NONBLOCK != 0 && end.descriptor.kind == Kind::Pipe)
    {
        end.flags = libc::MSG_DONTWAIT;
    }
    move_once(call, &ends[0], &ends[1], to_offset, length)
}

pub fn tee(call: &mut Call<'_>, from: i32, to: i32, length: u64, flags: u32) -> Outcome {
    splice(call, from, 0, to, 0, length, flags)
}

pub fn vmsplice(call: &mut Call<'_>, number: i32, _buffers: u64, _count: u64, flags: u32) -> Outcome {
    let pipe = Transfer::new(call, number, Vec::new())?;
    let events = if pipe.descriptor.flags() & libc::O_ACCMODE == libc::O_RDONLY { POLLIN } else { POLLOUT };
    if flags & SPLICE_F_NONBLOCK != 0
        || pipe.descriptor.kind != Kind::Pipe
        || pipe.descriptor.is_ready(events)
    {
        return Ok(Step::Execute);
    }
    pipe.wait(call, events, 0)
}

/// Runs the checks that precede a transfer. Returns the step that ends or suspends the call, or `None` if
/// bytes can be moved.
fn prepare(call: &mut Call<'_>, source: &Transfer, sink: &Transfer) -> Result<Option<Step>, i32> {
    // The bytes would not come from the seed. Programs fall back to `read`, as they had to with Linux 5.10.
    require(source.descriptor.kind != Kind::Random, libc::EINVAL)?;
    reads::count_read(call, &source.descriptor)?;
    if let Some(id) = call.socket_of(source)
        && let Some(step) = sockets::transfers::before_receiving(call, id, source)?
    {
        return Ok(Some(step));
    }

    let Some(id) = call.socket_of(sink) else { return Ok(None) };
    require(call.shared.network.get(id).is_some_and(|socket| !socket.is_datagram()), libc::EINVAL)?;
    let step = sockets::transfers::before_sending(call, id, sink)?;
    call.shared.network.expect_input(id);
    Ok(step)
}

/// Moves as many bytes as the source has and the sink takes. `offset` is the address of the offset in the
/// file that is written, or null.
fn move_once(call: &mut Call<'_>, source: &Transfer, sink: &Transfer, offset: u64, length: u64) -> Outcome {
    if let Some(step) = prepare(call, source, sink)? {
        return Ok(step);
    }
    let from = &*source.descriptor;
    let to = &*sink.descriptor;

    if to.kind == Kind::File && from.is_ready(POLLIN) {
        call.waited.take_if(|waited| matches!(waited, Waiting::Transfer { .. }));
        let offset = if offset != 0 { Some(call.words::<1>(offset)?[0]) } else { None };
        return changes::copy(call, &FileWrite { file: to, offset, length, options: 0 });
    }
    match call.execute_without_blocking(&[from, to]) {
        Some(_) => Ok(Step::Execute),
        None if from.is_ready(POLLIN) => sink.wait_for_room(call),
        None => source.wait(call, POLLIN, 0),
    }
}
