//! The text format of AWDIT (Møldrup and Pavlogiannis, PLDI 2025): `r key value` and `w key value` a line, a
//! line of dashes after a transaction, a line of equals signs after a session. Registers have no initial
//! value.

use super::{RegisterMop, Sessions};
use crate::syntax::lines;
use crate::syntax::prefixes::Prefixes;
use crate::{ReadError, Scanned, shown};
use history::TimedEvent;
use history::jsonl::Torn;
use history::pieces::PieceSource;

/// The content of a line.
enum Line {
    EndOfTransaction,
    EndOfSession,
    Mop {
        write: bool,
        key: i64,
        value: i64,
        /// The length of the line, if no newline ends it.
        torn: Option<usize>,
    },
}

/// Reads a history in this format. `visit` receives each event with the line on which its transaction begins.
pub(crate) fn scan(
    source: impl PieceSource,
    visit: &mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    let mut sessions = Sessions::new(false, visit);
    let mut session = 0;
    let mut first_line = 0;
    let mut mops = Vec::new();
    let known = Prefixes::default();
    let mut torn = None;
    lines::scan(
        source,
        |line| parse_and_note(line, &known),
        |line, content| {
            let Line::Mop { write, key, value, torn: length } = content else {
                if !mops.is_empty() {
                    sessions.transaction(first_line, session, &mops, true)?;
                    mops.clear();
                }
                if matches!(content, Line::EndOfSession) {
                    session += 1;
                }
                return Ok(());
            };
            // A last line without a newline may be cut off if an earlier line had the same key and a longer
            // value that begins with these digits. Such a read is dropped, and such a write is an error.
            if let Some(bytes) = length
                && known.continues(word(key, value).as_bytes())
            {
                if write {
                    let why = "no newline ends the last line, which could be the beginning of a longer value: add a \
                           newline if the line is complete";
                    return Err(ReadError::Garbled { line, why: why.to_owned() });
                }
                torn = Some(Torn { line, bytes });
                return Ok(());
            }
            if mops.is_empty() {
                first_line = line;
            }
            mops.push(RegisterMop::new(write, key, value).map_err(ReadError::garbled_at(line))?);
            Ok(())
        },
    )?;
    if !mops.is_empty() {
        sessions.transaction(first_line, session, &mops, true)?;
    }
    sessions.finish()?;
    Ok(Scanned { torn, ..Scanned::default() })
}

/// Returns the text under which a key and its value are stored in the set of known prefixes.
fn word(key: i64, value: i64) -> String {
    format!("{key} {value}")
}

/// Parses a line, and adds its key and value to `known`, which shows whether the last line was cut off.
fn parse_and_note(line: &[u8], known: &Prefixes) -> Result<Option<Line>, String> {
    let parsed = parse(line)?;
    if let Some(Line::Mop { key, value, .. }) = parsed {
        // The shortest prefix that matters consists of the key, the space and one character of the value.
        known.add(word(key, value).as_bytes(), key.to_string().len() + 2);
    }
    Ok(parsed)
}

/// Parses a line. Returns `None` for a comment or a blank line.
fn parse(line: &[u8]) -> Result<Option<Line>, String> {
    let text = line.trim_ascii();
    if text.is_empty() || text.starts_with(b"#") || text.starts_with(b"//") {
        return Ok(None);
    }
    if text.iter().all(|byte| *byte == b'-') {
        return Ok(Some(Line::EndOfTransaction));
    }
    if text.iter().all(|byte| *byte == b'=') {
        return Ok(Some(Line::EndOfSession));
    }

    let torn = if line.ends_with(b"\n") { None } else { Some(line.len()) };
    match parse_mop(text, torn) {
        Some(mop) => Ok(Some(mop)),
        None => Err(format!("{:?} is not r key value, w key value, ----- or =====", shown(text))),
    }
}

fn parse_mop(text: &[u8], torn: Option<usize>) -> Option<Line> {
    let mut words = str::from_utf8(text).ok()?.split_whitespace();
    let write = match words.next()? {
        "w" => true,
        "r" => false,
        _ => return None,
    };
    let key = words.next()?.parse().ok()?;
    let value = words.next()?.parse().ok()?;
    if words.next().is_none() { Some(Line::Mop { write, key, value, torn }) } else { None }
}
