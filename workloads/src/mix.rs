//! Generates calls of a few kinds with fixed weights, as most workloads do.

use crate::main_phase::{CallInputs, MainCalls};
use history::{Call, Key, ProcessId};

/// One kind of call: its weight, and a function that creates the call.
pub(crate) type WeightedCall = (u64, fn(Key, &mut CallInputs<'_>) -> Call);

/// Generates random calls of these kinds, as often as their weights say.
pub(crate) struct Mix(pub(crate) &'static [WeightedCall]);

impl Mix {
    fn choose(&self, inputs: &mut CallInputs<'_>) -> Option<&WeightedCall> {
        let mut left = inputs.rng.below(self.0.iter().map(|(weight, _)| weight).sum());
        for kind in self.0 {
            let (weight, _) = kind;
            if left < *weight {
                return Some(kind);
            }
            left -= weight;
        }
        None
    }
}

impl MainCalls for Mix {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let (_, make) = self.choose(inputs)?;
        let key = inputs.key();
        let call = match make(key, inputs) {
            call if call.is_read() => make(inputs.key_to_read(key), inputs),
            call => call,
        };
        Some((inputs.free_process(), call))
    }
}
