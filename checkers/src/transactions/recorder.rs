//! Records the transactions of a history event by event, for lists and registers alike.
//!
//! A [`TxnRecorder`] stores each transaction with its micro-operations (`mops`: the single reads, writes and
//! appends) in a compact table. A [`TxnChecker`] needs only this record, so [`OnlineTxnChecker`] can check a
//! history at any time without keeping its events.

use super::txn_table::TxnTable;
use crate::checker::violation;
use crate::{Budget, Checker, OnlineChecker, Report};
use history::{Call, Event, History, Outcome, ProcessId, Reply, TimedEvent};

/// Records what a checker of transactions needs of a history, event by event. Lists and registers each have
/// an implementation.
pub(crate) trait TxnRecorder: Default {
    /// The end of the message about an unsupported call. The message begins with the call.
    const UNSUPPORTED: &'static str;

    /// Returns the recorded transactions.
    fn table(&mut self) -> &mut TxnTable;

    /// Adds the micro-operations of a call to the transaction that has just begun. Fails with the description
    /// of one that is not supported.
    fn call(&mut self, call: &Call) -> Result<(), String>;

    /// Records a write by [`ProcessId::INITIAL_VALUES`] as the initial state. Returns false if that is not
    /// possible; then it is recorded as a transaction.
    fn initialize(&mut self, _: &Call) -> bool {
        false
    }

    /// Records the results of the successful transaction with the number `txn`. Fails with the reason if they
    /// do not fit its micro-operations. A [`Reply::Txn`] has one result for each of these.
    fn reply(&mut self, txn: u32, reply: &Reply) -> Result<(), String>;

    /// Records a whole history.
    fn of(history: &History) -> Self {
        let mut recorded = Self::default();
        for (index, entry) in history.entries().iter().enumerate() {
            recorded.observe(index, entry);
        }
        recorded
    }

    /// Records the event at `index`. After an event that cannot be checked, the others are ignored.
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        if self.table().unsupported.is_none()
            && let Err(why) = self.try_observe(index, entry)
        {
            self.table().unsupported = Some((index, why));
        }
    }

    /// Records the event at `index`. Fails with the reason if the history cannot be checked because of it.
    fn try_observe(&mut self, index: usize, entry: &TimedEvent) -> Result<(), String> {
        if let Event::Invoke { process: ProcessId::INITIAL_VALUES, call, .. } = &entry.event
            && self.initialize(call)
        {
            return Ok(());
        }
        let table = self.table();
        match &entry.event {
            Event::Invoke { process, node, call } => {
                let mop_count = if let Call::Txn { mops } = call { mops.len() } else { 1 };
                if !table.fits(index, mop_count) {
                    return Err("the history is too long for this checker".to_owned());
                }
                table.begin(index, entry.time, *process, *node);
                self.call(call).map_err(|what| format!("{what} {}", Self::UNSUPPORTED))
            }
            Event::Stamped { process, stamp } => {
                table.stamp(*process, *stamp);
                Ok(())
            }
            Event::Complete { process, outcome } => {
                let Some(txn) = table.end(index, entry.time, *process, outcome) else { return Ok(()) };
                let Outcome::Ok(reply) = outcome else { return Ok(()) };
                let mops = table.span(txn).len();
                match reply {
                    Reply::Txn(results) if results.len() != mops => Err(format!(
                        "the transaction has {mops} micro-operations but {} results",
                        results.len()
                    )),
                    _ => self.reply(txn, reply),
                }
            }
            _ => Ok(()),
        }
    }
}

/// A checker that needs only the recorded transactions, not the whole history.
pub(crate) trait TxnChecker: Checker + Copy + 'static {
    /// What the checker records of a history.
    type Recorded: TxnRecorder;

    /// Checks the recorded history.
    fn check_recorded(self, recorded: &Self::Recorded, budget: &Budget) -> Report;
}

/// Records a history event by event for a checker of transactions, which can check what was recorded at any
/// time.
pub(crate) struct OnlineTxnChecker<J: TxnChecker> {
    checker: J,
    recorded: J::Recorded,
}

impl<J: TxnChecker> OnlineTxnChecker<J> {
    /// Creates a recorder for `checker` that contains no events yet.
    pub fn new(checker: J) -> OnlineTxnChecker<J> {
        OnlineTxnChecker { checker, recorded: J::Recorded::default() }
    }
}

impl<J: TxnChecker> OnlineChecker for OnlineTxnChecker<J> {
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        self.recorded.observe(index, entry);
    }

    fn violation(&mut self, budget: &Budget) -> Option<String> {
        if !self.checker.supports_online() {
            return None;
        }
        violation(&self.checker, self.checker.check_recorded(&self.recorded, budget))
    }

    fn finish(self: Box<Self>, budget: &Budget) -> Report {
        self.checker.check_recorded(&self.recorded, budget)
    }
}
