//! Iterates over the events of a history file. Checking needs several such passes.
//!
//! Most files are streamed anew for each pass. The exception is a file that needs a *mapping*, which says how
//! its fields become events. Such a file must be loaded as a whole before its first event is known. The
//! events are smaller than the file, so they are kept in memory, and the file is read only once.

use crate::check::read_ahead;
use crate::check::read_history::{Cores, Timed, Unread, open, scan_until};
use crate::store::history_file::HistoryFile;
use formats::{Format, Interpreted, Reader};
use history::TimedEvent;
use history::jsonl::{self, ReadError};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

/// The events of a file, as one reader sees them.
pub struct Events<'e> {
    file: &'e HistoryFile,
    pub reader: &'e Reader,
    /// All events with their lines, unless the file is streamed.
    pub kept: Option<Vec<(usize, TimedEvent)>>,
    /// The information in the file other than events. The first call of `scan` takes it.
    rest: Option<Interpreted>,
}

impl<'e> Events<'e> {
    /// Prepares the passes. A file that needs a mapping is read now, in at most this time.
    pub fn of(file: &'e HistoryFile, reader: &'e Reader, time: Duration) -> Result<Events<'e>, Unread> {
        let mut events = Events { file, reader, kept: None, rest: None };
        if reader.mapping.is_some() {
            let mut kept = Vec::new();
            let content = Timed::new(open(file, Some(reader.format))?.source, time);
            let rest = reader.scan_parallel(content, |line, entry| {
                kept.push((line, entry));
                Ok(())
            })?;
            events.kept = Some(kept);
            events.rest = Some(rest);
        }
        Ok(events)
    }

    /// Returns about how many events there are.
    pub fn estimated_count(&self) -> Result<usize, String> {
        match &self.kept {
            Some(kept) => Ok(kept.len()),
            None => Ok(open(self.file, Some(self.reader.format))?.lines),
        }
    }

    /// Calls `visit` with the line number and the content of each event, for at most `time`. Returns the
    /// information in the file other than events.
    pub fn scan(
        &mut self,
        time: Duration,
        mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> Result<Interpreted, Unread> {
        if let Some(kept) = &self.kept
            && let Some(rest) = self.rest.take()
        {
            for (line, entry) in kept {
                visit(*line, entry.clone())?;
            }
            return Ok(rest);
        }

        let content = Timed::new(open(self.file, Some(self.reader.format))?.source, time);
        Ok(read_ahead::scan(self.reader, content, visit)?)
    }

    /// Calls `visit` with each event that has one of these indexes.
    pub fn pick(
        &self,
        indexes: &BTreeSet<usize>,
        mut visit: impl FnMut(usize, &TimedEvent),
    ) -> Result<(), String> {
        let Some(last) = indexes.last() else { return Ok(()) };
        if let Some(kept) = &self.kept {
            for index in indexes.range(..kept.len()) {
                let (_, entry) = &kept[*index];
                visit(*index, entry);
            }
            return Ok(());
        }

        let source = open(self.file, Some(self.reader.format))?.source;
        if self.reader.format == Format::Jsonl {
            let picked = jsonl::pick(source, indexes, |index, entry| visit(index, &entry));
            return picked.map_err(|error| error.to_string());
        }

        let mut index = 0;
        let scanned = scan_until(self.reader, source, Cores::All, |_, entry| {
            if indexes.contains(&index) {
                visit(index, &entry);
            }
            index += 1;
            Ok(if index <= *last { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        });
        scanned.map_err(|error| error.to_string())?;
        Ok(())
    }
}
