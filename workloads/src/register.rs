//! Registers: reads, writes and compare-and-sets of independent keys. Every value is written at most once in
//! a run, except that some compare-and-sets write the value that they expect, which is the same as a read.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::{Checker, Sessions, checker_of};
use history::{Call, CallKind, FailReason, Key, Outcome, ProcessId, Reply, Rng, Value};
use std::collections::BTreeMap;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "register",
    about: "reads, writes and compare-and-sets of independent registers",
    calls: &[CallKind::Read, CallKind::Write, CallKind::Cas],
    edges: &[Edge::UnwrittenKey, Edge::UnwrittenCas, Edge::EqualCas],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "sequential", "sessions"],
    main: |settings, _, rng| main_phase(Registers::default(), KeyUse::DEFAULT, settings, rng),
    finale: |_| read_each(|key| Call::Read { key }),
    checkers,
};

/// Returns the checkers of registers for a consistency level: `linearizable`, `sequential` or `sessions`.
pub(crate) fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    vec![match level {
        "sequential" => checker_of("sequential"),
        "sessions" => Box::new(Sessions::default()),
        _ => checker_of("register"),
    }]
}

/// The probable values of each register.
#[derive(Default)]
pub(crate) struct Registers {
    known: BTreeMap<Key, RecentValues>,
}

#[derive(Default)]
struct RecentValues {
    /// The last value that a client observed.
    held: Option<Value>,
    /// The value before that.
    before: Option<Value>,
    /// The last new value that a call tried to write, whatever its outcome.
    attempted: Option<Value>,
}

impl MainCalls for Registers {
    /// Four reads, three writes and three compare-and-sets out of ten.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let key = inputs.key();
        let known = self.known.entry(key).or_default();
        let kind = match inputs.wants_read {
            Some(true) => 0,
            Some(false) => inputs.rng.between(4, 9),
            None => inputs.rng.below(10),
        };
        let call = match kind {
            0..4 => Call::Read { key: inputs.key_to_read(key) },
            4..7 => Call::Write { key, value: known.attempt(inputs) },
            _ => {
                let expected = known.expected_value(inputs.rng);
                // Some compare-and-sets write the value that they expect.
                let new = match expected {
                    Some(same) if inputs.rng.permille(50) => same,
                    _ => known.attempt(inputs),
                };
                Call::Cas { key, expected, new }
            }
        };
        Some((inputs.free_process(), call))
    }

    fn completed(&mut self, _: ProcessId, call: &Call, outcome: &Outcome) {
        let Some(known) = call.key().and_then(|key| self.known.get_mut(&key)) else { return };
        let Some(held) = observed_value(call, outcome) else { return };
        if known.held != held {
            known.before = std::mem::replace(&mut known.held, held);
        }
    }
}

impl RecentValues {
    /// Returns a new value to write.
    fn attempt(&mut self, inputs: &mut CallInputs<'_>) -> Value {
        let value = inputs.value();
        self.attempted = Some(value);
        value
    }

    /// Returns a value to expect: usually the probable one, sometimes an older or a newer one, because
    /// compare-and-sets must also be seen to fail.
    fn expected_value(&self, rng: &mut Rng) -> Option<Value> {
        match rng.below(10) {
            0 => self.before,
            1 => self.attempted,
            _ => self.held,
        }
    }
}

/// Returns the value that the register held at some instant during the call, if the outcome shows it.
fn observed_value(call: &Call, outcome: &Outcome) -> Option<Option<Value>> {
    match (call, outcome) {
        (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => Some(*value),
        (Call::Write { value, .. }, Outcome::Ok(_)) => Some(Some(*value)),
        (Call::Cas { new, .. }, Outcome::Ok(_)) => Some(Some(*new)),
        (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { found })) => Some(*found),
        _ => None,
    }
}
