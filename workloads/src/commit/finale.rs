//! The final phase: reads all keys and ledgers, and waits until the participants have decided.

use super::ledgers::LedgerReads;
use super::unsettled::Unsettled;
use super::{ALL_OR_NOTHING, reads_ledgers};
use crate::combinators::{UntilOk, until_ok};
use crate::txns::read_txn;
use crate::{Context, Generator, GeneratorStep};
use checkers::transactions::atomicity::{PATIENCE, SETTLING};
use history::{Call, Event, Key, Mop, ProcessId, Time};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The pause after the first round of retries. It doubles with each round, up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);

/// The generator of the final phase.
pub(super) struct Finale {
    reads_ledgers: bool,
    /// Whether a read may return an old value until its node has decided. An isolation level forbids that.
    waits_for_decisions: bool,
    stage: Stage,
    ledgers: LedgerReads,
    unsettled: Unsettled,
}

/// The parts of the final phase, in order.
enum Stage {
    NotBegun,
    /// Most participants decide by this time, so that one read of each key is enough.
    Pause(Time),
    Reads(UntilOk),
    Ledgers,
    Retries(Retries),
    /// The ledgers are read again after retries, because a late decision may contradict the others.
    LastLedgers,
    Done,
}

impl Finale {
    pub fn new(level: &str) -> Finale {
        Finale {
            reads_ledgers: reads_ledgers(level),
            waits_for_decisions: reads_ledgers(level) || level == ALL_OR_NOTHING,
            stage: Stage::NotBegun,
            ledgers: LedgerReads::default(),
            unsettled: Unsettled::default(),
        }
    }

    /// Returns the stage that follows the current one.
    fn next_stage(&mut self, now: Time) -> Stage {
        match self.stage {
            Stage::NotBegun => Stage::Pause(now + SETTLING),
            Stage::Pause(_) => Stage::Reads(until_ok(self.unsettled.keys().map(|key| read_txn(&[key])))),
            Stage::Reads(_) if self.reads_ledgers => Stage::Ledgers,
            Stage::Reads(_) | Stage::Ledgers if self.waits_for_decisions => {
                if self.reads_ledgers {
                    self.unsettled.note_open_votes();
                }
                if self.unsettled.has_contradiction() || self.unsettled.to_read().is_empty() {
                    Stage::Done
                } else {
                    Stage::Retries(Retries::new(now))
                }
            }
            Stage::Retries(_) if self.reads_ledgers => {
                self.ledgers.begin_again();
                Stage::LastLedgers
            }
            _ => Stage::Done,
        }
    }
}

impl Generator for Finale {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        self.unsettled.end_main_phase();
        loop {
            let step = match &mut self.stage {
                Stage::Pause(end) if context.now < *end => GeneratorStep::Wait(*end),
                Stage::NotBegun | Stage::Pause(_) => GeneratorStep::Done,
                Stage::Reads(reads) => reads.next(context),
                Stage::Ledgers | Stage::LastLedgers => self.ledgers.next(context),
                Stage::Retries(retries) => retries.next(context, &mut self.unsettled),
                Stage::Done => return GeneratorStep::Done,
            };
            if step != GeneratorStep::Done {
                return step;
            }
            self.stage = self.next_stage(context.now);
        }
    }

    fn observe(&mut self, event: &Event) {
        self.unsettled.observe(event);
        self.ledgers.observe(event);
        match &mut self.stage {
            Stage::Reads(reads) => reads.observe(event),
            Stage::Retries(retries) => retries.observe(event),
            _ => {}
        }
    }
}

/// Rounds of calls on the unsettled keys, with growing pauses, until none is left or [`PATIENCE`] is over. A
/// round first reads the keys, so that its writes hide nothing.
struct Retries {
    /// The round that begins after this time is the last one.
    give_up: Time,
    /// When the current or the next round begins.
    due: Time,
    pause: Duration,
    round: Round,
    waiting: VecDeque<Retry>,
    open: BTreeMap<ProcessId, Retry>,
}

/// How far a round has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    NotBegun,
    Reading,
    Writing,
}

/// A call of a round. It goes to one node after the other until it succeeds.
#[derive(Clone, Copy)]
struct Retry {
    key: Key,
    failures: usize,
}

impl Retries {
    fn new(now: Time) -> Retries {
        Retries {
            give_up: now + PATIENCE,
            due: now,
            pause: FIRST_PAUSE,
            round: Round::NotBegun,
            waiting: VecDeque::new(),
            open: BTreeMap::new(),
        }
    }

    fn next(&mut self, context: &Context<'_>, unsettled: &mut Unsettled) -> GeneratorStep {
        loop {
            while let Some(retry) = self.waiting.pop_front() {
                let Some(node) = context.nodes.get(retry.failures) else { continue };
                let call = if self.round == Round::Reading {
                    read_txn(&[retry.key])
                } else {
                    Call::Txn { mops: vec![Mop::Write { key: retry.key, value: unsettled.new_value() }] }
                };
                let process = context.free[0];
                self.open.insert(process, retry);
                return GeneratorStep::Call { process, call, node: Some(*node) };
            }
            if !self.open.is_empty() {
                return GeneratorStep::Wait(Time::NEVER);
            }

            match self.round {
                Round::NotBegun if context.now < self.due => return GeneratorStep::Wait(self.due),
                Round::NotBegun => self.begin(Round::Reading, unsettled.to_read()),
                Round::Reading => self.begin(Round::Writing, unsettled.to_write()),
                Round::Writing if self.due >= self.give_up || unsettled.to_read().is_empty() => {
                    return GeneratorStep::Done;
                }
                Round::Writing => {
                    self.round = Round::NotBegun;
                    self.due = context.now + self.pause;
                    self.pause = (2 * self.pause).min(LONGEST_PAUSE);
                }
            }
        }
    }

    fn begin(&mut self, round: Round, keys: impl IntoIterator<Item = Key>) {
        self.round = round;
        self.waiting.extend(keys.into_iter().map(|key| Retry { key, failures: 0 }));
    }

    fn observe(&mut self, event: &Event) {
        if let Event::Complete { process, outcome } = event
            && let Some(retry) = self.open.remove(process)
            && !outcome.is_ok()
        {
            self.waiting.push_back(Retry { failures: retry.failures + 1, ..retry });
        }
    }
}
