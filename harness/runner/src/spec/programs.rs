//! Programs that speak Maelstrom's protocol as systems: their settings, targets and workloads.
//!
//! Such a program is a node for Maelstrom, the workbench of Jepsen: it exchanges JSON messages on its
//! standard input and output. It runs in the simulator if this machine supports that, and otherwise as local
//! processes.

use super::{Target, TestSpec, refuse};
use crate::backends::Form;
use crate::backends::nodes::maelstrom_programs::options;
use cluster::HarnessError;
use linux::virtual_time::Supervisor;
use systems::{Definition, SystemSpec};
use workloads::WorkloadInfo;

/// Returns the definition of a system if the system is a Maelstrom program.
pub fn definition(system: &SystemSpec) -> Option<&Definition> {
    match system {
        SystemSpec::Defined(definition) if definition.speaks_maelstrom() => Some(definition),
        _ => None,
    }
}

/// Returns whether the system with this name is a Maelstrom program.
pub fn is_program(system: &str) -> bool {
    systems::names_file(system) && systems::find(system).is_ok_and(|system| definition(&system).is_some())
}

/// Returns whether the system with this name can run in the simulator on this machine, as a built-in protocol
/// or as a Maelstrom program.
pub fn is_simulated(system: &str) -> bool {
    protocols::catalog::lookup(system).is_some()
        || (is_program(system) && Supervisor::check_support().is_ok())
}

/// Chooses the target for a Maelstrom program: the simulator if it works on this machine, or else local
/// processes. In the second case, also returns why the simulator does not work.
pub fn default_target() -> (Target, Option<String>) {
    match Supervisor::check_support() {
        Ok(()) => (Target::sim(), None),
        Err(why) => (Target::Local, Some(why)),
    }
}

/// Returns the workload of a test.
///
/// # Errors
/// If Maelstrom has no workload with the requested name.
pub fn workload(spec: &TestSpec) -> Result<&'static WorkloadInfo, String> {
    match &spec.workload {
        Some(name) => workloads::maelstrom::lookup(name),
        None => Ok(&workloads::maelstrom::WORKLOADS[0]),
    }
}

/// Refuses a test that a Maelstrom program cannot run.
///
/// # Errors
/// If the test has a command, an option, a limit or a target that does not apply to the program.
pub fn check(spec: &TestSpec, definition: &Definition) -> Result<(), HarnessError> {
    let limits = options(definition)?.limits;
    let has_elements = workload(spec).is_ok_and(|workload| workload.calls.contains(&history::CallKind::Add));

    if !spec.command.is_empty() {
        return refuse("a command after --", "give the arguments of the program as --set 'args=[\"…\"]'");
    }
    if spec.delay_threads {
        return refuse("--delay-threads", "with --on sim, the seed orders the threads of such a program");
    }
    if (limits.latency.is_some() || limits.median_latency.is_some()) && !has_elements {
        return refuse("a limit on the latency", "only the workloads broadcast and g-set measure it");
    }
    Form::Maelstrom.require_of(spec.on.backend())
}
