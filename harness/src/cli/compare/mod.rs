//! `tribunal compare`: runs the same operations at the same rate under the same faults against several systems.

mod common_faults;
mod measure;
mod recorded_options;
mod table;

use crate::cli::args::target_options;
use crate::cli::args::{CompareArgs, TestArgs};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::cli::terminal::signals;
use crate::run::{Executor, RunResult, Test};
use crate::spec::command::quote_for_shell;
use crate::spec::passwords;
use crate::spec::{Faults, TestSpec, setup};
use crate::store::run_directory::TestFile;
use crate::store::runs;
use checkers::Verdict;
use cluster::HarnessError;
use common_faults::CommonFaults;
use history::Phase;
use measure::{Metric, count_failures, measure, quantile};
use recorded_options::{choose_faults, default_target, has_option, in_one_spelling};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// The file with the measurements, in the directory of `--store`.
const DATA: &str = "compare.json";

/// The result of `tribunal compare`: the measurements of all systems, as in `compare.json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The options of `tribunal test` for every run, without passwords.
    pub options: Vec<String>,
    /// The measurements of each system, in the order of the command line.
    pub systems: Vec<SystemMeasurement>,
}

/// The measurements of one system in a comparison, over all of its runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SystemMeasurement {
    /// The system's name.
    pub system: String,
    /// The workload and the consistency model that was checked, such as `register: linearizable`.
    pub level: String,
    /// The worst verdict of the system's runs, with its reason unless it is valid, such as `invalid: stale read`.
    pub verdict: String,
    /// The number of faults that took effect, by kind.
    pub faults: BTreeMap<String, usize>,
    /// The number of operations that did not succeed, by reason.
    pub reasons: BTreeMap<String, usize>,
    /// The values of each metric, one for each run in which it was measured.
    pub values: BTreeMap<Metric, Vec<f64>>,
}

/// Tests each system several times, and prints and stores the measurements. Returns `Exit::Invalid` if a value is worse than in
/// the earlier comparison that `--baseline` names, but not because of a verdict.
pub fn compare(args: &CompareArgs) -> Exit {
    terminal::start_logging();
    let baseline = check_baseline_stays(args).and_then(|()| args.baseline.as_deref().map(read).transpose());
    let prepared = baseline.and_then(|baseline| {
        let prepared = prepare(args)?;
        if let Some(baseline) = &baseline {
            let warnings = differences(baseline, &prepared.levels, &prepared.options)?;
            warnings.iter().for_each(|warning| terminal::warn(warning));
        }
        Ok((baseline, prepared))
    });
    let (baseline, Prepared { options, tests, notes, .. }) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };
    if !notes.is_empty() {
        terminal::print(&format!("{notes}\n"));
    }
    let stop = match signals::stop_flag() {
        Ok(stop) => stop,
        Err(error) => return terminal::fail(&error, Exit::Harness),
    };
    let run = |spec: TestSpec| Executor { measures_resources: true, ..Executor::new(&stop) }.execute(spec);
    let (mut comparison, mut exit) = (Comparison { options, systems: Vec::new() }, Exit::Valid);
    for (system, runs) in tests {
        let (measured, ended) = measure_system(&system, runs, &stop, run);
        comparison.systems.extend(measured);
        exit = exit.combine(ended);
    }
    if !comparison.systems.is_empty() {
        terminal::print(&table::text(&comparison));
    }
    if stop.load(Ordering::Relaxed) {
        terminal::warn("interrupted: the comparison is incomplete, so it is not stored");
        return exit.combine(Exit::Unknown);
    }
    if comparison.systems.is_empty() {
        return exit;
    }
    let regressions = baseline.map(|baseline| regressions(&baseline, &comparison)).unwrap_or_default();
    regressions.iter().for_each(|line| terminal::print(&format!("worse than the baseline: {line}\n")));
    terminal::data(
        || json!({"options": comparison.options, "systems": comparison.systems, "worse": regressions}),
    );
    if let Err(error) = write(args, &comparison) {
        exit = exit.combine(terminal::fail(&error, Exit::Harness));
    }
    exit.combine(if regressions.is_empty() { Exit::Valid } else { Exit::Invalid })
}

/// The runs of a comparison.
struct Prepared {
    /// The options of `tribunal test` for every run, without passwords.
    options: Vec<String>,
    /// Every test by system.
    tests: Vec<(String, Vec<TestSpec>)>,
    /// The workload and the consistency model of each system, as in [`SystemMeasurement::level`].
    levels: Vec<(String, String)>,
    /// What to know about the faults that were chosen.
    notes: String,
}

/// Chooses the options that the user left open, the same for all systems.
fn prepare(args: &CompareArgs) -> Result<Prepared, HarnessError> {
    let has = |flag: &str| has_option(&args.options, flag);
    if has("--store") {
        let why = "the runs are stored in the directory of `tribunal compare`";
        return Err(
            HarnessError::new("use --store for the runs", why).advise("Write --store DIR before the `--`.")
        );
    }
    let mut options: Vec<String> = Vec::new();
    if !has("--on") {
        options.extend(["--on".to_owned(), default_target(&args.systems).name()]);
    }
    let workload = if has("--workload") { None } else { common_workload(&args.systems)? };
    options.extend(workload.iter().flat_map(|name| ["--workload".to_owned(), (*name).to_owned()]));
    options.extend(args.options.iter().cloned());
    let mut tests = Vec::new();
    for system in &args.systems {
        let words = ["test", system].into_iter().chain(options.iter().map(String::as_str));
        let (parsed, more) =
            TestArgs::parse(words).map_err(|why| HarnessError::new("use the options after `--`", why))?;
        let (on, _) = target_options::resolve_for(parsed.on, system)?;
        let first = parsed.seed.unwrap_or(1);
        let spec = more.added_to(TestArgs { on, store: args.store.clone(), ..parsed }.spec()?);
        let run = |seed| TestSpec { seed: Some(seed), ..spec.clone() };
        tests.push((system.clone(), (first..first + u64::from(args.runs)).map(run).collect::<Vec<_>>()));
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
    if !choose_faults(&args.options) {
        let common = CommonFaults::of(&defaults);
        for run in tests.iter_mut().flat_map(|(_, runs)| runs) {
            run.faults = Faults::List(common.nemesis.clone());
        }
        notes = common.notes();
        options.extend(["--nemesis".to_owned(), common.nemesis]);
    }
    Ok(Prepared { options: passwords::hide(&options), tests, levels, notes })
}

/// Returns the first workload that all systems support; `None` if there is none, so that each is tested with its own.
fn common_workload(systems: &[String]) -> Result<Option<&'static str>, HarnessError> {
    let systems = systems
        .iter()
        .map(|name| crate::spec::compose::find(name, &crate::spec::Target::Auto))
        .collect::<Result<Vec<_>, _>>()?;
    let common = workloads::WORKLOADS
        .iter()
        .find(|workload| systems.iter().all(|system| setup::supports(system, workload)));
    Ok(common.map(|workload| workload.name))
}

/// Calls `run` for each run of a system until `stop` becomes true, and measures the results. An error ends only the run in
/// which it occurs. A run that was cut short is not measured, but an anomaly in it counts. Returns the measurements, if there
/// are any, and `Exit::Harness` if there was an error.
fn measure_system(
    system: &str,
    runs: Vec<TestSpec>,
    stop: &AtomicBool,
    run: impl Fn(TestSpec) -> Result<RunResult, HarnessError>,
) -> (Option<SystemMeasurement>, Exit) {
    let (mut measured, mut worst, mut exit) = (None, Verdict::Valid, Exit::Valid);
    let fail = |error: &HarnessError| {
        terminal::fail(&HarnessError::new(format!("test {system}"), error), Exit::Harness)
    };
    for args in runs {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let mut result = match run(args) {
            Ok(result) => result,
            // The signal may have caused it.
            Err(_) if stop.load(Ordering::Relaxed) => break,
            Err(error) => {
                exit = exit.combine(fail(&error));
                continue;
            }
        };
        let (verdict, failure) = (result.analysis.verdict, result.failure.take());
        let may_be_cut_short = failure.is_some() || stop.load(Ordering::Relaxed);
        let is_complete = !may_be_cut_short || result.history.began(Phase::Done).is_some();
        match &failure {
            Some(failure) if is_complete => terminal::warn(&format!(
                "{failure}\n  This does not affect the measurements of {system}. The run is kept in {}.",
                result.run_directory.path.display()
            )),
            Some(failure) => exit = exit.combine(fail(failure)),
            None => {}
        }
        if is_complete || verdict == Verdict::Invalid {
            let measured = measured.get_or_insert_with(|| SystemMeasurement::new(system, &result.file));
            if is_complete {
                measured.add(&result);
            }
            if verdict > worst {
                worst = verdict;
                measured.verdict = format!("{verdict}: {}", result.decision().unwrap_or_default().1);
            }
        }
        // Other runs are measured and not kept. After a failed cleanup, the directory may contain a mount.
        if verdict == Verdict::Invalid || failure.is_some() {
            let kept = result.write().and(result.run_directory.link_latest());
            kept.unwrap_or_else(|error| terminal::warn(&error.to_string()));
        } else {
            let _ = fs::remove_dir_all(&result.run_directory.path);
            result.run_directory.path.parent().into_iter().for_each(runs::remove_if_empty);
        }
    }
    (measured, exit)
}

impl SystemMeasurement {
    /// Creates the measurements of a system without any run. `test` is the configuration of one of its runs.
    fn new(system: &str, test: &TestFile) -> SystemMeasurement {
        SystemMeasurement {
            system: system.to_owned(),
            level: test.level(),
            verdict: Verdict::Valid.to_string(),
            faults: BTreeMap::new(),
            reasons: BTreeMap::new(),
            values: BTreeMap::new(),
        }
    }

    /// Adds the measurements of a run.
    fn add(&mut self, result: &RunResult) {
        // With --swarm, runs can have different workloads, and the last one is recorded.
        self.level = result.file.level();
        for (metric, value) in measure(result) {
            self.values.entry(metric).or_default().push(value);
        }
        for (kind, counts) in &result.analysis.fault_counts {
            *self.faults.entry(kind.to_string()).or_default() += counts.installed;
        }
        for (reason, count) in count_failures(&result.history) {
            *self.reasons.entry(reason).or_default() += count;
        }
    }
}

/// Checks that the result does not replace the baseline, since a value that became worse would be reported only once.
fn check_baseline_stays(args: &CompareArgs) -> Result<(), HarnessError> {
    let Some(baseline) = &args.baseline else { return Ok(()) };
    let result = fs::canonicalize(args.store.join(DATA));
    if !fs::canonicalize(baseline).is_ok_and(|baseline| result.is_ok_and(|result| result == baseline)) {
        return Ok(());
    }
    let why = "the result of this comparison would replace it";
    let error = HarnessError::new(format!("use the baseline {}", baseline.display()), why);
    Err(error.advise("Copy the file, or choose another directory for the result with --store DIR."))
}

fn read(path: &Path) -> Result<Comparison, HarnessError> {
    let failed =
        |error: std::io::Error| HarnessError::new(format!("read the baseline {}", path.display()), error);
    let bytes = fs::read(path).map_err(failed)?;
    serde_json::from_slice(&bytes).map_err(|error| failed(error.into()))
}

fn write(args: &CompareArgs, comparison: &Comparison) -> Result<(), HarnessError> {
    let doing = || format!("write the comparison into {}", args.store.display());
    let failed = |error: std::io::Error| HarnessError::new(doing(), error);
    let json = serde_json::to_vec_pretty(comparison).map_err(|error| failed(error.into()))?;
    let (data, page) = (args.store.join(DATA), args.store.join("compare.html"));
    fs::create_dir_all(&args.store)
        .and_then(|()| fs::write(&data, json))
        .and_then(|()| fs::write(&page, table::html(comparison)))
        .map_err(failed)?;
    terminal::print(&format!("\nstored in {} and {}\n", page.display(), data.display()));
    Ok(())
}

/// Returns what the baseline lacks or measured differently from a comparison with these options, as warnings. `levels` has the
/// name of each compared system, and its workload and consistency model.
///
/// # Errors
/// If it has none of the systems, so that nothing could be worse.
fn differences(
    baseline: &Comparison,
    levels: &[(String, String)],
    options: &[String],
) -> Result<Vec<String>, HarnessError> {
    let systems: Vec<String> = levels.iter().map(|(system, _)| system.clone()).collect();
    let measured: Vec<String> = baseline.systems.iter().map(|before| before.system.clone()).collect();
    let missing: Vec<&str> =
        systems.iter().filter(|system| !measured.contains(system)).map(String::as_str).collect();
    if missing.len() == systems.len() {
        let why = format!("it has values of {}, but not of {}", measured.join(", "), missing.join(", "));
        return Err(HarnessError::new("compare with the baseline", why));
    }
    let mut warnings = Vec::new();
    if !missing.is_empty() {
        warnings.push(format!("the baseline has no values of {}", missing.join(", ")));
    }
    for (system, level) in levels {
        let before = baseline.systems.iter().find(|before| before.system == *system);
        if let Some(before) = before.filter(|before| before.level != *level) {
            let before = &before.level;
            warnings.push(format!("the baseline has values of {system} for {before}, not for {level}"));
        }
    }
    match (in_one_spelling(&baseline.options, &measured), in_one_spelling(options, &systems)) {
        (Some(before), Some(now)) if before == now => {}
        (Some(before), Some(now)) => warnings.push(format!(
            "the baseline was measured with other options: {} instead of {}",
            quote_for_shell(&before),
            quote_for_shell(&now)
        )),
        _ => warnings.push(format!(
            "the options of the baseline cannot be compared, because this version does not support all of them: {}",
            quote_for_shell(&baseline.options)
        )),
    }
    Ok(warnings)
}

/// Returns the metrics that are worse in every run than in any run of the baseline, by more than 5 %.
fn regressions(baseline: &Comparison, now: &Comparison) -> Vec<String> {
    let mut found = Vec::new();
    for system in &now.systems {
        let Some(before) = baseline.systems.iter().find(|before| before.system == system.system) else {
            continue;
        };
        for (metric, values) in &system.values {
            let Some(old) = before.values.get(metric).filter(|old| !old.is_empty()) else { continue };
            let sign = if metric.is_better_larger() { -1.0 } else { 1.0 };
            let worst_before = old.iter().map(|value| sign * value).fold(f64::MIN, f64::max);
            let best_now = values.iter().map(|value| sign * value).fold(f64::MAX, f64::min);
            if best_now - worst_before > 0.05 * worst_before.abs() {
                let half = |values: &[f64]| quantile(values.to_vec(), 0.5).unwrap_or_default();
                found.push(format!(
                    "{}: {}: {} instead of {}",
                    system.system,
                    metric.name(),
                    table::number(half(values)),
                    table::number(half(old))
                ));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Args, Command};
    use clap::Parser;
    use history::History;

    #[test]
    fn an_error_ends_only_its_own_run_and_complete_runs_are_measured() {
        let store = tempfile::tempdir().unwrap();
        let spec = crate::cli::spec_of_words(&["raft", "--on", "sim", "--time-limit", "3s"]);
        let runs = |seeds: &[u64]| {
            let run =
                |seed: &u64| TestSpec { seed: Some(*seed), store: store.path().to_owned(), ..spec.clone() };
            seeds.iter().map(run).collect::<Vec<_>>()
        };
        let run = |args: TestSpec| -> Result<RunResult, HarnessError> {
            let (seed, failure) = (args.seed, HarnessError::new("stop the cluster", "a mount is busy"));
            if seed == Some(1) {
                return Err(failure);
            }
            let mut result = Executor::new(&AtomicBool::new(false)).execute(args)?;
            result.failure = Some(failure).filter(|_| seed != Some(4));
            if seed == Some(2) {
                // The last event is the end of the run.
                let (recorded, mut cut_short) = (result.history.entries(), History::new());
                for entry in &recorded[..recorded.len() - 1] {
                    cut_short.push(entry.time, entry.event.clone()).unwrap();
                }
                result.history = cut_short;
            }
            Ok(result)
        };
        let stop = AtomicBool::new(false);
        for (seeds, measured, exit) in
            [(&[1, 2, 3, 4][..], 2, Exit::Harness), (&[1, 2], 0, Exit::Harness), (&[3, 4], 2, Exit::Valid)]
        {
            let (system, ended) = measure_system("raft", runs(seeds), &stop, run);
            let values = system.and_then(|mut system| system.values.remove(&Metric::OkPerSecond));
            assert_eq!((values.unwrap_or_default().len(), ended), (measured, exit), "{seeds:?}");
        }
    }

    fn comparison(ok: &[f64], outage: &[f64]) -> Comparison {
        let values =
            BTreeMap::from([(Metric::OkPerSecond, ok.to_vec()), (Metric::OutageMs, outage.to_vec())]);
        let system = SystemMeasurement {
            system: "raft".to_owned(),
            level: String::new(),
            verdict: "valid".to_owned(),
            faults: BTreeMap::new(),
            reasons: BTreeMap::new(),
            values,
        };
        Comparison { options: Vec::new(), systems: vec![system] }
    }

    #[test]
    fn no_system_gets_default_faults_that_another_does_not_tolerate() {
        let store = tempfile::tempdir().unwrap();
        let prepared = |words: &[&str]| {
            let compare = ["tribunal", "compare", "--store", store.path().to_str().unwrap()];
            let words = compare.iter().chain(words);
            let Command::Compare(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
            let Prepared { options, tests, notes, .. } = prepare(&args).unwrap();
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

    #[test]
    fn only_differences_beyond_the_noise_are_regressions() {
        let before = comparison(&[100.0, 110.0], &[500.0, 700.0]);
        assert_eq!(regressions(&before, &comparison(&[99.0, 104.0], &[650.0, 900.0])), Vec::<String>::new());
        let worse = regressions(&before, &comparison(&[70.0, 80.0], &[900.0, 1000.0]));
        assert_eq!(worse.len(), 2, "{worse:?}");
        assert_eq!(worse[0], "raft: successful operations per second: 70.0 instead of 100");
        assert_eq!(regressions(&before, &comparison(&[200.0, 210.0], &[5.0, 7.0])), Vec::<String>::new());
    }

    #[test]
    fn a_baseline_of_other_tests_is_no_silent_success() {
        let before = comparison(&[100.0], &[500.0]);
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let differences = |systems: &str, level: &str, options: &str| {
            let levels: Vec<_> =
                words(systems).into_iter().map(|system| (system, level.to_owned())).collect();
            differences(&before, &levels, &words(options))
        };
        assert_eq!(differences("raft", "", ""), Ok(Vec::new()));
        // Earlier versions recorded no defaults.
        let recorded = "--on sim --workload register --nemesis partition,kill,pause,packets";
        assert_eq!(differences("raft", "", recorded), Ok(Vec::new()));
        assert_eq!(differences("raft etcd", "", "--rate 5").unwrap().len(), 2);
        let other = differences("raft", "atomic: linearizable", "--nemesis kill").unwrap();
        assert!(other[0].ends_with("not for atomic: linearizable"), "{other:?}");
        assert!(other[1].ends_with("packets instead of --on sim --nemesis kill"), "{other:?}");
        let later = Comparison { options: words("--unheard-of"), ..before.clone() };
        let unknown = super::differences(&later, &[("raft".to_owned(), String::new())], &[]).unwrap();
        assert!(unknown[0].ends_with("does not support all of them: --unheard-of"), "{unknown:?}");
        let refused = differences("./raft.toml", "", "").unwrap_err().to_string();
        assert!(refused.contains("it has values of raft, but not of ./raft.toml"), "{refused}");
    }
}
