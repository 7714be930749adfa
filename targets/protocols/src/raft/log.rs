//! The replicated log.

use super::members::Members;
use crate::ClockReading;
use history::{Call, CallId};
use serde::{Deserialize, Serialize};

/// An entry of Raft's replicated log: a command, and the term in which it was appended.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogEntry {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// What the nodes do when the entry is committed, such as executing a client's call.
    pub command: Command,
}

/// The command of a log entry: usually a client's call.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// No operation: the first entry of each leader's term.
    NoOp,
    /// A client's call.
    Call {
        /// The client and the number of its call.
        call_id: CallId,
        /// The requested operation.
        call: Call,
        /// The reading of the leader's clock, if the call depends on time.
        at: Option<ClockReading>,
    },
    /// A new cluster configuration: which nodes are voters and which are learners.
    Members(Members),
    /// Opaque data of a layer above Raft, which derives its own state from this log
    /// ([`super::Raft::append_opaque`]).
    Opaque(Vec<u8>),
}

/// A position in the log: an index, and the term of the entry there. Positions are ordered as the Raft paper
/// (§5.4.1) compares logs by their last entry: the later term is more up to date, and within one term the
/// longer log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// The entry's term; zero before the first entry.
    pub term: u64,
    /// The entry's index; zero before the first entry.
    pub index: u64,
}

/// The log of a node, in memory.
///
/// * Indexes begin at 1 and have no gaps.
/// * It begins after its base, the last position that a snapshot replaces.
/// * Terms never decrease along the log, unless a bug is planted.
/// * It only grows at its end, except when it is truncated. Truncations are counted, so that the invariants
///   need not compare the whole log.
/// * It holds every configuration since its base, with the index of its entry. Truncating entries removes
///   their configurations.
#[derive(Debug, Default)]
pub struct Log {
    base: LogPosition,
    entries: Vec<LogEntry>,
    members: Vec<(u64, Members)>,
    truncations: u64,
    last_truncated: u64,
}

impl Log {
    /// Creates the empty log of a cluster with these initial members.
    pub(super) fn new(founders: Members) -> Log {
        Log { members: vec![(0, founders)], ..Log::default() }
    }

    /// Creates the log after a snapshot that ends at `base`, where `members` was the configuration, with the
    /// index of its entry.
    pub(super) fn after(base: LogPosition, members: (u64, Members)) -> Log {
        Log { base, members: vec![members], ..Log::default() }
    }

    /// Removes the entries up to `index`, which a snapshot replaces, but keeps the configuration there.
    pub(super) fn compact(&mut self, index: u64) {
        let Some(term) = self.term_at(index) else { return };
        self.entries.drain(..(index - self.base.index) as usize);
        let first = self.members.partition_point(|(at, _)| *at <= index).saturating_sub(1);
        self.members.drain(..first);
        self.base = LogPosition { term, index };
    }

    /// Replaces the log by a snapshot from another node. This counts as truncating the whole log.
    pub(super) fn replace(&mut self, base: LogPosition, members: (u64, Members)) {
        *self = Log { truncations: self.truncations + 1, last_truncated: 1, ..Log::after(base, members) };
    }

    /// Returns the position after which the log begins: the last entry that a snapshot replaces, or zero.
    pub fn base(&self) -> LogPosition {
        self.base
    }

    /// Returns the index of the last entry; zero if there never was one.
    pub fn last_index(&self) -> u64 {
        self.base.index + self.entries.len() as u64
    }

    /// Returns the position of the last entry, by which voters compare logs.
    pub fn last(&self) -> LogPosition {
        let term = self.entries.last().map_or(self.base.term, |entry| entry.term);
        LogPosition { term, index: self.last_index() }
    }

    /// Returns the entry at `index`; `None` if there is none, or if a snapshot has replaced it.
    pub fn get(&self, index: u64) -> Option<&LogEntry> {
        let offset = usize::try_from(index.checked_sub(self.base.index + 1)?).ok()?;
        self.entries.get(offset)
    }

    /// Returns the term of the entry at `index`: zero before the first entry, `None` after the last one. Of
    /// the entries that a snapshot replaces, only the last one's term is known.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.base.index { Some(self.base.term) } else { self.get(index).map(|entry| entry.term) }
    }

    /// Returns the position at `index`, with term zero if the log does not have it.
    pub(super) fn position(&self, index: u64) -> LogPosition {
        LogPosition { term: self.term_at(index).unwrap_or(0), index }
    }

    /// Returns the latest configuration in the log, committed or not, with the index of its entry.
    pub fn members(&self) -> (u64, &Members) {
        self.members_at(u64::MAX)
    }

    /// Returns the latest configuration at or before `index`, with the index of its entry.
    pub(super) fn members_at(&self, index: u64) -> (u64, &Members) {
        let after = self.members.partition_point(|(at, _)| *at <= index);
        let (at, members) = &self.members[after.saturating_sub(1)];
        (*at, members)
    }

    /// Appends an entry and returns its index.
    pub(super) fn append(&mut self, entry: LogEntry) -> u64 {
        if let Command::Members(members) = &entry.command {
            self.members.push((self.last_index() + 1, members.clone()));
        }
        self.entries.push(entry);
        self.last_index()
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: u64) {
        if from <= self.last_index() {
            self.entries.truncate(from.saturating_sub(self.base.index + 1) as usize);
            // The configuration at the base always stays.
            let kept = self.members.partition_point(|(at, _)| *at < from).max(1);
            self.members.truncate(kept);
            self.truncations += 1;
            self.last_truncated = from;
        }
    }

    /// Returns the entries from `from` to `to`, both included.
    pub(super) fn slice(&self, from: u64, to: u64) -> &[LogEntry] {
        let base = self.base.index;
        let end = (to.saturating_sub(base) as usize).min(self.entries.len());
        let start = (from.saturating_sub(base) as usize).saturating_sub(1).min(end);
        &self.entries[start..end]
    }

    /// Returns the index of the first entry of `term` or a later term, or the index after the last entry.
    pub(super) fn first_since(&self, term: u64) -> u64 {
        self.base.index + self.entries.partition_point(|entry| entry.term < term) as u64 + 1
    }

    /// Returns how often the log was truncated, and the first index that was removed the last time.
    pub(super) fn truncations(&self) -> (u64, u64) {
        (self.truncations, self.last_truncated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::NodeId;

    fn log(terms: &[u64]) -> Log {
        let mut log = Log::new(Members::founders(&NodeId::all(1)));
        for &term in terms {
            log.append(LogEntry { term, command: Command::NoOp });
        }
        log
    }

    #[test]
    fn a_later_term_beats_a_longer_log() {
        assert!(log(&[1, 3]).last() > log(&[1, 2, 2, 2]).last());
        assert!(log(&[1, 2, 2]).last() > log(&[1, 2]).last());
        assert!(log(&[1]).last() > log(&[]).last());
    }

    #[test]
    fn index_0_has_a_term_and_the_index_after_the_last_has_none() {
        let log = log(&[1, 2]);
        assert_eq!([log.term_at(0), log.term_at(2), log.term_at(3)], [Some(0), Some(2), None]);
        assert_eq!((log.get(0), log.slice(3, 9).len(), log.slice(1, 1).len()), (None, 0, 1));
    }

    #[test]
    fn first_since_finds_the_first_entry_of_a_term() {
        let log = log(&[1, 1, 4, 4, 6]);
        assert_eq!([1, 2, 4, 5, 6, 7].map(|term| log.first_since(term)), [1, 3, 3, 5, 5, 6]);
    }

    #[test]
    fn truncating_after_the_end_changes_nothing() {
        let mut log = log(&[1, 1]);
        log.truncate(3);
        assert_eq!(log.truncations(), (0, 0));
        log.truncate(2);
        assert_eq!((log.truncations(), log.last_index()), ((1, 2), 1));
    }

    #[test]
    fn compaction_removes_entries_but_keeps_the_last_position() {
        let mut log = log(&[1, 1, 2]);
        let two = Members::founders(&NodeId::all(2));
        log.append(LogEntry { term: 2, command: Command::Members(two.clone()) });
        log.append(LogEntry { term: 3, command: Command::NoOp });
        log.compact(4);
        assert_eq!((log.base(), log.last_index()), (LogPosition { term: 2, index: 4 }, 5));
        assert_eq!([3, 4, 5, 6].map(|index| log.term_at(index)), [None, Some(2), Some(3), None]);
        assert_eq!((log.members(), log.members_at(4)), ((4, &two), (4, &two)));
        assert_eq!((log.slice(5, 9).len(), log.first_since(1), log.truncations()), (1, 5, (0, 0)));
        log.compact(9);
        assert_eq!(log.base().index, 4, "the log ends before index 9");
        log.truncate(5);
        assert_eq!((log.last(), log.members().0), (log.base(), 4));
    }

    #[test]
    fn truncation_removes_the_configurations_in_the_removed_entries() {
        let mut log = log(&[1, 1]);
        let two = Members::founders(&NodeId::all(2));
        log.append(LogEntry { term: 1, command: Command::Members(two.clone()) });
        log.append(LogEntry { term: 1, command: Command::NoOp });
        assert_eq!((log.members(), log.members_at(2).0), ((3, &two), 0));
        log.truncate(4);
        assert_eq!(log.members().0, 3);
        log.truncate(1);
        assert_eq!(log.members(), (0, &Members::founders(&NodeId::all(1))));
    }
}
