//! The records that a node writes to disk.

use super::message::{Command, Slots};
use crate::Store;
use crate::paxos::Ballot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A record that a Multi-Paxos node writes to disk. All records together, in order, give what the node has
/// promised and accepted, and which commands are chosen.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node has promised this ballot: it accepts nothing under lower ones any more.
    Promised(Ballot),
    /// The node accepted these commands, and so promised their ballot as well.
    Accepted {
        /// The slot up to which the commands accepted earlier are chosen.
        chosen: u64,
        /// The ballot of the leader that proposed the commands.
        ballot: Ballot,
        /// The accepted commands, with their slots.
        entries: Vec<(u64, Command)>,
    },
    /// The node has received chosen commands from another node.
    Chosen {
        /// The slot after which the commands begin.
        after: u64,
        /// The commands, in the order of their slots.
        commands: Vec<Command>,
    },
    /// The state in place of all commands up to a slot. It is the first record.
    Snapshot {
        /// The last slot whose command was applied.
        last: u64,
        /// The state after that command.
        store: Box<Store>,
    },
}

/// The state recovered from disk.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) promised: Ballot,
    /// The accepted commands of slots that are not known to be chosen.
    pub(super) accepted: BTreeMap<u64, (Ballot, Command)>,
    /// The last slot of the snapshot, and the state after it.
    pub(super) base: u64,
    pub(super) store: Store,
    /// The chosen commands after that slot.
    pub(super) log: Vec<Command>,
}

impl Recovered {
    /// Recovers the state from all records of a node, in order.
    pub(super) fn read(records: Vec<Record>) -> Recovered {
        let mut found = Recovered {
            promised: Ballot::NONE,
            accepted: BTreeMap::new(),
            base: 0,
            store: Store::default(),
            log: Vec::new(),
        };
        for record in records {
            match record {
                Record::Snapshot { last, store } => {
                    found.base = last;
                    found.store = *store;
                }
                Record::Promised(ballot) => found.promised = found.promised.max(ballot),
                Record::Accepted { chosen, ballot, entries } => {
                    found.learn(chosen);
                    found.promised = found.promised.max(ballot);
                    let accepted = entries.into_iter().map(|(slot, command)| (slot, (ballot, command)));
                    found.accepted.extend(accepted);
                }
                Record::Chosen { after, commands } => {
                    found.learn(after);
                    // Commands after a gap are ignored. Without a planted bug there are none.
                    if found.prefix() == after {
                        found.log.extend(commands);
                    }
                }
            }
        }
        let known = found.prefix();
        found.accepted.retain(|slot, _| *slot > known);
        found
    }

    fn prefix(&self) -> u64 {
        self.base + self.log.len() as u64
    }

    /// The commands accepted up to this slot are chosen.
    fn learn(&mut self, chosen: u64) {
        while self.prefix() < chosen
            && let Some((_, command)) = self.accepted.remove(&(self.prefix() + 1))
        {
            self.log.push(command);
        }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Snapshot { last, .. } => write!(f, "snapshot up to {last}"),
            Record::Promised(ballot) => write!(f, "promised {ballot}"),
            Record::Accepted { chosen, ballot, entries } => {
                write!(f, "accepted by {ballot} [{:?}], chosen up to {chosen}", Slots(entries))
            }
            Record::Chosen { after, commands } => write!(f, "chosen after {after} {commands:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, CallId, Key, NodeId, ProcessId, Value};

    fn write(value: i64) -> Command {
        let call_id = CallId { process: ProcessId(value as u32), number: 1 };
        Command::Call { call_id, call: Call::Write { key: Key(0), value: Value(value) }, at: None }
    }

    #[test]
    fn the_last_accepted_command_becomes_the_chosen_one() {
        let ballot = |round| Ballot { round, node: NodeId(1) };
        let accepted = |chosen, round, entries| Record::Accepted { chosen, ballot: ballot(round), entries };
        let found = Recovered::read(vec![
            Record::Promised(ballot(1)),
            accepted(0, 1, vec![(1, write(10)), (2, write(20))]),
            accepted(0, 2, vec![(1, write(11))]),
            accepted(1, 2, vec![(2, write(21)), (4, write(41))]),
            Record::Chosen { after: 2, commands: vec![write(31)] },
            Record::Chosen { after: 9, commands: vec![write(99)] },
        ]);
        assert_eq!(found.log, [write(11), write(21), write(31), write(41)].to_vec());
        assert_eq!(found.promised, ballot(2));
        assert!(found.accepted.is_empty());
    }
}
