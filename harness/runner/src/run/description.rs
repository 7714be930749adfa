//! Builds the `test.json` of a run, from which the run can be checked again and repeated.

use super::context::Context;
use super::resolved::Resolved;
use crate::backends::Disks;
use crate::spec::{Faults, TestSpec, command, passwords};
use crate::store::run_directory::{ApplicationFacts, DEFINITION_FILE, Host, TestFile};
use crate::store::{portable, seal};
use history::FaultKind;
use linux::virtual_time::REVISION;
use std::path::Path;
use std::time::Duration;
use systems::SystemSpec;

/// Returns the configuration of the run, as in `test.json`.
pub(super) fn test_file(context: &Context) -> TestFile {
    let Resolved { test, system, workload, level, nodes, concurrency, seed, bug, .. } = &context.resolved;
    let spec = &test.spec;
    let faults = &context.faults;
    let run = &context.files.directory.path;
    let repeated = if test.is_built_in() { Some(repeating_spec(context)) } else { None };
    let reproduce = repeated.as_ref().map(|spec| passwords::hide(&command::words(spec))).unwrap_or_default();
    let (nemesis_file, plan_file) = match &spec.faults {
        Faults::File { file, .. } => (Some(file.clone()), None),
        Faults::Plan(plan) => (None, plan.file().map(Path::to_owned)),
        _ => (None, None),
    };
    let definition = if let SystemSpec::Defined(defined) = system { &defined.source[..] } else { "" };
    let on = spec.on.properties();
    let has_files = on.disks != Disks::Simulated || matches!(system, SystemSpec::Defined(_));
    let cuts_power = has_files && faults.kinds.contains(&FaultKind::Crash);

    let disk_model = spec.disk_model.unwrap_or(system.application().disk_model);
    let has_simulated_servers = on.disks == Disks::Traced;
    let custom_kinds = faults.kinds.iter().filter(|kind| kind.is_custom());
    let custom_faults = custom_kinds.map(FaultKind::to_string).collect();

    TestFile {
        seal: Some(seal::seal_of_run(
            run,
            &reproduce,
            &context.files.secrets.hidden_in_definition(definition),
        )),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        argv: passwords::hide(&std::env::args().collect::<Vec<_>>()),
        reproduce,
        spec: repeated.and_then(|spec| serde_json::to_value(spec).ok()),
        given: Some(context.resolved.given.clone()),
        application: ApplicationFacts { faults: custom_faults, ..context.resolved.application.clone() },
        promised: context.resolved.promised(faults),
        started: context.files.started.clone(),
        system: system.name().to_owned(),
        place: context.place.clone(),
        target: spec.on.name().to_owned(),
        // `tribunal check` must not take the checkers of a built-in workload for those of the user.
        workload: format!("{}{}", if test.workload.is_some() { "own-" } else { "" }, workload.name),
        expect: level.clone(),
        keys: spec.keys,
        key_dist: spec.key_dist.map(|distribution| distribution.name().to_owned()),
        ops_per_key: spec.ops_per_key,
        txn_length: spec.txn_length,
        lease_ms: spec.lease.map(millis),
        retry: spec.retry,
        nemesis: faults.kinds.iter().copied().filter(|kind| !kind.is_custom()).collect(),
        nemesis_list: faults.nemesis.clone(),
        nemesis_file,
        plan_file,
        swarm: spec.swarm,
        missing: faults.missing.clone(),
        left_out: faults.left_out.clone(),
        nemesis_optional: faults.optional,
        extensible: faults.extensible.is_some(),
        disk_model: if cuts_power { Some(disk_model) } else { None },
        nodes: *nodes,
        concurrency: *concurrency,
        rate: spec.rate,
        time_limit_ms: millis(spec.time_limit),
        nemesis_interval_ms: millis(faults.interval),
        timeout_ms: millis(spec.timeout()),
        seed: *seed,
        bug: bug.map(|bug| bug.name().to_owned()),
        black_box: on.is_simulated && !on.checks_invariants,
        simulated_servers: has_simulated_servers,
        simulator_revision: if has_simulated_servers { Some(REVISION) } else { None },
        processors: spec.processors,
        healing: !spec.no_heal,
        host: Host::here(),
        vm: None,
    }
}

/// Returns the test that repeats the run. The original files may change or vanish, so it names the copies
/// in the run.
fn repeating_spec(context: &Context) -> TestSpec {
    let run = &context.files.directory.path;
    let mut spec = context.resolved.reproducible(&context.faults).naming_copies(run);
    spec.command = passwords::hide_in_command(&spec.command);

    // An unpacked definition is temporary, so its copy in the run is named. Any other definition keeps
    // its path, because it may have programs beside it of which the run has no copies.
    if portable::is_unpacked(Path::new(&spec.system)) {
        spec.system = run.join(DEFINITION_FILE).display().to_string();
    }
    spec
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
