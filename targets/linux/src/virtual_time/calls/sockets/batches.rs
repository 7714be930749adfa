//! The calls that send and receive several messages. Each message is handled as by a call of its own that
//! does not wait.

use crate::virtual_time::calls::transfer::{MAX_BUFFERS, Transfer};
use crate::virtual_time::calls::{Call, Outcome, Step, reads, result_of, writes};
use crate::virtual_time::schedule::thread::Waiting;
use libc::{MSG_DONTWAIT, MSG_WAITFORONE, POLLIN, POLLOUT};

/// The size of `mmsghdr`, and the offset of its field `msg_len`.
const SIZE: u64 = 64;
const LENGTH: u64 = 56;

/// The system call that moves one message of a batch.
struct Single {
    number: i64,
    handler: fn(&mut Call<'_>, i32, u64, i32) -> Outcome,
    /// The event for which the call waits.
    event: i16,
}

const SEND: Single = Single { number: libc::SYS_sendmsg, handler: writes::sendmsg, event: POLLOUT };
const RECEIVE: Single = Single { number: libc::SYS_recvmsg, handler: reads::recvmsg, event: POLLIN };

pub fn sendmmsg(call: &mut Call<'_>, number: i32, messages: u64, count: u32, flags: i32) -> Outcome {
    repeat(call, number, messages, count, flags, SEND)
}

/// Linux looks at the time limit only after a message. So a call with a time limit returns the messages that
/// have arrived together with the first one.
pub fn recvmmsg(
    call: &mut Call<'_>,
    number: i32,
    messages: u64,
    count: u32,
    flags: i32,
    timeout: u64,
) -> Outcome {
    let flags = if call.timeout(timeout)?.is_some() { flags | MSG_WAITFORONE } else { flags };
    repeat(call, number, messages, count, flags, RECEIVE)
}

fn repeat(
    call: &mut Call<'_>,
    number: i32,
    messages: u64,
    count: u32,
    flags: i32,
    single: Single,
) -> Outcome {
    let is_sending = single.event == POLLOUT;
    let end = Transfer::new(call, number, Vec::new())?.on_socket(flags, [0, 0])?;
    let mut done = call.done();
    let waited = call.waited.take();
    // The kernel must never block: this function waits for the whole batch.
    let flags = (flags & !MSG_WAITFORONE) | MSG_DONTWAIT;

    while (done as u64) < MAX_BUFFERS.min(count.into()) {
        // Only the first attempt at the first message counts for crash points (faults that wait for a send).
        // The others are marked as if they had already waited at one.
        let is_counted = is_sending && (done > 0 || waited.is_some());
        call.waited = if is_counted { Some(Waiting::CrashPoint) } else { None };

        let message = messages + SIZE * done as u64;
        let length = match (single.handler)(call, number, message, flags) {
            Ok(Step::Return(length)) => Ok(length as u64),
            Ok(Step::Execute) => result_of(
                call.system_call.precede_with(single.number, &[number as u64, message, flags as u64]),
            ),
            Ok(held) => return Ok(held),
            Err(error) => Err(error),
        };

        match length {
            Ok(length) => call.write(message + LENGTH, &(length as u32).to_ne_bytes())?,
            Err(libc::EAGAIN) if done == 0 || !is_sending && !end.has(MSG_WAITFORONE) => {
                call.waited = waited;
                return if is_sending { end.wait_for_room(call) } else { end.wait(call, single.event, done) };
            }
            Err(error) if done == 0 => return Err(error),
            Err(_) => break,
        }
        done += 1;
    }
    Ok(Step::Return(done as i64))
}
