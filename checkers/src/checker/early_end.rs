//! What a run that ended early can prove.
//!
//! Some anomalies are statements about the end of a history: an element is in no last read, or the replicas
//! still differ. A sound system shows them for a while, and a complete run gives it the time to catch up. So
//! they count only if the run reached its end. This is decided here for all checkers, whenever
//! [`check_all`](crate::check_all) or a [`CheckerSet`](crate::CheckerSet) runs them.

use crate::{Checker, Report, Verdict};
use history::{Event, History, Phase};

/// The names of the anomalies that are about the final state. The list applies to checkers without online
/// support, which do not declare which of their anomalies are final.
const OF_FINAL_STATE: [&str; 8] = [
    "lost element",
    "removed element",
    "diverged",
    "wrong count",
    "lost write",
    "lost commit",
    "torn commit",
    "AC5",
];

/// The names of the anomalies in which a value was read that no call has written so far. Their checkers do
/// not declare them final, because a later call might write the value. They count all the same: each call is
/// recorded before it is sent, so a correct system never returns such a value.
const UNWRITTEN: [&str; 3] = ["garbage-read", "unexpected value", "unsent message"];

/// Follows the phases of a history, event by event.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ending {
    first_phase: Option<Phase>,
    is_done: bool,
}

impl Ending {
    pub fn observe(&mut self, event: &Event) {
        if let Event::Phase(phase) = event {
            self.first_phase.get_or_insert(*phase);
            self.is_done |= *phase == Phase::Done;
        }
    }

    /// Returns whether the events so far are those of a run that has not ended. The histories of other tools
    /// do not show that: their first phase, if they have any, is the final one.
    pub fn is_early(self) -> bool {
        self.first_phase == Some(Phase::Main) && !self.is_done
    }
}

/// Returns whether a history is that of a run that was interrupted, failed, or was killed.
pub fn ended_early(history: &History) -> bool {
    let mut ending = Ending::default();
    for entry in history.entries() {
        ending.observe(&entry.event);
    }
    ending.is_early()
}

/// Returns the report of a checker on a run that ended early, without the anomalies that the rest of the run
/// might have cleared.
pub(crate) fn proven(checker: &dyn Checker, report: Report) -> Report {
    withhold(report, |name| {
        if checker.supports_online() {
            !checker.is_final(name) && !UNWRITTEN.contains(&name)
        } else {
            OF_FINAL_STATE.contains(&name)
        }
    })
}

/// Removes the anomalies with the names for which `needs_end` is true from the report on a run that ended
/// early. If none is left, the verdict is unknown.
pub fn withhold(report: Report, needs_end: impl Fn(&str) -> bool) -> Report {
    if report.verdict != Verdict::Invalid || !report.anomalies.iter().any(|anomaly| needs_end(&anomaly.name))
    {
        return report;
    }

    let Report { checker, summary, mut anomalies, measures, .. } = report;
    anomalies.retain(|anomaly| !needs_end(&anomaly.name));
    let why = format!("the run ended early, and its rest might have cleared this (let it finish): {summary}");
    Report { measures, ..Report::conclude(&checker, anomalies, Some(why), "") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict::{Invalid, Unknown};
    use crate::testing::script::script;
    use crate::testing::{events_of, spaced};
    use crate::{Budget, CheckerSet, Converged, FinalSet, SetFull, TotalQueue, check_all};
    use Phase::{Done, Final, Heal, Main};
    use std::time::Duration;

    /// Checks operations that follow these phases, at once and event by event. Only the phase `Done` comes
    /// after them.
    fn checked(checker: &dyn Checker, phases: &[Phase], text: &str) -> Report {
        let phases =
            |is_last| phases.iter().filter(move |it| (**it == Done) == is_last).map(|it| Event::Phase(*it));
        let events = phases(false).chain(events_of(&script(text))).chain(phases(true));
        let history = spaced(1_000_000_000, events);
        let mut set = CheckerSet::new(&[checker], usize::MAX);
        for (index, entry) in history.entries().iter().enumerate() {
            set.observe(index, entry.clone());
        }

        let reports = check_all(&[checker], &history, &Budget::default());
        assert_eq!(set.finish(&Budget::default()).0, reports, "{text}");
        reports[0].clone()
    }

    #[test]
    fn the_final_state_counts_only_at_the_end_of_a_run() {
        let converged = Converged { grace: Duration::ZERO };
        let eventual = SetFull { linearizable: false };
        for (checker, text) in [
            (&FinalSet as &dyn Checker, "A add 1 ok; B elements []"),
            (&eventual, "A add 1 ok; B elements []"),
            (&converged, "A#1 add 1 ok; A#1 elements [1]; B#2 elements []"),
            (&converged, "A#1 inc 2 ok; A#1 count 2; B#2 count 0"),
            (&TotalQueue::default(), "A enq 1 ok; A enq 2 ok; B deq 1; B deq nil"),
        ] {
            let verdict = |phases: &[Phase]| checked(checker, phases, text).verdict;
            let early = [verdict(&[Main]), verdict(&[Main, Heal]), verdict(&[Main, Heal, Final])];
            assert_eq!((early, verdict(&[Main, Heal, Final, Done])), ([Unknown; 3], Invalid), "{text}");

            // Other tools record no end.
            assert_eq!(
                [verdict(&[]), verdict(&[Final]), verdict(&[Final, Main, Final])],
                [Invalid; 3],
                "{text}"
            );
        }
    }

    #[test]
    fn what_no_sound_system_ever_shows_remains_a_violation() {
        for (checker, text, summary) in [
            (&FinalSet as &dyn Checker, "A add 1 ok; B elements [9]", "1 × unexpected element"),
            (&SetFull { linearizable: true }, "A add 1 ok; B elements []", "1 × lost element"),
            (&Converged::default(), "A#1 add 1 fail; A#1 elements [1]", "1 × aborted read"),
            (&TotalQueue::default(), "B deq 7", "1 × unexpected value"),
        ] {
            let report = checked(checker, &[Main], text);
            assert_eq!((report.verdict, &*report.summary), (Invalid, summary), "{text}");
        }
    }
}
