//! AMQP 0-9-1, with RabbitMQ's confirmations for publishers.
//!
//! The methods that open and tune connections and channels are no requests, and heartbeats and deliveries are
//! no replies.

use super::frames::{Frame, Framing, take_short};
use super::{Id, Log, Reader, Switch};
use crate::request::{Doubt, Outcome, Protocol, Purpose, Request};
use std::collections::{BTreeMap, VecDeque};

/// What a caller sends first.
const GREETING: &[u8] = b"AMQP\0\0\x09\x01";
const METHOD_FRAME: u8 = 1;
const FRAME_END: u8 = 0xce;

/// The numbers of a class and of one of its methods.
type Method = (u16, u16);

const OPEN_CHANNEL: Method = (20, 10);
const CLOSE_CHANNEL: Method = (20, 40);
const SELECT_CONFIRMS: Method = (85, 10);
const PUBLISH: Method = (60, 40);
const ACK: Method = (60, 80);
const NACK: Method = (60, 120);
const GET: Method = (60, 70);
const GET_OK: Method = (60, 71);
const GET_EMPTY: Method = (60, 72);

/// Whether the server answers a method.
#[derive(Clone, Copy)]
enum Reply {
    Never,
    /// With the method of this number.
    Always(u16),
    /// The server answers with `method`, unless the request has the flag `no-wait`. The flag is bit number
    /// `bit` of the byte that follows two reserved bytes and `strings` short strings.
    Optional {
        method: u16,
        strings: usize,
        bit: u8,
    },
}

const REQUESTS: [(Method, &str, Reply); 18] = [
    ((40, 10), "exchange.declare", Reply::Optional { method: 11, strings: 2, bit: 4 }),
    ((40, 20), "exchange.delete", Reply::Optional { method: 21, strings: 1, bit: 1 }),
    ((40, 30), "exchange.bind", Reply::Optional { method: 31, strings: 3, bit: 0 }),
    ((40, 40), "exchange.unbind", Reply::Optional { method: 51, strings: 3, bit: 0 }),
    ((50, 10), "queue.declare", Reply::Optional { method: 11, strings: 1, bit: 4 }),
    ((50, 20), "queue.bind", Reply::Optional { method: 21, strings: 3, bit: 0 }),
    ((50, 30), "queue.purge", Reply::Optional { method: 31, strings: 1, bit: 0 }),
    ((50, 40), "queue.delete", Reply::Optional { method: 41, strings: 1, bit: 2 }),
    ((50, 50), "queue.unbind", Reply::Always(51)),
    ((60, 20), "basic.consume", Reply::Optional { method: 21, strings: 2, bit: 3 }),
    (PUBLISH, "basic.publish", Reply::Never),
    (GET, "basic.get", Reply::Always(71)),
    (ACK, "basic.ack", Reply::Never),
    ((60, 90), "basic.reject", Reply::Never),
    ((60, 110), "basic.recover", Reply::Always(111)),
    (NACK, "basic.nack", Reply::Never),
    ((90, 20), "tx.commit", Reply::Always(21)),
    ((90, 30), "tx.rollback", Reply::Always(31)),
];

/// A frame header has the type (method, content header, body or heartbeat), the channel (2 bytes) and the
/// size (4 bytes). The returned length includes the byte that ends a frame.
const FRAMES: Framing = Framing {
    header: 7,
    length: |header| match *header {
        [1..=3 | 8, _, _, 0, a, b, c] => Some(u32::from_be_bytes([0, a, b, c]) as usize + 1),
        // The last byte of the greeting counts as a body.
        _ if header == &GREETING[..7] => Some(1),
        _ => None,
    },
};

#[derive(Debug, Default, Clone)]
struct Amqp {
    of_caller: Frame,
    of_server: Frame,
    channels: BTreeMap<u16, Channel>,
}

#[derive(Debug, Default, Clone)]
struct Channel {
    confirms: Confirms,
    /// The requests without a reply, each with the method that answers it.
    waiting: VecDeque<(Id, Method)>,
    /// The messages without a confirmation, by their numbers.
    published: BTreeMap<u64, Id>,
    /// With `Confirms::On`, the number of the last published message. With `Confirms::Unknown`, how many
    /// messages were published since the last confirmation.
    count: u64,
}

/// Whether a channel uses publisher confirms.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Confirms {
    /// The channel was opened before the fault began.
    #[default]
    Unknown,
    Off,
    On,
}

pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let length = data.get(..7).and_then(FRAMES.length)?;
    let is_frame = data.get(6 + length) == Some(&FRAME_END) && FRAMES.fits(data);
    if data == GREETING || is_frame { Some(Box::<Amqp>::default() as _) } else { None }
}

/// Returns the channel, the method and the arguments of a frame, if it has a method.
fn method(frame: &Frame) -> Option<(u16, Method, &[u8])> {
    let ([METHOD_FRAME, high, low, ..], [a, b, c, d, arguments @ ..]) = (&frame.header[..], &frame.body[..])
    else {
        return None;
    };
    let channel = u16::from_be_bytes([*high, *low]);
    let method = (u16::from_be_bytes([*a, *b]), u16::from_be_bytes([*c, *d]));
    Some((channel, method, arguments))
}

impl Reply {
    /// Returns the number of the method that answers one with these arguments.
    fn to(self, arguments: &[u8]) -> Option<u16> {
        match self {
            Reply::Never => None,
            Reply::Always(method) => Some(method),
            Reply::Optional { method, strings, bit } => {
                let mut rest = arguments.get(2..)?;
                for _ in 0..strings {
                    take_short(&mut rest)?;
                }
                let is_no_wait = (rest.first()? >> bit) & 1 == 1;
                if is_no_wait { None } else { Some(method) }
            }
        }
    }
}

impl Channel {
    fn publish(&mut self, id: Id) {
        self.count += 1;
        self.published.insert(self.count, id);
    }

    /// Ends all that waits for a confirmation.
    fn abandon(&mut self, outcome: Outcome, log: &mut Log) {
        for id in std::mem::take(&mut self.published).into_values() {
            log.answer(id, outcome);
        }
    }

    /// Handles `basic.ack` or `basic.nack` of the server. The arguments are a delivery tag and the flag
    /// `multiple`, which extends the outcome to all earlier messages.
    fn confirm(&mut self, arguments: &[u8], outcome: Outcome, log: &mut Log) {
        if self.confirms != Confirms::On {
            // The numbers of the messages are unknown, so only a single one is certainly the one that is
            // meant.
            let is_single = std::mem::take(&mut self.count) == 1;
            return self.abandon(if is_single { outcome } else { Outcome::Unknown(Doubt::Overlap) }, log);
        }

        let Some((tag, [bits, ..])) = arguments.split_first_chunk() else { return };
        let tag = u64::from_be_bytes(*tag);
        let is_multiple = bits & 1 == 1;
        let numbers = if is_multiple { 0..=tag } else { tag..=tag };
        let confirmed: Vec<u64> = self.published.range(numbers).map(|(number, _)| *number).collect();
        for number in confirmed {
            if let Some(id) = self.published.remove(&number) {
                log.answer(id, outcome);
            }
        }
    }
}

impl Reader for Amqp {
    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(frame) = self.of_caller.read(data, FRAMES, 1024)? else { return Ok(()) };
        let Some((number, method, arguments)) = method(&frame) else { return Ok(()) };
        let channel = self.channels.entry(number).or_default();
        // A caller that goes on has not waited for a confirmation, and perhaps none will come.
        if channel.confirms == Confirms::Unknown {
            channel.abandon(Outcome::Untracked, log);
        }

        match method {
            OPEN_CHANNEL => *channel = Channel { confirms: Confirms::Off, ..Channel::default() },
            SELECT_CONFIRMS if channel.confirms == Confirms::Off => channel.confirms = Confirms::On,
            _ => {}
        }
        let Some((_, name, reply)) = REQUESTS.iter().find(|(known, ..)| *known == method) else {
            return Ok(());
        };

        // The content of a message comes in later frames.
        let digest = if method == PUBLISH { None } else { Some(super::digest((name, frame.digest()))) };
        let id = log.ask(Request::new(Protocol::Amqp, name, "", Purpose::Write), digest);
        match reply.to(arguments) {
            Some(reply) => channel.waiting.push_back((id, (method.0, reply))),
            None if method == PUBLISH && channel.confirms != Confirms::Off => channel.publish(id),
            None => log.answer(id, Outcome::Unanswered),
        }
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(frame) = self.of_server.read(data, FRAMES, 16)? else { return Ok(()) };
        let Some((number, method, arguments)) = method(&frame) else { return Ok(()) };
        let Some(channel) = self.channels.get_mut(&number) else { return Ok(()) };

        match method {
            ACK => channel.confirm(arguments, Outcome::Executed, log),
            NACK => channel.confirm(arguments, Outcome::Refused, log),
            CLOSE_CHANNEL => {
                channel.abandon(Outcome::Refused, log);
                for (id, _) in channel.waiting.drain(..) {
                    log.answer(id, Outcome::Refused);
                }
            }
            _ => {
                let method = if method == GET_EMPTY { GET_OK } else { method };
                if let Some(&(id, reply)) = channel.waiting.front()
                    && reply == method
                {
                    channel.waiting.pop_front();
                    log.answer(id, Outcome::Executed);
                }
            }
        }
        Ok(())
    }
}
