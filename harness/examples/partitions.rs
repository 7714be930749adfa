//! Runs three processes of the reference node under partitions: `cargo test --example partitions`.
//!
//! `Test::new("etcd").on(Target::Netns)` tests etcd instead, and `Test::new("./kv.toml")` a system of your
//! own.
#![cfg(test)]

use std::time::Duration;
use tribunal::{HarnessError, Target, Test};

#[test]
fn raft_is_linearizable_under_partitions() -> Result<(), HarnessError> {
    let test = Test::new("raft").on(Target::Local).nodes(3).workload("register").nemesis("partition");
    let test = test
        .time_limit(Duration::from_secs(3))
        .with(|spec| spec.nemesis_interval = Some(Duration::from_secs(1)));
    let run = test.run()?;
    run.assert_valid();
    assert!(run.run_directory.path.join("report.html").is_file());
    Ok(())
}
