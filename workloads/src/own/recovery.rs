//! The beginning of the final phase after faults: each custom operation that has worked must work again.
//!
//! During the main phase, [`Recovery`] only observes which operations succeed, and which nodes serve before
//! the first fault. If there was a fault, it then makes one call at a time, on each node in turn, until all
//! these operations and nodes have succeeded again or its time is over. The final operations follow.

use super::OwnWorkload;
use super::argument::Argument;
use super::generators::OwnCalls;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::{Context, Generator, GeneratorStep, Settings};
use history::{Call, Event, NodeId, Outcome, ProcessId, Rng, Time};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Is added to keys and unique numbers, so that they are new. The sum fits into 32 bits with a sign.
const OFFSET: i64 = 1_500_000_000;
/// The number of recent keys that are tried before new ones. A system may have a fixed set of keys.
const RECENT_KEYS: usize = 40;
/// The least number of calls for a system that serves nothing. The engine pauses between them while a system
/// starts, so the time may be over after a few.
const LEAST_CALLS: usize = 60;

/// Makes operations until each that has succeeded in the main phase has done so again, and then the final
/// operations.
pub(super) struct Recovery {
    workload: OwnWorkload,
    final_operations: Box<dyn Generator>,
    stage: Stage,
    has_fault: bool,
    /// The names of the operations whose success is awaited.
    awaited: BTreeSet<String>,
    /// The nodes that have served before the first fault, and not again yet.
    awaited_nodes: BTreeSet<NodeId>,
    /// The name and the node of each open call.
    open: BTreeMap<ProcessId, (String, NodeId)>,
    /// The number of calls in the stage `Trying`, which selects the next node.
    calls: usize,
    recent_keys: VecDeque<Json>,
    /// How long calls are made. The time begins anew when the first of them succeeds.
    time_limit: Duration,
    began: Option<Time>,
    has_served: bool,
}

enum Stage {
    /// The main phase is running. The fields are kept to create the generator of the next stage.
    MainPhase {
        settings: Settings,
        keys: KeyUse,
        rng: Box<Rng>,
    },
    /// Calls are made until the system has recovered.
    Trying(Box<dyn Generator>),
    FinalOperations,
}

impl Recovery {
    pub fn new(
        workload: &OwnWorkload,
        final_operations: Box<dyn Generator>,
        settings: Settings,
        keys: KeyUse,
        rng: Rng,
    ) -> Recovery {
        Recovery {
            workload: workload.clone(),
            final_operations,
            time_limit: settings.time_limit,
            began: None,
            has_served: false,
            stage: Stage::MainPhase { settings, keys, rng: Box::new(rng) },
            has_fault: false,
            awaited: BTreeSet::new(),
            awaited_nodes: BTreeSet::new(),
            open: BTreeMap::new(),
            calls: 0,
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
        // If only one node served at first, another may have taken over.
        if self.awaited_nodes.len() < 2 {
            self.awaited_nodes.clear();
        }
        if !self.has_fault || self.has_recovered() {
            return;
        }

        // A rare operation must get its turn, too.
        let mut operations = self.workload.operations.clone();
        for operation in operations.values_mut() {
            operation.weight = operation.weight.min(1);
        }
        let mut calls = OwnCalls::new(operations, OFFSET);
        calls.first_keys = std::mem::take(&mut self.recent_keys);
        let endless = Settings { time_limit: Duration::from_secs(24 * 3600), ..settings };
        self.stage = Stage::Trying(main_phase(calls, keys, &endless, &rng));
    }

    fn has_recovered(&self) -> bool {
        self.awaited.is_empty() && self.awaited_nodes.is_empty()
    }

    fn note_call(&mut self, process: ProcessId, node: NodeId, call: &Call) {
        let Some(call) = call.as_own() else { return };
        let Some(operation) = self.workload.operations.get(&call.name) else { return };
        for (name, argument) in &operation.arguments {
            if *argument == Argument::Key {
                self.recent_keys.truncate(RECENT_KEYS - 1);
                self.recent_keys.push_front(call.arguments.to_value()[name].take());
            }
        }
        self.open.insert(process, (call.name.clone(), node));
    }

    fn note_outcome(&mut self, process: ProcessId, outcome: &Outcome) {
        let Some((name, node)) = self.open.remove(&process) else { return };
        if !outcome.is_ok() {
            return;
        }
        if matches!(self.stage, Stage::MainPhase { .. }) {
            self.awaited.insert(name);
            if !self.has_fault {
                self.awaited_nodes.insert(node);
            }
        } else {
            if !std::mem::replace(&mut self.has_served, true) {
                self.began = None;
            }
            self.awaited.remove(&name);
            self.awaited_nodes.remove(&node);
        }
    }
}

impl Generator for Recovery {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if matches!(self.stage, Stage::MainPhase { .. }) {
            self.begin();
        }
        self.awaited_nodes.retain(|node| context.nodes.contains(node));
        let has_recovered = self.has_recovered();
        if let Stage::Trying(calls) = &mut self.stage {
            // One call at a time, so that none overlaps the final operations.
            if context.free.len() as u32 != context.workers {
                return GeneratorStep::Wait(Time::NEVER);
            }
            let began = *self.began.get_or_insert(context.now);
            let is_over =
                context.now >= began + self.time_limit && (self.has_served || self.calls >= LEAST_CALLS);
            let step = if has_recovered || is_over { GeneratorStep::Done } else { calls.next(context) };
            match step {
                GeneratorStep::Call { process, call, .. } => {
                    self.calls += 1;
                    let node = context.nodes.get(self.calls % context.nodes.len().max(1)).copied();
                    return GeneratorStep::Call { process, call, node };
                }
                GeneratorStep::Wait(_) => return step,
                GeneratorStep::Done => {}
            }
            self.stage = Stage::FinalOperations;
        }
        self.final_operations.next(context)
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, node, call } => self.note_call(*process, *node, call),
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
