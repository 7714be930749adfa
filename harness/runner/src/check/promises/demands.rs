//! What a test promises. It is known before the test runs, and `test.json` has all of it, so a later check of
//! the run has the same promises.

use crate::store::files;
use crate::store::run_directory::{Promised, RunDirectory, TestFile};
use history::FaultKind;
use linux::disk::outside::{self, OutsideFile};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// What a run has to show, besides the guarantees that its checkers and custom checks stand for.
#[derive(Debug, Clone, Default)]
pub struct Demands {
    /// The names of the planned kinds of faults.
    pub faults: Vec<String>,
    /// These faults with their variants, as `--nemesis` lists them.
    pub list: String,
    /// Who has chosen these faults.
    pub choice: Choice,
    /// The kinds of faults that are not planned, with the reason.
    pub left_out: BTreeMap<FaultKind, String>,
    /// The steps of the scenario, and the promises that the test cannot try.
    pub promised: Promised,
    /// Whether the faults were repaired, and a workload has chosen the calls.
    pub recovery: bool,
    /// Whether the operations are those of the user.
    pub has_custom_operations: bool,
    /// A file outside the data directories that a node has read again after a restart. No fault of a disk has
    /// reached it.
    pub unreachable_file: Option<PathBuf>,
}

/// Who has chosen the faults of a run. That decides what the run owes for them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Choice {
    /// The system lists them, or the user has asked for them. Each must take effect, and be tested.
    #[default]
    User,
    /// They are steps of a scenario. Each must take effect, and the other steps say what is read afterwards.
    Scenario,
    /// Tribunal has chosen them for a test suite, which may give some of them nothing to hit. At least one
    /// must take effect.
    Suite,
    /// The seed has chosen them, so they are promises of the sweep.
    Seed,
}

impl Demands {
    /// Returns the demands of the run with this `test.json`.
    pub fn of(run: &RunDirectory, test: &TestFile) -> Demands {
        let spec = test.spec();
        let has_scenario =
            !test.promised.steps.is_empty() || spec.as_ref().is_some_and(|spec| spec.scenario.is_some());
        let is_of_suite =
            spec.as_ref().is_some_and(|spec| spec.allow_missing && !spec.has_picked_operations());
        let choice = if has_scenario {
            Choice::Scenario
        } else if !test.nemesis_optional {
            Choice::User
        } else if is_of_suite && !test.swarm {
            Choice::Suite
        } else {
            Choice::Seed
        };

        let built_in = test.nemesis.iter().map(FaultKind::to_string);
        let outside: Vec<OutsideFile> = files::optional_json(&run.path, outside::FILE).unwrap_or_default();
        Demands {
            faults: built_in.chain(test.application.faults.clone()).collect(),
            list: test.nemesis_list.clone(),
            choice,
            left_out: test.left_out.clone().into_iter().chain(test.missing.clone()).collect(),
            promised: test.promised.clone(),
            recovery: spec.is_some_and(|spec| !spec.no_heal && !spec.has_picked_operations()),
            has_custom_operations: test.application.operations.is_some(),
            unreachable_file: outside.into_iter().find(|file| file.is_read_again).map(|file| file.path),
        }
    }
}
