//! # The data model of Tribunal
//!
//! A **workload** generates the calls of clients. A **nemesis** injects faults. The **harness** runs both against a
//! cluster, simulated or real, and records a **history** of everything that happened. **Checkers** read the history and
//! return a **verdict**.
//!
//! This crate defines the types that all of them share: [`Call`]s and their [`Outcome`]s, [`Fault`]s, [`Event`]s and the
//! [`History`]. It reads and writes Tribunal's own files ([`jsonl`]), and reads short histories that are written by hand
//! ([`text`]). A [`Recorder`] records the operations of other programs, and [`History::of_operations`] takes those that
//! were logged with their start and end.
//!
//! # Features
//!
//! `formats`, on by default, adds the module `formats`: it reads the histories of Jepsen, Elle and other tools, compressed
//! or not. A program that only records operations builds faster without it:
//!
//! ```toml
//! [dependencies]
//! tribunal-history = { path = "tribunal/history", default-features = false }
//! ```

mod awaited_event;
mod call;
mod deprecated;
mod event;
mod fault;
mod fault_kind;
#[cfg(feature = "formats")]
pub mod formats;
mod history;
mod id_info;
mod ids;
pub mod jsonl;
pub mod ledger;
mod members;
mod message_kind;
pub mod naming;
mod operation;
mod outcome;
mod pieces;
mod recorder;
mod rng;
mod sequence;
pub mod text;
mod time;
pub mod typed;

pub use awaited_event::AwaitedEvent;
pub use call::{Call, CallKind, Mop};
pub use deprecated::*;
pub use event::{Event, InvariantViolation, Phase, Stamp, TimedEvent};
pub use fault::{DiskFault, Evidence, Fault, FileCorruption, Injection, Link, LinkFault, Pressure, Unsynced};
pub use fault_kind::FaultKind;
#[cfg(feature = "formats")]
pub use formats::Naming;
pub use history::{Digest, History, Malformed, Op};
pub use id_info::{ClientProcesses, IdInfo};
pub use ids::{CallId, Key, NodeId, ProcessId, Value};
pub use members::{Membership, MembershipChange};
pub use message_kind::MessageKind;
pub use naming::EventNumber;
pub use operation::{MalformedOperation, Operation};
pub use outcome::{FailReason, MopResult, Outcome, Reply, UnknownReason};
pub use recorder::{RecordedClient, Recorder};
pub use rng::Rng;
pub use sequence::Sequence;
pub use time::Time;
