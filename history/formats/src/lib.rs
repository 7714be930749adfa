//! Readers for the history formats of other tools, and for the two formats of Tribunal.
//!
//! Every reader streams: it passes on one [`TimedEvent`] after the other and keeps only open calls, and the
//! names of keys and values that are not integers. Only records that need a [`Mapping`] are read as a whole,
//! by a [`Reader`]. `docs/guides/check.md` documents what is supported of each format.

mod foreign;
mod forms;
mod jepsen;
mod log;
mod mapped;
mod mapping;
mod names;
mod naming;
pub mod numbering;
mod processes;
mod reader;
mod sessions;
mod syntax;
mod vocabulary;
mod write;

use history::jsonl::{ReadError, Torn};
use history::{TimedEvent, text};
use sessions::dbcop;
use std::fmt;
use std::io::{BufRead, Read};
use std::str::FromStr;
use syntax::encoding;

pub use mapping::Mapping;
pub use names::Names;
pub use naming::Naming;
pub use numbering::Labels;
pub use reader::{Interpreted, OtherReading, Reader, Suspicion, VersionCheck};
pub use syntax::compressed::{decompressed, open};
pub use syntax::encoding::{decode_text, read_text};
pub use syntax::table::is_table;
pub use write::Edn;

/// A file format for histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Tribunal's `history.jsonl`, one event a line.
    Jsonl,
    /// Tribunal's compact text notation, such as `p0:w k1 5[3,7]` (see [`history::text`]).
    Compact,
    /// The EDN of Jepsen, Elle and Knossos: maps, tagged or not, in a vector or one after the other. Also the
    /// key-value histories of Porcupine.
    Edn,
    /// The operations of Jepsen as JSON, as elle-cli reads them: an array of objects, or one object after the
    /// other.
    Json,
    /// The log of a Jepsen test: `jepsen.log`, a copy of the console, or `history.txt`.
    Log,
    /// dbcop's JSON, its text notation, and its binary format of 2019, which PolySI, Viper and others also
    /// use.
    Dbcop,
    /// The text format of Plume and IsoVista: `r(key,value,session,transaction)`.
    Plume,
    /// The text format of AWDIT: `r key value`, `-----` after a transaction, `=====` after a session.
    Awdit,
}

/// The user's settings for reading the history of another tool: facts that its file does not record.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// The initial value of every register; `None` if registers start unwritten.
    pub initial: Option<i64>,
    /// Whether a read that returned nil has an unknown result, as in Knossos, instead of finding a register
    /// unwritten, or a list or a set empty.
    pub nil_is_unknown: bool,
}

/// What [`scan`] returns at the end of a file, besides the events: names, event numbers and warnings.
#[derive(Debug, Default)]
pub struct Scanned {
    /// The incomplete last line or record, if the file ends in one.
    pub torn: Option<Torn>,
    /// The names that the file uses for keys, values and processes, which are numbers in the history.
    /// Checkers need their [`Names::id_info`].
    pub names: Names,
    /// The number of records that were left out because they belong to the nemesis, not to a client.
    pub skipped: u64,
    /// Where each event is in the file: its `:index`, its line or the number of its record.
    pub labels: Labels,
    /// Messages for the user about how the file was interpreted.
    pub warnings: Vec<String>,
}

impl Format {
    /// Every format, in the order of the documentation.
    pub const ALL: [Format; 8] = [
        Format::Jsonl,
        Format::Compact,
        Format::Edn,
        Format::Json,
        Format::Log,
        Format::Dbcop,
        Format::Plume,
        Format::Awdit,
    ];

    /// Returns the name of this format on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Format::Jsonl => "jsonl",
            Format::Compact => "compact",
            Format::Edn => "edn",
            Format::Json => "json",
            Format::Log => "log",
            Format::Dbcop => "dbcop",
            Format::Plume => "plume",
            Format::Awdit => "awdit",
        }
    }

    /// Whether the format records when each call began and ended. The other formats only record sessions:
    /// their transactions are read one session after the other, and the order between sessions means nothing.
    pub fn has_time(self) -> bool {
        !matches!(self, Format::Dbcop | Format::Plume | Format::Awdit)
    }

    /// Returns the format of a file from its first bytes, if it can be detected. A few thousand bytes are
    /// enough, as [`open`] returns them. Comments and blank lines may precede the data.
    pub fn detect(head: &[u8]) -> Option<Format> {
        if dbcop::is_binary(head) {
            return Some(Format::Dbcop);
        }
        if foreign::describe(head).is_some() || syntax::table::has_usual_header(head) {
            return None;
        }
        let mut lines = head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let line = lines.find(|line| !line.is_empty() && !is_comment(line))?;
        if dbcop::is_text(line) || dbcop::is_text(head) {
            return Some(Format::Dbcop);
        }

        // The first line that is neither blank nor a comment decides among the remaining formats.
        let second = line.get(1).copied().unwrap_or_default();
        match line[0] {
            b'{' if log::find(&line[..line.len().min(60)], b"\"tribunal_history\"").is_some() => {
                Some(Format::Jsonl)
            }
            // A record may quote a log in its error, but never begins like a log entry.
            b'{' if log::find(line, b"\"logger_name\"").is_some() => Some(Format::Log),
            b'[' if second.is_ascii_alphanumeric() && log::is_of_jepsen(line) => Some(Format::Log),
            b'#' => Some(Format::Edn),
            b'{' | b'[' | b'(' => detect_records(head),
            b'r' | b'w' if line[1..].trim_ascii_start().starts_with(b"(") => Some(Format::Plume),
            b'r' | b'w' if second.is_ascii_whitespace() => Some(Format::Awdit),
            rule @ (b'-' | b'=') if line.iter().all(|byte| *byte == rule) => Some(Format::Awdit),
            _ if log::is_of_jepsen(line) || lines.any(log::is_of_jepsen) => Some(Format::Log),
            _ => {
                let line = String::from_utf8_lossy(line);
                let first = line.split(';').next().unwrap_or_default();
                if text::parse(first).is_ok() { Some(Format::Compact) } else { None }
            }
        }
    }

    /// Returns the error message for a file with these first bytes, whose format cannot be detected: what the
    /// file seems to be, and what to do.
    pub fn unknown(head: &[u8]) -> String {
        if let Some(what) = foreign::describe(head) {
            return format!("the file is in no known format, but seems to be {what}");
        }
        let begins = head[..head.len().min(40)].escape_ascii();
        let known = Format::ALL.map(Format::name).join(", ");
        format!(
            "the file is in no known format (begins with \"{begins}\"): set one with --format ({known}); a table (csv) needs a row that names three or more columns"
        )
    }
}

/// Returns the beginning of an unexpected text, for an error message.
fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(40)]).into_owned()
}

/// Whether a line is a comment in one of the formats. `#tag {` begins a record.
fn is_comment(line: &[u8]) -> bool {
    match line {
        [b';', ..] | [b'/', b'/', ..] | [b'#'] => true,
        [b'#', b'_', ..] => false,
        [b'#', second, ..] => second.is_ascii_whitespace() || !line.contains(&b'{'),
        _ => false,
    }
}

/// Distinguishes JSON from EDN by the first key of the first map.
fn detect_records(text: &[u8]) -> Option<Format> {
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !is_comment(line.trim_ascii()));
    let code = lines.flat_map(|line| line.split(|byte| *byte == b';').next().unwrap_or_default());
    let mut code =
        code.skip_while(|byte| **byte != b'{').skip(1).skip_while(|byte| byte.is_ascii_whitespace());
    match code.next() {
        Some(b'"') => Some(Format::Json),
        _ => Some(Format::Edn),
    }
}

/// Reads a history event by event, in memory that does not grow with its length. `visit` receives each event
/// with its line number, for error messages. Returns names, event numbers and warnings.
///
/// # Errors
/// If the file cannot be read or parsed, with the line and the reason; or if `visit` returns an error, which
/// ends the reading.
pub fn scan(
    format: Format,
    source: impl BufRead,
    options: &Options,
    visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    Reader::new(format, *options).scan(source, visit).map(|read| read.scanned)
}

/// Reads the compact notation. It is for small histories: up to 4 MiB, parsed as a whole.
fn compact(
    source: impl BufRead,
    mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    const MAX_BYTES: u64 = 4 << 20;
    let mut bytes = Vec::new();
    source.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(|source| ReadError::Io { line: 0, source })?;
    if bytes.len() as u64 > MAX_BYTES {
        let why = "the file is too long: the compact notation allows at most 4 MiB".to_owned();
        return Err(ReadError::Garbled { line: 1, why });
    }

    let content = str::from_utf8(&bytes).map_err(|error| {
        let line = 1 + bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        ReadError::Garbled { line, why: encoding::NOT_UTF8.to_owned() }
    })?;
    let history = text::parse_lines(content)
        .map_err(|(line, error)| ReadError::Garbled { line, why: error.to_string() })?;
    for entry in history.entries() {
        visit(1, entry.clone())?;
    }
    Ok(Scanned::default())
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = String;
    fn from_str(name: &str) -> Result<Format, String> {
        // There is no name for Porcupine's format, because its test data are EDN histories and Jepsen logs.
        let found = Format::ALL.into_iter().find(|format| format.name() == name);
        found.ok_or_else(|| {
            let known: Vec<&str> = Format::ALL.iter().map(|format| format.name()).collect();
            format!("unknown format {name:?}: use one of {}", known.join(", "))
        })
    }
}

#[cfg(test)]
mod tests;
