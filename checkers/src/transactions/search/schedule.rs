//! Finds a serial order that explains a history by executing its transactions, with backtracking.
//!
//! A transaction runs after the writers of the versions that it read, and after all readers of the versions
//! that it replaces. Of those that can run, the one with the earliest deadline goes first. If none can run,
//! some wait for one another in a cycle, and one of the versions with readers for which they wait was written
//! too early. Then everything back to its writer is undone, the writer has to wait for the transaction that
//! could not replace the version, and the execution goes on. The reason is kept while the other versions on
//! the cycle stay where they are, as in dynamic backtracking (Ginsberg, 1993). With real time the conflict is
//! never far back, so this takes little longer than one execution. The number of steps is bounded.
//!
//! The caller verifies the order by executing it again. If no order is found, there may still be one.
//!
//! Terms: a transaction is *parked* while it waits for another. A [`Choice`] is the decision to run one
//! writer of an object before another, and a [`Nogood`] is a rule that was learned from a conflict. A nogood
//! becomes *void* when a choice on which it depends is undone.

use super::version_index::VersionIndex;
use crate::Budget;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::phenomenon::Order;
use crate::transactions::rows::Rows;
use crate::transactions::txn_table::{NEVER, TxnOutcome, TxnTable};
use rustc_hash::FxHashMap;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::iter::Peekable;
use std::ops::{Index, IndexMut};

/// The most transactions that may be undone: this many for each transaction, plus [`EXTRA_UNDONE`].
const UNDONE_PER_TXN: usize = 8;
const EXTRA_UNDONE: usize = 10_000;

/// An `ok` transaction, which must be part of the order.
pub(crate) struct Due {
    /// The number of the transaction.
    pub txn: u32,
    /// The event of its completion, or its position in its session if events are not in the order of time.
    pub deadline: u32,
}

/// The number of a transaction in the [`TxnTable`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Txn(u32);

/// Why one transaction waits for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    /// The other transaction comes first in real time or in the session, or the waiting one reads from it.
    Known,
    /// The other transaction has still to read this version, which the waiting one replaces.
    Reader { version: u32 },
    /// Both write the same object, and the other transaction must do so first: the version of the waiting one
    /// is still read after the deadline by which the other must have run.
    Outlived,
    /// Running the waiting transaction before the other one led to a conflict. `index` selects the
    /// [`Nogood`] that records this, among those of the waiting transaction.
    Nogood { index: usize },
}

/// A transaction that cannot run before `other`.
#[derive(Clone, Copy)]
struct Wait {
    txn: Txn,
    other: Txn,
    reason: WaitReason,
}

/// The choice to run a transaction before another one that is to replace one of its versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    writer: Txn,
    replacer: Txn,
    moment: Moment,
}

/// The point of the execution at which a choice was made. Backtracking undoes everything from a moment on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Moment {
    /// `2n + 1` if the choice was made by running the transaction at position `n` of the order, and `2n` if
    /// it was assumed just before that, while a conflict was resolved.
    half_steps: u32,
    /// Orders the assumptions that have the same `half_steps`.
    serial: u32,
}

/// A learned rule: a transaction must wait for `other`, because running before it conflicts with the choices
/// in `because`.
#[derive(Debug, Clone)]
struct Nogood {
    other: Txn,
    because: Vec<Choice>,
}

impl Nogood {
    /// Returns the time of the latest choice on which it depends, if any. Undoing that choice makes the
    /// nogood void.
    fn since(&self) -> Option<Moment> {
        self.because.iter().map(|choice| choice.moment).max()
    }
}

/// Returns a serial order of the `committed` transactions that explains every read and respects `respects`,
/// or `None` if none is found. `dues` contains all `ok` transactions, sorted by their deadlines. `lag` is an
/// assumption that saves conflicts: no read begins more events than that after its version was replaced.
pub(crate) fn order(
    table: &TxnTable,
    committed: &[bool],
    index: &VersionIndex,
    respects: Order,
    lag: Option<u32>,
    dues: &[Due],
    budget: &Budget,
) -> Option<Vec<u32>> {
    let mut run = Execution { lag, ..Execution::new(table, index, respects, dues) };
    let mut upcoming = (0..table.len() as u32).filter(|txn| committed[*txn as usize]).map(Txn).peekable();
    loop {
        run.admit(&mut upcoming);
        while let Some(txn) = run.next_ready() {
            if run.has_run(txn) || run.txns[txn].parked_on.is_some() {
                continue;
            }
            match run.waits_for(txn) {
                Some(wait) => run.park(txn, wait.other),
                None => {
                    run.run(txn);
                    run.admit(&mut upcoming);
                }
            }
        }
        let Some(due) = run.due() else { return Some(run.order.into_iter().map(|txn| txn.0).collect()) };
        let given_up = run.undone > UNDONE_PER_TXN * table.len() + EXTRA_UNDONE || budget.is_over();
        if given_up || !run.resolve_conflict(due) {
            return None;
        }
    }
}

/// The state of one transaction during the execution.
#[derive(Clone, Default)]
struct TxnState {
    /// The earliest deadline of this transaction and of all that read from it, directly or through other
    /// transactions. [`NEVER`] if none of these is `ok`.
    deadline: u32,
    /// Its index in [`Execution::dues`], if it is `ok`.
    due_index: Option<u32>,
    /// The previous `ok` transaction of its session, if sessions are respected.
    previous: Option<Txn>,
    /// Its index in [`Execution::order`], if it has run.
    position: Option<u32>,
    /// The transaction for which it waits.
    parked_on: Option<Txn>,
    /// The head of the linked list of the transactions that are parked on this one.
    first_waiter: Option<Txn>,
    /// While it is parked, the next transaction in the same list.
    next_waiter: Option<Txn>,
}

impl Index<Txn> for Vec<TxnState> {
    type Output = TxnState;

    fn index(&self, txn: Txn) -> &TxnState {
        &self.as_slice()[txn.0 as usize]
    }
}

impl IndexMut<Txn> for Vec<TxnState> {
    fn index_mut(&mut self, txn: Txn) -> &mut TxnState {
        &mut self.as_mut_slice()[txn.0 as usize]
    }
}

/// The state of one version during the execution.
struct VersionState {
    /// The event that invoked its last reader.
    last_read: u32,
    /// The number of transactions that have still to read it.
    readers_left: u32,
    /// The version that it replaced when its writer ran, or [`NONE`].
    replaced: u32,
}

/// The state of one object during the execution.
struct ObjectState {
    /// Its current version, or [`NONE`] for an initial version that is never read.
    version: u32,
    /// The length of a prefix of its [`Execution::writers`] in which all have run.
    writers_done: usize,
}

/// The state of the execution: which transactions have run, and for what the others wait.
struct Execution<'r> {
    table: &'r TxnTable,
    index: &'r VersionIndex,
    respects: Order,
    /// By how many events a read may be stale, if that is assumed to be bounded.
    lag: Option<u32>,
    dues: &'r [Due],
    /// The length of the longest prefix of `dues` in which all transactions have run.
    dues_done: usize,
    /// For each object, its writers by their deadlines.
    writers: Rows,
    txns: Vec<TxnState>,
    versions: Vec<VersionState>,
    objects: Vec<ObjectState>,
    /// The transactions that ran.
    order: Vec<Txn>,
    /// Transactions that may be able to run, each after its deadline, by which the heap is ordered.
    ready: BinaryHeap<Reverse<(u32, Txn)>>,
    /// A transaction whose deadline is after this one, and after the one that is due, does not run yet.
    /// Without real time, all of them would otherwise run or wait before each conflict, and be undone by it.
    horizon: u32,
    /// The waiting transactions, and some that no longer wait.
    parked: Vec<Txn>,
    /// The nogoods of each transaction.
    nogoods: FxHashMap<Txn, Vec<Nogood>>,
    /// The transactions with nogoods that become void when a choice is undone.
    voidable: BinaryHeap<(Moment, Txn)>,
    nogood_count: u32,
    /// The number of transactions that were undone.
    undone: usize,
}

impl<'r> Execution<'r> {
    fn new(table: &'r TxnTable, index: &'r VersionIndex, respects: Order, dues: &'r [Due]) -> Execution<'r> {
        let txns = txn_states(table, index, respects, dues);
        let versions = (0..index.object.len() as u32).map(|version| {
            let readers = index.readers.row(version);
            let last_read = readers.iter().map(|reader| table.invoked(*reader)).max().unwrap_or(0);
            VersionState { last_read, readers_left: readers.len() as u32, replaced: NONE }
        });
        let objects = index.initial_versions.iter().map(|&version| ObjectState { version, writers_done: 0 });
        let mut by_deadline: Vec<u32> = (0..table.len() as u32).collect();
        by_deadline.sort_unstable_by_key(|txn| txns[Txn(*txn)].deadline);
        let writes = by_deadline.iter().flat_map(|txn| index.changes(*txn).map(|(_, object)| (object, *txn)));
        Execution {
            table,
            index,
            respects,
            lag: None,
            dues,
            dues_done: 0,
            writers: Rows::of(index.initial_versions.len(), writes),
            txns,
            versions: versions.collect(),
            objects: objects.collect(),
            order: Vec::with_capacity(table.len()),
            ready: BinaryHeap::new(),
            horizon: if respects == Order::Realtime { NEVER } else { 0 },
            parked: Vec::new(),
            nogoods: FxHashMap::default(),
            voidable: BinaryHeap::new(),
            nogood_count: 0,
            undone: 0,
        }
    }

    fn has_run(&self, txn: Txn) -> bool {
        self.txns[txn].position.is_some()
    }

    /// Returns the first transaction of `dues` that has not run.
    fn due(&self) -> Option<Txn> {
        self.dues.get(self.dues_done).map(|due| Txn(due.txn))
    }

    /// Returns the transaction that is due, if real time forbids `txn` to run before it.
    fn due_before(&self, txn: Txn) -> Option<Txn> {
        let due = self.due()?;
        (self.respects == Order::Realtime && self.table.completed(due.0) < self.table.invoked(txn.0))
            .then_some(due)
    }

    /// Moves transactions from `upcoming` to the heap `ready`, up to the first that real time forbids to run.
    fn admit(&mut self, upcoming: &mut Peekable<impl Iterator<Item = Txn>>) {
        while let Some(txn) = upcoming.next_if(|txn| self.due_before(*txn).is_none()) {
            self.push(txn);
        }
    }

    /// Takes the most urgent transaction from the heap `ready`, unless it is beyond the horizon.
    fn next_ready(&mut self) -> Option<Txn> {
        let due = self.dues.get(self.dues_done).map_or(NEVER, |due| due.deadline);
        let Reverse((deadline, txn)) = *self.ready.peek()?;
        if deadline > due.max(self.horizon) {
            return None;
        }
        self.ready.pop();
        Some(txn)
    }

    fn push(&mut self, txn: Txn) {
        self.ready.push(Reverse((self.txns[txn].deadline, txn)));
    }

    /// Makes `txn` wait until `other` has run.
    fn park(&mut self, txn: Txn, other: Txn) {
        self.txns[txn].parked_on = Some(other);
        self.parked.push(txn);
        self.txns[txn].next_waiter = self.txns[other].first_waiter.replace(txn);
    }

    /// Returns whether `other` is not `txn`, and has still to run.
    fn can_wait_for(&self, txn: Txn, other: Txn) -> bool {
        other != txn && !self.has_run(other)
    }

    /// Returns whether the two transactions of a choice now run in the opposite order.
    fn is_reversed(&self, choice: &Choice) -> bool {
        !self.has_run(choice.writer) && self.has_run(choice.replacer)
    }

    /// Returns the writers of an object by their deadlines, without the first ones if these have run.
    fn remaining_writers(&self, object: u32) -> impl Iterator<Item = Txn> + '_ {
        let done = self.objects[object as usize].writers_done;
        self.writers.row(object)[done..].iter().copied().map(Txn)
    }

    /// Returns the transaction for which this one has to wait, and why.
    fn waits_for(&self, txn: Txn) -> Option<Wait> {
        if let Some(other) = self.due_before(txn) {
            return Some(Wait { txn, other, reason: WaitReason::Known });
        }
        let mut earlier = self.txns[txn].previous.into_iter().chain(self.index.sources(txn.0).map(Txn));
        if let Some(other) = earlier.find(|other| self.can_wait_for(txn, *other)) {
            return Some(Wait { txn, other, reason: WaitReason::Known });
        }
        for (index, nogood) in self.nogoods.get(&txn).into_iter().flatten().enumerate() {
            if self.can_wait_for(txn, nogood.other)
                && !nogood.because.iter().any(|choice| self.is_reversed(choice))
            {
                return Some(Wait { txn, other: nogood.other, reason: WaitReason::Nogood { index } });
            }
        }

        // A write waits for the readers of the version that it replaces. With a lag, it also waits for
        // the writers that must run before the last reader of the new version is invoked.
        for (version, object) in self.index.changes(txn.0) {
            let old = self.objects[object as usize].version;
            if old != NONE && self.versions[old as usize].readers_left > 0 {
                let mut readers = self.index.readers.row(old).iter().copied().map(Txn);
                if let Some(other) = readers.rfind(|reader| self.can_wait_for(txn, *reader)) {
                    return Some(Wait { txn, other, reason: WaitReason::Reader { version: old } });
                }
            }
            let last_read =
                self.versions[version as usize].last_read.saturating_sub(self.lag.unwrap_or(NEVER));
            if last_read > self.table.invoked(txn.0) {
                let writers = self.remaining_writers(object);
                let mut earlier_writers =
                    writers.take_while(|writer| self.txns[*writer].deadline < last_read);
                if let Some(other) = earlier_writers.find(|writer| self.can_wait_for(txn, *writer)) {
                    return Some(Wait { txn, other, reason: WaitReason::Outlived });
                }
            }
        }
        None
    }

    /// Appends a transaction to the order, applies its writes, and wakes the transactions that wait for it.
    fn run(&mut self, txn: Txn) {
        self.txns[txn].position = Some(self.order.len() as u32);
        self.order.push(txn);
        for (version, object) in self.index.changes(txn.0) {
            let done = self.remaining_writers(object).take_while(|writer| self.has_run(*writer)).count();
            let object = &mut self.objects[object as usize];
            object.writers_done += done;
            self.versions[version as usize].replaced = std::mem::replace(&mut object.version, version);
        }
        for version in self.index.reads.row(txn.0) {
            self.versions[*version as usize].readers_left -= 1;
        }
        let mut next = self.txns[txn].first_waiter.take();
        while let Some(waiter) = next {
            self.txns[waiter].parked_on = None;
            self.push(waiter);
            next = self.txns[waiter].next_waiter;
        }
        let dues = self.dues[self.dues_done..].iter();
        self.dues_done += dues.take_while(|due| self.has_run(Txn(due.txn))).count();
    }

    /// Finds the transaction that ran too early, and backtracks to it. Returns false if there is none.
    fn resolve_conflict(&mut self, due: Txn) -> bool {
        // Follow the waits from the transaction that is due until one repeats, which gives a cycle.
        let mut path: Vec<Wait> = Vec::new();
        let mut visited: FxHashMap<Txn, usize> = FxHashMap::default();
        let mut at = due;
        let begin = loop {
            if let Some(begin) = visited.get(&at) {
                break *begin;
            }
            // A transaction beyond the horizon is needed, so those up to it get their turn first.
            if self.txns[at].deadline > self.horizon.max(self.dues[self.dues_done].deadline) {
                self.horizon = self.txns[at].deadline;
                return true;
            }
            let Some(wait) = self.waits_for(at) else {
                // The nogood for which this transaction waited has become void. Undoing to a moment in the
                // future undoes no transaction, and only wakes the parked ones.
                self.undo(Moment { half_steps: u32::MAX, serial: 0 });
                return true;
            };
            visited.insert(at, path.len());
            path.push(wait);
            at = wait.other;
        };

        // Reverse the latest choice on the cycle. The other choices become the reason of the new nogood.
        let mut choices = self.choices(&shortened(path.split_off(begin)));
        let Some(latest) = choices.iter().copied().max_by_key(|choice| choice.moment) else { return false };
        choices.retain(|choice| *choice != latest);
        self.nogood_count += 1;
        let Choice { writer: txn, replacer: other, moment } = latest;
        // If `txn` ran too early for several transactions, it must wait for at least one of them. It now
        // waits for `other`, under the assumption that it may still run before the rest. Clearing the lowest
        // bit dates these assumptions just before `txn` ran, so they survive the undo and can be reversed
        // later.
        for choice in choices.iter_mut().filter(|choice| choice.moment == moment) {
            choice.moment = Moment { half_steps: moment.half_steps & !1, serial: self.nogood_count };
        }
        self.undo(moment);
        let nogood = Nogood { other, because: choices };
        if let Some(since) = nogood.since() {
            self.voidable.push((since, txn));
        }
        self.nogoods.entry(txn).or_default().push(nogood);
        true
    }

    /// Returns the choices on which a cycle of waiting transactions depends.
    fn choices(&self, cycle: &[Wait]) -> Vec<Choice> {
        let mut choices: Vec<Choice> = Vec::new();
        for wait in cycle {
            match wait.reason {
                WaitReason::Reader { version } => {
                    let writer = Txn(self.index.writer[version as usize]);
                    // The initial version was not chosen.
                    if writer.0 != NONE
                        && let Some(position) = self.txns[writer].position
                    {
                        let moment = Moment { half_steps: position * 2 + 1, serial: 0 };
                        choices.push(Choice { writer, replacer: wait.txn, moment });
                    }
                }
                WaitReason::Nogood { index } => choices.extend(&self.nogoods[&wait.txn][index].because),
                WaitReason::Known | WaitReason::Outlived => {}
            }
        }
        choices.sort_unstable_by(|one, other| other.cmp(one));
        choices.dedup_by_key(|choice| (choice.writer, choice.replacer));
        choices
    }

    /// Backtracks: wakes all parked transactions, undoes the transactions that ran from `moment` on, and
    /// drops the nogoods that depend on a choice from `moment` on.
    fn undo(&mut self, moment: Moment) {
        for txn in std::mem::take(&mut self.parked) {
            if let Some(other) = self.txns[txn].parked_on.take() {
                self.txns[other].first_waiter = None;
                self.push(txn);
            }
        }

        let undone = self.order.split_off(self.order.len().min(moment.half_steps as usize / 2));
        self.undone += undone.len() + 1;
        for txn in undone.into_iter().rev() {
            self.txns[txn].position = None;
            let deadline = self.txns[txn].deadline;
            for (version, object) in self.index.changes(txn.0).rev() {
                let writers = self.writers.row(object);
                let sooner = writers.partition_point(|writer| self.txns[Txn(*writer)].deadline < deadline);
                let object = &mut self.objects[object as usize];
                object.version = self.versions[version as usize].replaced;
                object.writers_done = object.writers_done.min(sooner);
            }
            for version in self.index.reads.row(txn.0) {
                self.versions[*version as usize].readers_left += 1;
            }
            if let Some(due_index) = self.txns[txn].due_index {
                self.dues_done = self.dues_done.min(due_index as usize);
            }
            self.push(txn);
        }

        while let Some(&(since, txn)) = self.voidable.peek()
            && since >= moment
        {
            self.voidable.pop();
            if let Some(nogoods) = self.nogoods.get_mut(&txn) {
                nogoods.retain(|nogood| nogood.since().is_none_or(|since| since < moment));
            }
        }
    }
}

/// Shortens a cycle in which two transactions wait for readers of the same version. Each of the two waits for
/// all readers, so the first can wait directly for the reader that follows the second, and the waits between
/// are dropped.
fn shortened(mut cycle: Vec<Wait>) -> Vec<Wait> {
    let mut at = 0;
    while at < cycle.len() {
        let reason = cycle[at].reason;
        let again = match reason {
            WaitReason::Reader { .. } => (at + 1..cycle.len()).rfind(|again| cycle[*again].reason == reason),
            _ => None,
        };
        match again {
            // That reader is the first transaction, which cannot wait for itself. So its wait is dropped.
            Some(again) if at == 0 && again + 1 == cycle.len() => {
                cycle.remove(0);
            }
            Some(again) => {
                cycle.drain(at + 1..=again);
            }
            None => at += 1,
        }
    }
    cycle
}

/// Returns the state of each transaction before any has run.
fn txn_states(table: &TxnTable, index: &VersionIndex, respects: Order, dues: &[Due]) -> Vec<TxnState> {
    let mut txns = vec![TxnState { deadline: NEVER, ..TxnState::default() }; table.len()];
    // The dues are sorted, so the first deadline that reaches a transaction is its earliest.
    let mut stack = Vec::new();
    for (due_index, due) in (0..).zip(dues) {
        txns[Txn(due.txn)].due_index = Some(due_index);
        stack.push(Txn(due.txn));
        while let Some(txn) = stack.pop() {
            if txns[txn].deadline == NEVER {
                txns[txn].deadline = due.deadline;
                stack.extend(index.sources(txn.0).map(Txn));
            }
        }
    }

    if respects == Order::Process {
        let mut last_of_process = vec![None; table.processes()];
        for txn in 0..table.len() as u32 {
            let last = &mut last_of_process[table.process(txn) as usize];
            txns[Txn(txn)].previous = *last;
            if table.outcome_of(txn) == TxnOutcome::Ok {
                *last = Some(Txn(txn));
            }
        }
    }
    txns
}
