//! Generates histories of any length with known verdicts, from simulated objects and databases with random
//! concurrent clients. The results are correct, or contain one deliberate violation.
//!
//! ```
//! # use tribunal_checkers as checkers;
//! use checkers::synthetic::transactions::{Database, Objects, Shape, simulate};
//! use checkers::{Budget, Checker, Isolation, ListAppend, Verdict};
//!
//! // Snapshot isolation allows write skew, so this history is not serializable.
//! let shape = Shape { txns: 2_000, objects: Objects::Lists, database: Database::Snapshot, planted: false };
//! let history = simulate(shape, 7);
//! let budget = Budget::default();
//! assert_eq!(ListAppend::new(Isolation::Serializable).check(&history, &budget).verdict, Verdict::Invalid);
//! let report = ListAppend::new(Isolation::SnapshotIsolation).check(&history, &budget);
//! assert_eq!(report.verdict, Verdict::Valid);
//! ```

pub mod objects;
pub mod registers;
pub mod replicated;
pub mod transactions;

use history::{Event, History, Time, TimedEvent};

/// A function that receives each event of a generated history, in order.
pub type Listener<'l> = dyn FnMut(TimedEvent) + 'l;

/// Emits the events of a history, one every microsecond.
struct EventEmitter<'l> {
    listener: &'l mut Listener<'l>,
    count: u64,
}

impl<'l> EventEmitter<'l> {
    fn new(listener: &'l mut Listener<'l>) -> EventEmitter<'l> {
        EventEmitter { listener, count: 0 }
    }

    fn push(&mut self, event: Event) {
        (self.listener)(TimedEvent { time: Time(self.count * 1000), event });
        self.count += 1;
    }
}

/// Collects the events that `generate` emits into a history.
fn collect(generate: impl FnOnce(&mut Listener<'_>)) -> History {
    let mut history = History::new();
    generate(&mut |entry| history.push(entry.time, entry.event).expect("clients take turns"));
    history
}
