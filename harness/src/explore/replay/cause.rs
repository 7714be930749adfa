//! Finds the moment of an exact run at which its anomaly became likely.
//!
//! The run is continued from several moments with other seeds. Before the cause, few of these branches have
//! the anomaly, and after it most do. So the search halves the period in which their share rises most.

use super::Replay;
use crate::explore::Listener;
use crate::run::{Executor, RunResult, Test};
use crate::spec::{Branch, TestSpec};
use crate::store::cause::{Cause, Moment};
use checkers::Report;
use cluster::HarnessError;
use history::{Event, Phase, Time};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

/// The largest number of moments.
const MOMENTS: usize = 16;
/// Moments are whole milliseconds, so that `--until` with a printed one gives the same branches.
const MILLISECOND: u64 = 1_000_000;

impl Replay<'_> {
    /// Branches the run `count` times at each moment that the search chooses. `repeated` is its repetition.
    /// If `stop` becomes true, it returns the moments so far.
    ///
    /// # Errors
    /// If the run has no anomaly, or a branch cannot run.
    pub fn find_cause(
        &self,
        repeated: &RunResult,
        count: u32,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Cause, HarnessError> {
        let refused = |why: &str| HarnessError::new("find the cause", why);
        let of_report =
            |report: &Report| Some((report.checker.clone(), report.anomalies.first()?.name.clone()));
        let wanted = repeated
            .analysis
            .reports
            .iter()
            .find_map(of_report)
            .ok_or_else(|| refused("the run has no anomaly"))?;

        // A branch must begin in the main phase, which a violated invariant ends early.
        let history = &repeated.history;
        let last_call = history
            .entries()
            .iter()
            .filter(|it| matches!(it.event, Event::Invoke { .. } | Event::Inject(_)))
            .map(|it| it.time);
        let main_end = [Phase::Heal, Phase::Final]
            .into_iter()
            .find_map(|phase| history.began(phase))
            .unwrap_or(Time::NEVER);
        let end = last_call
            .filter(|time| *time < main_end)
            .max()
            .ok_or_else(|| refused("the run has neither operations nor faults"))?;
        let begin = self
            .run
            .spec
            .branch
            .iter()
            .map(|branch| Time::ZERO + branch.at)
            .chain(history.began(Phase::Main))
            .max();

        let measure = |time: Time| {
            let mut moment = Moment { time, branches: 0, failed: 0 };
            while moment.branches < count && !stop.load(Ordering::Relaxed) {
                moment.branches += 1;
                listener.status(&format!("branch {} of {count} at {time}", moment.branches));
                let (reports, failure) = self.run_branch(time, moment.branches, stop)?;
                let has_it = |report: &Report| {
                    report.checker == wanted.0 && report.anomalies.iter().any(|it| it.name == wanted.1)
                };
                let failure = failure.filter(|_| !stop.load(Ordering::Relaxed));
                moment.failed += u32::from(shows_anomaly(reports.iter().any(has_it), failure, time)?);
            }
            Ok(Some(moment).filter(|_| !stop.load(Ordering::Relaxed)))
        };
        // The last moment follows the last event, which is often the deciding fault of a shrunk run.
        let end = (end.0 + MILLISECOND).min(main_end.0 - 1);
        let period = [begin.unwrap_or(Time::ZERO).0.div_ceil(MILLISECOND), end / MILLISECOND];
        let cause = search(wanted.1.clone(), period, measure);

        listener.status("");
        if stop.load(Ordering::Relaxed) {
            listener.warning("the search for the cause was interrupted, so its period may be too wide");
        }
        cause.map(|cause| Cause {
            answer: history::naming::with_nodes(&repeated.file.application.nodes, || {
                answer(&cause, repeated)
            }),
            has_given_operations: self.run.spec.operations.is_some(),
            ..cause
        })
    }

    /// Returns the reports of a branch, and the error that has ended it.
    fn run_branch(
        &self,
        at: Time,
        seed: u32,
        stop: &AtomicBool,
    ) -> Result<(Vec<Report>, Option<HarnessError>), HarnessError> {
        let branch =
            [&self.run.spec.branch[..], &[Branch { at: at.since(Time::ZERO), seed: seed.into() }]].concat();
        let test = Test::from(TestSpec { branch, ..self.spec.clone() });
        let executor = Executor { recorded: Some((&self.run.test, self.is_exact)), ..Executor::new(stop) };
        if let Some(simulated) = executor.preview(&test) {
            return Ok((simulated.reports, simulated.failure));
        }

        match executor.execute(test) {
            Ok(result) => {
                let _ = fs::remove_dir_all(&result.run_directory.path);
                Ok((result.analysis.reports, result.failure))
            }
            Err(_) if stop.load(Ordering::Relaxed) => Ok((Vec::new(), None)),
            Err(error) => Err(error),
        }
    }
}

/// A branch that an error has ended before the anomaly proves nothing. Counting it as sound could move the
/// cause to a wrong moment.
fn shows_anomaly(is_found: bool, failure: Option<HarnessError>, at: Time) -> Result<bool, HarnessError> {
    match failure {
        Some(error) if !is_found => {
            Err(HarnessError::new(format!("find the cause, because a branch at {at} has failed"), error))
        }
        _ => Ok(is_found),
    }
}

/// Names the event at which the chance rises, and a write that a power cut has found unsynced.
fn answer(cause: &Cause, run: &RunResult) -> String {
    let course = run.course();
    let unsynced = course.as_ref().and_then(|it| it.unsynced_write()).map(|(write, cut)| {
        format!(
            "A write was acknowledged ({}), and a power cut then lost data that was never synced: {}.",
            write.line(),
            cut.line()
        )
    });
    let moments = course.map(|it| it.moments).unwrap_or_default();
    let Some([from, to]) = cause.jump().map(|pair| pair.map(|it| it.time)) else {
        let faults: Vec<_> = moments.iter().filter(|it| it.evidence.is_some()).map(|it| it.line()).collect();
        return unsynced
            .or((!faults.is_empty()).then(|| format!("The nearest faults: {}.", faults.join("; "))))
            .unwrap_or_default();
    };

    // A fault says more than an operation. Without either, the delay of a message or the order of threads has
    // decided.
    let between = run.history.entries().iter().filter(|it| (from..=to).contains(&it.time));
    let fault = between.clone().find(|it| matches!(it.event, Event::Inject(_) | Event::Died { .. }));
    let line = |it: &history::TimedEvent| format!("{} {:.200}", it.time, it.event.to_string());
    let event = moments
        .iter()
        .find(|it| (from..=to).contains(&it.time))
        .map(|it| it.line())
        .or(fault.or(between.clone().next()).map(line));
    let next = moments.iter().find(|it| it.time > to).map(|it| {
        format!("The history has no event then, so messages or threads decide what follows: {}.", it.line())
    });
    event
        .map(|it| format!("That is when this happens: {it}."))
        .or(next)
        .into_iter()
        .chain(unsynced)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Measures the chance at both ends of a period in milliseconds, and then wherever it jumps. `measure`
/// returns `None` to give up.
fn search(
    anomaly: String,
    [begin, end]: [u64; 2],
    mut measure: impl FnMut(Time) -> Result<Option<Moment>, HarnessError>,
) -> Result<Cause, HarnessError> {
    let mut cause =
        Cause { anomaly, moments: Vec::new(), has_given_operations: false, answer: String::new() };
    let mut due = if end > begin { vec![end, begin] } else { vec![begin] };

    while let Some(moment) = due.pop().map(|time| measure(Time::from_millis(time))).transpose()?.flatten() {
        cause.moments.push(moment);
        cause.moments.sort_by_key(|moment| moment.time);

        let jump = cause.jump().map(|pair| pair.map(|moment| moment.time.0 / MILLISECOND));
        let is_open = due.is_empty() && cause.moments.len() < MOMENTS;
        due.extend(jump.filter(|[from, to]| is_open && to - from > 1).map(|[from, to]| from.midpoint(to)));
    }
    Ok(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(failed: impl Fn(Time) -> u32) -> Cause {
        let measure = |time| Ok(Some(Moment { time, branches: 8, failed: failed(time) }));
        search("stale read".to_owned(), [100, 10_100], measure).unwrap()
    }

    #[test]
    fn the_search_ends_at_the_millisecond_of_the_jump() {
        let cause = found(|time| if time < Time::from_millis(4_321) { 1 } else { 8 });
        assert_eq!(
            cause.conclusion(),
            "Between 4.320s and 4.321s, the chance of the anomaly rises from 1 of 8 to 8 of 8 branches."
        );
    }

    #[test]
    fn a_branch_with_an_error_does_not_count_as_sound() {
        let shows = |is_found| {
            shows_anomaly(is_found, Some(HarnessError::new("write", "the disk is full")), Time::ZERO)
        };
        assert!(shows(true).unwrap());
        assert!(shows(false).unwrap_err().to_string().contains("the disk is full"));
    }

    #[test]
    fn an_anomaly_of_every_branch_has_no_moment() {
        let cause = found(|_| 8);
        assert!(cause.moments.len() == 2 && cause.conclusion().starts_with("No moment decides"), "{cause:?}");

        let shrunk = Cause { has_given_operations: true, ..cause.clone() };
        assert!(cause.conclusion().contains("Shrink") && !shrunk.conclusion().contains("Shrink"));
    }
}
