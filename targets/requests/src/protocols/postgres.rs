//! The protocol of PostgreSQL, version 3 ("Frontend/Backend Protocol" in its manual).
//!
//! A request is a statement of a Query, or an Execute. Its outcome is certain at the next ReadyForQuery,
//! because an implicit transaction ends only then. So a login, a Parse, the start of a COPY, notices and rows
//! are no replies.

use super::frames::{Frame, Framing, take};
use super::sql_tokens::Dialect;
use super::tls::{Inner, Tls};
use super::{Answered, Event, Id, Log, Reader, Switch, digest, is_among, sql};
use crate::request::{Doubt, Outcome, Purpose, Request};
use std::collections::{BTreeMap, VecDeque};

/// How many prepared statements, and how many portals, of a connection are remembered.
const MAX_NAMES: usize = 1_000;
/// What stands in place of the version in the messages that precede a login.
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
/// The first words of the tags with which the server completes a read.
const READ_TAGS: &str = "SELECT SHOW FETCH MOVE BEGIN START SET ROLLBACK SAVEPOINT RELEASE DECLARE CLOSE";

/// A startup message has a length, and then the version 3.x or the code of a CancelRequest, SSLRequest or
/// GSSENCRequest (1234 and 5678 to 5680).
const STARTUP: Framing = Framing {
    header: 8,
    length: |header| match *header {
        [0, 0, high, low, 0, 3, 0, _] | [0, 0, high, low, 4, 210, 22, 46..=48] => {
            usize::from(u16::from_be_bytes([high, low])).checked_sub(8)
        }
        _ => None,
    },
};
/// All other messages have a type byte and a length. The strings list the valid types of each direction.
const OF_CALLER: Framing = Framing { header: 5, length: |header| length(header, b"BCDEFHPQSXcdfp") };
const OF_SERVER: Framing =
    Framing { header: 5, length: |header| length(header, b"123ACDEGHIKNRSTVWZcdnstv") };

#[derive(Debug, Default, Clone)]
struct Postgres {
    phase: Phase,
    of_caller: Frame,
    of_server: Frame,
    /// The prepared statements and the portals by their names.
    statements: BTreeMap<Vec<u8>, Prepared>,
    portals: BTreeMap<Vec<u8>, Prepared>,
    waiting: VecDeque<Waiting>,
    /// The executions that have completed since the last ReadyForQuery.
    completed: Vec<(Answered, Purpose)>,
    /// Whether the server has completed a statement, and whether one has failed, since the last
    /// ReadyForQuery.
    has_progress: bool,
    has_failed: bool,
    /// The last request before a Flush.
    flushed: Id,
    is_in_transaction: bool,
}

/// A prepared statement, or a portal.
#[derive(Debug, Clone)]
struct Prepared {
    /// `None` for an empty statement.
    request: Option<Request>,
    /// The digest of its text, and of the values of a portal.
    digest: u64,
}

impl Prepared {
    /// Stands for one that was prepared before the fault began.
    fn unknown(name: &[u8]) -> Prepared {
        Prepared { request: Some(sql::prepared()), digest: digest(name) }
    }
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
enum Phase {
    Startup,
    /// The server answers with one byte whether it encrypts.
    Negotiation,
    #[default]
    Messages,
}

/// A message of the caller that the server has yet to answer.
#[derive(Debug, Clone)]
enum Waiting {
    /// A Query with its statements; without any, also a Sync or a login. The server answers it with
    /// ReadyForQuery.
    Ready(Vec<(Id, Request)>),
    Execute(Option<(Id, Request)>),
}

/// Returns the length of the body after a header; `None` if the type is not in `kinds` or the length is
/// invalid.
fn length(header: &[u8], kinds: &[u8]) -> Option<usize> {
    let (kind, length) = header.split_first()?;
    let length = u32::from_be_bytes(length.try_into().ok()?);
    (length as usize).checked_sub(4).filter(|length| kinds.contains(kind) && *length < 1 << 30)
}

pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    // A length of 16 MiB or more is taken as a sign of another protocol.
    let phase = match data {
        [0, 0, _, _, _, _, _, _, ..] if STARTUP.fits(data) => Phase::Startup,
        [_, 0, ..] if OF_CALLER.fits(data) => Phase::Messages,
        _ => return None,
    };
    Some(Box::new(Postgres { phase, ..Postgres::default() }))
}

fn remember<V>(names: &mut BTreeMap<Vec<u8>, V>, name: &[u8], value: V) {
    if names.len() >= MAX_NAMES {
        names.pop_first();
    }
    names.insert(name.to_vec(), value);
}

/// Returns whether the tag of a completed statement shows that the server has undone the transaction that it
/// was to commit.
fn is_undone(request: &Request, tag: &str) -> bool {
    tag == "ROLLBACK" && is_among("COMMIT END", &request.verb)
}

/// Returns the requests for a text in a message, of which only the beginning may have been kept.
fn statements(message: &Frame, text: &[u8]) -> Vec<Request> {
    let is_cut = message.length > message.body.len() && !message.body.ends_with(&[0]);
    sql::statements(Dialect::Postgres, text, is_cut && message.body.ends_with(text))
}

impl Postgres {
    fn ask(&mut self, message: &Frame, log: &mut Log) {
        let mut texts = message.body.split(|byte| *byte == 0);
        let first = texts.next().unwrap_or_default();
        let second = texts.next().unwrap_or_default();

        match message.header[0] {
            // Query
            b'Q' => {
                let mut asked = Vec::new();
                for (place, request) in statements(message, first).into_iter().enumerate() {
                    // The data of a COPY comes later, so equal texts are no repetitions.
                    let content =
                        if request.verb == "COPY" { None } else { Some(digest((message.digest(), place))) };
                    asked.push((log.ask(request.clone(), content), request));
                }
                self.waiting.push_back(Waiting::Ready(asked));
            }
            // FunctionCall
            b'F' => {
                let request = sql::unreadable();
                let id = log.ask(request.clone(), Some(message.digest()));
                self.waiting.push_back(Waiting::Ready(vec![(id, request)]));
            }
            // Parse
            b'P' => {
                let request = statements(message, second).into_iter().next();
                remember(&mut self.statements, first, Prepared { request, digest: digest(second) });
            }
            // Bind
            b'B' => {
                let mut portal =
                    self.statements.get(second).cloned().unwrap_or_else(|| Prepared::unknown(first));
                portal.digest = digest((portal.digest, message.digest()));
                remember(&mut self.portals, first, portal);
            }
            // Execute
            b'E' => {
                let portal = self.portals.get(first).cloned().unwrap_or_else(|| Prepared::unknown(first));
                let asked =
                    portal.request.map(|request| (log.ask(request.clone(), Some(portal.digest)), request));
                self.waiting.push_back(Waiting::Execute(asked));
            }
            // Flush
            b'H' => self.flushed = log.last_id,
            // Sync
            b'S' => self.waiting.push_back(Waiting::Ready(Vec::new())),
            _ => {}
        }
    }

    /// Handles the end of a statement, which has this first word in its tag. An Execute moves to `completed`.
    /// A Query stays in `waiting`, because all its statements get one outcome at ReadyForQuery.
    fn complete(&mut self, tag: &str) {
        self.has_progress = true;
        self.is_in_transaction |= is_among("BEGIN START", tag);
        // ROLLBACK TO SAVEPOINT has the same tag, and leaves the transaction open. Until ReadyForQuery shows
        // that, the writes after it are doubtful, which is the safe side.
        self.is_in_transaction &= !is_among("COMMIT ROLLBACK", tag);

        let (id, request) = match self.waiting.pop_front() {
            Some(Waiting::Execute(Some(asked))) => asked,
            Some(Waiting::Ready(statements)) => {
                if matches!(&statements[..], [(_, request)] if is_undone(request, tag)) {
                    self.has_progress = false;
                    self.has_failed = true;
                }
                return self.waiting.push_front(Waiting::Ready(statements));
            }
            _ => return,
        };
        let outcome = if is_undone(&request, tag) { Outcome::Refused } else { Outcome::Executed };
        let was_read = request.purpose == Purpose::Unknown && is_among(READ_TAGS, tag);
        self.completed.push((Answered { id, outcome, was_read }, request.purpose));
    }

    /// Handles ReadyForQuery.
    fn conclude(&mut self, log: &mut Log) {
        // An error undoes the statements before it, unless one of them was a COMMIT.
        let outcome = match (std::mem::take(&mut self.has_failed), std::mem::take(&mut self.has_progress)) {
            (false, _) => Outcome::Executed,
            (true, false) => Outcome::Refused,
            (true, true) => Outcome::Unknown(Doubt::Failure),
        };
        for (answered, _) in self.completed.drain(..) {
            let outcome = if answered.outcome == Outcome::Executed { outcome } else { answered.outcome };
            log.events.push(Event::Answered(Answered { outcome, ..answered }));
        }

        while let Some(waiting) = self.waiting.pop_front() {
            match waiting {
                Waiting::Ready(statements) => {
                    for (id, _) in statements {
                        log.answer(id, outcome);
                    }
                    return;
                }
                // After an error, the server skips all executions up to the next Sync.
                Waiting::Execute(Some((id, _))) => log.answer(id, Outcome::Refused),
                Waiting::Execute(None) => {}
            }
        }
    }

    /// Reports the completed executions if the caller has sent a Flush but no Sync. Outside a transaction
    /// block, a write is committed only at the Sync, so its outcome is still unknown.
    fn flush(&mut self, log: &mut Log) {
        if self.has_failed || self.waiting.iter().any(|waiting| matches!(waiting, Waiting::Ready(_))) {
            return;
        }
        for (answered, purpose) in self.completed.extract_if(.., |(answered, _)| answered.id <= self.flushed)
        {
            let is_settled =
                purpose == Purpose::Read || self.is_in_transaction || answered.outcome != Outcome::Executed;
            let outcome = if is_settled { answered.outcome } else { Outcome::Unknown(Doubt::Uncommitted) };
            log.events.push(Event::Answered(Answered { outcome, ..answered }));
        }
    }
}

impl Reader for Postgres {
    fn needs_past(&self) -> bool {
        true
    }

    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        if self.phase == Phase::Messages {
            if let Some(message) = self.of_caller.read(data, OF_CALLER, sql::LONGEST_TEXT)? {
                self.ask(&message, log);
            }
            return Ok(());
        }

        let Some(message) = self.of_caller.read(data, STARTUP, 0)? else { return Ok(()) };
        if [SSL_REQUEST, GSS_REQUEST].iter().any(|code| message.header.ends_with(&code.to_be_bytes())) {
            self.phase = Phase::Negotiation;
        } else {
            self.phase = Phase::Messages;
            self.waiting.push_back(Waiting::Ready(Vec::new()));
        }
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        if self.phase == Phase::Negotiation {
            self.phase = Phase::Startup;
            return match take(data, 1) {
                b"N" => Ok(()),
                b"S" => Err(Switch::To(Box::new(Tls::new(Inner::Postgres)))),
                _ => Err(Switch::Lost),
            };
        }

        let Some(message) = self.of_server.read(data, OF_SERVER, 32)? else { return Ok(()) };
        match message.header[0] {
            // CommandComplete
            b'C' => {
                let tag = message.body.split(|byte| b" \0".contains(byte)).next().unwrap_or_default();
                self.complete(&String::from_utf8_lossy(tag));
            }
            // EmptyQueryResponse, and PortalSuspended: the statement has reached its limit of rows.
            b'I' | b's' => self.complete(""),
            // ErrorResponse
            b'E' => self.has_failed = true,
            // CopyInResponse. During a COPY, the server ignores the Sync that has followed its Execute.
            b'G' if matches!(self.waiting.front(), Some(Waiting::Execute(_))) => self.waiting.truncate(1),
            // ReadyForQuery. The status `I` means that no transaction is open.
            b'Z' => {
                self.is_in_transaction = message.body != b"I";
                self.conclude(log);
            }
            _ => {}
        }
        if data.is_empty() {
            self.flush(log);
        }
        Ok(())
    }
}
