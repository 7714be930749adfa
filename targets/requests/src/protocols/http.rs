//! HTTP/1.0 and 1.1 (RFC 9112). The head of the final response shows the outcome of a request.
//!
//! The *head* of a message is its first line and its headers. A request is reported as soon as its head is
//! complete, so that a fault can act before the body arrives. Responses come in the order of the requests.
//! Bodies are skipped by their `Content-Length` or their chunks.

use super::frames::{Line, take};
use super::{Event, FULL_SEGMENT, Id, Log, Opaque, Reader, Switch, is_among};
use crate::observer::Reception;
use crate::request::{Doubt, Outcome, Protocol, Purpose, Request};
use crate::status::Form;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};

pub(super) const READS: &str = "GET HEAD OPTIONS TRACE PROPFIND REPORT SEARCH QUERY";
/// The headers that differ even between repetitions of a request.
const VOLATILE: &str =
    "date traceparent tracestate b3 x-b3-traceid x-b3-spanid x-request-id sentry-trace baggage";
/// The largest request whose bytes are kept.
const LONGEST_COPY: usize = 128 << 10;

#[derive(Debug, Default, Clone)]
struct Http {
    request: Message,
    /// The bytes of the request so far.
    bytes: Vec<u8>,
    response: Message,
    /// The requests without a response, each with its method.
    waiting: VecDeque<(Id, String)>,
}

/// The state of the message that is being read.
#[derive(Debug, Default, Clone)]
struct Message {
    line: Line,
    /// Its first line.
    start: String,
    /// The number of bytes in the head so far.
    length: usize,
    part: Part,
    /// The part that follows the head, as far as the headers have announced it.
    announced: Option<Part>,
    /// The digest of the message without its `VOLATILE` headers, which is the same for a retry.
    content: DefaultHasher,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Part {
    #[default]
    Head,
    /// In a body of known length, of which this many bytes are missing.
    Body(usize),
    ChunkSize,
    /// In a chunk, of which this many bytes are missing, including its CRLF.
    Chunk(usize),
    Trailer,
    Done,
}

pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let end = data.iter().position(|byte| *byte == b'\n');
    let line = String::from_utf8_lossy(&data[..end.unwrap_or(data.len())]);
    let is_long = end.is_none() && data.len() >= FULL_SEGMENT;
    let is_begun = line.split_once(" /").is_some_and(|(method, _)| is_method(method));
    let is_request = request_of(line.trim_end()).is_some() || (is_long && is_begun);
    if is_request { Some(Box::<Http>::default()) } else { None }
}

/// Returns whether a word can be the method of a request. `CONNECT` is excluded, because it only opens a
/// tunnel.
fn is_method(word: &str) -> bool {
    (3..=16).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase()) && word != "CONNECT"
}

fn request_of(line: &str) -> Option<Request> {
    let [method, target, version] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    // A request to a proxy has a whole URL, which may have a password.
    let path = match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => rest.find('/').map_or("/", |start| &rest[start..]),
        _ => target,
    };

    let path = path.split('?').next()?;
    let purpose = if is_among(READS, method) { Purpose::Read } else { Purpose::Write };
    let is_request = is_method(method) && version.starts_with("HTTP/1.");
    is_request.then(|| Request::new(Protocol::Http, method, path, purpose))
}

/// Returns the outcome that a status code shows. `is_whole` is whether the caller has sent the whole request.
pub(super) fn outcome(status: u16, is_whole: bool) -> Outcome {
    match status {
        // The server may answer the request in the new protocol (RFC 7540, 3.2).
        101 => Outcome::Unknown(Doubt::UnknownProtocol),
        // The caller is to log in, or to send the request again or elsewhere.
        307 | 308 | 401 | 407 | 408 | 413 | 417 | 421 | 425 | 426 | 429 | 503 => Outcome::Refused,
        300.. if !is_whole => Outcome::Refused,
        502 | 504 => Outcome::Unknown(Doubt::Failure),
        _ => Outcome::Executed,
    }
}

impl Message {
    /// Reads a line of the head. Returns whether that was its last.
    fn read_head(&mut self, data: &mut &[u8]) -> Result<bool, Switch> {
        let before = data.len();
        let line = self.line.read(data)?;
        self.length += before - data.len();
        let Some(line) = line else { return Ok(false) };
        if self.start.is_empty() {
            self.content.write(line.as_bytes());
            self.start = line;
            return Ok(false);
        }

        let Some((name, value)) = line.split_once(':') else { return Ok(line.is_empty()) };
        if !is_among(VOLATILE, name) {
            self.content.write(line.as_bytes());
        }
        if name.eq_ignore_ascii_case("transfer-encoding") {
            self.announced = Some(Part::ChunkSize);
        } else if name.eq_ignore_ascii_case("content-length") && self.announced.is_none() {
            let length = value.trim().parse().map_err(|_| Switch::Lost)?;
            self.announced = Some(if length == 0 { Part::Done } else { Part::Body(length) });
        }
        Ok(false)
    }

    /// Reads as much of the body as there is.
    fn read_body(&mut self, data: &mut &[u8]) -> Result<(), Switch> {
        while !data.is_empty() {
            self.part = match self.part {
                Part::Head | Part::Done => break,
                Part::Body(missing) => match missing - take(data, missing).len() {
                    0 => Part::Done,
                    missing => Part::Body(missing),
                },
                Part::Chunk(missing) => match missing - take(data, missing).len() {
                    0 => Part::ChunkSize,
                    missing => Part::Chunk(missing),
                },
                Part::ChunkSize => {
                    let Some(line) = self.line.read(data)? else { break };
                    let digits = line.split(';').next().unwrap_or_default().trim();
                    match usize::from_str_radix(digits, 16).map_err(|_| Switch::Lost)? {
                        0 => Part::Trailer,
                        size => Part::Chunk(size.saturating_add(2)),
                    }
                }
                Part::Trailer if self.line.read(data)?.is_some_and(|line| line.is_empty()) => Part::Done,
                Part::Trailer => Part::Trailer,
            };
        }
        Ok(())
    }
}

impl Http {
    /// Handles the end of the head of a response, and reads what there is of its body.
    fn respond(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let status = self.response.start.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5));
        let status: u16 = status.and_then(|digits| digits.parse().ok()).ok_or(Switch::Lost)?;
        // `100 Continue` and its like precede the response.
        if status < 200 && status != 101 {
            self.response.part = Part::Done;
            return Ok(());
        }

        let (id, method) = self.waiting.pop_front().ok_or(Switch::Lost)?;
        let is_without_body = method == "HEAD" || [101, 204, 304].contains(&status);
        // A body without a length ends with the connection.
        self.response.part = if is_without_body {
            Part::Done
        } else {
            self.response.announced.unwrap_or(Part::Body(usize::MAX))
        };
        let before = data.len();
        let read = self.response.read_body(data);

        let length = self.response.length + before - data.len();
        log.events.push(Event::Status(Reception::Status(status)));
        log.events.push(Event::Replaceable { form: Form::Http1 { has_body: method != "HEAD" }, length });
        // The answered request is whole if the caller is not in a body, or has gone on to a later request.
        log.answer(id, outcome(status, self.request.part == Part::Head || !self.waiting.is_empty()));
        if status == 101 { Err(Switch::To(Box::<Opaque>::default())) } else { read }
    }
}

impl Reader for Http {
    fn is_amid_reply(&self) -> bool {
        self.response.part != Part::Head && self.response.announced.is_some()
    }

    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let before = *data;
        let is_head = self.request.part == Part::Head;
        if !is_head {
            self.request.read_body(data)?;
            self.request.content.write(&before[..before.len() - data.len()]);
        } else if self.request.read_head(data)? {
            let request = request_of(&self.request.start).ok_or(Switch::Lost)?;
            let method = request.verb.clone();
            let form = Form::Http1 { has_body: method != "HEAD" };
            log.events.push(Event::Replaceable { form, length: 0 });
            self.waiting.push_back((log.ask(request, None), method));
            self.request.part = self.request.announced.unwrap_or(Part::Done);
        }
        if self.bytes.len() <= LONGEST_COPY {
            self.bytes.extend_from_slice(&before[..before.len() - data.len()]);
        }

        if self.request.part == Part::Done {
            let request = std::mem::take(&mut self.request);
            let bytes = std::mem::take(&mut self.bytes);
            let copy = if bytes.len() <= LONGEST_COPY { Some(bytes) } else { None };
            log.events.push(Event::Whole { digest: request.content.finish(), bytes: copy });
        }
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        if self.response.part == Part::Head && self.response.read_head(data)? {
            self.respond(data, log)?;
        }
        if !self.response.start.is_empty() && !self.response.start.starts_with("HTTP/1.") {
            return Err(Switch::Lost);
        }

        self.response.read_body(data)?;
        if self.response.part == Part::Done {
            self.response = Message::default();
        }
        Ok(())
    }
}
