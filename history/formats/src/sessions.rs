//! Builds histories from formats that only have sessions of transactions on registers, without times.
//!
//! A session is the sequence of transactions of one client, and becomes one process. Each transaction becomes
//! an invocation that is followed at once by its completion. The times of these events only count them.

pub(crate) mod awdit;
pub(crate) mod dbcop;
pub(crate) mod plume;

use super::ReadError;
use history::{
    Call, Event, FailReason, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Time, TimedEvent, Value,
};
use rustc_hash::{FxHashMap, FxHashSet};

/// The maximum number of buffered micro-operations, until it is known whether the file writes zeros itself.
const MAX_BUFFERED: usize = 1 << 18;

/// A read or write of a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct RegisterMop {
    write: bool,
    key: Key,
    /// `None` if it read the initial value.
    value: Option<Value>,
}

impl RegisterMop {
    /// Returns a write of this value if `write` is set, or else a read that returned it.
    pub fn new(write: bool, key: i64, value: i64) -> Result<RegisterMop, String> {
        let number =
            u64::try_from(key).map_err(|_| format!("key {key} is negative: number keys from 0 on"))?;
        Ok(RegisterMop { write, key: Key(number), value: Some(Value(value)) })
    }

    /// Returns a read that found the initial value of a register.
    pub fn unwritten(key: i64) -> Result<RegisterMop, String> {
        Ok(RegisterMop { value: None, ..RegisterMop::new(false, key, 0)? })
    }
}

/// A buffered transaction.
struct Buffered {
    line: usize,
    session: i64,
    mops: usize,
    committed: bool,
}

/// Converts transactions into events.
///
/// In some formats 0 is the value of an unwritten register. But some tools write these zeros into the file as
/// a transaction of their own, before the others or after them. So the first transactions are buffered until
/// it is known for each key whether its 0 was written.
pub(super) struct Sessions<'v> {
    /// Whether 0 is the value of an unwritten register.
    zero_is_initial: bool,
    written_zero: FxHashSet<Key>,
    read_initial: FxHashSet<Key>,
    buffered: Option<Vec<Buffered>>,
    mops: Vec<RegisterMop>,
    processes: FxHashMap<i64, ProcessId>,
    next: u64,
    visit: &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
}

impl<'v> Sessions<'v> {
    /// Starts a history. `zero_is_initial` says whether an unwritten register holds 0. `visit` receives each
    /// event with the line of its transaction.
    pub fn new(
        zero_is_initial: bool,
        visit: &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
    ) -> Sessions<'v> {
        Sessions {
            zero_is_initial,
            written_zero: FxHashSet::default(),
            read_initial: FxHashSet::default(),
            buffered: if zero_is_initial { Some(Vec::new()) } else { None },
            mops: Vec::new(),
            processes: FxHashMap::default(),
            next: 0,
            visit,
        }
    }

    /// Adds a transaction that begins on this line to a session, in the order in which the session ran them.
    /// `committed` is false if the transaction was aborted.
    ///
    /// # Errors
    /// If it writes an initial zero after another transaction has read it, or `visit` returns an error.
    pub fn transaction(
        &mut self,
        line: usize,
        session: i64,
        mops: &[RegisterMop],
        committed: bool,
    ) -> Result<(), ReadError> {
        if self.zero_is_initial && committed {
            for mop in mops.iter().filter(|mop| mop.write && mop.value == Some(Value(0))) {
                self.note_zero(mop.key).map_err(|why| ReadError::Garbled { line, why })?;
            }
        }
        let Some(buffered) = &mut self.buffered else { return self.emit(line, session, mops, committed) };
        buffered.push(Buffered { line, session, mops: mops.len(), committed });
        self.mops.extend_from_slice(mops);
        if self.mops.len() >= MAX_BUFFERED { self.release() } else { Ok(()) }
    }

    fn note_zero(&mut self, key: Key) -> Result<(), String> {
        self.written_zero.insert(key);
        if self.read_initial.contains(&key) {
            let advice = "move the transaction that writes the initial zeros to the beginning of the file";
            return Err(format!("0 is written to {key} after 0 was read as its initial value: {advice}"));
        }
        Ok(())
    }

    /// Passes on the transactions that are still buffered.
    pub fn finish(mut self) -> Result<(), ReadError> {
        self.release()
    }

    /// Passes on the buffered transactions.
    fn release(&mut self) -> Result<(), ReadError> {
        let mops = std::mem::take(&mut self.mops);
        let mut rest = &mops[..];
        for buffered in self.buffered.take().unwrap_or_default() {
            let (these, after) = rest.split_at(buffered.mops);
            rest = after;
            self.emit(buffered.line, buffered.session, these, buffered.committed)?;
        }
        Ok(())
    }

    fn emit(
        &mut self,
        line: usize,
        session: i64,
        mops: &[RegisterMop],
        committed: bool,
    ) -> Result<(), ReadError> {
        let call_mops = mops.iter().map(|mop| match mop.value {
            Some(value) if mop.write => Mop::Write { key: mop.key, value },
            _ => Mop::Read { key: mop.key },
        });
        let call = Call::Txn { mops: call_mops.collect() };
        let outcome = if committed {
            Outcome::Ok(Reply::Txn(mops.iter().map(|mop| self.result(mop)).collect()))
        } else {
            Outcome::Fail(FailReason::Aborted)
        };
        let next_process = ProcessId(self.processes.len() as u32);
        let process = *self.processes.entry(session).or_insert(next_process);
        self.event(line, Event::Invoke { process, node: NodeId(0), call })?;
        self.event(line, Event::Complete { process, outcome })
    }

    /// Returns the result of a micro-operation of a committed transaction. A read of the initial value
    /// returns `None`.
    fn result(&mut self, mop: &RegisterMop) -> MopResult {
        if mop.write {
            return MopResult::Done;
        }
        if self.zero_is_initial && mop.value == Some(Value(0)) && !self.written_zero.contains(&mop.key) {
            self.read_initial.insert(mop.key);
            return MopResult::Value(None);
        }
        MopResult::Value(mop.value)
    }

    fn event(&mut self, line: usize, event: Event) -> Result<(), ReadError> {
        let time = Time(self.next);
        self.next += 1;
        (self.visit)(line, TimedEvent { time, event })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_committed_reads_decide_that_zero_is_initial() {
        for committed in [false, true] {
            let mut visit = |_: usize, _: TimedEvent| Ok(());
            let mut sessions = Sessions::new(true, &mut visit);
            // So many that later transactions are not buffered.
            let many = vec![RegisterMop::new(false, 1, 0).unwrap(); MAX_BUFFERED];
            sessions.transaction(1, 0, &many, true).unwrap();
            sessions.transaction(2, 0, &[RegisterMop::new(false, 2, 0).unwrap()], committed).unwrap();
            let write = sessions.transaction(3, 0, &[RegisterMop::new(true, 2, 0).unwrap()], true);
            assert_eq!(write.is_err(), committed, "{write:?}");
        }
    }
}
