//! Compares a repeated run with the recorded one.

use checkers::Report;
use history::{History, TimedEvent};
use linux::virtual_time::REVISION;
use runner::check::{analyze, rules, signs};
use runner::recorded::run::RecordedRun;
use runner::run::RunResult;
use runner::spec::secrets::are_equal_but_for_masks;
use runner::store::run_directory::RunDirectory;
use std::collections::BTreeSet;

/// The recorded run that a repetition is compared with. Its directory is resolved before the repetition
/// starts, because the new run takes over the link `latest`.
pub struct Original<'r> {
    run: &'r RecordedRun,
    directory: Option<RunDirectory>,
    environment_changes: Option<String>,
}

/// How a repeated run differs from the recorded one.
pub struct Difference {
    /// `None` if the target does not repeat runs exactly, or the recorded history has no digest.
    pub history: Option<HistoryMatch>,
    /// The environment variables of the nodes that have changed, unless the history is the same anyway.
    pub environment: Option<String>,
}

/// Whether a history was repeated exactly.
#[derive(PartialEq, Eq)]
pub enum HistoryMatch {
    Same,
    /// The events are the same, but a custom check has another result, which the string describes. Results of
    /// checks are not part of the history.
    OtherResult(String),
    Different {
        /// What may have caused it, as the end of a sentence with its punctuation.
        reason: String,
        /// The first event that differs, as two lines.
        first_event: Option<String>,
    },
}

impl<'r> Original<'r> {
    pub fn of(run: &'r RecordedRun) -> Original<'r> {
        Original {
            run,
            directory: run.run_directory.path.join(".").canonicalize().ok().map(|path| RunDirectory { path }),
            environment_changes: maelstrom::environment_changes(
                &run.run_directory.path,
                run.test.simulated_servers,
            ),
        }
    }

    /// Returns how this repetition differs.
    pub fn compare(self, repeated: &RunResult) -> Difference {
        let history = self.compare_history(repeated);
        let environment = if history == Some(HistoryMatch::Same) { None } else { self.environment_changes };
        Difference { history, environment }
    }

    fn compare_history(&self, repeated: &RunResult) -> Option<HistoryMatch> {
        let digest = self.run.digest.as_ref()?;
        if !self.run.spec.on.properties().replays_exactly {
            return None;
        }

        let directory = self.directory.as_ref();
        if *digest != repeated.analysis.digest {
            let recorded = directory.and_then(|directory| analyze::read_recorded(directory).ok());
            let recorded = recorded.map(|(history, _)| history);
            let first_event =
                recorded.as_ref().and_then(|history| first_difference(history, &repeated.history));
            // The digest also differs if the same events are masked in another way.
            let has_other_bytes =
                recorded.is_some_and(|history| history.entries() != repeated.history.entries());
            if first_event.is_some() || !has_other_bytes {
                return Some(HistoryMatch::Different { reason: reason(self.run), first_event });
            }
        }
        let other = directory.and_then(|directory| other_result(directory, self.run, repeated));
        Some(other.map_or(HistoryMatch::Same, HistoryMatch::OtherResult))
    }
}

/// Describes the first custom check whose result differs from the one that is stored in `directory`.
fn other_result(directory: &RunDirectory, run: &RecordedRun, repeated: &RunResult) -> Option<String> {
    for stored in rules::stored(directory, &run.test.application.checks, &repeated.history) {
        let before = result_of(&stored);
        let now = repeated.analysis.reports.iter().find(|report| report.checker == stored.checker);
        let now = now.map_or("missing".to_owned(), result_of);
        if !are_equal_but_for_masks(before.as_bytes(), now.as_bytes()) {
            return Some(format!("the check {:?} was {before}, and is now {now}", stored.checker));
        }
    }
    None
}

/// Returns the verdict of a check, with its symptoms.
fn result_of(report: &Report) -> String {
    let symptoms: BTreeSet<_> =
        report.anomalies.iter().flat_map(|anomaly| signs::symptoms(&report.checker, anomaly)).collect();
    let symptoms = symptoms.into_iter().collect::<Vec<_>>().join("; ");
    if symptoms.is_empty() { report.verdict.to_string() } else { format!("{} ({symptoms})", report.verdict) }
}

/// Describes the first event in which two histories differ in more than the masks of secrets.
fn first_difference(recorded: &History, repeated: &History) -> Option<String> {
    let index = (0..recorded.len().max(repeated.len()))
        .find(|index| !is_same(recorded.entries().get(*index), repeated.entries().get(*index)))?;
    let [before, now] = [recorded, repeated].map(|history| {
        let event = history.entries().get(index).map(|entry| format!("{} ns, {}", entry.time.0, entry.event));
        event.map_or_else(|| "nothing".to_owned(), |event| event.chars().take(200).collect())
    });
    Some(format!("  event {index} was: {before}\n  now it is: {now}"))
}

fn is_same(recorded: Option<&TimedEvent>, repeated: Option<&TimedEvent>) -> bool {
    if recorded == repeated {
        return true;
    }
    let [before, now] = [recorded, repeated].map(|event| serde_json::to_vec(&event).unwrap_or_default());
    are_equal_but_for_masks(&before, &now)
}

/// Returns why a repeated run may differ, as far as it is known.
fn reason(run: &RecordedRun) -> String {
    let recorded = &run.test.version;
    let current = env!("CARGO_PKG_VERSION");
    let revision = run.test.simulator_revision.unwrap_or(0);

    if run.spec.on.properties().has_copies {
        "; this is expected with --inexact, and if a run was interrupted".to_owned()
    } else if run.test.simulated_servers && revision != REVISION {
        format!(
            ": the simulator has changed (revision {revision} recorded the run, this is revision {REVISION}); \
             `tribunal shrink` looks for the same anomaly with other seeds"
        )
    } else if run.test.simulated_servers || run.test.workload.starts_with(workloads::maelstrom::PREFIX) {
        "; this is expected if the program, its runtime or its environment has changed, or a run was interrupted or warned of it".to_owned()
    } else if recorded == current {
        "; if neither run was interrupted, please report this bug".to_owned()
    } else {
        format!(": version {recorded} recorded it, this is {current}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Event, NodeId, ProcessId, Time};

    fn sending(header: &str) -> History {
        let call = Call::own("order", &serde_json::json!({"authorization": header}));
        let mut history = History::new();
        history.push(Time(1), Event::Invoke { process: ProcessId(0), node: NodeId(1), call }).unwrap();
        history
    }

    #[test]
    fn the_masks_of_secrets_are_no_difference() {
        let repeated = sending("Bearer *****k3x");
        for recorded in ["Bearer a1b2c3d4", "Bearer ********", "Bearer *****9Zq"] {
            assert_eq!(first_difference(&sending(recorded), &repeated), None, "{recorded}");
        }
        for recorded in ["Digest a1b2c3d4", "Bearer a1b2c3d4e"] {
            assert!(first_difference(&sending(recorded), &repeated).is_some(), "{recorded}");
        }
    }
}
