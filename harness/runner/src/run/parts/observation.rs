//! Shows the progress of a run, and records what its report page needs besides the history.

use crate::check::tally::Tally;
use crate::run::engine::{Notice, Part, State};
use crate::store::observations::Observer;
use cluster::HarnessError;
use history::Time;

/// Passes the time and the counts so far to a function, before each wait.
pub struct ProgressLine<'r>(pub &'r mut dyn FnMut(Time, &Tally));

impl Part for ProgressLine<'_> {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        if let Notice::Waiting { now } = notice {
            (self.0)(*now, &state.journal.tally);
        }
        Ok(())
    }
}

/// Records leaders, terms, clocks, the use of resources, and the evidence of faults.
pub struct Observation<'r>(pub &'r mut Observer);

impl Part for Observation<'_> {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        let Observation(observer) = self;
        match notice {
            Notice::Waiting { .. } => observer.record(&*state.cluster)?,
            Notice::MainPhaseBegins | Notice::PlanEnds => observer.record_usage(&*state.cluster),
            Notice::FaultResult { fault, facts, .. } => {
                if let Some(evidence) = &mut observer.evidence {
                    evidence.record(state.journal.events.next_index(), fault, facts);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
