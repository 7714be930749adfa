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

/// How often a call is drawn until it is a read, or until it is none. Some mixes have only one kind.
const MAX_DRAWS: u32 = 1000;

impl MainCalls for Mix {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let (_, mut make) = *self.choose(inputs)?;
        let key = inputs.key();
        let mut call = make(key, inputs);
        for _ in 0..MAX_DRAWS {
            if inputs.wants_read.is_none_or(|wanted| wanted == call.is_read()) {
                break;
            }
            (_, make) = *self.choose(inputs)?;
            call = make(key, inputs);
        }
        if call.is_read() {
            call = make(inputs.key_to_read(key), inputs);
        }
        Some((inputs.free_process(), call))
    }
}
