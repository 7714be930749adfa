//! Explanations of anomalies of lists.
//!
//! The checker records a dependency only as two transactions and a kind (`ww`, `wr` or `rw`). This module
//! finds the reads and appends that caused it, and describes them in a sentence, which it returns with the
//! number of the list. Transactions, lists (`key`) and appends are given by their numbers in
//! [`RecordedLists`]. An append is *unseen* if no read returned its element.

use super::lists::ListReadResult;
use super::recorded::RecordedLists;
use super::versions::ListVersions;
use crate::Anomaly;
use crate::explanation::phrase::list;
use crate::transactions::direct_anomalies::{DirectAnomaly, NONE};
use crate::transactions::explainer::{Explainer, NamedTxn, direct_anomaly, disagreement, names};
use crate::transactions::graph::kind;
use crate::transactions::phenomenon::Phenomenon;
use crate::transactions::txn_table::{MicroOp, TxnOutcome, TxnTable};
use history::{EventNumber, Value};

/// Explains anomalies of lists, by means of the recorded transactions.
pub(crate) struct ListExplainer<'h> {
    /// The recorded transactions, with the results of their reads.
    pub recorded: &'h RecordedLists,
    /// The versions of each list, in order.
    pub versions: &'h ListVersions,
}

impl<'h> ListExplainer<'h> {
    fn value(&self, append: u32) -> Value {
        self.recorded.values[append as usize]
    }

    /// Returns the reads of a transaction, each with the elements that it returned.
    fn reads(&self, txn: u32) -> impl Iterator<Item = (MicroOp, &'h [Value])> {
        let reads = self.recorded.table.mops(txn).iter().filter(|mop| !mop.is_write());
        reads.filter_map(|mop| Some((*mop, self.recorded.lists.elements(*mop)?)))
    }

    /// Returns the reads of a transaction of lists to which it had not appended before.
    fn external(&self, txn: u32) -> impl Iterator<Item = (MicroOp, &'h [Value])> {
        let mops = self.recorded.table.mops(txn);
        mops.iter().enumerate().filter_map(move |(at, mop)| {
            if mop.is_write()
                || mops[..at].iter().any(|before| before.is_write() && before.key() == mop.key())
            {
                return None;
            }
            Some((*mop, self.recorded.lists.elements(*mop)?))
        })
    }

    /// Returns the append of the transaction `to` that comes after the first `length` elements of the list
    /// `key`, and whether any read returned that append.
    fn follows(&self, key: u32, length: u32, to: u32) -> Option<(u32, bool)> {
        match self.versions.next(self.recorded, key, length) {
            Some(next) if self.recorded.txn_of_append[next as usize] == to => Some((next, true)),
            Some(_) => None,
            None if !self.versions.unseen(key).contains(&to) => None,
            None => self.unseen_appends(to).find(|mop| mop.key() == key).map(|mop| (mop.arg, false)),
        }
    }

    /// Returns the appends of a transaction that no read returned.
    fn unseen_appends(&self, txn: u32) -> impl Iterator<Item = &MicroOp> {
        let mops = self.recorded.table.mops(txn).iter();
        mops.filter(|mop| mop.is_write() && self.versions.position[mop.arg as usize] == NONE)
    }

    /// Explains a `ww` dependency: `to` appended to a list right after `from`.
    fn next_version(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        let mops = self.recorded.table.mops(from.number).iter();
        mops.filter(|mop| mop.is_write()).find_map(|mop| {
            let position = self.versions.position[mop.arg as usize];
            if position == NONE {
                return None;
            }
            let (next, seen) = self.follows(mop.key(), position + 1, to.number)?;
            let name = self.recorded.table.key(mop.key());
            let value = self.value(mop.arg);
            let one = from.name;
            let other = to.name;
            let next = self.value(next);
            let why = if seen {
                let seen = self.longer_read(mop.key(), position + 2);
                format!("{one} appended {value} to {name} and {other} appended {next} right after it{seen}")
            } else {
                format!(
                    "{one} appended {value} to {name}, the last element that any read returned, and {other} \
                     appended {next}, which no read returned and so came later"
                )
            };
            Some((mop.key(), why))
        })
    }

    /// Explains an `rw` dependency: `from` read a list without the next element, which `to` appended.
    fn missed(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        self.external(from.number).find_map(|(mop, seen)| {
            let ListReadResult::Length(length) = ListReadResult::of(mop.arg) else { return None };
            let (next, was_seen) = self.follows(mop.key(), length, to.number)?;
            let name = self.recorded.table.key(mop.key());
            let seen = list(seen);
            let next = self.value(next);
            let one = from.name;
            let other = to.name;
            let why = if was_seen {
                format!("{one} read {seen} of {name} without the next element {next}, which {other} appended")
            } else {
                format!(
                    "{one} read {seen} of {name} without {next}, which {other} appended and no read returned"
                )
            };
            Some((mop.key(), why))
        })
    }

    /// Explains a `wr` dependency: `to` read a list that ends with an element of `from`.
    fn read_from(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        self.reads(to.number).find_map(|(mop, seen)| {
            let last = match ListReadResult::of(mop.arg) {
                ListReadResult::Length(length) => self.versions.last(self.recorded, mop.key(), length)?,
                ListReadResult::Divergent(divergent) => self.versions.divergent_last[divergent as usize],
                _ => return None,
            };
            if last == NONE || self.recorded.txn_of_append[last as usize] != from.number {
                return None;
            }
            let name = self.recorded.table.key(mop.key());
            let value = self.value(last);
            Some((
                mop.key(),
                format!("{} read {} of {name}, of which {value} is {}'s", to.name, list(seen), from.name),
            ))
        })
    }

    /// Names a read that returned at least this many elements of a list.
    fn longer_read(&self, key: u32, length: u32) -> String {
        let table = &self.recorded.table;
        let reader = self.reader(key, length);
        if reader == NONE {
            return String::new();
        }
        let Some(mop) =
            table.mops(reader).iter().find(|mop| read_length(**mop, key).is_some_and(|seen| seen >= length))
        else {
            return String::new();
        };
        let process = table.process_name(reader);
        let at = EventNumber::from(table.completed(reader));
        format!(
            ", for {process} read {} at event {at}",
            self.recorded.lists.elements(*mop).map(list).unwrap_or_default()
        )
    }

    /// Explains a conditional `ww` dependency: `from` and `to` made unseen appends to the same list. The
    /// dependency holds if the append of `from` came first.
    fn either(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        self.unseen_appends(from.number).find_map(|mop| {
            let next = self.unseen_appends(to.number).find(|other| other.key() == mop.key())?;
            let name = self.recorded.table.key(mop.key());
            let value = self.value(mop.arg);
            let next = self.value(next.arg);
            let one = from.name;
            let other = to.name;
            let why = format!(
                "if {value}, which {one} appended to {name}, came before {next}, which {other} appended"
            );
            Some((mop.key(), why))
        })
    }

    /// Returns the transaction with the shortest read of at least `length` elements of a list.
    fn reader(&self, key: u32, length: u32) -> u32 {
        let table = &self.recorded.table;
        let ok = (0..table.len() as u32).filter(|txn| table.outcome_of(*txn) == TxnOutcome::Ok);
        let reads = ok.flat_map(|txn| {
            table.mops(txn).iter().filter_map(move |mop| Some((read_length(*mop, key)?, txn)))
        });
        reads.filter(|(seen, _)| *seen >= length).min().map_or(NONE, |(_, txn)| txn)
    }

    /// Creates the anomaly for the report, with its explanation, for one that is visible without a cycle.
    pub fn explain_direct(&self, anomaly: &DirectAnomaly) -> Anomaly {
        let table = &self.recorded.table;
        let key = self.recorded.table.key(anomaly.key);
        let [mut first, mut second] = anomaly.txns;
        // An anomaly in the longest read of a list names no reader, so find one that returned the element.
        if first == NONE {
            first = self.reader(anomaly.key, anomaly.at + 1);
        }
        // For two incompatible reads, find the first index at which they differ, and the second reader.
        let mut differs = 0;
        if anomaly.what == Phenomenon::IncompatibleOrder {
            let divergent = &self.recorded.lists.divergent_reads()[anomaly.at as usize].list;
            let longest = self.recorded.lists.longest(anomaly.key);
            differs = longest.iter().zip(divergent).take_while(|(a, b)| a == b).count();
            second = self.reader(anomaly.key, differs as u32 + 1);
        }
        let [one, other] = names(table, [first, second]);
        let element = self.element(anomaly);
        let what = match anomaly.what {
            Phenomenon::GarbageRead => format!("{one} saw {element} in {key}, which was never appended."),
            Phenomenon::DuplicateElements => {
                format!("{one} saw {element} twice in {key}, and {other} appended it only once.")
            }
            Phenomenon::CyclicVersions if self.follows_gap(anomaly) => {
                format!(
                    "{one} saw {element} in {key} without the element that {other} had appended before it."
                )
            }
            Phenomenon::CyclicVersions => {
                format!("{one} saw {element} in {key} behind an element that {other} appended later.")
            }
            Phenomenon::AbortedRead => format!(
                "{one} saw {element} in {key}, which only {other} appended. But {other} failed, and what failed must never be seen."
            ),
            Phenomenon::DirtyUpdate => {
                format!(
                    "What {one} appended to {key} stands after an element of {other}, which failed: {one} built upon that."
                )
            }
            Phenomenon::IncompatibleOrder => {
                let divergent = &self.recorded.lists.divergent_reads()[anomaly.at as usize].list[..];
                let [seen, longest] = [divergent, self.recorded.lists.longest(anomaly.key)]
                    .map(|list| list.get(differs).map(Value::to_string).unwrap_or_default());
                format!(
                    "Element {differs} of {key}, counted from 0, is {seen} for {one} and {longest} for {other}. But a list only grows at its \
                     end, so that the shorter of two reads is the beginning of the longer."
                )
            }
            Phenomenon::IntermediateRead => {
                format!(
                    "{one} read {key} as {other} left it for a moment only: {other} went on to append more."
                )
            }
            Phenomenon::FutureRead => format!("{one} read from {key} what it only appended later."),
            Phenomenon::LostUpdate => format!(
                "Both read {} of {key} and then appended to it. The second of them should have read the other's append.",
                list(&self.recorded.lists.longest(anomaly.key)[..anomaly.at as usize])
            ),
            _ => disagreement(self, first, anomaly.at, "appends"),
        };
        direct_anomaly(self, key, anomaly.what, &what, [first, second])
    }

    /// For a `cyclic-versions` anomaly, returns whether the writer's previous append to the same list is
    /// unseen. The element then follows a gap, instead of being out of order.
    fn follows_gap(&self, anomaly: &DirectAnomaly) -> bool {
        let append = self.versions.writers(anomaly.key)[anomaly.at as usize];
        let mut mops = self.recorded.table.mops(anomaly.txns[1]).iter();
        let previous = mops.rfind(|mop| mop.is_write() && mop.key() == anomaly.key && mop.arg < append);
        previous.is_some_and(|mop| self.versions.position[mop.arg as usize] == NONE)
    }

    /// Returns the element of the list that the anomaly is about, as text. It is meaningless for anomalies
    /// of other kinds than a wrong element (see [`DirectAnomaly::at`]).
    fn element(&self, anomaly: &DirectAnomaly) -> String {
        let lists = &self.recorded.lists;
        let at = anomaly.at as usize;
        let element = match anomaly.txns[0] {
            NONE => lists.longest(anomaly.key).get(at),
            _ => lists.divergent_reads().iter().flat_map(|read| &read.list).nth(at),
        };
        element.map_or_else(|| "an element".to_owned(), Value::to_string)
    }
}

/// Returns the length that a read of the list `key` returned, if the result is a prefix of the longest read.
fn read_length(mop: MicroOp, key: u32) -> Option<u32> {
    match ListReadResult::of(mop.arg) {
        ListReadResult::Length(length) if !mop.is_write() && mop.key() == key => Some(length),
        _ => None,
    }
}

impl Explainer for ListExplainer<'_> {
    fn table(&self) -> &TxnTable {
        &self.recorded.table
    }

    fn describe_mop(&self, txn: u32, at: usize) -> String {
        let mop = self.recorded.table.mops(txn)[at];
        let key = self.recorded.table.key(mop.key());
        if mop.is_write() {
            format!("append {key} {}", self.value(mop.arg))
        } else {
            format!("read {key} {}", self.recorded.lists.elements(mop).map_or_else(|| "?".to_owned(), list))
        }
    }

    fn because(&self, from: NamedTxn<'_>, to: NamedTxn<'_>, kind: u32) -> Option<(u32, String)> {
        match kind {
            kind::WW => self.next_version(from, to).or_else(|| self.either(from, to)),
            kind::WR => self.read_from(from, to),
            _ => self.missed(from, to),
        }
    }
}
