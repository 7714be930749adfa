//! `tribunal compare`: tests several systems in the same way, and prints their measurements side by side.

use super::args::CompareArgs;
use super::exit::Exit;
use super::syntax::CommandLine;
use super::terminal::sweep_progress::SweepProgress;
use super::terminal::{self, signals};
use crate::explore::compare::plan::{CompareOptions, ComparePlan};
use crate::explore::compare::{Comparison, baseline, output};
use crate::store::result_folder::{COMPARISON, ResultFolder};
use cluster::HarnessError;
use serde_json::json;
use std::sync::atomic::Ordering;

fn options(args: &CompareArgs, scenarios: Vec<String>, axis: Option<String>) -> CompareOptions {
    CompareOptions {
        systems: args.systems.clone(),
        scenarios,
        axis,
        runs: args.runs,
        test_options: args.options.clone(),
        store: args.store.clone(),
    }
}

/// Tests each system several times, and prints and stores the measurements. The comparison fails only if a
/// value or a verdict is worse than in the earlier comparison that `--baseline` names. `jobs` is `--jobs`.
pub fn compare(args: &CompareArgs, scenarios: Vec<String>, axis: Option<String>, jobs: Option<u16>) -> Exit {
    terminal::start_logging();
    let (plan, baseline) = match prepare(args, options(args, scenarios, axis)) {
        Ok(prepared) => prepared,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };

    let folder = match ResultFolder::create(&args.store, COMPARISON) {
        Ok(folder) => folder,
        Err(error) => return terminal::fail(&error, Exit::Harness),
    };
    let exit = run(plan, baseline.as_ref(), &folder, jobs);
    folder.remove_if_empty();
    exit
}

/// Executes a plan, and prints its result. Only a complete comparison is stored in `folder`.
fn run(plan: ComparePlan, baseline: Option<&Comparison>, folder: &ResultFolder, jobs: Option<u16>) -> Exit {
    let stop = match signals::stop_flag() {
        Ok(stop) => stop,
        Err(error) => return terminal::fail(&error, Exit::Harness),
    };
    let (comparison, conclusion) = Comparison::run(plan, folder, jobs, &stop, &SweepProgress::new());
    let exit = Exit::of(conclusion);

    terminal::print(&output::text(&comparison));
    if stop.load(Ordering::Relaxed) {
        terminal::warn("interrupted: the comparison is incomplete, so it is not stored");
        return exit.combine(Exit::Unknown);
    }
    if comparison.is_empty() {
        return exit.combine(Exit::Unknown);
    }
    exit.combine(publish(&comparison, baseline, folder))
}

/// Returns the plan of the runs and the baseline, and warns where the plan differs from the baseline's.
fn prepare(
    args: &CompareArgs,
    mut request: CompareOptions,
) -> Result<(ComparePlan, Option<Comparison>), HarnessError> {
    let baseline = match &args.baseline {
        Some(path) => Some(baseline::read(path)?),
        None => None,
    };
    if let Some(baseline) = &baseline {
        baseline::inherit(baseline, &mut request);
    }
    let plan = ComparePlan::of(&request, &CommandLine)?;

    if let Some(baseline) = &baseline {
        for warning in baseline::differences(baseline, &plan, &CommandLine)? {
            terminal::warn(&warning);
        }
    }
    Ok((plan, baseline))
}

/// Prints what is worse than in the baseline, and stores a complete comparison.
fn publish(comparison: &Comparison, baseline: Option<&Comparison>, folder: &ResultFolder) -> Exit {
    let regressions =
        baseline.map(|baseline| baseline::regressions(baseline, comparison)).unwrap_or_default();
    for line in &regressions {
        terminal::print(&format!("worse than the baseline: {line}\n"));
    }
    terminal::data(
        || json!({"options": comparison.options, "systems": comparison.systems, "scenarios": comparison.scenarios, "worse": regressions}),
    );
    let claims = baseline.map(|baseline| baseline::claims(baseline, comparison)).unwrap_or_default();
    for (label, text) in claims.lines() {
        terminal::print(&format!("{label}: {text}\n"));
    }
    let exit = if regressions.is_empty() { Exit::from(claims.verdict()) } else { Exit::Invalid };

    match output::write(comparison, folder) {
        Ok(()) => {
            let [page, data] = ["compare.html", "compare.json"].map(|name| folder.store().join(name));
            terminal::print(&format!("\nstored in {} and {}\n", page.display(), data.display()));
            terminal::print(&format!("kept in {}\n", folder.path.display()));
            exit
        }
        Err(error) => exit.combine(terminal::fail(&error, Exit::Harness)),
    }
}
