//! Records what a client has asked of servers, and how each request has ended for it. It does no I/O and
//! reads no clock.
//!
//! It gets the segments as they leave and reach the client's machine, and follows only the connections that
//! it has seen begin.

use super::protocols::{Answered, Event, Id};
use super::request::{Doubt, Outcome, Request};
use super::tamperer::{Segment, SegmentKind};
use super::witness::Followed;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::net::SocketAddrV4;
use std::time::Duration;

/// The largest number of exchanges. One more stands for all later ones.
const MAX_EXCHANGES: usize = 100_000;
/// How many bytes of an answer tell it from others.
const COMPARED_BYTES: usize = 2_048;
/// A client that closes a connection within this time has not waited for the server.
const PROMPT: Duration = Duration::from_millis(50);

/// A request with its ending, or an attempt to connect that has led to none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    /// When it began, since the beginning of the observation.
    pub begin: Duration,
    /// When it ended.
    pub end: Duration,
    /// The end that was called.
    pub server: SocketAddrV4,
    /// `None` if the client has sent nothing.
    pub request: Option<Request>,
    /// How it has ended.
    pub reception: Reception,
    /// A digest of the answer without the head of HTTP, which has the date.
    pub content: u64,
}

/// What a client has got for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reception {
    /// An answer of HTTP.
    Status(u16),
    /// An answer of gRPC.
    GrpcStatus(u16),
    /// The answer of a database or a broker that has executed the request.
    Success,
    /// Any other answer of these.
    Error,
    /// An answer in TLS, or in an unknown protocol.
    Unreadable,
    /// The connection was refused.
    Refused,
    /// The server has ended the connection before the end of its answer.
    Reset,
    /// The client has stopped waiting.
    NoAnswer,
}

impl Reception {
    /// Returns whether it says that the service does not work at the moment. A status such as 404 or 409 is
    /// an answer about the data.
    pub fn is_outage(self) -> bool {
        match self {
            Reception::Status(status) => matches!(status, 408 | 429 | 500..),
            // Cancelled, unknown, deadline exceeded, resource exhausted, aborted, internal and unavailable.
            Reception::GrpcStatus(code) => matches!(code, 1 | 2 | 4 | 8 | 10 | 13 | 14),
            Reception::Success | Reception::Unreadable => false,
            Reception::Error | Reception::Refused | Reception::Reset | Reception::NoAnswer => true,
        }
    }

    fn of(outcome: Outcome) -> Reception {
        match outcome {
            Outcome::Executed | Outcome::Unanswered | Outcome::Unknown(Doubt::Uncommitted) => {
                Reception::Success
            }
            Outcome::Refused | Outcome::Unknown(Doubt::Failure) => Reception::Error,
            _ => Reception::Unreadable,
        }
    }
}

impl fmt::Display for Reception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reception::Status(status) => write!(f, "{status}"),
            Reception::GrpcStatus(code) => write!(f, "gRPC status {code}"),
            Reception::Success => f.write_str("ok"),
            Reception::Error => f.write_str("an error"),
            Reception::Unreadable => f.write_str("an answer that cannot be read"),
            Reception::Refused => f.write_str("connection refused"),
            Reception::Reset => f.write_str("connection reset"),
            Reception::NoAnswer => f.write_str("no answer"),
        }
    }
}

/// The state of one observation.
#[derive(Debug, Default)]
pub struct Observer {
    /// The open connections, by their callers and servers.
    connections: BTreeMap<(SocketAddrV4, SocketAddrV4), Connection>,
    exchanges: Vec<Exchange>,
}

/// An open connection. It names exchanges by their indexes.
#[derive(Debug)]
struct Connection {
    followed: Followed,
    is_accepted: bool,
    /// The exchange that began with the connection, until a request takes it.
    attempt: Option<usize>,
    /// The requests without an answer.
    open: BTreeMap<Id, usize>,
    /// The latest exchange, and the beginning of what the server has sent since it began.
    latest: usize,
    answer: Vec<u8>,
}

impl Observer {
    /// Follows a segment that passes at this time.
    pub fn observe(&mut self, segment: Segment<'_>, now: Duration) {
        let Segment { caller, server, is_for_server, kind, .. } = segment;
        let unanswered = Exchange {
            begin: now,
            end: now,
            server,
            request: None,
            reception: Reception::NoAnswer,
            content: 0,
        };
        if self.exchanges.len() >= MAX_EXCHANGES {
            return self.overflow(unanswered);
        }

        let ends = (caller, server);
        if kind == SegmentKind::Connect && is_for_server && !self.connections.contains_key(&ends) {
            self.connections.insert(ends, Connection::new(self.exchanges.len()));
            self.exchanges.push(unanswered.clone());
        }
        let Some(connection) = self.connections.get_mut(&ends) else { return };
        connection.read(segment, &unanswered, &mut self.exchanges);

        if matches!(kind, SegmentKind::Reset | SegmentKind::End)
            && let Some(connection) = self.connections.remove(&ends)
        {
            let reception = match (is_for_server, connection.is_accepted) {
                (true, _) => Reception::NoAnswer,
                (false, true) => Reception::Reset,
                (false, false) => Reception::Refused,
            };
            connection.end(reception, now, &mut self.exchanges);
        }
    }

    /// Returns the exchanges in the order of their beginnings.
    pub fn finish(mut self, now: Duration) -> VecDeque<Exchange> {
        for connection in self.connections.into_values() {
            connection.end(Reception::NoAnswer, now, &mut self.exchanges);
        }
        self.exchanges.into()
    }

    /// Lets one unreadable exchange stand for all that is not followed any more.
    fn overflow(&mut self, latest: Exchange) {
        if !self.connections.is_empty() || self.exchanges.len() == MAX_EXCHANGES {
            for connection in std::mem::take(&mut self.connections).into_values() {
                connection.end(Reception::Unreadable, latest.end, &mut self.exchanges);
            }
            self.exchanges.push(Exchange { reception: Reception::Unreadable, ..latest });
        } else if let Some(last) = self.exchanges.last_mut() {
            last.end = latest.end;
        }
    }
}

impl Connection {
    fn new(attempt: usize) -> Connection {
        Connection {
            followed: Followed::new(false),
            is_accepted: false,
            attempt: Some(attempt),
            open: BTreeMap::new(),
            latest: attempt,
            answer: Vec::new(),
        }
    }

    /// Reads a segment. `unanswered` is the exchange that would begin with it.
    fn read(&mut self, segment: Segment<'_>, unanswered: &Exchange, exchanges: &mut Vec<Exchange>) {
        if segment.kind == SegmentKind::Reset {
            return;
        }
        self.is_accepted |= !segment.is_for_server;
        let news = self.followed.read(segment);

        let mut status = None;
        for found in news.found {
            match found.event {
                Event::Asked(asked) => {
                    let exchange = Exchange { request: Some(asked.request), ..unanswered.clone() };
                    self.latest = self.attempt.take().unwrap_or(exchanges.len());
                    match exchanges.get_mut(self.latest) {
                        Some(attempt) => *attempt = Exchange { begin: attempt.begin, ..exchange },
                        None => exchanges.push(exchange),
                    }
                    self.open.insert(asked.id, self.latest);
                    self.answer.clear();
                }
                Event::Status(reception) => status = Some(reception),
                Event::Answered(Answered { id, outcome, .. }) => {
                    let Some(index) = self.open.remove(&id) else { continue };
                    let exchange = &mut exchanges[index];
                    exchange.end = unanswered.end;
                    exchange.reception = if exchange.request.as_ref().is_some_and(Request::is_opaque) {
                        Reception::Unreadable
                    } else {
                        status.take().unwrap_or(Reception::of(outcome))
                    };
                }
                Event::Whole { .. } | Event::Replaceable { .. } => {}
            }
        }

        if !segment.is_for_server && news.length > 0 {
            let latest = &mut exchanges[self.latest];
            latest.end = unanswered.end;
            if self.attempt.is_some() {
                latest.reception = Reception::Unreadable;
            }
            let room = COMPARED_BYTES - self.answer.len();
            self.answer.extend(segment.data.iter().take(room));
            latest.content = digest_of_body(&self.answer);
        }
    }

    /// Gives all that is still awaited this reception.
    fn end(self, reception: Reception, now: Duration, exchanges: &mut [Exchange]) {
        let mut awaited: Vec<usize> = self.open.into_values().collect();
        let latest = &mut exchanges[self.latest];
        let is_silent = self.attempt.is_some() && self.answer.is_empty();
        if is_silent || self.followed.conversation.is_amid_reply() {
            // A client may only try whether a port is open, or need only the status of an answer.
            let is_content = reception == Reception::NoAnswer && now < latest.end + PROMPT;
            if !is_content {
                awaited.push(self.latest);
            } else if is_silent {
                latest.reception = Reception::Success;
            }
        }
        for index in awaited {
            exchanges[index].end = now;
            exchanges[index].reception = reception;
        }
    }
}

fn digest_of_body(answer: &[u8]) -> u64 {
    let end_of_head = answer.array_windows().position(|bytes| bytes == b"\r\n\r\n");
    let mut hasher = DefaultHasher::new();
    hasher.write(&answer[end_of_head.unwrap_or(0)..]);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: &str = ">GET /a?key=secret HTTP/1.1\r\n\r\n";

    /// Returns the exchanges of a connection with one segment in each second. `>` begins those of the caller.
    fn observed(turns: &[&str]) -> Vec<Exchange> {
        let mut observer = Observer::default();
        let mut positions = [0, 0];
        for (second, turn) in (0..).zip([">SYN"].iter().chain(turns)) {
            let is_for_server = turn.starts_with('>');
            let (kind, data) = match &turn[1..] {
                "SYN" => (SegmentKind::Connect, ""),
                "RST" => (SegmentKind::Reset, ""),
                "FIN" => (SegmentKind::End, ""),
                data => (SegmentKind::Other, data),
            };
            let position = &mut positions[usize::from(is_for_server)];
            let segment = Segment {
                caller: "10.0.0.1:40000".parse().unwrap(),
                server: "10.0.0.2:80".parse().unwrap(),
                is_for_server,
                kind,
                position: *position,
                data: data.as_bytes(),
            };
            *position += data.len() as u32;
            observer.observe(segment, Duration::from_secs(second));
        }
        observer.finish(Duration::from_secs(99)).into()
    }

    #[test]
    fn each_way_in_which_a_request_ends_is_told_apart() {
        let ok = "<HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        let cut = "<HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok";
        let cases: [(&[&str], &[Reception]); 11] = [
            (&["<RST"], &[Reception::Refused]),
            (&[">SYN"], &[Reception::NoAnswer]),
            (&["<SYN", GET, ok, "<RST"], &[Reception::Status(200)]),
            (&["<SYN", GET, ok, GET, "<RST"], &[Reception::Status(200), Reception::Reset]),
            (&["<SYN", GET, "<HTTP/1.0 503 Busy\r\n\r\n", "<FIN"], &[Reception::Status(503)]),
            (&["<SYN", GET, cut, "<FIN"], &[Reception::Reset]),
            (&["<SYN", GET, ">FIN", ok], &[Reception::NoAnswer]),
            (&["<SYN", ">*2\r\n$3\r\nGET\r\n$1\r\nx\r\n", "<$-1\r\n"], &[Reception::Success]),
            (&["<SYN", ">*2\r\n$3\r\nGET\r\n$1\r\nx\r\n", "<-LOADING wait\r\n"], &[Reception::Error]),
            (&["<SYN", ">\u{1}\u{2}", "<\u{3}"], &[Reception::Unreadable]),
            (&["<SYN", "<hello", "<FIN"], &[Reception::Unreadable]),
        ];
        for (turns, expected) in cases {
            let receptions: Vec<_> = observed(turns).iter().map(|exchange| exchange.reception).collect();
            assert_eq!(receptions, expected, "{turns:?}");
        }
    }

    #[test]
    fn answers_are_equal_if_their_bodies_are_and_no_query_is_kept() {
        let answer =
            |date, body| format!("<HTTP/1.1 200 OK\r\nDate: {date}\r\nContent-Length: 1\r\n\r\n{body}");
        let all = observed(&["<SYN", GET, &answer(1, 'a'), GET, &answer(2, 'a'), GET, &answer(2, 'b')]);
        assert!(all[0].content == all[1].content && all[1].content != all[2].content);
        assert_eq!(all[0].request.as_ref().unwrap().to_string(), "GET /a");
    }
}
