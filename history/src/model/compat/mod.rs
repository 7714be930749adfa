//! How newer things appear in the released types, which can get no variant and no field.
//!
//! A [`History`](crate::History) offers its events in these types, so operations of the user, newer faults,
//! triggers and the links of clients are encoded in them. Only this module knows how. All other code converts
//! to the types of [`internal`](super::internal).

mod clients;
pub mod own_fault;
mod triggers;
