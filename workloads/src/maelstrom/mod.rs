//! Maelstrom's workloads, for programs that speak its protocol. They make only the calls that the protocol
//! has, and check histories by Maelstrom's rules.

mod kafka;
mod rules;
mod settle;

use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::mix::{Mix, WeightedCall, weighted};
use crate::register::Registers;
use crate::txns::Transactions;
use crate::{Generator, append, register, rw};
use checkers::{Checker, Converged};
use history::{Call, CallKind, Key, Outcome, ProcessId, Value};
use serde_json::json;
use settle::{EachWorker, SETTLING};
use std::time::Duration;

/// What precedes Maelstrom's name of a workload in its name here.
pub const PREFIX: &str = "maelstrom-";

/// The workloads. The first is the default.
pub static WORKLOADS: &[WorkloadInfo] = &[
    WorkloadInfo {
        name: "maelstrom-lin-kv",
        edges: &[],
        main: |settings, _, rng| main_phase(KeyValue::default(), KeyUse::DEFAULT, settings, rng),
        ..register::INFO
    },
    WorkloadInfo {
        name: "maelstrom-txn-list-append",
        edges: &[],
        main: |settings, _, rng| main_phase(Transactions::appends(settings), TXN_KEYS, settings, rng),
        ..append::INFO
    },
    WorkloadInfo {
        name: "maelstrom-txn-rw-register",
        edges: &[],
        main: |settings, _, rng| main_phase(Transactions::writes(settings), TXN_KEYS, settings, rng),
        ..rw::INFO
    },
    WorkloadInfo {
        name: "maelstrom-echo",
        about: "texts that a node must send back",
        calls: &[],
        main: |settings, _, rng| main_phase(Mix(&[ECHO]), ONE_KEY, settings, rng),
        finale: |_| on_each_worker(Duration::ZERO, echo(Value(0))),
        checkers: |_| vec![Box::new(rules::Echo)],
        ..SET
    },
    WorkloadInfo {
        name: "maelstrom-unique-ids",
        about: "requests for ids of any form",
        calls: &[],
        main: |settings, _, rng| main_phase(Mix(&[GENERATE]), ONE_KEY, settings, rng),
        finale: |_| on_each_worker(Duration::ZERO, generate()),
        checkers: |_| vec![Box::new(rules::DistinctIds)],
        ..SET
    },
    WorkloadInfo { name: "maelstrom-broadcast", about: "messages that must reach every node", ..SET },
    SET,
    WorkloadInfo {
        name: "maelstrom-g-counter",
        about: "a counter that only grows",
        main: |settings, _, rng| main_phase(Mix(&[COUNT, INCREMENT]), ONE_KEY, settings, rng),
        ..COUNTER
    },
    COUNTER,
    kafka::INFO,
];

/// The one set or counter of a cluster.
const ONLY: Key = Key(0);
const ONE_KEY: KeyUse = KeyUse { count: Some(1), calls: u32::MAX, unknowns: u32::MAX, ..KeyUse::DEFAULT };
const TXN_KEYS: KeyUse = KeyUse { calls: 32, ..append::KEYS };

const ECHO: WeightedCall = weighted(1, |_, inputs| echo(inputs.value()));
const GENERATE: WeightedCall = weighted(1, |_, _| generate());
const ADD: WeightedCall = weighted(1, |key, inputs| Call::Add { key, value: inputs.value() });
const ELEMENTS: WeightedCall = weighted(1, |key, _| Call::Elements { key });
const COUNT: WeightedCall = weighted(1, |key, _| Call::Count { key });
const INCREMENT: WeightedCall =
    weighted(1, |key, inputs| Call::Increment { key, by: inputs.rng.below(5) as i64 });
const CHANGE: WeightedCall =
    weighted(1, |key, inputs| Call::Increment { key, by: inputs.rng.below(10) as i64 - 5 });

const SET: WorkloadInfo = WorkloadInfo {
    name: "maelstrom-g-set",
    about: "a set that only grows",
    calls: &[CallKind::Add, CallKind::Elements],
    edges: &[],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Mix(&[ADD, ELEMENTS]), ONE_KEY, settings, rng),
    finale: |_| on_each_worker(SETTLING, Call::Elements { key: ONLY }),
    checkers: |_| vec![converged(), Box::new(rules::SettledSet)],
};

const COUNTER: WorkloadInfo = WorkloadInfo {
    name: "maelstrom-pn-counter",
    about: "a counter that grows and shrinks",
    calls: &[CallKind::Increment, CallKind::Count],
    main: |settings, _, rng| main_phase(Mix(&[COUNT, CHANGE]), ONE_KEY, settings, rng),
    finale: |_| on_each_worker(SETTLING, Call::Count { key: ONLY }),
    checkers: |_| vec![converged()],
    ..SET
};

/// Returns the workload with this name, with or without [`PREFIX`].
///
/// # Errors
/// If there is none; the error lists the names.
pub fn lookup(name: &str) -> Result<&'static WorkloadInfo, String> {
    let name = history::typed::name(name);
    let name = name.strip_prefix(PREFIX).unwrap_or(&name);
    let name = match name {
        "register" => "lin-kv",
        "append" => "txn-list-append",
        "rw" => "txn-rw-register",
        other => other,
    };
    WORKLOADS.iter().find(|workload| workload.name[PREFIX.len()..] == *name).ok_or_else(|| {
        let names: Vec<&str> = WORKLOADS.iter().map(|workload| &workload.name[PREFIX.len()..]).collect();
        format!("Maelstrom's protocol has no such workload: use one of {}", names.join(", "))
    })
}

fn converged() -> Box<dyn Checker> {
    Box::new(Converged { grace: rules::GRACE })
}

fn echo(number: Value) -> Call {
    Call::own("echo", &json!({"echo": format!("Please echo {number}")}))
}

fn generate() -> Call {
    Call::own("generate", &json!({}))
}

/// Returns a final phase in which each worker makes this call after `pause`.
fn on_each_worker(pause: Duration, call: Call) -> Box<dyn Generator> {
    Box::new(EachWorker::new(pause, settle::Once(call)))
}

/// The calls of `register`. The protocol has no compare-and-set that expects an absent key, so such a call is
/// replaced by a write.
#[derive(Default)]
struct KeyValue(Registers);

impl MainCalls for KeyValue {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        Some(match self.0.next_call(inputs)? {
            (process, Call::Cas { key, expected: None, new }) => (process, Call::Write { key, value: new }),
            other => other,
        })
    }

    fn completed(&mut self, process: ProcessId, call: &Call, outcome: &Outcome) {
        self.0.completed(process, call, outcome);
    }
}
