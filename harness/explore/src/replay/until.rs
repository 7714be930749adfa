//! Finds the time of `--until` in a recorded run.

use super::stop_time::{StopEvent, StopTime};
use crate::Listener;
use cluster::HarnessError;
use history::{History, NodeId, Phase, Time};
use runner::check::fault_results::{FaultResult, fault_attempts};
use runner::check::rules;
use runner::recorded::run::RecordedRun;
use runner::store::observations::Observations;

impl StopTime {
    /// Returns the time at which to stop this run, and reports it if it follows from an event. A run that
    /// `branches` can stop only in its main phase.
    ///
    /// # Errors
    /// If the run has no such event, did not reach the time, or cannot be read.
    pub fn in_run(
        self,
        run: &RecordedRun,
        branches: bool,
        listener: &dyn Listener,
    ) -> Result<Time, HarnessError> {
        let history = run.history()?;
        let time = match self {
            StopTime::At(time) => Time::ZERO + time,
            StopTime::Before { event, number, lead } => {
                let found = event.find(run, &history)?;
                let Some((time, what)) = found.get(number - 1) else {
                    let why = match event {
                        StopEvent::Anomaly => "anomalies in its history",
                        StopEvent::NewLeader => "changes of the leader in its observations.json",
                        StopEvent::Fault => "faults in its history",
                    };
                    let doing = format!("stop the test before {}:{number}", event.name());
                    return Err(HarnessError::new(doing, format!("there are {} {why}", found.len())));
                };

                // Whole milliseconds, so that the printed time gives the same run.
                let stop = Time::from_millis((*time - lead).0 / 1_000_000);
                listener.warning(&format!("stopping at {stop}, before {what} at {time}"));
                stop
            }
        };

        let main_end = [Phase::Heal, Phase::Final].into_iter().find_map(|phase| history.began(phase));
        let why_too_late = match (history.entries().last().map(|last| last.time), main_end) {
            (Some(end), _) if end < time => format!("it ended at {end}"),
            (_, Some(end)) if branches && end < time => {
                format!("branches must begin in the main phase, which ended at {end}")
            }
            _ => return Ok(time),
        };
        Err(HarnessError::new(format!("stop the test at {time}"), why_too_late))
    }
}

impl StopEvent {
    /// Returns the time and a description of each such event in a run.
    fn find(self, run: &RecordedRun, history: &History) -> Result<Vec<(Time, String)>, HarnessError> {
        Ok(match self {
            StopEvent::Anomaly => {
                let analysis =
                    rules::analyze_run(&run.run_directory, &run.test, history, run.spec.time_budget)?;
                let anomalies = analysis.reports.iter().flat_map(|report| &report.anomalies);
                let begun = anomalies.filter_map(|anomaly| {
                    let first = history.entries().get(*anomaly.events.first()?)?;
                    Some((first.time, format!("the first event of the anomaly ({})", anomaly.name)))
                });
                begun.collect()
            }
            StopEvent::NewLeader => {
                let changes = new_leaders(&Observations::read(&run.run_directory.path).leaders);
                changes.into_iter().map(|(time, node)| (time, format!("the new leader {node}"))).collect()
            }
            StopEvent::Fault => {
                let mut attempts = fault_attempts(history);
                attempts.sort_by_key(|attempt| attempt.at);
                let injected = attempts.into_iter().filter(|attempt| attempt.result != FaultResult::Skipped);
                injected.map(|attempt| (attempt.at, format!("the fault ({})", attempt.fault))).collect()
            }
        })
    }
}

/// Returns each time at which a node became leader that was not among the previous leaders, with that node.
/// `leaders` has all changes, as in [`Observations::leaders`]. The first leaders of a run do not count.
fn new_leaders(leaders: &[(Time, Vec<NodeId>)]) -> Vec<(Time, NodeId)> {
    let known: Vec<_> = leaders.iter().filter(|(_, nodes)| !nodes.is_empty()).collect();
    let new = known.windows(2).filter_map(|pair| {
        let (_, before) = pair[0];
        let (time, nodes) = pair[1];
        Some((*time, *nodes.iter().find(|node| !before.contains(node))?))
    });
    new.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_returns_after_a_gap_is_not_new() {
        let reports: [&[u16]; 7] = [&[], &[1], &[], &[1], &[1, 2], &[2], &[3]];
        let change = |(time, nodes): (u64, &[u16])| (Time(time), nodes.iter().copied().map(NodeId).collect());
        let leaders: Vec<_> = (0..).zip(reports).map(change).collect();
        assert_eq!(new_leaders(&leaders), [(Time(4), NodeId(2)), (Time(6), NodeId(3))]);
    }
}
