//! Consensus: all clients propose values for each of many keys, and read which one was chosen.
//!
//! A proposal is a compare-and-set of an unwritten register. At most one of them can succeed, so a
//! linearizable register solves consensus: the chosen value was proposed, and no two reads of a key return
//! different values. The values found by failed compare-and-sets are checked as well. Every value is proposed
//! at most once in a run.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::checker_of;
use history::{Call, CallKind, ProcessId};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "consensus",
    about: "proposals for unwritten registers, and reads of the chosen values",
    calls: &[CallKind::Read, CallKind::Cas],
    edges: &[Edge::UnwrittenKey, Edge::UnwrittenCas],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable"],
    main: |settings, _, rng| main_phase(Proposals, KEYS, settings, rng),
    finale: |_| read_each(|key| Call::Read { key }),
    checkers: |_| vec![checker_of("register")],
};

/// A key is decided soon, and further calls on it find little.
const KEYS: KeyUse = KeyUse { calls: 12, ..KeyUse::DEFAULT };

struct Proposals;

impl MainCalls for Proposals {
    /// As many proposals as reads.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let key = inputs.key();
        let call = if inputs.rng.coin(0.5) {
            Call::Cas { key, expected: None, new: inputs.value() }
        } else {
            Call::Read { key: inputs.key_to_read(key) }
        };
        Some((inputs.free_process(), call))
    }
}
