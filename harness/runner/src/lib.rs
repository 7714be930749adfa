//! One run of a test, from its options to its verdict and report. Each module imports only those before it in
//! `docs/internals/architecture.md`.

#![expect(missing_docs, reason = "items are public for the other crates of the harness, and not for users")]

pub mod backends;
pub mod check;
pub mod recorded;
pub mod report;
pub mod run;
pub mod spec;
pub mod store;
pub mod stored;
