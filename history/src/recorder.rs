//! Records the operations of a program's own clients.

use crate::{Call, Event, History, NodeId, Outcome, ProcessId, Time};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Records the operations that several threads of a program run against a system, as one history for the
/// checkers.
///
/// ```
/// # use tribunal_history as history;
/// use history::{Call, Key, Outcome, Recorder, Reply, Value};
///
/// let recorder = Recorder::new();
/// let mut client = recorder.client();
/// client.call(Call::Write { key: Key(1), value: Value(7) }, || {
///     // Send the request here.
///     Outcome::Ok(Reply::Done)
/// });
/// assert_eq!(recorder.finish().ops().len(), 1);
/// ```
#[derive(Debug)]
pub struct Recorder {
    begin: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    /// The number of process IDs that were given out.
    processes: u32,
    /// The time of the latest event. Each event is at least a nanosecond later than the one before.
    last: Time,
}

/// A client of a [`Recorder`]: one thread makes its calls through it, one after the other.
#[derive(Debug)]
pub struct RecordedClient<'r> {
    recorder: &'r Recorder,
    process: ProcessId,
    /// Whether the last call has no known outcome: then the next one belongs to a new process.
    is_over: bool,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder::new()
    }
}

impl Recorder {
    /// Starts an empty history. The times of its events count from now.
    pub fn new() -> Recorder {
        Recorder { begin: Instant::now(), state: Mutex::default() }
    }

    /// Returns a new client, through which one thread makes its calls. Every thread needs its own.
    pub fn client(&self) -> RecordedClient<'_> {
        RecordedClient { recorder: self, process: self.state().next_process(), is_over: false }
    }

    /// Ends the recording and returns the history. A call whose `action` panicked has an unknown outcome.
    pub fn finish(self) -> History {
        self.state.into_inner().unwrap_or_else(PoisonError::into_inner).history
    }

    fn push(&self, event: Event) {
        let mut state = self.state();
        // Read under the lock, so that times are in the order of the events.
        state.last = (Time::ZERO + self.begin.elapsed()).max(Time(state.last.0 + 1));
        let time = state.last;
        state.history.push(time, event).expect("clients make one call after the other");
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Nothing panics while the state is incomplete.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn next_process(&mut self) -> ProcessId {
        self.processes += 1;
        ProcessId(self.processes - 1)
    }
}

impl RecordedClient<'_> {
    /// Executes `action`, which makes this call and returns its outcome. Records the call and the outcome,
    /// and returns the outcome; it remains unknown if `action` panics. Return [`Outcome::Fail`] only for a
    /// call that certainly had no effect and never will.
    pub fn call(&mut self, call: Call, action: impl FnOnce() -> Outcome) -> Outcome {
        if self.is_over {
            self.process = self.recorder.state().next_process();
        }
        // If `action` panics, the outcome remains unknown.
        self.is_over = true;
        let process = self.process;
        self.recorder.push(Event::Invoke { process, node: NodeId(0), call });
        let outcome = action();
        self.is_over = outcome.is_unknown();
        self.recorder.push(Event::Complete { process, outcome: outcome.clone() });
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, Reply, UnknownReason, Value};
    use std::panic::{AssertUnwindSafe, catch_unwind};

    const READ: Call = Call::Read { key: Key(1) };

    #[test]
    fn a_client_becomes_a_new_process_after_an_unknown_outcome_or_a_panic() {
        let recorder = Recorder::new();
        let mut client = recorder.client();
        client.call(READ, || Outcome::Ok(Reply::Read(Some(Value(7)))));
        client.call(READ, || Outcome::Unknown(UnknownReason::Timeout));
        let panicked = catch_unwind(AssertUnwindSafe(|| client.call(READ, || panic!("on purpose"))));
        assert!(panicked.is_err());
        client.call(READ, || Outcome::Ok(Reply::Read(None)));
        let history = recorder.finish();
        let ops: Vec<_> = history.ops().map(|op| (op.process.0, op.outcome.is_ok())).collect();
        assert_eq!(ops, [(0, true), (0, false), (1, false), (2, true)]);
    }

    #[test]
    fn threads_record_one_history() {
        let recorder = Recorder::new();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                let mut client = recorder.client();
                scope.spawn(move || {
                    for _ in 0..100 {
                        drop(client.call(READ, || Outcome::Ok(Reply::Read(None))));
                    }
                });
            }
        });
        let history = recorder.finish();
        let processes: std::collections::BTreeSet<_> = history.ops().map(|op| op.process).collect();
        assert_eq!((history.ops().len(), processes.len()), (400, 4));
        assert!(history.entries().windows(2).all(|pair| pair[0].time < pair[1].time));
    }
}
