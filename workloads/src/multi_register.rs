//! Several registers as one object: transactions on a group of registers, checked exactly.
//!
//! There are few values, which are written repeatedly, so a read does not identify the write that it
//! observed, and the checker searches all orders. With unique values, the workload `rw` finds more in larger
//! histories.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::read_txn;
use checkers::{Interpretation, Linearizable, Model, Object};
use history::{Call, CallKind, Key, Mop, MopResult, Op, Outcome, ProcessId, Reply, Value};
use std::collections::BTreeSet;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "multi-register",
    about: "transactions on small groups of registers with few different values",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::EqualWrite],
    options: SupportedSettings::Keys,
    levels: || vec!["strict-serializable"],
    main: |settings, _, rng| main_phase(Groups, KEYS, settings, rng),
    finale: |_| final_calls(read_groups),
    checkers: |_| vec![Box::new(Linearizable::new(MultiRegister))],
};

/// The number of registers in a group.
const GROUP: u64 = 3;
/// The number of different values.
const VALUES: u64 = 5;

/// Each key stands for a group.
const KEYS: KeyUse = KeyUse { calls: 64, unknowns: 5, ..KeyUse::DEFAULT };

fn register(group: Key, index: u64) -> Key {
    Key(group.0 * GROUP + index)
}

fn read_groups(keys: &BTreeSet<Key>) -> Vec<Call> {
    let groups: BTreeSet<Key> = keys.iter().map(|key| Key(key.0 / GROUP)).collect();
    groups.into_iter().map(|group| read_txn(&registers(group))).collect()
}

fn registers(group: Key) -> Vec<Key> {
    (0..GROUP).map(|index| register(group, index)).collect()
}

struct Groups;

impl MainCalls for Groups {
    /// Reads or writes some registers of a group.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let group = inputs.key();
        // Sometimes the call reads the whole of another group, which may have been replaced.
        let earlier = inputs.key_to_read(group);
        if earlier != group {
            return Some((inputs.free_process(), read_txn(&registers(earlier))));
        }
        let mut indexes: Vec<u64> = (0..GROUP).collect();
        inputs.rng.shuffle(&mut indexes);
        indexes.truncate(inputs.rng.between(1, GROUP) as usize);
        let mut mops = Vec::with_capacity(indexes.len());
        for index in indexes {
            let key = register(group, index);
            if inputs.rng.coin(0.5) {
                mops.push(Mop::Read { key });
            } else {
                mops.push(Mop::Write { key, value: Value(inputs.rng.below(VALUES) as i64) });
            }
        }
        Some((inputs.free_process(), Call::Txn { mops }))
    }

    fn drawn_keys(&self, call: &Call) -> Vec<Key> {
        MultiRegister.key(call).into_iter().collect()
    }
}

/// The model of a group of registers with atomic transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MultiRegister;

/// One micro-operation: the index of the register in its group, and the value that was read or written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Part {
    /// A read of the register with this index, which returned this value, or `None` if the register had not
    /// been written.
    Read(usize, Option<Value>),
    /// A write of this value to the register with this index.
    Write(usize, Value),
}

fn index_in_group(key: Key) -> usize {
    (key.0 % GROUP) as usize
}

fn written_part(mop: &Mop) -> Option<Part> {
    match mop {
        Mop::Write { key, value } => Some(Part::Write(index_in_group(*key), *value)),
        _ => None,
    }
}

fn completed_part(mop: &Mop, result: &MopResult) -> Option<Part> {
    match (mop, result) {
        (Mop::Read { key }, MopResult::Value(value)) => Some(Part::Read(index_in_group(*key), *value)),
        (mop, MopResult::Done) => written_part(mop),
        _ => None,
    }
}

impl Model for MultiRegister {
    type State = [Option<Value>; GROUP as usize];
    type Action = Box<[Part]>;

    fn initial(&self) -> Self::State {
        [None; GROUP as usize]
    }

    fn step(&self, state: &Self::State, action: &Self::Action) -> Option<Self::State> {
        let mut after = *state;
        for part in action {
            match *part {
                Part::Read(index, value) if after[index] != value => return None,
                Part::Read(..) => {}
                Part::Write(index, value) => after[index] = Some(value),
            }
        }
        Some(after)
    }

    fn observes(&self, action: &Self::Action) -> bool {
        action.iter().all(|part| matches!(part, Part::Read(..)))
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for MultiRegister {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Self::Action> {
        let Call::Txn { mops } = op.call else { return Interpretation::Unsupported };
        match op.outcome {
            Outcome::Fail(_) => Interpretation::Nothing,
            Outcome::Unknown(_) if op.call.is_read() => Interpretation::Nothing,
            Outcome::Unknown(_) => Interpretation::Action(mops.iter().filter_map(written_part).collect()),
            Outcome::Ok(Reply::Txn(results)) if results.len() == mops.len() => {
                let parts: Option<Box<[Part]>> =
                    mops.iter().zip(results).map(|(mop, result)| completed_part(mop, result)).collect();
                parts.map_or(Interpretation::Unsupported, Interpretation::Action)
            }
            Outcome::Ok(_) => Interpretation::Unsupported,
        }
    }

    /// Returns the group, if the call concerns only one.
    fn key(&self, call: &Call) -> Option<Key> {
        let mut groups = call.keys().map(|key| Key(key.0 / GROUP));
        let group = groups.next()?;
        if groups.all(|other| other == group) { Some(group) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Checker, Verdict};
    use history::{Event, NodeId, Rng, Time, UnknownReason};

    #[test]
    fn transactions_on_a_group_are_atomic() {
        for (calls, expected) in [
            ("A:[wx1 wy2]; B:[rx=1 ry=2]", Verdict::Valid),
            ("A:[wx1 wy2]; B:[rx=1 ry=nil]", Verdict::Invalid),
            ("A:[wx1 wy2]; B:[wx3 wy4][2,?]; C:[rx=3 ry=4]", Verdict::Valid),
            ("A:[wx1 wy2]; B:[wx3 wy4][2,?]; C:[rx=1 ry=4]", Verdict::Invalid),
            // These keys are of two groups.
            ("A:[wx1 wk3=1][0,?]", Verdict::Unknown),
        ] {
            let report = Linearizable::new(MultiRegister).report(&history::text::parse(calls).unwrap());
            assert_eq!(report.verdict, expected, "{calls}");
        }
    }

    #[test]
    fn a_group_is_replaced_after_its_own_timeouts() {
        let settings = crate::Settings { keys: Some(1), ..Default::default() };
        let mut main = (INFO.main)(&settings, "linearizable", &Rng::new(1));
        let mut writes = std::collections::BTreeMap::new();
        for process in (0..200).map(ProcessId) {
            let context = crate::Context {
                now: Time::ZERO,
                free: &[process],
                workers: 1,
                nodes: &[NodeId(1)],
                homes: &[],
            };
            let crate::GeneratorStep::Call { call, .. } = main.next(&context) else { panic!("it waits") };
            *writes.entry(MultiRegister.key(&call)).or_insert(0) += u32::from(!call.is_read());
            main.observe(&Event::Complete { process, outcome: Outcome::Unknown(UnknownReason::Timeout) });
        }
        assert_eq!(writes.values().max(), Some(&KEYS.unknowns), "{writes:?}");
    }
}
