//! Programs that speak Maelstrom's protocol as systems: their settings, targets and workloads.

use super::{Target, TestSpec};
use crate::backends::Form;
use crate::backends::nodes::maelstrom_programs::options;
use cluster::HarnessError;
use linux::virtual_time::Supervisor;
use systems::internal::{Description, SystemSpec};
use workloads::WorkloadInfo;

/// Returns the definition of a system if it is such a program.
pub fn definition(system: &SystemSpec) -> Option<&Description> {
    if let SystemSpec::Defined(definition) = system {
        if definition.speaks_maelstrom() { Some(definition) } else { None }
    } else {
        None
    }
}

/// Returns whether the system with this name is such a program.
pub fn is_program(system: &str) -> bool {
    systems::names_file(system)
        && systems::internal::find(system).is_ok_and(|system| definition(&system).is_some())
}

/// Returns whether the system with this name can run in the simulator here: a protocol of the reference node,
/// or such a program.
pub fn is_simulated(system: &str) -> bool {
    protocols::catalog::lookup(system).is_some() || is_program(system) && Supervisor::check_support().is_ok()
}

/// Chooses their target: the simulator if it works here. The text is the reason for local processes.
pub fn default_target() -> (Target, Option<String>) {
    Supervisor::check_support().map_or_else(|why| (Target::Local, Some(why)), |()| (Target::sim(), None))
}

/// Returns the workload of a test.
///
/// # Errors
/// If the protocol has none of its name.
pub fn workload(spec: &TestSpec) -> Result<&'static WorkloadInfo, String> {
    spec.workload.as_deref().map_or(Ok(&workloads::maelstrom::WORKLOADS[0]), workloads::maelstrom::lookup)
}

/// Refuses a test that such a program cannot have.
///
/// # Errors
/// If it is one.
pub fn check(spec: &TestSpec, definition: &Description) -> Result<(), HarnessError> {
    let refused = |what: &str, why: &str| Err(HarnessError::new(format!("use {what}"), why));
    let limits = options(definition)?.limits;
    let has_elements = workload(spec).is_ok_and(|it| it.calls.contains(&history::CallKind::Add));

    if !spec.command.is_empty() {
        return refused("a command after --", "give the arguments of the program as --set 'args=[\"…\"]'");
    }
    if spec.delay_threads {
        return refused("--delay-threads", "with --on sim, the seed orders the threads of such a program");
    }
    if limits.latency.or(limits.median_latency).is_some() && !has_elements {
        return refused("a limit on the latency", "only the workloads broadcast and g-set measure it");
    }
    Form::Maelstrom.require_of(spec.on.backend())
}
