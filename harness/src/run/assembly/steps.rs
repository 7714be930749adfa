//! The steps from the test that a user has described to a complete one.

use super::{Assembly, bursts, zones};
use crate::backends::nodes::maelstrom_programs;
use crate::check::limits;
use crate::check::scenario::Course;
use crate::report::results;
use crate::run::engine::places::Places;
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
use cluster::HarnessError;
use history::Rng;
use std::time::Duration;
use systems::internal::SystemSpec;
use workloads::api::is_api;
use workloads::own::NONE;
use workloads::{Schedule, Workload};

/// The most clients that a scenario gets for its calls in the background, unless `--concurrency` is given.
const MAX_SCENARIO_CLIENTS: u32 = 250;

impl Assembly {
    /// Validates a test, and lets its seed choose what is left open. Each step needs the results of those
    /// before it, and their order decides which of several mistakes is reported.
    ///
    /// # Errors
    /// If an option is invalid.
    pub fn new(mut test: Test) -> Result<Assembly, HarnessError> {
        // What the user has given.
        let system = find_system(&test)?;
        resolve_options(&mut test.spec, &system)?;
        let given = given_variant(&test.spec);
        let has_given_clients = test.spec.concurrency.is_some();

        let scenario = follow_scenario(&mut test.spec, &system)?;

        // What the seed and the defaults add.
        let seed = test.spec.seed.unwrap_or_else(random_seed);
        let rng = Rng::new(seed);
        test.spec = draw_settings(test.spec, &system, seed)?;
        let system = with_drawn_settings(system, &test)?;
        add_defaults_of_suites(&mut test.spec, &system);

        // The cluster.
        let spec = &test.spec;
        let nodes = faults::number_of_nodes(spec, &rng);
        setup::check_numbers(spec, nodes)?;
        let mut concurrency = setup::concurrency(spec.concurrency(), nodes)?;
        if let Some(scenario) = &scenario
            && spec.concurrency.is_none()
            && !scenario.has_load
        {
            // Each client stays with one node, and any node may get all calls.
            let needed = scenario.open_calls().saturating_mul(nodes.into());
            concurrency = concurrency.max(needed.min(MAX_SCENARIO_CLIENTS));
        }
        setup::check_retry(spec, &system)?;
        ProtocolSettings::of(spec, &system)?.check_quorums(nodes)?;
        let environment = Environment::of(spec)?;
        // A number of clients that the seed has drawn must be enough for the listed zones.
        let listed_clients = environment.as_ref().map_or(0, Environment::client_entries);
        let has_drawn_too_few = !has_given_clients && listed_clients > concurrency as usize;
        if let Some(environment) = &environment
            && (spec.concurrency.is_none() || has_drawn_too_few)
        {
            concurrency = environment.clients_for_shares(concurrency);
        }
        let zones = zones::of(environment.as_ref(), &system, nodes, concurrency)?;
        let bug = match &spec.bug {
            Some(name) => Some(setup::bug(name, system.name())?),
            None => None,
        };

        // The workload, the faults and the checks.
        let (workload, level) = choose_workload(&test, &system, &rng)?;
        let requested = RequestedFaults::parse(spec, &system, nodes, &rng)?;
        let spares = setup::spares(spec, &system, nodes, &requested)?;
        if let Some(environment) = &environment {
            environment.check_counts(Counts { nodes, spares, clients: concurrency })?;
        }
        if let (Some(scenario), Some(source)) = (&scenario, &spec.scenario) {
            scenario.check_calls(&workload, &system).map_err(|mistake| source.refuse(&mistake))?;
        }
        let workload = match (&scenario, &spec.operations) {
            (Some(scenario), _) if !scenario.has_load => without_load(scenario, workload),
            _ if is_api(&workload) => workload,
            (_, Some(given)) => {
                Operations::of_input(given, concurrency, nodes + spares)?.replace_generators(workload)
            }
            (_, None) => bursts::of_seed(workload, spec, &rng),
        };
        let checks = choose_checks(&test, &system, &workload);
        let application = describe_application(&test, &system, nodes, &workload, &checks)?;

        // The choices become part of the test, so that it can be repeated.
        test.spec.seed = Some(seed);
        test.spec.nodes = Some(nodes);
        if has_drawn_too_few && test.spec.concurrency.is_some() {
            test.spec.concurrency = Some(concurrency.to_string());
        }
        test.spec.processors = test.spec.processors.or(test.spec.drawn_processors());
        test.spec.first_start = first_start::choose(&test.spec, &system, &requested, &rng)?;

        let places = Places::new(faults::registry(&system), strikes::parse(&test.spec, &system)?);
        Ok(Assembly {
            test,
            given,
            system,
            seed,
            nodes,
            spares,
            requested,
            concurrency,
            environment,
            zones,
            bug,
            workload,
            level,
            checks,
            application,
            places,
            scenario,
            course: Course::default(),
            longest_time_in_doubt: None,
        })
    }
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
            return Err(HarnessError::new(format!("follow the scenario {}", source.file.display()), why));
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
    if spec.faults == Faults::Default && faults::has_outside_load(spec, system) {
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

/// Returns the names of the nodes, the checks and the custom operations of the test.
fn describe_application(
    test: &Test,
    system: &SystemSpec,
    nodes: u16,
    workload: &Workload,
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

    let rules = Rules::of_system(system).unwrap_or_default();
    let operations = match rules.workload(workload.name) {
        _ if test.workload.is_some() => None,
        Some((_, custom)) => Some(custom.names()),
        None if workload.name == NONE || is_api(workload) => Some(Vec::new()),
        None => None,
    };
    Ok(ApplicationFacts {
        nodes: node_names,
        checks: check_names,
        faults: Vec::new(),
        operations,
        own_model: is_api(workload),
    })
}
