//! The beginning of the final phase after faults: each custom operation that has worked must work again.

use super::OwnWorkload;
use super::argument::Argument;
use super::generators::OwnCalls;
use crate::keys::Keys;
use crate::main_phase::main_phase;
use crate::{Context, Generator, GeneratorStep, Settings};
use history::{Call, Event, Outcome, ProcessId, Rng, Time};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Is added to keys and unique numbers, so that they are new. The sum fits into 32 bits with a sign.
const OFFSET: i64 = 1_500_000_000;
/// The number of recent keys that are tried before new ones. A system may have a fixed set of keys.
const RECENT_KEYS: usize = 40;

/// Makes operations until each that has succeeded in the main phase has done so again, and then the final operations.
pub(super) struct Recovery {
    workload: OwnWorkload,
    final_operations: Box<dyn Generator>,
    stage: Stage,
    has_fault: bool,
    /// The names of the operations whose success is awaited.
    awaited: BTreeSet<String>,
    open: BTreeMap<ProcessId, String>,
    recent_keys: VecDeque<Json>,
}

enum Stage {
    MainPhase { settings: Settings, keys: Box<Keys>, rng: Box<Rng> },
    Trying(Box<dyn Generator>),
    FinalOperations,
}

impl Recovery {
    pub fn new(
        workload: &OwnWorkload,
        final_operations: Box<dyn Generator>,
        settings: Settings,
        keys: Keys,
        rng: Rng,
    ) -> Recovery {
        Recovery {
            workload: workload.clone(),
            final_operations,
            stage: Stage::MainPhase { settings, keys: Box::new(keys), rng: Box::new(rng) },
            has_fault: false,
            awaited: BTreeSet::new(),
            open: BTreeMap::new(),
            recent_keys: VecDeque::new(),
        }
    }

    /// Ends the main phase.
    fn begin(&mut self) {
        let stage = std::mem::replace(&mut self.stage, Stage::FinalOperations);
        let Stage::MainPhase { settings, keys, rng } = stage else { return };

        // The final operations are repeated until they succeed anyway.
        self.awaited.retain(|name| !self.workload.finale.contains(name));
        self.open.clear();
        if !self.has_fault || self.awaited.is_empty() {
            return;
        }

        // A rare operation must get its turn, too.
        let mut operations = self.workload.operations.clone();
        for operation in operations.values_mut() {
            operation.weight = operation.weight.min(1);
        }
        let mut calls = OwnCalls::new(operations, OFFSET);
        calls.first_keys = std::mem::take(&mut self.recent_keys);
        self.stage = Stage::Trying(main_phase(calls, *keys, &settings, &rng));
    }

    fn note_call(&mut self, process: ProcessId, call: &Call) {
        let Some(call) = call.as_own() else { return };
        let Some(operation) = self.workload.operations.get(&call.name) else { return };
        for (name, argument) in &operation.arguments {
            if *argument == Argument::Key {
                self.recent_keys.truncate(RECENT_KEYS - 1);
                self.recent_keys.push_front(call.arguments[name].clone());
            }
        }
        self.open.insert(process, call.name);
    }

    fn note_outcome(&mut self, process: ProcessId, outcome: &Outcome) {
        let Some(name) = self.open.remove(&process) else { return };
        if !outcome.is_ok() {
            return;
        }
        if matches!(self.stage, Stage::MainPhase { .. }) {
            self.awaited.insert(name);
        } else {
            self.awaited.remove(&name);
        }
    }
}

impl Generator for Recovery {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if matches!(self.stage, Stage::MainPhase { .. }) {
            self.begin();
        }
        if let Stage::Trying(calls) = &mut self.stage {
            // One call at a time, so that none overlaps the final operations.
            if context.free.len() as u32 != context.workers {
                return GeneratorStep::Wait(Time::NEVER);
            }
            let step = if self.awaited.is_empty() { GeneratorStep::Done } else { calls.next(context) };
            if step != GeneratorStep::Done {
                return step;
            }
            self.stage = Stage::FinalOperations;
        }
        self.final_operations.next(context)
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, call, .. } => self.note_call(*process, call),
            Event::Complete { process, outcome } => self.note_outcome(*process, outcome),
            Event::Inject(_) => self.has_fault = true,
            _ => {}
        }
        if let Stage::Trying(calls) = &mut self.stage {
            calls.observe(event);
        }
        self.final_operations.observe(event);
    }
}
