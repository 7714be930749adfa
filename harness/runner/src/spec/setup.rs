//! Derives the parts of a test from its [`TestSpec`], and refuses values that make no sense.
//!
//! The parts are the system under test, the workload with its consistency model, and the numbers of nodes and
//! clients. The code calls a consistency model a *level*. A system is either a built-in protocol or is
//! described by a definition, a TOML file that also lists the guarantees that the system documents.

use super::environment::{Environment, nodes_in_place_of};
use super::faults::RequestedFaults;
use super::protocol_settings::ProtocolSettings;
use super::rules::{Method, Rules};
use super::secrets::{self, Secrets};
use super::{Setting, TestSpec, TxnLength, compose, guarantees, passwords, programs};
use crate::backends::Disks;
use cluster::{Abilities, HarnessError, Retry};
use history::{Rng, suggest};
use nemesis::Need;
use protocols::Bug;
use std::sync::Arc;
use std::time::Duration;
use systems::{Definition, SystemSpec};
use workloads::{SINGLE_LEVEL, Settings, Workload, WorkloadInfo, own};

/// The largest number of nodes in a cluster.
pub const MAX_NODES: u16 = 99;
/// The fewest nodes with which a system is assumed to replicate.
const FEWEST_REPLICAS: u16 = 3;

/// How much longer than `--time-limit` a workload has to generate operations: longer than all rounds that can
/// extend the main phase.
const RESERVE: Duration = Duration::from_secs(3600);

/// The largest value of `--late-answers`.
const LATEST_ANSWER: Duration = Duration::from_secs(600);

/// The workloads in which `--reads` chooses the share of reads.
const WITH_SHARE_OF_READS: [&str; 7] = ["register", "atomic", "counter", "list", "rw", "append", "commit"];

/// The consistency models that hold for a client which changes its node, besides those of atomic commitment.
const LEVELS_WITHOUT_SESSIONS: [&str; 4] =
    ["linearizable", "strict-serializable", "serializable", "all-or-nothing"];

/// Returns the settings of the workload of a test.
pub fn settings(spec: &TestSpec, system: &SystemSpec) -> Settings {
    Settings {
        rate: spec.rate_limit(),
        // The harness ends the main phase, so the generator must not run out before that.
        time_limit: spec.time_limit.saturating_add(RESERVE),
        ops: None,
        keys: spec.keys,
        key_distribution: spec.key_dist,
        calls_per_key: spec.ops_per_key,
        txn_length: spec.txn_length.map(|TxnLength(least, most)| (least, most)),
        lease: spec.lease,
        all_edges: system.supports_all_edges(),
    }
}

/// Returns the workload of a test, whose operations `rng` chooses, and the consistency model to check: the
/// one in `--expect`, or what the system documents.
///
/// # Errors
/// If the workload does not exist, or does not support a setting or the consistency model.
pub fn workload(spec: &TestSpec, system: &SystemSpec, rng: Rng) -> Result<(Workload, String), HarnessError> {
    let rules =
        Rules::of_system(system).map_err(|why| HarnessError::new(format!("test {}", system.name()), why))?;
    let name = spec.workload.clone().unwrap_or_else(|| default_workload(spec, system, &rules));
    let (mut workload, level) = named_workload(&name, spec, system, rules, rng)
        .map_err(|why| HarnessError::new(format!("use the workload {name:?}"), why))?;
    if let Some(permille) = spec.reads {
        if !WITH_SHARE_OF_READS.contains(&workload.name) || programs::definition(system).is_some() {
            let why = format!(
                "it applies to the workloads {}, except for Maelstrom nodes",
                WITH_SHARE_OF_READS.join(", ")
            );
            return Err(HarnessError::new(format!("use --reads with the workload {name:?}"), why));
        }
        workload.main.set_share_of_reads(permille);
    }
    Ok((workload, level.to_owned()))
}

/// Returns whether the workload of a test exists, and accepts the test's options.
pub(super) fn is_workload_valid(spec: &TestSpec, system: &SystemSpec) -> bool {
    workload(spec, system, Rng::new(0)).is_ok()
}

/// Like [`workload`], for the workload with this name.
fn named_workload(
    name: &str,
    spec: &TestSpec,
    system: &SystemSpec,
    rules: Rules,
    rng: Rng,
) -> Result<(Workload, &'static str), String> {
    let settings = settings(spec, system);
    if let (Some(api), SystemSpec::Defined(definition)) = (rules.api(name), system) {
        let last_writes = super::faults::last_writes(spec, system);
        return Ok((super::api::workload(api, spec, definition, last_writes, rng)?, SINGLE_LEVEL));
    }
    if rules.workload(name).is_some() || history::typed::name(name) == own::NONE {
        check_rules(name, spec, system, &rules)?;
        return Ok((custom_workload(spec, name, rules, &settings, &rng)?, SINGLE_LEVEL));
    }
    if programs::definition(system).is_some() {
        let entry = programs::workload(spec)?;
        let level = entry.level(spec.expect.as_deref().unwrap_or(entry.levels()[0]))?;
        return Ok((entry.workload(&settings, Some(level), rng)?, level));
    }

    let entry = workloads::lookup(name).map_err(|why| {
        let known = workloads::WORKLOADS.iter().map(|entry| entry.name).chain(rules.names());
        format!("{why}{}", suggest::hint(name, known))
    })?;
    let level = match &spec.expect {
        Some(expected) => entry.level(expected)?,
        None => entry.level(claimed_level(spec, system, entry)?)?,
    };
    Ok((entry.workload(&settings, Some(level), rng)?, level))
}

/// Refuses a test without a scenario in which nothing could be invalid. A scenario has its expectations.
fn check_rules(workload: &str, spec: &TestSpec, system: &SystemSpec, rules: &Rules) -> Result<(), String> {
    let application = system.application();
    match rules.workload(workload) {
        _ if spec.scenario.is_some() => Ok(()),
        Some((name, _)) if !rules.checks.iter().any(|check| check.applies_to(name)) => {
            Err("it has no rule, so no run could be invalid: add a [[check]] (docs/reference/checks.md)".to_owned())
        }
        None if application.has_client && !application.has_workload && spec.command.is_empty() => Err(
            "[guarantees] is empty; name a workload, such as register = \"linearizable\", or describe one in [workloads]"
                .to_owned(),
        ),
        _ => Ok(()),
    }
}

/// Returns the documented consistency model, or a weaker one that allows aborts if the settings make messages
/// late. A late message is a failure, although the history has no fault for it.
fn claimed_level<'a>(
    spec: &TestSpec,
    system: &'a SystemSpec,
    workload: &WorkloadInfo,
) -> Result<&'a str, String> {
    let is_slow = Environment::of(spec).ok().flatten().is_some_and(|stated| stated.is_slow(spec.rate));
    let may_be_late =
        is_slow || ProtocolSettings::of(spec, system).is_ok_and(|settings| settings.may_miss_timeouts());
    Ok(match documented_level(system, workload)? {
        "atomic" if may_be_late => "atomic-may-abort",
        "atomic-nonblocking" if may_be_late => "atomic-nonblocking-may-abort",
        level => level,
    })
}

/// Returns a workload of the definition, or the one without operations.
fn custom_workload(
    spec: &TestSpec,
    name: &str,
    rules: Rules,
    settings: &Settings,
    rng: &Rng,
) -> Result<Workload, String> {
    let runs_suite = !spec.command.is_empty()
        || rules.checks.iter().any(|check| matches!(check.method, Method::Suite { .. }));
    if spec.expect.as_deref().is_some_and(|level| level != SINGLE_LEVEL)
        && !(runs_suite && spec.expects_recovery())
    {
        return Err("it has no consistency models for --expect; the checks of the definition are its rules, and a test suite allows --expect recovery".to_owned());
    }
    if let Some((name, workload)) = rules.workload(name) {
        return workload.workload(name, settings, rng);
    }
    let has_suite = rules.checks_of(spec, name).iter().any(|check| check.is_load() || check.awaits_setup());
    // `tribunal up` leaves a plan.
    if !has_suite && !spec.faults.is_plan() && spec.scenario.is_none() {
        let remedy = "give a command after -- or a --scenario, or add [client] or a [[check]] with `suite` to the definition";
        return Err(format!("nothing would work with the system: {remedy}"));
    }
    if spec.shapes_operations() {
        let why = "it has no operations, so options for them do not apply; choose another with --workload";
        return Err(why.to_owned());
    }
    Ok(own::for_checking(own::NONE, Vec::new()))
}

/// Returns the system under test.
///
/// # Errors
/// If there is no system of that name, or it cannot run on the target.
pub fn system(spec: &TestSpec) -> Result<SystemSpec, HarnessError> {
    let system = compose::of_test(spec).map_err(|error| {
        if std::path::Path::new(&spec.system).is_file() {
            return error;
        }
        let hint = suggest::hint(&spec.system, systems::names());
        HarnessError { why: error.why + &hint, ..error }
    })?;
    let system = with_hidden_secrets(system)?;
    secrets::remember(&Secrets::of(spec, &system));

    ProtocolSettings::of(spec, &system)?;
    let set = if matches!(system, SystemSpec::Protocol(_)) {
        Vec::new()
    } else {
        revealed(&spec.set, passwords::setting)?
    };
    let system = system.with_options(&set, &revealed(&spec.client_option, passwords::client_option)?)?;

    match programs::definition(&system) {
        Some(definition) => programs::check(spec, definition)?,
        None => check_system(spec, &system)?,
    }
    spec.on.clone().for_system(&system).backend().refuse(&system)?;
    Ok(system)
}

/// Returns a system with the secrets that were taken out of its definition, if that is the copy in a run.
fn with_hidden_secrets(system: SystemSpec) -> Result<SystemSpec, HarnessError> {
    let SystemSpec::Defined(copy) = &system else { return Ok(system) };
    if !secrets::has_placeholder(&copy.source) {
        return Ok(system);
    }
    let whole = secrets::revealed(&copy.source).and_then(|text| Definition::parse(&text, copy.home.clone()));
    let whole =
        whole.map_err(|why| HarnessError::new(format!("use the stored definition of {}", copy.name), why))?;
    Ok(SystemSpec::Defined(Arc::new(whole)))
}

/// Returns the texts of settings, with the hidden passwords that `reveal` takes from the environment.
fn revealed(
    settings: &[Setting],
    reveal: fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, HarnessError> {
    let texts: Result<Vec<_>, _> = settings.iter().map(|Setting(text)| reveal(text)).collect();
    texts.map_err(|why| HarnessError::new("use a password", why))
}

/// Refuses a system whose guarantees are invalid, or that does not suit the command or the target of a test.
fn check_system(spec: &TestSpec, system: &SystemSpec) -> Result<(), HarnessError> {
    match system {
        SystemSpec::Defined(definition)
            if definition.checks.iter().any(|check| check.test_commands)
                && spec.command.is_empty()
                && spec.on.engine().is_some() =>
        {
            return Err(HarnessError::new("run `test_commands`", "they need --on sim"));
        }
        SystemSpec::Defined(definition) => {
            guarantees::check(definition)
                .map_err(|error| HarnessError { doing: format!("test {}", spec.system), ..error })?;
        }
        SystemSpec::Protocol(_) if !spec.command.is_empty() => {
            return Err(HarnessError::new("use a command after --", "it needs a system with a definition"));
        }
        SystemSpec::Protocol(_) => {}
    }

    let has_files_elsewhere = matches!(spec.on.properties().disks, Disks::Remote | Disks::Foreign);
    if system.application().has_assertions() && has_files_elsewhere {
        let why = "the files with assertions are not collected from other hosts or existing containers";
        return Err(
            HarnessError::new("check assertions", why).advise("Use --on netns, or remove this [[check]].")
        );
    }
    Ok(())
}

/// Returns the workload that is run if none is chosen.
pub fn default_workload(spec: &TestSpec, system: &SystemSpec, rules: &Rules) -> String {
    let first = match system {
        SystemSpec::Protocol(entry) => workloads::default_workload(entry.serves).map(|entry| entry.name),
        SystemSpec::Defined(definition)
            if !spec.command.is_empty()
                || !definition.application().has_client
                || !definition.application().has_workload && !definition.speaks_maelstrom() =>
        {
            Some(own::NONE)
        }
        SystemSpec::Defined(definition) => {
            if let Some(custom) = rules.workloads.keys().next() {
                Some(custom.as_str())
            } else if let Some((documented, _)) = guarantees::of(definition).unwrap_or_default().first() {
                Some(documented.name)
            } else {
                rules.names().next()
            }
        }
    };
    first.unwrap_or("register").to_owned()
}

/// Returns the consistency model that the system documents for a workload.
///
/// # Errors
/// If it documents none that the workload can check.
pub fn documented_level<'a>(system: &'a SystemSpec, workload: &WorkloadInfo) -> Result<&'a str, String> {
    let level = match system {
        SystemSpec::Protocol(entry) => workload.strongest_level(entry.guarantees),
        SystemSpec::Defined(definition) => guarantees::of(definition)?
            .iter()
            .find(|(documented, _)| documented.name == workload.name)
            .map(|(_, level)| *level),
    };
    level.ok_or_else(|| match system {
        SystemSpec::Protocol(entry) => {
            format!("{} documents no guarantee that this workload checks; use --expect", entry.name)
        }
        SystemSpec::Defined(definition) => {
            let name = &definition.name;
            format!("[guarantees] of {name} names no consistency model for it; add one, or use --expect")
        }
    })
}

/// Returns the isolation level that the system documents for transactions on registers.
pub fn documented_isolation(system: &SystemSpec) -> Option<String> {
    let level = documented_level(system, workloads::lookup("rw").ok()?).ok()?;
    Some(level.to_owned())
}

/// Returns whether the system supports all calls of a workload, as far as that is known before the test, and
/// documents a guarantee that the workload checks.
pub fn supports(system: &SystemSpec, workload: &WorkloadInfo) -> bool {
    let serves_calls = match system {
        SystemSpec::Protocol(entry) => workload.calls.iter().all(|call| entry.serves.contains(call)),
        // Definitions document only what their clients can do.
        SystemSpec::Defined(_) => true,
    };
    serves_calls && documented_level(system, workload).is_ok()
}

/// Returns the number of nodes that is given: by the test, its target, its environment, or the system's
/// definition.
///
/// # Errors
/// If they contradict each other, or the target cannot count its hosts.
pub fn given_nodes(spec: &TestSpec, system: &SystemSpec) -> Result<Option<u16>, HarnessError> {
    let backend = spec.on.backend();
    let required = backend.required_nodes(system, spec.nodes)?;
    if let Some(nodes) = required.or(nodes_of_roles(system, spec.nodes)?).or(spec.nodes) {
        return Ok(Some(nodes));
    }

    // With `--swarm`, the seed chooses three nodes or more. A definition with fewer nodes keeps its number:
    // the system may not replicate at all, and additional nodes would then seem to lose data.
    let of_definition = match system {
        SystemSpec::Defined(definition) if !spec.swarm || definition.nodes < FEWEST_REPLICAS => {
            Some(definition.nodes)
        }
        _ => None,
    };
    let usual = backend.default_nodes()?.or(of_definition);
    if matches!(system, SystemSpec::Defined(definition) if definition.nodes < FEWEST_REPLICAS) {
        return Ok(usual);
    }
    let fewest = usual.unwrap_or(if spec.swarm { FEWEST_REPLICAS } else { super::faults::DEFAULT_NODES });
    Ok(nodes_in_place_of(spec, fewest).or(usual))
}

/// Returns the number of nodes of all roles; `None` if the system has no roles. `given` is the value of
/// `--nodes`.
///
/// # Errors
/// If `given` differs from the number of nodes of the roles.
pub fn nodes_of_roles(system: &SystemSpec, given: Option<u16>) -> Result<Option<u16>, HarnessError> {
    let roles = &system.application().roles;
    let Some((role, _)) = roles.iter().last() else { return Ok(None) };

    let count = roles.names().len() as u16;
    if let Some(given) = given
        && given != count
    {
        let why = format!("the roles have {count} nodes; change one of them, as with --nodes {role}=3");
        return Err(invalid_flag("--nodes", given, &why));
    }
    Ok(Some(count))
}

/// Returns the number of spare nodes, which can join the cluster during the run: as many as the target has
/// room for, if membership changes are requested. `nodes` is the initial number of nodes.
///
/// # Errors
/// If the target has no room for that many nodes.
pub fn spares(
    spec: &TestSpec,
    system: &SystemSpec,
    nodes: u16,
    faults: &RequestedFaults,
) -> Result<u16, HarnessError> {
    let room = spec.on.backend().spares(nodes)?;
    let has_roles = !system.application().roles.is_empty();
    Ok(if faults.needs(Need::Spares) && !has_roles { room } else { 0 })
}

fn invalid_flag(flag: &str, value: impl std::fmt::Display, why: &str) -> HarnessError {
    HarnessError::new(format!("use {flag} {value}"), why)
}

/// Refuses `--retry` for Maelstrom nodes, whose clients are part of the simulated network.
///
/// # Errors
/// If it was given for such nodes.
pub fn check_retry(spec: &TestSpec, system: &SystemSpec) -> Result<(), HarnessError> {
    if spec.retry && programs::definition(system).is_some() {
        return Err(HarnessError::new("use --retry", "the clients of Maelstrom nodes cannot retry"));
    }
    Ok(())
}

/// Returns which calls the clients of a test send again. `level` is the consistency model to check.
pub fn retry(spec: &TestSpec, system: &SystemSpec, level: Option<&str>) -> Retry {
    let may_change_node =
        level.is_some_and(|level| LEVELS_WITHOUT_SESSIONS.contains(&level) || level.starts_with("atomic"));
    if !spec.retry {
        Retry::Never
    } else if system.detects_retries() {
        Retry::All
    } else if may_change_node {
        Retry::Refusals
    } else {
        Retry::RefusalsAtNode
    }
}

/// Refuses a workload with calls that the cluster does not support.
///
/// # Errors
/// If there is such a call.
pub fn check_calls(
    workload: &Workload,
    system: &SystemSpec,
    abilities: &Abilities,
) -> Result<(), HarnessError> {
    match workload.calls.iter().find(|call| !abilities.calls.contains(call)) {
        Some(call) => {
            let why = format!("it does not support {call}, which the workload {} needs", workload.name);
            Err(HarnessError::new(format!("test {}", system.name()), why))
        }
        None => Ok(()),
    }
}

/// Refuses a cluster without nodes or with more than 99.
///
/// # Errors
/// If the number is out of range.
pub fn check_nodes(nodes: u16) -> Result<(), HarnessError> {
    if (1..=MAX_NODES).contains(&nodes) {
        Ok(())
    } else {
        Err(invalid_flag("--nodes", nodes, &format!("a cluster has 1 to {MAX_NODES} nodes")))
    }
}

/// Refuses a cluster without nodes or with more than 99, a negative or infinite rate, a timeout of zero, and
/// other numbers that are out of range.
///
/// # Errors
/// If one of them is out of range.
pub fn check_numbers(spec: &TestSpec, nodes: u16) -> Result<(), HarnessError> {
    check_nodes(nodes)?;
    if !(spec.rate >= 0.0 && spec.rate.is_finite()) {
        return Err(invalid_flag(
            "--rate",
            spec.rate,
            "use a number of operations per second, or 0 for no limit",
        ));
    }
    if spec.timeout().is_zero() {
        return Err(invalid_flag("--timeout", "0s", "the timeout must be longer than 0s"));
    }
    if let Some(late) = spec.late_answers.filter(|late| *late > LATEST_ANSWER) {
        let why = "the final reads wait for late answers, so use at most 10m";
        return Err(invalid_flag("--late-answers", format!("{}s", late.as_secs()), why));
    }
    if let Some(keys) = spec.keys {
        check_range("--keys", keys, 10_000)?;
    }
    if let Some(ops) = spec.ops_per_key {
        check_range("--ops-per-key", ops, u32::MAX)?;
    }
    if let Some(TxnLength(least, most)) = spec.txn_length {
        check_range("--txn-length", least, most)?;
        check_range("--txn-length", most, 100)?;
    }
    Ok(())
}

/// Refuses the value of an option unless it is from 1 to `most`.
fn check_range(flag: &str, value: u32, most: u32) -> Result<(), HarnessError> {
    if (1..=most).contains(&value) {
        Ok(())
    } else {
        Err(invalid_flag(flag, value, &format!("use 1 to {most}")))
    }
}

/// Returns the number of clients that the value of `--concurrency` stands for: `10`, or `2n` for twice the
/// number of nodes.
///
/// # Errors
/// If it is no number of clients.
pub fn concurrency(text: &str, nodes: u16) -> Result<u32, HarnessError> {
    let (digits, times) = match text.strip_suffix('n') {
        Some("") => ("1", u32::from(nodes)),
        Some(digits) => (digits, u32::from(nodes)),
        None => (text, 1),
    };
    let count = digits.parse().ok().and_then(|count: u32| count.checked_mul(times));
    match count {
        Some(count @ 1..=10_000) => Ok(count),
        _ => {
            let why = "use 1 to 10000 clients, or a multiple of the number of nodes such as 2n";
            Err(invalid_flag("--concurrency", text, why))
        }
    }
}

/// Finds a planted bug of a system by its name.
///
/// # Errors
/// If there is no such bug, or only in other systems.
pub fn bug(name: &str, system: &str) -> Result<Bug, HarnessError> {
    let why = match name.parse::<Bug>() {
        Ok(bug) if bug.protocols().contains(&system) => return Ok(bug),
        Ok(bug) => format!("it is a bug of {}, not of {system}", bug.protocols().join(", ")),
        Err(_) => {
            let of_system = Bug::ALL.iter().filter(|bug| bug.protocols().contains(&system));
            let known: Vec<&str> = of_system.map(|bug| bug.name()).collect();
            let hint = suggest::hint(name, known.iter().copied());
            format!("there is no such bug{hint}; bugs of {system}: {}", known.join(", "))
        }
    };
    Err(HarnessError::new(format!("use --bug {name}"), why).advise("`tribunal list bugs` describes them."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swarm_makes_no_cluster_of_a_single_server() {
        let given = |nodes: u16| {
            let text = format!("name = 'a'\nnodes = {nodes}\nprocess = [{{ name = 'a', start = ['a'] }}]");
            let system = SystemSpec::Defined(systems::Definition::parse(&text, None).unwrap().into());
            given_nodes(&TestSpec { swarm: true, ..TestSpec::new("a") }, &system).unwrap()
        };
        assert_eq!([1, 2, 3].map(given), [Some(1), Some(2), None]);
    }

    #[test]
    fn concurrency_is_a_number_or_a_multiple() {
        assert_eq!(concurrency("10", 5).unwrap(), 10);
        assert_eq!(concurrency("2n", 5).unwrap(), 10);
        assert_eq!(concurrency("n", 5).unwrap(), 5);
        for text in ["0", "0n", "-1", "2m", "", "99999999999", "9999n"] {
            assert!(concurrency(text, 5).is_err(), "{text}");
        }
    }
}
