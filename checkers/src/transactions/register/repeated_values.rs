//! Decides strict serializability of registers to which a value is written more than once, as in Knossos's
//! `multi-register`.
//!
//! A read then does not show which write it returned, so no dependencies are known. But strict
//! serializability is linearizability of one object that consists of all registers (Herlihy and Wing, TOPLAS
//! 12(3), 1990), and that can be searched for. Registers that no chain of transactions connects are separate
//! objects.

use super::explain_registers::RegisterExplainer;
use super::recorded::RecordedRegisters;
use crate::consistency::linearizable::{Linearized, NoOrder, linearize_reducing};
use crate::transactions::explainer;
use crate::transactions::phenomenon::Failure;
use crate::transactions::phenomenon::{Order, Phenomenon};
use crate::transactions::txn_table::{MicroOp, TxnOutcome, TxnTable, UNREAD};
use crate::{Anomaly, Budget, Interpretation, Item, Model, NEVER, Object};
use history::{EventNumber, Op};
use petgraph::unionfind::UnionFind;
use std::collections::BTreeMap;

/// The most transactions that an explanation lists.
const LISTED: usize = 16;

/// A violation is reduced to a few transactions only if at most this many had begun. In longer histories
/// hardly any can be left out: an earlier write that may take effect at any time explains every read of its
/// value.
const MOST_REDUCED: usize = 100;

/// Stands for the initial value among the numbers of versions.
const INITIAL: u32 = u32::MAX;

/// The model of a group of registers as one object. The field is the number of registers. The state is the
/// current version of each register, and an action is a whole transaction.
struct Registers(usize);

/// A write, or a read with a known result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Access {
    /// The index of the register in the state.
    register: usize,
    version: u32,
    is_write: bool,
}

impl Model for Registers {
    type State = Vec<u32>;
    type Action = Vec<Access>;

    fn initial(&self) -> Vec<u32> {
        vec![INITIAL; self.0]
    }

    fn step(&self, state: &Vec<u32>, txn: &Vec<Access>) -> Option<Vec<u32>> {
        let mut after = state.clone();
        for access in txn {
            if access.is_write {
                after[access.register] = access.version;
            } else if after[access.register] != access.version {
                return None;
            }
        }
        Some(after)
    }

    fn observes(&self, txn: &Vec<Access>) -> bool {
        !txn.iter().any(|access| access.is_write)
    }

    fn bounded(&self) -> bool {
        true
    }

    fn weight(&self, state: &Vec<u32>) -> usize {
        size_of::<Vec<u32>>() + size_of_val(state.as_slice())
    }
}

impl Object for Registers {
    /// The items are made from recorded transactions, not from calls.
    fn meaning(&self, _: &Op<'_>) -> Interpretation<Vec<Access>> {
        Interpretation::Unsupported
    }

    fn relax(&self, txn: &Vec<Access>) -> Option<Vec<Access>> {
        if self.observes(txn) {
            return None;
        }
        Some(txn.iter().copied().filter(|access| access.is_write).collect())
    }
}

/// Searches for a serial order of all transactions that respects real time.
pub(super) fn find_order(explainer: &RegisterExplainer<'_>, budget: &Budget) -> Result<(), Failure> {
    let mut objects = objects(explainer.recorded);
    // The small ones first, so that a long search does not hide their violations.
    objects.sort_by_key(|(_, items)| items.len());
    let mut result = Ok(());
    for (registers, items) in objects {
        match linearize_reducing(&registers, &items, MOST_REDUCED, budget) {
            Linearized::Valid => {}
            Linearized::Invalid(evidence) => {
                let what = Phenomenon::NoOrder(Order::Realtime);
                return Err(Failure::Violated(what, vec![explain(explainer, what, &evidence)]));
            }
            Linearized::Unknown(why) => result = result.and(Err(Failure::Undecided(why))),
        }
    }
    result
}

/// Returns the writes of a transaction, and its reads with a known result.
fn known_mops(table: &TxnTable, txn: u32) -> impl Iterator<Item = &MicroOp> {
    table.mops(txn).iter().filter(|mop| mop.is_write() || mop.arg != UNREAD)
}

/// Returns each group of registers that transactions connect, with the transactions that may have taken
/// effect.
fn objects(recorded: &RecordedRegisters) -> Vec<(Registers, Vec<Item<Vec<Access>>>)> {
    let table = &recorded.table;
    let txns = (0..table.len() as u32).filter(|txn| table.outcome_of(*txn) != TxnOutcome::Fail);
    let mut groups = UnionFind::<u32>::new(table.keys());
    for txn in txns.clone() {
        for (one, next) in known_mops(table, txn).zip(known_mops(table, txn).skip(1)) {
            groups.union(one.key(), next.key());
        }
    }

    // Create one object for each group, and give each register its index in the state of that object.
    let groups = groups.into_labeling();
    let mut objects = BTreeMap::new();
    let mut index_in_state = Vec::new();
    for group in &groups {
        let (Registers(count), _) = objects.entry(*group).or_insert((Registers(0), Vec::new()));
        index_in_state.push(*count);
        *count += 1;
    }

    // Add each transaction to the object that has its registers.
    for txn in txns {
        let Some(first) = known_mops(table, txn).next() else { continue };
        let Some((_, items)) = objects.get_mut(&groups[first.key() as usize]) else { continue };
        let mut accesses = Vec::new();
        for mop in known_mops(table, txn) {
            let value = recorded.value_of(mop.arg);
            let version = if value == recorded.initial { INITIAL } else { mop.arg };
            accesses.push(Access {
                register: index_in_state[mop.key() as usize],
                version,
                is_write: mop.is_write(),
            });
        }
        let returned = if table.outcome_of(txn) == TxnOutcome::Ok { table.completed(txn) } else { NEVER };
        items.push(Item { action: accesses, invoked: table.invoked(txn), returned });
    }
    objects.into_values().collect()
}

/// Creates the anomaly. It lists the last transactions that rule out every order, and the transaction at
/// whose completion every order fails.
fn explain(explainer: &RegisterExplainer<'_>, what: Phenomenon, evidence: &NoOrder) -> Anomaly {
    let table = &explainer.recorded.table;
    let NoOrder { stuck, core, .. } = evidence;
    let last = &core[core.len().saturating_sub(LISTED)..];
    let txns: Vec<u32> = (0..table.len() as u32)
        .filter(|txn| last.contains(&table.invoked(*txn)) || table.completed(*txn) == *stuck)
        .collect();
    let earlier = if core.len() > txns.len() { " and the earlier ones" } else { "" };
    let mut story = format!(
        "No serial order that respects real time explains what these transactions{earlier} read, whichever write of a \
         value each read returned. Every order fails by event {}.",
        EventNumber::from(*stuck)
    );
    for (number, txn) in (1..).zip(&txns) {
        story += &format!("\nT{number} is {}.", explainer::txn(explainer, *txn));
    }
    Anomaly::new(&what.to_string(), None, story, explainer::events(table, &txns))
}
