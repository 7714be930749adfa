//! The protocol of MySQL and MariaDB ("Client/Server Protocol" in their manuals).
//!
//! A request is a statement of `COM_QUERY`, or the execution of a prepared one. Its outcome is certain at the
//! end of its last result.

use super::frames::{Frame, Framing};
use super::sql_tokens::Dialect;
use super::tls::{Inner, Tls};
use super::{Answered, Event, Id, Log, Reader, Switch, digest, sql};
use crate::request::{Doubt, Outcome, Purpose, Request};
use std::collections::{BTreeMap, VecDeque};

const QUIT: u8 = 0x01;
const QUERY: u8 = 0x03;
const PING: u8 = 0x0e;
const PREPARE: u8 = 0x16;
const EXECUTE: u8 = 0x17;
const SEND_LONG_DATA: u8 = 0x18;
const CLOSE: u8 = 0x19;
const RESET_STATEMENT: u8 = 0x1a;
const RESET_CONNECTION: u8 = 0x1f;
const BULK_EXECUTE: u8 = 0xfa;
/// The id by which a client of MariaDB means the statement that it has prepared last.
const LAST_PREPARED: [u8; 4] = [0xff; 4];

/// The capabilities of a caller.
const COMPRESS: u16 = 0x20;
const SSL: u16 = 0x800;
/// The flags in the status of a server.
const MORE_RESULTS: u16 = 0x08;
const CURSOR_EXISTS: u16 = 0x40;

/// A packet of this length is continued by the next.
const LONGEST_PACKET: usize = 0xff_ffff;
/// How many prepared statements of a connection are remembered.
const MAX_STATEMENTS: usize = 1_000;

/// A packet header has the length (3 bytes, little-endian) and a sequence number, which is 0 for a command.
const PACKETS: Framing = Framing {
    header: 4,
    length: |header| Some(u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize),
};

#[derive(Debug, Default, Clone)]
struct MySql {
    of_caller: Frame,
    of_server: Frame,
    /// Whether the caller's next packet is the first of its login.
    is_greeted: bool,
    is_compressed: bool,
    /// Whether the caller sends a file, for `LOAD DATA LOCAL`.
    is_uploading: bool,
    statements: BTreeMap<[u8; 4], Request>,
    waiting: VecDeque<Command>,
    /// Where the server is in its reply to the first of these; `None` before it has begun.
    reply: Option<Reply>,
}

#[derive(Debug, Clone)]
struct Command {
    /// The sequence number with which its reply begins.
    sequence: u8,
    /// Its statements. If it has none, as for a ping or a prepare, only the first packet of its reply counts.
    asked: Vec<(Id, Purpose)>,
    /// The statement that it prepares.
    prepares: Option<Request>,
}

#[derive(Debug, Default, Clone)]
struct Reply {
    /// The number of results that have ended.
    results: usize,
    /// Whether one of the results was an OK packet without rows.
    has_status: bool,
    /// Whether a result set has begun.
    has_rows: bool,
    /// Whether the EOF packet after the column definitions was seen.
    has_columns: bool,
    /// Whether the next packet continues the previous one.
    is_continued: bool,
}

/// Returns a reader if the data looks like a command or a login. Many protocols begin their messages with a
/// length, as MySQL does, so the rest must fit closely.
pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let is_known = match data {
        [_, _, _, 0, QUERY, 0, 1, text @ ..] | [_, _, _, 0, QUERY | PREPARE, text @ ..] => is_text(text),
        [_, _, _, 0, EXECUTE, _, _, _, _, _, 1, 0, 0, 0, ..] | [_, _, _, 0, BULK_EXECUTE, _, _, 0, 0, ..] => {
            true
        }
        [1, 0, 0, 0, QUIT | PING | RESET_CONNECTION] | [5, 0, 0, 0, CLOSE | RESET_STATEMENT, ..] => true,
        // The steps of a login.
        [low, high, 0, 1..=5, body @ ..] => usize::from(number(&[*low, *high])) == body.len(),
        _ => false,
    };
    if !is_known || !PACKETS.fits(data) {
        return None;
    }
    Some(Box::new(MySql { is_greeted: data[3] == 1, ..MySql::default() }))
}

/// Returns a reader if the data is a server's handshake: protocol version 10, and then the server's version.
pub(crate) fn detect_greeting(data: &[u8]) -> Option<Box<dyn Reader>> {
    let is_greeting = matches!(data, [_, _, 0, 0, 10, b'0'..=b'9', ..]) && PACKETS.fits(data);
    if !is_greeting {
        return None;
    }
    Some(Box::new(MySql { is_greeted: true, ..MySql::default() }))
}

/// Returns whether bytes begin like the text of a statement.
fn is_text(bytes: &[u8]) -> bool {
    let Some(beginning) = bytes.get(..3) else { return false };
    beginning.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
}

fn number(bytes: &[u8]) -> u16 {
    bytes.first_chunk().map_or(0, |two| u16::from_le_bytes(*two))
}

/// Returns the end of the length-encoded integer at `start`. Its first byte can announce 2, 3 or 8 more
/// bytes.
fn end_of_number(body: &[u8], start: usize) -> usize {
    match body.get(start) {
        Some(0xfc) => start + 3,
        Some(0xfd) => start + 4,
        Some(0xfe) => start + 9,
        _ => start + 1,
    }
}

/// Returns the status in a packet OK, which follows two numbers of variable length.
fn status(body: &[u8]) -> u16 {
    let after_affected_rows = end_of_number(body, 1);
    let after_insert_id = end_of_number(body, after_affected_rows);
    number(body.get(after_insert_id..).unwrap_or_default())
}

/// Returns the requests for a text in a packet, of which only the beginning may have been kept.
fn statements(packet: &Frame, text: &[u8]) -> Vec<Request> {
    sql::statements(Dialect::MySql, text, packet.length > packet.body.len())
}

impl MySql {
    fn ask(&mut self, packet: &Frame, log: &mut Log) {
        let Some((command, body)) = packet.body.split_first() else { return };
        let mut requests = Vec::new();
        let mut prepares = None;

        match (*command, body) {
            // With query attributes, their number and that of their sets come first, and then their values.
            (QUERY, [0, 1, text @ ..]) => requests = statements(packet, text),
            (QUERY, [_, 1, ..]) => requests.push(sql::unreadable()),
            (QUERY, text) => requests = statements(packet, text),
            (PREPARE, text) => {
                prepares = statements(packet, text).into_iter().next();
                if let Some(request) = &prepares {
                    self.statements.insert(LAST_PREPARED, request.clone());
                }
            }
            (EXECUTE | BULK_EXECUTE, _) => {
                let known = body.first_chunk().and_then(|id| self.statements.get(id));
                requests.push(known.cloned().unwrap_or_else(sql::prepared));
            }
            (QUIT | SEND_LONG_DATA | CLOSE, _) => return,
            _ => {}
        }

        let mut asked = Vec::new();
        for (place, request) in requests.into_iter().enumerate() {
            // The file of a LOAD comes later, so equal texts are no repetitions.
            let content = if request.verb == "LOAD" { None } else { Some(digest((packet.digest(), place))) };
            let purpose = request.purpose;
            asked.push((log.ask(request, content), purpose));
        }
        self.waiting.push_back(Command { sequence: 1, asked, prepares });
    }

    /// Reads a packet of the reply to a statement. Returns the outcome if it is the last.
    fn read_reply(&mut self, packet: &Frame) -> Option<Outcome> {
        let reply = self.reply.get_or_insert_default();
        if std::mem::replace(&mut reply.is_continued, packet.length == LONGEST_PACKET) {
            return None;
        }

        // The first byte gives the type of a packet: 0x00 is OK, 0xff an error, 0xfe EOF (or OK after rows),
        // and 0xfb the request for a local file. Anything else begins or continues a result set.
        let status = match (&packet.body[..], reply.has_rows) {
            // MariaDB reports progress as an error with this number.
            ([0xff, 0xff, 0xff, ..], _) => return None,
            ([0xff, ..], _) if reply.results == 0 => return Some(Outcome::Refused),
            ([0xff, ..], _) => return Some(Outcome::Unknown(Doubt::Failure)),
            ([0x00, ..], false) => {
                reply.has_status = true;
                status(&packet.body)
            }
            ([0xfb, ..], false) => {
                self.is_uploading = true;
                return None;
            }
            (_, false) => {
                reply.has_rows = true;
                reply.has_columns = false;
                return None;
            }

            // A caller gets either an EOF after the columns and one after the rows, or only an OK after the
            // rows.
            ([0xfe, _, _, low, high], true) => {
                let status = number(&[*low, *high]);
                if !reply.has_columns {
                    reply.has_columns = true;
                    if status & CURSOR_EXISTS == 0 {
                        return None;
                    }
                }
                status
            }
            ([0xfe, ..], true) if packet.length < LONGEST_PACKET => status(&packet.body),
            (_, true) => return None,
        };
        reply.has_rows = false;
        reply.results += 1;
        if status & MORE_RESULTS == 0 { Some(Outcome::Executed) } else { None }
    }
}

impl Reader for MySql {
    fn needs_past(&self) -> bool {
        true
    }

    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(packet) = self.of_caller.read(data, PACKETS, sql::LONGEST_TEXT)? else { return Ok(()) };

        if std::mem::take(&mut self.is_greeted) {
            let capabilities = number(&packet.body);
            self.is_compressed = capabilities & COMPRESS != 0;
            // An SSLRequest packet has exactly 32 bytes.
            if capabilities & SSL != 0 && packet.length == 32 {
                return Err(Switch::To(Box::new(Tls::new(Inner::MySql))));
            }
        } else if self.is_uploading {
            self.is_uploading = packet.length > 0;
        } else if packet.header[3] == 0 {
            self.ask(&packet, log);
        } else if let Some(continued) = self.waiting.back_mut() {
            // The packet continues a long command. The reply takes the next sequence number.
            continued.sequence = packet.header[3].wrapping_add(1);
        }
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(packet) = self.of_server.read(data, PACKETS, 32)? else { return Ok(()) };
        // Compression begins after the OK of the login.
        if self.is_compressed && packet.body.first() == Some(&0) {
            return Err(Switch::Lost);
        }
        let Some(command) = self.waiting.front() else { return Ok(()) };
        let is_reply = self.reply.is_some() || command.sequence == packet.header[3];
        if !is_reply {
            return Ok(());
        }

        if command.asked.is_empty() {
            let prepared = self.waiting.pop_front().and_then(|command| command.prepares);
            if let (Some(request), [0, a, b, c, d, ..]) = (prepared, &packet.body[..]) {
                if self.statements.len() >= MAX_STATEMENTS {
                    self.statements.pop_first();
                }
                self.statements.insert([*a, *b, *c, *d], request);
            }
            return Ok(());
        }

        let Some(outcome) = self.read_reply(&packet) else { return Ok(()) };
        let has_only_rows = self.reply.take().is_some_and(|reply| !reply.has_status);
        let Some(command) = self.waiting.pop_front() else { return Ok(()) };
        for (id, purpose) in command.asked {
            // A statement of unknown purpose was a read if its reply has only rows, and no OK packet.
            let was_read = purpose == Purpose::Unknown && has_only_rows;
            log.events.push(Event::Answered(Answered { id, outcome, was_read }));
        }
        Ok(())
    }
}
