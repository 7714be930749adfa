//! Checkers of transactions.
//!
//! [`ListAppend`] and [`RwRegister`] decide whether a history satisfies a consistency model ([`Isolation`]).
//! The versions that transactions read and write show dependencies between them: one wrote the version after
//! another's (`ww`), read another's version (`wr`), or read the version that another replaced (`rw`). Cycles
//! of dependencies are the anomalies of Adya (*Weak Consistency*, 1999). Which classes of cycles exist is
//! decided in linear time; only then is a short cycle of each class looked for, as an explanation. This
//! follows Elle (Kingsbury and Alvaro, VLDB 2020).
//!
//! An `ok` transaction took effect. A failed one did not, and none of its effects may ever be read. One of
//! unknown outcome took effect if anything of it was read; otherwise it may be left out. Nothing comes after
//! it by process order or real time, because it may take effect at any later time. Values should be unique: a
//! list to which one value was appended twice is not checked, and such registers only for strict
//! serializability. The verdict is also unknown if no committed transaction read anything. Both checkers
//! record a history event by event, so the file need not fit in memory.
//!
//! The other modules check one property each: atomic commitment, bank totals, conditional inserts, insert
//! order, long forks, timestamps.

mod append;
pub mod atomicity;
mod cycle_analysis;
mod direct_anomalies;
mod explainer;
mod graph;
pub(crate) mod isolation;
mod own_writes;
mod phenomenon;
mod recorder;
mod register;
mod rows;
pub(crate) mod rules;
pub(crate) mod search;
mod serial_replay;
#[cfg(test)]
mod tests;
mod timestamp_check;
mod txn_report;
mod txn_table;
mod visibility;
mod weaker_level;

pub use append::ListAppend;
pub use isolation::Isolation;
pub use phenomenon::{Class, Order, Phenomenon};
pub use register::RwRegister;
