//! Transactions as the oracles use them.

use crate::testing::spaced;
use history::{
    Call, Event, FailReason, History, Key, Mop, MopResult, NodeId, Op, Outcome, ProcessId, Reply, Value,
};
use std::collections::BTreeMap;

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Ok,
    Fail,
    Unknown,
}

/// A micro-operation with its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OracleMop {
    Append(u64, i64),
    List(u64, Vec<i64>),
    Write(u64, i64),
    Read(u64, Option<i64>),
}

/// A transaction. Times are indexes of events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Txn {
    pub process: u32,
    pub invoked: u64,
    pub completed: u64,
    pub end: End,
    pub mops: Vec<OracleMop>,
}

impl OracleMop {
    fn call(&self) -> Mop {
        match *self {
            OracleMop::Append(key, value) => Mop::Append { key: Key(key), value: Value(value) },
            OracleMop::Write(key, value) => Mop::Write { key: Key(key), value: Value(value) },
            OracleMop::List(key, _) | OracleMop::Read(key, _) => Mop::Read { key: Key(key) },
        }
    }

    fn got(&self) -> MopResult {
        match self {
            OracleMop::Append(..) | OracleMop::Write(..) => MopResult::Done,
            OracleMop::List(_, list) => MopResult::List(list.iter().copied().map(Value).collect()),
            OracleMop::Read(_, value) => MopResult::Value(value.map(Value)),
        }
    }
}

/// Returns the history of some transactions. One of unknown outcome completes at its index, or never if that
/// is `u64::MAX`.
pub(super) fn history(txns: &[Txn]) -> History {
    let mut events = BTreeMap::new();
    for txn in txns {
        let process = ProcessId(txn.process);
        let call = Call::Txn { mops: txn.mops.iter().map(OracleMop::call).collect() };
        let results = txn.mops.iter().map(OracleMop::got).collect();
        let outcome = match txn.end {
            End::Ok => Outcome::Ok(Reply::Txn(results)),
            End::Fail => Outcome::Fail(FailReason::Aborted),
            End::Unknown => Outcome::Unknown(history::UnknownReason::Timeout),
        };
        events.insert(txn.invoked, Event::Invoke { process, node: NodeId(1), call });
        if txn.completed != u64::MAX {
            events.insert(txn.completed, Event::Complete { process, outcome });
        }
    }
    spaced(100_000_000, events.into_values())
}

/// Returns the transactions of a history. A read whose result is unknown becomes a read of `None`.
pub(super) fn txns(history: &History) -> Vec<Txn> {
    let txn = |op: Op<'_>| {
        let Call::Txn { mops } = op.call else { panic!("{op:?}") };
        let (end, results) = match op.outcome {
            Outcome::Ok(Reply::Txn(results)) => (End::Ok, &results[..]),
            Outcome::Fail(_) => (End::Fail, &[][..]),
            _ => (End::Unknown, &[][..]),
        };
        let mop = |(place, mop): (usize, &Mop)| match (mop, results.get(place)) {
            (Mop::Append { key, value }, _) => OracleMop::Append(key.0, value.0),
            (Mop::Write { key, value }, _) => OracleMop::Write(key.0, value.0),
            (Mop::Read { key }, Some(MopResult::List(list))) => {
                OracleMop::List(key.0, list.iter().map(|value| value.0).collect())
            }
            (Mop::Read { key }, Some(MopResult::Value(value))) => {
                OracleMop::Read(key.0, value.map(|value| value.0))
            }
            (Mop::Read { key }, _) => OracleMop::Read(key.0, None),
            _ => panic!("{mop:?}"),
        };
        Txn {
            process: op.process.0,
            invoked: op.invoked as u64,
            completed: op.completed.map_or(u64::MAX, |at| at as u64),
            end,
            mops: mops.iter().enumerate().map(mop).collect(),
        }
    };
    history.ops().map(txn).collect()
}
