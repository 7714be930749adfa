//! Explanations of anomalies of registers.
//!
//! The checker records a dependency only as two transactions and a kind (`ww`, `wr` or `rw`). This module
//! finds the reads and writes that caused it, and describes them in a sentence, which it returns with the
//! number of the register. Transactions, registers (`key`) and versions are given by their numbers in
//! [`RecordedRegisters`]. In a cycle of commits, the vertex after the last transaction is *the beginning*: it
//! stands for the initial state.

use super::recorded::RecordedRegisters;
use super::versions::RegisterVersions;
use super::weak::ForcedOrder;
use crate::explanation::{hints, phrase};
use crate::transactions::direct_anomalies::{DirectAnomaly, NONE};
use crate::transactions::explainer::{
    Explainer, NamedTxn, anomaly, direct_anomaly, disagreement, link, name_among, names,
};
use crate::transactions::graph::cycle_finder::{Cycle, edges_of};
use crate::transactions::graph::kind;
use crate::transactions::phenomenon::Phenomenon;
use crate::transactions::txn_table::{MicroOp, NEVER, TxnOutcome, TxnTable, UNREAD};
use crate::{Anomaly, CycleStep};
use history::{Key, Value};
use std::collections::BTreeMap;

/// Explains anomalies of registers, by means of the recorded transactions.
pub(crate) struct RegisterExplainer<'h> {
    /// The recorded transactions, with the results of their reads.
    pub recorded: &'h RecordedRegisters,
    /// The writer and the readers of each version.
    pub versions: &'h RegisterVersions,
}

/// An edge in a cycle of commits.
struct CommitStep {
    from: u32,
    to: u32,
    kind: u32,
    /// The read that forces this order, if the order was derived.
    forced: Option<ForcedOrder>,
    /// The path by which the reader of `forced` had to see `from`.
    path: Vec<u32>,
}

impl RegisterExplainer<'_> {
    fn value(&self, version: u32) -> String {
        let value = self.recorded.versions.get(version as usize).and_then(|(_, value)| *value);
        phrase::value(value)
    }

    /// Returns the reads of a transaction that have a known result.
    fn reads(&self, txn: u32) -> impl Iterator<Item = MicroOp> + '_ {
        self.recorded.table.mops(txn).iter().copied().filter(|mop| !mop.is_write() && mop.arg != UNREAD)
    }

    /// Returns the last version that a transaction wrote to the register `key`.
    fn written(&self, txn: u32, key: u32) -> Option<u32> {
        let mut writes = self.recorded.table.mops(txn).iter().rev();
        writes.find(|mop| mop.is_write() && mop.key() == key).map(|mop| mop.arg)
    }

    /// Explains a `wr` dependency: `to` read a value that `from` wrote.
    fn read_from(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        let read = self.reads(to.number).find(|mop| self.versions.writer[mop.arg as usize] == from.number)?;
        let key = self.recorded.table.key(read.key());
        let value = self.value(read.arg);
        Some((read.key(), format!("{} read {value} of {key}, which {} wrote", to.name, from.name)))
    }

    /// Explains an `rw` dependency: `from` read a version that `to` replaced.
    fn missed(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        let one = from.name;
        let other = to.name;
        // An explanation that depends on the order of two versions is used only if there is no certain one.
        let mut conditional = None;
        for read in self.reads(from.number) {
            let Some(new) = self.written(to.number, read.key()).filter(|new| *new != read.arg) else {
                continue;
            };
            let key = self.recorded.table.key(read.key());
            let old = self.value(read.arg);
            let new = self.value(new);
            if self.versions.is_initial[read.arg as usize] {
                let why = format!("{one} read the initial {old} of {key}, which {other} replaced by {new}");
                return Some((read.key(), why));
            }
            if self.reads(to.number).any(|mop| mop.arg == read.arg) {
                let why =
                    format!("{one} read {old} of {key}, which {other} read as well and replaced by {new}");
                return Some((read.key(), why));
            }
            if conditional.is_none() {
                let why = format!(
                    "{one} read {old} of {key}, and {other} wrote {new} later, if {old} came before {new}"
                );
                conditional = Some((read.key(), why));
            }
        }
        conditional
    }

    /// Explains a `ww` dependency: `from` and `to` wrote the same register, in this order.
    fn overwrote(&self, from: NamedTxn<'_>, to: NamedTxn<'_>) -> Option<(u32, String)> {
        let mut writes = self.recorded.table.mops(from.number).iter().filter(|mop| mop.is_write());
        writes.find_map(|mop| {
            let old = self.written(from.number, mop.key())?;
            let new = self.written(to.number, mop.key())?;
            let key = self.recorded.table.key(mop.key());
            let old = self.value(old);
            let new = self.value(new);
            let one = from.name;
            let other = to.name;
            Some((
                mop.key(),
                format!("{one} wrote {old} to {key} and {other} wrote {new}, if {old} came before {new}"),
            ))
        })
    }

    /// Adds a hint to use `--initial` to the `anomalies` with a read that returned a value which no write
    /// explains, and that began before any write of the register had completed.
    pub fn add_hints(&self, anomalies: &mut [Anomaly]) {
        let table = &self.recorded.table;
        let ok = (0..table.len() as u32).filter(|txn| table.outcome_of(*txn) == TxnOutcome::Ok);
        // For each register, find the event at which the first successful write of it completed.
        let mut first = vec![NEVER; table.keys()];
        for txn in ok.clone() {
            for mop in table.mops(txn).iter().filter(|mop| mop.is_write()) {
                let first = &mut first[mop.key() as usize];
                *first = (*first).min(table.completed(txn));
            }
        }

        // Collect the earlier reads that no write explains, by the invocation of their transaction.
        let mut unexplained: BTreeMap<usize, Vec<(Key, Value)>> = BTreeMap::new();
        for txn in ok {
            for read in self.reads(txn).filter(|read| table.invoked(txn) < first[read.key() as usize]) {
                let writer = self.versions.writer[read.arg as usize];
                // If the write failed, the anomaly names it already.
                let explained = writer != NONE && table.invoked(writer) < table.completed(txn);
                let value = self.recorded.value_of(read.arg);
                if !explained && let Some(value) = value {
                    let of_txn = unexplained.entry(table.invoked(txn) as usize).or_default();
                    of_txn.push((table.key(read.key()), value));
                }
            }
        }

        for anomaly in anomalies {
            let mut read = anomaly.events.iter().filter_map(|event| unexplained.get(event)).flatten();
            if let Some((_, value)) = read.find(|(key, _)| anomaly.key.is_none_or(|of| of == *key)) {
                anomaly.story += &hints::initial(*value);
            }
        }
    }

    /// Explains an anomaly that is visible without a cycle, and returns it as the report contains it.
    pub fn explain_direct(&self, anomaly: &DirectAnomaly) -> Anomaly {
        let table = &self.recorded.table;
        let key = self.recorded.table.key(anomaly.key);
        let [first, second] = anomaly.txns;
        let [one, other] = names(table, [first, second]);
        let arg = table.all_mops().get(anomaly.at as usize).map_or(NONE, |mop| mop.arg);
        let value = self.value(arg);
        let what = match anomaly.what {
            Phenomenon::GarbageRead => format!("{one} read {value} of {key}, which was never written."),
            Phenomenon::AbortedRead => format!(
                "{one} read {value} of {key}, which only {other} wrote. But {other} failed, and what failed must never be seen."
            ),
            Phenomenon::IntermediateRead => format!(
                "{one} read {value} of {key}, which {other} left for a moment only: {other} went on to write it again."
            ),
            Phenomenon::FutureRead => format!("{one} read {value} of {key}, which it only wrote later."),
            Phenomenon::LostUpdate => format!(
                "Both read {} of {key} and then wrote it. The second of them should have read the other's write.",
                self.value(anomaly.at)
            ),
            _ => disagreement(self, first, anomaly.at, "writes"),
        };
        direct_anomaly(self, key, anomaly.what, &what, [first, second])
    }

    /// Creates the anomaly `what` for a cycle of commits, each of which had to come before the next one.
    /// `forced` contains the reasons for their order.
    pub fn explain_commit_cycle(&self, what: Phenomenon, cycle: &Cycle, forced: &[ForcedOrder]) -> Anomaly {
        let table = &self.recorded.table;
        let beginning = table.len() as u32;
        let mut steps = Vec::new();
        for (from, to, kind) in edges_of(cycle) {
            let mut reasons = forced.iter().filter(|order| order.first == from && order.second == to);
            let forced = if kind == kind::RW { reasons.next().copied() } else { None };
            let path = forced.map_or_else(Vec::new, |forced| self.causal_path(from, forced.reader));
            steps.push(CommitStep { from, to, kind, forced, path });
        }

        // Collect every transaction that the explanation mentions, and then describe each edge of the cycle.
        let mut txns: Vec<u32> = Vec::new();
        for step in &steps {
            txns.push(step.from);
            txns.extend(&step.path);
            if let Some(forced) = step.forced {
                txns.push(forced.reader);
            }
        }
        txns.retain(|txn| *txn != beginning);
        txns.sort_unstable();
        txns.dedup();
        let mut explanation = Vec::new();
        let mut links = Vec::new();
        for &CommitStep { from, to, kind, forced, ref path } in &steps {
            let one = self.name(&txns, from);
            let other = self.name(&txns, to);
            let why = match (kind, forced) {
                (_, Some(ForcedOrder { reader, key, .. })) => {
                    let reader = self.name(&txns, reader);
                    let key = table.key(key);
                    let seen = self.seen(path, &txns);
                    if to == beginning {
                        format!(
                            "{reader} read {key} as it was in the beginning, but {one} had written it, which it had to see: \
                             {seen}."
                        )
                    } else {
                        format!(
                            "{one} committed before {other}: {reader} read {key} as {other} left it, although {one} had \
                             written it, too, which it had to see: {seen}."
                        )
                    }
                }
                (kind::WR, _) => format!("{one} committed before {other}, which read from it."),
                _ if from == beginning => String::new(),
                _ => format!("{one} committed before {other}, which is later in the same session."),
            };
            let step = if from == beginning {
                let why = "nothing was written yet".to_owned();
                CycleStep { name: one, who: String::new(), parts: Vec::new(), kind: "commit", why }
            } else {
                link(self, from, &one, kind, why.clone())
            };
            // This edge is a derived order of commits, not a dependency.
            links.push(if kind == kind::RW { CycleStep { kind: "commit", ..step } } else { step });
            if !why.is_empty() {
                explanation.push(why);
            }
        }
        if cycle.iter().all(|(txn, _)| *txn != beginning) {
            explanation.push("So each would have committed before itself.".to_owned());
        }
        let key = steps.iter().find_map(|step| step.forced).map(|forced| table.key(forced.key));
        Anomaly { circles: vec![links], ..anomaly(self, what, key, explanation, &txns) }
    }

    /// Returns the name of a vertex of a cycle of commits. `txns` are the sorted transactions of the
    /// explanation.
    fn name(&self, txns: &[u32], number: u32) -> String {
        if number == self.recorded.table.len() as u32 {
            return "the beginning".to_owned();
        }
        name_among(txns, number)
    }

    /// Returns the shortest path from a transaction to another that had to see it: each transaction read from
    /// the previous one, or is later in its session.
    fn causal_path(&self, from: u32, reader: u32) -> Vec<u32> {
        let table = &self.recorded.table;
        // Search breadth-first, backwards from the reader. `next` leads from each visited transaction towards
        // the reader.
        let mut next = vec![NONE; table.len()];
        let mut queue = std::collections::VecDeque::from([reader]);
        while let Some(at) = queue.pop_front().filter(|at| *at != from) {
            let session = (0..at).rev().find(|before| {
                table.process(*before) == table.process(at) && self.versions.committed[*before as usize]
            });
            let wrote = self.reads(at).map(|read| self.versions.writer[read.arg as usize]);
            for before in wrote.chain(session) {
                if (before as usize) < next.len() && next[before as usize] == NONE && before != reader {
                    next[before as usize] = at;
                    queue.push_back(before);
                }
            }
        }
        let mut path = vec![from];
        while let Some(at) = path.last().and_then(|last| next.get(*last as usize)).filter(|at| **at != NONE) {
            path.push(*at);
        }
        path
    }

    /// Explains why the last transaction of a path had to see the first.
    fn seen(&self, path: &[u32], txns: &[u32]) -> String {
        let mut steps = Vec::new();
        for pair in path.windows(2) {
            let one = self.name(txns, pair[0]);
            let other = self.name(txns, pair[1]);
            let from = NamedTxn { number: pair[0], name: &one };
            let to = NamedTxn { number: pair[1], name: &other };
            steps.push(match self.read_from(from, to) {
                Some((_, why)) => why,
                None => format!("{other} came after {one} in the same session"),
            });
        }
        steps.join(", and ")
    }
}

impl Explainer for RegisterExplainer<'_> {
    fn table(&self) -> &TxnTable {
        &self.recorded.table
    }

    fn describe_mop(&self, txn: u32, at: usize) -> String {
        let mop = self.recorded.table.mops(txn)[at];
        let key = self.recorded.table.key(mop.key());
        match (mop.is_write(), mop.arg) {
            (true, version) => format!("write {key} {}", self.value(version)),
            (false, UNREAD) => format!("read {key} ?"),
            (false, version) => format!("read {key} {}", self.value(version)),
        }
    }

    fn because(&self, from: NamedTxn<'_>, to: NamedTxn<'_>, kind: u32) -> Option<(u32, String)> {
        match kind {
            kind::WW => self.overwrote(from, to),
            kind::WR => self.read_from(from, to),
            _ => self.missed(from, to),
        }
    }
}
