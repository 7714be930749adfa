//! Finds the moment of an exact run at which its anomaly became likely.
//!
//! The run is continued from several moments with other seeds. Before the cause, few of these branches have
//! the anomaly, and after it most do. So the search halves the period in which their share rises most.

use super::Replay;
use crate::Listener;
use crate::variants::{Files, Then, Variants, WantedAnomaly};
use cluster::HarnessError;
use history::{Event, Phase, Time, TimedEvent};
use runner::run::RunResult;
use runner::store::cause::{Cause, Moment};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};

/// The largest number of moments at which the run is branched.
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
        let wanted = repeated
            .analysis
            .reports
            .iter()
            .find_map(|report| Some(WantedAnomaly::new(report, report.anomalies.first()?, None)));
        let Some(wanted) = wanted else {
            return Err(HarnessError::new("find the cause", "the run has no anomaly"));
        };

        // A branch must begin in the main phase, which a violated invariant ends early.
        let history = &repeated.history;
        let main_end = history.began(Phase::Heal).or(history.began(Phase::Final)).unwrap_or(Time::NEVER);
        let calls_and_faults = history
            .entries()
            .iter()
            .filter(|entry| matches!(entry.event, Event::Invoke { .. } | Event::Inject(_)));
        let Some(last_event) = calls_and_faults.map(|entry| entry.time).filter(|time| *time < main_end).max()
        else {
            return Err(HarnessError::new("find the cause", "the run has neither operations nor faults"));
        };

        // A run that is a branch itself can branch only later.
        let mut begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
        for branch in &self.run.spec.branch {
            begin = begin.max(Time::ZERO + branch.at);
        }
        // The last moment follows the last event, which is often the deciding fault of a shrunk run.
        let end = (last_event.0 + MILLISECOND).min(main_end.0 - 1);
        let cause = search(wanted.name.clone(), begin.0.div_ceil(MILLISECOND), end / MILLISECOND, |time| {
            self.measure(time, count, &wanted, stop, listener)
        });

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

    /// Counts in how many of `count` branches at a time the anomaly occurs; `None` if `stop` becomes true.
    fn measure(
        &self,
        time: Time,
        count: u32,
        wanted: &WantedAnomaly,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Option<Moment>, HarnessError> {
        let variants = Variants { wanted: Some(wanted), ..self.variants(Files::ForTarget, stop) };
        let branches = (1..=count).map(|number| {
            listener.status(&format!("branch {number} of {count} at {time}"));
            self.branch(time, number)
        });
        let tally = variants.run_each(branches, |result, _| {
            let branch = result?;
            require_evidence(branch.shows_anomaly, branch.failure(), time)
        });
        // The signal may have caused a failure.
        if variants.is_interrupted() {
            return Ok(None);
        }
        Ok(Some(Moment { time, branches: count, failed: tally?.shown.len() as u32 }))
    }
}

/// Returns the error that has ended a branch before the anomaly. Such a branch proves nothing, and counting
/// it as valid could move the cause to a wrong moment.
fn require_evidence(is_found: bool, failure: Option<&HarnessError>, at: Time) -> Result<Then, HarnessError> {
    match failure {
        Some(error) if !is_found => {
            Err(HarnessError::new(format!("find the cause, because a branch at {at} has failed"), error))
        }
        _ => Ok(Then::Next),
    }
}

/// Names the event at which the chance rises, and a write that a power cut has found unsynced.
fn answer(cause: &Cause, run: &RunResult) -> String {
    let course = run.course();
    let unsynced = course.as_ref().and_then(|course| course.unsynced_write()).map(|(write, cut)| {
        format!(
            "A write was acknowledged ({}), and a power cut then lost data that was never synced: {}.",
            write.line(),
            cut.line()
        )
    });
    let moments = course.map(|course| course.moments).unwrap_or_default();

    let Some([before, after]) = cause.jump() else {
        let faults: Vec<_> =
            moments.iter().filter(|moment| moment.evidence.is_some()).map(|moment| moment.line()).collect();
        return match unsynced {
            Some(unsynced) => unsynced,
            None if faults.is_empty() => String::new(),
            None => format!("The nearest faults: {}.", faults.join("; ")),
        };
    };

    let period = before.time..=after.time;
    let mut sentences = Vec::new();
    if let Some(moment) = moments.iter().find(|moment| period.contains(&moment.time)) {
        sentences.push(format!("That is when this happens: {}.", moment.line()));
    } else if let Some(TimedEvent { time, event, .. }) = deciding_event(run, &period) {
        sentences.push(format!("That is when this happens: {time} {:.200}.", event.to_string()));
    } else if let Some(next) = moments.iter().find(|moment| moment.time > after.time) {
        let next = next.line();
        sentences.push(format!(
            "The history has no event then, so messages or threads decide what follows: {next}."
        ));
    }
    sentences.extend(unsynced);
    sentences.join(" ")
}

/// Returns the first fault or exit in a period, which says more than an operation, or else its first event.
fn deciding_event<'r>(run: &'r RunResult, period: &RangeInclusive<Time>) -> Option<&'r TimedEvent> {
    let mut events = run.history.entries().iter().filter(|entry| period.contains(&entry.time));
    let fault = events.clone().find(|entry| matches!(entry.event, Event::Inject(_) | Event::Died { .. }));
    fault.or(events.next())
}

/// Measures the chance of the anomaly at the milliseconds `begin` and `end`, and then bisects the period in
/// which the chance rises most. `measure` returns `None` to give up.
fn search(
    anomaly: String,
    begin: u64,
    end: u64,
    mut measure: impl FnMut(Time) -> Result<Option<Moment>, HarnessError>,
) -> Result<Cause, HarnessError> {
    let mut cause =
        Cause { anomaly, moments: Vec::new(), has_given_operations: false, answer: String::new() };
    let mut due = if end > begin { vec![end, begin] } else { vec![begin] };

    while let Some(time) = due.pop() {
        let Some(moment) = measure(Time::from_millis(time))? else { break };
        cause.moments.push(moment);
        cause.moments.sort_by_key(|moment| moment.time);

        if due.is_empty()
            && cause.moments.len() < MOMENTS
            && let Some(jump) = cause.jump()
        {
            let [from, to] = jump.map(|moment| moment.time.0 / MILLISECOND);
            if to - from > 1 {
                due.push(from.midpoint(to));
            }
        }
    }
    Ok(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(failed: impl Fn(Time) -> u32) -> Cause {
        let measure = |time| Ok(Some(Moment { time, branches: 8, failed: failed(time) }));
        search("stale read".to_owned(), 100, 10_100, measure).unwrap()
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
            require_evidence(is_found, Some(&HarnessError::new("write", "the disk is full")), Time::ZERO)
        };
        assert!(shows(true).is_ok());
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
