//! `tribunal doctor SYSTEM`: tries the definition of a system step by step.

use crate::backends::Request;
use crate::check::analyze::DEFAULT_MEMORY_LIMIT;
use crate::check::rules::{conclude, live::LiveChecks};
use crate::cli::args::{DoctorArgs, TargetName};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::report::count::counted;
use crate::spec::faults;
use crate::spec::guarantees::{self, Guarantee};
use crate::spec::passwords;
use crate::spec::rules::{Check, Method, Rules, When};
use crate::spec::secrets::Secrets;
use crate::spec::{self, compose, setup};
use crate::store::run_directory::{CHECKS_FILE, RunDirectory};
use checkers::{Budget, Verdict};
use cluster::internal::FaultSupport;
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{
    Call, Event, Fault, FaultKind, History, Injection, Key, Mop, NodeId, Outcome, ProcessId, Reply, Rng,
    Time, Value,
};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use systems::drivers::RunFacts;
use systems::internal::{Description, SystemSpec};
use workloads::own::OwnWorkload;
use workloads::{Context, GeneratorStep, Settings, WorkloadInfo};

/// How long an operation may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long nodes may refuse every operation after they count as ready, for example because they elect a
/// leader.
const WARM_UP: Duration = Duration::from_secs(5);
/// What to do if no operation has succeeded yet.
const NOT_READY: &str = "If the nodes need longer before they serve clients, give the process a probe `ready`, or wait in `init` of [cluster].";
/// A value that no register holds.
const NEVER_WRITTEN: Value = Value(9);
/// The largest number of operations with which a workload of the definition is tried.
const OWN_OPERATIONS: u64 = 200;
/// How long a membership change may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The same for a fault of the definition, each step of which has its own limit.
const OWN_FAULT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Starts a cluster of the system, lets one client execute the operations of each documented workload, and
/// prints what works. At the first step that fails, prints the reason and returns `Exit::Unknown`.
pub fn check(name: &str, args: &DoctorArgs) -> Exit {
    match try_out(name, args) {
        Ok(()) => Exit::Valid,
        Err(error) => terminal::fail(&error, Exit::Unknown),
    }
}

fn try_out(name: &str, args: &DoctorArgs) -> Result<(), HarnessError> {
    let mut system = compose::find(name, &args.targets.options().target(TargetName::Docker))?;
    // As in a repeated run. Client programs have no options.
    if matches!(&system, SystemSpec::Defined(definition) if definition.client.driver.is_some())
        && let Ok(password) = passwords::client_option("password=…")
    {
        system = system.with_options(&[], &[password])?;
    }

    // Errors quote the logs of nodes and their responses.
    let secrets = Secrets::of(&spec::TestSpec::new(name), &system);
    try_system(name, system, args).map_err(|error| secrets.masked_error(error))
}

fn try_system(name: &str, system: SystemSpec, args: &DoctorArgs) -> Result<(), HarnessError> {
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
        return super::simulator_check::try_twice(name, &system, args.nodes, step);
    }

    let target = target(name, args)?;
    let backend = target.backend();
    let nodes = backend.required_nodes(&system, args.nodes)?.or(args.nodes).unwrap_or(definition.nodes);
    setup::nodes_of_roles(&system, Some(nodes))?;
    setup::check_nodes(nodes)?;
    let spares = if definition.members.is_some() { backend.spares(nodes)?.min(1) } else { 0 };

    let directory =
        tempfile::tempdir().map_err(|error| HarnessError::new("create a temporary directory", error))?;
    let rules = Rules::of(definition).unwrap_or_default();
    let first =
        rules.workloads.keys().next().map(String::as_str).or(guarantees.first().map(|(it, _)| it.name));
    let request = Request {
        run: RunFacts { workload: first.map(str::to_owned), seed: Some(1) },
        clients: Some(1),
        ..Request::new(system.clone(), nodes, spares, directory.path().to_owned())
    };
    let mut cluster = backend.deploy(&request)?.into_cluster()?;
    faults::check_leader(&system, &faults::tolerated_faults(&system, &FaultSupport::of(cluster.as_ref()))?)?;
    step("definition", "valid");

    let begin = Instant::now();
    cluster.start()?;
    let seconds = begin.elapsed().as_secs_f64();
    step(
        "cluster",
        &format!(
            "{} on {} after {seconds:.1} s",
            counted(cluster.nodes().len(), "node", "nodes"),
            target.name()
        ),
    );

    try_workloads(
        cluster.as_mut(),
        definition,
        &guarantees,
        &RunDirectory { path: directory.path().to_owned() },
    )?;
    // A definition with other workloads has this one as an extra, which takes long.
    if first.is_none() {
        try_apis(cluster.as_mut(), definition, &rules)?;
    } else {
        for name in rules.apis.keys() {
            step(name, &format!("not tried; use `tribunal test` with --workload {name} --concurrency 1"));
        }
    }
    change_members(cluster.as_mut())?;
    try_own_faults(cluster.as_mut(), &system)?;
    cluster.stop()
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
    definition: &Description,
    guarantees: &[Guarantee],
    run: &RunDirectory,
) -> Result<(), HarnessError> {
    let rules = Rules::of(definition).unwrap_or_default();
    let unstopped = AtomicBool::new(false);
    let first = rules.workloads.iter().next();
    let is_tried = |check: &Check| {
        let has_operations = first.is_some_and(|(name, _)| check.applies_to(name));
        let needs_none = check.is_live()
            && !matches!(check.method, Method::Output(When::Eventually, _) | Method::Progress(..));
        (has_operations || needs_none)
            && !matches!(check.method, Method::Assertions { .. } | Method::TestCommands { .. })
    };
    let (checks, untried): (Vec<Check>, Vec<Check>) = rules.checks.iter().cloned().partition(is_tried);
    let live = LiveChecks::start(&checks, definition, cluster, &run.path, (&Arc::default(), &unstopped))?;
    let client = &mut Client { warm_up_end: Some(cluster.now() + WARM_UP) };
    let history = first
        .map_or(Ok(History::new()), |(name, workload)| try_own_workload(cluster, client, name, workload))?;
    run.write_json(CHECKS_FILE, &live.finish(&history, None, cluster, &unstopped))?;
    let budget = Budget::new(CHANGE_TIMEOUT, DEFAULT_MEMORY_LIMIT);
    for (check, report) in
        checks.iter().zip(conclude(&checks, definition, run, &history, (&budget, &unstopped)))
    {
        if report.verdict != Verdict::Valid {
            return Err(HarnessError::new(
                format!("use the check {:?} in {}", check.name, check.place),
                report,
            ));
        }
        step("check", &format!("{}: holds", check.name));
    }
    for check in untried.iter() {
        step("check", &format!("{}: not tried, because it needs a whole run", check.name));
    }
    for (name, workload) in rules.workloads.iter().skip(1) {
        try_own_workload(cluster, client, name, workload)?;
    }
    for (key, (workload, _)) in (0..).map(Key).zip(guarantees) {
        try_workload(cluster, client, workload, key)?;
    }
    Ok(())
}

fn try_apis(cluster: &mut dyn Cluster, definition: &Description, rules: &Rules) -> Result<(), HarnessError> {
    for named @ (name, _) in &rules.apis {
        let report = super::api::try_serially(cluster, definition, named)?;
        for (label, remark) in &report.measures {
            step(label, remark);
        }
        if report.verdict != Verdict::Valid {
            // `doctor` has no such option, and its time follows from `settle`.
            let why = report.to_string().replace("--time-limit, or use fewer faults", "`settle`");
            return Err(HarnessError::new(format!("use the workload {name}"), why));
        }
        step(name, &report.summary);
    }
    Ok(())
}

/// Executes each kind of operation of a workload on this key.
fn try_workload(
    cluster: &mut dyn Cluster,
    client: &mut Client,
    workload: &WorkloadInfo,
    key: Key,
) -> Result<(), HarnessError> {
    let nodes = cluster.client_nodes();
    let mut token = 0;
    let mut untried = workload.calls.to_vec();
    for call in samples(key).into_iter().filter(|call| workload.calls.contains(&call.kind())) {
        let call = if let Call::Guarded { key, value, .. } = call {
            Call::Guarded { key, value, token }
        } else {
            call
        };
        let outcome = client.execute(cluster, &nodes, &call)?;
        if let Outcome::Ok(Reply::Held(Some(held))) = outcome {
            token = held;
        }
        let must_fail = matches!(call, Call::Cas { expected: Some(NEVER_WRITTEN), .. });
        if outcome.is_ok() == must_fail {
            let why = if must_fail {
                "it succeeded, but the register had another value".to_owned()
            } else {
                outcome.to_string()
            };
            return Err(client.advised(HarnessError::new(format!("execute {call}"), why)));
        }
        step(workload.name, &format!("{call}: {outcome}"));
        untried.retain(|kind| *kind != call.kind());
    }
    for kind in untried {
        step(workload.name, &format!("{kind}: not tried, because it makes no sense alone"));
    }
    Ok(())
}

/// Executes operations of a workload of the definition, one after the other, until each has succeeded.
/// Returns their history.
fn try_own_workload(
    cluster: &mut dyn Cluster,
    client: &mut Client,
    name: &str,
    own: &OwnWorkload,
) -> Result<History, HarnessError> {
    let failed = |why: String| HarnessError::new(format!("execute the workload {name}"), why);
    let settings = Settings { ops: Some(OWN_OPERATIONS), ..Settings::default() };
    let workload = own.workload(name, &settings, &Rng::new(1)).map_err(failed)?;
    let nodes = cluster.client_nodes();
    let process = ProcessId(0);
    let mut generators = [workload.main, workload.finale];
    let mut untried: BTreeMap<String, String> =
        own.names().into_iter().map(|it| (it, "it was never drawn".to_owned())).collect();
    let mut history = History::new();
    for phase in 0..generators.len() {
        let context = Context { now: cluster.now(), free: &[process], workers: 1, nodes: &nodes };
        // Checks may rely on the final operations.
        while (phase > 0 || !untried.is_empty())
            && let GeneratorStep::Call { call, .. } = generators[phase].next(&context)
        {
            let outcome = client.execute(cluster, &nodes, &call)?;
            let operation = call.own_text().unwrap_or_default().0;
            let result = format!("{call}: {outcome}");
            if outcome.is_ok() && untried.remove(&operation).is_some() {
                step(name, &result);
            }
            untried.entry(operation).and_modify(|last| *last = result);
            for event in
                [Event::Invoke { process, node: nodes[0], call }, Event::Complete { process, outcome }]
            {
                for generator in generators.iter_mut() {
                    generator.observe(&event);
                }
                let time = history
                    .entries()
                    .last()
                    .map_or(cluster.now(), |last| cluster.now().max(Time(last.time.0 + 1)));
                history.push(time, event).map_err(|error| failed(error.to_string()))?;
            }
        }
    }
    untried.pop_first().map_or(Ok(history), |(operation, why)| {
        Err(client.advised(failed(format!("no {operation} succeeded: {why}"))))
    })
}

/// Lets a spare node join, and the cluster return to its size. Does nothing if there is no spare node.
fn change_members(cluster: &mut dyn Cluster) -> Result<(), HarnessError> {
    let Some(spare) = cluster.spares().first().copied() else { return Ok(()) };
    let join = Fault::Members { join: vec![spare], leave: Vec::new() };
    let restore = Fault::Repair { kind: FaultKind::Members };
    for (fault, doing) in
        [(join, format!("add {spare} to the cluster")), (restore, "restore the cluster's size".to_owned())]
    {
        try_fault(cluster, ("members", doing), fault, CHANGE_TIMEOUT)?;
    }
    Ok(())
}

/// Injects and repairs each fault of the definition.
fn try_own_faults(cluster: &mut dyn Cluster, system: &SystemSpec) -> Result<(), HarnessError> {
    for name in system.application().own.faults().into_keys() {
        let failed = |why: String| HarnessError::new(format!("inject {name}"), why);
        let specs = faults::registry(system).parse(&name).map_err(|error| failed(error.to_string()))?;
        faults::check_leader(system, &specs)?;

        let nodes = cluster.nodes();
        let primaries = cluster.primaries();
        let rng = &mut Rng::new(1);
        let context =
            nemesis::ResolveContext { nodes: &nodes, spares: &[], primaries: &primaries, subject: None };
        for (_, fault) in specs[0].draw_once(rng).resolve(&context, rng).map_err(failed)? {
            let fault = Fault::from(fault);
            let repair = fault.repair();
            try_fault(cluster, ("fault", format!("inject {name}")), fault, OWN_FAULT_TIMEOUT)?;
            try_fault(cluster, ("fault", format!("repair {name}")), repair, OWN_FAULT_TIMEOUT)?;
        }
    }
    Ok(())
}

/// Injects a fault, which must be installed within `limit`. `doing` completes "cannot …".
fn try_fault(
    cluster: &mut dyn Cluster,
    (name, doing): (&str, String),
    fault: Fault,
    limit: Duration,
) -> Result<(), HarnessError> {
    let change = fault.to_string();
    cluster.inject(fault)?;
    let until = cluster.now() + limit;
    loop {
        match cluster.next(until)? {
            Some(ClusterEvent::Injected { result: Injection::Installed(evidence), .. }) => {
                step(name, &format!("{change}: {}", evidence.0));
                return Ok(());
            }
            Some(ClusterEvent::Injected { result, .. }) => return Err(HarnessError::new(doing, result)),
            Some(_) => {}
            None => return Err(HarnessError::new(doing, format!("no result within {limit:?}"))),
        }
    }
}

/// The one client that tries the operations.
struct Client {
    /// Until when a refused operation is repeated; `None` once an operation has succeeded.
    warm_up_end: Option<Time>,
}

impl Client {
    /// Executes an operation. One that fails has no effect, so it can be repeated while the cluster may still
    /// be starting.
    fn execute(
        &mut self,
        cluster: &mut dyn Cluster,
        nodes: &[NodeId],
        call: &Call,
    ) -> Result<Outcome, HarnessError> {
        loop {
            let outcome = execute(cluster, nodes, call).map_err(|error| self.advised(error))?;
            self.warm_up_end.take_if(|_| outcome.is_ok());
            if self.warm_up_end.is_none_or(|end| cluster.now() >= end) {
                return Ok(outcome);
            }

            let until = cluster.now() + Duration::from_millis(100);
            while let Some(event) = cluster.next(until)? {
                if let ClusterEvent::Exited { node, how } = event {
                    return Err(exited(call, node, &how));
                }
            }
        }
    }

    fn advised(&self, error: HarnessError) -> HarnessError {
        if self.warm_up_end.is_some() { error.advise(NOT_READY) } else { error }
    }
}

fn exited(call: &Call, node: NodeId, how: &str) -> HarnessError {
    HarnessError::new(format!("execute {call}"), format!("{node} exited: {how}"))
}

/// Executes an operation on the first node that accepts it. If none does, returns the last failure.
fn execute(cluster: &mut dyn Cluster, nodes: &[NodeId], call: &Call) -> Result<Outcome, HarnessError> {
    let mut last = None;
    for node in nodes {
        let doing = || format!("execute {call} on {node}");
        cluster.invoke(ProcessId(0), *node, call.clone(), TIMEOUT)?;
        let until = cluster.now() + 2 * TIMEOUT;
        while let Some(event) = cluster.next(until)? {
            match event {
                ClusterEvent::Completed { outcome, .. } => {
                    last = Some(outcome);
                    break;
                }
                ClusterEvent::Exited { node, how } => return Err(exited(call, node, &how)),
                _ => {}
            }
        }
        match &last {
            Some(Outcome::Ok(_)) => break,
            Some(Outcome::Fail(_)) => {}
            Some(Outcome::Unknown(why)) => return Err(HarnessError::new(doing(), why)),
            None => return Err(HarnessError::new(doing(), "the node did not respond")),
        }
    }
    last.ok_or_else(|| HarnessError::new(format!("execute {call}"), "the cluster has no node"))
}

/// Returns an operation of each kind that needs no other client, in an order in which all but one can
/// succeed.
fn samples(key: Key) -> Vec<Call> {
    let value = Value(1);
    vec![
        Call::Write { key, value },
        Call::Cas { key, expected: Some(value), new: Value(2) },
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

fn step(name: &str, result: &str) {
    terminal::data(|| json!({"step": name, "result": result}));
    terminal::print(&format!("{name:12} {result}\n"));
}
