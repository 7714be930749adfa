//! Reads the log of a Jepsen test: `jepsen.log`, a copy of the console, or `history.txt`.
//!
//! An operation is a line of process, type, function, value and an optional error, separated by tabs. The
//! prefix of the line depends on the year's logger:
//!
//! ```text
//! INFO  jepsen.util -
//! INFO [2017-03-30 22:38:51,892] jepsen worker 0 - jepsen.util
//! 2021-02-26 23:39:01,300{GMT} INFO [jepsen worker 0] jepsen.util:
//! ```
//!
//! Since 2026 the logger is `jepsen.print`. With `--logging-json` each line is an object with the operation
//! as its `message`. The lines of `history.txt` have no prefix. All other lines are left out.

mod copies;
mod line;
mod written;

use super::syntax::lexer::Tape;
use super::syntax::{lines, times};
use super::{Options, ReadError};
use copies::{CopyDetector, Occurrence};
use history::jsonl::Torn;
use history::pieces::PieceSource;
use line::{Completeness, LoggedOperation, Origin};
use written::WrittenValues;

pub(super) use line::{find, is_of_jepsen};

/// The maximum number of lines of a value. Some tests define print methods that use several.
const MAX_LINES: usize = 100;

/// Passes each operation of a log to `receive` as a record, with its line. Returns the incomplete last one,
/// if there is one.
pub(super) fn each(
    source: impl PieceSource,
    options: &Options,
    receive: &mut dyn FnMut(usize, &Tape) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let mut log = LogReader {
        receive,
        copies: CopyDetector::default(),
        known: WrittenValues::default(),
        open: None,
        has_operations: false,
        is_torn: false,
    };
    if let Some(initial) = options.initial {
        log.known.initial(initial);
    }
    let mut torn = None;
    lines::scan(
        source,
        |line| Ok(Line::parse(line)),
        |number, line| {
            log.entry(number, line.entry, line.last)?;
            if log.is_torn {
                torn = Some(Torn { line: number, bytes: line.bytes });
            }
            Ok(())
        },
    )?;
    if let Some(open) = log.open.take() {
        torn = Some(Torn { line: open.line, bytes: open.text.len() });
    }
    if !log.has_operations && torn.is_none() {
        let found = "no line is an operation that Jepsen logged: use store/NAME/TIME/history.edn of the test";
        return Err(ReadError::Alien { found: found.to_owned() });
    }
    Ok(torn)
}

/// A line of the log.
struct Line {
    entry: Entry,
    /// The length of the line, with its line end.
    bytes: usize,
    /// Whether it is the last line and has no newline.
    last: bool,
}

/// The content of a line, or of a part of a line between carriage returns.
enum Entry {
    Operation(Operation),
    /// Any other text.
    Other(Vec<u8>),
    Invalid(String),
    /// Terminal output may use `\r` to overwrite a line.
    Several(Vec<Entry>),
}

/// An operation that may be a copy of an earlier one.
struct Operation {
    origin: Origin,
    text: Vec<u8>,
    /// The record of the operation, if the value is complete.
    tape: Tape,
    parsed: Result<Completeness, String>,
}

impl Line {
    /// Parses a line; returns `None` if it is blank.
    fn parse(line: &[u8]) -> Option<Line> {
        let mut texts = line.split(|byte| *byte == b'\r').filter(|text| !text.trim_ascii().is_empty());
        let first = Entry::parse(texts.next()?);
        let entry = match texts.next() {
            None => first,
            Some(second) => {
                let others = [second].into_iter().chain(texts).map(Entry::parse);
                Entry::Several([first].into_iter().chain(others).collect())
            }
        };
        Some(Line { entry, bytes: line.len(), last: !line.ends_with(b"\n") })
    }
}

impl Entry {
    fn parse(text: &[u8]) -> Entry {
        let text = line::plain(text);
        match line::operation(&text) {
            Err(why) => Entry::Invalid(why),
            Ok(None) => Entry::Other(text.to_vec()),
            Ok(Some((origin, operation))) => {
                let mut tape = Tape::default();
                let time = if origin == Origin::Logger { times::in_log_prefix(&text) } else { None };
                let parsed = LoggedOperation { time, ..LoggedOperation::of(&operation) }.record(&mut tape);
                Entry::Operation(Operation { origin, text: operation.into_owned(), tape, parsed })
            }
        }
    }
}

/// An operation with a value that continues on the next line.
struct PartialOperation {
    line: usize,
    lines: usize,
    text: Vec<u8>,
}

/// Turns the entries of a log into records. It drops repeated copies of operations, and joins values that
/// span several lines.
struct LogReader<'v> {
    receive: &'v mut dyn FnMut(usize, &Tape) -> Result<(), ReadError>,
    copies: CopyDetector,
    /// The values written so far, which show whether the last line may be cut off.
    known: WrittenValues,
    /// The operation that continues on the next line, if any.
    open: Option<PartialOperation>,
    /// Whether any operation was passed to `receive`.
    has_operations: bool,
    /// Whether an operation was left out: its line is the last one and lacks its newline, so it may be the
    /// beginning of a longer one.
    is_torn: bool,
}

impl LogReader<'_> {
    /// Reads the next entry, which is on this line; `last` if the line does not end in a newline.
    fn entry(&mut self, number: usize, entry: Entry, last: bool) -> Result<(), ReadError> {
        let operation = match entry {
            Entry::Operation(operation) => operation,
            Entry::Other(text) => {
                self.continued(&text)?;
                self.copies.note(number, &text);
                return Ok(());
            }
            Entry::Invalid(why) => return Err(ReadError::Garbled { line: number, why }),
            Entry::Several(entries) => {
                return entries.into_iter().try_for_each(|entry| self.entry(number, entry, last));
            }
        };
        if let Some(open) = &self.open {
            return Err(cut_off(open.line));
        }
        match self
            .copies
            .classify(number, operation.origin, &operation.text)
            .map_err(ReadError::garbled_at(number))?
        {
            Occurrence::Repeated => Ok(()),
            Occurrence::New => self.operation(number, operation, last),
        }
    }

    /// Passes an operation to `receive` if its value is complete, or else keeps it until the value ends.
    fn operation(&mut self, number: usize, operation: Operation, last: bool) -> Result<(), ReadError> {
        let Operation { text, tape, parsed, .. } = operation;
        let fields = LoggedOperation::of(&text);
        match parsed.map_err(ReadError::garbled_at(number))? {
            Completeness::Whole if last && !self.known.completes(&fields) => self.is_torn = true,
            Completeness::Whole => self.pass_on(number, &fields, &tape)?,
            Completeness::Open if last => self.is_torn = true,
            Completeness::Open => self.open = Some(PartialOperation { line: number, lines: 1, text }),
            Completeness::Shortened => return Err(cut_off(number)),
        }
        Ok(())
    }

    fn pass_on(&mut self, line: usize, fields: &LoggedOperation<'_>, tape: &Tape) -> Result<(), ReadError> {
        self.has_operations = true;
        self.known.note(fields);
        (self.receive)(line, tape)
    }

    /// Appends a line to an incomplete value, if there is one.
    fn continued(&mut self, text: &[u8]) -> Result<(), ReadError> {
        let Some(mut open) = self.open.take() else { return Ok(()) };
        open.lines += 1;
        if open.lines > MAX_LINES || line::is_of_jepsen(text) {
            return Err(cut_off(open.line));
        }
        open.text.push(b'\n');
        open.text.extend_from_slice(text);
        let mut tape = Tape::default();
        let fields = LoggedOperation::of(&open.text);
        match fields.record(&mut tape).map_err(ReadError::garbled_at(open.line))? {
            Completeness::Whole => self.pass_on(open.line, &fields, &tape)?,
            Completeness::Shortened => return Err(cut_off(open.line)),
            Completeness::Open => self.open = Some(open),
        }
        Ok(())
    }
}

fn cut_off(line: usize) -> ReadError {
    let why = "the value of the operation was truncated in the log: check the test's history.edn, which has all of it";
    ReadError::Garbled { line, why: why.to_owned() }
}
