//! The calls that send and receive several messages. Each message is handled as by a call of its own that
//! does not wait.

use crate::virtual_time::calls::transfer::{MAX_BUFFERS, Transfer};
use crate::virtual_time::calls::{Call, Outcome, Step, reads, result_of, writes};
use crate::virtual_time::schedule::thread::Waiting;
use libc::{MSG_DONTWAIT, MSG_WAITFORONE, POLLIN, POLLOUT};

/// The size of `mmsghdr`, and the offset of its length.
const SIZE: u64 = 64;
const LENGTH: u64 = 56;

/// The number and the handler of the call for one message, and the event for which it waits.
type Single = (i64, fn(&mut Call<'_>, i32, u64, i32) -> Outcome, i16);

pub fn sendmmsg(call: &mut Call<'_>, number: i32, messages: u64, count: u32, flags: i32) -> Outcome {
    repeat(call, number, messages, count, flags, (libc::SYS_sendmsg, writes::sendmsg, POLLOUT))
}

/// Linux looks at the time limit only after a message, so a call with one returns what has arrived with its
/// first.
pub fn recvmmsg(
    call: &mut Call<'_>,
    number: i32,
    messages: u64,
    count: u32,
    flags: i32,
    timeout: u64,
) -> Outcome {
    let flags = flags | call.timeout(timeout)?.map_or(0, |_| MSG_WAITFORONE);
    repeat(call, number, messages, count, flags, (libc::SYS_recvmsg, reads::recvmsg, POLLIN))
}

fn repeat(
    call: &mut Call<'_>,
    number: i32,
    messages: u64,
    count: u32,
    flags: i32,
    (single, handler, event): Single,
) -> Outcome {
    let end = Transfer::new(call, number, Vec::new())?.on_socket(flags, [0, 0])?;
    let mut done = call.done();
    let waited = call.waited.take();
    let flags = flags & !MSG_WAITFORONE | MSG_DONTWAIT;

    while (done as u64) < MAX_BUFFERS.min(count.into()) {
        // Only the first message counts for crash points.
        call.waited = (event == POLLOUT && (done > 0 || waited.is_some())).then_some(Waiting::CrashPoint);
        let message = messages + SIZE * done as u64;
        let length = match handler(call, number, message, flags) {
            Ok(Step::Return(length)) => Ok(length as u64),
            Ok(Step::Execute) => {
                result_of(call.system_call.precede_with(single, &[number as u64, message, flags as u64]))
            }
            Ok(held) => return Ok(held),
            Err(error) => Err(error),
        };

        match length {
            Ok(length) => call.write(message + LENGTH, &(length as u32).to_ne_bytes())?,
            Err(libc::EAGAIN) if done == 0 || event == POLLIN && !end.has(MSG_WAITFORONE) => {
                call.waited = waited;
                return if event == POLLIN { end.wait(call, event, done) } else { end.wait_for_room(call) };
            }
            Err(error) if done == 0 => return Err(error),
            Err(_) => break,
        }
        done += 1;
    }
    Ok(Step::Return(done as i64))
}
