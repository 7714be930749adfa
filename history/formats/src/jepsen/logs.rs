//! Reads what the completions of Jepsen's `kafka` workload say besides their outcome: the results of
//! transactions that did not succeed, rebalances, and where a consumer continues.
//!
//! In this file, a *log* is a Kafka partition, which the history identifies by a key. A `Tape` holds a parsed
//! record, and a `usize` addresses one of its values by position.

use super::RecordConverter;
use super::calls::ParseResult;
use super::dialect::is_txn;
use super::record::{Record, is_true};
use crate::ReadError;
use crate::syntax::lexer::{Node, Tape};
use history::{Call, Event, Key, Mop, MopResult, NodeId, Outcome, PartialResults, ProcessId, Resume};

impl RecordConverter<'_> {
    /// Returns where a consumer continues after the assignment that a record completes. `seeks` is whether
    /// the invocation requested the beginning.
    pub(super) fn resume(&self, seeks: bool, tape: &Tape, record: &Record) -> Resume {
        // Jepsen's consumers keep their positions, and Tribunal's do not.
        if seeks || is_true(tape, record.seek_to_beginning) {
            Resume::Beginning
        } else if self.is_exported || is_true(tape, record.seek_to_committed) {
            Resume::Committed
        } else {
            Resume::Kept
        }
    }

    /// Returns the logs that a consumer lost or gained during the transaction that a record completes.
    pub(super) fn rebalanced(&mut self, tape: &Tape, record: &Record) -> ParseResult<Vec<Key>> {
        let mut moved = Vec::new();
        let Some(log) = record.rebalance else { return Ok(moved) };
        for (field, keys) in tape.inside(log).flat_map(|event| tape.pairs(event)) {
            if tape.word(field) == Some(b"keys") {
                for key in tape.inside(keys) {
                    moved.push(self.calls.log_key(tape, key)?);
                }
            }
        }
        Ok(moved)
    }

    /// Adds the subscription by which a history shows that these logs moved during the last transaction of a
    /// process.
    pub(super) fn add_rebalance(
        &mut self,
        line: usize,
        process: ProcessId,
        keys: Vec<Key>,
    ) -> Result<(), ReadError> {
        let call = Call::Assign { keys, shared: true };
        self.add_event(line, Event::Invoke { process, node: NodeId(0), call })?;
        self.add_event(line, Event::Complete { process, outcome: Outcome::Ok(Resume::Rebalanced.reply()) })
    }

    /// Adds the offsets and messages in a record to the outcome of a transaction on logs that did not
    /// succeed.
    pub(super) fn with_results(
        &mut self,
        outcome: Outcome,
        call: &Call,
        tape: &Tape,
        record: &Record,
    ) -> Outcome {
        let (Call::Txn { mops }, Some(value)) = (call, record.value) else { return outcome };
        if !mops.iter().any(|mop| matches!(mop, Mop::Send { .. } | Mop::Poll)) {
            return outcome;
        }

        match (self.first_results(mops, tape, value), self.rebalanced(tape, record)) {
            (Ok(results), Ok(rebalanced))
                if results
                    .iter()
                    .any(|result| matches!(result, MopResult::Offset(Some(_)) | MopResult::Messages(_))) =>
            {
                return outcome.with_partial_results(PartialResults { results, rebalanced });
            }
            (Ok(_), Ok(_)) => {}
            (Err(why), _) | (_, Err(why)) => {
                let (count, _) = self.unread_results.get_or_insert((0, why));
                *count += 1;
            }
        }
        outcome
    }

    /// Returns the results of as many micro-operations as the value has. Clients may also put the error
    /// there.
    fn first_results(&mut self, mops: &[Mop], tape: &Tape, value: usize) -> ParseResult<Vec<MopResult>> {
        let value = self.calls.enter_txn(tape, value)?;
        if !is_txn(tape, value) {
            return Ok(Vec::new());
        }

        let mut results = Vec::new();
        for (mop, at) in mops.iter().zip(tape.inside(value)) {
            if self.calls.mop(tape, at)? != *mop {
                return Err("the completion names other micro-operations than the invocation".to_owned());
            }
            results.push(match (mop, tape.inside(at).nth(1)) {
                (Mop::Send { .. }, _) => self.calls.result(mop, tape, tape.inside(at).nth(2))?,
                (Mop::Poll, Some(place)) if tape.node(place) != Node::Nil => {
                    self.calls.result(mop, tape, Some(place))?
                }
                _ => MopResult::Done,
            });
        }
        Ok(results)
    }
}
