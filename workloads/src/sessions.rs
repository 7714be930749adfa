//! Session guarantees: clients read what they have just written or read.

use crate::Edge;
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::Sessions;
use history::{Call, CallKind, Key, ProcessId};
use std::collections::BTreeMap;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "sessions",
    about: "clients that read registers that they have just written or read",
    calls: &[CallKind::Read, CallKind::Write],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(SessionCalls::default(), KEYS, settings, rng),
    finale: |_| read_each(|key| Call::Read { key }),
    checkers: |_| vec![Box::new(Sessions { real_time: false })],
};

/// A key is replaced by a new one only after its number of calls, never because of unknown outcomes.
const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

#[derive(Default)]
struct SessionCalls {
    /// The key of each client's last call.
    last: BTreeMap<ProcessId, Key>,
}

impl MainCalls for SessionCalls {
    /// Half of the calls use the key of the client's last call; two thirds of these are reads, and half of
    /// the others.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let process = inputs.free_process();
        let (key, share_of_reads) = match self.last.get(&process) {
            Some(&last) if inputs.rng.coin(0.5) => (last, 2.0 / 3.0),
            _ => (inputs.key(), 0.5),
        };
        self.last.insert(process, key);

        let is_read = inputs.rng.coin(share_of_reads);
        let earlier = inputs.key_to_read(key);
        let call =
            if is_read { Call::Read { key: earlier } } else { Call::Write { key, value: inputs.value() } };
        Some((process, call))
    }
}
