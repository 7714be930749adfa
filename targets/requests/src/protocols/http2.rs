//! HTTP/2 without TLS (RFC 9113), and gRPC in it.
//!
//! The head of the final response shows the outcome of a request. A server of gRPC may send that head before
//! it does anything, so there the trailers count.

use super::frames::{Frame, Framing, take};
use super::hpack::{Header, Table};
use super::{Event, Id, Log, Reader, Switch, http, is_among};
use crate::observer::Reception;
use crate::request::{Doubt, Outcome, Protocol, Purpose, Request};
use crate::status::Form;
use std::collections::BTreeMap;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The types of frames (section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const PUSH_PROMISE: u8 = 5;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
/// The flags of frames.
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const LONGEST_BLOCK: usize = 64 << 10;

/// A frame header has the length (3 bytes), the type, the flags and the stream id (4 bytes). The highest bit
/// of the stream id is reserved, and must be zero.
const FRAMES: Framing = Framing {
    header: 9,
    length: |header| match *header {
        [a, b, c, _, _, 0..0x80, ..] => Some(u32::from_be_bytes([0, a, b, c]) as usize),
        _ => None,
    },
};

#[derive(Debug, Default, Clone)]
struct Http2 {
    /// How many bytes of the preface are still to come.
    preface: usize,
    of_caller: Direction,
    of_server: Direction,
    /// The requests without an outcome, by their streams.
    open: BTreeMap<u32, Open>,
    last_stream: u32,
}

/// A request that has no outcome yet.
#[derive(Debug, Clone, Copy)]
struct Open {
    id: Id,
    /// `None` if the headers that would show it cannot be read.
    is_grpc: Option<bool>,
    /// Whether the response may have a body, which is false for `HEAD`.
    has_body: bool,
    /// Whether the server has sent the headers of the final response.
    has_head: bool,
    /// Whether the server has sent a DATA frame.
    has_data: bool,
}

#[derive(Debug, Default, Clone)]
struct Direction {
    frame: Frame,
    table: Table,
    /// The message that waits for the rest of its headers, and their bytes so far.
    continued: Option<(Message, Vec<u8>)>,
}

/// A frame with those that continue it.
#[derive(Debug, Clone)]
struct Message {
    kind: u8,
    stream: u32,
    is_last: bool,
    headers: Vec<Header>,
    /// The number of its bytes.
    length: usize,
}

/// Returns a reader if the data begins with the preface, or with a typical frame of an open connection.
pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let is_open = match data {
        // The headers of a request, a ping, and more room for the connection.
        [0, _, _, HEADERS, flags, 0, _, _, stream, _, _, _, ..] => {
            flags & !(END_STREAM | PRIORITY) == END_HEADERS && stream % 2 == 1
        }
        [0, 0, 8, PING, 0 | 1, 0, 0, 0, 0, ..] | [0, 0, 4, WINDOW_UPDATE, 0, 0, 0, 0, 0, ..] => true,
        _ => false,
    };
    let preface = if data.starts_with(PREFACE) { PREFACE.len() } else { 0 };
    let is_http2 = preface > 0 || (is_open && FRAMES.fits(data));
    if is_http2 { Some(Box::new(Http2 { preface, ..Http2::default() })) } else { None }
}

impl Message {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    fn numeric_header(&self, name: &str) -> Option<u16> {
        self.header(name)?.parse().ok()
    }

    /// Returns whether a request is one of gRPC; `None` if the headers that would show it cannot be read.
    fn is_grpc(&self) -> Option<bool> {
        if let Some(kind) = self.header("content-type") {
            return Some(kind == "application/grpc" || kind.starts_with("application/grpc+"));
        }
        let is_readable = self.header(super::hpack::UNSEEN).is_none();
        if is_readable || self.header(":method") == Some("GET") { Some(false) } else { None }
    }
}

impl Direction {
    fn read(&mut self, data: &mut &[u8]) -> Result<Option<Message>, Switch> {
        let Some(Frame { header, body, length, .. }) = self.frame.read(data, FRAMES, LONGEST_BLOCK)? else {
            return Ok(None);
        };
        let kind = header[3];
        let flags = header[4];
        let stream = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
        let new = Message { kind, stream, is_last: flags & END_STREAM != 0, headers: Vec::new(), length: 0 };

        let (mut message, mut block) = self.continued.take().unwrap_or((new, Vec::new()));
        message.length += header.len() + length;
        if ![HEADERS, PUSH_PROMISE, CONTINUATION].contains(&kind) {
            return Ok(Some(message));
        }

        if message.length > LONGEST_BLOCK {
            return Err(Switch::Lost);
        }

        // The length of the padding, the priority and the promised stream precede the headers.
        let mut start = 0;
        let mut padding = 0;
        if flags & PADDED != 0 {
            start += 1;
            padding = body.first().copied().map_or(0, usize::from);
        }
        if flags & PRIORITY != 0 {
            start += 5;
        }
        if kind == PUSH_PROMISE {
            start += 4;
        }
        block.extend(body.get(start..length.saturating_sub(padding)).ok_or(Switch::Lost)?);

        if flags & END_HEADERS == 0 {
            self.continued = Some((message, block));
            return Ok(None);
        }
        Ok(Some(Message { headers: self.table.read(&block).ok_or(Switch::Lost)?, ..message }))
    }
}

impl Open {
    /// Returns the outcome if this message of the server shows it.
    fn outcome(self, message: &Message) -> Option<Outcome> {
        Some(match (message.kind, message.numeric_header("grpc-status"), message.numeric_header(":status")) {
            (RST_STREAM, ..) => Outcome::Unknown(Doubt::Failure),
            // Resource exhausted, unimplemented, unavailable and unauthenticated; then cancelled and deadline
            // exceeded.
            (HEADERS, Some(8 | 12 | 14 | 16), _) => Outcome::Refused,
            (HEADERS, Some(1 | 4), _) => Outcome::Unknown(Doubt::Failure),
            (HEADERS, Some(_), _) => Outcome::Executed,
            (HEADERS, _, Some(status @ 200..)) if self.is_grpc == Some(false) || status > 200 => {
                http::outcome(status, true)
            }
            // The stream ends without a status that shows the outcome. Trailers after data count as success.
            (HEADERS, ..) if message.is_last && self.has_data => Outcome::Executed,
            (HEADERS | DATA, ..) if message.is_last => Outcome::Unknown(Doubt::HiddenHeaders),
            _ => return None,
        })
    }

    /// Returns the form in which a fault could forge a status reply now; `None` if the kind of request is
    /// unknown, or the head of a plain HTTP response has passed.
    fn form(self, stream: u32) -> Option<Form> {
        if self.is_grpc? {
            Some(Form::Grpc { stream, has_head: self.has_head })
        } else if self.has_head {
            None
        } else {
            Some(Form::Http2 { stream, has_body: self.has_body })
        }
    }
}

impl Reader for Http2 {
    fn needs_past(&self) -> bool {
        true
    }

    fn is_multiplexed(&self) -> bool {
        true
    }

    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        self.preface -= take(data, self.preface).len();
        let Some(message) = self.of_caller.read(data)? else { return Ok(()) };
        if message.kind == RST_STREAM
            && let Some(open) = self.open.remove(&message.stream)
        {
            log.answer(open.id, Outcome::Untracked);
        }
        if message.kind != HEADERS || message.stream <= self.last_stream {
            return Ok(());
        }

        let [method, path] = [":method", ":path"].map(|name| message.header(name).unwrap_or_default());
        let open = Open {
            id: 0,
            is_grpc: message.is_grpc(),
            has_body: method != "HEAD",
            has_head: false,
            has_data: false,
        };

        // A status cannot begin inside a frame of the server.
        let is_between_frames = self.of_server.frame.header.is_empty() && self.of_server.continued.is_none();
        if is_between_frames && let Some(form) = open.form(message.stream) {
            log.events.push(Event::Replaceable { form, length: 0 });
        }

        let purpose = if is_among(http::READS, method) { Purpose::Read } else { Purpose::Write };
        let method: String = method.chars().filter(char::is_ascii_alphabetic).take(16).collect();
        let path = path.split('?').next().unwrap_or_default();
        let id = log.ask(Request::new(Protocol::Http2, &method, path, purpose), None);
        self.last_stream = message.stream;
        self.open.insert(message.stream, Open { id, ..open });
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(message) = self.of_server.read(data)? else { return Ok(()) };
        let Some(mut open) = self.open.remove(&message.stream) else { return Ok(()) };

        if let Some(outcome) = open.outcome(&message) {
            let of_grpc = message.numeric_header("grpc-status").map(Reception::GrpcStatus);
            let status = of_grpc.or(message.numeric_header(":status").map(Reception::Status));
            log.events.extend(status.map(Event::Status));
            if let Some(form) = open.form(message.stream) {
                log.events.push(Event::Replaceable { form, length: message.length });
            }
            log.answer(open.id, outcome);
        } else {
            let is_interim = message.header(":status").is_some_and(|status| status.starts_with('1'));
            open.has_head |= message.kind == HEADERS && !is_interim;
            open.has_data |= message.kind == DATA;
            self.open.insert(message.stream, open);
        }
        Ok(())
    }
}
