//! Displays events, keys, values and processes by the names of the file that was read.

use super::{Labels, Names};
use history::naming::{DisplayNames, within};
use history::{Key, ProcessId, Value};
use std::sync::Arc;

/// The names of keys, values and processes in an input file, and the numbers of its events. Explanations show
/// them instead of the numbers in the history.
#[derive(Debug, Default)]
pub struct Naming {
    /// The names of keys, values and processes in the file.
    pub names: Names,
    /// The numbers of the events in the file.
    pub events: Labels,
}

impl Naming {
    /// Runs `work` and returns its result. Meanwhile keys, values, processes and events are displayed on this
    /// thread by these names.
    pub fn scope<R>(self: &Arc<Naming>, work: impl FnOnce() -> R) -> R {
        within(Some(Arc::<Naming>::clone(self)), work)
    }
}

impl DisplayNames for Naming {
    fn key(&self, key: Key) -> Option<&str> {
        self.names.key(key)
    }

    fn value(&self, value: Value) -> Option<&str> {
        self.names.value(value)
    }

    fn process(&self, process: ProcessId) -> Option<&str> {
        self.names.process(process)
    }

    fn event(&self, index: usize) -> u64 {
        self.events.of_event(index)
    }
}
