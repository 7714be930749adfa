//! Runs a test: assembles its parts, deploys the cluster, executes the workload under faults, and checks the history.

mod assembly;
mod branch_points;
pub(crate) mod deployment;
mod description;
mod executor;
pub(crate) mod extension;
mod machine;
mod main_loop;
mod online_check;
mod own_client;
mod prepared;
pub(crate) mod program;
mod result;
mod test;
pub(crate) mod trial;
pub(crate) mod warden;

pub use assembly::Simulated;
pub(crate) use executor::Executor;
pub use main_loop::{EndReason, Run, RunConfig, RunSummary};
pub use prepared::PreparedTest;
pub use result::{Reporter, RunResult, Silent};
pub use test::Test;
