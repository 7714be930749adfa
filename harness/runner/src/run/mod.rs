//! Runs a test. A run is a chain of values:
//!
//! 1. A [`Test`] is what the user has described.
//! 2. `Resolved` is that test without open options, with its workload and its requested faults.
//! 3. `Deployed` adds a run directory, nodes that have not started, and the plan of faults.
//! 4. `Recorded` is a run that has ended. `engine/` has its main loop and its phases, and `parts/` the
//!    features that hook into them.
//! 5. [`RunResult`] has the verdict.
//!
//! A run without files goes from `Resolved` straight to [`Simulated`].

mod checking;
mod context;
mod deployed;
mod description;
mod enclosed;
mod engine;
mod executor;
mod files;
mod first_start;
mod floods;
mod launch;
mod masked;
mod online_check;
mod parts;
mod recording;
mod resolved;
mod result;
mod simulated;
mod stalls;
mod suite;
mod test;
mod trace;
pub mod warden;
mod without_faults;

pub use crate::backends::nodes::program;
pub use deployed::Deployed;
pub use engine::RunConfig;
pub use executor::Executor;
pub use parts::{by_hand, extension, places};
pub use resolved::random_seed;
pub use result::{Reporter, RunResult, Silent};
pub use simulated::Simulated;
pub use test::Test;
pub use trace::NO_RECORDING;
pub use without_faults::run_without_faults;
