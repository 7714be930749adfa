//! Decides whether a test keeps failing only because an interrupted pass (one execution of the suite) has
//! left data behind, for example between creating a row and deleting it. That is no bug of the system.
//!
//! Only a *control run* can show that: it injects no faults, but kills the suite at chosen moments. A test
//! that then fails in the same way is a *leftover*, and is set aside. A test for which the evidence is weaker
//! is *doubtful*: it is no anomaly, but the run is not valid either.

use super::failures::{self, Failure};
use super::log::{FailedPass, SuiteLog};
use crate::check::fault_results::{FaultAttempt, FaultResult};
use std::time::Duration;

/// The largest number of passes that one control run interrupts.
const MAX_INTERRUPTIONS: usize = 8;

/// Parts of the error messages of a test that tries to create an object which still exists.
const OF_DUPLICATES: [&str; 7] = [
    "already exist",
    "duplicate key",
    "duplicate entry",
    "uniqueviolation",
    "unique constraint",
    "409 ==",
    "conflict",
];

impl SuiteLog {
    /// Returns whether leftover data could explain a failure after the repair. Such data cannot explain a
    /// connection error.
    pub fn may_have_leftovers(&self) -> bool {
        self.unexplained().any(|(_, failure)| !failure.is_of_connection())
    }

    /// Returns whether a pass has failed before that of a suspect, and so may have left data behind.
    pub fn may_suspects_have_leftovers(&self) -> bool {
        self.suspects().any(|(pass, _)| self.failed[0].number < pass.number)
    }

    /// Plans up to two control runs. Returns a list for each, with the time after which each of its passes is
    /// killed. `is_exact` is whether the target repeats its timing.
    pub fn controls(&self, faults: &[FaultAttempt], is_exact: bool) -> Vec<Vec<Duration>> {
        let mut faults: Vec<&FaultAttempt> = faults.iter().collect();
        faults.retain(|fault| fault.result != FaultResult::Skipped && fault.kind != history::FaultKind::Hold);
        let interrupted: Vec<&FailedPass> = self.failed.iter().filter(|pass| !pass.is_after_repair).collect();
        if interrupted.is_empty() {
            return Vec::new();
        }

        // The first control repeats the moments at which faults have begun.
        let mut exact = Vec::new();
        for pass in interrupted {
            let during = faults.iter().map(|fault| fault.at).filter(|at| (pass.begin..pass.end).contains(at));
            if let Some(first) = during.min() {
                exact.push(first.since(pass.begin));
            }
        }
        exact.truncate(MAX_INTERRUPTIONS);

        // These faults may hit a request long after they have begun.
        let hits_later =
            faults.iter().any(|fault| ["request", "connection", "packets"].contains(&fault.label()));
        if is_exact && !hits_later {
            return if exact.is_empty() { Vec::new() } else { vec![exact] };
        }

        // The second control spreads its moments over the requests of a pass, or else evenly over its
        // duration.
        let mut spread = self.baseline.requests.clone();
        if spread.is_empty() {
            let shares = 1..=MAX_INTERRUPTIONS as u64;
            spread.extend(
                shares.map(|share| self.baseline.milliseconds * share / (MAX_INTERRUPTIONS as u64 + 1)),
            );
        }
        spread.dedup();
        let step = spread.len().div_ceil(MAX_INTERRUPTIONS);
        let spread =
            spread.into_iter().step_by(step).map(|milliseconds| Duration::from_millis(milliseconds + 1));

        let mut controls = vec![exact, spread.collect()];
        controls.retain(|moments| !moments.is_empty());
        controls
    }

    /// Sets aside the tests that go on failing in the same way in a control run.
    pub fn set_aside_like(&mut self, control: &SuiteLog) {
        let (Some(last), Some(of_control)) = (self.last_if_failing(), control.last_if_failing()) else {
            return;
        };
        // Another step of a script may fail too.
        let has_same_ending =
            last.ending.code == of_control.ending.code && last.ending.trailing == of_control.ending.trailing;

        let mut leftovers = Vec::new();
        let mut doubtful = Vec::new();
        for failure in &last.failures {
            let Some(same) = of_control.failures.iter().find(|other| other.is_like(failure)) else {
                continue;
            };
            if has_same_ending
                && failure.is_among(&same.full_names)
                && failure.message_words() == same.message_words()
            {
                leftovers.extend(failure.full_names.iter().cloned());
            } else if failure.full_names.is_empty() || failure.is_among(&same.full_names) {
                doubtful.push(failure.test.clone());
            }
        }
        self.leftovers.extend(leftovers);
        self.doubtful.extend(doubtful);
    }

    /// Marks the tests as doubtful that a fault has interrupted, and that now report that their data exists
    /// already. They are then no anomaly, but the run is no pass either. This is for targets on which a
    /// control run is impossible, or can miss the moment.
    pub fn doubt_duplicates(&mut self) {
        let mut doubtful = Vec::new();
        for (_, failure) in self.unexplained() {
            let under_faults = self.failed.iter().filter(|pass| !pass.is_after_repair);
            let mut earlier = under_faults.flat_map(|pass| &pass.failures);
            if is_duplicate(failure)
                && earlier.any(|other| other.test == failure.test && !is_duplicate(other))
            {
                doubtful.push(failure.test.clone());
            }
        }
        self.doubtful.extend(doubtful);
    }
}

fn is_duplicate(failure: &Failure) -> bool {
    let errors = failure.traceback.lines().filter(|line| line.starts_with("E "));
    let mut lines = errors.chain([failures::last_line(&failure.traceback)]).map(str::to_lowercase);
    lines.any(|line| OF_DUPLICATES.iter().any(|words| line.contains(words)))
}
