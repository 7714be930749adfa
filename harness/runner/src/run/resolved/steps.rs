//! The steps from the test that a user has described to a complete one.

use super::{Resolved, bursts, zones};
use crate::backends::nodes::maelstrom_programs;
use crate::check::limits;
use crate::report::results;
use crate::run::test::Test;
use crate::spec::environment::{Counts, Environment};
use crate::spec::faults::{self, RequestedFaults, strikes};
use crate::spec::protocol_settings::ProtocolSettings;
use crate::spec::rules::{Check, Method, Rules};
use crate::spec::scenario::Scenario;
use crate::spec::{
    Faults, Operations, TestSpec, api, first_start, passwords, preset, programs, setup, suite, swarm,
};
use crate::store::run_directory::ApplicationFacts;
use cluster::{HarnessError, Zones};
use history::Rng;
use std::sync::Arc;
use std::time::Duration;
use systems::SystemSpec;
use workloads::own::NONE;
use workloads::{Schedule, Workload};

/// The most clients that a scenario gets for its calls in the background, unless `--concurrency` is given.
const MAX_SCENARIO_CLIENTS: u32 = 250;

/// A test with the settings that its system, its scenario and its seed add.
struct Completed {
    test: Test,
    system: SystemSpec,
    scenario: Option<Scenario>,
    seed: u64,
    /// A label for the faults and the seed, as far as the user has given them.
    given: String,
    /// Whether the user has chosen the number of clients.
    has_given_clients: bool,
}

/// How many nodes and clients a test has, and where they are.
struct Size {
    nodes: u16,
    clients: u32,
    /// Whether the seed has drawn fewer clients than the environment lists.
    has_drawn_too_few: bool,
    environment: Option<Environment>,
    zones: Option<Arc<Zones>>,
}

impl Resolved {
    /// Validates a test, and lets its seed choose what is left open. The order of the steps decides which of
    /// several mistakes is reported.
    ///
    /// # Errors
    /// If an option is invalid.
    pub fn new(test: Test) -> Result<Resolved, HarnessError> {
        let completed = Completed::of(test)?;
        let size = Size::of(&completed)?;
        let Completed { test, system, scenario, seed, given, .. } = completed;
        let Size { nodes, clients, .. } = size;
        let spec = &test.spec;
        let rng = Rng::new(seed);

        let bug = spec.bug.as_ref().map(|name| setup::bug(name, system.name())).transpose()?;
        let (mut workload, level) = choose_workload(&test, &system, &rng)?;
        let mut requested = RequestedFaults::parse(spec, &system, nodes, &rng)?;
        if let RequestedFaults::Default(defaults) = &mut requested {
            defaults.fit_to(&workload);
        }
        let spares = setup::spares(spec, &system, nodes, &requested)?;
        if let Some(environment) = &size.environment {
            environment.check_counts(Counts { nodes, spares, clients })?;
        }

        let mut stopped = Vec::new();
        if let (Some(scenario), Some(source)) = (&scenario, &spec.scenario) {
            stopped = scenario.stopped_nodes(&system, nodes).map_err(|why| source.error(why))?;
            scenario.check_test(spec).map_err(|mistake| source.refuse(&mistake))?;
            scenario.check_calls(&workload, &system).map_err(|mistake| source.refuse(&mistake))?;
            if !scenario.has_load {
                workload = without_load(scenario, workload);
            }
        }

        let checks = choose_checks(&test, &system, &workload);
        let mut application = names_of_application(&system, nodes, &checks)?;
        if workloads::api::is_api(&workload) {
            // This workload makes its own experiments, whose requests have no names.
            application.own_model = true;
            application.operations = test.workload.is_none().then(Vec::new);
        } else {
            application.operations = custom_operations(&test, &system, workload.name);
            workload = match &spec.operations {
                Some(given) => {
                    Operations::of_input(given, clients, nodes + spares)?.replace_generators(workload)
                }
                None => bursts::of_seed(workload, spec, &rng),
            };
        }

        let mut spec = with_choices(test.spec, seed, &size);
        spec.first_start = first_start::choose(&spec, &system, &requested, &rng)?;
        Ok(Resolved {
            strikes: strikes::parse(&spec, &system)?,
            test: Test { spec, ..test },
            given,
            system,
            seed,
            nodes,
            spares,
            stopped,
            requested,
            concurrency: clients,
            environment: size.environment,
            zones: size.zones,
            bug,
            workload,
            level,
            checks,
            application,
            scenario,
        })
    }
}

impl Completed {
    fn of(mut test: Test) -> Result<Completed, HarnessError> {
        let system = find_system(&test)?;
        resolve_options(&mut test.spec, &system)?;
        let given = given_variant(&test.spec);
        let has_given_clients = test.spec.concurrency.is_some();
        let scenario = follow_scenario(&mut test.spec, &system)?;

        let seed = test.spec.seed.unwrap_or_else(random_seed);
        test.spec = draw_settings(test.spec, &system, seed)?;
        let system = with_drawn_settings(system, &test)?;
        add_defaults_of_suites(&mut test.spec, &system);
        Ok(Completed { test, system, scenario, seed, given, has_given_clients })
    }
}

impl Size {
    fn of(completed: &Completed) -> Result<Size, HarnessError> {
        let Completed { test: Test { spec, .. }, system, scenario, seed, .. } = completed;
        let nodes = faults::number_of_nodes(spec, &Rng::new(*seed));
        setup::check_numbers(spec, nodes)?;

        let mut clients = setup::concurrency(spec.concurrency(), nodes)?;
        if let Some(scenario) = scenario
            && spec.concurrency.is_none()
            && !scenario.has_load
        {
            // Each client stays with one node, and any node may get all calls.
            let joining = if scenario.changes_members() { 2 } else { 0 };
            let needed = scenario.open_calls().saturating_mul(u32::from(nodes) + joining);
            clients = clients.max(needed.min(MAX_SCENARIO_CLIENTS));
        }
        setup::check_retry(spec, system)?;
        ProtocolSettings::of(spec, system)?.check_quorums(nodes)?;

        // A number of clients that the seed has drawn must be enough for the listed zones.
        let environment = Environment::of(spec)?;
        let listed_clients = environment.as_ref().map_or(0, Environment::client_entries);
        let has_drawn_too_few = !completed.has_given_clients && listed_clients > clients as usize;
        if let Some(environment) = &environment
            && (spec.concurrency.is_none() || has_drawn_too_few)
        {
            clients = environment.clients_for_shares(clients);
        }
        let zones = zones::of(environment.as_ref(), system, nodes, clients)?;
        Ok(Size { nodes, clients, has_drawn_too_few, environment, zones })
    }
}

/// Makes the choices of the seed part of a test, so that it can be repeated.
fn with_choices(mut spec: TestSpec, seed: u64, size: &Size) -> TestSpec {
    spec.seed = Some(seed);
    spec.nodes = Some(size.nodes);
    if size.has_drawn_too_few && spec.concurrency.is_some() {
        spec.concurrency = Some(size.clients.to_string());
    }
    spec.processors = spec.processors.or(spec.drawn_processors());
    spec
}

/// Returns the protocol that a Rust program supplies, or else the system that the test names.
fn find_system(test: &Test) -> Result<SystemSpec, HarnessError> {
    let Some((info, _)) = test.protocol else { return setup::system(&test.spec) };
    let system = SystemSpec::Protocol(info);
    test.spec.on.backend().refuse(&system)?;
    Ok(system)
}

/// Fits the target to the system, refuses options without an effect there, and looks up what options refer
/// to.
fn resolve_options(spec: &mut TestSpec, system: &SystemSpec) -> Result<(), HarnessError> {
    spec.on = spec.on.clone().for_system(system);
    spec.refuse_without_effect()?;

    spec.command = passwords::reveal_in_command(&spec.command)
        .map_err(|why| HarnessError::new("use a password", why))?;
    if let Some(backend) = spec.on.options_mut() {
        backend.look_up()?;
    }
    Ok(())
}

/// Parses the scenario of a test, and lets it choose the number of nodes and the workload unless the user
/// has.
fn follow_scenario(spec: &mut TestSpec, system: &SystemSpec) -> Result<Option<Scenario>, HarnessError> {
    spec.scenario = spec.scenario.clone().map(|source| source.fitted_to(spec, system));
    let Some(source) = &spec.scenario else { return Ok(None) };
    let scenario = source.parse()?;
    if !scenario.has_load
        && (spec.operations.is_some() || !spec.command.is_empty() || !spec.strikes.is_empty())
    {
        let why = "without the line `load`, its steps are the only calls and faults; leave out --operations, --strike and a command";
        return Err(HarnessError::new("use --scenario", why));
    }
    if let Some(needed) = scenario.nodes {
        let nodes = *spec.nodes.get_or_insert(needed);
        if nodes != needed {
            let why = format!("it is written for {needed} nodes, and the test has {nodes}");
            return Err(source.error(why));
        }
    }
    if spec.workload.is_none() {
        spec.workload = scenario.workload(spec, system);
    }
    Ok(Some(scenario))
}

/// Returns the workload with only its checkers and its final reads.
fn without_load(scenario: &Scenario, mut workload: Workload) -> Workload {
    let kinds = scenario.call_kinds();
    workload.calls.retain(|kind| kinds.contains(kind));
    workload.main = Box::new(Schedule::new(Vec::new()));
    workload
}

/// Names the faults and the seed, as far as the user has given them.
fn given_variant(spec: &TestSpec) -> String {
    let list = match &spec.faults {
        Faults::List(list) => Some(list.clone()),
        _ => None,
    };
    results::variant(list, spec.seed.map(|seed| seed.to_string()))
}

/// Returns a seed for a test that has none. It is derived from the clock, and has only 32 bits.
pub fn random_seed() -> u64 {
    Rng::new(jiff::Timestamp::now().as_nanosecond() as u64).bits() >> 32
}

/// Fills in what the definition's scenario draws, the defaults of the system, and last what a swarm draws.
fn draw_settings(spec: TestSpec, system: &SystemSpec, seed: u64) -> Result<TestSpec, HarnessError> {
    let mut spec = preset::draw(spec, system, seed)?;
    spec.nodes = setup::given_nodes(&spec, system)?;
    let spec = api::with_defaults(spec, system);
    let spec = faults::with_rate_of_applications(spec, system);
    Ok(swarm::draw(spec, system, seed))
}

/// Reads the definition again if a swarm or a scenario may have drawn some of its settings.
fn with_drawn_settings(system: SystemSpec, test: &Test) -> Result<SystemSpec, HarnessError> {
    let has_drawn = test.spec.swarm || preset::of(&system).is_some();
    if has_drawn && test.protocol.is_none() {
        return setup::system(&test.spec);
    }
    Ok(system)
}

/// Fills in what differs if a suite or a service is the workload.
fn add_defaults_of_suites(spec: &mut TestSpec, system: &SystemSpec) {
    let has_chosen_faults = spec.faults != Faults::Default || faults::owes_listed_faults(spec, system);
    if !has_chosen_faults && faults::has_outside_load(spec, system) {
        spec.allow_missing = true;
    }

    let has_drawn_faults = spec.steps.is_empty() && !spec.faults.is_written();
    if !spec.command.is_empty() && has_drawn_faults && spec.on.properties().has_crash_points {
        spec.suite.interval.get_or_insert(suite::INTERVAL);
    }
}

/// Returns the workload, and the consistency model to check unless a Rust program supplies the checkers.
fn choose_workload(
    test: &Test,
    system: &SystemSpec,
    rng: &Rng,
) -> Result<(Workload, Option<String>), HarnessError> {
    let rng = rng.split("workload");
    if let Some(make) = &test.workload {
        return Ok((make(&setup::settings(&test.spec, system), rng), None));
    }
    let mut spec = std::borrow::Cow::Borrowed(&test.spec);
    if spec.scenario.is_some() {
        // The load goes on for as long as the steps take.
        spec.to_mut().time_limit = Duration::from_secs(24 * 3600);
    }
    let (workload, level) = setup::workload(&spec, system, rng)?;
    Ok((workload, Some(level)))
}

/// Returns the checks of the definition that apply to the test.
fn choose_checks(test: &Test, system: &SystemSpec, workload: &Workload) -> Vec<Check> {
    let rules = Rules::of_system(system).unwrap_or_default();
    let mut checks = rules.checks_of(&test.spec, workload.name);
    if let Some(name) = &test.only_check {
        // A suite may be what gives the nodes the work that the check looks for.
        let needs_load = checks.iter().any(|check| {
            check.name == *name && matches!(check.method, Method::Progress(..) | Method::Assertions { .. })
        });
        checks.retain(|check| check.name == *name || needs_load && check.is_load());
    }
    checks
}

/// Returns the names of the nodes and of the checks.
fn names_of_application(
    system: &SystemSpec,
    nodes: u16,
    checks: &[Check],
) -> Result<ApplicationFacts, HarnessError> {
    let mut check_names: Vec<String> = checks.iter().map(|check| check.name.clone()).collect();
    let node_names = match programs::definition(system) {
        // A program that speaks Maelstrom's protocol has the names of its nodes and its limits in its
        // settings.
        Some(definition) => {
            check_names.push(limits::NAME.to_owned());
            let names = maelstrom_programs::options(definition)?.names(nodes);
            names.map_err(|why| HarnessError::new("name the nodes", why))?
        }
        None => system.application().roles.names(),
    };
    Ok(ApplicationFacts { nodes: node_names, checks: check_names, ..ApplicationFacts::default() })
}

/// Returns the names of the operations of a workload, unless it is one of Tribunal or of a Rust program.
fn custom_operations(test: &Test, system: &SystemSpec, workload: &str) -> Option<Vec<String>> {
    let rules = Rules::of_system(system).unwrap_or_default();
    match rules.workload(workload) {
        _ if test.workload.is_some() => None,
        Some((_, custom)) => Some(custom.names()),
        None if workload == NONE => Some(Vec::new()),
        None => None,
    }
}
