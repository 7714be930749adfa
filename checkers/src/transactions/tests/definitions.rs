//! The definition of every level, decided by trying every order of commits.
//!
//! The order of commits gives the order of the versions of each object. Adya's levels are then conditions on
//! the graph of dependencies; those of Cerone, Bernardi and Gotsman ask for a visibility relation, and every
//! relation is tried. Sets of transactions are bit masks of their places in the order of commits.

use super::txn::{End, OracleMop, Txn};
use crate::Isolation::*;
use crate::transactions::Isolation;

type Set = u32;

/// A micro-operation of a committed transaction, on a list or a register.
#[derive(Debug, Clone)]
enum Op {
    Write(u64, i64),
    /// The values that a read returned, without those of failed transactions.
    Read(u64, Vec<i64>),
}

/// Returns for each of `levels` whether it holds. A transaction of unknown outcome has committed if it was
/// read.
pub(super) fn holding(txns: &[Txn], lists: bool, levels: &[Isolation]) -> Vec<bool> {
    let ops: Vec<Vec<Op>> = txns.iter().map(ops).collect();
    let writer = |key: u64, value: i64| {
        let wrote = |op: &Op| matches!(op, Op::Write(k, v) if (*k, *v) == (key, value));
        ops.iter().position(|ops| ops.iter().any(wrote))
    };
    let mut read = vec![false; txns.len()];
    let mut clean = ops.clone();
    for op in clean.iter_mut().flatten() {
        let Op::Read(key, values) = op else { continue };
        // No list ever holds an element twice, not even one of a failed transaction.
        if (1..values.len()).any(|at| values[..at].contains(&values[at])) {
            return vec![false; levels.len()];
        }
        for txn in values.iter().filter_map(|value| writer(*key, *value)) {
            read[txn] = true;
        }
        values.retain(|value| writer(*key, *value).is_none_or(|txn| txns[txn].end != End::Fail));
    }

    let has_aborted_read = (0..txns.len()).any(|txn| read[txn] && txns[txn].end == End::Fail);
    let took_effect = |txn: &usize| txns[*txn].end == End::Ok || txns[*txn].end == End::Unknown && read[*txn];
    let mut holds = vec![false; levels.len()];
    permutations(&mut (0..txns.len()).filter(took_effect).collect::<Vec<_>>(), 0, &mut |order| {
        let Some(mut execution) = Execution::of(txns, &clean, order, lists) else { return };
        execution.is_committed &= !has_aborted_read;
        for (holds, level) in holds.iter_mut().zip(levels) {
            *holds = *holds || execution.satisfies(*level);
        }
    });
    holds
}

/// Returns the writes of a transaction, and its reads if their results are known.
fn ops(txn: &Txn) -> Vec<Op> {
    let op = |mop: &OracleMop| match mop {
        OracleMop::Append(key, value) | OracleMop::Write(key, value) => Some(Op::Write(*key, *value)),
        _ if txn.end != End::Ok => None,
        OracleMop::List(key, list) => Some(Op::Read(*key, list.clone())),
        OracleMop::Read(key, value) => Some(Op::Read(*key, value.iter().copied().collect())),
    };
    txn.mops.iter().filter_map(op).collect()
}

fn permutations(items: &mut [usize], fixed: usize, visit: &mut dyn FnMut(&[usize])) {
    if fixed == items.len() {
        return visit(items);
    }
    for next in fixed..items.len() {
        items.swap(fixed, next);
        permutations(items, fixed + 1, visit);
        items.swap(fixed, next);
    }
}

/// A read, or the write that installs a transaction's version of an object.
#[derive(Debug, Clone, Copy)]
struct Event {
    txn: usize,
    key: u64,
    is_write: bool,
    /// The other transactions whose writes a read returned, or the earlier writers of the object for a write.
    sources: Set,
    /// The writers of the versions after the one that a read returned, perhaps with the reader itself.
    later: Set,
}

/// A history with one order of commits.
struct Execution {
    count: usize,
    events: Vec<Event>,
    /// For each transaction, those that its process had completed before, and all that had completed before.
    session: Vec<Set>,
    time: Vec<Set>,
    /// Whether each read returned a final version of an earlier commit, or an earlier write of its own
    /// transaction.
    is_committed: bool,
    /// Whether each read after a write of its transaction returned the last such write.
    reads_own_writes: bool,
}

/// The axioms of Cerone, Bernardi and Gotsman beyond those of read atomic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Axiom {
    Session,
    Time,
    TransVis,
    NoConflict,
    Prefix,
    TotalVis,
}

fn before(txn: usize) -> Set {
    (1 << txn) - 1
}

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..(Set::BITS - set.leading_zeros()) as usize).filter(move |txn| set >> txn & 1 == 1)
}

impl Execution {
    /// Returns `None` if some read returned what the object never held, when the writes are applied in this
    /// order.
    fn of(txns: &[Txn], ops: &[Vec<Op>], order: &[usize], lists: bool) -> Option<Execution> {
        let mut writes: Vec<(u64, i64, usize, usize)> = Vec::new();
        for (txn, number) in order.iter().enumerate() {
            for (at, op) in ops[*number].iter().enumerate() {
                if let Op::Write(key, value) = op {
                    writes.push((*key, *value, txn, at));
                }
            }
        }

        let mut events = Vec::new();
        let mut is_committed = true;
        let mut reads_own_writes = true;
        for (txn, number) in order.iter().enumerate() {
            for (at, op) in ops[*number].iter().enumerate() {
                let (Op::Write(key, _) | Op::Read(key, _)) = *op;
                let of_key = || writes.iter().filter(|write| write.0 == key);
                let writers =
                    |from, to| of_key().take(to).skip(from).fold(0, |set: Set, write| set | 1 << write.2);
                let Op::Read(_, values) = op else {
                    if !of_key().any(|write| write.2 == txn && write.3 > at) {
                        let sources = writers(0, usize::MAX) & before(txn);
                        events.push(Event { txn, key, is_write: true, sources, later: 0 });
                    }
                    continue;
                };

                let count = match values.last() {
                    Some(value) if !lists => of_key().position(|write| write.1 == *value)? + 1,
                    _ => of_key()
                        .map(|write| &write.1)
                        .take(values.len())
                        .eq(values)
                        .then_some(values.len())?,
                };
                let last = of_key().take(count).last();
                if let Some((_, _, writer, written)) = last.copied() {
                    let is_final = !of_key().any(|write| write.2 == writer && write.3 > written);
                    is_committed &= writer < txn && is_final || writer == txn && written < at;
                }
                let own = of_key().rfind(|write| write.2 == txn && write.3 < at);
                reads_own_writes &= own.is_none() || own == last;
                let sources = writers(if lists { 0 } else { count.saturating_sub(1) }, count) & !(1 << txn);
                events.push(Event { txn, key, is_write: false, sources, later: writers(count, usize::MAX) });
            }
        }

        let completed_before = |txn: &Txn, same_process: bool| {
            let is_before = |other: &Txn| {
                other.end == End::Ok
                    && other.completed < txn.invoked
                    && (!same_process || other.process == txn.process)
            };
            (0..order.len())
                .filter(|place| is_before(&txns[order[*place]]))
                .fold(0, |set, place| set | 1 << place)
        };
        let [session, time] =
            [true, false].map(|same| order.iter().map(|txn| completed_before(&txns[*txn], same)).collect());
        Some(Execution { count: order.len(), events, session, time, is_committed, reads_own_writes })
    }

    fn satisfies(&self, level: Isolation) -> bool {
        use Axiom::*;
        let respects = |earlier: &[Set]| (0..self.count).all(|txn| earlier[txn] & !before(txn) == 0);
        let model = match level {
            ReadUncommitted => return true,
            StrongSessionReadUncommitted => return respects(&self.session),
            StrongReadUncommitted => return respects(&self.time),
            _ if !self.is_committed => return false,
            ReadCommitted => return true,
            StrongSessionReadCommitted => return respects(&self.session),
            StrongReadCommitted => return respects(&self.time),
            _ if !self.reads_own_writes => return false,
            MonotonicView => return !self.has_g_monotonic(),
            MonotonicSnapshotRead => return self.reads_growing_snapshots(),
            model => model,
        };
        let all = before(self.count);
        let writers =
            self.events.iter().filter(|event| event.is_write).fold(0, |set, event| set | 1 << event.txn);
        let axioms: &[Axiom] = match model {
            MonotonicAtomicView => return !self.has_vanished_transaction(),
            RcAtomicVisibility => return respects(&self.session) && !self.has_vanished_transaction(),
            CursorStability => return !self.has_g_cursor(),
            ConsistentView | ForwardConsistentView => return !self.has_g_single(),
            UpdateSerializable => return (0..self.count).all(|txn| !self.has_cycle(writers | 1 << txn)),
            RepeatableRead => return !self.has_cycle(all),
            ReadAtomic => &[Session],
            UpdateAtomic => &[Session, NoConflict],
            Causal => &[Session, TransVis],
            ParallelSnapshotIsolation => &[TransVis, NoConflict],
            PrefixConsistency => &[Session, Prefix],
            SnapshotIsolation => &[Prefix, NoConflict],
            StrongSessionSnapshotIsolation => &[Session, Prefix, NoConflict],
            StrongSnapshotIsolation => &[Time, Prefix, NoConflict],
            Serializable => &[TotalVis],
            StrongSessionSerializable => &[Session, TotalVis],
            StrictSerializable => &[Time, TotalVis],
            _ => unreachable!("{model} was decided above"),
        };
        self.has_visibility(axioms, &mut Vec::new())
    }

    fn events_of(&self, txn: usize) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| event.txn == txn)
    }

    /// Returns each read with the earlier events of its transaction.
    fn reads(&self) -> impl Iterator<Item = (&Event, impl Iterator<Item = &Event>)> {
        let reads = self.events.iter().enumerate().filter(|(_, event)| !event.is_write);
        reads.map(|(at, read)| (read, self.events[..at].iter().filter(|event| event.txn == read.txn)))
    }

    /// Returns the target of the anti-dependency of a read: the writer of the next version, unless that is
    /// the reader.
    fn overwriter(read: &Event) -> Option<usize> {
        members(read.later).next().filter(|txn| *txn != read.txn)
    }

    /// Returns `txn` and all that depend on it by `ww` and `wr`, in any number of steps.
    fn dependents(&self, txn: usize) -> Set {
        let add = |set: Set, event: &Event| if event.sources & set != 0 { set | 1 << event.txn } else { set };
        // Dependencies follow the order of commits, so one pass is enough.
        self.events.iter().fold(1 << txn, add)
    }

    fn has_vanished_transaction(&self) -> bool {
        self.reads()
            .any(|(read, mut earlier)| earlier.any(|seen| !seen.is_write && seen.sources & read.later != 0))
    }

    fn has_g_cursor(&self) -> bool {
        self.reads().any(|(read, _)| {
            let mut updates =
                self.events_of(read.txn).filter(|event| event.is_write && event.key == read.key);
            updates.any(|update| update.sources & read.later != 0)
        })
    }

    fn has_g_single(&self) -> bool {
        let closes = |read: &Event| {
            Execution::overwriter(read).is_some_and(|txn| self.dependents(txn) >> read.txn & 1 == 1)
        };
        self.reads().any(|(read, _)| closes(read))
    }

    fn has_g_monotonic(&self) -> bool {
        self.reads().any(|(read, mut earlier)| {
            let dependents = Execution::overwriter(read).map_or(0, |txn| self.dependents(txn));
            earlier.any(|event| event.sources & dependents != 0)
        })
    }

    /// Returns whether the dependencies and anti-dependencies among these transactions form a cycle.
    fn has_cycle(&self, mut left: Set) -> bool {
        let has_predecessor = |txn: usize, left: Set| {
            self.events.iter().any(|event| {
                let depends = event.txn == txn && event.sources & left != 0;
                depends || left >> event.txn & 1 == 1 && Execution::overwriter(event) == Some(txn)
            })
        };
        while let Some(first) = members(left).find(|txn| !has_predecessor(*txn, left)) {
            left &= !(1 << first);
        }
        left != 0
    }

    /// Returns whether each event can have a snapshot, a number of commits, that is not below that of the
    /// event before.
    fn reads_growing_snapshots(&self) -> bool {
        (0..self.count).all(|txn| {
            let next = |least: usize, event: &Event| {
                (least..=txn).find(|commits| {
                    event.sources & !before(*commits) == 0 && event.later & before(*commits) == 0
                })
            };
            self.events_of(txn).try_fold(0, next).is_some()
        })
    }

    /// Returns whether `visible`, the sets of transactions that the first ones see, can be continued under
    /// these axioms.
    fn has_visibility(&self, axioms: &[Axiom], visible: &mut Vec<Set>) -> bool {
        let txn = visible.len();
        if txn == self.count {
            return true;
        }
        (0..=before(txn)).any(|set| {
            let contains = |others: Set| others & !set == 0;
            let obeys = |axiom: &Axiom| match axiom {
                Axiom::Session => contains(self.session[txn]),
                Axiom::Time => contains(self.time[txn]),
                Axiom::TransVis => members(set).all(|other| contains(visible[other])),
                Axiom::NoConflict => {
                    self.events_of(txn).all(|event| !event.is_write || contains(event.sources))
                }
                Axiom::Prefix => (set + 1).is_power_of_two(),
                Axiom::TotalVis => set == before(txn),
            };
            let explains =
                |event: &Event| event.is_write || contains(event.sources) && event.later & set == 0;
            if !axioms.iter().all(obeys) || !self.events_of(txn).all(explains) {
                return false;
            }

            visible.push(set);
            let found = self.has_visibility(axioms, visible);
            visible.pop();
            found
        })
    }
}
