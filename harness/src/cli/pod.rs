//! The hidden commands that run in the pods of `tribunal sweep --kubernetes`.

use super::exit::{Exit, Failure};
use super::sweep_plan;
use super::terminal::{self, Terminal, signals};
use cluster::HarnessError;
use explore::sweep::kubernetes::pod::{self, Assignment, Part};
use runner::report::count::counted;
use std::ffi::OsString;
use std::io::{stdin, stdout};
use std::path::Path;

/// Runs as a process of a pod, if these arguments of the program request it.
pub fn execute(arguments: &[OsString]) -> Option<Exit> {
    let directory = Path::new(pod::DIRECTORY);
    match arguments {
        [_, command, version] if command == pod::COMMAND => {
            terminal::start_logging();
            // Kubernetes does not replace a pod that ends with `Exit::Usage`.
            let ended = run_part(directory, &version.to_string_lossy());
            Some(terminal::conclude(ended.map_err(Failure::usage)))
        }
        [_, command] if command == pod::CONNECT => {
            let served = pod::connect(directory, &mut stdin().lock(), &mut stdout().lock());
            let failure = |why| Failure::harness(HarnessError::new("serve the controller", why));
            Some(terminal::conclude(served.map(|()| Exit::Valid).map_err(failure)))
        }
        _ => None,
    }
}

/// Runs the tests of this pod. After SIGTERM it fails, so that Kubernetes replaces it.
fn run_part(directory: &Path, version: &str) -> Result<Exit, HarnessError> {
    let stop = signals::stop_flag()?;
    let Some(assignment) = Assignment::receive(directory, version, &stop)? else {
        return Ok(Exit::Harness);
    };
    let specs = sweep_plan::specs(assignment.plan.combinations());
    let added_specs = sweep_plan::specs(assignment.plan.added_combinations());
    let part = Part::new(directory, assignment, specs, added_specs)?;

    terminal::print(&format!("{}\n", counted(part.sweep.tests_left(), "test", "tests")));
    Ok(if part.run(&stop, &Terminal)? { Exit::Valid } else { Exit::Harness })
}
