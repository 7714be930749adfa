//! `tribunal doctor`: which faults each target can inject here, and how to enable the others.
//!
//! For each target, the backend examines a request for a Raft cluster of five nodes, and one row is printed
//! per kind of fault. If the command names a system, `system_check` tries its definition instead.

use crate::cli::args::{DoctorArgs, TargetName};
use crate::cli::checklist::Checklist;
use crate::cli::exit::{Exit, Failure};
use crate::cli::{system_check, terminal};
use cluster::HarnessError;
use runner::backends::interface::Support;
use runner::backends::{Disks, Request, SPARES};
use runner::check::promises::{Promises, Standing};
use runner::run::warden;
use runner::spec::Target;
use serde_json::json;
use std::fmt::Write;

/// Prints which faults each [`Target`] can inject, or, if `args` names a system, tries its definition.
/// Returns `Exit::Valid` if the system or all targets that options select can be used; without such options,
/// one usable target is enough.
pub fn doctor(args: &DoctorArgs) -> Result<Exit, Failure> {
    let on = args.targets.on;
    let options = args.targets.options();
    let targets = match (on, &args.system) {
        (Some(name), _) => vec![name],
        // A system is tried on only one target.
        (None, Some(_)) => vec![TargetName::Auto],
        (None, None) => options.reachable(),
    };

    refuse_without_effect(args, &targets).map_err(Failure::usage)?;
    if let Some(system) = &args.system {
        return try_system(system, args);
    }
    options.validate().map_err(Failure::usage)?;

    let mut page = String::new();
    let mut promises = Promises::default();
    for name in targets {
        let is_selected = on == Some(name) || options.point_to(name);
        if add_rows(options.target(name), args.nodes, &mut page) {
            promises.add(name.name(), Standing::Held("it can be used".to_owned()));
        } else if is_selected {
            promises.add(name.name(), Standing::NotTested("it cannot be used".to_owned()));
        } else {
            promises.leave_out(name.name(), "no option selects it");
        }
    }

    terminal::print(&page);
    Ok(promises.verdict().into())
}

/// Tries the definition of a system, and prints the verdict on its parts.
fn try_system(system: &str, args: &DoctorArgs) -> Result<Exit, Failure> {
    let mut list = Checklist::default();
    let tried = system_check::check(system, args, &mut list);
    let promises = list.into_promises();
    // If no step has worked, the error says all.
    if promises.iter().any(|promise| matches!(promise.standing, Standing::Held(_))) {
        for (label, text) in promises.lines().into_iter().filter(|(label, _)| *label == "not tested") {
            terminal::print(&format!("{label:12} {text}\n"));
        }
        terminal::print(&format!("\n{}\n", explore::verdict_line(&promises)));
    }

    let exit = Exit::from(promises.verdict());
    tried.map(|()| exit).map_err(|error| Failure { error, exit: Exit::Unknown })
}

/// Refuses options that would be ignored.
fn refuse_without_effect(args: &DoctorArgs, targets: &[TargetName]) -> Result<(), HarnessError> {
    if let Some(option) = args.targets.options().misplaced(targets) {
        let why = match option.target {
            TargetName::Ssh => "it requires --on ssh and --hosts FILE".to_owned(),
            target => format!("it requires --on {}", target.name()),
        };
        return Err(HarnessError::new(format!("use {}", option.flag), why));
    }

    if args.system.is_some() {
        return Ok(());
    }
    if args.targets.engine.image.is_some() {
        return Err(HarnessError::new("use --image", "it requires the definition of a system to try"));
    }
    if args.nodes.is_some() && args.targets.ssh.hosts.is_none() {
        let why = "it requires --hosts FILE, or the definition of a system to try";
        return Err(HarnessError::new("use --nodes", why));
    }
    Ok(())
}

/// Adds the rows of one target. Returns whether it can be used.
fn add_rows(mut target: Target, nodes: Option<u16>, page: &mut String) -> bool {
    let examined = examine(&mut target, nodes);
    let name = target.name();
    let rows = match examined {
        Ok(rows) => rows,
        Err(why) => {
            terminal::data(|| json!({"target": name, "supported": false, "why": why}));
            let _ = writeln!(page, "{name:7} cannot be used: {why}");
            return false;
        }
    };

    for Support { host, fault, result } in &rows {
        let why = result.as_ref().err();
        terminal::data(
            || json!({"target": name, "host": host, "fault": fault, "supported": why.is_none(), "why": why}),
        );
    }
    for of_host in rows.chunk_by(|one, next| one.host == next.host) {
        let first = &of_host[0];
        let has_one_reason = first.result.is_err() && of_host.iter().all(|row| row.result == first.result);
        if has_one_reason && of_host.len() > 1 {
            add_row(name, "all", first, page);
        } else {
            for row in of_host {
                add_row(name, row.fault, row, page);
            }
        }
    }

    // A host that cannot be reached supports no fault at all.
    let mut hosts = rows.iter().filter_map(|row| row.host.as_ref());
    hosts.all(|host| supports_any_fault(&rows, host))
}

fn add_row(target: &str, faults: &str, row: &Support, page: &mut String) {
    let place = match &row.host {
        Some(host) => format!("{target} {host:10}"),
        None => format!("{target:7}"),
    };
    let (answer, why) = match &row.result {
        Ok(()) => ("yes", ""),
        Err(why) => ("no", why.as_str()),
    };
    let _ = writeln!(page, "{place} {faults:10} {answer:7} {why}");
}

fn supports_any_fault(rows: &[Support], host: &str) -> bool {
    rows.iter().any(|row| row.host.as_deref() == Some(host) && row.result.is_ok())
}

/// Resolves a target, and returns the faults that a cluster of Raft would support there, or why it cannot be
/// used.
fn examine(target: &mut Target, nodes: Option<u16>) -> Result<Vec<Support>, String> {
    let (resolved, _) = target.clone().resolve().map_err(|error| error.to_string())?;
    *target = resolved;
    if let Some(backend) = target.options_mut() {
        backend.look_up().map_err(|error| error.to_string())?;
    }

    // Hosts report themselves whether they can mount lossy disks.
    let is_here = target.properties().disks != Disks::Remote;
    let store = warden::probed_directory();
    let request = Request {
        lossy_disks: is_here && linux::disk::check_support_at(&store).is_ok(),
        ..Request::new(systems::find("raft").expect("there is Raft"), 5, SPARES, store)
    };
    target.backend().examine(&request, nodes)
}
