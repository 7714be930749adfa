//! `tribunal shrink`: finds the smallest run that still shows an anomaly.
//!
//! The run is written down as a list of operations and faults. Parts of it are left out as long as the same checker
//! finds the same anomaly. In the simulator each attempt takes milliseconds, and other seeds are tried before a part of a
//! small run is called necessary, because every change affects the times of some messages. On real clusters the same
//! attempts are repeated instead. In a virtual machine an attempt is exact but takes seconds: the search begins with the
//! smallest parts that may suffice, and tries each with few seeds.

mod candidate;
mod found_anomaly;
mod minimize;

use crate::args::{ShrinkArgs, Target, TestArgs};
use crate::exit::Exit;
use crate::operations::Operations;
use crate::portable::{self, Portable};
use crate::progress;
use crate::recorded_run::RecordedRun;
use crate::replay::{read_recorded_history, without_generator};
use crate::report;
use crate::run_directory::RunDirectory;
use crate::signals;
use crate::target;
use crate::test::{Test, TestResult};
use candidate::Candidate;
use checkers::{Anomaly, Report, Verdict};
use cluster::HarnessError;
use found_anomaly::FoundAnomaly;
use history::{Fault, Time};
use minimize::minimize;
use nemesis::{Intent, Plan};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The default of `--time-budget`.
const TIME_BUDGET: Duration = Duration::from_secs(5 * 60);
/// The default of `--time-budget` for runs in virtual machines.
const TIME_BUDGET_IN_MACHINE: Duration = Duration::from_secs(15 * 60);
/// The number of seeds with which the whole run is tried, before it counts as not reproducible.
const FIRST_TRIES: u32 = 100;
/// The default of `--tries` for runs on real clusters.
const DEFAULT_TRIES: u32 = 3;
/// The number of seeds with which the first parts of a run in a virtual machine are tried.
const FIRST_TRIES_IN_MACHINE: u64 = 3;
/// Pauses between operations are shortened to this.
const SHORT_PAUSE: Duration = Duration::from_millis(5);
/// Pauses that remain when only the operations of the anomaly are kept.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// By default, a smaller run is simulated with this number divided by its number of operations as the number of seeds: small
/// runs take little time and depend more on the random delays.
const OPERATIONS_PER_CANDIDATE: usize = 1_500;
/// The largest number of operations and faults between which pauses are shortened.
const MAX_PAUSES: usize = 80;

/// Searches for the smallest run that still shows the anomaly of a recorded run, and prints it. Returns `Exit::Invalid`
/// for such a run, and `Exit::Unknown` if the anomaly did not occur again. `trusted` is `--trust`.
pub fn shrink(args: &ShrinkArgs, trusted: bool) -> Exit {
    report::start_logging();
    let search = RecordedRun::open(&args.run, trusted).and_then(|run| Ok((Search::new(args, &run)?, run)));
    match search {
        // The files of an unpacked run are needed until the end.
        Ok((search, _run)) => search.run(args).unwrap_or_else(|error| report::fail(&error, Exit::Harness)),
        Err(error) => report::fail(&error, Exit::Usage),
    }
}

/// An anomaly, as far as it must be the same in a smaller run.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TargetAnomaly {
    checker: String,
    name: String,
}

struct Search {
    wanted: TargetAnomaly,
    /// The smallest run so far.
    best: Candidate,
    /// The options that all runs share.
    base: TestArgs,
    /// The number of runs that may end without the anomaly before a candidate is given up; `None` to choose it by the
    /// candidate.
    tries: Option<u32>,
    limit: Instant,
    stop: Arc<AtomicBool>,
    directory: TempDir,
    /// The directory for runs on real clusters.
    store: PathBuf,
    /// The last run on a real cluster that showed the anomaly; another one might not.
    last_reproduction: Option<TestResult>,
    /// Why the last run did not take place, if it failed.
    last_error: Option<HarnessError>,
    runs: u32,
    /// The runs in virtual machines without the anomaly. They would be the same again.
    failed: Vec<Candidate>,
    /// Parts of the recorded run that may suffice in a virtual machine, the smallest first.
    recorded_parts: Vec<Candidate>,
}

impl Search {
    fn new(args: &ShrinkArgs, run: &RecordedRun) -> Result<Search, HarnessError> {
        let doing = || format!("shrink {}", args.run.display());
        let history = read_recorded_history(run)?;
        let spec = crate::analyze::CheckSpec::of(&run.test);
        let analysis = crate::analyze::analyze_history(
            &history,
            &spec,
            run.args.time_budget,
            crate::analyze::DEFAULT_MEMORY_LIMIT,
        )?;
        let Some((report, anomaly)) = first_anomaly(&analysis.reports) else {
            let why = format!("its verdict is {}, so there is no anomaly to keep", analysis.verdict);
            return Err(HarnessError::new(doing(), why));
        };
        let failed = |error| HarnessError::new(doing(), error);
        let (on, _) = target::resolve(run.args.on)?;
        let time_budget = if on == Target::Vm { TIME_BUDGET_IN_MACHINE } else { TIME_BUDGET };
        let whole = Candidate {
            seed: run.test.seed,
            nodes: run.test.nodes,
            clients: run.test.concurrency,
            time: crate::extension::recorded_time_limit(run.args.time_limit, &history),
            operations: Operations::of(&history, run.test.concurrency),
            faults: Candidate::faults_of(&history),
        };
        Ok(Search {
            recorded_parts: found_anomaly::parts_of(&whole, report, &anomaly.name, &history),
            wanted: TargetAnomaly { checker: report.checker.clone(), name: anomaly.name.clone() },
            best: whole,
            base: TestArgs { on, allow_missing: true, ..without_generator(run.args.clone()) },
            tries: args.tries,
            limit: checkers::Budget::new(args.time_budget.unwrap_or(time_budget), 0).deadline,
            stop: signals::stop_flag().map_err(failed)?,
            directory: TempDir::new().map_err(failed)?,
            store: args.store.clone(),
            last_reproduction: None,
            last_error: None,
            runs: 0,
            failed: Vec::new(),
        })
    }

    fn run(mut self, args: &ShrinkArgs) -> Result<Exit, HarnessError> {
        let (operations, faults) = self.best.size();
        let (begun, wanted) = (Instant::now(), self.wanted.name.clone());
        report::print(&format!("{wanted}: {operations} operations, {faults} faults\n"));
        let Some(first) = self.reproduce() else {
            progress::show("");
            report::warn(&self.why_not_reproduced());
            return Ok(match &self.last_error {
                Some(error) => report::fail(error, Exit::Harness),
                None => Exit::Unknown,
            });
        };
        self.leave_out(first);
        progress::show("");
        let (left, faults_left) = self.best.size();
        let done = match self.is_over() {
            true if self.is_interrupted() => " (interrupted)",
            true => " (stopped before the end)",
            false => "",
        };
        report::print(&format!(
            "left after {} runs in {:.0} s{done}: {left} operations, {faults_left} faults, {} nodes, {} clients, {:.2} s\n",
            self.runs,
            begun.elapsed().as_secs_f64(),
            self.best.nodes,
            self.best.clients,
            self.best.time.as_secs_f64()
        ));
        self.publish(args)
    }

    /// Returns the message for a search in which the anomaly did not occur again.
    fn why_not_reproduced(&self) -> String {
        if self.is_interrupted() {
            return "interrupted before the anomaly occurred again, so there is no smaller run".to_owned();
        }
        let may = if self.base.on == Target::Vm { "repeats it exactly" } else { "may still repeat it" };
        format!(
            "the operations and faults of this run did not lead to the anomaly again in {} runs; `tribunal replay` {may}",
            self.runs
        )
    }

    /// Repeats the anomaly with the operations and faults of the recorded run.
    fn reproduce(&mut self) -> Option<FoundAnomaly> {
        let (whole, tries) = (self.best.clone(), self.tries);
        if self.base.on == Target::Vm {
            return self.reproduce_in_machine(whole.seed);
        }
        self.tries = Some(FIRST_TRIES.max(tries.unwrap_or(0)));
        let first = self.accept(whole);
        self.tries = tries;
        first
    }

    /// Repeats the anomaly with one of the parts of the recorded run that may suffice. Each part is tried with one seed before
    /// any is tried with another.
    fn reproduce_in_machine(&mut self, seed: u64) -> Option<FoundAnomaly> {
        let parts = std::mem::take(&mut self.recorded_parts);
        let seeds = (0..FIRST_TRIES_IN_MACHINE).map(|number| seed.wrapping_add(number));
        let mut candidates =
            seeds.flat_map(|seed| parts.iter().map(move |part| Candidate { seed, ..part.clone() }));
        candidates.find_map(|candidate| self.accept(candidate))
    }

    /// Leaves out parts until none can be left out any more.
    fn leave_out(&mut self, first: FoundAnomaly) {
        if self.base.on != Target::Vm {
            self.leave_out_unrelated(first);
        }
        loop {
            let before = self.best.size();
            self.leave_out_faults();
            self.leave_out_operations();
            self.leave_out_nodes();
            let fewer = self.best.clone().with_fewest_clients();
            if fewer != self.best {
                self.accept(fewer);
            }
            let last = self.best.times().last().copied().unwrap_or(Time::ZERO);
            let time = Duration::from_millis(last.0 / 1_000_000 + 10);
            if time < self.best.time {
                self.accept(Candidate { time, ..self.best.clone() });
            }
            self.shorten_pauses();
            if self.best.size() == before || self.is_over() {
                return;
            }
        }
    }

    /// Leaves out what follows the anomaly, and operations on other objects: most of them have nothing to do with it.
    fn leave_out_unrelated(&mut self, first: FoundAnomaly) {
        if let Some(last) = first.last {
            let shorter = self.best.clone().truncate_after(last);
            self.accept(shorter);
        }
        let parts = first.parts.map(|operations| Candidate { operations, ..self.best.clone() });
        let mut candidates = parts.into_iter().flat_map(|part| [part.clone().compact(LONGEST_PAUSE), part]);
        candidates.find(|part| part.size() < self.best.size() && self.accept(part.clone()).is_some());
    }

    fn leave_out_faults(&mut self) {
        let faults = self.best.faults.clone();
        minimize(&faults, |rest| {
            let fewer = Candidate { faults: rest.to_vec(), ..self.best.clone() };
            self.accept(fewer).is_some()
        });
    }

    fn leave_out_operations(&mut self) {
        let calls = self.best.operations.finale.clone();
        minimize(&calls, |rest| {
            let mut fewer = self.best.clone();
            fewer.operations.finale = rest.to_vec();
            self.accept(fewer).is_some()
        });
        let calls = self.best.operations.main.clone();
        minimize(&calls, |rest| {
            let mut fewer = self.best.clone();
            fewer.operations.main = rest.to_vec();
            self.accept(fewer).is_some()
        });
    }

    /// Finds the smallest cluster. Nodes that join have the numbers after the first members, so these must all stay.
    fn leave_out_nodes(&mut self) {
        let changes_members =
            |step: &nemesis::PlanStep| matches!(step.intent, Intent::Fault(Fault::Members { .. }));
        if !self.best.faults.iter().any(changes_members) {
            let mut sizes = 1..self.best.nodes;
            sizes.find(|nodes| {
                let fewer = self.best.clone().with_nodes(*nodes);
                self.accept(fewer).is_some()
            });
        }
    }

    fn shorten_pauses(&mut self) {
        let mut place = 0;
        while self.best.times().len() <= MAX_PAUSES {
            let times = self.best.times();
            let Some(time) = times.get(place).copied() else { break };
            let before = place.checked_sub(1).map_or(Time::ZERO, |before| times[before]);
            let pause = time.since(before);
            if pause > SHORT_PAUSE {
                // All of it, or else half of it.
                let shorter = self.best.clone().move_earlier(time, pause.saturating_sub(SHORT_PAUSE));
                if self.accept(shorter).is_none() {
                    let shorter = self.best.clone().move_earlier(time, pause / 2);
                    self.accept(shorter);
                }
            }
            place += 1;
        }
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.limit || self.is_interrupted()
    }

    fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Makes a candidate the best one if its run shows the anomaly.
    fn accept(&mut self, candidate: Candidate) -> Option<FoundAnomaly> {
        let tries = self.tries.unwrap_or_else(|| match self.base.on {
            Target::Sim => (OPERATIONS_PER_CANDIDATE / (candidate.size().0 + 20)).max(1) as u32,
            Target::Vm => 1,
            _ => DEFAULT_TRIES,
        });
        for number in 0..tries {
            if self.is_over() {
                return None;
            }
            let seed = candidate.seed.wrapping_add(u64::from(number));
            let tried = Candidate { seed, ..candidate.clone() };
            if self.failed.contains(&tried) {
                continue;
            }
            self.runs += 1;
            let found =
                if self.base.on == Target::Sim { self.simulate(&tried) } else { self.try_out(&tried) };
            // A run that cannot take place, such as one of too few nodes, does not show the anomaly.
            let (found, error) = found.map_or_else(|error| (None, Some(error)), |found| (found, None));
            // A signal ends runs in virtual machines with an error.
            if !self.is_interrupted() {
                self.last_error = error;
            }
            if found.is_some() {
                self.best = tried;
                let (operations, faults) = self.best.size();
                progress::show(&format!("{operations} operations, {faults} faults after {} runs", self.runs));
                return found;
            }
            if self.base.on == Target::Vm {
                self.failed.push(tried);
            }
        }
        None
    }

    /// Simulates a candidate and deletes its files.
    fn simulate(&self, candidate: &Candidate) -> Result<Option<FoundAnomaly>, HarnessError> {
        let store = self.directory.path().join("store");
        let result = self.test(candidate, &store).and_then(|test| test.silent().unobserved().run());
        let found = result.map(|result| self.found(&result));
        let _ = fs::remove_dir_all(&store);
        found
    }

    /// Runs a candidate on a real cluster, and keeps the run if it shows the anomaly.
    fn try_out(&mut self, candidate: &Candidate) -> Result<Option<FoundAnomaly>, HarnessError> {
        let ((operations, faults), runs) = (candidate.size(), self.runs);
        progress::show(&format!("run {runs}: trying {operations} operations, {faults} faults"));
        // Most of these runs are deleted, so `latest` must not point to them.
        let result = self.test(candidate, &self.store)?.silent().unlinked().run()?;
        let found = self.found(&result);
        let superseded = if found.is_some() { self.last_reproduction.replace(result) } else { Some(result) };
        if let Some(TestResult { run_directory, .. }) = superseded {
            let _ = fs::remove_dir_all(&run_directory.path);
        }
        Ok(found)
    }

    /// Prepares the run of a candidate.
    fn test(&self, candidate: &Candidate, store: &Path) -> Result<Test, HarnessError> {
        let (plan, operations) =
            (self.directory.path().join("plan.json"), self.directory.path().join("operations.json"));
        let write = |path: &Path, text: serde_json::Result<Vec<u8>>| {
            let written = text.map_err(std::io::Error::other).and_then(|text| fs::write(path, text));
            written.map_err(|error| HarnessError::new(format!("write {}", path.display()), error))
        };
        write(&plan, serde_json::to_vec(&Plan(candidate.faults.clone())))?;
        write(&operations, serde_json::to_vec(&candidate.operations))?;
        let args = TestArgs {
            seed: Some(candidate.seed),
            nodes: Some(candidate.nodes),
            concurrency: Some(candidate.clients.to_string()),
            time_limit: candidate.time,
            plan: Some(plan),
            operations: Some(operations),
            store: store.to_owned(),
            ..self.base.clone()
        };
        Test::new(args, None)
    }

    /// Finds the wanted anomaly in a result.
    fn found(&self, result: &TestResult) -> Option<FoundAnomaly> {
        let of_checker =
            result.analysis.reports.iter().filter(|report| report.checker == self.wanted.checker);
        let mut anomalies = of_checker.flat_map(|report| &report.anomalies);
        let anomaly = anomalies.find(|anomaly| anomaly.name == self.wanted.name)?;
        Some(FoundAnomaly::new(anomaly, &result.history, result.file.concurrency))
    }

    /// Prints the smallest run and packs it into one file. A simulated one is repeated for that, with all observations.
    fn publish(mut self, args: &ShrinkArgs) -> Result<Exit, HarnessError> {
        let result = match self.last_reproduction.take() {
            Some(result) => {
                if let Err(error) = result.run_directory.link_latest() {
                    report::warn(&error.to_string());
                }
                result
            }
            // A signal ended the search, not this run.
            None => self.test(&self.best, &args.store)?.uninterruptible().run()?,
        };
        let run_directory = result.run_directory.clone();
        let exit = result.publish(false)?;
        Ok(match self.pack(&run_directory) {
            Ok(()) => exit,
            Err(error) => exit.combine(report::fail(&error, Exit::Harness)),
        })
    }

    /// Writes a run into one file, or prints why that would be of no use.
    fn pack(&self, run: &RunDirectory) -> Result<(), HarnessError> {
        if let Some(why) = portable::obstacle(&self.base) {
            report::warn(&format!(
                "no {} was written: {why}; share the run directory instead",
                portable::FILE
            ));
            return Ok(());
        }
        let packed = Portable::of(run, &self.base)?;
        run.write_json(portable::FILE, &packed)?;
        report::print(&format!(
            "portable:   {} (tribunal replay FILE)\n",
            run.path.join(portable::FILE).display()
        ));
        let own = packed.files_of_user().join(", ");
        if !own.is_empty() {
            report::print(&format!(
                "            (contains {own}; other programs of the system must be installed)\n"
            ));
        }
        Ok(())
    }
}

/// Returns the first anomaly that a client observed, or else any other.
fn first_anomaly(reports: &[Report]) -> Option<(&Report, &Anomaly)> {
    let invalid = reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    invalid.flat_map(|report| report.anomalies.first().map(|anomaly| (report, anomaly))).next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Args, Command};
    use clap::Parser;

    /// Prepares the search for the smallest run with a stale read that was recorded in the simulator.
    fn search(store: &Path) -> (ShrinkArgs, Search) {
        let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/version-0.1/invalid");
        let words = ["tribunal", "shrink", recorded.to_str().unwrap(), "--store", store.to_str().unwrap()];
        let Command::Shrink(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
        let run = RecordedRun::open(&args.run, false).unwrap();
        let search = Search::new(&args, &run).unwrap();
        (args, search)
    }

    #[test]
    fn an_interrupted_search_does_not_say_that_the_anomaly_is_gone() {
        let store = tempfile::tempdir().unwrap();
        let (args, mut search) = search(store.path());
        assert!(search.why_not_reproduced().contains("did not lead to the anomaly again in 0 runs"));
        search.stop = Arc::new(AtomicBool::new(true));
        assert!(search.why_not_reproduced().starts_with("interrupted before"));
        assert_eq!(search.run(&args).unwrap(), Exit::Unknown);
    }

    #[test]
    fn the_smallest_run_is_printed_and_packed_even_if_no_link_can_point_to_it() {
        let store = tempfile::tempdir().unwrap();
        fs::create_dir(store.path().join("latest")).unwrap();
        let (args, search) = search(store.path());
        search.publish(&args).unwrap();
        let runs = crate::runs::all(store.path()).unwrap();
        assert!(runs[0].run_directory.path.join("bug.tribunal").is_file());
    }
}
