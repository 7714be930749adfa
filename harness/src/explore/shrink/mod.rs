//! Finds the smallest run that still shows an anomaly.
//!
//! The run is written down as a list of operations and faults. Parts of it are left out as long as the same checker
//! finds the same anomaly. In the simulator each attempt takes milliseconds, and other seeds are tried before a part of a
//! small run is called necessary, because every change affects the times of some messages. On real clusters the same
//! attempts are repeated instead. In a virtual machine an attempt is exact but takes seconds: the search begins with the
//! smallest parts that may suffice, and tries each with few seeds.

mod candidate;
mod found_anomaly;
mod minimize;
mod strikes;
mod windows;

use crate::backends::{Cost, Properties};
use crate::check::analyze::Analysis;
use crate::check::rules;
use crate::check::signs::{self, Signs};
use crate::recorded::run::RecordedRun;
use crate::report::count::counted;
use crate::run::{Executor, Reporter, RunResult, Silent, Test, extension};
use crate::spec::{Faults, Input, Operations, TestSpec, faults};
use crate::store::portable::{self, Portable};
use crate::store::run_directory::TestFile;
use candidate::Candidate;
use checkers::{Anomaly, Report, Verdict};
use cluster::HarnessError;
use found_anomaly::FoundAnomaly;
use history::{History, Time};
use minimize::minimize;
use nemesis::internal::{Need, Step};
use rayon::prelude::*;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The default of `--time-budget`.
const TIME_BUDGET: Duration = Duration::from_secs(5 * 60);
/// The default of `--time-budget` for costly runs, such as those in virtual machines.
const COSTLY_TIME_BUDGET: Duration = Duration::from_secs(15 * 60);
/// The number of seeds with which the whole run is tried, before it counts as not reproducible.
const FIRST_TRIES: u32 = 100;
/// The default of `--tries` for runs on real clusters.
const DEFAULT_TRIES: u32 = 3;
/// The number of seeds with which the parts of the recorded run are tried.
const FIRST_TRIES_OF_PARTS: u64 = 3;
/// Pauses between operations are shortened to this.
const SHORT_PAUSE: Duration = Duration::from_millis(5);
/// Pauses that remain when only the operations of the anomaly are kept.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// By default, a smaller run is simulated with this number divided by its number of operations as the number of seeds: small
/// runs take little time and depend more on the random delays.
const OPERATIONS_PER_CANDIDATE: usize = 1_500;
/// The same for nodes that are programs, whose runs take tenths of seconds.
const OPERATIONS_PER_CANDIDATE_OF_PROGRAMS: usize = 100;
/// The largest number of operations and faults between which pauses are shortened.
const MAX_PAUSES: usize = 80;

impl RunResult {
    /// Searches for the smallest run with the first anomaly of this one, for at most five minutes, or 15 in a virtual machine.
    /// The result has a directory of its own.
    ///
    /// # Errors
    /// If this run has no anomaly, or it did not occur again.
    pub fn shrink(&self) -> Result<RunResult, HarnessError> {
        let failed = |why| HarnessError::new(format!("shrink {}", self.run_directory.path.display()), why);
        let search =
            Search::new(self.test.clone(), &self.file, &self.history, &self.analysis, Limits::default());
        let mut search = search.map_err(failed)?;
        if !search.minimize(|_| {}) {
            return Err(search.last_error.take().unwrap_or_else(|| failed(search.why_not_reproduced())));
        }
        let mut result = search.finish(&mut Silent)?;
        result.write()?;
        if !result.file.reproduce.is_empty() && portable::obstacle(&result.test.spec.on).is_none() {
            Portable::write(&result.run_directory, &result.test.spec.system)?;
        }
        Ok(result)
    }
}

/// When a search gives up.
#[derive(Debug, Default)]
pub struct Limits {
    /// Its time; `None` to choose it by the target.
    pub time: Option<Duration>,
    /// The number of runs of a candidate; `None` to choose it by the target and the candidate.
    pub tries: Option<u32>,
    /// Ends it.
    pub stop: Arc<AtomicBool>,
    /// The symptom whose anomaly it keeps, if not the first.
    pub symptom: Option<String>,
}

/// An anomaly, as far as it must be the same in a smaller run.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TargetAnomaly {
    checker: String,
    name: String,
    /// Its symptom, if that must stay too. One check can find several bugs.
    symptom: Option<String>,
}

/// The search for the smallest run with an anomaly.
pub struct Search {
    wanted: TargetAnomaly,
    /// The symptoms of the recorded run.
    symptoms: Vec<String>,
    /// The smallest run so far.
    pub best: Candidate,
    /// What all runs share.
    base: Test,
    target: Properties,
    /// Whether the definition fixes the number of nodes.
    has_roles: bool,
    /// Whether the nodes are programs that speak Maelstrom's protocol.
    runs_programs: bool,
    /// Whether a check of the definition has found the anomaly.
    is_rule: bool,
    /// Whether it matters most which kinds of faults are needed.
    seeks_kinds: bool,
    /// The number of runs that may end without the anomaly before a candidate is given up; `None` to choose it by the
    /// candidate.
    tries: Option<u32>,
    limit: Instant,
    pub stop: Arc<AtomicBool>,
    /// Shows the progress.
    status: fn(&str),
    /// The last run on a real cluster that showed the anomaly; another one might not.
    last_reproduction: Option<RunResult>,
    /// Why the last run did not take place, if it failed.
    pub last_error: Option<HarnessError>,
    pub runs: u32,
    /// The exact runs with files that ended without the anomaly. They would be the same again.
    failed: Vec<Candidate>,
    /// Parts of the recorded run that may suffice in a virtual machine or for a rule, the smallest first.
    recorded_parts: Vec<Candidate>,
    /// The recorded test with its strikes that have hit, if it has some of `--strike`.
    struck: Option<(Test, Vec<String>)>,
}

impl Search {
    /// Prepares the search that begins with a run of `test`, which has this configuration, history and analysis.
    ///
    /// # Errors
    /// If the run has no anomaly.
    pub fn new(
        test: Test,
        file: &TestFile,
        history: &History,
        analysis: &Analysis,
        limits: Limits,
    ) -> Result<Search, String> {
        let (report, anomaly) = first_anomaly(&analysis.reports, limits.symptom.as_ref())
            .ok_or_else(|| format!("its verdict is {}, so there is no anomaly to keep", analysis.verdict))?;
        let target = test.spec.on.properties();
        let time_budget = if target.cost == Cost::High { COSTLY_TIME_BUDGET } else { TIME_BUDGET };

        let (time_limit, hits) =
            (test.spec.time_limit, faults::strikes::of_hits(history).map(|(_, strike, _)| strike));
        let hits = Vec::from_iter(hits.filter(|hit| test.spec.strikes.contains(hit)));
        let struck = (!hits.is_empty()).then(|| (test.clone(), hits));
        let without_parts = |spec: &mut TestSpec| {
            *spec = TestSpec {
                allow_missing: true,
                strikes: Vec::new(),
                ..spec.clone().following(Operations::default(), Faults::Default)
            }
        };

        let only_check = file.application.checks.iter().find(|name| **name == report.checker).cloned();

        // The last line of a node that exits may be any.
        let is_its =
            |it: &String| !signs::is_exit(it) && signs::symptoms(&report.checker, anomaly).contains(it);
        let symptom = limits.symptom.clone().filter(is_its);

        let test = test.checking_only(only_check);
        let runs_programs = file.workload.starts_with(workloads::maelstrom::PREFIX);
        let mut search = Search {
            recorded_parts: Vec::new(),
            struck,
            symptoms: Signs::of(&analysis.reports, history).symptoms.into_keys().collect(),
            wanted: TargetAnomaly { checker: report.checker.clone(), name: anomaly.name.clone(), symptom },
            best: Candidate::default(),
            is_rule: file.application.checks.contains(&report.checker),
            seeks_kinds: limits.symptom.is_some(),
            has_roles: !file.application.nodes.is_empty() && !runs_programs,
            runs_programs,
            base: test.with(without_parts),
            target,
            tries: limits.tries,
            limit: checkers::Budget::new(limits.time.unwrap_or(time_budget), 0).deadline,
            stop: limits.stop,
            status: |_| {},
            last_reproduction: None,
            last_error: None,
            runs: 0,
            failed: Vec::new(),
        };
        search.begin_with(file, time_limit, history, &analysis.reports);
        Ok(search)
    }

    /// Makes a run with the anomaly the best one, and lists its parts that may suffice.
    fn begin_with(&mut self, file: &TestFile, time_limit: Duration, history: &History, reports: &[Report]) {
        let whole = Candidate {
            seed: file.seed,
            nodes: file.nodes,
            clients: file.concurrency,
            time: extension::recorded_time_limit(time_limit, history),
            operations: Operations::of(history, file.concurrency),
            faults: faults::recorded_steps(history),
            strikes: faults::strikes::recorded(history),
        };
        let end = || self.wanted.find(reports, history, whole.clients)?.last;
        self.recorded_parts = match reports.iter().find(|it| it.checker == self.wanted.checker) {
            Some(report) if whole.strikes.is_empty() && self.is_rule => {
                windows::around(&whole, report, history)
            }
            Some(report) if whole.strikes.is_empty() => {
                found_anomaly::parts_of(&whole, report, &self.wanted.name, history)
            }
            _ => strikes::around_last(&whole, history, end()),
        };
        self.best = whole;
    }

    /// Prepares the search that begins with the run that was opened at `path`. Smaller runs go into `store`.
    ///
    /// # Errors
    /// If the run cannot be read, has no anomaly, or its target is not available.
    pub fn of_recorded(
        run: &RecordedRun,
        path: &Path,
        store: PathBuf,
        limits: Limits,
    ) -> Result<Search, HarnessError> {
        let (history, spec) = (run.history()?, run.spec.clone());
        let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, spec.time_budget)?;

        let (on, _) = spec.on.clone().resolve()?;
        let test = Test::from(TestSpec { on, store, ..spec });
        Search::new(test, &run.test, &history, &analysis, limits)
            .map_err(|why| HarnessError::new(format!("shrink {}", path.display()), why))
    }

    /// Returns the name of the anomaly.
    pub fn anomaly(&self) -> &str {
        &self.wanted.name
    }

    /// Searches, and passes the progress to `status`. Returns whether the anomaly has occurred again.
    pub fn minimize(&mut self, status: fn(&str)) -> bool {
        self.status = status;
        if let Some((test, hits)) = self.struck.take() {
            self.bisect_strikes(&test, &hits);
        }
        let Some(first) = self.reproduce() else { return self.last_reproduction.is_some() };

        // Most parts can be left out at the first attempt. Other seeds are worth their time only when little is left.
        let tries = self.tries;
        let begins_quickly = self.runs_programs && self.target.cost == Cost::Low;
        self.tries = if begins_quickly { Some(1) } else { tries };
        if !self.is_costly() {
            self.leave_out_unrelated(first);
        }
        if self.seeks_kinds {
            self.leave_out_kinds();
        }
        self.leave_out();

        self.tries = tries;
        if begins_quickly {
            self.leave_out();
        }
        true
    }

    /// Repeats the smallest run on a real cluster, where one run with the anomaly may have been luck. Returns how many of how many
    /// runs showed it; `None` for targets that repeat exactly.
    pub fn confirm(&mut self) -> Option<(usize, u32)> {
        if self.target.replays_exactly || self.is_interrupted() {
            return None;
        }
        self.limit += TIME_BUDGET;
        let shown = (0..DEFAULT_TRIES).filter_map(|_| self.try_out(self.best.clone())).count();
        (!self.is_over()).then_some((shown, DEFAULT_TRIES))
    }

    /// Returns the message for a search in which the anomaly did not occur again.
    pub fn why_not_reproduced(&self) -> String {
        if self.is_interrupted() {
            return "interrupted before the anomaly occurred again, so there is no smaller run".to_owned();
        }

        // Only an enclosure records the programs of its run, too.
        let may = if self.target.is_enclosed { "repeats it exactly" } else { "may still repeat it" };
        let late = if self.is_over() { ", after which --time-budget was used up" } else { "" };
        format!(
            "the operations and faults of this run did not lead to the anomaly again in {}{late}; `tribunal replay` {may}",
            counted(self.runs, "run", "runs")
        )
    }

    /// Repeats the anomaly with the operations and faults of the recorded run.
    fn reproduce(&mut self) -> Option<FoundAnomaly> {
        let (whole, tries) = (self.best.clone(), self.tries);

        if self.is_costly() || self.is_rule || self.runs_programs {
            self.tries = if self.is_costly() { tries } else { Some(1) };
            let first = self.reproduce_in_parts(whole.seed);
            self.tries = tries;

            // A costly run cannot afford the many seeds below.
            if first.is_some() || self.is_costly() {
                return first;
            }
        }

        self.tries = Some(FIRST_TRIES.max(tries.unwrap_or(0)));
        let first = self.accept(whole);
        self.tries = tries;
        first
    }

    /// Returns whether a run takes so long that every one counts.
    fn is_costly(&self) -> bool {
        matches!(self.target.cost, Cost::Moderate | Cost::High)
    }

    /// Repeats the anomaly with one of the parts of the recorded run that may suffice. Each part is tried with one seed before
    /// any is tried with another.
    fn reproduce_in_parts(&mut self, seed: u64) -> Option<FoundAnomaly> {
        let parts = std::mem::take(&mut self.recorded_parts);
        let seeds = (0..FIRST_TRIES_OF_PARTS).map(|number| seed.wrapping_add(number));
        let mut candidates =
            seeds.flat_map(|seed| parts.iter().map(move |part| Candidate { seed, ..part.clone() }));
        candidates.find_map(|candidate| self.accept(candidate))
    }

    /// Leaves out parts until none can be left out any more.
    fn leave_out(&mut self) {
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

    /// Leaves out all faults of a group at once, so that a search which runs out of time has only needed ones.
    fn leave_out_kinds(&mut self) {
        let group = |step: &Step| signs::group_of(step.action.kind().name()).to_owned();
        for left_out in std::collections::BTreeSet::from_iter(self.best.faults.iter().map(group)) {
            let mut fewer = self.best.clone();
            fewer.faults.retain(|step| group(step) != left_out);
            self.accept(fewer);
        }
    }

    fn leave_out_faults(&mut self) {
        let strikes = self.best.strikes.clone();
        minimize(&strikes, |rest| {
            self.accept(Candidate { strikes: rest.to_vec(), ..self.best.clone() }).is_some()
        });

        let faults = self.best.faults.clone();
        minimize(&faults, |rest| {
            let fewer = Candidate { faults: rest.to_vec(), ..self.best.clone() };
            self.accept(fewer).is_some()
        });
    }

    fn leave_out_operations(&mut self) {
        // A queue needs a final call for each value that is left in it, so trying these first could use up the time.
        if self.is_costly() {
            self.leave_out_main_calls();
            self.leave_out_final_calls();
        } else {
            self.leave_out_final_calls();
            self.leave_out_main_calls();
        }
    }

    fn leave_out_final_calls(&mut self) {
        let calls = self.best.operations.finale.clone();
        minimize(&calls, |rest| {
            let mut fewer = self.best.clone();
            fewer.operations.finale = rest.to_vec();
            self.accept(fewer).is_some()
        });
    }

    fn leave_out_main_calls(&mut self) {
        let calls = self.best.operations.main.clone();
        minimize(&calls, |rest| {
            let mut fewer = self.best.clone();
            fewer.operations.main = rest.to_vec();
            self.accept(fewer).is_some()
        });
    }

    /// Finds the smallest cluster. Nodes that join have the numbers after the first members, so these must all stay.
    fn leave_out_nodes(&mut self) {
        if !self.has_roles && !self.best.needs(Need::Spares) {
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

    /// Returns whether the search must end.
    pub fn is_over(&self) -> bool {
        Instant::now() >= self.limit || self.is_interrupted()
    }

    /// Returns whether it was stopped from outside.
    pub fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Makes a candidate the best one if its run shows the anomaly.
    fn accept(&mut self, candidate: Candidate) -> Option<FoundAnomaly> {
        let operations =
            if self.runs_programs { OPERATIONS_PER_CANDIDATE_OF_PROGRAMS } else { OPERATIONS_PER_CANDIDATE };
        let tries = self.tries.unwrap_or_else(|| match self.target.cost {
            Cost::Low => (operations / (candidate.size().0 + 20)).max(1) as u32,
            Cost::RealTime => DEFAULT_TRIES,
            Cost::Moderate | Cost::High => 1,
        });

        let mut seeds = (0..tries).map(|number| candidate.seed.wrapping_add(u64::from(number)));
        let (seed, found) = match self.target.runs_without_files {
            true => self.simulate(&candidate, &seeds.collect::<Vec<_>>())?,
            false => {
                seeds.find_map(|seed| Some((seed, self.try_out(Candidate { seed, ..candidate.clone() })?)))?
            }
        };

        self.best = Candidate { seed, ..candidate };
        (self.status)(&format!(
            "{} after {}",
            size_text(self.best.size()),
            counted(self.runs, "run", "runs")
        ));
        Some(found)
    }

    /// Simulates a candidate with these seeds, on all processors. Returns the first seed that shows the anomaly.
    fn simulate(&mut self, candidate: &Candidate, seeds: &[u64]) -> Option<(u64, FoundAnomaly)> {
        if self.is_over() {
            return None;
        }
        let (test, wanted, stop) = (self.test(candidate), &self.wanted, &*self.stop);
        let attempt = |(number, seed): (usize, &u64)| {
            let run = (Instant::now() < self.limit).then(|| test.clone().seed(*seed).simulate(stop))?;
            let found = run.map(|run| wanted.find(&run.reports, &run.history, candidate.clients));
            Some((number, found.transpose()?))
        };
        // A run that cannot take place, such as one of too few nodes, fails with every seed.
        let first = seeds.par_iter().enumerate().find_map_first(attempt);
        self.runs += first.as_ref().map_or(seeds.len(), |(number, _)| number + 1) as u32;
        self.last_error = first.as_ref().and_then(|(_, found)| found.as_ref().err().cloned());
        first.and_then(|(number, found)| Some((seeds[number], found.ok()?)))
    }

    /// Runs a candidate on a real cluster, and keeps the run if it shows the anomaly.
    fn try_out(&mut self, candidate: Candidate) -> Option<FoundAnomaly> {
        if self.is_over() || self.failed.contains(&candidate) {
            return None;
        }
        self.runs += 1;
        (self.status)(&format!("run {}: trying {}", self.runs, size_text(candidate.size())));

        let result = Executor::new(&self.stop).execute(self.test(&candidate));
        // A signal ends runs in virtual machines with an error.
        if !self.is_interrupted() {
            self.last_error = result.as_ref().err().cloned();
        }

        let result = result.ok();
        let found = result
            .as_ref()
            .and_then(|run| self.wanted.find(&run.analysis.reports, &run.history, candidate.clients));
        let superseded =
            if found.is_some() { std::mem::replace(&mut self.last_reproduction, result) } else { result };
        if let Some(RunResult { run_directory, .. }) = superseded {
            let _ = fs::remove_dir_all(&run_directory.path);
        }

        if found.is_none() && self.target.replays_exactly {
            self.failed.push(candidate);
        }
        found
    }

    /// Returns the test of a candidate.
    fn test(&self, candidate: &Candidate) -> Test {
        self.base.clone().seed(candidate.seed).nodes(candidate.nodes).time_limit(candidate.time).with(
            |spec| {
                spec.concurrency = Some(candidate.clients.to_string());
                spec.faults = Faults::of_steps(candidate.faults.clone());
                spec.strikes = candidate.strikes.iter().map(ToString::to_string).collect();
                spec.operations = Some(Input::Value(candidate.operations.clone()));
            },
        )
    }

    /// Returns the smallest run, whose results are not yet written. A simulated one is repeated for that, with all observations.
    ///
    /// # Errors
    /// If it cannot be repeated.
    pub fn finish(mut self, reporter: &mut dyn Reporter) -> Result<RunResult, HarnessError> {
        let Some(result) = self.last_reproduction.take() else {
            // A signal ended the search, not this run.
            return self.test(&self.best).prepare()?.run(reporter, &AtomicBool::new(false));
        };

        // A message may change with the size of a run, so only the user can tell whether the bug has changed too.
        let own = result.analysis.reports.iter().filter(|it| it.checker == self.wanted.checker);
        let left = Vec::from_iter(
            own.flat_map(|it| &it.anomalies).flat_map(|it| signs::symptoms(&self.wanted.checker, it)),
        );
        if let Some(new) = left.first().filter(|_| !left.iter().any(|it| self.symptoms.contains(it))) {
            reporter.warning(&format!(
                "the smallest run may show another bug; the recorded one did not have {new:?}"
            ));
        }

        if let Err(error) = result.run_directory.link_latest() {
            reporter.warning(&error.to_string());
        }
        Ok(result)
    }
}

impl TargetAnomaly {
    /// Finds the anomaly in the reports on a history with this number of clients.
    fn find(&self, reports: &[Report], history: &History, clients: u32) -> Option<FoundAnomaly> {
        let of_checker = reports.iter().filter(|report| report.checker == self.checker);
        let has_symptom =
            |anomaly| self.symptom.iter().all(|it| signs::symptoms(&self.checker, anomaly).contains(it));
        let anomaly = of_checker
            .flat_map(|report| &report.anomalies)
            .find(|anomaly| anomaly.name == self.name && has_symptom(anomaly))?;
        Some(FoundAnomaly::new(anomaly, history, clients))
    }
}

/// Returns the size of a run as text, such as `3 operations, 1 fault`.
pub fn size_text((operations, faults): (usize, usize)) -> String {
    format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"))
}

/// Returns the first anomaly with this symptom, or else the first that a client observed, or else any other.
fn first_anomaly<'r>(reports: &'r [Report], symptom: Option<&String>) -> Option<(&'r Report, &'r Anomaly)> {
    let invalid = reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let mut all = invalid.flat_map(|report| report.anomalies.iter().map(move |anomaly| (report, anomaly)));
    let wanted = symptom.and_then(|symptom| {
        all.clone().find(|(report, it)| signs::symptoms(&report.checker, it).contains(symptom))
    });
    wanted.or_else(|| all.next())
}
