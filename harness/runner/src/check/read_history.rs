//! Opens history files of any supported format, and reads them within limits of time and memory. The format
//! is detected from the first bytes, after decompression. [`scan_until`] streams the events, and
//! [`read_with`] loads all of them.

use crate::check::read_ahead;
use crate::store::history_file::HistoryFile;
use cluster::HarnessError;
use formats::{Format, Interpreted, Options, Reader, Scanned};
use history::jsonl::{ReadError, Torn};
use history::{History, TimedEvent};
use std::io::{self, BufRead, Read};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

/// The number of bytes that are read to detect the format.
const DETECT_BYTES: usize = 8 << 10;

/// A history file that was opened for reading, with its format.
pub struct OpenedHistory<S> {
    /// The format, given or detected.
    pub format: Format,
    /// Whether the file is CSV or TSV. Its format is `Format::Json` then.
    pub is_table: bool,
    /// The estimated number of lines, by which memory is reserved; too small for compressed files.
    pub lines: usize,
    /// The content, uncompressed.
    pub source: S,
}

/// Opens a history file, which may be compressed. If `format` is `None`, the format is detected.
///
/// # Errors
/// If it cannot be read, or its format is unknown.
pub fn open(
    history: &HistoryFile,
    format: Option<Format>,
) -> Result<OpenedHistory<impl BufRead + Send + use<>>, String> {
    let file = history.open().map_err(|error| error.to_string())?;
    let length = file.metadata().map_or(0, |file| file.len());
    let mut source = formats::open(file).map_err(|error| error.to_string())?;
    let mut head = Vec::new();
    source.by_ref().take(DETECT_BYTES as u64).read_to_end(&mut head).map_err(|error| error.to_string())?;
    if head.is_empty() {
        return Err("the file is empty".to_owned());
    }

    let format = format.or_else(|| Format::detect(&head));
    let is_table = format.is_none() && formats::is_table(&head);
    let format = match format {
        Some(format) => format,
        None if is_table => Format::Json,
        None => return Err(Format::unknown(&head)),
    };

    let lines_in_head = head.iter().filter(|byte| **byte == b'\n').count();
    let lines = usize::try_from(length).unwrap_or(usize::MAX) / head.len() * lines_in_head;
    Ok(OpenedHistory { format, is_table, lines, source: io::Cursor::new(head).chain(source) })
}

/// The end of the error message for a file that was not read in time.
const OUT_OF_TIME: &str = "reading it takes longer than --time-budget: raise that";

/// The number of bytes that are read whatever the time limit is, so that a small file always gets to its
/// checkers.
pub const FREE_BYTES: usize = 16 << 20;

/// The number of bytes between two checks of the deadline.
const CLOCK_INTERVAL: usize = 1 << 20;

/// A source that fails after a time, because a pipe may never end, and a small compressed file can expand
/// without bounds.
pub struct Timed<S> {
    source: S,
    deadline: Option<Instant>,
    /// The number of bytes until the next check of the deadline.
    left: usize,
}

impl<S> Timed<S> {
    /// Allows `source` to be read for `time` from now on.
    pub fn new(source: S, time: Duration) -> Timed<S> {
        Timed { source, deadline: Instant::now().checked_add(time), left: FREE_BYTES }
    }

    fn check(&mut self) -> io::Result<()> {
        if self.left == 0 {
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(io::Error::new(io::ErrorKind::TimedOut, OUT_OF_TIME));
            }
            self.left = CLOCK_INTERVAL;
        }
        Ok(())
    }
}

impl<S: Read> Read for Timed<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.check()?;
        let count = self.source.read(into)?;
        self.left = self.left.saturating_sub(count);
        Ok(count)
    }
}

impl<S: BufRead> BufRead for Timed<S> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.check()?;
        self.source.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.left = self.left.saturating_sub(count);
        self.source.consume(count);
    }
}

/// Calls `visit` with each event of a history and its line number, until it returns [`ControlFlow::Break`].
/// The result is `None` then, otherwise what the file contains besides events. `cores` says whether to use
/// one core, which is better for a few events, or all.
///
/// # Errors
/// If the file cannot be read or is malformed; or the error of `visit`, which ends reading.
pub fn scan_until(
    reader: &Reader,
    source: impl BufRead + Send,
    cores: Cores,
    mut visit: impl FnMut(usize, TimedEvent) -> Result<ControlFlow<()>, ReadError>,
) -> Result<Option<Interpreted>, ReadError> {
    let mut ended = false;
    let visit = |line, entry| match visit(line, entry)? {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(()) => {
            ended = true;
            // Only an error ends the reading; it is discarded below.
            Err(ReadError::Garbled { line, why: String::new() })
        }
    };
    let scanned = match cores {
        Cores::One => reader.scan(source, visit),
        Cores::All => reader.scan_parallel(source, visit),
    };
    if ended { Ok(None) } else { scanned.map(Some) }
}

/// Why a file was not read: a text, or a [`HarnessError`] that also names the file.
#[derive(Debug)]
pub struct Unread<E = String> {
    pub why: E,
    /// `TimedOut`, `FileTooLarge` or `OutOfMemory` if a limit ended the reading.
    pub kind: io::ErrorKind,
}

impl Unread {
    /// Adds what was being done, in words that complete "cannot …".
    pub fn doing(self, doing: String) -> Unread<HarnessError> {
        Unread { why: HarnessError::new(doing, self.why), kind: self.kind }
    }
}

impl From<String> for Unread {
    fn from(why: String) -> Unread {
        Unread { why, kind: io::ErrorKind::Other }
    }
}

impl From<ReadError> for Unread {
    fn from(error: ReadError) -> Unread {
        let kind =
            if let ReadError::Io { source, .. } = &error { source.kind() } else { io::ErrorKind::Other };
        Unread { why: error.to_string(), kind }
    }
}

/// The number of cores that parse a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cores {
    /// The calling thread reads only what it needs.
    One,
    /// Other threads read ahead.
    All,
}

/// Refuses `--initial` and `--nil-is-unknown` for formats that define the initial value of registers and the
/// meaning of nil.
///
/// # Errors
/// If `options` has one of them and the format defines it.
pub fn check_options(format: Format, options: &Options) -> Result<(), String> {
    let open = matches!(format, Format::Edn | Format::Json | Format::Log);
    if open || (options.initial.is_none() && !options.nil_is_unknown) {
        return Ok(());
    }
    let why = "the format defines that registers start empty, and what nil means";
    Err(format!("--initial and --nil-is-unknown apply only to edn, json and log, not to {format}: {why}"))
}

/// Reads a whole history into memory, in at most this time. Returns it with what the file contains besides
/// events, such as original names; `None` if it needs more than `bytes`.
///
/// # Errors
/// If it cannot be read.
pub fn read_with(
    source: &HistoryFile,
    reader: &Reader,
    time: Duration,
    bytes: usize,
) -> Result<Option<(History, Scanned)>, Unread<HarnessError>> {
    read_within(source, reader, time, bytes).map_err(|why| why.doing(format!("read {}", source.name)))
}

fn read_within(
    source: &HistoryFile,
    reader: &Reader,
    time: Duration,
    bytes: usize,
) -> Result<Option<(History, Scanned)>, Unread> {
    let content = Timed::new(open(source, Some(reader.format))?.source, time);
    let mut history = History::new();
    let mut left = Some(bytes);
    let scanned = read_ahead::scan(reader, content, |line, entry| {
        left = left.and_then(|left| left.checked_sub(checkers::weight(&entry.event)));
        if left.is_none() {
            // Only an error ends reading; it is discarded below.
            return Err(ReadError::Garbled { line, why: String::new() });
        }
        let pushed = history.push(entry.time, entry.event);
        pushed.map_err(|source| ReadError::Malformed { line, source })
    });
    if left.is_none() {
        return Ok(None);
    }
    let scanned = scanned?.scanned;
    history.set_id_info(scanned.names.id_info());
    Ok(Some((history, scanned)))
}

/// Reads the history of a run like [`read_with`]. Its checkers need all of it, so it may take most of the
/// available memory, whatever their budget is.
///
/// # Errors
/// If it cannot be read, or is too large.
pub fn read_run(
    source: &HistoryFile,
    reader: &Reader,
    time: Duration,
) -> Result<(History, Scanned), Unread<HarnessError>> {
    let bytes = linux::cgroup::available_memory().map_or(u64::MAX, |bytes| bytes / 4 * 3);
    let read = read_with(source, reader, time, usize::try_from(bytes).unwrap_or(usize::MAX))?;
    read.ok_or_else(|| {
        let why = format!(
            "its events need more than {} MiB, which is three quarters of the available memory; `tribunal check --model` needs less",
            bytes >> 20
        );
        Unread { why, kind: io::ErrorKind::FileTooLarge }.doing(format!("read {}", source.name))
    })
}

/// Returns a note for the user if the last line of a history was cut off, for example because the run was
/// killed.
pub fn truncation_note(scanned: &Scanned, format: Format) -> Option<String> {
    let Torn { line, bytes } = scanned.torn?;
    Some(match (format, bytes) {
        (Format::Log, _) => format!(
            "line {line} has no newline and may have been cut off, so it was left out; add a newline if it is whole"
        ),
        (_, 0) => {
            format!("the file ends on line {line} without its closing bracket; everything in it was checked")
        }
        (Format::Edn | Format::Json, _) => format!(
            "the record that begins on line {line} was cut off after {bytes} bytes; everything before it was checked"
        ),
        _ => format!("line {line} was cut off after {bytes} bytes; everything before it was checked"),
    })
}
