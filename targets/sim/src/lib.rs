//! # A simulated cluster: one thread, virtual time
//!
//! The simulator runs the same protocol cores as the reference node, but replaces everything around them: the
//! network, the clocks, the disks and the clients. All randomness comes from one seed, so a run can be
//! repeated exactly, and a minute of cluster time takes a fraction of a second. After every step of every
//! node the protocol's own invariants are checked; the first violation ends the run.
//!
//! It uses neither the wall clock nor the operating system, and does not depend on the harness.

mod clock;
mod delay_seed;
mod disk;
mod disk_and_cpu;
mod environment;
mod event_queue;
mod faults;
mod hardware;
mod link_evidence;
mod links;
mod lock_times;
mod machine;
mod members;
mod network;
mod setup;
mod simulation;
mod steps;
mod termination;
mod throttle;
mod trace;

pub use clock::{Clock, TRUE_RATE};
pub use delay_seed::DelaySeed;
pub use environment::{Conditions, Environment};
pub use event_queue::EventQueue;
pub use hardware::Hardware;
pub use network::Network;
pub use setup::{Setup, Simulator, built_in, simulate};
pub use simulation::Simulation;
pub use trace::Tracer;
