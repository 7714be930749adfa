//! Repeats the checks of a definition for `tribunal check`, as far as they do not need the system.

use super::run::on_this_machine;
use crate::check::rules;
use crate::spec::rules::{Check, Rules};
use crate::spec::setup;
use crate::store::run_directory::{RunDirectory, TestFile};
use crate::store::{masking, seal};
use checkers::{Budget, Report};
use history::History;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use systems::{Definition, SystemSpec};

/// Returns the reports of the custom checks of a run. If the run was recorded in its directory or is
/// `trusted`, the checks are repeated with the current definition. Otherwise the stored reports are returned,
/// and `warn` receives the reason.
pub fn reports(
    run: &RunDirectory,
    test: &TestFile,
    history: &History,
    budget: &Budget,
    trusted: bool,
    warn: impl FnOnce(&str),
) -> Vec<Report> {
    let recorded = &test.application.checks;
    if test.workload.starts_with(workloads::maelstrom::PREFIX) && *recorded == [crate::check::limits::NAME] {
        return rules::stored(run, recorded, history);
    }

    let why = match todays_checks(run, test, trusted) {
        // Most runs have no checks, and many have no definition, so an error is not worth a warning then. The
        // lookup is still needed, because the definition may have gained checks since the run.
        Err(_) if recorded.is_empty() => return rules::stored(run, &[], history),
        Ok((_, checks)) if checks.is_empty() => return rules::stored(run, &[], history),
        Err(why) => why,
        Ok(_) if masking::has_changed_evidence(run) => {
            "secrets were masked in its history or its logs after they were checked".to_owned()
        }
        Ok((definition, checks)) => {
            return rules::conclude(&checks, &definition, run, history, (budget, &AtomicBool::new(false)));
        }
    };
    warn(&format!("the checks of this run show their stored results, and were not repeated: {why}"));
    rules::stored(run, recorded, history)
}

/// Returns the definition of a run as it is today, with the checks that apply to the run; or why they may not
/// be run.
fn todays_checks(
    run: &RunDirectory,
    test: &TestFile,
    trusted: bool,
) -> Result<(Arc<Definition>, Vec<Check>), String> {
    let spec = test.spec().ok_or("its test.json does not describe it")?;
    if !trusted && !seal::is_own(run, test) {
        return Err(
            "it was copied or changed after it was recorded; if you trust its author, add --trust".to_owned()
        );
    }

    let spec = on_this_machine(spec, &run.path);
    let SystemSpec::Defined(definition) = setup::system(&spec).map_err(|error| error.to_string())? else {
        return Err("it has no definition".to_owned());
    };
    let checks = Rules::of(&definition)?.checks_of(&spec, &test.workload);
    Ok((definition, checks))
}
