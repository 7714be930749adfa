//! Rows with timestamps of the system: does their order match the order in which they were written?
//!
//! One client at a time adds the next number to a table, so that the numbers are in real-time order, and the
//! timestamps must be, too. After an addition of unknown outcome a table is not used again. The final phase
//! reads all rows with their timestamps.

use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::Monotonic;
use history::{Call, CallKind, Key, Outcome, ProcessId};
use std::collections::BTreeSet;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "monotonic",
    about: "rows that are added one after the other, with timestamps of the system",
    calls: &[CallKind::Add, CallKind::Watch],
    edges: &[],
    options: SupportedSettings::Keys,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Rows::default(), KEYS, settings, rng),
    finale: |_| read_each(|key| Call::Watch { key, after: 0 }),
    checkers: |_| vec![Box::new(Monotonic)],
};

const KEYS: KeyUse = KeyUse { unknowns: 1, ..KeyUse::DEFAULT };

#[derive(Default)]
struct Rows {
    /// The tables with an open addition.
    busy: BTreeSet<Key>,
}

impl MainCalls for Rows {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let key = inputs.key_except(&self.busy)?;
        self.busy.insert(key);
        Some((inputs.free_process(), Call::Add { key, value: inputs.value() }))
    }

    fn completed(&mut self, _: ProcessId, call: &Call, _: &Outcome) {
        if let Some(key) = call.key() {
            self.busy.remove(&key);
        }
    }
}
