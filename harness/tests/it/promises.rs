//! The verdict of a run, its last lines, `verdict.json` and `junit.xml` show one list of promises.

use crate::project::Project;
use crate::test_program::json_file;
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the standing of each promise of the latest run, by its statement.
fn standings(project: &Project) -> BTreeMap<String, Value> {
    let verdict = json_file(&project.path("store/latest/verdict.json"));
    let mut standings = BTreeMap::new();
    for promise in verdict["promises"].as_array().expect("it is a list") {
        let statement = promise["statement"].as_str().expect("it is text");
        standings.insert(statement.to_owned(), promise["standing"].clone());
    }
    standings
}

#[test]
fn a_fault_without_effect_is_not_tested_in_the_test_and_in_a_later_check() {
    let project = Project::with(&[]);
    let test =
        "test raft --on sim --seed 1 --nodes 2 --rate 20 --time-limit 2s --nemesis pause,kill:minority";
    project.expect(2, test);
    let of_test = standings(&project);
    assert_eq!(of_test["linearizable"], "held");
    assert_eq!(of_test["tolerates pause"], "held");
    assert_eq!(of_test["tolerates kill"], "not-tested");

    let junit = project.read("store/latest/junit.xml");
    assert!(junit.contains(&format!(r#"tests="{}" failures="0" errors="1""#, of_test.len())), "{junit}");

    project.shell("rm store/latest/verdict.json");
    project.expect(2, "check store/latest");
    assert_eq!(standings(&project), of_test);
}

#[test]
fn the_steps_of_a_scenario_are_promises_even_if_it_never_reaches_them() {
    let steps = "n1: write x -> ok\nkill:all\nn1: read x -> ok\nstart all\n";
    let project = Project::with(&[("steps.scenario", steps)]);
    project.expect(2, "test raft --on sim --seed 1 --nodes 1 --scenario steps.scenario");
    let of_steps = standings(&project).into_iter().filter(|(statement, _)| statement.starts_with("step"));
    let of_steps: Vec<Value> = of_steps.map(|(_, standing)| standing).collect();
    assert_eq!(of_steps, ["held", "held", "not-tested", "not-tested"]);
}

#[test]
#[ignore = "real: needs Python"]
fn a_listed_fault_that_the_target_lacks_is_no_pass() {
    let project = Project::empty();
    project.expect(0, "init .");
    let test = "test kv.toml --on local --seed 1 --time-limit 2s --nemesis-interval 500ms --rate 20";
    project.expect(2, test);
    assert_eq!(standings(&project)["tolerates partition"], "not-tested");
    for command in ["check", "replay"] {
        project.expect(2, &format!("{command} store/latest"));
        assert_eq!(standings(&project)["tolerates partition"], "not-tested", "{command}");
    }
    assert_eq!(json_file(&project.path("store/latest/test.json"))["promised"]["whole_load"], true);
}

#[test]
fn the_store_has_the_junit_file_of_the_last_test_and_of_the_last_sweep() {
    let project = Project::empty();
    project.expect(254, "test raft --on sim --bug unheard-of");
    assert!(!project.path("store").exists(), "a refused command creates no store");

    let short = "raft --on sim --time-limit 1s --nemesis none";
    project.expect(0, &format!("test {short}"));
    project.expect(0, &format!("sweep {short} --seeds 1"));
    project
        .shell("cmp store/latest/junit.xml store/test.xml && cmp store/sweep-*/findings.xml store/sweep.xml");

    for command in ["test", "sweep"] {
        assert_ne!(project.run(&format!("{command} {short} --bug unheard-of")).code, Some(0));
        let junit = project.read(&format!("store/{command}.xml"));
        assert!(junit.contains(r#"tests="1" failures="0" errors="1""#), "an earlier pass remains: {junit}");
    }

    project.write("store/test.xml", "<mine/>");
    project.run(&format!("test {short}")).assert_transcript(0, &["test.xml is not Tribunal's"]);
    assert_eq!(project.read("store/test.xml"), "<mine/>");
}
