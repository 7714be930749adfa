//! `tribunal replay`: repeats a recorded run.

mod repeated_runs;
mod until;

use super::args::ReplayArgs;
use super::consent::User;
use super::exit::Exit;
use super::syntax::CommandLine;
use super::terminal::progress::Progress;
use super::terminal::{self, github, signals};
use crate::check::analyze;
use crate::recorded::run::RecordedRun;
use crate::run::{Executor, PreparedTest, Silent, Test, extension};
use crate::spec::faults::PLAN_FILE;
use crate::spec::{Branch, Faults, Operations, Target, TestSpec};
use checkers::Verdict;
use cluster::HarnessError;
use history::{History, Time};
use repeated_runs::RepeatedRuns;
use std::fs;
use std::time::Duration;

/// Repeats a recorded run once or several times. Returns the exit code of the worst repetition. `trusted` is `--trust`.
pub fn replay(args: &ReplayArgs, trusted: bool) -> Exit {
    terminal::start_logging();
    let run = match RecordedRun::open(&args.run, &CommandLine, &User { trusted })
        .and_then(|run| refuse_without_effect(args, run))
    {
        Ok(run) => run,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };
    let repeated = match (args.until, args.branches, args.times) {
        (Some(until), Some(count), _) => {
            until.in_run(&run, true).and_then(|at| explore(args, &run, at, count))
        }
        (Some(until), None, _) => until.in_run(&run, false).and_then(|at| look_inside(args, &run, at)),
        (None, _, 1) => once(args, &run),
        (None, ..) => several(args, &run),
    };
    repeated.unwrap_or_else(|error| github::fail(&run.test.title(), &error, signals::exit_after_error()))
}

fn refuse_without_effect(args: &ReplayArgs, run: RecordedRun) -> Result<RecordedRun, HarnessError> {
    if args.inexact && !run.spec.on.is_vm() {
        return Err(HarnessError::new("use --inexact", "it applies only to runs with --on vm"));
    }
    if args.shell && !run.spec.on.is_vm() {
        return Err(HarnessError::new("use --shell", "it applies only to runs with --on vm"));
    }
    if args.branches.is_some() && !run.spec.on.is_deterministic() {
        return Err(HarnessError::new("use --branches", "it applies only to runs with --on sim or --on vm"));
    }
    if args.until.is_some() && !args.shell && args.branches.is_none() {
        return Err(HarnessError::new("use --until", "it requires --shell or --branches"));
    }
    if args.until.is_some() && !run.spec.branch.is_empty() && run.spec.on.is_vm() {
        let why = "this run is a branch already";
        return Err(
            HarnessError::new("use --until", why).advise("Use it for the run from which it branched.")
        );
    }
    if args.times > 1 && run.spec.on.is_deterministic() {
        let why = format!("a run on {} is the same every time", run.spec.on.name());
        return Err(HarnessError::new("use --times", why).advise("Use `tribunal test` with other seeds."));
    }
    Ok(run)
}

/// Repeats a run up to the time `until`, and opens a shell in its virtual machine.
fn look_inside(args: &ReplayArgs, run: &RecordedRun, until: Time) -> Result<Exit, HarnessError> {
    let repeated = repeated(args, run)?;
    let recorded = fs::read(run.run_directory.history_path()).unwrap_or_default();
    let (test, mut progress) = (prepared(args, run, &repeated)?, Progress::new(repeated.time_limit, true));
    test.open_shell(until, &mut progress, &*signals::stop_flag_at_terminal()?, |history| {
        let events = history.iter().filter(|byte| **byte == b'\n').count();
        terminal::warn(&match recorded.starts_with(history) {
            true => format!("stopped at {until}; the {events} events until then are the recorded ones"),
            false => format!("stopped at {until}; the history differs from the recorded one"),
        });
        terminal::continue_warning("  All processes are stopped (state T). `exit` ends the machine.");
    })?;
    Ok(Exit::Valid)
}

fn once(args: &ReplayArgs, run: &RecordedRun) -> Result<Exit, HarnessError> {
    let repeated = repeated(args, run)?;
    // The new run takes over the link `latest`.
    let recorded = run.run_directory.history_path().canonicalize();
    let environment = maelstrom::environment_changes(&run.run_directory.path);
    let result = super::test::run(prepared(args, run, &repeated)?, None, false)?;
    let (digest, exact) = (result.analysis.digest.clone(), run.spec.on.is_deterministic());
    let difference = (exact && run.digest.as_ref() != Some(&digest))
        .then(|| first_difference(&analyze::read(&recorded.ok()?).ok()?.0, &result.history));
    let exit = super::test::publish(result, false);
    match &run.digest {
        Some(recorded) if exact && *recorded == digest => {
            terminal::print("replay:     the history is the same, event for event\n");
        }
        Some(_) if exact => {
            terminal::warn(&format!("the history differs from the recorded one{}", reason(run)));
            difference.flatten().iter().for_each(|lines| terminal::continue_warning(lines));
        }
        _ => {}
    }

    let is_same = exact && run.digest.as_ref() == Some(&digest);
    if let Some(changes) = environment.filter(|_| !is_same) {
        terminal::warn(&format!(
            "the nodes inherit other environment variables than in the recorded run; {changes}"
        ));
    }
    Ok(exit)
}

/// Describes the first event in which two histories differ.
fn first_difference(recorded: &History, repeated: &History) -> Option<String> {
    let index = (0..recorded.len().max(repeated.len()))
        .find(|index| recorded.entries().get(*index) != repeated.entries().get(*index))?;
    let [before, now] = [recorded, repeated].map(|history| {
        let event = history.entries().get(index).map(|entry| format!("{} ns, {}", entry.time.0, entry.event));
        event.map_or_else(|| "nothing".to_owned(), |event| event.chars().take(200).collect())
    });
    Some(format!("  event {index} was: {before}\n  now it is: {now}"))
}

/// Repeats a run on real processes and counts how often it failed again.
fn several(args: &ReplayArgs, run: &RecordedRun) -> Result<Exit, HarnessError> {
    let repeated = repeated(args, run)?;
    let stop = signals::stop_flag()?;
    let name = |number: u32| format!("{number} of {}", args.times);
    let runs = RepeatedRuns::of(args.times, true, &stop, name, |_| {
        prepared(args, run, &repeated)?.run(&mut Silent, &stop)
    });
    let Some(share) = share_of_anomalies(&runs.verdicts) else {
        terminal::print(&format!("no anomaly in {} runs, all of them undecided\n", runs.verdicts.len()));
        return Ok(runs.exit.combine(Exit::Unknown));
    };
    terminal::print(&format!("{share}\n"));
    Ok(runs.exit)
}

/// Returns as text in how many runs an anomaly was found, not counting those with the verdict `unknown`; `None` if there are no
/// others.
fn share_of_anomalies(verdicts: &[Verdict]) -> Option<String> {
    let count = |verdict: Verdict| verdicts.iter().filter(|other| **other == verdict).count() as u32;
    let (failures, undecided) = (count(Verdict::Invalid), count(Verdict::Unknown));
    let decided = failures + count(Verdict::Valid);
    if decided == 0 {
        return None;
    }
    let (low, high) = confidence(failures, decided);
    let share = 100.0 * f64::from(failures) / f64::from(decided);
    let others = if undecided == 0 { String::new() } else { format!("; {undecided} more were undecided") };
    Some(format!(
        "an anomaly in {failures} of {decided} runs: {share:.0} % (95 % confidence: {low:.0} to {high:.0} %){others}"
    ))
}

/// Returns why a repeated run may differ, as far as it is known.
fn reason(run: &RecordedRun) -> String {
    let (recorded, own) = (&run.test.version, env!("CARGO_PKG_VERSION"));
    match run.spec.on {
        Target::Vm(_) => "; this is expected with --inexact, and if a run was interrupted".to_owned(),
        _ if run.test.workload.starts_with(workloads::maelstrom::PREFIX) => {
            "; this is expected if the program, its runtime or its environment has changed, or a run was interrupted or warned of it".to_owned()
        }
        _ if recorded == own => "; if neither run was interrupted, please report this bug".to_owned(),
        _ => format!(": version {recorded} recorded it, this is {own}"),
    }
}

/// Continues a recorded run from the time `at` with `count` other seeds, and prints the verdict of each. Keeps the run
/// directories of those that are not valid.
///
/// # Errors
/// If signals cannot be handled. An error in a branch is printed, and the others go on.
fn explore(args: &ReplayArgs, run: &RecordedRun, at: Time, count: u32) -> Result<Exit, HarnessError> {
    let at = at.since(Time::ZERO);
    let (repeated, stop) = (repeated(args, run)?, signals::stop_flag()?);
    let name = |number: u32| format!("branch {number}");
    let executor = Executor { recorded: Some((&run.test, !args.inexact)), ..Executor::new(&stop) };
    let branches = RepeatedRuns::of(count, false, &stop, name, |number| {
        let branch = [&run.spec.branch[..], &[Branch { at, seed: u64::from(number) }]].concat();
        executor.execute(TestSpec { branch, ..repeated.clone() })
    });
    terminal::print(&summary(&branches));
    Ok(branches.exit)
}

/// Returns the number of branches with an anomaly as text, and for each anomaly the command that repeats the first one.
fn summary(branches: &RepeatedRuns) -> String {
    let total: u32 = branches.anomalies.values().map(|(count, _)| count).sum();
    let errors = match branches.errors.len() {
        0 => String::new(),
        count => format!("; errors: {count}"),
    };
    let mut text = format!("an anomaly in {total} of {} branches{errors}\n", branches.verdicts.len());
    for (name, (count, path)) in &branches.anomalies {
        text += &format!("{name}: {count}, first with `tribunal replay {}`\n", path.display());
    }
    text
}

/// Prepares the repeated run. A virtual machine must be the recorded one, unless --inexact is given.
fn prepared(args: &ReplayArgs, run: &RecordedRun, repeated: &TestSpec) -> Result<PreparedTest, HarnessError> {
    Ok(Test::from(repeated.clone()).prepare()?.repeating(&run.test, !args.inexact))
}

/// Returns the test that repeats a run.
fn repeated(args: &ReplayArgs, run: &RecordedRun) -> Result<TestSpec, HarnessError> {
    let spec = run.spec.clone().with_files_read()?;
    let spec = TestSpec { on: spec.on.clone().resolve()?.0, store: args.store.clone(), ..spec };
    // In the simulator and in virtual machines the seed repeats everything. On real clusters the generator would react to their timing.
    if spec.on.is_deterministic() || spec.operations.is_some() {
        return Ok(spec);
    }
    let (history, plan) = (run.history()?, run.run_directory.path.join(PLAN_FILE));
    // Elections take another time than before, so single reads could fail at the end.
    let operations =
        Operations { finale: Vec::new(), own_final: true, ..Operations::of(&history, run.test.concurrency) };
    let faults = if plan.exists() { Faults::read_plan(&plan)? } else { Faults::Default };
    // The main phase ends with the last call. On a slower machine that is later.
    let time_limit = extension::recorded_time_limit(spec.time_limit, &history) + Duration::from_secs(10);
    Ok(TestSpec { time_limit, ..spec.following(operations, faults) })
}

/// Returns the 95 % confidence interval of a share, in percent (Wilson's score interval).
fn confidence(count: u32, of: u32) -> (f64, f64) {
    let (count, of, z) = (f64::from(count), f64::from(of.max(1)), 1.96);
    let share = count / of;
    let middle = share + z * z / (2.0 * of);
    let width = z * (share * (1.0 - share) / of + z * z / (4.0 * of * of)).sqrt();
    let scale = 100.0 / (1.0 + z * z / of);
    ((middle - width).max(0.0) * scale, (middle + width) * scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undecided_runs_do_not_count_as_runs_without_an_anomaly() {
        use Verdict::{Invalid, Unknown, Valid};
        let share = |verdicts: &[Verdict]| share_of_anomalies(verdicts).unwrap_or_default();
        assert!(share(&[Valid, Invalid, Valid, Valid]).starts_with("an anomaly in 1 of 4 runs: 25 %"));
        let some = share(&[Unknown, Invalid, Unknown, Valid, Unknown]);
        assert!(some.starts_with("an anomaly in 1 of 2 runs: 50 %"), "{some}");
        assert!(some.ends_with("; 3 more were undecided"), "{some}");
        assert_eq!(share(&[Unknown, Unknown]), "");
    }

    #[test]
    fn confidence_intervals_are_those_of_wilson() {
        let rounded = |count, of| {
            let (low, high) = confidence(count, of);
            (low.round(), high.round())
        };
        assert_eq!(
            [rounded(0, 10), rounded(7, 20), rounded(20, 20)],
            [(0.0, 28.0), (18.0, 57.0), (84.0, 100.0)]
        );
    }
}
