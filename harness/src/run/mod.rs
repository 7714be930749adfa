//! Runs a test: assembles its parts, deploys the cluster, executes the workload under faults, and checks the
//! history.
//!
//! `assembly/` completes a [`Test`] and builds its engine. `engine/` has the main loop and the phases, and
//! `parts/` the features that hook into it. The other files surround that with a run directory, an enclosure
//! and control runs.

mod assembly;
mod description;
mod enclosed;
mod engine;
mod executor;
mod first_start;
mod floods;
mod launch;
mod masked;
mod online_check;
mod parts;
mod prepared;
mod recovery;
mod result;
mod simulated;
mod suite;
mod test;
mod trace;
pub(crate) mod warden;
mod without_faults;

pub(crate) use crate::backends::nodes::program;
pub(crate) use assembly::random_seed;
pub(crate) use engine::RunConfig;
pub(crate) use engine::places;
pub(crate) use executor::Executor;
pub(crate) use parts::{by_hand, extension};
pub use prepared::PreparedTest;
pub use result::{Reporter, RunResult, Silent};
pub use simulated::Simulated;
pub use test::Test;
pub(crate) use trace::NO_RECORDING;
pub(crate) use without_faults::run_without_faults;
