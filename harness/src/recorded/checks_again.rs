//! Repeats the checks of a definition for `tribunal check`, as far as they do not need the system.

use super::run::on_this_machine;
use crate::check::rules;
use crate::spec::rules::Rules;
use crate::spec::{TestSpec, setup};
use crate::store::run_directory::{RunDirectory, TestFile};
use crate::store::{masking, seal};
use checkers::{Budget, Report};
use history::History;
use std::sync::atomic::AtomicBool;
use systems::internal::SystemSpec;

/// Returns the reports of the checks of a run. They are those of the definition as it is today, if the run was recorded in its
/// directory or is `trusted`; otherwise the stored ones, and `warn` gets the reason.
pub fn reports(
    run: &RunDirectory,
    test: &TestFile,
    history: &History,
    budget: &Budget,
    trusted: bool,
    warn: impl FnOnce(&str),
) -> Vec<Report> {
    if test.application.checks.is_empty() {
        return Vec::new();
    }
    if test.workload.starts_with(workloads::maelstrom::PREFIX)
        && test.application.checks == [crate::check::limits::NAME]
    {
        return rules::stored(run, &test.application.checks, history);
    }
    let again = |spec: TestSpec| {
        if !trusted && !seal::is_own(&run.path.join("."), test) {
            return Err(
                "it was copied or changed after it was recorded; if you trust its author, add --trust"
                    .to_owned(),
            );
        }
        if masking::has_changed_evidence(run) {
            return Err("secrets were masked in its history or its logs after they were checked".to_owned());
        }

        let spec = on_this_machine(spec, &run.path);
        let SystemSpec::Defined(definition) = setup::system(&spec).map_err(|error| error.to_string())? else {
            return Err("it has no definition".to_owned());
        };
        let checks = Rules::of(&definition)?.checks_of(&spec, &test.workload);
        Ok(rules::conclude(&checks, &definition, run, history, (budget, &AtomicBool::new(false))))
    };
    test.spec().ok_or_else(|| "its test.json does not describe it".to_owned()).and_then(again).unwrap_or_else(
        |why| {
            warn(&format!("the checks of this run show their stored results, and were not repeated: {why}"));
            rules::stored(run, &test.application.checks, history)
        },
    )
}
