//! `tribunal search`, and faults at places.

use crate::project::Project;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

const RACES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/races");
const HISTORY: &str = "store/latest/history.jsonl";
pub const IN_C: &str = "cc -g -pthread sets.c -o server";
const IN_PYTHON: &str = r#"printf '#!/bin/sh\nexec ./sets.py "$@"' > server && chmod +x server"#;
const BUILDS: [&str; 4] = [
    IN_C,
    IN_PYTHON,
    "go build -o server '-ldflags=-s -w' sets.go",
    "rustc -g --edition 2024 sets.rs -o server",
];

pub fn sets(build: &str) -> Project {
    let project = Project::empty();
    project.shell(&format!("cp '{RACES}'/sets.* . && {build}"));
    project
}

/// Returns the directories in a store that begin so, the oldest first.
fn listed(directory: PathBuf, beginning: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut all = Vec::from_iter(
        entries.filter(|it| it.file_name().to_string_lossy().starts_with(beginning)).map(|it| it.path()),
    );
    all.sort();
    all
}

/// Returns what follows a label in a summary.
fn after<'t>(text: &'t str, label: &str) -> &'t str {
    text.lines()
        .find_map(|line| Some(line.split_once(label)?.1.trim()))
        .unwrap_or_else(|| panic!("{label}: {text}"))
}

/// Returns the page that the summary of a search names.
fn report(project: &Project, summary: &str) -> String {
    project.read(after(summary, "report:"))
}

#[test]
fn shards_of_a_search_of_a_protocol_are_merged_into_a_corpus_that_outlasts_damage() {
    let project = Project::empty();
    let search = |options: &str| {
        project.expect(0, &format!("search raft --jobs 1 {options} -- --nodes 3 --rate 20 --time-limit 4s"))
    };
    let strikes = |out: &str| -> u32 {
        after(&report(&project, out), "an action, in").split(' ').next().unwrap().parse().unwrap()
    };
    let parts =
        [1, 2].map(|part| strikes(&search(&format!("--seeds 12 --shard {part}/2 --corpus {part}")).out));
    assert!(parts.iter().all(|count| *count > 0), "{parts:?}");

    let [first, second] = &listed(project.path("store"), "sweep-")
        .iter()
        .map(|it| it.display().to_string())
        .collect::<Vec<_>>()[..]
    else {
        panic!()
    };
    project.run(&format!("merge {first} --corpus both")).assert_transcript(2, &["1 part has no result"]);
    let merged = project.expect(0, &format!("merge {first} {second} --corpus both")).out;
    assert!(
        strikes(&merged) == parts[0] + parts[1]
            && after(&report(&project, &merged), "struck:").contains("leader"),
        "{merged}"
    );
    project.run(&format!("sweep --resume {first}")).assert_transcript(254, &["tribunal search --resume"]);

    fs::write(&listed(project.path("both"), "")[0], "{\"tribunal_corpus\":1,\"records\":1}\n{\"tri").unwrap();
    let again = search("--seeds 1 --corpus both");
    assert!(
        again.transcript().contains("line 2 is damaged") && strikes(&again.out) == parts[1],
        "{}",
        again.transcript()
    );
}

#[test]
fn a_strike_hits_a_protocol_in_its_role_and_is_refused_where_it_cannot() {
    let project = Project::empty();
    let options = "--on sim --seed 1 --rate 20 --time-limit 4s --nemesis none";
    let test = |code, strike: &str| {
        project.expect(code, &format!("test raft {options} --strike {strike}")).transcript()
    };
    assert!(test(0, "2s:crash@leader:disk-sync").contains("VALID under crash"));
    assert!(
        test(0, "2s:crash@follower:apend")
            .contains("no node reached their places in time; the first: follower:apend")
    );
    assert!(test(254, "2s:crash@function:main").contains("a server with a definition"));
    project.run("search raft -- --on local").assert_transcript(254, &["only the simulator has places"]);
}

#[test]
#[ignore = "soak: needs ptrace, namespaces, Go and Python, and takes long"]
fn soak_a_hold_shows_a_race_in_each_language_and_changes_nothing_before_it() {
    for (build, file) in BUILDS.into_iter().zip(["c", "py", "go", "rs"]) {
        let project = sets(build);
        let test = |code, strikes: &str| {
            let options = "--on sim --seed 1 --set program=./server --set bug=race --rate 20 --time-limit 2s --nemesis none";
            project.expect(code, &format!("test sets.toml {options} --strike {strikes}"));
            project.read(HISTORY)
        };

        let calm = test(0, "none");
        assert!(test(0, "0s:hold:nth=60000@function:encode,0s:kill@sync:absent") == calm, "{build}");
        let struck = test(1, "1s:hold:for=400ms@function:encode");
        let (_, first) = calm.lines().zip(struck.lines()).find(|(one, other)| one != other).unwrap();
        assert!(
            first.contains("\"hold\"") && struck.contains(&format!("encode (sets.{file}:")),
            "{build}: {first}"
        );
    }
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_library_a_log_and_an_assertion_have_places_and_a_program_keeps_its_own_traps() {
    let project = Project::votes(
        "name = 'a'\nnodes = 1\nprocess = [{ name = 'a', start = ['./a.out'] }]\ncheck = [{ name = 'time passes', suite = ['sleep', '2'] }]",
    );
    project.write("a.c", include_str!("search/library.c"));
    project.shell("cc -shared -fPIC -s -DLIBRARY a.c -o libtwice.so && cc a.c ./libtwice.so");

    // Earlier versions took words of the payload into a name, and their strikes still hit.
    let places =
        ["function:twice", "log:round-is-over", "log:round-is-over-next-odd", "assertion:it-goes-on"];
    let strikes = places.map(|place| format!("0s:hold:nth=3:for=20ms@{place}")).join(",");
    // It has no clients, so the verdict is unknown.
    let ended = project
        .expect(2, &format!("test app.toml --on sim --time-limit 2s --nemesis none --strike {strikes}"));
    assert!(ended.out.contains("no unexpected exits"), "{}", ended.out);
    assert!(
        places.iter().all(|place| project.read(HISTORY).contains(&format!("held for 20 ms at {place}"))),
        "{}",
        project.read(HISTORY)
    );
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn faults_of_a_list_wait_for_places_and_a_call_fails_at_its_own() {
    let project = sets(IN_C);
    let test = "test sets.toml --on sim --seed 1 --set program=./server --rate 20 --time-limit 8s";
    project.expect(0, &format!("{test} --nemesis hold,kill@held,crash@rename:checkpoint,sparse"));
    assert!(project.read(HISTORY).contains("n1 has reached rename:checkpoint (sets.c:"));

    project.expect(
        0,
        &format!("{test} --nemesis none --strike 1s:disk:sync-errors:lasting=25ms@sync:checkpoint"),
    );
    assert!(project.read(HISTORY).contains("SIGABRT"), "{}", project.read(HISTORY));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn a_kill_during_the_first_start_shows_a_half_made_store() {
    let project = Project::empty();
    let test = |code, ending: &str| {
        let script = format!(
            "cd {{{{ data }}}}; [ -e store ] || {{ for it in a b; do echo $it >>{ending}; }}; grep -q b store && exec redis-server"
        );
        let definition = format!(
            "name = 'a'\nnodes = 1\nprocess = [{{ name = 'a', start = ['sh', '-c', '{script}'], ports.client = 6379 }}]"
        );
        project.write("app.toml", &definition);
        let line = "test app.toml --on sim --time-limit 1s --nemesis none --first-start killed:2 -- sleep 1";
        project.expect(code, line).transcript()
    };

    assert!(test(1, "store; sync store; done").contains("first start"));
    test(0, "new; sync new; done; mv new store");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_pattern_matches_the_methods_of_a_class_or_is_reported() {
    let project =
        Project::votes("name = 'a'\nnodes = 1\nprocess = [{ name = 'a', start = ['python3', 'a.py'] }]");
    project.write(
        "a.py",
        "import time\nclass Store:\n    def put(self): time.sleep(0.1)\nwhile True: Store().put()",
    );

    let strikes = "0s:hold:for=20ms@function:Store.*,0s:hold:for=20ms@function:Stroe.*";
    let line = format!("test app.toml --on sim --time-limit 1s --nemesis none --strike {strikes} -- sleep 1");
    let said = project.run(&line).transcript();
    assert!(project.read(HISTORY).contains("Store.put (a.py:"), "{said}");
    assert!(said.lines().any(|it| it.contains("Stroe.*") && it.contains("no function")), "{said}");
}

/// Returns the summary of a search that finds a bug.
fn found(project: &Project, bug: &str, options: &str) -> String {
    let line = format!(
        "search sets.toml --fail-fast --jobs 1 --seeds 300 {options} -- --set program=./server --set bug={bug}"
    );
    project.expect(1, &line).out
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_search_finds_a_race_in_a_stripped_server_and_its_run_repeats_without_the_survey() {
    let project = sets("cc -s -pthread sets.c -o server");
    let summary = found(&project, "race", "--no-shrink");
    let replayed = project.expect(1, &format!("replay {}", after(&summary, "stored in:")));
    assert!(replayed.out.contains("the history is the same, event for event"), "{}", replayed.out);
    assert!(
        after(&report(&project, &summary), "struck:").contains("sync")
            && project.path(after(&summary, "places:")).is_file(),
        "{summary}"
    );
}

#[test]
#[ignore = "soak: shrinking takes a minute"]
fn soak_a_shrunk_run_keeps_the_strike_that_decides() {
    let project = sets(IN_C);
    let strikes = "0s:hold:for=20ms@function:seal,500ms:hold:for=400ms@function:encode,1200ms:kill:lasting=10ms@sync:commit";
    let options =
        "--on sim --seed 1 --set program=./server --set bug=race --rate 10 --time-limit 2s --nemesis none";
    project.expect(1, &format!("test sets.toml {options} --strike {strikes}"));

    let shrunk = project.expect(1, "shrink store/latest").out;
    assert!(after(&shrunk, "left after").ends_with("s; hold at function:encode"), "{shrunk}");
    project.expect(1, &format!("replay {} --trust", after(&shrunk, "portable:").split(' ').next().unwrap()));
}

#[test]
#[ignore = "soak: twelve searches, and four of sound servers"]
fn soak_a_search_finds_each_bug_of_the_small_servers_and_none_in_their_sound_twins() {
    for build in BUILDS {
        let project = sets(build);
        for bug in ["race", "group-commit", "checkpoint"] {
            assert!(found(&project, bug, "--no-shrink").contains("set: lost element"), "{build}: {bug}");
        }
        let sound = project
            .command("search sets.toml --json --seeds 100 -- --set program=./server")
            .output()
            .unwrap();
        let verdicts = serde_json::Deserializer::from_slice(&sound.stdout).into_iter::<Value>();
        assert_eq!(verdicts.flatten().filter(|it| it["verdict"] == "valid").count(), 100, "{build}");
    }
}

#[test]
#[ignore = "soak: three searches"]
fn soak_a_search_outlasts_a_lease_and_lets_a_shutdown_overtake_a_request() {
    let project =
        sets(&format!("cc -g -pthread '{RACES}/leases.c' -o server && cp '{RACES}/leases.toml' sets.toml"));
    for bug in ["lease", "shutdown"] {
        assert!(found(&project, bug, "--no-shrink").contains("set: lost element"), "{bug}");
    }
    project.expect(0, "search sets.toml --seeds 40 -- --set program=./server");
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_search_of_a_system_that_never_starts_ends_after_three_runs() {
    let said = sets("true").expect(255, "search sets.toml --jobs 1 --seeds 9 -- --set program=false").out;
    assert!(said.contains("3 runs: 0 valid"), "{said}");
}

#[test]
fn a_sweep_in_which_no_call_succeeds_ends_before_its_budget() {
    let line = "sweep raft --jobs 1 --time-budget 1h --time-limit 1s --nemesis none --nodes 3 --timeout 1us";
    let ended = Project::empty().expect(2, line);
    assert!(ended.out.contains("3 runs: 0 valid"), "{}", ended.out);
    assert!(ended.err.contains("no call has succeeded in any run"), "{}", ended.err);
}

#[test]
fn the_time_budget_ends_a_run_in_progress_and_leaves_it_open() {
    let project = Project::empty();
    for command in ["search", "sweep"] {
        let line = format!("{command} raft --jobs 1 --time-budget 1s --time-limit 5h --nemesis none");
        project.run(&line).assert_out(2, &["0 runs", "not tested"]);
    }
}
