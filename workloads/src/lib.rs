//! # Workloads: the operations of a test, and their checkers
//!
//! A workload consists of a generator of calls for the main phase, one for the final phase, and the checkers
//! for the resulting history. It does not depend on clusters or faults and does no input or output.

pub mod api;
mod append;
mod atomic;
pub mod bank;
pub mod catalog;
mod causal;
pub mod combinators;
mod commit;
mod consensus;
mod counter;
mod edge;
mod election;
mod fenced;
mod final_phase;
mod generator;
mod keys;
mod list;
mod lock;
mod long_fork;
pub mod maelstrom;
mod main_phase;
mod mix;
mod monotonic;
mod multi_register;
pub mod own;
mod queue;
mod register;
mod rw;
mod schedule;
mod sessions;
mod set;
mod set_full;
mod set_remove;
mod simulate;
mod txns;
mod unique_ids;
mod watch;
mod workload;
mod write_skew;

pub use catalog::{SINGLE_LEVEL, WORKLOADS, WorkloadInfo, default_workload, lookup};
pub use edge::Edge;
pub use generator::{Context, Generator, GeneratorStep};
pub use keys::{KeyDistribution, KeyUse};
pub use schedule::{Schedule, ScheduledCall};
pub use simulate::{Service, ServiceProfile, simulate};
pub use workload::{Settings, Workload};
