//! Logs to which clients send messages, and which they poll. A client is assigned logs and reads them from
//! the beginning, or it subscribes to them and reads from their committed offsets.

use super::rules::Unseen;
use super::settle::{EachWorker, SETTLING, Script};
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::keys::{KeyDistribution, KeyUse};
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::Log;
use history::{Call, CallKind, Key, Mop, MopResult, Outcome, ProcessId, Reply};
use std::collections::BTreeSet;

pub const INFO: WorkloadInfo = WorkloadInfo {
    name: "maelstrom-kafka",
    about: "logs with offsets, which clients send to, poll and commit",
    calls: &[CallKind::Txn, CallKind::Assign],
    edges: &[],
    options: SupportedSettings::Keys,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Consumers::default(), KEYS, settings, rng),
    finale: |_| Box::new(EachWorker::new(SETTLING, ReadAll::default())),
    checkers: |_| vec![Box::new(Log), Box::new(Unseen)],
};

const KEYS: KeyUse =
    KeyUse { count: Some(10), distribution: KeyDistribution::Exponential, calls: 32, unknowns: u32::MAX };

fn poll() -> Call {
    Call::Txn { mops: vec![Mop::Poll] }
}

/// Returns whether this is the outcome of a poll that has found nothing.
pub fn is_empty_poll(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(Reply::Txn(results)) if results[..] == [MopResult::Messages(Vec::new())])
}

/// The processes that have requested an assignment or a subscription.
#[derive(Default)]
struct Consumers(BTreeSet<ProcessId>);

impl MainCalls for Consumers {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let process = inputs.free_process();
        // Of 16 calls, 8 send, 7 poll, and 1 assigns logs. A process without logs gets them instead of
        // polling.
        let call = match inputs.rng.below(16) {
            0..8 => Call::Txn { mops: vec![Mop::Send { key: inputs.key(), value: inputs.value() }] },
            8..15 if self.0.contains(&process) => poll(),
            _ => {
                self.0.insert(process);
                let keys: BTreeSet<Key> = (0..=inputs.rng.below(4)).map(|_| inputs.key()).collect();
                Call::Assign { keys: keys.into_iter().collect(), shared: inputs.rng.coin(0.5) }
            }
        };
        Some((process, call))
    }
}

/// The number of logs that a final poll reads. A node could not answer in time for all.
const BATCH: usize = 8;

/// Polls all logs from their beginning, until a poll finds nothing.
#[derive(Default)]
struct ReadAll(BTreeSet<Key>);

impl Script for ReadAll {
    fn next(&self, done: usize, last: Option<&(Call, Outcome)>) -> Option<Call> {
        let keys: Vec<Key> = self.0.iter().copied().skip(done * BATCH).take(BATCH).collect();
        match last {
            Some((_, outcome @ Outcome::Ok(_))) if !is_empty_poll(outcome) => Some(poll()),
            Some((Call::Txn { .. }, Outcome::Fail(_))) => Some(poll()),
            _ if keys.is_empty() => None,
            // After an unknown outcome the worker is another process, which needs the assignment again.
            _ => Some(Call::Assign { keys, shared: false }),
        }
    }

    fn completes(&self, outcome: &Outcome) -> bool {
        is_empty_poll(outcome)
    }

    fn observe(&mut self, call: &Call) {
        self.0.extend(call.keys());
    }
}
