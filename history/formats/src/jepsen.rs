//! Reads Jepsen operations: records of type, process, function and value.
//!
//! Operations have the meaning that they have in Jepsen, Knossos and Elle: `:invoke`, then `:ok`, `:fail` or
//! `:info`. Operations of the nemesis are left out. The order of the records is the order of events. Their
//! times are displayed, and are adjusted so that they never run backwards. What contradicts this reading is
//! noted in [`Doubts`].
//!
//! [`RecordConverter`] turns the records into events. It buffers the first records until a survey of them
//! shows the dialect: what the functions and values of this file mean (`dialect.rs`). After that, each record
//! is converted as it arrives. Events that depend on the whole file are added at its end.

pub(crate) mod calls;
pub(crate) mod completions;
pub(crate) mod dialect;
pub(crate) mod doubts;
mod logs;
pub(crate) mod operations;
pub(crate) mod order;
pub(crate) mod reasons;
pub(crate) mod record;
pub(crate) mod replies;
pub(crate) mod rows;
pub(crate) mod stream;
#[cfg(test)]
pub(crate) mod tests;

use super::numbering::{LabelUnit, Numbering, RecordLabels};
use super::syntax::lexer::Tape;
use super::{Interpreted, Options, ReadError, Reader, Scanned, forms};
use calls::{CallParser, Request};
use completions::DeferredEvent;
use dialect::{Dialect, Survey};
use doubts::Doubts;
use history::jsonl::Torn;
use history::{CallKind, Key, Time, TimedEvent};
use order::IndexOrder;
use record::{Record, RecordType, SourceProcess, natural};
use rows::Rows;
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::BTreeMap;
use stream::Stream;

/// The maximum number of records that are buffered until the dialect is known.
const MAX_RECORDS: usize = 10_000;
/// The maximum length of these records, in bytes.
const MAX_BUFFERED: usize = 64 << 20;

/// The open call of a process.
pub(super) struct Pending {
    /// The line of the invocation.
    pub line: usize,
    /// The `:time` of the invocation.
    pub time: Option<i64>,
    pub request: Request,
    /// Whether the invocation has `:seek-to-beginning? true`.
    pub seeks: bool,
}

/// How often a client has acquired a lock under one of its process numbers, and not released it since.
pub(super) struct Acquisitions {
    pub process: u32,
    pub times: u32,
}

/// Converts records into events.
pub(super) struct RecordConverter<'v> {
    pub(super) options: Options,
    /// Converts the values of records into calls and replies.
    pub(super) calls: CallParser,
    survey: Survey,
    /// Whether the records come from a mapping, which has ordered them and has shown all of them to the
    /// survey.
    is_mapped: bool,
    /// Whether Tribunal wrote the file, which then has its phases and faults as operations `:event` of the
    /// nemesis.
    is_exported: bool,
    /// Whether the survey has enough evidence.
    is_settled: bool,
    /// A bit for each kind of call that was seen.
    call_kinds: u64,
    doubts: Doubts,
    /// The `:time` of the current record.
    pub(super) time: Option<i64>,
    /// The time of the first operation of a log.
    first_logged: Option<i64>,
    /// Whether a record is marked with `:final?`.
    has_final_reads: bool,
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
    /// The number of records of the nemesis.
    skipped: u64,
    /// The events of a file without invocations, which are ordered at its end.
    pub(super) deferred: Vec<DeferredEvent>,
    /// The number of reads in such a file whose nil may not be a result.
    pub(super) placeholders: usize,
    /// The number of failed or unknown transactions on logs whose results cannot be read, and the reason for
    /// the first.
    unread_results: Option<(usize, String)>,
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
        reader: &Reader,
        visit: &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> RecordConverter<'v> {
        let options = reader.options;
        RecordConverter {
            options,
            calls: CallParser::new(reader.syntax(), options.nil_is_unknown),
            survey: Survey::for_model(reader.model.as_deref()),
            is_mapped: false,
            is_exported: false,
            is_settled: false,
            call_kinds: 0,
            doubts: Doubts::default(),
            time: None,
            first_logged: None,
            has_final_reads: false,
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
            deferred: Vec::new(),
            placeholders: 0,
            unread_results: None,
            stream: Stream::default(),
            rows: Rows::default(),
            ignored: BTreeMap::new(),
            visit,
        }
    }

    /// Adds what a record shows about the dialect.
    pub fn survey(&mut self, tape: &Tape) {
        let record = Record::of(tape);
        match (record.kind(tape), record.source_process(tape)) {
            (Err(_), _) | (_, Ok(SourceProcess::Nemesis)) => {}
            (Ok(kind), _) => self.survey.add(tape, &record, kind),
        }
    }

    /// Prepares for the records of a mapping, all of which were passed to [`RecordConverter::survey`]. The
    /// `:index` of each is its label, which counts `unit`.
    pub fn begin_mapped(&mut self, unit: LabelUnit) -> Result<(), ReadError> {
        self.is_mapped = true;
        self.numbering = Numbering::given(unit);
        self.infer_dialect()
    }

    /// Reads the next record, which begins at this line. The first records are buffered until the dialect is
    /// known.
    pub fn read(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        if self.buffered.is_some() {
            self.survey(tape);
        }
        let Some(buffered) = &mut self.buffered else { return self.record(line, tape) };
        buffered.push((line, tape.bytes().to_vec()));
        self.buffered_bytes += tape.bytes().len();
        let enough =
            buffered.len() >= MAX_RECORDS || self.buffered_bytes >= MAX_BUFFERED || self.survey.is_enough();
        if enough { self.infer_dialect() } else { Ok(()) }
    }

    /// Passes the events that are still buffered to `visit`, and returns the names, labels and warnings of
    /// the file. `torn` is the incomplete last record, if there is one.
    pub fn finish(mut self, torn: Option<Torn>) -> Result<Interpreted, ReadError> {
        self.infer_dialect()?;
        self.end_releases()?;
        self.add_deferred()?;
        self.add_rows()?;
        let skipped = if torn.is_none() { self.add_fetched()? } else { None };

        let mut warnings = self.warnings();
        warnings.extend(skipped);
        let doubts = self.doubts.finish(&self.survey, self.dialect() != self.calls.dialect);
        let needs_mapping = !doubts.is_empty() || self.doubts.has_leases;
        warnings.extend(doubts);
        warnings.extend(self.doubts.unread_warning());

        let names = self.calls.names;
        let labels = self.numbering.finish();
        let scanned = Scanned { torn, names, skipped: self.skipped, labels, warnings };
        Ok(Interpreted {
            scanned,
            needs_mapping,
            has_unread_fields: self.doubts.calls_have_others,
            has_final_reads: self.has_final_reads,
            has_only_completions: self.calls.dialect.completions_only,
            ..Interpreted::default()
        })
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.order.is_per_process() {
            warnings.push(IndexOrder::PER_PROCESS.to_owned());
        }
        if self.calls.dialect.completions_only {
            let why = "the file has completions without invocations, so each call may have begun as early as the last one of \
                       its process ended";
            warnings.push(why.to_owned());
        }
        if self.placeholders > 0 {
            warnings.push(format!(
                "not checked: {} reads of nil before a write of their key, which records without :f may have copied from \
                 the call; if nil is their result, add :f :txn to the records",
                self.placeholders
            ));
        }
        if let Some((count, why)) = &self.unread_results {
            warnings.push(format!(
                "not checked: the results of {count} transactions that did not succeed: {why}"
            ));
        }
        if self.calls.increments_return_sums {
            warnings.push(
                "increments complete with another number than their amount: it counts as the new sum"
                    .to_owned(),
            );
        }
        if self.calls.dialect.rows {
            let why = "the file does not show when rows were added: they count as added in the order of their values, and \
                       their timestamps are numbered from 1";
            warnings.push(why.to_owned());
        }
        if self.calls.dialect.versioned {
            warnings.push("the values of registers are checked, their versions are not".to_owned());
        }
        if self.calls.names.has_lost_types() {
            let why = "a result is a string where an integer was written, or the reverse: they count as different \
                       values (if the client changed the type, add --map digits=numbers)";
            warnings.push(why.to_owned());
        }
        if !self.ignored.is_empty() {
            let ignored = self.ignored.iter().map(|(f, count)| format!("{count} :{f}")).collect::<Vec<_>>();
            warnings.push(format!("left out: operations that concern no object: {}", ignored.join(", ")));
        }
        warnings
    }

    /// Returns the dialect that the records so far suggest.
    fn dialect(&self) -> Dialect {
        let dialect = self.survey.dialect();
        // With `--initial 0`, a register that holds 0 was written.
        Dialect { zero_is_initial: dialect.zero_is_initial && self.options.initial.is_none(), ..dialect }
    }

    fn infer_dialect(&mut self) -> Result<(), ReadError> {
        let Some(buffered) = self.buffered.take() else { return Ok(()) };
        self.calls.dialect = self.dialect();
        let mut tape = Tape::default();
        for (line, text) in buffered {
            tape.parse_form(&text, self.calls.syntax).map_err(|why| ReadError::Garbled { line, why })?;
            self.record(line, &tape)?;
        }
        Ok(())
    }

    fn record(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        self.events_of(line, tape).map_err(|error| self.numbering.locate(error))
    }

    /// Converts one record, and passes its events to `visit`.
    fn events_of(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        let record = Record::of(tape);
        self.numbering.record(RecordLabels { index: natural(tape, record.index), line: line as u64 });
        let kind = record.kind(tape).map_err(ReadError::garbled_at(line))?;
        let actor = match record.source_process(tape) {
            Err(_) if self.calls.dialect.anonymous => SourceProcess::Integer(0),
            actor => actor.map_err(ReadError::garbled_at(line))?,
        };

        self.time = record.time.and_then(|time| forms::integer(tape, time));
        if let Some(time) = self.time.or_else(|| self.since_first_line(record.logged_time(tape)?)) {
            self.last = self.last.max(Time(time.max(0) as u64));
        }
        if let Some(index) = record.index.and_then(|index| forms::integer(tape, index))
            && !self.is_mapped
        {
            self.order.check(index, &actor).map_err(ReadError::garbled_at(line))?;
        }

        let processes = &mut self.calls.names.processes;
        let process = match actor {
            SourceProcess::Nemesis => {
                self.is_exported |= record.function(tape) == b"event";
                self.skipped += 1;
                return Ok(());
            }
            SourceProcess::Integer(process) => processes.integer(process),
            SourceProcess::Name(name) => processes.named(&name),
        };
        let mut process = process.map_err(ReadError::garbled_at(line))?;
        // A client that continues after an unknown outcome gets a new process number.
        if kind == RecordType::Invoke || self.calls.dialect.completions_only {
            process = self.next_number(process).map_err(ReadError::garbled_at(line))?;
        }

        self.has_final_reads |= record.is_final(tape);
        if !self.is_mapped {
            self.look_for_doubts(line, kind, tape, &record);
        }
        match kind {
            RecordType::Invoke => self.invoke(line, process, tape, &record),
            _ if self.calls.dialect.completions_only => {
                self.invoke(line, process, tape, &record)?;
                self.complete(line, process, kind, tape, &record)?;
                // Without a process, nothing orders the next call after this one.
                if self.calls.dialect.anonymous {
                    self.calls.names.processes.crash(process);
                }
                Ok(())
            }
            _ => self.complete(line, process, kind, tape, &record),
        }
    }

    /// Returns the time of a line of a log, counted from its first operation.
    fn since_first_line(&mut self, time: i64) -> Option<i64> {
        time.checked_sub(*self.first_logged.get_or_insert(time))
    }

    /// Notes what contradicts the reading that the first records suggested. Most records cost only a few
    /// comparisons.
    fn look_for_doubts(&mut self, line: usize, kind: RecordType, tape: &Tape, record: &Record) {
        if !self.is_settled {
            self.survey.add(tape, record, kind);
            self.is_settled = self.survey.is_enough();
        }
        if record.has_others {
            self.doubts.fields(tape, record, kind);
        }
        self.doubts.value(tape, record, kind);
        if record.key.is_some() && kind == RecordType::Invoke {
            self.doubts.keyed_call(tape, record);
        }
        match (self.time, record.time, kind) {
            (Some(time), _, RecordType::Invoke) => {
                self.doubts.times.invocation(line, time as i128, self.is_order_stated(record));
            }
            (None, Some(time), _) => self.doubts.unread_time(tape, time),
            _ => {}
        }
    }

    /// Adds an invocation to the survey if its kind of call is new: only that can change a settled dialect.
    pub(super) fn note_call(&mut self, kind: CallKind, tape: &Tape, record: &Record) {
        let bit = 1 << kind as u32;
        if self.call_kinds & bit == 0 && !self.is_mapped && !self.calls.dialect.completions_only {
            self.call_kinds |= bit;
            self.survey.add(tape, record, RecordType::Invoke);
        }
    }

    /// Compares the times of an operation with the order of the file. `start` is the time of its invocation.
    pub(super) fn note_completion(&mut self, line: usize, start: Option<i64>, record: &Record) {
        if !self.is_mapped
            && let (Some(start), Some(end)) = (start, self.time)
        {
            self.doubts.times.completion(line, start as i128, end as i128, self.is_order_stated(record));
        }
    }

    fn is_order_stated(&self, record: &Record) -> bool {
        record.index.is_some() && !self.order.is_per_process()
    }
}
