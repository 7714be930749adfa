//! Scenarios that `shrink` writes, and scenarios as regression tests.

use crate::project::Project;

const OLD_LEADER: &str = "old = leader
old: write x 1 -> ok
partition:isolate:old
new = leader except old
new: write x 2 -> ok
old: read x
";

#[test]
fn a_shrunk_run_becomes_a_scenario_that_fails_until_its_bug_is_fixed() {
    let project = Project::empty();
    project.expect(
        1,
        "test raft --on sim --nodes 3 --seed 3 --time-limit 5s --rate 20 --nemesis partition --nemesis-interval 1s \
         --bug acknowledged-before-commit",
    );
    project.expect(1, "shrink store/latest");
    let text = project.read("store/latest/bug.scenario");
    assert!(text.contains("`tribunal replay FILE`") && text.contains("\ntest raft --on sim"), "{text}");
    assert!(text.contains("first = leader") && text.lines().count() <= 15, "{text}");

    project.shell("mkdir bugs; cp store/latest/bug.scenario bugs/lost.scenario");
    assert!(project.expect(1, "replay bugs").out.contains("INVALID     "));
    assert!(project.expect(0, "replay bugs/lost.scenario --no-bug").out.contains("fixed: "));
}

#[test]
fn a_run_of_a_scenario_is_repeated_and_loses_the_steps_that_it_does_not_need() {
    let project = Project::empty();
    let steps = OLD_LEADER.replace("old: read x", "old: read x, 5 times");
    project.write("long.scenario", &format!("n1: write y -> ok\nwait 1s\n{steps}kill:new\nrepair\n"));
    project.expect(1, "test raft --on sim --seed 1 --scenario long.scenario --bug reads-without-quorum");
    assert!(project.expect(1, "replay store/latest").out.contains("the history is the same"));

    project.expect(1, "shrink store/latest");
    let text = project.read("store/latest/bug.scenario");
    assert!(text.contains("partition:isolate:old") && text.ends_with("old: read x\n"), "{text}");
    assert!(!text.contains("write y") && !text.contains("wait"), "{text}");

    project.shell("mkdir bugs; cp store/latest/bug.tribunal bugs/; rm -r store long.scenario");
    project.expect(1, "replay bugs");
    assert!(project.expect(0, "replay bugs/bug.tribunal --no-bug").out.contains("70 s longer"));
}

#[test]
fn a_violated_must_keeps_the_steps_on_which_it_rests() {
    let project = Project::empty();
    let steps = "leader: write x 1 -> ok\nleader: read y\nleader: read x must be 2\nleader: write y -> ok\n";
    project.write("must.scenario", steps);
    project.expect(1, "test raft --on sim --seed 1 --scenario must.scenario");
    project.expect(1, "shrink store/latest");
    let text = project.read("store/latest/bug.scenario");
    assert!(text.ends_with("\n\nleader: write x 1 -> ok\nleader: read x must be 2\n"), "{text}");
}

#[test]
fn a_scenario_whose_step_does_not_happen_is_undecided_and_one_without_a_system_is_an_error() {
    let project = Project::empty();
    let steps = "n1: write x -> ok\nkill:all\nnew = leader, within 50ms\n";
    project.write("stuck.scenario", &format!("test raft --on sim --nodes 3\n{steps}"));
    let said = project.expect(2, "replay stuck.scenario").out;
    assert!(said.contains("not tested  ") && said.contains("line 4"), "{said}");

    project.write("plain.scenario", OLD_LEADER);
    assert!(project.expect(255, "replay plain.scenario").out.contains("does not name its system"));
}

/// Returns a project with the file `bug.scenario`, which has these steps for three nodes of Raft.
fn with_steps(options: &str, steps: &str) -> Project {
    let project = Project::empty();
    project.write("bug.scenario", &format!("test raft --on sim --nodes 3 {options}\n{steps}"));
    project
}

/// The partition is too short for an election. After a longer one, the old leader rightly misses the
/// deadlines.
const BRIEF_PARTITION: &str = "old = leader
old: write x 1 -> ok
rest = all except old
partition:isolate:old
rest: write x, within 5ms
old: read x, within 5ms
repair
old: write y must be ok, within 2s
";

#[test]
fn a_scenario_fails_if_only_a_longer_fault_shows_its_bug() {
    let project = with_steps("--bug reads-without-quorum", BRIEF_PARTITION);
    project.run("replay bug.scenario").assert_out(1, &["stale read", "s longer"]);
    assert!(project.read("store/regressions.html").contains("/report.html\">"));
}

#[test]
fn a_longer_fault_moves_the_deadlines_of_a_scenario() {
    let project = with_steps("", BRIEF_PARTITION);
    project.run("replay bug.scenario").assert_out(0, &["fixed: ", "70 s longer"]);
}

#[test]
fn seeds_that_take_another_course_are_named() {
    let project = with_steps("", "victim = one\nleader: write x -> ok\nkill:victim\nn1: read x -> fail");
    project
        .run("replay bug.scenario")
        .assert_out(0, &["fixed: ", " of 300 runs (seeds ", "did not come about"]);
}

#[test]
fn a_call_that_some_seeds_never_deliver_is_undecided_or_fails_if_it_is_demanded() {
    for (expectation, code, why) in [("-> 1", 2, "failed to act"), ("must be 1", 1, "unexpected outcome")] {
        let steps = format!(
            "victim = one\nleader: write x 1 -> ok\nkill:victim\nn1: read x {expectation}, within 1s"
        );
        with_steps("", &steps).run("replay bug.scenario").assert_out(code, &[why]);
    }
}

#[test]
fn a_scenario_starts_the_programs_of_a_definition_only_with_consent() {
    let project = Project::empty();
    project.shell("mkdir bugs");
    let definition = format!(
        "name = \"marker\"\nnodes = 1\n[[process]]\nname = \"idle\"\nsetup = [\"touch\", {:?}]\nstart = [\"sleep\", \"600\"]",
        project.path("started")
    );
    project.write("bugs/marker.toml", &definition);
    project.write("bugs/a.scenario", "test ./marker.toml --on local\nwait 1ms\n");

    let said = project.expect(255, "replay bugs").out;
    assert!(said.contains("add --trust") && said.contains("touch"), "{said}");
    assert!(!project.path("started").exists());

    let trusted = project.command("replay bugs --trust").output().unwrap();
    assert!(String::from_utf8_lossy(&trusted.stdout).contains("today's files of"), "{trusted:?}");
}

#[test]
fn a_small_time_means_seconds_for_a_call_as_for_a_fault() {
    let project = Project::empty();
    project.write("plan.json", r#"[[1, "kill:n3"]]"#);
    let call = r#"{"time": 2, "client": 0, "node": 1, "call": {"read": {"key": 0}}}"#;
    project.write("calls.json", &format!(r#"{{"main": [{call}], "final": []}}"#));
    let test =
        "test raft --on sim --seed 1 --nodes 3 --time-limit 4s --plan plan.json --operations calls.json";
    let ended = project.command(test).output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("count as seconds"), "{ended:?}");

    let history = project.read("store/latest/history.jsonl");
    assert!(history.find("\"inject\"").unwrap() < history.find("\"invoke\"").unwrap(), "{history}");
}
