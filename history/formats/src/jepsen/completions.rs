//! Reads files of transactions that have only completions, as Elle accepts them.
//!
//! A process makes one call at a time. So each call is invoked as early as possible: right after the last
//! completion of its process, or at the beginning of the history.

use super::RecordConverter;
use crate::ReadError;
use crate::numbering::SourceRecord;
use history::{Event, Mop, MopResult, Time};
use rustc_hash::FxHashMap;

/// An event whose place in the history is known only at the end of the file.
pub(crate) struct DeferredEvent {
    pub line: usize,
    /// The record that gives the event its label.
    pub source_record: Option<SourceRecord>,
    /// The time of that record.
    pub time: Time,
    pub event: Event,
}

/// Returns the indexes in `mops` of the reads whose nil may be no result. An invocation has nil in place of
/// each result, and a completion may be a mere copy of it. That is assumed for a read of nil before a write
/// of the same key, as in `[[:r x nil] [:w x 1]]`, unless some read of the transaction returned a value.
pub(super) fn placeholders(mops: &[Mop], results: &[MopResult]) -> Vec<usize> {
    if results.iter().any(|result| matches!(result, MopResult::Value(Some(_)))) {
        return Vec::new();
    }

    let mut places = Vec::new();
    for (at, (mop, result)) in mops.iter().zip(results).enumerate() {
        if let (Mop::Read { key: read }, MopResult::Value(None)) = (mop, result)
            && mops[at..].iter().any(|later| matches!(later, Mop::Write { key, .. } if key == read))
        {
            places.push(at);
        }
    }
    places
}

/// Returns the parts of a transaction without those at these places, which ascend.
pub(super) fn without<T>(parts: Vec<T>, places: &[usize]) -> Vec<T> {
    parts
        .into_iter()
        .enumerate()
        .filter(|(at, _)| places.binary_search(at).is_err())
        .map(|(_, part)| part)
        .collect()
}

impl RecordConverter<'_> {
    /// Adds the deferred events to the history.
    pub(super) fn add_deferred(&mut self) -> Result<(), ReadError> {
        let Some(first) = self.deferred.first() else { return Ok(()) };
        // Each event gets a sort key: a position in the file, from 1, and a time. An invocation takes the key
        // of the previous completion of its process. The sort is stable, so the invocation follows that
        // completion.
        let beginning = (0, first.time);

        let mut completed = FxHashMap::default();
        let mut placed = Vec::with_capacity(self.deferred.len());
        for (at, deferred) in std::mem::take(&mut self.deferred).into_iter().enumerate() {
            let in_file = (at + 1, deferred.time);
            let place = match &deferred.event {
                Event::Invoke { process, .. } => completed.get(process).copied().unwrap_or(beginning),
                Event::Complete { process, .. } => {
                    completed.insert(*process, in_file);
                    in_file
                }
                _ => in_file,
            };
            placed.push((place, deferred));
        }
        placed.sort_by_key(|(place, _)| *place);

        for ((_, time), DeferredEvent { line, source_record, event, .. }) in placed {
            self.last = time;
            self.add_event_of(line, source_record, event)?;
        }
        Ok(())
    }
}
