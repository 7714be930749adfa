//! `tribunal doctor`: which faults each target can inject here, and how to enable the others.

use crate::cli::args::target_options;
use crate::cli::args::{DoctorArgs, EngineArgs, Target};
use crate::cli::exit::Exit;
use crate::cli::system_check;
use crate::cli::terminal;
use crate::run::deployment::Deployment;
use crate::spec::target::SPARES;
use clap::ValueEnum;
use cluster::HarnessError;
use history::FaultKind;
use live::ssh::NEEDS_SPARES;
use serde_json::json;
use std::fmt::Write;
use std::path::PathBuf;

/// Prints which faults each [`Target`] can inject, or, if `args` names a system, tries its definition. Returns `Exit::Valid` if
/// the system or all targets that options select can be used; without such options, one usable target is enough.
pub fn doctor(args: &DoctorArgs) -> Exit {
    let targets = targets(args);
    if let Err(error) = refuse_without_effect(args, &targets) {
        return terminal::fail(&error, Exit::Usage);
    }
    if let Some(system) = &args.system {
        return system_check::check(system, args);
    }
    if args.ssh.hosts.is_some()
        && let Err(error) = target_options::hosts(&args.ssh)
    {
        return terminal::fail(&error, Exit::Usage);
    }
    let (mut page, mut any_usable, mut selected_unusable) = (String::new(), false, false);
    for target in targets {
        let supported = if target == Target::Ssh {
            examine_hosts(args, &mut page)
        } else {
            examine(target, args, &mut page)
        };
        any_usable |= supported;
        selected_unusable |= !supported && is_selected(target, args);
    }
    terminal::print(&page);
    if any_usable && !selected_unusable { Exit::Valid } else { Exit::Unknown }
}

/// Returns the targets to examine. A system is tried on only one.
fn targets(args: &DoctorArgs) -> Vec<Target> {
    // Hosts are examined only if they are named.
    let examined_by_default =
        |target: &Target| *target != Target::Auto && (*target != Target::Ssh || args.ssh.hosts.is_some());
    match (args.on, &args.system) {
        (Some(target), _) => vec![target],
        (None, Some(_)) => vec![Target::Auto],
        (None, None) => Target::value_variants().iter().copied().filter(examined_by_default).collect(),
    }
}

/// Refuses options that would be ignored. Those that version 0.1 ignored only cause a warning, unless there is a system to try,
/// which version 0.1 could not do.
fn refuse_without_effect(args: &DoctorArgs, targets: &[Target]) -> Result<(), HarnessError> {
    let refused = |flag: &str, why: String| Err(HarnessError::new(format!("use {flag}"), why));
    for option in target_options::misplaced_options(&args.ssh, &args.engine, args.kernel.as_deref(), targets)
    {
        let (flag, target) = (option.flag, option.target);
        let why = match target {
            Target::Ssh => "it requires --on ssh and --hosts FILE".to_owned(),
            target => format!("it requires --on {}", target.name()),
        };
        // Version 0.1 refused --containers only in tests.
        let was_ignored = option.was_ignored || flag == "--containers";
        if !was_ignored || args.system.is_some() {
            return refused(flag, why);
        }
        terminal::warn(&format!("{flag} has no effect: {why}"));
    }
    match (&args.system, &args.ssh.hosts) {
        (None, _) if args.engine.image.is_some() => {
            refused("--image", "it requires the definition of a system to try".to_owned())
        }
        (None, None) if args.nodes.is_some() => {
            terminal::warn(
                "--nodes has no effect: it requires --hosts FILE, or the definition of a system to try",
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns whether a target was selected, by `--on` or by an option that only this target uses.
fn is_selected(target: Target, args: &DoctorArgs) -> bool {
    let named = match target {
        Target::Ssh => args.ssh.hosts.is_some(),
        Target::Docker => {
            let EngineArgs { docker_command, containers, compose, .. } = &args.engine;
            !containers.is_empty() || compose.is_some() || docker_command != "docker"
        }
        _ => false,
    };
    named || args.on == Some(target)
}

/// Adds the rows of one target. Returns whether it can be used.
fn examine(target: Target, args: &DoctorArgs, page: &mut String) -> bool {
    let mut engine = args.engine.clone();
    let target = match target_options::resolve(target) {
        Ok((target, _)) => target,
        Err(error) => {
            return unusable(target, &error.to_string(), page);
        }
    };
    if target == Target::Docker {
        let found =
            target_options::with_compose_containers(args.engine.clone()).map_err(|error| error.to_string());
        let usable = found.and_then(|args| {
            engine = args;
            target_options::docker_options(&engine).check_support()
        });
        if let Err(why) = usable {
            return unusable(target, &why, page);
        }
    }
    if target == Target::Vm
        && let Err(error) = vm::check_available(args.kernel.as_deref())
    {
        return unusable(target, &error.to_string(), page);
    }
    let on = target.with_options(&engine, &args.ssh, args.kernel.as_deref());
    let deployment = Deployment {
        lossy_disks: linux::disk::check_support_at(&store()).is_ok(),
        ..Deployment::new(on, systems::internal::find("raft").expect("there is Raft"), 5, SPARES, store())
    };
    let name = target.name();
    match deployment.prepare() {
        Err(error) => unusable(target, &error.to_string(), page),
        Ok(cluster) => {
            for (kind, support) in deployment.abilities(cluster.as_ref()).faults {
                let _ = writeln!(page, "{name:7} {}", ability(target, None, kind, &support));
            }
            true
        }
    }
}

/// Adds the row of a target that cannot be used. Returns false.
fn unusable(target: Target, why: &str, page: &mut String) -> bool {
    terminal::data(|| json!({"target": target.name(), "supported": false, "why": why}));
    let _ = writeln!(page, "{:7} cannot be used: {why}", target.name());
    false
}

/// Reports whether a target or one of its hosts supports a fault, and returns the end of its row.
fn ability(target: Target, host: Option<&str>, kind: FaultKind, support: &Result<(), String>) -> String {
    let why = support.as_ref().err().map(String::as_str);
    terminal::data(
        || json!({"target": target.name(), "host": host, "fault": kind.name(), "supported": why.is_none(), "why": why}),
    );
    format!("{:10} {:7} {}", kind.name(), if why.is_none() { "yes" } else { "no" }, why.unwrap_or_default())
}

/// Returns the directory in which `tribunal test` would create run directories; whether lossy disks can be mounted
/// depends on it.
fn store() -> PathBuf {
    let store = std::env::var_os("TRIBUNAL_STORE").map_or_else(|| PathBuf::from("store"), PathBuf::from);
    if store.is_dir() { store } else { PathBuf::from(".") }
}

/// Adds the rows of each host. Returns whether the hosts can be used.
fn examine_hosts(args: &DoctorArgs, page: &mut String) -> bool {
    let options = target_options::ssh_options(&args.ssh, &target_options::docker_options(&args.engine));
    let probed = target_options::hosts(&args.ssh).and_then(|hosts| {
        let spares = args.nodes.map_or(Ok(0), |nodes| target_options::spare_hosts(&args.ssh, nodes))?;
        Ok((spares, live::ssh::probe(&hosts, &options)?))
    });
    match probed {
        Err(error) => unusable(Target::Ssh, &error.to_string(), page),
        Ok((spares, rows)) => {
            let is_usable = |host: &str| rows.iter().any(|row| row.host == host && row.able.is_ok());
            let are_usable = rows.iter().all(|row| is_usable(&row.host));
            for mut row in rows {
                if row.fault == FaultKind::Members && spares == 0 && row.able.is_ok() {
                    row.able = Err(NEEDS_SPARES.to_owned());
                }
                let _ = writeln!(
                    page,
                    "ssh {:10} {}",
                    row.host,
                    ability(Target::Ssh, Some(&row.host), row.fault, &row.able)
                );
            }
            are_usable
        }
    }
}
