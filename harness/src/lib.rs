//! # Tribunal
//!
//! Deploys a cluster, runs a workload against it while faults are injected, records the history and checks
//! it. A [`Test`] is a value; the program `tribunal` makes one from its command line, and your `#[test]` can
//! do the same:
//!
//! ```
//! use std::time::Duration;
//! use tribunal::{Target, Test, Verdict};
//!
//! # let store = tempfile::tempdir().unwrap();
//! let test = Test::new("raft").on(Target::sim()).nemesis("partition,kill");
//! let test = test.time_limit(Duration::from_secs(3));
//! # let test = test.with(|spec| spec.store = store.path().to_owned());
//! test.clone().seed(1).run()?.assert_valid();
//!
//! // With a planted bug, some seed shows an anomaly. Its smallest run has only a few operations.
//! let broken = test.with(|spec| spec.bug = Some("stale-local-reads".into()));
//! let failed = broken.sweep(1..=4)?.expect("the bug is found");
//! let smallest = failed.shrink()?;
//! assert_eq!(smallest.verdict(), Verdict::Invalid);
//! println!("{smallest}");
//! # Ok::<(), tribunal::HarnessError>(())
//! ```
//!
//! `harness/examples/` has a program for each use:
//!
//! * `partitions.rs` tests real processes: [`Test::new`] with a system or a definition.
//! * `own_workload.rs` brings custom operations, a client and rules: [`Test::own_workload`] and
//!   [`Test::own_client`].
//! * `own_protocol.rs` simulates a custom protocol: [`Test::of_protocol`], [`Test::sweep`] and
//!   [`RunResult::shrink`].
//!
//! Each run leaves the same directory and report page as the program. The library prints nothing and handles
//! no signals.
//!
//! Real nodes and simulated servers run under the program `tribunal` of the same version, which must be in
//! `PATH` or in `TRIBUNAL_PROGRAM`. With `default-features = false` the crate builds without the command line
//! and without SSH.

#[cfg(feature = "cli")]
mod bench;
#[cfg(feature = "cli")]
mod cli;
mod result;
mod test;

pub use checkers::Verdict;
#[cfg(feature = "cli")]
pub use cli::{args::command, main};
pub use cluster::HarnessError;
pub use result::RunResult;
pub use runner::check::tally::Tally;
pub use runner::run::Reporter;
pub use runner::spec::{Faults, Target, TestSpec};
pub use runner::store::run_directory::RunDirectory;
pub use test::Test;
pub use {checkers, protocols, workloads};

/// The types of the fields of [`TestSpec`].
pub mod spec {
    pub use linux::disk::DiskModel;
    pub use live::FirstStart;
    pub use nemesis::Plan;
    pub use runner::spec::scenario::Source;
    pub use runner::spec::suite::SuiteOptions;
    pub use runner::spec::{
        Branch, EngineOptions, HostOptions, Input, KubernetesOptions, Operations, Secret, Setting,
        SimOptions, TxnLength, VmOptions,
    };
}

/// Calls, outcomes and histories, and in `formats` the files of other tools.
pub mod history {
    pub use ::history::*;
    pub use formats;
}
