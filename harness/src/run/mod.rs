//! Runs a test: assembles its parts, deploys the cluster, executes the workload under faults, and checks the
//! history.

mod assembly;
mod branch_points;
mod bursts;
pub(crate) mod by_hand;
mod description;
mod enclosed;
mod executor;
pub(crate) mod extension;
mod first_start;
mod interruptions;
mod late_calls;
mod main_loop;
mod masked;
mod online_check;
mod pace;
pub(crate) mod places;
mod prepared;
mod recovery;
mod request;
mod result;
mod suite;
mod test;
mod trace;
pub(crate) mod trial;
pub(crate) mod warden;

pub(crate) use crate::backends::nodes::program;
pub use assembly::Simulated;
pub(crate) use executor::Executor;
pub use main_loop::{EndReason, Run, RunConfig, RunSummary};
pub use prepared::PreparedTest;
pub use result::{Reporter, RunResult, Silent};
pub use test::Test;
