//! The examples in `docs/reference` are valid and complete.

use crate::test_program::{Finish, json_file, run_line, tribunal};
use history::{
    Call, Event, Evidence, FailReason, Fault, Injection, Mop, NodeId, Outcome, Phase, TimedEvent, Trigger,
    UnknownReason,
};
use history::{Reply, Stamp, Time};
use nemesis::{Plan, Registry, Selector};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;

const PAGES: &str = concat!(
    include_str!("../../../docs/guides/check.md"),
    include_str!("../../../docs/reference/files.md"),
    include_str!("../../../docs/reference/scenarios.md"),
    include_str!("../../../docs/reference/models.md"),
);

/// Returns the contents of every block that begins with ```` ```language name ````.
fn blocks(language: &str, name: &str) -> Vec<&'static str> {
    let fence = format!("```{language} {name}\n");
    let mut found = Vec::new();
    for part in PAGES.split(fence.as_str()).skip(1) {
        found.push(part.split("```").next().expect("split yields at least one part"));
    }
    assert!(!found.is_empty(), "docs/reference has no block {name:?}");
    found
}

/// Returns the names of an event and its parts. A new variant must be added here and in the documentation.
fn names(event: &Event) -> Vec<&'static str> {
    match event {
        Event::Phase(Phase::Main) => vec!["phase main"],
        Event::Phase(Phase::Heal) => vec!["phase heal"],
        Event::Phase(Phase::Final) => vec!["phase final"],
        Event::Phase(Phase::Done) => vec!["phase done"],
        Event::Invoke { call, .. } => vec![match call {
            Call::Read { .. } => "read",
            Call::Write { .. } => "write",
            Call::Cas { expected: Some(_), .. } => "cas",
            Call::Cas { expected: None, .. } => "cas nil",
            Call::Txn { mops } => return mops.iter().map(mop_name).collect(),
            call => call.kind().name(),
        }],
        Event::Stamped { stamp: Stamp { start: Some(_), .. }, .. } => vec!["stamped from and to"],
        Event::Stamped { stamp: Stamp { start: None, .. }, .. } => vec!["stamped"],
        Event::Complete { outcome, .. } => vec![outcome_name(outcome)],
        Event::Noticed { moment, .. } => vec![match **moment {
            Trigger::NewLeader => "new leader",
            Trigger::Started => "started",
            _ => "received",
        }],
        Event::Inject(fault) => vec![fault_name(fault)],
        Event::Injected { result, .. } => vec![match **result {
            Injection::Installed(_) => "installed",
            Injection::Skipped(_) => "skipped",
            Injection::Doubtful(_) => "doubtful",
        }],
        Event::Died { .. } => vec!["died"],
        Event::Violated(_) => vec!["violated"],
        Event::Step(_) | Event::LeftOut => Vec::new(),
    }
}

fn mop_name(mop: &Mop) -> &'static str {
    match mop {
        Mop::Read { .. } => "txn read",
        Mop::Write { .. } => "txn write",
        Mop::Append { .. } => "txn append",
        Mop::Send { .. } => "txn send",
        Mop::Poll => "txn poll",
    }
}

fn outcome_name(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Ok(Reply::Done) => "ok done",
        Outcome::Ok(Reply::Read(Some(_))) => "ok read",
        Outcome::Ok(Reply::Read(None)) => "ok read nil",
        Outcome::Ok(Reply::List(_)) => "ok list",
        Outcome::Ok(Reply::Count(_)) => "ok count",
        Outcome::Ok(Reply::Is(_)) => "ok is",
        Outcome::Ok(Reply::Held(_)) => "ok held",
        Outcome::Ok(Reply::Balances(_)) => "ok balances",
        Outcome::Ok(Reply::Leader(_)) => "ok leader",
        Outcome::Ok(Reply::Term(_)) => "ok term",
        Outcome::Ok(Reply::Changes(_)) => "ok changes",
        Outcome::Ok(Reply::Txn(_)) => "ok txn",
        Outcome::Ok(Reply::Ledger(_)) => "ok ledger",
        Outcome::Ok(Reply::Custom { .. }) => "ok custom",
        Outcome::Fail(FailReason::Mismatch { .. }) => "mismatch",
        Outcome::Fail(FailReason::NotLeader { .. }) => "not leader",
        Outcome::Fail(FailReason::Unreachable) => "unreachable",
        Outcome::Fail(FailReason::Unserved) => "unserved",
        Outcome::Fail(FailReason::Stopping) => "stopping",
        Outcome::Fail(FailReason::Aborted) => "aborted",
        Outcome::Fail(FailReason::NotHeld) => "not held",
        Outcome::Fail(FailReason::Other(_)) => "refused",
        Outcome::Unknown(UnknownReason::Timeout) => "timeout",
        Outcome::Unknown(UnknownReason::Disconnected) => "disconnected",
        Outcome::Unknown(UnknownReason::Deposed) => "deposed",
        Outcome::Unknown(UnknownReason::Unfinished) => "unfinished",
        Outcome::Unknown(UnknownReason::Other(_)) => "other",
        other => unreachable!("no run records {other}"),
    }
}

fn fault_name(fault: &Fault) -> &'static str {
    match fault {
        Fault::Cut { .. } => "cut",
        Fault::Kill { .. } => "kill",
        Fault::Terminate { .. } => "terminate",
        Fault::Crash { unsynced: None, .. } => "crash",
        Fault::Crash { unsynced: Some(_), .. } => "crash in a certain way",
        Fault::Start { .. } => "start",
        Fault::Pause { .. } => "pause",
        Fault::Resume { .. } => "resume",
        Fault::Impair { .. } => "impair",
        Fault::Skew { .. } => "skew",
        Fault::Sicken { .. } => "sicken",
        Fault::Press { .. } => "press",
        Fault::Damage { .. } => "damage",
        Fault::Members { .. } => "members",
        Fault::Repair { .. } => "repair",
        other => panic!("the page shows {other} apart from these events"),
    }
}

fn selector_name(selector: &Selector) -> &'static str {
    match selector {
        Selector::One => "one",
        Selector::Minority => "minority",
        Selector::Majority => "majority",
        Selector::MinorityThird => "minority third",
        Selector::Primaries => "primaries",
        Selector::All => "all",
        Selector::Subject => "subject",
        Selector::These(_) | Selector::Relative(_) => "these",
    }
}

#[test]
fn every_line_of_a_history_is_as_documented() {
    let mut shown = BTreeSet::new();
    for line in blocks("json", "history").into_iter().flat_map(str::lines) {
        let entry: TimedEvent = serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert_eq!(serde_json::to_string(&entry).unwrap(), line, "it is written as it is documented");
        shown.extend(names(&entry.event));
    }
    // Counted from the matches above: a variant that the page does not show is missing here.
    let everything = 4 + (4 + 5 + 21) + 27 + 3 + 2 + 15 + 3 + 2;
    assert_eq!(shown.len(), everything, "{shown:?}");
}

#[test]
fn the_first_line_of_a_history_is_as_documented() {
    let written = history::jsonl::Writer::new(Vec::new()).unwrap().finish().unwrap();
    assert_eq!(blocks("json", "history-header"), [String::from_utf8(written).unwrap()]);
}

#[test]
fn every_record_of_a_transaction_is_as_documented() {
    use checkers::transactions::atomicity::{Record, Step};
    let mut shown = BTreeSet::new();
    for line in blocks("json", "records").into_iter().flat_map(str::lines) {
        let record: Record = serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert_eq!(serde_json::to_string(&record).unwrap(), line);
        shown.insert(match record.step {
            Step::Began(_) => 0,
            Step::VotedYes => 1,
            Step::VotedNo => 2,
            Step::HeardYes(_) => 3,
            Step::PreCommitted => 4,
            Step::Committed => 5,
            Step::Aborted => 6,
            Step::Applied => 7,
        });
    }
    assert_eq!(shown.len(), 8, "{shown:?}");
}

#[test]
fn a_plan_is_as_documented() {
    let [text] = blocks("json", "plan")[..] else { panic!("there is one plan") };
    let plan = Plan::read(text, &Registry::default(), 5, history::Rng::new(0)).unwrap();
    assert!(plan.0.is_sorted_by_key(|step| step.at));
    let again: Plan = serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap();
    assert_eq!(again, plan);
    let kinds: BTreeSet<_> = plan.0.iter().map(|step| step.action.kind()).collect();
    assert!(history::FaultKind::BASIC.iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
    let intents = plan.0.iter().filter_map(|step| step.action.intent());
    let selectors: BTreeSet<_> = intents.filter_map(|intent| intent.of.as_ref()).map(selector_name).collect();
    assert_eq!(selectors.len(), 8, "{selectors:?}");
    let awaited: BTreeSet<_> =
        plan.0.iter().filter_map(|step| step.when.map(|when| when.to_string())).collect();
    assert_eq!(awaited.len(), Trigger::OF_ANY_CLUSTER.len() + 1, "{awaited:?}");
}

/// The operations in the documentation of the compact notation, without abbreviations, followed by their
/// outcome: nothing for success, `!` for failure, `?` for unknown.
const DOCUMENTED_OPERATIONS: [&str; 36] = [
    "p0:w k1 5",
    "p1:r k1 nil",
    "p2:cas k1 (5,6)",
    "p2:cas k1 (nil,7)!6",
    "p3:w k1 8?",
    "p4:w k1 9!",
    "p0:w k0 10",
    "p1:r k0 10",
    "p0:[ak0=1 wk1=2 rk0[1,2] rk1=nil]",
    "p101:[ak2=1 rk2?]?",
    "p1:[rk2[1]]",
    "p0:add k5 1",
    "p0:has k5 1 yes",
    "p0:rem k5 1",
    "p0:r k5 {2,3}",
    "p0:inc k6 1",
    "p0:inc k6 5",
    "p0:count k6 6",
    "p0:enq k7 1",
    "p0:deq k7 1",
    "p0:deq k7 ∅",
    "p0:drain k7 [2,3]",
    "p0:acq k8@3",
    "p0:guard k9 1@3",
    "p0:rel k8",
    "p0:acq k8 for 500@4",
    "p0:app k10 1",
    "p0:id k11 7",
    "p0:watch k3@17{18:8}",
    "p0:move k12 k13 5",
    "p0:balances{k12:95,k13:105}",
    "p0:leader n3@7",
    "p0:subscribe [k14,k15]",
    "p0:[sk14=1@0 poll{k14@0:1}]",
    "p0:w k0 11",
    "p1:r k0 11",
];

#[test]
fn the_compact_notation_is_as_documented() {
    let [text] = blocks("text", "compact")[..] else { panic!("there is one block") };
    let history = history::text::parse(text).unwrap();
    // Events are numbered anew, so only the operation and its outcome are compared.
    let mut operations: Vec<String> = history
        .ops()
        .map(|op| {
            let shown = history::text::show(&op);
            let (call, interval) = shown.rsplit_once('[').unwrap();
            let outcome = if interval.contains('?') { "?" } else { interval.split_once(']').unwrap().1 };
            format!("{call}{outcome}")
        })
        .collect();
    operations.sort();
    let mut expected = DOCUMENTED_OPERATIONS.map(str::to_owned);
    expected.sort();
    assert_eq!(operations, expected);
}

/// Returns the paths of all fields in a JSON value, such as `reports.anomalies.name`. Elements of a list are
/// merged.
fn field_paths(value: &Value) -> BTreeSet<String> {
    let below = |name: &str, value: &Value| {
        let inner = field_paths(value).into_iter().map(|place| format!("{name}.{place}"));
        inner.chain([name.to_owned()]).collect::<Vec<_>>()
    };
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, value)| below(name, value)).collect(),
        Value::Array(items) => items.iter().flat_map(field_paths).collect(),
        _ => BTreeSet::new(),
    }
}

fn documented(name: &str) -> Value {
    let [text] = blocks("json", name)[..] else { panic!("there is one {name}") };
    serde_json::from_str(text).expect("the example is JSON")
}

#[test]
fn the_clocks_on_the_page_are_read() {
    let lines: Vec<&str> = blocks("json", "clocks").iter().flat_map(|block| block.lines()).collect();
    let rows: Vec<runner::store::clocks::ClockRecord> =
        lines.iter().map(|line| serde_json::from_str(line).expect("it is a reading")).collect();
    let again: Vec<String> = rows.iter().map(|row| serde_json::to_string(row).unwrap()).collect();
    assert_eq!(again, lines);
}

#[test]
fn a_run_writes_its_test_file_as_documented() {
    let store = tempfile::tempdir().unwrap();
    run_line("test raft --on sim --time-limit 1s --seed 1", store.path()).assert_code(0);
    let mut test = json_file(&store.path().join("latest/test.json"));
    let file: runner::store::run_directory::TestFile = serde_json::from_value(test.clone()).unwrap();
    assert_eq!(file.spec().map(|spec| spec.seed), Some(Some(1)));
    test.as_object_mut().unwrap().remove("spec");
    assert_eq!(field_paths(&test), field_paths(&documented("test")));
    assert_eq!((&test["system"], &test["target"]), (&"raft".into(), &"sim".into()));
    assert_eq!((&test["seed"], &test["time_limit_ms"]), (&1.into(), &1_000.into()));
    assert!(store.path().join("raft-register/latest/history.jsonl").is_file());
    assert!(store.path().join("raft-register/latest/plan.json").is_file());
}

#[test]
fn a_verdict_is_written_as_documented() {
    let run = tempfile::tempdir().unwrap();
    fs::write(run.path().join("test.json"), serde_json::to_vec(&documented("test")).unwrap()).unwrap();
    let stale = history::text::parse("A:w1[0,1]; A:w2[2,3]; B:r1[4,5]").unwrap();
    let mut writer = history::jsonl::Writer::new(Vec::new()).unwrap();
    for entry in stale.entries() {
        writer.add(entry.time, entry.event.clone()).unwrap();
    }
    let kill = Box::new(Fault::Kill { nodes: vec![NodeId(3)] });
    let result = Box::new(Injection::Installed(Evidence::from("it is gone".to_owned())));
    for (at, event) in
        [Event::Inject(kill.clone()), Event::Injected { fault: kill, result }].into_iter().enumerate()
    {
        writer.add(Time::from_secs(60 + at as u64), event).unwrap();
    }
    fs::write(run.path().join("history.jsonl"), writer.finish().unwrap()).unwrap();
    tribunal(&["check", run.path().to_str().unwrap()], run.path()).result().assert_code(1);
    let verdict = json_file(&run.path().join("verdict.json"));
    assert_eq!(field_paths(&verdict), field_paths(&documented("verdict")));
    assert_eq!(verdict["verdict"], "invalid");
    assert_eq!(verdict["faults"][0]["evidence"], "it is gone");
}

#[test]
fn operations_and_observations_are_read_as_documented() {
    let read = |name: &str| serde_json::from_str::<Value>(blocks("json", name)[0]).expect("it is JSON");
    let operations: tribunal::spec::Operations =
        serde_json::from_value(read("operations")).expect("it is a list of operations");
    assert_eq!(serde_json::to_value(operations).expect("it is JSON"), read("operations"));
    let observations: runner::store::observations::Observations =
        serde_json::from_value(read("observations")).expect("they are observations");
    assert_eq!(serde_json::to_value(observations).expect("it is JSON"), read("observations"));
}

#[test]
fn the_examples_for_ci_systems_are_valid() {
    let page = include_str!("../../../docs/guides/ci.md");
    let examples: Vec<&str> =
        page.split("```yaml\n").skip(1).filter_map(|part| part.split("```").next()).collect();
    let (before, _) = examples[0].split_once("actions/upload-artifact").expect("it uploads the run");
    assert!(before.contains("sudo chown"), "a single file that only root can read makes the upload fail");
    let mut commands = Vec::new();
    for example in examples {
        let documents = yaml_rust2::YamlLoader::load_from_str(example).unwrap_or_else(|why| panic!("{why}"));
        commands.extend(texts(&documents[0]).into_iter().filter(|text| text.contains("tribunal ")));
    }
    assert_eq!(commands.len(), 3, "{commands:?}");
    for command in commands {
        let words: Vec<&str> = command.split_whitespace().skip_while(|word| *word != "tribunal").collect();
        let mut words: Vec<String> = words.iter().map(|word| word.replace("$BUDGET", "5m")).collect();
        // A sweep passes the options that it lacks on to its tests.
        if words[1] == "sweep" {
            words[1] = "test".to_owned();
        }
        let parsed = tribunal::command().try_get_matches_from(words);
        assert!(parsed.is_ok(), "{command}: {parsed:?}");
    }
}

/// Returns all texts of a YAML document.
fn texts(part: &yaml_rust2::Yaml) -> Vec<String> {
    match part {
        yaml_rust2::Yaml::String(text) => vec![text.clone()],
        yaml_rust2::Yaml::Array(items) => items.iter().flat_map(texts).collect(),
        yaml_rust2::Yaml::Hash(fields) => fields.values().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}
