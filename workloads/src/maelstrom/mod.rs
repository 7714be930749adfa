//! Maelstrom's workloads, for programs that speak its protocol. They make only the calls that the protocol
//! has, and check histories by Maelstrom's rules.

mod kafka;
mod rules;
mod settle;

use crate::catalog::{Generators, SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::{final_calls, read_each};
use crate::keys::{KeyDistribution, KeyUse, Keys};
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::mix::{Mix, WeightedCall};
use crate::register::Registers;
use crate::txns::{Transactions, read_in_batches};
use crate::{Settings, append, register, rw};
use checkers::{Checker, Converged};
use history::{Call, CallKind, Key, Mop, Outcome, ProcessId, Rng, Value};
use serde_json::json;
use settle::{EachWorker, SETTLING};
use std::time::Duration;

/// What precedes Maelstrom's name of a workload in its name here.
pub const PREFIX: &str = "maelstrom-";

/// The workloads. The first is the default.
pub static WORKLOADS: &[WorkloadInfo] = &[
    WorkloadInfo { name: "maelstrom-lin-kv", edges: &[], make: lin_kv, ..register::INFO },
    WorkloadInfo {
        name: "maelstrom-txn-list-append",
        edges: &[],
        make: |settings, _, rng| txns(|key, value| Mop::Append { key, value }, settings, &rng),
        ..append::INFO
    },
    WorkloadInfo {
        name: "maelstrom-txn-rw-register",
        edges: &[],
        make: |settings, _, rng| txns(|key, value| Mop::Write { key, value }, settings, &rng),
        ..rw::INFO
    },
    WorkloadInfo {
        name: "maelstrom-echo",
        about: "texts that a node must send back",
        calls: &[],
        make: |settings, _, rng| {
            single(&[(1, |_, inputs| echo(inputs.value()))], Duration::ZERO, echo(Value(0)), settings, &rng)
        },
        checkers: |_| vec![Box::new(rules::Echo)],
        ..SET
    },
    WorkloadInfo {
        name: "maelstrom-unique-ids",
        about: "requests for ids of any form",
        calls: &[],
        make: |settings, _, rng| {
            single(&[(1, |_, _| generate())], Duration::ZERO, generate(), settings, &rng)
        },
        checkers: |_| vec![Box::new(rules::DistinctIds)],
        ..SET
    },
    WorkloadInfo { name: "maelstrom-broadcast", about: "messages that must reach every node", ..SET },
    SET,
    WorkloadInfo {
        name: "maelstrom-g-counter",
        about: "a counter that only grows",
        make: |settings, _, rng| {
            const INCREMENT: WeightedCall =
                (1, |key, inputs| Call::Increment { key, by: inputs.rng.below(5) as i64 });
            single(&[COUNT, INCREMENT], SETTLING, LAST_COUNT, settings, &rng)
        },
        ..COUNTER
    },
    COUNTER,
    kafka::INFO,
];

/// The one set or counter of a cluster.
const ONLY: Key = Key(0);
const COUNT: WeightedCall = (1, |key, _| Call::Count { key });
const LAST_COUNT: Call = Call::Count { key: ONLY };

const SET: WorkloadInfo = WorkloadInfo {
    name: "maelstrom-g-set",
    about: "a set that only grows",
    calls: &[CallKind::Add, CallKind::Elements],
    edges: &[],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    make: |settings, _, rng| {
        const MIX: [WeightedCall; 2] = [
            (1, |key, inputs| Call::Add { key, value: inputs.value() }),
            (1, |key, _| Call::Elements { key }),
        ];
        single(&MIX, SETTLING, Call::Elements { key: ONLY }, settings, &rng)
    },
    checkers: |_| vec![converged(), Box::new(rules::SettledSet)],
};

const COUNTER: WorkloadInfo = WorkloadInfo {
    name: "maelstrom-pn-counter",
    about: "a counter that grows and shrinks",
    calls: &[CallKind::Increment, CallKind::Count],
    make: |settings, _, rng| {
        const CHANGE: WeightedCall =
            (1, |key, inputs| Call::Increment { key, by: inputs.rng.below(10) as i64 - 5 });
        single(&[COUNT, CHANGE], SETTLING, LAST_COUNT, settings, &rng)
    },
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

/// Returns the generators of a workload with a single object. The main phase draws its calls from `mix`. In
/// the final phase, each worker makes the call `last` after `pause`.
fn single(
    mix: &'static [WeightedCall],
    pause: Duration,
    last: Call,
    settings: &Settings,
    rng: &Rng,
) -> Generators {
    let keys = KeyUse {
        count: Some(1),
        distribution: KeyDistribution::Uniform,
        calls: u32::MAX,
        unknowns: u32::MAX,
    };
    (
        main_phase(Mix(mix), Keys::new(keys), settings, rng),
        Box::new(EachWorker::new(pause, settle::Once(last))),
    )
}

fn txns(change: fn(Key, Value) -> Mop, settings: &Settings, rng: &Rng) -> Generators {
    let keys = Keys::new(settings.key_use(KeyUse { calls: 32, ..append::KEYS }));
    (main_phase(Transactions::new(change, settings), keys, settings, rng), final_calls(read_in_batches))
}

fn lin_kv(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let keys = Keys::new(settings.key_use(KeyUse::DEFAULT));
    (main_phase(KeyValue::default(), keys, settings, &rng), read_each(|key| Call::Read { key }))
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
