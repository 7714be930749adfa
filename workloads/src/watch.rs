//! Watches of registers: each returns the changes since the last one that the client has received.

use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::combinators::{UntilOk, until_ok};
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::{Context, Edge, Generator, GeneratorStep};
use checkers::Watch;
use history::{Call, CallKind, Event, FailReason, Key, Outcome, ProcessId};
use std::collections::BTreeMap;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "watch",
    about: "writes of registers, and watches that return the changes since the last one",
    calls: &[CallKind::Write, CallKind::Watch],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Watchers::default(), KEYS, settings, rng),
    finale: |_| Box::new(FinalReads::default()),
    checkers: |_| vec![Box::new(Watch)],
};

/// A key is replaced by a new one only after its number of calls, never because of unknown outcomes.
const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// The last revision of each register that any client observed.
#[derive(Default)]
struct Revisions {
    seen: BTreeMap<Key, u64>,
    /// The last revision of all registers.
    newest: u64,
}

impl Revisions {
    fn of(&self, key: Key) -> u64 {
        self.seen.get(&key).copied().unwrap_or(0)
    }

    /// Updates the revision of a register from the outcome of a watch. If the system no longer stores all
    /// changes since that revision, every further watch from there would fail. So the next one starts at the
    /// newest revision of all registers.
    fn observe(&mut self, key: Key, outcome: &Outcome) {
        if let Some([.., (revision, _)]) = outcome.changes() {
            let seen = self.seen.entry(key).or_default();
            *seen = (*seen).max(*revision);
            self.newest = self.newest.max(*revision);
        } else if let Outcome::Fail(FailReason::Other(_)) = outcome {
            self.seen.insert(key, self.newest);
        }
    }
}

/// Reads the last changes of each register, from the newest revision that any client observed: a system may
/// have compacted older ones.
#[derive(Default)]
struct FinalReads {
    revisions: Revisions,
    open: BTreeMap<ProcessId, Key>,
    /// How often the system has refused a revision of each register as compacted.
    refusals: BTreeMap<Key, u64>,
    running: Option<UntilOk>,
}

/// After so many refusals, no client has observed a revision that is still stored: many writes came after the
/// last watch. Each further attempt then skips [`SKIPPED`] more revisions.
const REFUSALS: u64 = 5;
const SKIPPED: u64 = 32;

impl FinalReads {
    fn watch(&self, key: Key) -> Call {
        let refusals = self.refusals.get(&key).copied().unwrap_or(0);
        let skipped = refusals.saturating_sub(REFUSALS) * SKIPPED;
        Call::Watch { key, after: self.revisions.of(key) + skipped }
    }
}

impl Generator for FinalReads {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let running = match &mut self.running {
            Some(running) => running,
            None => {
                let watches = until_ok(self.revisions.seen.keys().map(|key| self.watch(*key)));
                self.running.insert(watches)
            }
        };
        match running.next(context) {
            // The revision may have changed since an earlier attempt.
            GeneratorStep::Call { process, call: Call::Watch { key, .. }, node } => {
                GeneratorStep::Call { process, call: self.watch(key), node }
            }
            step => step,
        }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, call, .. } => {
                let Some(key) = call.key() else { return };
                self.revisions.seen.entry(key).or_default();
                if matches!(call, Call::Watch { .. }) {
                    self.open.insert(*process, key);
                }
            }
            Event::Complete { process, outcome } => {
                if let Some(key) = self.open.remove(process) {
                    self.revisions.observe(key, outcome);
                    if self.running.is_some() && matches!(outcome, Outcome::Fail(FailReason::Other(_))) {
                        *self.refusals.entry(key).or_default() += 1;
                    }
                }
            }
            _ => {}
        }
        if let Some(running) = &mut self.running {
            running.observe(event);
        }
    }
}

/// Generates the writes and watches of the main phase.
#[derive(Default)]
struct Watchers {
    /// The last revision of each register that each client observed.
    seen: BTreeMap<(ProcessId, Key), u64>,
    /// The start for clients without a revision, or with a compacted one.
    latest: Revisions,
}

impl MainCalls for Watchers {
    /// As many writes as watches.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let process = inputs.free_process();
        let key = inputs.key();
        if inputs.rng.coin(0.5) {
            return Some((process, Call::Write { key, value: inputs.value() }));
        }
        let after = self.seen.get(&(process, key)).copied().unwrap_or_else(|| self.latest.of(key));
        Some((process, Call::Watch { key, after }))
    }

    fn completed(&mut self, process: ProcessId, call: &Call, outcome: &Outcome) {
        let Call::Watch { key, after } = call else { return };
        if let Some([.., (revision, _)]) = outcome.changes() {
            self.seen.insert((process, *key), *revision);
        } else if outcome.is_fail() {
            self.seen.remove(&(process, *key));
        }
        // A failed watch from an older revision does not show that the latest one has been compacted.
        if !outcome.is_fail() || *after >= self.latest.of(*key) {
            self.latest.observe(*key, outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Reply, Value};

    #[test]
    fn a_register_without_its_old_changes_is_watched_from_the_newest_revision() {
        let mut revisions = Revisions::default();
        let changes = |revision| Outcome::Ok(Reply::Changes(vec![(revision, Value(1))]));
        revisions.observe(Key(1), &changes(5));
        revisions.observe(Key(2), &changes(9));
        revisions.observe(Key(1), &Outcome::Fail(FailReason::Unreachable));
        assert_eq!((revisions.of(Key(1)), revisions.of(Key(2)), revisions.of(Key(3))), (5, 9, 0));
        revisions.observe(Key(1), &Outcome::Fail(FailReason::Other("compacted".into())));
        assert_eq!(revisions.of(Key(1)), 9);
    }

    #[test]
    fn the_final_watch_finds_a_stored_revision_that_no_client_has_observed() {
        let process = ProcessId(0);
        let node = history::NodeId(1);
        let key = Key(0);
        let oldest_stored = 200;
        let mut reads = FinalReads::default();
        reads.observe(&Event::Invoke { process, node, call: Call::Write { key, value: Value(1) } });

        let mut now = history::Time::ZERO;
        let mut successes = 0;
        loop {
            match reads.next(&Context { now, free: &[process], workers: 1, nodes: &[node], homes: &[] }) {
                GeneratorStep::Call { call, .. } => {
                    let outcome = match call {
                        Call::Watch { after, .. } if after >= oldest_stored => {
                            Outcome::Ok(Reply::Changes(Vec::new()))
                        }
                        _ => Outcome::Fail(FailReason::Other("compacted".into())),
                    };
                    successes += u32::from(outcome.is_ok());
                    reads.observe(&Event::Invoke { process, node, call });
                    reads.observe(&Event::Complete { process, outcome });
                }
                GeneratorStep::Wait(until) => now = until,
                GeneratorStep::Done => break,
            }
        }
        assert_eq!(successes, 1);
    }
}
