//! # Checkers: from a history to a verdict
//!
//! A checker reads a history and decides whether it is allowed by a consistency model or another guarantee.
//! It does no input or output and depends on no clock, node, workload or fault mechanism.
//!
//! ```
//! # use tribunal_checkers as checkers;
//! use checkers::{Budget, Checker, Linearizable, Verdict};
//! use history::text;
//!
//! // p1 reads nothing although p0's write had already returned.
//! let history = text::parse("p0:w k5 1[0,1]; p1:r k5 nil[2,3]").unwrap();
//! let report = Linearizable::default().check(&history, &Budget::default());
//!
//! assert_eq!(report.verdict, Verdict::Invalid);
//! assert_eq!(report.anomalies[0].name, "stale read");
//! println!("{}", report.anomalies[0].story);
//!
//! // While the write is still in progress, both results are allowed.
//! let history = text::parse("p0:w k5 1[0,3]; p1:r k5 nil[1,2]").unwrap();
//! let report = Linearizable::default().check(&history, &Budget::default());
//! assert_eq!(report.verdict, Verdict::Valid);
//! ```
//!
//! # Checking your own program
//!
//! In a test, a [`history::Recorder`] records what several threads do. `tests/concurrent_map.rs` checks a map
//! this way. [`history::History::of_operations`] takes operations that any program logged with their start
//! and end, as `examples/request_log.rs` does. The crate `tribunal-formats` reads the histories of
//! Jepsen and other tools.
//!
//! # Your own operations
//!
//! A [`Specification`] says what an object does if it serves one call at a time. Inputs, outputs and states
//! can have any type, and several results may be allowed. `examples/mailbox.rs` checks such an object.
//!
//! ```
//! # use tribunal_checkers as checkers;
//! use checkers::{OperationLog, Specification, Verdict};
//! use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
//!
//! let counter = Specification::new(0, |count: &mut u32, add: &u32| {
//!     *count += add;
//!     *count - add
//! });
//!
//! let shared = &AtomicU32::new(0);
//! let log = &OperationLog::new();
//! std::thread::scope(|scope| {
//!     for add in 1..5 {
//!         scope.spawn(move || log.start(add).end(shared.fetch_add(add, SeqCst)));
//!     }
//! });
//! let report = counter.report(log);
//! assert_eq!(report.verdict, Verdict::Valid, "{report}");
//! ```
//!
//! # What a valid verdict means
//!
//! It means that the history shows no violation, which does not prove the system correct. A checker can miss
//! violations for these reasons:
//! * failed operations are ignored, unless the reason of the failure contains a value;
//! * the recorded time of an operation is longer than the real one;
//! * writes that were never read restrict little;
//! * every operation of unknown outcome allows more orders, so reports contain the share of these.
//!
//! A checker that finds nothing to check returns `unknown`, never `valid`.

mod budget;
pub mod catalog;
mod checker;
mod checker_set;
mod consistency;
mod explanation;
mod faults;
pub mod markup;
pub mod objects;
pub mod own_model;
mod run;
pub(crate) mod sequential;
mod specification;
pub mod synthetic;
#[cfg(test)]
mod testing;
mod threads;
pub mod transactions;
mod unwritten;
mod verdict;

pub use budget::Budget;
pub use checker::{Checker, OnlineChecker, check_all, online};
pub use checker_set::{CheckerSet, weight};
pub use consistency::linearizable::Linearizable;
pub use consistency::sessions::Sessions;
pub use consistency::staleness::Staleness;
pub use explanation::hints::blame_old_data;
pub use explanation::picture::CycleStep;
pub use faults::{FaultSpan, fault_spans};
pub use history;
pub use objects::counter::bounds::CounterBounds;
pub use objects::election::Election;
pub use objects::lock::leases::Leases;
pub use objects::log::Log;
pub use objects::model::Model;
pub use objects::object::{FastPath, Interpretation, Item, NEVER, Object};
pub use objects::queue::total::TotalQueue;
pub use objects::set::bounded_loss::BoundedLoss;
pub use objects::set::final_read::FinalSet;
pub use objects::set::set_full::SetFull;
pub use objects::unique_ids::{Ascent, UniqueIds};
pub use objects::violation::Violation;
pub use objects::watch::Watch;
pub use run::availability::Availability;
pub use run::converged::Converged;
pub use run::coverage::{self, Coverage};
pub use run::errors::Errors;
pub use run::invariants::Invariants;
pub use run::log_pattern::{LogPattern, forbidden_line};
pub use run::progress;
pub use run::stats::Stats;
pub use run::unexpected_exits::{FAILED_SECOND_START, UnexpectedExits, message_of_exit};
pub use sequential::Sequential;
pub use specification::{OpenCall, OperationLog, Specification};
pub use transactions::atomicity::Atomicity;
pub use transactions::rules::bank::Bank;
pub use transactions::rules::conditional_insert::ConditionalInsert;
pub use transactions::rules::insert_order::{Earlier, InsertOrder};
pub use transactions::rules::long_fork::LongFork;
pub use transactions::rules::monotonic::Monotonic;
pub use transactions::rules::torn_commit::TornCommit;
pub use transactions::{Isolation, ListAppend, RwRegister};
pub use verdict::{Anomaly, Report, Verdict};

/// Returns the checker of a model in the catalogue, at its default level. A crate that built a generic
/// checker itself would compile the whole search again.
///
/// # Panics
/// If the catalogue has no such model.
pub fn checker_of(model: &'static str) -> Box<dyn Checker> {
    catalog::lookup(model).and_then(|info| info.checker(None, true)).expect("the model is in the catalogue")
}
