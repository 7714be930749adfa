//! Programs that speak Maelstrom's protocol as systems: their settings, targets and workloads.

use super::{Faults, Target, TestSpec};
use crate::backends::Form;
use crate::backends::nodes::maelstrom_programs::options;
use cluster::{Abilities, HarnessError};
use history::{AwaitedEvent, FaultKind, MessageKind};
use linux::virtual_time::Supervisor;
use nemesis::{FaultSpec, NemesisSpec, PlanStyle};
use std::time::Duration;
use systems::internal::{Description, SystemSpec};
use workloads::WorkloadInfo;

/// Returns the definition of a system if it is such a program.
pub fn definition(system: &SystemSpec) -> Option<&Description> {
    if let SystemSpec::Defined(definition) = system {
        definition.speaks_maelstrom().then_some(definition)
    } else {
        None
    }
}

/// Returns whether the system with this name is such a program.
pub fn is_program(system: &str) -> bool {
    systems::names_file(system)
        && systems::internal::find(system).is_ok_and(|system| definition(&system).is_some())
}

/// Returns whether the system with this name can run in the simulator here: a protocol of the reference node, or such a program.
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

/// Returns the kinds of messages that the faults of a test name. Which ones a program has shows only when it runs.
pub fn named_messages(faults: &Faults) -> Vec<MessageKind> {
    let specs: Vec<FaultSpec> = match faults {
        Faults::List(list) => {
            let (_, others, last) = PlanStyle::split(list);
            // What is invalid is refused when the faults are planned.
            let parsed = |item| FaultSpec::parse_list(item, &Abilities::default()).unwrap_or_default();
            others.split(',').chain(last.split(',')).flat_map(parsed).collect()
        }
        Faults::File { text, .. } => {
            NemesisSpec::read(text, Duration::ZERO).map(|spec| spec.fault_specs).unwrap_or_default()
        }
        Faults::Default | Faults::Plan(_) => Vec::new(),
    };

    let awaited = specs.iter().filter_map(|spec| match spec.when {
        Some(AwaitedEvent::Received(kind)) => Some(kind),
        _ => None,
    });
    let affected = specs.iter().filter(|spec| spec.kind == FaultKind::Packets).filter_map(|spec| {
        spec.parameters.only.or(spec.parameters.trouble.and_then(|link_fault| link_fault.only))
    });
    awaited.chain(affected).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_that_faults_aim_at_are_named() {
        let named = |faults| Vec::from_iter(named_messages(&faults).iter().map(MessageKind::to_string));
        let list = "partition:flap=200ms,packets:loss=gossip,kill@received:vote,packets:hold=sync@end";
        assert_eq!(named(Faults::List(list.to_owned())), ["vote", "gossip", "sync"]);

        let text =
            "# only losses, not received:vote\n[[fault]]\nkind = 'packets'\nhow = 'loss'\nonly\t=\t'gossip'";
        assert_eq!(named(Faults::File { file: "nemesis.toml".into(), text: text.to_owned() }), ["gossip"]);
    }
}
