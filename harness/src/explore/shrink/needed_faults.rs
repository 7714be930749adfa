//! Finds the faults of a run without which its anomaly disappears.
//!
//! This runs automatically after a cheap run has failed, so that its page can name the faults that matter. A
//! shrinker first leaves out faults while any occurrence of the anomaly remains. If the remaining faults
//! cannot cause the recorded occurrence (see `occurrence.rs`), the search begins again and accepts only that
//! occurrence. Finally the remaining faults are mapped back to their times in the recorded history.

use super::occurrence::{self, Occurrence};
use super::trials::Effort;
use super::{Limits, Shrinker, passes};
use crate::backends::Cost;
use crate::check::analyze::Analysis;
use crate::check::rules;
use crate::recorded::run::RecordedRun;
use crate::report::results;
use crate::run::RunResult;
use crate::run::Test;
use crate::store::needed_faults::{self, NeededFaults};
use crate::store::run_directory::TestFile;
use cluster::HarnessError;
use history::History;
use history::{Event, Phase, Time};
use nemesis::internal::{Action, Step};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The budget, in runs as [`Limits::runs`] counts them.
const RUNS: u32 = 20_000;
/// The time limit of the search. It is short, because the user waits for the verdict meanwhile.
const LAST_LIMIT: Duration = Duration::from_secs(30);

/// A run with an anomaly.
struct Failed<'r> {
    test: Test,
    file: &'r TestFile,
    history: &'r History,
    analysis: &'r Analysis,
}

fn is_wanted(test: &Test) -> bool {
    test.spec.on.properties().cost == Cost::Low && std::env::var_os(super::NEARBY_FAULTS).is_none()
}

impl RecordedRun {
    /// Like [`RunResult::find_needed_faults`], and writes the page of the run again.
    pub(crate) fn find_needed_faults(&self, stop: Arc<AtomicBool>) -> Result<(), HarnessError> {
        let test = Test::from(self.spec.clone());
        let file = &self.test;
        let directory = &self.run_directory;
        if !is_wanted(&test) {
            return Ok(());
        }
        let history = &self.history()?;
        let analysis = &rules::analyze_run(directory, file, history, self.spec.time_budget)?;

        let Some(needed) = Failed { test, file, history, analysis }.needed_faults(stop, |_| {}) else {
            return Ok(());
        };
        directory.write_json(needed_faults::FILE, &needed)?;
        results::write(directory, file, analysis, history)
    }
}

impl RunResult {
    /// Leaves out faults of a run that is cheap to repeat, and stores the ones that its first anomaly needs.
    /// Stores nothing if that takes too long; the page then shows the nearby faults.
    pub(crate) fn find_needed_faults(&self, stop: Arc<AtomicBool>, status: fn(&str)) {
        let RunResult { test, file, history, analysis, .. } = self;
        let failed = Failed { test: test.clone(), file, history, analysis };
        if is_wanted(test)
            && let Some(needed) = failed.needed_faults(stop, status)
        {
            // The results of the run are written next, and report a full disk.
            let _unwritten = self.run_directory.write_json(needed_faults::FILE, &needed);
        }
        status("");
    }
}

impl Failed<'_> {
    fn needed_faults(&self, stop: Arc<AtomicBool>, status: fn(&str)) -> Option<NeededFaults> {
        let limits = Limits { runs: Some(RUNS), time: Some(LAST_LIMIT), stop, ..Limits::default() };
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
        shrinker.trials.occurrence = Some(Occurrence {
            time: occurrence::time_of(anomaly, self.history),
            nodes: self.test.nodes_of(anomaly, self.history, !shrinker.trials.runs_programs),
        });
        if !shrinker.accept(shrinker.best.clone(), Effort::Stubborn) {
            let other = self.remaining(&shrinker);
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
        self.remaining(&shrinker)
    }

    /// Returns the faults of this run that the best candidate still has.
    fn remaining(&self, shrinker: &Shrinker) -> Option<NeededFaults> {
        let begin = self.history.began(Phase::Main)? + shrinker.best.skipped;
        let faults = shrinker.best.faults.iter().filter(|step| !step.action.is_repair());
        let requested = faults.map(|step| self.request_of(step, begin)).collect::<Option<_>>()?;
        let checkers::Anomaly { name: anomaly, events, .. } = self.analysis.first_anomaly()?.clone();
        Some(NeededFaults { requested, anomaly, events, runs: shrinker.trials.runs, elsewhere: false })
    }

    /// Returns when this run has requested the fault of a step, in a candidate that begins at the time
    /// `begin` of this run.
    fn request_of(&self, step: &Step, begin: Time) -> Option<Time> {
        let latest = begin + step.at.since(Time::ZERO);
        let request = self.history.entries().iter().rfind(|entry| {
entry.time <= latest && matches!(&entry.event, Event::Inject(fault) if Action::Exact((**fault).clone().into()) == step.action)
})?;
        Some(request.time)
    }
}
