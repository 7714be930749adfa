//! Sets up the workloads for any API in a test: their OpenAPI documents, their defaults, and the recorded
//! calls that they repeat.
//!
//! Such a workload needs no model of the system, because it compares the system with itself: it sends pairs
//! of requests, and it compares reads at rest, before and after a fault. `settle` is the time that the system
//! is given to come to rest.

use super::rules::{self, Rules};
use super::{DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, Operations, TestSpec, setup};
use checkers::own_model::{BLANK, BODY};
use history::Rng;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systems::{Definition, SystemSpec};
use workloads::Workload;
use workloads::api::{ApiWorkload, Conditions, MAX_DOCUMENT, bundled};

/// The default of `settle`.
const SETTLE: Duration = Duration::from_secs(2);
/// The default of `--timeout`.
pub const TIMEOUT: Duration = Duration::from_secs(10);

fn speaks_redis(definition: &Definition) -> bool {
    definition.client.driver.as_deref() == Some("redis")
}

/// Returns a definition's workloads for any API. A name in `writes` or `reads` becomes the request of its
/// section `[client.NAME]`.
///
/// # Errors
/// If one is invalid: where, and why.
pub fn of(definition: &Definition) -> Result<BTreeMap<String, ApiWorkload>, String> {
    let mut all = definition.workloads::<ApiWorkload>(true)?;
    for (name, api) in &mut all {
        for line in api.writes.iter_mut().chain(&mut api.reads) {
            if let Some(section) = definition.client.options.get(line.as_str()) {
                *line = request_line(section);
            }
        }
        let checked = api.check(speaks_redis(definition)).and_then(|_| settle(api));
        checked.map_err(|why| format!("[workloads.{name}] {why}"))?;
    }
    Ok(all)
}

/// Returns the request of a section `[client.NAME]` as one line: the method and path, the headers, the body.
fn request_line(section: &toml::Value) -> String {
    let request = section.get("request").and_then(toml::Value::as_str).unwrap_or_default();
    let body = section.get("body").and_then(toml::Value::as_str).unwrap_or_default();
    let headers: String = headers(section.get("headers"))
        .iter()
        .map(|(name, value)| format!(" {}:{}", name.to_uppercase(), with_marked_blanks(value)))
        .collect();
    let marker = if body.is_empty() || body.starts_with('[') { "" } else { BODY };
    format!("{request}{headers} {marker}{body}")
}

/// Replaces the blanks in the value of a header by `BLANK`, because blanks separate the parts of the line.
/// Those inside the braces of `{{ token }}` are removed instead.
fn with_marked_blanks(value: &str) -> String {
    value.replace("{{ ", "{{").replace(" }}", "}}").replace(' ', BLANK)
}

/// Reads a table of headers. A missing or malformed table has none.
fn headers(table: Option<&toml::Value>) -> BTreeMap<String, String> {
    let Some(table) = table else { return BTreeMap::new() };
    table.clone().try_into().unwrap_or_default()
}

/// Returns the duration `settle` of a workload, or its default.
///
/// # Errors
/// If it is no duration, or too long.
pub fn settle(api: &ApiWorkload) -> Result<Duration, String> {
    let settle = rules::duration("settle", toml::Value::try_from(&api.settle).ok().as_ref(), SETTLE)?;
    // The final phase waits five times as long.
    if settle > 4 * SETTLE { Err("`settle` can be at most 8s".to_owned()) } else { Ok(settle) }
}

/// Reads the file of an OpenAPI document, with the files below its folder that it refers to.
///
/// # Errors
/// If it cannot be read, or is too large.
pub fn read_document(file: &Path) -> Result<String, String> {
    let text = read_file(file)?;
    let folder = std::path::absolute(file)
        .ok()
        .and_then(|file| file.parent()?.canonicalize().ok())
        .unwrap_or_default();
    bundled(text, &|name| {
        // A link may lead out of the folder.
        match folder.join(name).canonicalize() {
            Ok(path) if path.starts_with(&folder) && path.is_file() => read_file(&path),
            Ok(_) => Err("it is no file below the folder of the document".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    })
}

fn read_file(file: &Path) -> Result<String, String> {
    match file.metadata() {
        Ok(found) if found.len() > MAX_DOCUMENT as u64 => {
            Err(format!("it has more than {} MiB", MAX_DOCUMENT >> 20))
        }
        _ => formats::read_text(file),
    }
}

/// Creates the workload of a test. `last_writes` is when a fault begins to wait for its last writes.
///
/// # Errors
/// If an option does not apply to it, or its document cannot be used.
pub fn workload(
    (name, api): (&String, &ApiWorkload),
    spec: &TestSpec,
    definition: &Definition,
    last_writes: Option<Duration>,
    rng: Rng,
) -> Result<Workload, String> {
    let has_level = spec.expect.as_deref().is_some_and(|level| level != workloads::SINGLE_LEVEL);
    if spec.shapes_operations() || has_level {
        return Err(
            "it has no consistency models, keys, transactions or locks, so options for these do not apply"
                .to_owned(),
        );
    }

    let given = match &spec.operations {
        Some(input) => {
            let operations =
                Operations::of_input(input, u32::MAX, u16::MAX).map_err(|error| error.to_string())?;
            Some([operations.main, operations.finale].concat())
        }
        None => None,
    };
    let settle = settle(api)?;
    let document = if given.is_none() { local_document(api, definition)? } else { None };

    let mut headers = headers(definition.client.options.get("headers"));
    for value in headers.values_mut() {
        *value = value.replace("{{ password }}", "${password}");
    }
    if definition.client.options.contains_key("user") {
        headers.insert("Authorization".to_owned(), "Basic ${credentials}".to_owned());
    }
    let conditions = Conditions {
        rate: spec.rate_limit(),
        time_limit: spec.time_limit,
        settle,
        document,
        speaks_redis: speaks_redis(definition),
        headers,
        last_writes,
        given,
    };
    api.workload(name, conditions, rng)
}

/// Returns the text of a workload's OpenAPI document, if that is a file on this machine.
fn local_document(api: &ApiWorkload, definition: &Definition) -> Result<Option<String>, String> {
    let Some(name) = &api.openapi else { return Ok(None) };
    let is_on_nodes = name.starts_with('/') && !Path::new(name).is_file();
    if is_on_nodes {
        return Ok(None);
    }
    let file = definition.home.clone().unwrap_or_default().join(name);
    let hint = if file.exists() { "" } else { "; a path on the nodes begins with a slash" };
    read_document(&file).map(Some).map_err(|why| format!("cannot read the document {name}: {why}{hint}"))
}

/// Returns the workload of a test, if it is a workload for any API.
pub fn of_test(spec: &TestSpec, system: &SystemSpec) -> Option<ApiWorkload> {
    if !system.application().has_api {
        return None;
    }
    let rules = Rules::of_system(system).ok()?;
    let name = spec.workload.clone().unwrap_or_else(|| setup::default_workload(spec, system, &rules));
    rules.api(&name).map(|(_, api)| api.clone())
}

/// Fills in the defaults of a workload for any API.
pub fn with_defaults(mut spec: TestSpec, system: &SystemSpec) -> TestSpec {
    if of_test(&spec, system).is_none() {
        return spec;
    }
    spec.timeout.get_or_insert(TIMEOUT);
    if spec.swarm {
        spec.late_answers.get_or_insert(Duration::ZERO);
    }
    spec.concurrency.get_or_insert_with(|| "2".to_owned());

    // On a real cluster, the default is no rate limit (0) and twice the time. In virtual time the limit
    // stays, because only the rate bounds the work of a run.
    let is_real = !spec.on.properties().replays_exactly;
    let chosen = &mut spec.chosen_defaults;
    if is_real && spec.rate == DEFAULT_RATE && !chosen.rate {
        spec.rate = 0.0;
    }
    if is_real && spec.time_limit == DEFAULT_TIME_LIMIT && !chosen.time_limit && spec.operations.is_none() {
        spec.time_limit *= 2;
    }
    chosen.rate = true;
    chosen.time_limit = true;

    // A swarm varies neither the default faults nor the nodes that they hit.
    if let (Faults::Default, SystemSpec::Defined(definition)) = (&spec.faults, system) {
        spec.nodes.get_or_insert(definition.nodes);
    }
    spec
}
