//! The on-disk format: one JSON object a line, readable while the run still writes it.
//!
//! The first line names the format and its version; every further line is one [`TimedEvent`]. If the writing
//! process is killed, the last line may be torn: the reader reports it and keeps the rest. A malformed line
//! anywhere else is an error with its line number, because a history with a gap proves nothing.
//! `docs/reference/files.md` documents the fields.

mod extra_keys;
mod fast_parser;
mod parallel;

use crate::stored::outcomes::OpenAssignments;
use crate::{Event, History, Malformed, Time, TimedEvent};
use fast_parser::FastParser;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{self, BufRead, Read, Write};
use xxhash_rust::xxh3::Xxh3;

pub use parallel::{scan_parallel, scan_pieces};

/// The version of the file format that this crate writes, and the newest that it reads.
pub const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    tribunal_history: u32,
}

/// A writer that records the events of a run in the file `history.jsonl`.
///
/// Events are buffered in memory until [`Writer::commit`], which passes them to the operating system in one
/// write; from then on they survive a crash of this process. The caller commits events before it acts on
/// them.
pub struct Writer<W: Write> {
    sink: W,
    pending: Vec<u8>,
    last: Option<Time>,
    written: u64,
    hasher: Xxh3,
}

impl<W: Write> Writer<W> {
    /// Creates a writer and writes the first line, which names the format and its version, to `sink`.
    ///
    /// # Errors
    /// If writing the header fails.
    pub fn new(mut sink: W) -> io::Result<Writer<W>> {
        let mut header = serde_json::to_vec(&Header { tribunal_history: VERSION })?;
        header.push(b'\n');
        sink.write_all(&header)?;
        Ok(Writer {
            sink,
            pending: Vec::with_capacity(64 * 1024),
            last: None,
            written: 0,
            hasher: Xxh3::new(),
        })
    }

    /// Adds an event and returns its recorded time: `time`, or just after the previous event, so that no two
    /// events have the same time.
    ///
    /// # Errors
    /// If the event cannot be serialized, which does not happen for the events of this crate.
    pub fn add(&mut self, time: Time, event: Event) -> io::Result<Time> {
        let time = self.last.map_or(time, |last| time.max(Time(last.0 + 1)));
        append_line(&TimedEvent { time, event }, &mut self.pending, &mut self.hasher)?;
        self.last = Some(time);
        self.written += 1;
        Ok(time)
    }

    /// Passes all added events to the operating system.
    ///
    /// # Errors
    /// If writing fails, for example because the disk is full. The events of earlier commits are in the file
    /// then; those of this one may be there in part, and the next commit writes the rest.
    pub fn commit(&mut self) -> io::Result<()> {
        while !self.pending.is_empty() {
            match self.sink.write(&self.pending) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    self.pending.drain(..written);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.sink.flush()
    }

    /// Returns the number of events that were added, committed or not.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Returns a hash of all added events and their times. It equals [`History::digest`] of the history that
    /// is read back.
    pub fn digest(&self) -> crate::Digest {
        crate::Digest(self.hasher.digest128())
    }

    /// Passes the remaining events to the operating system and returns the sink.
    ///
    /// # Errors
    /// If writing fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.commit()?;
        Ok(self.sink)
    }
}

/// Appends an event to `text` as a line, and adds the line to the hash. This function is not generic, so that
/// it is compiled with the optimisation level of this crate, not of the caller.
fn append_line(entry: &TimedEvent, text: &mut Vec<u8>, hasher: &mut Xxh3) -> io::Result<()> {
    let begin = text.len();
    serde_json::to_writer(&mut *text, entry)?;
    text.push(b'\n');
    hasher.update(&text[begin..]);
    Ok(())
}

/// A history that was read from a file, and whether the file is complete.
#[derive(Debug)]
pub struct Reading {
    /// The events up to the incomplete last line, if there is one.
    pub history: History,
    /// The incomplete last line; `None` if the file is complete.
    pub torn: Option<Torn>,
}

/// The incomplete last line of a history file: its writer was killed, or the file was truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Torn {
    /// The number of the incomplete line, from 1.
    pub line: usize,
    /// The length of the part that was written, in bytes.
    pub bytes: usize,
}

/// The reason why a history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file could not be read.
    #[error("the file cannot be read{}: {source}", if *line == 0 { String::new() } else { format!(" near line {line}") })]
    Io {
        /// The approximate line number; 0 at the beginning of the file.
        line: usize,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The file is empty or has another format.
    #[error("not a valid history: {found}")]
    Alien {
        /// What is wrong with the file, such as its unexpected beginning.
        found: String,
    },
    /// A newer version of Tribunal wrote the file, in a format that this version does not support.
    #[error(
        "the history has format version {found}, this program reads up to {VERSION}: install a newer Tribunal"
    )]
    Newer {
        /// The version of the file's format.
        found: u32,
    },
    /// A line cannot be parsed.
    #[error("{} is invalid: {why}", line_name(*line))]
    Garbled {
        /// The line number, from 1; 0 if the file has no lines.
        line: usize,
        /// What is wrong with the line.
        why: String,
    },
    /// A line contradicts the lines before it.
    #[error("{} has an impossible event: {}", line_name(*line), .source.why)]
    Malformed {
        /// The line number, from 1; 0 if the event belongs to no line.
        line: usize,
        /// The event and the reason why it is impossible.
        source: Malformed,
    },
}

impl ReadError {
    /// Returns a function for `map_err` that turns a reason into the error for an invalid line.
    pub fn garbled_at(line: usize) -> impl Fn(String) -> ReadError {
        move |why| ReadError::Garbled { line, why }
    }
}

/// Returns the name of a line in messages.
fn line_name(line: usize) -> String {
    if line == 0 { "the file".to_owned() } else { format!("line {line}") }
}

/// Parses one line of `history.jsonl`, with or without its line end, as an event. The first line of the file
/// is not an event, but names the format.
///
/// # Errors
/// If the line is not an event.
pub fn entry(line: &[u8]) -> io::Result<TimedEvent> {
    let entry: TimedEvent =
        serde_json::from_slice(line).or_else(|error| extra_keys::parse(line).ok_or(error))?;
    extra_keys::check_optional_field(line, &entry.event)
        .map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
    Ok(entry)
}

/// Reads a whole `history.jsonl` into memory.
///
/// # Errors
/// If the file cannot be read, has another format, or has an invalid line. An incomplete last line is not an
/// error.
pub fn read(mut source: impl BufRead) -> Result<Reading, ReadError> {
    read_from(&mut source)
}

fn read_from(source: &mut dyn BufRead) -> Result<Reading, ReadError> {
    let mut history = History::new();
    let torn = scan(source, |line, entry| {
        history.push(entry.time, entry.event).map_err(|source| ReadError::Malformed { line, source })
    })?;
    Ok(Reading { history, torn })
}

/// Reads a `history.jsonl` event by event, in memory that does not grow with its length. `visit` receives
/// each event with the number of its line, from 1; line 1 is the header. Returns the incomplete last line;
/// `None` if the file is complete. [`scan_parallel`] reads large files faster.
///
/// # Errors
/// If the file cannot be read, has another format, or has an invalid line; or if `visit` returns an error.
pub fn scan(
    mut source: impl BufRead,
    mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let mut line = read_header(&mut source)?;
    let mut bytes = Vec::new();
    let mut parser = FastParser::default();
    let mut assignments = OpenAssignments::default();
    while read_line(&mut source, line, &mut bytes)? > 0 {
        line += 1;
        match next_event(&mut parser, &mut &bytes[..]) {
            Ok(None) => {}
            Ok(Some(mut entry)) => {
                assignments.upgrade(&mut entry.event);
                visit(line, entry)?;
            }
            Err(stop) => return stop.at(line),
        }
    }
    Ok(None)
}

/// Why no event follows in a file.
#[derive(Debug)]
pub enum Stop {
    /// The file ends inside a line.
    Torn {
        /// The length of the incomplete line.
        bytes: usize,
    },
    /// A line is invalid.
    Invalid {
        /// What is wrong with the line.
        why: String,
    },
}

impl Stop {
    /// Returns the result of reading a file that stops at this line.
    pub fn at(self, line: usize) -> Result<Option<Torn>, ReadError> {
        match self {
            Stop::Torn { bytes } => Ok(Some(Torn { line, bytes })),
            Stop::Invalid { why } => Err(ReadError::Garbled { line, why }),
        }
    }
}

/// Parses the first line of `text` and removes it from there. Returns its event; `None` if the line is blank.
fn next_event(parser: &mut FastParser, text: &mut &[u8]) -> Result<Option<TimedEvent>, Stop> {
    let parsed = parser.entry(text);
    let length = match &parsed {
        Some((_, rest)) => text.len() - rest.len(),
        None => text.iter().position(|byte| *byte == b'\n').map_or(text.len(), |end| end + 1),
    };
    let (line, rest) = text.split_at(length);
    *text = rest;
    if length as u64 >= MAX_LINE_BYTES {
        return Err(Stop::Invalid { why: TOO_LONG.to_owned() });
    }
    match parsed {
        Some((entry, _)) => Ok(Some(entry)),
        None if is_blank(line) => Ok(None),
        // An editor may have removed the last newline. If the line was torn, it is no complete JSON object.
        None if line.last() != Some(&b'\n') => {
            parse_json(line).map(Some).map_err(|_| Stop::Torn { bytes: length })
        }
        None => parse_json(line).map(Some).map_err(|why| Stop::Invalid { why }),
    }
}

fn parse_json(line: &[u8]) -> Result<TimedEvent, String> {
    // The parser sees one line only, so its line number is always 1.
    entry(line).map_err(|error| error.to_string().replace(" at line 1 column ", " at column "))
}

/// Whether a line is empty, such as the one that an editor leaves at the end.
fn is_blank(line: &[u8]) -> bool {
    line.first().is_some_and(u8::is_ascii_whitespace) && line.trim_ascii().is_empty()
}

/// Reads only the events at these indexes (from 0) of a `history.jsonl`, and passes each with its index to
/// `visit`, in ascending order. Other lines are not checked, so this is for files that were read completely
/// before. Indexes after the end are ignored.
///
/// # Errors
/// If the file cannot be read, or one of these lines is invalid.
pub fn pick(
    mut source: impl BufRead,
    indexes: &BTreeSet<usize>,
    mut visit: impl FnMut(usize, TimedEvent),
) -> Result<(), ReadError> {
    let mut bytes = Vec::new();
    let mut line = 0;
    // The first line that is not blank is the header, so the event with index 0 is on the second.
    let mut non_blank_lines = 0;
    for index in indexes {
        while non_blank_lines <= index.saturating_add(1) {
            if read_line(&mut source, line, &mut bytes)? == 0 {
                return Ok(());
            }
            line += 1;
            if !is_blank(&bytes) {
                non_blank_lines += 1;
            }
        }
        visit(*index, parse_json(&bytes).map_err(|why| ReadError::Garbled { line, why })?);
    }
    Ok(())
}

/// The maximum length of a line or record, in bytes. A longer one is rejected before it exhausts the memory.
pub const MAX_LINE_BYTES: u64 = 16 << 20;

/// The reason why a line of [`MAX_LINE_BYTES`] or more is rejected.
pub const TOO_LONG: &str = "the line is longer than 16 MiB";

/// Replaces `bytes` by the next line, with its line end, and returns its length: 0 at the end of the file.
/// `line` is the number of the previous line. A line of [`MAX_LINE_BYTES`] or more is an error.
pub fn read_line(source: &mut impl BufRead, line: usize, bytes: &mut Vec<u8>) -> Result<usize, ReadError> {
    bytes.clear();
    let read = source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', bytes);
    let count = read.map_err(|source| ReadError::Io { line: line + 1, source })?;
    if count as u64 == MAX_LINE_BYTES {
        return Err(ReadError::Garbled { line: line + 1, why: TOO_LONG.to_owned() });
    }
    Ok(count)
}

/// Reads the first line that is not blank, which names the format. Returns its line number.
fn read_header(source: &mut impl BufRead) -> Result<usize, ReadError> {
    let mut bytes = Vec::new();
    let mut line = 0;
    loop {
        let length = read_line(source, line, &mut bytes)?;
        line += 1;
        if length == 0 || !is_blank(&bytes) {
            header(&bytes)?;
            return Ok(line);
        }
    }
}

/// Checks that a line is the header of a supported version of the format.
fn header(line: &[u8]) -> Result<(), ReadError> {
    if line.is_empty() {
        return Err(ReadError::Alien { found: "the file is empty".to_owned() });
    }
    match serde_json::from_slice::<Header>(line) {
        Ok(header) if header.tribunal_history > VERSION => {
            Err(ReadError::Newer { found: header.tribunal_history })
        }
        Ok(_) => Ok(()),
        Err(_) => {
            let start = String::from_utf8_lossy(&line[..line.len().min(60)]).trim_end().to_owned();
            let ours = format!("{{\"tribunal_history\":{VERSION}}}");
            Err(ReadError::Alien { found: format!("line 1 should be {ours}, but it begins with {start:?}") })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Call, Key, NodeId, Outcome, Phase, ProcessId, Reply, Value};

    fn written() -> (Vec<u8>, crate::Digest) {
        let mut writer = Writer::new(Vec::new()).unwrap();
        let process = ProcessId(3);
        let call = Call::Cas { key: Key(1), expected: None, new: Value(-2) };
        writer.add(Time(1), Event::Phase(Phase::Main)).unwrap();
        writer.add(Time(1), Event::Invoke { process, node: NodeId(2), call }).unwrap();
        writer.add(Time(9), Event::Complete { process, outcome: Outcome::Ok(Reply::Done) }).unwrap();
        let digest = writer.digest();
        (writer.finish().unwrap(), digest)
    }

    #[test]
    fn a_written_history_is_read_back() {
        let (bytes, digest) = written();
        let reading = read(&bytes[..]).unwrap();
        assert_eq!(reading.torn, None);
        assert_eq!(reading.history.digest(), digest);
        assert_eq!(reading.history.entries()[1].time, Time(2), "no two events have the same time");
    }

    #[test]
    fn single_events_can_be_picked() {
        let (bytes, _) = written();
        let reading = read(&bytes[..]).unwrap();
        for wanted in [&[][..], &[0], &[1, 2], &[2, 9]] {
            let mut picked = Vec::new();
            pick(&bytes[..], &wanted.iter().copied().collect(), |index, entry| picked.push((index, entry)))
                .unwrap();
            let there =
                wanted.iter().filter_map(|index| Some((*index, reading.history.entries().get(*index)?)));
            assert!(picked.iter().map(|(index, entry)| (*index, entry)).eq(there), "{wanted:?}: {picked:?}");
        }
        assert!(pick(&b"{}\ngarbage\n"[..], &[0].into(), |_, _| {}).is_err());
    }

    #[test]
    fn every_torn_end_is_tolerated_and_reported() {
        let (bytes, _) = written();
        let first = bytes.iter().position(|byte| *byte == b'\n').unwrap() + 1;
        for cut in first..bytes.len() {
            let reading = read(&bytes[..cut]).unwrap();
            let lines = bytes[..cut].iter().filter(|byte| **byte == b'\n').count();
            // Only the newline is missing.
            let is_complete = bytes[cut] == b'\n';
            let at_line_end = bytes[cut - 1] == b'\n';
            assert_eq!(reading.torn.is_none(), at_line_end || is_complete, "cut at {cut}");
            assert_eq!(reading.history.len(), lines - 1 + usize::from(is_complete), "cut at {cut}");
        }
    }

    #[test]
    fn invalid_lines_are_reported_with_their_number() {
        let (bytes, _) = written();
        let text = String::from_utf8(bytes).unwrap();
        let garbled = text.replacen("\"invoke\"", "\"inv0ke\"", 1);
        let error = read(garbled.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("line 3 is invalid: unknown variant `inv0ke`"), "{error}");
        assert!(read(&b""[..]).unwrap_err().to_string().contains("the file is empty"));
        assert!(read(&b"PK\x03\x04"[..]).unwrap_err().to_string().contains("it begins with"));
        let newer = read(&b"{\"tribunal_history\":99}\n"[..]).unwrap_err().to_string();
        assert!(newer.contains("format version 99"), "{newer}");
    }

    #[test]
    fn contradictions_are_reported_with_their_line() {
        let (bytes, _) = written();
        let mut text = String::from_utf8(bytes).unwrap();
        let last = text.lines().last().unwrap().to_owned();
        text.push_str(&last);
        text.push('\n');
        let error = read(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("line 5 has an impossible event: "), "{error}");
    }
}
