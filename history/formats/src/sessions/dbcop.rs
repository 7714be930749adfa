//! The formats of dbcop: its current JSON and text notation, and its binary format of 2019.
//!
//! The binary format is dbcop's `History` in bincode 1, with 64-bit little-endian numbers:
//!
//! ```text
//! history     = id nodes variables transactions events     the requested parameters
//!               info start end                             strings: length, bytes
//!               count { session }
//! session     = count { transaction }
//! transaction = count { event } committed
//! event       = write variable value success               flags are one byte
//! ```
//! Biswas and Enea, *On the Complexity of Checking Transactional Consistency* (OOPSLA 2019). A variable that
//! was never written holds 0. Failed events are left out: a failed read returned nothing, and after a failed
//! write the transaction continued without it.

mod json;
mod notation;

use super::{RegisterMop, Sessions};
use crate::{Names, ReadError, Scanned};
use history::TimedEvent;
use std::io::{self, BufRead, Cursor, Read};

/// The number of bytes that decide which of the three formats it is.
const HEAD: u64 = 4 << 10;

/// The largest parameter that is accepted.
const MAX_PARAMETER: u64 = 1 << 32;

/// The longest transaction that is accepted.
const MAX_EVENTS: u64 = 1 << 20;

/// The number of parameters at the beginning of the binary format.
const PARAMETERS: usize = 5;

/// The number of strings after them.
const STRINGS: usize = 3;

/// The longest of these strings that is accepted.
const MAX_STRING: u64 = 4096;

/// Whether a file with these first bytes is in the binary format.
pub(crate) fn is_binary(head: &[u8]) -> bool {
    (0..PARAMETERS).all(|at| number_at(head, at).is_some_and(|number| number < MAX_PARAMETER))
        && number_at(head, PARAMETERS).is_some_and(|length| length < MAX_STRING)
        && head[..8 * PARAMETERS].contains(&0)
}

/// Returns the number with this index, from 0, at the beginning of a binary file.
fn number_at(head: &[u8], index: usize) -> Option<u64> {
    let bytes = head.get(index * 8..index * 8 + 8)?.try_into().ok()?;
    Some(u64::from_le_bytes(bytes))
}

/// Whether a text with these first bytes is in dbcop's JSON or text notation.
pub(crate) fn is_text(head: &[u8]) -> bool {
    is_json(head) || notation::is_notation(head)
}

fn is_json(head: &[u8]) -> bool {
    let dense = head.iter().filter(|byte| !byte.is_ascii_whitespace());
    let params = b"{\"params\"";
    dense.clone().take(params.len()).eq(params) || dense.take(2).eq(b"[[")
}

/// Reads a history in any of the three formats. `visit` receives each event with the line on which its
/// transaction begins, or 0 in the binary format, which has no lines.
pub(crate) fn scan(
    mut source: impl BufRead,
    visit: &mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    let mut sessions = Sessions::new(true, visit);
    let mut head = Vec::new();
    let read = source.by_ref().take(HEAD).read_to_end(&mut head);
    read.map_err(|source| ReadError::Io { line: 0, source })?;
    // Only the binary format contains zero bytes.
    let is_binary = head.contains(&0);
    let json = is_json(&head);
    let source = Cursor::new(head).chain(source);
    let mut names = Names::default();
    if is_binary {
        BinaryReader { source, offset: 0 }.history(&mut sessions)?;
    } else if json {
        json::scan(source, &mut sessions)?;
    } else {
        names = notation::scan(source, &mut sessions)?;
    }
    sessions.finish()?;
    Ok(Scanned { names, ..Scanned::default() })
}

struct BinaryReader<R> {
    source: R,
    /// The number of bytes that were read.
    offset: usize,
}

impl<R: Read> BinaryReader<R> {
    fn history(&mut self, sessions: &mut Sessions<'_>) -> Result<(), ReadError> {
        for _ in 0..PARAMETERS {
            self.count(MAX_PARAMETER)?;
        }
        for _ in 0..STRINGS {
            let length = self.count(MAX_STRING)?;
            for _ in 0..length {
                self.bytes::<1>()?;
            }
        }
        let mut mops = Vec::new();
        for session in 0..self.count(MAX_PARAMETER)? as i64 {
            for _ in 0..self.count(MAX_PARAMETER)? {
                mops.clear();
                for _ in 0..self.count(MAX_EVENTS)? {
                    let write = self.flag()?;
                    let key = self.number()?;
                    let value = self.number()?;
                    if self.flag()? {
                        let mop = RegisterMop::new(write, self.signed(key)?, self.signed(value)?);
                        mops.push(mop.map_err(|why| self.garbled(&why))?);
                    }
                }
                let committed = self.flag()?;
                sessions.transaction(0, session, &mops, committed)?;
            }
        }
        match self.source.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err(self.garbled("unexpected data after the last session")),
            Err(source) => Err(ReadError::Io { line: 0, source }),
        }
    }

    fn signed(&self, number: u64) -> Result<i64, ReadError> {
        i64::try_from(number).map_err(|_| self.garbled("a number is too large"))
    }

    fn count(&mut self, max: u64) -> Result<u64, ReadError> {
        let count = self.number()?;
        if count > max {
            Err(self.garbled(&format!("the count {count} is larger than the maximum of {max}")))
        } else {
            Ok(count)
        }
    }

    fn number(&mut self) -> Result<u64, ReadError> {
        self.bytes().map(u64::from_le_bytes)
    }

    fn flag(&mut self) -> Result<bool, ReadError> {
        match self.bytes()? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => Err(self.garbled(&format!("a flag is 0 or 1, not {other}"))),
        }
    }

    fn bytes<const COUNT: usize>(&mut self) -> Result<[u8; COUNT], ReadError> {
        let mut bytes = [0; COUNT];
        match self.source.read_exact(&mut bytes) {
            Ok(()) => {
                self.offset += COUNT;
                Ok(bytes)
            }
            // The missing transactions may have written values that others read, and no real-time order shows
            // what preceded them.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                let offset = self.offset;
                let why = format!(
                    "it ends after {offset} bytes, in the middle of a session: copy the whole file again"
                );
                Err(ReadError::Garbled { line: 0, why })
            }
            Err(source) => Err(ReadError::Io { line: 0, source }),
        }
    }

    fn garbled(&self, why: &str) -> ReadError {
        ReadError::Garbled { line: 0, why: format!("at byte {}: {why}", self.offset) }
    }
}
