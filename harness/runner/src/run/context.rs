//! What all stages of a run with a directory share.

use super::Reporter;
use super::by_hand::Session;
use super::files::RunFiles;
use super::resolved::Resolved;
use crate::spec::TestSpec;
use crate::spec::faults::PlannedFaults;

/// A test with its faults and its files.
pub(super) struct Context {
    pub resolved: Resolved,
    pub faults: PlannedFaults,
    pub files: RunFiles,
    /// Where the nodes are, if the name of the target does not say that.
    pub place: Option<String>,
    pub purpose: Purpose,
}

/// What the caller wants of a run, besides what its test says.
#[derive(Default)]
pub(super) struct Purpose {
    /// Whether the links `latest` stay as they are.
    pub is_one_of_many: bool,
    /// The machine that the run must use, if it repeats another exactly.
    pub recorded_machine: Option<vm::Identity>,
    /// When a run in a virtual machine stops for a shell, or to be copied for a branch.
    pub planned_stop: Option<vm::PlannedStop>,
    /// What the user does meanwhile, if the faults are given by hand.
    pub session: Option<Session>,
}

impl Context {
    pub fn spec(&self) -> &TestSpec {
        &self.resolved.test.spec
    }

    /// Makes the links `latest` point to this run, unless it is one of many.
    pub fn link_latest(&self, reporter: &mut dyn Reporter) {
        if !self.purpose.is_one_of_many
            && let Err(error) = self.files.directory.link_latest()
        {
            reporter.warning(&error.to_string());
        }
    }
}
