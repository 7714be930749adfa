//! `tribunal clean`: removes what killed runs left behind and reverts their faults.
//!
//! A run cleans up after itself, also after an error, and network namespaces vanish with their process. If
//! the controller is killed with SIGKILL, it can leave mounts of lossy disks, containers, control groups,
//! processes of the command of `up`, faults of its definition, and faults in containers of the user. The
//! warden process removes these, unless it was killed too.

use crate::backends::interface::Cleaned;
use crate::cli::args::EngineArgs;
use crate::cli::args::targets::{InfrastructureArgs, MachineArgs, TargetName, TargetOptions};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use cluster::HarnessError;
use linux::lineage::{Lineage, Role};
use linux::process::Process;
use serde_json::json;
use std::fmt::Write;

/// Removes the mounts, control groups, containers and files that ended runs have left, and reverts their
/// faults in the user's containers. Returns `Exit::Harness` if a step fails, and `Exit::Usage` if an option
/// or the list of hosts is invalid.
pub fn clean(infrastructure: InfrastructureArgs) -> Exit {
    // A mistake in the options is reported before anything is removed.
    let options = TargetOptions { machine: MachineArgs::default(), infrastructure };
    if let Err(error) = refuse_without_effect(&options).and_then(|()| options.validate()) {
        return terminal::fail(&error, Exit::Usage);
    }

    let mut page = String::new();
    let mut failed = false;
    let mut report_step = |done: Result<String, String>| match done {
        Ok(step) => {
            terminal::data(|| json!({"done": step}));
            let _ = writeln!(page, "{step}");
        }
        Err(why) => {
            failed = true;
            terminal::data(|| json!({"error": why}));
            terminal::warn(&why);
        }
    };

    for session in Lineage::orphaned(Role::Session) {
        report_step(session.end().map(|count| format!("ended {count} processes of the command of `up`")));
    }
    match linux::disk::leftovers() {
        Ok(mounts) => {
            for mount in mounts.iter() {
                let removed = linux::disk::unmount_leftover(mount)
                    .map(|()| format!("removed the mount {}", mount.display()));
                report_step(removed.map_err(|why| why.to_string()));
            }
        }
        Err(why) => report_step(Err(why.to_string())),
    }
    for group in live::clean_groups() {
        let removed = group.map(|group| format!("removed the cgroup {}", group.display()));
        report_step(removed.map_err(|why| why.to_string()));
    }
    for container in live::clean_external_containers() {
        report_step(container.map(|name| format!("reverted the faults in the container {name}")));
    }
    live::internal::clean_images().into_iter().for_each(&mut report_step);
    systems::repair_faults(Process::is_gone).into_iter().for_each(&mut report_step);
    for step in live::kubernetes::clean_recorded() {
        report_step(step.map_err(|error| error.to_string()));
    }

    for cleaned in options.reachable().into_iter().flat_map(|name| options.target(name).backend().clean()) {
        match cleaned {
            Cleaned::Done(step) => report_step(Ok(step)),
            Cleaned::Failed(why) => report_step(Err(why)),
            Cleaned::Unchecked(why) => terminal::warn(&why),
        }
    }

    terminal::print(if page.is_empty() { "nothing to clean\n" } else { &page });
    if failed { Exit::Harness } else { Exit::Valid }
}

/// Refuses options for hosts if no hosts are given, since they would not be cleaned. Options that version 0.1
/// ignored, and those without which more is cleaned, only cause a warning.
fn refuse_without_effect(options: &TargetOptions) -> Result<(), HarnessError> {
    for option in options.misplaced(&options.reachable()) {
        let is_of_pods = option.target == TargetName::Kubernetes;
        let flag = option.flag;
        let why =
            if is_of_pods { "it requires --kube-context or --namespace" } else { "it requires --hosts FILE" };
        if !option.was_ignored {
            return Err(HarnessError::new(format!("use {flag}"), why));
        }
        terminal::warn(&format!("{flag} has no effect: {why}"));
    }

    let EngineArgs { containers, compose, image, .. } = &options.infrastructure.engine;
    let ignored = [
        (!containers.is_empty(), "--containers"),
        (compose.is_some(), "--compose"),
        (image.is_some(), "--image"),
        (!options.infrastructure.pods.manifests.is_empty(), "--manifests"),
        (options.infrastructure.pods.selector.is_some(), "--selector"),
    ];
    for (_, flag) in ignored.iter().filter(|(typed, _)| *typed) {
        terminal::warn(&format!(
            "{flag} has no effect: `tribunal clean` reverts the faults in all containers, and removes only its own"
        ));
    }
    Ok(())
}
