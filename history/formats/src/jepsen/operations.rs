//! Pairs invocations and completions by process, and adds the events that the file implies.
//!
//! The implied events are the write of each register's initial value, the start of the final phase, the
//! timestamps of transactions, and the rebalances of consumers.
//!
//! After a call of unknown outcome, a process must make no further call. If the file continues with the same
//! process, the client gets a new process number. It still holds its locks, so this module tracks under which
//! number each lock was acquired.

use super::calls::Request;
use super::completions::{DeferredEvent, placeholders, without};
use super::reasons;
use super::record::{Record, RecordType, is_true};
use super::{Acquisitions, Pending, RecordConverter};
use crate::numbering::SourceRecord;
use crate::processes::INITIATOR;
use crate::syntax::lexer::Tape;
use crate::{ReadError, forms};
use history::{
    Call, Event, FailReason, Key, Malformed, Mop, MopResult, NodeId, Outcome, Phase, ProcessId, Reply,
    TimedEvent, UnknownReason,
};

impl RecordConverter<'_> {
    /// Adds the invocation that a record describes.
    pub(crate) fn invoke(
        &mut self,
        line: usize,
        process: u32,
        tape: &Tape,
        record: &Record,
    ) -> Result<(), ReadError> {
        if let Some(Pending { line: since, .. }) = self.open.get(&process) {
            let why = format!(
                "{} makes a call while its call of line {since} is open: complete that one first, with the type info \
                 if its outcome is unknown",
                self.process_name(process)
            );
            return Err(self.malformed(line, why));
        }
        let request = self.calls.request(tape, record).map_err(ReadError::garbled_at(line))?;
        let seeks = is_true(tape, record.seek_to_beginning);
        self.open.insert(process, Pending { line, time: self.time, request: request.clone(), seeks });
        if request == Request::Ignored {
            let f = record.function(tape);
            *self.ignored.entry(String::from_utf8_lossy(f).into_owned()).or_default() += 1;
        }
        if request == Request::Rows {
            self.begin_rows(process);
        }
        let Request::Call(invocation) = request else { return Ok(()) };
        self.note_call(invocation.call.kind(), tape, record);
        if let Call::Add { value, .. } = invocation.call
            && record.function(tape) == b"publish"
        {
            self.stream.publish(process, value);
        }
        let is_abbreviated = self.is_abbreviated(record) && record.kind(tape) == Ok(RecordType::Ok);
        let call = match &invocation.call {
            Call::Txn { mops } if is_abbreviated => {
                match self.calls.reply(&invocation, tape, record).map_err(ReadError::garbled_at(line))? {
                    Reply::Txn(results) => {
                        Call::Txn { mops: without(mops.clone(), &placeholders(mops, &results)) }
                    }
                    _ => invocation.call,
                }
            }
            _ => invocation.call,
        };
        self.phase(line, record.is_final(tape))?;
        self.initialise(line, &call)?;
        self.add_event(line, Event::Invoke { process: ProcessId(process), node: NodeId(0), call })
    }

    /// Adds the completion that a record describes.
    pub(crate) fn complete(
        &mut self,
        line: usize,
        process: u32,
        kind: RecordType,
        tape: &Tape,
        record: &Record,
    ) -> Result<(), ReadError> {
        let Some(Pending { request, time, seeks, .. }) = self.open.remove(&process) else {
            let why = format!(
                "{} completes a call that it never made, or completed already",
                self.process_name(process)
            );
            return Err(self.malformed(line, why));
        };
        self.note_completion(line, time, record);
        self.stream.complete(process, kind);
        let invocation = match request {
            Request::Call(invocation) => invocation,
            Request::Fetch => {
                return self.fetch(process, kind, tape, record).map_err(ReadError::garbled_at(line));
            }
            Request::Rows => {
                return self.collect_rows(process, kind, tape, record).map_err(ReadError::garbled_at(line));
            }
            Request::Ignored => return Ok(()),
        };
        if kind == RecordType::Ok && matches!(invocation.call, Call::Acquire { .. } | Call::Release { .. }) {
            self.identify(process, tape, record);
        }

        let mut rebalanced = Vec::new();
        let outcome = match kind {
            RecordType::Fail => {
                let reason = reasons::fail_reason(&invocation.call, &mut self.calls, tape, record);
                self.with_results(Outcome::Fail(reason), &invocation.call, tape, record)
            }
            RecordType::Info | RecordType::Invoke => {
                let reason = reasons::unknown_reason(&mut self.calls, tape, record);
                self.with_results(Outcome::Unknown(reason), &invocation.call, tape, record)
            }
            // A read has no effect, so one of unknown result is equivalent to a failed one.
            RecordType::Ok if self.calls.is_unknown_read(&invocation, tape, record) => {
                Outcome::Fail(FailReason::Other("unknown result".to_owned()))
            }
            RecordType::Ok => {
                let mut reply =
                    self.calls.reply(&invocation, tape, record).map_err(ReadError::garbled_at(line))?;
                if let Some(stamp) = record.stamp(tape) {
                    self.add_event(line, Event::Stamped { process: ProcessId(process), stamp })?;
                }
                match invocation.call {
                    Call::Assign { .. } => reply = self.resume(seeks, tape, record).reply(),
                    Call::Txn { .. } => {
                        rebalanced = self.rebalanced(tape, record).map_err(ReadError::garbled_at(line))?
                    }
                    _ => {}
                }
                if self.is_abbreviated(record)
                    && let (Call::Txn { mops }, Reply::Txn(results)) = (&invocation.call, &mut reply)
                {
                    let places = placeholders(mops, results);
                    self.placeholders += places.len();
                    *results = without(std::mem::take(results), &places);
                }
                Outcome::Ok(reply)
            }
        };

        let outcome = self.attribute(process, &invocation.call, outcome);
        if outcome.is_unknown() {
            self.calls.names.processes.crash(process);
        }
        self.add_event(line, Event::Complete { process: ProcessId(process), outcome })?;
        if rebalanced.is_empty() { Ok(()) } else { self.add_rebalance(line, ProcessId(process), rebalanced) }
    }

    /// Whether a record has neither a function nor an invocation, like those in the tests of Elle.
    fn is_abbreviated(&self, record: &Record) -> bool {
        self.calls.dialect.completions_only && record.f.is_none()
    }

    /// Returns the process number for the next call of a client: `process`, or a new one after a call of
    /// unknown outcome. The client keeps its locks.
    pub(crate) fn next_number(&mut self, process: u32) -> Result<u32, String> {
        let next = self.calls.names.processes.next_number(process)?;
        if next != process
            && let Some(locks) = self.locks.remove(&process)
        {
            self.locks.insert(next, locks);
        }
        Ok(next)
    }

    /// Records the client that the result of a call on a lock names, if it does: `{:client "a"}`. Jepsen's
    /// test of Hazelcast keeps a client, with its locks, after a call of unknown outcome, and only this name
    /// shows that.
    fn identify(&mut self, process: u32, tape: &Tape, record: &Record) {
        let Some(value) = record.value else { return };
        let result = tape.pair(value).map_or(value, |(_, result)| result);
        if let Some(Ok(client)) = tape.field(result, b"client").map(|client| forms::name(tape, client)) {
            self.calls.names.processes.identify(process, &client);
        }
    }

    /// Returns the outcome of a call, given what its client observed. They are equal unless the client
    /// continues after a call of unknown outcome and releases a lock that it acquired before. Then the
    /// outcome of the release is unknown, and its reason names the process that acquired the lock.
    fn attribute(&mut self, process: u32, call: &Call, outcome: Outcome) -> Outcome {
        match call {
            Call::Acquire { key, .. } if outcome.is_ok() => {
                let held = self.locks.entry(process).or_default().entry(*key).or_default();
                match held.last_mut() {
                    Some(last) if last.process == process => last.times += 1,
                    _ => held.push(Acquisitions { process, times: 1 }),
                }
                outcome
            }
            Call::Release { key } if !outcome.is_fail() => match self.release(process, *key) {
                Some(owner) if owner != process => {
                    Outcome::Unknown(UnknownReason::AcquiredAs(ProcessId(owner)))
                }
                None if outcome.is_ok() && self.calls.names.processes.continues(process) => {
                    let why = "the lock may have been acquired by a call of unknown outcome";
                    Outcome::Unknown(UnknownReason::Other(why.to_owned()))
                }
                _ => outcome,
            },
            _ => outcome,
        }
    }

    /// Records that a client released a lock. Returns the process number under which it had acquired the lock
    /// last; `None` if it is not known to hold it.
    fn release(&mut self, process: u32, key: Key) -> Option<u32> {
        let locks = self.locks.get_mut(&process)?;
        let held = locks.get_mut(&key)?;
        let last = held.last_mut()?;
        let owner = last.process;
        last.times -= 1;
        if last.times == 0 {
            held.pop();
        }
        if held.is_empty() {
            locks.remove(&key);
        }
        Some(owner)
    }

    /// Completes the releases that are open at the end of the file and concern a lock that the client
    /// acquired under an earlier process number: only the completion can name that number.
    pub(crate) fn end_releases(&mut self) -> Result<(), ReadError> {
        let mut open = Vec::new();
        for (process, Pending { line, request, .. }) in &self.open {
            if let Request::Call(invocation) = request
                && matches!(invocation.call, Call::Release { .. })
            {
                open.push((*process, *line, invocation.call.clone()));
            }
        }
        open.sort_unstable_by_key(|(process, ..)| *process);

        for (process, line, call) in open {
            let unfinished = Outcome::Unknown(UnknownReason::Unfinished);
            let outcome = self.attribute(process, &call, unfinished.clone());
            if outcome != unfinished {
                let event = Event::Complete { process: ProcessId(process), outcome };
                self.add_event_of(line, self.numbering.source_record(), event)?;
            }
        }
        Ok(())
    }

    /// Collects the messages of a stream that a consumer fetched.
    fn fetch(&mut self, process: u32, kind: RecordType, tape: &Tape, record: &Record) -> Result<(), String> {
        let is_batch = record.function(tape) == b"fetch";
        let messages = match (kind, record.value) {
            (RecordType::Ok, Some(value)) if is_batch => self.calls.values(tape, value)?,
            (RecordType::Ok, Some(value)) => vec![self.calls.element(tape, value)?],
            _ => Vec::new(),
        };
        self.stream.fetched(process, messages);
        Ok(())
    }

    /// Adds a phase event before the first final read, which runs after all changes: checkers use the phase.
    fn phase(&mut self, line: usize, is_final: bool) -> Result<(), ReadError> {
        if self.is_final == is_final || self.calls.dialect.completions_only {
            return Ok(());
        }
        self.is_final = is_final;
        let phase = if is_final { Phase::Final } else { Phase::Main };
        self.add_event(line, Event::Phase(phase))
    }

    /// Writes the initial value of each register before its first operation.
    fn initialise(&mut self, line: usize, call: &Call) -> Result<(), ReadError> {
        if self.options.initial.is_none() && !self.calls.dialect.deletes {
            return Ok(());
        }
        let keys: Vec<Key> = match call {
            Call::Read { key } | Call::Write { key, .. } | Call::Cas { key, .. } => vec![*key],
            Call::Txn { .. } if self.calls.dialect.lists => return Ok(()),
            Call::Txn { mops } => mops
                .iter()
                .filter_map(|mop| match mop {
                    Mop::Read { key } | Mop::Write { key, .. } => Some(*key),
                    _ => None,
                })
                .collect(),
            _ => return Ok(()),
        };
        for key in keys {
            if !self.initialised.insert(key) {
                continue;
            }
            let value = match self.options.initial {
                Some(initial) => self.calls.names.initial_value(initial),
                None => self.calls.absent(),
            };
            let value = value.map_err(|why| ReadError::Garbled { line, why })?;
            let (call, reply) = match call {
                Call::Txn { .. } => {
                    let mops = vec![Mop::Write { key, value }];
                    (Call::Txn { mops }, Reply::Txn(vec![MopResult::Done]))
                }
                _ => (Call::Write { key, value }, Reply::Done),
            };
            self.add_operation(line, INITIATOR, call, reply)?;
        }
        Ok(())
    }

    /// Adds an operation without a record in the file.
    pub(crate) fn add_operation(
        &mut self,
        line: usize,
        process: ProcessId,
        call: Call,
        reply: Reply,
    ) -> Result<(), ReadError> {
        let source_record = self.numbering.source_record();
        self.add_event_of(line, source_record, Event::Invoke { process, node: NodeId(0), call })?;
        self.add_event_of(line, source_record, Event::Complete { process, outcome: Outcome::Ok(reply) })
    }

    pub(super) fn add_event(&mut self, line: usize, event: Event) -> Result<(), ReadError> {
        let source_record = self.numbering.source_record();
        if self.calls.dialect.completions_only {
            self.deferred.push(DeferredEvent { line, source_record, time: self.last, event });
            return Ok(());
        }
        self.add_event_of(line, source_record, event)
    }

    /// Adds an event, which gets its label from `source_record`.
    pub(crate) fn add_event_of(
        &mut self,
        line: usize,
        source_record: Option<SourceRecord>,
        event: Event,
    ) -> Result<(), ReadError> {
        self.events += 1;
        self.numbering.event(source_record);
        // While events are deferred, those that the reader adds come before all of them.
        let time = self.deferred.first().map_or(self.last, |first| first.time);
        (self.visit)(line, TimedEvent { time, event })
    }

    /// Returns the name of a process in the file.
    fn process_name(&self, process: u32) -> String {
        let name = self.calls.names.processes.name(ProcessId(process));
        name.map_or_else(|| ProcessId(process).to_string(), |name| format!("process {name}"))
    }

    fn malformed(&self, line: usize, why: String) -> ReadError {
        ReadError::Malformed { line, source: Malformed { index: self.events, why } }
    }
}
