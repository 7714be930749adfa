//! Tries the stored runs of the known findings that no test of a sweep has shown.

use super::findings::{State, Triage};
use super::known::Entry;
use super::results::TestLine;
use super::{Sweep, kept_runs};
use crate::check::signs::Signs;
use crate::explore::Listener;
use crate::recorded::run::RecordedRun;
use crate::recorded::trust::{Consent, ConsentRequest};
use crate::run::{Executor, Test};
use crate::spec::TestSpec;
use crate::spec::syntax::Syntax;
use checkers::Verdict;
use cluster::HarnessError;
use std::sync::atomic::{AtomicBool, Ordering};

/// How many other seeds get the operations and faults of a stored run, for protocols and for servers. Any change of the system
/// shifts the times of the run itself.
const NEIGHBOURS: [u64; 2] = [200, 10];
/// The checkers that a small run leaves undecided in any case.
const OF_WHOLE_RUNS: [&str; 3] = ["coverage", "availability", "operations"];

/// Lets a run be read. [`RecordedRun::stays_within`] decides whether it may start.
struct OnlyReading;

impl Consent for OnlyReading {
    fn confirm(&self, _: &ConsentRequest<'_>) -> Result<(), HarnessError> {
        Ok(())
    }
}

impl Sweep {
    pub fn retry(
        &self,
        results: &[TestLine],
        triage: &mut Triage,
        syntax: &dyn Syntax,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) {
        triage.retried.clear();
        let unseen =
            triage.states(results).into_iter().filter(|(_, state)| matches!(state, State::NotSeen(_)));
        triage.retried = Vec::from_iter(unseen.map(|(entry, _)| {
            listener.status(&format!("trying the run of {}", entry.reason));
            (entry.clone(), self.retry_one(entry, syntax, stop).unwrap_or_else(State::NotSeen))
        }));
        listener.status("");
    }

    fn retry_one(&self, entry: &Entry, syntax: &dyn Syntax, stop: &AtomicBool) -> Result<State, String> {
        let failed = |why: HarnessError| format!("its run could not be tried: {}", why.why);
        let stored = RecordedRun::open(
            entry.run.as_deref().ok_or("it has no `run` to try again")?,
            syntax,
            &OnlyReading,
        )
        .map_err(failed)?;
        let own = self
            .specs
            .values()
            .flatten()
            .filter(|it| stored.stays_within(it))
            .min_by_key(|it| it.bug != stored.spec.bug);
        let own = own.ok_or("its run has another target, command or setting than these tests")?;

        let (on, _) = own.on.clone().resolve_for(&own.system).map_err(failed)?;
        let (system, bug, store) =
            (own.system.clone(), own.bug.clone(), self.directory.join(kept_runs::SMALLEST));
        let spec =
            TestSpec { system, on, bug, store, ..stored.spec.clone() }.with_files_read().map_err(failed)?;
        let (count, mut decided) = (NEIGHBOURS[usize::from(!spec.on.properties().runs_without_files)], 0);

        for number in 0..=count {
            let signs = signs_of(Test::from(spec.clone()).seed(stored.test.seed.wrapping_add(number)), stop)
                .map_err(failed)?;
            if signs.symptoms.keys().any(|symptom| entry.has(symptom)) {
                return Ok(State::StillThere(0));
            }
            if let Some(other) = signs.symptoms.keys().next() {
                return Err(format!("its run now shows {other}"));
            }
            if stop.load(Ordering::Relaxed) {
                return Err("its run was interrupted".to_owned());
            }

            let is_its = |name: &str| !OF_WHOLE_RUNS.contains(&name);
            decided += u64::from(
                signs.rules.iter().all(|(name, verdict)| *verdict == Verdict::Valid || !is_its(name)),
            );
        }
        if decided > count / 2 {
            Ok(State::Gone(decided))
        } else {
            Err("most repetitions of its run were undecided".to_owned())
        }
    }
}

fn signs_of(test: Test, stop: &AtomicBool) -> Result<Signs, HarnessError> {
    let (signs, failure) = if let Some(run) = Executor::new(stop).preview(&test) {
        (Signs::of(&run.reports, &run.history), run.failure)
    } else {
        let run = Executor::new(stop).execute(test)?;
        let _kept = std::fs::remove_dir_all(&run.run_directory.path);
        (Signs::of(&run.analysis.reports, &run.history), run.failure)
    };
    failure.map_or(Ok(signs), Err)
}
