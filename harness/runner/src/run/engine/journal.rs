//! Stores and counts the events of a run.

use super::large_results::LargeResults;
use crate::check::tally::Tally;
use cluster::HarnessError;
use history::jsonl::Writer;
use history::{Event, History, Time};
use std::io::Write;

/// Where the events of a run go: into a file, or into a history in memory.
pub trait EventStore {
    /// Adds an event, perhaps only to a buffer.
    fn store(&mut self, now: Time, event: Event) -> Result<(), HarnessError>;

    /// Passes all buffered events to the operating system.
    fn flush(&mut self) -> Result<(), HarnessError>;

    /// Returns the index that the next event gets.
    fn next_index(&self) -> u64;
}

impl<W: Write> EventStore for Writer<W> {
    fn store(&mut self, now: Time, event: Event) -> Result<(), HarnessError> {
        self.add(now, event).map_err(history_write_error)?;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), HarnessError> {
        self.commit().map_err(history_write_error)
    }

    fn next_index(&self) -> u64 {
        self.written()
    }
}

impl EventStore for History {
    fn store(&mut self, now: Time, event: Event) -> Result<(), HarnessError> {
        // As in a file, no two events have the same time.
        let time = match self.entries().last() {
            Some(last) => now.max(Time(last.time.0 + 1)),
            None => now,
        };
        self.push(time, event).map_err(|error| HarnessError::new("record an event", error))
    }

    fn flush(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }

    fn next_index(&self) -> u64 {
        self.entries().len() as u64
    }
}

/// The history of a run while it is recorded.
pub struct Journal<'r> {
    pub events: &'r mut dyn EventStore,
    pub tally: Tally,
    pub large_results: LargeResults,
}

impl<'r> Journal<'r> {
    pub fn new(events: &'r mut dyn EventStore) -> Journal<'r> {
        Journal { events, tally: Tally::default(), large_results: LargeResults::default() }
    }

    pub fn add(&mut self, now: Time, event: Event) -> Result<(), HarnessError> {
        self.tally.count(&event);
        self.events.store(now, event)
    }
}

pub fn history_write_error(error: std::io::Error) -> HarnessError {
    let error = HarnessError::new("write the history to the run directory", error);
    let kept = "The events recorded so far are kept; check them with `tribunal check`.";
    let advice = error.advice.as_ref().map_or_else(|| kept.to_owned(), |remedy| format!("{kept} {remedy}"));
    error.advise(advice)
}
