//! Describes a test so that it can be checked again and repeated.

use super::{NEMESIS_FILE, Test};
use crate::args::TestArgs;
use crate::operations;
use crate::passwords;
use crate::reproduce;
use crate::run_directory::{Host, TestFile};
use crate::trust;
use std::path::PathBuf;
use std::time::Duration;
use systems::SystemSpec;

impl Test {
    /// Returns the arguments with every randomly chosen value filled in.
    pub(super) fn reproducible_args(&self) -> TestArgs {
        let TestArgs { nemesis_file, plan, operations, swarm, .. } = &self.args;
        // The original file may change or vanish; the copy stays with the run.
        let kept =
            |original: &Option<PathBuf>, name| original.as_ref().map(|_| self.run_directory.path.join(name));
        // Faults that come from a file or a plan are read from there again.
        let listed = nemesis_file.is_none() && plan.is_none();
        TestArgs {
            seed: Some(self.seed),
            nodes: Some(self.nodes),
            nemesis: listed.then(|| self.faults.nemesis.clone()),
            nemesis_interval: Some(self.faults.interval),
            swarm: *swarm && !listed,
            plan: kept(plan, "plan.json"),
            nemesis_file: kept(nemesis_file, NEMESIS_FILE),
            operations: kept(operations, operations::FILE),
            ..self.args.clone()
        }
    }

    /// Returns the configuration of the run, as in `test.json`.
    pub fn test_file(&self) -> TestFile {
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let reproduce = passwords::hide(&reproduce::command(&self.reproducible_args()));
        let definition =
            if let SystemSpec::Defined(defined) = &self.system { &defined.source[..] } else { "" };
        TestFile {
            seal: Some(trust::seal_of_run(&self.run_directory.path, &reproduce, definition)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            argv: passwords::hide(&std::env::args().collect::<Vec<_>>()),
            reproduce,
            started: self.started.clone(),
            system: self.system.name().to_owned(),
            target: self.args.on.name(),
            workload: self.workload.name.to_owned(),
            expect: Some(self.level.clone()),
            keys: self.args.keys,
            key_dist: self.args.key_dist.map(|distribution| distribution.name().to_owned()),
            ops_per_key: self.args.ops_per_key,
            txn_length: self.args.txn_length,
            lease_ms: self.args.lease.map(millis),
            retry: self.args.retry,
            nemesis: self.faults.kinds.clone(),
            nemesis_list: self.faults.nemesis.clone(),
            nemesis_file: self.args.nemesis_file.clone(),
            plan_file: self.args.plan.clone(),
            swarm: self.args.swarm,
            missing: self.faults.missing.clone(),
            left_out: self.faults.left_out.clone(),
            nemesis_optional: self.faults.optional,
            extensible: self.faults.extensible.is_some(),
            nodes: self.nodes,
            concurrency: self.concurrency,
            rate: self.args.rate,
            time_limit_ms: millis(self.args.time_limit),
            nemesis_interval_ms: millis(self.faults.interval),
            timeout_ms: millis(self.args.timeout()),
            seed: self.seed,
            bug: self.bug.map(|bug| bug.name().to_owned()),
            black_box: self.args.black_box,
            healing: !self.args.no_heal,
            host: Host::here(),
            vm: None,
        }
    }
}
