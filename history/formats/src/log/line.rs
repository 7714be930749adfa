//! Parses one line of a log.
//!
//! Jepsen logs an operation as its process, type, function and value, and perhaps an error:
//!
//! ```text
//! INFO  jepsen.util - 3  :ok  :read  5
//! ```
//!
//! This module finds the operation after the logger's name, at the start of the line (`history.txt`), or in a
//! line of `--logging-json`. It then wraps the fields in an EDN map, which is parsed like any other record.

use crate::syntax::lexer::{Node, Syntax, Tape, first_form};
use serde::Deserialize;
use std::borrow::Cow;

/// The loggers for operations in all versions of Jepsen.
const LOGGERS: [&[u8]; 2] = [b"jepsen.util", b"jepsen.print"];

/// The types of operations.
const KINDS: [&[u8]; 4] = [b":invoke", b":ok", b":fail", b":info"];

/// Where the operation is on its line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The operation follows the name of a logger, as in `jepsen.log`.
    Logger,
    /// The operation begins the line, as in `history.txt`.
    Bare,
}

/// A line of `--logging-json`.
#[derive(Deserialize)]
struct Logged<'l> {
    #[serde(borrow)]
    message: Cow<'l, str>,
    #[serde(borrow)]
    logger_name: Cow<'l, str>,
}

/// Returns the first position of `sought` in `text`; `None` if `text` does not contain it.
pub(in super::super) fn find(text: &[u8], sought: &[u8]) -> Option<usize> {
    let first = sought.first()?;
    let mut from = 0;
    loop {
        from += text[from..].iter().position(|byte| byte == first)?;
        if text[from..].starts_with(sought) {
            return Some(from);
        }
        from += 1;
    }
}

/// Whether a line is a log entry of Jepsen, of any kind.
pub(in super::super) fn is_of_jepsen(line: &[u8]) -> bool {
    let line = &*plain(line);
    let levels: [&[u8]; 5] = [b"INFO", b"WARN", b"ERROR", b"DEBUG", b"FATAL"];
    if let Some(logger) = find(line, b"jepsen.") {
        let before = &line[..logger];
        if levels.iter().any(|level| find(before, level).is_some())
            || find(before, b"\"logger_name\"").is_some()
        {
            return true;
        }
    }
    matches!(operation(line), Ok(Some(_)))
}

/// Removes terminal colours from a line.
pub(super) fn plain(line: &[u8]) -> Cow<'_, [u8]> {
    const ESCAPE: u8 = 0x1b;
    if !line.contains(&ESCAPE) {
        return Cow::Borrowed(line);
    }
    let mut plain = Vec::with_capacity(line.len());
    let mut pieces = line.split(|byte| *byte == ESCAPE);
    plain.extend_from_slice(pieces.next().unwrap_or_default());
    for piece in pieces {
        // A control sequence is `ESC [`, parameters, and a final byte from 0x40 to 0x7e.
        let after = match piece.strip_prefix(b"[") {
            Some(rest) => {
                let end = rest.iter().position(|byte| (0x40..0x7f).contains(byte));
                end.map_or(&[][..], |end| &rest[end + 1..])
            }
            None => piece,
        };
        plain.extend_from_slice(after);
    }
    Cow::Owned(plain)
}

/// An operation as text, from its process on, with its format.
type Found<'l> = (Origin, Cow<'l, [u8]>);

/// Returns the text of the operation on a line, from its process on, and where on the line it is. Returns
/// `None` if the line has no operation.
///
/// # Errors
/// If the operation is not UTF-8. Other lines may have any encoding.
pub(super) fn operation(line: &[u8]) -> Result<Option<Found<'_>>, String> {
    let Some((origin, operation)) = locate(line.trim_ascii()) else { return Ok(None) };
    str::from_utf8(&operation).map_err(|_| crate::syntax::encoding::NOT_UTF8.to_owned())?;
    Ok(Some((origin, operation)))
}

/// Finds the operation on a line, in each of the formats of logs.
fn locate(line: &[u8]) -> Option<Found<'_>> {
    if line.starts_with(b"{") && find(line, b"\"logger_name\"").is_some() {
        let logged = serde_json::from_slice::<Logged<'_>>(line).ok()?;
        if !LOGGERS.contains(&logged.logger_name.as_bytes()) || !starts_operation(logged.message.as_bytes()) {
            return None;
        }
        return Some((Origin::Logger, Cow::Owned(logged.message.into_owned().into_bytes())));
    }

    if starts_operation(line) {
        return Some((Origin::Bare, Cow::Borrowed(line)));
    }
    if let Some(operation) = after_line_number(line) {
        return Some((Origin::Bare, Cow::Borrowed(operation)));
    }
    Some((Origin::Logger, Cow::Borrowed(after_logger(line)?)))
}

/// Returns the operation after the number that an editor, `cat -n` or `grep -n` has put before its line.
fn after_line_number(line: &[u8]) -> Option<&[u8]> {
    let digits = line.iter().position(|byte| !byte.is_ascii_digit()).filter(|digits| *digits > 0)?;
    let rest = line[digits + 1..].trim_ascii_start();
    if b" \t:-".contains(&line[digits]) && starts_operation(rest) { Some(rest) } else { None }
}

/// Returns the operation after the name of a logger and the separators of the log pattern.
fn after_logger(line: &[u8]) -> Option<&[u8]> {
    let (at, logger) = LOGGERS.iter().find_map(|logger| Some((find(line, logger)?, logger)))?;
    let mut rest = &line[at + logger.len()..];
    loop {
        let word = rest.iter().position(|byte| !byte.is_ascii_whitespace() && *byte != b':')?;
        // The colon may belong to the logger, or to a process: `:nemesis`.
        let colon = usize::from(word > 0 && rest[word - 1] == b':');
        for start in [word - colon, word] {
            if starts_operation(&rest[start..]) {
                return Some(&rest[start..]);
            }
        }
        rest = &rest[word..];
        rest = &rest[rest.iter().position(u8::is_ascii_whitespace)?..];
    }
}

/// Whether an operation starts here: a process, a type, and more.
fn starts_operation(text: &[u8]) -> bool {
    let (process, rest) = word(text);
    let named = process.strip_prefix(b":").unwrap_or(process);
    let is_process = process.first().is_some_and(|first| first.is_ascii_digit() || *first == b':')
        && !named.is_empty()
        && named.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'/'));
    if !is_process {
        return false;
    }
    let (kind, rest) = word(rest);
    KINDS.contains(&kind) && !rest.trim_ascii().is_empty()
}

/// Splits a text after its first word.
fn word(text: &[u8]) -> (&[u8], &[u8]) {
    let text = text.trim_ascii_start();
    text.split_at(text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len()))
}

/// Whether the value of an operation is complete.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Completeness {
    Whole,
    /// The value continues on the next line.
    Open,
    /// Part of the value was replaced by `...`.
    Shortened,
}

/// The fields of an operation. An error may follow the value.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoggedOperation<'l> {
    /// When the line was logged, in nanoseconds since 1970.
    pub time: Option<i64>,
    pub process: &'l [u8],
    /// The type of the operation, such as `:invoke`.
    pub kind: &'l [u8],
    /// The function, such as `:read`.
    pub f: &'l [u8],
    /// The value, with the error if one follows it.
    pub value: &'l [u8],
}

impl<'l> LoggedOperation<'l> {
    /// Splits the text of an operation into its fields.
    pub fn of(text: &'l [u8]) -> LoggedOperation<'l> {
        let (process, rest) = word(text);
        let (kind, rest) = word(rest);
        let (f, rest) = word(rest);
        LoggedOperation { time: None, process, kind, f, value: rest.trim_ascii() }
    }

    /// Whether the value has no meaning, because the operation failed or its outcome is unknown.
    pub fn has_no_result(&self) -> bool {
        matches!(self.kind, b":fail" | b":info")
    }

    /// Parses the operation into `tape`, as a record. Returns whether the value is complete.
    ///
    /// # Errors
    /// If the value is not valid EDN.
    pub fn record(&self, tape: &mut Tape) -> Result<Completeness, String> {
        let value = if self.value.is_empty() { b"nil" } else { self.value };
        if self.parse_form(tape, value, None).is_err() {
            let Some(length) = first_form(value)? else {
                if !self.has_no_result() {
                    return Ok(Completeness::Open);
                }
                self.parse_form(tape, b"nil", None)?;
                return Ok(Completeness::Whole);
            };
            let error = value[length..].trim_ascii();
            let value = &value[..length];
            // `:timeout` and `[:no-client "refused"]` are forms, "Connection refused" is not.
            if self.parse_form(tape, value, Some(error)).is_err() {
                self.parse_form(tape, value, Some(&quoted(error)))?;
            }
        }

        let is_shortened = !self.has_no_result()
            && find(value, b"...").is_some()
            && tape
                .places()
                .any(|at| matches!(tape.node(at), Node::Word { .. }) && tape.word(at) == Some(b"..."));
        Ok(if is_shortened { Completeness::Shortened } else { Completeness::Whole })
    }

    fn parse_form(&self, tape: &mut Tape, value: &[u8], error: Option<&[u8]>) -> Result<(), String> {
        let process = self.process;
        let kind = self.kind;
        let f = self.f;
        let name: &[u8] = if error.is_some() { b" :error " } else { b"" };
        let error_text = error.unwrap_or_default();
        let time = self.time.map(|time| format!(" :logged-at {time}")).unwrap_or_default();
        let parts = [
            b"{:process ",
            process,
            time.as_bytes(),
            b" :type ",
            kind,
            b" :f ",
            f,
            b" :value ",
            value,
            name,
            error_text,
            b"\n}",
        ];
        tape.parse_form_of(&parts, Syntax::Edn)?;

        // The four fixed fields are the process, the type, the function and the value. A value of several
        // forms would have added fields.
        let fields = 4 + usize::from(error.is_some()) + usize::from(self.time.is_some());
        if tape.pairs(tape.root()).count() != fields {
            return Err("the value of the operation is not a single EDN value".to_owned());
        }
        Ok(())
    }
}

/// Returns a text as an EDN string.
fn quoted(text: &[u8]) -> Vec<u8> {
    let mut quoted = vec![b'"'];
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            quoted.push(b'\\');
        }
        quoted.push(*byte);
    }
    quoted.push(b'"');
    quoted
}
