//! The rules by which one event can follow another.

use crate::{Event, Malformed, ProcessId, Time};
use rustc_hash::FxHashMap;

/// Checks that a sequence of events is possible: every process has at most one open call, and time does not
/// run backwards. It stores the open calls only, not the history.
#[derive(Debug, Clone, Default)]
pub struct Sequence {
    processes: Processes,
    last: Time,
    events: usize,
    calls: usize,
}

#[derive(Debug, Clone, Copy, Default)]
enum ProcessState {
    #[default]
    Idle,
    Busy {
        /// The index of the invocation among all events.
        since: usize,
        /// The index of the call among all calls.
        call: usize,
    },
    /// The last call had an unknown outcome, so the process must make no further call.
    Ended,
}

/// The state of every process.
#[derive(Debug, Clone, Default)]
struct Processes {
    /// Indexed by process number: processes are usually numbered from 0.
    table: Vec<ProcessState>,
    others: FxHashMap<ProcessId, ProcessState>,
}

/// Processes below this number are stored in a table.
const TABLE_SIZE: usize = 1 << 18;

impl Processes {
    fn state(&mut self, process: ProcessId) -> &mut ProcessState {
        let number = process.0 as usize;
        if number >= TABLE_SIZE {
            return self.others.entry(process).or_default();
        }
        if number >= self.table.len() {
            self.table.resize((number + 1).next_power_of_two(), ProcessState::Idle);
        }
        &mut self.table[number]
    }

    /// Marks a process as idle; processes outside the table need no entry then.
    fn release(&mut self, process: ProcessId) {
        match self.table.get_mut(process.0 as usize) {
            Some(state) => *state = ProcessState::Idle,
            None => {
                self.others.remove(&process);
            }
        }
    }
}

impl Sequence {
    /// Checks the next event and adds it to the sequence. For a completion, returns the index of the
    /// completed call among all calls, from 0; for other events, `None`.
    ///
    /// # Errors
    /// If an invocation comes from a process with an open call or an earlier call of unknown outcome, if a
    /// completion or a timestamp ([`Event::Stamped`]) comes without an open call, or if `time` is earlier
    /// than that of the previous event.
    #[inline]
    pub fn admit(&mut self, time: Time, event: &Event) -> Result<Option<usize>, Malformed> {
        let index = self.events;
        if time < self.last {
            return self.reject(format!(
                "the event has time {time}, but the previous event has the later time {}",
                self.last
            ));
        }
        let mut completed = None;
        match event {
            Event::Invoke { process, .. } => {
                let state = self.processes.state(*process);
                match state {
                    ProcessState::Idle => *state = ProcessState::Busy { since: index, call: self.calls },
                    ProcessState::Busy { since, .. } => {
                        let why = format!("{process} makes a call while its call of event {since} is open");
                        return self.reject(why);
                    }
                    ProcessState::Ended => {
                        return self.reject(format!(
                            "{process} is reused after a call of unknown outcome: continue with a new process"
                        ));
                    }
                }
                self.calls += 1;
            }
            Event::Stamped { process, .. }
                if !matches!(self.processes.state(*process), ProcessState::Busy { .. }) =>
            {
                return self.reject(format!("{process} receives a timestamp without an open call"));
            }
            Event::Complete { process, outcome } => {
                let state = self.processes.state(*process);
                let ProcessState::Busy { call, .. } = *state else {
                    return self.reject(format!("{process} completes a call that it never made"));
                };
                if outcome.is_unknown() {
                    *state = ProcessState::Ended;
                } else {
                    self.processes.release(*process);
                }
                completed = Some(call);
            }
            _ => {}
        }
        self.last = time;
        self.events += 1;
        Ok(completed)
    }

    /// Fails because the next event is impossible.
    fn reject<T>(&self, why: String) -> Result<T, Malformed> {
        Err(Malformed { index: self.events, why })
    }

    /// Returns the number of accepted events.
    pub fn len(&self) -> usize {
        self.events
    }

    /// Whether no event was accepted yet.
    pub fn is_empty(&self) -> bool {
        self.events == 0
    }
}
