//! `tribunal doctor SYSTEM`: tries the definition of a system step by step.
//!
//! It deploys one cluster, and a single client executes sample operations of each workload. Then it tries a
//! membership change, the life cycle and each custom fault, if the definition has any. Each step prints one
//! line, and the first step that fails ends the command. With `--on sim`, `simulator_check` takes over.

use crate::cli::api::{self, workload_error};
use crate::cli::args::{DoctorArgs, TargetName};
use crate::cli::checklist::{Checklist, step};
use crate::cli::terminal;
use crate::cli::trial_client::{Attempt, NEVER_WRITTEN, TrialClient};
use checkers::{Budget, Verdict};
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{
    Call, Event, Fault, FaultKind, History, Injection, Key, Mop, Outcome, ProcessId, Reply, Rng, Time, Value,
};
use runner::backends::Request;
use runner::check::analyze::DEFAULT_MEMORY_LIMIT;
use runner::check::rules::{conclude, live::LiveChecks};
use runner::report::count::counted;
use runner::spec::guarantees::{self, Guarantee};
use runner::spec::rules::{Check, Method, Rules, When};
use runner::spec::secrets::{self, Secrets};
use runner::spec::{self, compose, faults, passwords, setup};
use runner::store::run_directory::{CHECKS_FILE, RunDirectory};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use systems::drivers::RunFacts;
use systems::{Definition, SystemSpec};
use workloads::own::OwnWorkload;
use workloads::{Context, GeneratorStep, Settings, WorkloadInfo};

/// The parts that each definition has.
pub(super) const DEFINITION: &str = "the definition";
const CLUSTER: &str = "the cluster";
/// The value that the sample of a compare-and-set writes.
const SWAPPED: Value = Value(2);
/// The largest number of operations with which a workload of the definition is tried.
const CUSTOM_OPERATIONS: u64 = 200;
/// How long a membership change may take.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a custom fault may take. It is generous, because each step of the fault has its own limit.
const CUSTOM_FAULT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Starts a cluster of the system, lets one client execute the operations of each documented workload, and
/// prints what works. Records in `list` what must work, and what has. Returns the error of the first step
/// that fails.
pub fn check(name: &str, args: &DoctorArgs, list: &mut Checklist) -> Result<(), HarnessError> {
    list.require(DEFINITION);
    let mut system = compose::find(name, &args.targets.options().target(TargetName::Docker))?;
    // The password comes from the environment, as in a repeated run. Only drivers have options.
    if matches!(&system, SystemSpec::Defined(definition) if definition.client.driver.is_some())
        && let Ok(password) = passwords::client_option("password=…")
    {
        system = system.with_options(&[], &[password])?;
    }

    // Errors quote the logs of nodes and their responses.
    secrets::remember(&Secrets::of(&spec::TestSpec::new(name), &system));
    terminal::start_logging();
    try_system(name, system, args, list)
}

fn try_system(
    name: &str,
    system: SystemSpec,
    args: &DoctorArgs,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    let SystemSpec::Defined(definition) = &system else {
        let why = "it is a protocol of the reference node, which has no definition";
        return Err(HarnessError::new(format!("try the definition of {name}"), why)
            .advise(format!("Use `tribunal test {name}`, or `tribunal doctor` without a system.")));
    };
    if definition.speaks_maelstrom() {
        let why = "it speaks Maelstrom's protocol, whose mistakes each test explains";
        return Err(HarnessError::new(format!("try {name}"), why)
            .advise(format!("Use `tribunal test {name} --nemesis none --workload NAME`.")));
    }
    let guarantees = guarantees::check(definition)?;

    if args.targets.on == Some(TargetName::Sim) {
        return super::simulator_check::try_twice(name, &system, args.nodes, list);
    }

    let target = target(name, args)?;
    let backend = target.backend();
    let nodes = backend.required_nodes(&system, args.nodes)?.or(args.nodes).unwrap_or(definition.nodes);
    setup::nodes_of_roles(&system, Some(nodes))?;
    setup::check_nodes(nodes)?;
    let spares = if definition.members.is_some() { backend.spares(nodes)?.min(2) } else { 0 };

    let directory =
        tempfile::tempdir().map_err(|error| HarnessError::new("create a temporary directory", error))?;
    let rules = Rules::of(definition).unwrap_or_default();
    let first_workload = match rules.workloads.keys().next() {
        Some(custom) => Some(custom.as_str()),
        None => guarantees.first().map(|(workload, _)| workload.name),
    };
    // Workloads for any API take long, so they are tried only if the definition has no others.
    let tries_apis = first_workload.is_none();
    list.require(CLUSTER);
    let documented = guarantees.iter().map(|(workload, _)| workload.name);
    for workload in documented.chain(rules.names().filter(|name| tries_apis || rules.api(name).is_none())) {
        list.require(workload);
    }
    if spares > 0 {
        list.require(FaultKind::Members.name());
    }
    for fault in system.application().own.faults().into_keys() {
        list.require(fault);
    }

    let request = Request {
        run: RunFacts { workload: first_workload.map(str::to_owned), seed: Some(1) },
        clients: 1,
        ..Request::new(system.clone(), nodes, spares, directory.path().to_owned())
    };
    let mut cluster = backend.deploy(&request)?.into_cluster()?;
    let tolerated = faults::tolerated_faults(&system, &cluster.abilities())?;
    faults::check_leader(&system, &tolerated)?;
    step("definition", "valid");
    list.tick(DEFINITION);

    let begin = Instant::now();
    cluster.start()?;
    let seconds = begin.elapsed().as_secs_f64();
    let node_count = counted(cluster.nodes().len(), "node", "nodes");
    step("cluster", &format!("{node_count} on {} after {seconds:.1} s", target.name()));

    let run = RunDirectory { path: directory.path().to_owned() };
    try_workloads(cluster.as_mut(), definition, &guarantees, &run, list)?;
    if tries_apis {
        try_apis(cluster.as_mut(), definition, &rules, list)?;
    } else {
        for name in rules.apis.keys() {
            list.leave_out(
                name,
                &format!("not tried; use `tribunal test` with --workload {name} --concurrency 1"),
            );
        }
    }
    if spares > 0 {
        change_members(cluster.as_mut())?;
        list.tick(FaultKind::Members.name());
    } else if definition.members.is_some() {
        list.leave_out("members", "not tried, because the target has no room for another node");
    }
    super::life_cycle_check::try_all(cluster.as_mut(), definition, list)?;
    try_custom_faults(cluster.as_mut(), &system, list)?;
    cluster.stop()?;
    list.tick(CLUSTER);
    Ok(())
}

/// Returns the target on which a system is tried.
fn target(system: &str, args: &DoctorArgs) -> Result<spec::Target, HarnessError> {
    let options = args.targets.options();
    let (chosen, _) = options.target(args.targets.on.unwrap_or(TargetName::Auto)).resolve_for(system)?;
    if chosen.properties().is_enclosed {
        let error = HarnessError::new(
            format!("use --on {}", chosen.name()),
            "systems are tried without a virtual machine",
        );
        return Err(error.advise("Use --on netns, which runs the same programs."));
    }

    // What was chosen for `auto` has only its default options.
    let mut target = options.target(TargetName::of(&chosen));
    if let Some(backend) = target.options_mut() {
        backend.look_up()?;
    }
    Ok(target)
}

/// Tries each workload. The checks are tried with the operations of the first workload of the definition.
fn try_workloads(
    cluster: &mut dyn Cluster,
    definition: &Definition,
    guarantees: &[Guarantee],
    run: &RunDirectory,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    let rules = Rules::of(definition).unwrap_or_default();
    let unstopped = AtomicBool::new(false);
    let first = rules.workloads.iter().next();
    let first_name = first.map(|(name, _)| name.as_str());
    let (checks, untried): (Vec<Check>, Vec<Check>) =
        rules.checks.iter().cloned().partition(|check| can_be_tried(check, first_name));
    for check in &checks {
        list.require(&check.name);
    }

    let live = LiveChecks::start(&checks, definition, cluster, &run.path, (&Arc::default(), &unstopped))?;
    let client = &mut TrialClient::new(cluster);
    let history = match first {
        Some((name, workload)) => try_custom_workload(cluster, client, name, workload, list)?,
        None => History::new(),
    };
    run.write_json(CHECKS_FILE, &live.finish(&history, None, cluster, &unstopped))?;

    let budget = Budget::new(CHANGE_TIMEOUT, DEFAULT_MEMORY_LIMIT);
    let reports = conclude(&checks, definition, run, &history, (&budget, &unstopped));
    for (check, report) in checks.iter().zip(reports) {
        if report.verdict != Verdict::Valid {
            return Err(HarnessError::new(
                format!("use the check {:?} in {}", check.name, check.place),
                report,
            ));
        }
        step("check", &format!("{}: holds", check.name));
        list.tick(&check.name);
    }
    for check in &untried {
        list.leave_out("check", &format!("{}: not tried, because it needs a whole run", check.name));
    }

    for (name, workload) in rules.workloads.iter().skip(1) {
        try_custom_workload(cluster, client, name, workload, list)?;
    }
    for (key, (workload, _)) in (0..).map(Key).zip(guarantees) {
        try_workload(cluster, client, workload, key, list)?;
    }
    Ok(())
}

/// Returns whether a check can be tried without a whole run, with only some operations of this `workload`.
fn can_be_tried(check: &Check, workload: Option<&str>) -> bool {
    if matches!(check.method, Method::Assertions { .. } | Method::TestCommands { .. }) {
        return false;
    }
    let has_operations = workload.is_some_and(|name| check.applies_to(name));
    let needs_no_operations = check.is_live()
        && !matches!(check.method, Method::Output(When::Eventually, _) | Method::Progress(..));
    has_operations || needs_no_operations
}

/// Tries each workload for any API with one client.
fn try_apis(
    cluster: &mut dyn Cluster,
    definition: &Definition,
    rules: &Rules,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    for (name, workload) in &rules.apis {
        let report = api::try_serially(cluster, definition, name, workload)?;
        for (label, remark) in &report.measures {
            step(label, remark);
        }
        if report.verdict != Verdict::Valid {
            // The report recommends `--time-limit`, which `doctor` lacks. Here the duration follows from
            // `settle`.
            let why = report.to_string().replace("--time-limit, or use fewer faults", "`settle`");
            return Err(HarnessError::new(format!("use the workload {name}"), why));
        }
        step(name, &report.summary);
        list.tick(name);
    }
    Ok(())
}

/// Executes each kind of operation of a workload on this key.
fn try_workload(
    cluster: &mut dyn Cluster,
    client: &mut TrialClient,
    workload: &WorkloadInfo,
    key: Key,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    // The fencing token of the last lock that was acquired.
    let mut token = 0;
    let mut untried = workload.calls.to_vec();
    for call in samples(key).into_iter().filter(|call| workload.calls.contains(&call.kind())) {
        let call = match call {
            Call::Guarded { key, value, .. } => Call::Guarded { key, value, token },
            other => other,
        };
        if matches!(call, Call::Cas { expected: Some(NEVER_WRITTEN), .. }) {
            let outcome = client.fail_to_swap(cluster, &call, key, SWAPPED)?;
            step(workload.name, &format!("{call}: {outcome}"));
            continue;
        }
        let attempt = client.succeed(cluster, &call)?;
        if let Outcome::Ok(Reply::Held(Some(held))) = attempt.outcome {
            token = held;
        }
        step(workload.name, &described(&call, &attempt, client));
        untried.retain(|kind| *kind != call.kind());
    }
    for kind in untried {
        list.leave_out(workload.name, &format!("{kind}: not tried, because it needs a whole run"));
    }
    list.tick(workload.name);
    Ok(())
}

/// Describes the last operation of the client, with the outcomes on other nodes if there are any.
fn described(call: &Call, attempt: &Attempt, client: &TrialClient) -> String {
    let Attempt { node, outcome, .. } = attempt;
    let refusals = client.refusals();
    if refusals.is_empty() {
        format!("{call}: {outcome}")
    } else if outcome.is_ok() {
        format!("{call}: {outcome} (on {node}, after {refusals})")
    } else {
        format!("{call}: {refusals}")
    }
}

/// Executes operations of a workload of the definition, one after the other, until each has succeeded.
/// Returns their history.
fn try_custom_workload(
    cluster: &mut dyn Cluster,
    client: &mut TrialClient,
    name: &str,
    custom: &OwnWorkload,
    list: &mut Checklist,
) -> Result<History, HarnessError> {
    let settings = Settings { ops: Some(CUSTOM_OPERATIONS), ..Settings::default() };
    let workload = custom.workload(name, &settings, &Rng::new(1)).map_err(|why| workload_error(name, why))?;
    let nodes = cluster.client_nodes();
    let process = ProcessId(0);
    let mut generators = [workload.main, workload.finale];
    // The operations that have not succeeded yet, each with its last result.
    let mut untried: BTreeMap<String, String> =
        custom.names().into_iter().map(|operation| (operation, "it was never drawn".to_owned())).collect();
    let mut history = History::new();

    for phase in 0..generators.len() {
        let context = Context { now: cluster.now(), free: &[process], workers: 1, nodes: &nodes, homes: &[] };
        // All final operations are executed, because checks may rely on them.
        let is_finale = phase > 0;
        while (is_finale || !untried.is_empty())
            && let GeneratorStep::Call { call, .. } = generators[phase].next(&context)
        {
            let attempt = client.execute(cluster, &call, true)?;
            let operation = call.as_own().map(|custom| custom.name.clone()).unwrap_or_default();
            if let Some(last_result) = untried.get_mut(&operation) {
                *last_result = described(&call, &attempt, client);
                if attempt.outcome.is_ok() {
                    step(name, last_result);
                    untried.remove(&operation);
                }
            }

            // Generators see one client and one attempt. Checks must see all that may have taken effect.
            for event in events(&call, Attempt { process, ..attempt.clone() }) {
                for generator in &mut generators {
                    generator.observe(&event);
                }
            }
            for event in
                client.unknown.iter().chain([&attempt]).flat_map(|attempt| events(&call, attempt.clone()))
            {
                let time = time_of_next_event(&history, cluster.now());
                history.push(time, event).map_err(|error| workload_error(name, error.to_string()))?;
            }
        }
    }

    if let Some((operation, why)) = untried.pop_first() {
        return Err(client.advised(workload_error(name, format!("no {operation} succeeded: {why}"))));
    }
    list.tick(name);
    Ok(history)
}

fn events(call: &Call, Attempt { process, node, outcome }: Attempt) -> [Event; 2] {
    [Event::Invoke { process, node, call: call.clone() }, Event::Complete { process, outcome }]
}

/// Returns `now`, or a later time if that is needed to come after the last event of the history.
fn time_of_next_event(history: &History, now: Time) -> Time {
    match history.entries().last() {
        Some(last) => now.max(Time(last.time.0 + 1)),
        None => now,
    }
}

/// Lets a spare node join, and the cluster return to its size. Does nothing if there is no spare node.
fn change_members(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let Some(spare) = cluster.view().spares.first().copied() else { return Ok(()) };
    let join = Fault::Members { join: vec![spare], leave: Vec::new() };
    try_fault(cluster, "members", &format!("add {spare} to the cluster"), join, CHANGE_TIMEOUT)?;
    let restore = Fault::Repair { kind: FaultKind::Members };
    try_fault(cluster, "members", "restore the cluster's size", restore, CHANGE_TIMEOUT)
}

/// Injects and repairs each fault of the definition.
fn try_custom_faults(
    cluster: &mut dyn Cluster,
    system: &SystemSpec,
    list: &mut Checklist,
) -> Result<(), HarnessError> {
    for name in system.application().own.faults().into_keys() {
        let injecting = format!("inject {name}");
        let specs =
            faults::registry(system).parse(&name).map_err(|why| HarnessError::new(&injecting, why))?;
        faults::check_leader(system, &specs)?;

        let nodes = cluster.nodes();
        let primaries = cluster.primaries();
        let rng = &mut Rng::new(1);
        let context =
            nemesis::ResolveContext { nodes: &nodes, spares: &[], primaries: &primaries, subject: None };
        let resolved = specs[0].draw_once(rng).resolve(&context, rng);
        for (_, fault) in resolved.map_err(|why| HarnessError::new(&injecting, why))? {
            let repair = fault.repair();
            try_fault(cluster, "fault", &injecting, fault, CUSTOM_FAULT_TIMEOUT)?;
            try_fault(cluster, "fault", &format!("repair {name}"), repair, CUSTOM_FAULT_TIMEOUT)?;
        }
        list.tick(&name);
    }
    Ok(())
}

/// Injects a fault, which must be installed within `limit`, as the step `name`. `doing` completes "cannot …".
pub(super) fn try_fault(
    cluster: &mut dyn Cluster,
    name: &str,
    doing: &str,
    fault: Fault,
    limit: Duration,
) -> Result<(), HarnessError> {
    let change = fault.to_string();
    cluster.inject(fault)?;
    let until = cluster.now() + limit;
    loop {
        match cluster.next(until)? {
            Some(ClusterEvent::Injected { result: Injection::Installed(evidence), .. }) => {
                step(name, &format!("{change}: {}", evidence.text));
                return Ok(());
            }
            Some(ClusterEvent::Injected { result, .. }) => return Err(HarnessError::new(doing, result)),
            Some(_) => {}
            None => return Err(HarnessError::new(doing, format!("no result within {limit:?}"))),
        }
    }
}

/// Returns an operation of each kind that needs no other client. In this order all of them can succeed,
/// except the compare-and-set that expects `NEVER_WRITTEN`.
fn samples(key: Key) -> Vec<Call> {
    let value = Value(1);
    vec![
        Call::Write { key, value },
        Call::Cas { key, expected: Some(value), new: SWAPPED },
        Call::Cas { key, expected: Some(NEVER_WRITTEN), new: Value(3) },
        Call::Acquire { key, lease_ms: Some(10_000) },
        Call::Guarded { key, value, token: 0 },
        Call::Release { key },
        Call::Read { key },
        Call::Add { key, value },
        Call::Append { key, value },
        Call::Contains { key, value },
        Call::Elements { key },
        Call::Remove { key, value },
        Call::Increment { key, by: 1 },
        Call::Count { key },
        Call::Enqueue { key, value },
        Call::Dequeue { key },
        Call::Drain { key },
        Call::NextId { key },
        Call::Txn { mops: vec![Mop::Read { key }] },
        Call::Balances,
    ]
}
