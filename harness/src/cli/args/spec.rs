//! Turns the options of `tribunal test` into the description of a test.

use super::without_effect::refuse_without_effect;
use super::{TargetName, TestArgs};
use cluster::HarnessError;
use runner::spec::{Faults, Input, Setting, TestSpec};
use std::path::PathBuf;

impl TestArgs {
    /// Returns the test that the words after `tribunal` describe, without reading its files.
    pub(crate) fn outline_of(words: &[String]) -> Result<TestSpec, String> {
        let args = TestArgs::parse(words)?;
        args.refuse_ignored().map_err(|error| error.to_string())?;
        Ok(args.outline())
    }

    /// Refuses the options that a run would ignore. That includes `--dry-run`: `tribunal test` has removed it
    /// by now, and every other command would really run the test.
    fn refuse_ignored(&self) -> Result<(), HarnessError> {
        if self.dry_run {
            return Err(HarnessError::new(
                "use --dry-run here",
                "it shows a single run: give it to `tribunal test`",
            ));
        }
        refuse_without_effect(self)
    }

    /// Returns the arguments with a target that is chosen and usable. If `--on auto` chose local processes,
    /// it also returns the reason. The process must have a single thread, because an unprivileged user may
    /// enter a new user namespace.
    pub(crate) fn resolved(self) -> Result<(TestArgs, Option<String>), HarnessError> {
        let (on, auto_reason) = self.target_options().target(self.on).resolve_for(&self.system)?;
        Ok((TestArgs { on: TargetName::of(&on), ..self }, auto_reason))
    }

    /// Returns the test, with the contents of the files that the options name.
    pub(crate) fn spec(&self) -> Result<TestSpec, HarnessError> {
        self.refuse_ignored()?;
        for values in &self.environment {
            runner::spec::environment::refuse_repeated(values)?;
        }
        self.outline().with_files_read()
    }

    /// Returns the test with empty files in place of those that the options name, and without the options of
    /// other targets.
    pub(crate) fn outline(&self) -> TestSpec {
        // Destructured completely, so that the compiler reports a missing option.
        let TestArgs {
            system,
            set,
            client_option,
            on,
            workload,
            expect,
            keys,
            key_dist,
            ops_per_key,
            txn_length,
            reads,
            environment,
            lease,
            nemesis,
            nemesis_file,
            swarm,
            delay_threads,
            processors,
            strikes,
            services,
            suite_interval,
            suite_baseline,
            steps,
            allow_missing,
            plan,
            operations,
            scenario,
            machine: _,
            infrastructure: _,
            nodes,
            concurrency,
            rate,
            time_limit,
            chosen_defaults,
            nemesis_interval,
            timeout,
            retry,
            seed,
            branch,
            bug,
            no_heal,
            fail_fast,
            store,
            time_budget,
            keep_data,
            command,
            late_answers,
            disk_model,
            first_start,
            dry_run: _,
            quiet: _,
            output: _,
        } = self.clone();

        #[rustfmt::skip]
        let spec = TestSpec {
            set: set.into_iter().map(Setting::new).collect(),
            client_option: client_option.into_iter().map(Setting::new).collect(),
            on: self.target_options().target(on),
            operations: operations.map(Input::unread),
            scenario: scenario.map(|file| runner::spec::scenario::Source { file, text: String::new() }),
            faults: faults(plan, nemesis_file, nemesis),
            system, bug, nodes, workload, expect, keys, key_dist, ops_per_key, txn_length, lease, concurrency, rate, timeout,
            retry, time_limit, nemesis_interval, delay_threads, allow_missing, no_heal, seed, swarm, branch, fail_fast,
            time_budget, store, keep_data, command, late_answers, disk_model, processors, first_start,
            chosen_defaults: chosen_defaults.0,
            environment: if environment.is_empty() { None } else { Some(environment.join(",")) },
            reads, strikes, steps, survey: None, services, inherited: runner::spec::Inherited::default(),
            suite: runner::spec::suite::SuiteOptions { interval: suite_interval, baseline: suite_baseline, control: None },
        };
        spec
    }
}

/// Returns the faults of `--plan`, `--nemesis-file` or `--nemesis`, without reading a file.
fn faults(plan: Option<PathBuf>, file: Option<PathBuf>, list: Option<String>) -> Faults {
    if let Some(plan) = plan {
        Faults::Plan(Input::unread(plan))
    } else if let Some(file) = file {
        Faults::File { file, text: String::new() }
    } else if let Some(list) = list {
        Faults::List(list)
    } else {
        Faults::default()
    }
}
