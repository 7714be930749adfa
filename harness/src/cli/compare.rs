//! `tribunal compare`: tests several systems in the same way, and prints their measurements side by side.

use super::args::{CompareArgs, TestArgs};
use super::exit::{Exit, Failure};
use super::terminal::sweep_progress::SweepProgress;
use super::terminal::{self, signals};
use cluster::HarnessError;
use explore::compare::baseline::{self, Baseline};
use explore::compare::plan::{CompareOptions, ComparePlan, Matrix};
use explore::compare::recorded_options::{choose_faults, default_target};
use explore::compare::{Comparison, output};
use runner::check::promises::LEFT_OUT;
use runner::spec::command::{self, has_option, quote_for_shell};
use runner::spec::{STORE, TestSpec, passwords};
use runner::store::result_folder::{COMPARISON, ResultFolder};
use runner::stored;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

/// Tests each system several times, and prints and stores the measurements. Returns the exit code for the
/// promises of the comparison.
pub fn compare(args: &CompareArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let (plan, baseline) = prepare(args).map_err(Failure::usage)?;

    let folder = ResultFolder::create(&args.store, COMPARISON).map_err(Failure::harness)?;
    let exit = run(plan, baseline.as_ref(), &folder, args.jobs);
    folder.remove_if_empty();
    exit
}

/// Executes a plan, and prints its result. Only a complete comparison is stored in `folder`.
fn run(
    plan: ComparePlan,
    baseline: Option<&Baseline>,
    folder: &ResultFolder,
    jobs: Option<u16>,
) -> Result<Exit, Failure> {
    let stop = signals::stop_flag().map_err(Failure::harness)?;
    let (comparison, conclusion) = Comparison::run(plan, folder, jobs, &stop, &SweepProgress::new());
    let exit = Exit::of(conclusion);

    terminal::print(&output::text(&comparison));
    if stop.load(Ordering::Relaxed) {
        terminal::warn("interrupted: the comparison is incomplete, so it is not stored");
        return Ok(exit.max(Exit::Unknown));
    }
    Ok(exit.max(publish(&comparison, baseline, folder)))
}

/// Returns the plan of the runs and the baseline, and warns where the plan differs from the baseline's.
fn prepare(args: &CompareArgs) -> Result<(ComparePlan, Option<Baseline>), HarnessError> {
    let mut request = CompareOptions {
        systems: args.systems.clone(),
        scenarios: args.scenarios.clone(),
        recorded: BTreeMap::new(),
        axis: args.axis.clone(),
        runs: args.runs,
        test_options: args.options.clone(),
        store: args.store.clone(),
    };
    let baseline = args.baseline.as_deref().map(baseline::read).transpose()?;
    if let Some(baseline) = &baseline {
        baseline::inherit(baseline, &mut request);
    }
    let plan = plan(&request)?;

    if let Some(baseline) = &baseline {
        let differences = baseline::differences(baseline, &plan)?;
        for warning in differences.into_iter().chain(other_options(baseline, &plan.outline)) {
            terminal::warn(&warning);
        }
    }
    let has_chosen_rows = !args.scenarios.is_empty();
    Ok((plan, baseline.map(|comparison| Baseline { comparison, has_chosen_rows })))
}

/// Parses the test of each column, and plans the runs.
fn plan(request: &CompareOptions) -> Result<ComparePlan, HarnessError> {
    let matrix = Matrix::of(request)?;
    // All targets are chosen before a test is prepared, because that needs a process with a single thread.
    let mut specs = Vec::new();
    for words in matrix.command_lines() {
        let args =
            TestArgs::parse(&words).map_err(|why| HarnessError::new("use the options of the runs", why))?;
        let (args, _) = args.resolved()?;
        specs.push(args.spec()?);
    }
    ComparePlan::of(request, matrix, specs)
}

/// Returns a warning unless the options of a comparison mean the same as those of its baseline.
fn other_options(baseline: &Comparison, planned: &Comparison) -> Option<String> {
    let before = in_one_spelling(&baseline.options, &baseline.column_names());
    let now = in_one_spelling(&planned.options, &planned.column_names());
    let (Some(before), Some(now)) = (before, now) else {
        return Some(format!(
            "the options of the baseline cannot be compared, because this version does not support all of them: {}",
            quote_for_shell(&baseline.options)
        ));
    };
    (before != now).then(|| {
        format!(
            "the baseline was measured with other options. It has `{}`, and this comparison has `{}`",
            quote_for_shell(&before),
            quote_for_shell(&now)
        )
    })
}

/// Returns the options of a comparison of these systems in one spelling, so that options with the same
/// meaning are equal: ordered, without defaults and passwords, and with the faults and the target.
/// The workload and the consistency model are left out, because each system
/// can have its own. The environment is recorded separately. `None` if this version does not support an
/// option.
fn in_one_spelling(options: &[String], systems: &[String]) -> Option<Vec<String>> {
    // Parse the options as a test, and print that test again. `raft` is only a placeholder for the system.
    let mut words = vec!["test", "raft"];
    if !has_option(options, "--on") {
        words.extend(["--on", default_target(systems).name()]);
    }
    if !choose_faults(options) {
        words.extend(stored::faults_of_comparison());
    }
    let words: Vec<String> =
        words.into_iter().map(str::to_owned).chain(passwords::replace(options)).collect();

    let spec = TestArgs::parse(&words).ok()?.outline();
    let spec = TestSpec {
        workload: None,
        expect: None,
        environment: None,
        // The first seed of a comparison is 1 by default.
        seed: spec.seed.filter(|seed| *seed != 1),
        store: PathBuf::from(STORE),
        ..spec
    };

    // Without `test` and the system.
    Some(passwords::hide(&command::words(&spec)[2..]))
}

/// Prints the promises that have not held, and stores a comparison that has a measurement.
fn publish(comparison: &Comparison, baseline: Option<&Baseline>, folder: &ResultFolder) -> Exit {
    let promises = comparison.promises(baseline);
    let exit = Exit::from(promises.verdict());
    let regressions = baseline.map(|baseline| baseline.regressions(comparison)).unwrap_or_default();
    for line in &regressions {
        terminal::print(&format!("worse than the baseline: {line}\n"));
    }
    // Without a baseline, the matrix names the cells that it lacks, and a pass says nothing about the
    // systems.
    if baseline.is_some() {
        for (label, text) in promises.lines() {
            if ["not tested", LEFT_OUT].contains(&label) {
                terminal::print(&format!("{label}: {text}\n"));
            }
        }
    }
    if baseline.is_some() || exit != Exit::Valid {
        terminal::print(&format!("\n{}\n", explore::verdict_line(&promises)));
    }
    if comparison.is_empty() {
        return exit;
    }

    terminal::data(
        || json!({"options": comparison.options, "systems": comparison.systems, "scenarios": comparison.scenarios, "worse": regressions}),
    );
    match output::write(comparison, &promises, folder) {
        Ok(()) => {
            let [page, data] = ["compare.html", "compare.json"].map(|name| folder.store().join(name));
            terminal::print(&format!("\nstored in {} and {}\n", page.display(), data.display()));
            terminal::print(&format!("kept in {}\n", folder.path.display()));
            exit
        }
        Err(error) => exit.max(terminal::fail(&error, Exit::Harness)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use explore::compare::scenario::RANDOM;

    #[test]
    fn no_system_gets_default_faults_that_another_does_not_tolerate() {
        let store = tempfile::tempdir().unwrap();
        let prepared = |words: &[&str]| {
            let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
            let mut parts = words.split(|word| *word == "--").map(owned);
            let systems = parts.next().unwrap();
            let test_options = parts.next().unwrap_or_default();
            let scenarios = vec![RANDOM.to_owned()];
            let request = CompareOptions {
                systems,
                scenarios,
                recorded: BTreeMap::new(),
                axis: None,
                runs: 3,
                test_options,
                store: store.path().to_owned(),
            };
            let ComparePlan { outline, tests } = plan(&request).unwrap();
            let options = outline.options;
            let notes = outline.notes.concat();
            let mut lists: Vec<_> =
                tests.into_iter().flatten().map(|run| run.faults.list().unwrap().to_owned()).collect();
            lists.dedup();
            assert!(lists.len() == 1 && options.contains(&lists[0]), "{options:?}: {lists:?}");
            (lists.remove(0), notes)
        };
        let all = "partition,kill,pause,packets";
        let limit = "kill (viewstamped: only kill:one)";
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
    fn options_with_the_same_meaning_are_equal() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let spelled = |options: &str, systems: &str| in_one_spelling(&words(options), &words(systems));
        let recorded = "--on sim --workload register --nemesis partition,kill,pause,packets";
        for (one, other, systems) in [
            ("", recorded, "raft zab"),
            ("", "--on auto --nemesis partition,kill,pause,packets", "raft etcd"),
            ("--time-limit 60s --rate=50 --seed 1", "--rate 50 --time-limit=1m", "raft"),
            ("--client-option password=…", "--client-option=password=open", "postgres"),
        ] {
            assert!(spelled(one, systems).is_some(), "{one}");
            assert_eq!(spelled(one, systems), spelled(other, systems));
        }
        for other in ["--nemesis kill", "--on local", "--rate 50", "--seed 2", "--swarm"] {
            assert_ne!(spelled(other, "raft"), spelled("", "raft"), "{other}");
        }
        assert_eq!(spelled("--unheard-of 1", "raft"), None);
    }

    #[test]
    fn other_options_than_those_of_the_baseline_cause_a_warning() {
        let with = |options: &str| Comparison {
            options: options.split_whitespace().map(str::to_owned).collect(),
            ..Comparison::default()
        };
        let recorded = with("--on sim --workload register --nemesis partition,kill,pause,packets");
        assert_eq!(other_options(&with(""), &recorded), None);

        let other = other_options(&recorded, &with("--nemesis kill")).unwrap();
        assert!(other.ends_with("packets`, and this comparison has `--on sim --nemesis kill`"), "{other}");
        let unknown = other_options(&with("--unheard-of"), &recorded).unwrap();
        assert!(unknown.ends_with("does not support all of them: --unheard-of"), "{unknown}");
    }
}
