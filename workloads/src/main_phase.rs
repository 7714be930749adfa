//! The generator of the main phase, which all workloads share.
//!
//! A workload only implements [`MainCalls`], which chooses the next call. [`main_phase()`] supplies it with
//! keys, unique values and random numbers, counts unknown outcomes against their keys, and applies the rate,
//! the time limit and the limit on operations.
//!
//! A fault that follows an acknowledgement tests the latest writes, and an overwrite would hide their loss.
//! So such a fault replaces the keys in use, and the final reads find the old ones as the fault left them.

use crate::combinators::{stagger, time_limit};
use crate::keys::{KeyUse, Keys};
use crate::{Context, Generator, GeneratorStep, Settings};
use history::{Call, Event, Key, Mop, Outcome, ProcessId, Rng, Time, Trigger, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Generates the calls of one workload.
pub(crate) trait MainCalls: Send {
    /// Returns the next call and its process; `None` to wait for the next event.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)>;

    /// Observes the outcome of a call.
    fn completed(&mut self, _: ProcessId, _: &Call, _: &Outcome) {}

    /// Returns the keys that were drawn for a call, for which an unknown outcome counts.
    fn drawn_keys(&self, call: &Call) -> Vec<Key> {
        call.keys().collect()
    }

    /// Returns whether a call may overwrite data that the final reads would find.
    fn overwrites(&self, call: &Call) -> bool {
        match call {
            Call::Write { .. } | Call::Remove { .. } => true,
            Call::Txn { mops } => mops.iter().any(|mop| matches!(mop, Mop::Write { .. })),
            _ => false,
        }
    }
}

/// The source of keys, values and processes for the next call of a workload.
pub(crate) struct CallInputs<'h> {
    /// The keys in use.
    pub(crate) keys: &'h mut Keys,
    /// The random numbers of the workload.
    pub(crate) rng: &'h mut Rng,
    /// The time, the free processes and the number of workers.
    pub(crate) context: &'h Context<'h>,
    /// Whether the next call must only read, or must write; `None` if the workload decides.
    pub(crate) wants_read: Option<bool>,
    last_value: &'h mut i64,
    all_edges: bool,
}

/// The rate of reads, out of a thousand, that return to a key that may have been replaced.
const EARLIER: u16 = 100;

/// The number of values from which [`CallInputs::element`] chooses one to repeat.
const RECENT: u64 = 16;

impl CallInputs<'_> {
    /// Returns a random key in use.
    pub(crate) fn key(&mut self) -> Key {
        self.keys.draw(self.context.workers, self.rng)
    }

    /// Returns the key for a read in place of `key`, which is in use: sometimes one that was replaced.
    pub(crate) fn key_to_read(&mut self, key: Key) -> Key {
        if self.rng.permille(EARLIER) { self.keys.draw_earlier(self.rng) } else { key }
    }

    /// Returns a random key in use that is not in `busy`, if there is one.
    pub(crate) fn key_except(&mut self, busy: &BTreeSet<Key>) -> Option<Key> {
        self.keys.draw_except(busy, self.context.workers, self.rng)
    }

    /// Returns a value that was never written. So each read identifies the write that it observed, and
    /// checkers can decide in linear time what would otherwise need a search.
    pub(crate) fn value(&mut self) -> Value {
        *self.last_value += 1;
        Value(*self.last_value)
    }

    /// Returns whether the next call should be an edge case that not every system supports. The probability
    /// is `permille` in a thousand if the system under test supports all edge cases, and otherwise 0.
    pub(crate) fn edge(&mut self, permille: u16) -> bool {
        self.rng.permille(permille) && self.all_edges
    }

    /// Returns an element to add to a set: usually a new one, sometimes one that was recently added to this
    /// or another set.
    pub(crate) fn element(&mut self) -> Value {
        if !self.edge(80) {
            return self.value();
        }
        Value((*self.last_value - self.rng.below(RECENT) as i64).max(1))
    }

    /// Returns a random free process.
    pub(crate) fn free_process(&mut self) -> ProcessId {
        *self.rng.pick(self.context.free).expect("a process is free")
    }
}

/// Returns the generator of the main phase, with the rate and the limits of the settings. `usual_keys`
/// applies as far as the settings say nothing about keys.
pub(crate) fn main_phase(
    calls: impl MainCalls + 'static,
    usual_keys: KeyUse,
    settings: &Settings,
    rng: &Rng,
) -> Box<dyn Generator> {
    let generator = MainPhase {
        calls,
        calls_left: settings.ops.unwrap_or(u64::MAX),
        keys: Keys::new(settings.key_use(usual_keys)),
        rng: rng.split("calls"),
        open: BTreeMap::new(),
        last_value: 0,
        all_edges: settings.all_edges,
        reads: None,
        has_overwrites: false,
    };
    Box::new(time_limit(settings.time_limit, stagger(settings.rate, rng.split("pauses"), generator)))
}

struct MainPhase<A> {
    calls: A,
    calls_left: u64,
    keys: Keys,
    rng: Rng,
    open: BTreeMap<ProcessId, Call>,
    last_value: i64,
    all_edges: bool,
    /// The share of reads in thousandths, if the user has chosen one.
    reads: Option<u16>,
    has_overwrites: bool,
}

impl<A: MainCalls> Generator for MainPhase<A> {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if self.calls_left == 0 {
            return GeneratorStep::Done;
        }
        let MainPhase { calls, keys, rng, last_value, all_edges, reads, .. } = self;
        let wants_read = reads.map(|share| rng.permille(share));
        let mut inputs = CallInputs { keys, rng, context, wants_read, last_value, all_edges: *all_edges };
        let Some((process, call)) = calls.next_call(&mut inputs) else {
            return GeneratorStep::Wait(Time::NEVER);
        };
        self.calls_left -= 1;
        self.has_overwrites = self.has_overwrites || self.calls.overwrites(&call);
        self.open.insert(process, call.clone());
        GeneratorStep::Call { process, call, node: None }
    }

    fn set_share_of_reads(&mut self, permille: u16) {
        self.reads = Some(permille);
    }

    fn observe(&mut self, event: &Event) {
        if let Event::Noticed { moment, .. } = event
            && **moment == Trigger::Acknowledged
            && self.has_overwrites
        {
            self.keys.replace_all();
        }
        let Event::Complete { process, outcome } = event else { return };
        let Some(call) = self.open.remove(process) else { return };
        if outcome.is_unknown() {
            for key in self.calls.drawn_keys(&call) {
                self.keys.count_unknown(key);
            }
        }
        self.calls.completed(*process, &call, outcome);
    }
}
