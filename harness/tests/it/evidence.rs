//! `evidence.jsonl` has, as data, what the history says about each fault in words.

use crate::project::Project;
use crate::test_program::json_lines;
use serde_json::{Value, json};

const PLAN: &str = r#"[
  ["0.2s", "kill:n2"], ["0.4s", "pause:n2"], ["0.6s", "repair:kill"],
  ["1.5s", "partition:isolate:n1"], ["2.5s", "repair:partition"]
]"#;

/// Follows the plan, and returns each line of `evidence.jsonl` with the sentence of its event.
fn evidence_on(target: &str) -> Vec<(Value, String)> {
    let project = Project::with(&[("faults.json", PLAN)]);
    let ended = project
        .run(&format!("test raft --on {target} --nodes 3 --time-limit 3s --seed 1 --plan faults.json"));
    // A node that is down cannot be paused.
    ended.assert_code(2);

    let events = json_lines(&project.read("store/latest/history.jsonl")).split_off(1);
    let sentence =
        |event: &Value| event["event"]["injected"]["result"]["installed"].as_str().map(str::to_owned);
    let installed: Vec<_> = events
        .iter()
        .enumerate()
        .filter_map(|(index, event)| Some((json!(index), sentence(event)?)))
        .collect();

    let evidence = json_lines(&project.read("store/latest/evidence.jsonl"));
    let indexes: Vec<&Value> = evidence.iter().map(|line| &line["index"]).collect();
    assert_eq!(indexes, Vec::from_iter(installed.iter().map(|(index, _)| index)));
    evidence.into_iter().zip(installed).map(|(line, (_, sentence))| (line, sentence)).collect()
}

/// Returns the first fact of the first fault or repair of a kind, and the sentence for it.
fn first<'e>(evidence: &'e [(Value, String)], kind: &str, repair: bool) -> (&'e Value, &'e str) {
    let found = evidence.iter().find(|(line, _)| line["kind"] == kind && line["repair"] == repair);
    found.map(|(line, sentence)| (&line["facts"][0], sentence.as_str())).expect("it took effect")
}

#[test]
fn simulated_faults_have_facts() {
    let evidence = evidence_on("sim");

    assert_eq!(*first(&evidence, "kill", false).0, json!({"fact": "exited", "node": 2}));
    assert_eq!(*first(&evidence, "partition", false).0, json!({"fact": "links-cut", "links": 4}));

    let (started, sentence) = first(&evidence, "kill", true);
    assert_eq!(sentence, format!("n2: starts with {} records on its disk", started["records"]));
}

#[test]
#[ignore = "real: needs network namespaces"]
fn faults_of_real_nodes_have_facts() {
    let evidence = evidence_on("netns");

    let (exited, sentence) = first(&evidence, "kill", false);
    assert_eq!(
        *exited,
        json!({"fact": "exited", "node": 2, "pid": exited["pid"], "status": null, "signal": 9})
    );
    assert!(sentence.starts_with(&format!("n2, process {},", exited["pid"])), "{sentence}");

    let (cut, sentence) = first(&evidence, "partition", false);
    assert_eq!(sentence, format!("{} of 4 links blocked {} packets", cut["used"], cut["blocked"]));
}
