//! The operations of a run as a file, so that another run can repeat them: which client makes which call, and
//! when.

use super::{Input, operations_file, secrets};
use cluster::HarnessError;
use formats::read_text;
use history::{Event, History, NodeId, Op, Phase, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use workloads::{Schedule, ScheduledCall, Workload};

/// The name of the file in the run directory with the operations that the run repeats: a copy of the file of
/// `--operations`.
pub const FILE: &str = "operations.json";

/// The calls that clients make in the main and in the final phase of a run, each list in the order of their
/// times.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operations {
    /// The calls of the main phase.
    pub main: Vec<ScheduledCall>,
    /// The calls of the final phase, which usually read every key.
    #[serde(rename = "final")]
    pub finale: Vec<ScheduledCall>,
    /// Whether the workload makes its own calls in the final phase, repeated until they succeed, instead of
    /// those in `finale`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_final: bool,
}

impl Input<Operations> {
    /// Reads a file such as the `operations.json` of a run.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(file: &Path) -> Result<Input<Operations>, HarnessError> {
        if file.is_dir() {
            let advice = format!("Name the file itself, such as the {FILE} of a shrunk run.");
            return Err(unreadable(file, "it is a directory".to_owned()).advise(advice));
        }

        let text = read_text(file).map_err(|why| unreadable(file, why))?;
        Ok(Input::Text { file: file.to_owned(), text })
    }

    /// Says in which unit the times of the file count, if that is in doubt.
    pub fn remark(&self) -> Option<&'static str> {
        let Input::Text { text, .. } = self else { return None };
        operations_file::parse(text).ok()?.remark
    }
}

fn unreadable(file: &Path, why: String) -> HarnessError {
    HarnessError::new(format!("read the operations {}", file.display()), why)
}

impl Operations {
    /// Returns the operations of a recorded run. `clients` is its number of clients.
    pub fn of(history: &History, clients: u32) -> Operations {
        Operations::select(history, clients, |_| true)
    }

    /// Returns those operations of a recorded run for which `wanted` is true. `clients` is its number of
    /// clients.
    pub fn select(history: &History, clients: u32, wanted: impl Fn(&Op<'_>) -> bool) -> Operations {
        let selected: BTreeSet<usize> = history.ops().filter(wanted).map(|op| op.invoked).collect();
        let mut operations = Operations::default();
        let mut phase = Phase::Main;
        let mut begin = Time::ZERO;
        for (index, entry) in history.entries().iter().enumerate() {
            match &entry.event {
                Event::Phase(began) => {
                    phase = *began;
                    begin = entry.time;
                }
                Event::Invoke { process, node, call } if selected.contains(&index) => {
                    let time = Time::ZERO + entry.time.since(begin);
                    let client = process.0 % clients.max(1);
                    let call = ScheduledCall { time, client, node: *node, call: call.clone() };
                    if phase == Phase::Main {
                        operations.main.push(call);
                    } else {
                        operations.finale.push(call);
                    }
                }
                _ => {}
            }
        }
        operations
    }

    /// Reads a file such as `operations.json`, for a run with these numbers of clients and nodes.
    ///
    /// # Errors
    /// If it cannot be read, or names a client or a node that the run does not have.
    pub fn read(path: &Path, clients: u32, nodes: u16) -> Result<Operations, HarnessError> {
        Operations::of_input(&Input::read(path)?, clients, nodes)
    }

    /// Returns the operations of a test with these numbers of clients and nodes.
    pub fn of_input(input: &Input<Operations>, clients: u32, nodes: u16) -> Result<Operations, HarnessError> {
        let file = input.file().unwrap_or(Path::new("of the test"));
        let mut operations: Operations = match input {
            Input::Value(operations) => operations.with_secrets(),
            Input::Text { text, .. } => {
                let text = secrets::known().without_pseudonyms(text);
                operations_file::parse(&text).map_err(|why| unreadable(file, why))?.operations
            }
        };
        for calls in [&mut operations.main, &mut operations.finale] {
            calls.sort_by_key(|call| call.time);
            if let Some(call) = calls.iter().find(|call| call.client >= clients) {
                let why = format!("there is no client {}: the {clients} clients count from 0", call.client);
                return Err(unreadable(file, why).advise("Set --concurrency to the number of clients."));
            }
            if let Some(call) = calls.iter().find(|call| !(NodeId(1)..=NodeId(nodes)).contains(&call.node)) {
                let why = format!("{} is not in a cluster of {nodes} nodes", call.node);
                return Err(unreadable(file, why).advise("Set --nodes to the number of nodes."));
            }
        }
        Ok(operations)
    }

    /// Returns the operations with the secrets that were masked in the history from which they come.
    fn with_secrets(&self) -> Operations {
        let known = secrets::known();
        if known.is_empty() {
            return self.clone();
        }
        let json = known.without_pseudonyms(&serde_json::to_string(self).unwrap_or_default());
        serde_json::from_str(&json).unwrap_or_else(|_| self.clone())
    }

    /// Returns the workload with these calls instead of generated ones. Its checkers stay.
    pub fn replace_generators(self, workload: Workload) -> Workload {
        let workload = Workload { main: Box::new(Schedule::new(self.main)), ..workload };
        if self.own_final {
            return workload;
        }
        Workload { finale: Box::new(Schedule::new(self.finale)), ..workload }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Key, ProcessId};

    #[test]
    fn a_directory_in_place_of_operations_is_refused_with_the_name_of_the_file() {
        let error = Input::<Operations>::read(tempfile::tempdir().unwrap().path()).unwrap_err().to_string();
        assert!(error.contains("it is a directory") && error.contains("operations.json"), "{error}");
    }

    #[test]
    fn operations_are_read_as_they_were_recorded() {
        let mut history = History::new();
        let read = |key| Call::Read { key: Key(key) };
        let invoke =
            |process, key| Event::Invoke { process: ProcessId(process), node: NodeId(2), call: read(key) };
        let events = [Event::Phase(Phase::Main), invoke(13, 1), Event::Phase(Phase::Final), invoke(4, 2)];
        for (at, event) in events.into_iter().enumerate() {
            history.push(Time::from_secs(1 + at as u64 * 2), event).unwrap();
        }
        let call = |client, key| ScheduledCall {
            time: Time::from_secs(2),
            client,
            node: NodeId(2),
            call: read(key),
        };
        let operations = Operations::of(&history, 10);
        assert_eq!(
            operations,
            Operations { main: vec![call(3, 1)], finale: vec![call(4, 2)], own_final: false }
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), serde_json::to_vec(&operations).unwrap()).unwrap();
        assert_eq!(Operations::read(file.path(), 5, 2).unwrap(), operations);
        for (clients, nodes, what) in [(4, 2, "there is no client 4"), (5, 1, "n2 is not in a cluster of 1")]
        {
            let error = Operations::read(file.path(), clients, nodes).unwrap_err().to_string();
            assert!(error.contains(what), "{error}");
        }
    }
}
