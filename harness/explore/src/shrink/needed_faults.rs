//! Finds the faults of a run without which its anomaly disappears.
//!
//! This runs automatically after a cheap run has failed, so that its page can name the faults that matter. A
//! shrinker first leaves out faults while any occurrence of the anomaly remains. If the remaining faults
//! cannot cause the recorded occurrence (see `occurrence.rs`), the search begins again and accepts only that
//! occurrence. Finally the remaining faults are mapped back to their times in the recorded history.
//!
//! Runs of servers take too long for that. `tribunal shrink` leaves out their faults anyway, and so it stores
//! the needed ones with the recorded run and with the smallest.

use super::candidate::{Candidate, READABLE_FAULTS};
use super::occurrence::Occurrence;
use super::trials::Effort;
use super::{Limits, Shrinker, passes};
use cluster::HarnessError;
use history::{Event, History, Phase, Time};
use nemesis::{Action, Step, Strike};
use runner::backends::Cost;
use runner::check::analyze::Analysis;
use runner::check::rules;
use runner::recorded::run::RecordedRun;
use runner::report::results;
use runner::run::{RunResult, Test};
use runner::spec::faults::strikes;
use runner::store::needed_faults::{self, NeededFaults};
use runner::store::run_directory::TestFile;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The work that the search may do. It is small, because the user waits for the verdict meanwhile.
const WORK: Duration = Duration::from_secs(10);

/// A run with an anomaly.
struct Failed<'r> {
    test: Test,
    file: &'r TestFile,
    history: &'r History,
    analysis: &'r Analysis,
}

/// A run of servers from which no fault can be left out, and whose faults have their recorded times.
pub(super) struct FewestFaults {
    candidate: Candidate,
    occurrence: Occurrence,
    /// The number of runs that have led to it.
    runs: u32,
}

impl Shrinker {
    /// Notes the best run after a pass has left out its faults, unless other passes have changed them.
    pub(super) fn note_fewest_faults(&mut self) {
        let best = &self.best;
        let is_unchanged = self.fewest_faults.as_ref().is_none_or(|FewestFaults { candidate, .. }| {
            best.nodes == candidate.nodes
                && best.faults.iter().all(|step| candidate.faults.contains(step))
                && best.strikes.iter().all(|strike| candidate.strikes.contains(strike))
        });
        if self.is_costly()
            && is_unchanged
            && self.replaced_strikes == 0
            && let Some(run) = &self.trials.last_reproduction
            && let Some(anomaly) = self.trials.wanted.among(&run.analysis.reports).next()
        {
            let occurrence = Occurrence::of(anomaly, &run.history, &run.test, false);
            self.fewest_faults =
                Some(FewestFaults { candidate: best.clone(), occurrence, runs: self.trials.runs });
        }
    }

    /// Stores the needed faults with the `recorded` run, which has this history, and writes its page again.
    /// Returns the directory of the run; `None` if the faults are unknown, or it is not the user's own.
    ///
    /// # Errors
    /// If the run cannot be read or written.
    pub fn store_needed_faults(
        &self,
        recorded: &RecordedRun,
        history: &History,
    ) -> Result<Option<PathBuf>, HarnessError> {
        let Some(FewestFaults { candidate, occurrence, runs }) = &self.fewest_faults else { return Ok(None) };
        // Many faults remain only because each of them shifts the timing.
        if candidate.fault_count() > READABLE_FAULTS || recorded.is_moved || !recorded.is_own() {
            return Ok(None);
        }
        let file = &recorded.test;
        let directory = &recorded.run_directory;
        let analysis = &rules::analyze_run(directory, file, history, recorded.spec.time_budget)?;
        let failed = Failed { test: Test::from(recorded.spec.clone()), file, history, analysis };
        let (Some(anomaly), Some(needed)) = (analysis.first_anomaly(), failed.remaining(candidate, *runs))
        else {
            return Ok(None);
        };
        if analysis.faults.is_empty() {
            return Ok(None);
        }

        let original = Occurrence::of(anomaly, history, &failed.test, false);
        let elsewhere = !original.is_repeated(candidate, occurrence.time, || occurrence.nodes.clone());
        results::revise(directory, || {
            directory.write_json(needed_faults::FILE, &NeededFaults { elsewhere, ..needed })?;
            results::write(directory, file, analysis, history)
        })?;
        Ok(directory.path.canonicalize().ok())
    }
}

fn is_wanted(test: &Test) -> bool {
    test.spec.on.properties().cost == Cost::Low && std::env::var_os(super::NEARBY_FAULTS).is_none()
}

/// Like [`find`], and writes the page of the run again.
pub fn find_for_recorded(run: &RecordedRun, stop: Arc<AtomicBool>) -> Result<(), HarnessError> {
    let test = Test::from(run.spec.clone());
    let file = &run.test;
    let directory = &run.run_directory;
    if !is_wanted(&test) {
        return Ok(());
    }
    let history = &run.history()?;
    let analysis = &rules::analyze_run(directory, file, history, run.spec.time_budget)?;

    let Some(needed) = Failed { test, file, history, analysis }.needed_faults(stop, |_| {}) else {
        return Ok(());
    };
    directory.write_json(needed_faults::FILE, &needed)?;
    results::write(directory, file, analysis, history)
}

/// Leaves out faults of a run that is cheap to repeat, and stores the ones that its first anomaly needs.
/// Stores nothing if that is too much work; the page then shows the nearby faults.
pub fn find(run: &RunResult, stop: Arc<AtomicBool>, status: fn(&str)) {
    let RunResult { test, file, history, analysis, .. } = run;
    let failed = Failed { test: test.clone(), file, history, analysis };
    if is_wanted(test)
        && let Some(needed) = failed.needed_faults(stop, status)
    {
        // The results of the run are written next, and report a full disk.
        let _unwritten = run.run_directory.write_json(needed_faults::FILE, &needed);
    }
    status("");
}

/// Stores that a run of servers or of a scenario needs all its faults, because so many `runs` could leave
/// none out.
pub fn store_all(run: &RunResult, runs: u32) {
    let Some(checkers::Anomaly { name, events, .. }) = run.analysis.first_anomaly().cloned() else {
        return;
    };
    let is_of_servers = matches!(run.test.spec.on.properties().cost, Cost::Moderate | Cost::High);
    let faults = Candidate::recorded(&run.test.spec, &run.file, &run.history).fault_count();
    if run.test.spec.scenario.is_some() || is_of_servers && (1..=READABLE_FAULTS).contains(&faults) {
        let requested = run.analysis.faults.iter().map(|attempt| attempt.at).collect();
        let needed =
            NeededFaults { anomaly: name, events, requested, runs, elsewhere: false, is_shrunk: true };
        // The results of the run are written next, and report a full disk.
        let _unwritten = run.run_directory.write_json(needed_faults::FILE, &needed);
    }
}

impl Failed<'_> {
    fn needed_faults(&self, stop: Arc<AtomicBool>, status: fn(&str)) -> Option<NeededFaults> {
        let limits = Limits { usual: Some(WORK), stop, ..Limits::default() };
        if self.analysis.faults.is_empty() {
            return None;
        }
        let mut shrinker =
            Shrinker::new(self.test.clone(), self.file, self.history, self.analysis, limits).ok()?;

        shrinker.trials.status = status;
        status("looking for the faults that the anomaly needs");
        let whole = shrinker.best.clone();
        let parts = shrinker.recorded_parts.clone();
        if !whole.strikes.is_empty() || !shrinker.reproduce() {
            return None;
        }
        shrinker.apply(passes::ONLY_FAULTS);

        if shrinker.trials.is_over() {
            return None;
        }

        // Any occurrence is much quicker to repeat than the recorded one, and mostly has the same faults.
        let anomaly = self.analysis.first_anomaly()?;
        let is_traced = !shrinker.trials.runs_programs;
        shrinker.trials.occurrence = Some(Occurrence::of(anomaly, self.history, &self.test, is_traced));
        if !shrinker.accept(shrinker.best.clone(), Effort::Stubborn) {
            let other = self.remaining(&shrinker.best, shrinker.trials.runs);
            shrinker.best = whole;
            shrinker.recorded_parts = parts;
            let is_repeated = shrinker.reproduce();
            if is_repeated {
                shrinker.apply(passes::ONLY_FAULTS);
            }
            if !is_repeated || shrinker.trials.is_over() {
                return Some(NeededFaults { elsewhere: true, ..other? });
            }
        }
        shrinker.apply(passes::LAST_FAULTS);
        self.remaining(&shrinker.best, shrinker.trials.runs)
    }

    /// Returns the faults of this run that a candidate still has after so many runs.
    fn remaining(&self, candidate: &Candidate, runs: u32) -> Option<NeededFaults> {
        let begin = self.history.began(Phase::Main)? + candidate.skipped;
        let faults = candidate.faults.iter().filter(|step| !step.action.is_repair());
        let of_faults = faults.map(|step| self.request_of(step, begin));
        let of_strikes = candidate.strikes.iter().map(|strike| self.request_of_strike(strike, begin));
        let requested = of_faults.chain(of_strikes).collect::<Option<_>>()?;
        let checkers::Anomaly { name: anomaly, events, .. } = self.analysis.first_anomaly()?.clone();
        Some(NeededFaults { requested, anomaly, events, runs, elsewhere: false, is_shrunk: false })
    }

    /// Returns when this run has requested the fault of a step, in a candidate that begins at the time
    /// `begin` of this run.
    fn request_of(&self, step: &Step, begin: Time) -> Option<Time> {
        let due = begin + step.at.since(Time::ZERO);
        let mut requests = self.requests(|fault| Action::Exact(fault.clone()) == step.action);
        // A step that waits for a system call is due before its fault. Others may have been in force already.
        if step.when.is_some() {
            requests.find(|time| *time >= due)
        } else {
            requests.rfind(|time| *time <= due)
        }
    }

    /// Like [`Failed::request_of`], for the fault of a strike.
    fn request_of_strike(&self, strike: &Strike, begin: Time) -> Option<Time> {
        let mut hits = strikes::of_hits(self.history).zip(strikes::recorded(self.history));
        let ((hit, ..), _) = hits.find(|((time, ..), recorded)| {
            *time >= begin + strike.from
                && recorded.at.place == strike.at.place
                && recorded.fault.intent == strike.fault.intent
        })?;
        self.requests(|fault| fault.kind() == strike.fault.intent.kind).find(|time| *time >= hit)
    }

    /// Returns the times at which this run has requested such faults.
    fn requests(&self, is_wanted: impl Fn(&history::Fault) -> bool) -> impl DoubleEndedIterator<Item = Time> {
        self.history.entries().iter().filter_map(move |entry| match &entry.event {
            Event::Inject(fault) if is_wanted(fault) => Some(entry.time),
            _ => None,
        })
    }
}
