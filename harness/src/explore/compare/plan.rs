//! Chooses the runs of a comparison: the same target, workload and faults for all systems, as far as that is possible.

use super::common_faults::CommonFaults;
use super::recorded_options::{choose_faults, default_target, has_option};
use crate::run::Test;
use crate::spec::syntax::Syntax;
use crate::spec::{Faults, Target, TestSpec, compose, passwords, setup};
use cluster::HarnessError;
use std::path::PathBuf;

/// What to compare.
#[derive(Debug, Clone)]
pub struct CompareOptions {
    pub systems: Vec<String>,
    /// The number of runs of each system, with consecutive seeds.
    pub runs: u32,
    /// Options of `tribunal test` for every run.
    pub test_options: Vec<String>,
    /// The directory for runs with an anomaly.
    pub store: PathBuf,
}

/// The runs of a comparison.
pub struct ComparePlan {
    /// The options of `tribunal test` for every run, without passwords.
    pub(super) options: Vec<String>,
    /// Every test by system.
    pub(super) tests: Vec<(String, Vec<TestSpec>)>,
    /// The workload and the consistency model of each system, as in [`super::SystemMeasurement::level`].
    pub(super) levels: Vec<(String, String)>,
    /// What to know about the faults that were chosen.
    pub notes: String,
}

impl ComparePlan {
    /// Chooses the options that the user left open, the same for all systems.
    ///
    /// # Errors
    /// If a test is invalid.
    pub fn of(request: &CompareOptions, syntax: &dyn Syntax) -> Result<ComparePlan, HarnessError> {
        let mut options = with_defaults(request)?;
        let mut tests = Vec::new();
        for system in &request.systems {
            tests.push((system.clone(), runs_of(system, &options, request, syntax)?));
        }

        // A mistake is reported before the first run. Only now, because `resolve` needs a process with a single thread.
        let (mut defaults, mut levels) = (Vec::new(), Vec::new());
        // With --swarm, runs can have different workloads, and the last one is recorded.
        for (system, last) in tests.iter().filter_map(|(system, runs)| Some((system, runs.last()?))) {
            let file = Test::from(last.clone()).prepare()?.test_file();
            levels.push((system.clone(), file.level()));
            defaults.push((system.clone(), file.nemesis_list));
        }

        let mut notes = String::new();
        if !choose_faults(&request.test_options) {
            let common = CommonFaults::of(&defaults);
            for run in tests.iter_mut().flat_map(|(_, runs)| runs) {
                run.faults = Faults::List(common.nemesis.clone());
            }
            notes = common.notes();
            options.extend(["--nemesis".to_owned(), common.nemesis]);
        }

        Ok(ComparePlan { options: passwords::hide(&options), tests, levels, notes })
    }
}

/// Returns the user's options for the runs, after a target and a workload if they name none.
fn with_defaults(request: &CompareOptions) -> Result<Vec<String>, HarnessError> {
    let has = |flag: &str| has_option(&request.test_options, flag);
    if has("--store") {
        let why = "the runs are stored in the directory of `tribunal compare`";
        return Err(
            HarnessError::new("use --store for the runs", why).advise("Write --store DIR before the `--`.")
        );
    }

    let mut options: Vec<String> = Vec::new();
    if !has("--on") {
        options.extend(["--on".to_owned(), default_target(&request.systems).name().to_owned()]);
    }
    let workload = if has("--workload") { None } else { common_workload(&request.systems)? };
    options.extend(workload.iter().flat_map(|name| ["--workload".to_owned(), (*name).to_owned()]));
    options.extend(request.test_options.iter().cloned());
    Ok(options)
}

/// Returns the runs of one system with these options.
fn runs_of(
    system: &str,
    options: &[String],
    request: &CompareOptions,
    syntax: &dyn Syntax,
) -> Result<Vec<TestSpec>, HarnessError> {
    let words = [&["test".to_owned(), system.to_owned()], options].concat();
    let written = syntax.parse(&words).map_err(|why| HarnessError::new("use the options after `--`", why))?;
    let spec = TestSpec { store: request.store.clone(), ..syntax.resolve(&words)? };

    let first = written.seed.unwrap_or(1);
    let seeds = first..first + u64::from(request.runs);
    Ok(seeds.map(|seed| TestSpec { seed: Some(seed), ..spec.clone() }).collect())
}

/// Returns the first workload that all systems support; `None` if there is none, so that each is tested with its own.
fn common_workload(systems: &[String]) -> Result<Option<&'static str>, HarnessError> {
    let systems =
        systems.iter().map(|name| compose::find(name, &Target::Auto)).collect::<Result<Vec<_>, _>>()?;
    let common = workloads::WORKLOADS
        .iter()
        .find(|workload| systems.iter().all(|system| setup::supports(system, workload)));
    Ok(common.map(|workload| workload.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::syntax::CommandLine;

    #[test]
    fn no_system_gets_default_faults_that_another_does_not_tolerate() {
        let store = tempfile::tempdir().unwrap();
        let prepared = |words: &[&str]| {
            let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
            let mut parts = words.split(|word| *word == "--").map(owned);
            let (systems, test_options) = (parts.next().unwrap(), parts.next().unwrap_or_default());
            let request = CompareOptions { systems, runs: 3, test_options, store: store.path().to_owned() };
            let ComparePlan { options, tests, notes, .. } = ComparePlan::of(&request, &CommandLine).unwrap();
            let mut lists: Vec<_> = tests
                .into_iter()
                .flat_map(|(_, runs)| runs)
                .map(|run| run.faults.list().unwrap().to_owned())
                .collect();
            lists.dedup();
            assert!(lists.len() == 1 && options.contains(&lists[0]), "{options:?}: {lists:?}");
            (lists.remove(0), notes)
        };
        let (all, limit) = ("partition,kill,pause,packets", "kill (viewstamped: only kill:one)");
        for (words, nemesis, note) in [
            (&["raft", "multipaxos"][..], all, ""),
            (&["raft", "viewstamped"], "partition,kill:one,pause,packets", limit),
            (&["raft", "viewstamped", "--", "--nemesis", "kill"], "kill", ""),
            (&["raft", "primary-backup-async"], all, "exposed to the same ones: primary-backup-async."),
        ] {
            let (chosen, notes) = prepared(words);
            assert_eq!((chosen.as_str(), notes.is_empty()), (nemesis, note.is_empty()), "{words:?}: {notes}");
            assert!(notes.contains(note), "{notes}");
        }
    }

    #[test]
    fn the_first_workload_that_all_systems_support_is_common() {
        let common = |names: &[&str]| {
            common_workload(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap()
        };
        assert_eq!(common(&["raft", "etcd"]), Some("register"));
        assert_eq!(common(&["raft", "abd"]), Some("atomic"), "abd has no compare-and-set");
        assert_eq!(common(&["abd", "gossip"]), None);
    }
}
