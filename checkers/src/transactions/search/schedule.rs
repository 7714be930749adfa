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

use super::version_index::{Rows, VersionIndex};
use crate::Budget;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::phenomenon::Order;
use crate::transactions::txn_table::{NEVER, TxnOutcome, TxnTable};
use rustc_hash::FxHashMap;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The most transactions that may be undone: this many for each transaction, plus [`EXTRA_UNDONE`].
const UNDONE_PER_TXN: usize = 8;
const EXTRA_UNDONE: usize = 10_000;

/// Why one transaction waits for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    /// The other transaction comes first in real time or in the session, or the waiting one reads from it.
    Known,
    /// The other transaction has still to read the version with this number, which the waiting one replaces.
    Reader(u32),
    /// Both write the same object, and the other transaction must do so first: the version of the waiting one
    /// is still read after the deadline by which the other must have run.
    Outlived,
    /// Running the waiting transaction before the other one led to a conflict. The number is the index of the
    /// [`Nogood`] that records this, among those of the waiting transaction.
    Nogood(usize),
}

/// The choice to run a transaction before another one that is to replace one of its versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    writer: u32,
    replacer: u32,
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
    other: u32,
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
/// or `None` if none is found. `dues` contains each `ok` transaction with its deadline, sorted by the
/// deadline: the event of its completion, or its place in its session if events are not in the order of time.
pub(crate) fn order(
    table: &TxnTable,
    committed: &[bool],
    index: &VersionIndex,
    respects: Order,
    dues: &[(u32, u32)],
    budget: &Budget,
) -> Option<Vec<u32>> {
    let mut run = Execution::new(table, index, respects, dues);
    let mut waiting = (0..table.len() as u32).filter(|txn| committed[*txn as usize]).peekable();
    loop {
        run.ready(&mut waiting);
        while let Some(Reverse((_, txn))) = run.ready.pop() {
            if run.has_run(txn) || run.parked_on[txn as usize] != NONE {
                continue;
            }
            match run.waits_for(txn) {
                Some((other, _)) => run.park(txn, other),
                None => {
                    run.run(txn);
                    run.ready(&mut waiting);
                }
            }
        }
        if run.due() == NONE {
            return Some(run.order);
        }
        let given_up = run.undone > UNDONE_PER_TXN * table.len() + EXTRA_UNDONE || budget.is_over();
        if given_up || !run.resolve_conflict() {
            return None;
        }
    }
}

/// The state of the execution: which transactions have run, and for what the others wait.
struct Execution<'r> {
    table: &'r TxnTable,
    index: &'r VersionIndex,
    respects: Order,
    dues: &'r [(u32, u32)],
    /// The deadline of each transaction.
    deadline: Vec<u32>,
    /// The place of each transaction in `dues`.
    due_place: Vec<u32>,
    /// The length of the longest prefix of `dues` in which all transactions have run.
    dues_done: usize,
    /// The previous transaction in the session of each, if sessions are respected.
    previous: Vec<u32>,
    /// For each object, its writers by their deadlines.
    writers: Rows,
    /// For each object, the length of a prefix of its `writers` in which all have run.
    replaced: Vec<u32>,
    /// For each version, the invocation of its last reader.
    last_read: Vec<u32>,
    /// The transactions that ran.
    order: Vec<u32>,
    /// The place of each transaction in `order`, or [`NONE`].
    place: Vec<u32>,
    /// The current version of each object.
    held: Vec<u32>,
    /// For each version, the version that its object held before.
    before: Vec<u32>,
    /// The number of transactions that have still to read each version.
    readers_left: Vec<u32>,
    /// Transactions that may be able to run, by deadline.
    ready: BinaryHeap<Reverse<(u32, u32)>>,
    /// The transaction for which each one waits.
    parked_on: Vec<u32>,
    /// The waiting transactions, and some that no longer wait.
    parked: Vec<u32>,
    /// For each transaction, the head of the linked list of the transactions that are parked on it.
    first_waiter: Vec<u32>,
    /// For each parked transaction, the next one in the same list, or [`NONE`].
    next_waiter: Vec<u32>,
    /// The nogoods of each transaction.
    nogoods: FxHashMap<u32, Vec<Nogood>>,
    /// The transactions with nogoods that become void when a choice is undone.
    voidable: BinaryHeap<(Moment, u32)>,
    nogood_count: u32,
    /// The number of transactions that were undone.
    undone: usize,
}

impl<'r> Execution<'r> {
    fn new(
        table: &'r TxnTable,
        index: &'r VersionIndex,
        respects: Order,
        dues: &'r [(u32, u32)],
    ) -> Execution<'r> {
        let txns = table.len();
        let versions = index.object.len();
        let objects = index.initial_versions.len();
        let deadline = deadlines(txns, index, dues);
        let last_read = (0..versions as u32).map(|version| {
            index.readers.row(version).iter().map(|reader| table.invoked(*reader)).max().unwrap_or(0)
        });
        let mut by_deadline: Vec<u32> = (0..txns as u32).collect();
        by_deadline.sort_unstable_by_key(|txn| deadline[*txn as usize]);
        let writes = by_deadline.iter().flat_map(|txn| index.changes(*txn).map(|(_, object)| (object, *txn)));
        let mut due_place = vec![NONE; txns];
        for ((txn, _), place) in dues.iter().zip(0..) {
            due_place[*txn as usize] = place;
        }
        Execution {
            table,
            index,
            respects,
            dues,
            due_place,
            dues_done: 0,
            previous: if respects == Order::Process { previous(table) } else { vec![NONE; txns] },
            writers: Rows::of(objects, writes),
            replaced: vec![0; objects],
            last_read: last_read.collect(),
            deadline,
            order: Vec::with_capacity(txns),
            place: vec![NONE; txns],
            held: index.initial_versions.clone(),
            before: vec![NONE; versions],
            readers_left: index.reader_counts(),
            ready: BinaryHeap::new(),
            parked_on: vec![NONE; txns],
            parked: Vec::new(),
            first_waiter: vec![NONE; txns],
            next_waiter: vec![NONE; txns],
            nogoods: FxHashMap::default(),
            voidable: BinaryHeap::new(),
            nogood_count: 0,
            undone: 0,
        }
    }

    fn has_run(&self, txn: u32) -> bool {
        self.place[txn as usize] != NONE
    }

    /// Returns the first transaction of `dues` that has not run, or [`NONE`].
    fn due(&self) -> u32 {
        self.dues.get(self.dues_done).map_or(NONE, |(txn, _)| *txn)
    }

    /// Returns whether real time forbids `txn` to run yet: the transaction that is due completed before `txn`
    /// was invoked.
    fn is_early(&self, txn: u32) -> bool {
        let due = self.due();
        self.respects == Order::Realtime && due != NONE && self.table.completed(due) < self.table.invoked(txn)
    }

    /// Moves transactions from `waiting` to the heap `ready`, up to the first that real time forbids to run.
    fn ready(&mut self, waiting: &mut std::iter::Peekable<impl Iterator<Item = u32>>) {
        while let Some(txn) = waiting.next_if(|txn| !self.is_early(*txn)) {
            self.push(txn);
        }
    }

    fn push(&mut self, txn: u32) {
        self.ready.push(Reverse((self.deadline[txn as usize], txn)));
    }

    /// Makes `txn` wait until `other` has run.
    fn park(&mut self, txn: u32, other: u32) {
        self.parked_on[txn as usize] = other;
        self.parked.push(txn);
        self.next_waiter[txn as usize] = std::mem::replace(&mut self.first_waiter[other as usize], txn);
    }

    /// Returns whether `other` is not `txn`, and has still to run.
    fn can_wait_for(&self, txn: u32, other: u32) -> bool {
        other != txn && !self.has_run(other)
    }

    /// Returns whether the two transactions of a choice now run in the opposite order.
    fn is_reversed(&self, choice: &Choice) -> bool {
        !self.has_run(choice.writer) && self.has_run(choice.replacer)
    }

    /// Returns the transaction for which this one has to wait, and why.
    fn waits_for(&self, txn: u32) -> Option<(u32, WaitReason)> {
        if self.is_early(txn) {
            return Some((self.due(), WaitReason::Known));
        }
        let previous = self.previous[txn as usize];
        if previous != NONE && self.can_wait_for(txn, previous) {
            return Some((previous, WaitReason::Known));
        }
        if let Some(other) = self.index.sources(txn).find(|other| self.can_wait_for(txn, *other)) {
            return Some((other, WaitReason::Known));
        }
        for (at, nogood) in self.nogoods.get(&txn).into_iter().flatten().enumerate() {
            if self.can_wait_for(txn, nogood.other)
                && !nogood.because.iter().any(|choice| self.is_reversed(choice))
            {
                return Some((nogood.other, WaitReason::Nogood(at)));
            }
        }

        // A write waits for the readers of the version that it replaces. With real time, it also waits for
        // the writers that must run before the last reader of the new version is invoked.
        for (version, object) in self.index.changes(txn) {
            let old = self.held[object as usize];
            if old != NONE && self.readers_left[old as usize] > 0 {
                let readers = self.index.readers.row(old).iter().rev();
                if let Some(reader) = readers.copied().find(|reader| self.can_wait_for(txn, *reader)) {
                    return Some((reader, WaitReason::Reader(old)));
                }
            }
            let last_read = self.last_read[version as usize];
            if self.respects == Order::Realtime && last_read > self.table.invoked(txn) {
                let writers = self.writers.row(object)[self.replaced[object as usize] as usize..].iter();
                let mut earlier_writers =
                    writers.copied().take_while(|writer| self.deadline[*writer as usize] < last_read);
                if let Some(writer) = earlier_writers.find(|writer| self.can_wait_for(txn, *writer)) {
                    return Some((writer, WaitReason::Outlived));
                }
            }
        }
        None
    }

    /// Appends a transaction to the order, applies its writes, and wakes the transactions that wait for it.
    fn run(&mut self, txn: u32) {
        self.place[txn as usize] = self.order.len() as u32;
        self.order.push(txn);
        for (version, object) in self.index.changes(txn) {
            let object = object as usize;
            self.before[version as usize] = std::mem::replace(&mut self.held[object], version);
            let writers = self.writers.row(object as u32)[self.replaced[object] as usize..].iter();
            self.replaced[object] += writers.take_while(|writer| self.has_run(**writer)).count() as u32;
        }
        for version in self.index.reads.row(txn) {
            self.readers_left[*version as usize] -= 1;
        }
        let mut waiting = std::mem::replace(&mut self.first_waiter[txn as usize], NONE);
        while waiting != NONE {
            self.parked_on[waiting as usize] = NONE;
            self.push(waiting);
            waiting = self.next_waiter[waiting as usize];
        }
        let dues = self.dues[self.dues_done..].iter();
        self.dues_done += dues.take_while(|(due, _)| self.has_run(*due)).count();
    }

    /// Finds the transaction that ran too early, and backtracks to it. Returns false if there is none.
    fn resolve_conflict(&mut self) -> bool {
        // Follow the waits from the transaction that is due until one repeats, which gives a cycle.
        let mut path: Vec<(u32, WaitReason)> = Vec::new();
        let mut visited: FxHashMap<u32, usize> = FxHashMap::default();
        let mut at = self.due();
        let begin = loop {
            if let Some(begin) = visited.get(&at) {
                break *begin;
            }
            let Some((other, why)) = self.waits_for(at) else {
                // The nogood for which this transaction waited has become void. Undoing to a moment in the
                // future undoes no transaction, and only wakes the parked ones.
                self.undo(Moment { half_steps: u32::MAX, serial: 0 });
                return true;
            };
            visited.insert(at, path.len());
            path.push((at, why));
            at = other;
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
    fn choices(&self, cycle: &[(u32, WaitReason)]) -> Vec<Choice> {
        let mut choices: Vec<Choice> = Vec::new();
        for (txn, why) in cycle {
            match why {
                WaitReason::Reader(version) => {
                    let writer = self.index.writer[*version as usize];
                    // The initial version was not chosen.
                    if writer != NONE {
                        let moment = Moment { half_steps: self.place[writer as usize] * 2 + 1, serial: 0 };
                        choices.push(Choice { writer, replacer: *txn, moment });
                    }
                }
                WaitReason::Nogood(at) => choices.extend(&self.nogoods[txn][*at].because),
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
            let other = std::mem::replace(&mut self.parked_on[txn as usize], NONE);
            if other != NONE {
                self.first_waiter[other as usize] = NONE;
                self.push(txn);
            }
        }

        let undone = self.order.split_off(self.order.len().min(moment.half_steps as usize / 2));
        self.undone += undone.len() + 1;
        for txn in undone.into_iter().rev() {
            self.place[txn as usize] = NONE;
            for (version, object) in self.index.changes(txn).rev() {
                self.held[object as usize] = self.before[version as usize];
                let deadline = self.deadline[txn as usize];
                let writers = self.writers.row(object);
                let sooner = writers.partition_point(|writer| self.deadline[*writer as usize] < deadline);
                let replaced = &mut self.replaced[object as usize];
                *replaced = sooner.min(*replaced as usize) as u32;
            }
            for version in self.index.reads.row(txn) {
                self.readers_left[*version as usize] += 1;
            }
            self.dues_done = self.dues_done.min(self.due_place[txn as usize] as usize);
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

/// Removes the detour between two transactions of a waiting cycle that wait for readers of the same version:
/// both wait for all of them.
fn shortened(mut cycle: Vec<(u32, WaitReason)>) -> Vec<(u32, WaitReason)> {
    let mut at = 0;
    while at < cycle.len() {
        let (_, why) = cycle[at];
        let again = match why {
            WaitReason::Reader(_) => {
                (at + 1..cycle.len()).rfind(|again| matches!(cycle[*again], (_, other) if other == why))
            }
            _ => None,
        };
        match again {
            // No transaction waits for itself.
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

/// Returns the deadline of each transaction: the earliest in `dues` of the transaction itself and of all that
/// read from it, directly or through other transactions.
fn deadlines(txns: usize, index: &VersionIndex, dues: &[(u32, u32)]) -> Vec<u32> {
    let mut deadlines = vec![NEVER; txns];
    let mut stack = Vec::new();
    for (txn, due) in dues {
        stack.push(*txn);
        while let Some(at) = stack.pop() {
            if deadlines[at as usize] == NEVER {
                deadlines[at as usize] = *due;
                stack.extend(index.sources(at));
            }
        }
    }
    deadlines
}

/// Returns the previous `ok` transaction in the session of each one, or [`NONE`].
fn previous(table: &TxnTable) -> Vec<u32> {
    let mut last = vec![NONE; table.processes()];
    let mut previous = vec![NONE; table.len()];
    for txn in 0..table.len() as u32 {
        let last = &mut last[table.process(txn) as usize];
        previous[txn as usize] = *last;
        if table.outcome_of(txn) == TxnOutcome::Ok {
            *last = txn;
        }
    }
    previous
}
