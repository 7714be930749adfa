//! Turns the options of `tribunal test` into the description of a test.

use super::without_effect::{refuse_without_effect, without_ignored_options};
use super::{TargetName, TestArgs};
use crate::spec::{Faults, Input, Setting, TestSpec};
use cluster::HarnessError;
use std::path::PathBuf;

impl TestArgs {
    /// Returns the test that the words of a stored or typed command line describe, without reading its files.
    pub(crate) fn outline_of(words: &[String]) -> Result<TestSpec, String> {
        let args = without_ignored_options(TestArgs::parse(words)?).0;
        args.refuse_ignored().map(|()| args.outline()).map_err(|error| error.to_string())
    }

    /// Refuses the options that a run would ignore. `tribunal test` takes `--dry-run` out before, and every
    /// other command would run.
    fn refuse_ignored(&self) -> Result<(), HarnessError> {
        if self.dry_run {
            return Err(HarnessError::new(
                "use --dry-run here",
                "it shows a single run: give it to `tribunal test`",
            ));
        }
        refuse_without_effect(self)
    }

    /// Returns the arguments with their target chosen and usable, and why that is local processes. The
    /// process must have a single thread, because an unprivileged user may enter a new user namespace.
    pub(crate) fn resolved(self) -> Result<(TestArgs, Option<String>), HarnessError> {
        let (on, why) = self.target_options().target(self.on).resolve_for(&self.system)?;
        Ok((TestArgs { on: TargetName::of(&on), ..self }, why))
    }

    /// Returns the test, with the contents of the files that the options name.
    pub(crate) fn spec(&self) -> Result<TestSpec, HarnessError> {
        self.refuse_ignored()?;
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
            faults: faults(plan, nemesis_file, nemesis),
            system, bug, nodes, workload, expect, keys, key_dist, ops_per_key, txn_length, lease, concurrency, rate, timeout,
            retry, time_limit, nemesis_interval, delay_threads, allow_missing, no_heal, seed, swarm, branch, fail_fast,
            time_budget, store, keep_data, command, late_answers, disk_model, processors, first_start, chosen_defaults,
            strikes, steps, survey: None, services,
            suite: crate::spec::suite::SuiteOptions { interval: suite_interval, baseline: suite_baseline, control: None },
        };
        spec
    }
}

fn faults(plan: Option<PathBuf>, file: Option<PathBuf>, list: Option<String>) -> Faults {
    let file = file.map(|file| Faults::File { file, text: String::new() });
    plan.map(Input::unread).map(Faults::Plan).or(file).or(list.map(Faults::List)).unwrap_or_default()
}
