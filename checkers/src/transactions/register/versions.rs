//! Finds the writers and readers of each version of a register, and contradictions within transactions.
//!
//! A *version* is a register together with a value. Values are unique, so a read identifies its writer. A
//! register is *ambiguous*, and is not checked, if that does not hold. There are three passes: the first
//! finds the writer of each version, the second marks transactions of unknown outcome as committed if an `ok`
//! one read from them, and the third follows the micro-operations of each `ok` transaction. The third pass
//! finds anomalies such as aborted reads and lost updates, and the *updates*: a transaction that reads a
//! version and then writes the register shows which version came next.

use super::recorded::RecordedRegisters;
use crate::transactions::direct_anomalies::{DirectAnomalies, DirectAnomaly, NONE};
use crate::transactions::phenomenon::Phenomenon;
use crate::transactions::txn_table::{TxnOutcome, UNREAD};

/// A transaction that read a version and then replaced it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Update {
    pub old: u32,
    pub new: u32,
    pub txn: u32,
}

/// The versions of all registers: which transaction wrote each, and which read it.
#[derive(Debug)]
pub(crate) struct RegisterVersions {
    /// For each version, the transaction that wrote it, or [`NONE`]. A failed transaction is given only if no
    /// other one wrote the version.
    pub writer: Vec<u32>,
    /// The micro-operation that wrote it, as an index into `TxnTable::all_mops`.
    mop: Vec<u32>,
    /// For each version, whether it is the last one that its transaction wrote to the register.
    pub is_final: Vec<bool>,
    /// For each version, whether it is the initial one of its register.
    pub is_initial: Vec<bool>,
    /// For each transaction, whether it certainly took effect: it is ok, or one of its writes was read.
    pub committed: Vec<bool>,
    /// One version of each register that cannot be checked, because a value was written to it twice, or the
    /// initial value was written.
    pub ambiguous: Vec<u32>,
    is_ambiguous: Vec<bool>,
    /// The reads of registers that the transaction had not written before: the version and the transaction.
    pub reads: Vec<(u32, u32)>,
    /// The reads that returned a version of another transaction although the reader had written the register:
    /// that other transaction and the reader. Models from read atomic on forbid such reads.
    pub reads_after_writes: Vec<(u32, u32)>,
    /// The cases in which a transaction read a version and then replaced it.
    pub updates: Vec<Update>,
}

/// The state of one register within the transaction that is being scanned.
#[derive(Debug, Clone, Copy)]
struct RegisterState {
    /// The last micro-operation that used it. If that is older than the transaction, nothing is known.
    touched: u32,
    /// The version that it must have now.
    now: u32,
    /// The version that was read first, if the register was not written before.
    external: u32,
    /// Whether it was written.
    wrote: bool,
}

impl RegisterVersions {
    /// Derives the versions from the recorded reads and writes, and adds the anomalies that this shows to
    /// `direct`.
    pub fn of(recorded: &RecordedRegisters, direct: &mut DirectAnomalies) -> RegisterVersions {
        let table = &recorded.table;
        let count = recorded.versions.len();
        let mut versions = RegisterVersions {
            writer: vec![NONE; count],
            mop: vec![NONE; count],
            is_final: vec![true; count],
            is_initial: recorded.versions.iter().map(|(_, value)| *value == recorded.initial).collect(),
            committed: (0..table.len() as u32).map(|txn| table.outcome_of(txn) == TxnOutcome::Ok).collect(),
            ambiguous: Vec::new(),
            is_ambiguous: vec![false; table.keys()],
            reads: Vec::new(),
            reads_after_writes: Vec::new(),
            updates: Vec::new(),
        };
        for txn in 0..table.len() as u32 {
            versions.add_writes(recorded, txn);
        }

        for txn in (0..table.len() as u32).filter(|txn| table.outcome_of(*txn) == TxnOutcome::Ok) {
            for mop in table.mops(txn).iter().filter(|mop| !mop.is_write() && mop.arg != UNREAD) {
                let writer = versions.writer[mop.arg as usize];
                if writer != NONE
                    && table.outcome_of(writer) == TxnOutcome::Unknown
                    && !versions.is_ambiguous(mop.key())
                {
                    versions.committed[writer as usize] = true;
                }
            }
        }

        let nothing = RegisterState { touched: NONE, now: NONE, external: NONE, wrote: false };
        let mut known = vec![nothing; table.keys()];
        let mut updater = vec![NONE; count];
        for txn in (0..table.len() as u32).filter(|txn| table.outcome_of(*txn) == TxnOutcome::Ok) {
            versions.scan_txn(recorded, txn, &mut known, &mut updater, direct);
        }
        versions
    }

    /// Records a transaction as the writer of its versions.
    fn add_writes(&mut self, recorded: &RecordedRegisters, txn: u32) {
        let table = &recorded.table;
        let has_failed = table.outcome_of(txn) == TxnOutcome::Fail;
        let span = table.span(txn);
        for (at, mop) in span.clone().zip(table.mops(txn)).filter(|(_, mop)| mop.is_write()) {
            let version = mop.arg as usize;
            let known = self.writer[version];
            let has_writer = known != NONE && table.outcome_of(known) != TxnOutcome::Fail;
            if self.is_initial[version] || (has_writer && !has_failed) {
                if !self.is_ambiguous(mop.key()) {
                    self.is_ambiguous[mop.key() as usize] = true;
                    self.ambiguous.push(mop.arg);
                }
            } else if !has_writer {
                self.writer[version] = txn;
                self.mop[version] = at as u32;
                let rest = &table.all_mops()[at + 1..span.end];
                self.is_final[version] =
                    !rest.iter().any(|later| later.is_write() && later.key() == mop.key());
            }
        }
    }

    /// Follows the micro-operations of a transaction. `known` has the state of each register, and `updater`
    /// the last transaction that replaced each version after reading it.
    fn scan_txn(
        &mut self,
        recorded: &RecordedRegisters,
        txn: u32,
        known: &mut [RegisterState],
        updater: &mut [u32],
        direct: &mut DirectAnomalies,
    ) {
        let span = recorded.table.span(txn);
        let first = span.start as u32;
        for at in span {
            let mop = recorded.table.all_mops()[at];
            let key = mop.key();
            let version = mop.arg;
            let at = at as u32;
            if version == UNREAD {
                continue;
            }
            let known = &mut known[key as usize];
            let is_first_access = known.touched == NONE || known.touched < first;
            if mop.is_write() {
                let external = if is_first_access || known.wrote { NONE } else { known.external };
                // Reads from a failed transaction, from this one itself or from none are reported as such.
                if external != NONE && !self.is_ambiguous(key) && self.is_update(recorded, external, txn) {
                    let other = std::mem::replace(&mut updater[external as usize], txn);
                    if other != NONE && other != txn {
                        let txns = [other, txn];
                        direct.add(DirectAnomaly { what: Phenomenon::LostUpdate, key, txns, at: external });
                    }
                    let writes = recorded.table.mops(txn).iter().rev();
                    let last = writes.copied().find(|mop| mop.is_write() && mop.key() == key);
                    self.updates.push(Update {
                        old: external,
                        new: last.map_or(version, |mop| mop.arg),
                        txn,
                    });
                }
                *known = RegisterState { touched: at, now: version, external: NONE, wrote: true };
                continue;
            }
            if !is_first_access && version != known.now {
                direct.add(DirectAnomaly { what: Phenomenon::Internal, key, txns: [txn, NONE], at });
            }
            let external = if is_first_access { version } else { known.external };
            let wrote = !is_first_access && known.wrote;
            let is_new_version = is_first_access || version != known.now;
            *known = RegisterState { touched: at, now: version, external, wrote };
            self.read(recorded, txn, at, is_new_version, wrote, direct);
        }
    }

    /// Whether a transaction that read a version and wrote the register replaced that version.
    fn is_update(&self, recorded: &RecordedRegisters, version: u32, txn: u32) -> bool {
        let writer = self.writer[version as usize];
        let others = writer != NONE && writer != txn && recorded.table.outcome_of(writer) != TxnOutcome::Fail;
        self.is_initial[version as usize] || others
    }

    /// Handles a read of a register. `is_new_version` says whether it returned another version than the
    /// transaction had seen before, and `wrote` whether the transaction had written the register.
    fn read(
        &mut self,
        recorded: &RecordedRegisters,
        txn: u32,
        at: u32,
        is_new_version: bool,
        wrote: bool,
        direct: &mut DirectAnomalies,
    ) {
        let mop = recorded.table.all_mops()[at as usize];
        let key = mop.key();
        let version = mop.arg as usize;
        let writer = self.writer[version];
        let is_initial = self.is_initial[version];

        // `has_dependency` is whether the read shows which other transaction, if any, came before this one.
        let (anomaly, has_dependency) = if is_initial {
            (None, !self.is_ambiguous(key))
        } else if writer == NONE {
            (Some((Phenomenon::GarbageRead, NONE)), false)
        } else if recorded.table.outcome_of(writer) == TxnOutcome::Fail {
            (Some((Phenomenon::AbortedRead, writer)), false)
        } else if self.is_ambiguous(key) {
            // All else depends on which of several equal writes was read.
            (None, false)
        } else if writer == txn && self.mop[version] > at {
            (Some((Phenomenon::FutureRead, NONE)), false)
        } else if writer == txn {
            (None, false)
        } else if !self.is_final[version] {
            (Some((Phenomenon::IntermediateRead, writer)), true)
        } else {
            (None, true)
        };
        if is_new_version && let Some((what, other)) = anomaly {
            direct.add(DirectAnomaly { what, key, txns: [txn, other], at });
        }

        if !has_dependency {
            return;
        }
        if !wrote {
            self.reads.push((version as u32, txn));
        } else if writer != NONE {
            self.reads_after_writes.push((writer, txn));
        }
    }

    /// Returns whether a register cannot be checked, because a value was written to it twice, or the initial
    /// value was written.
    pub fn is_ambiguous(&self, key: u32) -> bool {
        self.is_ambiguous[key as usize]
    }

    /// Returns the initial version of each register, or [`NONE`] if no micro-operation has its value.
    pub fn initial_versions(&self, recorded: &RecordedRegisters) -> Vec<u32> {
        let mut initial = vec![NONE; recorded.table.keys()];
        for (version, (key, _)) in recorded.versions.iter().enumerate() {
            if self.is_initial[version] {
                initial[*key as usize] = version as u32;
            }
        }
        initial
    }

    /// Returns whether a version counts when versions are ordered: a committed transaction wrote it, and did
    /// not overwrite it itself.
    pub fn counts(&self, version: u32) -> bool {
        let writer = self.writer[version as usize];
        writer != NONE && self.committed[writer as usize] && self.is_final[version as usize]
    }
}
