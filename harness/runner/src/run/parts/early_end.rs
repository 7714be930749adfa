//! Ends the main phase before its time limit.

use crate::run::engine::{Notice, Part, State};
use cluster::HarnessError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Ends the main phase once a flag is set, as by a check that has found a violation.
pub struct EndOnFlag(pub Arc<AtomicBool>);

impl Part for EndOnFlag {
    fn ends_main_phase(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Ends the main phase when the workload has no further calls. The workload for an API ends early only if
/// further faults would meet nothing.
#[derive(Default)]
pub struct EndWithWorkload {
    is_done: bool,
}

impl Part for EndWithWorkload {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        self.is_done |= matches!(notice, Notice::WorkloadDone);
        Ok(())
    }

    fn ends_main_phase(&self) -> bool {
        self.is_done
    }
}
