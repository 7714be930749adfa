//! The generators of a custom workload, whose operations the user has defined.
//!
//! The main phase chooses operations by weight and draws their arguments. An argument may come from a recent
//! success of another operation, its *source*. The final phase begins with [`Recovery`]. Then it calls the
//! operations listed in `final`, or, if there are none, any operations until one succeeds.

use super::argument::Argument;
use super::recovery::Recovery;
use super::{Operation, OwnWorkload};
use crate::combinators::{UntilOk, until_ok};
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::{Context, Generator, GeneratorStep, Settings};
use history::{Call, Event, Outcome, ProcessId, Rng};
use serde_json::{Map, Value as Json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The number of successes of an operation from which later ones take arguments.
const RECENT: usize = 64;
/// Is added to keys and unique numbers of the final phase, so that they are new. The sum fits into 32 bits
/// with a sign.
const FINAL_OFFSET: i64 = 1_000_000_000;

/// Returns the generators of the main and of the final phase.
pub fn of(workload: &OwnWorkload, settings: &Settings, rng: &Rng) -> [Box<dyn Generator>; 2] {
    let keys = KeyUse {
        count: workload.keys,
        calls: workload.ops_per_key.unwrap_or(KeyUse::DEFAULT.calls),
        ..KeyUse::DEFAULT
    };
    let mut calls = OwnCalls::new(workload.operations.clone(), 0);
    calls.has_final_operations = workload.has_final_operations();
    let main = main_phase(calls, keys, settings, rng);

    let slow = Settings { rate: Some(10.0), time_limit: Duration::from_secs(30), ops: None, ..*settings };
    let final_operations: Box<dyn Generator> = if workload.finale.is_empty() {
        let calls = OwnCalls::new(workload.operations.clone(), FINAL_OFFSET);
        let calls = main_phase(calls, keys, &slow, &rng.split("final"));
        Box::new(UntilOneSucceeds { calls, has_begun: false, has_succeeded: false })
    } else {
        Box::new(FinalOperations { workload: workload.clone(), keys: BTreeSet::new(), running: None })
    };
    let recovery = Recovery::new(workload, final_operations, slow, keys, rng.split("recovery"));
    [main, Box::new(recovery)]
}

/// A call that has succeeded, from which later calls take arguments.
struct Success {
    arguments: Json,
    result: Json,
}

/// Draws calls of the custom operations.
pub(super) struct OwnCalls {
    operations: BTreeMap<String, Operation>,
    /// The last successes of each operation from which others take arguments.
    recent: BTreeMap<String, VecDeque<Success>>,
    /// The number that is added to keys and unique numbers.
    offset: i64,
    /// The keys that calls use, in turn, before they use new ones.
    pub first_keys: VecDeque<Json>,
    /// Whether final operations read each key. Otherwise, only the main phase can.
    has_final_operations: bool,
}

impl MainCalls for OwnCalls {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let (name, operation) = self.choose_operation(inputs.rng)?;
        // One random number selects the earlier success, so arguments with one source share a call.
        let earlier = inputs.rng.bits() as usize;
        let mut arguments = Map::new();
        for (name, argument) in &operation.arguments {
            arguments.insert(name.clone(), self.draw(argument, earlier, inputs));
        }

        // Replace the drawn keys by those in `first_keys`, as long as there are any.
        let name = name.clone();
        for (name, argument) in &self.operations[&name].arguments {
            if *argument == Argument::Key
                && let Some(key) = self.first_keys.pop_front()
            {
                arguments.insert(name.clone(), key);
            }
        }
        Some((inputs.free_process(), Call::own(&name, &arguments.into())))
    }

    fn overwrites(&self, _: &Call) -> bool {
        self.has_final_operations
    }

    fn completed(&mut self, _: ProcessId, call: &Call, outcome: &Outcome) {
        if !self.recent.is_empty()
            && let Outcome::Ok(reply) = outcome
            && let Some(call) = call.as_own()
            && let Some(recent) = self.recent.get_mut(&call.name)
        {
            recent.truncate(RECENT - 1);
            recent.push_front(Success {
                arguments: call.arguments.to_value(),
                result: reply.as_own().unwrap_or_default(),
            });
        }
    }
}

impl OwnCalls {
    /// Creates the calls of these operations. `offset` is added to their keys and unique numbers.
    pub fn new(operations: BTreeMap<String, Operation>, offset: i64) -> OwnCalls {
        let sources = operations.values().flat_map(Operation::sources);
        let recent = sources.map(|name| (name.clone(), VecDeque::new())).collect();
        OwnCalls { operations, recent, offset, first_keys: VecDeque::new(), has_final_operations: false }
    }

    /// Chooses by weight among the operations whose sources of arguments have succeeded.
    fn choose_operation(&self, rng: &mut Rng) -> Option<(&String, &Operation)> {
        let possible = self
            .operations
            .iter()
            .filter(|(_, operation)| operation.sources().all(|name| !self.recent[name].is_empty()));
        let total: u64 = possible.clone().map(|(_, operation)| u64::from(operation.weight)).sum();

        let mut left = rng.below(total.max(1));
        for (name, operation) in possible {
            if left < u64::from(operation.weight) {
                return Some((name, operation));
            }
            left -= u64::from(operation.weight);
        }
        None
    }

    fn draw(&self, argument: &Argument, earlier: usize, inputs: &mut CallInputs<'_>) -> Json {
        match argument {
            Argument::Key => Json::from(inputs.key().0.cast_signed() + self.offset),
            Argument::Unique => Json::from(inputs.value().0 + self.offset),
            Argument::Range(min, max) => Json::from(
                min.saturating_add_unsigned(inputs.rng.below(max.abs_diff(*min).saturating_add(1))),
            ),
            Argument::Choice(choices) => inputs.rng.pick(choices).cloned().unwrap_or_default(),
            Argument::Bytes(count) => {
                let bytes = std::iter::repeat_with(|| inputs.rng.bits().to_le_bytes()).flatten().take(*count);
                Json::String(bytes.map(|byte| char::from(b'a' + byte % 26)).collect())
            }
            Argument::From { operation, field } => {
                let recent = &self.recent[operation];
                let Success { arguments, result } = &recent[earlier % recent.len()];
                // A result without such a field is passed whole.
                arguments.get(field).or_else(|| result.get(field)).unwrap_or(result).clone()
            }
            Argument::Constant(value) => value.clone(),
        }
    }
}

/// The final phase of a workload that names no operations for it: shows that the system serves again.
struct UntilOneSucceeds {
    calls: Box<dyn Generator>,
    /// Whether a call of this phase was made. Until then, results are those of the main phase.
    has_begun: bool,
    has_succeeded: bool,
}

impl Generator for UntilOneSucceeds {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if self.has_succeeded {
            return GeneratorStep::Done;
        }
        // One call at a time, so that a success is one of this phase.
        if context.free.len() as u32 != context.workers {
            return GeneratorStep::Wait(history::Time::NEVER);
        }
        self.has_begun = true;
        self.calls.next(context)
    }

    fn observe(&mut self, event: &Event) {
        if self.has_begun {
            self.has_succeeded |= matches!(event, Event::Complete { outcome: Outcome::Ok(_), .. });
            self.calls.observe(event);
        }
    }
}

/// Calls each operation of `final` until it succeeds; one with a key, for each key of the main phase.
struct FinalOperations {
    workload: OwnWorkload,
    keys: BTreeSet<u64>,
    running: Option<UntilOk>,
}

impl FinalOperations {
    fn calls(&self) -> Vec<Call> {
        let mut calls = Vec::new();
        for name in &self.workload.finale {
            let arguments = &self.workload.operations[name].arguments;
            let has_key = arguments.values().any(|argument| *argument == Argument::Key);
            let keys = if has_key { self.keys.clone() } else { BTreeSet::from([0]) };
            for key in keys {
                let mut values = Map::new();
                for (name, argument) in arguments {
                    let value = match argument {
                        Argument::Constant(value) => value.clone(),
                        _ => Json::from(key),
                    };
                    values.insert(name.clone(), value);
                }
                calls.push(Call::own(name, &Json::Object(values)));
            }
        }
        calls
    }
}

impl Generator for FinalOperations {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let running = self.running.take().unwrap_or_else(|| until_ok(self.calls()));
        self.running.insert(running).next(context)
    }

    fn observe(&mut self, event: &Event) {
        if let Some(running) = &mut self.running {
            running.observe(event);
        } else if let Event::Invoke { call, .. } = event
            && let Some(call) = call.as_own()
            && let Some(operation) = self.workload.operations.get(&call.name)
        {
            let keys = operation.arguments.iter().filter(|(_, argument)| **argument == Argument::Key);
            let arguments = call.arguments.to_value();
            self.keys.extend(keys.filter_map(|(name, _)| arguments[name].as_u64()));
        }
    }
}
