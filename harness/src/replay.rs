//! `tribunal replay`: repeats a recorded run.

use crate::args::{ReplayArgs, Target, TestArgs};
use crate::branch;
use crate::exit::Exit;
use crate::github;
use crate::history_file::HistoryFile;
use crate::operations::Operations;
use crate::recorded_run::RecordedRun;
use crate::repeated_runs::RepeatedRuns;
use crate::report;
use crate::signals;
use crate::target;
use crate::test::Test;
use checkers::Verdict;
use cluster::HarnessError;
use history::formats::{Format, Options};
use history::{History, Time};
use std::fs;
use std::io::Write;
use std::time::Duration;
use tempfile::NamedTempFile;

/// Repeats a recorded run once or several times. Returns the exit code of the worst repetition. `trusted` is `--trust`.
pub fn replay(args: &ReplayArgs, trusted: bool) -> Exit {
    report::start_logging();
    let run = match RecordedRun::open(&args.run, trusted).and_then(|run| refuse_without_effect(args, run)) {
        Ok(run) => run,
        Err(error) => return report::fail(&error, Exit::Usage),
    };
    let repeated = match (args.until, args.branches, args.times) {
        (Some(until), Some(count), _) => {
            until.in_run(&run, true).and_then(|at| branch::explore(args, &run, at, count))
        }
        (Some(until), None, _) => until.in_run(&run, false).and_then(|at| look_inside(args, &run, at)),
        (None, _, 1) => once(args, &run),
        (None, ..) => several(args, &run),
    };
    repeated.unwrap_or_else(|error| github::fail(&run.test.title(), &error, signals::exit_after_error()))
}

fn refuse_without_effect(args: &ReplayArgs, run: RecordedRun) -> Result<RecordedRun, HarnessError> {
    if args.inexact && run.args.on != Target::Vm {
        return Err(HarnessError::new("use --inexact", "it applies only to runs with --on vm"));
    }
    if args.shell && run.args.on != Target::Vm {
        return Err(HarnessError::new("use --shell", "it applies only to runs with --on vm"));
    }
    if args.branches.is_some() && !run.args.on.is_deterministic() {
        return Err(HarnessError::new("use --branches", "it applies only to runs with --on sim or --on vm"));
    }
    if args.until.is_some() && !args.shell && args.branches.is_none() {
        return Err(HarnessError::new("use --until", "it requires --shell or --branches"));
    }
    if args.until.is_some() && !run.args.branch.is_empty() && run.args.on == Target::Vm {
        let why = "this run is a branch already";
        return Err(
            HarnessError::new("use --until", why).advise("Use it for the run from which it branched.")
        );
    }
    if args.times > 1 && run.args.on.is_deterministic() {
        let why = format!("a run on {} is the same every time", run.args.on.name());
        return Err(HarnessError::new("use --times", why).advise("Use `tribunal test` with other seeds."));
    }
    Ok(run)
}

/// Repeats a run up to the time `until`, and opens a shell in its virtual machine.
fn look_inside(args: &ReplayArgs, run: &RecordedRun, until: Time) -> Result<Exit, HarnessError> {
    let (_operations, repeated) = arguments(args, run)?;
    let recorded = fs::read(run.run_directory.history_path()).unwrap_or_default();
    prepared(args, run, &repeated)?.open_shell(until, |history| {
        let events = history.iter().filter(|byte| **byte == b'\n').count();
        report::warn(&match recorded.starts_with(history) {
            true => format!("stopped at {until}; the {events} events until then are the recorded ones"),
            false => format!("stopped at {until}; the history differs from the recorded one"),
        });
        report::continue_warning("  All processes are stopped (state T). `exit` ends the machine.");
    })?;
    Ok(Exit::Valid)
}

fn once(args: &ReplayArgs, run: &RecordedRun) -> Result<Exit, HarnessError> {
    let (_operations, repeated) = arguments(args, run)?;
    let result = prepared(args, run, &repeated)?.announced().run()?;
    let (digest, exact) = (result.analysis.digest.clone(), run.args.on.is_deterministic());
    let exit = result.publish(false)?;
    match &run.digest {
        Some(recorded) if exact && *recorded == digest => {
            report::print("replay:     the history is the same, event for event\n");
        }
        Some(_) if exact => {
            report::warn(&format!("the history differs from the recorded one{}", reason(run)))
        }
        _ => {}
    }
    Ok(exit)
}

/// Repeats a run on real processes and counts how often it failed again.
fn several(args: &ReplayArgs, run: &RecordedRun) -> Result<Exit, HarnessError> {
    let (_operations, repeated) = arguments(args, run)?;
    let stop = signals::stop_flag().map_err(|error| HarnessError::new("install signal handlers", error))?;
    let name = |number: u32| format!("{number} of {}", args.times);
    let runs =
        RepeatedRuns::of(args.times, true, &stop, name, |_| prepared(args, run, &repeated)?.silent().run());
    let Some(share) = share_of_anomalies(&runs.verdicts) else { return Ok(runs.exit.combine(Exit::Unknown)) };
    report::print(&format!("{share}\n"));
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
    match run.args.on {
        Target::Vm => "; this is expected with --inexact, and if a run was interrupted".to_owned(),
        _ if recorded == own => "; if neither run was interrupted, please report this bug".to_owned(),
        _ => format!(": version {recorded} recorded it, this is {own}"),
    }
}

/// Prepares the repeated run. A virtual machine must be the recorded one, unless --inexact is given.
///
/// # Errors
/// If an argument is invalid, or the target cannot be used.
pub fn prepared(args: &ReplayArgs, run: &RecordedRun, repeated: &TestArgs) -> Result<Test, HarnessError> {
    let test = Test::new(repeated.clone(), None)?.repeating(&run.test);
    Ok(match &run.test.vm {
        Some(recorded) if !args.inexact => test.with_required_machine(recorded.clone()),
        _ => test,
    })
}

/// Returns the arguments that repeat a run, with the file of its operations, if they need one.
fn arguments(
    args: &ReplayArgs,
    run: &RecordedRun,
) -> Result<(Option<NamedTempFile>, TestArgs), HarnessError> {
    let (on, _) = target::resolve(run.args.on)?;
    let repeated = TestArgs { on, store: args.store.clone(), ..run.args.clone() };
    // In the simulator and in virtual machines the seed repeats everything. On real clusters the generator would react to their timing.
    if on.is_deterministic() || repeated.operations.is_some() {
        return Ok((None, repeated));
    }
    let doing = "write the recorded operations to a temporary file";
    let failed = |error: std::io::Error| HarnessError::new(doing, error);
    // Elections take another time than before, so single reads could fail at the end.
    let history = read_recorded_history(run)?;
    let recorded = Operations::of(&history, run.test.concurrency);
    let operations = Operations { finale: Vec::new(), own_final: true, ..recorded };
    let mut file = NamedTempFile::new().map_err(failed)?;
    serde_json::to_vec(&operations)
        .map_err(std::io::Error::other)
        .and_then(|bytes| file.write_all(&bytes))
        .map_err(failed)?;
    let plan = run.run_directory.path.join("plan.json");
    let repeated = TestArgs {
        operations: Some(file.path().to_owned()),
        // The main phase ends with the last call. On a slower machine that is later.
        time_limit: crate::extension::recorded_time_limit(repeated.time_limit, &history)
            + Duration::from_secs(10),
        plan: fs::exists(&plan).unwrap_or(false).then_some(plan),
        ..without_generator(repeated)
    };
    Ok((Some(file), repeated))
}

/// Reads the history of a recorded run.
///
/// # Errors
/// If it cannot be read.
pub fn read_recorded_history(run: &RecordedRun) -> Result<History, HarnessError> {
    let source = HistoryFile::at(run.run_directory.history_path());
    let read =
        crate::read_history::read_whole(&source, Some(Format::Jsonl), &Options::default(), usize::MAX)?;
    Ok(read.unwrap_or_default().0)
}

/// Removes the options for generating operations and faults, for a run that repeats a list of operations and a plan.
pub fn without_generator(args: TestArgs) -> TestArgs {
    TestArgs {
        keys: None,
        key_dist: None,
        ops_per_key: None,
        txn_length: None,
        lease: None,
        nemesis: None,
        nemesis_file: None,
        nemesis_interval: None,
        swarm: false,
        branch: Vec::new(),
        ..args
    }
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
    use crate::args::{Args, Command};
    use clap::Parser;

    #[test]
    fn listed_operations_and_faults_are_repeated_without_branches() {
        let words = ["tribunal", "test", "raft", "--on", "sim", "--branch", "5s:1,7s:2"];
        let Command::Test(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
        assert_eq!(args.branch.len(), 2);
        assert!(without_generator(*args).branch.is_empty());
    }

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
