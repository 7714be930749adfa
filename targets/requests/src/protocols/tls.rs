//! TLS 1.2 and 1.3 (RFC 5246, RFC 8446), of which only the hellos and the lengths of records can be read.
//!
//! After the handshake, a request is what the caller sends after the server has sent something. That is
//! certain only for HTTP/1.1.
//!
//! Encrypted records that are neither requests nor replies are recognised by their lengths: alerts, key
//! updates, the end of the handshake, session tickets and `100 Continue`. For PostgreSQL and MySQL, the first
//! round trips are skipped as the login. Where a length leaves doubt, the outcome is reported as unknown.

use super::frames::{Frame, Framing, take_short};
use super::{Id, Log, Reader, Switch};
use crate::request::{Doubt, Outcome, Protocol, Request};

const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;
const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
/// The extension that names the protocol inside TLS.
const ALPN: u16 = 16;
/// The extension by which a ServerHello selects TLS 1.3.
const SUPPORTED_VERSIONS: u16 = 43;

/// The bytes that TLS 1.3 adds to an encrypted record: the real content type (1) and the AEAD tag (16).
const OVERHEAD: usize = 17;
/// The lengths of an alert, of a KeyUpdate, and of Finished with SHA-256 and SHA-384, in TLS 1.3.
const ALERT: usize = 2 + OVERHEAD;
const KEY_UPDATE: usize = 5 + OVERHEAD;
const FINISHED: [usize; 2] = [36 + OVERHEAD, 52 + OVERHEAD];
/// The session tickets of a connection differ in length by at most one block of their cipher.
const TICKET_TOLERANCE: usize = 16;
const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";
/// PostgreSQL ends a login by sending its settings, which are longer than this limit for a challenge.
const LONGEST_CHALLENGE: usize = 200;
/// The largest number of round trips in a login to PostgreSQL.
const LONGEST_LOGIN: u8 = 3;

/// A record header has the content type (20 to 23), the version (3.0 to 3.4) and the length (about 18 KiB at
/// most).
const RECORDS: Framing = Framing {
    header: 5,
    length: |header| match *header {
        [20..=23, 3, 0..=4, high @ 0..=0x48, low] => Some(usize::from(u16::from_be_bytes([high, low]))),
        _ => None,
    },
};

/// The protocol inside.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inner {
    #[default]
    Unknown,
    Http,
    Postgres,
    MySql,
}

#[derive(Debug, Default, Clone)]
pub(super) struct Tls {
    of_caller: Frame,
    of_server: Frame,
    inner: Inner,
    /// By how much a record is longer than its content; `None` if that is unknown or varies.
    overhead: Option<usize>,
    /// How many encrypted handshake records the caller has sent. It is `None` after the handshake, and before
    /// TLS 1.3, which is the only version that disguises them as application data.
    handshake: Option<u8>,
    /// The lengths of the session tickets seen before the first reply. In TLS 1.3 they look like replies, and
    /// up to two are expected. `None` if no ticket is expected any more, and in other versions.
    tickets: Option<Vec<usize>>,
    /// Whether a fault keeps the request from the server, so that a record of the server cannot be its reply.
    is_withheld: bool,
    /// How many more round trips may belong to the login.
    logins: u8,
    /// Whether the caller has begun one of these round trips.
    is_logging_in: bool,
    /// The request that has no reply yet.
    asking: Option<Id>,
}

pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    if data.len() > 5 && RECORDS.fits(data) { Some(Box::<Tls>::default() as _) } else { None }
}

fn take_number(data: &mut &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(data.split_off(..2)?.try_into().ok()?))
}

/// Removes a field with a two-byte length prefix from the front of `data`, and returns its content.
fn take_long<'d>(data: &mut &'d [u8]) -> Option<&'d [u8]> {
    let length = take_number(data)?;
    data.split_off(..usize::from(length))
}

/// The readable part of a ClientHello or a ServerHello.
struct Hello<'h> {
    /// The cipher suite that the server has chosen.
    suite: u16,
    extensions: &'h [u8],
}

impl<'h> Hello<'h> {
    fn of(record: &'h Frame, kind: u8) -> Option<Hello<'h>> {
        // The kind, the length, the version and the random bytes come first.
        let mut rest = record.body.get(38..)?;
        if record.header[0] != HANDSHAKE || record.body[0] != kind {
            return None;
        }

        let _session_id = take_short(&mut rest)?;
        let suite = if kind == CLIENT_HELLO {
            let _suites = take_long(&mut rest)?;
            let _compressions = take_short(&mut rest)?;
            0
        } else {
            let suite = take_number(&mut rest)?;
            let _compression = rest.split_off_first()?;
            suite
        };
        Some(Hello { suite, extensions: take_long(&mut rest).unwrap_or_default() })
    }

    fn extension(&self, wanted: u16) -> Option<&'h [u8]> {
        let mut rest = self.extensions;
        loop {
            let kind = take_number(&mut rest)?;
            let content = take_long(&mut rest)?;
            if kind == wanted {
                return Some(content);
            }
        }
    }

    /// Returns the protocol inside if the hello leaves only one.
    fn inner(&self) -> Option<Inner> {
        match self.extension(ALPN)?.get(2..)? {
            b"\x08http/1.1" => Some(Inner::Http),
            b"\x0apostgresql" => Some(Inner::Postgres),
            _ => None,
        }
    }
}

/// Returns whether one of the records with which this data begins is as long as a Finished.
fn has_finished(mut data: &[u8]) -> bool {
    while let Some(length) = data.split_off(..RECORDS.header).and_then(RECORDS.length)
        && data.split_off(..length).is_some()
    {
        if FINISHED.contains(&length) {
            return true;
        }
    }
    false
}

impl Tls {
    /// Returns the reader for a connection that begins to encrypt this protocol.
    pub fn new(inner: Inner) -> Tls {
        let logins = match inner {
            Inner::Postgres => LONGEST_LOGIN,
            Inner::MySql => 1,
            Inner::Unknown | Inner::Http => 0,
        };
        Tls { inner, logins, ..Tls::default() }
    }

    fn read_server_hello(&mut self, hello: &Hello<'_>) {
        if hello.extension(SUPPORTED_VERSIONS).is_some() {
            self.overhead = Some(OVERHEAD);
            self.handshake = Some(0);
            self.tickets = Some(Vec::new());
            return;
        }
        self.overhead = match hello.suite {
            // AES-GCM has a nonce and a tag, and ChaCha20 only a tag.
            0x009c..=0x009f | 0xc02b | 0xc02c | 0xc02f | 0xc030 => Some(24),
            0xcca8..=0xccaa => Some(16),
            _ => None,
        };
        if hello.inner() == Some(Inner::Http) {
            self.inner = Inner::Http;
        }
    }

    /// Returns whether an encrypted record of the caller belongs to its handshake. `later` follows it in its
    /// segment.
    fn is_handshake(&mut self, length: usize, later: &[u8]) -> bool {
        let Some(earlier) = self.handshake.take() else { return false };
        if FINISHED.contains(&length) {
            return true;
        }
        // A certificate and its signature precede Finished, each in its own record or all in one.
        let is_handshake = earlier == 0 || (earlier == 1 && has_finished(later));
        if is_handshake {
            self.handshake = Some(earlier + 1);
        } else if self.inner == Inner::Http {
            // No record had the length of a Finished, so the lengths of replies prove nothing either.
            self.inner = Inner::Unknown;
        }
        is_handshake
    }

    /// Returns whether the length of a record shows that it is neither a request nor a reply.
    fn is_trivial(&self, length: usize, is_of_server: bool) -> bool {
        let is_continue =
            is_of_server && self.overhead.is_some_and(|overhead| length == CONTINUE.len() + overhead);
        // A ping and the end of a session are as long as a KeyUpdate in PostgreSQL and MySQL.
        match self.inner {
            Inner::Http => length == ALERT || length == KEY_UPDATE || is_continue,
            Inner::Postgres | Inner::MySql => {
                length == ALERT || self.overhead.is_some_and(|overhead| length == overhead + 5)
            }
            Inner::Unknown => length == ALERT || is_continue,
        }
    }

    /// Returns the outcome that a reply of this length shows. The first reply may really be a session ticket
    /// if no ticket was seen before it, or only one of about the same length.
    fn outcome(&mut self, length: usize) -> Outcome {
        let may_be_ticket = self.tickets.take().is_some_and(|tickets| match tickets[..] {
            [] => true,
            [only] => only.abs_diff(length) <= TICKET_TOLERANCE,
            _ => false,
        });
        match self.inner {
            Inner::Http if may_be_ticket => Outcome::Unknown(Doubt::Ticket),
            // Less than this may be an interim response, or the pong of a WebSocket.
            Inner::Http if self.overhead.is_some_and(|overhead| length > CONTINUE.len() + overhead) => {
                Outcome::Executed
            }
            _ => Outcome::Unknown(Doubt::Encrypted),
        }
    }
}

impl Reader for Tls {
    fn needs_past(&self) -> bool {
        true
    }

    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let kept = if self.overhead.is_none() { 16 << 10 } else { 0 };
        let Some(record) = self.of_caller.read(data, RECORDS, kept)? else { return Ok(()) };
        if let Some(inner) = Hello::of(&record, CLIENT_HELLO).and_then(|hello| hello.inner()) {
            *self = Tls::new(inner);
        }
        if record.header[0] != APPLICATION_DATA
            || self.is_handshake(record.length, data)
            || self.is_trivial(record.length, false)
        {
            return Ok(());
        }

        if self.logins > 0 {
            self.is_logging_in = true;
        } else if self.asking.is_none() {
            let races = self.tickets.as_ref().is_some_and(|tickets| tickets.len() < 2);
            self.asking = Some(log.ask_racing(Request::opaque(Protocol::Tls), None, races));
        }
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let kept = if self.overhead.is_none() { 16 << 10 } else { 0 };
        let Some(record) = self.of_server.read(data, RECORDS, kept)? else { return Ok(()) };
        if let Some(hello) = Hello::of(&record, SERVER_HELLO) {
            self.read_server_hello(&hello);
        }
        if record.header[0] != APPLICATION_DATA
            || self.handshake == Some(0)
            || self.is_trivial(record.length, true)
        {
            return Ok(());
        }

        if self.logins > 0 {
            let is_last = self.inner == Inner::Postgres && record.length > LONGEST_CHALLENGE;
            if std::mem::take(&mut self.is_logging_in) {
                self.logins = if is_last { 0 } else { self.logins - 1 };
                self.tickets = None;
            }
        } else if !self.is_withheld
            && let Some(id) = self.asking.take()
        {
            log.answer(id, self.outcome(record.length));
        } else if let Some(tickets) = self.tickets.as_mut().filter(|tickets| tickets.len() < 2) {
            tickets.push(record.length);
        }
        Ok(())
    }

    fn withhold(&mut self, is_withheld: bool) {
        self.is_withheld = is_withheld;
    }
}
