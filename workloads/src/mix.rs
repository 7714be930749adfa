//! Generates calls of a few kinds with fixed weights, as most workloads do.

use crate::main_phase::{CallInputs, MainCalls};
use history::{Call, Key, ProcessId, Rng};

/// One kind of call in a [`Mix`].
pub(crate) struct WeightedCall {
    /// How often this kind is chosen, relative to the others.
    weight: u64,
    create: CreateCall,
}

/// Creates a call on a key, with any further arguments drawn from the inputs.
type CreateCall = fn(Key, &mut CallInputs<'_>) -> Call;

/// Describes a kind of call with its weight.
pub(crate) const fn weighted(weight: u64, create: CreateCall) -> WeightedCall {
    WeightedCall { weight, create }
}

/// Generates random calls of these kinds, as often as their weights say.
pub(crate) struct Mix(pub(crate) &'static [WeightedCall]);

impl Mix {
    fn choose(&self, rng: &mut Rng) -> Option<&WeightedCall> {
        let mut left = rng.below(self.0.iter().map(|kind| kind.weight).sum());
        for kind in self.0 {
            if left < kind.weight {
                return Some(kind);
            }
            left -= kind.weight;
        }
        None
    }
}

/// The limit on drawing a call again. Without it, a mix that has only reads, or no reads, would never finish.
const MAX_DRAWS: u32 = 1000;

impl MainCalls for Mix {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let mut kind = self.choose(inputs.rng)?;
        let key = inputs.key();
        let mut call = (kind.create)(key, inputs);

        // If the user has set the share of reads, `wants_read` says whether this call must be one. Only the
        // created call shows whether its kind reads, so kinds are drawn until one fits.
        for _ in 0..MAX_DRAWS {
            if inputs.wants_read.is_none_or(|wanted| wanted == call.is_read()) {
                break;
            }
            kind = self.choose(inputs.rng)?;
            call = (kind.create)(key, inputs);
        }

        // A read is created anew, because reads sometimes return to a key that has been replaced.
        if call.is_read() {
            call = (kind.create)(inputs.key_to_read(key), inputs);
        }
        Some((inputs.free_process(), call))
    }
}
