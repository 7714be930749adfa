//! Records calls with their start and end.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Calls with their inputs and outputs, to be checked against a [`Specification`](crate::Specification).
///
/// Several threads can record calls while they make them:
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::OperationLog;
///
/// let words = std::sync::Mutex::new(vec!["b", "a"]);
/// let log = OperationLog::new();
/// // Rust evaluates this from left to right, so the call is made between start and end.
/// log.start("pop").end(words.lock().unwrap().pop());
///
/// let call = log.start("pop");
/// let word = words.lock().unwrap().pop();
/// call.end(word);
/// ```
///
/// [`add`](OperationLog::add) takes calls that were logged with their start and end.
#[derive(Debug)]
pub struct OperationLog<I, O> {
    begin: Instant,
    state: Mutex<State<I, O>>,
}

#[derive(Debug)]
struct State<I, O> {
    operations: Vec<LoggedOperation<I, O>>,
    /// The last time that was recorded.
    last: u64,
}

/// A call with its times and its output.
#[derive(Debug)]
pub(super) struct LoggedOperation<I, O> {
    pub input: I,
    pub start: u64,
    /// The output and the end, unless the outcome is unknown.
    pub result: Option<(O, u64)>,
}

/// A call that has started. If this is dropped without [`end`](OpenCall::end), as after a timeout or a panic,
/// the outcome is unknown: the call may have taken effect, may still do so, or never will.
#[derive(Debug)]
#[must_use = "without `end`, the outcome of the call is unknown"]
pub struct OpenCall<'l, I, O> {
    log: &'l OperationLog<I, O>,
    /// The index of the call in the log.
    index: usize,
}

impl<I, O> OperationLog<I, O> {
    /// Creates an empty log.
    pub fn new() -> OperationLog<I, O> {
        OperationLog { begin: Instant::now(), state: Mutex::new(State { operations: Vec::new(), last: 0 }) }
    }

    /// Records the start of a call. Make the call after this, and then record its output with
    /// [`OpenCall::end`]. Times are nanoseconds since the log was created.
    pub fn start(&self, input: I) -> OpenCall<'_, I, O> {
        let mut state = self.state();
        let start = state.now(self.begin);
        state.operations.push(LoggedOperation { input, start, result: None });
        OpenCall { log: self, index: state.operations.len() - 1 }
    }

    /// Adds a call that has ended, with its start and end, such as from the log of another program. Times may
    /// have any unit, but must come from one clock. Calls may be added in any order. If one ends at the time
    /// at which another starts, they count as concurrent.
    pub fn add(&self, input: I, output: O, (start, end): (u64, u64)) {
        self.state().operations.push(LoggedOperation { input, start, result: Some((output, end)) });
    }

    /// Adds a call of unknown outcome, such as after a timeout: it took effect at any time after its start,
    /// or never.
    pub fn add_unknown(&self, input: I, start: u64) {
        self.state().operations.push(LoggedOperation { input, start, result: None });
    }

    /// Calls `read` with all recorded calls, and returns its result.
    pub(super) fn read<R>(&self, read: impl FnOnce(&[LoggedOperation<I, O>]) -> R) -> R {
        read(&self.state().operations)
    }

    fn state(&self) -> MutexGuard<'_, State<I, O>> {
        // Nothing panics while the state is incomplete.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I, O> Default for OperationLog<I, O> {
    fn default() -> OperationLog<I, O> {
        OperationLog::new()
    }
}

impl<I, O> State<I, O> {
    /// Returns the time, which is different at every call.
    fn now(&mut self, begin: Instant) -> u64 {
        self.last = u64::try_from(begin.elapsed().as_nanos()).unwrap_or(u64::MAX).max(self.last + 1);
        self.last
    }
}

impl<I, O> OpenCall<'_, I, O> {
    /// Records that the call has just returned `output`.
    pub fn end(self, output: O) {
        let mut state = self.log.state();
        let end = state.now(self.log.begin);
        state.operations[self.index].result = Some((output, end));
    }
}
