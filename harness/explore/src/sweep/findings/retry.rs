//! Repeats the stored runs of the known findings.
//!
//! A known finding is an anomaly that the user has accepted, and its entry can name a run that shows it. That
//! run is repeated against the current system as a regression test. If it passes, the finding is gone, and
//! cannot be the cause of other failures in the sweep.

use super::known::Entry;
use super::{State, Triage};
use crate::Listener;
use crate::replay::regression::{Regression, Status};
use crate::sweep::results::TestLine;
use crate::sweep::{Sweep, kept_runs};
use cluster::HarnessError;
use runner::check::signs::Signs;
use runner::recorded::run::RecordedRun;
use runner::run::Silent;
use runner::spec::TestSpec;
use std::path::Path;
use std::sync::atomic::AtomicBool;

/// Reads a run without the consent of the user. [`RecordedRun::stays_within`] decides whether it may start.
type ReadRun = fn(&Path) -> Result<RecordedRun, HarnessError>;

fn not_tried(error: HarnessError) -> String {
    format!("its run could not be tried: {}", error.why)
}

impl Sweep {
    /// Runs the stored run of each known finding of the tested systems, and records its state in `triage`.
    pub fn retry(
        &self,
        results: &[TestLine],
        triage: &mut Triage,
        read: ReadRun,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) {
        triage.retried.clear();
        let entries: Vec<Entry> =
            triage.states(results).into_iter().map(|(entry, _)| entry.clone()).collect();
        for entry in entries {
            listener.status(&format!("trying the run of {}", entry.reason));
            let state = self.retry_one(&entry, read, stop).unwrap_or_else(State::NotSeen);
            triage.retried.push((entry, state));
        }
        triage.withdraw_gone();
        listener.status("");
    }

    fn retry_one(&self, entry: &Entry, read: ReadRun, stop: &AtomicBool) -> Result<State, String> {
        let path = entry.run.as_deref().ok_or("it has no `run` to try again")?;
        let stored = read(path).map_err(not_tried)?;

        // The run is tried with the system of one of these tests, if possible of one with the same planted
        // bug.
        let fitting = self.specs.values().flatten().filter(|spec| stored.stays_within(spec));
        let current = fitting.min_by_key(|spec| spec.bug != stored.spec.bug);
        let current = current.ok_or("its run has another target, command or setting than these tests")?;

        let (on, _) = current.on.clone().resolve_for(&current.system).map_err(not_tried)?;
        let system = current.system.clone();
        let bug = current.bug.clone();
        let store = self.directory.join(kept_runs::SMALLEST);
        let spec = TestSpec { system, on, bug, store, ..stored.with_secrets_of(current) }
            .with_files_read()
            .map_err(not_tried)?;

        let regression = Regression::of(&stored, spec).map_err(not_tried)?;
        match regression.run(stop, &Silent).map_err(not_tried)? {
            Status::Fixed { runs, .. } => Ok(State::Gone(runs.into())),
            Status::Undecided(why) => Err(why),
            Status::Failed { run, .. } => {
                let _kept = std::fs::remove_dir_all(&run.run_directory.path);
                let Signs { symptoms, earlier_names, .. } = run.signs();
                if symptoms.keys().chain(earlier_names.values().flatten()).any(|symptom| entry.has(symptom)) {
                    Ok(State::StillThere(0))
                } else {
                    Err(format!("its run now shows {}", run.reason().unwrap_or_default()))
                }
            }
        }
    }
}
