//! The log of the messages that a node sends and receives. The report of a run shows them as arrows between
//! nodes.
//!
//! A line is written for each message that the node sends (`sent n2 1798030141148000000 append`) or receives
//! (`received n1 1798030141148000000 1798030141148090000 append`, with both times). Times are nanoseconds
//! since 1970 by the kernel's clock, which clock faults do not change, so lines of several nodes can be
//! combined.
//!
//! The first lines of a process are also a trace for sequence diagrams. A sent message is followed by its
//! content there, and further lines are `booted TIME`, `served TIME CLIENT`, `wrote TIME RECORD` and
//! `synced TIME`.

use crate::NodeError;
use history::{MessageKind, NodeId, ProcessId};
use protocols::notation::label;
use std::fmt::{Debug, Write as _};
use std::fs::File;
use std::io::Write;
use std::path::Path;

/// The maximum number of lines that one process writes.
const MAX_LINES: usize = 1_000_000;

/// After this many bytes, a process stops writing the trace: message contents, requests and records.
const MAX_TRACE: usize = 16 << 20;

/// A function that returns the time since 1970 in nanoseconds, for the log of messages.
pub type WallClock = fn() -> i64;

/// A log of the node's messages: the open file, and the lines that are not yet in it.
#[derive(Debug)]
pub struct MessageLog {
    file: File,
    clock: WallClock,
    lines: String,
    /// How many more `sent` and `received` lines may be written.
    left: usize,
    /// The number of bytes that this process has written to the file.
    written: usize,
    /// Whether writes to the write-ahead log are synced. It is false with the planted bug `Bug::NoSync`.
    pub(crate) has_syncs: bool,
}

impl MessageLog {
    /// Opens the log at `path` to append lines to it, or creates it. The times in the lines are read from
    /// `clock`.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn open(path: &Path, clock: WallClock) -> Result<MessageLog, NodeError> {
        let file = File::options().create(true).append(true).open(path);
        let file = file.map_err(NodeError::system(format!("write {}", path.display())))?;
        Ok(MessageLog {
            file,
            clock,
            lines: format!("\nbooted {}\n", clock()),
            left: MAX_LINES,
            written: 0,
            has_syncs: true,
        })
    }

    /// Logs a message that is sent to the node `to` now, and returns the current time, in nanoseconds
    /// since 1970.
    pub fn sent(&mut self, to: NodeId, message: &(impl Debug + 'static)) -> i64 {
        let now = (self.clock)();
        if self.has_room() {
            let content = if self.written < MAX_TRACE { label(message) } else { String::new() };
            let _infallible = writeln!(self.lines, "sent {to} {now} {} {content}", MessageKind::of(message));
        }
        now
    }

    /// Logs a message that was received from the node `from` now. `sent` is when that node sent it, in
    /// nanoseconds since 1970.
    pub fn received(&mut self, from: NodeId, sent: i64, message: &impl Debug) {
        let now = (self.clock)();
        if self.has_room() {
            let _infallible =
                writeln!(self.lines, "received {from} {sent} {now} {}", MessageKind::of(message));
        }
    }

    /// Logs that the request of a client has arrived.
    pub(crate) fn served(&mut self, client: ProcessId) {
        self.trace("served", || client.0.to_string());
    }

    /// Logs that a record is being written.
    pub(crate) fn wrote(&mut self, record: &(impl Debug + 'static)) {
        self.trace("wrote", || label(record));
    }

    /// Logs that all records so far are durable.
    pub(crate) fn synced(&mut self) {
        // Syncs have a higher size limit than records, or else the last records would seem to be unsynced.
        if self.has_syncs && self.written < 2 * MAX_TRACE {
            let _infallible = writeln!(self.lines, "synced {}", (self.clock)());
        }
    }

    fn trace(&mut self, word: &str, content: impl FnOnce() -> String) {
        if self.written < MAX_TRACE {
            let _infallible = writeln!(self.lines, "{word} {} {}", (self.clock)(), content());
        }
    }

    /// Counts one line against [`MAX_LINES`], and returns whether that line may be written.
    fn has_room(&mut self) -> bool {
        let has_room = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_room
    }

    /// Writes the lines that were added since the last call to the file, so that they survive if the node is
    /// killed.
    pub fn write(&mut self) {
        if !self.lines.is_empty() {
            // A missing line only removes an arrow from the report.
            let _unimportant = self.file.write_all(self.lines.as_bytes());
            self.written += self.lines.len();
            self.lines.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_maximum_number_of_lines_is_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("messages");
        let mut log = MessageLog { left: 3, ..MessageLog::open(&path, || 7).unwrap() };
        for _ in 0..3 {
            log.sent(NodeId(2), &"append");
            log.received(NodeId(2), 5, &"ack");
        }
        log.write();
        assert_eq!(std::fs::read_to_string(&path).unwrap().matches(" n2 ").count(), 3);
    }
}
