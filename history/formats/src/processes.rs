//! Assigns numbers to the processes of a file.
//!
//! A history identifies processes by `u32`, and never reuses one after a call of unknown outcome. A file may
//! name processes by strings, and may reuse them. Such processes get the next free number, and their names
//! are kept for messages. The highest numbers are reserved for operations that the reader adds itself.

use history::{ClientProcesses, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};

/// The processes of a file. If the name of a process is a small integer, it is also its number, unless
/// another process has this number already.
#[derive(Debug, Default)]
pub(super) struct Processes {
    /// The current number of each process that the file names by a string or by an integer out of range.
    named: FxHashMap<Box<str>, u32>,
    /// The number in the history for each integer of the file that was taken already, or could not be reused.
    moved: FxHashMap<u32, u32>,
    /// The name in the file for each number that was assigned here.
    names: FxHashMap<u32, Box<str>>,
    /// Processes with a last call of unknown outcome: it stays open, so their number cannot be reused.
    crashed: FxHashSet<u32>,
    /// The numbers under which clients continue after a call of unknown outcome.
    continued: FxHashSet<u32>,
    /// The first process of the client to which a process belongs, if the file shows that.
    clients: FxHashMap<u32, u32>,
    /// The first process of each client that the file names.
    named_clients: FxHashMap<Box<str>, u32>,
    /// No process has this number or a higher one, apart from those of the reader.
    next: u32,
}

/// The processes that the reader adds have this number or a higher one.
const FIRST_ADDED: u32 = u32::MAX - 15;

/// The process that writes the initial values given by the user.
pub(super) const INITIATOR: ProcessId = ProcessId::INITIAL_VALUES;
/// The process that reads all messages that clients fetched in batches.
pub(super) const GATHERER: ProcessId = ProcessId(u32::MAX - 2);
/// The process that reads them instead if a consumer skipped some.
pub(super) const UNSKIPPED: ProcessId = ProcessId(u32::MAX - 4);
/// The process that adds rows in the order that is known for them, and reads them.
pub(super) const ADDER: ProcessId = ProcessId(u32::MAX - 3);

impl Processes {
    /// Returns the name of a process in the file; `None` if the file uses the same number. The processes that
    /// the reader added have a description instead.
    pub fn name(&self, process: ProcessId) -> Option<&str> {
        match process {
            INITIATOR => Some("initial value"),
            GATHERER => Some("all fetched messages"),
            UNSKIPPED => Some("messages that no consumer skipped"),
            ADDER => Some("rows in their known order"),
            ProcessId(number) => self.names.get(&number).map(Box::as_ref),
        }
    }

    /// Whether every process has the same number in the file and in the history.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the number in the history of the process that the file names by this integer.
    pub fn integer(&mut self, process: i64) -> Result<u32, String> {
        let Some(number) = u32::try_from(process).ok().filter(|number| *number < 1 << 31) else {
            return self.named(&process.to_string());
        };
        if !self.moved.is_empty()
            && let Some(moved) = self.moved.get(&number)
        {
            return Ok(*moved);
        }
        if !self.names.is_empty() && self.names.contains_key(&number) {
            return self.renumber(number);
        }
        self.next = self.next.max(number + 1);
        Ok(number)
    }

    /// Returns the number in the history of the process that the file names by this string.
    pub fn named(&mut self, name: &str) -> Result<u32, String> {
        if let Some(number) = self.named.get(name) {
            return Ok(*number);
        }
        let number = self.assign(name)?;
        self.named.insert(name.into(), number);
        Ok(number)
    }

    /// Records that the last call of a process stays open, because its outcome is unknown. If the client
    /// continues, its next call gets a new process number.
    pub fn crash(&mut self, process: u32) {
        self.crashed.insert(process);
    }

    /// Returns the process number for the next call of a client: `process`, or a new one if its last call is
    /// still open.
    pub fn next_number(&mut self, process: u32) -> Result<u32, String> {
        if self.crashed.is_empty() || !self.crashed.remove(&process) {
            return Ok(process);
        }
        let name = self.names.get(&process).cloned();
        let number = match name.filter(|name| self.named.contains_key(name)) {
            Some(name) => {
                let number = self.assign(&name)?;
                self.named.insert(name, number);
                number
            }
            None => {
                let original =
                    self.moved.iter().find(|(_, to)| **to == process).map_or(process, |(from, _)| *from);
                self.renumber(original)?
            }
        };
        let first = *self.clients.entry(process).or_insert(process);
        self.clients.insert(number, first);
        self.continued.insert(number);
        Ok(number)
    }

    /// Records that a process made a call as the client of this name.
    pub fn identify(&mut self, process: u32, client: &str) {
        let known = self.clients.get(&process).copied().unwrap_or(process);
        let first = *self.named_clients.entry(client.into()).or_insert(known);
        self.clients.entry(process).or_insert(first);
    }

    /// Returns which processes belong to one client, as far as the file shows it.
    pub fn clients(&self) -> ClientProcesses {
        let first = self.clients.iter().map(|(process, first)| (ProcessId(*process), ProcessId(*first)));
        // Jepsen never uses the number of a process again after a call of unknown outcome. Where it is used
        // again, it identifies the client.
        ClientProcesses::new(first, !self.continued.is_empty())
    }

    /// Whether this is the number of a client that continues after a call of unknown outcome.
    pub fn continues(&self, process: u32) -> bool {
        self.continued.contains(&process)
    }

    fn renumber(&mut self, integer: u32) -> Result<u32, String> {
        let number = self.assign(&integer.to_string())?;
        self.moved.insert(integer, number);
        Ok(number)
    }

    fn assign(&mut self, name: &str) -> Result<u32, String> {
        let number = self.next;
        if number >= FIRST_ADDED {
            return Err("the file has too many processes".to_owned());
        }
        self.next += 1;
        self.names.insert(number, name.into());
        Ok(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_has_a_number_of_its_own() {
        let mut processes = Processes::default();
        assert_eq!(processes.integer(0), Ok(0));
        assert_eq!(processes.named("reader"), Ok(1));
        assert_eq!(processes.integer(1), Ok(2));
        assert_eq!(
            (processes.named("reader"), processes.integer(1), processes.integer(0)),
            (Ok(1), Ok(2), Ok(0))
        );
        let thread = processes.integer(140_735_340_871_680).unwrap();
        assert_eq!(processes.name(ProcessId(thread)), Some("140735340871680"));
        assert_eq!((processes.name(ProcessId(2)), processes.name(ProcessId(0))), (Some("1"), None));
        assert_eq!(processes.name(INITIATOR), Some("initial value"));
    }

    #[test]
    fn a_process_that_continues_gets_a_new_number_and_keeps_its_name() {
        let mut processes = Processes::default();
        let reader = processes.named("reader").unwrap();
        for client in [reader, processes.integer(7).unwrap()] {
            let mut last = client;
            for _ in 0..3 {
                assert_eq!(processes.next_number(last), Ok(last));
                processes.crash(last);
                let next = processes.next_number(last).unwrap();
                assert_ne!(next, last);
                last = next;
            }
            let again = if client == reader { processes.named("reader") } else { processes.integer(7) };
            assert_eq!(again, Ok(last));
            let name = if client == reader { "reader" } else { "7" };
            assert_eq!(processes.name(ProcessId(last)), Some(name));
            assert_eq!(processes.clients().client(ProcessId(last)), Some(ProcessId(client)));
        }
    }

    #[test]
    fn processes_belong_to_one_client_if_the_file_shows_it() {
        let client = |processes: &Processes, process| {
            processes.clients().client(ProcessId(process)).map(|first| first.0)
        };
        let mut processes = Processes::default();
        processes.identify(0, "a");
        processes.identify(1, "b");
        processes.identify(5, "a");
        processes.identify(9, "a");
        let clients = [0, 1, 5, 9, 2].map(|process| client(&processes, process));
        assert_eq!(clients, [Some(0), Some(1), Some(0), Some(0), None]);
        let mut processes = Processes::default();
        let first = processes.integer(0).unwrap();
        let other = processes.integer(1).unwrap();
        assert_eq!(client(&processes, first), None, "it may continue under another number");
        processes.crash(first);
        let next = processes.next_number(first).unwrap();
        let clients = [first, other, next].map(|process| client(&processes, process));
        assert_eq!(clients, [Some(first), Some(other), Some(first)]);
    }
}
