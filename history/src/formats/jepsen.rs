//! Reads Jepsen operations: records of type, process, function and value.
//!
//! Operations have the meaning that they have in Jepsen, Knossos and Elle: `:invoke`, then `:ok`, `:fail` or `:info`.
//! Operations of the nemesis are left out. The order of the records is the order of events. Their times are only
//! displayed, and are adjusted so that they never run backwards.

use super::calls::{CallParser, Request};
use super::dialect::Survey;
use super::lexer::{Syntax, Tape};
use super::numbering::{Numbering, RecordLabels, SourceRecord, in_record};
use super::order::IndexOrder;
use super::record::{Record, RecordType, SourceProcess, natural};
use super::records::{FileEnd, Piece, Records};
use super::rows::Rows;
use super::stream::Stream;
use super::{Options, ReadError, Scanned, forms};
use crate::jsonl::Torn;
use crate::pieces::PieceSource;
use crate::{Event, Key, Time, TimedEvent};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::BTreeMap;

/// The maximum number of records that are buffered until the dialect is known.
const MAX_RECORDS: usize = 10_000;
/// The maximum length of these records, in bytes.
const MAX_BUFFERED: usize = 64 << 20;

/// Reads a file of Jepsen operations. `visit` receives each event with the line on which its record begins.
pub(super) fn records(
    source: impl PieceSource,
    syntax: Syntax,
    options: &Options,
    visit: &mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    let parse = |(): &mut (), text| Piece::parse(text, syntax);
    source.parse(false, parse, |pieces| {
        let mut records = Records::new(pieces, syntax);
        let mut jepsen = RecordConverter::new(syntax, *options, visit);
        // The number of records, and the line of the last one.
        let (mut count, mut last) = (0, 0);
        let end = loop {
            let next = records.next().map_err(|error| match error {
                ReadError::Garbled { line, .. } if line == last => in_record(count, error),
                error => error,
            });
            match next? {
                Ok((line, tape)) => {
                    jepsen.read(line, tape)?;
                    last = line;
                }
                Err(end) => break end,
            }
            count += 1;
        };
        match end {
            FileEnd::Whole if count == 0 => {
                Err(ReadError::Alien { found: "the file has no records".to_owned() })
            }
            FileEnd::Whole => jepsen.finish(None),
            FileEnd::Torn { line, bytes } => jepsen.finish(Some(Torn { line, bytes })),
        }
    })
}

/// The open call of a process.
pub(super) struct Pending {
    /// The line of the invocation.
    pub line: usize,
    pub request: Request,
}

/// How often a client has acquired a lock under one of its process numbers, and not released it since.
pub(super) struct Acquisitions {
    pub process: u32,
    pub times: u32,
}

/// A completion that is placed at the end of the history because its real order is unknown.
pub(super) struct DeferredCompletion {
    /// The line of the completion.
    pub line: usize,
    /// The record of the completion, which gives the event its label.
    pub source_record: Option<SourceRecord>,
    pub event: Event,
}

/// Converts records into events.
pub(super) struct RecordConverter<'v> {
    syntax: Syntax,
    pub(super) options: Options,
    /// Converts the values of records into calls and replies.
    pub(super) calls: CallParser,
    survey: Survey,
    /// The buffered records, each with its line; `None` once the dialect is known.
    buffered: Option<Vec<(usize, Vec<u8>)>>,
    buffered_bytes: usize,
    /// The open call of each process, by process number.
    pub(super) open: FxHashMap<u32, Pending>,
    /// The registers to which the initial value that the user set was already written.
    pub(super) initialised: FxHashSet<Key>,
    /// The locks that each client holds, by its present process number. The last acquisitions come last.
    pub(super) locks: FxHashMap<u32, BTreeMap<Key, Vec<Acquisitions>>>,
    /// The latest time of a record so far; the next event gets this time.
    pub(super) last: Time,
    /// Whether the final phase of the test has begun.
    pub(super) is_final: bool,
    order: IndexOrder,
    /// The number of events that were passed to `visit`.
    pub(super) events: usize,
    /// Collects the label of each event: its number in the file.
    pub(super) numbering: Numbering,
    skipped: u64,
    /// The completions to add at the end of the history.
    pub(super) late: Vec<DeferredCompletion>,
    /// The messages that clients published to a stream and fetched from it.
    pub(super) stream: Stream,
    /// The rows with timestamps that calls returned, if any.
    pub(super) rows: Rows,
    /// The operations that the history leaves out because they concern no object: their number by function.
    pub(super) ignored: BTreeMap<String, u64>,
    /// Receives each event with its line number.
    pub(super) visit: &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
}

impl<'v> RecordConverter<'v> {
    pub fn new(
        syntax: Syntax,
        options: Options,
        visit: &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> RecordConverter<'v> {
        RecordConverter {
            syntax,
            options,
            calls: CallParser::new(syntax, options.nil_is_unknown),
            survey: Survey::default(),
            buffered: Some(Vec::new()),
            buffered_bytes: 0,
            open: FxHashMap::default(),
            initialised: FxHashSet::default(),
            locks: FxHashMap::default(),
            last: Time(0),
            is_final: false,
            order: IndexOrder::default(),
            events: 0,
            numbering: Numbering::new(),
            skipped: 0,
            late: Vec::new(),
            stream: Stream::default(),
            rows: Rows::default(),
            ignored: BTreeMap::new(),
            visit,
        }
    }

    /// Reads the next record, which begins at this line. The first records are buffered until the dialect is known.
    pub fn read(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        let Some(buffered) = &mut self.buffered else { return self.record(line, tape) };
        let record = Record::of(tape);
        match (record.kind(tape), record.source_process(tape)) {
            (Err(_), _) | (_, Ok(SourceProcess::Nemesis)) => {}
            (Ok(kind), _) => self.survey.add(tape, &record, kind),
        }
        buffered.push((line, tape.bytes().to_vec()));
        self.buffered_bytes += tape.bytes().len();
        let enough =
            buffered.len() >= MAX_RECORDS || self.buffered_bytes >= MAX_BUFFERED || self.survey.is_enough();
        if enough { self.infer_dialect() } else { Ok(()) }
    }

    /// Passes the events that are still buffered to `visit`, and returns the names, labels and warnings of the file.
    /// `torn` is the incomplete last record, if there is one.
    pub fn finish(mut self, torn: Option<Torn>) -> Result<Scanned, ReadError> {
        self.infer_dialect()?;
        self.end_releases()?;
        for DeferredCompletion { line, source_record, event } in std::mem::take(&mut self.late) {
            self.add_event_of(line, source_record, false, event)?;
        }
        self.add_rows()?;
        let skipped = if torn.is_none() { self.add_fetched()? } else { None };
        let warnings = self.warnings().into_iter().chain(skipped).collect();
        let (names, labels) = (self.calls.names, self.numbering.finish());
        Ok(Scanned { torn, names, skipped: self.skipped, labels, warnings })
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.order.is_per_process() {
            let why = "each process counts its own :index, so the order of the records is taken as the order of events";
            warnings.push(why.to_owned());
        }
        if self.calls.dialect.completions_only {
            let why = "the file has completions without invocations, so all operations are treated as concurrent, and a read \
                       of nil as one of unknown result";
            warnings.push(why.to_owned());
        }
        if self.calls.dialect.rows {
            let why = "the file does not show when rows were added: they count as added in the order of their values, and \
                       their timestamps are numbered from 1";
            warnings.push(why.to_owned());
        }
        if self.calls.dialect.versioned {
            warnings.push("the values of registers are checked, their versions are not".to_owned());
        }
        if !self.ignored.is_empty() {
            let ignored = self.ignored.iter().map(|(f, count)| format!("{count} :{f}")).collect::<Vec<_>>();
            warnings.push(format!("left out: operations that concern no object: {}", ignored.join(", ")));
        }
        warnings
    }

    fn infer_dialect(&mut self) -> Result<(), ReadError> {
        let Some(buffered) = self.buffered.take() else { return Ok(()) };
        self.calls.dialect = self.survey.dialect();
        // With `--initial 0`, a register that holds 0 was written.
        self.calls.dialect.zero_is_initial &= self.options.initial.is_none();
        let mut tape = Tape::default();
        for (line, text) in buffered {
            tape.parse_form(&text, self.syntax).map_err(|why| ReadError::Garbled { line, why })?;
            self.record(line, &tape)?;
        }
        Ok(())
    }

    fn record(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        self.events_of(line, tape).map_err(|error| self.numbering.locate(error))
    }

    fn events_of(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        let garbled = |why: String| ReadError::Garbled { line, why };
        let record = Record::of(tape);
        self.numbering.record(RecordLabels { index: natural(tape, record.index), line: line as u64 });
        let kind = record.kind(tape).map_err(garbled)?;
        let actor = match record.source_process(tape) {
            Err(_) if self.calls.dialect.anonymous => SourceProcess::Name("nil".to_owned()),
            actor => actor.map_err(garbled)?,
        };
        if let Some(time) = record.time.and_then(|time| forms::integer(tape, time)) {
            self.last = self.last.max(Time(time.max(0) as u64));
        }
        if let Some(index) = record.index.and_then(|index| forms::integer(tape, index)) {
            self.order.check(index, &actor).map_err(garbled)?;
        }
        let processes = &mut self.calls.names.processes;
        let process = match actor {
            SourceProcess::Nemesis => {
                self.skipped += 1;
                return Ok(());
            }
            SourceProcess::Integer(process) => processes.integer(process),
            SourceProcess::Name(name) => processes.named(&name),
        };
        let process = process.map_err(garbled)?;
        // A client that continues after an unknown outcome gets a new process number.
        let calls = kind == RecordType::Invoke || self.calls.dialect.completions_only;
        let process = if calls { self.next_number(process).map_err(garbled)? } else { process };
        match kind {
            RecordType::Invoke => self.invoke(line, process, tape, &record),
            _ if self.calls.dialect.completions_only => {
                self.invoke(line, process, tape, &record)?;
                self.complete(line, process, kind, tape, &record)?;
                // The next call of this process is concurrent with this one.
                self.calls.names.processes.crash(process);
                Ok(())
            }
            _ => self.complete(line, process, kind, tape, &record),
        }
    }
}
