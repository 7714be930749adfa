//! Reads files of records in two steps: a reader of syntax finds the records, and a mapping gives them
//! meaning.
//!
//! A record is one map of EDN or JSON, one logged operation, or one row of a table. Without a [`Mapping`],
//! records must have the shape that Jepsen gives them, and are converted as they are read. With a mapping,
//! and for every table, all records are first kept in memory, so that the meaning of their fields can be
//! guessed from the whole file.

use super::jepsen::RecordConverter;
use super::sessions::{awdit, dbcop, plume};
use super::syntax::lexer::{Syntax, Tape};
use super::syntax::records;
use super::syntax::table::{self, Rows};
use super::{Format, Mapping, Options, ReadError, Scanned, log, mapped};
use history::TimedEvent;
use history::jsonl::{self, Torn};
use history::pieces::{Parallel, PieceSource, Sequential};
use std::io::BufRead;

/// How to read a history. Unlike [`scan`](super::scan), it can read records that do not have the shape of
/// Jepsen's.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Reader {
    /// The format of the file. The cells of a table have the values of [`Format::Json`].
    pub format: Format,
    /// Whether the file is a table with a header, in CSV or TSV (see [`is_table`](super::is_table)).
    pub is_table: bool,
    /// The facts that the file does not record.
    pub options: Options,
    /// The meaning of the records. With a mapping, even an empty one, the whole file is kept in memory, and
    /// what the mapping leaves open is guessed from it. Without, records are streamed and have the meaning
    /// that they have in Jepsen.
    pub mapping: Option<Mapping>,
    /// The model that the history will be checked against, such as `counter`. It decides where the records
    /// allow several kinds of object.
    pub model: Option<String>,
    /// The memory for a file that is kept as a whole, in bytes. A larger one gives [`ReadError::Io`] of the
    /// kind `OutOfMemory`.
    pub max_bytes: usize,
}

/// What a [`Reader`] returns at the end of a file.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Interpreted {
    /// The names, event numbers and warnings.
    pub scanned: Scanned,
    /// Whether the file was streamed, but should be read again with a mapping. The warnings say why.
    pub needs_mapping: bool,
    /// Whether the file was streamed, and its operations have fields that were not read. Before an anomaly is
    /// reported, a mapping should show that none of them names the object.
    pub has_unread_fields: bool,
    /// Guesses that may have caused an anomaly, each with the option that settles it.
    pub guesses: Vec<String>,
    /// Another order of events that the file allows.
    pub other: Option<OtherReading>,
    /// The mappings that the file hints at. If one of them leaves no anomaly, the file may mean it.
    pub suspicions: Vec<Suspicion>,
    /// Whether the file begins in the middle of a history, so that reads may return values of earlier writes.
    pub is_excerpt: bool,
    /// Whether some reads are marked as final.
    pub has_final_reads: bool,
    /// Whether the file has only completions, so that it is unknown when calls began.
    pub has_only_completions: bool,
    /// What the versions of registers show, if the file has some.
    pub versions: Option<VersionCheck>,
}

/// The result of comparing the versions that operations on registers returned.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VersionCheck {
    /// The number of operations with a version.
    pub operations: usize,
    /// The name and the explanation of each violation of linearizability.
    pub violations: Vec<(&'static str, String)>,
    /// Why the violations are not certain, with the options that settle it.
    pub doubt: Option<String>,
}

/// A second way to read a file.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct OtherReading {
    /// The entry of a [`Mapping`] that was guessed.
    pub chosen: &'static str,
    /// The entry that selects the other reading.
    pub entry: &'static str,
    /// Whether the file supports the other reading as well as the chosen one.
    pub is_as_likely: bool,
}

/// A mapping that a file hints at, such as one with more parts of the key.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Suspicion {
    /// The whole mapping, with the entries of the user.
    pub mapping: Mapping,
    /// The option that selects it.
    pub option: String,
    /// The option that rules it out.
    pub denial: String,
    /// Whether it combines several others, which come before it.
    pub is_compound: bool,
    /// Whether it is so likely that a history is not valid unless it is also valid with this mapping.
    pub is_likely: bool,
    /// Whether it only leaves out what is in doubt, so that the anomalies that remain with it are the ones to
    /// show.
    pub is_cautious: bool,
}

type Visit<'v> = &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>;

impl Reader {
    /// Returns a reader that streams a file of this format.
    pub fn new(format: Format, options: Options) -> Reader {
        Reader { format, is_table: false, options, mapping: None, model: None, max_bytes: usize::MAX }
    }

    /// Whether the format consists of records, to which a mapping applies.
    pub fn has_records(&self) -> bool {
        matches!(self.format, Format::Edn | Format::Json | Format::Log)
    }

    /// Reads a history. `visit` receives each event with its line number.
    ///
    /// # Errors
    /// Those of [`scan`](super::scan); also if the meaning of the records is unclear, with the entries that a
    /// mapping needs.
    pub fn scan(
        &self,
        mut source: impl BufRead,
        mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> Result<Interpreted, ReadError> {
        self.read_on_one_core(&mut source, &mut visit)
    }

    /// Reads a history like [`Reader::scan`], but parses it on several cores.
    ///
    /// # Errors
    /// Those of [`Reader::scan`].
    pub fn scan_parallel(
        &self,
        mut source: impl BufRead + Send,
        mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> Result<Interpreted, ReadError> {
        self.read_on_all_cores(&mut source, &mut visit)
    }

    // These two are not generic, so that the parsers are compiled and optimised once, and not for each source
    // of each caller.
    fn read_on_one_core(&self, source: &mut dyn BufRead, visit: Visit<'_>) -> Result<Interpreted, ReadError> {
        self.read(Sequential(source), visit)
    }

    fn read_on_all_cores(
        &self,
        source: &mut (dyn BufRead + Send),
        visit: Visit<'_>,
    ) -> Result<Interpreted, ReadError> {
        self.read(Parallel::new(source), visit)
    }

    pub(super) fn read(
        &self,
        mut source: impl PieceSource,
        visit: Visit<'_>,
    ) -> Result<Interpreted, ReadError> {
        let scanned = match self.format {
            Format::Edn | Format::Json | Format::Log => return self.read_records(source, visit),
            Format::Jsonl => Scanned { torn: jsonl::scan_pieces(source, visit)?, ..Scanned::default() },
            Format::Compact => super::compact(source.reader(), visit)?,
            Format::Dbcop => dbcop::scan(source.reader(), visit)?,
            Format::Plume => plume::scan(source, visit)?,
            Format::Awdit => awdit::scan(source, visit)?,
        };
        Ok(Interpreted { scanned, ..Interpreted::default() })
    }

    fn read_records(&self, mut source: impl PieceSource, visit: Visit<'_>) -> Result<Interpreted, ReadError> {
        if self.mapping.is_none() && !self.is_table {
            let mut converter = RecordConverter::new(self, visit);
            let torn = self.each_record(source, |line, tape| converter.read(line, tape))?;
            return converter.finish(torn);
        }
        let mapping = self.mapping.clone().unwrap_or_default();
        let mut sheet = mapped::Sheet::new(self, &mapping);
        let layout = if self.is_table {
            table::each(source.reader(), &mapping.names(), &mut sheet)?
        } else {
            let torn = self.each_record(source, |line, tape| sheet.add(line, tape))?;
            table::Layout { torn, ..table::Layout::default() }
        };
        mapped::convert(sheet, &layout, &mapping, RecordConverter::new(self, visit))
    }

    fn each_record(
        &self,
        source: impl PieceSource,
        mut receive: impl FnMut(usize, &Tape) -> Result<(), ReadError>,
    ) -> Result<Option<Torn>, ReadError> {
        match self.format {
            Format::Log => log::each(source, &self.options, &mut receive),
            _ => records::each(source, self.syntax(), receive),
        }
    }

    pub(super) fn syntax(&self) -> Syntax {
        if self.format == Format::Json || self.is_table { Syntax::Json } else { Syntax::Edn }
    }
}
