//! # The data model of Tribunal
//!
//! A **workload** generates the calls of clients. A **nemesis** injects faults. The **harness** runs both
//! against a cluster, simulated or real, and records a **history** of everything that happened. **Checkers**
//! read the history and return a **verdict**.
//!
//! This crate defines the types that all of them share: [`Call`]s and their [`Outcome`]s, [`Fault`]s,
//! [`Event`]s and the [`History`]. It reads and writes Tribunal's own files ([`jsonl`]), and reads short
//! histories that are written by hand ([`text`]). A [`Recorder`] records the operations of other programs,
//! and [`History::of_operations`] takes those that were logged with their start and end.
//!
//! The crate `tribunal-formats` reads the histories of Jepsen, Elle and other tools.

pub mod jsonl;
pub mod ledger;
mod link_effects;
mod model;
pub mod naming;
mod operation;
pub mod pieces;
mod quantile;
mod recorder;
mod rng;
pub mod steps;
mod stored;
pub mod suggest;
pub mod text;
pub mod typed;
pub mod wildcards;
pub mod wording;

pub use link_effects::MessageFate;
pub use model::call::{Call, CallKind, Mop};
pub use model::call_name::CallName;
pub use model::custom_call::{CustomCall, JsonText};
pub use model::event::{Event, InvariantViolation, LAST_LOG_LINE, Phase, Stamp, StepNote, TimedEvent};
pub use model::evidence::{Evidence, FIRST_START_LOSSES, Fact, Injection};
pub use model::fault::{DiskFault, Fault, FileCorruption, LinkFault, Pressure, Unsynced};
pub use model::fault_kind::FaultKind;
pub use model::history::{Digest, History, Malformed, Op};
pub use model::id_info::{ClientProcesses, IdInfo};
pub use model::ids::{CallId, Key, NodeId, ProcessId, Value};
pub use model::link::{End, Link};
pub use model::logs::{PartialResults, Resume};
pub use model::members::{Membership, MembershipChange};
pub use model::message_kind::MessageKind;
pub use model::outcome::{FailReason, MopResult, Outcome, PROGRAM_IS_STARTING, Reply, UnknownReason};
pub use model::place::{ANY_PLACE, PLACES_IN_CODE, PLACES_OF_ROLES, PlaceTrigger, SYNC_BEGINS};
pub use model::sequence::Sequence;
pub use model::service_faults::{
    ConnectionFault, Connections, DnsFault, PodFault, RequestFault, Requests, StatusReply, StrikeHit,
};
pub use model::time::Time;
pub use model::traffic::ServiceTraffic;
pub use model::trigger::{Access, CallTrigger, CrashPoint, LogTrigger, Trigger};
pub use naming::EventNumber;
pub use operation::{MalformedOperation, Operation};
pub use quantile::quantile;
pub use recorder::{RecordedClient, Recorder};
pub use rng::Rng;
