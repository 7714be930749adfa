//! What an input file shows about the processes and values of its history, besides the events.

use crate::{ProcessId, Value};
use rustc_hash::FxHashMap;
use std::ops::Range;

/// What is known about the processes and values of a history besides its events. By default, it is unknown
/// which processes belong to one client, and all values are integers.
#[derive(Debug, Clone, Default)]
pub struct IdInfo {
    /// Which processes belong to one client.
    pub clients: ClientProcesses,
    /// The numbers of the values that are names in the input file.
    pub named_values: Vec<Range<Value>>,
}

impl IdInfo {
    /// Returns whether the input file has a name for a value, such as a string or a fraction. Then the number
    /// in the history only identifies the value: it does not show which of two is larger.
    pub fn has_name(&self, value: Value) -> bool {
        self.named_values.iter().any(|named| named.contains(&value))
    }
}

/// The processes of each client, as far as the input file shows them. A client continues as a new process
/// after a call of unknown outcome, and keeps what it holds, such as locks.
#[derive(Debug, Clone, Default)]
pub struct ClientProcesses {
    /// The first process of the client to which a process belongs.
    first: FxHashMap<ProcessId, ProcessId>,
    /// Whether every process that is missing in `first` is a client of its own.
    is_complete: bool,
}

impl ClientProcesses {
    /// Creates the list from pairs of a process and the first process of the same client. `is_complete` is
    /// whether each other process is a client of its own; if not, it is unknown to which client it belongs.
    pub fn new(
        first: impl IntoIterator<Item = (ProcessId, ProcessId)>,
        is_complete: bool,
    ) -> ClientProcesses {
        ClientProcesses { first: first.into_iter().collect(), is_complete }
    }

    /// Returns the first process of the client to which a process belongs, which identifies the client;
    /// `None` if the client is unknown.
    pub fn client(&self, process: ProcessId) -> Option<ProcessId> {
        self.first.get(&process).copied().or(self.is_complete.then_some(process))
    }
}
