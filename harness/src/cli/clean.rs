//! `tribunal clean`: removes what killed runs left behind and reverts their faults.
//!
//! A run cleans up after itself, also after an error, and network namespaces vanish with their process. If
//! the controller is killed with SIGKILL, it can leave mounts of lossy disks, containers, cgroups,
//! processes of the command of `up`, faults of its definition, and faults in containers of the user. The
//! warden process removes these, unless it was killed too.

use crate::cli::args::EngineArgs;
use crate::cli::args::targets::{InfrastructureArgs, MachineArgs, TargetName, TargetOptions};
use crate::cli::exit::{Exit, Failure};
use crate::cli::terminal;
use cluster::HarnessError;
use linux::lineage::{Lineage, Role};
use linux::process::Process;
use runner::backends::interface::Cleaned;
use serde_json::json;
use std::fmt::{Display, Write};

/// Removes the mounts, cgroups, containers and files that ended runs have left, and reverts their
/// faults in the user's containers. Returns `Exit::Harness` if a step fails, and `Exit::Usage` if an option
/// or the list of hosts is invalid.
pub fn clean(infrastructure: InfrastructureArgs) -> Result<Exit, Failure> {
    // A mistake in the options is reported before anything is removed.
    let options = TargetOptions { machine: MachineArgs::default(), infrastructure };
    refuse_without_effect(&options).and_then(|()| options.validate()).map_err(Failure::usage)?;

    // First clean up the leftovers that can be found without any options.
    let mut report = Report::default();
    for session in Lineage::orphaned(Role::Session) {
        report.add(session.end().map(|count| format!("ended {count} processes of the command of `up`")));
    }
    match linux::disk::leftovers() {
        Ok(mounts) => {
            for mount in &mounts {
                let removed = linux::disk::unmount_leftover(mount);
                report.add(removed.map(|()| format!("removed the mount {}", mount.display())));
            }
        }
        Err(why) => report.add_failure(why),
    }
    for group in live::clean_groups() {
        report.add(group.map(|group| format!("removed the cgroup {}", group.display())));
    }
    for container in live::clean_external_containers() {
        report.add(container.map(|name| format!("reverted the faults in the container {name}")));
    }
    for step in live::clean_images() {
        report.add(step);
    }
    for step in systems::repair_faults(Process::is_gone, systems::RepairOutput::Withheld) {
        report.add(step);
    }
    for step in live::kubernetes::clean_recorded() {
        report.add(step);
    }

    // Then let each reachable target remove its own leftovers.
    for name in options.reachable() {
        for cleaned in options.target(name).backend().clean() {
            match cleaned {
                Cleaned::Done(step) => report.add_success(&step),
                Cleaned::Failed(why) => report.add_failure(why),
                Cleaned::Unchecked(why) => terminal::warn(&why),
            }
        }
    }

    terminal::print(if report.text.is_empty() { "nothing to clean\n" } else { &report.text });
    Ok(if report.has_failed { Exit::Harness } else { Exit::Valid })
}

/// The results of the steps so far. Failures are printed at once, and successes at the end.
#[derive(Default)]
struct Report {
    /// A line for each step that has succeeded.
    text: String,
    has_failed: bool,
}

impl Report {
    fn add(&mut self, step: Result<String, impl Display>) {
        match step {
            Ok(step) => self.add_success(&step),
            Err(why) => self.add_failure(why),
        }
    }

    fn add_success(&mut self, step: &str) {
        terminal::data(|| json!({"done": step}));
        let _ = writeln!(self.text, "{step}");
    }

    fn add_failure(&mut self, why: impl Display) {
        let why = why.to_string();
        self.has_failed = true;
        terminal::data(|| json!({"error": why}));
        terminal::warn(&why);
    }
}

/// Refuses options for hosts or pods if no hosts or cluster are given, since nothing would be cleaned there.
/// Also refuses those that select containers or pods, since cleaning covers all of them.
fn refuse_without_effect(options: &TargetOptions) -> Result<(), HarnessError> {
    if let Some(option) = options.misplaced(&options.reachable()) {
        let is_of_pods = option.target == TargetName::Kubernetes;
        let why =
            if is_of_pods { "it requires --kube-context or --namespace" } else { "it requires --hosts FILE" };
        return Err(HarnessError::new(format!("use {}", option.flag), why));
    }

    let EngineArgs { containers, compose, image, .. } = &options.infrastructure.engine;
    let ignored = [
        (!containers.is_empty(), "--containers"),
        (compose.is_some(), "--compose"),
        (image.is_some(), "--image"),
        (!options.infrastructure.pods.manifests.is_empty(), "--manifests"),
        (options.infrastructure.pods.selector.is_some(), "--selector"),
    ];
    if let Some((_, flag)) = ignored.into_iter().find(|(is_typed, _)| *is_typed) {
        let why = "`tribunal clean` reverts the faults in all containers, and removes only its own";
        return Err(HarnessError::new(format!("use {flag}"), why));
    }
    Ok(())
}
