//! Fits the workloads for any API into a test: their documents, their defaults, and the calls that they
//! repeat.

use super::rules::{self, Rules};
use super::{DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, Operations, TestSpec, setup};
use history::{Fault, NodeId, Rng, Time};
use nemesis::internal::Step;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systems::internal::{Description, SystemSpec};
use workloads::Workload;
use workloads::api::{ApiWorkload, Conditions, MAX_DOCUMENT};

/// The defaults of `settle` and of `--timeout`.
const SETTLE: Duration = Duration::from_secs(2);
pub const TIMEOUT: Duration = Duration::from_secs(10);

fn speaks_redis(definition: &Description) -> bool {
    definition.client.driver.as_deref() == Some("redis")
}

/// Returns these workloads of a definition. A name in `writes` or `reads` becomes the request of its section
/// `[client.NAME]`.
///
/// # Errors
/// If one is invalid: where, and why.
pub fn of(definition: &Description) -> Result<BTreeMap<String, ApiWorkload>, String> {
    let mut all = definition.workloads::<ApiWorkload>(true)?;
    for (name, api) in &mut all {
        for line in api.writes.iter_mut().chain(&mut api.reads) {
            if let Some(section) = definition.client.options.get(line.as_str()) {
                let [request, body] = ["request", "body"]
                    .map(|key| section.get(key).and_then(|it| it.as_str()).unwrap_or_default());
                let headers = headers(section.get("headers"))
                    .into_iter()
                    .map(|(name, it)| format!(" {}:{it}", name.to_uppercase()));
                *line = format!("{request}{} {body}", String::from_iter(headers));
            }
        }
        let checked = api.check(speaks_redis(definition)).and(settle(api));
        checked.map_err(|why| format!("[workloads.{name}] {why}"))?;
    }
    Ok(all)
}

fn headers(table: Option<&toml::Value>) -> BTreeMap<String, String> {
    table.and_then(|it| it.clone().try_into().ok()).unwrap_or_default()
}

pub fn settle(api: &ApiWorkload) -> Result<Duration, String> {
    let settle = rules::duration("settle", toml::Value::try_from(&api.settle).ok().as_ref(), SETTLE)?;
    // The final phase waits five times as long.
    if settle > 4 * SETTLE { Err("`settle` can be at most 8s".to_owned()) } else { Ok(settle) }
}

/// Reads the file of an OpenAPI document.
///
/// # Errors
/// If it cannot be read, or is too large.
pub fn read_document(file: &Path) -> Result<String, String> {
    match file.metadata() {
        Ok(found) if found.len() > MAX_DOCUMENT as u64 => {
            Err(format!("it has more than {} MiB", MAX_DOCUMENT >> 20))
        }
        _ => history::formats::read_text(file),
    }
}

/// Creates the workload of a test.
///
/// # Errors
/// If an option does not apply to it, or its document cannot be used.
pub fn workload(
    (name, api): (&String, &ApiWorkload),
    spec: &TestSpec,
    definition: &Description,
    rng: Rng,
) -> Result<Workload, String> {
    let TestSpec { keys, key_dist, ops_per_key, txn_length, lease, .. } = spec;
    let has_level = spec.expect.as_deref().is_some_and(|it| it != workloads::SINGLE_LEVEL);
    if keys.or(*ops_per_key).is_some()
        || key_dist.is_some()
        || txn_length.is_some()
        || lease.is_some()
        || has_level
    {
        return Err(
            "it has no consistency models, keys, transactions or locks, so options for these do not apply"
                .to_owned(),
        );
    }

    let given = spec.operations.as_ref().map(|it| Operations::of_input(it, u32::MAX, u16::MAX)).transpose();
    let given = given.map_err(|error| error.to_string())?.map(|it| [it.main, it.finale].concat());
    let file = api
        .openapi
        .as_ref()
        .filter(|it| given.is_none() && (!it.starts_with('/') || Path::new(it).is_file()));
    let document = file.map(|name| {
        let read = read_document(&definition.home.clone().unwrap_or_default().join(name));
        read.map_err(|why| {
            format!("cannot read the document {name}: {why}; a path on the nodes begins with a slash")
        })
    });

    let mut headers = headers(definition.client.options.get("headers"));
    for value in headers.values_mut() {
        *value = value.replace("{{ password }}", "${password}");
    }
    if definition.client.options.contains_key("user") {
        headers.insert("Authorization".to_owned(), "Basic ${credentials}".to_owned());
    }
    let conditions = Conditions {
        rate: (spec.rate > 0.0).then_some(spec.rate),
        time_limit: spec.time_limit,
        settle: settle(api)?,
        document: document.transpose()?,
        speaks_redis: speaks_redis(definition),
        headers,
        given,
    };
    api.workload(name, conditions, rng)
}

/// Returns the workload of a test, if it is of this kind.
pub fn of_test(spec: &TestSpec, system: &SystemSpec) -> Option<ApiWorkload> {
    let rules = Rules::of_system(Some(system).filter(|it| it.application().has_api)?).ok()?;
    let name = spec.workload.clone().unwrap_or_else(|| setup::default_workload(spec, system, &rules));
    rules.api(&name).map(|(_, api)| api.clone())
}

/// Fills in what differs for such a workload. Each fault spoils the pairs around it, so by default there is
/// only one: all nodes are killed at the end, for the comparison at rest.
pub fn with_defaults(mut spec: TestSpec, system: &SystemSpec) -> TestSpec {
    if of_test(&spec, system).is_none() {
        return spec;
    }
    (spec.timeout, spec.late_answers) =
        (spec.timeout.or(Some(TIMEOUT)), spec.late_answers.or(spec.swarm.then_some(Duration::ZERO)));
    spec.concurrency.get_or_insert_with(|| "2".to_owned());

    // In virtual time, only the rate limits the work of a run.
    let is_real = !spec.on.properties().replays_exactly;
    let chosen = &mut spec.chosen_defaults;
    if is_real && spec.rate == DEFAULT_RATE && !chosen.rate {
        spec.rate = 0.0;
    }
    if is_real && spec.time_limit == DEFAULT_TIME_LIMIT && !chosen.time_limit && spec.operations.is_none() {
        spec.time_limit *= 2;
    }
    (chosen.rate, chosen.time_limit) = (true, true);

    if let (Faults::Default, SystemSpec::Defined(definition)) = (&spec.faults, system) {
        let survives =
            system.survives().split(',').any(|it| ["kill", "kill:all", "all"].contains(&it.trim()));
        let nodes = NodeId::all(*spec.nodes.get_or_insert(definition.nodes));
        let kill = Step::exact(Time::ZERO + spec.time_limit.mul_f64(0.99), Fault::Kill { nodes }.into());
        spec.faults = if survives { Faults::of_steps(vec![kill]) } else { Faults::List("none".to_owned()) };
        spec.nemesis_interval = None;
    }
    spec
}
