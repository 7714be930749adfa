//! The engine of a run: sends the operations of a workload to a cluster, injects the faults of a plan, and
//! records both. It is the same for simulated and real clusters.
//!
//! Read `main_loop.rs` first, then `phases.rs`, which calls the loop for each phase. The engine itself knows
//! only clients, the plan and the history. Every other feature of a run is a [`Part`].
//!
//! For servers in the simulator, the engine runs in virtual time too, and each reading of the clock takes
//! some of it. So a further call of `Cluster::now` changes the histories of stored seeds.

mod clients;
mod config;
mod faults;
mod journal;
mod large_results;
mod late_calls;
mod main_loop;
mod part;
mod phases;
mod state;
#[cfg(test)]
mod tests;

pub use clients::Clients;
pub use config::{EndReason, RunConfig};
pub use journal::{EventStore, Journal, history_write_error};
pub use main_loop::Engine;
pub use part::{Notice, Overtime, Part};
pub use state::{CallRequest, POLL_INTERVAL, State};
