//! The life of a bug: its cause, its smallest run, and that run as a regression test.

use crate::project::Project;
use crate::search::{IN_C, sets};
use crate::test_program::{json_file, terminate};
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

const LOST_DECISION: &str = "test two-phase --bug decision-not-logged --on sim --nodes 3 --rate 30 --time-limit 3s \
                             --black-box --plan plan.json";

/// Returns a project whose latest run has lost a decision in a crash, after a pause that has no part in that.
fn with_lost_decision() -> Project {
    let project = Project::empty();
    project.write(
        "plan.json",
        r#"[["100ms", "pause:n3"], ["101ms", "repair:pause"], ["1s", "crash:lost:all@received:commit"], ["2s", "repair:crash"]]"#,
    );
    let is_invalid = |seed| {
        let mut test = project.command(&format!("{LOST_DECISION} --seed {seed}"));
        test.env_remove("TRIBUNAL_NEARBY_FAULTS").output().is_ok_and(|it| it.status.code() == Some(1))
    };
    assert!((1..=20).any(is_invalid));
    project
}

#[test]
fn the_last_fault_of_a_shrunk_run_can_be_its_cause() {
    let project = Project::empty();
    project.write("plan.json", r#"[[0, "crash:n1"], ["205ms", "repair:crash"], [279894867, "crash:n2"]]"#);
    project.write(
        "calls.json",
        r#"{"main": [{"time": 200000000, "client": 0, "node": 2,
                      "call": {"txn": {"mops": [{"write": {"key": 4, "value": 525}}, {"write": {"key": 0, "value": 525}}]}}}],
            "final": [{"time": 5000190109, "client": 1, "node": 2, "call": {"ledger": {"after": 0}}}]}"#,
    );
    project.expect(
        1,
        "test 2pc --on sim --seed 136 --nodes 3 --concurrency 2 --time-limit 289ms --plan plan.json --operations calls.json \
         --bug decision-not-logged --allow-missing --black-box",
    );
    let said = project.expect(1, "replay store/latest --cause").out;
    assert!(said.split_once("That is when this happens:").unwrap().1.contains("crash n2"), "{said}");
}

#[test]
fn a_lost_decision_is_explained_by_its_crash_and_becomes_a_regression_test() {
    let project = with_lost_decision();
    let needed = json_file(&project.path("store/latest/needed-faults.json"));
    let faults = &json_file(&project.path("store/latest/verdict.json"))["faults"];
    assert_eq!(
        (&faults[1]["kind"], &needed["requested"]),
        (&"crash".into(), &[faults[1]["at"].clone()].into())
    );
    let diagram = project.read("store/latest/sequence.txt");
    assert!(
        ["Prepare t", "NOT synced: committed", "CRASH"].iter().all(|it| diagram.contains(it)),
        "{diagram}"
    );
    assert!(diagram.lines().count() < 60, "{diagram}");

    project.expect(1, "shrink store/latest");
    assert!(project.read("store/latest/history.jsonl").matches("\"call\"").count() <= 10);
    project.shell("mkdir bugs; cp store/latest/bug.tribunal bugs/decision.tribunal");
    assert!(project.expect(1, "replay bugs").out.contains("still there"));
    let junit = project.read("store/regressions.xml");
    assert!(junit.contains("decision.tribunal\" time=\"") && junit.contains("</failure>"), "{junit}");
    assert!(junit.contains("\n\nAC1"), "it has the explanation: {junit}");

    // SIGTERM ends the test of the first file, and the next one does not begin.
    project.shell(
        "mkdir twice; cp bugs/decision.tribunal twice/1.tribunal; cp twice/1.tribunal twice/2.tribunal",
    );
    let mut replay = project.command("replay twice --no-bug").stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(replay.stdout.take().unwrap());
    let mut said = String::new();
    output.read_line(&mut said).unwrap();
    terminate(&replay);
    output.read_to_string(&mut said).unwrap();
    assert_eq!(replay.wait().unwrap().code(), Some(2), "{said}");
    assert!(said.contains("2.tribunal: it was not run") && said.contains("2 not tested"), "{said}");

    // A damaged file neither passes nor keeps the others from running.
    project.write("bugs/broken.tribunal", "nothing");
    let summary = project.expect(255, "replay bugs --no-bug").out;
    assert!(summary.contains("2 bugs: 1 valid, 0 invalid, 0 not tested, 1 error"), "{summary}");
}

#[test]
fn a_node_that_is_down_receives_no_message() {
    let project = Project::empty();
    project.write("plan.json", r#"[["1s", "crash:n2"], ["3s", "repair:crash"]]"#);
    let options = "--on sim --seed 1 --nodes 3 --time-limit 4s --black-box --plan plan.json";
    project.expect(1, &format!("test two-phase --bug silence-is-yes {options}"));

    let fault = &json_file(&project.path("store/latest/verdict.json"))["faults"][0];
    let is_down = |time: &serde_json::Value| {
        fault["seen"].as_u64() < time.as_u64() && time.as_u64() < fault["until"].as_u64()
    };
    let observed = json_file(&project.path("store/latest/observations.json"));
    let to_it: Vec<_> = observed["messages"].as_array().unwrap().iter().filter(|it| it[3] == 2).collect();
    assert!(to_it.iter().any(|it| is_down(&it[0])) && !to_it.iter().any(|it| is_down(&it[1])));
}

const PAIR: &str = r#"name = "pair"
nodes = 2
guarantees = { atomic = "linearizable", faults = ["partition", "packets"] }
[[process]]
name = "server"
start = ["./pair", "{{ ip }}", "{{ peers[0].ip }}"]
ports = { client = 7000 }
[client]
driver = "http"
write = { request = "PUT /{{ value }}" }
read = { request = "GET /", missing = [404] }
"#;

/// Finds the bug of `pair.c` with these options, and checks the replay of `bug` after two attempts to fix it.
fn check_fixes_of_pair(project: &Project, options: &str, bug: &str) {
    project.write("pair.c", include_str!("regressions/pair.c"));
    project.write("pair.toml", PAIR);
    project.shell("cc -g -DTIMEOUT_MS=300 pair.c -o pair");
    project.expect(1, &format!("test pair.toml --on sim --seed 1 --store found {options}"));

    let replay = format!("replay {bug} --trust");
    project.shell("cc -g -DTIMEOUT_MS=3000 pair.c -o pair");
    project.run(&replay).assert_out(1, &["stale read", "4 s longer"]);
    project.shell("cc -g -DTIMEOUT_MS=3000 -DFIXED pair.c -o pair");
    project.run(&replay).assert_out(0, &["fixed: ", "70 s longer"]);
}

#[test]
#[ignore = "soak: needs ptrace and namespaces, and takes long"]
fn soak_a_longer_timeout_does_not_fix_a_bug_that_a_strike_has_shown() {
    let project = Project::empty();
    project.write(
        "calls.json",
        r#"{"main": [{"time": "200ms", "client": 0, "node": 1, "call": {"write": {"key": 0, "value": 1}}},
                     {"time": "1500ms", "client": 1, "node": 2, "call": {"read": {"key": 0}}}], "final": []}"#,
    );
    let strike = "--nemesis none --strike 100ms:partition:isolate:lasting=500ms@function:forward";
    check_fixes_of_pair(
        &project,
        &format!("{strike} --operations calls.json --time-limit 2s"),
        "found/latest",
    );
}

#[test]
#[ignore = "soak: needs ptrace and namespaces, and takes long"]
fn soak_a_longer_timeout_does_not_fix_a_bug_that_a_delay_has_shown() {
    let project = Project::empty();
    let steps = "n1: write x -> ok\npackets:delay=400ms:all\nn1: write x, within 5s\nn2: read x\nrepair\nn1: write x -> ok";
    project.write("late.scenario", &format!("test pair.toml --on sim\n{steps}"));
    check_fixes_of_pair(&project, "--scenario late.scenario", "late.scenario");
}

/// The edits of the small server that plant a bug, each with the options of a test that shows it.
const MISSING_SYNC: [&str; 2] =
    ["s/ || fdatasync(journal)//", "--nemesis crash:lost --nemesis-interval 500ms"];
const RACE: [&str; 2] =
    [r#"s/!HAS("race")/0/"#, "--nemesis none --strike 500ms:hold:for=400ms@function:encode"];

/// Finds the bug of the built server, and keeps its smallest run as `bug.tribunal`.
fn keep_bug(project: &Project, options: &str) {
    let usual = "--on sim --seed 1 --set program=./server --rate 20 --time-limit 2s";
    project.expect(1, &format!("test sets.toml {usual} {options}"));
    project.expect(1, "shrink store/latest");
    project.shell("cp store/latest/bug.tribunal .");
}

#[test]
#[ignore = "soak: shrinks a run of a server"]
fn soak_a_bug_is_fixed_only_if_todays_code_has_met_its_faults() {
    let project = sets(&format!("sed -i.sound '{}' sets.c && {IN_C}", RACE[0]));
    keep_bug(&project, RACE[1]);
    let replay = |code, edit: &str| {
        project.shell(&format!("{edit}; {IN_C}"));
        project.expect(code, "replay bug.tribunal --trust").out
    };

    assert!(replay(1, "true").contains("code:"));
    assert!(replay(2, "sed -i s/encode/pack/ sets.c").contains("could not be applied"));
    assert!(replay(0, "cp sets.c.sound sets.c").contains("fixed: "));
}

#[test]
#[ignore = "soak: bisects two repositories"]
fn soak_git_bisect_finds_the_commit_of_a_missing_sync_and_of_a_race() {
    for ([edit, options], culprit) in [(MISSING_SYNC, 6), (RACE, 11)] {
        let project = sets("git init -q; git config user.name test; git config user.email test@example.org");
        for number in 1..=16 {
            let edit = match number {
                _ if number == culprit => edit.to_owned(),
                8 => "$a this does not build".to_owned(),
                9 => "$d".to_owned(),
                3 | 7 | 13 => format!("s/size_t length = seal/usleep({number}00); &/"),
                4 | 12 | 15 => format!("s/^    recover();/usleep({number}000);\\n&/"),
                _ => format!("s/;; usleep([0-9]*)/;; usleep({})/", 250_000 + 7_000 * number),
            };
            project.shell(&format!("sed -i '{edit}' sets.c; git add sets.*; git commit -qm {number}"));
        }
        project.shell(IN_C);
        keep_bug(&project, options);

        let line = "$0 replay bug.tribunal --trust; s=$?; [ $s -le 1 ] && exit $s || exit 125";
        let log = project.shell(&format!(
            "git bisect start HEAD HEAD~15; git bisect run sh -c '{IN_C} || exit 125; {line}' $0"
        ));
        assert_eq!(project.shell("git show -s --format=%s bisect/bad").trim(), culprit.to_string(), "{log}");
    }
}

#[test]
fn a_stale_read_of_an_isolated_leader_is_not_blamed_on_a_kill_that_could_cause_another() {
    let project = Project::empty();
    let mut test = project.command(
        "test raft --on sim --seed 4 --nemesis partition,kill,pause,packets --bug reads-without-quorum",
    );
    assert_eq!(test.env_remove("TRIBUNAL_NEARBY_FAULTS").output().unwrap().status.code(), Some(1));
    let diagram = project.read("store/latest/sequence.txt");
    assert!(diagram.contains("partition:"), "{diagram}");

    // A busy machine may end the search early. The page then calls its faults nearby ones.
    let needed = project.path("store/latest/needed-faults.json");
    let verdict = project.path("store/latest/verdict.json");
    if needed.exists() {
        let needed = json_file(&needed);
        let mut faults = json_file(&verdict)["faults"].as_array().unwrap().clone();
        faults.retain(|it| needed["requested"].as_array().unwrap().contains(&it["at"]));
        assert_eq!(Vec::from_iter(faults.iter().map(|it| &it["kind"])), ["partition"]);
    }
}
