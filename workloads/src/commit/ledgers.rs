//! Reads the transaction log of each node, its *ledger*, page by page.

use crate::{Context, Generator, GeneratorStep};
use history::ledger::Step;
use history::{Call, Event, NodeId, Outcome, ProcessId, Reply, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before another request to a node that did not respond.
const PAUSE: Duration = Duration::from_millis(200);

/// The time without a response after which a node's log is given up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// A generator that reads the ledgers of all nodes.
#[derive(Default)]
pub(super) struct LedgerReads {
    ledgers: BTreeMap<NodeId, NodeLog>,
    open: BTreeMap<ProcessId, NodeId>,
}

/// The progress of reading one node's log.
#[derive(Default)]
struct NodeLog {
    /// The number of records that have been read. The next page begins after them.
    after: u64,
    done: bool,
    /// Whether a request to the node is open.
    pending: bool,
    /// The earliest time of the next request.
    due: Time,
    /// Whether the last request failed; the pause begins with the next call to `next`, which receives the
    /// time.
    failed: bool,
    /// The time from which a failed request ends the reading. Each page that arrives resets it.
    give_up: Option<Time>,
}

impl LedgerReads {
    /// Reads each ledger once more, from its beginning, because a node may have pruned or reordered it.
    pub fn begin_again(&mut self) {
        for ledger in self.ledgers.values_mut() {
            *ledger = NodeLog::default();
        }
    }

    /// Adds the participants that a page of a log names. They may have a role that serves no other calls.
    fn add_participants(&mut self, outcome: &Outcome) {
        let Outcome::Ok(Reply::Ledger(page)) = outcome else { return };
        for record in &page.records {
            let Step::Began(participants) = &record.step else { continue };
            for node in participants {
                self.ledgers.entry(*node).or_default();
            }
        }
    }
}

impl Generator for LedgerReads {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        // Participants may be nodes that no client contacted.
        for node in context.nodes {
            self.ledgers.entry(*node).or_default();
        }
        let now = context.now;
        for ledger in self.ledgers.values_mut().filter(|ledger| !ledger.done) {
            let give_up = *ledger.give_up.get_or_insert(now + GIVE_UP_AFTER);
            if std::mem::take(&mut ledger.failed) {
                ledger.due = now + PAUSE;
                ledger.done = now >= give_up;
            }
        }
        let mut waiting = self.ledgers.iter_mut().filter(|(_, ledger)| !ledger.done && !ledger.pending);
        if let Some((node, ledger)) = waiting.find(|(_, ledger)| ledger.due <= now) {
            let process = *context.free.first().expect("a process is free");
            ledger.pending = true;
            self.open.insert(process, *node);
            return GeneratorStep::Call {
                process,
                call: Call::Ledger { after: ledger.after },
                node: Some(*node),
            };
        }
        let waiting = self.ledgers.values().filter(|ledger| !ledger.done);
        match waiting.map(|ledger| if ledger.pending { Time::NEVER } else { ledger.due }).min() {
            Some(due) => GeneratorStep::Wait(due),
            None => GeneratorStep::Done,
        }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { node, .. } => {
                self.ledgers.entry(*node).or_default();
            }
            Event::Complete { process, outcome } => {
                let ledger = self.open.remove(process).and_then(|node| self.ledgers.get_mut(&node));
                if let Some(ledger) = ledger {
                    ledger.completed(outcome);
                }
                self.add_participants(outcome);
            }
            _ => {}
        }
    }
}

impl NodeLog {
    fn completed(&mut self, outcome: &Outcome) {
        self.pending = false;
        match outcome {
            Outcome::Ok(Reply::Ledger(page)) => {
                self.after += page.records.len() as u64;
                self.done = !page.more || page.records.is_empty();
                self.give_up = None;
            }
            _ => self.failed = true,
        }
    }
}
