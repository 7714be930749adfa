//! Upgrades what earlier releases have stored to today's form. No other module knows about these releases.
//!
//! Where possible, the JSON of a file is upgraded before it is parsed. Some old forms lack what today's have,
//! so they stay valid forms of their files:
//!
//! * The corpora of 417a6f0d name places that were `missed`.
//! * The baselines of suites in 0.2.0 have no `ending`, and only the short names of tests.
//! * Up to 0.3.0, results lay only in the store itself, and the marks of their runs were empty.
//! * In the reports of 417a6f0d, each failure of a suite has the name of its check.

use crate::backends::Disks;
use crate::backends::ssh::REMOTE_DIR;
use crate::check::{panic_places, rules, signs};
use crate::report::results::variant;
use crate::spec::{TestSpec, command, environment};
use crate::store::run_directory::{Host, TestFile};
use checkers::Anomaly;
use history::FaultKind;
use jiff::tz::TimeZone;
use linux::disk::DiskModel;
use live::FirstStart;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The options that name a program or file of this machine, for a `test.json` that has only its arguments.
pub const OWN_PROGRAMS: [&str; 3] = ["--kernel", "--docker-command", "--static-binary"];

/// The options that count only with `--on ssh`, take a value and have no default. A stored `--password` is
/// that of the environment, which every target accepts.
const SSH_OPTIONS: [&str; 6] =
    ["--hosts", "--nodes-file", "--ssh-user", "--ssh-port", "--key", "--known-hosts"];

/// The options that count only with `--on ssh` and take no value.
const SSH_FLAGS: [&str; 2] = ["--accept-new-hosts", "--sudo"];

/// Upgrades the stored arguments of a test. Up to 0.3.0, `--bug` was also called `--flaw`, and a test
/// accepted some options that it ignored.
pub fn arguments(words: &[String]) -> Vec<String> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let (options, command) = words.split_at(end);
    let ignored = ignored_options(options);

    let mut upgraded = Vec::new();
    let mut options = options.iter();
    while let Some(word) = options.next() {
        let flag = word.split('=').next().unwrap_or_default();
        if flag == "--flaw" {
            upgraded.push(word.replacen(flag, "--bug", 1));
        } else if !ignored.contains(&flag) {
            upgraded.push(word.clone());
        } else if flag == word && !SSH_FLAGS.contains(&flag) {
            let _value = options.next();
        }
    }
    upgraded.extend_from_slice(command);
    upgraded
}

/// Returns the flags that a test with these options has ignored, and would refuse today. Others must stay,
/// because a sweep finds its tests by their arguments.
fn ignored_options(options: &[String]) -> Vec<&'static str> {
    let on = command::value_of(options, "--on");
    let mut ignored = Vec::new();
    if on != Some("ssh") {
        ignored.extend(SSH_OPTIONS);
        ignored.extend(SSH_FLAGS);
        if command::value_of(options, "--remote-dir") != Some(REMOTE_DIR) {
            ignored.push("--remote-dir");
        }
    }
    let unpacks_image = on == Some("vm") && command::value_of(options, "--image").is_some();
    let has_usual_engine = command::value_of(options, "--docker-command") == Some("docker");
    if on != Some("docker") && !unpacks_image && !has_usual_engine {
        ignored.push("--docker-command");
    }
    let lists = command::values_of(options, "--containers");
    let containers = lists.iter().flat_map(|list| list.split(',')).count();
    if containers > 0 && command::value_of(options, "--nodes") != Some(containers.to_string().as_str()) {
        ignored.push("--nodes");
    }
    if command::value_of(options, "--plan").is_some() {
        ignored.push("--nemesis-interval");
    }
    ignored
}

/// Parses a JSON object after `upgrade`, one of the functions of this module, has changed it.
///
/// # Errors
/// If it is no JSON, or not that of a `T`.
pub fn parse<T: DeserializeOwned>(bytes: &[u8], upgrade: fn(&mut Value)) -> serde_json::Result<T> {
    let mut json: Value = serde_json::from_slice(bytes)?;
    if json.is_object() {
        upgrade(&mut json);
    }
    serde_json::from_value(json)
}

/// Returns a list of words; none if the JSON is something else.
fn words(json: &Value) -> Vec<String> {
    Vec::deserialize(json).unwrap_or_default()
}

/// Applies [`arguments`] to a field of an object, if that is a list of words.
fn upgrade_arguments(object: &mut Value, field: &str) {
    let stored = words(&object[field]);
    if !stored.is_empty() {
        object[field] = json!(arguments(&stored));
    }
}

/// Applies [`arguments`] to a field of each object in the list at this JSON pointer.
fn upgrade_arguments_in_list(file: &mut Value, pointer: &str, field: &str) {
    for object in file.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten() {
        upgrade_arguments(object, field);
    }
}

/// The field `named_faults` of `test.json`. The fields `nemesis`, `missing` and `left_out` have only the
/// basic kinds of faults, which the first releases know. This has their entries for all other kinds.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct NamedFaults {
    planned: Vec<String>,
    missing: BTreeMap<String, String>,
    left_out: BTreeMap<String, String>,
}

/// Parses `test.json`.
///
/// # Errors
/// If the bytes are no such file.
pub fn test_file(bytes: &[u8]) -> serde_json::Result<TestFile> {
    let mut test: TestFile = parse(bytes, upgrade_test_file)?;
    let file: Value = serde_json::from_slice(bytes)?;
    let named = Option::<NamedFaults>::deserialize(&file["named_faults"])?.unwrap_or_default();

    test.nemesis.extend(named.planned.iter().map(|name| kind_named(name)));
    test.missing.extend(named.missing.into_iter().map(|(name, why)| (kind_named(&name), why)));
    test.left_out.extend(named.left_out.into_iter().map(|(name, why)| (kind_named(&name), why)));
    Ok(test)
}

fn kind_named(name: &str) -> FaultKind {
    FaultKind::named(name).unwrap_or_else(|| FaultKind::custom(name))
}

/// Returns the text of `test.json`.
///
/// # Errors
/// If a path in it is no UTF-8.
pub fn test_file_text(mut test: TestFile) -> serde_json::Result<String> {
    let planned = test.nemesis.extract_if(.., |kind| !kind.is_basic());
    let named = NamedFaults {
        planned: planned.map(|kind| kind.to_string()).collect(),
        missing: take_named(&mut test.missing),
        left_out: take_named(&mut test.left_out),
    };
    let text = serde_json::to_string_pretty(&test)? + "\n";
    if named == NamedFaults::default() {
        return Ok(text);
    }

    // The field is inserted as text, because a `Value` would sort all fields by name. Only the fields of the
    // file itself are indented by exactly two spaces.
    const NEXT_FIELD: &str = "\n  \"started\":";
    let named = serde_json::to_string_pretty(&named)?.replace('\n', "\n  ");
    Ok(text.replacen(NEXT_FIELD, &format!("\n  \"named_faults\": {named},{NEXT_FIELD}"), 1))
}

/// Removes the reasons for the kinds that are not basic, and returns them by the names of these kinds.
fn take_named(reasons: &mut BTreeMap<FaultKind, String>) -> BTreeMap<String, String> {
    let named = reasons.iter().filter(|(kind, _)| !kind.is_basic());
    let named = named.map(|(kind, why)| (kind.to_string(), why.clone())).collect();
    reasons.retain(|kind, _| kind.is_basic());
    named
}

/// Upgrades `test.json`. Its seal covers `again` as it is stored.
fn upgrade_test_file(file: &mut Value) {
    upgrade_arguments(file, "again");

    // The first releases recorded the given faults and seed only in the command line.
    if file["given"].is_null() {
        let argv = words(&file["argv"]);
        let faults = command::value_of(&argv, "--nemesis").map(str::to_owned);
        let seed = command::value_of(&argv, "--seed").map(str::to_owned);
        file["given"] = json!(variant(faults, seed));
    }
}

/// Gives the test that repeats a run the values which were no options when the run was recorded.
pub fn complete_test(spec: &mut TestSpec, file: &TestFile) {
    // Before test.json recorded the disk model, power cuts kept only what was synced.
    let cuts_power = file.nemesis.contains(&FaultKind::Crash);
    let cuts_real_disks = cuts_power && spec.on.properties().disks != Disks::Simulated;
    if file.disk_model.is_none() && cuts_real_disks {
        spec.disk_model.get_or_insert(DiskModel::Posix);
    }
    // Newer runs have `--first-start` among their options.
    if cuts_real_disks || (cuts_power && file.simulated_servers) {
        spec.first_start.get_or_insert(FirstStart::Untracked);
    }
    // Before test.json recorded the processors, each node saw one.
    if file.simulated_servers && spec.on.name() == file.target {
        spec.processors.get_or_insert(file.processors.unwrap_or(1));
    }

    // In 0.3.0, the lists of an environment could have any length.
    let has_spares = file.nemesis.contains(&FaultKind::Members);
    environment::fit(spec, file.nodes, file.concurrency, has_spares);
}

/// Fits the environment of a shrunk scenario to its nodes: 0.3.0 wrote the list of the whole cluster.
pub fn complete_shrunk_scenario(spec: &mut TestSpec, nodes: u16, file: &Path) {
    let stated = spec.environment.as_deref().map(environment::without_replaced);
    environment::fit(spec, nodes, u32::MAX, false);
    if spec.environment != stated {
        let items = spec.environment.as_deref().unwrap_or_default();
        tracing::warn!("{} is written for {nodes} nodes, so its environment is {items}", file.display());
    }
}

/// Returns whether a directory was created on this host when its run started. That takes the place of the
/// seal, which the first releases did not write.
pub fn was_created_at_start(directory: &Path, test: &TestFile) -> Option<bool> {
    let born = jiff::Timestamp::try_from(fs::metadata(directory).ok()?.created().ok()?).ok()?;
    let started = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S%.f", &test.started).ok()?;
    let started = started.to_zoned_datetime(TimeZone::system()).ok()?.timestamp();
    Some(test.host.name == Host::here().name && born.duration_since(started).as_millis().abs() < 1_000)
}

/// Returns the isolation level of a `scenario.json` that has none. Only built-in protocols had records of
/// transactions then.
pub fn isolation_of_scenario() -> Option<String> {
    Some("strict-serializable".to_owned())
}

/// Upgrades `sweep.json`.
pub fn sweep_plan(file: &mut Value) {
    upgrade_arguments_in_list(file, "/suite/test", "options");
    upgrade_arguments_in_list(file, "/scenarios", "test");
}

/// Upgrades a line of `results.jsonl`. The first releases recorded only the arguments of a test.
pub fn test_line(line: &mut Value) {
    upgrade_arguments(line, "test");
    if line["system"].is_null() {
        let test = words(&line["test"]);
        line["system"] = json!(test.get(1).cloned().unwrap_or_default());
        line["bug"] = json!(command::value_of(&test, "--bug"));
        line["seed"] = json!(test.last().and_then(|seed| seed.parse::<u64>().ok()));
    }
}

/// Upgrades `triage.json`.
pub fn triage(file: &mut Value) {
    upgrade_arguments_in_list(file, "/shrunk", "test");
}

/// Returns the less exact names that the known findings of 417a6f0d may have for a symptom: a Go panic had
/// no place, and the failure of a suite had only its test, or else its last line.
pub fn names_of_symptom(checker: &str, anomaly: &Anomaly, symptom: &str) -> Option<[String; 2]> {
    if let (_, Some(place)) = panic_places::split(&anomaly.story)
        && let Some(name) = symptom.strip_suffix(&format!(" at {place}"))
    {
        return Some([name.to_owned(), name.to_owned()]);
    }

    let (test, last_line) = rules::test_and_last_line(anomaly)?;
    let first_word = test.split([' ', '(']).next().unwrap_or(test);
    let messages = [first_word.to_owned(), signs::masked(last_line, &["0", "1"])];
    Some(messages.map(|message| {
        format!("{checker}: {}", signs::shortened(&message)).trim_end_matches(": ").to_owned()
    }))
}

/// Upgrades `compare.json`.
pub fn comparison(file: &mut Value) {
    // Each seed drew the environment before a comparison recorded one.
    if file["environment"].is_null() {
        file["environment"] = json!(environment::DRAWN);
    }
    // Up to 417a6f0d there were no scenarios, and only the outcome `ok` was a success.
    if file["scenarios"].as_array().is_none_or(Vec::is_empty) {
        file["counts_only_ok"] = json!(true);
    }

    // The first releases recorded the workload only with each system.
    upgrade_arguments(file, "options");
    let mut options = words(&file["options"]);
    let names_workload = ["--workload", "--swarm"].iter().any(|flag| command::has_option(&options, flag));
    if !names_workload && let Some(workload) = common_workload(file) {
        options.insert(0, format!("--workload={workload}"));
        file["options"] = json!(options);
    }
}

/// Returns the workload of a comparison, if all its columns have the same.
fn common_workload(file: &Value) -> Option<&str> {
    let columns = file.pointer("/scenarios/0/cells").unwrap_or(&file["systems"]).as_array()?;
    let mut workloads = columns.iter().map(|column| column["level"].as_str()?.split(':').next());
    let first = workloads.next()??;
    workloads.all(|workload| workload == Some(first)).then_some(first)
}

/// Returns the faults of a comparison whose options choose none. The first releases recorded only the options
/// that the user had given.
pub fn faults_of_comparison() -> [&'static str; 2] {
    ["--nemesis", "partition,kill,pause,packets"]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_names_are_replaced_and_ignored_options_left_out() {
        for (stored, today) in [
            ("raft --flaw a --flaw=b -- t --flaw --sudo", "raft --bug a --bug=b -- t --flaw --sudo"),
            ("raft --hosts h --sudo --key=k --docker-command podman --retry", "raft --retry"),
            ("raft --on ssh --hosts h --sudo --docker-command podman", "raft --on ssh --hosts h --sudo"),
            ("kv --on=vm --image i --docker-command podman", "kv --on=vm --image i --docker-command podman"),
            ("raft --on docker --nodes 3 --containers a,b", "raft --on docker --containers a,b"),
            ("raft --on docker --nodes 2 --containers a,b", "raft --on docker --nodes 2 --containers a,b"),
            ("raft --password … --docker-command docker", "raft --password … --docker-command docker"),
            ("raft --nemesis-interval 2s --plan p", "raft --plan p"),
        ] {
            let words: Vec<String> = stored.split(' ').map(str::to_owned).collect();
            assert_eq!(arguments(&words).join(" "), today);
        }
    }

    #[test]
    fn the_given_faults_and_seed_of_a_run_are_taken_from_its_command_line() {
        let mut file = json!({"argv": ["tribunal", "test", "raft", "--seed", "7", "--nemesis=kill,pause"]});
        upgrade_test_file(&mut file);
        assert_eq!(file["given"], ", faults kill,pause, seed 7");
    }

    #[test]
    fn faults_that_are_not_basic_are_stored_apart_and_read_with_the_others() {
        let released = include_str!("../../tests/released/0.3.0/shop/test.json");
        let mut test = test_file(released.as_bytes()).unwrap();
        assert_eq!(test.nemesis.last(), Some(&FaultKind::Connection));
        let field = released.find("\n  \"named_faults\"").unwrap()..released.find("\n  \"system\"").unwrap();
        assert!(test_file_text(test.clone()).unwrap().contains(&released[field]));

        test.missing = [FaultKind::Crash, FaultKind::custom("backup")].map(|kind| (kind, "no".into())).into();
        test.left_out = [(FaultKind::Dns, "no".into())].into();
        let text = test_file_text(test.clone()).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["missing"], json!({"crash": "no"}));
        assert_eq!(test_file(text.as_bytes()).unwrap(), test);
    }

    #[test]
    fn the_plan_and_the_results_of_a_sweep_still_name_the_same_test() {
        let mut plan = json!({"suite": {"test": [{"options": ["--flaw", "b", "--sudo"]}]}});
        let mut line = json!({"test": ["test", "raft", "--flaw", "b", "--sudo", "--seed", "3"]});
        sweep_plan(&mut plan);
        test_line(&mut line);

        assert_eq!(plan["suite"]["test"][0]["options"], json!(["--bug", "b"]));
        let test = ["test", "raft", "--bug", "b", "--seed", "3"];
        assert_eq!(line, json!({"test": test, "system": "raft", "bug": "b", "seed": 3}));
    }
}
